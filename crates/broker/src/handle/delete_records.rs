//! DeleteRecords (key 21): raises a partition's log start offset (KIP-107, KIP-204).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use ottla_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use ottla_replica::RecordedDeletion;
use tokio::time::{Instant, timeout_at};
use tracing::debug;

use crate::controller::ControllerHost;
use crate::metadata::topic_names;
use crate::partition::wait::Parked;
use crate::partition::{Partition, Wait};
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::storage::nonblocking::{RequestError, Retry};

/// How long the leader's own checkpoint, or the controller, may take beyond the request's timeout, which is meant for the followers and may be zero.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(10);

/// The interval at which a deletion looks for its record in the metadata.
const RECORD_CHECK: Duration = Duration::from_millis(10);

/// A deletion that waits until it is durable on every replica that could be elected, or is [recorded](RecordedDeletion) for those
/// outside the ISR.
struct DelayedDeleteRecords {
    partition: Arc<Partition>,
    /// The log start offset that the replicas must reach.
    offset: i64,
    /// The topic's index in the response; `at` is the partition's.
    topic: usize,
    at: usize,
    /// Set while the deletion needs a record that the metadata lacks.
    unrecorded: Option<RecordedDeletion>,
    is_record_sent: bool,
}

pub(crate) fn handle(call: &Call<'_>, retry: &mut Retry) -> Result<Outcome, CloseReason> {
    let request: DeleteRecordsRequest = call.owned()?;
    let mut waiting = Vec::new();
    let mut topics = Vec::new();
    for (name, offsets) in last_offsets(&request) {
        let mut partitions = Vec::with_capacity(offsets.len());
        for (partition_index, offset) in offsets {
            let mut result = DeleteRecordsPartitionResult { partition_index, ..Default::default() };
            match delete(call, name, partition_index, offset).map_err(|it| retry.record(it)) {
                Ok((partition, offset)) => {
                    let (topic, at) = (topics.len(), partitions.len());
                    let mut waits = DelayedDeleteRecords {
                        partition,
                        offset,
                        topic,
                        at,
                        unrecorded: None,
                        is_record_sent: false,
                    };
                    if !waits.is_done(&mut result, retry) {
                        waiting.push(waits);
                    }
                }
                Err(error) => (result.low_watermark, result.error_code) = (-1, error.code()),
            }
            partitions.push(result);
        }
        topics.push(DeleteRecordsTopicResult { name: name.to_owned(), partitions });
    }
    let mut response = DeleteRecordsResponse { topics, ..Default::default() };
    if waiting.is_empty() {
        return call.reply(&response);
    }
    let (to, controller) = (call.reply_to(), call.services().controller().clone());
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    Ok(Outcome::Delayed(Box::pin(async move {
        let (deadline, mut retry) = (Instant::now() + timeout, Retry::default());
        loop {
            let parked = Parked::new();
            waiting.iter().for_each(|waits| waits.partition.waiters().park(&parked));
            retry.attempt(|retry| {
                waiting.retain_mut(|waits| {
                    !waits.is_done(&mut response.topics[waits.topic].partitions[waits.at], retry)
                });
            });
            if let Err(why) = record(&controller, &mut waiting).await {
                for waits in waiting.extract_if(.., |it| it.unrecorded.is_some()) {
                    waits.fail_unrecorded(&mut response, &why);
                }
            }
            let (now, awaits_record) = (Instant::now(), waiting.iter().any(|it| it.unrecorded.is_some()));
            let is_extended = now >= deadline
                && (awaits_record
                    || !waiting.iter().all(|it| it.partition.deletion_awaits_follower(it.offset)));
            let deadline = if is_extended { deadline + CHECKPOINT_WAIT } else { deadline };
            if waiting.is_empty() || now >= deadline {
                for waits in &waiting {
                    response.topics[waits.topic].partitions[waits.at].error_code =
                        ErrorCode::RequestTimedOut.code();
                }
                return to.with(&response);
            }
            // Releasing a busy lock wakes nobody.
            let until = if retry.is_blocked() { deadline.min(now + retry.backoff()) } else { deadline };
            let until = if awaits_record { until.min(now + RECORD_CHECK) } else { until };
            let _ = timeout_at(until, parked.woken()).await;
        }
    })))
}

/// Sends the records that the deletions need to the controller.
async fn record(controller: &ControllerHost, waiting: &mut [DelayedDeleteRecords]) -> Result<(), String> {
    let mut deletions = Vec::new();
    for waits in waiting.iter_mut().filter(|it| it.unrecorded.is_some() && !it.is_record_sent) {
        deletions.extend(waits.unrecorded);
        waits.is_record_sent = true;
    }
    controller.record_deletions(&deletions, CHECKPOINT_WAIT).await
}

/// Returns the requested offset of each partition. For duplicates, the last one wins.
fn last_offsets(request: &DeleteRecordsRequest) -> BTreeMap<&str, BTreeMap<i32, i64>> {
    let mut topics: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let offsets = topic.partitions.iter().map(|p| (p.partition_index, p.offset));
        topics.entry(&topic.name).or_default().extend(offsets);
    }
    topics
}

impl DelayedDeleteRecords {
    /// Updates `result` with the low watermark and returns whether the wait is over.
    fn is_done(&mut self, result: &mut DeleteRecordsPartitionResult, retry: &mut Retry) -> bool {
        self.unrecorded = None;
        let progress = match self.partition.deletion_progress(self.offset) {
            Err(RequestError::Failed(ErrorCode::NotEnoughReplicasAfterAppend)) => {
                self.partition.deletion_to_record().map(|deletion| {
                    self.unrecorded = Some(deletion);
                    -1
                })
            }
            progress => progress,
        };
        match progress {
            Ok(low) => {
                result.low_watermark = low;
                low >= self.offset
            }
            Err(RequestError::Blocked(obstacle)) => {
                retry.record(obstacle);
                false
            }
            Err(RequestError::Failed(error)) => {
                (result.low_watermark, result.error_code) = (-1, error.code());
                true
            }
        }
    }

    fn fail_unrecorded(&self, response: &mut DeleteRecordsResponse, why: &str) {
        debug!("failed to record the deletion of records of {:?}: {why}", self.partition);
        self.partition.note_wait(Wait::Deletion);
        let result = &mut response.topics[self.topic].partitions[self.at];
        result.error_code = ErrorCode::NotEnoughReplicasAfterAppend.code();
    }
}

fn delete(
    call: &Call<'_>,
    topic: &str,
    index: i32,
    offset: i64,
) -> Result<(Arc<Partition>, i64), RequestError> {
    let partition = call.services().replicas.by_name(topic, index)?;
    // Clients may not delete records from internal topics.
    if topic_names::is_internal(topic) {
        return Err(ErrorCode::InvalidTopicException.into());
    }
    // Remote segments cannot be found without its records. Its leader removes those that are obsolete.
    if topic == ottla_tiering::METADATA_TOPIC {
        return Err(ErrorCode::PolicyViolation.into());
    }
    // A mirror needs its points for a failover.
    if topic_names::is_mirror(topic) {
        return Err(ErrorCode::PolicyViolation.into());
    }
    let log_start = partition.delete_records(offset)?;
    Ok((partition, log_start))
}
