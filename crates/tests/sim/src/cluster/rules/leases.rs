//! Invariant 57: a leader that was replaced through its own request or its silence acknowledges no record that only it has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::Delta;
use ottla_metadata::image::Broker;

use super::hold;
use crate::cluster::rpc::Key;

/// For each partition and broker, the last leader epoch that it lost in such a way.
#[derive(Debug, Default)]
pub struct Leases {
    lost: BTreeMap<(Key, i32), i32>,
    /// The IDs and epochs of the brokers that were found silent. They may waive their leases while no controller responds.
    pub silent: BTreeSet<(i32, i64)>,
}

impl Leases {
    /// Notes the leaderships that a committed change takes from a broker that offered them or shuts down.
    /// `is_offer` is whether an offer caused it, whichever broker made that.
    pub fn changed(&mut self, delta: &Delta, is_offer: bool) {
        for change in delta.partition_changes() {
            let (Some(before), Some(after)) = (change.before, change.after) else { continue };
            let leader = delta.after().broker(before.leader).filter(|_| after.leader != before.leader);
            let is_reported = |it: &Arc<Broker>| it.cordoned.as_ref().is_some_and(|dirs| !dirs.is_empty());
            hold!(
                57,
                !is_offer || leader.is_none_or(is_reported),
                "an offer deposes {}, which made none",
                before.leader
            );
            if leader.is_some_and(|it| is_offer || it.in_controlled_shutdown) {
                self.lost.insert(((change.topic.id, change.index), before.leader), before.leader_epoch);
            }
        }
    }

    /// Checks an `acks=1` acknowledgement of records above the high watermark.
    pub fn acknowledged(&self, key: Key, broker: i32, epoch: i32, number: u64) {
        let lost = self.lost.get(&(key, broker)).filter(|lost| epoch <= **lost);
        hold!(
            57,
            lost.is_none(),
            "broker {broker} acknowledges write {number} in epoch {epoch}, which it has lost"
        );
    }
}
