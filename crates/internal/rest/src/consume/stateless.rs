//! `GET /topics/T/records`: reads from an offset or a time without an instance, once or as server-sent events.
//!
//! A *cursor* has the next offset of each partition that is read, separated by commas. Any broker can continue from it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::ACCEPT;
use ottla_client::{Properties, Start, TopicPartition};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::reader::{LINGER, Overrun, Reader};
use super::slots::Slot;
use super::{DEFAULT_TIMEOUT_MS, parse_time, response_bytes, wait_time};
use crate::admin;
use crate::call::Call;
use crate::error::{BAD_REQUEST, Error, Result};
use crate::format::Format;
use crate::host::Identity;
use crate::reply::{Reply, to_json};

const EVENT_STREAM: &str = "text/event-stream";
const CURSOR_HEADER: &str = "kafka-next-offset";
/// A cursor must fit into a header.
const MAX_PARTITIONS: usize = 1_024;
const POSITION_WAIT: Duration = Duration::from_secs(10);
const MAX_BOOKMARKS: usize = 64;
const BOOKMARK_LIFETIME: Duration = Duration::from_secs(5);
/// A stream ends after this time, so that its credentials are checked again. Clients then resume it.
const STREAM_LIFETIME: Duration = Duration::from_secs(900);
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// How long a stream waits for a client that does not read.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
const CHUNK_BYTES: usize = 128 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Query {
    offset: Option<String>,
    time: Option<String>,
    format: Option<Format>,
    timeout: Option<i64>,
    max_bytes: Option<i64>,
    limit: Option<std::num::NonZeroUsize>,
}

/// What a reader reads.
#[derive(PartialEq)]
struct Selection {
    identity: Identity,
    format: Format,
    partitions: Vec<TopicPartition>,
    topic_id: uuid::Uuid,
}

struct Bookmark {
    selection: Selection,
    reader: Reader,
    cursor: Vec<i64>,
    used: Instant,
    _slot: Slot,
}

/// The readers of recent requests. A client that follows its cursor continues with the same connections and prefetched records.
#[derive(Default)]
pub(crate) struct Bookmarks(Mutex<VecDeque<Bookmark>>);

impl Bookmarks {
    fn take(&self, selection: &Selection, starts: &[Start]) -> Option<Bookmark> {
        let mut all = self.0.lock();
        let is_at_start =
            |it: &Bookmark| it.cursor.iter().map(|offset| Start::Offset(*offset)).eq(starts.iter().copied());
        let index = all.iter().position(|it| it.selection == *selection && is_at_start(it))?;
        all.remove(index)
    }

    fn put(&self, bookmark: Bookmark) {
        let mut all = self.0.lock();
        if all.len() == MAX_BOOKMARKS {
            all.pop_front();
        }
        all.push_back(Bookmark { used: Instant::now(), ..bookmark });
    }

