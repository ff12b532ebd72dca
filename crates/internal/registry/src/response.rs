//! Responses, and Confluent's error codes.

use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};

/// The error codes of the REST API. The first three digits are the HTTP status.
pub(crate) mod code {
    pub(crate) const BAD_REQUEST: u32 = 400;
    pub(crate) const UNSUPPORTED: u32 = 422;
    pub(crate) const DENIED: u32 = 40301;
    pub(crate) const SUBJECT_NOT_FOUND: u32 = 40401;
    pub(crate) const VERSION_NOT_FOUND: u32 = 40402;
    pub(crate) const SCHEMA_NOT_FOUND: u32 = 40403;
    pub(crate) const SUBJECT_SOFT_DELETED: u32 = 40404;
    pub(crate) const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
    pub(crate) const VERSION_SOFT_DELETED: u32 = 40406;
    pub(crate) const VERSION_NOT_SOFT_DELETED: u32 = 40407;
    pub(crate) const CONFIG_NOT_FOUND: u32 = 40408;
    pub(crate) const MODE_NOT_FOUND: u32 = 40409;
    pub(crate) const INCOMPATIBLE: u32 = 40901;
    pub(crate) const INVALID_SCHEMA: u32 = 42201;
    pub(crate) const INVALID_VERSION: u32 = 42202;
    pub(crate) const INVALID_CONFIG: u32 = 42203;
    pub(crate) const INVALID_MODE: u32 = 42204;
    pub(crate) const NOT_PERMITTED: u32 = 42205;
    pub(crate) const REFERENCED: u32 = 42206;
    pub(crate) const INVALID_SUBJECT: u32 = 42208;
    pub(crate) const TOO_LARGE: u32 = 42209;
    pub(crate) const INVALID_RULE_SET: u32 = 42210;
    pub(crate) const CONTEXT_NOT_EMPTY: u32 = 42211;
}

/// The length of an error's message, which may quote the request.
const MAX_MESSAGE_BYTES: usize = 16 << 10;

/// An HTTP response, whose body is JSON unless it is the bare text of a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The body.
    pub body: Bytes,
}

impl Response {
    /// An error with one of Confluent's codes, whose first three digits are the status.
    pub fn error(code: u32, message: &str) -> Response {
        #[derive(Serialize)]
        struct Body<'a> {
            error_code: u32,
            message: &'a str,
        }
        let mut status = code;
        while status > 999 {
            status /= 10;
        }
        let message = &message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)];
        Response { status: status as u16, body: to_json(&Body { error_code: code, message }).into() }
    }

    pub(crate) fn ok(body: impl Into<Bytes>) -> Response {
        Response { status: 200, body: body.into() }
    }

    pub(crate) fn json(body: &impl Serialize) -> Response {
        Response::ok(to_json(body))
    }

    pub(crate) fn invalid_schema(why: impl std::fmt::Display) -> Response {
        Response::error(code::INVALID_SCHEMA, &format!("Invalid schema: {why}"))
    }

    /// The result of a compatibility check.
    pub(crate) fn verdict(reasons: &[String], is_verbose: bool) -> Response {
        Response::json(&match is_verbose {
            true => json!({ "is_compatible": reasons.is_empty(), "messages": reasons }),
            false => json!({ "is_compatible": reasons.is_empty() }),
        })
    }

    /// Turns the error about an invalid schema into the result of a verbose check. Other errors stay.
    pub(crate) fn into_verdict(self) -> Response {
        let error: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        match error["message"].as_str().filter(|_| error["error_code"] == code::INVALID_SCHEMA) {
            Some(message) => Response::verdict(&[message.to_owned()], true),
            None => self,
        }
    }

    pub(crate) fn subject_not_found(subject: &str) -> Response {
        Response::error(code::SUBJECT_NOT_FOUND, &format!("Subject '{subject}' not found."))
    }

    pub(crate) fn version_not_found(version: i32) -> Response {
        Response::error(code::VERSION_NOT_FOUND, &format!("Version {version} not found."))
    }

    pub(crate) fn schema_not_found() -> Response {
        Response::error(code::SCHEMA_NOT_FOUND, "Schema not found")
    }
}

/// Returns compact JSON.
pub(crate) fn to_json(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    write_json(&mut bytes, value);
    bytes
}

/// Appends compact JSON.
pub(crate) fn write_json(bytes: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(bytes, value).expect("all maps of this crate have strings as keys");
}
