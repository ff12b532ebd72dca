//! The `/messages` route, which returns one page with keys and values as text, for scripts.

use std::time::Duration;

use ottla_base::sort::StableSort;
use ottla_client::reader::TransactionOutcome;
use serde::{Deserialize, Serialize};

use super::Origin;
use super::filter::Filter;
use super::log::TopicLog;
use super::merge::Selection;
use super::read::{PageRequest, Positions, read};
use super::record::{RecordField, RecordRow};
use crate::api::{ApiError, Call};

/// The time limit for reading. Records found by then are returned.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_RECORDS: i64 = 500;
/// The display limit of one key or value.
const MAX_FIELD_BYTES: usize = 16 << 10;
/// The display limit of the whole response.
const MAX_RESPONSE_BYTES: usize = 2 << 20;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct MessagesParameters {
    topic: String,
    /// The only partition to read.
    partition: Option<i32>,
    /// `latest` (the default) reads backward from the end. `earliest`, an offset, or `@` and milliseconds since 1970
    /// read forward.
    from: Option<String>,
    /// Text that the key, the value or a header must contain.
    contains: Option<String>,
    /// The maximum number of records: 50 by default, at most 500.
    limit: Option<i64>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Messages {
    messages: Vec<DisplayRecord>,
    /// The number of records that were examined.
    scanned: u64,
    /// The number of those that match.
    matched: u64,
    is_filtered: bool,
    /// Whether the whole requested range was read. The range of a search from `latest` is the whole log.
    is_whole: bool,
    /// Always 0: all partitions are read.
    partitions_left_out: usize,
    /// Errors that left the result incomplete.
    troubles: Vec<String>,
    note: &'static str,
}

/// A record formatted for display.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DisplayRecord {
    timestamp: i64,
    partition: i32,
    offset: i64,
    size: usize,
    key: Option<DisplayText>,
    value: Option<DisplayText>,
    headers: Vec<DisplayHeader>,
    /// Null for a record that is not part of a transaction.
    transaction: Option<TransactionOutcome>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DisplayHeader {
    key: String,
    value: Option<DisplayText>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum DisplayEncoding {
    #[serde(rename = "utf-8")]
    Utf8,
    #[serde(rename = "hex")]
    Hex,
}

/// Bytes formatted for display.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DisplayText {
    text: String,
    encoding: DisplayEncoding,
    /// The size before truncation.
    size: usize,
    is_cut: bool,
}

pub(super) async fn messages(call: Call, parameters: MessagesParameters) -> Result<Messages, ApiError> {
    let from = Origin::read("from", parameters.from.as_deref())?;
    let (is_backward, is_filtered) = (from == Origin::Latest, parameters.contains.is_some());
    let selection = Selection {
        is_backward,
        is_committed: false,
        filter: parameters.contains.as_deref().map(Filter::containing),
        period: None,
        limit: parameters.limit.unwrap_or(50).clamp(1, MAX_RECORDS) as usize,
        field_bytes: MAX_FIELD_BYTES,
        page_bytes: MAX_RESPONSE_BYTES,
        decodes: is_filtered,
    };
    let limit = selection.limit;
    let log = TopicLog::find(call.brokers().await?, &parameters.topic, parameters.partition).await?;
    let request =
        PageRequest { selection, from: Positions::all(from), until: None, time_limit: READ_TIMEOUT };
    let page = read(&call, &log, request).await?;
    // Without a filter, `latest` requests only the newest records.
    let has_newest = is_backward && !is_filtered && !page.is_partial && page.rows.len() == limit;
    let (mut messages, mut troubles) = (Vec::new(), page.troubles);
    for row in &page.rows {
        match &row.unreadable {
            Some(batch) => troubles.push(format!(
                "offsets {} to {} of partition {} could not be read: {}",
                row.offset, batch.last_offset, row.partition, batch.reason
            )),
            None => messages.push(DisplayRecord::of(row)),
        }
    }
    messages
        .stable_sort_by_key(|record| std::cmp::Reverse((record.timestamp, record.partition, record.offset)));
    Ok(Messages {
        messages,
        scanned: page.scanned,
        matched: page.matched,
        is_filtered,
        is_whole: troubles.is_empty() && (page.remaining == 0 || has_newest),
        partitions_left_out: 0,
        troubles,
        note: "Newest first by timestamp; only within a partition is this the order in which records were written",
    })
}

impl DisplayText {
    /// Formats printable UTF-8 as text and anything else as hexadecimal.
    fn of(field: &RecordField) -> DisplayText {
        let (bytes, size, is_cut) = (&field.bytes[..], field.size, field.is_cut());
        // Truncation may split a multi-byte character.
        let text = match std::str::from_utf8(bytes) {
            Ok(text) => Some(text),
            Err(error) if is_cut && error.error_len().is_none() => {
                std::str::from_utf8(&bytes[..error.valid_up_to()]).ok()
            }
            Err(_) => None,
        };
        let readable =
            |text: &&str| !text.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\r' | '\t'));
        match text.filter(readable) {
            Some(text) => {
                DisplayText { text: text.to_owned(), encoding: DisplayEncoding::Utf8, size, is_cut }
            }
            None => {
                let cut = &bytes[..bytes.len().min(MAX_FIELD_BYTES / 2)];
                let digits = cut.iter().flat_map(|byte| [byte >> 4, byte & 15]);
                let text = digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect();
                DisplayText { text, encoding: DisplayEncoding::Hex, size, is_cut: cut.len() < size }
            }
        }
    }
}

impl DisplayRecord {
    fn of(row: &RecordRow) -> DisplayRecord {
        let headers = row.headers.iter().map(|header| DisplayHeader {
            key: DisplayText::of(&header.key).text,
            value: header.value.as_ref().map(DisplayText::of),
        });
        DisplayRecord {
            timestamp: row.timestamp,
            partition: row.partition,
            offset: row.offset,
            size: row.size,
            key: row.key.as_ref().map(DisplayText::of),
            value: row.value.as_ref().map(DisplayText::of),
            headers: headers.collect(),
            transaction: row.transaction,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_shown_as_text_or_as_digits() {
        let of = |bytes: &[u8]| {
            let text = DisplayText::of(&RecordField::of(bytes, MAX_FIELD_BYTES));
            (text.text, text.encoding == DisplayEncoding::Hex)
        };
        assert_eq!(of("{\"a\": \"한\"}\n".as_bytes()), ("{\"a\": \"한\"}\n".to_owned(), false));
        assert_eq!(of(&[0, 0xff, 0x10]), ("00ff10".to_owned(), true));
        assert_eq!(of(b"a\x1b[31m"), ("611b5b33316d".to_owned(), true), "no control characters");
        let mut cut = vec![b'x'; MAX_FIELD_BYTES - 1];
        cut.extend("한".as_bytes());
        assert_eq!(of(&cut).0.len(), MAX_FIELD_BYTES - 1, "cut before the character");
    }
}
