//! `ottla debug bundle`: what somebody who is asked for help wants to see, in one file that has no secret.

mod cluster;
mod node;
mod secrets;

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use flate2::Compression;
use flate2::write::GzEncoder;
use time::OffsetDateTime;

use super::{end, parse};

/// Gathers what helps to find a fault.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  ottla debug bundle -b kafka1:9092                       a cluster, as this machine reaches it
  ottla debug bundle --config config/server.properties    and the node on this machine, running or not";

#[derive(Debug, Subcommand)]
enum Command {
    /// Write one archive of a cluster's state and a node's configuration and logs; no passwords, keys or records are in it.
    Bundle(Wanted),
}

#[derive(Debug, Args)]
struct Wanted {
    /// Brokers to ask first, host:port separated by commas.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// The server.properties of a node on this machine: its settings, the names of its files, and its logs are added.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Where that node's server.log is, if not beside its file, in `logs` of this installation or with its data.
    #[arg(long, value_name = "DIR", env = "LOG_DIR")]
    log_dir: Option<PathBuf>,
    /// The archive; ottla-debug-DATE-TIME.tar.gz if left out. A file that is there stays.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
}

/// So many lines of an error say why a file is missing.
const CAUSE_LINES: usize = 2;

/// A file of the bundle, or why there is none.
struct Part {
    name: String,
    text: Result<String, String>,
}

impl Part {
    fn new(name: impl Into<String>, text: Result<String, String>) -> Part {
        Part { name: name.into(), text }
    }
}

/// Runs the command.
pub(super) fn run(args: &[OsString]) -> ExitCode {
    match parse("debug", args) {
        Ok(Arguments { command: Command::Bundle(wanted) }) => end(bundle(&wanted)),
        Err(code) => code,
    }
}

fn bundle(wanted: &Wanted) -> Result<ExitCode, String> {
    let now = OffsetDateTime::now_utc();
    let name = format!("ottla-debug-{}-{:02}{:02}{:02}", now.date(), now.hour(), now.minute(), now.second());
    let path = wanted.to.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    let mut parts = vec![Part::new("machine.txt", Ok(node::machine()))];
    parts.extend(
        wanted
            .config
            .as_deref()
            .map(node::of_file)
            .transpose()?
            .into_iter()
            .flat_map(|node| node.parts(wanted.log_dir.as_deref())),
    );
    let failed =
        |error: io::Error| format!("{}: {error}\n    next: name another file with --to", path.display());
    // Before the cluster is asked, which may take its time. Logs and names are not for every user of the machine.
    let file = File::options().write(true).create_new(true).mode(0o600).open(&path).map_err(failed)?;
    parts.extend(cluster::parts(&wanted.bootstrap));
    let contents = secrets::without_logins_in_urls(&contents(&parts));
    print!("{contents}");
    parts.insert(0, Part::new("contents.txt", Ok(contents)));
    write(file, Path::new(&name), &parts, now).inspect_err(|_| _ = fs::remove_file(&path)).map_err(failed)?;
    println!(
        "{}: names of hosts, users, topics and groups are in it; no passwords, keys or records",
        path.display()
    );
    Ok(ExitCode::SUCCESS)
}

/// A line for each part.
fn contents(parts: &[Part]) -> String {
    parts.iter().fold(String::new(), |mut lines, Part { name, text }| {
        let _ = match text {
            Ok(text) => writeln!(lines, "{:>10}  {name}", text.len()),
            Err(why) => {
                let cause: Vec<&str> = why.lines().take(CAUSE_LINES).map(str::trim).collect();
                writeln!(lines, "{:>10}  {name}: {}", "missing", cause.join(" "))
            }
        };
        lines
    })
}

fn write(file: File, dir: &Path, parts: &[Part], now: OffsetDateTime) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for Part { name, text } in parts {
        let Ok(text) = text.as_deref().map(secrets::without_logins_in_urls) else { continue };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(now.unix_timestamp().try_into().unwrap_or(0));
        archive.append_data(&mut header, dir.join(name), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()
}
