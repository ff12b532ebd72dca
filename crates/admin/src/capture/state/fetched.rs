//! Decides what each fetcher requests, and turns the responses into events.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use ottla_import::importer::Failure;
use ottla_import::tracker::TRANSACTIONS_TOPIC;
use ottla_import::{PartitionId, Position};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::wire::Records;
use ottla_records::Entry;
use ottla_records::gaps::Jump;
use tokio::time::Instant;

use super::{Cursor, Lane, Partition, State, Wanted, is_coordinators};
use crate::capture::CaptureEvent;
use crate::links::{error_code, rejected};

/// The size of all responses in flight, for the topics and for the coordinators' topics. The brokers have equal shares.
const TOPICS_BYTES: usize = 14 << 20;
const COORDINATORS_BYTES: usize = 2 << 20;
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// A slice keeps its response's buffer alive. Batches are copied if they are below this size, or this fraction of the response.
const MIN_SLICE_BYTES: usize = 32 << 10;
const MIN_SLICE_FRACTION: usize = 8;
/// Under a throttle, the responses in flight have the bytes of this time, and unused time counts up to this much.
const THROTTLE_WINDOW: Duration = Duration::from_millis(250);
/// After a seek or an election, more are likely within this time.
const UNSETTLED: Duration = Duration::from_secs(1);
/// The delays before a partition is fetched again: after an error that new metadata resolves, and after another.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// The delay before the coordinators' topics are tried again.
const UNREADABLE_PAUSE: Duration = Duration::from_secs(30);

/// What the partitions of one response have in common.
#[derive(Debug, Clone, Copy)]
pub(in crate::capture) struct FetchInfo {
    /// The time of the request.
    pub(in crate::capture) sent_ms: i64,
    /// The size of all records.
    pub(in crate::capture) bytes: usize,
    /// Whether the response is far below its size limit.
    pub(in crate::capture) has_space: bool,
}

/// What a fetcher does next with a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::capture) enum NextStep {
    Fetch,
    Pause(Duration),
    /// Look up its log start offset and high watermark, and call [`State::handle_range`].
    Locate,
}

fn has_transactional(mut records: &[u8]) -> bool {
    while let Ok(entry) = Entry::parse(records) {
        if entry.as_batch().is_some_and(|batch| batch.is_transactional()) {
            return true;
        }
        records = &records[entry.bytes().len()..];
    }
    false
}

impl State {
    /// Returns what the lane must request for the partition, or `None` if the partition is not the lane's.
    pub(in crate::capture) fn wanted(&self, lane: Lane, id: &PartitionId) -> Option<Wanted> {
        let (topic, partition) = self.partition(id).filter(|(_, it)| it.leader.id == lane.broker)?;
        let position = partition.cursor.as_ref()?.position;
        Some(Wanted {
            topic_id: topic.id,
            leader_epoch: partition.leader.epoch,
            position,
            token: partition.token,
        })
    }

    pub(in crate::capture) fn has_changes(&self, lane: Lane) -> bool {
        self.lanes.get(&lane).is_some_and(|changed| !changed.is_empty())
    }

    pub(in crate::capture) fn take_changes(&mut self, lane: Lane) -> BTreeSet<PartitionId> {
        self.lanes.get_mut(&lane).map(std::mem::take).unwrap_or_default()
    }

    /// Records that the lane's fetcher ends. Its changes must have been taken under the same lock.
    pub(in crate::capture) fn close_lane(&mut self, lane: Lane) {
        self.lanes.remove(&lane);
    }

    /// Returns whether a long poll would probably delay a partition that is about to be added.
    pub(in crate::capture) fn is_unsettled(&self) -> bool {
        self.changed_at.elapsed() < UNSETTLED
    }

    /// Returns the time before which the topics must not be fetched.
    pub(in crate::capture) fn throttled_until(&self) -> Option<Instant> {
        Some(self.throttled_until).filter(|until| *until > Instant::now())
    }

    /// Returns the size limit of the lane's next response.
    pub(in crate::capture) fn max_bytes(&self, lane: Lane) -> i32 {
        let bytes = match (lane.is_coordinators, self.bytes_per_second) {
            (true, _) => COORDINATORS_BYTES,
            (false, None) => TOPICS_BYTES,
            (false, Some(rate)) => TOPICS_BYTES.min((rate as f64 * THROTTLE_WINDOW.as_secs_f64()) as usize),
        };
        (bytes / self.nodes.len().max(1)).clamp(1, MAX_RESPONSE_BYTES) as i32
    }

    /// Counts a response against the throttle.
    pub(in crate::capture) fn count_bytes(&mut self, bytes: usize) {
        let Some(rate) = self.bytes_per_second else { return };
        let now = Instant::now();
        let from = self.throttled_until.max(now.checked_sub(THROTTLE_WINDOW).unwrap_or(now));
        self.throttled_until = from + Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
    }

