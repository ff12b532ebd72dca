//! The route behind paging, searching, following and exporting. Each is a series of short, stateless requests
//! joined by cursors, so a client can stop at any time and continue later, on any broker.

use std::fmt::Write as _;
use std::time::Duration;

use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::filter::RecordSearch;
use super::log::TopicLog;
use super::merge::Selection;
use super::read::{PageRequest, Positions, read};
use super::record::RecordRow;
use super::{Origin, RecordsPath};
use crate::api::{ApiError, Call};

const MAX_RECORDS: usize = 500;
const DEFAULT_FIELD_BYTES: usize = 2 << 10;
const MAX_FIELD_BYTES: usize = 8 << 20;
const MAX_PAGE_BYTES: usize = 4 << 20;
/// The time after which a search reports its matches and its progress.
const SEARCH_STEP: Duration = Duration::from_millis(500);
const PAGE_TIME_LIMIT: Duration = Duration::from_secs(4);

#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(super) struct RecordsQuery {
    /// The only partition to read.
    partition: Option<i32>,
    /// Where to start: `latest` (the default), `earliest`, an offset, `@` and milliseconds since 1970, or a cursor.
    from: Option<String>,
    /// By default, backward from `latest` and forward from anywhere else.
    direction: Option<ReadDirection>,
    /// A cursor at which to stop. To follow a topic, read backward from `latest` until the previous `newer` cursor.
    until: Option<String>,
    /// Whether to hide aborted records and stop at the last stable offset, like a `read_committed` consumer.
    read_committed: bool,
    search: Option<RecordSearch>,
    /// Only records with this timestamp or a later one, in milliseconds since 1970.
    start_ms: Option<i64>,
    /// Only records with an earlier timestamp. Timestamps need not ascend, so the rest of the log is searched too.
    end_ms: Option<i64>,
    /// The maximum number of records: 50 by default, at most 500. A page also ends at about 4 MiB.
    limit: Option<usize>,
    /// The size at which a key, a value and the headers are each truncated: 2 KiB by default, at most 8 MiB.
    max_bytes: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum ReadDirection {
    Forward,
    Backward,
}

/// The matching records between two cursors.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RecordsPage {
    /// In reading order: by offset within a partition, and by timestamp between partitions.
    records: Vec<RecordRow>,
    /// The cursor before the page. Read backward from it for older records.
    older: String,
    /// The cursor after the page. Read forward from it for newer records.
    newer: String,
    /// The number of offsets that the page covers. Offsets count transaction markers and compacted records too.
    covered: u64,
    /// The number of offsets left in the reading direction.
    remaining: u64,
    /// The number of offsets in the other direction.
    behind: u64,
    /// The number of offsets that `read_committed` hides because they are after the last stable offset.
    unstable: u64,
    /// The number of records that a search could not decode, so that it saw only their raw bytes.
    undecoded: u64,
    /// Whether the time limit ended the page before it was full. The next request continues it.
    is_partial: bool,
    /// The number of partitions of the topic.
    partitions: usize,
    /// The partitions that could not be read. The cursors keep their positions.
    troubles: Vec<String>,
}

