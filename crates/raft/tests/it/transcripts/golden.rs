//! The format of golden transcripts. The tests of `ottla-replication` include this file too.
//!
//! Each file in `testscripts/` is a list of blocks: commands, a `---` line and the expected output.
//! `UPDATE_TRANSCRIPTS=1` rewrites the expected output. Review it before committing, because it is the
//! specification.

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::str::FromStr;

pub trait Stage {
    fn act(&mut self, line: &Line, out: &mut Vec<String>);
    fn summary(&mut self) -> String;
}

/// One command line: a verb and `key=value` arguments.
pub struct Line<'a> {
    pub verb: &'a str,
    args: HashMap<&'a str, &'a str>,
}

impl<'a> Line<'a> {
    pub fn parse(line: &'a str) -> Self {
        let mut parts = line.split_whitespace();
        let verb = parts.next().expect("a verb");
        let args = parts.map(|part| part.split_once('=').unwrap_or((part, ""))).collect();
        Self { verb, args }
    }

    pub fn has(&self, key: &str) -> bool {
        self.args.contains_key(key)
    }

    pub fn text(&self, key: &str) -> Option<&'a str> {
        self.args.get(key).copied()
    }

    pub fn get<T: FromStr>(&self, key: &str) -> Option<T> {
        self.text(key).map(|text| text.parse().unwrap_or_else(|_| panic!("{key}={text} is not right")))
    }

    pub fn or<T: FromStr>(&self, key: &str, default: T) -> T {
        self.get(key).unwrap_or(default)
    }
}

fn play(text: &str, stage: &mut impl Stage) -> String {
    let mut out = Vec::new();
    for block in text.trim_end().split("\n\n") {
        let commands: Vec<&str> = block.lines().take_while(|line| *line != "---").collect();
        let mut lines: Vec<String> = commands.iter().map(|line| (*line).to_owned()).collect();
        let acting: Vec<&&str> = commands.iter().filter(|line| !line.starts_with('#')).collect();
        if !acting.is_empty() {
            lines.push("---".to_owned());
            for command in acting {
                stage.act(&Line::parse(command), &mut lines);
            }
            lines.push(stage.summary());
        }
        out.push(lines.join("\n"));
    }
    out.join("\n\n") + "\n"
}

pub fn transcript(name: &str, stage: &mut impl Stage) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts/testscripts").join(name);
    let text = fs::read_to_string(&path).expect("the transcript is there");
    let played = play(&text, stage);
    if std::env::var_os("UPDATE_TRANSCRIPTS").is_some() {
        fs::write(&path, &played).expect("the transcript can be written");
    } else {
        assert!(text == played, "{name} went otherwise:\n{}", difference(&text, &played));
    }
}

fn difference(expected: &str, found: &str) -> String {
    let mut out = String::new();
    let (mut left, mut right) = (expected.lines(), found.lines());
    loop {
        match (left.next(), right.next()) {
            (None, None) => return out,
            (a, b) if a == b => out += &format!("  {}\n", a.unwrap_or_default()),
            (a, b) => out += &format!("- {}\n+ {}\n", a.unwrap_or_default(), b.unwrap_or_default()),
        }
    }
}
