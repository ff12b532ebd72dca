//! Prepares the memory that a load will use as page cache.
//!
//! On a virtual machine, the first access to a free page can fault in the host, which costs about 2.5 s of "broker CPU" per
//! GiB of records. The benchmark would then measure the host instead of the brokers. So it uses the pages once and frees
//! them just before each load: the kernel allocates recently freed pages first.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result};

use crate::process;

const MIB: u64 = 1 << 20;

/// A sparse file whose zeros pass through the page cache.
pub struct PageCache {
    file: File,
}

impl PageCache {
    pub fn new() -> Result<PageCache> {
        let path = process::target().join("system-tests/page-cache");
        fs::create_dir_all(path.parent().expect("the path has a parent"))?;
        let file = File::options().create(true).truncate(true).read(true).write(true).open(&path)?;
        Ok(PageCache { file })
    }

    /// Reads this many zeros, and a quarter more, into the page cache and frees their pages.
    pub fn prepare(&mut self, bytes: u64) -> Result<()> {
        let (steps, mut buffer) = (bytes / MIB * 5 / 4, vec![0; MIB as usize]);
        self.file.set_len(steps * MIB).context("failed to create a sparse file")?;
        for step in 0..steps {
            self.file.read_exact_at(&mut buffer, step * MIB)?;
        }
        Ok(self.file.set_len(0)?)
    }
}
