//! Which module of a crate may use which: an order inside the crate, as `arrows` has one between the crates.

use super::files::first_test_line;
use super::{Finding, Source};

/// A module at the root of a crate, and those that it may use. They stand before it in their table: so there is no circle.
type Module = (&'static str, &'static [&'static str]);

/// The crates whose modules have an order.
const CRATES: &[(&str, &[Module])] = &[("crates/broker", BROKER), ("crates/system-tests", SYSTEM_TESTS)];

/// From what every part of a node stands on, by what it holds and whom it asks, to what clients meet and what puts it all
/// together. `docs/ARCHITECTURE.md` says what each is.
const BROKER: &[Module] = &[
    ("start_error", &[]),
    ("lifecycle", &[]),
    ("metrics", &[]),
    ("security", &["lifecycle", "metrics", "start_error"]),
    ("config", &["security", "start_error"]),
    ("metadata", &[]),
    ("quota", &["metrics"]),
    ("storage", &["config", "lifecycle", "start_error"]),
    ("partition", &["config", "lifecycle", "metadata", "metrics", "quota", "start_error", "storage"]),
    ("log_manager", &["lifecycle", "metrics", "partition", "storage"]),
    ("controller", &["config", "lifecycle", "metadata", "partition", "security", "start_error", "storage"]),
    ("fetcher", &["config", "lifecycle", "partition"]),
    ("movers", &["controller", "lifecycle", "log_manager", "partition"]),
    ("coordinator", &["config", "lifecycle", "metadata", "metrics", "partition"]),
    ("reply", &["controller"]),
    ("fetch", &["partition", "quota", "reply"]),
    ("share", &["config", "coordinator", "lifecycle", "metadata", "metrics", "partition", "reply"]),
    ("telemetry", &["metrics"]),
    ("services", PARTS),
    ("observe", &["controller", "lifecycle", "metrics", "partition", "security", "services", "share"]),
    (
        "request",
        &[
            "controller",
            "coordinator",
            "fetch",
            "lifecycle",
            "metadata",
            "metrics",
            "partition",
            "quota",
            "reply",
            "security",
            "services",
            "share",
            "telemetry",
        ],
    ),
    (
        "handle",
        &[
            "config",
            "controller",
            "coordinator",
            "fetch",
            "metadata",
            "partition",
            "quota",
            "reply",
            "request",
            "security",
            "services",
            "share",
            "telemetry",
        ],
    ),
    ("dispatch", &["controller", "handle", "quota", "reply", "request"]),
    ("status_doc", &["dispatch"]),
    (
        "network",
        &[
            "controller",
            "coordinator",
            "dispatch",
            "fetch",
            "lifecycle",
            "metrics",
            "quota",
            "reply",
            "request",
            "security",
            "services",
            "share",
            "start_error",
            "telemetry",
        ],
    ),
    ("metadata_publisher", PARTS),
    ("node", ALL_BUT_NODE),
];

const PARTS: &[&str] = &[
    "config",
    "controller",
    "coordinator",
    "fetch",
    "fetcher",
    "lifecycle",
    "log_manager",
    "metadata",
    "metrics",
    "movers",
    "partition",
    "quota",
    "security",
    "share",
    "storage",
    "telemetry",
];

const ALL_BUT_NODE: &[&str] = &[
    "config",
    "controller",
    "coordinator",
    "fetch",
    "fetcher",
    "lifecycle",
    "log_manager",
    "metadata",
    "metadata_publisher",
    "metrics",
    "movers",
    "network",
    "observe",
    "partition",
    "quota",
    "request",
    "security",
    "services",
    "share",
    "start_error",
    "storage",
    "telemetry",
];

/// First what the judges stand on, then the judges, who do not use one another.
const SYSTEM_TESTS: &[Module] = &[
    ("process", &[]),
    ("build", &[]),
    ("install", &[]),
    ("frame", &[]),
    ("tally", &[]),
    ("batch", &["frame"]),
    ("dist", &["process"]),
    ("results", &["process"]),
    ("schema", &["process"]),
    ("machine", &["process"]),
    ("peers", &["install", "machine", "process"]),
    ("certificates", &["machine", "process"]),
    ("issuer", &["process"]),
    ("librdkafka", &["machine", "process"]),
    ("server", &["build", "frame", "peers", "process"]),
    ("cluster", &["batch", "frame", "machine", "peers", "process", "server"]),
    ("programs", &["install", "machine", "peers", "process"]),
    ("word_count", &["peers", "programs"]),
    ("share_members", &["peers", "programs"]),
    ("clients", &["install", "machine", "peers", "process"]),
    ("fixtures", &[]),
    ("bench", GROUND),
    ("chaos", GROUND),
    ("compat", GROUND),
    ("docs", GROUND),
    ("it", GROUND),
    ("fuzz", &["compat", "machine", "process", "schema", "tally"]),
];

const GROUND: &[&str] = &[
    "batch",
    "build",
    "certificates",
    "clients",
    "cluster",
    "dist",
    "fixtures",
    "frame",
    "install",
    "issuer",
    "librdkafka",
    "machine",
    "peers",
    "process",
    "programs",
    "results",
    "schema",
    "server",
    "share_members",
    "tally",
    "word_count",
];

/// Every use of a module that its user's row does not have.
pub fn check(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (dir, table) in CRATES {
        findings.extend(circles(table).into_iter().map(|what| Finding::new(*dir, what)));
        let root = format!("{dir}/src/");
        for source in sources {
            let Some(path) = source.path.strip_prefix(&root).and_then(|path| path.strip_suffix(".rs")) else {
                continue;
            };
            let text = source.text.as_deref().unwrap_or_default();
            let faults = file(table, path, text);
            findings.extend(
                faults.into_iter().map(|(line, what)| Finding::new(format!("{}:{line}", source.path), what)),
            );
        }
    }
    findings
}

/// Rows that name a module which does not stand before them.
fn circles(table: &[Module]) -> Vec<String> {
    let mut found = Vec::new();
    for (at, (name, uses)) in table.iter().enumerate() {
        for used in uses.iter().filter(|used| !table[..at].iter().any(|(before, _)| before == *used)) {
            found.push(format!(
                "`{name}` may use `{used}`, which does not stand before it: that closes a circle"
            ));
        }
    }
    found
}

/// What one file uses and may not, by line. `path` begins at the crate's root and has no suffix.
fn file(table: &[Module], path: &str, text: &str) -> Vec<(usize, String)> {
    let mut place: Vec<&str> = path.split('/').filter(|part| *part != "mod").collect();
    // The root puts the modules together; tests do what they like.
    if matches!(place[..], ["lib" | "main"]) || place.contains(&"tests") {
        return Vec::new();
    }
    place.retain(|part| !part.is_empty());
    let Some(own) = place.first() else { return Vec::new() };
    let Some((_, allowed)) = table.iter().find(|(name, _)| name == own) else {
        return vec![(1, format!("the module `{own}` has no row in xtask/src/tidy/modules.rs: give it one"))];
    };
    let mut found = Vec::new();
    for (line, used) in uses(text, place.len()) {
        let known = table.iter().any(|(name, _)| *name == used);
        if known && used != *own && !allowed.contains(&used.as_str()) {
            let all = if allowed.is_empty() { "no other module".to_owned() } else { allowed.join(", ") };
            found.push((line, format!("`{own}` uses `{used}`: it may use only {all}")));
        }
    }
    found
}

/// The names at the crate's root that a file `depth` modules below it uses, with their lines.
fn uses(text: &str, depth: usize) -> Vec<(usize, String)> {
    let code: Vec<&str> = text
        .lines()
        .take(first_test_line(text))
        .map(|line| line.split("//").next().unwrap_or_default())
        .collect();
    let code = code.join("\n");
    let mut found = Vec::new();
    for start in ["crate::".to_owned(), "super::".repeat(depth)] {
        for (at, _) in code.match_indices(&start) {
            if code[..at].ends_with(|c: char| c.is_alphanumeric() || "_$:".contains(c)) {
                continue;
            }
            let line = code[..at].matches('\n').count() + 1;
            found.extend(first_names(&code[at + start.len()..]).into_iter().map(|name| (line, name)));
        }
    }
    found
}

/// `a` of `a::b`; `a` and `c` of `{a::{b, d}, c}`.
fn first_names(path: &str) -> Vec<String> {
    let name = |text: &str| -> String {
        text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
    };
    let Some(group) = path.strip_prefix('{') else { return vec![name(path)] };
    let (mut depth, mut names, mut from) = (0, Vec::new(), 0);
    for (at, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            ',' | '}' if depth == 0 => {
                names.push(name(&group[from..at]));
                from = at + 1;
                if c == '}' {
                    break;
                }
            }
            '}' => depth -= 1,
            _ => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &[Module] = &[("low", &[]), ("middle", &["low"]), ("high", &["low", "middle"])];

    #[test]
    fn the_tables_have_no_circle_and_one_is_found() {
        for (dir, table) in CRATES {
            assert_eq!(circles(table), Vec::<String>::new(), "{dir}");
        }
        assert_eq!(circles(&[("it", &["compat"]), ("compat", &["it"])]).len(), 1);
        assert_eq!(circles(&[("a", &["c"]), ("b", &["a"]), ("c", &["b"])]).len(), 1);
        assert_eq!(circles(&[("a", &["a"])]).len(), 1);
    }

    #[test]
    fn whichever_file_closes_a_circle_is_named_with_its_line() {
        assert!(file(TABLE, "middle", "//! Head.\nuse crate::low::Thing;\n").is_empty());
        let found = file(TABLE, "low/deep", "//! Head.\nuse crate::middle::Thing;\n");
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].0, 2);
        assert_eq!(file(TABLE, "newcomer/mod", "//! Head.\n").len(), 1);
        assert!(file(TABLE, "lib", "use crate::high::Thing;\n").is_empty());
    }

    #[test]
    fn names_are_found_however_they_are_written() {
        let faults = |path: &str, text: &str| file(TABLE, path, text).len();
        assert_eq!(faults("low", "use crate::{\n    high::{a, b},\n    low,\n    middle,\n};\n"), 2);
        assert_eq!(faults("low", "fn f() { crate::high::run(); super::middle::run() }\n"), 2);
        assert_eq!(faults("low/mod", "use super::high;\n"), 1);
        assert_eq!(faults("low/deep", "use super::high;\nuse super::super::high;\n"), 1);
        assert_eq!(faults("low", "// crate::high\nuse other_crate::high;\n"), 0);
        assert_eq!(faults("low", "//! Head.\n#[cfg(test)]\nmod tests {\n    use crate::high;\n}\n"), 0);
    }
}
