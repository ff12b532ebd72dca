//! Detects accidental content in values: quotes, trailing comments, and look-alike or invisible characters.
//! Kafka takes them literally, and so must this crate, but the error message should name the cause.

/// A likely typing mistake in a value, with the probably intended value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Typo {
    pub(crate) cause: String,
    pub(crate) intended: String,
}

const QUOTES: [char; 2] = ['"', '\''];

/// Looks for a likely typing mistake in a value that failed validation or has no validator.
pub(crate) fn typo(value: &str) -> Option<Typo> {
    let mut intended: String = value.chars().filter_map(plain).collect();
    let mut cause = look_alike(value).map(|letter| format!("there is {letter} in the value"));
    if let Some(at) = intended.find(" #").or_else(|| intended.find("\t#")) {
        intended.truncate(at);
        cause.get_or_insert_with(|| {
            "the text after the # is part of the value: put comments on their own line".to_owned()
        });
    }
    let mut intended = intended.trim().to_owned();
    // Around the whole or around an entry of a list.
    let bare: Vec<&str> = intended.split(',').map(|entry| entry.trim().trim_matches(QUOTES)).collect();
    if intended.split(',').zip(&bare).any(|(entry, bare)| entry.trim() != *bare) {
        cause.get_or_insert_with(|| "the quotes are part of the value: remove them".to_owned());
        intended = bare.join(",");
    }
    cause.map(|cause| Typo { cause, intended })
}

/// Checks whether the entries of a list are separated by something other than commas.
pub(crate) fn list_typo(value: &str) -> Option<Typo> {
    const BLANKS: [char; 2] = [' ', '\t'];
    let entries: Vec<&str> =
        value.split([',', ';', BLANKS[0], BLANKS[1]]).filter(|entry| !entry.is_empty()).collect();
    // Whitespace may also occur inside an entry. In that case the parts have different forms.
    let kind = |entry: &str| ["://", "@", ":"].iter().position(|mark| entry.contains(mark));
    let is_alike = entries.iter().all(|entry| kind(entry) == kind(entries[0]));
    let is_parted = value.contains(';') || value.split(',').any(|entry| entry.trim().contains(BLANKS));
    (is_alike && is_parted && entries.len() > 1)
        .then(|| Typo { cause: "entries are separated by commas".to_owned(), intended: entries.join(",") })
}

/// Describes a likely typing mistake in a value: quotes, a trailing comment or a look-alike character.
#[must_use]
pub fn odd_spelling(value: &str) -> Option<String> {
    typo(value).map(|typo| typo.cause)
}

/// Describes the first look-alike or invisible character in `text`, with its code point.
#[must_use]
pub fn look_alike(text: &str) -> Option<String> {
    let letter = text.chars().find(|&letter| plain(letter) != Some(letter))?;
    let number = u32::from(letter);
    Some(match plain(letter) {
        Some(' ') if letter == '\u{a0}' => "a no-break space (U+00A0)".to_owned(),
        Some(' ') => format!("a look-alike space (U+{number:04X})"),
        Some(intended) => format!("a '{letter}' (U+{number:04X}) instead of '{intended}'"),
        None => format!("a letter that cannot be seen (U+{number:04X})"),
    })
}

/// Maps a look-alike character to its ASCII equivalent, and an invisible one to `None`.
fn plain(letter: char) -> Option<char> {
    match letter {
        '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}' => Some(' '),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}' | '\u{feff}' => None,
        '\0'..='\u{8}' | '\u{e}'..='\u{1f}' | '\u{7f}' => None,
        '\u{201c}' | '\u{201d}' => Some('"'),
        '\u{2018}' | '\u{2019}' => Some('\''),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => Some('-'),
        // The wide forms that East Asian keyboards write.
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(letter) - 0xfee0),
        _ => Some(letter),
    }
}

