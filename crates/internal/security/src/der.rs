//! A cursor over ASN.1 elements, which `asn1-rs` decodes. It reads BER, which PKCS12 allows, and so DER too.

use std::borrow::Cow;

use x509_parser::asn1_rs::{Any, FromBer, Oid};

/// The bit of a tag that marks an element with other elements inside.
const CONSTRUCTED: u8 = 0x20;
/// The deepest nesting of the segments of one string. Encoders use one level.
const MAX_SEGMENT_DEPTH: usize = 8;

/// ASN.1 tags.
pub(crate) mod tag {
    pub(crate) const INTEGER: u8 = 0x02;
    pub(crate) const BOOLEAN: u8 = 0x01;
    pub(crate) const OCTET_STRING: u8 = 0x04;
    pub(crate) const OBJECT_ID: u8 = 0x06;
    pub(crate) const SEQUENCE: u8 = 0x30;
    pub(crate) const SET: u8 = 0x31;
    /// `[0]` in place of the tag of a string.
    pub(crate) const IMPLICIT_0: u8 = 0x80;
    /// `[0]` with an element inside.
    pub(crate) const WITHIN_0: u8 = 0xa0;
    /// `[3]` with an element inside.
    pub(crate) const WITHIN_3: u8 = 0xa3;
}

/// An ASN.1 element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Element<'a> {
    pub(crate) tag: u8,
    pub(crate) body: &'a [u8],
    /// The full encoding, including tag and length.
    pub(crate) whole: &'a [u8],
}

impl<'a> Element<'a> {
    /// Returns a cursor over the nested elements.
    pub(crate) fn inside(self) -> Der<'a> {
        Der(self.body)
    }
}

/// A cursor over consecutive elements.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Der<'a>(pub(crate) &'a [u8]);

impl<'a> Der<'a> {
    pub(crate) fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// Reads the next element. Returns `None` at the end or on malformed input.
    pub(crate) fn next(&mut self) -> Option<Element<'a>> {
        let (rest, any) = Any::from_ber(self.0).ok()?;
        let whole = &self.0[..self.0.len() - rest.len()];
        self.0 = rest;
        Some(Element { tag: *whole.first()?, body: any.data, whole })
    }

    /// Reads the next element if it has this tag, and otherwise consumes nothing.
    pub(crate) fn optional(&mut self, tag: u8) -> Option<Element<'a>> {
        if self.0.first() == Some(&tag) { self.next() } else { None }
    }

    /// Reads a SEQUENCE and returns a cursor over its elements.
    pub(crate) fn sequence(&mut self) -> Option<Der<'a>> {
        self.optional(tag::SEQUENCE).map(Element::inside)
    }

    /// The bytes of the next element, which has this tag.
    pub(crate) fn bytes(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.optional(tag).map(|element| element.body)
    }

    /// The bytes of the next element, an octet string with this tag. BER may split it into segments.
    pub(crate) fn octets(&mut self, tag: u8) -> Option<Cow<'a, [u8]>> {
        if let Some(bytes) = self.bytes(tag) {
            return Some(Cow::Borrowed(bytes));
        }
        let mut joined = Vec::new();
        self.optional(tag | CONSTRUCTED)?.inside().join_segments(&mut joined, MAX_SEGMENT_DEPTH)?;
        Some(Cow::Owned(joined))
    }

    fn join_segments(mut self, out: &mut Vec<u8>, depth: usize) -> Option<()> {
        while !self.is_empty() {
            match self.bytes(tag::OCTET_STRING) {
                Some(bytes) => out.extend_from_slice(bytes),
                None => {
                    let nested = self.optional(tag::OCTET_STRING | CONSTRUCTED)?;
                    nested.inside().join_segments(out, depth.checked_sub(1)?)?;
                }
            }
        }
        Some(())
    }

    /// The next element, an object identifier, in dotted notation.
    pub(crate) fn oid(&mut self) -> Option<String> {
        self.bytes(tag::OBJECT_ID).map(dotted)
    }

    /// Reads a non-negative INTEGER of at most 32 bits.
    pub(crate) fn number(&mut self) -> Option<u32> {
        let bytes = self.bytes(tag::INTEGER)?;
        let bytes = bytes.strip_prefix(&[0]).unwrap_or(bytes);
        (bytes.len() <= 4).then(|| bytes.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte)))
    }
}

/// An object identifier in dotted notation, such as `1.2.840.113549.1.9.1`.
pub(crate) fn dotted(id: &[u8]) -> String {
    Oid::new(Cow::Borrowed(id)).to_id_string()
}

/// Encodes an element whose contents are the concatenated `parts`.
pub(crate) fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = vec![tag];
    let bytes = length.to_be_bytes();
    let used = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
    if length < 0x80 {
        out.push(length as u8);
    } else {
        out.push(0x80 | used.len() as u8);
        out.extend_from_slice(used);
    }
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_round_trip() {
        for length in [0, 1, 127, 128, 255, 256, 70_000] {
            let body = vec![7; length];
            let written = element(tag::OCTET_STRING, &[&body]);
            let mut read = Der(&written);
            assert_eq!(read.bytes(tag::OCTET_STRING), Some(&body[..]));
            assert!(read.is_empty());
        }
        assert_eq!(Der(&[2, 2, 1, 0]).number(), Some(256));
    }

    #[test]
    fn indefinite_lengths_and_segments_are_read() {
        let bytes = [0x30, 0x80, 0x24, 0x80, 4, 1, 7, 0x24, 4, 4, 2, 8, 9, 0, 0, 2, 1, 5, 0, 0];
        let mut inside = Der(&bytes).sequence().unwrap();
        assert_eq!(inside.octets(tag::OCTET_STRING).unwrap()[..], [7, 8, 9]);
        assert_eq!(inside.number(), Some(5));
        assert!(inside.is_empty());
    }

    #[test]
    fn deep_nesting_is_rejected() {
        assert_eq!(Der(&[0x24, 0x80].repeat(100_000)).octets(tag::OCTET_STRING), None);
        let nested = (0..100).fold(vec![4, 0], |inner, _| element(0x24, &[&inner]));
        assert_eq!(Der(&nested).octets(tag::OCTET_STRING), None);
    }

    #[test]
    fn truncated_elements_are_rejected() {
        for bytes in [
            &[][..],
            &[4],
            &[4, 2, 0],
            &[4, 0x80, 0, 0],
            &[4, 0x84, 0xff, 0xff, 0xff, 0xff],
            &[4, 0xff],
            &[0x1f, 0],
        ] {
            assert_eq!(Der(bytes).next(), None, "{bytes:?}");
        }
    }
}
