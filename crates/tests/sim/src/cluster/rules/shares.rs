//! Invariant 37, for share groups:
//!
//! * A record has one holder while its lock lasts.
//! * Delivery counts never decrease, on one leader or in the log.
//! * A record whose completion was acknowledged is never delivered again.
//! * A record completes only if a member accepted or rejected it, or it reached the delivery limit.
//! * First deliveries are in log order.

use std::collections::BTreeMap;

use ottla_protocol::coordinator_records::share_snapshot_key::ShareSnapshotKey;
use ottla_protocol::coordinator_records::share_snapshot_value::ShareSnapshotValue;
use ottla_protocol::coordinator_records::share_update_key::ShareUpdateKey;
use ottla_protocol::coordinator_records::share_update_value::ShareUpdateValue;
use ottla_protocol::wire::Message;
use ottla_share::{Acquired, DeliveryState, Settings, SharePartitionKey, StateBatch};

use super::stored::Stored;
use super::{hold, ledger};
use crate::cluster::shares::Acknowledgements;

/// The acknowledge types that complete a record: ACCEPT and REJECT.
const ENDS: [i8; 2] = [1, 3];
/// The RENEW acknowledge type.
const RENEWS: i8 = 4;

#[derive(Debug, Default)]
struct RecordHistory {
    /// The share partition instance that granted the lock, the member, and the lock's expiry.
    holder: Option<(u64, String, i64)>,
    /// The instance that last delivered the record, and its delivery count.
    count: (u64, i16),
    /// The highest delivery count on any instance.
    most: i16,
    /// Whether a member has accepted or rejected it.
    is_done: bool,
    /// The earliest leader epoch in which its completion was confirmed to a member.
    over: Option<i32>,
    /// The stored delivery count, and whether it is stored as complete.
    stored: (i16, bool),
    /// The leader epoch in which that last changed, and the first delivery count that was stored in it.
    stored_in: Option<(i32, i16)>,
}

/// The history of one share partition.
#[derive(Debug, Default)]
struct SharePartitionHistory {
    records: BTreeMap<i64, RecordHistory>,
    /// The stored start offset; all earlier records are complete.
    start: i64,
    /// The offset of each instance's latest first delivery.
    newest: BTreeMap<u64, i64>,
}

/// The history of all share partitions.
#[derive(Debug, Default)]
pub struct Shares {
    pages: BTreeMap<SharePartitionKey, SharePartitionHistory>,
    /// `share.delivery.count.limit`
    limit: i16,
    /// `share.record.lock.duration.ms`
    lock_ms: i64,
    /// Set when an unclean election has lost records, which disables the checks.
    is_forgotten: bool,
}

impl Shares {
    pub fn new(limit: i16, lock_ms: i64) -> Shares {
        Shares { pages: BTreeMap::new(), limit, lock_ms, is_forgotten: false }
    }

    /// Disables the checks, because an election has lost records.
    pub fn forget(&mut self) {
        (self.pages, self.is_forgotten) = (BTreeMap::new(), true);
    }

    fn page(&mut self, of: &SharePartitionKey) -> &mut SharePartitionHistory {
        if !self.pages.contains_key(of) {
            self.pages.insert(of.clone(), SharePartitionHistory::default());
        }
        self.pages.get_mut(of).expect("SIM: it is there")
    }

    /// Returns true if the checks are disabled.
    pub fn are_forgotten(&self) -> bool {
        self.is_forgotten
    }

    /// Checks the records that a share partition instance delivers to a member.
    pub fn given(
        &mut self,
        of: &SharePartitionKey,
        (epoch, machine): (i32, u64),
        member: &str,
        acquired: &[Acquired],
        now: i64,
        settings: &Settings,
    ) {
        if self.is_forgotten {
            return;
        }
        for range in acquired {
            if range.delivery_count == 1 {
                let before = self.page(of).newest.insert(machine, range.last).unwrap_or(-1);
                hold!(37, before < range.first, "{} of {of} was first delivered after {before}", range.first);
            }
            for offset in range.first..=range.last {
                let known = self.page(of).records.entry(offset).or_default();
                // A stale leader delivers according to its own state.
                let is_over = known.over.is_some_and(|by| by <= epoch);
                hold!(
                    37,
                    !is_over,
                    "{offset} of {of} is complete but was delivered to {member} in {epoch}: {known:?}"
                );
                if let Some((by, holder, until)) = &known.holder {
                    let is_free = *by != machine || *until <= now;
                    hold!(
                        37,
                        is_free,
                        "{offset} of {of} was delivered to {member}, but {holder} holds it until {until}"
                    );
                }
                let (by, before) = known.count;
                let grows = by != machine || before < range.delivery_count;
                hold!(37, grows, "{offset} of {of} has delivery count {} after {before}", {
                    range.delivery_count
                });
                let fits = range.delivery_count <= settings.delivery_limit;
                hold!(37, fits, "{offset} of {of} was delivered {} times", range.delivery_count);
                known.count = (machine, range.delivery_count);
                known.most = known.most.max(range.delivery_count);
                known.holder = Some((machine, member.to_owned(), now + settings.lock_ms));
            }
        }
    }

    /// Records the acknowledgements that a member is about to send.
    pub fn acknowledged(&mut self, of: &SharePartitionKey, words: &Acknowledgements) {
        for (offset, kind) in each(words) {
            self.page(of).records.entry(offset).or_default().is_done |= ENDS.contains(&kind);
        }
    }

