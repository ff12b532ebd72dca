//! DescribeAcls, CreateAcls and DeleteAcls (keys 29 to 31).

use ottla_metadata::decide::describe_acls;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use ottla_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};

use super::own_controller::OwnController;
use crate::reply::{Outcome, Refusal};
use crate::request::Call;

const NO_AUTHORIZER: &str = "No Authorizer is configured.";
/// The UNKNOWN value of Kafka's ACL enums. A request that contains it closes the connection.
const UNKNOWN: i8 = 0;
/// The requests have no timeout of their own.
const TIMEOUT_MS: i32 = 30_000;

fn known(codes: [i8; 4]) -> Result<(), Refusal> {
    if codes.contains(&UNKNOWN) {
        return Err(Refusal::Told("the ACL request contains an UNKNOWN (0) element"));
    }
    Ok(())
}

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, Refusal> {
    let asked: DescribeAclsRequest = call.owned()?;
    known([asked.pattern_type_filter, asked.resource_type_filter, asked.permission_type, asked.operation])?;
    if call.services().authorization.is_none() {
        return call.reply(&DescribeAclsResponse {
            error_code: ErrorCode::SecurityDisabled.code(),
            error_message: Some("No Authorizer is configured on the broker".into()),
            ..Default::default()
        });
    }
    call.reply(&describe_acls(&call.services().metadata.image(), &asked))
}

pub(crate) fn create(call: &Call<'_>) -> Result<Outcome, Refusal> {
    let asked: CreateAclsRequest = call.owned()?;
    for acl in &asked.creations {
        known([acl.resource_pattern_type, acl.resource_type, acl.permission_type, acl.operation])?;
    }
    call.afford(asked.creations.len(), size_of::<AclCreationResult>() + 2 * NO_AUTHORIZER.len())?;
    let count = asked.creations.len();
    let all = move |code: ErrorCode, message: String| {
        let result = AclCreationResult { error_code: code.code(), error_message: Some(message) };
        CreateAclsResponse { results: vec![result; count], ..Default::default() }
    };
    if call.services().authorization.is_none() {
        return call.reply(&all(ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned()));
    }
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Later(Box::pin(async move {
        let answer =
            controller.ask(TIMEOUT_MS, move |turn| turn.controller.view().create_acls(&asked, turn.random));
        to.with(&answer.await?.unwrap_or_else(|error| all(error.code(), error.to_string())))
    })))
}

pub(crate) fn delete(call: &Call<'_>) -> Result<Outcome, Refusal> {
    let asked: DeleteAclsRequest = call.owned()?;
    for filter in &asked.filters {
        known([
            filter.pattern_type_filter,
            filter.resource_type_filter,
            filter.operation,
            filter.permission_type,
        ])?;
    }
    call.afford(asked.filters.len(), size_of::<DeleteAclsFilterResult>() + 2 * NO_AUTHORIZER.len())?;
    let count = asked.filters.len();
    let all = move |code: ErrorCode, message: String| {
        let result = DeleteAclsFilterResult {
            error_code: code.code(),
            error_message: Some(message),
            ..Default::default()
        };
        DeleteAclsResponse { filter_results: vec![result; count], ..Default::default() }
    };
    if call.services().authorization.is_none() {
        return call.reply(&all(ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned()));
    }
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Later(Box::pin(async move {
        let answer = controller.ask(TIMEOUT_MS, move |turn| turn.controller.view().delete_acls(&asked));
        to.with(&answer.await?.unwrap_or_else(|error| all(error.code(), error.to_string())))
    })))
}
