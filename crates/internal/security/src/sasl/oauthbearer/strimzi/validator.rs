//! Validates signed tokens by the rules of Strimzi's `JaasServerOauthValidatorCallbackHandler` with a JWKS endpoint.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Map, Value, json};

use super::claim_path::ClaimPath;
use super::options::{OptionError, Options};
use crate::sasl::Identity;
use crate::sasl::oauthbearer::jws::{self, KeySet, KeySetError};
use crate::sasl::oauthbearer::token::{TokenError, millis};

const JWKS: &str = "oauth.jwks.endpoint.uri";
/// The options that have no equivalent here, each with what would be lost and what to do.
const UNSUPPORTED: [(&str, &str); 2] = [
    (
        "oauth.introspection.endpoint.uri",
        "the issuer would not be asked about each token, so opaque tokens would fail and revoked ones would stay valid until \
         they expire: if that is acceptable, replace it with oauth.jwks.endpoint.uri",
    ),
    (
        "oauth.custom.claim.check",
        "tokens that fail this check would be accepted: restrict access with oauth.check.audience or ACLs, and then remove it",
    ),
];

/// The rules for the tokens of one listener, and the schedule by which their keys are fetched.
pub struct Validator {
    /// `oauth.jwks.endpoint.uri`
    pub jwks_uri: String,
    /// `oauth.jwks.refresh.seconds`
    pub refresh: Duration,
    /// `oauth.jwks.expiry.seconds`: keys that could not be refreshed for this long are invalid.
    pub expiry: Duration,
    /// `oauth.jwks.refresh.min.pause.seconds`: the least time between fetches for unknown keys.
    pub min_pause: Duration,
    credentials: Credentials,
    ignores_key_use: bool,
    issuer: Option<String>,
    audience: Option<String>,
    checks_type: bool,
    /// The claims that may hold the user name, in the order of preference.
    names: Vec<NameClaim>,
    groups: Option<ClaimPath>,
}

/// The credentials for the JWKS endpoint.
enum Credentials {
    None,
    Header(String),
    TokenFile(String),
}

struct NameClaim {
    /// The claim as it is configured.
    shown: String,
    path: ClaimPath,
    /// Whether white space is removed, as it is from the result of a JSONPath.
    is_trimmed: bool,
    prefix: String,
}

impl fmt::Debug for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Validator").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}

fn ensure(holds: bool, otherwise: &str) -> Result<(), OptionError> {
    if holds { Ok(()) } else { Err(OptionError(otherwise.to_owned())) }
}

fn claim_path(option: &str, query: &str) -> Result<ClaimPath, OptionError> {
    ClaimPath::parse(query).ok_or_else(|| {
        OptionError(format!(
            "{option} is not a path to one claim, such as ['a'].['b'] or $.a.b; indexes, filters and functions are not \
             supported, so what it selects would be lost: have the issuer put the value in a claim of its own"
        ))
    })
}

impl Validator {
    /// Validates the options of a listener. It reads a token file, and contacts no server.
    ///
    /// # Errors
    /// An option is missing, invalid, unknown or not supported.
    pub fn new(options: &Options) -> Result<Validator, OptionError> {
        options.check_variables()?;
        if let Some((name, loss)) = UNSUPPORTED.iter().find(|(name, _)| options.text(name).is_some()) {
            return Err(OptionError(format!("{name} is not supported; without it, {loss}")));
        }
        let missing = || OptionError(format!("{JWKS} is not set: set it to the URL of the issuer's keys"));
        let jwks_uri = options.text(JWKS).ok_or_else(missing)?.to_owned();
        ensure(
            options.flag_unless("oauth.access.token.is.jwt", "oauth.tokens.not.jwt")?,
            "oauth.access.token.is.jwt=false is not supported: only signed JWTs can be validated",
        )?;
        let issuer = options.text("oauth.valid.issuer.uri").map(str::to_owned);
        ensure(
            !options.flag("oauth.check.issuer", true)? || issuer.is_some(),
            "oauth.valid.issuer.uri is not set: set it, or set oauth.check.issuer=false",
        )?;
        let checks_audience = options.flag("oauth.check.audience", false)?;
        let audience = options.text("oauth.client.id").filter(|_| checks_audience).map(str::to_owned);
        ensure(
            !checks_audience || audience.is_some(),
            "oauth.check.audience needs oauth.client.id, which is the expected audience",
        )?;
        let refresh = options.number("oauth.jwks.refresh.seconds", 300)?;
        let expiry = options.number("oauth.jwks.expiry.seconds", 360)?;
        ensure(refresh > 0, "oauth.jwks.refresh.seconds must be positive")?;
        ensure(
            i64::from(expiry) >= i64::from(refresh) + 60,
            "oauth.jwks.expiry.seconds must be at least 60 more than oauth.jwks.refresh.seconds",
        )?;
        let seconds = |seconds: i32| Duration::from_secs(seconds.max(0).unsigned_abs().into());
        const GROUPS: &str = "oauth.groups.claim";
        let validator = Validator {
            jwks_uri,
            refresh: seconds(refresh),
            expiry: seconds(expiry),
            min_pause: seconds(options.number("oauth.jwks.refresh.min.pause.seconds", 1)?),
            credentials: Credentials::of(options)?,
            ignores_key_use: options.flag("oauth.jwks.ignore.key.use", false)?,
            issuer,
            audience,
            checks_type: options
                .flag_unless("oauth.check.access.token.type", "oauth.validation.skip.type.check")?,
            names: NameClaim::all(options)?,
            groups: options.text(GROUPS).map(|query| claim_path(GROUPS, query.trim())).transpose()?,
        };
        validator.authorization().map_err(|error| OptionError(error.to_string()))?;
        Ok(validator)
    }

