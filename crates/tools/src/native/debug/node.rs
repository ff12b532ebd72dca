//! This machine in a bundle, and a node on it: its settings, the names of its files, the ends of its logs. The node need not run,
//! and its configuration need not be right.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use ottla_config::Properties;

use super::{Part, secrets};
use crate::config_file;

/// So much of a file's end is taken.
const TAIL_BYTES: u64 = 16 << 20;
/// Files of a data directory that say what it is, and have neither records nor credentials.
const DESCRIPTIONS: [&str; 2] = ["meta.properties", "__cluster_metadata-0/quorum-state"];

/// The program and the system.
pub(super) fn machine() -> String {
    let system = rustix::system::uname();
    let [kind, release, processor] =
        [system.sysname(), system.release(), system.machine()].map(|it| it.to_string_lossy());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut text =
        format!("ottla {}\n{kind} {release} {processor}, {cores} cores\n", env!("CARGO_PKG_VERSION"));
    for (path, told) in ottla_platform::system_reports() {
        let _ = write!(text, "\n{path}\n{told}");
    }
    text
}

/// A node, as its file has it.
pub(super) struct Node {
    settings: String,
    /// What the start would say of the file.
    problems: String,
    /// None where the file is wrong.
    data_dirs: Vec<PathBuf>,
    /// Where the file is.
    dir: PathBuf,
}

/// # Errors
/// A file that is not there, or has no properties.
pub(super) fn of_file(path: &Path) -> Result<Node, String> {
    let (problems, mut data_dirs) = match config_file::read(path, &[])? {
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
            parts.push(Part::new(format!("node/data-{number}/files.txt"), told(dir, files(dir))));
            for path in DESCRIPTIONS.map(|name| dir.join(name)).iter().filter(|path| path.exists()) {
                parts.push(part(&format!("node/data-{number}"), path));
            }
        }
        // Where `ottla dev` has a node write, where the scripts do, and where it does by itself.
        let installation =
            std::env::current_exe().ok().and_then(|own| Some(own.parent()?.parent()?.join("logs")));
        let usual = [self.dir].into_iter().chain(installation).chain(self.data_dirs.first().cloned());
        let dirs: Vec<PathBuf> = log_dir.map_or_else(|| usual.collect(), |dir| vec![dir.to_owned()]);
        match dirs.iter().map(|dir| logs(dir)).find(|logs| !logs.is_empty()) {
            Some(logs) => parts.extend(logs.iter().map(|path| part("node/logs", path))),
            None => parts.push(Part::new(
                "node/logs",
                Err("no server.log is found; --log-dir says where it is".to_owned()),
            )),
        }
        parts
    }
}

fn part(within: &str, path: &Path) -> Part {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Part::new(format!("{within}/{name}"), told(path, tail(path, TAIL_BYTES)))
}

fn told(path: &Path, text: io::Result<String>) -> Result<String, String> {
    text.map_err(|error| format!("{}: {error}", path.display()))
}

/// What nodes have written there.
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

/// The room on a directory's disk, and the bytes and name of each file in it and in its partitions. What a running node deletes
/// meanwhile is left out.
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

/// The whole lines among a file's last bytes.
fn tail(path: &Path, most_bytes: u64) -> io::Result<String> {
    let mut file = File::open(path)?;
    let from = file.metadata()?.len().saturating_sub(most_bytes);
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    file.take(most_bytes).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(if from == 0 { &text } else { text.split_once('\n').unwrap_or_default().1 }.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_long_log_the_last_whole_lines_are_taken() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "first\nsecond\nthird\n").unwrap();
        let last = |bytes| tail(file.path(), bytes).unwrap();
        assert_eq!([last(100), last(10), last(3)], ["first\nsecond\nthird\n", "third\n", ""]);
    }
}
