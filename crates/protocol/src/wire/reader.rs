//! A cursor over encoded bytes. Every length is checked against the remaining input before any allocation,
//! and owned decoding has an allocation budget proportional to the input size.

use bytes::Bytes;
use uuid::Uuid;

use super::error::{DecodeError, DecodeErrorKind};
use super::list::Element;
use super::skip::{Skip, uvarint};

/// The allocation budget in addition to four times the input size. A small message takes more memory decoded
/// than encoded.
pub const BUDGET_FLOOR_BYTES: usize = 64 * 1024;

/// Reads one message's fields in order. Strings and byte fields are borrowed from the input.
///
/// Each read returns a [`DecodeError`] on truncated or invalid input. After an error the position is
/// unspecified, so discard the reader.
#[derive(Debug)]
pub struct Reader<'a> {
    all: &'a [u8],
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    budget_bytes: usize,
    owner: Option<&'a Bytes>,
    /// Whether these bytes have already been validated.
    trusted: bool,
}

type Result<T> = std::result::Result<T, DecodeError>;

impl<'a> Reader<'a> {
    /// Creates a reader for fields of `version`. `flexible` selects the compact encodings (KIP-482).
    pub fn new(buf: &'a [u8], version: i16, flexible: bool) -> Reader<'a> {
        let budget_bytes = buf.len().saturating_mul(4).saturating_add(BUDGET_FLOOR_BYTES);
        Reader { all: buf, rest: buf, version, flexible, budget_bytes, owner: None, trusted: false }
    }

    /// Creates a reader whose byte fields are slices of `owner` instead of copies. They keep all of `owner`
    /// alive.
    pub fn sharing(owner: &'a Bytes, version: i16, flexible: bool) -> Reader<'a> {
        Reader { owner: Some(owner), ..Reader::new(owner, version, flexible) }
    }

    /// Creates a reader for a record of a coordinator or the metadata log. Rejecting a valid one would keep its whole log from
    /// loading, so it may allocate 64 times its size. A list of empty strings takes 24 times.
    pub fn stored(buf: &'a [u8], version: i16, flexible: bool) -> Reader<'a> {
        Reader::new(buf, version, flexible).allowing(buf.len().saturating_mul(60))
    }

    /// Adds `bytes` to the allocation budget.
    pub(super) fn allowing(self, bytes: usize) -> Reader<'a> {
        Reader { budget_bytes: self.budget_bytes.saturating_add(bytes), ..self }
    }

    /// Creates a reader of already validated bytes, with no allocation budget.
    #[inline]
    pub(super) fn again(buf: &'a [u8], version: i16, flexible: bool) -> Reader<'a> {
        Reader {
            all: buf,
            rest: buf,
            version,
            flexible,
            budget_bytes: usize::MAX,
            owner: None,
            trusted: true,
        }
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

    /// Returns the number of bytes read so far.
    #[inline]
    pub fn position(&self) -> usize {
        self.all.len() - self.rest.len()
    }

    /// Returns the unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// The bytes from `start` (an earlier [`Reader::position`]) up to here.
    #[inline]
    pub(super) fn since(&self, start: usize) -> &'a [u8] {
        &self.all[start..self.position()]
    }

    /// Returns a cursor for skipping over the unread bytes.
    #[inline]
    pub(super) fn skipping(&self) -> Skip<'a> {
        Skip::new(self.rest, self.version, self.flexible, self.trusted)
    }

    /// Advances to the position of `skip`, which must come from [`Reader::skipping`].
    #[inline]
    pub(super) fn skipped(&mut self, skip: &Skip<'a>) {
        self.rest = skip.rest();
    }

    /// Builds an error at the current position.
    #[cold]
    pub fn error(&self, kind: DecodeErrorKind) -> DecodeError {
        DecodeError { position: self.position(), kind }
    }

    /// Fails when bytes are left over.
    pub fn finish(&self) -> Result<()> {
        match self.rest.len() {
            0 => Ok(()),
            left => Err(self.error(DecodeErrorKind::Trailing(left))),
        }
    }

    /// Deducts `bytes` from the allocation budget, or fails with [`DecodeErrorKind::Budget`].
    pub fn charge(&mut self, bytes: usize) -> Result<()> {
        match self.budget_bytes.checked_sub(bytes) {
            Some(left) => {
                self.budget_bytes = left;
                Ok(())
            }
            None => Err(self.error(DecodeErrorKind::Budget)),
        }
    }

    /// Reads the next `n` bytes.
    #[inline]
    pub fn take(&mut self, n: usize) -> Result<&'a [u8]> {
        match self.rest.split_at_checked(n) {
            Some((bytes, rest)) => {
                self.rest = rest;
                Ok(bytes)
            }
            None => Err(self.error(DecodeErrorKind::Short { missing: n - self.rest.len() })),
        }
    }

    #[inline]
    fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        match self.rest.split_first_chunk::<N>() {
            Some((bytes, rest)) => {
                self.rest = rest;
                Ok(*bytes)
            }
            None => Err(self.error(DecodeErrorKind::Short { missing: N - self.rest.len() })),
        }
    }

