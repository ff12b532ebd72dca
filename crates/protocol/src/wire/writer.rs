//! Message encoding. Large record data is not copied: the writer records where it belongs, for a vectored
//! write.

use bytes::Bytes;
use uuid::Uuid;

use super::ErrorCounts;
use super::error::EncodeError;

/// Record data smaller than this is copied, which is cheaper than a separate I/O slice.
const COPY_BELOW_BYTES: usize = 512;

/// The value of a `records` field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Records {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A placeholder for bytes that the caller inserts when it sends the message, such as a file region.
    Elsewhere {
        /// The number of bytes.
        len: usize,
        /// An opaque value by which the caller identifies the data.
        token: usize,
    },
}

impl Records {
    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        match self {
            Records::Bytes(bytes) => bytes.len(),
            Records::Elsewhere { len, .. } => *len,
        }
    }

    /// Returns whether the size is zero.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the bytes, or `None` for [`Records::Elsewhere`].
    pub fn as_bytes(&self) -> Option<&Bytes> {
        match self {
            Records::Bytes(bytes) => Some(bytes),
            Records::Elsewhere { .. } => None,
        }
    }
}

impl Default for Records {
    fn default() -> Records {
        Records::Bytes(Bytes::new())
    }
}

impl From<Bytes> for Records {
    fn from(bytes: Bytes) -> Records {
        Records::Bytes(bytes)
    }
}

/// Record data that was not copied, and its position in the encoded message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gathered {
    /// The offset in [`Writer::buf`] at which the data is inserted.
    pub at: usize,
    /// The data.
    pub records: Records,
}

/// Writes one message's fields in order.
///
/// Finish with [`Writer::into_parts`] for a vectored write, or with [`Writer::into_bytes`] for one buffer.
/// Methods that write a length fail with [`EncodeError::Long`] if it does not fit.
#[derive(Debug, Default)]
pub struct Writer {
    buf: Vec<u8>,
    version: i16,
    flexible: bool,
    gathered: Vec<Gathered>,
    gathered_bytes: usize,
    errors: ErrorCounts,
}

type Result<T> = std::result::Result<T, EncodeError>;

impl Writer {
    /// Creates a writer that appends to `buf`. `flexible` selects the compact encodings (KIP-482).
    pub fn new(buf: Vec<u8>, version: i16, flexible: bool) -> Writer {
        Writer {
            buf,
            version,
            flexible,
            gathered: Vec::new(),
            gathered_bytes: 0,
            errors: ErrorCounts::default(),
        }
    }

    /// Writes an `i16` that is an error code, and counts it.
    #[inline]
    pub fn error_code(&mut self, code: i16) {
        self.errors.record(code);
        self.i16(code);
    }

    /// Switches the version for subsequent fields, such as between a header and a body.
    pub fn set_version(&mut self, version: i16, flexible: bool) {
        self.version = version;
        self.flexible = flexible;
    }

    pub(crate) fn take_error_counts(&mut self) -> ErrorCounts {
        std::mem::take(&mut self.errors)
    }

    /// Returns the message version.
    #[inline]
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Whether the compact encodings and tagged fields are in use.
    #[inline]
    pub fn flexible(&self) -> bool {
        self.flexible
    }

    /// Bytes written so far, gathered ones included.
    pub fn written_bytes(&self) -> usize {
        self.buf.len() + self.gathered_bytes
    }

    /// The bytes written so far, without the gathered ones.
    pub fn buf(&mut self) -> &mut Vec<u8> {
        &mut self.buf
    }

    /// Returns the encoded bytes, and the record data to insert into them.
    pub fn into_parts(self) -> (Vec<u8>, Vec<Gathered>) {
        (self.buf, self.gathered)
    }

    /// Returns the message as one buffer, copying gathered record data into it.
    ///
    /// # Panics
    /// Panics if the message contains [`Records::Elsewhere`].
    pub fn into_bytes(self) -> Vec<u8> {
        if self.gathered.is_empty() {
            return self.buf;
        }
        let mut whole = Vec::with_capacity(self.buf.len() + self.gathered_bytes);
        let mut from = 0;
        for part in &self.gathered {
            whole.extend_from_slice(&self.buf[from..part.at]);
            from = part.at;
            whole.extend_from_slice(
                part.records
                    .as_bytes()
                    .expect("Records::Elsewhere cannot be encoded into one buffer; use Writer::into_parts"),
            );
        }
        whole.extend_from_slice(&self.buf[from..]);
        whole
    }

    /// Builds the error for a field that this version lacks.
    #[cold]
    pub fn absent(&self, field: &'static str) -> EncodeError {
        EncodeError::Field { field, version: self.version }
    }

    /// Builds the error for a null in a non-nullable field.
    #[cold]
    pub fn null(&self, field: &'static str) -> EncodeError {
        EncodeError::Null { field, version: self.version }
    }

