//! Invariant 1: at most one leader per epoch.

use std::collections::BTreeMap;

use super::hold;

/// The leader of each epoch.
#[derive(Debug, Default)]
pub struct Leaders(BTreeMap<i32, usize>);

impl Leaders {
    /// Records a leader. Returns true the first time its epoch is seen.
    pub fn leads(&mut self, node: usize, epoch: i32) -> bool {
        match self.0.insert(epoch, node) {
            None => true,
            Some(first) => {
                hold!(1, first == node, "nodes {} and {} both lead epoch {epoch}", first + 1, node + 1);
                false
            }
        }
    }
}
