//! Unsigned JWTs, for testing only (Kafka's `OAuthBearerUnsecuredValidatorCallbackHandler`). Any client can
//! forge one for any user.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value, json};

use super::token::{TokenError, identity, texts, times};
use crate::jaas::Entry;
use crate::sasl::Identity;

/// The error for an `unsecuredValidatorAllowableClockSkewMs` that is not a non-negative integer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unsecuredValidatorAllowableClockSkewMs={0} is not a valid number of milliseconds")]
pub struct InvalidClockSkew(String);

/// The validation settings for unsigned JWTs: the login module's `unsecuredValidator...` options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsecuredJwtValidator {
    principal_claim: String,
    scope_claim: String,
    required: Vec<String>,
    skew_ms: i64,
}

impl UnsecuredJwtValidator {
    /// Reads the settings from the login module's options.
    ///
    /// # Errors
    /// Fails if `unsecuredValidatorAllowableClockSkewMs` is not a non-negative integer.
    pub fn from_jaas(entry: Option<&Entry>) -> Result<UnsecuredJwtValidator, InvalidClockSkew> {
        let option = |name: &str| entry?.option(&format!("unsecuredValidator{name}")).map(str::to_owned);
        let skew = option("AllowableClockSkewMs").unwrap_or_else(|| "0".to_owned());
        Ok(UnsecuredJwtValidator {
            principal_claim: option("PrincipalClaimName").unwrap_or_else(|| "sub".to_owned()),
            scope_claim: option("ScopeClaimName").unwrap_or_else(|| "scope".to_owned()),
            required: option("RequiredScope")
                .unwrap_or_default()
                .split_whitespace()
                .map(str::to_owned)
                .collect(),
            skew_ms: skew
                .trim()
                .parse()
                .ok()
                .filter(|skew: &i64| *skew >= 0)
                .ok_or(InvalidClockSkew(skew))?,
        })
    }

    /// Validates an unsigned token at Unix time `now_ms` and returns its identity.
    ///
    /// # Errors
    /// Returns [`TokenError`] if the token is signed or malformed, or if a claim is invalid.
    pub fn verify(&self, token: &str, now_ms: i64) -> Result<Identity, TokenError> {
        let parts: Vec<&str> = token.split('.').collect();
        let [head, claims, ""] = parts[..] else {
            return Err(TokenError::because(
                "the token is signed, and this listener has no keys to check it: set sasl.oauthbearer.jwks.endpoint.url",
            ));
        };
        let read = |part: &str| -> Option<Map<String, Value>> {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
        };
        let (Some(head), Some(claims)) = (read(head), read(claims)) else {
            return Err(TokenError::because("the token is not a valid JWT"));
        };
        if head.get("alg").and_then(Value::as_str) != Some("none") {
            return Err(TokenError::because(
                "the token has no signature, but its algorithm (alg) is not none",
            ));
        }
        let expires_ms = times(&claims, &["iat", "nbf"], now_ms, self.skew_ms)?;
        let scopes = texts(&claims, &self.scope_claim)?;
        let has = |wanted: &String| {
            scopes.iter().flat_map(|scope| scope.split_whitespace()).any(|one| one == wanted)
        };
        if !self.required.iter().all(has) {
            let scope = self.required.join(" ");
            return Err(TokenError {
                scope: Some(scope),
                ..TokenError::because("the token lacks a required scope")
            });
        }
        identity(&claims, &self.principal_claim, expires_ms)
    }
}

/// Builds an unsigned token from the `unsecuredLogin...` options of a client's login module, and returns it
/// with its lifetime in milliseconds. Returns `None` if the options name no principal or are invalid.
#[must_use]
pub fn unsecured(entry: &Entry, now_ms: i64) -> Option<(String, i64)> {
    let option = |name: &str| entry.option(&format!("unsecuredLogin{name}"));
    let mut claims = Map::new();
    for (name, value) in entry.options_with_prefix("unsecuredLoginStringClaim_") {
        claims.insert(name.to_owned(), json!(value));
    }
    for (name, value) in entry.options_with_prefix("unsecuredLoginNumberClaim_") {
        claims.insert(name.to_owned(), json!(value.trim().parse::<f64>().ok()?));
    }
    for (name, value) in entry.options_with_prefix("unsecuredLoginListClaim_") {
        // The first character is the list's delimiter.
        let divider = value.chars().next()?;
        let all: Vec<&str> = value[divider.len_utf8()..].split(divider).collect();
        claims.insert(name.to_owned(), json!(all));
    }
    claims.get(option("PrincipalClaimName").unwrap_or("sub"))?;
    let lifetime_ms =
        option("LifetimeSeconds").unwrap_or("3600").trim().parse::<i64>().ok()?.checked_mul(1_000)?;
    let seconds = |ms: i64| ms as f64 / 1_000.0;
    claims.entry("iat").or_insert_with(|| json!(seconds(now_ms)));
    claims.entry("exp").or_insert_with(|| json!(seconds(now_ms + lifetime_ms)));
    let part = |value: String| URL_SAFE_NO_PAD.encode(value);
    let (head, claims) =
        (part(json!({ "alg": "none" }).to_string()), part(Value::Object(claims).to_string()));
    Some((format!("{head}.{claims}."), lifetime_ms))
}
