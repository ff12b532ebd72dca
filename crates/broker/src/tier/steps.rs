//! Carries out the steps of a [`SegmentTask`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_log::{ExportedSegment, Slice};
use ottla_remote_storage::{LogSource, SegmentData};
use ottla_tiering::{DeletionReason, RemoteSegment, SegmentState, SegmentTask, Step};
use tokio::time::sleep;
use tracing::info;

use super::manager::RemoteLogManager;
use super::metrics::Counter;
use crate::lifecycle::clock::wall_ms;
use crate::partition::Partition;

/// The interval at which an upload checks that it is still wanted.
const LEADERSHIP_CHECK: Duration = Duration::from_millis(500);

/// The local side of an upload.
pub(super) struct UploadSource {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: i32,
    pub(super) files: ExportedSegment,
}

impl UploadSource {
    fn is_wanted(&self) -> bool {
        self.partition.led_epoch() == Some(self.leader_epoch) && self.partition.is_tiered()
    }
}

struct SegmentFile(Slice);

impl LogSource for SegmentFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_at(position as usize, buffer)
    }
}

impl RemoteLogManager {
    /// Uploads a segment, unless the leadership ends first.
    pub(super) async fn upload(&self, segment: RemoteSegment, source: UploadSource) -> Result<(), String> {
        let topic = &segment.partition.topic;
        self.counters.add(topic, Counter::CopyRequests, 1);
        self.uploading.lock().insert(segment.id);
        let task = SegmentTask::upload(segment.clone());
        let result = self.run_task(task, Some(&source), DeletionReason::UnfinishedUpload).await;
        self.uploading.lock().remove(&segment.id);
        if result == Ok(Some(SegmentState::CopyFinished)) {
            self.counters.add(topic, Counter::CopyBytes, segment.size.into());
            info!("uploaded {segment}: {} bytes", segment.size);
        } else {
            self.check_journal.notify_one();
        }
        result.map(drop).map_err(|why| {
            self.counters.add(topic, Counter::CopyErrors, 1);
            format!(
                "failed to upload {segment}: {why}; the local segment is kept and the upload will be retried"
            )
        })
    }

    /// Runs a deletion or a clean-up.
    pub(super) async fn delete(&self, task: SegmentTask, reason: DeletionReason) -> Result<(), String> {
        let segment = task.segment().clone();
        self.counters.add(&segment.partition.topic, Counter::DeleteRequests, 1);
        self.run_task(task, None, reason).await.map(drop).map_err(|why| {
            self.counters.add(&segment.partition.topic, Counter::DeleteErrors, 1);
            format!("failed to delete remote {segment}: {why}; the deletion will be retried")
        })
    }

    /// Runs a task to its end, and returns the segment's state then. This is the only place that deletes objects.
    async fn run_task(
        &self,
        mut task: SegmentTask,
        source: Option<&UploadSource>,
        reason: DeletionReason,
    ) -> Result<Option<SegmentState>, String> {
        let (partition, mut state) = (task.segment().partition.clone(), None);
        while let Some(step) = task.step(self.replicas.node_id(), wall_ms()) {
            while self.replicas.lifecycle().pause().is_paused() {
                sleep(LEADERSHIP_CHECK).await;
            }
            match step {
                Step::Publish(record) => self.metadata.publish(&[record]).await?,
                Step::CatchUp => self.metadata.catch_up(&partition).await?,
                Step::Upload => {
                    let source = source.expect("TIER-1 an upload has its files");
                    let deposed = async {
                        while source.is_wanted() {
                            sleep(LEADERSHIP_CHECK).await;
                        }
                    };
                    let custom_metadata = tokio::select! {
                        written = self.write_objects(task.segment(), source.files.clone()) => written?,
                        () = deposed => break,
                    };
                    // The files may have been damaged, or read from the disk again, while they were uploaded.
                    let verified = source.partition.verify_segment(&source.files.identity).await;
                    verified.map_err(|why| format!("failed to verify what was uploaded: {why}"))?;
                    task.set_custom_metadata(custom_metadata);
                }
                Step::ForgetUpload => {
                    self.storage.forget_upload(task.segment()).await.map_err(|error| error.to_string())?
                }
                Step::DeleteObjects => {
                    // In an empty mount point the deletion would succeed, and the objects would be forgotten.
                    self.check_marker().await?;
                    self.storage.delete(task.segment()).await.map_err(|error| self.store_failed(&error))?;
                    info!("deleted remote {} because {reason}", task.segment());
                }
            }
            let remote = self.metadata.loaded(&partition).await?;
            task.advance(&remote, source.is_some_and(UploadSource::is_wanted));
            state = remote.segment(task.segment().id).map(|segment| segment.state);
        }
        Ok(state)
    }

    async fn write_objects(
        &self,
        segment: &RemoteSegment,
        files: ExportedSegment,
    ) -> Result<Option<Bytes>, String> {
        let data = tokio::task::spawn_blocking(move || read_indexes(files))
            .await
            .map_err(|error| error.to_string())?;
        let data = data.map_err(|error| format!("cannot read its indexes: {error}"))?;
        let custom_metadata =
            self.storage.upload(segment, data).await.map_err(|error| self.store_failed(&error))?;
        self.check_marker_after_upload().await?;
        let (size, limit) =
            (custom_metadata.as_ref().map_or(0, Bytes::len), self.config.load().custom_metadata_max_bytes);
        if size > limit {
            return Err(format!(
                "its custom metadata has {size} bytes, but remote.log.metadata.custom.metadata.max.bytes is {limit}; raise that, or shorten rsm.config.custom.metadata.fields.include"
            ));
        }
        Ok(custom_metadata)
    }

    /// Has the store checked, and returns the error's text.
    pub(super) fn store_failed(&self, error: &ottla_remote_storage::Error) -> String {
        self.check_store.notify_one();
        error.to_string()
    }
}

fn read_indexes(files: ExportedSegment) -> io::Result<SegmentData> {
    let read = |slice: Slice| slice.to_vec().map(Bytes::from).map_err(io::Error::other);
    let mut data = SegmentData::new(Arc::new(SegmentFile(files.log)));
    data.offset_index = read(files.offset_index)?;
    data.time_index = read(files.time_index)?;
    data.transaction_index = files.transaction_index.map(read).transpose()?;
    data.producer_snapshot = files.prefix.producer_snapshot.into();
    data.leader_epochs = files.prefix.leader_epochs.into();
    Ok(data)
}
