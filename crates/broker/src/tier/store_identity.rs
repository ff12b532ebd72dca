//! Keeps a broker from uploading to another store than the rest of its cluster, as after a mistyped prefix or with a
//! shared folder that is not mounted. The other replicas would delete segments that they cannot read back.

use std::sync::atomic::Ordering;

use ottla_remote_storage::{ErrorKind, IndexKind};
use ottla_tiering::SegmentState;

use super::manager::RemoteLogManager;

/// The segments to look for: the newest of each partition, and in total.
const SAMPLES: (usize, usize) = (3, 12);

impl RemoteLogManager {
    /// Checks that the store has one of the cluster's segments, if there are any. After one success it does nothing.
    pub(super) async fn check_store_identity(&self) -> Result<(), String> {
        if self.is_store_identified.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (is_complete, mut samples, mut failure) = (self.metadata.is_loaded(), Vec::new(), None);
        for log in self.metadata.logs_of(|_| true) {
            let finished = log.segments().rev().filter(|it| it.state == SegmentState::CopyFinished);
            samples.extend(finished.take(SAMPLES.0.min(SAMPLES.1 - samples.len())).cloned());
        }
        for segment in &samples {
            match self.storage.read_index(segment, IndexKind::LeaderEpoch).await {
                Err(error) if error.kind() == ErrorKind::NotFound => failure = Some(error),
                Err(error) if error.kind() == ErrorKind::Unavailable => return Err(self.store_failed(&error)),
                _ => {
                    failure = None;
                    break;
                }
            }
        }
        if let Some(error) = failure {
            return Err(format!(
                "uploads are suspended because {} lacks the cluster's latest segments ({error}); give this broker the store that has them, or delete their records if they are lost",
                self.location
            ));
        }
        self.is_store_identified.fetch_or(is_complete || !samples.is_empty(), Ordering::Relaxed);
        Ok(())
    }
}
