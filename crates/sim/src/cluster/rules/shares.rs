//! 37: within its lock a record has one holder; delivery counts never fall, of one leader's word nor in the log; what a member
//! was told is over never comes again; nothing is over that nobody was done with; and what is handed out for the first time comes
//! in the order of the log.

use std::collections::BTreeMap;

use ottla_log::Log;
use ottla_protocol::coordinator_records::share_snapshot_key::ShareSnapshotKey;
use ottla_protocol::coordinator_records::share_snapshot_value::ShareSnapshotValue;
use ottla_protocol::coordinator_records::share_update_key::ShareUpdateKey;
use ottla_protocol::coordinator_records::share_update_value::ShareUpdateValue;
use ottla_protocol::wire::Message;
use ottla_share::{Acquired, DeliveryState, Settings, SharePartitionKey, StateBatch};

use super::{hold, ledger};
use crate::cluster::shares::Words;

/// Types of acknowledgement: the record is done with, or nobody is to have it.
const ENDS: [i8; 2] = [1, 3];
/// The member wants to have it for longer.
const RENEWS: i8 = 4;

#[derive(Debug, Default)]
struct Known {
    /// Who has it, by which machine's word, until when.
    holder: Option<(u64, String, i64)>,
    /// How often that machine has handed it out.
    count: (u64, i16),
    /// How often anybody has.
    most: i16,
    /// A member has said that it is done with it.
    is_done: bool,
    /// In this leader epoch a member was told that its end is stored.
    over: Option<i32>,
    /// What is stored of it.
    stored: (i16, bool),
}

/// A partition as a group reads it.
#[derive(Debug, Default)]
struct Page {
    records: BTreeMap<i64, Known>,
    /// All before it are over, as is stored.
    start: i64,
    /// What each machine has last handed out for the first time.
    newest: BTreeMap<u64, i64>,
}

/// All of them.
#[derive(Debug, Default)]
pub struct Shares {
    pages: BTreeMap<SharePartitionKey, Page>,
    /// `share.delivery.count.limit`
    limit: i16,
    /// `share.record.lock.duration.ms`
    lock_ms: i64,
    /// An election may have lost records: nothing is said of any more.
    is_forgotten: bool,
}

impl Shares {
    pub fn new(limit: i16, lock_ms: i64) -> Shares {
        Shares { pages: BTreeMap::new(), limit, lock_ms, is_forgotten: false }
    }

    /// An election may have lost records.
    pub fn forget(&mut self) {
        (self.pages, self.is_forgotten) = (BTreeMap::new(), true);
    }

    fn page(&mut self, of: &SharePartitionKey) -> &mut Page {
        if !self.pages.contains_key(of) {
            self.pages.insert(of.clone(), Page::default());
        }
        self.pages.get_mut(of).expect("SIM: it is there")
    }

    /// Whether nothing is known any more.
    pub fn are_forgotten(&self) -> bool {
        self.is_forgotten
    }

