//! Small file systems for disk tests: ext4 on a loop device if possible, and tmpfs otherwise.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::process;

const LIMIT: Duration = Duration::from_secs(60);

/// A mounted file system. It is unmounted on drop.
pub struct Mounted {
    at: PathBuf,
    /// The image file, for a loop mount.
    image: Option<PathBuf>,
}

impl Mounted {
    /// Mounts a file system of this size on `dir`, hiding any existing contents.
    pub fn at(dir: &Path, megabytes: u64) -> Result<Mounted> {
        fs::create_dir_all(dir)?;
        if let Ok(mounted) = Mounted::real(dir, megabytes) {
            return Ok(mounted);
        }
        println!("      {} is a tmpfs: cannot mount an ext4 image here", dir.display());
        Mounted::tmpfs(dir, megabytes)
    }

    /// Mounts a tmpfs of this size on the existing directory `dir`.
    pub fn tmpfs(dir: &Path, megabytes: u64) -> Result<Mounted> {
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={megabytes}m"), "tmpfs"]).arg(dir);
        process::checked(&mut mount, LIMIT)?;
        Ok(Mounted { at: dir.to_owned(), image: None })
    }

    fn real(dir: &Path, megabytes: u64) -> Result<Mounted> {
        let mut mounted = Mounted { at: dir.to_owned(), image: None };
        let image = dir.with_extension("ext4");
        File::create(&image)?.set_len(megabytes << 20)?;
        // Set this first, so that the image is removed even if a later step fails.
        mounted.image = Some(image.clone());
        let mut format = Command::new("mkfs.ext4");
        process::checked(format.args(["-q", "-F", "-m", "0"]).arg(&image), LIMIT)?;
        process::checked(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(dir), LIMIT)?;
        Ok(mounted)
    }

    /// Fills all remaining space with an unrelated file, and returns its path.
    pub fn take_the_rest(&self) -> Result<PathBuf> {
        let path = self.at.join("of-somebody-else");
        let mut file = File::create(&path).context("a file beside the log directory's own")?;
        for piece in [1 << 20, 4096] {
            while file.write_all(&vec![b'.'; piece]).is_ok() {}
        }
        Ok(path)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.at).status();
        if let Some(image) = &self.image {
            let _ = fs::remove_file(image);
        }
    }
}
