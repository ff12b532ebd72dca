//! Checks Avro's binary encoding without building a value. The broker runs this for each record.
//!
//! The work is linear in the payload: values that take no bytes are never visited (see a record's `layout`), and every
//! open record, array and map still needs a byte. Nothing is allocated for a valid value with few of them open at once.

use std::slice;

use smallvec::SmallVec;

use super::{Schema, Type};

/// The open records, arrays and maps that need no allocation.
const INLINE_FRAMES: usize = 64;
/// The most that may be open. A record is closed when its last field starts, so a linked list has no limit.
const MAX_FRAMES: usize = 100_000;
const TRUNCATED: &str = "the data ends in the middle of a value";

enum Frame<'a> {
    /// The remaining fields of a record.
    Fields(&'a [usize]),
    /// An array or map.
    Items {
        ty: &'a usize,
        has_keys: bool,
        /// The remaining items of the current block.
        left: u64,
        /// The bytes that follow the block, if it has a size.
        after: Option<usize>,
    },
}

struct Input<'a>(&'a [u8]);

impl Schema {
    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), String> {
        // Confluent's serializers write a top-level `bytes` value without its length.
        if matches!(self.types[self.root], Type::Bytes(_)) {
            return Ok(());
        }
        let mut input = Input(payload);
        match (self.skip(&mut input), input.0.len()) {
            (Ok(()), 0) => Ok(()),
            (Ok(()), left) => Err(format!("the value ends {left} bytes before the data does")),
            (Err(why), left) => Err(format!("{why} (at byte {})", payload.len() - left)),
        }
    }

    fn skip(&self, input: &mut Input) -> Result<(), &'static str> {
        let mut open = SmallVec::<[Frame; INLINE_FRAMES]>::new();
        let mut next = slice::from_ref(&self.root);
        loop {
            while let Some(ty) = next.split_off_first() {
                let mut ty = &self.types[*ty];
                if let Type::Union(branches) = ty {
                    ty = &self.types
                        [branches[input.index(branches.len(), "a union index is out of range")?]];
                }
                let (fields, items) = match ty {
                    Type::Record { layout, .. } => (&layout[..], None),
                    Type::Array(items) | Type::Map(items) => (&[][..], Some(items)),
                    scalar => {
                        input.scalar(scalar)?;
                        continue;
                    }
                };
                if !next.is_empty() {
                    open.push(Frame::Fields(next));
                }
                if let Some(items) = items {
                    open.push(Frame::Items {
                        ty: items,
                        has_keys: matches!(ty, Type::Map(_)),
                        left: 0,
                        after: None,
                    });
                }
                if open.len() > input.0.len() {
                    return Err(TRUNCATED);
                }
                if open.len() > MAX_FRAMES {
                    return Err("it is nested more than 100,000 levels deep");
                }
                next = fields;
            }
            match open.last_mut() {
                None => return Ok(()),
                Some(Frame::Fields(fields)) => {
                    next = *fields;
                    open.pop();
                }
                Some(Frame::Items { ty, has_keys, left: left @ 1.., .. }) => {
                    *left -= 1;
                    if *has_keys {
                        input.string()?;
                    }
                    next = slice::from_ref(*ty);
                }
                Some(Frame::Items { ty, has_keys, left, after }) => {
                    if after.take().is_some_and(|after| after != input.0.len()) {
                        return Err("a block of items does not have its stated size");
                    }
                    let count = input.long()?;
                    if count < 0 {
                        let size = input.length()?;
                        *after = Some(input.0.len().checked_sub(size).ok_or(TRUNCATED)?);
                    }
                    if count == 0 {
                        open.pop();
                    } else if *has_keys || !self.types[**ty].is_empty() {
                        *left = count.unsigned_abs();
                    }
                }
            }
        }
    }
}

impl<'a> Input<'a> {
    #[inline]
    fn scalar(&mut self, ty: &Type) -> Result<(), &'static str> {
        match ty {
            Type::Boolean if self.take(1)?[0] > 1 => Err("a boolean is neither 0 nor 1"),
            Type::Int(_) => i32::try_from(self.long()?).map(drop).map_err(|_| "an int has more than 32 bits"),
            Type::Long(_) => self.long().map(drop),
            Type::Float => self.take(4).map(drop),
            Type::Double => self.take(8).map(drop),
            Type::String => self.string(),
            Type::Bytes(_) => self.length().and_then(|length| self.take(length)).map(drop),
            Type::Fixed { size, .. } => self.take(*size).map(drop),
            Type::Enum { symbols, .. } => {
                self.index(symbols.len(), "an enum index is out of range").map(drop)
            }
            _ => Ok(()),
        }
    }

    #[inline]
    fn string(&mut self) -> Result<(), &'static str> {
        let length = self.length()?;
        let bytes = self.take(length)?;
        if bytes.is_ascii() || str::from_utf8(bytes).is_ok() { Ok(()) } else { Err("a string is not UTF-8") }
    }

    #[inline]
    fn index(&mut self, count: usize, why: &'static str) -> Result<usize, &'static str> {
        usize::try_from(self.long()?).ok().filter(|index| *index < count).ok_or(why)
    }

    #[inline]
    fn length(&mut self) -> Result<usize, &'static str> {
        usize::try_from(self.long()?).map_err(|_| "a length is negative")
    }

    #[inline]
    fn long(&mut self) -> Result<i64, &'static str> {
        let mut zigzag = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.0.split_off_first().ok_or(TRUNCATED)?;
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 && (shift < 63 || byte < 2) {
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
        }
        Err("a number has more than 64 bits")
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], &'static str> {
        self.0.split_off(..length).ok_or(TRUNCATED)
    }
}