    /// Returns the `Authorization` header for the JWKS endpoint. A token file is read on every call.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn authorization(&self) -> io::Result<Option<String>> {
        match &self.credentials {
            Credentials::None => Ok(None),
            Credentials::Header(header) => Ok(Some(header.clone())),
            Credentials::TokenFile(path) => match std::fs::read_to_string(path) {
                Ok(token) => Ok(Some(format!("Bearer {}", token.trim()))),
                Err(error) => Err(io::Error::other(format!(
                    "oauth.server.bearer.token.location: cannot read {path}: {error}"
                ))),
            },
        }
    }

    /// Reads the response of the JWKS endpoint. Only keys with `"use": "sig"` count, unless `oauth.jwks.ignore.key.use` is set.
    ///
    /// # Errors
    /// [`KeySetError`].
    pub fn parse_keys(&self, text: &str) -> Result<KeySet, KeySetError> {
        KeySet::parse_if(text, &|key| self.ignores_key_use || key["use"] == "sig")
    }

    /// Validates a token at Unix time `now_ms`.
    ///
    /// # Errors
    /// Returns [`TokenError`] if the signature or a claim is invalid.
    pub fn verify<'a>(
        &self,
        token: &'a str,
        keys: &KeySet,
        now_ms: i64,
    ) -> Result<VerifiedToken<'a>, TokenError> {
        let claims = jws::claims(token, keys)?;
        let expires_ms = whole_seconds(&claims, "exp")?;
        let expires_ms =
            expires_ms.ok_or_else(|| TokenError::because("the token has no expiry time (exp)"))?;
        if now_ms > expires_ms {
            let seconds = (now_ms - expires_ms) / 1_000;
            return Err(TokenError::because(format!("the token expired {seconds} s ago (exp)")));
        }
        if let Some(wanted) = &self.issuer
            && claims.get("iss").and_then(Value::as_str) != Some(wanted)
        {
            return Err(TokenError::because(format!("the token is not from {wanted} (iss)")));
        }
        let kind = claims.get("typ").or_else(|| claims.get("token_type"));
        if self.checks_type && kind.and_then(Value::as_str) != Some("Bearer") {
            return Err(TokenError::because(
                "the token's type (typ or token_type) is not Bearer: if the issuer's access tokens have none, set oauth.check.access.token.type=false",
            ));
        }
        if let Some(wanted) = &self.audience
            && !items(claims.get("aud"), ' ').contains(wanted.as_str())
        {
            return Err(TokenError::because(format!("the token is not for {wanted} (aud)")));
        }
        let user = self.names.iter().find_map(|claim| claim.user(&claims)).ok_or_else(|| {
            let shown: Vec<&str> = self.names.iter().map(|claim| claim.shown.as_str()).collect();
            TokenError::because(format!("the token has no user name ({})", shown.join(" or ")))
        })?;
        // Strimzi splits at commas, whatever `oauth.groups.claim.delimiter` is.
        let groups = items(self.groups.as_ref().and_then(|path| path.find(&claims)), ',');
        let scopes = items(claims.get("scope").filter(|scope| scope.is_string()), ' ');
        Ok(VerifiedToken {
            identity: Identity { user, expires_ms: Some(expires_ms), by_token: false },
            token,
            groups: groups.iter().map(|group| group.trim().to_owned()).filter(|it| !it.is_empty()).collect(),
            scopes: scopes.into_iter().map(str::to_owned).collect(),
            issued_ms: whole_seconds(&claims, "iat").ok().flatten().unwrap_or(0),
        })
    }
}

