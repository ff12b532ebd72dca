//! The tokens of `.proto` text: names, numbers and strings.

use std::str::FromStr;

use crate::limits::MAX_NAME_BYTES;

/// The text that is left. It never starts with white space or a complete comment.
#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    pub(super) rest: &'a str,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Scanner<'a> {
        let mut scanner = Scanner { rest: text.trim_start_matches('\u{feff}') };
        scanner.advance(0);
        scanner
    }

    fn advance(&mut self, bytes: usize) {
        self.rest = &self.rest[bytes..];
        loop {
            self.rest = self.rest.trim_start();
            if self.rest.starts_with("//") || self.rest.starts_with('#') {
                self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
            } else if let Some((_, rest)) = self.rest.strip_prefix("/*").and_then(|it| it.split_once("*/")) {
                self.rest = rest;
            } else {
                return;
            }
        }
    }

    pub(super) fn expected(&self, what: &str) -> String {
        match (self.peek_word(), self.rest.chars().next()) {
            _ if self.rest.starts_with("/*") => "a comment is not closed".to_owned(),
            (_, None) => format!("expected {what}, but the text ends"),
            ("", Some(found)) => format!("expected {what}, but found {found:?}"),
            (word, _) => format!("expected {what}, but found '{word}'"),
        }
    }

    pub(super) fn is_at(&self, symbol: char) -> bool {
        self.rest.starts_with(symbol)
    }

    pub(super) fn is_at_string(&self) -> bool {
        self.is_at('"') || self.is_at('\'')
    }

    /// Consumes `symbol` if it is next.
    pub(super) fn eat(&mut self, symbol: char) -> bool {
        let is_next = self.is_at(symbol);
        if is_next {
            self.advance(1);
        }
        is_next
    }

    pub(super) fn expect(&mut self, symbol: char) -> Result<(), String> {
        if self.eat(symbol) { Ok(()) } else { Err(self.expected(&format!("'{symbol}'"))) }
    }

    fn peek_word(&self) -> &'a str {
        &self.rest[..self.rest.bytes().take_while(|byte| is_word(*byte)).count()]
    }

    /// Consumes `keyword` if it is next.
    pub(super) fn keyword(&mut self, keyword: &str) -> bool {
        let after = self.rest.strip_prefix(keyword);
        let is_next = after.is_some_and(|after| !after.bytes().next().is_some_and(is_word));
        if is_next {
            self.advance(keyword.len());
        }
        is_next
    }

    pub(super) fn name(&mut self) -> Result<String, String> {
        let word = self.peek_word();
        check_length(word)?;
        if !is_name(word) {
            return Err(self.expected("a name"));
        }
        self.advance(word.len());
        Ok(word.to_owned())
    }

    /// Reads names with dots between them.
    pub(super) fn dotted_name(&mut self) -> Result<String, String> {
        let mut name = self.name()?;
        while self.eat('.') {
            name.push('.');
            name += &self.name()?;
            check_length(&name)?;
        }
        Ok(name)
    }

    /// Like [`Scanner::dotted_name`], with an optional leading dot.
    pub(super) fn type_name(&mut self) -> Result<String, String> {
        if self.eat('.') { Ok(format!(".{}", self.dotted_name()?)) } else { self.dotted_name() }
    }

    /// Reads a name, or a number with its sign.
    pub(super) fn word(&mut self) -> Result<String, String> {
        if is_name(self.peek_word()) {
            return self.dotted_name();
        }
        let sign = if self.eat('-') { "-" } else { "" };
        self.eat('+');
        let mut previous = 0;
        let is_part = |byte: &u8| {
            let is_exponent = matches!(std::mem::replace(&mut previous, *byte), b'e' | b'E');
            is_word(*byte) || *byte == b'.' || (is_exponent && matches!(byte, b'+' | b'-'))
        };
        let length = self.rest.bytes().take_while(is_part).count();
        let word = [sign, &self.rest[..length]].concat();
        if length > MAX_NAME_BYTES || float::<f64>(&word).is_none() {
            return Err(self.expected("a value"));
        }
        self.advance(length);
        Ok(word)
    }

    pub(super) fn number(&mut self, min: i32, max: i32) -> Result<i32, String> {
        let start = *self;
        let number = self.word().ok().and_then(|word| i32::try_from(integer(&word)?).ok());
        number.filter(|number| (min..=max).contains(number)).ok_or_else(|| {
            *self = start;
            self.expected(&format!("a number from {min} to {max}"))
        })
    }

    /// Reads adjacent string literals.
    pub(super) fn bytes(&mut self) -> Result<Vec<u8>, String> {
        if !self.is_at_string() {
            return Err(self.expected("a string"));
        }
        let mut out = Vec::new();
        while self.is_at_string() {
            let text = self.rest.as_bytes();
            let mut end = 1;
            while *text.get(end).ok_or("a string is not closed")? != text[0] {
                end += if text[end] == b'\\' { 2 } else { 1 };
            }
            out.extend(unescape(&text[1..end]).ok_or("a string has an invalid escape")?);
            self.advance(end + 1);
        }
        Ok(out)
    }

    /// Reads an import's path or a reserved name.
    pub(super) fn short_string(&mut self) -> Result<String, String> {
        short_string(&self.bytes()?)
    }
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

