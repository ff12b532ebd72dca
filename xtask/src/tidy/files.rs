//! Checks every Rust file: it has a module doc, a bounded length and no stubs, and uses files, unsafe code or
//! the clock only where that is allowed.

use super::{Finding, Source};

/// The maximum number of lines in a hand-written file.
const MAX_LINES: usize = 800;
const GENERATED: &[&str] = &[
    "/messages/",
    "/metadata_records/",
    "/coordinator_records/",
    "/control_records/",
    "/consumer_protocol/",
];

/// Crates that may use `std::fs`.
const FILES: &[&str] = &[
    "platform",
    "log",
    "quorum",
    "format",
    "remote-storage",
    "security",
    "admin",
    "backup",
    "iceberg",
    "cli",
    "tools",
    "record-tools",
    "server",
    "local-cluster",
    "harness",
    "basic-tests",
    "system-tests",
    "testing",
];

/// Sans-I/O crates: the caller provides time, threads, sockets and randomness.
const PURE: &[&str] = &[
    "audit",
    "protocol",
    "raft",
    "replication",
    "tables",
    "tiering",
    "replica",
    "coordinator",
    "groups",
    "transactions",
    "share",
    "metadata",
    "controller",
    "security",
    "kerberos",
    "registry",
    "import",
];
const IMPURE: &[&str] = &[
    "Instant::now",
    "SystemTime::now",
    "clock::now_ms",
    "std::net",
    "std::thread",
    "new_v4(",
    "std::env",
    "std::process",
];

// Split in two, so that this file does not match itself.
const STUBS: &[&str] = &[concat!("todo", "!("), concat!("unimplemented", "!("), concat!("dbg", "!(")];
const IGNORED: &str = concat!("#[", "ignore]");
const IGNORED_WITH_REASON: &str = concat!("#[", "ignore =");

/// The document that must list every ignored test by file and name.
const LIST: &str = "docs/internals/testing.md";
const UNSAFE_FILES: &[&str] = &[
    "crates/log/src/map.rs",
    "crates/internal/platform/src/linux/data.rs",
    "crates/remote-storage/src/format/oaep.rs",
];
const UNSAFE: &[&str] = &[
    concat!("unsafe", " {"),
    concat!("unsafe", " fn"),
    concat!("unsafe", " impl"),
    concat!("unsafe", " extern"),
    concat!("allow(", "unsafe_code)"),
];

/// Returns every violation.
pub fn check(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let list = sources.iter().find(|s| s.path == LIST).and_then(|s| s.text.as_deref()).unwrap_or_default();
    for source in sources.iter().filter(|s| s.path.ends_with(".rs")) {
        match &source.text {
            Some(text) => {
                rust(&source.path, text, &mut findings);
                listed(&source.path, text, list, &mut findings);
            }
            None => findings.push(Finding::new(&source.path, "is not UTF-8")),
        }
    }
    findings
}

fn rust(path: &str, text: &str, findings: &mut Vec<Finding>) {
    let mut find = |line: Option<usize>, message: String| {
        let place = line.map_or_else(|| path.to_owned(), |n| format!("{path}:{}", n + 1));
        findings.push(Finding { place, message });
    };
    // A crate's front page is its README.
    if !text.starts_with("//! ") && !text.starts_with("#![doc = include_str!(\"../README.md\")]") {
        find(None, "must begin with a `//!` comment that describes the file".into());
    }
    let length = text.lines().count();
    let generated =
        GENERATED.iter().any(|dir| path.contains(dir)) || text.lines().next().is_some_and(is_generated);
    if length > MAX_LINES && !generated {
        find(None, format!("{length} lines, more than {MAX_LINES}: split the file"));
    }
    let in_crates =
        ["crates/internal/", "crates/tests/", "crates/"].iter().find_map(|dir| path.strip_prefix(dir));
    let crate_name = in_crates.and_then(|path| path.split('/').next());
    let is_in_tests = in_crates.unwrap_or(path).contains("/tests/");
    // Benchmarks against other libraries are separate programs.
    let is_test_code = is_in_tests || path.contains("/comparison/");
    let is_source = path.contains("/src/") && !path.ends_with("/tests.rs") && !is_test_code;
    let allows_unsafe = UNSAFE_FILES.contains(&path);
    let tests_from = first_test_line(text);
    for (number, line) in text.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        if let Some(stub) = STUBS.iter().find(|s| code.contains(**s)) {
            find(Some(number), format!("`{stub}`: finish it"));
        }
        if code.contains(IGNORED) {
            find(
                Some(number),
                format!("an ignored test must give a reason: `{IGNORED_WITH_REASON} \"...\"]`"),
            );
        }
        // Tests may count allocations, which needs a custom allocator.
        if !allows_unsafe && !is_in_tests && UNSAFE.iter().any(|u| code.contains(u)) {
            find(Some(number), format!("unsafe code is allowed only in {}", UNSAFE_FILES.join(", ")));
        }
        let Some(crate_name) = crate_name.filter(|_| is_source && number < tests_from) else { continue };
        // That file implements the log's `Disk` trait, whose signatures name a standard file.
        let wraps_disk = path == "crates/broker/src/storage/watched_disk.rs";
        if !FILES.contains(&crate_name) && !wraps_disk && names_files(code) {
            find(Some(number), format!("{crate_name} may not access files: only {} may", FILES.join(", ")));
        }
        if PURE.contains(&crate_name)
            && let Some(word) = IMPURE.iter().find(|w| code.contains(**w))
        {
            find(Some(number), format!("{crate_name} is sans-I/O and may not use `{word}`: pass it in"));
        }
    }
}

