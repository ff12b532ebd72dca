//! The streaming mode of v3: records are written and acknowledged while the request is still open.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::header::CONTENT_ENCODING;
use ottla_http::{BodyError, Buffer};
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use super::{Destination, idempotent, v3};
use crate::admin::check_cluster_id;
use crate::call::Call;
use crate::error::{BAD_REQUEST, Error, Result};
use crate::reply::Reply;

/// Many clients send every body in chunks. One that ends this soon is no stream, so its status can report a failure.
const PROMPT: Duration = Duration::from_millis(100);
/// How long further chunks are awaited, so that their records share a batch.
const GATHER: Duration = Duration::from_millis(1);
const GATHER_BYTES: usize = 256 << 10;
/// The most records that are written at once.
const GROUP_RECORDS: usize = 4_096;
/// The longest pause of a client, in sending or in reading.
const IDLE: Duration = Duration::from_secs(300);
/// The credentials of a stream are checked only when it starts.
const LIFETIME: Duration = Duration::from_secs(3_600);

/// Returns whether a request can be a stream.
pub(crate) fn may_stream(call: &Call, body: &Incoming) -> bool {
    body.size_hint().exact().is_none()
        && matches!(
            (call.method(), &call.segments()[..]),
            ("POST", ["v3", "clusters", _, "topics", _, "records"])
        )
        && !call.head.headers.contains_key(CONTENT_ENCODING)
        && matches!(idempotent::key(call), Ok(None))
}

/// Reads the beginning of a body, and returns whether that is all of it.
pub(crate) async fn arrives_promptly(body: &mut Incoming, received: &mut Buffer) -> Result<bool> {
    gather(body, received, Instant::now() + PROMPT, 4 * GATHER_BYTES).await
}

/// Reads until the deadline, or until `bytes` more have arrived. Returns whether the body has ended.
async fn gather(body: &mut Incoming, received: &mut Buffer, until: Instant, bytes: usize) -> Result<bool> {
    let enough = received.as_ref().len() + bytes;
    while received.as_ref().len() < enough {
        match timeout_at(until, body.frame()).await {
            Err(_) => break,
            Ok(None) => return Ok(true),
            Ok(Some(frame)) => {
                received.push(frame.map_err(|_| BodyError::Malformed)?.data_ref().map_or(&[], |it| it))?
            }
        }
    }
    Ok(false)
}

/// Responds at once, and serves the rest of the body in a task.
pub(crate) async fn stream(call: Call, body: Incoming, received: Buffer) -> Result<Reply> {
    check_cluster_id(&call)?;
    Destination::open(&call, &call.path[4]).await?;
    let (lines, chunks) = mpsc::channel(1);
    tokio::spawn(async move {
        if let Err(error) = run(&call, body, received, &lines).await {
            let _ = send(&call, &lines, v3::lines(&[Err(error)])).await;
        }
    });
    Ok(Reply::stream(chunks))
}

async fn run(
    call: &Call,
    mut body: Incoming,
    mut received: Buffer,
    lines: &mpsc::Sender<Bytes>,
) -> Result<()> {
    let (end_of_life, mut scanner, mut has_ended) = (Instant::now() + LIFETIME, Scanner::default(), false);
    loop {
        let complete = if has_ended { received.as_ref().len() } else { scanner.scan(received.as_ref())? };
        if complete > 0 {
            let bytes = std::mem::replace(&mut received, call.gateway.memory.buffer()).into_bytes();
            received.push(&bytes[complete..])?;
            write(call, &bytes.slice(..complete), lines).await?;
        }
        if has_ended {
            return Ok(());
        }
        if Instant::now() > end_of_life {
            return Err(Error::unavailable(
                "a stream lasts at most one hour, and no later record was written",
            ));
        }
        let before = received.as_ref().len();
        has_ended = gather(&mut body, &mut received, Instant::now() + IDLE, 1).await?;
        if !has_ended && received.as_ref().len() == before {
            return Err(BodyError::TimedOut(IDLE).into());
        }
        has_ended =
            has_ended || gather(&mut body, &mut received, Instant::now() + GATHER, GATHER_BYTES).await?;
    }
}

