//! Patterns in the syntax of `java.util.regex`. Operators supply these, but clients may supply the text.

mod ecma;
mod properties;
mod replacement;
mod translate;

use std::collections::HashMap;

use fancy_regex::{Regex, RegexBuilder};

use crate::{MAX_AUTOMATON_BYTES, PatternError};
use translate::{Anchors, Translation};

/// The most backtracking steps in one search.
const MAX_BACKTRACKS: usize = 1_000_000;
/// The longest text for a pattern that needs backtracking: each step may scan the text once more.
const MAX_BACKTRACKING_TEXT_BYTES: usize = 8 << 10;
/// The characters that end a line in Java.
const LINE_TERMINATORS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// A regular expression in the syntax of `java.util.regex.Pattern`.
#[derive(Debug, Clone)]
pub struct JavaPattern {
    /// For texts without line terminators, where `^` and `$` need no look-around and therefore no backtracking.
    single_line: Program,
    /// For all other texts, if that differs.
    multi_line: Option<Program>,
    groups: usize,
    names: HashMap<String, usize>,
}

#[derive(Debug, Clone)]
struct Program {
    whole: Regex,
    search: Regex,
    backtracks: bool,
}

impl Program {
    fn compile(translation: &Translation) -> Result<Program, PatternError> {
        let build = |text: &str| {
            RegexBuilder::new(text)
                .backtrack_limit(MAX_BACKTRACKS)
                .delegate_size_limit(MAX_AUTOMATON_BYTES)
                .build()
                .map_err(|error| PatternError::Unsupported(error.to_string()))
        };
        Ok(Program {
            whole: build(&format!(r"\A(?:{})\z", translation.text))?,
            search: build(&translation.text)?,
            backtracks: translation.backtracks,
        })
    }
}

impl JavaPattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// The pattern is malformed, too large, or uses one of the few constructs that are not supported.
    pub fn new(pattern: &str) -> Result<JavaPattern, PatternError> {
        let single = translate::translate(pattern, Anchors::SingleLine)?;
        let multi = translate::translate(pattern, Anchors::MultiLine)?;
        Ok(JavaPattern {
            single_line: Program::compile(&single)?,
            multi_line: (multi.text != single.text).then(|| Program::compile(&multi)).transpose()?,
            groups: single.groups,
            names: single.names,
        })
    }

    /// Translates a pattern to the syntax of ECMA-262 with the flag `u`, which JSON Schema uses. As there, `$` does not
    /// match before a final line terminator. That syntax has no atomic groups, so they get the possessive quantifier `{1}+`.
    ///
    /// # Errors
    /// [`PatternError::Syntax`] if Java rejects the pattern too, and otherwise [`PatternError::Unsupported`] or
    /// [`PatternError::TooLarge`].
    pub fn to_ecma(pattern: &str) -> Result<String, PatternError> {
        Ok(ecma::respell(&translate::translate(pattern, Anchors::Ecma)?.text))
    }

    /// The number of capturing groups.
    #[must_use]
    pub fn group_count(&self) -> usize {
        self.groups
    }

    fn program(&self, text: &str) -> Result<&Program, PatternError> {
        let multi_line = self.multi_line.as_ref().filter(|_| text.contains(LINE_TERMINATORS));
        let program = multi_line.unwrap_or(&self.single_line);
        if program.backtracks && text.len() > MAX_BACKTRACKING_TEXT_BYTES {
            return Err(PatternError::TooCostly);
        }
        Ok(program)
    }

    /// Whether the pattern matches the whole text, like `Matcher.matches`.
    ///
    /// # Errors
    /// [`PatternError::TooCostly`].
    pub fn matches(&self, text: &str) -> Result<bool, PatternError> {
        self.program(text)?.whole.is_match(text).map_err(|_| PatternError::TooCostly)
    }

    /// Replaces every match in the text, like `Matcher.replaceAll`. In `replacement`, `$1` and `${name}` are groups, and a
    /// backslash quotes the next character.
    ///
    /// # Errors
    /// [`PatternError::TooCostly`], and [`PatternError::Replacement`] if there is a match.
    pub fn replace_all(&self, text: &str, replacement: &str) -> Result<String, PatternError> {
        self.replace(text, replacement, true)
    }

    /// As [`JavaPattern::replace_all`] for the first match only, like `Matcher.replaceFirst`.
    ///
    /// # Errors
    /// As [`JavaPattern::replace_all`].
    pub fn replace_first(&self, text: &str, replacement: &str) -> Result<String, PatternError> {
        self.replace(text, replacement, false)
    }

    fn replace(&self, text: &str, replacement: &str, repeats: bool) -> Result<String, PatternError> {
        let search = &self.program(text)?.search;
        let (mut out, mut copied, mut from) = (String::new(), 0, 0);
        while from <= text.len() {
            let found = search.captures_from_pos(text, from).map_err(|_| PatternError::TooCostly)?;
            let Some((whole, found)) = found.and_then(|found| Some((found.get(0)?.range(), found))) else {
                break;
            };
            out.push_str(&text[copied..whole.start]);
            let group = |number| found.get(number).map_or("", |group| group.as_str());
            replacement::expand(replacement, self, group, &mut out)?;
            copied = whole.end;
            if !repeats {
                break;
            }
            // Unlike Rust's engines, Java also finds an empty match directly after a non-empty one.
            let step =
                if whole.is_empty() { text[copied..].chars().next().map_or(1, char::len_utf8) } else { 0 };
            from = copied + step;
        }
        Ok(out + &text[copied..])
    }
}
