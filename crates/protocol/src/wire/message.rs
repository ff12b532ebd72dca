//! The traits that the generated messages implement.

use bytes::Bytes;

use super::error::{DecodeError, DecodeErrorKind, EncodeError};
use super::reader::Reader;
use super::writer::Writer;

/// The additional memory for a long list of short names. It suffices for 100,000 topics.
const SHORT_NAMES_BYTES: usize = 16 << 20;

/// An owned protocol message or record.
///
/// One struct covers all versions of a message, and the version is passed to each call. Decoding gives fields
/// that the version lacks their default values, and discards unknown tagged fields. Encoding fails if such a
/// field has a non-default value, unless the schema marks it ignorable.
///
/// The methods handle only the body; see [`frame`](crate::frame) for headers and the length prefix. Decoding
/// is safe for untrusted input: it does not panic, and allocates at most four times the input size plus
/// [`BUDGET_FLOOR_BYTES`](super::BUDGET_FLOOR_BYTES), unless a method states more.
pub trait Message: Sized + Default {
    /// The message's name in the schema.
    const NAME: &'static str;
    /// API key, record id or record type; -1 where the schema gives none.
    const KEY: i16;
    /// The lowest supported version.
    const MIN_VERSION: i16;
    /// The highest supported version.
    const MAX_VERSION: i16;
    /// The first version with compact encodings and tagged fields; `i16::MAX` for none.
    const FLEXIBLE_FROM: i16;

    /// Writes the fields in the writer's version.
    fn write(&self, w: &mut Writer) -> Result<(), EncodeError>;

    /// Reads the fields in the reader's version.
    fn read(r: &mut Reader<'_>) -> Result<Self, DecodeError>;

    /// Returns whether `version` uses compact encodings and tagged fields.
    fn is_flexible(version: i16) -> bool {
        version >= Self::FLEXIBLE_FROM
    }

    /// Checks that `version` is supported.
    fn check_version(version: i16) -> Result<(), DecodeErrorKind> {
        if (Self::MIN_VERSION..=Self::MAX_VERSION).contains(&version) {
            return Ok(());
        }
        Err(DecodeErrorKind::Version { name: Self::NAME, version })
    }

    /// Appends the encoded message to `out`.
    ///
    /// # Errors
    /// Returns [`EncodeError`] if `version` is unsupported or cannot represent the message. `out` may then
    /// end with a partial message.
    ///
    /// # Panics
    /// Panics if the message contains [`Records::Elsewhere`](super::Records::Elsewhere). Use
    /// [`ResponseFrame`](crate::frame::ResponseFrame) for such messages.
    fn encode(&self, out: &mut Vec<u8>, version: i16) -> Result<(), EncodeError> {
        if Self::check_version(version).is_err() {
            return Err(EncodeError::Version { name: Self::NAME, version });
        }
        let mut w = Writer::new(std::mem::take(out), version, Self::is_flexible(version));
        let written = self.write(&mut w);
        *out = w.into_bytes();
        written
    }

    /// Encodes the message into a new buffer. Fails and panics as [`Message::encode`] does.
    fn to_vec(&self, version: i16) -> Result<Vec<u8>, EncodeError> {
        let mut out = Vec::new();
        self.encode(&mut out, version)?;
        Ok(out)
    }

    /// Decodes a message that fills all of `bytes`, copying its byte fields.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if `version` is unsupported, or the input is malformed, has trailing bytes or
    /// exceeds the allocation limit.
    fn decode(bytes: &[u8], version: i16) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes, version, Self::is_flexible(version));
        Self::decode_all(&mut r, version)
    }

    /// Like [`Message::decode`], but byte and record fields are zero-copy slices that keep all of `bytes`
    /// alive.
    fn decode_sharing(bytes: &Bytes, version: i16) -> Result<Self, DecodeError> {
        let mut r = Reader::sharing(bytes, version, Self::is_flexible(version));
        Self::decode_all(&mut r, version)
    }

    /// Like [`Message::decode_sharing`], but may allocate 16 MiB more. Clients should use this for responses:
    /// a long list of short names, as in ListGroups, takes more than four times its encoded size.
    fn decode_response(bytes: &Bytes, version: i16) -> Result<Self, DecodeError> {
        let mut r = Reader::sharing(bytes, version, Self::is_flexible(version)).allowing(SHORT_NAMES_BYTES);
        Self::decode_all(&mut r, version)
    }

    /// Like [`Message::decode`], but ignores trailing bytes, and may allocate as much as [`Message::decode_response`].
    /// Servers should use this for requests: Apache Kafka ignores bytes after a request, and some clients send them.
    fn decode_front(bytes: &[u8], version: i16) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes, version, Self::is_flexible(version)).allowing(SHORT_NAMES_BYTES);
        Self::check_version(version).map_err(|kind| r.error(kind))?;
        Self::read(&mut r)
    }

    #[doc(hidden)]
    fn decode_all(r: &mut Reader<'_>, version: i16) -> Result<Self, DecodeError> {
        Self::check_version(version).map_err(|kind| r.error(kind))?;
        let message = Self::read(r)?;
        r.finish()?;
        Ok(message)
    }
}

/// A request message, linked to its response type.
pub trait Request: Message {
    /// The response to this request.
    type Response: Message;
}

/// A request that borrows from its encoded bytes. Decoding validates the whole request, and does not
/// allocate.
pub trait View<'a>: Sized {
    /// The owned form of the same request.
    type Owned: Message;

    /// Reads the fields in the reader's version.
    fn read_view(r: &mut Reader<'a>) -> Result<Self, DecodeError>;

    /// Like [`View::view`], but ignores trailing bytes, as [`Message::decode_front`] does.
    fn view_front(bytes: &'a [u8], version: i16) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes, version, Self::Owned::is_flexible(version));
        Self::Owned::check_version(version).map_err(|kind| r.error(kind))?;
        Self::read_view(&mut r)
    }

    /// Decodes a request that fills all of `bytes`.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if `version` is unsupported, or the input is malformed or has trailing bytes.
    fn view(bytes: &'a [u8], version: i16) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes, version, Self::Owned::is_flexible(version));
        Self::Owned::check_version(version).map_err(|kind| r.error(kind))?;
        let view = Self::read_view(&mut r)?;
        r.finish()?;
        Ok(view)
    }
}
