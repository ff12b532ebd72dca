//! The local snapshot of `__remote_log_metadata`, which saves reading the whole topic at startup.
//!
//! It is a plain file in the first log directory, because Apache Kafka ignores those and rejects unknown directories.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_log::fs::{Disk, OpenMode};
use ottla_records::crc::crc32c;
use ottla_tiering::{METADATA_TOPIC, MetadataCache};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::RemoteLogMetadata;

const FILE: &str = "ottla-tier-metadata.snapshot";
const SAVE_INTERVAL: Duration = Duration::from_secs(300);

impl RemoteLogMetadata {
    pub(super) async fn load_snapshot(&self) {
        let Some(dir) = self.replicas.dirs().first() else { return };
        let (disk, path) = (dir.log().disk().clone(), dir.path().join(FILE));
        let Ok((loaded, path)) = spawn_blocking(move || (read(&*disk, &path), path)).await else { return };
        match loaded {
            Ok(cache) => {
                let segments: usize = cache.logs().map(|log| log.segments().len()).sum();
                info!("loaded the metadata of {segments} remote segments from {}", path.display());
                self.update(|state| state.cache = cache);
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => warn!(
                "failed to read {}: {error}; reading {METADATA_TOPIC} from its beginning",
                path.display()
            ),
        }
    }

    pub(super) async fn save_periodically(self: &Arc<Self>) {
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            let metadata = self.clone();
            let _ = spawn_blocking(move || metadata.save_snapshot()).await;
        }
    }

    /// Writes the snapshot if it has changed. Blocks.
    pub(in crate::tier) fn save_snapshot(&self) {
        let Some(dir) = self.replicas.dirs().first().filter(|dir| dir.is_online() && !dir.is_full()) else {
            return;
        };
        let (mut state, image) = (self.state.write(), self.replicas.image());
        // Until a gap is explained, the copy may have segments that were deleted in it.
        if state.gaps.keys().any(|index| !state.is_loaded(*index))
            || !self.is_unsaved.swap(false, Ordering::AcqRel)
        {
            return;
        }
        state.cache.forget_emptied(|topic_id| image.topics.by_id(topic_id).is_some());
        let (cache, path) = (state.cache.clone(), dir.path().join(FILE));
        drop(state);
        if let Err(error) = write(&**dir.log().disk(), &path, &cache) {
            self.is_unsaved.store(true, Ordering::Release);
            warn!(
                "failed to write {}: {error}; the next start will read more of {METADATA_TOPIC}",
                path.display()
            );
        }
    }
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<MetadataCache> {
    let file = disk.open(path, OpenMode::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_at(&mut bytes, 0)?;
    let intact =
        bytes.split_first_chunk().filter(|(crc, content)| u32::from_be_bytes(**crc) == crc32c(content));
    let (_, content) = intact.ok_or_else(|| io::Error::other("its checksum is wrong"))?;
    MetadataCache::decode(content).map_err(io::Error::other)
}

/// The directory is not synced: the previous snapshot is as correct as this one.
fn write(disk: &dyn Disk, path: &Path, cache: &MetadataCache) -> io::Result<()> {
    let (content, temporary) = (cache.encode(), path.with_extension("tmp"));
    let file = disk.open(&temporary, OpenMode::Replace)?;
    file.write_at(&mut [IoSlice::new(&crc32c(&content).to_be_bytes()), IoSlice::new(&content)], 0)?;
    file.sync()?;
    disk.rename(&temporary, path)
}

#[cfg(test)]
mod tests {
    use ottla_log::fs::RealDisk;

    use super::*;

    #[test]
    fn a_snapshot_is_read_back_unless_any_byte_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let (path, mut cache) = (dir.path().join(FILE), MetadataCache::default());
        cache.set_position(7, 42);
        write(&RealDisk, &path, &cache).unwrap();
        assert_eq!(read(&RealDisk, &path).unwrap().position(7), 42);
        let bytes = std::fs::read(&path).unwrap();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, damaged).unwrap();
            assert!(read(&RealDisk, &path).is_err(), "byte {at}");
        }
    }
}
