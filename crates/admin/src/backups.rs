//! The progress that backups report to the cluster that they copy.

use ottla_status::recovery::BackupStatus;

use crate::{Admin, Result};

/// The prefix of the group under which a backup reports. The rest is the backup's name.
pub const GROUP_PREFIX: &str = "ottla-backup.";

impl Admin {
    /// Stores a backup's status in the cluster, as the metadata of one committed offset of `topic`, which it copies.
    pub async fn report_backup(&self, topic: &str, status: &BackupStatus) -> Result<()> {
        todo!("{topic} {status:?}")
    }

    /// Returns the last status of each backup.
    pub async fn describe_backups(&self) -> Result<Vec<BackupStatus>> {
        todo!()
    }
}
