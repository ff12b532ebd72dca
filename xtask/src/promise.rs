//! What a program used of the released crates keeps compiling: `cargo semver-checks` between the released commit and this checkout.
//!
//! The tool compares what rustdoc writes about two versions of a crate. That is made here, for all crates of a tree at once: the
//! tool itself would build everything once more for each of them.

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

/// The commits whose public API is promised, each with its accepted differences.
const RELEASES: [(&str, &[Kept]); 2] =
    [("3255317872583f083b90ef19c95e4de044e3ba4f", KEPT), ("14cc7824040ebd6192cffd5e020c0e1d021d11f4", &[])];
/// What the tool asks rustdoc for.
const DESCRIBE: &str = "-Z unstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow";
const PATIENCE: Duration = Duration::from_secs(600);

pub fn run() -> Result<()> {
    let work = process::target().join("promise");
    let current = work.join("current");
    describe(&process::root(), &packages::libraries(&process::root())?, &current)?;
    let names = Names::new(&current);
    let compiler =
        process::checked(Command::new("rustc").arg("--version").current_dir(process::root()), PATIENCE)?;
    let mut tally = Tally::new("promise");
    for (commit, kept) in RELEASES {
        let release = &commit[..7];
        let (tree, baseline) = (work.join(format!("tree-{release}")), work.join(release));
        check_out(commit, &tree)?;
        let crates = packages::libraries(&tree)?;
        ensure!(!crates.is_empty(), "commit {release} has no library crates");
        if commit == RELEASES[RELEASES.len() - 1].0 {
            tally.check("new public types can grow", || exhaustive::check(&tree, &process::root()));
        }
        // A release never changes, but the JSON format depends on the compiler.
        install::once(&baseline, &compiler, || describe(&tree, &crates, &baseline))?;
        for name in &crates {
            tally.check(&format!("ottla-{name} keeps its API of {release}"), || {
                compare(name, &baseline, &current, &names, kept)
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
    if !process::capture(&mut git(&["cat-file", "-e", commit]), PATIENCE)?.status.success() {
        bail!(
            "this checkout lacks the released commit {commit}; next: git fetch --unshallow, or git fetch origin {commit}"
        );
    }
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir_all(to)?;
    let archive = to.with_extension("tar");
    let file = archive.to_str().context("a path that is text")?;
    process::checked(&mut git(&["archive", "--output", file, commit]), PATIENCE)?;
    process::checked(Command::new("tar").arg("-xmf").arg(&archive).arg("-C").arg(to), PATIENCE)?;
    // The same versions of everybody else's crates: what differs is ours, and they are built once.
    fs::copy(process::root().join("Cargo.lock"), to.join("Cargo.lock"))?;
    Ok(())
}

/// The file about a crate.
fn description(of: &str, at: &Path) -> PathBuf {
    at.join(format!("ottla_{}.json", of.replace('-', "_")))
}

/// Has rustdoc write a file about each crate of a tree.
fn describe(tree: &Path, crates: &[String], to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let built = process::target().join("promise").join("build");
    let mut cargo = process::cargo();
    cargo.args(["doc", "--quiet", "--no-deps", "--lib"]).current_dir(tree);
    for name in crates {
        cargo.args(["--package", &format!("ottla-{name}")]);
    }
    // Such files are not a part of stable Rust yet; the tool takes them from the stable compiler in this way, too.
    cargo.env("CARGO_TARGET_DIR", &built).env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", DESCRIBE);
    process::stream(&mut cargo)?;
    for name in crates {
        fs::rename(description(name, &built.join("doc")), description(name, to))?;
    }
    Ok(())
}

fn compare(name: &str, before: &Path, now: &Path, names: &Names, kept: &[Kept]) -> Result<()> {
    let mut tool = Command::new("cargo-semver-checks");
    tool.args(["semver-checks", "--release-type", "minor", "--color", "never", "--package"]);
    tool.arg(format!("ottla-{name}")).arg("--baseline-rustdoc").arg(description(name, before));
    tool.arg("--current-rustdoc").arg(description(name, now));
    let output = process::capture(&mut tool, PATIENCE)?;
    let found = breaks(&output.stdout);
    ensure!(
        output.status.success() || !found.is_empty(),
        "the tool failed ({}){}",
        output.status,
        output.tail()
    );
    let mut complaints = Vec::new();
    for it in &found {
        let is_elsewhere = it.missing().is_some_and(|path| names.lead_to(&path));
        if !is_elsewhere && !kept.iter().any(|kept| kept.of == name && kept.covers(&it.lint, &it.what)) {
            complaints.push(format!("{}: {}", it.lint, it.what));
        }
    }
    for kept in kept.iter().filter(|kept| kept.of == name) {
        let is_there = |item: &&str| found.iter().any(|it| kept.is_about(item, &it.lint, &it.what));
        for item in kept.items.iter().filter(|item| !is_there(item)) {
            complaints.push(format!(
                "kept.rs: {}: {item}: the tool says nothing of it any more ({})",
                kept.lint, kept.why
            ));
        }
    }
    ensure!(complaints.is_empty(), "{}", complaints.join("\n"));
    Ok(())
}

/// Something that may keep a program from compiling.
#[derive(Debug, PartialEq, Eq)]
struct Break {
    /// The tool's name for such things; `cargo semver-checks --explain NAME` says more.
    lint: String,
    what: String,
}

impl Break {
    /// The path of an item that the tool does not find.
    fn missing(&self) -> Option<String> {
        if !self.lint.ends_with("_missing") {
            return None;
        }
        // `struct ottla_log::Log, previously in ...`, or `NAME in file crates/log/src/dir/mod.rs:7`
        let Some((name, file)) =
            self.what.split_once(" in file crates/").filter(|(name, _)| !name.contains(' '))
        else {
            return self.what.split([' ', ',']).nth(1).map(str::to_owned);
        };
        let (of, module) = file.split_once("/src/")?;
        let modules = module.split_once(".rs:")?.0.split('/').filter(|part| !["lib", "mod"].contains(part));
        let root = format!("ottla_{}", of.replace('-', "_"));
        Some([root.as_str()].into_iter().chain(modules).chain([name]).collect::<Vec<_>>().join("::"))
    }
}

/// What the tool complains about.
fn breaks(said: &str) -> Vec<Break> {
    let (mut all, mut lint, mut is_list) = (Vec::new(), None, false);
    for line in said.lines() {
        if let Some(head) = line.strip_prefix("--- ") {
            is_list = false;
            lint = head.strip_prefix("failure ").and_then(|rest| rest.split(':').next());
        } else if line == "Failed in:" {
            is_list = true;
        } else if let (true, Some(lint), Some(what)) = (is_list, lint, line.strip_prefix("  ")) {
            all.push(Break { lint: lint.to_owned(), what: what.to_owned() });
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAID: &str = "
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
    fn what_the_tool_says_is_read() {
        let found = breaks(SAID);
        let paths: Vec<_> = found.iter().map(Break::missing).collect();
        let path = |text: &str| Some(text.to_owned());
        assert_eq!(paths, [path("ottla_log::dir::open"), path("ottla_local_cluster::text::TEXT_LEN")]);
        assert_eq!(found[0].lint, "function_missing");
    }

    #[test]
    fn what_is_kept_is_kept_item_by_item() {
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
