//! Fetches a topic's batches, as far as a [`Progress`] wants them.

use std::collections::{BTreeMap, VecDeque};

use ottla_client::reader::{Chunk, Fetch, FetchedBatch, Read, TransactionOutcome};
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_records::{Decompressor, Entry, Record};
use ottla_tables::{Batch, Outcome, Progress, Step};
use tokio::time::Instant;

use super::Topic;
use crate::error::{Error, Result};

/// The limit of a decompressed batch. A larger one becomes a dead letter.
pub(super) const MAX_BATCH_BYTES: usize = 128 << 20;
const FETCH_BYTES: i32 = 4 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
/// The empty responses after which a partition is left for the next round. Tiered storage may need a few.
const MAX_STALLS: u8 = 6;
/// The records between two looks at the clock.
const CLOCK_RECORDS: u32 = 32;

/// Takes the records that are read. An outer error ends the writer. An inner one leaves the record for later.
pub(super) trait Receiver {
    fn record(
        &mut self,
        partition: i32,
        record: &Record<'_>,
        step: Step,
    ) -> impl Future<Output = Result<Result<()>>> + Send;

    /// Takes a batch whose records cannot be read from `offset` on.
    fn unreadable(
        &mut self,
        partition: i32,
        offset: i64,
        batch: &[u8],
        why: &str,
    ) -> impl Future<Output = Result<()>> + Send;

    /// Learns that the offsets from `from` to before `to` were deleted.
    fn gap(&mut self, partition: i32, from: i64, to: i64);

    /// Learns that compaction has removed records, none of them at or after `to`, from a log that now ends at `end`.
    fn compacted(&mut self, _partition: usize, _to: i64, _end: i64) {}
}

/// How far a pass over the partitions has come.
#[derive(Debug, Default)]
pub(super) struct Pass {
    /// Whether a partition has not reached the point, or else the end that it had.
    pub(super) is_behind: bool,
    /// Whether it has run out of time.
    pub(super) has_more: bool,
    /// The first failure.
    pub(super) obstacle: Option<Error>,
}

struct Cursor {
    partition: usize,
    goal: Option<i64>,
    /// Set beyond the last stable offset, which a point may be.
    is_unstable: bool,
    checks_epoch: bool,
    stalls: u8,
}

pub(super) struct Reader<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) name: &'a str,
    pub(super) topic: &'a Topic,
    pub(super) progress: &'a mut Progress,
    /// A pass ends then, even in the middle of a batch, whose records may be costly.
    pub(super) deadline: Instant,
}

pub(super) fn denial_hint(code: ErrorCode) -> String {
    match code {
        ErrorCode::TopicAuthorizationFailed | ErrorCode::InvalidTopicException => {
            format!(
                "{}; allow the nodes' principal All on the topic, and ClusterAction on the cluster",
                code.name()
            )
        }
        _ => code.name().to_owned(),
    }
}

pub(super) fn verified(batch: &FetchedBatch) -> Result<Entry<'_>> {
    let entry = Entry::parse(&batch.bytes).and_then(|entry| entry.verify().map(|()| entry));
    entry.map_err(|why| {
        Error(format!("the batch at offset {} is damaged: {why}; run ottla check", batch.first))
    })
}

/// Returns the log start offsets, or the last stable offsets.
pub(super) async fn list_offsets(
    cluster: &Cluster,
    name: &str,
    partitions: impl Iterator<Item = usize>,
    spec: OffsetSpec,
) -> Result<Vec<i64>> {
    let wanted: Vec<_> = partitions.map(|index| (TopicPartition::new(name, index as i32), spec)).collect();
    let found = cluster.list_offsets(&wanted, Isolation::ReadCommitted).await?;
    let offset = |(at, _): &(TopicPartition, _)| {
        let result = found.get(at).cloned().unwrap_or(Err(ErrorCode::UnknownTopicOrPartition));
        result
            .map(|it| it.offset)
            .map_err(|code| Error(format!("failed to list the offsets of {at}: {}", denial_hint(code))))
    };
    wanted.iter().map(offset).collect()
}

