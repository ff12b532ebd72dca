//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).

use ottla_metadata::Decision;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use super::own_controller::OwnController;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

pub(crate) fn alter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: AlterPartitionReassignmentsRequest = call.owned()?;
    call.check_partition_results(request.topics.iter().map(|it| (&*it.name, it.partitions.len())))?;
    if call.version() == 0 {
        // Version 0 lacks the field and always allows changing the replication factor.
        request.allow_replication_factor_change = true;
    }
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let result = controller.submit(request.timeout_ms, move |cx| {
            cx.controller.view().alter_partition_reassignments(&request)
        });
        let body = result.await?.unwrap_or_else(|error| AlterPartitionReassignmentsResponse {
            error_code: error.code().code(),
            error_message: Some(error.to_string()),
            ..Default::default()
        });
        to.with(&body)
    })))
}

pub(crate) fn list(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ListPartitionReassignmentsRequest = call.owned()?;
    call.check_partition_results(
        request.topics.iter().flatten().map(|it| (&*it.name, it.partition_indexes.len())),
    )?;
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let result = controller.submit(request.timeout_ms, move |cx| {
            Decision::read(cx.controller.view().list_partition_reassignments(&request))
        });
        let body = result.await?.unwrap_or_else(|error| ListPartitionReassignmentsResponse {
            error_code: error.code().code(),
            error_message: Some(error.to_string()),
            ..Default::default()
        });
        to.with(&body)
    })))
}