    /// Records that a complete response had nothing new for those of its partitions that are at their end. Only compacted topics
    /// need that time.
    pub(in crate::capture) fn confirm_current(&mut self, sent: &BTreeMap<PartitionId, Wanted>, sent_ms: i64) {
        for (name, topic) in self.topics.iter_mut().filter(|(_, topic)| topic.tombstone_ms.is_some()) {
            for (id, wanted) in
                sent.range(PartitionId::new(name.clone(), 0)..=PartitionId::new(name.clone(), i32::MAX))
            {
                let partition =
                    topic.partitions.get_mut(id.index as usize).filter(|it| it.token == wanted.token);
                if let Some(cursor) = partition.and_then(|it| it.cursor.as_mut()).filter(|it| it.is_at_end) {
                    cursor.current_at_ms = sent_ms;
                }
            }
        }
    }

    /// Applies a partition of a Fetch response, whose request had what is still [wanted](State::wanted). Sets `is_shared` if an
    /// event keeps the response alive.
    pub(in crate::capture) fn handle_fetched(
        &mut self,
        id: &PartitionId,
        data: &PartitionData,
        info: FetchInfo,
        is_shared: &mut bool,
    ) -> NextStep {
        match error_code(data.error_code) {
            ErrorCode::None if data.preferred_read_replica < 0 => {}
            ErrorCode::None => {
                let why = format!(
                    "failed to fetch {id}: the source's replica.selector.class sends a client without a rack to a follower"
                );
                return self.pause(id, &Failure::Fatal(why));
            }
            ErrorCode::OffsetOutOfRange => return NextStep::Locate,
            code => return self.pause(id, &rejected(format!("fetch {id}"), code, None, "READ on the topic")),
        }
        let Some(partition) = self.partition_mut(id) else { return NextStep::Fetch };
        partition.high_watermark = Some(data.high_watermark);
        let Some(cursor) = &mut partition.cursor else { return NextStep::Fetch };
        let diverging = &data.diverging_epoch;
        if diverging.end_offset >= 0 {
            let offset = cursor.position.offset;
            if offset == data.log_start_offset && diverging.end_offset >= offset {
                // The leader no longer has the epoch, nor any record before the position.
                cursor.position.last_epoch = None;
                self.revalidate(id);
            } else {
                let last_epoch = Some(diverging.epoch).filter(|epoch| *epoch >= 0);
                self.diverge(id, Position { offset: diverging.end_offset, last_epoch });
            }
            return NextStep::Fetch;
        }
        cursor.has_begun = true;
        if !cursor.has_records {
            cursor.current_at_ms = info.sent_ms;
        }
        self.unready.remove(id);
        let records = data.records.as_ref().and_then(Records::as_bytes).cloned().unwrap_or_default();
        if let Err(jump) = self.check_offsets(id, &records, data) {
            // The topic may have become a compacted one since the last refresh.
            self.request_refresh();
            return self.pause(
                id,
                &Failure::Fatal(format!("failed to copy {id} from its leader: {jump}; {}", Jump::REMEDY)),
            );
        }
        let next = self.read(id, &records, data.high_watermark, info, is_shared);
        if !self.hiding.has_transactions
            && !self.topics.contains_key(TRANSACTIONS_TOPIC)
            && ((0..data.high_watermark).contains(&data.last_stable_offset) || has_transactional(&records))
        {
            self.update_hiding(|hiding| hiding.has_transactions = true);
            self.request_refresh();
        }
        next
    }

    /// Checks that the batches continue at the partition's position, unless its log is known to have gaps.
    fn check_offsets(&mut self, id: &PartitionId, records: &[u8], data: &PartitionData) -> Result<(), Jump> {
        let is_compacted = is_coordinators(&id.topic)
            || self.topics.get(&id.topic).is_some_and(|it| it.tombstone_ms.is_some());
        let Some(Partition { cursor: Some(cursor), continuity, .. }) = self.partition_mut(id) else {
            return Ok(());
        };
        continuity.was_compacted |= is_compacted;
        let Position { offset, last_epoch } = cursor.position;
        // A position with an epoch is the end of a batch, so a batch that begins before it has moved down.
        if let Ok(Entry::Batch(first)) = Entry::parse(records)
            && first.base_offset < offset
            && offset <= first.last_offset()
            && last_epoch.is_some()
            && offset > data.log_start_offset
        {
            return Err(Jump(offset..first.base_offset));
        }
        if data.has_gaps { Ok(()) } else { continuity.check(records, offset, data.log_start_offset) }
    }

