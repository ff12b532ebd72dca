//! `released-programs`: a program that follows the user docs of the released commit keeps working.
//!
//! The docs and examples come from the git history, so an edit of today's pages cannot hide a break. The release itself is
//! not built. A deliberate break is listed beside the check that it fails, with its upgrade step in the changelog.

mod commands;
mod keys;
mod metrics;
mod routes;
mod rust;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::disaster::lab::{self, Lab};
use crate::guide::markdown;
use crate::releases::{self, RELEASED};
use crate::tally::Tally;
use crate::{dist, process};

/// The pages for users, apart from those in `docs/guides`.
const PAGES: [&str; 8] = [
    "README.md",
    "SECURITY.md",
    "docs/COMPATIBILITY.md",
    "docs/CONFIGURATION.md",
    "docs/GUARANTEES.md",
    "docs/MIXED.md",
    "docs/STATUS.md",
    "packaging/README.md",
];

type Names = BTreeSet<String>;

/// Runs the group `released-programs`.
pub fn run(tally: &mut Tally) -> Result<()> {
    let release = Release::extract()?;
    rust::run(tally, &release)?;
    tally.check("the documented commands and flags exist", || commands::check(&release));
    tally.check("the documented configuration keys exist", || keys::check(&release));
    tally.check("the documented routes exist", || {
        Lab::new("released-programs/routes")?.run(|lab| routes::check(lab, &release))
    });
    tally.check("the documented metrics exist", || {
        Lab::new("released-programs/metrics")?.run(|lab| metrics::check(lab, &release))
    });
    Ok(())
}

/// The files of the released commit.
struct Release {
    root: PathBuf,
    /// The English pages for users, without their test directives.
    pages: Vec<Page>,
}

struct Page {
    path: String,
    text: String,
}

impl Release {
    fn extract() -> Result<Release> {
        let root = releases::extract(RELEASED, &process::scratch("released-programs")?)?;
        let mut release = Release { root, pages: Vec::new() };
        let mut paths = release.files("docs/guides");
        paths.retain(|path| !path.ends_with(".ko.md"));
        paths.extend(PAGES.map(str::to_owned));
        for path in paths {
            let text = dist::without_directives(&release.read(&path)?);
            release.pages.push(Page { path, text });
        }
        Ok(release)
    }

    fn read(&self, path: &str) -> Result<String> {
        fs::read_to_string(self.root.join(path))
            .with_context(|| format!("failed to read {path} of the release"))
    }

    /// Returns the paths of the files below a directory.
    fn files(&self, dir: &str) -> Vec<String> {
        let files = lab::files(&self.root.join(dir));
        files
            .iter()
            .filter_map(|file| Some(file.strip_prefix(&self.root).ok()?.to_str()?.to_owned()))
            .collect()
    }
}

impl Page {
    /// Returns the contents of the code blocks in one language.
    fn blocks(&self, wanted: &str) -> Result<Vec<String>> {
        let fences = markdown::fences(&self.text)?.into_iter();
        Ok(fences.filter(|(_, language, _)| language == wanted).map(|(.., text)| text).collect())
    }

    /// Returns the inline code of the prose and the tables.
    fn code_spans(&self) -> Vec<String> {
        let prose = self.text.split("```").step_by(2);
        prose
            .flat_map(|prose| prose.split('`').skip(1).step_by(2))
            .map(|span| span.replace('\n', " "))
            .collect()
    }
}

/// Fails unless every documented name exists. `at_least` guards against a parser that overlooks names.
fn ensure_all(documented: &Names, at_least: usize, exists: impl Fn(&str) -> bool) -> Result<()> {
    ensure!(
        documented.len() >= at_least,
        "found only {} names in the docs: {documented:?}",
        documented.len()
    );
    let missing: Vec<&str> = documented.iter().map(String::as_str).filter(|name| !exists(name)).collect();
    ensure!(
        missing.is_empty(),
        "{} of {} are missing:\n{}",
        missing.len(),
        documented.len(),
        missing.join("\n")
    );
    Ok(())
}