pub(super) fn is_name(word: &str) -> bool {
    word.bytes().next().is_some_and(|first| !first.is_ascii_digit()) && word.bytes().all(is_word)
}

pub(super) fn check_length(name: &str) -> Result<(), String> {
    match name.len() <= MAX_NAME_BYTES {
        true => Ok(()),
        false => Err(format!("a name is longer than {MAX_NAME_BYTES} bytes")),
    }
}

pub(super) fn short_string(bytes: &[u8]) -> Result<String, String> {
    let text = str::from_utf8(bytes).map_err(|_| "a name is not valid UTF-8")?;
    check_length(text)?;
    Ok(text.to_owned())
}

/// Checks a name from a descriptor, which could otherwise add statements to the printed text.
pub(super) fn checked_name(bytes: &[u8]) -> Result<String, String> {
    let name = short_string(bytes)?;
    if is_name(&name) { Ok(name) } else { Err(format!("{name:?} is not a valid name")) }
}

/// Like [`checked_name`], for a name with dots.
pub(super) fn checked_type_name(bytes: &[u8]) -> Result<String, String> {
    let (dot, name) = bytes.strip_prefix(b".").map_or(("", bytes), |name| (".", name));
    let name = short_string(name)?;
    match name.split('.').all(is_name) {
        true => Ok([dot, &name].concat()),
        false => Err(format!("{name:?} is not a valid name")),
    }
}

/// Parses a decimal, octal or hexadecimal integer.
pub(super) fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let (digits, radix) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&digits[2..], 16),
        [b'0', _, ..] => (digits, 8),
        _ => (digits, 10),
    };
    u64::from_str_radix(digits, radix).ok().map(|magnitude| sign * i128::from(magnitude))
}

/// Parses any number, including `inf` and `nan`.
pub(super) fn float<T: FromStr>(word: &str) -> Option<T> {
    match integer(word) {
        Some(number) if number != 0 || word.contains(['x', 'X']) => number.to_string().parse().ok(),
        _ => word.parse().ok().or_else(|| word.strip_suffix(['f', 'F'])?.parse().ok()),
    }
}

/// Replaces the escapes of C. An unknown one stands for its second character.
pub(super) fn unescape(mut text: &[u8]) -> Option<Vec<u8>> {
    fn digits(text: &mut &[u8], radix: u32, most: usize) -> Option<u32> {
        let count = text.iter().take(most).take_while(|byte| char::from(**byte).is_digit(radix)).count();
        u32::from_str_radix(str::from_utf8(text.split_off(..count)?).ok()?, radix).ok()
    }
    let mut out = Vec::with_capacity(text.len());
    while let Some(&byte) = text.split_off_first() {
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        if matches!(text.first()?, b'0'..=b'7') {
            out.push(u8::try_from(digits(&mut text, 8, 3)?).ok()?);
            continue;
        }
        match *text.split_off_first()? {
            b'x' | b'X' => out.push(u8::try_from(digits(&mut text, 16, 2)?).ok()?),
            letter @ (b'u' | b'U') => {
                let mut code = digits(&mut text, 16, if letter == b'u' { 4 } else { 8 })?;
                if (0xd800..0xdc00).contains(&code) {
                    text = text.strip_prefix(b"\\u")?;
                    let low = digits(&mut text, 16, 4).filter(|low| (0xdc00..0xe000).contains(low))?;
                    code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
                }
                out.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes());
            }
            letter => {
                out.push(ESCAPES.iter().find(|(it, _)| *it == letter).map_or(letter, |(_, byte)| *byte))
            }
        }
    }
    Some(out)
}

/// The character after a backslash, and the byte that it stands for.
const ESCAPES: [(u8, u8); 10] = [
    (b'a', 7),
    (b'b', 8),
    (b't', 9),
    (b'n', 10),
    (b'v', 11),
    (b'f', 12),
    (b'r', 13),
    (b'"', b'"'),
    (b'\'', b'\''),
    (b'\\', b'\\'),
];

/// The reverse of [`unescape`]. The result is ASCII unless `keeps_unicode` is set.
pub(super) fn escape(bytes: &[u8], keeps_unicode: bool) -> String {
    fn push(out: &mut String, byte: u8) {
        match ESCAPES.iter().find(|(_, it)| *it == byte) {
            Some((letter, _)) => out.extend(['\\', char::from(*letter)]),
            None if (b' '..=b'~').contains(&byte) => out.push(char::from(byte)),
            None => *out += &format!("\\{byte:03o}"),
        }
    }
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for one in chunk.valid().chars() {
            match keeps_unicode && !one.is_ascii() {
                true => out.push(one),
                false => one.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| push(&mut out, byte)),
            }
        }
        chunk.invalid().iter().for_each(|byte| push(&mut out, *byte));
    }
    out
}
