//! Saves the records that a failback removes, as segment files.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use ottla_records::Entry;
use uuid::Uuid;

use super::Tail;
use super::logs::Log;
use crate::{Error, Result};

const FETCH_BYTES: i32 = 4 << 20;
/// A file ends after this size, because Kafka's tools cannot read one of 2 GiB.
const FILE_BYTES: u64 = 1 << 30;

/// A file that is not complete yet.
struct Draft {
    path: PathBuf,
    file: File,
    size: u64,
    hasher: DefaultHasher,
}

/// Returns the size and the hash of a file's content.
fn fingerprint(path: &Path) -> io::Result<(u64, u64)> {
    let mut file = File::open(path)?;
    let mut buffer = vec![0; 1 << 20];
    let mut hasher = DefaultHasher::new();
    let mut size = 0;
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok((size, hasher.finish())),
            read => {
                hasher.write(&buffer[..read]);
                size += read as u64;
            }
        }
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // A finished file has another name.
        let _ = fs::remove_file(&self.path);
    }
}

impl Draft {
    fn create(dir: &Path) -> io::Result<Draft> {
        fs::create_dir_all(dir)?;
        // The failbacks of several mirrors may share the directory.
        let path = dir.join(format!("{}.partial", Uuid::new_v4()));
        // No ACL protects these records.
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Draft { file, path, size: 0, hasher: DefaultHasher::new() })
    }

    fn write(&mut self, batches: &[u8]) -> io::Result<()> {
        self.hasher.write(batches);
        self.size += batches.len() as u64;
        self.file.write_all(batches)
    }

    /// Makes the file durable as `PARTITION/OFFSET.log`. If that has other content, it uses `PARTITION.2`, and so on.
    fn finish(self, dir: &Path, partition: &str, offset: i64) -> io::Result<PathBuf> {
        self.file.sync_all()?;
        let written = (self.size, self.hasher.finish());
        if fingerprint(&self.path)? != written {
            return Err(io::Error::other("the file differs from what was written"));
        }
        let mut attempt = 1;
        loop {
            let parent =
                dir.join(if attempt == 1 { partition.to_owned() } else { format!("{partition}.{attempt}") });
            let path = parent.join(format!("{offset:020}.log"));
            if !path.try_exists()? {
                fs::create_dir_all(&parent)?;
                fs::rename(&self.path, &path)?;
            } else if fingerprint(&path)? != written {
                attempt += 1;
                continue;
            }
            // The directory itself may be new.
            for dir in [&parent, dir, &dir.join("..")] {
                File::open(dir)?.sync_all()?;
            }
            return Ok(path);
        }
    }
}

/// Fails unless files can be written in `dir`, which it creates.
pub(super) fn check_dir(dir: &Path) -> Result<()> {
    Draft::create(dir)
        .map(drop)
        .map_err(|why| Error::failed(format!("failed to write in {}: {why}", dir.display())))
}

/// Saves the tail's batches below `dir`, and returns the files. It never replaces a file. `observe` gets the offsets to go.
pub(super) async fn save(
    log: &Log,
    tail: &Tail,
    dir: &Path,
    mut observe: impl FnMut(i64),
) -> Result<Vec<PathBuf>> {
    let failed = |why: &dyn std::fmt::Display| {
        Error::failed(format!("failed to save the tail of {} in {}: {why}", log.at, dir.display()))
    };
    let offsets = tail.aborted_from.unwrap_or(tail.from)..tail.to;
    let (mut files, mut offset) = (Vec::new(), offsets.start);
    while offset < offsets.end {
        let (first, mut draft) = (offset, Draft::create(dir).map_err(|why| failed(&why))?);
        while offset < offsets.end && draft.size < FILE_BYTES {
            observe(offsets.end - offset);
            let (batches, end) = log.fetch(offset, FETCH_BYTES).await?;
            let (mut rest, mut saved) = (&batches[..], Vec::new());
            while let Ok(entry) = Entry::parse(rest) {
                entry.verify().map_err(|why| failed(&why))?;
                if tail.has(&entry) {
                    saved.extend_from_slice(entry.bytes());
                }
                rest = &rest[entry.bytes().len()..];
                if entry.last_offset() >= offsets.end - 1 {
                    break;
                }
            }
            draft.write(&saved).map_err(|why| failed(&why))?;
            offset = end;
        }
        files.push(draft.finish(dir, &log.at.to_string(), first).map_err(|why| failed(&why))?);
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_save_is_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let save = |pieces: &[&str]| {
            let mut draft = Draft::create(dir.path()).unwrap();
            pieces.iter().for_each(|piece| draft.write(piece.as_bytes()).unwrap());
            draft.finish(dir.path(), "t-0", 7).unwrap()
        };
        let first = save(&["all the", " records"]);
        assert!(first.ends_with("t-0/00000000000000000007.log"));
        assert_eq!(save(&["all the records"]), first);
        assert!(save(&["all"]).ends_with("t-0.2/00000000000000000007.log"));
        assert_eq!(fs::read(first).unwrap(), b"all the records");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "a draft is left");
    }

    #[test]
    fn two_failbacks_can_share_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let mut drafts = ["a-0", "b-0"].map(|name| (name, Draft::create(dir.path()).unwrap()));
        drafts.iter_mut().for_each(|(name, draft)| draft.write(name.as_bytes()).unwrap());
        check_dir(dir.path()).unwrap();
        for (name, draft) in drafts {
            assert_eq!(fs::read_to_string(draft.finish(dir.path(), name, 0).unwrap()).unwrap(), name);
        }
    }
}
