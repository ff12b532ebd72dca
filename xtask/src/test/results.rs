//! Records at which commit each stage last passed, so that `cargo xtask test --all` can continue an earlier run.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use ottla_harness::process;

use super::stages::{STAGES, Tier};

/// One file for each stage that has passed. It contains the commit.
pub struct Results {
    directory: PathBuf,
    /// The checkout's commit, or `None` if it has uncommitted changes.
    commit: Option<String>,
}

impl Results {
    pub fn of_checkout() -> Results {
        Results { directory: process::target().join("passed-stages"), commit: clean_commit() }
    }

    /// Returns true if the stage has passed at this commit, and has not failed since. For a long stage, a commit that differs
    /// only in the documentation counts too.
    pub fn has_passed(&self, stage: &str) -> bool {
        let (Some(commit), Some(passed)) = (&self.commit, self.last_passed(stage)) else { return false };
        let is_long = STAGES.iter().any(|it| it.name == stage && it.tier == Tier::Long);
        passed == *commit
            || (is_long
                && git(&["diff", "--name-only", "--no-renames", &passed, commit, "--"])
                    .is_some_and(|changed| changed.lines().all(is_documentation)))
    }

    /// Records the result of a stage. Nothing is recorded if the checkout changed while the stage ran.
    pub fn record(&self, stage: &str, passed: bool) -> Result<()> {
        if clean_commit() == self.commit { self.write(stage, passed) } else { Ok(()) }
    }

    /// Describes which of these stages have passed at this commit, and which are still open.
    pub fn status(&self, stages: &[&str]) -> String {
        let Some(commit) = &self.commit else {
            return "The checkout has uncommitted changes, so no result is recorded and every stage is open."
                .into();
        };
        let (passed, open): (Vec<&str>, Vec<&str>) = stages.iter().partition(|stage| self.has_passed(stage));
        let with_last_pass = |stage: &&str| match self.last_passed(stage) {
            Some(earlier) => format!("{stage} (last passed at {earlier:.8})"),
            None => (*stage).to_owned(),
        };
        let open: Vec<String> = open.iter().map(with_last_pass).collect();
        let list = |names: String| if names.is_empty() { "none".to_owned() } else { names };
        format!("passed at {commit:.8}: {}\nstill open: {}", list(passed.join(", ")), list(open.join(", ")))
    }

    fn last_passed(&self, stage: &str) -> Option<String> {
        fs::read_to_string(self.directory.join(stage)).ok().map(|commit| commit.trim().to_owned())
    }

    fn write(&self, stage: &str, passed: bool) -> Result<()> {
        let Some(commit) = &self.commit else { return Ok(()) };
        let file = self.directory.join(stage);
        let written = match passed {
            true => {
                fs::create_dir_all(&self.directory).and_then(|()| fs::write(&file, format!("{commit}\n")))
            }
            false if self.has_passed(stage) => fs::remove_file(&file),
            false => Ok(()),
        };
        written.with_context(|| format!("failed to record the result in {}", file.display()))
    }
}

/// The guides and the README of a crate do not count, because long stages run their commands and programs.
fn is_documentation(path: &str) -> bool {
    path.ends_with(".md")
        && !path.starts_with("docs/guides/")
        && (path.starts_with("docs/") || !path.contains('/'))
}

fn git(arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    process::checked(git.args(arguments).current_dir(process::root()), Duration::from_secs(120)).ok()
}

fn clean_commit() -> Option<String> {
    let is_clean = git(&["--no-optional-locks", "status", "--porcelain"])?.is_empty();
    git(&["rev-parse", "HEAD"]).filter(|_| is_clean).map(|commit| commit.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_count_as_documentation() {
        let paths = [
            "README.md",
            "docs/results/tables.md",
            "docs/openapi.json",
            "crates/log/README.md",
            "docs/guides/kubernetes.md",
        ];
        assert_eq!(paths.map(is_documentation), [true, true, false, false, false]);
    }

    #[test]
    fn a_pass_counts_only_at_its_commit_and_until_a_failure() {
        let directory = tempfile::tempdir().unwrap();
        let at = |commit: Option<&str>| Results {
            directory: directory.path().join("passed"),
            commit: commit.map(str::to_owned),
        };
        let (first, second, changed) = (at(Some("111111111")), at(Some("222222222")), at(None));
        first.write("unit", true).unwrap();
        second.write("unit", false).unwrap();
        second.write("sim", true).unwrap();
        second.write("it", true).unwrap();
        second.write("it", false).unwrap();
        changed.write("it", true).unwrap();
        assert_eq!(
            second.status(&["unit", "sim", "it"]),
            "passed at 22222222: sim\nstill open: unit (last passed at 11111111), it"
        );
        assert!(!changed.has_passed("sim") && !changed.has_passed("it"));
    }
}
