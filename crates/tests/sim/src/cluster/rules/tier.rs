//! Invariants 51 to 54 and 61: a tiered log has the records, leader epochs and producer state that it would have if no local
//! segment had been deleted.
//!
//! The reference is a complete copy of each leader's log. It uses no remote metadata, and stays valid across unclean
//! elections, because a leader epoch and an offset identify a batch and all batches before it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ottla_log::Log;
use ottla_records::{BatchHeader, BatchIter, Decompressor};
use ottla_replica::FetchRead;
use ottla_tiering::{RemoteLog, RemoteSegment, SegmentState};

use super::exemptions::Exemption;
use super::{Rules, hold, ledger, records};
use crate::cluster::partition::Partition;
use crate::cluster::plan::Plan;
use crate::cluster::reader::visible;
use crate::cluster::rpc::Key;

struct Batch {
    header: BatchHeader,
    bytes: Vec<u8>,
    /// For a transaction marker, whether it is a commit.
    marker: Option<bool>,
}

impl Batch {
    /// Returns its base offset and leader epoch.
    fn id(&self) -> (i64, i32) {
        (self.header.base_offset, self.header.partition_leader_epoch)
    }
}

/// The reference for one tiered partition.
#[derive(Default)]
pub struct TierHistory {
    /// The log of each epoch's leader. If that leader began with an empty log, the earlier batches are missing.
    logs: BTreeMap<i32, Vec<Rc<Batch>>>,
    /// The batches that retention, DeleteRecords or an unclean election allows to be deleted.
    deletable: BTreeSet<(i64, i32)>,
    /// The offset after the highest of them.
    deletable_end: i64,
}

/// Reads the local batches between two offsets.
fn read(log: &Log, from: i64, to: i64) -> Vec<Rc<Batch>> {
    let mut found = Vec::new();
    records::each(log, from, to.min(log.log_end()), |_, bytes| {
        let batch = ottla_records::Batch::parse(bytes).expect("SIM: a valid batch");
        let (header, mut marker) = (*batch.header(), None);
        if header.is_control() {
            for record in Decompressor::new().records(&batch, 1 << 20).expect("SIM: a valid batch") {
                marker = ledger::end_of_transaction(&header, &record.expect("SIM: a valid record"));
            }
        }
        found.push(Rc::new(Batch { header, bytes: bytes.to_vec(), marker }));
    });
    found
}

/// Splits before the batch that contains `offset`.
fn split(batches: &[Rc<Batch>], offset: i64) -> (&[Rc<Batch>], &[Rc<Batch>]) {
    batches.split_at(batches.partition_point(|batch| batch.header.next_offset() <= offset))
}

fn size(batches: &[Rc<Batch>]) -> i64 {
    batches.iter().map(|batch| batch.bytes.len() as i64).sum()
}

/// Returns whether a batch counts as committed, or `None` if its transaction is open.
fn outcome(batches: &[Rc<Batch>], Batch { header, .. }: &Batch) -> Option<bool> {
    if !header.is_transactional() {
        return Some(true);
    }
    let later = split(batches, header.base_offset).1.iter();
    later.filter(|it| it.header.producer_id == header.producer_id).find_map(|it| it.marker)
}

/// Returns the first offset in the rolled segments of `log` whose batch is in none of the `objects`.
pub fn first_not_uploaded<'a>(log: &Log, objects: impl Iterator<Item = &'a [u8]>) -> Option<i64> {
    let stored: BTreeSet<&[u8]> =
        objects.flat_map(|it| BatchIter::new(it).map_while(Result::ok)).map(|it| it.bytes()).collect();
    read(log, 0, log.active_base())
        .iter()
        .find(|it| !stored.contains(&it.bytes[..]))
        .map(|it| it.header.base_offset)
}

impl TierHistory {
    /// Copies a leader's new batches.
    pub fn record(&mut self, partition: &Partition) {
        let (log, epoch) = (partition.log(), partition.replica.leader_epoch());
        if partition.replica.leader().is_some() {
            let mut batches = self.logs.remove(&epoch).unwrap_or_else(|| self.whole(log));
            batches.extend(read(log, batches.last().map_or(0, |it| it.header.next_offset()), i64::MAX));
            self.logs.insert(epoch, batches);
        }
    }

