//! Reads and cross-checks the `meta.properties` of all log directories (Kafka's `MetaPropertiesEnsemble`).

use std::path::{Path, PathBuf};

use ottla_base::uuid_text;
use ottla_log::MetaProperties;
use ottla_log::fs::Disk;
use uuid::Uuid;

use crate::start_error::{FailedDir, StartError};

/// The directories that were formatted for this node.
#[derive(Debug)]
pub(super) struct Ensemble {
    pub(super) cluster_id: String,
    /// The readable directories and their ids, in configuration order.
    pub(super) readable: Vec<(PathBuf, Uuid)>,
    /// The directories without a `directory.id` (formatted before Kafka 3.7, or repaired by hand), with their
    /// new properties.
    pub(super) without_id: Vec<(PathBuf, MetaProperties)>,
    /// Those whose `meta.properties` cannot be read or understood.
    pub(super) failed: Vec<FailedDir>,
}

impl Ensemble {
    /// Reads the `meta.properties` of all directories. `metadata` may be one of `data`.
    ///
    /// # Errors
    /// A directory is unformatted, belongs to another node or cluster, or is a copy of another. Also if no
    /// directory is readable, or
    /// the metadata log directory is not.
    pub(super) fn load(
        disk: &dyn Disk,
        data: &[&Path],
        metadata: &Path,
        node_id: i32,
    ) -> Result<Ensemble, StartError> {
        let (mut read, mut missing, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        let apart = (!data.contains(&metadata)).then_some(metadata);
        for path in data.iter().copied().chain(apart) {
            match MetaProperties::read(disk, path) {
                Ok(Some(properties)) => read.push((path, properties)),
                Ok(None) => missing.push(path),
                Err(error) => {
                    tracing::error!("Error while reading meta.properties file: {error}");
                    failed.push(FailedDir { path: path.to_owned(), why: error.to_string() });
                }
            }
        }
        if read.is_empty() && !failed.is_empty() {
            return Err(StartError::NoDirectory { failed });
        }
        let cluster_id = check_consistent(&read, node_id)?;
        if let Some(failed) = failed.iter().find(|failed| failed.path == metadata) {
            return Err(StartError::MetadataDirectory(failed.clone()));
        }
        if let Some(path) = missing.first() {
            return Err(StartError::NotFormatted { path: path.to_path_buf() });
        }
        let (mut readable, mut without_id) = (Vec::new(), Vec::new());
        for (path, mut properties) in read {
            let id = properties.directory_id.unwrap_or_else(uuid_text::random);
            if properties.directory_id.replace(id).is_none() {
                without_id.push((path.to_owned(), properties));
            }
            readable.push((path.to_owned(), id));
        }
        Ok(Ensemble { cluster_id, readable, without_id, failed })
    }
}

fn incomplete(path: &Path, missing_key: &str) -> StartError {
    StartError::MetaProperties {
        path: path.to_owned(),
        why: format!(
            "no {missing_key} was found; the directory was formatted for a ZooKeeper cluster, or the file is damaged"
        ),
    }
}

/// Checks that all directories belong to one cluster and this node, and have distinct ids. Returns the
/// cluster id.
fn check_consistent(read: &[(&Path, MetaProperties)], node_id: i32) -> Result<String, StartError> {
    let mut cluster: Option<(&str, &Path)> = None;
    for (at, (path, found)) in read.iter().enumerate() {
        let id = found.cluster_id.as_deref().ok_or_else(|| incomplete(path, "cluster.id"))?;
        match cluster {
            Some((other, at)) if other != id => {
                return Err(StartError::ClusterIds {
                    path: path.to_path_buf(),
                    id: id.to_owned(),
                    other: other.to_owned(),
                    at: at.to_owned(),
                });
            }
            _ => cluster = Some((id, path)),
        }
        let stored = found.node_id.ok_or_else(|| incomplete(path, "node.id"))?;
        if stored != node_id {
            return Err(StartError::NodeId { path: path.to_path_buf(), stored, configured: node_id });
        }
        let is_copy = |id: &Uuid| read[..at].iter().any(|(_, other)| other.directory_id == Some(*id));
        if let Some(id) = found.directory_id.filter(is_copy) {
            return Err(StartError::DuplicateDirectoryId { path: path.to_path_buf(), id });
        }
    }
    Ok(cluster.map(|(id, _)| id.to_owned()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::fs::RealDisk;

    /// Directories `a`, `b` ... formatted for node 1.
    fn formatted(count: u128) -> (tempfile::TempDir, Vec<PathBuf>) {
        let temp = tempfile::tempdir().unwrap();
        let paths: Vec<PathBuf> =
            (0..count).map(|n| temp.path().join(char::from(b'a' + n as u8).to_string())).collect();
        for (n, path) in paths.iter().enumerate() {
            std::fs::create_dir(path).unwrap();
            MetaProperties::new("c", 1, Uuid::from_u128(0x100 + n as u128)).write(&RealDisk, path).unwrap();
        }
        (temp, paths)
    }

    fn load(paths: &[PathBuf], metadata: &Path) -> Result<Ensemble, StartError> {
        let data: Vec<&Path> = paths.iter().map(PathBuf::as_path).collect();
        Ensemble::load(&RealDisk, &data, metadata, 1)
    }

    #[test]
    fn unreadable_directory_is_skipped_if_another_is_usable() {
        let (_temp, paths) = formatted(3);
        std::fs::write(paths[1].join("meta.properties"), "version=9\n").unwrap();
        std::fs::remove_dir_all(&paths[2]).unwrap();
        std::fs::write(&paths[2], "a file where a directory was").unwrap();
        let ensemble = load(&paths, &paths[0]).unwrap();
        assert_eq!(ensemble.cluster_id, "c");
        assert_eq!(ensemble.readable, [(paths[0].clone(), Uuid::from_u128(0x100))]);
        let failed: Vec<&Path> = ensemble.failed.iter().map(|failed| failed.path.as_path()).collect();
        assert_eq!(failed, [&paths[1], &paths[2]]);
        assert!(ensemble.failed[0].why.contains("unknown version 9"), "{}", ensemble.failed[0].why);
        // The metadata's own directory must be one that can be read.
        let error = load(&paths, &paths[1]).unwrap_err();
        assert!(matches!(&error, StartError::MetadataDirectory(failed) if failed.path == paths[1]));
        let message = error.to_string();
        assert!(message.contains("Encountered I/O error in metadata log directory"), "{message}");
        let error = load(&paths[1..], &paths[1]).unwrap_err();
        assert!(matches!(&error, StartError::NoDirectory { failed } if failed.len() == 2));
        assert!(error.to_string().contains("No readable meta.properties files found."), "{error}");
    }

    #[test]
    fn unformatted_directory_is_not_a_disk_failure() {
        let (_temp, paths) = formatted(2);
        std::fs::remove_file(paths[1].join("meta.properties")).unwrap();
        let error = load(&paths, &paths[0]).unwrap_err();
        assert!(matches!(&error, StartError::NotFormatted { path } if *path == paths[1]), "{error}");
        std::fs::remove_dir(&paths[1]).unwrap();
        let error = load(&paths, &paths[0]).unwrap_err();
        assert!(matches!(&error, StartError::NotFormatted { path } if *path == paths[1]), "{error}");
    }

    #[test]
    fn foreign_directories_are_rejected() {
        let (_temp, paths) = formatted(2);
        let other = |cluster: &str, node: i32, id: u128| {
            MetaProperties::new(cluster, node, Uuid::from_u128(id)).write(&RealDisk, &paths[1]).unwrap();
            load(&paths, &paths[0]).unwrap_err()
        };
        assert!(matches!(other("d", 1, 0x101), StartError::ClusterIds { .. }));
        assert!(matches!(other("c", 2, 0x101), StartError::NodeId { stored: 2, .. }));
        assert!(matches!(other("c", 1, 0x100), StartError::DuplicateDirectoryId { .. }));
    }
}
