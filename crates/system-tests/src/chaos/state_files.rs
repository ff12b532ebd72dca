//! Removes or damages one file that a stopped node keeps beside its records.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::replicas::{METADATA, TIERED};
use super::schedule::Random;

/// A part of each kind of file's name. The leader epochs come twice, because most depends on them.
const KINDS: [&str; 14] = [
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "cleaner-offset-checkpoint",
    ".ottla-closed-logs",
    "ottla-tier-metadata.snapshot",
    "ottla-tier-upload-",
    "leader-epoch-checkpoint",
    "leader-epoch-checkpoint",
    "partition.metadata",
    ".snapshot",
    ".index",
    ".timeindex",
    ".txnindex",
];

/// The files of the log directory and of its partitions, except the metadata log's, relative to the log directory.
fn files(data: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(data)? {
        let name = PathBuf::from(entry?.file_name());
        if data.join(&name).is_file() {
            files.push(name);
        } else if !name.to_string_lossy().starts_with(METADATA) {
            for inner in fs::read_dir(data.join(&name))? {
                files.push(name.join(inner?.file_name()));
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Damages a file that `seed` chooses, and returns what it did. It prefers the partitions that the node will lead again
/// (`led`, as `TOPIC-INDEX`), and half of the time tiered ones.
pub fn damage(data: &Path, led: &[String], seed: u64) -> Result<String> {
    let (random, files) = (&mut Random::new(seed), files(data)?);
    let first = random.below(KINDS.len());
    for kind in KINDS.iter().cycle().skip(first).take(KINDS.len()) {
        let mut candidates: Vec<&str> = files.iter().filter_map(|file| file.to_str()).collect();
        candidates.retain(|file| file.contains(kind) && !file.ends_with(".deleted"));
        let mut prefer = |is_better: &dyn Fn(&str) -> bool| {
            if candidates.iter().any(|file| is_better(file)) {
                candidates.retain(|file| is_better(file));
            }
        };
        if random.below(2) == 0 {
            prefer(&|file| TIERED.iter().any(|topic| file.starts_with(topic)));
        }
        prefer(&|file| led.iter().any(|partition| Path::new(file).starts_with(partition)));
        if candidates.is_empty() {
            continue;
        }
        let file = candidates[random.below(candidates.len())];
        let path = data.join(file);
        // The indexes of a killed node's active segments have their full, preallocated size.
        let length = fs::metadata(&path)?.len().min(4096) as usize;
        let (action, contents) = match random.below(5) {
            0 => ("truncated", fs::read(&path)?[..length / 2].to_vec()),
            1 => ("zeroed", vec![0; length]),
            2 => ("overwrote", (0..length.max(7)).map(|_| random.next() as u8).collect()),
            _ => {
                fs::remove_file(path)?;
                return Ok(format!("removed {file}"));
            }
        };
        fs::write(path, contents)?;
        return Ok(format!("{action} {file}"));
    }
    anyhow::bail!("{} has no state file", data.display())
}