    /// Replaces the log of a leader that has restarted after remote segments. Its log start offset was `start`.
    pub fn adopted(&mut self, node: usize, partition: &Partition, start: i64) {
        let (log, epoch) = (partition.log(), partition.replica.leader_epoch());
        self.logs.remove(&epoch);
        // Its own epoch may already have the markers that abort the open transactions.
        let remote = log.epoch_at(log.local_log_start() - 1).and_then(|last| self.logs.get(&last));
        if let Some(remote) = remote.map(|batches| split(batches, log.local_log_start()).0.to_vec()) {
            self.logs.insert(epoch, remote);
        }
        let batches = self.whole(log);
        self.allow_deletion(split(&batches, start).0);
        self.logs.insert(epoch, batches);
        self.check_replica(node, partition.log());
    }

    /// Returns the batches before the local ones. Only without a local batch does it rely on the log's leader epochs.
    fn before_local(&self, log: &Log) -> &[Rc<Batch>] {
        let start = log.local_log_start();
        let epoch =
            read(log, start, start + 1).first().map(|it| it.id().1).or_else(|| log.epoch_at(start - 1));
        let ends_there = |batches: &&Vec<Rc<Batch>>| {
            log.lacks_remote_epochs()
                && split(batches, start).0.last().is_some_and(|it| it.header.next_offset() == start)
        };
        let batches =
            epoch.map_or_else(|| self.logs.values().rfind(ends_there), |epoch| self.logs.get(&epoch));
        batches.map_or(&[], |batches| split(batches, start).0)
    }

    fn whole(&self, log: &Log) -> Vec<Rc<Batch>> {
        [self.before_local(log), &read(log, 0, i64::MAX)].concat()
    }

    fn is_required(&self, batch: &Batch) -> bool {
        !self.deletable.contains(&batch.id())
    }

    fn allow_deletion(&mut self, batches: &[Rc<Batch>]) {
        self.deletable.extend(batches.iter().map(|batch| batch.id()));
        self.deletable_end = self.deletable_end.max(batches.last().map_or(0, |it| it.header.next_offset()));
    }

    /// Returns the bytes from the log start offset on, local or remote.
    pub fn size(&self, log: &Log) -> i64 {
        size(split(&self.whole(log), log.log_start()).1)
    }

    /// Returns the base offsets of the batches that this log must be able to read from the store.
    pub fn required_remote_offsets(&self, log: &Log) -> Vec<i64> {
        let remote = split(self.before_local(log), log.log_start()).1.iter();
        remote
            .filter(|it| {
                self.is_required(it) && !Exemption::LostRemoteEpochs.applies(log.lacks_remote_epochs())
            })
            .map(|it| it.header.base_offset)
            .collect()
    }

    /// Checks a replica's log start offset, leader epochs and producer state.
    pub fn check_replica(&self, node: usize, log: &Log) {
        self.check_state(node + 1, log, &self.whole(log));
    }

    /// Checks a follower that has just started from the tier against the log of its leader.
    pub fn check_restart(&self, node: usize, log: &Log, epoch: i32) {
        self.check_state(node + 1, log, split(&self.logs[&epoch], log.log_end()).0);
    }

