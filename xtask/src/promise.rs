//! Checks the API compatibility promise by running `cargo semver-checks` between each release and this
//! checkout.
//!
//! The tool compares the rustdoc JSON of two versions of a crate. This module generates the JSON for all
//! crates of a tree in one build, because the tool would rebuild everything for each crate.

mod exhaustive;
mod kept;
mod names;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ottla_harness::tally::Tally;
use ottla_harness::{install, process};

use crate::packages;
use kept::{KEPT, Kept};
use names::Names;

/// The commits whose public API is promised, oldest first, each with its accepted differences.
const RELEASES: [(&str, &[Kept]); 4] = [
    ("3255317872583f083b90ef19c95e4de044e3ba4f", KEPT),
    (LAST_WITH_EXHAUSTIVE_TYPES, &[]),
    ("136d9fea35dd1c3f3b0692d07dcf0c9113ea7c75", &[]),
    ("8cff6c9a999a54b23639e1c745c3885e45ccc318", &[]),
];
/// Every public type that is newer than this release must be able to grow, whether or not a later one has it.
const LAST_WITH_EXHAUSTIVE_TYPES: &str = "14cc7824040ebd6192cffd5e020c0e1d021d11f4";
/// The rustdoc flags that `cargo semver-checks` uses.
const DESCRIBE: &str = "-Z unstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow";
/// The dependencies of `cargo semver-checks` that read rustdoc JSON and run the lints. The others, such as Git and HTTP
/// clients, do no work here. The versions are those for the JSON format of `rust-toolchain.toml`; another format is only slower.
const QUERY_ENGINE: [&str; 14] = [
    "aho-corasick",
    "async-graphql-parser",
    "async-graphql-value",
    "memchr",
    "pest",
    "regex-automata",
    "regex-syntax",
    "ron",
    "rustdoc-types@0.57",
    "serde_json",
    "trustfall",
    "trustfall-rustdoc-adapter@57",
    "trustfall_core",
    "trustfall_rustdoc",
];
const TIMEOUT: Duration = Duration::from_secs(600);

/// Compares this checkout with every release.
pub fn all_releases() -> Result<()> {
    check("promise", &RELEASES)
}

/// Compares this checkout with the newest release, which has the API of the earlier ones too. Only the comparison with
/// those notices the loss of an item that has since moved to another crate and is re-exported.
pub fn newest_release() -> Result<()> {
    check("api", &RELEASES[RELEASES.len() - 1..])
}

fn check(stage: &'static str, releases: &[(&str, &[Kept])]) -> Result<()> {
    let tool = install::cargo_program("cargo-semver-checks", "0.51.0", &QUERY_ENGINE)?;
    let work = process::target().join("promise");
    let current = work.join("current");
    describe(&process::root(), &packages::libraries(&process::root())?, &current)?;
    let names = Names::new(&current);
    let compiler =
        process::checked(Command::new("rustc").arg("--version").current_dir(process::root()), TIMEOUT)?;
    let mut tally = Tally::new(stage);
    tally.check("new public types can grow", || {
        let tree = work.join("tree-exhaustive");
        check_out(LAST_WITH_EXHAUSTIVE_TYPES, &tree)?;
        exhaustive::check(&tree, &process::root())
    });
    for &(commit, kept) in releases {
        let release = &commit[..7];
        let (tree, baseline) = (work.join(format!("tree-{release}")), work.join(release));
        check_out(commit, &tree)?;
        let crates = packages::libraries(&tree)?;
        ensure!(!crates.is_empty(), "commit {release} has no library crates");
        // A release never changes, but the JSON format depends on the compiler.
        install::once(&baseline, &compiler, || describe(&tree, &crates, &baseline))?;
        let released = Names::new(&baseline);
        for name in &crates {
            tally.check(&format!("ottla-{name} keeps its API of {release}"), || {
                compare(&tool, name, &released, &names, kept)
            });
        }
    }
    tally.close()
}

/// Writes the files of a commit to the directory `to`.
fn check_out(commit: &str, to: &Path) -> Result<()> {
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.args(arguments).current_dir(process::root());
        git
    };
    if !process::capture(&mut git(&["cat-file", "-e", commit]), TIMEOUT)?.status.success() {
        bail!(
            "this checkout lacks the released commit {commit}; next: git fetch --unshallow, or git fetch origin {commit}"
        );
    }
    process::empty_dir(to)?;
    let archive = to.with_extension("tar");
    let file = archive.to_str().context("the path is not UTF-8")?;
    process::checked(&mut git(&["archive", "--output", file, commit]), TIMEOUT)?;
    process::checked(Command::new("tar").arg("-xmf").arg(&archive).arg("-C").arg(to), TIMEOUT)?;
    // Use the same dependency versions, so that only Ottla's code differs and dependencies are built once.
    fs::copy(process::root().join("Cargo.lock"), to.join("Cargo.lock"))?;
    Ok(())
}

/// Returns the path of a crate's rustdoc JSON.
fn description(of: &str, at: &Path) -> PathBuf {
    at.join(format!("ottla_{}.json", of.replace('-', "_")))
}

/// Generates the rustdoc JSON of each crate in a tree.
fn describe(tree: &Path, crates: &[String], to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let built = process::target().join("promise").join("build");
    let mut cargo = process::cargo();
    cargo.args(["doc", "--quiet", "--no-deps", "--lib"]).current_dir(tree);
    for name in crates {
        cargo.args(["--package", &format!("ottla-{name}")]);
    }
    // Rustdoc JSON is unstable; `cargo semver-checks` gets it from the stable compiler in the same way.
    cargo.env("CARGO_TARGET_DIR", &built).env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", DESCRIBE);
    if tree != process::root() {
        // Cargo gives a crate the same file names in every tree, and would later take a release's files for
        // those of this checkout. A wrapper, even one that does nothing, gives the workspace's crates other names.
        cargo.env("RUSTC_WORKSPACE_WRAPPER", "env");
    }
    process::stream(&mut cargo)?;
    for name in crates {
        fs::rename(description(name, &built.join("doc")), description(name, to))?;
    }
    Ok(())
}

