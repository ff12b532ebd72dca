//! The syntax of `krb5.conf`. MIT Kerberos and Java each accept files that the other rejects, and one file usually serves
//! both, so this reader accepts the syntax of either.

use std::collections::HashSet;

use super::ConfigFiles;
use crate::error::{KerberosError, Result};

/// Limits on includes, which may form a cycle.
const MAX_INCLUDE_DEPTH: usize = 8;
const MAX_FILES: usize = 256;
/// The limit on nested braces. Real files have two levels.
const MAX_NESTING: usize = 8;
const REMARK: [char; 2] = ['#', ';'];
const FINAL: char = '*';

/// The section, any subsections, and the key.
type Path = Vec<String>;

/// The values of a configuration, in the order of its files.
#[derive(Debug, Clone, Default)]
pub(super) struct Profile(Vec<(Path, String)>);

impl Profile {
    pub(super) fn parse(text: &str, files: &dyn ConfigFiles) -> Result<Profile> {
        let mut parser = Parser::new(files);
        parser.read(text, 0)?;
        Ok(parser.profile)
    }

    /// Reads a list of files. What one of them marks as final, the later ones cannot add to.
    pub(super) fn load(paths: &[&str], files: &dyn ConfigFiles) -> Result<Profile> {
        let mut parser = Parser::new(files);
        for path in paths {
            parser.include(path, 0)?;
            parser.closed.extend(parser.marked.drain(..));
        }
        Ok(parser.profile)
    }

    pub(super) fn all<'a>(&'a self, path: &[&str]) -> Vec<&'a str> {
        self.0.iter().filter(|(known, _)| known == path).map(|(_, value)| value.as_str()).collect()
    }

    pub(super) fn first(&self, path: &[&str]) -> Option<&str> {
        self.all(path).first().copied().filter(|value| !value.is_empty())
    }

    pub(super) fn replace(&mut self, path: &[&str], value: String) {
        self.0.retain(|(known, _)| known != path);
        self.0.push((path.iter().map(|part| (*part).to_owned()).collect(), value));
    }
}

struct Parser<'a> {
    files: &'a dyn ConfigFiles,
    files_read: usize,
    profile: Profile,
    /// What the current file of the list and its includes mark as final.
    marked: Vec<Path>,
    /// What the earlier files of the list marked as final.
    closed: HashSet<Path>,
}

impl<'a> Parser<'a> {
    fn new(files: &'a dyn ConfigFiles) -> Parser<'a> {
        Parser {
            files,
            files_read: 0,
            profile: Profile::default(),
            marked: Vec::new(),
            closed: HashSet::new(),
        }
    }

    fn include(&mut self, path: &str, depth: usize) -> Result<()> {
        self.files_read += 1;
        if depth > MAX_INCLUDE_DEPTH || self.files_read > MAX_FILES {
            return Err(KerberosError::invalid(format!("{path}: too many includes; check them for a cycle")));
        }
        let text =
            self.files.read(path).map_err(|error| KerberosError::invalid(format!("{path}: {error}")))?;
        self.read(&text, depth).map_err(|error| error.context(path))
    }

    fn include_directory(&mut self, directory: &str, depth: usize) -> Result<()> {
        let names = self.files.list(directory);
        let mut names = names.map_err(|error| KerberosError::invalid(format!("{directory}: {error}")))?;
        // This leaves out the backups of editors and package managers.
        let is_plain = |name: &str| name.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_".contains(&c));
        names.retain(|name| is_plain(name) || name.ends_with(".conf") && !name.starts_with('.'));
        names.sort_unstable();
        let directory = directory.trim_end_matches('/');
        names.iter().try_for_each(|name| self.include(&format!("{directory}/{name}"), depth))
    }

    fn read(&mut self, text: &str, depth: usize) -> Result<()> {
        let text = text.trim_start_matches('\u{feff}');
        let lines = text.lines().flat_map(|line| line.split('\r')).map(str::trim).zip(1..);
        let mut lines = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with(REMARK)).peekable();
        let mut path = Path::new();
        // The text after an opening brace at the start of a line is a line of its own.
        let mut after_brace = None;
        while let Some((line, number)) = after_brace.take().or_else(|| lines.next()) {
            let wrong = |why: &str| Err(KerberosError::invalid(format!("line {number}: {why}")));
            if let Some(file) = argument(line, "include") {
                self.include(file, depth + 1)?;
            } else if let Some(directory) = argument(line, "includedir") {
                self.include_directory(directory, depth + 1)?;
            } else if let Some(rest) = line.strip_prefix('[') {
                if path.len() > 1 {
                    return wrong("a section starts before a closing brace");
                }
                let Some((section, rest)) = rest.split_once(']') else {
                    return wrong("the section's name lacks its closing bracket");
                };
                path = vec![section.trim().to_ascii_lowercase()];
                self.mark_if(rest.starts_with(FINAL), &path);
            } else if path.is_empty() {
                // Any text may precede the first section. As in Java, that includes MIT's directive `module`.
            } else if let Some(rest) = line.strip_prefix('}') {
                if path.len() < 2 {
                    return wrong("a closing brace has no opening brace");
                }
                self.mark_if(rest.starts_with(FINAL), &path);
                path.pop();
            } else if let Some((key, value)) = without_remark(line).split_once('=') {
                path.push(key.trim().trim_end_matches(FINAL).to_owned());
                self.mark_if(key.trim().ends_with(FINAL), &path);
                let brace = lines.next_if(|(next, _)| value.is_empty() && next.starts_with('{'));
                after_brace = brace.map(|(next, number)| (without_remark(&next[1..]).trim_start(), number));
                if value.trim() != "{" && brace.is_none() {
                    // Quotes may contain what looks like a remark.
                    let quoted = unquote(line[key.len() + 1..].trim_start());
                    self.add(&path, quoted.unwrap_or_else(|| value.trim().to_owned()));
                    path.pop();
                } else if path.len() > MAX_NESTING + 1 {
                    return wrong("braces are nested too deeply");
                }
            }
        }
        Ok(())
    }

