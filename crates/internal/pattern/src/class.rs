//! Sets of characters. Both translators write every literal and class as explicit ranges, so that the engines' own meaning of
//! `\w`, `.` or case-insensitivity never applies.

use std::fmt::Write as _;
use std::sync::LazyLock;

use regex_syntax::hir::{self, ClassUnicodeRange, HirKind};

pub(crate) type Class = hir::ClassUnicode;

/// The code points from `first` to `last`, without surrogates: no Rust string contains one.
pub(crate) fn range(first: u32, last: u32) -> Class {
    let parts = [(first, last.min(0xD7FF)), (first.max(0xE000), last)];
    Class::new(parts.into_iter().filter(|(first, last)| first <= last).filter_map(|(first, last)| {
        Some(ClassUnicodeRange::new(char::from_u32(first)?, char::from_u32(last)?))
    }))
}

/// A class in the syntax of `regex-syntax`; `None` if it names an unknown property.
pub(crate) fn parse(text: &str) -> Option<Class> {
    match regex_syntax::parse(text).ok()?.into_kind() {
        HirKind::Class(hir::Class::Unicode(class)) => Some(class),
        HirKind::Class(hir::Class::Bytes(class)) => class.to_unicode_class(),
        HirKind::Literal(literal) => {
            let only = u32::from(std::str::from_utf8(&literal.0).ok()?.chars().next()?);
            Some(range(only, only))
        }
        _ => None,
    }
}

/// A class whose text is a constant of this crate.
pub(crate) fn known(text: &'static str) -> Class {
    parse(text).expect("PATTERN-1 constant classes are valid")
}

/// The characters with a Unicode property, such as `sc=Greek`.
pub(crate) fn property(key: &str, value: &str) -> Option<Class> {
    let is_name = value.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_name.then(|| parse(&format!(r"\p{{{key}{value}}}")))?
}

/// A general category by its exact abbreviation, such as `L` or `Nd`.
pub(crate) fn category(name: &str) -> Option<Class> {
    match name.as_bytes() {
        b"Cs" => Some(Class::empty()),
        [b'A'..=b'Z'] | [b'A'..=b'Z', b'a'..=b'z'] => property("gc=", name),
        _ => None,
    }
}

pub(crate) fn negated(mut class: Class, negate: bool) -> Class {
    if negate {
        class.negate();
    }
    class
}

/// Adds the other cases of every character, by Unicode's simple case folding.
pub(crate) fn folded(mut class: Class) -> Class {
    // Folding visits every code point of a range, so it is applied only to those that have a case.
    static CASED: LazyLock<Class> = LazyLock::new(|| known(r"[\p{Cased}\p{Changes_When_Casemapped}]"));
    let mut cased = class.clone();
    cased.intersect(&CASED);
    cased.case_fold_simple();
    class.union(&cased);
    class
}

/// Adds the other case of every ASCII letter.
pub(crate) fn folded_ascii(mut class: Class) -> Class {
    let ascii = range(0, 0x7F);
    let mut letters = class.clone();
    letters.intersect(&ascii);
    letters.case_fold_simple();
    letters.intersect(&ascii);
    class.union(&letters);
    class
}

/// Appends the class as one atom that both engines read alike.
pub(crate) fn write(class: &Class, out: &mut String) {
    fn write_char(c: char, out: &mut String) {
        if c.is_ascii_alphanumeric() {
            out.push(c);
        } else {
            let _ = write!(out, r"\x{{{:X}}}", u32::from(c));
        }
    }
    match class.ranges() {
        [] => out.push_str(r"[a&&b]"),
        [only] if only.start() == only.end() => write_char(only.start(), out),
        ranges => {
            out.push('[');
            for range in ranges {
                write_char(range.start(), out);
                if range.end() != range.start() {
                    out.push('-');
                    write_char(range.end(), out);
                }
            }
            out.push(']');
        }
    }
}