    fn check_state(&self, id: usize, log: &Log, batches: &[Rc<Batch>]) {
        let (start, name) = (log.log_start(), log.path().display());
        let (deleted, kept) = split(batches, start);
        let lost = deleted.iter().find(|it| self.is_required(it)).map(|it| it.header.base_offset);
        let allowed = lost.unwrap_or(self.deletable_end);
        hold!(
            52,
            start <= allowed,
            "{name} starts at {start} on node {id}, but offset {allowed} must be kept"
        );
        let end = batches.last().map_or(log.log_end().min(self.deletable_end), |it| it.header.next_offset());
        hold!(
            54,
            end == log.log_end(),
            "{name} ends at {} on node {id}, but its last epoch at {end}",
            log.log_end()
        );
        let mut last_batches = BTreeMap::new();
        for batch in kept {
            let ((offset, epoch), found) = (batch.id(), log.epoch_at(batch.header.base_offset));
            hold!(
                54,
                found == Some(epoch)
                    || !self.is_required(batch)
                    || Exemption::LostRemoteEpochs.applies(found.is_none() && log.lacks_remote_epochs()),
                "offset {offset} of {name} has epoch {epoch}, but node {id} has {:?}",
                log.epochs()
            );
            last_batches.insert(batch.header.producer_id, batch);
        }
        for (producer, last) in last_batches.range(0..).filter(|(_, last)| self.is_required(last)) {
            let found = log.producers().find(|(known, _)| known == producer).map(|(_, entry)| entry);
            let matches = match last.header.is_transactional() {
                true => found.and_then(|it| it.open_transaction()).is_some() == last.marker.is_none(),
                false => found.is_some_and(|it| it.last_sequence() == last.header.last_sequence()),
            };
            hold!(
                54,
                matches,
                "producer {producer} last wrote {:?} to {name}, but node {id} has {found:?}",
                last.id()
            );
        }
    }

    /// Checks that a leader uploads only committed records of completed transactions.
    pub fn check_upload(&self, leader: &Partition, segment: &RemoteSegment) {
        hold!(
            53,
            segment.end_offset < leader.log().high_watermark(),
            "{segment} is uploaded before it is committed"
        );
        let batches = split(&self.logs[&leader.replica.leader_epoch()], segment.start_offset).1;
        let is_open = |batch: &Rc<Batch>| self.is_required(batch) && outcome(batches, batch).is_none();
        hold!(
            53,
            !split(batches, segment.next_offset()).0.iter().any(is_open),
            "{segment} is uploaded with an open transaction"
        );
    }

    /// Checks the response to a fetch at a remote offset, and returns the offset after it.
    pub fn check_fetch(
        &self,
        node: usize,
        log: &Log,
        offset: i64,
        read_committed: bool,
        read: &FetchRead,
    ) -> i64 {
        let Some(bytes) = read.slice.as_ref().map(|it| it.to_vec().expect("SIM: it is in memory")) else {
            return offset;
        };
        let next = BatchIter::new(&bytes)
            .map_while(Result::ok)
            .last()
            .map_or(offset, |it| it.header().next_offset());
        let needs_local = read_committed || next > log.local_log_start();
        let whole = needs_local.then(|| self.whole(log));
        let (id, whole) = (node + 1, whole.as_deref().unwrap_or_else(|| self.before_local(log)));
        hold!(53, next <= log.high_watermark(), "node {id} serves up to {next}, above its high watermark");
        let known_from = whole.first().map_or(i64::MAX, |it| it.header.base_offset);
        if Exemption::UndoneRetention.applies(offset < known_from.min(self.deletable_end)) {
            return next;
        }
        let expected = split(split(whole, next).0, offset).1;
        let is_same = expected.iter().map(|it| &it.bytes[..]).collect::<Vec<_>>().concat() == bytes;
        hold!(51, is_same, "node {id} serves other records from {offset} to {next} than its log had");
        if read_committed {
            let mut seen = BTreeSet::new();
            visible(&bytes, read.aborted.clone(), offset, |record| _ = seen.insert(record.offset));
            for batch in expected.iter().filter(|it| it.marker.is_none() && self.is_required(it)) {
                let (committed, is_seen) =
                    (outcome(whole, batch), seen.contains(&batch.header.last_offset()));
                hold!(
                    53,
                    committed == Some(is_seen),
                    "batch {:?} on node {id}: committed {committed:?}, visible {is_seen}",
                    batch.id()
                );
            }
        }
        next
    }