impl Reader<'_> {
    fn at(&self, cursor: &Cursor) -> TopicPartition {
        TopicPartition::new(self.name, cursor.partition as i32)
    }

    fn position(&self, cursor: &Cursor) -> i64 {
        self.progress.position(cursor.partition).0
    }

    fn is_done(&self, cursor: &Cursor) -> bool {
        cursor.goal.is_some_and(|goal| self.position(cursor) >= goal)
    }

    /// Reads all partitions in turns. One that fails does not stop the others.
    pub(super) async fn pass(&mut self, receiver: &mut (impl Receiver + Send)) -> Result<Pass> {
        let cursor = |partition| Cursor {
            partition,
            goal: self.progress.goal(partition),
            is_unstable: false,
            checks_epoch: true,
            stalls: 0,
        };
        let mut queue: VecDeque<_> =
            (0..self.progress.partitions()).map(cursor).filter(|it| !self.is_done(it)).collect();
        let (mut pass, mut decompressor) = (Pass::default(), Decompressor::default());
        let topic = self.topic;
        let lane = |cursor: &Cursor| {
            (topic.leaders.get(cursor.partition).copied().unwrap_or(-1), cursor.is_unstable)
        };
        while let Some(next) = queue.front().map(lane).filter(|_| Instant::now() < self.deadline) {
            let (cursors, rest): (VecDeque<_>, _) =
                queue.into_iter().partition(|cursor| lane(cursor) == next);
            let (mut chunks, mut served) = (self.fetch(next, &cursors).await, Vec::new());
            queue = rest;
            for mut cursor in cursors {
                let before = self.position(&cursor);
                let chunk = chunks.as_mut().map(|all| {
                    all.remove(&cursor.partition).unwrap_or(Err(ErrorCode::ThrottlingQuotaExceeded))
                });
                let goes_on = match chunk {
                    Ok(Ok(chunk)) if chunk.has_diverged => self.verify_epoch(&mut cursor).await,
                    Ok(Ok(chunk)) => self.take(&mut cursor, &chunk, receiver, &mut decompressor).await?,
                    Ok(Err(ErrorCode::OffsetOutOfRange)) => self.locate(&cursor, receiver).await,
                    Ok(Err(code)) => Err(denial_hint(code).into()),
                    Err(error) => Err(error.clone()),
                };
                match goes_on {
                    Ok(_) if self.is_done(&cursor) => {}
                    // The partitions that got no room in the response come first in the next.
                    Ok(true) if self.position(&cursor) == before => queue.push_back(cursor),
                    Ok(true) => served.push(cursor),
                    stopped => {
                        pass.is_behind = true;
                        let failed = stopped
                            .err()
                            .map(|why| Error(format!("failed to read {}: {why}", self.at(&cursor))));
                        pass.obstacle = pass.obstacle.or(failed);
                    }
                }
            }
            queue.extend(served);
        }
        pass.has_more = !queue.is_empty();
        pass.is_behind |= pass.has_more;
        Ok(pass)
    }

    async fn fetch(
        &self,
        (leader, is_unstable): (i32, bool),
        cursors: &VecDeque<Cursor>,
    ) -> Result<BTreeMap<usize, Result<Chunk, ErrorCode>>> {
        if leader < 0 {
            return Err("it has no leader".into());
        }
        let read = |cursor: &Cursor| {
            let (offset, epoch) = self.progress.position(cursor.partition);
            let last_fetched_epoch = epoch.filter(|_| cursor.checks_epoch).unwrap_or(-1);
            Read { last_fetched_epoch, ..Read::new(self.at(cursor), self.topic.id, offset, PARTITION_BYTES) }
        };
        let isolation = if is_unstable { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
        let fetch = Fetch {
            isolation,
            max_wait_ms: 500,
            max_bytes: FETCH_BYTES,
            ..Fetch::new(cursors.iter().map(read).collect())
        };
        let chunks = fetch.chunks(self.cluster.node(leader, &fetch.request()).await?).map_err(denial_hint)?;
        Ok(chunks.into_iter().map(|(at, chunk)| (at.partition as usize, chunk)).collect())
    }

    fn diverged(&self, cursor: &Cursor) -> Error {
        Error(format!(
            "it has lost records before offset {} that the table has, as after an unclean election; build the table again with ottla table drop",
            self.position(cursor)
        ))
    }

    /// A leader also reports a divergence if it no longer has the epoch.
    async fn verify_epoch(&self, cursor: &mut Cursor) -> Result<bool> {
        let (position, epoch) = self.progress.position(cursor.partition);
        let mut ends = self.cluster.epoch_ends(&[(self.at(cursor), epoch.unwrap_or(-1))].into()).await?;
        let (_, end) = ends.pop_first().map_or(Ok((-1, -1)), |(_, end)| end).map_err(denial_hint)?;
        if (0..position).contains(&end) || !std::mem::take(&mut cursor.checks_epoch) {
            Err(self.diverged(cursor))
        } else {
            Ok(true)
        }
    }

    async fn locate(&mut self, cursor: &Cursor, receiver: &mut impl Receiver) -> Result<bool> {
        let start =
            list_offsets(self.cluster, self.name, [cursor.partition].into_iter(), OffsetSpec::Earliest)
                .await?[0];
        if self.position(cursor) >= start {
            return Err(self.diverged(cursor));
        }
        receiver.gap(cursor.partition as i32, self.position(cursor), start);
        self.progress.skip_deleted(cursor.partition, start);
        Ok(true)
    }

    /// Passes on a chunk's records. Returns whether to fetch the partition again.
    async fn take(
        &mut self,
        cursor: &mut Cursor,
        chunk: &Chunk,
        receiver: &mut (impl Receiver + Send),
        decompressor: &mut Decompressor,
    ) -> Result<Result<bool>> {
        cursor.goal.get_or_insert(chunk.end);
        let before = self.position(cursor);
        let batches = match chunk.split() {
            Ok(batches) => batches,
            Err(why) => return Ok(Err(why.to_string().into())),
        };
        let mut next = before;
        for batch in batches.iter().filter(|batch| batch.next > before) {
            if batch.header.is_some_and(|header| header.count <= header.last_offset_delta) {
                receiver.compacted(cursor.partition, batch.next, chunk.end);
            } else if batch.first > next {
                receiver.compacted(cursor.partition, batch.first, chunk.end);
            }
            next = batch.next;
            match self.take_batch(cursor.partition, batch, receiver, decompressor).await? {
                Ok(true) if Instant::now() < self.deadline => {}
                ended => return Ok(ended),
            }
        }
        if self.position(cursor) >= chunk.end {
            return Ok(Ok(!std::mem::replace(&mut cursor.is_unstable, true)));
        }
        cursor.stalls =
            if self.position(cursor) == before { cursor.stalls + u8::from(chunk.is_first) } else { 0 };
        Ok(if cursor.stalls < MAX_STALLS {
            Ok(true)
        } else {
            Err(format!("its leader returns no records at offset {before}").into())
        })
    }

    async fn take_batch(
        &mut self,
        partition: usize,
        batch: &FetchedBatch,
        receiver: &mut (impl Receiver + Send),
        decompressor: &mut Decompressor,
    ) -> Result<Result<bool>> {
        let entry = match verified(batch) {
            Ok(entry) => entry,
            Err(why) => return Ok(Err(why)),
        };
        let (position, _) = self.progress.position(partition);
        let transaction = batch.header.zip(batch.transaction).map(|(header, outcome)| match outcome {
            TransactionOutcome::Committed => (header.producer_id, Outcome::Committed),
            TransactionOutcome::Aborted => (header.producer_id, Outcome::Aborted),
            _ => (header.producer_id, Outcome::Unknown),
        });
        let step = match batch.header.is_some_and(|header| header.is_control()) {
            true => Step::Skip,
            false => {
                self.progress.handle_batch(partition, Batch { first: batch.first.max(position), transaction })
            }
        };
        if step == Step::Stop {
            return Ok(Ok(false));
        } else if step != Step::Skip {
            let (mut next, mut count) = (position, 0_u32);
            let (records, mut failure) = entry
                .records(decompressor, MAX_BATCH_BYTES)
                .map_or_else(|why| (None, Some(why)), |it| (Some(it), None));
            for record in records
                .into_iter()
                .flatten()
                .map_while(|record| record.map_err(|why| failure = Some(why)).ok())
            {
                if record.offset >= position {
                    count += 1;
                    if count.is_multiple_of(CLOCK_RECORDS) {
                        // The task can be cancelled only while it yields.
                        tokio::task::coop::consume_budget().await;
                        if Instant::now() >= self.deadline {
                            self.progress.advance(partition, record.offset, None);
                            return Ok(Ok(true));
                        }
                    }
                    if let Err(why) = receiver.record(partition as i32, &record, step).await? {
                        self.progress.advance(partition, record.offset, None);
                        return Ok(Err(why));
                    }
                    next = record.offset + 1;
                }
            }
            if let Some(why) = failure.filter(|_| step == Step::Write) {
                receiver
                    .unreadable(partition as i32, next.max(batch.first), &batch.bytes, &why.to_string())
                    .await?;
            }
        }
        self.progress.advance(partition, batch.next, Some(entry.leader_epoch()).filter(|epoch| *epoch >= 0));
        Ok(Ok(true))
    }
}
