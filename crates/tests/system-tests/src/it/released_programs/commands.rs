//! The scripts of the release, and the commands and flags in the shell blocks and inline code of its pages.

use std::process::Command;

use anyhow::Result;

use super::{Names, Release, ensure_all};
use crate::dist;
use crate::it::completions::commands_and_flags;
use crate::it::run_ok;
use crate::server::binary;

/// Flags in the prose that belong to Helm and to `cargo xtask compat`.
const FOREIGN_FLAGS: [&str; 8] =
    ["--no-hooks", "--set", "--against", "--kerberos", "--order", "--program", "--roles", "--seed"];

pub fn check(release: &Release) -> Result<()> {
    let scripts: Names = release.files("bin").into_iter().collect();
    ensure_all(&scripts, 39, |script| dist::tree().join(script).is_file())?;

    let today = todays_names()?;
    let mut documented = Names::new();
    let mut lone_flags = Names::new();
    for page in &release.pages {
        let spans = page.code_spans();
        for span in spans.iter().filter(|span| span.starts_with("--")) {
            lone_flags.extend(span.split(' ').filter_map(flag));
        }
        for code in page.blocks("sh")?.iter().chain(&spans) {
            for words in invocations(code, &scripts) {
                documented.extend(names(&words, &today));
            }
        }
    }
    ensure_all(&documented, 270, |name| exists(name, &today))?;
    // The prose names these without their command.
    lone_flags.retain(|flag| !FOREIGN_FLAGS.contains(&flag.as_str()));
    ensure_all(&lone_flags, 70, |flag| today.iter().any(|name| name.ends_with(&format!(" {flag}"))))
}

/// Returns the commands and flags of the completion script, and the few flags that it lacks.
fn todays_names() -> Result<Names> {
    let mut names = commands_and_flags(&binary())?;
    for flag in ["--help", "--version"] {
        run_ok(Command::new(binary()).arg(flag))?;
        names.insert(format!("ottla {flag}"));
    }
    let usage = run_ok(Command::new(binary()).args(["kafka-server-start", "--help"]))?;
    names.extend(usage.split_whitespace().filter_map(flag).map(|flag| format!("kafka-server-start {flag}")));
    Ok(names)
}

/// Returns the words of each call of `ottla` or a script in shell code. The first word is the program's name.
fn invocations(code: &str, scripts: &Names) -> Vec<Vec<String>> {
    let code = code.replace("\\\n", " ");
    let lines = code.lines().map(|line| line.split_once(" # ").map_or(line, |(code, _comment)| code));
    let unquoted = lines.map(|line| line.split('\'').step_by(2).collect::<Vec<_>>().join("''"));
    let mut found = Vec::new();
    for line in unquoted {
        for command in line.split(['|', ';', '&', '(', ')']) {
            let words: Vec<&str> = command.split_whitespace().collect();
            let start = words.iter().position(|word| word.contains("bin/")).unwrap_or(0);
            let [path, arguments @ ..] = &words[start..] else { continue };
            let program = path.rsplit("bin/").next().unwrap_or(path).trim_end_matches(".sh");
            if program == "ottla" || scripts.contains(&format!("bin/{program}.sh")) {
                found.push([program].iter().chain(arguments).map(|word| (*word).to_owned()).collect());
            }
        }
    }
    found
}

/// Returns the subcommands and flags of a call, each with the command that it belongs to.
///
/// A subcommand looks like an argument, so a word counts as one if today's command has any subcommand.
fn names(words: &[String], today: &Names) -> Vec<String> {
    let mut command = words[0].clone();
    let mut found = Vec::new();
    for word in &words[1..] {
        let prefix = format!("{command} ");
        let has_subcommands = today.iter().any(|name| name.strip_prefix(&prefix).is_some_and(is_word));
        if let Some(flag) = flag(word) {
            found.push(format!("{command} {flag}"));
        } else if command == "ottla" && word.starts_with("kafka-") {
            found.push(format!("ottla {word}"));
            command = word.clone();
        } else if has_subcommands && is_word(word) {
            command = prefix + word;
            found.push(command.clone());
        }
    }
    found
}

fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_lowercase())
        && text.chars().all(|c| c.is_ascii_lowercase() || c == '-')
}

/// Returns the flag that a word names, without its value.
fn flag(word: &str) -> Option<String> {
    let flag = word.trim_matches(['[', ']']).split('=').next()?;
    let name = flag.strip_prefix('-')?.trim_start_matches('-');
    name.starts_with(|c: char| c.is_ascii_alphabetic()).then(|| flag.to_owned())
}

/// A subcommand also takes the flags of the commands above it.
fn exists(name: &str, today: &Names) -> bool {
    let Some((command, flag)) = name.split_once(" -") else { return today.contains(name) };
    let words: Vec<&str> = command.split(' ').collect();
    (1..=words.len()).any(|depth| today.contains(&format!("{} -{flag}", words[..depth].join(" "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_words_of_ottlas_programs_are_collected() {
        let code = "seq -w 3 | bin/ottla topic create orders -p 1 \\\n  --config='a|b' --json | grep -o x  # --not\n\
                    ID=\"$($NEW/bin/kafka-storage.sh random-uuid)\"; systemctl start ottla --now\n";
        let scripts = Names::from(["bin/kafka-storage.sh".to_owned()]);
        let today = ["ottla topic", "ottla topic list", "kafka-storage format"].map(str::to_owned).into();
        let calls = invocations(code, &scripts);
        let found: Vec<String> = calls.iter().flat_map(|words| names(words, &today)).collect();
        let expected = [
            "ottla topic",
            "ottla topic create",
            "ottla topic create -p",
            "ottla topic create --config",
            "ottla topic create --json",
            "kafka-storage random-uuid",
        ];
        assert_eq!(found, expected);
    }
}
