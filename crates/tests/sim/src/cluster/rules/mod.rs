//! The invariants of the cluster simulation, one per file. A violation ends the run and reports its number in
//! `docs/internals/invariants.md`.

mod commits;
pub(super) mod consumers;
mod controllers;
mod deletions;
pub(super) mod exemptions;
mod generations;
mod groups;
mod images;
mod keys;
mod leaders;
mod leases;
pub(super) mod ledger;
mod members;
mod owners;
mod records;
pub(super) mod recovery;
mod registrations;
mod rights;
mod sequences;
mod shares;
mod stored;
pub(super) mod tier;
mod transactions;
mod watermarks;

use std::collections::{BTreeMap, BTreeSet};

use ottla_controller::MetadataBatch;
use ottla_groups::{Request, Response};
use ottla_metadata::image::Partition as Registered;
use ottla_metadata::{Delta, Image};
use ottla_protocol::ErrorCode;
use uuid::Uuid;

use super::partition::{Partition, PartitionEvent};
use super::plan::Plan;
use super::principals::Operation;
use super::rpc::{Key, NodeResponse};
use super::world::{OFFSETS, OUTPUT, SHARES, STATES, TOPIC};
pub(super) use crate::invariants::hold;
use exemptions::Exemption;
use records::PartitionHistory;

/// The records returned to a `read_committed` consumer.
pub struct Given<'a> {
    /// The offset range of the fetch.
    pub range: (i64, i64),
    pub records: &'a [(i64, String)],
    /// Whether the transaction markers in the range are replicated.
    pub all_replicated: bool,
    /// Whether superseded records may be missing.
    pub is_compacted: bool,
}

/// The history of a run that the invariants are checked against.
pub struct Rules {
    images: images::Images,
    pub registrations: registrations::Registrations,
    leaders: leaders::Leaders,
    pub leases: leases::Leases,
    /// The quorum epoch and the offset of each metadata batch that an offer of leaderships caused.
    pub offers: BTreeSet<(i32, i64)>,
    watermarks: watermarks::Watermarks,
    histories: BTreeMap<Key, PartitionHistory>,
    group_histories: BTreeMap<Key, groups::GroupHistory>,
    /// For compacted partitions only.
    keys: BTreeMap<Key, keys::Keys>,
    /// `delete.retention.ms`
    tombstone_ms: i64,
    transactions: transactions::Transactions,
    pub shares: shares::Shares,
    /// For tiered partitions only.
    pub tier: BTreeMap<Key, tier::TierHistory>,
    is_tiered: bool,
    acknowledged: u64,
}

impl Rules {
    pub fn new(plan: &Plan) -> Rules {
        Rules {
            images: images::Images::default(),
            registrations: registrations::Registrations::new(plan),
            leaders: leaders::Leaders::default(),
            leases: leases::Leases::default(),
            offers: BTreeSet::new(),
            watermarks: watermarks::Watermarks::default(),
            histories: BTreeMap::new(),
            group_histories: BTreeMap::new(),
            keys: BTreeMap::new(),
            tombstone_ms: plan.tombstone_ms,
            transactions: transactions::Transactions::default(),
            shares: shares::Shares::new(plan.delivery_limit, plan.lock_ms),
            tier: BTreeMap::new(),
            is_tiered: plan.tier.is_some(),
            acknowledged: 0,
        }
    }

    /// Records a committed metadata batch. Returns its deltas the first time it is delivered.
    pub fn batch(&mut self, batch: &MetadataBatch) -> Vec<Delta> {
        let deltas = self.images.batch(batch);
        for delta in &deltas {
            self.leases.changed(delta, self.offers.contains(&(batch.epoch, batch.base_offset)));
            for (key, epoch) in self.registrations.changed(delta) {
                self.histories.entry(key).or_default().unclean_election(epoch);
            }
        }
        deltas
    }

    /// Checks an active controller's next offset against its log end offset.
    pub fn decided(&self, node: usize, next_offset: i64, log_end: i64) {
        controllers::decided(node, next_offset, log_end);
    }

