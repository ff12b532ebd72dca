//! Reads remote records as a consumer would, and checks that tiered storage finishes its work after the faults.

use std::task::Poll;

use ottla_replica::{Reader, TierHold};
use ottla_replication::follower::Fetch;
use ottla_tiering::{RemoteLog, SegmentState};

use super::remote::{Source, remote_log};
use crate::cluster::node::around;
use crate::cluster::rpc::Key;
use crate::cluster::rules::exemptions::Exemption;
use crate::cluster::rules::hold;
use crate::cluster::world::World;

/// The time that tiered storage gets to finish its work.
const SETTLE_MS: i64 = 60_000;
/// The time that an operator takes to respond to an alarm.
const OPERATOR_MS: i64 = 15_000;
/// More than any clock skew, plus the age at which an upload counts as abandoned.
const LATER_MS: i64 = 3 * 3_600_000;

impl World {
    /// Fetches at a random remote offset with the node's own metadata. That may lag, so the fetch may fail.
    pub(super) fn probe_remote(&mut self, node: usize, key: Key) {
        let Some(log) = self.replica_on(node, key).map(|it| it.log()).filter(|log| log.has_remote_records())
        else {
            return;
        };
        let (start, end) = (log.log_start(), log.local_log_start());
        if let Some(remote) = self.nodes[node].tier.remote_log(key) {
            let (offset, read_committed) = (self.random.between(start, end - 1), self.random.chance(800));
            let _ = self.fetch_remote(node, key, &remote, offset, read_committed, self.plan.fetch_bytes);
        }
    }

    /// Checks one fetch and returns the offset after its records, or `None` if the replica serves none at the moment.
    fn fetch_remote(
        &mut self,
        node: usize,
        key: Key,
        remote: &RemoteLog,
        offset: i64,
        read_committed: bool,
        max_bytes: usize,
    ) -> Option<Result<i64, String>> {
        let (id, time) = (self.nodes[node].id(), self.nodes[node].time(self.now));
        let process = self.nodes[node].process.as_mut()?;
        let partition = process.partitions.get_mut(&key)?;
        let host = around(id, time, (&process.brokers, &process.checkpoints), partition, &self.plan);
        let fetch = Fetch { leader_epoch: -1, offset, last_epoch: None, log_start: -1, high_watermark: -1 };
        let reader = Reader::Client { committed: read_committed, from_followers: true };
        let replica = &mut partition.replica;
        if (replica.leader().is_none() && replica.follower().is_none())
            || replica.tier_hold() == TierHold::All
        {
            return None;
        }
        let read = replica.fetch(&fetch, max_bytes, true, reader, &host);
        let mut read = read.expect("invariant 51 broken: a fetch at a remote offset is rejected");
        let source = Source { remote: &self.remote, max_bytes, is_loading: self.random.chance(100) };
        let result = replica.fetch_remote(&mut read, offset, read_committed, remote, &source);
        let next = self.rules.tier[&key].check_fetch(node, partition.log(), offset, read_committed, &read);
        match result {
            Poll::Pending => None,
            Poll::Ready(Ok(())) if next > offset => Some(Ok(next)),
            Poll::Ready(result) => Some(Err(format!("no records: {result:?}"))),
        }
    }

    /// Checks a node's replicas, and reads all their remote records with the latest metadata.
    pub(in crate::cluster) fn audit_tier(&mut self, node: usize) {
        for key in self.rules.tier.keys().copied().collect::<Vec<Key>>() {
            let (remote, pick) = (remote_log(&self.remote.latest, key), self.random.bits());
            let Some(partition) = self.replica_on(node, key).filter(|it| it.is_sound()) else { continue };
            let history = &self.rules.tier[&key];
            history.check_replica(node, partition.log());
            history.check_timestamp_lookup(node, partition, &remote, pick);
            let mut next = 0;
            for offset in history.required_remote_offsets(partition.log()) {
                if offset < next {
                    continue;
                }
                match self.fetch_remote(node, key, &remote, offset, false, usize::MAX) {
                    Some(Ok(end)) => next = end,
                    Some(Err(why)) => panic!(
                        "invariant 51 broken: node {} cannot read offset {offset} of -{}: {why}",
                        node + 1,
                        key.1
                    ),
                    None => break,
                }
            }
        }
    }

    /// Checks a follower that was truncated below its local records. Its next request would correct a wrong log start offset,
    /// but it may be elected before that.
    pub(in crate::cluster) fn check_truncation_into_tier(&mut self, node: usize, key: Key) -> Option<()> {
        let (history, log) = (self.rules.tier.get(&key)?, self.replica_on(node, key)?.log());
        history.check_replica(node, log);
        let end = log.log_end();
        self.note(format_args!("{} tier: truncates -{} below its local records, to {end}", node + 1, key.1));
        Some(())
    }

    /// Waits until the uploads are done, and again, hours later by the wall clocks, until the deletions are.
    pub fn settle_tier(&mut self) {
        if self.plan.tier.is_some() {
            if self.remote.is_full {
                self.nodes.iter_mut().for_each(|node| node.skew_ms = LATER_MS);
                self.wait_for_tier(World::pending_without_writes);
                self.remote.is_full = false;
            }
            self.wait_for_tier(World::pending_upload);
            self.nodes.iter_mut().for_each(|node| node.skew_ms = LATER_MS);
            self.wait_for_tier(|world, key| {
                world
                    .pending_upload(key)
                    .or_else(|| world.pending_local_deletion(key))
                    .or_else(|| world.pending_remote_deletion(key))
            });
        }
    }

