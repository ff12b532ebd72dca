//! Translates Java's syntax to that of `fancy-regex`.

use std::collections::HashMap;
use std::fmt::Write as _;

use super::properties;
use crate::class::{self, Class};
use crate::cursor::Cursor;
use crate::{MAX_TRANSLATION_BYTES, PatternError};

/// The deepest nesting of groups and of classes.
const MAX_DEPTH: usize = 50;
const TERMINATOR: &str = r"[\n\r\x{85}\x{2028}\x{2029}]";
/// An atom that matches the empty text. The engine does not accept a quantifier after an empty group or a look-around.
const EMPTY: &str = "(?:a{0})";

/// The texts that a translation is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Anchors {
    /// Texts without line terminators.
    SingleLine,
    /// Any text.
    MultiLine,
    /// Any text, but a `$` without the flag `m` matches only at its end, as in ECMA-262.
    Ecma,
}

#[derive(Default)]
pub(super) struct Translation {
    pub(super) text: String,
    /// The number of capturing groups. Named groups are translated to numbered ones.
    pub(super) groups: usize,
    pub(super) names: HashMap<String, usize>,
    /// Whether the engine has to backtrack for it.
    pub(super) backtracks: bool,
}

pub(super) fn translate(pattern: &str, anchors: Anchors) -> Result<Translation, PatternError> {
    let pattern = without_quotes(Cursor::new(pattern)?);
    let mut translator = Translator {
        cursor: Cursor::new(&pattern)?,
        anchors,
        flags: Flags::default(),
        out: Translation::default(),
    };
    translator.alternatives(0)?;
    match translator.cursor.peek() {
        None => Ok(translator.out),
        Some(_) => Err(translator.cursor.error("Unmatched closing ')'")),
    }
}

/// Rewrites `\Q...\E` as single escapes. Java does this before parsing, so quoting also works inside a class.
fn without_quotes(mut cursor: Cursor<'_>) -> String {
    let mut out = String::new();
    while let Some(c) = cursor.take() {
        if c != '\\' {
            out.push(c);
        } else if cursor.eat("Q") {
            for c in cursor.until(r"\E").unwrap_or_else(|| std::mem::take(&mut cursor.rest)).chars() {
                if c.is_ascii() && !c.is_ascii_alphabetic() {
                    let _ = write!(out, r"\x{:02X}", u32::from(c));
                } else {
                    out.push(c);
                }
            }
        } else {
            out.push(c);
            out.extend(cursor.take());
        }
    }
    out
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignore_case: bool,
    unix_lines: bool,
    multi_line: bool,
    dot_all: bool,
    unicode_case: bool,
    comments: bool,
    unicode_classes: bool,
}

struct Translator<'a> {
    cursor: Cursor<'a>,
    anchors: Anchors,
    flags: Flags,
    out: Translation,
}

