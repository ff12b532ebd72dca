//! Respells a translation for ECMA-262. A translation has few constructs, and all its literal punctuation is escaped.

use std::fmt::Write as _;

const SPELLINGS: [(&str, &str); 5] = [
    (r"\A", "^"),
    // There is only one search, and it begins at the start of the text.
    (r"\G", "^"),
    (r"\z", "$"),
    ("(?s:.)", r"[\s\S]"),
    ("[a&&b]", r"[^\s\S]"),
];

pub(super) fn respell(mut rest: &str) -> String {
    let mut out = String::with_capacity(rest.len());
    // For each open group, what closes it.
    let mut closers = Vec::new();
    while let Some(next) = rest.chars().next() {
        let mut length = next.len_utf8();
        if let Some((from, to)) = SPELLINGS.iter().find(|(from, _)| rest.starts_with(from)) {
            out.push_str(to);
            length = from.len();
        } else if let Some((digits, _)) = rest.strip_prefix(r"\x{").and_then(|escape| escape.split_once('}'))
        {
            match u32::from_str_radix(digits, 16).ok().and_then(char::from_u32) {
                Some(literal) if !literal.is_ascii() => out.push(literal),
                _ => _ = write!(out, r"\x{digits:0>2}"),
            }
            length = r"\x{}".len() + digits.len();
        } else if rest.starts_with("(?>") {
            closers.push("){1}+)");
            out.push_str("(?:(?:");
            length = "(?>".len();
        } else if next == ')' {
            out.push_str(closers.pop().unwrap_or(")"));
        } else {
            closers.extend((next == '(').then_some(")"));
            out.push(next);
        }
        rest = &rest[length..];
    }
    out
}

#[cfg(test)]
mod tests {
    use crate::{JavaPattern, PatternError};

    #[test]
    fn javas_constructs_get_the_spelling_of_ecma() {
        for (java, ecma) in [
            (r"\A\Q(\Eé\t$", r"^\x28é\x09$"),
            (r"(?s).[a&&[b]]", r"[\s\S][^\s\S]"),
            (r"(?>(a)|b)c", "(?:(?:(a)|b){1}+)c"),
            (r"[\d-a]", r"[\x2D0-9a]"),
        ] {
            assert_eq!(JavaPattern::to_ecma(java).unwrap(), ecma);
        }
        assert!(matches!(JavaPattern::to_ecma(r"\X"), Err(PatternError::Unsupported(_))));
        assert!(matches!(JavaPattern::to_ecma("("), Err(PatternError::Syntax { .. })));
    }
}