    fn wait_for_tier(&mut self, pending: impl Fn(&World, Key) -> Option<String>) {
        let deadline = self.now + SETTLE_MS;
        while let Some(work) = self.rules.tier.keys().find_map(|key| pending(self, *key)) {
            hold!(55, self.now < deadline, "{work}: {}", self.summary());
            self.run_until(self.now + 250);
            self.close_gaps();
        }
        self.audit(true);
    }

    fn close_gaps(&mut self) {
        for key in self.rules.tier.keys().copied().collect::<Vec<Key>>() {
            self.close_gap(key);
        }
    }

    /// Responds to the alarm for a leader's gap while the store is full. A follower can start only after a remote segment that
    /// follows the gap, and none can be uploaded.
    pub fn close_gaps_if_store_is_full(&mut self, healed: i64) {
        if self.remote.is_full && self.now - healed > OPERATOR_MS {
            self.close_gaps();
        }
    }

    fn leader_log(&self, key: Key) -> Option<&ottla_log::Log> {
        let node = usize::try_from(self.rules.registered(key)?.leader - 1).ok()?;
        self.led_epoch(node, key).and(self.replica_on(node, key)).map(|partition| partition.log())
    }

    /// Returns the retention that is left to do although the store is full.
    fn pending_without_writes(&self, key: Key) -> Option<String> {
        let Some(log) = self.leader_log(key) else { return Some(format!("-{} has no leader", key.1)) };
        if self.plan.tier?.retention_ms >= 0 && log.log_start() < log.active_base() {
            return Some(format!("-{} keeps expired records from offset {} on", key.1, log.log_start()));
        }
        let remote = remote_log(&self.remote.latest, key);
        let segment = remote.segments().find(|segment| segment.end_offset < log.log_start())?;
        Some(format!("{segment} remains in a full store"))
    }

    fn pending_upload(&self, key: Key) -> Option<String> {
        let Some(log) = self.leader_log(key) else { return Some(format!("-{} has no leader", key.1)) };
        if log.lacks_remote_epochs() {
            return Some(format!("the leader of -{} lacks leader epochs", key.1));
        }
        let remote = remote_log(&self.remote.latest, key);
        let finished = remote.segments().filter(|segment| segment.state == SegmentState::CopyFinished);
        let objects = finished.filter_map(|segment| self.remote.get(segment).ok()).map(|(log, ..)| &log[..]);
        let offset = crate::cluster::rules::tier::first_not_uploaded(log, objects)?;
        Some(format!("offset {offset} of -{} is not uploaded", key.1))
    }

    fn pending_local_deletion(&self, key: Key) -> Option<String> {
        let (plan, uploaded_end) = (self.plan.tier?, self.leader_log(key)?.active_base());
        (0..self.nodes.len()).find_map(|node| {
            let log = self.replica_on(node, key)?.log();
            let (base, size) = log.segments().next()?;
            let end = log.segments().nth(1).map_or(log.log_end(), |(next, _)| next);
            let is_surplus = (0..=log.size() as i64 - i64::from(size)).contains(&plan.local_retention_bytes);
            let is_due = plan.local_retention_ms >= 0 || (is_surplus && end <= uploaded_end);
            (size > 0 && is_due)
                .then(|| format!("node {} keeps the local segment {base} of -{}", node + 1, key.1))
        })
    }

    fn pending_remote_deletion(&self, key: Key) -> Option<String> {
        let (plan, log, remote) = (self.plan.tier?, self.leader_log(key)?, &self.remote);
        if remote.busy_until >= self.now || self.nodes.iter().any(|node| !node.tier.journal.is_empty()) {
            return Some("an upload is not cleaned up".to_owned());
        }
        for segment in remote_log(&remote.latest, key).segments() {
            // An upload that began after the clocks were advanced does not count as abandoned yet.
            let age_ms = self.nodes[0].time(self.now).wall - segment.event_timestamp_ms;
            if segment.state == SegmentState::CopyStarted && age_ms < ottla_tiering::ABANDONED_AFTER_MS {
                continue;
            }
            // An abandoned upload stays until the leader has rolled and uploaded its records, if it has them.
            let is_unfinished = match segment.state {
                SegmentState::CopyStarted => {
                    segment.end_offset < log.active_base()
                        && log.epoch_at(segment.end_offset) == Some(segment.last_epoch())
                }
                SegmentState::CopyFinished => plan.retention_ms >= 0 || remote.get(segment).is_err(),
                _ => true,
            };
            if is_unfinished || segment.end_offset < log.log_start() {
                return Some(format!("{segment} remains in state {}", segment.state));
            }
        }
        let size = self.rules.tier[&key].size(log);
        if plan.retention_bytes >= 0 && size > plan.retention_bytes + 2 * i64::from(self.plan.segment_bytes) {
            return Some(format!("-{} keeps {size} bytes", key.1));
        }
        let is_known = |id| {
            remote.latest.logs().any(|log| log.segment(id).is_some())
                || Exemption::LostJournal.applies(remote.lost_journal.contains(&id))
        };
        remote
            .objects
            .keys()
            .find(|id| !is_known(**id))
            .map(|id| format!("the objects of segment {id} are orphaned"))
    }
}