fn compare(tool: &Path, name: &str, before: &Names, now: &Names, kept: &[Kept]) -> Result<()> {
    let mut tool = Command::new(tool);
    tool.args(["semver-checks", "--release-type", "minor", "--color", "never", "--package"]);
    tool.arg(format!("ottla-{name}")).arg("--baseline-rustdoc").arg(description(name, &before.described_in));
    tool.arg("--current-rustdoc").arg(description(name, &now.described_in));
    let output = process::capture(&mut tool, TIMEOUT)?;
    let found = breaks(&output.stdout);
    ensure!(
        output.status.success() || !found.is_empty(),
        "cargo-semver-checks failed ({}){}",
        output.status,
        output.tail()
    );
    let mut complaints = Vec::new();
    for it in &found {
        // The report of a missing macro does not name its crate.
        let root = format!("ottla_{}::", name.replace('-', "_"));
        let root = if it.lint == "declarative_macro_missing" { root.as_str() } else { "" };
        if let Some(path) = it.missing().map(|path| format!("{root}{path}"))
            && let Some(members) = now.members(&path)
        {
            let released = before.members(&path).unwrap_or_default();
            complaints.extend(
                released.difference(&members).map(|lost| format!("{path} has moved, and lost `{lost}`")),
            );
        } else if !kept.iter().any(|kept| kept.of == name && kept.covers(&it.lint, &it.message)) {
            complaints.push(format!("{}: {}", it.lint, it.message));
        }
    }
    for kept in kept.iter().filter(|kept| kept.of == name) {
        let is_there = |item: &&str| found.iter().any(|it| kept.is_about(item, &it.lint, &it.message));
        for item in kept.items.iter().filter(|item| !is_there(item)) {
            complaints.push(format!(
                "kept.rs: {}: {item}: no longer reported; remove this exception ({})",
                kept.lint, kept.why
            ));
        }
    }
    ensure!(complaints.is_empty(), "{}", complaints.join("\n"));
    Ok(())
}

/// A breaking change that `cargo semver-checks` reported.
#[derive(Debug, PartialEq, Eq)]
struct Break {
    /// The lint's name; see `cargo semver-checks --explain NAME`.
    lint: String,
    message: String,
}

impl Break {
    /// Returns the item's path if it was reported as missing.
    fn missing(&self) -> Option<String> {
        if !self.lint.ends_with("_missing") {
            return None;
        }
        // `struct ottla_log::Log, previously in ...`, or `NAME in file crates/log/src/dir/mod.rs:7`
        let Some((name, file)) =
            self.message.split_once(" in file crates/").filter(|(name, _)| !name.contains(' '))
        else {
            return self.message.split([' ', ',']).nth(1).map(str::to_owned);
        };
        let (of, module) = file.split_once("/src/")?;
        let modules = module.split_once(".rs:")?.0.split('/').filter(|part| !["lib", "mod"].contains(part));
        let root = format!("ottla_{}", of.replace('-', "_"));
        Some([root.as_str()].into_iter().chain(modules).chain([name]).collect::<Vec<_>>().join("::"))
    }
}

/// Parses the failures from the output of `cargo semver-checks`.
fn breaks(output: &str) -> Vec<Break> {
    let (mut all, mut lint, mut is_list) = (Vec::new(), None, false);
    for line in output.lines() {
        if let Some(head) = line.strip_prefix("--- ") {
            is_list = false;
            lint = head.strip_prefix("failure ").and_then(|rest| rest.split(':').next());
        } else if line == "Failed in:" {
            is_list = true;
        } else if let (true, Some(lint), Some(message)) = (is_list, lint, line.strip_prefix("  ")) {
            all.push(Break { lint: lint.to_owned(), message: message.to_owned() });
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "
--- failure function_missing: pub fn removed or renamed ---

Description:
A publicly-visible function cannot be imported by its prior path.

Failed in:
  function ottla_log::dir::open, previously in file crates/log/src/dir/mod.rs:95

--- warning other: not asked ---

Failed in:
  function ottla_log::shown

--- failure pub_module_level_const_missing: pub module-level const is missing ---

Failed in:
  TEXT_LEN in file crates/local-cluster/src/text/mod.rs:9
";

    #[test]
    fn tool_output_is_parsed() {
        let found = breaks(OUTPUT);
        let paths: Vec<_> = found.iter().map(Break::missing).collect();
        let path = |text: &str| Some(text.to_owned());
        assert_eq!(paths, [path("ottla_log::dir::open"), path("ottla_local_cluster::text::TEXT_LEN")]);
        assert_eq!(found[0].lint, "function_missing");
    }

    #[test]
    fn exceptions_match_single_items() {
        let kept = KEPT
            .iter()
            .find(|kept| kept.items.contains(&"variant ApiKey:UnregisterController"))
            .expect("a row");
        assert!(
            kept.covers(kept.lint, "variant ApiKey:UnregisterController in crates/protocol/src/api.rs:43")
        );
        assert!(
            !kept
                .covers(kept.lint, "variant ApiKey:UnregisterControllerToo in crates/protocol/src/api.rs:43")
        );
        assert!(
            !kept.covers(
                "enum_missing",
                "variant ApiKey:UnregisterController in crates/protocol/src/api.rs:43"
            )
        );
    }
}