    /// One byte, 0 or 1.
    #[inline]
    pub fn bool(&mut self, value: bool) {
        self.buf.push(value.into());
    }

    /// A signed byte.
    #[inline]
    pub fn i8(&mut self, value: i8) {
        self.buf.push(value as u8);
    }

    /// A big-endian 16-bit integer.
    #[inline]
    pub fn i16(&mut self, value: i16) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// A big-endian unsigned 16-bit integer.
    #[inline]
    pub fn u16(&mut self, value: u16) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// A big-endian 32-bit integer.
    #[inline]
    pub fn i32(&mut self, value: i32) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// A big-endian unsigned 32-bit integer.
    #[inline]
    pub fn u32(&mut self, value: u32) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// A big-endian 64-bit integer.
    #[inline]
    pub fn i64(&mut self, value: i64) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// A big-endian IEEE 754 double.
    #[inline]
    pub fn f64(&mut self, value: f64) {
        self.buf.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a 16-byte UUID.
    #[inline]
    pub fn uuid(&mut self, value: Uuid) {
        self.buf.extend_from_slice(value.as_bytes());
    }

    /// An unsigned base-128 integer.
    #[inline]
    pub fn uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.buf.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.buf.push(value as u8);
    }

    /// The length of a field or the count of an array, `None` for null.
    #[inline]
    pub fn length(&mut self, n: Option<usize>) -> Result<()> {
        if n.is_some_and(|n| n > i32::MAX as usize) {
            return Err(EncodeError::Long(n.unwrap_or_default()));
        }
        if self.flexible {
            self.uvarint(n.map_or(0, |n| n as u32 + 1));
        } else {
            self.i32(n.map_or(-1, |n| n as i32));
        }
        Ok(())
    }

    /// A nullable string.
    #[inline]
    pub fn nullable_str(&mut self, value: Option<&str>) -> Result<()> {
        if !self.flexible {
            return self.nullable_str_inflexible(value);
        }
        let n = value.map_or(0, |v| v.len() + 1);
        if n > i16::MAX as usize + 1 {
            return Err(EncodeError::Long(n - 1));
        }
        self.uvarint(n as u32);
        self.buf.extend_from_slice(value.unwrap_or_default().as_bytes());
        Ok(())
    }

    /// Writes a nullable string with a 16-bit length, even in a flexible version.
    pub fn nullable_str_inflexible(&mut self, value: Option<&str>) -> Result<()> {
        match value {
            None => self.i16(-1),
            Some(text) => {
                self.i16(i16::try_from(text.len()).map_err(|_| EncodeError::Long(text.len()))?);
                self.buf.extend_from_slice(text.as_bytes());
            }
        }
        Ok(())
    }

    /// A string.
    #[inline]
    pub fn str(&mut self, value: &str) -> Result<()> {
        self.nullable_str(Some(value))
    }

    /// A nullable byte field.
    #[inline]
    pub fn nullable_bytes(&mut self, value: Option<&[u8]>) -> Result<()> {
        self.length(value.map(<[u8]>::len))?;
        self.buf.extend_from_slice(value.unwrap_or_default());
        Ok(())
    }

    /// Writes a `records` field. Small in-memory data is copied, and everything else is gathered.
    #[inline]
    pub fn records(&mut self, value: Option<&Records>) -> Result<()> {
        self.length(value.map(Records::len))?;
        match value {
            None => {}
            Some(Records::Bytes(bytes)) if bytes.len() < COPY_BELOW_BYTES => {
                self.buf.extend_from_slice(bytes)
            }
            Some(records) => {
                self.gathered_bytes += records.len();
                self.gathered.push(Gathered { at: self.buf.len(), records: records.clone() });
            }
        }
        Ok(())
    }

    /// Writes a tagged field: the tag, the payload's size, and the output of `payload`, which must not gather
    /// record data.
    pub fn tagged(&mut self, tag: u32, payload: impl FnOnce(&mut Writer) -> Result<()>) -> Result<()> {
        self.uvarint(tag);
        let size_at = self.buf.len();
        self.buf.push(0);
        payload(self)?;
        let size = self.buf.len() - size_at - 1;
        let Ok(mut left) = u32::try_from(size) else { return Err(EncodeError::Long(size)) };
        if left < 0x80 {
            self.buf[size_at] = left as u8;
            return Ok(());
        }
        // Rare: the size needs more than the one byte reserved for it.
        let mut encoded = Vec::with_capacity(5);
        while left >= 0x80 {
            encoded.push(left as u8 | 0x80);
            left >>= 7;
        }
        encoded.push(left as u8);
        self.buf.splice(size_at..=size_at, encoded);
        Ok(())
    }
}
