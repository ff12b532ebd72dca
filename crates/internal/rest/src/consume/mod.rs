//! The three ways to read: consumer instances, reads without an instance, and queues.

mod access;
mod definition;
mod instance;
mod member;
mod queue;
mod reader;
mod slots;
mod stateless;

use std::time::Duration;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(crate) use definition::{Definition, InstanceId};
pub(crate) use instance::{call as call_instance, create as create_instance, restore as restore_instance};
pub(crate) use queue::{QueueId, call as call_queue};
pub(crate) use slots::Slots;
pub(crate) use stateless::{Bookmarks, read};

use crate::error::{BAD_REQUEST, Error, Result};

const DEFAULT_TIMEOUT_MS: u64 = 1_000;
/// Below the timeouts that proxies have by default.
const MAX_TIMEOUT_MS: u64 = 30_000;
const DEFAULT_RESPONSE_BYTES: usize = 2 << 20;
const MAX_RESPONSE_BYTES: usize = 8 << 20;
const MAX_NAME_BYTES: usize = 249;

/// Returns how long a read may wait. A negative value stands for the default.
fn wait_time(timeout_ms: Option<i64>, default_ms: u64) -> Duration {
    let timeout_ms = timeout_ms.and_then(|ms| u64::try_from(ms).ok()).unwrap_or(default_ms);
    Duration::from_millis(timeout_ms.min(MAX_TIMEOUT_MS))
}

/// Returns the size of a response. A value that is not positive stands for the default.
fn response_bytes(max_bytes: Option<i64>) -> usize {
    let max_bytes = max_bytes.and_then(|bytes| usize::try_from(bytes).ok()).filter(|bytes| *bytes > 0);
    max_bytes.unwrap_or(DEFAULT_RESPONSE_BYTES).min(MAX_RESPONSE_BYTES)
}

/// Parses milliseconds since 1970, or a time in the form of RFC 3339.
pub(crate) fn parse_time(text: &str) -> Result<i64> {
    // A query turns the plus of a time zone into a space.
    let of_date = || OffsetDateTime::parse(&text.replace(' ', "+"), &Rfc3339).ok();
    let time_ms =
        text.parse().ok().or_else(|| of_date().map(|time| (time.unix_timestamp_nanos() / 1_000_000) as i64));
    time_ms.filter(|time_ms| *time_ms >= 0).ok_or_else(|| {
        Error::new(
            BAD_REQUEST,
            format!("'{text}' is not a time; use milliseconds since 1970, or the form 2030-01-31T12:00:00Z"),
        )
    })
}

/// Checks the name of a group or an instance. A client's configuration would drop the spaces around it.
fn check_name(kind: &str, name: &str) -> Result<()> {
    let is_valid =
        (1..=MAX_NAME_BYTES).contains(&name.len()) && name.trim() == name && !name.contains(char::is_control);
    match is_valid && !matches!(name, "." | "..") {
        true => Ok(()),
        false => Err(Error::new(
            BAD_REQUEST,
            format!(
                "the name of {kind} must have 1 to {MAX_NAME_BYTES} bytes, without control characters or spaces around it"
            ),
        )),
    }
}
