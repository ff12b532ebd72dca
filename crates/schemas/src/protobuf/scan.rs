//! The tokens of `.proto` text: names, numbers and strings.

use std::str::FromStr;

use crate::limits::MAX_NAME_BYTES;

/// How to read the few tokens whose meaning depends on the parser.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// That of `protoc`, which compiles the code that writes the records.
    Protoc,
    /// That of Confluent's registry and Karapace. `010` is ten, `\303` is a character and not a byte, and `\u` is `u`.
    Registry,
}

/// The text that is left. It never starts with white space or a complete comment.
#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    pub(super) rest: &'a str,
    dialect: Dialect,
    /// See [`File::flaw`](super::ast::File::flaw).
    pub(super) flaw: Option<&'static str>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str, dialect: Dialect) -> Scanner<'a> {
        let mut scanner = Scanner { rest: text.trim_start_matches('\u{feff}'), dialect, flaw: None };
        scanner.advance(0);
        scanner
    }

    /// Records a flaw if `is_flawed`, unless there is an earlier one.
    pub(super) fn tolerate(&mut self, is_flawed: bool, flaw: &'static str) {
        self.flaw = self.flaw.or(is_flawed.then_some(flaw));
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
        match (self.peek(is_word), self.rest.chars().next()) {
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

    fn peek(&self, is_part: fn(u8) -> bool) -> &'a str {
        &self.rest[..self.rest.bytes().take_while(|byte| is_part(*byte)).count()]
    }

    fn take(&mut self, is_part: fn(u8) -> bool) -> Result<&'a str, String> {
        let word = self.peek(is_part);
        check_length(word.strip_prefix('.').unwrap_or(word))?;
        if word.is_empty() {
            return Err(self.expected("a name"));
        }
        self.advance(word.len());
        Ok(word)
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

    /// Reads the name of a declaration.
    pub(super) fn name(&mut self) -> Result<String, String> {
        let name = self.take(is_word)?;
        self.tolerate(!is_name(name), ODD_NAME);
        Ok(name.to_owned())
    }

    /// Reads a name up to its first dot.
    pub(super) fn name_part(&mut self) -> Result<String, String> {
        let name = self.take(|byte| is_word(byte) && byte != b'.')?;
        self.tolerate(!is_name(name), ODD_NAME);
        Ok(name.to_owned())
    }

    /// Reads names with dots between them, and perhaps before them. A dot may have white space around it.
    pub(super) fn dotted_name(&mut self) -> Result<String, String> {
        let mut name = self.take(is_word)?.to_owned();
        while self.is_at('.') || (name.ends_with('.') && !self.peek(is_word).is_empty()) {
            name += self.take(is_word)?;
            check_length(name.strip_prefix('.').unwrap_or(&name))?;
        }
        self.tolerate(!name.strip_prefix('.').unwrap_or(&name).split('.').all(is_name), ODD_NAME);
        Ok(name)
    }

    /// Reads a value without quotes, such as a name or a number with its sign.
    pub(super) fn word(&mut self) -> Result<String, String> {
        if self.rest.get(..1).is_some_and(is_name) {
            return self.dotted_name();
        }
        let sign = if self.eat('-') { "-" } else { "" };
        self.eat('+');
        let mut previous = 0;
        let is_part = |byte: &u8| {
            let is_exponent = matches!(std::mem::replace(&mut previous, *byte), b'e' | b'E');
            is_word(*byte) || (is_exponent && *byte == b'+')
        };
        let length = self.rest.bytes().take_while(is_part).count();
        let word = [sign, &self.rest[..length]].concat();
        let is_number = float::<f64>(&word).is_some();
        if !(1..=MAX_NAME_BYTES).contains(&length) || (!is_number && word.contains('+')) {
            return Err(self.expected("a value"));
        }
        self.tolerate(!is_number, "a value without quotes is neither a name nor a number");
        self.advance(length);
        Ok(word)
    }

    pub(super) fn number(&mut self) -> Result<i32, String> {
        let start = *self;
        let word = self.word().unwrap_or_default();
        let (usual, decimal) = (integer(&word), word.parse().ok());
        self.tolerate(usual.is_none(), "an octal number has the digit 8 or 9");
        let number = if self.dialect == Dialect::Protoc { usual.or(decimal) } else { decimal.or(usual) };
        number.and_then(|number| i32::try_from(number).ok()).ok_or_else(|| {
            *self = start;
            self.expected("a number of 32 bits")
        })
    }

    /// Reads the default of a `bytes` field if it is neither a string nor a word. Karapace and earlier releases of
    /// Confluent's registry store it without quotes, whatever it contains.
    pub(super) fn unquoted_bytes(&mut self) -> Option<Vec<u8>> {
        if self.is_at_string() {
            return None;
        }
        let text = self.rest[..self.rest.find([',', ']'])?].trim_end();
        let is_usual = !text.is_empty() && text.bytes().all(|byte| is_word(byte) || byte == b'+');
        if is_usual || text.contains(['/', '#']) {
            return None;
        }
        self.tolerate(true, "a default of bytes has no quotes");
        self.advance(text.len());
        Some(unescape(text.as_bytes(), self.dialect).0)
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
            let (bytes, is_valid) = unescape(&text[1..end], self.dialect);
            self.tolerate(!is_valid, "a string has an invalid escape");
            out.extend(bytes);
            self.advance(end + 1);
        }
        Ok(out)
    }

    /// Reads an import's path or a reserved name.
    pub(super) fn short_string(&mut self) -> Result<String, String> {
        short_string(&self.bytes()?)
    }
}

