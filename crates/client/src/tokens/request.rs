//! A request to a token endpoint, with a client secret (RFC 6749) or a signed assertion (RFC 7523).

use std::time::Duration;

use ottla_records::clock::now_ms;
use ottla_security::jaas::Entry;
use ottla_security::sasl::oauthbearer::Assertions;
use ottla_security::stores::Settings;
use serde_json::Value;
use uuid::Uuid;

use super::{ENDPOINT, read_secret};
use crate::http::HttpEndpoint;
use crate::security::basic;

const JWT_BEARER_RETRIEVER: &str = "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever";
const JWT_BEARER_GRANT: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
pub(super) const JWT_ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
/// The lifetime assumed for a token without `expires_in`.
pub(super) const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);

/// The form that obtains a token, and where it is sent.
pub(super) struct TokenRequest {
    pub(super) site: HttpEndpoint,
    pub(super) authorization: Option<String>,
    pub(super) form: Vec<(&'static str, Field)>,
    /// How often a failed request is repeated, and the pause before that.
    pub(super) retries: (u32, Duration),
    /// A token is treated as if it lived at most this long.
    pub(super) max_lifetime: Duration,
}

/// A value of the form. Files are read, and assertions are signed, for every request.
pub(super) enum Field {
    Text(String),
    File(String),
    Assertion(Box<Assertions>),
}

impl From<&str> for Field {
    fn from(text: &str) -> Field {
        Field::Text(text.to_owned())
    }
}

impl TokenRequest {
    /// Reads Kafka's keys, and the JAAS options that preceded them.
    pub(super) fn load(url: &str, entry: &Entry, get: Settings<'_>) -> Result<TokenRequest, String> {
        let setting = |key: &str, option: &str| {
            let value = get(key).filter(|value| !value.is_empty());
            value.or_else(|| entry.option(option).map(str::to_owned))
        };
        let credential = |what: &str, option: &str| {
            let key = format!("sasl.oauthbearer.client.credentials.client.{what}");
            setting(&key, option)
                .ok_or_else(|| format!("{ENDPOINT} needs {key}, or {option} in sasl.jaas.config"))
        };
        let assertion = || match Assertions::load(get) {
            Ok(assertions) => Ok(Field::Assertion(Box::new(assertions))),
            Err(error) => Err(error.to_string()),
        };
        let (mut form, mut authorization) = (vec![("grant_type", Field::from("client_credentials"))], None);
        if get("sasl.oauthbearer.jwt.retriever.class").is_some_and(|class| class == JWT_BEARER_RETRIEVER) {
            form = vec![("grant_type", JWT_BEARER_GRANT.into()), ("assertion", assertion()?)];
        } else if Assertions::are_configured(get) {
            form.extend([
                ("client_assertion_type", JWT_ASSERTION_TYPE.into()),
                ("client_assertion", assertion()?),
            ]);
            form.extend(credential("id", "clientId").ok().map(|id| ("client_id", Field::Text(id))));
        } else {
            let (id, secret) = (credential("id", "clientId")?, credential("secret", "clientSecret")?);
            let encodes = get("sasl.oauthbearer.header.urlencode")
                .is_some_and(|value| value.eq_ignore_ascii_case("true"));
            let (id, secret) = if encodes { (encoded(&id), encoded(&secret)) } else { (id, secret) };
            authorization = Some(basic(&id, &secret));
        }
        form.extend(setting("sasl.oauthbearer.scope", "scope").map(|scope| ("scope", Field::Text(scope))));
        let site = HttpEndpoint::new(url, &|key| entry.option(key).map(str::to_owned));
        let site = site.map_err(|why| format!("{ENDPOINT}: {why}"))?;
        Ok(TokenRequest {
            site,
            authorization,
            form,
            retries: (0, Duration::ZERO),
            max_lifetime: Duration::MAX,
        })
    }

    /// Returns a token and its lifetime.
    pub(super) async fn send(&self) -> Result<(String, Duration), String> {
        let (mut retries, pause) = self.retries;
        loop {
            match self.send_once().await {
                Err(_) if retries > 0 => retries -= 1,
                result => return result,
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn send_once(&self) -> Result<(String, Duration), String> {
        let mut pairs = Vec::new();
        for (name, field) in &self.form {
            let value = match field {
                Field::Text(text) => text.clone(),
                Field::File(place) => read_secret(place)?,
                Field::Assertion(assertions) => assertions
                    .create(now_ms(), &Uuid::new_v4().to_string())
                    .map_err(|error| error.to_string())?,
            };
            pairs.push(format!("{name}={}", encoded(&value)));
        }
        let response = self.site.post_credentials(self.authorization.as_deref(), &pairs.join("&")).await?;
        let (token, lifetime) = parse_token_response(&response)
            .ok_or_else(|| format!("the response of {:?} has no access_token", self.site))?;
        Ok((token, lifetime.min(self.max_lifetime)))
    }
}

/// Extracts the token and its lifetime from a token endpoint's response. Google responds to an assertion with an ID token.
pub(super) fn parse_token_response(response: &str) -> Option<(String, Duration)> {
    let response: Value = serde_json::from_str(response).ok()?;
    let text = |name: &str| response[name].as_str().map(str::trim).filter(|token| !token.is_empty());
    let token = text("access_token").or_else(|| text("id_token"))?;
    let seconds = &response["expires_in"];
    let seconds = seconds.as_f64().or_else(|| seconds.as_str()?.parse().ok());
    let life = seconds
        .filter(|seconds| (0.0..1e9).contains(seconds))
        .map_or(DEFAULT_LIFETIME, Duration::from_secs_f64);
    Some((token.to_owned(), life))
}

/// Encodes `text` as `application/x-www-form-urlencoded`.
pub(super) fn encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
