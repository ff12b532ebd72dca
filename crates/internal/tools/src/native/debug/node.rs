//! The local part of a debug bundle: system information, and a node's settings, file listing and recent logs.
//! The node may be stopped and its configuration may be invalid.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use ottla_cli::config_file;
use ottla_config::Properties;

use super::{Part, secrets};

/// The most bytes copied from the end of a file.
const TAIL_BYTES: u64 = 16 << 20;
/// The files that describe a data directory. They contain no records or credentials.
const DESCRIPTIONS: [&str; 2] = ["meta.properties", "__cluster_metadata-0/quorum-state"];

/// Returns the Ottla version and information about the operating system.
pub(super) fn machine() -> String {
    let system = rustix::system::uname();
    let [kind, release, processor] =
        [system.sysname(), system.release(), system.machine()].map(|it| it.to_string_lossy());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut text =
        format!("ottla {}\n{kind} {release} {processor}, {cores} cores\n", env!("CARGO_PKG_VERSION"));
    for (path, contents) in ottla_platform::system_reports() {
        let _ = write!(text, "\n{path}\n{contents}");
    }
    text
}

/// A node, as described by its configuration file.
pub(super) struct Node {
    settings: String,
    /// The errors and warnings that startup would report for the file.
    problems: String,
    /// Empty if the configuration is invalid.
    data_dirs: Vec<PathBuf>,
    /// The directory of the configuration file.
    dir: PathBuf,
}

/// Reads a node's configuration file.
///
/// # Errors
/// Fails if the file cannot be read or is not a properties file.
pub(super) fn of_file(path: &Path) -> Result<Node, String> {
    let (problems, mut data_dirs) = match config_file::read(path, &[]).map_err(|error| error.to_string())? {
        Ok(loaded) => {
            let dirs = &loaded.config.dirs;
            let dirs: Vec<PathBuf> = dirs.data.iter().chain([&dirs.metadata]).map(PathBuf::from).collect();
            ([loaded.unserved, loaded.warnings].concat(), dirs)
        }
        Err(problems) => ([problems.errors, problems.warnings].concat(), Vec::new()),
    };
    if data_dirs.split_last().is_some_and(|(metadata, data)| data.contains(metadata)) {
        data_dirs.pop();
    }
    let shown = path.display().to_string();
    let bytes = fs::read(path).map_err(|error| format!("{shown}: {error}"))?;
    let file = Properties::parse(&shown, &bytes).map_err(|error| error.to_string())?;
    let problems = problems.iter().map(|problem| format!("{problem}\n")).collect();
    Ok(Node { settings: secrets::settings(&file), problems, data_dirs, dir: path.with_file_name(".") })
}

impl Node {
    pub(super) fn parts(self, log_dir: Option<&Path>) -> Vec<Part> {
        let mut parts = vec![
            Part::new("node/server.properties", Ok(self.settings)),
            Part::new("node/config-check.txt", Ok(self.problems)),
        ];
        for (number, dir) in self.data_dirs.iter().enumerate() {
            parts.push(Part::new(format!("node/data-{number}/files.txt"), with_path(dir, files(dir))));
            for path in DESCRIPTIONS.map(|name| dir.join(name)).iter().filter(|path| path.exists()) {
                parts.push(part(&format!("node/data-{number}"), path));
            }
        }
        // The log locations of `ottla dev`, of the start scripts, and of a node started directly.
        let installation =
            std::env::current_exe().ok().and_then(|own| Some(own.parent()?.parent()?.join("logs")));
        let usual = [self.dir].into_iter().chain(installation).chain(self.data_dirs.first().cloned());
        let dirs: Vec<PathBuf> = log_dir.map_or_else(|| usual.collect(), |dir| vec![dir.to_owned()]);
        match dirs.iter().map(|dir| logs(dir)).find(|logs| !logs.is_empty()) {
            Some(logs) => parts.extend(logs.iter().map(|path| part("node/logs", path))),
            None => parts.push(Part::new(
                "node/logs",
                Err("no server.log found; give its directory with --log-dir".to_owned()),
            )),
        }
        parts
    }
}

fn part(within: &str, path: &Path) -> Part {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Part::new(format!("{within}/{name}"), with_path(path, tail(path, TAIL_BYTES)))
}

fn with_path(path: &Path, text: io::Result<String>) -> Result<String, String> {
    text.map_err(|error| format!("{}: {error}", path.display()))
}

/// Returns the server log files in `dir`.
fn logs(dir: &Path) -> Vec<PathBuf> {
    let is_log =
        |name: &str| name == "kafkaServer.out" || name.starts_with("server") && name.ends_with(".log");
    let all = entries(dir).unwrap_or_default().into_iter();
    all.filter(|entry| is_log(&entry.file_name().to_string_lossy())).map(|entry| entry.path()).collect()
}

fn entries(dir: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let mut entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_cached_key(fs::DirEntry::file_name);
    Ok(entries)
}

/// Lists the free disk space and the size and name of each file in a data directory and its partitions. Files
/// that a running node deletes in the meantime are skipped.
fn files(dir: &Path) -> io::Result<String> {
    let disk = rustix::fs::statvfs(dir)?;
    let [free, all] = [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize));
    let mut text = format!("{}: {free} of {all} bytes are free\n", dir.display());
    for entry in entries(dir)? {
        for file in entries(&entry.path()).unwrap_or_else(|_| vec![entry]) {
            if let (Ok(about), Ok(name)) = (file.metadata(), file.path().strip_prefix(dir)) {
                let _ = writeln!(text, "{:>12}  {}", about.len(), name.display());
            }
        }
    }
    Ok(text)
}

/// Returns the complete lines in the last bytes of a file.
fn tail(path: &Path, max_bytes: u64) -> io::Result<String> {
    let mut file = File::open(path)?;
    let from = file.metadata()?.len().saturating_sub(max_bytes);
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    file.take(max_bytes).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(if from == 0 { &text } else { text.split_once('\n').unwrap_or_default().1 }.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tail_keeps_the_last_complete_lines() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "first\nsecond\nthird\n").unwrap();
        let last = |bytes| tail(file.path(), bytes).unwrap();
        assert_eq!([last(100), last(10), last(3)], ["first\nsecond\nthird\n", "third\n", ""]);
    }
}
