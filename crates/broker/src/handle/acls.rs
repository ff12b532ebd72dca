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
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

const NO_AUTHORIZER: &str = "No Authorizer is configured.";
const NO_ACLS: &str = "Open Policy Agent decides, and it uses no ACLs.";
/// The UNKNOWN value of Kafka's ACL enums. A request that contains it closes the connection.
const UNKNOWN: i8 = 0;
/// The requests have no timeout of their own.
const TIMEOUT_MS: i32 = 30_000;

/// Returns the error for every ACL request if this node does not use ACLs. `disabled` is the message without an authorizer.
fn without_acls(call: &Call<'_>, disabled: &str) -> Option<(ErrorCode, String)> {
    match &call.services().authorization {
        None => Some((ErrorCode::SecurityDisabled, disabled.to_owned())),
        // The code is the one that Kafka returns with the plug-in, which does not implement these requests.
        Some(it) => it.opa.as_ref().map(|_| (ErrorCode::UnknownServerError, NO_ACLS.to_owned())),
    }
}

fn reject_unknown(codes: [i8; 4]) -> Result<(), CloseReason> {
    if codes.contains(&UNKNOWN) {
        return Err(CloseReason::Other("the ACL request contains an UNKNOWN (0) element"));
    }
    Ok(())
}

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeAclsRequest = call.owned()?;
    reject_unknown([
        request.pattern_type_filter,
        request.resource_type_filter,
        request.permission_type,
        request.operation,
    ])?;
    if let Some((code, message)) = without_acls(call, "No Authorizer is configured on the broker") {
        return call.reply(&DescribeAclsResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..Default::default()
        });
    }
    call.reply(&describe_acls(&call.services().metadata.image(), &request))
}

pub(crate) fn create(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: CreateAclsRequest = call.owned()?;
    for acl in &request.creations {
        reject_unknown([acl.resource_pattern_type, acl.resource_type, acl.permission_type, acl.operation])?;
    }
    call.check_response_size(
        request.creations.len(),
        size_of::<AclCreationResult>() + 2 * NO_AUTHORIZER.len(),
    )?;
    let count = request.creations.len();
    let all = move |code: ErrorCode, message: String| {
        let result = AclCreationResult { error_code: code.code(), error_message: Some(message) };
        CreateAclsResponse { results: vec![result; count], ..Default::default() }
    };
    if let Some((code, message)) = without_acls(call, NO_AUTHORIZER) {
        return call.reply(&all(code, message));
    }
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let outcome = controller.submit(TIMEOUT_MS, move |cx| cx.controller.create_acls(&request, cx.random));
        to.with(&outcome.await?.unwrap_or_else(|error| all(error.code(), error.to_string())))
    })))
}

pub(crate) fn delete(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DeleteAclsRequest = call.owned()?;
    for filter in &request.filters {
        reject_unknown([
            filter.pattern_type_filter,
            filter.resource_type_filter,
            filter.operation,
            filter.permission_type,
        ])?;
    }
    call.check_response_size(
        request.filters.len(),
        size_of::<DeleteAclsFilterResult>() + 2 * NO_AUTHORIZER.len(),
    )?;
    let count = request.filters.len();
    let all = move |code: ErrorCode, message: String| {
        let result = DeleteAclsFilterResult {
            error_code: code.code(),
            error_message: Some(message),
            ..Default::default()
        };
        DeleteAclsResponse { filter_results: vec![result; count], ..Default::default() }
    };
    if let Some((code, message)) = without_acls(call, NO_AUTHORIZER) {
        return call.reply(&all(code, message));
    }
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let outcome = controller.submit(TIMEOUT_MS, move |cx| cx.controller.delete_acls(&request));
        to.with(&outcome.await?.unwrap_or_else(|error| all(error.code(), error.to_string())))
    })))
}