    /// Reads a boolean. Any non-zero byte is true.
    #[inline]
    pub fn bool(&mut self) -> Result<bool> {
        Ok(self.fixed::<1>()? != [0])
    }

    /// A signed byte.
    #[inline]
    pub fn i8(&mut self) -> Result<i8> {
        Ok(i8::from_be_bytes(self.fixed()?))
    }

    /// A big-endian 16-bit integer.
    #[inline]
    pub fn i16(&mut self) -> Result<i16> {
        Ok(i16::from_be_bytes(self.fixed()?))
    }

    /// A big-endian unsigned 16-bit integer.
    #[inline]
    pub fn u16(&mut self) -> Result<u16> {
        Ok(u16::from_be_bytes(self.fixed()?))
    }

    /// A big-endian 32-bit integer.
    #[inline]
    pub fn i32(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.fixed()?))
    }

    /// A big-endian unsigned 32-bit integer.
    #[inline]
    pub fn u32(&mut self) -> Result<u32> {
        Ok(u32::from_be_bytes(self.fixed()?))
    }

    /// A big-endian 64-bit integer.
    #[inline]
    pub fn i64(&mut self) -> Result<i64> {
        Ok(i64::from_be_bytes(self.fixed()?))
    }

    /// A big-endian IEEE 754 double.
    #[inline]
    pub fn f64(&mut self) -> Result<f64> {
        Ok(f64::from_be_bytes(self.fixed()?))
    }

    /// Reads a 16-byte UUID.
    #[inline]
    pub fn uuid(&mut self) -> Result<Uuid> {
        Ok(Uuid::from_bytes(self.fixed()?))
    }

    /// An unsigned base-128 integer of at most 32 bits.
    #[inline]
    pub fn uvarint(&mut self) -> Result<u32> {
        match uvarint(self.rest) {
            Some((value, rest)) => {
                self.rest = rest;
                Ok(value)
            }
            None => Err(self.bad_uvarint()),
        }
    }

    #[cold]
    fn bad_uvarint(&self) -> DecodeError {
        let cut_off = self.rest.len() < 5 && self.rest.iter().all(|byte| *byte >= 0x80);
        self.error(if cut_off { DecodeErrorKind::Short { missing: 1 } } else { DecodeErrorKind::Varint })
    }

    /// The length of a nullable field: compact or `i32`, `None` for null.
    #[inline]
    fn length(&mut self) -> Result<Option<usize>> {
        if self.flexible {
            return Ok((self.uvarint()? as usize).checked_sub(1));
        }
        match self.i32()? {
            -1 => Ok(None),
            n if n < -1 => Err(self.error(DecodeErrorKind::Length(n.into()))),
            n => Ok(Some(n as usize)),
        }
    }

    /// A nullable string in this version's encoding.
    #[inline]
    pub fn nullable_str(&mut self) -> Result<Option<&'a str>> {
        if !self.flexible {
            return self.nullable_str_inflexible();
        }
        match (self.uvarint()? as usize).checked_sub(1) {
            None => Ok(None),
            Some(n) if n > i16::MAX as usize => Err(self.error(DecodeErrorKind::Length(n as i64))),
            Some(n) => self.text(n).map(Some),
        }
    }

    /// Reads a nullable string with a 16-bit length, even in a flexible version.
    pub fn nullable_str_inflexible(&mut self) -> Result<Option<&'a str>> {
        match self.i16()? {
            -1 => Ok(None),
            n if n < -1 => Err(self.error(DecodeErrorKind::Length(n.into()))),
            n => self.text(n as usize).map(Some),
        }
    }

    /// Reads a string. `field` names it in the error if it is null.
    #[inline]
    pub fn str(&mut self, field: &'static str) -> Result<&'a str> {
        match self.nullable_str()? {
            Some(text) => Ok(text),
            None => Err(self.error(DecodeErrorKind::Null(field))),
        }
    }

    fn text(&mut self, n: usize) -> Result<&'a str> {
        let bytes = self.take(n)?;
        std::str::from_utf8(bytes).map_err(|_| self.error(DecodeErrorKind::Utf8))
    }

    /// Reads an owned string. `field` names it in the error if it is null.
    pub fn string(&mut self, field: &'static str) -> Result<String> {
        let text = self.str(field)?;
        self.charge(text.len())?;
        Ok(text.to_owned())
    }

    /// An owned nullable string.
    pub fn nullable_string(&mut self) -> Result<Option<String>> {
        let text = self.nullable_str()?;
        self.charge(text.map_or(0, str::len))?;
        Ok(text.map(str::to_owned))
    }

    /// A nullable byte field (also a `records` field), borrowed.
    #[inline]
    pub fn nullable_slice(&mut self) -> Result<Option<&'a [u8]>> {
        match self.length()? {
            None => Ok(None),
            Some(n) => self.take(n).map(Some),
        }
    }

    /// Reads a borrowed byte field. `field` names it in the error if it is null.
    pub fn slice(&mut self, field: &'static str) -> Result<&'a [u8]> {
        match self.nullable_slice()? {
            Some(bytes) => Ok(bytes),
            None => Err(self.error(DecodeErrorKind::Null(field))),
        }
    }

    /// Reads a nullable byte field: a zero-copy slice after [`Reader::sharing`], and otherwise a copy.
    pub fn nullable_bytes(&mut self) -> Result<Option<Bytes>> {
        let Some(bytes) = self.nullable_slice()? else { return Ok(None) };
        if let Some(owner) = self.owner {
            return Ok(Some(owner.slice_ref(bytes)));
        }
        self.charge(bytes.len())?;
        Ok(Some(Bytes::copy_from_slice(bytes)))
    }

    /// Like [`Reader::nullable_bytes`], but non-nullable. `field` names it in the error if it is null.
    pub fn bytes(&mut self, field: &'static str) -> Result<Bytes> {
        match self.nullable_bytes()? {
            Some(bytes) => Ok(bytes),
            None => Err(self.error(DecodeErrorKind::Null(field))),
        }
    }

    /// Reads an array's length, or `None` for null. Fails if that many elements of at least `smallest` bytes
    /// cannot fit in the remaining input.
    #[inline]
    pub fn count(&mut self, smallest: usize) -> Result<Option<usize>> {
        let Some(count) = self.length()? else { return Ok(None) };
        let left = self.rest.len();
        if count.saturating_mul(smallest.max(1)) > left {
            return Err(self.error(DecodeErrorKind::Count { count: count as u64, left }));
        }
        Ok(Some(count))
    }

    /// Like [`Reader::count`], and charges `each_bytes` per element to the budget. Not generic, so it is
    /// compiled only once.
    #[inline(never)]
    fn owned_count(&mut self, smallest: usize, each_bytes: usize) -> Result<Option<usize>> {
        let Some(count) = self.count(smallest)? else { return Ok(None) };
        self.charge(count.saturating_mul(each_bytes))?;
        Ok(Some(count))
    }

    /// A nullable array, owned.
    pub fn nullable_vec<T: Element<'a>>(&mut self) -> Result<Option<Vec<T>>> {
        let Some(count) = self.owned_count(T::SMALLEST_BYTES, size_of::<T>())? else { return Ok(None) };
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(T::read(self)?);
        }
        Ok(Some(elements))
    }

    /// Reads an owned array. `field` names it in the error if it is null.
    pub fn vec<T: Element<'a>>(&mut self, field: &'static str) -> Result<Vec<T>> {
        match self.nullable_vec()? {
            Some(elements) => Ok(elements),
            None => Err(self.error(DecodeErrorKind::Null(field))),
        }
    }

    /// Reads the marker byte of a nullable struct, and returns whether the struct is present.
    pub fn present(&mut self) -> Result<bool> {
        Ok(self.i8()? >= 0)
    }

    /// Reads the header of a tagged field. Returns its tag and its end position.
    pub fn tag(&mut self) -> Result<(u32, usize)> {
        let tag = self.uvarint()?;
        let size = self.uvarint()? as usize;
        let left = self.rest.len();
        if size > left {
            return Err(self.error(DecodeErrorKind::Short { missing: size - left }));
        }
        Ok((tag, self.position() + size))
    }

    /// Checks that the tagged field that was just read ended at `end`.
    pub fn end_tag(&mut self, tag: u32, end: usize) -> Result<()> {
        if self.position() != end {
            return Err(self.error(DecodeErrorKind::Tag { tag }));
        }
        Ok(())
    }

    /// Skips an unknown tagged field. `end` must come from [`Reader::tag`].
    ///
    /// # Panics
    /// Panics if `end` is past the end of the input.
    pub fn skip_to(&mut self, end: usize) {
        self.rest = &self.all[end..];
    }

    /// Skips a whole tagged block (of a struct with no known tags).
    #[inline]
    pub fn skip_tags(&mut self) -> Result<()> {
        if !self.flexible {
            return Ok(());
        }
        let tags = self.uvarint()?;
        if tags == 0 {
            return Ok(());
        }
        for _ in 0..tags {
            let (_, end) = self.tag()?;
            self.skip_to(end);
        }
        Ok(())
    }
}
