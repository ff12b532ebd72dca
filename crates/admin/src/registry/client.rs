//! Sends requests to a schema registry, and words their errors.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::HttpEndpoint;
use ottla_security::stores::Settings;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

/// Registries write changes to Kafka or a database, and check them against earlier versions.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// Enough for the largest schema with its JSON escapes, or the names of 100,000 subjects.
const MAX_RESPONSE_BYTES: usize = 2 * ottla_schemas::MAX_SCHEMA_BYTES;
/// The length of an error message that quotes a response.
const MAX_MESSAGE_BYTES: usize = 2_000;

/// A failed request. Its message never contains the credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RegistryError {
    /// The name cannot be a segment of a URL's path.
    InvalidSubject,
    /// No request can succeed now: the registry is down, or its address or credentials are wrong.
    Unavailable(String),
    /// This request failed with an HTTP status.
    Failed(u16, String),
    /// The registry in this process does not permit the request to the user on whose behalf it was made.
    Denied(String),
    /// A schema's references are missing, or exceed a limit.
    InvalidReferences(String),
}

impl RegistryError {
    /// Whether the subject, version or schema does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, RegistryError::Failed(404, _))
    }
}

impl fmt::Display for RegistryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RegistryError::InvalidSubject => "a subject cannot be empty, \".\" or \"..\"",
            RegistryError::Unavailable(why)
            | RegistryError::Failed(_, why)
            | RegistryError::Denied(why)
            | RegistryError::InvalidReferences(why) => why,
        })
    }
}

impl std::error::Error for RegistryError {}

impl From<RegistryError> for String {
    fn from(error: RegistryError) -> String {
        error.to_string()
    }
}

/// Returns `/COLLECTION/SUBJECT`, with the subject as exactly one path segment.
///
/// # Errors
/// [`RegistryError::InvalidSubject`].
pub fn subject_path(collection: &str, subject: &str) -> Result<String, RegistryError> {
    if matches!(subject, "" | "." | "..") {
        return Err(RegistryError::InvalidSubject);
    }
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    Ok(format!("/{collection}/{}", utf8_percent_encode(subject, RESERVED)))
}

/// What a client sends in the `Authorization` header.
#[derive(Clone)]
#[non_exhaustive]
pub enum Credentials {
    /// `user:password`.
    Basic(String),
    /// A token.
    Bearer(String),
}

/// The names of the caller's settings, which error messages tell the user to check.
#[derive(Debug, Clone, Copy)]
pub struct SettingNames {
    url: &'static str,
    credentials: &'static str,
}

impl SettingNames {
    /// Names the setting for the registry's address, and the one for its credentials.
    pub const fn new(url: &'static str, credentials: &'static str) -> SettingNames {
        SettingNames { url, credentials }
    }
}

/// Passes requests to a registry in this process.
pub trait Transport: Send + Sync {
    /// Returns the HTTP status and the body of the response. `target` is a percent-encoded path with its query.
    fn call(
        &self,
        method: &str,
        target: &str,
        body: Option<String>,
    ) -> Pin<Box<dyn Future<Output = (u16, String)> + Send>>;
}

enum Route {
    Http { endpoint: HttpEndpoint, authorization: Option<String> },
    InProcess(Box<dyn Transport>),
}

/// A client of a schema registry. It caches nothing.
pub struct RegistryClient {
    route: Route,
    /// The base URL, without a query or a final slash.
    url: String,
    names: SettingNames,
    read_timeout: Duration,
    /// The forms of the password or token that are removed from a response's error message.
    secrets: Vec<String>,
}

impl RegistryClient {
    /// Creates a client for an `http` or `https` URL. `tls` returns Kafka's `ssl.*` settings: the trust store, and the key
    /// store for a client certificate.
    ///
    /// # Errors
    /// The URL or the TLS settings are invalid.
    pub fn new(
        url: &str,
        tls: Settings<'_>,
        credentials: Option<Credentials>,
        names: SettingNames,
    ) -> Result<RegistryClient, RegistryError> {
        let endpoint = HttpEndpoint::new(url, tls).map_err(|error| {
            RegistryError::Unavailable(format!(
                "cannot use the schema registry that {} names: {error}",
                names.url
            ))
        })?;
        let url = format!("{endpoint:?}").trim_end_matches('/').to_owned();
        let (authorization, mut secrets) = match credentials {
            None => (None, Vec::new()),
            Some(Credentials::Bearer(token)) => (Some(format!("Bearer {token}")), vec![token]),
            Some(Credentials::Basic(user_info)) => {
                let token = STANDARD.encode(&user_info);
                let password = user_info.split_once(':').map_or(&*user_info, |parts| parts.1);
                (Some(format!("Basic {token}")), vec![token, password.to_owned()])
            }
        };
        secrets.retain(|secret| !secret.is_empty());
        let route = Route::Http { endpoint, authorization };
        Ok(RegistryClient { route, url, names, read_timeout: WRITE_TIMEOUT, secrets })
    }