/// Checks that every ignored test is listed in [`LIST`].
fn listed(path: &str, text: &str, list: &str, findings: &mut Vec<Finding>) {
    let lines: Vec<&str> = text.lines().collect();
    for (number, _) in
        lines.iter().enumerate().filter(|(_, line)| line.trim_start().starts_with(IGNORED_WITH_REASON))
    {
        let name = lines[number..].iter().find_map(|line| line.split("fn ").nth(1)?.split('(').next());
        let Some(name) = name else { continue };
        let entry = format!("`{path}`: `{name}`");
        if !list.contains(&entry) {
            let message = format!("an ignored test that is not in {LIST}: list it as {entry}");
            findings.push(Finding::new(format!("{path}:{}", number + 1), message));
        }
    }
}

fn is_generated(head: &str) -> bool {
    head.contains("Generated by `cargo xtask codegen`")
}

fn names_files(code: &str) -> bool {
    code.contains("std::fs") || code.contains("std::{fs") || code.contains("tokio::fs")
}

/// Returns the first line of a file's test module, which is exempt from the I/O rules.
pub(super) fn first_test_line(text: &str) -> usize {
    let mut lines = text.lines().enumerate().peekable();
    while let Some((number, line)) = lines.next() {
        if line.trim() == "#[cfg(test)]"
            && lines.peek().is_some_and(|(_, next)| next.starts_with("mod ") && next.ends_with('{'))
        {
            return number;
        }
    }
    usize::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(path: &str, text: &str) -> usize {
        let mut findings = Vec::new();
        rust(path, text, &mut findings);
        findings.len()
    }

    #[test]
    fn heads_lengths_and_stubs() {
        assert_eq!(faults("crates/log/src/a.rs", "//! Head.\nfn f() {}\n"), 0);
        assert_eq!(faults("crates/log/src/a.rs", "fn f() {}\n"), 1);
        let long = format!("//! Head.\n{}", "\n".repeat(MAX_LINES));
        assert_eq!(faults("crates/log/src/a.rs", &long), 1);
        assert_eq!(faults("crates/protocol/src/messages/a.rs", &long), 0);
        for stub in STUBS {
            assert_eq!(faults("crates/log/src/a.rs", &format!("//! Head.\n{stub})\n")), 1, "{stub}");
            assert_eq!(faults("crates/log/src/a.rs", &format!("//! Head.\n// {stub})\n")), 0, "{stub}");
        }
        assert_eq!(faults("crates/log/tests/a.rs", &format!("//! Head.\n{IGNORED}\n")), 1);
    }

    #[test]
    fn files_unsafe_code_and_clocks_are_restricted() {
        let text = "//! Head.\nuse std::fs::File;\n";
        assert_eq!(faults("crates/log/src/a.rs", text), 0);
        assert_eq!(faults("crates/broker/src/a.rs", text), 1);
        assert_eq!(faults("crates/broker/tests/a.rs", text), 0);
        assert_eq!(
            faults("crates/broker/src/a.rs", &format!("//! Head.\n#[cfg(test)]\nmod tests {{\n{text}")),
            0
        );
        assert_eq!(faults("crates/raft/src/a.rs", "//! Head.\nlet t = Instant::now();\n"), 1);
        for word in UNSAFE {
            assert_eq!(faults("crates/log/src/map.rs", &format!("//! Head.\n{word}\n")), 0);
            assert_eq!(faults("crates/log/src/segment.rs", &format!("//! Head.\n{word}\n")), 1);
        }
    }

    #[test]
    fn ignored_tests_must_be_listed() {
        let text = format!("{IGNORED_WITH_REASON} \"needs a JDK\"]\nfn judged() {{\n");
        let found = |list: &str| {
            let mut findings = Vec::new();
            listed("crates/x/tests/y.rs", &text, list, &mut findings);
            findings.into_iter().map(|f| f.place).collect::<Vec<_>>()
        };
        assert_eq!(found("| `crates/x/tests/y.rs`: `judged` | a JDK |"), Vec::<String>::new());
        assert_eq!(found("| `crates/x/tests/y.rs`: `other` | a JDK |"), ["crates/x/tests/y.rs:1"]);
    }
}
