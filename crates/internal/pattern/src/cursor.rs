//! The read position in a pattern.

use crate::{MAX_PATTERN_BYTES, PatternError};

/// A pattern and the part of it that is still unread.
#[derive(Clone, Copy)]
pub(crate) struct Cursor<'a> {
    pattern: &'a str,
    pub(crate) rest: &'a str,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(pattern: &'a str) -> Result<Cursor<'a>, PatternError> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(PatternError::TooLarge);
        }
        Ok(Cursor { pattern, rest: pattern })
    }

    pub(crate) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    pub(crate) fn take(&mut self) -> Option<char> {
        let next = self.peek()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Consumes `prefix` if it comes next.
    pub(crate) fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes the text up to and including `end`, and returns the text before `end`.
    pub(crate) fn until(&mut self, end: &str) -> Option<&'a str> {
        let (before, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(before)
    }

    /// Consumes up to `max` digits.
    pub(crate) fn digits(&mut self, radix: u32, max: usize) -> &'a str {
        let count = self.rest.chars().take(max).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        digits
    }

    /// Consumes exactly `count` hexadecimal digits.
    pub(crate) fn hex(&mut self, count: usize) -> Option<u32> {
        let digits = self.digits(16, count);
        u32::from_str_radix(digits, 16).ok().filter(|_| digits.len() == count)
    }

    /// Consumes the `HH` or `{H...}` that follows `\x`.
    pub(crate) fn hex_escape(&mut self) -> Result<u32, PatternError> {
        let code = if self.eat("{") {
            let code = u32::from_str_radix(self.digits(16, usize::MAX), 16).ok();
            code.filter(|code| *code <= u32::from(char::MAX) && self.eat("}"))
        } else {
            self.hex(2)
        };
        code.ok_or_else(|| self.error("invalid hexadecimal escape sequence"))
    }

    /// Consumes the `L` or `{Name}` that follows `\p`.
    pub(crate) fn property_name(&mut self) -> Result<&'a str, PatternError> {
        let before = self.rest;
        let name = if self.eat("{") { self.until("}") } else { self.take().map(|c| &before[..c.len_utf8()]) };
        name.ok_or_else(|| self.error("unclosed character property"))
    }

    /// A syntax error at this position.
    pub(crate) fn error(&self, reason: impl Into<String>) -> PatternError {
        let index = self.pattern[..self.pattern.len() - self.rest.len()].chars().count();
        PatternError::Syntax { reason: reason.into(), index }
    }
}
