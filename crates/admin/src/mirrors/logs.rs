//! Reads from partitions: raw batches, the ends of leader epochs, and a mirror's own records.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::reader::{Chunk, Read};
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use ottla_records::{BatchIter, ControlRecord, Entry};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::records::{self, Record, Status};
use crate::error::only;
use crate::{Error, Offsets, Result};

/// How long a request is repeated while leaders change, or a remote segment is loaded.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The size of the markers of about 3,000 open transactions.
const MARKERS_BYTES: i32 = 256 << 10;

/// The copy that a fetch reads if a segment is both local and uploaded.
#[derive(Clone, Copy)]
pub(super) enum Preferred {
    Local,
    Uploaded,
}

/// Returns whether a request may succeed if it is sent again.
pub(super) fn is_transient(error: &Error) -> bool {
    error
        .rejection()
        .map_or(error.kind() == crate::ErrorKind::Request, |(code, _)| exception::retriable(code))
}

pub(crate) async fn retried<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    let until = Instant::now() + RETRY_TIMEOUT;
    loop {
        match attempt().await {
            Err(error) if is_transient(&error) && Instant::now() < until => sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
}

/// Returns the high watermarks, or the last stable offsets. Fails unless every partition has one.
pub(crate) async fn ends(
    cluster: &Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
    isolation: Isolation,
) -> Result<Offsets> {
    list_offsets(cluster, partitions.into_iter().map(|at| (at, OffsetSpec::Latest)).collect(), isolation)
        .await
}

/// Returns the log start offsets. Fails unless every partition has one.
pub(crate) async fn starts(
    cluster: &Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
) -> Result<Offsets> {
    let wanted = partitions.into_iter().map(|at| (at, OffsetSpec::Earliest)).collect();
    list_offsets(cluster, wanted, Isolation::ReadUncommitted).await
}

pub(super) async fn list_offsets(
    cluster: &Cluster,
    wanted: Vec<(TopicPartition, OffsetSpec)>,
    isolation: Isolation,
) -> Result<Offsets> {
    let mut offsets = Offsets::new();
    for (at, found) in cluster.list_offsets(&wanted, isolation).await? {
        let failed = |code: ErrorCode| {
            Error::rejected(code, Some(format!("ListOffsets for {at} failed with {}", code.name())))
        };
        offsets.insert(at.clone(), found.map_err(failed)?.offset);
    }
    Ok(offsets)
}

/// Returns the highest leader epoch up to the given one that each log has, and its end. Omits the logs that cannot tell.
pub(super) async fn epoch_ends(
    cluster: &Cluster,
    epochs: &BTreeMap<TopicPartition, i32>,
) -> Result<BTreeMap<TopicPartition, (i32, i64)>> {
    retried(|| async {
        let mut found = BTreeMap::new();
        for (at, end) in cluster.epoch_ends(epochs).await? {
            let (epoch, offset) = end.map_err(|code| Error::rejected(code, None))?;
            found.extend((epoch >= 0 && offset >= 0).then_some((at, (epoch, offset))));
        }
        Ok(found)
    })
    .await
}

fn no_batch() -> Error {
    Error::rejected(ErrorCode::OffsetNotAvailable, Some("no batch was returned".to_owned()))
}

/// Returns the producers of the ABORT markers among the markers with which `bytes` begins.
fn leading_aborts(bytes: &[u8]) -> Vec<i64> {
    let markers = BatchIter::new(bytes).map_while(Result::ok).take_while(|batch| batch.is_control());
    let aborted = markers.filter_map(|batch| {
        let marker = ControlRecord::parse(&batch.plain_records()?.next()?.ok()?).ok()?;
        matches!(marker, ControlRecord::EndTransaction { commit: false, .. }).then_some(batch.producer_id)
    });
    aborted.collect()
}

/// One partition of a cluster.
#[derive(Clone)]
pub(crate) struct Log {
    pub(crate) cluster: Cluster,
    pub(crate) at: TopicPartition,
    pub(crate) topic_id: Uuid,
}

impl Log {
    /// Returns whether the log has nothing but markers from `offset` to `end`. It is false if they cannot be read.
    pub(super) async fn has_only_markers(&self, mut offset: i64, end: i64) -> bool {
        const FETCH_BYTES: i32 = 16 << 10;
        let are_markers =
            |bytes: &[u8]| BatchIter::new(bytes).all(|it| it.is_ok_and(|batch| batch.is_control()));
        while offset < end {
            match self.fetch(offset, FETCH_BYTES).await {
                Ok((bytes, next)) if are_markers(&bytes) => offset = next,
                _ => return false,
            }
        }
        true
    }

    async fn fetch_once(
        &self,
        offset: i64,
        max_bytes: i32,
        isolation: Isolation,
        copy: Preferred,
    ) -> Result<Chunk> {
        let prefers_uploaded = matches!(copy, Preferred::Uploaded);
        let read = Read { prefers_uploaded, ..Read::new(self.at.clone(), self.topic_id, offset, max_bytes) };
        self.cluster.fetch(read, isolation).await?.map_err(|code| Error::rejected(code, None))
    }

    /// Returns the aborted transactions that began before `offset` and ended at or after it: the first offset, by producer ID. That
    /// is 0 if compaction has left only the marker.
    pub(super) async fn aborted_across(&self, offset: i64) -> Result<BTreeMap<i64, i64>> {
        let fetched = retried(|| async {
            let data =
                self.fetch_once(offset, MARKERS_BYTES, Isolation::ReadCommitted, Preferred::Local).await?;
            if data.bytes.is_empty() && data.end > offset {
                return Err(no_batch());
            }
            let mut aborted: BTreeMap<_, _> =
                leading_aborts(&data.bytes).into_iter().map(|id| (id, 0)).collect();
            let listed = data.aborted.iter().filter(|(first, _)| *first < offset);
            aborted.extend(listed.map(|&(first, producer)| (producer, first)));
            Ok(aborted)
        });
        fetched
            .await
            .map_err(|why| Error::failed(format!("failed to fetch {} at offset {offset}: {why}", self.at)))
    }

    /// Returns at least one whole batch from `offset` on, which must be below the high watermark, and their end.
    pub(crate) async fn fetch(&self, offset: i64, max_bytes: i32) -> Result<(Bytes, i64)> {
        self.fetch_from(Preferred::Local, offset, max_bytes).await
    }

    pub(super) async fn fetch_from(
        &self,
        copy: Preferred,
        offset: i64,
        max_bytes: i32,
    ) -> Result<(Bytes, i64)> {
        let fetched = retried(|| async {
            let bytes = self.fetch_once(offset, max_bytes, Isolation::ReadUncommitted, copy).await?.bytes;
            let (mut size, mut end) = (0, offset);
            while let Ok(entry) = Entry::parse(&bytes[size..]) {
                (size, end) = (size + entry.bytes().len(), entry.last_offset().saturating_add(1));
            }
            if end <= offset {
                return Err(no_batch());
            }
            Ok((bytes.slice(..size), end))
        });
        fetched
            .await
            .map_err(|why| Error::failed(format!("failed to fetch {} at offset {offset}: {why}", self.at)))
    }

    /// Reads a record of a mirror's topic.
    pub(super) async fn record<T: Record>(&self, offset: i64) -> Result<T> {
        records::decode(&self.fetch(offset, 1).await?.0, offset)
    }

    /// Reads the last committed status of a mirror's topic, and the offset after it.
    pub(super) async fn status(&self) -> Result<(Status, i64)> {
        let ends = ends(&self.cluster, [self.at.clone()], Isolation::ReadUncommitted).await?;
        let end = only(ends.into_values().collect())?;
        Ok((if end == 0 { Status::default() } else { self.record(end - 1).await? }, end))
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::control::end_transaction_batch;
    use ottla_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn only_the_aborts_before_the_first_record_are_a_releases() {
        let marker = |offset, producer, commit| end_transaction_batch(offset, 0, 0, (producer, 0), commit, 0);
        let mut record = BatchBuilder::new(3);
        record.append(&NewRecord::new(1, None, None));
        let log = [
            marker(0, 7, false),
            marker(1, 8, true),
            marker(2, 9, false),
            record.build(),
            marker(4, 6, false),
        ];
        assert_eq!(leading_aborts(&log.concat()), [7, 9]);
    }
}