pub(super) async fn page(
    call: Call,
    path: RecordsPath,
    query: RecordsQuery,
) -> Result<RecordsPage, ApiError> {
    let filter = query.search.map(RecordSearch::compile).transpose()?;
    let log = TopicLog::find(call.brokers().await?, &path.topic, query.partition).await?;
    let from = match query.from.as_deref() {
        Some(cursor) if cursor.starts_with(CURSOR_MARK) => parse_cursor(cursor, log.id)?,
        origin => Positions::all(Origin::read("from", origin)?),
    };
    let until = query.until.map(|cursor| parse_cursor(&cursor, log.id)).transpose()?;
    let is_backward =
        query.direction.map_or(from.others == Origin::Latest, |to| to == ReadDirection::Backward);
    let period = query
        .start_ms
        .or(query.end_ms)
        .map(|_| query.start_ms.unwrap_or(i64::MIN)..query.end_ms.unwrap_or(i64::MAX));
    if period.as_ref().is_some_and(|period| period.is_empty()) {
        return Err(ApiError::bad_request("the end time must be after the start time"));
    }
    let selection = Selection {
        is_backward,
        is_committed: query.read_committed,
        filter,
        period,
        limit: query.limit.unwrap_or(50).clamp(1, MAX_RECORDS),
        field_bytes: query.max_bytes.unwrap_or(DEFAULT_FIELD_BYTES).min(MAX_FIELD_BYTES),
        page_bytes: MAX_PAGE_BYTES,
        decodes: true,
    };
    let time_limit = if selection.is_search() { SEARCH_STEP } else { PAGE_TIME_LIMIT };
    let page = read(&call, &log, PageRequest { selection, from, until, time_limit }).await?;
    let (older, newer) = if is_backward { (&page.end, &page.start) } else { (&page.start, &page.end) };
    Ok(RecordsPage {
        older: cursor(older, log.id),
        newer: cursor(newer, log.id),
        records: page.rows,
        covered: page.covered,
        remaining: page.remaining,
        behind: page.before,
        unstable: page.unstable,
        undecoded: page.undecoded,
        is_partial: page.is_partial,
        partitions: log.partitions,
        troubles: page.troubles,
    })
}

const CURSOR_MARK: char = 'c';

/// Formats a cursor: part of the topic ID, then `.PARTITION_POSITION` for each partition.
fn cursor(positions: &Positions, topic: Uuid) -> String {
    let mut text = cursor_prefix(topic);
    for (partition, origin) in &positions.listed {
        _ = match origin {
            Origin::Latest => write!(text, ".{partition}_latest"),
            Origin::Earliest => write!(text, ".{partition}_earliest"),
            Origin::Offset(offset) => write!(text, ".{partition}_{offset}"),
            Origin::Time(time) => write!(text, ".{partition}_@{time}"),
        };
    }
    text
}

fn cursor_prefix(topic: Uuid) -> String {
    format!("{CURSOR_MARK}{:08x}", topic.as_fields().0)
}

/// Parses a cursor. A partition that it does not list was added later, so all its records are newer.
fn parse_cursor(text: &str, topic: Uuid) -> Result<Positions, ApiError> {
    let mut parts = text.split('.');
    let prefix = parts.next().unwrap_or_default();
    let position = |part: &str| {
        let (partition, origin) = part.split_once('_')?;
        Some((partition.parse::<i32>().ok()?, Origin::read("cursor", Some(origin)).ok()?))
    };
    let own = cursor_prefix(topic);
    let Some(listed) = parts.map(position).collect::<Option<_>>().filter(|_| prefix.len() == own.len())
    else {
        return Err(ApiError::bad_request(
            "invalid cursor: use `older` or `newer` of an earlier response, unchanged",
        ));
    };
    if prefix != own {
        let why = "the position belongs to another topic, or the topic was recreated: start from the newest records";
        return Err(ApiError::new(StatusCode::CONFLICT, why));
    }
    Ok(Positions { listed, others: Origin::Earliest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_keeps_every_position_and_belongs_to_one_topic() {
        let (topic, other) = (Uuid::from_u128(1 << 100), Uuid::from_u128(2 << 100));
        let listed = [(0, Origin::Offset(i64::MAX)), (1, Origin::Latest), (7, Origin::Time(-5))].into();
        let positions = Positions { listed, others: Origin::Earliest };
        let text = cursor(&positions, topic);
        assert_eq!(parse_cursor(&text, topic), Ok(positions));
        assert_eq!(parse_cursor(&text, other).unwrap_err().status, 409);
        for wrong in ["", "c", &format!("{text}."), &format!("{text}.2_-1"), &format!("{text}.x_1")] {
            assert_eq!(parse_cursor(wrong, topic).unwrap_err().status, 400, "{wrong}");
        }
    }
}