/// Writes the records in `bytes`, up to the first syntax error.
async fn write(call: &Call, bytes: &Bytes, lines: &mpsc::Sender<Bytes>) -> Result<()> {
    let mut rest = &bytes[..];
    loop {
        let objects = take_objects(&mut rest)?;
        if objects.is_empty() {
            return Ok(());
        }
        let destination = Destination::open(call, &call.path[4]).await?;
        let (results, _) = v3::write(&destination, None, &objects, bytes).await?;
        send(call, lines, v3::lines(&results)).await?;
    }
}

/// Parses some objects from the front. A syntax error is returned once no object precedes it.
fn take_objects<'a>(rest: &mut &'a [u8]) -> Result<Vec<&'a RawValue>> {
    let (mut parser, mut objects) = (serde_json::Deserializer::from_slice(rest).into_iter(), Vec::new());
    let mut end = 0;
    while objects.len() < GROUP_RECORDS {
        match parser.next() {
            Some(Ok(object)) => objects.push(object),
            Some(Err(error)) if objects.is_empty() => return Err(error.into()),
            _ => break,
        }
        end = parser.byte_offset();
    }
    *rest = &rest[end..];
    Ok(objects)
}

async fn send(call: &Call, lines: &mpsc::Sender<Bytes>, text: Vec<u8>) -> Result<()> {
    let text = Bytes::from(text);
    let held = call.gateway.memory.hold(text.clone()).unwrap_or(text);
    let sent = timeout(IDLE, lines.send(held)).await.ok().and_then(Result::ok);
    sent.ok_or_else(|| Error::new(BAD_REQUEST, "the client does not read the responses"))
}

/// Finds where the complete objects in a growing buffer end. Parsing an incomplete one again after each chunk would take quadratic time.
#[derive(Default)]
struct Scanner {
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Scanner {
    /// Returns the length of the complete part, which the caller must remove before the next call.
    fn scan(&mut self, bytes: &[u8]) -> Result<usize> {
        let mut complete = 0;
        for (index, byte) in bytes.iter().enumerate().skip(self.scanned) {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                b'}' if self.depth > 0 => self.depth -= 1,
                _ if self.depth > 0 || byte.is_ascii_whitespace() => {}
                // The records before it are written first.
                _ if complete > 0 => {
                    self.scanned = 0;
                    return Ok(complete);
                }
                _ => {
                    return Err(Error::new(BAD_REQUEST, "the stream has something other than a JSON object"));
                }
            }
            if self.depth == 0 {
                complete = index + 1;
            }
        }
        self.scanned = bytes.len() - complete;
        Ok(complete)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_objects_are_found_wherever_the_chunks_end() {
        let text = br#"{"a":"}\"{\\"} {"b":{"c":[{}]}}{}"#;
        for size in 1..=text.len() {
            let (mut scanner, mut buffer, mut found) = (Scanner::default(), Vec::new(), 0);
            for chunk in text.chunks(size) {
                buffer.extend_from_slice(chunk);
                let complete: Vec<u8> = buffer.drain(..scanner.scan(&buffer).unwrap()).collect();
                let objects = serde_json::Deserializer::from_slice(&complete).into_iter::<&RawValue>();
                found += objects.map(Result::unwrap).count();
            }
            assert_eq!((found, buffer.len()), (3, 0), "chunks of {size}");
        }
    }

    #[test]
    fn the_objects_before_a_syntax_error_are_complete() {
        let mut scanner = Scanner::default();
        assert_eq!(scanner.scan(b"{} x{}"), Ok(3));
        assert!(scanner.scan(b"x{}").is_err());
    }
}
