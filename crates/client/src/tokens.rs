//! OAUTHBEARER tokens: fetched from a token endpoint, read from a file, given in the configuration, or
//! generated unsigned for tests.

use std::io;
use std::time::Duration;

use ottla_records::clock::now_ms;
use ottla_security::jaas::Entry;
use ottla_security::sasl::oauthbearer;
use ottla_security::stores::Settings;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::http::HttpEndpoint;

const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
/// The JAAS option that holds a fixed token.
pub(crate) const GIVEN: &str = "accessToken";
/// A token is refreshed after this fraction of its lifetime.
const REFRESH_FRACTION: f64 = 0.8;
/// The lifetime assumed for a token without `expires_in`.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);

/// A token source and its cached token.
pub(crate) struct Tokens {
    source: Source,
    extensions: Vec<(String, String)>,
    cached: Mutex<Option<(String, Instant)>>,
}

enum Source {
    Unsigned(Entry),
    Given(String),
    File(String),
    Issuer { site: HttpEndpoint, authorization: String, form: String },
}

impl Tokens {
    /// Reads the token source from the client configuration and the JAAS options.
    ///
    /// # Errors
    /// A message that names the missing or invalid setting and contains no secrets.
    pub(crate) fn load(entry: Entry, get: Settings<'_>) -> Result<Tokens, String> {
        let extensions = entry
            .options_with_prefix("extension_")
            .chain(entry.options_with_prefix("unsecuredLoginExtension_"));
        let extensions = extensions.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let setting = |key: &str, option: &str| {
            let value = get(key).filter(|value| !value.is_empty());
            value.or_else(|| entry.option(option).map(str::to_owned))
        };
        let source = match get(ENDPOINT).filter(|url| !url.is_empty()) {
            None if let Some(token) = entry.option(GIVEN) => Source::Given(token.to_owned()),
            None if oauthbearer::unsecured(&entry, 0).is_some() => Source::Unsigned(entry),
            None => {
                return Err(format!(
                    "OAUTHBEARER needs a token: set {ENDPOINT}, with clientId and clientSecret in sasl.jaas.config"
                ));
            }
            Some(url) if url.starts_with("file:") => Source::File(url),
            Some(url) => {
                let credential = |what: &str, option: &str| {
                    let key = format!("sasl.oauthbearer.client.credentials.client.{what}");
                    setting(&key, option)
                        .ok_or_else(|| format!("{ENDPOINT} needs {key}, or {option} in sasl.jaas.config"))
                };
                let (id, secret) = (credential("id", "clientId")?, credential("secret", "clientSecret")?);
                let encodes = get("sasl.oauthbearer.header.urlencode")
                    .is_some_and(|value| value.eq_ignore_ascii_case("true"));
                let (id, secret) = if encodes { (encoded(&id), encoded(&secret)) } else { (id, secret) };
                let mut form = "grant_type=client_credentials".to_owned();
                if let Some(scope) = setting("sasl.oauthbearer.scope", "scope") {
                    form.push_str(&format!("&scope={}", encoded(&scope)));
                }
                let site = HttpEndpoint::new(&url, &|key| entry.option(key).map(str::to_owned));
                let site = site.map_err(|why| format!("{ENDPOINT}: {why}"))?;
                Source::Issuer { site, authorization: crate::security::basic(&id, &secret), form }
            }
        };
        Ok(Tokens { source, extensions, cached: Mutex::default() })
    }

    /// Builds the initial client response, refreshing the token if needed.
    pub(crate) async fn message(&self) -> io::Result<Vec<u8>> {
        let mut cached = self.cached.lock().await;
        let token = match &*cached {
            Some((token, until)) if *until > Instant::now() => token.clone(),
            _ => {
                let (token, life) = self.fetch().await.map_err(io::Error::other)?;
                *cached = Some((token.clone(), Instant::now() + life.mul_f64(REFRESH_FRACTION)));
                token
            }
        };
        let extensions = self.extensions.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        Ok(oauthbearer::message(&token, extensions))
    }

    /// Discards the cached token after the server has rejected it.
    pub(crate) async fn forget(&self) {
        *self.cached.lock().await = None;
    }

