//! Authorization of the delegation token APIs. Users manage their own tokens, and need an ACL for those of
//! others.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
};

use super::{Decision, RequestContext, filter_response};
use crate::authorizer::{Access, Operation, Resource};

/// Creating a token for another owner requires CREATE_TOKENS on that user.
pub(super) fn create(
    request: &mut CreateDelegationTokenRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<CreateDelegationTokenRequest> {
    let requester = &access.principal;
    let name = request.owner_principal_name.clone().unwrap_or_default();
    let kind = request.owner_principal_type.clone().unwrap_or_default();
    let owner = format!("{kind}:{name}");
    let is_own = name.is_empty() || owner == requester.as_str();
    if is_own || access.authorize(Operation::CreateTokens, Resource::User(&owner)) {
        return Decision::Allow;
    }
    Decision::Deny(CreateDelegationTokenResponse {
        error_code: ErrorCode::DelegationTokenAuthorizationFailed.code(),
        principal_type: kind,
        principal_name: name,
        token_requester_principal_type: requester.kind().to_owned(),
        token_requester_principal_name: requester.name().to_owned(),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..Default::default()
    })
}

/// Lists only tokens that the principal owns, requested or may renew, or for which it has DESCRIBE on the
/// token or DESCRIBE_TOKENS on the owner.
pub(super) fn describe(
    _: &mut DescribeDelegationTokenRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DescribeDelegationTokenRequest> {
    let access = access.clone();
    filter_response(move |response: &mut DescribeDelegationTokenResponse| {
        let own = (access.principal.kind().to_owned(), access.principal.name().to_owned());
        response.tokens.retain(|token| {
            let is_own = |kind: &str, name: &str| (kind, name) == (own.0.as_str(), own.1.as_str());
            let owner = format!("{}:{}", token.principal_type, token.principal_name);
            is_own(&token.principal_type, &token.principal_name)
                || is_own(&token.token_requester_principal_type, &token.token_requester_principal_name)
                || token.renewers.iter().any(|it| is_own(&it.principal_type, &it.principal_name))
                || access.authorize_silently(Operation::Describe, Resource::DelegationToken(&token.token_id))
                || access.authorize_silently(Operation::DescribeTokens, Resource::User(&owner))
        });
    })
}
