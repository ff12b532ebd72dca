//! Removes or damages one file of a stopped node: a segment, or the state that is kept beside the segments.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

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

/// The size of the fields of a batch that its CRC does not cover.
const UNCHECKED_BYTES: usize = 21;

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

/// Damages a state file that `seed` chooses, and returns what it did. It prefers the partitions that the node will lead again
/// (`led`, as `TOPIC-INDEX`), and half of the time tiered ones.
pub fn damage_state(data: &Path, led: &[String], seed: u64) -> Result<String> {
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

/// Changes one bit, and returns which. The file is a segment, a state file, or a segment or snapshot of the metadata log. In half of
/// the segments it is a bit that no CRC covers.
pub fn change_bit(data: &Path, led: &[String], seed: u64) -> Result<ChangedBit> {
    let (random, mut candidates) = (&mut Random::new(seed), files(data)?);
    let has = |file: &Path, parts: &[&str]| parts.iter().any(|part| file.to_string_lossy().ends_with(part));
    match random.below(4) {
        0 => {
            let metadata = PathBuf::from(format!("{METADATA}-0"));
            let names =
                fs::read_dir(data.join(&metadata))?.map(|entry| Ok(metadata.join(entry?.file_name())));
            candidates = names.collect::<Result<_>>()?;
            candidates.retain(|file| has(file, &[".log", ".checkpoint"]));
            candidates.sort();
        }
        1 => candidates.retain(|file| has(file, &KINDS)),
        _ => candidates.retain(|file| has(file, &[".log"])),
    }
    candidates.retain(|file| fs::metadata(data.join(file)).is_ok_and(|it| it.len() > 0));
    let is_led = |file: &PathBuf| led.iter().any(|partition| file.starts_with(partition));
    if candidates.iter().any(is_led) && !random.one_in(4) {
        candidates.retain(is_led);
    }
    ensure!(!candidates.is_empty(), "{} has no file to change", data.display());
    let file = &candidates[random.below(candidates.len())];
    let mut contents = fs::read(data.join(file))?;
    let mut position = random.below(contents.len());
    if has(file, &[".log"]) && random.one_in(2) {
        let size =
            |at: &usize| Some(12 + u32::from_be_bytes(*contents.get(at + 8..)?.first_chunk()?) as usize);
        let starts = std::iter::successors(Some(0), |at| Some(at + size(at)?));
        let start = starts.take_while(|at| *at <= position).last().unwrap_or(0);
        position = (start + random.below(UNCHECKED_BYTES)).min(contents.len() - 1);
    }
    let bit = random.below(8);
    contents[position] ^= 1 << bit;
    fs::write(data.join(file), &contents)?;
    Ok(ChangedBit { file: file.clone(), position, bit, contents })
}

/// What [`change_bit`] has done.
pub struct ChangedBit {
    file: PathBuf,
    position: usize,
    bit: usize,
    /// The whole file after the change.
    contents: Vec<u8>,
}

impl ChangedBit {
    pub fn describe(&self) -> String {
        format!("changed bit {} at position {} of {}", self.bit, self.position, self.file.display())
    }

    /// Changes the bit back if it is still in the metadata log. That log is not scrubbed, and a node does not read the
    /// records before its snapshot.
    pub fn undo_if_unread(&self, data: &Path) -> Result<()> {
        let path = data.join(&self.file);
        let is_metadata =
            self.file.starts_with(format!("{METADATA}-0")) && path.extension().is_some_and(|it| it == "log");
        if is_metadata && fs::read(&path).is_ok_and(|now| now.starts_with(&self.contents)) {
            let byte = self.contents[self.position] ^ (1 << self.bit);
            fs::OpenOptions::new().write(true).open(path)?.write_all_at(&[byte], self.position as u64)?;
        }
        Ok(())
    }
}

/// Damages a segment that `seed` chooses, and returns what it did. It prefers the partitions in `led`, as [`damage_state`] does.
pub fn damage_segment(data: &Path, led: &[String], seed: u64) -> Result<String> {
    let (random, mut segments) = (&mut Random::new(seed), files(data)?);
    let has_records = |file: &Path| fs::metadata(data.join(file)).is_ok_and(|it| it.len() > 0);
    segments.retain(|file| file.extension().is_some_and(|it| it == "log") && has_records(file));
    let is_led = |file: &PathBuf| led.iter().any(|partition| file.starts_with(partition));
    if segments.iter().any(is_led) {
        segments.retain(is_led);
    }
    ensure!(!segments.is_empty(), "{} has no segment with records", data.display());
    let file = &segments[random.below(segments.len())];
    let path = data.join(file);
    let mut contents = fs::read(&path)?;
    let position = random.below(contents.len());
    let action = match random.below(3) {
        0 => {
            fs::remove_file(path)?;
            return Ok(format!("removed {}", file.display()));
        }
        1 => {
            contents.truncate(position);
            "truncated"
        }
        _ => {
            contents[position..].iter_mut().take(512).for_each(|byte| *byte = random.next() as u8);
            "overwrote"
        }
    };
    fs::write(path, contents)?;
    Ok(format!("{action} {} at position {position}", file.display()))
}
