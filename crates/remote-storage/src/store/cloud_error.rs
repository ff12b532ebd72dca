//! Converts the errors of `object_store`.
//!
//! Their text contains URLs and response bodies, which can contain tokens and signatures. So a message is built
//! only from the HTTP status, the service's error code and the transport's error.

use std::error::Error as StdError;

use object_store::client::HttpError;

use super::http::transport_error;
use crate::config::backend::{Cloud, Service};
use crate::{Error, ErrorKind, Fault};

const CHECK_REGION: &str = "check rsm.config.storage.s3.region and the endpoint";
/// The codes of transient errors that do not always come with a status that marks them so.
const TRANSIENT: [&str; 8] = [
    "IncompleteBody",
    "InternalError",
    "RequestLimitExceeded",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
];

/// The kinds of requests that need different permissions.
#[derive(Clone, Copy)]
pub(super) enum Access {
    Read,
    Write,
    Multipart,
    Abort,
    Delete,
    List,
}

impl Access {
    fn permissions(self, service: &Service) -> &'static str {
        let (s3, gcs) = match self {
            Access::Read => (
                "s3:GetObject, and s3:ListBucket, without which S3 reports a missing object as access denied",
                "storage.objects.get",
            ),
            Access::Write => ("s3:PutObject", "storage.objects.create"),
            Access::Multipart => (
                "s3:PutObject, and kms:Decrypt if the bucket uses KMS",
                "storage.objects.create and storage.multipartUploads.create",
            ),
            Access::Abort => ("s3:AbortMultipartUpload", "storage.multipartUploads.abort"),
            Access::Delete => ("s3:DeleteObject", "storage.objects.delete"),
            Access::List => ("s3:ListBucket", "storage.objects.list"),
        };
        match service {
            Service::S3(_) => s3,
            Service::Gcs(_) => gcs,
            Service::Azure(_) => "the permissions to read, write, delete and list blobs",
        }
    }
}

/// Returns the HTTP status, which the library exposes only as text.
pub(super) fn status(error: &object_store::Error) -> Option<u16> {
    let text = error.to_string();
    // The second form is an entry of Azure's batch response.
    let (_, rest) = text.split_once("status code: ").or_else(|| text.split_once("(code: "))?;
    rest.get(..3)?.parse().ok()
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    std::iter::successors(Some(error as &(dyn StdError + 'static)), |error| (*error).source())
}

/// Returns the error of one of our credential providers.
pub(super) fn own(error: &object_store::Error) -> Option<Error> {
    causes(error).find_map(|cause| cause.downcast_ref::<Error>()).cloned()
}

/// Converts the error if `server` did not respond.
pub(super) fn no_response(server: &str, error: &object_store::Error) -> Option<Error> {
    causes(error).any(|cause| cause.is::<HttpError>()).then(|| transport_error(server, error))
}

pub(super) fn convert(error: &object_store::Error, config: &Cloud, access: Access) -> Error {
    use ErrorKind::{Denied, NoBucket, NotFound, Unavailable};
    let server = config.endpoint.as_ref().map_or("the store", |endpoint| endpoint.authority());
    if let Some(error) = own(error).or_else(|| no_response(server, error)) {
        return error;
    }
    let text = error.to_string();
    let (status, code) = (status(error), error_code(&text));
    let no_bucket = format!("the bucket {} does not exist; create it or correct its name", config.bucket);
    let no_permission =
        format!("access denied; check that the credentials have {}", access.permissions(&config.service));
    // A response without an error code may come from a gateway whose store is down.
    let refusal = Some(if code.is_some() { Fault::Refusal } else { Fault::Outage });
    let (setting, outage, retry) = (Some(Fault::Setting), Some(Fault::Outage), None);
    let (kind, lasting, message) = match (status, code) {
        (_, Some("NoSuchBucket" | "ContainerNotFound")) => (NoBucket, refusal, &*no_bucket),
        (_, Some("NoSuchUpload")) => (NotFound, refusal, "the multipart upload does not exist"),
        _ if matches!(error, object_store::Error::NotFound { .. }) => {
            (NotFound, refusal, "the object does not exist")
        }
        (_, Some("InvalidStorageClass")) => (
            Unavailable,
            setting,
            "the store rejects the storage class; correct rsm.config.storage.s3.storage.class",
        ),
        (_, Some("InvalidObjectState" | "BlobArchived")) => (
            Denied,
            refusal,
            "the object is archived; restore it, and remove the lifecycle rule that archives objects",
        ),
        (
            _,
            Some("AuthorizationHeaderMalformed" | "PermanentRedirect" | "IllegalLocationConstraintException"),
        ) => (Denied, setting, CHECK_REGION),
        (None, None) if text.contains("redirect without LOCATION") => {
            (Denied, Some(Fault::Refusal), CHECK_REGION)
        }
        (Some(300..=399), _) => (Denied, outage, CHECK_REGION),
        (_, Some("RequestTimeTooSkewed")) => (Denied, outage, "access denied; correct this machine's clock"),
        (_, Some("ExpiredToken" | "TokenRefreshRequired")) => {
            (Denied, outage, "access denied; renew the credentials")
        }
        (_, Some(code)) if TRANSIENT.contains(&code) => (Unavailable, retry, "the store returned an error"),
        (Some(507), _) | (_, Some("QuotaExceeded" | "XMinioAdminBucketQuotaExceeded")) => {
            (Unavailable, outage, FULL)
        }
        (Some(401), _)
        | (
            _,
            Some("InvalidToken" | "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "AuthenticationFailed"),
        ) => (Denied, refusal, "access denied; check the credentials"),
        (Some(403), _) => (Denied, refusal, &*no_permission),
        (Some(501), _) => (Unavailable, Some(Fault::Refusal), "the store does not support the request"),
        (Some(408 | 409 | 429 | 499..), _) => (Unavailable, retry, "the store returned an error"),
        (None, None) => {
            (Unavailable, retry, "the response is not valid for this kind of store; check the endpoint")
        }
        _ => (Unavailable, refusal, "the store rejected the request"),
    };
    let error = match (status, code) {
        (Some(status), Some(code)) => Error::new(kind, format!("{message} (HTTP {status}, {code})")),
        (Some(status), None) => Error::new(kind, format!("{message} (HTTP {status})")),
        (None, Some(code)) => Error::new(kind, format!("{message} ({code})")),
        (None, None) => Error::new(kind, message),
    };
    match lasting {
        _ if message == FULL => Error::full(error),
        Some(fault) => error.lasting(fault),
        None => error.with_status(status),
    }
}

const FULL: &str = "the store is full";

pub(super) fn error_code(text: &str) -> Option<&str> {
    let (code, _) = text.split_once("<Code>")?.1.split_once("</Code>")?;
    let is_name = code.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.');
    ((1..=48).contains(&code.len()) && is_name).then_some(code)
}
