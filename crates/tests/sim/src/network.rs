//! The simulated network: message loss, delay, duplication and partitions.

use std::collections::BTreeSet;

use crate::random::Random;

/// The links between all nodes.
#[derive(Debug, Clone)]
pub struct Network {
    /// Directions that are cut, as (from, to).
    blocked: BTreeSet<(usize, usize)>,
    /// Lost messages per thousand.
    pub loss: u64,
    /// Duplicated messages per thousand.
    pub duplicates: u64,
    /// The maximum latency, in milliseconds.
    pub delay_ms: i64,
    random: Random,
}

/// The maximum latency without faults.
const QUIET_MS: i64 = 4;

impl Network {
    /// Creates a network without faults.
    pub fn new(random: Random) -> Network {
        Network { blocked: BTreeSet::new(), loss: 0, duplicates: 0, delay_ms: QUIET_MS, random }
    }

    /// Removes all faults.
    pub fn heal(&mut self) {
        *self = Network::new(self.random.clone());
    }

    /// Cuts one direction.
    pub fn block(&mut self, from: usize, to: usize) {
        self.blocked.insert((from, to));
    }

    /// Cuts both directions.
    pub fn cut(&mut self, one: usize, other: usize) {
        self.block(one, other);
        self.block(other, one);
    }

    /// Restores the blocked links; loss, duplication and delay remain.
    pub fn unblock(&mut self) {
        self.blocked.clear();
    }

    /// Returns whether neither direction is cut.
    pub fn connects(&self, one: usize, other: usize) -> bool {
        !self.blocked.contains(&(one, other)) && !self.blocked.contains(&(other, one))
    }

    /// Returns the delay of each copy of a message that arrives; empty if it is lost.
    pub fn arrivals(&mut self, from: usize, to: usize) -> Vec<i64> {
        if self.blocked.contains(&(from, to)) || self.random.chance(self.loss) {
            return Vec::new();
        }
        let copies = 1 + usize::from(self.random.chance(self.duplicates));
        (0..copies).map(|_| self.random.between(1, self.delay_ms)).collect()
    }
}
