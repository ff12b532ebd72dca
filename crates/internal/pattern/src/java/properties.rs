//! The character classes that Java names in `\p{...}`.

use crate::class::{self, Class};

const CASED: &str = r"[\p{Lowercase}\p{Uppercase}\p{Lt}]";

/// Java's Unicode definition of `\w`.
pub(super) const WORD: &str = r"[\p{Alphabetic}\p{M}\p{Nd}\p{Pc}\p{Join_Control}]";

/// The POSIX classes: the name, the ASCII definition, and the Unicode definition that the flag `U` or the prefix `Is` selects.
const POSIX: [(&str, &str, &str); 12] = [
    ("Alnum", "[[:alnum:]]", r"[\p{Alphabetic}\p{Nd}]"),
    ("Alpha", "[[:alpha:]]", r"\p{Alphabetic}"),
    ("Blank", "[[:blank:]]", r"[\p{Zs}\t]"),
    ("Cntrl", "[[:cntrl:]]", r"\p{Cc}"),
    ("Digit", "[[:digit:]]", r"\p{Nd}"),
    ("Graph", "[[:graph:]]", r"[^\p{Z}\p{Cc}\p{Cn}]"),
    ("Lower", "[[:lower:]]", r"\p{Lowercase}"),
    ("Print", "[[:print:]]", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]"),
    ("Punct", "[[:punct:]]", r"\p{P}"),
    ("Space", "[[:space:]]", r"\p{White_Space}"),
    ("Upper", "[[:upper:]]", r"\p{Uppercase}"),
    ("XDigit", "[[:xdigit:]]", r"[\p{Nd}\p{Hex_Digit}]"),
];

/// Unicode blocks, by their names without spaces, dashes and underscores. `regex-syntax` has no table of blocks.
const BLOCKS: [(&str, u32, u32); 16] = [
    ("BASICLATIN", 0, 0x7F),
    ("LATIN1SUPPLEMENT", 0x80, 0xFF),
    ("LATINEXTENDEDA", 0x100, 0x17F),
    ("LATINEXTENDEDB", 0x180, 0x24F),
    ("COMBININGDIACRITICALMARKS", 0x300, 0x36F),
    ("GREEK", 0x370, 0x3FF),
    ("CYRILLIC", 0x400, 0x4FF),
    ("HEBREW", 0x590, 0x5FF),
    ("ARABIC", 0x600, 0x6FF),
    ("THAI", 0xE00, 0xE7F),
    ("HANGULJAMO", 0x1100, 0x11FF),
    ("LATINEXTENDEDADDITIONAL", 0x1E00, 0x1EFF),
    ("HIRAGANA", 0x3040, 0x309F),
    ("KATAKANA", 0x30A0, 0x30FF),
    ("CJKUNIFIEDIDEOGRAPHS", 0x4E00, 0x9FFF),
    ("HANGULSYLLABLES", 0xAC00, 0xD7AF),
];

/// The class with this name. With `ignore_case`, a class of letters of one case includes the other cases.
pub(super) fn named(name: &str, unicode_classes: bool, ignore_case: bool) -> Option<Class> {
    if let Some((key, value)) = name.split_once('=') {
        return match key.to_ascii_lowercase().as_str() {
            "sc" | "script" => class::property("sc=", value),
            "blk" | "block" => block(value),
            "gc" | "general_category" => plain(value, ignore_case),
            _ => None,
        };
    }
    if let Some(name) = name.strip_prefix("In") {
        return block(name);
    }
    if let Some(name) = name.strip_prefix("Is") {
        return binary(name, ignore_case)
            .or_else(|| unicode_posix(name, ignore_case))
            .or_else(|| plain(name, ignore_case))
            .or_else(|| class::property("sc=", name));
    }
    unicode_classes.then(|| unicode_posix(name, ignore_case)).flatten().or_else(|| plain(name, ignore_case))
}

fn block(name: &str) -> Option<Class> {
    let name = name.replace([' ', '-', '_'], "").to_ascii_uppercase();
    BLOCKS.iter().find(|(known, ..)| *known == name).map(|(_, first, last)| class::range(*first, *last))
}

