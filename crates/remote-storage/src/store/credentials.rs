//! The sources of AWS credentials.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider};
use object_store::{CredentialProvider, StaticCredentialProvider};
use ottla_config::Properties;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

use super::client::blocking;
use super::cloud_error::status;
use super::connect::{built, no_retries};
use crate::config::backend::AwsCredentials;
use crate::config::properties::is_token;
use crate::{Error, ErrorKind};

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const ADVICE: &str = "set rsm.config.storage.aws.access.key.id and rsm.config.storage.aws.secret.access.key, \
                      or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

pub(super) fn provider(
    source: &AwsCredentials,
    region: &str,
    runtime: Handle,
) -> Result<AwsCredentialProvider, Error> {
    match source {
        AwsCredentials::Static { key_id, secret, token } => fixed(key_id, secret, token.as_deref()),
        AwsCredentials::Anonymous => fixed("", "", None),
        AwsCredentials::File(path) => {
            Ok(Arc::new(FileProvider { path: path.clone(), runtime, last: Mutex::default() }))
        }
        _ => from_environment(source, region, variable),
    }
}

fn fixed(key_id: &str, secret: &str, token: Option<&str>) -> Result<AwsCredentialProvider, Error> {
    Ok(Arc::new(StaticCredentialProvider::new(credential(key_id, secret, token)?)))
}

fn credential(key_id: &str, secret: &str, token: Option<&str>) -> Result<AwsCredential, Error> {
    if !is_token(key_id) || !token.is_none_or(is_token) {
        return Err(denied("the AWS access key id or session token is not printable ASCII"));
    }
    Ok(AwsCredential { key_id: key_id.into(), secret_key: secret.into(), token: token.map(Into::into) })
}

fn from_environment(
    source: &AwsCredentials,
    region: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<AwsCredentialProvider, Error> {
    use AwsCredentials::{Chain, Container, Environment, Instance, WebIdentity};
    let allows = |one: &AwsCredentials| *source == Chain || source == one;
    if allows(&Environment)
        && let (Some(key_id), Some(secret)) =
            (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"))
    {
        return fixed(&key_id, &secret, variable("AWS_SESSION_TOKEN").as_deref());
    }
    let services: [(_, _, &[(Key, &str)]); 4] = [
        (
            WebIdentity,
            "STS with the web identity token",
            &[(Key::WebIdentityTokenFile, "AWS_WEB_IDENTITY_TOKEN_FILE"), (Key::RoleArn, "AWS_ROLE_ARN")],
        ),
        (
            Container,
            "the ECS agent",
            &[(Key::ContainerCredentialsRelativeUri, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")],
        ),
        (
            Container,
            "the EKS Pod Identity agent",
            &[
                (Key::ContainerCredentialsFullUri, "AWS_CONTAINER_CREDENTIALS_FULL_URI"),
                (Key::ContainerAuthorizationTokenFile, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
            ],
        ),
        (Instance, "the instance metadata service", &[]),
    ];
    let (kind, service, required) = services
        .into_iter()
        .find(|(kind, _, required)| allows(kind) && required.iter().all(|(_, name)| variable(name).is_some()))
        .ok_or_else(|| {
            denied(
                "the environment variables for rsm.config.storage.aws.credentials.provider.class are not set",
            )
        })?;
    if kind == Instance
        && variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return Err(denied(format_args!(
            "no AWS credentials were found, and AWS_EC2_METADATA_DISABLED is true; {ADVICE}"
        )));
    }
    let optional = [
        (Key::RoleSessionName, "AWS_ROLE_SESSION_NAME"),
        (Key::StsEndpoint, "AWS_ENDPOINT_URL_STS"),
        (Key::MetadataEndpoint, "AWS_EC2_METADATA_SERVICE_ENDPOINT"),
    ];
    // The library's providers can only be obtained from a client.
    let mut builder =
        AmazonS3Builder::new().with_bucket_name("unused").with_region(region).with_retry(no_retries());
    for (key, name) in required.iter().chain(&optional) {
        if let Some(value) = variable(name) {
            builder = builder.with_config(*key, value);
        }
    }
    let inner = built(builder.build(), "the AWS_* environment variables")?.credentials().clone();
    Ok(Arc::new(ServiceProvider { service, inner }))
}

/// Names the credential service in its errors, which would otherwise look like errors of the store.
#[derive(Debug)]
struct ServiceProvider {
    service: &'static str,
    inner: AwsCredentialProvider,
}

#[async_trait]
impl CredentialProvider for ServiceProvider {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.inner.get_credential().await.map_err(|error| {
            let status = status(&error).map(|status| format!(" (HTTP {status})")).unwrap_or_default();
            let message = format!(
                "failed to get AWS credentials from {}{status}; check the role, or {ADVICE}",
                self.service
            );
            wrap(Error::new(ErrorKind::Unavailable, message))
        })
    }
}

/// Reads a properties file periodically, so that keys can be rotated without a restart.
#[derive(Debug)]
struct FileProvider {
    path: PathBuf,
    runtime: Handle,
    last: Mutex<Option<(Instant, Arc<AwsCredential>)>>,
}

#[async_trait]
impl CredentialProvider for FileProvider {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut last = self.last.lock().await;
        if let Some((_, credential)) = last.as_ref().filter(|(time, _)| time.elapsed() < RELOAD_INTERVAL) {
            return Ok(credential.clone());
        }
        let path = self.path.clone();
        let credential = Arc::new(blocking(&self.runtime, move || read_file(&path)).await.map_err(wrap)?);
        *last = Some((Instant::now(), credential.clone()));
        Ok(credential)
    }
}

fn read_file(path: &Path) -> Result<AwsCredential, Error> {
    // The error is retriable, because the file may be in the middle of a rewrite.
    let failed = |why: &dyn fmt::Display| {
        Error::new(
            ErrorKind::Unavailable,
            format!("failed to read the AWS credentials in {}: {why}", path.display()),
        )
    };
    let bytes = std::fs::read(path).map_err(|error| failed(&error))?;
    let properties = Properties::parse("", &bytes).map_err(|error| failed(&error.what))?;
    let get = |key: &str| properties.get(key).map(str::trim).filter(|value| !value.is_empty());
    match (get("aws.access.key.id"), get("aws.secret.access.key")) {
        (Some(key_id), Some(secret)) => credential(key_id, secret, get("aws.session.token")),
        _ => Err(failed(&"aws.access.key.id and aws.secret.access.key must be set")),
    }
}

fn denied(message: impl fmt::Display) -> Error {
    Error::new(ErrorKind::Denied, message)
}

fn wrap(error: Error) -> object_store::Error {
    object_store::Error::Generic { store: "S3", source: Box::new(error) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The environment is made up, and no provider is ever asked for credentials.
    #[test]
    fn disabled_metadata_service_is_not_selected() {
        let disabled = |name: &str| (name == "AWS_EC2_METADATA_DISABLED").then(|| "TRUE".to_owned());
        for source in [AwsCredentials::Chain, AwsCredentials::Instance] {
            let error = from_environment(&source, "us-east-1", disabled).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Denied);
            assert!(error.to_string().contains("AWS_EC2_METADATA_DISABLED"), "{error}");
        }
        let with_keys = |name: &str| disabled(name).or(name.contains("ACCESS_KEY").then(|| "dummy".into()));
        assert!(from_environment(&AwsCredentials::Chain, "us-east-1", with_keys).is_ok());
        assert!(from_environment(&AwsCredentials::Container, "us-east-1", with_keys).is_err());
    }
}
