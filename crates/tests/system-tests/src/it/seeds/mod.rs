//! `cargo xtask it seeds [S0..S4]`: replays five Kafka tutorials as a user would type them. They run from the
//! release archive, on machines with the tutorials' own host names, addresses, ports and paths. Every step
//! and every known problem is a row, whose result comes only from what this run observed.

mod checklist;
mod command_output;
mod docs;
mod host;
mod relay;
mod rows;
mod s0;
mod s1;
mod s2;
mod s3;
mod s4;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};

use self::checklist::Checklist;
use self::host::{Host, Shell};
use crate::dist;
use crate::machine::Need;
use crate::process;
use crate::server::System;
use crate::tally::Tally;

pub use self::relay::serve as relay;

pub const NEEDS: &[Need] = &[Need::Namespaces];

type Replay = fn(&mut Checklist, &Release) -> Result<()>;
const TUTORIALS: &[(&str, Replay)] =
    &[("S0", s0::replay), ("S1", s1::replay), ("S2", s2::replay), ("S3", s3::replay), ("S4", s4::replay)];

/// Replays all tutorials, or the one that `it seeds WORD` names, and prints the table.
pub fn run(tally: &mut Tally, system: System) {
    if system != System::Ottla {
        tally.note("seeds", Err(anyhow!("the tutorials are typed into our release tree")));
        return;
    }
    let only = tally.word().map(str::to_owned);
    let outcome = (|| {
        let release = Release::pack()?;
        let mut checklist = Checklist::default();
        let chosen = |name: &str| only.as_deref().is_none_or(|only| only == name);
        for (name, replay) in TUTORIALS {
            if !chosen(name) {
                checklist.gap(
                    name,
                    false,
                    format!("only {} was selected", only.as_deref().unwrap_or_default()),
                );
                continue;
            }
            let start = Instant::now();
            println!("== {name}");
            if let Err(error) = replay(&mut checklist, &release) {
                checklist.gap(name, true, format!("{name} was aborted: {error:#}"));
            }
            println!("== {name}: {:.0} s", start.elapsed().as_secs_f64());
        }
        docs::look(&mut checklist, only.is_some());
        checklist.close(tally).map(drop)
    })();
    if let Err(error) = outcome {
        tally.note("seeds", Err(error));
    }
}

/// The release archive.
pub struct Release {
    pub archive: PathBuf,
    /// The directory that it unpacks to.
    pub name: String,
    /// Where gpg keeps the key that signed it.
    pub keys: PathBuf,
}

impl Release {
    fn pack() -> Result<Release> {
        let keys = process::target().join("system-tests/keys");
        make_key(&keys)?;
        dist::run_signed(&["--static"], KEY, &keys)?;
        let mut archives: Vec<PathBuf> = fs::read_dir(dist::directory())?
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|e| e == "tgz"))
            .collect();
        archives.sort_by_key(|path| fs::metadata(path).and_then(|m| m.modified()).ok());
        let archive = archives.pop().context("dist packs an archive")?;
        let mut list = Command::new("tar");
        let list = process::checked(list.arg("-tzf").arg(&archive), Duration::from_secs(60))?;
        let name = list.lines().next().and_then(|line| line.split('/').next()).context("it holds files")?;
        Ok(Release { name: name.to_owned(), archive: archive.canonicalize()?, keys: keys.canonicalize()? })
    }

    /// Copies the archive to the user's directory, as `wget` would, and returns its name.
    pub fn download(&self, host: &Host) -> Result<String> {
        let file = self.archive.file_name().context("a name")?.to_string_lossy().into_owned();
        fs::copy(&self.archive, host.work().join(&file))?;
        Ok(file)
    }

    /// Unpacks the archive to `kafka` in the user's directory, and returns a shell there.
    pub fn unpack<'h>(&self, host: &'h Host) -> Result<Shell<'h>> {
        let file = self.download(host)?;
        host.run(&format!("tar xzf {file} && mv {} kafka", self.name))?.code(0)?;
        Ok(host.shell(host.work().join("kafka")))
    }
}

