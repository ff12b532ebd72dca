//! The fast path for records with short varints, which nearly all have, and for reading records without their
//! contents. Validation of every produced batch uses it.

use super::{Headers, RawRecord, RecordFault, read_any_record};

/// The fields of a record that validation needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Skimmed {
    pub(crate) timestamp_delta: i64,
    pub(crate) offset_delta: i32,
    pub(crate) has_key: bool,
}

/// Like [`read_record`](super::read_record), but without the key, value and headers.
#[inline]
pub(crate) fn skim_record(body: &[u8], at: &mut usize) -> Result<Skimmed, RecordFault> {
    if let Some(short) = Short::find(body, *at) {
        *at = short.end;
        return Ok(short.skimmed());
    }
    let record = read_any_record(body, at)?;
    Ok(Skimmed {
        timestamp_delta: record.timestamp_delta,
        offset_delta: record.offset_delta,
        has_key: record.key.is_some(),
    })
}

/// The layout of a record with no headers and varints of at most three bytes. It is fully validated with a
/// few predictable branches.
#[derive(Debug, Clone, Copy)]
pub(super) struct Short {
    attributes: u8,
    timestamp: u32,
    offset: u32,
    /// Lengths are zig-zag, too: odd ones mean null.
    key: u32,
    key_at: usize,
    value: u32,
    value_at: usize,
    /// The position after the record.
    pub(super) end: usize,
}

impl Short {
    /// Parses the record at `at`. Returns `None` if it is invalid or needs the general path.
    #[inline(always)]
    pub(super) fn find(body: &[u8], at: usize) -> Option<Short> {
        // Four numbers of up to three bytes, and the attributes.
        let window: &[u8; 16] = body.get(at..)?.first_chunk()?;
        let mut pos = 0;
        let size = short_number(window, &mut pos)?;
        let end = at + pos + (size >> 1) as usize;
        let attributes = window[pos & 15];
        pos += 1;
        let timestamp = short_number(window, &mut pos)?;
        let offset = short_number(window, &mut pos)?;
        let key = short_number(window, &mut pos)?;
        let key_at = at + pos;
        let value_at = key_at + length_of(key);
        let window: &[u8; 4] = body.get(value_at..)?.first_chunk()?;
        let mut pos = 0;
        let value = short_number(window, &mut pos)?;
        let value_at = value_at + pos;
        let count_at = value_at + length_of(value);
        // Nothing but the header count, 0, may be left of the record.
        if size & 1 == 1 || count_at + 1 != end || body.get(count_at) != Some(&0) {
            return None;
        }
        Some(Short { attributes, timestamp, offset, key, key_at, value, value_at, end })
    }

    #[inline]
    fn skimmed(&self) -> Skimmed {
        Skimmed {
            timestamp_delta: i64::from((self.timestamp >> 1) as i32 ^ -((self.timestamp & 1) as i32)),
            offset_delta: (self.offset >> 1) as i32 ^ -((self.offset & 1) as i32),
            has_key: self.key & 1 == 0,
        }
    }

    /// Returns the full record. `body` must be the slice passed to `find`.
    #[inline]
    pub(super) fn read(self, body: &[u8]) -> RawRecord<'_> {
        let part = |zigzag: u32, at: usize| (zigzag & 1 == 0).then(|| &body[at..at + length_of(zigzag)]);
        let Skimmed { timestamp_delta, offset_delta, .. } = self.skimmed();
        RawRecord {
            attributes: self.attributes as i8,
            timestamp_delta,
            offset_delta,
            key: part(self.key, self.key_at),
            value: part(self.value, self.value_at),
            headers: Headers::default(),
        }
    }
}