    fn mark_if(&mut self, is_final: bool, path: &[String]) {
        if is_final {
            self.marked.push(path.to_vec());
        }
    }

    fn add(&mut self, path: &[String], value: String) {
        if !(1..=path.len()).any(|length| self.closed.contains(&path[..length])) {
            self.profile.0.push((path.to_vec(), value));
        }
    }
}

/// Returns the argument if the line is this directive, and not a key of the same name.
fn argument<'a>(line: &'a str, directive: &str) -> Option<&'a str> {
    let rest = line.strip_prefix(directive)?.strip_prefix(char::is_whitespace)?.trim_start();
    (!rest.starts_with('=')).then(|| without_remark(rest))
}

/// Removes a remark, which starts with `#` or `;` after a blank.
fn without_remark(text: &str) -> &str {
    let mut starts = text.match_indices(REMARK).map(|(at, _)| at);
    let end = starts.find(|at| text[..*at].ends_with(char::is_whitespace));
    text[..end.unwrap_or(text.len())].trim_end()
}

/// Returns the content of a quoted value. Double quotes have MIT's escapes, and single quotes are Java's.
fn unquote(value: &str) -> Option<String> {
    if let Some(rest) = value.strip_prefix('\'') {
        return rest.split_once('\'').map(|(content, _)| content.trim().to_owned());
    }
    let mut chars = value.strip_prefix('"')?.chars();
    let mut content = String::new();
    while let Some(c) = chars.next().filter(|c| *c != '"') {
        content.push(match (c == '\\').then(|| chars.next()).flatten() {
            Some('n') => '\n',
            Some('t') => '\t',
            Some('b') => '\u{8}',
            escaped => escaped.unwrap_or(c),
        });
    }
    Some(content.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::super::tests::Files;
    use super::*;

    /// Returns each value as `section/key=value`.
    fn listed(profile: &Profile) -> Vec<String> {
        profile.0.iter().map(|(path, value)| format!("{}={value}", path.join("/"))).collect()
    }

    fn parsed(text: &str) -> Vec<String> {
        listed(&Profile::parse(text, &Files(&[("/f", "[f]\nk = v")])).unwrap())
    }

    #[test]
    fn remarks_and_quotes_are_not_part_of_a_value() {
        for (written, value) in [
            ("24h # one day", "24h"),
            ("a b\t; c = d", "a b"),
            ("/a#b;c", "/a#b;c"),
            ("# none", ""),
            (r#""a # b" # c"#, "a # b"),
            (r#""a\"\\\tb"#, "a\"\\\tb"),
            (r#"" a ""#, "a"),
            (r"'a\t ; b' ; c", r"a\t ; b"),
            ("'a", "'a"),
            (r#""{""#, "{"),
        ] {
            assert_eq!(parsed(&format!("[s]\nk = {written}\nn=1")), [&format!("s/k={value}"), "s/n=1"]);
        }
    }

    #[test]
    fn every_layout_gives_the_same_values() {
        for text in [
            "[realms]\nA = {\nkdc = a\nsub = {\nkdc = b\n}\nkdc = c\n}",
            "\u{feff}[realms]\r\nA = {\r\nkdc = a\r\nsub = {\r\nkdc = b\r\n}\r\nkdc = c\r\n}\r\n",
            "[realms]\rA = {\rkdc = a\rsub = {\rkdc = b\r}\rkdc = c\r}",
            "[realms]\nA =\n\n# remark\n{ kdc = a\nsub = # remark\n{ # k = v\nkdc = b\n}\nkdc = c",
            "[ Realms ] # remark\nA = { # remark\nkdc = a\nsub={\nkdc=b\n} # remark\nkdc = c\n}",
            "[realms]*\nA* = {\nkdc* = a\n}*\n[other]\n[realms]\nA = {\nsub = {\nkdc = b\n}\nkdc = c\n}",
            "module /lib/profile.so:x\nk = {\n}\n[realms]\nA = {\nkdc = a\nsub = {\nkdc = b\n}\nkdc = c\n}",
        ] {
            assert_eq!(parsed(text), ["realms/A/kdc=a", "realms/A/sub/kdc=b", "realms/A/kdc=c"], "{text}");
        }
    }

    #[test]
    fn a_directive_is_told_from_a_key() {
        assert_eq!(
            parsed("[s]\ninclude = /f\ninclude\t/f # remark\nk = w"),
            ["s/include=/f", "f/k=v", "s/k=w"]
        );
    }

    #[test]
    fn a_final_mark_hides_the_later_files_of_a_list() {
        let files = Files(&[
            ("/1", "[a]*\n[b]\nk* = 1\nx = {\nk = 1\n}*\ny* = {\n}\n"),
            ("/2", "[a]\nk = 2\n[b]\nk = 2\nn = 2\nx = {\nk = 2\n}\ny = {\nk = 2\n}\nz = {\nk = 2\n}"),
        ]);
        let profile = Profile::load(&["/1", "/2"], &files).unwrap();
        assert_eq!(listed(&profile), ["b/k=1", "b/x/k=1", "b/n=2", "b/z/k=2"]);
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |levels| Profile::parse(&format!("[s]\n{}k = v", "a = {\n".repeat(levels)), &Files(&[]));
        assert_eq!(nested(MAX_NESTING).unwrap().0.len(), 1);
        assert!(nested(MAX_NESTING + 1).unwrap_err().to_string().contains("too deeply"));
    }
}
