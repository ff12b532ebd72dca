//! A response, and a body that reports whether it was written.

use std::borrow::Cow;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use hyper::body::{Frame, SizeHint};
use hyper::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Response, StatusCode};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

use crate::error::Error;

pub(crate) const JSON: &str = "application/json";
pub(crate) const V2_JSON: &str = "application/vnd.kafka.v2+json";

/// Signalled once the whole body has been written to the client's connection, and dropped if that fails.
pub(crate) type Receipt = oneshot::Sender<()>;

#[derive(Debug, Default)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(Cow<'static, str>, String)>,
    pub(crate) body: Bytes,
    /// Replaces `body`.
    pub(crate) stream: Option<mpsc::Receiver<Bytes>>,
    pub(crate) receipt: Option<Receipt>,
}

impl Reply {
    pub(crate) fn new(status: u16, body: impl Into<Bytes>) -> Reply {
        Reply { status, body: body.into(), ..Reply::default() }
    }

    pub(crate) fn no_content() -> Reply {
        Reply::new(204, Bytes::new())
    }

    pub(crate) fn json(body: &impl Serialize) -> Reply {
        Reply::new(200, to_json(body))
    }

    pub(crate) fn stream(chunks: mpsc::Receiver<Bytes>) -> Reply {
        // Keeps nginx from holding the chunks back.
        Reply { status: 200, stream: Some(chunks), ..Reply::default() }.with_header("x-accel-buffering", "no")
    }

    pub(crate) fn with_status(self, status: u16) -> Reply {
        Reply { status, ..self }
    }

    pub(crate) fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Reply {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// `media_type` applies unless the reply has a Content-Type of its own.
    pub(crate) fn into_response(self, media_type: &'static str) -> Response<Body> {
        let is_stream = self.stream.is_some();
        let content = match self.stream {
            Some(chunks) => Content::Stream(chunks),
            None if self.body.is_empty() => Content::Whole(None),
            None => Content::Whole(Some(Chunk { bytes: self.body, receipt: self.receipt })),
        };
        let mut response = Response::new(Body(content));
        *response.status_mut() =
            StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        if is_stream {
            response.extensions_mut().insert(ottla_http::Watch);
        }
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
        headers.insert(CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
        match self.status {
            413 => _ = headers.insert(CONNECTION, HeaderValue::from_static("close")),
            429 | 503 => _ = headers.insert(RETRY_AFTER, HeaderValue::from_static("1")),
            _ => {}
        }
        for (name, value) in self.headers {
            if let (Ok(name), Ok(value)) = (HeaderName::try_from(&*name), HeaderValue::try_from(value)) {
                headers.insert(name, value);
            }
        }
        response
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("REST-1 every map has text keys")
}

impl From<Error> for Reply {
    fn from(error: Error) -> Reply {
        Reply::json(&error).with_status(error.status())
    }
}

impl From<Error> for Response<Body> {
    fn from(error: Error) -> Response<Body> {
        Reply::from(error).into_response(JSON)
    }
}

/// The body of a response. The default is empty.
#[derive(Debug)]
pub struct Body(Content);

#[derive(Debug)]
enum Content {
    Whole(Option<Chunk>),
    Stream(mpsc::Receiver<Bytes>),
}

impl From<String> for Body {
    fn from(text: String) -> Body {
        Reply::new(200, text).into_response(JSON).into_body()
    }
}

impl Default for Body {
    fn default() -> Body {
        Body(Content::Whole(None))
    }
}

/// A part of a [`Body`]. The server must not copy it, because its receipt is signalled when its last byte is taken.
#[derive(Debug)]
pub struct Chunk {
    bytes: Bytes,
    receipt: Option<Receipt>,
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if let Some(receipt) = self.receipt.take_if(|_| self.bytes.is_empty()) {
            // The consumer may have stopped waiting.
            let _ = receipt.send(());
        }
    }
}

impl hyper::body::Body for Body {
    type Data = Chunk;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunk>, Infallible>>> {
        let chunk = match &mut self.0 {
            Content::Whole(chunk) => Poll::Ready(chunk.take()),
            Content::Stream(chunks) => {
                chunks.poll_recv(context).map(|bytes| bytes.map(|bytes| Chunk { bytes, receipt: None }))
            }
        };
        chunk.map(|chunk| chunk.map(|chunk| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.0, Content::Whole(None))
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Content::Whole(chunk) => SizeHint::with_exact(chunk.as_ref().map_or(0, Buf::remaining) as u64),
            Content::Stream(_) => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_body_that_was_written_whole_is_confirmed() {
        for (written, is_confirmed) in [(0, false), (3, false), (4, true)] {
            let (receipt, mut outcome) = oneshot::channel();
            Chunk { bytes: Bytes::from_static(b"body"), receipt: Some(receipt) }.advance(written);
            assert_eq!(outcome.try_recv().is_ok(), is_confirmed);
        }
    }
}