    /// A machine of a leader gives a member records.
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
                hold!(37, before < range.first, "{} of {of} is first given after {before}", range.first);
            }
            for offset in range.first..=range.last {
                let known = self.page(of).records.entry(offset).or_default();
                // Who does not know yet that others lead hands out what he knows.
                let is_over = known.over.is_some_and(|by| by <= epoch);
                hold!(37, !is_over, "{offset} of {of} is over and given to {member} in {epoch}: {known:?}");
                if let Some((by, holder, until)) = &known.holder {
                    let is_free = *by != machine || *until <= now;
                    hold!(
                        37,
                        is_free,
                        "{offset} of {of} is given to {member}, {holder} has it until {until}"
                    );
                }
                let (by, before) = known.count;
                let grows = by != machine || before < range.delivery_count;
                hold!(37, grows, "{offset} of {of} is given for the {}th time after {before}", {
                    range.delivery_count
                });
                let fits = range.delivery_count <= settings.delivery_limit;
                hold!(37, fits, "{offset} of {of} is given {} times", range.delivery_count);
                known.count = (machine, range.delivery_count);
                known.most = known.most.max(range.delivery_count);
                known.holder = Some((machine, member.to_owned(), now + settings.lock_ms));
            }
        }
    }

    /// A member is about to say something of its records.
    pub fn said(&mut self, of: &SharePartitionKey, words: &Words) {
        for (offset, kind) in each(words) {
            self.page(of).records.entry(offset).or_default().is_done |= ENDS.contains(&kind);
        }
    }

    /// It was told that this counts.
    pub fn heard(&mut self, of: &SharePartitionKey, epoch: i32, machine: u64, words: &Words) {
        let until_ms = words.said_ms + self.lock_ms;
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

    /// A member is gone: others may have its records.
    pub fn released(&mut self, of: &SharePartitionKey, machine: u64, member: &str) {
        for known in self.page(of).records.values_mut() {
            known.holder.take_if(|(by, holder, _)| *by == machine && holder == member);
        }
    }

    /// This much more of a partition of `__share_group_state` is committed.
    pub fn committed(&mut self, log: &Log, from: i64, to: i64) {
        if self.is_forgotten {
            return;
        }
        ledger::each_record(log, from, to, |_, record| {
            let key = record.key.expect("SIM: a coordinator's record has a key");
            let Some(value) = record.value else { return };
            let version = i16::from_be_bytes([value[0], value[1]]);
            if key[..2] == [0, 0] {
                let key = ShareSnapshotKey::decode(&key[2..], 0).expect("SIM: a key of ours");
                let value = ShareSnapshotValue::decode(&value[2..], version).expect("SIM: a value of ours");
                let ShareSnapshotKey { group_id, topic_id, partition } = key;
                let of = SharePartitionKey { group_id, topic_id, partition };
                let batches: Vec<StateBatch> = value.state_batches.iter().map(Into::into).collect();
                self.stored(&of, value.start_offset, &batches, true);
            } else {
                let key = ShareUpdateKey::decode(&key[2..], 0).expect("SIM: a key of ours");
                let value = ShareUpdateValue::decode(&value[2..], version).expect("SIM: a value of ours");
                let ShareUpdateKey { group_id, topic_id, partition } = key;
                let of = SharePartitionKey { group_id, topic_id, partition };
                let batches: Vec<StateBatch> = value.state_batches.iter().map(Into::into).collect();
                self.stored(&of, value.start_offset, &batches, false);
            }
        });
    }

    fn stored(&mut self, of: &SharePartitionKey, start: i64, batches: &[StateBatch], is_all: bool) {
        let limit = self.limit;
        let page = self.page(of);
        // -1: it is where it was, or has not begun.
        let start = if start < 0 && !is_all { page.start } else { start.max(0) };
        hold!(37, page.start <= start, "{of} goes back from {} to {start}", page.start);
        let mut said: BTreeMap<i64, (i16, bool)> = BTreeMap::new();
        for batch in batches {
            for offset in batch.first.max(start)..=batch.last {
                let is_over = DeliveryState::from_id(batch.state) != DeliveryState::Available;
                said.insert(offset, (batch.delivery_count, is_over));
            }
        }
        for offset in page.start..start {
            said.entry(offset).or_insert((i16::MAX, true));
        }
        for (offset, (count, is_over)) in &said {
            let known = page.records.entry(*offset).or_default();
            let (before, was_over) = known.stored;
            hold!(37, before <= *count, "{offset} of {of} was handed out {before} times, and then {count}");
            hold!(37, !was_over || *is_over, "{offset} of {of} was over, and is not any more");
            let may_end = known.is_done || known.most >= limit;
            hold!(
                37,
                !is_over || may_end,
                "{offset} of {of} is over, and nobody was done with it: {known:?}"
            );
            known.stored = (if *count == i16::MAX { before } else { *count }, *is_over);
        }
        page.start = start;
        if is_all {
            let forgotten =
                page.records.range(page.start..).find(|(at, it)| it.stored.0 > 0 && !said.contains_key(at));
            hold!(37, forgotten.is_none(), "a snapshot of {of} knows nothing of {forgotten:?}");
        }
    }

    /// Whether every record of a partition up to here is over for a group.
    pub fn are_over(&self, of: &SharePartitionKey, end: i64) -> bool {
        let Some(page) = self.pages.get(of) else { return end == 0 || self.is_forgotten };
        self.is_forgotten
            || (page.start..end).all(|offset| page.records.get(&offset).is_some_and(|known| known.stored.1))
    }
}

/// Every record that somebody speaks of, with what he says.
fn each(words: &Words) -> impl Iterator<Item = (i64, i8)> {
    words.ranges.iter().flat_map(|range| {
        let last = range.types.len() - 1;
        (range.first..=range.last).enumerate().map(move |(at, offset)| (offset, range.types[at.min(last)]))
    })
}
