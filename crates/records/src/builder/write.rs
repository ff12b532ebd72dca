//! Record encoding.

use super::NewRecord;

/// A writer over a slice of exactly one record's size.
pub(super) struct Out<'a> {
    pub(super) bytes: &'a mut [u8],
    pub(super) at: usize,
}

impl Out<'_> {
    /// Writes a record whose fields take `size` bytes.
    #[inline]
    pub(super) fn record(
        &mut self,
        record: &NewRecord<'_>,
        size: usize,
        timestamp_delta: i64,
        offset_delta: i32,
    ) {
        self.number(size as i64);
        // Attributes.
        self.number(0);
        self.number(timestamp_delta);
        self.number(offset_delta.into());
        self.nullable(record.key);
        self.nullable(record.value);
        self.number(record.headers.len() as i64);
        for header in record.headers {
            self.nullable(Some(header.key));
            self.nullable(header.value);
        }
    }

    #[inline]
    fn number(&mut self, value: i64) {
        let mut left = (value << 1) as u64 ^ (value >> 63) as u64;
        while left >= 0x80 {
            self.bytes[self.at] = left as u8 | 0x80;
            self.at += 1;
            left >>= 7;
        }
        self.bytes[self.at] = left as u8;
        self.at += 1;
    }

    /// Writes length-prefixed bytes, with length −1 for null.
    #[inline]
    fn nullable(&mut self, bytes: Option<&[u8]>) {
        let Some(bytes) = bytes else { return self.number(-1) };
        self.number(bytes.len() as i64);
        self.bytes[self.at..][..bytes.len()].copy_from_slice(bytes);
        self.at += bytes.len();
    }
}

/// The encoded fields before the value, for a record with short varints and no key or headers. They are
/// assembled in a register and written with one store.
pub(super) struct RecordPrefix {
    pub(super) bytes: u128,
    pub(super) len: u32,
}

impl RecordPrefix {
    /// The number of bytes stored, regardless of the prefix's length.
    pub(super) const MAX_LEN: usize = size_of::<u128>();

    #[inline]
    pub(super) fn of(
        record: &NewRecord<'_>,
        timestamp_delta: i64,
        offset_delta: i32,
    ) -> Option<RecordPrefix> {
        // Zig-zag numbers of three bytes.
        const SHORT: u64 = 1 << 21;
        let zigzag = |number: i64| (number << 1) as u64 ^ (number >> 63) as u64;
        let value = record.value.map_or(1, |value| 2 * value.len() as u64);
        let (timestamp, offset) = (zigzag(timestamp_delta), zigzag(offset_delta.into()));
        let is_short = timestamp < SHORT && offset < SHORT && value < SHORT - 64;
        if !is_short || record.key.is_some() || !record.headers.is_empty() {
            return None;
        }
        // Attributes are 0.
        let mut after = RecordPrefix { bytes: 0, len: 1 };
        after.put(timestamp);
        after.put(offset);
        // No key.
        after.put(1);
        after.put(value);
        let mut front = RecordPrefix { bytes: 0, len: 0 };
        front.put(2 * (u64::from(after.len) + value / 2 + 1));
        front.bytes |= after.bytes << (8 * front.len);
        front.len += after.len;
        Some(front)
    }

    /// Appends a varint below 2^21.
    #[inline]
    fn put(&mut self, number: u64) {
        let (bytes, len) = match number {
            0..0x80 => (number, 1),
            0x80..0x4000 => (number & 0x7f | 0x80 | number >> 7 << 8, 2),
            _ => (number & 0x7f | 0x80 | (number >> 7 & 0x7f | 0x80) << 8 | number >> 14 << 16, 3),
        };
        self.bytes |= u128::from(bytes) << (8 * self.len);
        self.len += len;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_path_matches_the_general_encoding() {
        let long = vec![7; 1 << 20];
        let (mut short, mut all) = (0, 0);
        for value in
            [None, Some(0), Some(1), Some(50), Some(63), Some(64), Some(8_191), Some(8_192), Some(1 << 20)]
        {
            let value = value.map(|len| &long[..len]);
            for timestamp in [0, 63, 64, -64, -65, 8_191, 8_192, -8_193, (1 << 20) - 1, 1 << 20, i64::MAX] {
                for offset in [0, 63, 64, 8_191, 8_192, (1 << 20) - 1, 1 << 20, i32::MAX] {
                    all += 1;
                    let record = NewRecord::new(timestamp, None, value);
                    let Some(front) = RecordPrefix::of(&record, timestamp, offset) else { continue };
                    short += 1;
                    let mut written = front.bytes.to_le_bytes()[..front.len as usize].to_vec();
                    written.extend(value.unwrap_or_default());
                    written.push(0);
                    let mut bytes = vec![0; record.size(timestamp, offset)];
                    let size = record.body_size(timestamp, offset);
                    Out { bytes: &mut bytes, at: 0 }.record(&record, size, timestamp, offset);
                    assert!(written == bytes, "{timestamp} {offset} {:?}", value.map(<[u8]>::len));
                }
            }
        }
        assert_eq!((short, all), (8 * 9 * 6, 9 * 11 * 8));
    }
}