    /// Checks a controller's response.
    pub fn controller_answers(&self, answer: &NodeResponse, applied_offset: i64) {
        controllers::answered(answer, applied_offset, self.images.newest());
    }

    /// Checks an image that a node published.
    pub fn shown(&mut self, node: usize, image: &Image) {
        self.images.shown(node, image);
    }

    /// Checks a replica that may have changed. `trusted` means that the broker's current incarnation is
    /// registered.
    pub fn look(&mut self, node: usize, partition: &mut Partition, trusted: bool) {
        if self.is_tiered && partition.log().is_tiered() {
            self.tier.entry(partition.key).or_default().record(partition);
        }
        let history = self.histories.entry(partition.key).or_default();
        (history.is_compacted, history.is_tiered) = (partition.replica.is_compacted(), self.is_tiered);
        for news in std::mem::take(&mut partition.news) {
            self.handle_event(node, partition, news, trusted);
        }
        self.watermarks.look(node, partition, &self.histories[&partition.key]);
        if trusted && !partition.log().is_state_incomplete() {
            self.transactions.look(partition);
        }
    }

    fn handle_event(&mut self, node: usize, partition: &Partition, event: PartitionEvent, trusted: bool) {
        let (key, log) = (partition.key, partition.log());
        let history = self.histories.entry(key).or_default();
        let (before, was_open) = (history.end(), history.is_open());
        match event {
            PartitionEvent::Leads { epoch, fresh } => {
                self.leaders.begins(key, epoch, node);
                self.registrations.leads(key, epoch, node);
                if fresh && was_open {
                    history.deletions.elected_uncleanly(node as i32 + 1);
                }
                if fresh && trusted {
                    history.begins(epoch, partition);
                }
                if fresh {
                    history.leads(log);
                }
            }
            PartitionEvent::Committed { epoch, high_watermark } => {
                history.committed(epoch, high_watermark, partition)
            }
            PartitionEvent::Adopted { epoch, start } => {
                self.tier.entry(key).or_default().adopted(node, partition, start);
                history.adopts(epoch);
                history.begins(epoch, partition);
            }
            PartitionEvent::Deleted { epoch, offset } => {
                let registered = self.images.newest().topics.by_id(key.0).and_then(|it| it.partition(key.1));
                if let Some(it) = registered.filter(|_| !history.is_replaced(epoch)) {
                    history.deletions.acknowledge(offset, it.isr.iter().copied());
                }
            }
        }
        let (after, has_lost) = (history.end(), history.has_lost_records());
        if history.is_compacted && was_open && !history.is_open() && has_lost {
            self.keys.entry(key).or_default().restart_at(history.start());
        } else if history.is_compacted && before < after {
            self.keys.entry(key).or_default().committed(partition.into(), before, after);
        }
        if Exemption::LostCoordinatorState.applies(has_lost) {
            return self.forget_coordinators();
        }
        if before < after && [OFFSETS, OUTPUT].contains(&&*partition.topic) {
            self.transactions.committed(partition, before, after);
        }
        if before < after && *partition.topic == *SHARES {
            self.shares.committed(partition.into(), before, after);
        }
        if before < after && *partition.topic == *OFFSETS {
            self.group_histories.entry(key).or_default().committed(partition.into(), before, after);
        }
    }

    /// Ends the checks that span partitions, because records were lost.
    fn forget_coordinators(&mut self) {
        self.transactions.forget();
        self.shares.forget();
        // The producers of the clients' topic do not get their ids from a coordinator.
        let (clients, has_coordinator) = (self.topic(TOPIC), self.topic(STATES).is_some());
        for (key, history) in &mut self.histories {
            history.producers_are_unsure |= has_coordinator && Some(key.0) != clients;
        }
    }

    /// Returns whether the groups on a partition are no longer checked.
    fn has_lost_groups(&self, key: Key) -> bool {
        Exemption::LostCoordinatorState
            .applies(self.histories.get(&key).is_some_and(PartitionHistory::has_lost_records))
    }

    /// Checks a write that was acknowledged at offset `base`.
    pub fn acknowledged(&mut self, key: Key, epoch: i32, base: i64, number: u64) {
        self.acknowledged += 1;
        self.histories.entry(key).or_default().acknowledged(epoch, base, number);
    }

