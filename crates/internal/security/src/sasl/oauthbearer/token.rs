//! JWT validation: signature, issuer, audience, times and subject (Kafka's `BrokerJwtValidator`). A token is
//! rejected unless every check passes.

use serde_json::{Map, Value};

use super::jws::{self, KeySet};
use crate::sasl::Identity;

/// The reason an OAUTHBEARER token was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenError {
    /// The cause, for the server log. It never contains the token.
    pub why: String,
    /// The required scope, if the token lacks it.
    pub scope: Option<String>,
    /// Whether the token's key ID is missing from the JWKS, which may need a refresh after a key rotation.
    pub unknown_key: bool,
}

impl TokenError {
    pub(super) fn because(why: impl Into<String>) -> TokenError {
        TokenError { why: why.into(), scope: None, unknown_key: false }
    }

    /// Returns the JSON error for the client (RFC 7628, 3.2.2).
    #[must_use]
    pub fn json(&self) -> String {
        match &self.scope {
            Some(scope) => {
                format!("{{\"status\":\"insufficient_scope\", \"scope\":{}}}", Value::String(scope.clone()))
            }
            None => "{\"status\":\"invalid_token\"}".to_owned(),
        }
    }
}

/// The validation settings for signed JWTs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtValidator {
    /// `sasl.oauthbearer.expected.issuer`
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.expected.audience`: the token must name one of these. If the list is empty, a token
    /// that has an audience is rejected.
    pub audiences: Vec<String>,
    /// `sasl.oauthbearer.sub.claim.name`
    pub subject_claim: String,
    /// `sasl.oauthbearer.scope.claim.name`
    pub scope_claim: String,
    /// `sasl.oauthbearer.clock.skew.seconds`
    pub skew_ms: i64,
}

impl JwtValidator {
    /// Validates a token at Unix time `now_ms` and returns its identity.
    ///
    /// # Errors
    /// Returns [`TokenError`] if the signature or a claim is invalid.
    pub fn verify(&self, token: &str, keys: &KeySet, now_ms: i64) -> Result<Identity, TokenError> {
        let claims = jws::claims(token, keys)?;
        let expires_ms = times(&claims, &["nbf"], now_ms, self.skew_ms)?;
        if millis(&claims, "iat")?.is_none() {
            return Err(TokenError::because("the token has no issued-at time (iat)"));
        }
        if let Some(wanted) = &self.issuer
            && claims.get("iss").and_then(Value::as_str) != Some(wanted)
        {
            return Err(TokenError::because(format!("the token is not from {wanted} (iss)")));
        }
        let audiences = texts(&claims, "aud")?;
        if self.audiences.is_empty() && !audiences.is_empty() {
            return Err(TokenError::because(
                "the token is for an audience (aud), and sasl.oauthbearer.expected.audience is not set",
            ));
        }
        if !self.audiences.is_empty()
            && !audiences.iter().any(|known| self.audiences.iter().any(|a| a == known))
        {
            return Err(TokenError::because(format!(
                "the token is not for {} (aud)",
                self.audiences.join(", ")
            )));
        }
        texts(&claims, &self.scope_claim)?;
        identity(&claims, &self.subject_claim, expires_ms)
    }
}

/// Returns the identity whose user name is in `claim`.
pub(super) fn identity(
    claims: &Map<String, Value>,
    claim: &str,
    expires_ms: i64,
) -> Result<Identity, TokenError> {
    let user = claims.get(claim).and_then(Value::as_str).map(str::trim).filter(|user| !user.is_empty());
    let user = user.ok_or_else(|| TokenError::because(format!("the token has no subject ({claim})")))?;
    Ok(Identity { user: user.to_owned(), expires_ms: Some(expires_ms), by_token: false })
}

/// Reads a time claim, given in possibly fractional seconds, as milliseconds.
pub(super) fn millis(claims: &Map<String, Value>, claim: &str) -> Result<Option<i64>, TokenError> {
    match claims.get(claim) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => {
            let seconds = value.as_f64().filter(|seconds| (0.0..1e12).contains(seconds));
            let seconds = seconds.ok_or_else(|| {
                TokenError::because(format!("the token's {claim} claim is not a valid time"))
            })?;
            Ok(Some((seconds * 1_000.0) as i64))
        }
    }
}

/// Checks `exp`, `iat` and `nbf`, and returns the expiry time. The claims in `not_before` must not lie in the future: as in
/// Apache Kafka, `iat` is one of them only in an unsigned token.
pub(super) fn times(
    claims: &Map<String, Value>,
    not_before: &[&str],
    now_ms: i64,
    skew_ms: i64,
) -> Result<i64, TokenError> {
    let Some(expires_ms) = millis(claims, "exp")? else {
        return Err(TokenError::because("the token has no expiry time (exp)"));
    };
    if expires_ms.saturating_add(skew_ms) <= now_ms {
        return Err(TokenError::because(format!(
            "the token expired {} s ago (exp)",
            (now_ms - expires_ms) / 1_000
        )));
    }
    for claim in ["iat", "nbf"] {
        let Some(from_ms) = millis(claims, claim)? else { continue };
        if not_before.contains(&claim) && from_ms.saturating_sub(skew_ms) > now_ms {
            let ahead = (from_ms - now_ms) / 1_000;
            return Err(TokenError::because(format!(
                "the token is not valid for another {ahead} s ({claim}): check the clocks of this node and the issuer"
            )));
        }
        if from_ms > expires_ms {
            return Err(TokenError::because(format!("the token expires before it becomes valid ({claim})")));
        }
    }
    Ok(expires_ms)
}

/// Reads a claim that is a string or an array of strings.
pub(super) fn texts(claims: &Map<String, Value>, claim: &str) -> Result<Vec<String>, TokenError> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let found = match claims.get(claim) {
        None | Some(Value::Null) => Some(Vec::new()),
        Some(Value::Array(all)) => all.iter().map(text).collect(),
        Some(one) => text(one).map(|one| vec![one]),
    };
    found.ok_or_else(|| {
        TokenError::because(format!("the token's {claim} claim is not a string or an array of strings"))
    })
}
