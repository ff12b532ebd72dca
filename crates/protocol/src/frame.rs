//! Request headers and response framing.
//!
//! On the wire, each request and response is a 4-byte big-endian length, followed by a header and a body.

use thiserror::Error;

use crate::api::ApiKey;
use crate::wire::{DecodeError, EncodeError, ErrorCounts, Gathered, Message, Reader, Writer};

/// The size of the length prefix of every request and response.
pub const LENGTH_BYTES: usize = 4;

/// A request header, borrowed from its frame. The generated `RequestHeader` message is the owned equivalent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestHead<'a> {
    /// The API.
    pub api: ApiKey,
    /// The version of the request.
    pub version: i16,
    /// The ID that the response header echoes.
    pub correlation_id: i32,
    /// The client's `client.id`, or `None` if it is null.
    pub client_id: Option<&'a str>,
}

/// An invalid request header. No response can be framed, so a server closes the connection.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum HeadError {
    /// Kafka 4.4.0 has no API with this key.
    #[error("unknown API key {key} (version {version})")]
    Key {
        /// The key.
        key: i16,
        /// The requested API version.
        version: i16,
    },
    /// The header is truncated or malformed.
    #[error("malformed request header: {0}")]
    Malformed(#[from] DecodeError),
}

impl<'a> RequestHead<'a> {
    /// Parses the header of `frame`, which must not include the length prefix. Returns it with the body.
    ///
    /// Tagged fields are skipped without allocating. An ApiVersions request of an unknown version is read
    /// only up to its correlation ID and returned with an empty body, so that the server can respond with its
    /// supported versions (KIP-511). For other APIs the version is not checked; use
    /// [`ApiInfo::serves`](crate::ApiInfo::serves).
    ///
    /// # Errors
    /// Returns [`HeadError`] if the API key is unknown or the header is malformed.
    pub fn read(frame: &'a [u8]) -> Result<(RequestHead<'a>, &'a [u8]), HeadError> {
        let mut r = Reader::new(frame, 1, false);
        let (key, version, correlation_id) = (r.i16()?, r.i16()?, r.i32()?);
        let Some(api) = ApiKey::from_i16(key) else { return Err(HeadError::Key { key, version }) };
        let head = RequestHead { api, version, correlation_id, client_id: None };
        let info = api.info();
        if api == ApiKey::ApiVersions && !(info.min_version..=info.max_version).contains(&version) {
            return Ok((head, &[]));
        }
        let client_id = r.nullable_str_inflexible()?;
        let mut r = Reader::new(r.rest(), 2, api.request_header_version(version) == 2);
        r.skip_tags()?;
        Ok((RequestHead { client_id, ..head }, r.rest()))
    }

    /// Appends the header to `out`, in the header version that the API version requires. The caller writes
    /// the length prefix.
    ///
    /// # Errors
    /// Returns [`EncodeError::Long`] if the client ID exceeds 32,767 bytes.
    pub fn write(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let mut w = Writer::new(std::mem::take(out), 1, false);
        w.i16(self.api as i16);
        w.i16(self.version);
        w.i32(self.correlation_id);
        let written = w.nullable_str(self.client_id);
        if self.api.request_header_version(self.version) == 2 {
            w.uvarint(0);
        }
        *out = w.into_bytes();
        written
    }
}

/// A complete response, ready for a vectored write.
///
/// Send `bytes`, inserting each entry of `gathered` at its offset. The length prefix already counts the
/// gathered data.
#[derive(Debug, Default)]
pub struct ResponseFrame {
    /// The length prefix, header and body, without the gathered record data.
    pub bytes: Vec<u8>,
    /// The record data to insert, in offset order.
    pub gathered: Vec<Gathered>,
}

