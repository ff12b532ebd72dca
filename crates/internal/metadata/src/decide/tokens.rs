//! Delegation tokens (KIP-48): creation, renewal, expiry and periodic removal. Tokens are identified by id
//! here; the caller computes and checks HMACs.

use bytes::Bytes;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenResponse,
    RenewDelegationTokenResponse,
};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::delegation_token_record::DelegationTokenRecord;
use ottla_protocol::metadata_records::remove_delegation_token_record::RemoveDelegationTokenRecord;

use super::{ApiError, Decision, Record, View};
use crate::image::Token;

/// The principal type of authenticated users.
const USER: &str = "User";
/// The maximum number of tokens that one sweep removes.
const MAX_TOKENS_PER_SWEEP: usize = 1_000;

/// The configured token lifetimes and the current time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenTimes {
    /// `delegation.token.max.lifetime.ms`.
    pub max_lifetime_ms: i64,
    /// `delegation.token.expiry.time.ms`.
    pub renewal_ms: i64,
    /// Milliseconds since 1970.
    pub now_ms: i64,
}

impl TokenTimes {
    fn after(self, ms: i64) -> i64 {
        self.now_ms.saturating_add(ms)
    }

    /// Returns the configured duration, capped by the requested one if that is positive.
    fn shorter(configured_ms: i64, requested_ms: i64) -> i64 {
        if requested_ms > 0 { configured_ms.min(requested_ms) } else { configured_ms }
    }
}

/// Returns whether a token has expired.
pub fn is_expired(token: &Token, now_ms: i64) -> bool {
    token.max_timestamp < now_ms || token.expiration_timestamp < now_ms
}

/// Returns whether a principal (`Type:name`) may renew or expire a token.
fn may_renew(token: &Token, principal: &str) -> bool {
    token.owner == principal || token.renewers.iter().any(|renewer| renewer == principal)
}

fn stored(token: Token) -> Vec<Record> {
    vec![(MetadataRecord::DelegationTokenRecord(token), 0)]
}

fn removed(token_id: &str) -> Record {
    let record = RemoveDelegationTokenRecord { token_id: token_id.to_owned() };
    (MetadataRecord::RemoveDelegationTokenRecord(record), 0)
}

