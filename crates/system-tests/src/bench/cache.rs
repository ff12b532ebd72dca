//! A page cache as a node in service has it: full. New pages then come from old clean ones, as they do for every broker
//! that has run for a day. On a fresh machine they come from memory that nobody touched yet, and in a virtual machine each
//! first touch is a fault in the host (about 10 us for 4 KiB, 2.5 s of "broker CPU" for a GiB of records): both systems
//! would be measured by their host.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result};

use crate::process;

const MIB: u64 = 1 << 20;
/// What the kernel keeps free of its own accord is more than this on large machines; then reading on changes nothing.
const LOW: u64 = 512 * MIB;
const STEP: u64 = 512 * MIB;

/// A sparse file whose zeros fill the cache.
pub struct PageCache {
    file: File,
    position: u64,
    buffer: Vec<u8>,
}

impl PageCache {
    pub fn new() -> Result<PageCache> {
        let path = process::target().join("system-tests/page-cache");
        fs::create_dir_all(path.parent().expect("the path has a parent"))?;
        let file = File::options().create(true).truncate(true).read(true).write(true).open(&path)?;
        file.set_len(1 << 42).context("failed to create a sparse file of 4 TiB")?;
        Ok(PageCache { file, position: 0, buffer: vec![0; MIB as usize] })
    }

    /// Reads zeros until no free memory is left, or no less of it.
    pub fn fill(&mut self) -> Result<()> {
        let mut free = free_bytes()?;
        while free > LOW {
            for _ in 0..STEP / MIB {
                self.file.read_exact_at(&mut self.buffer, self.position)?;
                self.position += MIB;
            }
            let now = free_bytes()?;
            if now + STEP / 4 > free {
                break;
            }
            free = now;
        }
        Ok(())
    }
}

impl Drop for PageCache {
    fn drop(&mut self) {
        let _ = self.file.set_len(0);
    }
}

fn free_bytes() -> Result<u64> {
    let text = fs::read_to_string("/proc/meminfo")?;
    let line =
        text.lines().find_map(|line| line.strip_prefix("MemFree:")).context("MemFree in /proc/meminfo")?;
    let kib: u64 = line.trim().trim_end_matches(" kB").trim().parse()?;
    Ok(kib * 1024)
}