    /// Creates a client that uses no network. `url` is where other programs reach the same registry.
    pub fn in_process(url: String, transport: Box<dyn Transport>, names: SettingNames) -> RegistryClient {
        let route = Route::InProcess(transport);
        RegistryClient { route, url, names, read_timeout: WRITE_TIMEOUT, secrets: Vec::new() }
    }

    /// Sets the deadline of a GET request. The default, and the deadline of other requests, is 15 s.
    #[must_use]
    pub fn read_timeout(self, read_timeout: Duration) -> RegistryClient {
        RegistryClient { read_timeout, ..self }
    }

    /// The registry's URL, without a query or a final slash.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Sends a GET request, and parses the JSON of the response.
    ///
    /// # Errors
    /// As [`RegistryClient::send`].
    pub async fn get<T: DeserializeOwned>(&self, target: &str) -> Result<T, RegistryError> {
        self.send("GET", target, None).await
    }

    /// Sends a request, and parses the JSON of the response. `target` is a percent-encoded path with its query.
    ///
    /// # Errors
    /// The request failed or was rejected. After a timeout, a change may still take effect.
    pub async fn send<T: DeserializeOwned>(
        &self,
        method: &str,
        target: &str,
        body: Option<String>,
    ) -> Result<T, RegistryError> {
        let (status, body) = self.exchange(method, target, body).await?;
        self.parse(status, &body)
    }

    async fn exchange(
        &self,
        method: &str,
        target: &str,
        body: Option<String>,
    ) -> Result<(u16, String), RegistryError> {
        let deadline = if method == "GET" { self.read_timeout } else { WRITE_TIMEOUT };
        let outcome = match &self.route {
            Route::Http { endpoint, authorization } => {
                let sent = endpoint.call_json(
                    method,
                    target,
                    authorization.as_deref(),
                    body,
                    MAX_RESPONSE_BYTES,
                    deadline,
                );
                let url = self.names.url;
                sent.await
                    .map_err(|error| format!("{error}. Check that it is running and that {url} is correct"))
            }
            Route::InProcess(transport) => {
                let sent = timeout(deadline, transport.call(method, target, body));
                sent.await
                    .map_err(|_| format!("no response within {} s. Try again later", deadline.as_secs()))
            }
        };
        outcome.map_err(|why| {
            RegistryError::Unavailable(format!(
                "the request to the schema registry at {} failed: {why}",
                self.url
            ))
        })
    }

    pub(super) fn parse<T: DeserializeOwned>(&self, status: u16, body: &str) -> Result<T, RegistryError> {
        match status {
            200..=299 => {
                serde_json::from_str(body).map_err(|_| RegistryError::Failed(status, self.unexpected(status)))
            }
            _ => Err(self.failure(status, body)),
        }
    }

    fn unexpected(&self, status: u16) -> String {
        format!(
            "the schema registry at {} sent a response (HTTP {status}) that is not Confluent's API. Check {}",
            self.url, self.names.url
        )
    }

    fn failure(&self, status: u16, body: &str) -> RegistryError {
        #[derive(Deserialize)]
        struct Failure {
            message: String,
        }
        let SettingNames { url, credentials } = self.names;
        let registry = format!("the schema registry at {}", self.url);
        let message = serde_json::from_str::<Failure>(body).ok().map(|failure| self.quote(failure.message));
        let is_http = matches!(self.route, Route::Http { .. });
        RegistryError::Unavailable(match (status, message) {
            (300..=399, _) => format!("{registry} redirects the request. Set {url} to the final URL"),
            (401, _) if is_http => format!("{registry} requires valid credentials. Check {credentials}"),
            (403, message) if is_http => {
                let reason = message.map(|message| format!(": {message}")).unwrap_or_default();
                let why = format!("{registry} denies this request to the user in {credentials}{reason}");
                return RegistryError::Failed(status, why);
            }
            (401 | 403, Some(message)) => return RegistryError::Denied(message),
            (502..=504, _) => format!("{registry} is unavailable (HTTP {status}). Try again later"),
            (_, Some(message)) => {
                return RegistryError::Failed(
                    status,
                    format!("the schema registry responded with {status}: {message}"),
                );
            }
            (_, None) => self.unexpected(status),
        })
    }

    /// Prepares a message from the registry for the user: it removes the credentials, and limits the length.
    pub fn quote(&self, message: String) -> String {
        let mut message =
            self.secrets.iter().fold(message, |message, secret| message.replace(secret, "[hidden]"));
        if message.len() > MAX_MESSAGE_BYTES {
            message = format!("{}…", &message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)]);
        }
        message
    }
}

impl fmt::Debug for RegistryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryClient").field("url", &self.url).finish_non_exhaustive()
    }
}