    async fn fetch(&self) -> Result<(String, Duration), String> {
        match &self.source {
            Source::Unsigned(entry) => {
                let made = oauthbearer::unsecured(entry, now_ms());
                let (token, ms) =
                    made.ok_or("failed to create an unsecured token from the options in sasl.jaas.config")?;
                Ok((token, Duration::from_millis(ms.max(0).unsigned_abs())))
            }
            Source::Given(token) => Ok((token.clone(), Duration::ZERO)),
            // Another process refreshes the file, so it is read for every authentication.
            Source::File(place) => {
                let token = oauthbearer::read_file(place).map_err(|error| format!("{place}: {error}"))?;
                let token = token.trim();
                if token.is_empty() {
                    Err(format!("{place} is empty"))
                } else {
                    Ok((token.to_owned(), Duration::ZERO))
                }
            }
            Source::Issuer { site, authorization, form } => {
                let response =
                    site.post_form(authorization, form).await.map_err(|error| error.to_string())?;
                parse_token_response(&response)
                    .ok_or_else(|| format!("the response of {site:?} has no access_token"))
            }
        }
    }
}

/// Extracts the token and its lifetime from a token endpoint's response.
fn parse_token_response(response: &str) -> Option<(String, Duration)> {
    let response: Value = serde_json::from_str(response).ok()?;
    let token = response["access_token"].as_str().map(str::trim).filter(|token| !token.is_empty())?;
    let seconds = &response["expires_in"];
    let seconds = seconds.as_f64().or_else(|| seconds.as_str()?.parse().ok());
    let life = seconds
        .filter(|seconds| (0.0..1e9).contains(seconds))
        .map_or(DEFAULT_LIFETIME, Duration::from_secs_f64);
    Some((token.to_owned(), life))
}

/// Encodes `text` as `application/x-www-form-urlencoded`.
fn encoded(text: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        match byte {
            b' ' => out.push('+'),
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'*' => out.push(byte.into()),
            _ => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_security::jaas::OAUTHBEARER_MODULE;

    fn tokens(options: &str, keys: &[(&str, &str)]) -> Result<Tokens, String> {
        let entry = Entry::parse(&format!("{OAUTHBEARER_MODULE} required {options};")).expect("an entry");
        Tokens::load(entry, &|key| Some(keys.iter().find(|(known, _)| *known == key)?.1.to_owned()))
    }

    #[test]
    fn errors_name_the_missing_setting() {
        let error_of =
            |options: &str, keys: &[(&str, &str)]| tokens(options, keys).map(|_| ()).expect_err("refused");
        assert!(error_of("", &[]).contains(ENDPOINT));
        let issuer = (ENDPOINT, "http://localhost:1/token");
        let text = error_of("clientId=\"me\"", &[issuer]);
        assert!(text.contains("client.secret, or clientSecret"), "{text}");
        assert!(tokens("clientId=\"me\" clientSecret=\"s\"", &[issuer]).is_ok());
        assert!(
            error_of("clientId=\"me\" clientSecret=\"s\"", &[(ENDPOINT, "ftp://x")]).contains("not an http")
        );
    }

    #[test]
    fn answers_of_issuers() {
        assert_eq!(
            parse_token_response("{\"access_token\":\"a.b.c\",\"expires_in\":300}"),
            Some(("a.b.c".into(), Duration::from_secs(300)))
        );
        assert_eq!(
            parse_token_response("{\"access_token\":\"a\",\"expires_in\":\"60\"}"),
            Some(("a".into(), Duration::from_secs(60)))
        );
        assert_eq!(parse_token_response("{\"access_token\":\"a\"}"), Some(("a".into(), DEFAULT_LIFETIME)));
        for none in ["", "[]", "{}", "{\"access_token\":\"\"}", "{\"access_token\":1}"] {
            assert_eq!(parse_token_response(none), None, "{none}");
        }
        assert_eq!(encoded("a b/ä"), "a+b%2F%C3%A4");
    }

    #[tokio::test]
    async fn a_file_is_read_for_every_login() {
        let place = format!("file://{}/Cargo.toml", env!("CARGO_MANIFEST_DIR"));
        let message = tokens("", &[(ENDPOINT, &place)]).expect("tokens").message().await.expect("a message");
        assert!(message.starts_with(b"n,,\x01auth=Bearer [package]"));
        assert!(tokens("", &[(ENDPOINT, "file:///none")]).expect("tokens").message().await.is_err());
    }
}
