//! Syncs a whole file system with one call, where that is known to equal an fsync of each file.
//!
//! Elsewhere `syncfs` can succeed without making anything durable: the kernel does not pass it on to a FUSE daemon, and a
//! network or overlay file system need not report the errors of the storage behind it.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::LazyLock;

/// The `statfs` types of ext4, XFS, Btrfs and tmpfs.
const FILE_SYSTEMS: [u32; 4] = [0xEF53, 0x5846_5342, 0x9123_683E, 0x0102_1994];
/// `syncfs` reports failed writes of data since Linux 5.8, and a failed journal commit since 5.17.
const FIRST_KERNEL: (u32, u32) = (5, 17);

fn is_equivalent(kernel_release: &str, file_system: u32) -> bool {
    let mut numbers = kernel_release.split(|c: char| !c.is_ascii_digit()).map(|number| number.parse().ok());
    let version = numbers.next().flatten().zip(numbers.next().flatten());
    version.is_some_and(|version| version >= FIRST_KERNEL) && FILE_SYSTEMS.contains(&file_system)
}

/// Makes all writes to the file system that holds `file` durable (`syncfs`).
///
/// Returns `None` unless that is known to equal an fsync of each file: on ext4, XFS, Btrfs and tmpfs, since Linux 5.17.
/// The caller must then sync each file.
pub fn sync_file_system(file: &File) -> Option<io::Result<()>> {
    static RELEASE: LazyLock<String> =
        LazyLock::new(|| rustix::system::uname().release().to_string_lossy().into_owned());
    // The type's width differs between architectures, but every value has 32 bits.
    #[allow(clippy::unnecessary_cast)]
    let file_system = rustix::fs::fstatfs(file).ok()?.f_type as u32;
    is_equivalent(&RELEASE, file_system).then(|| rustix::fs::syncfs(file).map_err(io::Error::from))
}

/// Makes the contents and names of all files in and below `dir` durable. Uses [`sync_file_system`] if it is available and
/// no entry of `dir` is on another file system, and otherwise [syncs each file](crate::portable::sync_tree).
///
/// `is_locked` must return `true` for files on which this process holds an `fcntl` lock. They are not opened, because
/// closing any descriptor of a file releases the lock.
pub fn sync_tree(dir: &Path, is_locked: impl Fn(&Metadata) -> bool) -> io::Result<()> {
    let root = File::open(dir)?;
    let device = root.metadata()?.dev();
    let mut is_on_one_device = true;
    for entry in fs::read_dir(dir)? {
        is_on_one_device &= fs::metadata(entry?.path()).ok().is_none_or(|entry| entry.dev() == device);
    }
    let synced = if is_on_one_device { sync_file_system(&root) } else { None };
    synced.unwrap_or_else(|| crate::portable::sync_tree(dir, is_locked))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncfs_needs_a_local_file_system_and_a_kernel_that_reports_errors() {
        let [ext4, fuse, nfs, overlay, ceph] = [0xEF53, 0x6573_5546, 0x6969, 0x794C_7630, 0x00C3_6400];
        for release in ["5.17.0", "6.1.0-18-amd64", "10.0"] {
            assert!(is_equivalent(release, ext4), "{release}");
            assert!([fuse, nfs, overlay, ceph].iter().all(|other| !is_equivalent(release, *other)));
        }
        for release in ["3.10.0-1160.el7.x86_64", "5.4.0", "5.16.20", "6", ""] {
            assert!(!is_equivalent(release, ext4), "{release}");
        }
    }

    #[test]
    fn an_unlisted_file_system_is_not_synced_as_a_whole() {
        assert!(sync_file_system(&File::open("/proc").unwrap()).is_none());
    }
}
