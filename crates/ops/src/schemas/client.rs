//! Requests to Confluent's Schema Registry API, and their errors.

use std::fmt::{self, Write as _};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use ottla_client::HttpEndpoint;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

use super::SchemaFormat;
use super::limits::shortened;
use crate::api::ApiError;

const URL_KEY: &str = "ottla.ops.schema.registry.url";
const USER_INFO_KEY: &str = "ottla.ops.schema.registry.user.info";
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Registries write changes to Kafka or a database, and check them against earlier versions.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// Enough for the names of 50,000 subjects.
const MAX_RESPONSE_BYTES: usize = 4 << 20;

/// A schema as the registry stores it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SchemaSource {
    #[serde(rename = "schemaType", default, deserialize_with = "null_as_default")]
    pub(crate) format: SchemaFormat,
    pub(crate) schema: String,
    #[serde(default, deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub(crate) references: Vec<SchemaReference>,
}

/// A schema that another schema imports.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SchemaReference {
    /// The Avro type name, Protobuf import path or JSON Schema `$ref`.
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// A version of a subject.
#[derive(Debug, Deserialize)]
pub(crate) struct Version {
    pub(crate) version: i32,
    pub(crate) id: i32,
    #[serde(flatten)]
    pub(crate) source: SchemaSource,
}

fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::<T>::deserialize(from).map(Option::unwrap_or_default)
}

/// A failed request. Its message never contains the credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RegistryError {
    NotConfigured,
    /// The name cannot be a segment of a URL's path.
    InvalidSubject,
    /// No request can succeed now: the registry is down, or its address or credentials are wrong.
    Unavailable(String),
    /// This request failed with an HTTP status.
    Failed(u16, String),
}

impl RegistryError {
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, RegistryError::Failed(404, _))
    }
}

impl fmt::Display for RegistryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RegistryError::NotConfigured => {
                write!(f, "no schema registry is configured: set {URL_KEY} and restart this node")
            }
            RegistryError::InvalidSubject => f.write_str("a subject cannot be empty, \".\" or \"..\""),
            RegistryError::Unavailable(why) | RegistryError::Failed(_, why) => f.write_str(why),
        }
    }
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> ApiError {
        let status = match error {
            RegistryError::NotConfigured => StatusCode::NOT_IMPLEMENTED,
            RegistryError::InvalidSubject | RegistryError::Failed(400 | 422, _) => StatusCode::BAD_REQUEST,
            RegistryError::Failed(404, _) => StatusCode::NOT_FOUND,
            RegistryError::Failed(409, _) => StatusCode::CONFLICT,
            RegistryError::Unavailable(_) | RegistryError::Failed(..) => StatusCode::BAD_GATEWAY,
        };
        ApiError::new(status, error.to_string())
    }
}

/// Returns `/COLLECTION/SUBJECT`, with the subject as exactly one path segment.
pub(crate) fn subject_path(collection: &str, subject: &str) -> Result<String, RegistryError> {
    if matches!(subject, "" | "." | "..") {
        return Err(RegistryError::InvalidSubject);
    }
    let mut path = format!("/{collection}/");
    for byte in subject.bytes() {
        match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => path.push(char::from(byte)),
            false => drop(write!(path, "%{byte:02X}")),
        }
    }
    Ok(path)
}

pub(crate) struct RegistryClient {
    endpoint: HttpEndpoint,
    /// The base URL, without a query or a final slash.
    url: String,
    authorization: Option<String>,
    /// The forms of the password that are removed from a response's error message.
    secrets: Vec<String>,
}

