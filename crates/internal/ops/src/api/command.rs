//! Builds the shell commands that the console shows beside its changes.

use std::fmt::{self, Display, Write as _};

/// A command line for bash or zsh, in which every value stays one word.
#[derive(Debug, Clone)]
pub(crate) struct Command(String);

impl Command {
    pub(crate) fn new(program: &'static str) -> Command {
        Command(program.to_owned())
    }

    pub(crate) fn flag(self, name: &'static str) -> Command {
        Command(format!("{} {name}", self.0))
    }

    /// Adds an option. A value that starts with a hyphen is joined by `=`, so that it is not taken for an option.
    pub(crate) fn option(self, name: &'static str, value: impl Display) -> Command {
        let value = value.to_string();
        let separator = if value.starts_with('-') && name.starts_with("--") { '=' } else { ' ' };
        Command(format!("{} {name}{separator}{}", self.0, quote(&value)))
    }

    /// Adds a positional argument.
    pub(crate) fn argument(self, value: impl Display) -> Command {
        Command(format!("{} {}", self.0, quote(&value.to_string())))
    }
}

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Quotes one shell word. Control and invisible characters are escaped, because a terminal acts on them when they
/// are pasted, and a reader cannot check them.
pub(crate) fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.,:/=@+".contains(c);
    let is_hidden = |c: char| {
        c.is_control()
            || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    // zsh expands a word that starts with `=`.
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(is_hidden) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let mut quoted = "$'".to_owned();
    for c in word.chars() {
        if is_hidden(c) || matches!(c, '\'' | '\\' | '!') {
            for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                _ = write!(quoted, "\\{byte:03o}");
            }
        } else {
            quoted.push(c);
        }
    }
    quoted + "'"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bash_reads_every_value_back_as_one_word() {
        for value in [
            "orders",
            "",
            "a b",
            "it's",
            "$(echo x)`y`",
            "*",
            "~",
            "a\\b!",
            "한글",
            "a\nb'\\1",
            "\x1b[2J\u{202e}",
        ] {
            let line = Command::new("printf '[%s]'").argument(value).to_string();
            assert!(!line.contains(char::is_control), "{line:?}");
            let output = std::process::Command::new("bash").args(["-c", &line]).output().expect("bash");
            assert_eq!(String::from_utf8_lossy(&output.stdout), format!("[{value}]"), "{line}");
        }
    }

    #[test]
    fn a_value_is_not_taken_for_an_option() {
        let command = Command::new("tool").flag("--delete").option("--group", "--all").option("--topic", "t");
        assert_eq!(command.to_string(), "tool --delete --group=--all --topic t");
    }
}