const ODD_NAME: &str = "a name must have only letters, digits and underscores, and not start with a digit";

/// Confluent's registry accepts any run of these bytes as a name. Kafka Connect makes packages from topic names.
fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.')
}

/// Whether `protoc` accepts `word` as a name.
pub(super) fn is_name(word: &str) -> bool {
    let starts_well = word.bytes().next().is_some_and(|first| !first.is_ascii_digit());
    starts_well && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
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
    let (dot, name) = bytes.strip_prefix(b".").map_or(("", bytes), |name| (".", name));
    let name = short_string(name)?;
    match !name.is_empty() && name.bytes().all(is_word) {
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

/// Replaces the escapes of C, and returns whether all were valid. Any other stands for its second character.
pub(super) fn unescape(mut text: &[u8], dialect: Dialect) -> (Vec<u8>, bool) {
    let (mut out, mut is_valid) = (Vec::with_capacity(text.len()), true);
    while let Some(&byte) = text.split_off_first() {
        let Some((&letter, after)) = text.split_first().filter(|_| byte == b'\\') else {
            out.push(byte);
            continue;
        };
        let is_unicode = matches!(letter, b'u' | b'U');
        let escape = match letter {
            b'0'..=b'7' => digits(text, 8, 3),
            b'x' | b'X' => digits(after, 16, 2),
            _ if is_unicode && dialect == Dialect::Protoc => code_point(after, letter),
            _ => None,
        };
        let Some((one, rest)) = escape.and_then(|(code, rest)| Some((char::from_u32(code)?, rest))) else {
            is_valid &= !is_unicode && !matches!(letter, b'x' | b'X');
            out.push(ESCAPES.iter().find(|(it, _)| *it == letter).map_or(letter, |(_, byte)| *byte));
            text = after;
            continue;
        };
        is_valid &= is_unicode || u8::try_from(one).is_ok();
        match u8::try_from(one) {
            Ok(byte) if !is_unicode && dialect == Dialect::Protoc => out.push(byte),
            _ => out.extend(one.encode_utf8(&mut [0; 4]).bytes()),
        }
        text = rest;
    }
    (out, is_valid)
}

/// Returns the number that at most `most` digits spell, and the text after them.
fn digits(text: &[u8], radix: u32, most: usize) -> Option<(u32, &[u8])> {
    let count = text.iter().take(most).take_while(|byte| char::from(**byte).is_digit(radix)).count();
    let (digits, rest) = text.split_at(count);
    Some((u32::from_str_radix(str::from_utf8(digits).ok()?, radix).ok()?, rest))
}

/// Like [`digits`], for the text after `\u` or `\U`. It joins a pair of surrogates.
fn code_point(text: &[u8], letter: u8) -> Option<(u32, &[u8])> {
    let (code, rest) = digits(text, 16, if letter == b'u' { 4 } else { 8 })?;
    if !(0xd800..0xdc00).contains(&code) {
        return Some((code, rest));
    }
    let (low, rest) = digits(rest.strip_prefix(b"\\u")?, 16, 4)?;
    (0xdc00..0xe000).contains(&low).then(|| (0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00), rest))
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