/// Explains why a directory name looks like a mistake, such as shell or Windows syntax, which is not
/// expanded.
#[must_use]
pub fn unmeant_directory(dir: &str) -> Option<String> {
    let is_drive =
        |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic()) && rest[1..].starts_with(':');
    let has_variable = |mark: &str| {
        dir.match_indices(mark).any(|(at, _)| {
            dir[at + mark.len()..]
                .starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '{' | '(' | '_'))
        })
    };
    let cause = if dir.starts_with('~') {
        "~ is a shell's shorthand for the home directory and is not expanded here"
    } else if has_variable("$") || dir.contains("{{") || dir.matches('%').count() > 1 {
        "a variable is not replaced here"
    } else if is_drive(dir) || dir.contains('\\') {
        "it is a Windows path, and a backslash in the file escapes the next character"
    } else if dir.contains("://") || dir.starts_with("file:") {
        "it is a URL, not a path"
    } else if [":/", ";/", " /", "\u{ff0c}/", "\u{3001}/"].iter().any(|between| dir.contains(between)) {
        "several directories are separated by commas"
    } else {
        // Dashes and wide letters are legitimate in a name.
        let is_name = |letter: char| {
            !letter.is_ascii() && plain(letter).is_some_and(|plain| plain != ' ' && !QUOTES.contains(&plain))
        };
        let rest: String = dir.chars().map(|letter| if is_name(letter) { 'x' } else { letter }).collect();
        return typo(&rest).map(|typo| typo.cause);
    };
    Some(cause.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_are_reported_and_corrected() {
        for (value, word, intended) in [
            ("\u{a0}3", "no-break space", "3"),
            ("3\u{200b}", "U+200B", "3"),
            ("\"PLAINTEXT://:9092\"", "quotes", "PLAINTEXT://:9092"),
            ("\"A://:1\", \"B://:2\"", "quotes", "A://:1,B://:2"),
            ("\u{201c}gzip\u{201d}", "U+201C", "gzip"),
            ("3 # three", "#", "3"),
            ("a:1\u{ff0c}b:2", "(U+FF0C) instead of ','", "a:1,b:2"),
            ("\u{2212}1", "instead of '-'", "-1"),
        ] {
            let typo = typo(value).unwrap_or_else(|| panic!("{value:?}"));
            assert!(typo.cause.contains(word), "{value:?}: {}", typo.cause);
            assert_eq!(typo.intended, intended, "{value:?}");
        }
        for value in ["3", " 3 ", "", "a b", "x#y", "데이터"] {
            assert_eq!(typo(value), None, "{value:?}");
        }
    }

    #[test]
    fn suspicious_directory_names() {
        for (dir, word) in [
            ("\"/data\"", "quotes"),
            ("'/a", "quotes"),
            ("/data # the large disk", "#"),
            ("~/kafka", "home"),
            ("${HOME}/kafka", "variable"),
            ("$HOME/kafka", "variable"),
            ("/data/$(hostname)", "variable"),
            ("%TEMP%/kafka", "variable"),
            ("{{ kafka_data }}", "variable"),
            ("C:kafkadata", "Windows"),
            ("d:/kafka", "Windows"),
            ("\\serverdata", "Windows"),
            ("file:/data", "URL"),
            ("file:///data", "URL"),
            ("/a:/b", "commas"),
            ("/a;/b", "commas"),
            ("/a /b", "commas"),
            ("/data\u{a0}", "no-break"),
            ("/data\u{7}", "U+0007"),
        ] {
            let why = unmeant_directory(dir).unwrap_or_else(|| panic!("{dir:?}"));
            assert!(why.contains(word), "{dir:?}: {why}");
        }
        for dir in [
            "/data",
            "data",
            "./data",
            "/my data",
            "/x/데이터",
            "/x/ë°",
            "/a-b_c.d",
            "/cost$",
            "/50%",
            "/a:b",
            "/v#1",
        ] {
            assert_eq!(unmeant_directory(dir), None, "{dir:?}");
        }
    }
}
