//! Checks that a public type which no release has yet can grow: see "Changing the public API" in `CONTRIBUTING.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::packages;

/// Starts a comment that says why a type will never gain a field or a variant.
const CLOSED: &str = "// Exhaustive: ";

/// Fails if the tree `current` has an exhaustive public type that is neither in `released` nor a renamed one.
pub fn check(released: &Path, current: &Path) -> Result<()> {
    let mut known = BTreeSet::new();
    for (_, text) in sources(released)? {
        known.extend(text.lines().filter_map(declared).map(str::to_owned));
    }
    let sources = sources(current)?;
    for (_, text) in &sources {
        let targets = text.split("note = \"renamed to `").skip(1).filter_map(|rest| rest.split('`').next());
        known.extend(targets.filter_map(|path| path.rsplit("::").next()).map(str::to_owned));
    }
    let mut findings = Vec::new();
    for (path, text) in &sources {
        let new = exhaustive_types(text).into_iter().filter(|name| !known.contains(*name));
        findings.extend(new.map(|name| format!("{}: {name}", path.display())));
    }
    ensure!(
        findings.is_empty(),
        "add #[non_exhaustive], a private field or a `{CLOSED}REASON` comment to:\n{}",
        findings.join("\n")
    );
    Ok(())
}

/// Returns the name of the public struct or enum that a line declares.
fn declared(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("pub struct ").or_else(|| line.strip_prefix("pub enum "))?;
    rest.split(|c: char| !c.is_alphanumeric() && c != '_').next()
}

/// Returns the public enums, and the structs with only public named fields, that other crates can use exhaustively.
fn exhaustive_types(text: &str) -> Vec<&str> {
    let lines: Vec<&str> = text.lines().collect();
    let is_exhaustive = |at: usize| {
        let mut above = lines[..at].iter().rev().take_while(|line| line.starts_with(['#', '/']));
        let mut body = lines[at + 1..].iter().take_while(|line| **line != "}");
        let is_private_field = |line: &&str| {
            let field = line.strip_prefix("    ").unwrap_or_default();
            field.starts_with(|c: char| c.is_lowercase() || c == '_') && !field.starts_with("pub ")
        };
        lines[at].ends_with('{')
            && !above.any(|line| *line == "#[non_exhaustive]" || line.starts_with(CLOSED))
            && !body.any(is_private_field)
    };
    (0..lines.len()).filter_map(|at| declared(lines[at]).filter(|_| is_exhaustive(at))).collect()
}

/// Reads the sources of the published library crates.
fn sources(tree: &Path) -> Result<Vec<(PathBuf, String)>> {
    let crates = packages::libraries(tree)?;
    let mut pending: Vec<PathBuf> =
        crates.iter().map(|name| tree.join("crates").join(name).join("src")).collect();
    let mut files = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            for entry in fs::read_dir(path)? {
                pending.push(entry?.path());
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path)?;
            files.push((path, text));
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_types_that_cannot_grow_are_reported() {
        let text = "pub struct Open {\n    /// a\n    pub a: u8,\n}\n\
                    pub struct Sealed {\n    pub a: u8,\n    pub(crate) b: u8,\n}\n\
                    pub enum Plain {\n    A {\n        a: u8,\n    },\n}\n\
                    #[non_exhaustive]\n#[derive(Debug)]\npub enum Marked {\n    A,\n}\n\
                    // Exhaustive: a bit has two values.\npub enum Bit {\n    Zero,\n    One,\n}\n";
        assert_eq!(exhaustive_types(text), ["Open", "Plain"]);
    }
}