    /// Checks a response from the group coordinator of a `__consumer_offsets` partition.
    pub fn coordinator_answers(&mut self, key: Key, epoch: i32, request: &Request, response: &Response) {
        if !self.has_lost_groups(key) {
            let group_history = self.group_histories.entry(key).or_default();
            self.acknowledged += group_history.answered(epoch, request, response);
        }
    }

    /// Checks a heartbeat response to a member of a consumer or streams group.
    pub fn handle_consumer_response(&mut self, key: Key, group: &str, told: &consumers::HeartbeatResult) {
        if let Some(group_history) = self.group_histories.get(&key).filter(|_| !self.has_lost_groups(key)) {
            group_history.consumers.told(group, told);
        }
    }

    /// Returns true if the committed log has this consumer or streams group member. Always false once records
    /// of its partition were lost.
    pub fn is_consumer(&self, group: &str, member: &str, epoch: i32) -> bool {
        self.group_histories.iter().any(|(key, group_history)| {
            group_history.consumers.has_member(group, member, epoch) && !self.has_lost_groups(*key)
        })
    }

    /// Checks an authorization decision on the clients' topic, made with the metadata up to `offset`.
    pub fn lets(
        &self,
        offset: i64,
        who: rights::Who<'_>,
        operation: Operation,
        everyone: bool,
        is_let: bool,
    ) {
        if let Some(image) = self.images.until(offset) {
            rights::lets(image, TOPIC, who, operation, everyone, is_let);
        }
    }

    /// Records that a worker requested a transaction commit.
    pub fn commit_asked(&mut self, transaction: u64) {
        self.transactions.commit_asked(transaction);
    }

    /// Checks the transaction outcome reported to a worker.
    pub fn transaction_ended(&mut self, transaction: u64, commit: bool) {
        self.transactions.told(transaction, commit);
    }

    /// Checks the records that the leader of `epoch` returned to a `read_committed` consumer.
    pub fn read_committed(&mut self, key: Key, epoch: i32, given: &Given<'_>) {
        self.transactions.read(key, epoch, given);
    }

    /// Returns true if every transaction has completed everywhere, and every consumed record was processed
    /// exactly once.
    pub fn transactions_are_over(&self) -> bool {
        self.transactions.are_over()
    }

    /// Returns true if an unclean election has lost records. Transactions may then be incomplete and are
    /// not checked.
    pub fn has_lost_something(&self) -> bool {
        self.transactions.are_forgotten()
    }

    /// Returns the committed end offset of a partition.
    pub fn committed_end(&self, key: Key) -> i64 {
        self.histories.get(&key).map_or(0, PartitionHistory::end)
    }

    /// Checks a sequence error returned to a producer.
    pub fn sequence_refused(&self, key: Key, producer_id: i64, error: ErrorCode) {
        let history = &self.histories[&key];
        history.sequences.refused(producer_id, error, history.has_lost_records() || history.is_open());
    }

    /// Returns the latest leader's epoch if a stale leader has committed records since it started.
    pub fn suspect(&mut self, key: Key) -> Option<i32> {
        self.histories.get_mut(&key)?.suspect.take()
    }

    /// Checks that this log has all committed records.
    pub fn complete(&self, partition: &Partition) {
        if let Some(history) = self.histories.get(&partition.key) {
            history.complete(partition);
        }
        self.keys_are_in(partition, i64::MAX, "a leader");
    }

    /// Checks a newly opened partition: everything below its cleaner checkpoint must be committed.
    pub fn opened(&mut self, node: usize, partition: &Partition) {
        self.watermarks.opened(node, partition.key);
        self.histories.entry(partition.key).or_default().deletions.opened(node as i32 + 1, partition.log());
        if let Some(tier) = self.tier.get(&partition.key).filter(|_| partition.is_sound()) {
            tier.check_replica(node, partition.log());
        }
        self.keys_are_in(partition, partition.log().first_dirty(), "a newly opened log");
    }

