//! CreateTopics, DeleteTopics and CreatePartitions. The controller makes the change, and the response is sent
//! once it is committed and visible on this node.

use ottla_metadata::decide::CreateContext;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use ottla_quota::MutationQuota;
use uuid::Uuid;

use super::own_controller::OwnController;
use crate::controller::Unavailable;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The first versions whose clients understand THROTTLING_QUOTA_EXCEEDED and retry (KIP-599).
const STRICT_CREATE_FROM: i16 = 6;
const STRICT_DELETE_FROM: i16 = 5;
const STRICT_CREATE_PARTITIONS_FROM: i16 = 3;
/// The first DeleteTopics version that identifies each topic by name or id.
const NAMED_OR_BY_ID_FROM: i16 = 6;

/// Returns the client's controller mutation quota.
fn quota(call: &Call<'_>, strict_from: i16) -> MutationQuota {
    let (user, client_id) = (&call.context.principal.name, call.head.client_id.unwrap_or_default());
    call.services().quotas.mutations(user, client_id, call.version() >= strict_from)
}

pub(crate) fn create(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: CreateTopicsRequest = call.owned()?;
    call.check_results(request.topics.len())?;
    let (controller, to) = (OwnController::of(call), call.reply_to());
    let (forwarded, mut quota) = (call.is_forwarded(), quota(call, STRICT_CREATE_FROM));
    Ok(Outcome::Delayed(Box::pin(async move {
        let names: Vec<String> = request.topics.iter().map(|topic| topic.name.clone()).collect();
        let result = controller.submit(request.timeout_ms, move |cx| {
            let mut context = CreateContext { access: &|_, _| true, forwarded, random: &mut *cx.random };
            let mut spend = |count| quota.spend(count);
            let decision = cx.controller.view().create_topics(&request, &mut context, &mut spend);
            decision.map(|response| CreateTopicsResponse {
                throttle_time_ms: quota.throttle_time_ms(),
                ..response
            })
        });
        to.with(&result.await?.unwrap_or_else(|error| not_created(names, error)))
    })))
}

fn not_created(names: Vec<String>, error: Unavailable) -> CreateTopicsResponse {
    let with_error = |name| CreatableTopicResult {
        name,
        error_code: error.code().code(),
        error_message: Some(error.to_string()),
        num_partitions: -1,
        replication_factor: -1,
        ..Default::default()
    };
    CreateTopicsResponse { throttle_time_ms: 0, topics: names.into_iter().map(with_error).collect() }
}

pub(crate) fn delete(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: DeleteTopicsRequest = call.owned()?;
    call.check_results(request.topics.len() + request.topic_names.len())?;
    let version = call.version();
    if version < NAMED_OR_BY_ID_FROM {
        request.topics.clear();
    } else {
        request.topic_names.clear();
    }
    let mut quota = quota(call, STRICT_DELETE_FROM);
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let by_name = request.topic_names.iter().map(|name| (Some(name.clone()), Uuid::nil()));
        let one_by_one = request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
        let named: Vec<_> = by_name.chain(one_by_one).collect();
        let result = controller.submit(request.timeout_ms, move |cx| {
            let view = cx.controller.view();
            let mut spend = |count| quota.spend(count);
            let decision = view.delete_topics(&request, version, &|_, _| true, &mut spend);
            decision.map(|response| DeleteTopicsResponse {
                throttle_time_ms: quota.throttle_time_ms(),
                ..response
            })
        });
        to.with(&result.await?.unwrap_or_else(|error| not_deleted(named, error)))
    })))
}

fn not_deleted(named: Vec<(Option<String>, Uuid)>, error: Unavailable) -> DeleteTopicsResponse {
    let with_error = |(name, topic_id)| DeletableTopicResult {
        name,
        topic_id,
        error_code: error.code().code(),
        error_message: Some(error.to_string()),
    };
    DeleteTopicsResponse { throttle_time_ms: 0, responses: named.into_iter().map(with_error).collect() }
}

pub(crate) fn create_partitions(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: CreatePartitionsRequest = call.owned()?;
    call.check_results(request.topics.len())?;
    let mut quota = quota(call, STRICT_CREATE_PARTITIONS_FROM);
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let names: Vec<String> = request.topics.iter().map(|topic| topic.name.clone()).collect();
        let result = controller.submit(request.timeout_ms, move |cx| {
            let view = cx.controller.view();
            let mut spend = |count| quota.spend(count);
            let decision = view.create_partitions(&request, &|_, _| true, &mut *cx.random, &mut spend);
            decision.map(|response| CreatePartitionsResponse {
                throttle_time_ms: quota.throttle_time_ms(),
                ..response
            })
        });
        to.with(&result.await?.unwrap_or_else(|error| no_partitions(names, error)))
    })))
}

fn no_partitions(names: Vec<String>, error: Unavailable) -> CreatePartitionsResponse {
    let with_error = |name| CreatePartitionsTopicResult {
        name,
        error_code: error.code().code(),
        error_message: Some(error.to_string()),
    };
    CreatePartitionsResponse { throttle_time_ms: 0, results: names.into_iter().map(with_error).collect() }
}