fn unicode_posix(name: &str, ignore_case: bool) -> Option<Class> {
    let (name, _, text) = POSIX.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name))?;
    Some(class::known(if ignore_case && matches!(*name, "Lower" | "Upper") { CASED } else { text }))
}

/// A binary property, which is written with the prefix `Is`.
fn binary(name: &str, ignore_case: bool) -> Option<Class> {
    Some(class::known(match name.to_ascii_uppercase().as_str() {
        "LOWERCASE" | "UPPERCASE" | "TITLECASE" if ignore_case => CASED,
        "ALPHABETIC" => r"\p{Alphabetic}",
        "ASSIGNED" => r"\P{Cn}",
        "CONTROL" => r"\p{Cc}",
        "HEXDIGIT" | "HEX_DIGIT" => r"[\p{Nd}\p{Hex_Digit}]",
        "IDEOGRAPHIC" => r"\p{Ideographic}",
        "JOINCONTROL" | "JOIN_CONTROL" => r"\p{Join_Control}",
        "LETTER" => r"\p{L}",
        "LOWERCASE" => r"\p{Lowercase}",
        "NONCHARACTERCODEPOINT" | "NONCHARACTER_CODE_POINT" => r"\p{Noncharacter_Code_Point}",
        "PUNCTUATION" => r"\p{P}",
        "TITLECASE" => r"\p{Lt}",
        "UPPERCASE" => r"\p{Uppercase}",
        "WHITESPACE" | "WHITE_SPACE" => r"\p{White_Space}",
        "WORD" => WORD,
        _ => return None,
    }))
}

/// A name without a prefix: a general category, a POSIX class or a method of `java.lang.Character`.
fn plain(name: &str, ignore_case: bool) -> Option<Class> {
    Some(class::known(match name {
        "Lu" | "Ll" | "Lt" if ignore_case => r"\p{LC}",
        "Lower" | "Upper" if ignore_case => "[[:alpha:]]",
        "javaLowerCase" | "javaUpperCase" | "javaTitleCase" if ignore_case => CASED,
        "ASCII" => "[[:ascii:]]",
        "L1" => r"[\x00-\xFF]",
        "LC" => r"\p{LC}",
        "LD" | "javaLetterOrDigit" => r"[\p{L}\p{Nd}]",
        "all" => r"\p{Any}",
        "javaAlphabetic" => r"\p{Alphabetic}",
        "javaDefined" => r"\P{Cn}",
        "javaDigit" => r"\p{Nd}",
        "javaISOControl" => r"\p{Cc}",
        "javaIdentifierIgnorable" => r"[\x00-\x08\x0E-\x1B\x7F-\x9F\p{Cf}]",
        "javaIdeographic" => r"\p{Ideographic}",
        "javaJavaIdentifierPart" => {
            r"[\p{L}\p{Nl}\p{Sc}\p{Pc}\p{Nd}\p{Mc}\p{Mn}\x00-\x08\x0E-\x1B\x7F-\x9F\p{Cf}]"
        }
        "javaJavaIdentifierStart" => r"[\p{L}\p{Nl}\p{Sc}\p{Pc}]",
        "javaLetter" => r"\p{L}",
        "javaLowerCase" => r"\p{Lowercase}",
        "javaMirrored" => r"\p{Bidi_Mirrored}",
        "javaSpaceChar" => r"\p{Z}",
        "javaTitleCase" => r"\p{Lt}",
        "javaUnicodeIdentifierPart" => r"[\p{ID_Continue}\x{2E2F}\x00-\x08\x0E-\x1B\x7F-\x9F\p{Cf}]",
        "javaUnicodeIdentifierStart" => r"[\p{ID_Start}\x{2E2F}]",
        "javaUpperCase" => r"\p{Uppercase}",
        "javaWhitespace" => r"[\t-\r\x1C-\x1F[\p{Z}--[\xA0\x{2007}\x{202F}]]]",
        _ => match POSIX.iter().find(|(known, ..)| *known == name) {
            Some((_, ascii, _)) => ascii,
            None => return class::category(name),
        },
    }))
}