    fn read(
        &mut self,
        id: &PartitionId,
        records: &Bytes,
        high_watermark: i64,
        info: FetchInfo,
        is_shared: &mut bool,
    ) -> NextStep {
        let tombstone_ms = self.topics.get(&id.topic).and_then(|topic| topic.tombstone_ms);
        let read = match self.tracker.read(id, records, high_watermark) {
            Ok(read) => read,
            Err(error) => {
                if is_coordinators(&id.topic) {
                    return self.pause(id, &Failure::Fatal(error.to_string()));
                }
                if let Some(cursor) = self.partition(id).and_then(|(_, it)| it.cursor.as_ref()) {
                    self.tracker.track(id, cursor.position.offset);
                }
                self.drop_surveys();
                let why = format!("{error}; repair the source's partition, or exclude the topic");
                return self.pause(id, &Failure::Fatal(why));
            }
        };
        let Some(cursor) = self.partition_mut(id).and_then(|it| it.cursor.as_mut()) else {
            return NextStep::Fetch;
        };
        let from = cursor.position.offset;
        if let Some(read) = &read {
            let lag_ms = info.sent_ms.saturating_sub(cursor.current_at_ms);
            if read.is_compacted && cursor.has_records && tombstone_ms.is_some_and(|limit| lag_ms > limit) {
                self.set_cursor(id, None);
                self.events.push(CaptureEvent::Stale(id.clone()));
                return NextStep::Fetch;
            }
            (cursor.position, cursor.has_records) = (read.position, true);
        }
        cursor.is_at_end = cursor.position.offset >= high_watermark;
        if cursor.is_at_end {
            cursor.current_at_ms = info.sent_ms;
            self.partition_mut(id).into_iter().for_each(|partition| partition.has_caught_up = true);
        } else if read.is_none() && info.has_space && !is_coordinators(&id.topic) {
            // Apache Kafka responds like that while its tiered storage is down.
            let why = format!("the leader of {id} returns no records at offset {from}");
            self.fail_partition(id, &Failure::Retriable(why));
        }
        if let Some(read) = read.filter(|_| !is_coordinators(&id.topic)) {
            let size = read.bytes.len();
            let is_copied = size < MIN_SLICE_BYTES.max(info.bytes / MIN_SLICE_FRACTION);
            let batches = if is_copied {
                Bytes::copy_from_slice(&records[read.bytes])
            } else {
                records.slice(read.bytes)
            };
            self.events.push(CaptureEvent::Batches {
                partition: id.clone(),
                from,
                batches,
                end: read.position,
            });
            self.events.charge(if is_copied { size } else { 0 });
            *is_shared |= !is_copied;
        }
        NextStep::Fetch
    }

    /// Handles a failure of one partition.
    pub(in crate::capture) fn pause(&mut self, id: &PartitionId, failure: &Failure) -> NextStep {
        match failure {
            Failure::Fatal(why) if is_coordinators(&id.topic) => {
                let unreadable = (Instant::now() + UNREADABLE_PAUSE, why.clone());
                self.update_hiding(|hiding| hiding.unreadable = Some(unreadable));
                NextStep::Fetch
            }
            _ => {
                self.fail_partition(id, failure);
                if matches!(failure, Failure::Fatal(_)) || self.is_left_out(&id.topic) {
                    return NextStep::Pause(LONG_PAUSE);
                }
                self.request_refresh();
                NextStep::Pause(SHORT_PAUSE)
            }
        }
    }

    fn fail_partition(&mut self, id: &PartitionId, failure: &Failure) {
        self.partition_mut(id).into_iter().for_each(|partition| partition.has_caught_up = false);
        self.fail_topic(&id.topic, failure);
    }

    fn diverge(&mut self, id: &PartitionId, source: Position) {
        if is_coordinators(&id.topic) {
            self.set_cursor(id, Some(Cursor::new(None)));
        } else {
            self.set_cursor(id, None);
            self.events.push(CaptureEvent::Diverged { partition: id.clone(), source });
        }
    }

    /// Explains OFFSET_OUT_OF_RANGE with the same leader's log start offset and high watermark. A new leader returns an error for
    /// the latter while it lags (KIP-207).
    pub(in crate::capture) fn handle_range(
        &mut self,
        id: &PartitionId,
        start: i64,
        end: Result<i64, Failure>,
    ) -> NextStep {
        let Some(partition) = self.partition_mut(id) else { return NextStep::Fetch };
        let leader_epoch = partition.leader.epoch;
        let Some(cursor) = &mut partition.cursor else { return NextStep::Fetch };
        let Position { offset, last_epoch } = cursor.position;
        if offset < start {
            let (is_gap, position) = (cursor.has_begun, Position { offset: start, last_epoch: None });
            let cursor = Cursor { position, has_begun: true, ..*cursor };
            self.set_cursor(id, Some(cursor));
            if !is_coordinators(&id.topic) {
                self.events.push(CaptureEvent::Skipped {
                    partition: id.clone(),
                    from: offset,
                    to: start,
                    is_gap,
                });
            }
            return NextStep::Fetch;
        }
        let is_from_later_leader = last_epoch.is_some_and(|epoch| epoch > leader_epoch);
        match end {
            Ok(end) if offset > end || is_from_later_leader => {
                self.diverge(
                    id,
                    Position { offset: end, last_epoch: is_from_later_leader.then_some(leader_epoch) },
                );
                NextStep::Fetch
            }
            Ok(_) if offset == start && last_epoch.is_some() => {
                cursor.position.last_epoch = None;
                self.revalidate(id);
                NextStep::Fetch
            }
            Ok(end) => {
                let why = format!(
                    "failed to fetch {id}: OFFSET_OUT_OF_RANGE at {offset}, in a log from {start} to {end}"
                );
                self.pause(id, &Failure::Retriable(why))
            }
            Err(failure) => self.pause(id, &failure),
        }
    }
}
