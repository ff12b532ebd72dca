//! The forms of a record's bytes that a search compares. Each takes one pass over the bytes, which may be anything.

use memchr::memchr;

/// Decodes the escapes of JSON strings, such as `\u00fc`. Returns `None` if there are none. The rest is copied, so
/// that JSON in a log line, or with Python's `NaN`, is decoded too. The result is shorter than the input.
pub(super) fn unescape(bytes: &[u8]) -> Option<Vec<u8>> {
    let (mut plain, mut copied, mut at) = (Vec::new(), 0, 0);
    while let Some(distance) = memchr(b'\\', &bytes[at..]) {
        let start = at + distance;
        at = start + 1;
        let Some((character, length)) = escape(&bytes[at..]) else { continue };
        plain.extend_from_slice(&bytes[copied..start]);
        plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        at += length;
        copied = at;
    }
    (copied > 0).then(|| {
        plain.extend_from_slice(&bytes[copied..]);
        plain
    })
}

/// Parses what follows a backslash, and returns the character and the number of bytes that encode it.
fn escape(rest: &[u8]) -> Option<(char, usize)> {
    let character = match *rest.first()? {
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let first = code_unit(rest)?;
            if let Some(character) = char::from_u32(first.into()) {
                return Some((character, 5));
            }
            let second = code_unit(rest.get(5..)?.strip_prefix(b"\\")?)?;
            return Some((char::decode_utf16([first, second]).next()?.ok()?, 11));
        }
    };
    Some((character, 1))
}

/// Parses `u` and four hexadecimal digits.
fn code_unit(rest: &[u8]) -> Option<u16> {
    let digits = rest.strip_prefix(b"u")?.get(..4)?;
    digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}

/// Converts UTF-8 to lower case and copies other bytes. The result is at most half as long again as the input.
pub(super) fn lowercase(bytes: &[u8]) -> Vec<u8> {
    if bytes.is_ascii() {
        return bytes.to_ascii_lowercase();
    }
    let mut lower = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars().flat_map(char::to_lowercase) {
            // Greek has a second lower-case sigma for the end of a word.
            let character = if character == 'ς' { 'σ' } else { character };
            lower.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        lower.extend_from_slice(chunk.invalid());
    }
    lower
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded_as_a_json_parser_does() {
        for text in [r"Z\u00fcrich \u00FC", r"\uae40\ud83d\uDE00x", r#"\"\\\/\b\f\n\r\t"#, r"\\u00fc"] {
            let parsed: String = serde_json::from_str(&format!("\"{text}\"")).unwrap();
            assert_eq!(unescape(text.as_bytes()), Some(parsed.into_bytes()), "{text}");
        }
    }

    #[test]
    fn invalid_escapes_are_kept() {
        for text in ["plain", r"\", r"\x", r"\u12", r"\u+123", r"\ud83d", r"\ude00\ud83d", r"\ud83d\u"] {
            assert_eq!(unescape(text.as_bytes()), None, "{text}");
        }
        assert_eq!(unescape(b"\xff\\ud83d\\u0041\\").unwrap(), b"\xff\\ud83dA\\");
    }

    #[test]
    fn bytes_between_text_survive_lowercasing() {
        assert_eq!(lowercase(b"A\xff\xc3\x9c"), b"a\xff\xc3\xbc");
        assert_eq!(lowercase("ΟΔΟΣ".as_bytes()), lowercase("οδος".as_bytes()));
    }
}
