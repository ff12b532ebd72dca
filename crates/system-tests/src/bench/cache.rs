//! Fills the page cache, as on a broker that has run for a day, so that new pages come from evicting clean
//! ones.
//!
//! On a fresh virtual machine they would come from untouched memory, where each first access faults in the
//! host (about 10 us per 4 KiB, or 2.5 s of "broker CPU" per GiB of records). The benchmark would then
//! measure the host instead of the brokers.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result};

use crate::process;

const MIB: u64 = 1 << 20;
/// The free memory at which filling stops. On large machines the kernel keeps more than this free, so filling
/// also stops when it makes no progress.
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

    /// Reads zeros until free memory is nearly exhausted or stops shrinking.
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
