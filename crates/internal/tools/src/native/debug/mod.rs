//! `ottla debug bundle`: collects diagnostics for a support request into one archive, without secrets.

mod cluster;
mod node;
mod secrets;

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

use super::end;

/// Collect diagnostics for troubleshooting.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  ottla debug bundle -b kafka1:9092                       the cluster, as seen from this machine
  ottla debug bundle --config config/server.properties    also the local node, even if it is stopped";

#[derive(Debug, Subcommand)]
enum Command {
    /// Archive the cluster's state and a node's configuration and logs. Contains no passwords, keys or
    /// records.
    Bundle(BundleArguments),
}

#[derive(Debug, Args)]
struct BundleArguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// The server.properties of a local node. Adds its settings, a listing of its data files, and its logs.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The directory of that node's server.log. By default, looks next to the configuration file, in `logs`
    /// of this installation, and in the first data directory.
    #[arg(long, value_name = "DIR", env = "LOG_DIR")]
    log_dir: Option<PathBuf>,
    /// Output file. Defaults to ottla-debug-DATE-TIME.tar.gz. An existing file is never overwritten.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
}

/// How many lines of an error to print when explaining why a file is missing.
const CAUSE_LINES: usize = 2;

/// One file of the bundle, or the error that prevented collecting it.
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
pub(super) fn run(arguments: Arguments) -> ExitCode {
    let Command::Bundle(arguments) = arguments.command;
    end(bundle(&arguments))
}

fn bundle(arguments: &BundleArguments) -> Result<ExitCode, String> {
    let now = OffsetDateTime::now_utc();
    let name = format!("ottla-debug-{}-{:02}{:02}{:02}", now.date(), now.hour(), now.minute(), now.second());
    let path = arguments.to.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    let mut parts = vec![Part::new("machine.txt", Ok(node::machine()))];
    parts.extend(
        arguments
            .config
            .as_deref()
            .map(node::of_file)
            .transpose()?
            .into_iter()
            .flat_map(|node| node.parts(arguments.log_dir.as_deref())),
    );
    let failed =
        |error: io::Error| format!("{}: {error}\n    next: choose another file with --to", path.display());
    // Create the file before querying the cluster, which can be slow. Only its owner may read it: it has logs
    // and names.
    let file = File::options().write(true).create_new(true).mode(0o600).open(&path).map_err(failed)?;
    parts.extend(cluster::parts(&arguments.bootstrap));
    let contents = secrets::redact_url_credentials(&contents(&parts));
    print!("{contents}");
    parts.insert(0, Part::new("contents.txt", Ok(contents)));
    write(file, Path::new(&name), &parts, now).inspect_err(|_| _ = fs::remove_file(&path)).map_err(failed)?;
    println!(
        "{}: contains host, user, topic and group names, but no passwords, keys or records",
        path.display()
    );
    Ok(ExitCode::SUCCESS)
}

/// Returns the table of contents, one line per part.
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
        let Ok(text) = text.as_deref().map(secrets::redact_url_credentials) else { continue };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(now.unix_timestamp().try_into().unwrap_or(0));
        archive.append_data(&mut header, dir.join(name), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()
}