/// The id of a throwaway key that only shows that signing works.
const KEY: &str = "judge@localhost";

/// Generates [`KEY`] in a fresh GnuPG home directory.
fn make_key(home: &Path) -> Result<()> {
    let limit = Duration::from_secs(120);
    if home.exists() {
        // Stop the previous run's agent, which would otherwise exit in the middle of this run.
        let mut agent = Command::new("gpgconf");
        agent.env("GNUPGHOME", home).args(["--kill", "gpg-agent"]);
        process::checked(&mut agent, limit).context("gpgconf, of gnupg")?;
        fs::remove_dir_all(home).with_context(|| home.display().to_string())?;
    }
    fs::create_dir_all(home)?;
    fs::set_permissions(home, fs::Permissions::from_mode(0o700))?;
    let mut gpg = Command::new("gpg");
    gpg.env("GNUPGHOME", home).args(["--batch", "--yes", "--pinentry-mode", "loopback", "--passphrase", ""]);
    gpg.args(["--quick-generate-key", KEY, "default", "default", "never"]);
    process::checked(&mut gpg, limit).context("a key (gpg, of gnupg)").map(drop)
}

/// Edits a properties file: each `KEY=VALUE` replaces the line with the same key, or is appended.
pub fn vi(file: &Path, lines: &[&str]) -> Result<()> {
    let text = fs::read_to_string(file).with_context(|| file.display().to_string())?;
    let key = |line: &str| line.split('=').next().unwrap_or_default().trim().to_owned();
    let mut left: Vec<&str> = lines.to_vec();
    let mut out = Vec::new();
    for line in text.lines() {
        let new = left.iter().position(|new| !line.starts_with('#') && key(new) == key(line));
        match new {
            Some(at) => out.push(left.remove(at).to_owned()),
            None => out.push(line.to_owned()),
        }
    }
    out.extend(left.into_iter().map(str::to_owned));
    fs::write(file, out.join("\n") + "\n")?;
    Ok(())
}

/// Removes these keys from a properties file.
pub fn without(file: &Path, keys: &[&str]) -> Result<()> {
    let text = fs::read_to_string(file)?;
    let kept = text.lines().filter(|line| !keys.iter().any(|key| line.starts_with(&format!("{key}="))));
    fs::write(file, kept.collect::<Vec<_>>().join("\n") + "\n")?;
    Ok(())
}

/// Returns the default console address of a node, which is on loopback.
pub fn console(node_id: u16) -> String {
    format!("127.0.0.1:{}", 8780 + node_id % 100)
}

/// The partitions of a `--describe`: (partition, leader, replicas, isr).
pub fn partitions(text: &str) -> Vec<(i32, String, String, String)> {
    let field = |line: &str, name: &str| {
        let found =
            line.split('\t').find_map(|part| part.trim().strip_prefix(name).map(|v| v.trim().to_owned()));
        found.unwrap_or_default()
    };
    text.lines()
        .filter(|line| line.starts_with('\t'))
        .map(|line| {
            let partition = field(line, "Partition:").parse().unwrap_or(-1);
            (partition, field(line, "Leader:"), field(line, "Replicas:"), field(line, "Isr:"))
        })
        .collect()
}

/// Sorted numbers of a list such as `3,1`.
pub fn ids(list: &str) -> Vec<i32> {
    let mut ids: Vec<i32> = list.split(',').filter_map(|id| id.trim().parse().ok()).collect();
    ids.sort_unstable();
    ids
}

/// Waits until no server process is left on the machine. A killed process releases its locks last.
pub fn gone(sh: &Shell<'_>) -> Result<()> {
    let left = "ps -o stat= -C ottla | grep -qv '^Z'";
    host::until("the servers end", SOON, || Ok(sh.run(left)?.code != 0)).map(drop)
}

const SOON: Duration = Duration::from_secs(60);