impl RegistryClient {
    pub(super) fn new(url: &str, user_info: Option<&str>) -> Result<RegistryClient, String> {
        let endpoint = HttpEndpoint::new(url, &|_| None)
            .map_err(|error| format!("cannot use the schema registry that {URL_KEY} names: {error}"))?;
        let url = format!("{endpoint:?}").trim_end_matches('/').to_owned();
        let token = user_info.map(|user_info| STANDARD.encode(user_info));
        let password = user_info.map(|all| all.split_once(':').map_or(all, |parts| parts.1).to_owned());
        let authorization = token.as_ref().map(|token| format!("Basic {token}"));
        let secrets = token.into_iter().chain(password).filter(|secret| !secret.is_empty()).collect();
        Ok(RegistryClient { endpoint, url, authorization, secrets })
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    pub(crate) fn has_credentials(&self) -> bool {
        self.authorization.is_some()
    }

    pub(super) async fn schema(&self, id: i32) -> Result<SchemaSource, RegistryError> {
        self.get(&format!("/schemas/ids/{id}")).await
    }

    /// Fetches the subjects of a schema. Soft-deleted versions count, because old records still use them.
    pub(super) async fn subjects_of(&self, id: i32) -> Result<Vec<String>, RegistryError> {
        #[derive(Deserialize)]
        struct Use {
            subject: String,
        }
        match self.get::<Vec<Use>>(&format!("/schemas/ids/{id}/versions?deleted=true")).await {
            Err(error) if error.is_not_found() => Ok(Vec::new()),
            uses => Ok(uses?.into_iter().map(|it| it.subject).collect()),
        }
    }

    /// Fetches a version of a subject, by default the latest.
    pub(crate) async fn version(
        &self,
        subject: &str,
        version: Option<i32>,
    ) -> Result<Version, RegistryError> {
        let version = version.map_or("latest".to_owned(), |version| version.to_string());
        self.get(&format!("{}/versions/{version}", subject_path("subjects", subject)?)).await
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, target: &str) -> Result<T, RegistryError> {
        self.send("GET", target, None).await
    }

    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        method: &str,
        target: &str,
        body: Option<String>,
    ) -> Result<T, RegistryError> {
        let deadline = if method == "GET" { READ_TIMEOUT } else { WRITE_TIMEOUT };
        let authorization = self.authorization.as_deref();
        let sent = self.endpoint.call_json(method, target, authorization, body, MAX_RESPONSE_BYTES, deadline);
        match sent.await {
            Ok((status, body)) => self.parse(status, &body),
            Err(error) => Err(RegistryError::Unavailable(format!(
                "the request to the schema registry at {} failed: {error}. Check that it is running and that {URL_KEY} is correct",
                self.url
            ))),
        }
    }

    fn parse<T: DeserializeOwned>(&self, status: u16, body: &str) -> Result<T, RegistryError> {
        #[derive(Deserialize)]
        struct Failure {
            message: String,
        }
        let registry = format!("the schema registry at {}", self.url);
        let unexpected = || {
            format!("{registry} sent a response (HTTP {status}) that is not Confluent's API. Check {URL_KEY}")
        };
        let why = match status {
            200..=299 => {
                return serde_json::from_str(body).map_err(|_| RegistryError::Failed(status, unexpected()));
            }
            300..=399 => format!("{registry} redirects the request. Set {URL_KEY} to the final URL"),
            401 => format!("{registry} requires a valid user name and password. Check {USER_INFO_KEY}"),
            403 => {
                let why = format!("{registry} denies this request to the user in {USER_INFO_KEY}");
                return Err(RegistryError::Failed(status, why));
            }
            502..=504 => format!("{registry} is unavailable (HTTP {status}). Try again later"),
            _ => match serde_json::from_str::<Failure>(body) {
                Ok(Failure { message }) => {
                    let why = format!("the schema registry responded with {status}: {}", self.quote(message));
                    return Err(RegistryError::Failed(status, why));
                }
                Err(_) => unexpected(),
            },
        };
        Err(RegistryError::Unavailable(why))
    }

    /// Prepares a message from the registry for the user.
    pub(crate) fn quote(&self, message: String) -> String {
        shortened(self.secrets.iter().fold(message, |message, secret| message.replace(secret, "[hidden]")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_one_path_segment() {
        let path = |subject| subject_path("subjects", subject);
        assert_eq!(path("a.b-value").as_deref(), Ok("/subjects/a.b-value"));
        assert_eq!(path("../é?x#%\\").as_deref(), Ok("/subjects/..%2F%C3%A9%3Fx%23%25%5C"));
        for subject in ["", ".", ".."] {
            assert_eq!(path(subject), Err(RegistryError::InvalidSubject));
        }
    }

    #[test]
    fn errors_never_contain_the_password() {
        let client = RegistryClient::new("http://localhost:1/api/?key=hunter2", Some("ann:hunter2")).unwrap();
        assert_eq!(client.url(), "http://localhost:1/api");
        let token = STANDARD.encode("ann:hunter2");
        let body = format!(r#"{{"message": "ann:hunter2 sent Basic {token}"}}"#);
        for status in [200, 302, 401, 403, 404, 422, 500, 503] {
            let message = client.parse::<Vec<String>>(status, &body).unwrap_err().to_string();
            assert!(!message.contains("hunter2") && !message.contains(&token), "{message}");
        }
        let message = RegistryClient::new("http://ann:hunter2@localhost:1", None).err().unwrap();
        assert!(message.contains(URL_KEY) && !message.contains("hunter2"), "{message}");
    }

    #[test]
    fn the_format_and_references_are_optional() {
        for rest in ["", r#", "schemaType": null, "references": null"#] {
            let body = format!(r#"{{"id": 7, "version": 2, "schema": "\"int\""{rest}}}"#);
            let found: Version = serde_json::from_str(&body).unwrap();
            assert_eq!((found.id, found.source.format), (7, SchemaFormat::Avro));
        }
    }
}
