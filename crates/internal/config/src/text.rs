//! Decodes user-edited text files. Notepad and Excel add a byte order mark, and PowerShell writes UTF-16 with one.

use std::borrow::Cow;

use encoding_rs::UTF_8;

/// Bytes that cannot be read as text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {}: {}", self.line(), self.advice("FILE"))]
pub struct DecodeError {
    /// The text before the first byte that cannot be read.
    pub readable: String,
    /// Whether the file starts with the byte order mark of UTF-16.
    pub is_utf16: bool,
}

impl DecodeError {
    /// Returns the line (from 1) with the first byte that cannot be read.
    #[must_use]
    pub fn line(&self) -> u32 {
        u32::try_from(self.readable.matches('\n').count() + 1).unwrap_or(u32::MAX)
    }

    /// Returns the advice for `file`, with a conversion command if one applies.
    #[must_use]
    pub fn advice(&self, file: &str) -> String {
        match self.is_utf16 {
            true => MALFORMED_UTF16.to_owned(),
            false => format!("{NOT_UTF8}, or: iconv -f ENCODING -t UTF-8 {file}"),
        }
    }
}

const NOT_UTF8: &str = "this is not UTF-8, in which the file is read; save it as UTF-8";
pub(crate) const MALFORMED_UTF16: &str = "the file is UTF-16, and broken here; save it as UTF-8";

/// Returns the text of a file, which is UTF-8 unless its byte order mark says UTF-16.
///
/// # Errors
/// The file is malformed in that encoding.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if !is_malformed {
        return Ok(text);
    }
    let readable = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default().to_owned();
    Err(DecodeError { readable, is_utf16: encoding != UTF_8 })
}

/// Like [`decode`], but a file that is not UTF-8 is ISO-8859-1, as the format of `.properties` files defines.
///
/// # Errors
/// The file is UTF-16 and broken.
pub(crate) fn decode_properties(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    match decode(bytes) {
        Err(DecodeError { is_utf16: false, .. }) => {
            Ok(latin1(bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes)))
        }
        other => other,
    }
}

/// The byte order mark of UTF-8.
pub const UTF8_MARK: &[u8] = "\u{feff}".as_bytes();

pub use encoding_rs::mem::decode_latin1 as latin1;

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
        assert_eq!((error.line(), &*error.readable), (2, "t,0,1\ncaf"));
        assert!(error.to_string().contains("UTF-8"), "{error}");
        assert_eq!(decode_properties(b"a\ncaf\xe9").as_deref(), Ok("a\ncafé"));
        let mut cut = saved("\u{feff}a=1\nb=2", u16::to_le_bytes);
        cut.pop();
        let error = decode_properties(&cut).unwrap_err();
        assert_eq!(error.line(), 2);
        assert!(error.to_string().contains("UTF-16"), "{error}");
    }
}
