//! Patterns in the syntax of RE2/J. Clients supply these, so both compiling and matching are bounded.

use std::collections::HashSet;
use std::fmt::Write as _;

use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::WhichCaptures;

use crate::class::{self, Class};
use crate::cursor::Cursor;
use crate::{MAX_AUTOMATON_BYTES, MAX_TRANSLATION_BYTES, PatternError};

/// RE2's largest count in `{n,m}`.
const MAX_REPEAT: usize = 1_000;
/// The most elements (characters, classes, assertions, groups) once repetitions are expanded.
const MAX_ELEMENTS: usize = 1 << 16;
/// The largest product of elements and text length. Every pattern can be applied to every topic name.
const MAX_STEPS: usize = MAX_ELEMENTS * 256;
/// The most lookups in Unicode's tables, each of which takes up to a fraction of a millisecond.
const MAX_LOOKUPS: usize = 256;

/// A regular expression in the syntax of RE2/J, matched in linear time.
#[derive(Debug, Clone)]
pub struct Re2Pattern {
    regex: Regex,
    elements: usize,
}

impl Re2Pattern {
    /// Compiles a pattern for any text.
    ///
    /// # Errors
    /// The pattern is malformed or too large.
    pub fn new(pattern: &str) -> Result<Re2Pattern, PatternError> {
        Re2Pattern::compile(pattern, char::MAX)
    }

    /// Compiles a pattern for topic names. It matches only ASCII text, which keeps patterns such as `\pL{1,249}` small.
    ///
    /// # Errors
    /// The pattern is malformed or too large.
    pub fn for_topics(pattern: &str) -> Result<Re2Pattern, PatternError> {
        Re2Pattern::compile(pattern, '\x7F')
    }

    fn compile(pattern: &str, last_char: char) -> Result<Re2Pattern, PatternError> {
        let translator = Translator {
            cursor: Cursor::new(pattern)?,
            alphabet: class::range(0, last_char.into()),
            out: String::new(),
            flags: Flags::default(),
            groups: Vec::new(),
            names: HashSet::new(),
            last: None,
            elements: 0,
            lookups: 0,
            last_posix_end: pattern.rfind(":]").map(|at| pattern.len() - at),
        };
        let (text, elements) = translator.translate()?;
        let config =
            Regex::config().nfa_size_limit(Some(MAX_AUTOMATON_BYTES)).which_captures(WhichCaptures::Implicit);
        // The translation is well-formed: only the limits on size and nesting can reject it.
        let regex = Regex::builder().configure(config).build(&format!(r"\A(?:{text})\z"));
        Ok(Re2Pattern { regex: regex.map_err(|_| PatternError::TooLarge)?, elements })
    }

    /// Whether the pattern matches the whole text.
    ///
    /// # Errors
    /// [`PatternError::TooCostly`] for a very large pattern and a long text; never for a text of up to 256 bytes.
    pub fn matches(&self, text: &str) -> Result<bool, PatternError> {
        if self.elements.saturating_mul(text.len()) > MAX_STEPS {
            return Err(PatternError::TooCostly);
        }
        Ok(self.regex.is_match(text))
    }
}

/// The flags that affect which texts match. `U` only changes which of several matches is preferred.
#[derive(Clone, Copy, Default)]
struct Flags {
    ignore_case: bool,
    multi_line: bool,
    dot_all: bool,
}

/// The start of an atom or group: the length of the translation and the number of elements before it.
#[derive(Clone, Copy)]
struct Start {
    at: usize,
    elements: usize,
}

struct Translator<'a> {
    cursor: Cursor<'a>,
    /// The characters that can occur in a text.
    alphabet: Class,
    out: String,
    flags: Flags,
    /// The open groups, each with the flags to restore at its end.
    groups: Vec<(Start, Flags)>,
    names: HashSet<&'a str>,
    /// The atom that a repetition operator would apply to.
    last: Option<Start>,
    elements: usize,
    lookups: usize,
    /// The distance of the last `:]` from the end. Searching for one in vain at every `[:` would take quadratic time.
    last_posix_end: Option<usize>,
}

