//! `cargo xtask tidy`: checks the project rules that the compiler cannot. Each finding gives its location and
//! the fix.

mod features;
mod files;
mod layers;
mod leaks;
mod modules;
mod results;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use ottla_harness::process;

/// A violation of a rule.
struct Finding {
    place: String,
    message: String,
}

impl Finding {
    fn new(place: impl Into<String>, message: impl Into<String>) -> Finding {
        Finding { place: place.into(), message: message.into() }
    }
}

/// A repository file: its path from the root, and its contents if they are UTF-8.
struct Source {
    path: String,
    text: Option<String>,
}

/// Checks everything; prints all findings before it fails.
pub fn run() -> Result<()> {
    let metadata = layers::metadata()?;
    let sources = sources()?;
    let mut findings = layers::check(&metadata)?;
    let crates = layers::names(&metadata)?;
    findings.extend(layers::manifests(&sources, &crates));
    findings.extend(features::check()?);
    findings.extend(files::check(&sources));
    findings.extend(modules::check(&sources));
    findings.extend(leaks::check(&sources));
    findings.extend(results::check(&sources));
    for finding in &findings {
        println!("{}: {}", finding.place, finding.message);
    }
    if !findings.is_empty() {
        bail!("tidy: {} findings", findings.len());
    }
    println!("tidy: {} crates, {} files in order", crates.len(), sources.len());
    Ok(())
}

/// Returns the tracked files, and the untracked files that are not ignored.
fn sources() -> Result<Vec<Source>> {
    let mut git = Command::new("git");
    git.current_dir(process::root()).args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let list =
        process::checked(&mut git, Duration::from_secs(60)).context("failed to list the files with git")?;
    let mut sources = Vec::new();
    for path in list.split('\0').filter(|p| !p.is_empty()) {
        let file: PathBuf = process::root().join(path);
        // The file was deleted but the deletion is not committed, or it is a link.
        let Ok(bytes) = std::fs::read(&file) else { continue };
        sources.push(Source { path: path.to_owned(), text: String::from_utf8(bytes).ok() });
    }
    Ok(sources)
}