    /// Checks that a lookup of the timestamp of one remote batch, which `pick` selects, does not skip that batch.
    pub fn check_timestamp_lookup(&self, node: usize, partition: &Partition, remote: &RemoteLog, pick: u64) {
        let batches = split(self.before_local(partition.log()), partition.log().log_start()).1;
        let Some(at) = pick.checked_rem(batches.len() as u64).map(|at| at as usize) else { return };
        if batches[..=at].iter().all(|it| self.is_required(it))
            && !Exemption::LostRemoteEpochs.applies(partition.log().lacks_remote_epochs())
        {
            let (header, from) = (batches[at].header, batches[0].header.base_offset);
            let found = partition.replica.remote_range_at(header.max_timestamp, from, remote);
            let is_found = matches!(&found, Ok(Some((_, range))) if range.start <= header.base_offset);
            hold!(
                51,
                is_found,
                "node {} finds {found:?} for the timestamp of offset {}",
                node + 1,
                header.base_offset
            );
        }
    }
}

impl Rules {
    pub fn had_unclean_election(&self, key: Key) -> bool {
        self.histories.get(&key).is_some_and(|history| history.had_unclean_election())
    }

    /// Records that the leader of `epoch` stopped while it restarted its log after `segment`, so the next leader shows what is left.
    /// Its log start offset was `start`.
    pub fn adoption_interrupted(&mut self, key: Key, epoch: i32, segment: &RemoteSegment, start: i64) {
        self.histories.entry(key).or_default().adopts(epoch);
        let tier = self.tier.entry(key).or_default();
        let batches = split(&tier.logs[&segment.last_epoch()], segment.next_offset()).0.to_vec();
        tier.allow_deletion(split(&batches, start).0);
        tier.logs.insert(epoch, batches);
    }

    /// Allows the deletion of the whole batches before `offset` in the log of `epoch`. Returns the offset after them.
    pub fn delete_records(&mut self, key: Key, epoch: i32, offset: i64) -> i64 {
        let tier = self.tier.entry(key).or_default();
        let deleted = split(&tier.logs[&epoch], offset).0.to_vec();
        tier.allow_deletion(&deleted);
        deleted.last().map_or(0, |it| it.header.next_offset())
    }

    /// Checks a leader's log start offset after remote retention, and records the segments that it will delete.
    pub fn remote_retention(
        &mut self,
        key: Key,
        epoch: i32,
        start: i64,
        expired: &[RemoteSegment],
        wall_ms: i64,
        plan: &Plan,
    ) {
        let (Some(limits), Some(tier)) = (plan.tier, self.tier.get_mut(&key)) else { return };
        let own = tier.logs[&epoch].clone();
        let is_expired = |it: &Batch| (0..wall_ms - it.header.max_timestamp).contains(&limits.retention_ms);
        if let Some(last) = split(&own, start).0.iter().rfind(|it| tier.is_required(it) && !is_expired(it)) {
            let kept = size(split(&own, last.header.next_offset()).1);
            // The sizes of overlapping segments are estimates.
            let is_surplus = (0..=kept + i64::from(plan.segment_bytes)).contains(&limits.retention_bytes);
            hold!(
                52,
                is_surplus,
                "the leader of -{} in {epoch} starts at {start}, but {:?} has not expired and only {kept} bytes follow it",
                key.1,
                last.id()
            );
        }
        for segment in expired.iter().filter(|it| it.state == SegmentState::CopyFinished) {
            let is_expired = (0..wall_ms - segment.max_timestamp_ms).contains(&limits.retention_ms);
            hold!(
                61,
                segment.end_offset < start || is_expired,
                "{segment} is deleted from a log that starts at {start}"
            );
        }
        if self.histories[&key].had_unclean_election() {
            for segment in expired.iter().filter(|it| it.last_epoch() < epoch) {
                let mut lost = split(&tier.logs[&segment.last_epoch()], segment.next_offset()).0.to_vec();
                lost.retain(|batch| own.binary_search_by_key(&batch.id(), |it| it.id()).is_err());
                tier.allow_deletion(&lost);
            }
        }
        self.delete_records(key, epoch, start);
    }
}