impl Translator<'_> {
    fn translate(mut self) -> Result<(String, usize), PatternError> {
        let mut follows_repetition = false;
        loop {
            if self.out.len() > MAX_TRANSLATION_BYTES || self.elements > MAX_ELEMENTS {
                return Err(PatternError::TooLarge);
            }
            if let Some((min, max)) = self.repetition() {
                if follows_repetition {
                    return Err(self.cursor.error("invalid nested repetition operator"));
                }
                self.repeat(min, max)?;
                follows_repetition = true;
                continue;
            }
            follows_repetition = false;
            match self.cursor.take() {
                None if self.groups.is_empty() => return Ok((self.out, self.elements)),
                None => return Err(self.cursor.error("missing closing )")),
                Some('(') => self.open_group()?,
                Some(')') => {
                    let (start, flags) =
                        self.groups.pop().ok_or_else(|| self.cursor.error("unexpected )"))?;
                    self.out.push(')');
                    (self.last, self.flags) = (Some(start), flags);
                }
                Some('|') => {
                    self.out.push('|');
                    self.elements += 1;
                    self.last = None;
                }
                Some('^') => self.assertion(if self.flags.multi_line { "(?m:^)" } else { r"\A" }),
                Some('$') => self.assertion(if self.flags.multi_line { "(?m:$)" } else { r"\z" }),
                Some('.') if self.flags.dot_all => self.atom(self.alphabet.clone()),
                Some('.') => self.atom(class::negated(class::range(10, 10), true)),
                Some('[') => {
                    let class = self.bracketed()?;
                    self.atom(class);
                }
                Some('\\') => self.escape()?,
                Some(c) => self.literal(c.into())?,
            }
        }
    }

    fn begin_element(&mut self) -> Start {
        let start = Start { at: self.out.len(), elements: self.elements };
        self.elements += 1;
        start
    }

    fn atom(&mut self, mut class: Class) {
        self.last = Some(self.begin_element());
        class.intersect(&self.alphabet);
        class::write(&class, &mut self.out);
    }

    fn assertion(&mut self, text: &str) {
        self.last = Some(self.begin_element());
        self.out.push_str(text);
    }

    fn literal(&mut self, code: u32) -> Result<(), PatternError> {
        let class = self.with_cases(class::range(code, code))?;
        self.atom(class);
        Ok(())
    }

    fn count_lookup(&mut self) -> Result<(), PatternError> {
        self.lookups += 1;
        if self.lookups > MAX_LOOKUPS { Err(PatternError::TooLarge) } else { Ok(()) }
    }

    fn with_cases(&mut self, mut class: Class) -> Result<Class, PatternError> {
        if !self.flags.ignore_case {
            return Ok(class);
        }
        if class.iter().map(|range| range.len()).sum::<usize>() > 128 {
            self.count_lookup()?;
            return Ok(class::folded(class));
        }
        class.case_fold_simple();
        Ok(class)
    }

    /// Consumes a repetition operator. A brace that does not begin a well-formed one is a literal.
    fn repetition(&mut self) -> Option<(usize, Option<usize>)> {
        fn count(cursor: &mut Cursor<'_>) -> Option<usize> {
            let digits = cursor.digits(10, usize::MAX);
            let is_count = digits.len() == 1 || digits.starts_with(|c| c != '0');
            is_count.then(|| digits.parse().unwrap_or(usize::MAX))
        }
        let mut ahead = self.cursor;
        let counts = match ahead.take()? {
            '*' => (0, None),
            '+' => (1, None),
            '?' => (0, Some(1)),
            '{' => {
                let min = count(&mut ahead)?;
                let max = match ahead.eat(",") {
                    true if ahead.peek() == Some('}') => None,
                    true => Some(count(&mut ahead)?),
                    false => Some(min),
                };
                ahead.eat("}").then_some((min, max))?
            }
            _ => return None,
        };
        ahead.eat("?");
        self.cursor = ahead;
        Some(counts)
    }

    fn repeat(&mut self, min: usize, max: Option<usize>) -> Result<(), PatternError> {
        let copies = max.unwrap_or(min);
        if min > copies || copies > MAX_REPEAT {
            return Err(self.cursor.error("invalid repeat count"));
        }
        let start = self.last.ok_or_else(|| self.cursor.error("missing argument to repetition operator"))?;
        self.elements = start.elements + (self.elements - start.elements) * copies.max(1);
        self.out.insert_str(start.at, "(?:");
        let _ = write!(self.out, "){{{min},{}}}", max.map(|max| max.to_string()).unwrap_or_default());
        Ok(())
    }

    fn open_group(&mut self) -> Result<(), PatternError> {
        let outer = self.flags;
        if self.cursor.rest.starts_with("?<=") || self.cursor.rest.starts_with("?<!") {
            return Err(self.cursor.error("RE2's syntax has no look-behind"));
        }
        if self.cursor.eat("?P<") || self.cursor.eat("?<") {
            let is_name =
                |name: &&str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let name = self.cursor.until(">").filter(is_name);
            if !self.names.insert(name.ok_or_else(|| self.cursor.error("invalid named capture"))?) {
                return Err(self.cursor.error("duplicate capture group name"));
            }
        } else if self.cursor.eat("?") && !self.read_flags()? {
            return Ok(());
        }
        let start = self.begin_element();
        self.groups.push((start, outer));
        self.out.push_str("(?:");
        self.last = None;
        Ok(())
    }

    /// Applies the flags after `(?`. Returns whether they open a group.
    fn read_flags(&mut self) -> Result<bool, PatternError> {
        let (mut enable, mut has_flag) = (true, false);
        loop {
            match self.cursor.take() {
                Some('i') => self.flags.ignore_case = enable,
                Some('m') => self.flags.multi_line = enable,
                Some('s') => self.flags.dot_all = enable,
                Some('U') => {}
                Some('-') if enable => {
                    (enable, has_flag) = (false, false);
                    continue;
                }
                Some(end @ (':' | ')')) if enable || has_flag => return Ok(end == ':'),
                Some('=' | '!') => return Err(self.cursor.error("RE2's syntax has no look-ahead")),
                _ => return Err(self.cursor.error("invalid or unsupported Perl syntax")),
            }
            has_flag = true;
        }
    }

    /// Translates an escape sequence outside of brackets.
    fn escape(&mut self) -> Result<(), PatternError> {
        for (letter, text) in [("A", r"\A"), ("z", r"\z"), ("b", r"(?-u:\b)"), ("B", r"(?-u:\B)")] {
            if self.cursor.eat(letter) {
                self.assertion(text);
                return Ok(());
            }
        }
        if self.cursor.eat("Q") {
            let quoted = self.cursor.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.cursor.rest));
            return quoted.chars().try_for_each(|c| self.literal(c.into()));
        }
        if let Some(class) = self.escaped_class()? {
            self.atom(class);
            return Ok(());
        }
        let code = self.escaped_char()?;
        self.literal(code)
    }

    /// Consumes `d`, `W`, `p{Greek}` and the like after a backslash.
    fn escaped_class(&mut self) -> Result<Option<Class>, PatternError> {
        let Some(letter) = self.cursor.peek().filter(|c| "dDsSwWpP".contains(*c)) else { return Ok(None) };
        self.cursor.take();
        let mut negate = letter.is_ascii_uppercase();
        let class = match letter.to_ascii_lowercase() {
            'd' => class::known("[0-9]"),
            's' => class::known(r"[\t\n\f\r ]"),
            'w' => class::known("[0-9A-Za-z_]"),
            _ => {
                self.count_lookup()?;
                let written = self.cursor.property_name()?;
                negate ^= written.starts_with('^');
                unicode_class(written.strip_prefix('^').unwrap_or(written)).ok_or_else(|| {
                    self.cursor
                        .error("unknown Unicode category or script (POSIX classes are written [[:alnum:]])")
                })?
            }
        };
        Ok(Some(class::negated(self.with_cases(class)?, negate)))
    }

    /// Consumes the rest of an escape sequence that denotes one character.
    fn escaped_char(&mut self) -> Result<u32, PatternError> {
        let octal = self.cursor.digits(8, 3);
        if let Ok(code) = u32::from_str_radix(octal, 8) {
            let is_reference = octal.len() == 1 && code != 0;
            return if is_reference {
                Err(self.cursor.error("RE2's syntax has no back references"))
            } else {
                Ok(code)
            };
        }
        match self.cursor.take() {
            None => Err(self.cursor.error("trailing backslash at end of expression")),
            Some('x') => self.cursor.hex_escape(),
            Some('a') => Ok(7),
            Some('t') => Ok(9),
            Some('n') => Ok(10),
            Some('v') => Ok(11),
            Some('f') => Ok(12),
            Some('r') => Ok(13),
            Some(c) if !c.is_ascii_alphanumeric() => Ok(c.into()),
            Some(_) => Err(self.cursor.error("invalid escape sequence")),
        }
    }

    /// Consumes a class after its `[`. Classes do not nest, and a dash that cannot form a range is a literal.
    fn bracketed(&mut self) -> Result<Class, PatternError> {
        let negate = self.cursor.eat("^");
        let mut ranges = Vec::new();
        loop {
            let mut item = self.class_item()?;
            item.intersect(&self.alphabet);
            ranges.extend_from_slice(item.ranges());
            if self.cursor.eat("]") {
                return Ok(class::negated(Class::new(ranges), negate));
            }
        }
    }

    fn class_item(&mut self) -> Result<Class, PatternError> {
        let before = self.cursor;
        if self.cursor.eat("[")
            && self.cursor.peek() == Some(':')
            && self.last_posix_end.is_some_and(|distance| distance <= self.cursor.rest.len())
            && let Some(written) = self.cursor.until(":]")
        {
            let written = written.strip_prefix(':').unwrap_or(written);
            let name = written.strip_prefix('^').unwrap_or(written);
            let class =
                POSIX_CLASSES.contains(&name).then(|| class::parse(&format!("[[:{name}:]]"))).flatten();
            let class = class.ok_or_else(|| self.cursor.error("unknown POSIX class"))?;
            return Ok(class::negated(self.with_cases(class)?, written.starts_with('^')));
        }
        self.cursor = before;
        if self.cursor.eat("\\")
            && let Some(class) = self.escaped_class()?
        {
            return Ok(class);
        }
        self.cursor = before;
        let first = self.class_char()?;
        let is_range = !self.cursor.rest.starts_with("-]") && self.cursor.eat("-");
        let last = if is_range { self.class_char()? } else { first };
        if last < first {
            return Err(self.cursor.error("invalid character class range"));
        }
        self.with_cases(class::range(first, last))
    }

    fn class_char(&mut self) -> Result<u32, PatternError> {
        match self.cursor.take() {
            None => Err(self.cursor.error("missing closing ]")),
            Some('\\') => self.escaped_char(),
            Some(c) => Ok(c.into()),
        }
    }
}

const POSIX_CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "word", "xdigit",
];

/// `Any`, a general category or a script.
fn unicode_class(name: &str) -> Option<Class> {
    let is_capitalized = name.starts_with(|c: char| c.is_ascii_uppercase())
        && name.ends_with(|c: char| c.is_ascii_lowercase());
    match name {
        "Any" => Some(class::range(0, char::MAX.into())),
        // RE2 has no table of unassigned code points.
        "Cn" => None,
        // `regex-syntax` would skip this prefix.
        _ if name.starts_with("Is") => None,
        "C" => Some(class::known(r"[\p{Cc}\p{Cf}\p{Co}]")),
        _ => class::category(name).or_else(|| is_capitalized.then(|| class::property("sc=", name))?),
    }
}
