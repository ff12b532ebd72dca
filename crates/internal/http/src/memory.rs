//! Bounds the memory of the large bodies of all connections together.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Body;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// A body up to this size needs no reserved memory. The limit on connections bounds these.
pub const SMALL_BODY_BYTES: usize = 32 << 10;
const REQUEST_MEMORY_BYTES: usize = 64 << 20;
const RESPONSE_MEMORY_BYTES: usize = 256 << 20;
/// The time in which a request's body must arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a body was not read or not accepted for sending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyError {
    /// It exceeds this number of bytes.
    TooLarge(usize),
    /// The connection failed, or the framing is invalid.
    Malformed,
    /// It did not arrive within this time.
    TimedOut(Duration),
    /// Other requests have taken the memory.
    RequestsFull,
    /// Other responses have taken the memory.
    ResponsesFull,
}

impl fmt::Display for BodyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BodyError::TooLarge(limit) if limit % (1 << 20) == 0 => {
                write!(f, "the request's body is larger than {} MiB", limit >> 20)
            }
            BodyError::TooLarge(limit) => write!(f, "the request's body is larger than {limit} bytes"),
            BodyError::Malformed => f.write_str("the request's body is incomplete or malformed"),
            BodyError::TimedOut(time) => {
                write!(f, "the request's body did not arrive within {} s", time.as_secs())
            }
            BodyError::RequestsFull => f.write_str("too many large requests are in progress"),
            BodyError::ResponsesFull => f.write_str("too many large responses have not been read"),
        }
    }
}

impl std::error::Error for BodyError {}

/// The memory for large bodies, with one permit for each byte.
#[derive(Debug)]
pub struct Memory {
    max_body_bytes: usize,
    requests: Arc<Semaphore>,
    responses: Arc<Semaphore>,
}

/// A request's body, with the memory that is reserved for it.
#[derive(Debug)]
pub struct Buffer {
    held: Held<Vec<u8>>,
    /// The bytes that count against `max_bytes`.
    claimed: usize,
    max_bytes: usize,
    memory: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct Held<T> {
    bytes: T,
    permit: Option<OwnedSemaphorePermit>,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for Held<T> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

impl Memory {
    /// Creates the memory of a server whose requests have at most `max_body_bytes`.
    pub fn new(max_body_bytes: usize) -> Memory {
        let [requests, responses] = [REQUEST_MEMORY_BYTES.max(3 * max_body_bytes), RESPONSE_MEMORY_BYTES]
            .map(|bytes| Arc::new(Semaphore::new(bytes)));
        Memory { max_body_bytes, requests, responses }
    }

    /// Returns an empty buffer for a request's body.
    pub fn buffer(&self) -> Buffer {
        Buffer {
            held: Held::default(),
            claimed: 0,
            max_bytes: self.max_body_bytes,
            memory: self.requests.clone(),
        }
    }

    /// Reserves the memory of a response until its bytes are dropped, so that clients that do not read cannot pile them up.
    ///
    /// # Errors
    /// [`BodyError::ResponsesFull`].
    pub fn hold(&self, bytes: Bytes) -> Result<Bytes, BodyError> {
        if bytes.len() <= SMALL_BODY_BYTES {
            return Ok(bytes);
        }
        let permit =
            self.responses.clone().try_acquire_many_owned(bytes.len().min(RESPONSE_MEMORY_BYTES) as u32);
        Ok(Bytes::from_owner(Held { bytes, permit: Some(permit.map_err(|_| BodyError::ResponsesFull)?) }))
    }
}

impl Buffer {
    /// Appends bytes.
    ///
    /// # Errors
    /// [`BodyError::TooLarge`], [`BodyError::RequestsFull`].
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), BodyError> {
        self.claim(bytes.len()).map(|()| self.held.bytes.extend_from_slice(bytes))
    }

    /// Reserves memory for bytes that are kept elsewhere, until the buffer is dropped. Once it is too large, every call fails.
    ///
    /// # Errors
    /// As [`Buffer::push`].
    pub fn claim(&mut self, bytes: usize) -> Result<(), BodyError> {
        self.claimed += bytes;
        if self.claimed > self.max_bytes {
            return Err(BodyError::TooLarge(self.max_bytes));
        }
        if self.claimed > SMALL_BODY_BYTES {
            let more = self.memory.clone().try_acquire_many_owned(bytes as u32);
            let mut more = more.map_err(|_| BodyError::RequestsFull)?;
            self.held.permit.take().into_iter().for_each(|held| more.merge(held));
            self.held.permit = Some(more);
        }
        Ok(())
    }

    /// Appends the rest of a body. Memory is reserved as the bytes arrive, so a client cannot hold it by announcing a length.
    ///
    /// # Errors
    /// Any [`BodyError`] of a request.
    pub async fn read<B: Body<Data = Bytes> + Unpin>(&mut self, mut body: B) -> Result<(), BodyError> {
        if body.size_hint().lower() > self.max_bytes as u64 {
            return Err(BodyError::TooLarge(self.max_bytes));
        }
        let read = async {
            while !body.is_end_stream()
                && let Some(frame) = body.frame().await
            {
                self.push(frame.map_err(|_| BodyError::Malformed)?.data_ref().map_or(&[], |data| data))?;
            }
            Ok(())
        };
        timeout(BODY_TIMEOUT, read).await.unwrap_or(Err(BodyError::TimedOut(BODY_TIMEOUT)))
    }

    /// Returns the body. Its memory stays reserved until every slice of it is dropped.
    pub fn into_bytes(self) -> Bytes {
        if self.held.permit.is_some() { Bytes::from_owner(self.held) } else { self.held.bytes.into() }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.held.bytes
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;

    use super::*;

    fn memory() -> Memory {
        let [requests, responses] = [(); 2].map(|()| Arc::new(Semaphore::new(3 * SMALL_BODY_BYTES)));
        Memory { max_body_bytes: 1 << 20, requests, responses }
    }

    #[tokio::test]
    async fn large_bodies_share_the_memory_and_small_ones_need_none() {
        let memory = memory();
        let send = async |size: usize| {
            let mut buffer = memory.buffer();
            buffer.read(Full::new(Bytes::from(vec![0; size]))).await.map(|()| buffer.into_bytes())
        };
        let held = send(2 * SMALL_BODY_BYTES).await.unwrap();
        assert_eq!(send(2 * SMALL_BODY_BYTES).await, Err(BodyError::RequestsFull));
        assert_eq!(send(SMALL_BODY_BYTES).await.unwrap().len(), SMALL_BODY_BYTES);
        assert_eq!(send((1 << 20) + 1).await, Err(BodyError::TooLarge(1 << 20)));
        drop(held);
        assert!(send(2 * SMALL_BODY_BYTES).await.is_ok());
    }

    #[test]
    fn a_large_response_holds_its_memory_until_its_bytes_are_dropped() {
        let (memory, large) = (memory(), Bytes::from(vec![0; 2 * SMALL_BODY_BYTES]));
        let unread = memory.hold(large.clone()).unwrap();
        assert_eq!(memory.hold(large.clone()), Err(BodyError::ResponsesFull));
        drop(unread);
        assert_eq!(memory.hold(large.clone()), Ok(large));
    }
}