    /// Returns the keys of a compacted partition, unless this replica is damaged or may have those from before an unclean election.
    fn keys(&self, partition: &Partition) -> Option<&keys::Keys> {
        let history = self.histories.get(&partition.key).filter(|_| partition.is_sound())?;
        self.keys
            .get(&partition.key)
            .filter(|_| !history.had_unclean_election() || history.is_compared(partition))
    }

    fn keys_are_in(&self, partition: &Partition, to: i64, whose: &str) -> BTreeSet<i64> {
        let keys = self.keys(partition);
        // A replaced leader may have committed records that its successor has, but has not committed yet.
        let inherited = self.histories.get(&partition.key).filter(|it| it.highest_watermark() > it.end());
        let to = inherited.map_or(to, |history| to.min(history.end()));
        let seen = |keys: &keys::Keys| keys.are_in(partition.log(), to, whose);
        keys.map(seen).unwrap_or_default()
    }

    /// Records the start of a compaction and returns the tombstones in the log.
    pub fn compaction_begins(&mut self, partition: &Partition, since_ms: i64) -> BTreeSet<i64> {
        let is_known = self.keys(partition).is_some();
        let Some(keys) = self.keys.get_mut(&partition.key).filter(|_| is_known) else {
            return BTreeSet::new();
        };
        let deletions = keys.deletions(partition.log());
        keys.meets(&deletions, since_ms);
        deletions
    }

    /// Checks a log after compaction.
    pub fn compacted(&self, node: usize, partition: &Partition, before: &BTreeSet<i64>, since_ms: i64) {
        let there = self.keys_are_in(partition, i64::MAX, &format!("node {}", node + 1));
        if let Some(keys) = self.keys(partition) {
            keys.went((before, &there), partition.log(), since_ms, self.tombstone_ms);
        }
    }

    /// Checks a replica that may be in the ISR or ELR.
    pub fn member(&mut self, id: i32, partition: &Partition, registered: bool) {
        let key = partition.key;
        let known = self.images.newest().topics.by_id(key.0).and_then(|topic| topic.partition(key.1));
        let (Some(history), Some(known), true) = (self.histories.get(&key), known, registered) else {
            return;
        };
        members::has_everything(id, partition, known, history);
        if partition.is_sound() {
            self.registrations.is_whole(id, key, known);
        }
    }

    /// Checks that the records below a replica's high watermark are committed.
    pub fn prefix(&self, id: i32, partition: &Partition) {
        if let Some(history) = self.histories.get(&partition.key) {
            members::is_prefix(id, partition, history);
        }
        if partition.compared_in.is_some() {
            self.keys_are_in(partition, i64::MAX, &format!("broker {id}"));
        }
    }

    /// Returns a partition's current registration.
    pub fn registered(&self, key: Key) -> Option<&Registered> {
        self.images.newest().topics.by_id(key.0)?.partition(key.1)
    }

    /// The id of a topic.
    pub fn topic(&self, name: &str) -> Option<Uuid> {
        self.images.newest().topics.id_of(name)
    }

    /// Returns a broker's registered incarnation id.
    pub fn incarnation_of(&self, id: i32) -> Option<Uuid> {
        self.images.newest().broker(id).map(|it| it.incarnation_id)
    }

    /// Returns the number of acknowledged `acks=all` writes and offset commits.
    pub fn acknowledgements(&self) -> u64 {
        self.acknowledged
    }

    /// Describes the registrations, for failure messages.
    pub fn summary(&self) -> String {
        let mut out = String::new();
        for (key, history) in &self.histories {
            let Some(known) = self.registered(*key) else { continue };
            out += &format!(
                "\n  -{}: leader {} in {}, version {}, replicas {:?}, isr {:?}, elr {:?}, last {:?}, adding {:?}, committed {}",
                key.1,
                known.leader,
                known.leader_epoch,
                known.partition_epoch,
                known.replicas,
                known.isr,
                known.elr(),
                known.last_known_elr(),
                known.adding(),
                history.end()
            );
        }
        for broker in self.images.newest().brokers.values() {
            let (id, epoch, fenced) = (broker.id, broker.epoch, broker.fenced);
            out += &format!("\n  broker {id}: epoch {epoch}, fenced {fenced}");
        }
        out + &self.transactions.summary()
    }
}