impl Translator<'_> {
    /// The next character, after any white space and comments if the flag `x` is set.
    fn peek(&mut self) -> Option<char> {
        if self.flags.comments {
            loop {
                self.cursor.rest =
                    self.cursor.rest.trim_start_matches([' ', '\t', '\n', '\x0B', '\x0C', '\r']);
                if !self.cursor.eat("#") {
                    break;
                }
                self.cursor.rest = self.cursor.rest.trim_start_matches(|c| c != '\n' && c != '\r');
            }
        }
        self.cursor.peek()
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.peek();
        self.cursor.eat(prefix)
    }

    fn write(&mut self, text: &str) {
        self.out.text.push_str(text);
    }

    fn write_backtracking(&mut self, text: &str) {
        self.out.backtracks = true;
        self.write(text);
    }

    fn write_class(&mut self, class: &Class) {
        class::write(class, &mut self.out.text);
    }

    fn unsupported(&self, feature: &str) -> PatternError {
        match self.anchors {
            // A caller of `to_ecma` tells these from malformed patterns.
            Anchors::Ecma => PatternError::Unsupported(feature.to_owned()),
            _ => self.cursor.error(format!("{feature} is not supported")),
        }
    }

    /// Translates up to a closing parenthesis or the end.
    fn alternatives(&mut self, depth: usize) -> Result<(), PatternError> {
        while let Some(c) = self.peek().filter(|c| *c != ')') {
            if depth > MAX_DEPTH || self.out.text.len() > MAX_TRANSLATION_BYTES {
                return Err(PatternError::TooLarge);
            }
            let start = self.out.text.len();
            if c != '{' {
                self.cursor.take();
            }
            match c {
                '|' => {
                    self.write("|");
                    continue;
                }
                '*' | '+' | '?' => return Err(self.cursor.error(format!("Dangling meta character '{c}'"))),
                // Java applies a count that follows no atom to the empty text.
                '{' => self.write(EMPTY),
                '(' => {
                    if !self.group(depth)? {
                        continue;
                    }
                }
                '[' => {
                    let class = self.bracketed(depth)?;
                    self.write_class(&class);
                }
                '.' if self.flags.dot_all => self.write("(?s:.)"),
                '.' => self.write(&self.terminator().replacen('[', "[^", 1)),
                '^' => self.line_start(),
                '$' if self.anchors == Anchors::Ecma && !self.flags.multi_line => self.write(r"\z"),
                '$' => self.line_end(self.flags.multi_line),
                '\\' => self.escape()?,
                _ => self.write_class(&self.range(c.into(), c.into())),
            }
            self.quantifier(start)?;
        }
        Ok(())
    }

    fn terminator(&self) -> &'static str {
        if self.flags.unix_lines { r"[\n]" } else { TERMINATOR }
    }

    /// Excludes the position between `\r` and `\n`, which together are one terminator.
    fn outside_crlf(&self) -> &'static str {
        if self.flags.unix_lines { "" } else { r"(?!(?<=\r)\n)" }
    }

    fn line_start(&mut self) {
        if self.flags.multi_line {
            let (terminator, outside_crlf) = (self.terminator(), self.outside_crlf());
            self.write_backtracking(&format!(r"(?:\A|(?<={terminator}){outside_crlf})(?!\z)"));
        } else {
            self.write(r"\A");
        }
    }

    fn line_end(&mut self, of_any_line: bool) {
        let (terminator, outside_crlf) = (self.terminator(), self.outside_crlf());
        if self.anchors == Anchors::SingleLine {
            self.write(r"\z");
        } else if of_any_line {
            self.write_backtracking(&format!(r"(?={terminator}|\z){outside_crlf}"));
        } else {
            let crlf = if self.flags.unix_lines { "" } else { r"\r\n|" };
            self.write_backtracking(&format!(r"(?=(?:{crlf}{terminator})?\z){outside_crlf}"));
        }
    }

    /// Applies a quantifier, if one follows, to the translation from `start` on.
    fn quantifier(&mut self, start: usize) -> Result<(), PatternError> {
        let Some(operator) = self.peek().filter(|c| "*+?{".contains(*c)) else { return Ok(()) };
        self.cursor.take();
        let counts = if operator == '{' { self.counts()? } else { operator.to_string() };
        let atom = self.out.text.split_off(start);
        let is_assertion = ["(?=", "(?!", "(?<", r"\A", r"\z", r"\b", r"\B", r"\G", "(?:)"]
            .iter()
            .any(|prefix| atom.starts_with(prefix));
        let repeated = format!("(?:{atom}{}){counts}", if is_assertion { EMPTY } else { "" });
        if self.eat("+") {
            self.write_backtracking(&format!("(?>{repeated})"));
        } else {
            self.write(&repeated);
            if self.eat("?") {
                self.write("?");
            }
        }
        Ok(())
    }

    /// Consumes `n}`, `n,}` or `n,m}`.
    fn counts(&mut self) -> Result<String, PatternError> {
        let min: i32 = self
            .cursor
            .digits(10, usize::MAX)
            .parse()
            .map_err(|_| self.cursor.error("Illegal repetition"))?;
        let mut counts = format!("{{{min}");
        if self.eat(",") {
            counts.push(',');
            if self.peek().is_some_and(|c| c.is_ascii_digit()) {
                let max = self.cursor.digits(10, usize::MAX).parse::<i32>().ok().filter(|max| *max >= min);
                let _ =
                    write!(counts, "{}", max.ok_or_else(|| self.cursor.error("Illegal repetition range"))?);
            }
        }
        if self.eat("}") { Ok(counts + "}") } else { Err(self.cursor.error("Unclosed counted closure")) }
    }

    /// Translates a group after its `(`. Returns false if it only sets flags.
    fn group(&mut self, depth: usize) -> Result<bool, PatternError> {
        let outer = self.flags;
        if !self.eat("?") {
            self.out.groups += 1;
            self.write("(");
        } else if let Some(kind) = ["=", "!", ">", "<=", "<!"].into_iter().find(|kind| self.cursor.eat(kind))
        {
            self.write_backtracking(&format!("(?{kind}"));
        } else if self.cursor.eat("<") {
            let name = self.group_name()?;
            self.out.groups += 1;
            if self.out.names.insert(name.clone(), self.out.groups).is_some() {
                return Err(self.cursor.error(format!("Named capturing group <{name}> is already defined")));
            }
            self.write("(");
        } else if self.read_flags()? {
            self.write("(?:");
        } else {
            return Ok(false);
        }
        self.alternatives(depth + 1)?;
        if !self.eat(")") {
            return Err(self.cursor.error("Unclosed group"));
        }
        self.write(")");
        self.flags = outer;
        Ok(true)
    }

    /// Consumes `name>`.
    fn group_name(&mut self) -> Result<String, PatternError> {
        let is_name = |name: &&str| {
            name.starts_with(|c: char| c.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric())
        };
        let name = self.cursor.until(">").filter(is_name).map(str::to_owned);
        name.ok_or_else(|| {
            self.cursor.error("A group name consists of a Latin letter, then letters and digits")
        })
    }

    /// Applies the flags after `(?`. Returns whether they open a group.
    fn read_flags(&mut self) -> Result<bool, PatternError> {
        let mut enable = true;
        loop {
            self.peek();
            match self.cursor.take() {
                Some('i') => self.flags.ignore_case = enable,
                Some('d') => self.flags.unix_lines = enable,
                Some('m') => self.flags.multi_line = enable,
                Some('s') => self.flags.dot_all = enable,
                Some('u') => self.flags.unicode_case = enable,
                Some('x') => self.flags.comments = enable,
                Some('U') => (self.flags.unicode_classes, self.flags.unicode_case) = (enable, enable),
                Some('c') => return Err(self.unsupported("The flag c (canonical equivalence)")),
                Some('-') if enable => enable = false,
                Some(end @ (':' | ')')) => return Ok(end == ':'),
                _ => return Err(self.cursor.error("Unknown inline modifier")),
            }
        }
    }

    /// A range of characters, with their other cases if the flags require that.
    fn range(&self, first: u32, last: u32) -> Class {
        let range = class::range(first, last);
        match (self.flags.ignore_case, self.flags.unicode_case) {
            (false, _) => range,
            (true, false) => class::folded_ascii(range),
            (true, true) => class::folded(range),
        }
    }

    /// Translates an escape sequence outside of brackets.
    fn escape(&mut self) -> Result<(), PatternError> {
        let before = self.cursor;
        match self.cursor.take() {
            Some('A') => self.write(r"\A"),
            Some('z') => self.write(r"\z"),
            Some('Z') => self.line_end(false),
            Some('b') if self.cursor.eat("{g}") => return Err(self.unsupported(r"\b{g}")),
            Some(c @ ('b' | 'B' | 'G')) => self.write_backtracking(&format!(r"\{c}")),
            Some('R') => self.write(r"(?:\r\n|[\n\x{B}\x{C}\r\x{85}\x{2028}\x{2029}])"),
            Some('X') => return Err(self.unsupported(r"\X")),
            Some('k') if self.cursor.eat("<") => {
                let name = self.group_name()?;
                let number = self.out.names.get(&name).copied();
                let missing = || self.cursor.error(format!("Named capturing group <{name}> does not exist"));
                let number = number.ok_or_else(missing)?;
                self.back_reference(number);
            }
            Some(first @ '1'..='9') => {
                // Further digits belong to the number as long as such a group has been opened.
                let mut number = first as usize - '0' as usize;
                while let Some(digit) = self.cursor.peek().and_then(|c| c.to_digit(10))
                    && number * 10 + digit as usize <= self.out.groups
                {
                    number = number * 10 + digit as usize;
                    self.cursor.take();
                }
                self.back_reference(number);
            }
            _ => {
                self.cursor = before;
                let class = match self.escaped_class()? {
                    Some(class) => class,
                    None => {
                        let code = self.escaped_char()?;
                        self.range(code, code)
                    }
                };
                self.write_class(&class);
            }
        }
        Ok(())
    }

    fn back_reference(&mut self, number: usize) {
        let flag = if self.flags.ignore_case { "i" } else { "" };
        self.write_backtracking(&format!(r"(?{flag}:\{number})"));
    }

    /// Consumes `d`, `W`, `p{Alnum}` and the like after a backslash.
    fn escaped_class(&mut self) -> Result<Option<Class>, PatternError> {
        let Some(letter) = self.cursor.peek().filter(|c| "dDsSwWhHvVpP".contains(*c)) else {
            return Ok(None);
        };
        self.cursor.take();
        let class = match (letter.to_ascii_lowercase(), self.flags.unicode_classes) {
            ('d', false) => class::known("[0-9]"),
            ('d', true) => class::known(r"\p{Nd}"),
            ('s', false) => class::known("[[:space:]]"),
            ('s', true) => class::known(r"\p{White_Space}"),
            ('w', false) => class::known("[[:word:]]"),
            ('w', true) => class::known(properties::WORD),
            ('h', _) => class::known(r"[\t\p{Zs}\x{180E}]"),
            ('v', _) => class::known(r"[\n-\r\x85\x{2028}\x{2029}]"),
            (_, unicode_classes) => {
                let name = self.cursor.property_name()?;
                properties::named(name, unicode_classes, self.flags.ignore_case).ok_or_else(|| {
                    let is_block = ["In", "blk=", "block="].iter().any(|prefix| name.starts_with(prefix));
                    if is_block && self.anchors == Anchors::Ecma {
                        return self.unsupported(&format!("the Unicode block {name}"));
                    }
                    self.cursor.error(format!("Unknown or unsupported character property name {{{name}}}"))
                })?
            }
        };
        Ok(Some(class::negated(class, letter.is_ascii_uppercase())))
    }

    /// Consumes the rest of an escape sequence that denotes one character.
    fn escaped_char(&mut self) -> Result<u32, PatternError> {
        let code = match self.cursor.take() {
            Some('0') => {
                let length = if self.cursor.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
                u32::from_str_radix(self.cursor.digits(8, length), 8).ok()
            }
            Some('x') => return self.cursor.hex_escape(),
            Some('u') => self.cursor.hex(4).map(|unit| self.with_low_surrogate(unit)),
            Some('c') => self.cursor.take().map(|c| u32::from(c) ^ 64),
            Some('N') => return Err(self.unsupported(r"\N{name}")),
            Some('a') => Some(7),
            Some('t') => Some(9),
            Some('n') => Some(10),
            Some('v') => Some(11),
            Some('f') => Some(12),
            Some('r') => Some(13),
            Some('e') => Some(27),
            other => other.filter(|c| !c.is_ascii_alphanumeric()).map(u32::from),
        };
        code.ok_or_else(|| self.cursor.error("Illegal escape sequence"))
    }

    /// Joins two `\u` escapes that form a surrogate pair.
    fn with_low_surrogate(&mut self, unit: u32) -> u32 {
        let mut ahead = self.cursor;
        if (0xD800..0xDC00).contains(&unit)
            && ahead.eat(r"\u")
            && let Some(low @ 0xDC00..0xE000) = ahead.hex(4)
        {
            self.cursor = ahead;
            return 0x10000 + ((unit - 0xD800) << 10) + (low - 0xDC00);
        }
        unit
    }

    /// Consumes a class after its `[`: an intersection (`&&`) of unions, in which classes may be nested.
    fn bracketed(&mut self, depth: usize) -> Result<Class, PatternError> {
        if depth > MAX_DEPTH {
            return Err(PatternError::TooLarge);
        }
        let negate = self.cursor.eat("^");
        let mut operands: Vec<Class> = Vec::new();
        let (mut is_first, mut begins_operand) = (true, true);
        while is_first || !self.eat("]") {
            is_first = false;
            if self.eat("&&") {
                // Java's result for these depends on the kind of the preceding item, or is an exception.
                if matches!(self.peek(), Some(']' | '&')) {
                    return Err(self.unsupported("&& without a right operand"));
                }
                begins_operand = true;
                continue;
            }
            let item = if self.eat("[") { self.bracketed(depth + 1)? } else { self.class_item()? };
            match operands.last_mut() {
                Some(operand) if !begins_operand => operand.union(&item),
                _ => operands.push(item),
            }
            begins_operand = false;
        }
        let mut class = operands.pop().ok_or_else(|| self.cursor.error("Bad class syntax"))?;
        operands.iter().for_each(|operand| class.intersect(operand));
        Ok(class::negated(class, negate))
    }

    /// Consumes a character, a range or an escaped class. A dash that cannot form a range is a literal.
    fn class_item(&mut self) -> Result<Class, PatternError> {
        let before = self.cursor;
        // As the start of a range, `\v` is the vertical tab.
        if !self.cursor.rest.starts_with(r"\v-")
            && self.cursor.eat("\\")
            && let Some(class) = self.escaped_class()?
        {
            return Ok(class);
        }
        self.cursor = before;
        let first = self.class_char()?;
        self.peek();
        let is_range =
            !self.cursor.rest.starts_with("-]") && !self.cursor.rest.starts_with("-[") && self.eat("-");
        let last = if is_range { self.class_char()? } else { first };
        if last < first {
            return Err(self.cursor.error("Illegal character range"));
        }
        Ok(self.range(first, last))
    }

    fn class_char(&mut self) -> Result<u32, PatternError> {
        self.peek();
        match self.cursor.take() {
            None => Err(self.cursor.error("Unclosed character class")),
            Some('\\') => self.escaped_char(),
            Some(c) => Ok(c.into()),
        }
    }
}