impl View<'_> {
    /// Handles CreateDelegationToken for `requester` (principal type and name). The caller must have
    /// authorized the request if it names another owner.
    pub fn create_delegation_token(
        &self,
        request: &CreateDelegationTokenRequest,
        requester: (&str, &str),
        (token_id, hmac): (String, Bytes),
        times: TokenTimes,
    ) -> Decision<CreateDelegationTokenResponse> {
        let owner = match &request.owner_principal_name {
            Some(name) if !name.is_empty() => {
                (request.owner_principal_type.as_deref().unwrap_or_default(), name.as_str())
            }
            _ => requester,
        };
        let mut response = CreateDelegationTokenResponse {
            principal_type: owner.0.to_owned(),
            principal_name: owner.1.to_owned(),
            token_requester_principal_type: requester.0.to_owned(),
            token_requester_principal_name: requester.1.to_owned(),
            ..Default::default()
        };
        let rejected = if !self.image.metadata_version().has_delegation_tokens() {
            Some(ErrorCode::UnsupportedVersion)
        } else if request.renewers.iter().any(|renewer| renewer.principal_type != USER) {
            Some(ErrorCode::InvalidPrincipalType)
        } else {
            None
        };
        if let Some(code) = rejected {
            response.error_code = code.code();
            return Decision::read(response);
        }
        let max_timestamp = times.after(TokenTimes::shorter(times.max_lifetime_ms, request.max_lifetime_ms));
        let expiration_timestamp = max_timestamp.min(times.after(times.renewal_ms));
        let text = |(kind, name): (&str, &str)| format!("{kind}:{name}");
        let renewers =
            request.renewers.iter().map(|it| text((&it.principal_type, &it.principal_name))).collect();
        let record = DelegationTokenRecord {
            owner: text(owner),
            requester: text(requester),
            renewers,
            issue_timestamp: times.now_ms,
            max_timestamp,
            expiration_timestamp,
            token_id: token_id.clone(),
        };
        response.issue_timestamp_ms = times.now_ms;
        response.expiry_timestamp_ms = expiration_timestamp;
        response.max_timestamp_ms = max_timestamp;
        response.token_id = token_id;
        response.hmac = hmac;
        Decision::atomic(stored(record), response)
    }

    fn token(&self, token_id: Option<&str>) -> Result<Token, ApiError> {
        if !self.image.metadata_version().has_delegation_tokens() {
            return Err(ApiError::code(ErrorCode::UnsupportedVersion));
        }
        let token = token_id.and_then(|id| self.image.tokens.get(id));
        token.map(|token| (**token).clone()).ok_or(ApiError::code(ErrorCode::DelegationTokenNotFound))
    }

    /// Handles RenewDelegationToken for a principal. A `period_ms` that is not positive selects the
    /// configured period.
    pub fn renew_delegation_token(
        &self,
        token_id: Option<&str>,
        principal: &str,
        period_ms: i64,
        times: TokenTimes,
    ) -> Decision<RenewDelegationTokenResponse> {
        let renewed = self.token(token_id).and_then(|mut token| {
            if is_expired(&token, times.now_ms) {
                return Err(ApiError::code(ErrorCode::DelegationTokenExpired));
            }
            if !may_renew(&token, principal) {
                return Err(ApiError::code(ErrorCode::DelegationTokenOwnerMismatch));
            }
            let until = times.after(TokenTimes::shorter(times.renewal_ms, period_ms));
            token.expiration_timestamp = token.max_timestamp.min(until);
            Ok((token.expiration_timestamp, stored(token)))
        });
        let (error_code, expiry_timestamp_ms, records) = response_fields(renewed);
        let response = RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() };
        Decision::atomic(records, response)
    }

    /// Handles ExpireDelegationToken: the token expires `period_ms` from now, which may extend it. A negative
    /// period removes it immediately.
    pub fn expire_delegation_token(
        &self,
        token_id: Option<&str>,
        principal: &str,
        period_ms: i64,
        times: TokenTimes,
    ) -> Decision<ExpireDelegationTokenResponse> {
        let expired = self.token(token_id).and_then(|mut token| {
            if !may_renew(&token, principal) {
                return Err(ApiError::code(ErrorCode::DelegationTokenOwnerMismatch));
            }
            if period_ms < 0 {
                return Ok((times.now_ms, vec![removed(&token.token_id)]));
            }
            if is_expired(&token, times.now_ms) {
                return Err(ApiError::code(ErrorCode::DelegationTokenExpired));
            }
            token.expiration_timestamp = token.max_timestamp.min(times.after(period_ms));
            Ok((token.expiration_timestamp, stored(token)))
        });
        let (error_code, expiry_timestamp_ms, records) = response_fields(expired);
        let response =
            ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() };
        Decision::atomic(records, response)
    }

    /// Removes expired tokens. The reply is true if there may be more; call it again.
    pub fn sweep_delegation_tokens(&self, now_ms: i64) -> Decision<bool> {
        let expired = self.image.tokens.values().filter(|token| is_expired(token, now_ms));
        let records: Vec<Record> =
            expired.take(MAX_TOKENS_PER_SWEEP).map(|token| removed(&token.token_id)).collect();
        let is_full = records.len() == MAX_TOKENS_PER_SWEEP;
        Decision::of(records, is_full)
    }
}

/// Splits a result into the error code, the new expiry time and the records.
fn response_fields(outcome: Result<(i64, Vec<Record>), ApiError>) -> (i16, i64, Vec<Record>) {
    match outcome {
        Ok((until, records)) => (ErrorCode::None.code(), until, records),
        Err(error) => (error.code.code(), 0, Vec::new()),
    }
}
