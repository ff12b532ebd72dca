//! Converts the errors of `object_store`.
//!
//! Their text contains URLs and response bodies, which can contain tokens and signatures. So a message is built
//! only from the HTTP status, the service's error code and the transport's error.

use std::error::Error as StdError;

use object_store::client::HttpError;

use crate::config::backend::Cloud;
use crate::format::manifest::excerpt;
use crate::{Error, ErrorKind};

const CHECK_REGION: &str = "check rsm.config.storage.s3.region and the endpoint";

/// Returns the HTTP status, which the library exposes only as text.
pub(super) fn status(error: &object_store::Error) -> Option<u16> {
    let text = error.to_string();
    // The second form is an entry of Azure's batch response.
    let (_, rest) = text.split_once("status code: ").or_else(|| text.split_once("(code: "))?;
    rest.get(..3)?.parse().ok()
}

pub(super) fn convert(error: &object_store::Error, config: &Cloud) -> Error {
    let causes =
        || std::iter::successors(Some(error as &(dyn StdError + 'static)), |error| (*error).source());
    if let Some(ours) = causes().find_map(|cause| cause.downcast_ref::<Error>()) {
        return ours.clone();
    }
    if let (true, Some(cause)) = (causes().any(|cause| cause.is::<HttpError>()), causes().last()) {
        let server = config.endpoint.as_ref().map_or("the store", |endpoint| endpoint.authority());
        let cause = cause.to_string();
        let words: Vec<_> = cause.split(' ').filter(|word| !word.contains("://")).collect();
        return Error::new(
            ErrorKind::Unavailable,
            format!("no response from {server}: {}", excerpt(&words.join(" "))),
        );
    }
    let text = error.to_string();
    let (status, code) = (status(error), error_code(&text));
    let no_bucket = format!("the bucket {} does not exist; create it or correct its name", config.bucket);
    let (kind, message) = match (status, code) {
        (_, Some("NoSuchBucket" | "ContainerNotFound")) => (ErrorKind::NoBucket, &*no_bucket),
        (_, Some("NoSuchUpload")) => (ErrorKind::NotFound, "the multipart upload does not exist"),
        _ if matches!(error, object_store::Error::NotFound { .. }) => {
            (ErrorKind::NotFound, "the object does not exist")
        }
        (Some(300..=399), _) | (_, Some("AuthorizationHeaderMalformed")) => (ErrorKind::Denied, CHECK_REGION),
        (Some(401 | 403), _) | (_, Some("ExpiredToken" | "InvalidToken")) => {
            (ErrorKind::Denied, "access denied; check the credentials and their permissions")
        }
        (None, None) if text.contains("redirect without LOCATION") => (ErrorKind::Denied, CHECK_REGION),
        (None, None) => {
            (ErrorKind::Unavailable, "the response is not valid for this kind of store; check the endpoint")
        }
        _ => (ErrorKind::Unavailable, "the store returned an error"),
    };
    match (status, code) {
        (Some(status), Some(code)) => Error::new(kind, format!("{message} (HTTP {status}, {code})")),
        (Some(status), None) => Error::new(kind, format!("{message} (HTTP {status})")),
        (None, Some(code)) => Error::new(kind, format!("{message} ({code})")),
        (None, None) => Error::new(kind, message),
    }
}

fn error_code(text: &str) -> Option<&str> {
    let (code, _) = text.split_once("<Code>")?.1.split_once("</Code>")?;
    (code.len() <= 48 && code.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(code)
}
