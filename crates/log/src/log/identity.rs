//! Identifies a log from its small files, without opening or changing it.

use ottla_base::ids::LeaderEpoch;
use uuid::Uuid;

use super::partition_metadata;
use crate::dir::{LogDir, PartitionDir};
use crate::epochs::Epochs;
use crate::error::Error;

/// What a partition directory belongs to; see [`LogIdentity::read`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogIdentity {
    /// The topic id, unless `partition.metadata` is missing or damaged.
    pub topic_id: Option<Uuid>,
    /// The latest leader epoch that was saved, if any.
    pub latest_epoch: Option<LeaderEpoch>,
    /// Whether any segment is not empty.
    pub has_records: bool,
}

impl LogIdentity {
    /// Reads the identity of a partition directory.
    pub fn read(dir: &LogDir, partition: &PartitionDir) -> Result<LogIdentity, Error> {
        let (disk, path) = (&**dir.disk(), dir.partition_path(partition));
        let mut identity = LogIdentity {
            topic_id: unless_corrupt(partition_metadata::read(disk, &path))?.flatten(),
            latest_epoch: unless_corrupt(Epochs::load(disk, &path))?.and_then(|it| Some(it.latest()?.epoch)),
            has_records: false,
        };
        for entry in disk.list(&path).map_err(|source| Error::io("list", &path, source))? {
            if !identity.has_records && entry.name.to_string_lossy().contains(".log") {
                let file = path.join(entry.name);
                let stat = disk.stat(&file).map_err(|source| Error::io("stat", &file, source))?;
                identity.has_records = stat.is_some_and(|stat| stat.len > 0);
            }
        }
        Ok(identity)
    }
}

/// Turns [`Error::Corrupt`] into `None`.
pub(super) fn unless_corrupt<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Corrupt { .. }) => Ok(None),
        result => result.map(Some),
    }
}