impl ResponseFrame {
    /// Frames `body` as the response to the request with this API, version and correlation ID. `buf` is an
    /// empty buffer to reuse. `version` must be one that `M` supports; it is not checked here.
    ///
    /// # Errors
    /// Returns [`EncodeError`] if `body` cannot be represented in `version`, or the frame exceeds `i32::MAX`
    /// bytes.
    pub fn new<M: Message>(
        buf: Vec<u8>,
        api: ApiKey,
        version: i16,
        correlation_id: i32,
        body: &M,
    ) -> Result<ResponseFrame, EncodeError> {
        ResponseFrame::with_error_counts(buf, api, version, correlation_id, body).map(|(frame, _)| frame)
    }

    /// Like [`ResponseFrame::new`], and also returns how often each error code occurs in the response.
    ///
    /// # Errors
    /// As [`ResponseFrame::new`].
    pub fn with_error_counts<M: Message>(
        buf: Vec<u8>,
        api: ApiKey,
        version: i16,
        correlation_id: i32,
        body: &M,
    ) -> Result<(ResponseFrame, ErrorCounts), EncodeError> {
        let mut w = Writer::new(buf, version, false);
        let start = w.buf().len();
        w.i32(0);
        w.i32(correlation_id);
        if api.response_header_version(version) == 1 {
            w.uvarint(0);
        }
        w.set_version(version, M::is_flexible(version));
        body.write(&mut w)?;
        let size = w.written_bytes() - start - LENGTH_BYTES;
        let Ok(length) = i32::try_from(size) else { return Err(EncodeError::Long(size)) };
        w.buf()[start..start + LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        let errors = w.take_error_counts();
        let (bytes, gathered) = w.into_parts();
        Ok((ResponseFrame { bytes, gathered }, errors))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{ApiVersionsResponse, MetadataResponse};

    #[test]
    fn headers_round_trip() {
        for (api, version) in [(ApiKey::Metadata, 0), (ApiKey::Metadata, 12), (ApiKey::OffsetDelete, 0)] {
            let head = RequestHead { api, version, correlation_id: 7, client_id: Some("c") };
            let mut bytes = Vec::new();
            head.write(&mut bytes).unwrap();
            bytes.push(9);
            assert_eq!(RequestHead::read(&bytes), Ok((head, &[9][..])));
        }
    }

    #[test]
    fn a_flood_of_tags_is_skipped_in_place() {
        let mut bytes = vec![0, 18, 0, 3, 0, 0, 0, 1, 0xff, 0xff];
        bytes.extend([0x80, 0x80, 0x04]);
        for tag in 0..65536u32 {
            bytes.extend([(tag & 0x7f) as u8, 0]);
        }
        let (head, body) = RequestHead::read(&bytes).unwrap();
        assert_eq!((head.api, head.client_id, body.len()), (ApiKey::ApiVersions, None, 0));
    }

    #[test]
    fn header_of_an_unknown_api_versions_version_is_parsed() {
        let (head, body) = RequestHead::read(&[0, 18, 0, 99, 0, 0, 0, 5, 1, 2, 3]).unwrap();
        assert_eq!((head.version, head.correlation_id, body), (99, 5, &[][..]));
        assert!(matches!(
            RequestHead::read(&[0, 4, 0, 0, 0, 0, 0, 5]),
            Err(HeadError::Key { key: 4, version: 0 })
        ));
        assert!(matches!(RequestHead::read(&[0, 3, 0]), Err(HeadError::Malformed(_))));
    }

    #[test]
    fn responses_carry_their_length() {
        let frame =
            ResponseFrame::new(Vec::new(), ApiKey::ApiVersions, 3, 42, &ApiVersionsResponse::default())
                .unwrap();
        assert_eq!(frame.bytes[..8], [0, 0, 0, frame.bytes.len() as u8 - 4, 0, 0, 0, 42]);
        let frame =
            ResponseFrame::new(Vec::new(), ApiKey::Metadata, 9, 1, &MetadataResponse::default()).unwrap();
        assert_eq!(frame.bytes[8], 0, "a flexible response has a flexible head");
    }
}