/// Reads a varint of one to three bytes, without zig-zag decoding. The mask avoids a bounds check: `N` is a
/// power of two and the caller stays inside the window.
#[inline]
fn short_number<const N: usize>(window: &[u8; N], pos: &mut usize) -> Option<u32> {
    let byte = |pos: usize| u32::from(window[pos & (N - 1)]);
    let first = byte(*pos);
    if first < 0x80 {
        *pos += 1;
        return Some(first);
    }
    let second = byte(*pos + 1);
    if second < 0x80 {
        *pos += 2;
        return Some(first & 0x7f | second << 7);
    }
    let third = byte(*pos + 2);
    *pos += 3;
    (third < 0x80).then_some(first & 0x7f | (second & 0x7f) << 7 | third << 14)
}

/// Bytes that follow a zig-zag length; negative ones mean null.
#[inline]
fn length_of(zigzag: u32) -> usize {
    if zigzag & 1 == 0 { (zigzag >> 1) as usize } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::varint::{write_i32, write_i64};

    /// Encodes a record from fields that may be inconsistent.
    fn record(slack: i32, numbers: [i64; 4], contents: usize, headers: i32) -> Vec<u8> {
        let mut body = vec![0];
        write_i64(&mut body, numbers[0]);
        write_i32(&mut body, numbers[1] as i32);
        for length in &numbers[2..] {
            write_i32(&mut body, *length as i32);
            body.extend(vec![7; (*length).clamp(0, contents as i64) as usize]);
        }
        write_i32(&mut body, headers);
        let mut out = vec![];
        write_i32(&mut out, body.len() as i32 + slack);
        out.extend_from_slice(&body);
        out
    }

    #[test]
    fn skimming_agrees_with_reading_on_valid_and_invalid_records() {
        let edges = [
            -2,
            -1,
            0,
            1,
            63,
            64,
            127,
            128,
            8191,
            8192,
            -8193,
            1 << 20,
            (1 << 20) - 1,
            -(1 << 20) - 1,
            i64::from(i32::MAX),
        ];
        let (mut sound, mut short) = (0, 0);
        for first in edges {
            for second in edges {
                for (slack, headers) in [(0, 0), (0, 0), (1, 0), (-1, 0), (0, 1), (0, -1)] {
                    for (after, numbers) in [
                        (0, [first, second, -1, 5]),
                        (20, [0, 0, first, second]),
                        (3, [0, 5, second, first]),
                        (20, [first << 20, 1, second, 3]),
                    ] {
                        let mut body = record(slack, numbers, 1 << 20, headers);
                        body.extend(vec![0; after]);
                        let (mut at, mut skim_at) = (0, 0);
                        let whole = read_any_record(&body, &mut at);
                        let read = whole.map(|record| Skimmed {
                            timestamp_delta: record.timestamp_delta,
                            offset_delta: record.offset_delta,
                            has_key: record.key.is_some(),
                        });
                        assert_eq!(skim_record(&body, &mut skim_at), read, "{numbers:?} {slack} {headers}");
                        if read.is_ok() {
                            assert_eq!(at, skim_at);
                            sound += 1;
                        }
                        if let Some(found) = Short::find(&body, 0) {
                            assert_eq!((Ok(found.read(&body)), found.end), (whole, at));
                            short += 1;
                        }
                    }
                }
            }
        }
        assert!(sound > 500 && short > 300 && short < sound, "{sound} sound, {short} of them short");
    }

    #[test]
    fn skimming_agrees_with_reading_at_every_cut() {
        let mut body = record(0, [300, 5, 3, 100], 1 << 20, 0);
        body.extend(record(0, [9, 6, -1, 0], 0, 0));
        for cut in 0..=body.len() {
            let body = &body[..cut];
            let (mut at, mut skim_at) = (0, 0);
            loop {
                let read = read_any_record(body, &mut at).map(|record| record.offset_delta);
                let skimmed = skim_record(body, &mut skim_at).map(|record| record.offset_delta);
                assert_eq!(skimmed, read, "{cut}");
                if read.is_err() {
                    break;
                }
                assert_eq!(at, skim_at);
            }
        }
    }
}
