//! Defers the first `directory.id` of a node with several directories while the cluster can return to Kafka 3.3.
//!
//! That release does not start unless `meta.properties` is the same in every directory. At its `metadata.version` no record
//! has a directory id, so the ids need not outlive the process.

use std::path::PathBuf;

use ottla_log::MetaProperties;
use ottla_log::fs::RealDisk;
use ottla_metadata::{Image, MetadataVersion};
use parking_lot::Mutex;
use tracing::{error, info};

/// The directories whose new ids are not on disk yet.
#[derive(Debug, Default)]
pub(crate) struct NewIds(Mutex<Vec<(PathBuf, MetaProperties)>>);

impl NewIds {
    /// Takes the directories in `without_id` if they are all of the node's readable directories, and it has several.
    pub(super) fn defer(
        without_id: &mut Vec<(PathBuf, MetaProperties)>,
        readable: usize,
        failed: usize,
    ) -> NewIds {
        let is_deferred = readable + failed > 1 && without_id.len() == readable;
        NewIds(Mutex::new(if is_deferred { std::mem::take(without_id) } else { Vec::new() }))
    }

    /// Writes the ids once `image` rules out Kafka 3.3. Call it before the node acts on that image.
    pub(crate) fn store(&self, image: &Image) {
        if image.metadata_version() == MetadataVersion::MINIMUM {
            return;
        }
        for (path, properties) in std::mem::take(&mut *self.0.lock()) {
            info!("Rewriting {}/meta.properties to add a directory.id", path.display());
            if let Err(error) = properties.write(&RealDisk, &path) {
                error!("Failed to write {}/meta.properties: {error}", path.display());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn ids_are_written_only_above_the_metadata_version_of_kafka_3_3() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let properties = MetaProperties::new("c", 1, Uuid::from_u128(0x100));
        let mut without_id: Vec<_> =
            dirs.iter().map(|dir| (dir.path().to_owned(), properties.clone())).collect();
        NewIds::defer(&mut without_id, 3, 0);
        assert_eq!(without_id.len(), 2, "a third directory has an id already");
        let ids = NewIds::defer(&mut without_id, 2, 1);
        assert!(without_id.is_empty());
        for (level, expected) in [(7, None), (8, Some(properties.clone()))] {
            let mut image = Image::default();
            std::sync::Arc::make_mut(&mut image.features).metadata_version =
                MetadataVersion::from_level(level);
            ids.store(&image);
            assert_eq!(MetaProperties::read(&RealDisk, dirs[1].path()).unwrap(), expected);
        }
    }
}