    /// Records that the acknowledgements succeeded.
    pub fn heard(&mut self, of: &SharePartitionKey, epoch: i32, machine: u64, words: &Acknowledgements) {
        let until_ms = words.sent_ms + self.lock_ms;
        for (offset, kind) in each(words) {
            let known = self.page(of).records.entry(offset).or_default();
            match &mut known.holder {
                Some((by, holder, until)) if *by == machine && *holder == words.member => {
                    if kind == RENEWS {
                        *until = until_ms;
                    } else {
                        known.holder = None;
                    }
                }
                _ => {}
            }
            if ENDS.contains(&kind) {
                known.over = Some(known.over.map_or(epoch, |over| over.min(epoch)));
            }
        }
    }

    /// Releases the locks of a member that left.
    pub fn released(&mut self, of: &SharePartitionKey, machine: u64, member: &str) {
        for known in self.page(of).records.values_mut() {
            known.holder.take_if(|(by, holder, _)| *by == machine && holder == member);
        }
    }

    /// Applies the newly committed records of a `__share_group_state` partition.
    pub fn committed(&mut self, log: Stored<'_>, from: i64, to: i64) {
        if self.is_forgotten {
            return;
        }
        ledger::each_record(log, from, to, |_, record| {
            let key = record.key.expect("SIM: a coordinator's record has a key");
            let Some(value) = record.value else { return };
            let version = i16::from_be_bytes([value[0], value[1]]);
            if key[..2] == [0, 0] {
                let key = ShareSnapshotKey::decode(&key[2..], 0).expect("SIM: a valid key");
                let value = ShareSnapshotValue::decode(&value[2..], version).expect("SIM: a valid value");
                let ShareSnapshotKey { group_id, topic_id, partition } = key;
                let of = SharePartitionKey { group_id, topic_id, partition };
                let batches: Vec<StateBatch> = value.state_batches.iter().map(Into::into).collect();
                self.stored(&of, value.leader_epoch, value.start_offset, &batches, true);
            } else {
                let key = ShareUpdateKey::decode(&key[2..], 0).expect("SIM: a valid key");
                let value = ShareUpdateValue::decode(&value[2..], version).expect("SIM: a valid value");
                let ShareUpdateKey { group_id, topic_id, partition } = key;
                let of = SharePartitionKey { group_id, topic_id, partition };
                let batches: Vec<StateBatch> = value.state_batches.iter().map(Into::into).collect();
                self.stored(&of, value.leader_epoch, value.start_offset, &batches, false);
            }
        });
    }

    fn stored(
        &mut self,
        of: &SharePartitionKey,
        epoch: i32,
        start: i64,
        batches: &[StateBatch],
        is_all: bool,
    ) {
        let limit = self.limit;
        let page = self.page(of);
        // -1 means unchanged, or not initialized.
        let start = if start < 0 && !is_all { page.start } else { start.max(0) };
        hold!(37, page.start <= start, "{of} goes back from {} to {start}", page.start);
        let mut acknowledged: BTreeMap<i64, (i16, bool)> = BTreeMap::new();
        for batch in batches {
            for offset in batch.first.max(start)..=batch.last {
                let is_over = DeliveryState::from_id(batch.state) != DeliveryState::Available;
                acknowledged.insert(offset, (batch.delivery_count, is_over));
            }
        }
        for offset in page.start..start {
            acknowledged.entry(offset).or_insert((i16::MAX, true));
        }
        for (offset, (count, is_over)) in &acknowledged {
            let known = page.records.entry(*offset).or_default();
            let (before, was_over) = known.stored;
            // A write that a leader has retried can arrive after its later ones. In a merge, the higher delivery count wins.
            let first = known.stored_in.filter(|(stored_in, _)| *stored_in == epoch);
            if !is_all && !*is_over && first.is_some_and(|(_, first)| (first..before).contains(count)) {
                continue;
            }
            hold!(
                37,
                before <= *count,
                "the delivery count of {offset} of {of} fell from {before} to {count}"
            );
            hold!(37, !was_over || *is_over, "{offset} of {of} was complete and is available again");
            let may_end = known.is_done || known.most >= limit;
            hold!(
                37,
                !is_over || may_end,
                "{offset} of {of} is complete, but no member accepted or rejected it: {known:?}"
            );
            known.stored = (if *count == i16::MAX { before } else { *count }, *is_over);
            if known.stored != (before, was_over) {
                known.stored_in = first.or(Some((epoch, *count)));
            }
        }
        page.start = start;
        if is_all {
            let forgotten = page
                .records
                .range(page.start..)
                .find(|(at, it)| it.stored.0 > 0 && !acknowledged.contains_key(at));
            hold!(37, forgotten.is_none(), "a snapshot of {of} is missing {forgotten:?}");
        }
    }

    /// Returns true if every record before `end` is complete.
    pub fn are_over(&self, of: &SharePartitionKey, end: i64) -> bool {
        let Some(page) = self.pages.get(of) else { return end == 0 || self.is_forgotten };
        self.is_forgotten
            || (page.start..end).all(|offset| page.records.get(&offset).is_some_and(|known| known.stored.1))
    }
}

/// Returns each acknowledged offset with its acknowledge type.
fn each(words: &Acknowledgements) -> impl Iterator<Item = (i64, i8)> {
    words.ranges.iter().flat_map(|range| {
        let last = range.types.len() - 1;
        (range.first..=range.last).enumerate().map(move |(at, offset)| (offset, range.types[at.min(last)]))
    })
}
