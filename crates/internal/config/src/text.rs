//! Decodes user-edited text files. Notepad and Excel add a byte-order mark, PowerShell writes UTF-16, and old
//! editors use the local code page.

use std::borrow::Cow;

/// Bytes that cannot be read as text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {}", self.advice("FILE"))]
pub struct DecodeError {
    /// The line (from 1) with the first byte that cannot be read.
    pub line: u32,
    /// The encoding problem and how to fix it.
    pub what: &'static str,
    /// Whether the file looks like UTF-16 but is malformed.
    pub is_utf16: bool,
    /// The length of the valid UTF-8 prefix, including any byte-order mark.
    pub readable: usize,
}

impl DecodeError {
    /// Returns the advice for `file`, with a conversion command if one applies.
    #[must_use]
    pub fn advice(&self, file: &str) -> String {
        match self.is_utf16 {
            true => self.what.to_owned(),
            false => format!("{}, or: iconv -f ENCODING -t UTF-8 {file}", self.what),
        }
    }
}

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
const NOT_UTF8: &str = "this is not UTF-8, in which the file is read; save it as UTF-8";
const MALFORMED_UTF16: &str = "the file is UTF-16, and broken here; save it as UTF-8";

/// The text of a file: UTF-8 with or without a mark, or UTF-16 of either byte order.
///
/// # Errors
/// It is neither.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    if let Some((order, bytes)) = utf16(bytes) {
        return wide(order, bytes).map(Cow::Owned);
    }
    let text =
        std::str::from_utf8(bytes).map(|text| Cow::Borrowed(text.strip_prefix('\u{feff}').unwrap_or(text)));
    text.map_err(|error| {
        let readable = error.valid_up_to();
        let before = bytes[..readable].iter().filter(|&&byte| byte == b'\n').count();
        DecodeError { line: line_after(before), what: NOT_UTF8, is_utf16: false, readable }
    })
}

/// Like [`decode`], but input that is neither UTF-8 nor UTF-16 is read as ISO-8859-1, as Java reads `.properties` files.
///
/// # Errors
/// The file is UTF-16 and broken.
pub fn decode_properties(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    match decode(bytes) {
        Err(DecodeError { is_utf16: false, .. }) => {
            let bytes = bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes);
            Ok(latin1(bytes).into())
        }
        other => other,
    }
}

/// Decodes ISO-8859-1.
#[must_use]
pub fn latin1(bytes: &[u8]) -> String {
    bytes.iter().map(|&byte| char::from(byte)).collect()
}

/// Returns whether the first bytes of a stream indicate UTF-16.
#[must_use]
pub fn is_utf16(bytes: &[u8]) -> bool {
    utf16(bytes).is_some()
}

/// A byte order, as the function that decodes a UTF-16 code unit.
type Order = fn([u8; 2]) -> u16;

/// Detects UTF-16 and returns the byte order and the data after the byte-order mark. Without a mark it relies
/// on the zero bytes beside the first characters, which other encodings do not have.
fn utf16(bytes: &[u8]) -> Option<(Order, &[u8])> {
    match *bytes {
        [0xff, 0xfe, ..] => Some((u16::from_le_bytes, &bytes[2..])),
        [0xfe, 0xff, ..] => Some((u16::from_be_bytes, &bytes[2..])),
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => Some((u16::from_le_bytes, bytes)),
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => Some((u16::from_be_bytes, bytes)),
        _ => None,
    }
}

fn wide(order: Order, bytes: &[u8]) -> Result<String, DecodeError> {
    let (pairs, half) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    let broken = |text: &str| {
        let line = line_after(text.matches('\n').count());
        DecodeError { line, what: MALFORMED_UTF16, is_utf16: true, readable: 0 }
    };
    for letter in char::decode_utf16(pairs.iter().map(|pair| order(*pair))) {
        text.push(letter.map_err(|_| broken(&text))?);
    }
    if half.is_empty() { Ok(text) } else { Err(broken(&text)) }
}

fn line_after(ends: usize) -> u32 {
    u32::try_from(ends).unwrap_or(u32::MAX).saturating_add(1)
}

/// Deprecated name of [`DecodeError`].
#[deprecated(note = "renamed to `DecodeError`")]
pub type NotText = DecodeError;

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn one_text_saved_in_every_way() {
        let text = "log.dirs=/data\r\n# 데이터 😀\r\n";
        let marked = format!("\u{feff}{text}");
        let ways = [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            saved(&marked, u16::to_le_bytes),
            saved(&marked, u16::to_be_bytes),
            saved(text, u16::to_le_bytes),
            saved(text, u16::to_be_bytes),
        ];
        for bytes in ways {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{:x?}", &bytes[..4]);
            assert_eq!(decode_properties(&bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
        assert_eq!(decode(b"1").as_deref(), Ok("1"));
    }

    #[test]
    fn undecodable_text_is_reported_with_its_line() {
        let error = decode(b"t,0,1\ncaf\xe9,0,2\n").unwrap_err();
        assert_eq!((error.line, error.readable), (2, 9));
        assert!(error.to_string().contains("UTF-8"), "{error}");
        assert_eq!(decode_properties(b"a\ncaf\xe9").as_deref(), Ok("a\ncafé"));
        let mut cut = saved("a=1\nb=2", u16::to_le_bytes);
        cut.pop();
        let error = decode_properties(&cut).unwrap_err();
        assert_eq!(error.line, 2);
        assert!(error.to_string().contains("UTF-16"), "{error}");
    }
}
