//! Builds the clients of `object_store`. This reads files and the environment, but does no network I/O.

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::{ClientOptions, HeaderMap, HeaderValue, ObjectStore, RetryConfig};
use tokio::runtime::Handle;
use url::Url;

use super::credentials::{self, variable};
use crate::config::backend::{AwsCredentials, Azure, Cloud, GcsCredentials, S3, Service};
use crate::config::properties::{is_token, parse_endpoint};
use crate::{Error, ErrorKind};

pub(super) trait Bucket: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> Bucket for T {}

/// The check that the server applies to an upload.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Integrity {
    /// For S3, the SHA-256 hash in the signature.
    Default,
    /// CRC-64/NVME in a signed header.
    Crc,
    /// A wrong CRC, to find out whether the server checks it.
    WrongCrc,
}

pub(super) fn connect(
    config: &Cloud,
    integrity: Integrity,
    runtime: Handle,
) -> Result<Box<dyn Bucket>, Error> {
    match &config.service {
        Service::S3(s3) => connect_s3(config, s3, integrity, runtime),
        Service::Gcs(credentials) => connect_gcs(config, credentials),
        Service::Azure(azure) => connect_azure(config, azure),
    }
}

/// Retries are done by our caller. This also keeps the library from logging them.
pub(super) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

fn options(endpoint: Option<&Url>, fetches_tokens: bool) -> ClientOptions {
    let plain_http = endpoint.is_some_and(|endpoint| endpoint.scheme() == "http");
    ClientOptions::new()
        .with_user_agent(HeaderValue::from_static(concat!("ottla/", env!("CARGO_PKG_VERSION"))))
        .with_timeout_disabled()
        .with_allow_http(plain_http)
        .with_no_system_certificates(plain_http && !fetches_tokens)
}

fn base_url(endpoint: &Url) -> &str {
    endpoint.as_str().trim_end_matches('/')
}

/// Drops the library's message, because it can quote a credentials file.
pub(super) fn built<T>(result: object_store::Result<T>, settings: &str) -> Result<T, Error> {
    result.map_err(|_| {
        Error::new(
            ErrorKind::Denied,
            format!("failed to set up the client; check {settings}, and that CA certificates are installed"),
        )
    })
}

fn connect_s3(
    config: &Cloud,
    s3: &S3,
    integrity: Integrity,
    runtime: Handle,
) -> Result<Box<dyn Bucket>, Error> {
    let invalid = |what| Error::new(ErrorKind::Denied, format!("{what} is invalid"));
    let region =
        s3.region.clone().or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = region.unwrap_or("us-east-1".into());
    if !is_token(&region) {
        return Err(invalid("AWS_REGION"));
    }
    let endpoint =
        match (&config.endpoint, variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"))) {
            (None, Some(text)) => Some(parse_endpoint(&text).ok_or_else(|| invalid("AWS_ENDPOINT_URL"))?),
            (endpoint, _) => endpoint.clone(),
        };
    // A name with dots does not match Amazon's wildcard certificate, and an IP address has no subdomains.
    let path_style = s3.path_style.unwrap_or(endpoint.is_some() || config.bucket.contains('.'))
        || endpoint.as_ref().is_some_and(|endpoint| endpoint.domain().is_none());
    let mut options =
        options(endpoint.as_ref(), false).with_allow_invalid_certificates(!s3.check_certificate);
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&config.bucket)
        .with_credentials(credentials::provider(&s3.credentials, &region, runtime)?)
        .with_skip_signature(s3.credentials == AwsCredentials::Anonymous)
        .with_region(region)
        .with_virtual_hosted_style_request(!path_style)
        .with_unsigned_payload(integrity != Integrity::Default)
        .with_disable_bulk_delete(true)
        .with_retry(no_retries());
    if let Some(endpoint) = endpoint.as_ref().map(base_url) {
        builder = builder.with_endpoint(match path_style {
            true => endpoint.to_owned(),
            false => endpoint.replacen("://", &format!("://{}.", config.bucket), 1),
        });
    }
    match integrity {
        Integrity::Default => {}
        Integrity::Crc => builder = builder.with_checksum_algorithm(Checksum::CRC64NVME),
        Integrity::WrongCrc => {
            let mut headers = HeaderMap::new();
            headers.insert("x-amz-checksum-crc64nvme", HeaderValue::from_static("AQIDBAUGBwg="));
            options = options.with_default_headers(headers);
        }
    }
    Ok(Box::new(built(builder.with_client_options(options).build(), "rsm.config.storage.s3.*")?))
}

fn connect_gcs(config: &Cloud, credentials: &GcsCredentials) -> Result<Box<dyn Bucket>, Error> {
    let builder = GoogleCloudStorageBuilder::new();
    let builder = match credentials {
        GcsCredentials::Json(json) => builder.with_service_account_key(json),
        GcsCredentials::Path(path) => builder.with_application_credentials(path),
        GcsCredentials::Default => GoogleCloudStorageBuilder::from_env(),
        // The empty token keeps the library from asking the metadata service for one.
        GcsCredentials::Anonymous => builder.with_bearer_token("").with_skip_signature(true),
    };
    let mut builder = builder
        .with_bucket_name(&config.bucket)
        .with_client_options(options(
            config.endpoint.as_ref(),
            !matches!(credentials, GcsCredentials::Anonymous),
        ))
        .with_disable_bulk_delete(true)
        .with_retry(no_retries());
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_base_url(base_url(endpoint));
    }
    Ok(Box::new(built(builder.build(), "that the GCS credentials are a readable service account key")?))
}

fn connect_azure(config: &Cloud, azure: &Azure) -> Result<Box<dyn Bucket>, Error> {
    let builder = match (&azure.key, &azure.sas) {
        (Some(key), _) => MicrosoftAzureBuilder::new().with_access_key(key),
        (None, Some(sas)) => MicrosoftAzureBuilder::new().with_config(AzureConfigKey::SasKey, sas),
        (None, None) => MicrosoftAzureBuilder::from_env(),
    };
    let mut builder = builder
        .with_container_name(&config.bucket)
        .with_client_options(options(config.endpoint.as_ref(), azure.key.is_none() && azure.sas.is_none()))
        .with_retry(no_retries());
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_endpoint(base_url(endpoint).to_owned());
    }
    let account = azure.account.clone().or_else(|| variable("AZURE_STORAGE_ACCOUNT_NAME"));
    let subdomain = || config.endpoint.as_ref()?.host_str()?.split('.').next().map(str::to_owned);
    if let Some(account) = account.or_else(subdomain) {
        builder = builder.with_account(account);
    }
    Ok(Box::new(built(builder.build(), "rsm.config.storage.azure.account.name and the credentials")?))
}