    pub(crate) fn close_idle(&self) {
        self.0.lock().retain(|bookmark| bookmark.used.elapsed() < BOOKMARK_LIFETIME);
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

pub(crate) async fn read(call: &Arc<Call>, topic: &str, partition: Option<i32>) -> Result<Reply> {
    let (query, accept) = (call.query::<Query>()?, call.header(ACCEPT).unwrap_or_default());
    let format =
        query.format.or_else(|| accept.split(',').find_map(Format::of_media_type)).unwrap_or_default();
    let selection = select(call, topic, partition, format).await?;
    let starts = starts(&query, call.header("last-event-id"), selection.partitions.len())?;
    let mut bookmark = match call.gateway.bookmarks.take(&selection, &starts) {
        Some(bookmark) => bookmark,
        None => Bookmark::open(call, selection, starts).await?,
    };
    if accept.contains(EVENT_STREAM) {
        // An error in the first records gets a status, after which a browser does not reconnect.
        bookmark.fill(Duration::ZERO, CHUNK_BYTES, Duration::ZERO).await?;
        let (events, chunks) = mpsc::channel(1);
        tokio::spawn(bookmark.stream(call.clone(), events, partition.is_none()));
        return Ok(Reply::stream(chunks).with_header("content-type", EVENT_STREAM));
    }
    let (bytes, limit) = (response_bytes(query.max_bytes), query.limit.map_or(usize::MAX, usize::from));
    bookmark.fill(wait_time(query.timeout, DEFAULT_TIMEOUT_MS), bytes, LINGER).await?;
    let (body, count) = bookmark.reader.array(bytes, limit);
    bookmark.advance(count)?;
    let reply = Reply::new(200, body).with_header(CURSOR_HEADER, text(&bookmark.cursor));
    call.gateway.bookmarks.put(bookmark);
    // Nothing depends on the receipt. It marks a response that may be withheld if memory is short.
    Ok(Reply { receipt: Some(oneshot::channel().0), ..reply })
}

async fn select(call: &Call, topic: &str, partition: Option<i32>, format: Format) -> Result<Selection> {
    let client = call.client().await?;
    let (found, name) = (admin::topic(&client.cluster, topic).await?, Arc::<str>::from(topic));
    let indexes = match partition {
        Some(index) => admin::partition(&found, index).map(|_| index..index + 1)?,
        None if found.partitions.len() <= MAX_PARTITIONS => 0..found.partitions.len() as i32,
        None => {
            let why = format!(
                "topic {topic} has more than {MAX_PARTITIONS} partitions; read them one by one, or use a consumer instance"
            );
            return Err(Error::new(BAD_REQUEST, why));
        }
    };
    let partitions = indexes.map(|index| TopicPartition::new(name.clone(), index)).collect();
    Ok(Selection { identity: client.identity.clone(), format, partitions, topic_id: found.topic_id })
}

/// Returns the start of each of `count` partitions. Those that were added after a cursor was made start at their beginning.
fn starts(query: &Query, last_event: Option<&str>, count: usize) -> Result<Vec<Start>> {
    let cursor = match (last_event.filter(|id| !id.is_empty()), query.offset.as_deref(), &query.time) {
        (Some(cursor), ..) => cursor,
        (None, Some(_), Some(_)) => {
            return Err(Error::new(BAD_REQUEST, "set either offset or time, not both"));
        }
        (None, None, Some(time)) => return Ok(vec![Start::Timestamp(parse_time(time)?); count]),
        (None, None | Some("earliest"), None) => return Ok(vec![Start::Earliest; count]),
        (None, Some("latest"), None) => return Ok(vec![Start::Latest; count]),
        (None, Some(cursor), None) => cursor,
    };
    let offset = |text: &str| text.trim().parse().ok().filter(|offset| *offset >= 0).map(Start::Offset);
    let starts: Option<Vec<Start>> = cursor.split(',').map(offset).collect();
    let mut starts = starts.filter(|starts| starts.len() <= count).ok_or_else(|| {
        let why = format!("'{cursor}' is not earliest, latest, or a list with one offset for each of the {count} partition(s)");
        Error::new(BAD_REQUEST, why)
    })?;
    starts.resize(count, Start::Earliest);
    Ok(starts)
}

fn text(cursor: &[i64]) -> String {
    let mut text = String::new();
    for offset in cursor {
        text.push_str(if text.is_empty() { "" } else { "," });
        text.push_str(itoa::Buffer::new().format(*offset));
    }
    text
}

impl Bookmark {
    async fn open(call: &Call, selection: Selection, starts: Vec<Start>) -> Result<Bookmark> {
        let slot = Slot::take(&call.gateway, &call.caller.principal)?;
        let settings = Properties::new().with("isolation.level", "read_committed");
        let mut reader = Reader::open(call, selection.format, Overrun::Fail, settings).await?;
        reader.consumer.assign(selection.partitions.iter().cloned().zip(starts).collect()).await?;
        let since = Instant::now();
        while !reader.has_all_positions() && since.elapsed() < POSITION_WAIT {
            reader.poll_paused(Duration::from_millis(1)).await?;
        }
        let mut bookmark = Bookmark { selection, reader, cursor: Vec::new(), used: since, _slot: slot };
        bookmark.advance(0).map(|()| bookmark)
    }

    async fn fill(&mut self, wait: Duration, bytes: usize, linger: Duration) -> Result<()> {
        // The client cannot see a partition that has stopped unless a request fails, but the other partitions are read first.
        let until = self.reader.deadline(wait);
        self.reader.fill(until, bytes, linger).await?;
        if self.reader.is_empty() { self.reader.check() } else { Ok(()) }
    }

    fn advance(&mut self, count: usize) -> Result<()> {
        self.reader.advance(count);
        let positions = self.reader.positions();
        let position =
            |at| positions.get(at).copied().ok_or_else(|| Error::unavailable(format!("{at} has no leader")));
        self.cursor = self.selection.partitions.iter().map(position).collect::<Result<_>>()?;
        Ok(())
    }

    async fn stream(mut self, call: Arc<Call>, events: mpsc::Sender<Bytes>, is_whole_topic: bool) {
        let end = Instant::now() + STREAM_LIFETIME;
        // The first ID lets a client resume from `latest` before it has received a record.
        let mut chunk = Ok(format!("retry: 1000\nid: {}\n\n", text(&self.cursor)).into_bytes());
        loop {
            let held = chunk.and_then(|chunk| Ok(call.gateway.memory.hold(chunk.into())?));
            let is_last = held.is_err() || Instant::now() > end || self.is_outdated(&call, is_whole_topic);
            let mut bytes = held.unwrap_or_else(|error| {
                [&b"event: error\ndata: "[..], &to_json(&error), b"\n\n"].concat().into()
            });
            if is_last && self.reader.deleted_topic().is_some() {
                // A client that reconnects must read a new topic of this name from its start.
                bytes = [&bytes[..], b"id: 0\n\n"].concat().into();
            }
            if !matches!(timeout(SEND_TIMEOUT, events.send(bytes)).await, Ok(Ok(()))) || is_last {
                return;
            }
            chunk = tokio::select! {
                chunk = self.next_events() => chunk,
                () = events.closed() => return,
            };
        }
    }

    /// Returns whether the topic has been replaced, or has partitions that the stream lacks.
    fn is_outdated(&self, call: &Call, is_whole_topic: bool) -> bool {
        let image = call.gateway.host.image();
        let topic = image.topics.by_id(self.selection.topic_id);
        topic.is_none_or(|topic| is_whole_topic && topic.partitions.len() > self.cursor.len())
    }

    async fn next_events(&mut self) -> Result<Vec<u8>> {
        self.fill(KEEP_ALIVE, CHUNK_BYTES, Duration::ZERO).await?;
        let (mut chunk, mut cursor, mut count) = (Vec::new(), self.cursor.clone(), 0);
        let first = self.selection.partitions[0].partition;
        for item in self.reader.peek(usize::MAX) {
            if chunk.len() >= CHUNK_BYTES {
                break;
            }
            cursor[(item.at.partition - first) as usize] = item.offset + 1;
            chunk.extend_from_slice(format!("id: {}\ndata: ", text(&cursor)).as_bytes());
            // In valid JSON, a line break can only be white space.
            chunk.extend(
                item.json.iter().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte }),
            );
            chunk.extend_from_slice(b"\n\n");
            count += 1;
        }
        self.advance(count)?;
        Ok(if count == 0 { b":\n\n".to_vec() } else { chunk })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str, last_event: Option<&str>) -> Option<Vec<Start>> {
        starts(&serde_urlencoded::from_str(query).ok()?, last_event, 2).ok()
    }

    #[test]
    fn the_last_event_overrides_the_query() {
        assert_eq!(parse("offset=latest", Some("3,4")), Some(vec![Start::Offset(3), Start::Offset(4)]));
        assert_eq!(parse("offset=3", None), Some(vec![Start::Offset(3), Start::Earliest]));
        assert_eq!(parse("time=1970-01-01T01:00:01+01:00", None), Some(vec![Start::Timestamp(1_000); 2]));
    }

    #[test]
    fn a_start_that_is_unclear_is_rejected() {
        for query in [
            "offset=1,2,3",
            "offset=-1",
            "offset=",
            "ofset=1",
            "offset=1&time=1",
            "time=yesterday",
            "time=-1",
        ] {
            assert_eq!(parse(query, None), None, "{query}");
        }
    }
}