/// Reads a time claim in milliseconds, without the fraction of its second.
fn whole_seconds(claims: &Map<String, Value>, claim: &str) -> Result<Option<i64>, TokenError> {
    Ok(millis(claims, claim)?.map(|ms| ms / 1_000 * 1_000))
}

/// The strings of an array, or the parts of a string.
fn items(claim: Option<&Value>, delimiter: char) -> BTreeSet<&str> {
    match claim {
        Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
        Some(Value::String(text)) => text.split(delimiter).map(str::trim).collect(),
        _ => BTreeSet::new(),
    }
}

impl Credentials {
    fn of(options: &Options) -> Result<Credentials, OptionError> {
        let file = options.text("oauth.server.bearer.token.location");
        let (token, id) = (options.text("oauth.server.bearer.token"), options.text("oauth.client.id"));
        ensure(
            id.is_none() || file.or(token).is_none(),
            "oauth.client.id and oauth.server.bearer.token are both set: remove one of them",
        )?;
        Ok(match (file, token, id.zip(options.text("oauth.client.secret"))) {
            (Some(path), ..) => Credentials::TokenFile(path.to_owned()),
            (_, Some(token), _) => Credentials::Header(format!("Bearer {token}")),
            (.., Some((id, secret))) => {
                Credentials::Header(format!("Basic {}", STANDARD.encode(format!("{id}:{secret}"))))
            }
            _ => Credentials::None,
        })
    }
}

impl NameClaim {
    fn all(options: &Options) -> Result<Vec<NameClaim>, OptionError> {
        let is_forced = options.flag("oauth.force.jsonpath.username.extraction", false)?;
        let read = |claim: &str, prefix: &str| match options
            .text(claim)
            .map(str::trim)
            .filter(|it| !it.is_empty())
        {
            None if options.text(prefix).is_some() => Err(OptionError(format!("{prefix} needs {claim}"))),
            None => Ok(None),
            Some(text) => {
                let is_path = is_forced || text.starts_with('[');
                Ok(Some(NameClaim {
                    shown: text.to_owned(),
                    path: if is_path { claim_path(claim, text)? } else { ClaimPath::of_name(text) },
                    is_trimmed: is_path,
                    prefix: options.text(prefix).unwrap_or_default().to_owned(),
                }))
            }
        };
        let first = read("oauth.username.claim", "oauth.username.prefix")?;
        let fallback = read("oauth.fallback.username.claim", "oauth.fallback.username.prefix")?;
        ensure(
            first.is_some() || fallback.is_none(),
            "oauth.fallback.username.claim needs oauth.username.claim",
        )?;
        let subject = || NameClaim {
            shown: "sub".to_owned(),
            path: ClaimPath::of_name("sub"),
            is_trimmed: false,
            prefix: String::new(),
        };
        Ok([first.unwrap_or_else(subject)].into_iter().chain(fallback).collect())
    }

    fn user(&self, claims: &Map<String, Value>) -> Option<String> {
        let name = match self.path.find(claims)? {
            // Java trims only ASCII control characters and spaces.
            Value::String(text) if self.is_trimmed => text.trim_matches(|c| c <= ' ').to_owned(),
            Value::String(text) => text.clone(),
            Value::Number(number) if !number.is_f64() => number.to_string(),
            _ => return None,
        };
        (!name.is_empty()).then(|| format!("{}{name}", self.prefix))
    }
}

/// A valid token. `Debug` shows only its identity.
pub struct VerifiedToken<'a> {
    /// The user and the expiry time.
    pub identity: Identity,
    token: &'a str,
    groups: BTreeSet<String>,
    scopes: Vec<String>,
    issued_ms: i64,
}

impl fmt::Debug for VerifiedToken<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.identity.fmt(f)
    }
}

impl VerifiedToken<'_> {
    /// Returns the JSON that `OAuthKafkaPrincipalBuilder` adds to the principal in an Envelope. It contains the token, so it
    /// is a secret. `session_id` tells the authentications with one token apart.
    #[must_use]
    pub fn principal_data(&self, session_id: i32) -> Vec<u8> {
        let groups =
            if self.groups.is_empty() { String::new() } else { format!("\"g\":{},", json!(self.groups)) };
        // The claims keep the issuer's order. They are valid JSON, because the token was verified.
        let claims = self.token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
        let text = format!(
            "{{\"n\":{},{groups}\"sc\":{},\"t\":{},\"st\":{},\"e\":{},\"j\":{},\"p\":null,\"si\":{session_id}}}",
            json!(self.identity.user),
            json!(self.scopes),
            json!(self.token),
            self.issued_ms,
            self.identity.expires_ms.unwrap_or_default(),
            String::from_utf8_lossy(claims.as_deref().unwrap_or(b"null")),
        );
        text.into_bytes()
    }
}
