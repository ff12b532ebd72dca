//! Checks the dependencies between the modules of a crate, as `layers` does between crates.

use super::files::first_test_line;
use super::{Finding, Source};

/// A top-level module and the modules that it may use. Those must come earlier in the table, which rules out
/// cycles.
type Module = (&'static str, &'static [&'static str]);

/// The crates whose modules are ordered.
const CRATES: &[(&str, &[Module])] = &[
    ("crates/broker", BROKER),
    ("crates/tests/basic-tests", SYSTEM_TESTS),
    ("crates/tests/system-tests", SYSTEM_TESTS),
];

/// The broker's executor, which every module may use.
const EVENT_LOOP: &str = "event_loop";

/// The broker's modules, from the foundations through state and cluster communication to request handling and
/// node assembly. `docs/internals/architecture.md` describes each.
const BROKER: &[Module] = &[
    (EVENT_LOOP, &[]),
    ("start_error", &[]),
    ("lifecycle", &[]),
    ("alarms", &[]),
    ("audit", &["lifecycle"]),
    ("security", &["alarms", "audit", "lifecycle", "start_error"]),
    ("config", &["alarms", "security", "start_error"]),
    ("metadata", &[]),
    ("storage", &["alarms", "config", "lifecycle", "start_error"]),
    ("partition", &["alarms", "config", "lifecycle", "metadata", "start_error", "storage"]),
    ("log_manager", &["lifecycle", "partition", "storage"]),
    ("mirror", &["lifecycle", "partition"]),
    (
        "controller",
        &[
            "alarms",
            "config",
            "lifecycle",
            "metadata",
            "mirror",
            "partition",
            "security",
            "start_error",
            "storage",
        ],
    ),
    ("fetcher", &["config", "lifecycle", "partition"]),
    ("movers", &["controller", "lifecycle", "log_manager", "partition"]),
    ("coordinator", &["config", "lifecycle", "metadata", "partition", "security", "storage"]),
    ("balancer", &["controller", "coordinator", "partition"]),
    ("repair", &["alarms", "controller", "coordinator", "lifecycle", "partition", "storage"]),
    ("tier", &["config", "controller", "lifecycle", "partition", "start_error"]),
    ("http_port", &["audit", "controller", "lifecycle", "metadata", "security", "start_error"]),
    (
        "registry",
        &[
            "alarms",
            "audit",
            "http_port",
            "config",
            "controller",
            "coordinator",
            "lifecycle",
            "metadata",
            "mirror",
            "partition",
            "security",
            "start_error",
            "storage",
        ],
    ),
    ("tables", &["controller", "lifecycle", "metadata", "partition", "registry", "start_error"]),
    ("reply", &["controller", "security", "storage"]),
    ("fetch", &["coordinator", "partition", "reply", "storage"]),
    ("share", &["config", "coordinator", "lifecycle", "metadata", "partition", "reply", "storage"]),
    ("services", PARTS),
    ("audit_writer", &["audit", "services"]),
    (
        "observe",
        &[
            "alarms",
            "config",
            "controller",
            "coordinator",
            "lifecycle",
            "partition",
            "repair",
            "security",
            "services",
            "share",
            "storage",
        ],
    ),
    (
        "request",
        &[
            "controller",
            "coordinator",
            "fetch",
            "lifecycle",
            "metadata",
            "partition",
            "reply",
            "security",
            "services",
            "share",
        ],
    ),
    (
        "handle",
        &[
            "audit",
            "config",
            "controller",
            "coordinator",
            "fetch",
            "metadata",
            "partition",
            "registry",
            "repair",
            "reply",
            "request",
            "security",
            "services",
            "share",
            "storage",
        ],
    ),
    ("dispatch", &["controller", "handle", "reply", "request", "security", "storage"]),
    ("status_doc", &["dispatch"]),
    (
        "network",
        &[
            "config",
            "controller",
            "coordinator",
            "dispatch",
            "fetch",
            "lifecycle",
            "reply",
            "request",
            "security",
            "services",
            "share",
            "start_error",
        ],
    ),
    ("http_api", &["controller", "http_port", "registry", "request", "security", "services"]),
    ("metadata_publisher", PARTS),
    ("node", ALL_BUT_NODE),
];

const PARTS: &[&str] = &[
    "alarms",
    "audit",
    "config",
    "controller",
    "coordinator",
    "fetch",
    "fetcher",
    "lifecycle",
    "log_manager",
    "metadata",
    "mirror",
    "movers",
    "partition",
    "registry",
    "repair",
    "security",
    "share",
    "storage",
    "tables",
    "tier",
];

const ALL_BUT_NODE: &[&str] = &[
    "tables",
    "audit",
    "audit_writer",
    "balancer",
    "config",
    "controller",
    "coordinator",
    "fetch",
    "fetcher",
    "http_api",
    "http_port",
    "lifecycle",
    "log_manager",
    "metadata",
    "metadata_publisher",
    "movers",
    "network",
    "observe",
    "partition",
    "registry",
    "repair",
    "request",
    "security",
    "services",
    "share",
    "start_error",
    "storage",
    "tier",
];

/// The support modules first, then the test suites.
const SYSTEM_TESTS: &[Module] = &[
    ("process", &[]),
    ("build", &[]),
    ("install", &[]),
    ("frame", &[]),
    ("tally", &[]),
    ("ports", &["process"]),
    ("retry", &[]),
    ("client", &["frame", "retry"]),
    ("node", &["process", "retry"]),
    ("batch", &["client", "frame"]),
    ("dist", &["process"]),
    ("releases", &["install", "process"]),
    ("results", &["process"]),
    ("schema", &["process"]),
    ("machine", &["process"]),
    ("peers", &["install", "machine", "ports", "process"]),
    ("certificates", &["machine", "process"]),
    ("issuer", &["process"]),
    ("kdc", &["machine", "ports", "process", "retry"]),
    ("librdkafka", &["machine", "process"]),
    ("server", &["build", "frame", "node", "peers", "ports", "process"]),
    ("entry", &[]),
    ("commands", &["dist", "process", "server"]),
    ("cluster", &["batch", "client", "frame", "machine", "node", "peers", "process", "retry", "server"]),
    ("programs", &["install", "machine", "peers", "process", "retry"]),
    ("word_count", &["peers", "programs"]),
    ("share_members", &["peers", "programs"]),
    ("clients", &["install", "machine", "peers", "process"]),
    ("store", &["client", "clients", "cluster", "frame", "install", "machine", "process", "server"]),
    ("registry", &["batch", "client", "cluster", "frame", "process", "server"]),
    (
        "disaster",
        &[
            "batch", "client", "clients", "cluster", "frame", "machine", "peers", "process", "programs",
            "server", "store",
        ],
    ),
    ("table_readers", &["cluster", "install", "machine", "process", "registry", "server", "store"]),
    ("fixtures", &[]),
    ("guide", &["dist"]),
    ("bench", SUPPORT),
    ("chaos", SUPPORT),
    ("compat", SUPPORT),
    ("docs", SUPPORT),
    ("it", SUPPORT),
    ("fuzz", &["compat", "machine", "process", "schema", "tally"]),
];

const SUPPORT: &[&str] = &[
    "batch",
    "build",
    "certificates",
    "client",
    "clients",
    "cluster",
    "commands",
    "disaster",
    "dist",
    "fixtures",
    "frame",
    "guide",
    "install",
    "issuer",
    "kdc",
    "librdkafka",
    "machine",
    "peers",
    "process",
    "programs",
    "registry",
    "releases",
    "results",
    "retry",
    "schema",
    "server",
    "share_members",
    "store",
    "table_readers",
    "tally",
    "word_count",
];

/// Returns every use of a module that the table does not allow.
pub fn check(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (dir, table) in CRATES {
        findings.extend(cycles(table).into_iter().map(|message| Finding::new(*dir, message)));
        let root = format!("{dir}/src/");
        for source in sources {
            let Some(path) = source.path.strip_prefix(&root).and_then(|path| path.strip_suffix(".rs")) else {
                continue;
            };
            let text = source.text.as_deref().unwrap_or_default();
            let faults = file(table, path, text);
            findings.extend(
                faults
                    .into_iter()
                    .map(|(line, message)| Finding::new(format!("{}:{line}", source.path), message)),
            );
        }
    }
    findings
}

/// Returns the rows that use a module which does not come before them.
fn cycles(table: &[Module]) -> Vec<String> {
    let mut found = Vec::new();
    for (at, (name, uses)) in table.iter().enumerate() {
        for used in uses.iter().filter(|used| !table[..at].iter().any(|(before, _)| before == *used)) {
            found
                .push(format!("`{name}` lists `{used}`, which does not come before it: this allows a cycle"));
        }
    }
    found
}

/// Returns the forbidden uses in one file, by line. `path` is relative to `src` and has no extension.
fn file(table: &[Module], path: &str, text: &str) -> Vec<(usize, String)> {
    let mut place: Vec<&str> = path.split('/').filter(|part| *part != "mod").collect();
    // The crate root and tests may use any module.
    if matches!(place[..], ["lib" | "main"]) || place.contains(&"tests") {
        return Vec::new();
    }
    place.retain(|part| !part.is_empty());
    let Some(own) = place.first() else { return Vec::new() };
    let Some((_, allowed)) = table.iter().find(|(name, _)| name == own) else {
        return vec![(1, format!("the module `{own}` has no row in xtask/src/tidy/modules.rs: add one"))];
    };
    let mut found = Vec::new();
    for (line, used) in uses(text, place.len()) {
        // The root re-exports some types under their module's name: `crate::Node` is `crate::node::Node`.
        let used = used.to_lowercase();
        let known = table.iter().any(|(name, _)| *name == used);
        if known && used != *own && used != EVENT_LOOP && !allowed.contains(&used.as_str()) {
            let all = if allowed.is_empty() { "no other module".to_owned() } else { allowed.join(", ") };
            found.push((line, format!("`{own}` uses `{used}`: it may use only {all}")));
        }
    }
    found
}

/// Returns the top-level names, with line numbers, that a file `depth` modules below the crate root uses.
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

/// Returns the first segment of each path: `a` for `a::b`; `a` and `c` for `{a::{b, d}, c}`.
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
    fn tables_are_acyclic_and_cycles_are_detected() {
        for (dir, table) in CRATES {
            assert_eq!(cycles(table), Vec::<String>::new(), "{dir}");
        }
        assert_eq!(cycles(&[("it", &["compat"]), ("compat", &["it"])]).len(), 1);
        assert_eq!(cycles(&[("a", &["c"]), ("b", &["a"]), ("c", &["b"])]).len(), 1);
        assert_eq!(cycles(&[("a", &["a"])]).len(), 1);
    }

    #[test]
    fn forbidden_use_is_reported_with_its_line() {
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
        assert_eq!(faults("low", "use crate::High;\n"), 1);
        assert_eq!(faults("low/mod", "use super::high;\n"), 1);
        assert_eq!(faults("low/deep", "use super::high;\nuse super::super::high;\n"), 1);
        assert_eq!(faults("low", "// crate::high\nuse other_crate::high;\n"), 0);
        assert_eq!(faults("low", "//! Head.\n#[cfg(test)]\nmod tests {\n    use crate::high;\n}\n"), 0);
    }
}
