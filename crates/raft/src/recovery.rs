//! Fences the voters of a quorum that an operator has recovered without them.
//!
//! A recovery continues a surviving log with a new voter set, in an epoch far beyond any that elections reach. The former voters may
//! still be a majority of the old set. So a node that has heard of such an epoch neither votes nor stands for election until its log
//! has a record of the recovered quorum, and with it the new voters. The epoch is in `quorum-state`, so this survives a restart.

use ottla_base::ids::LeaderEpoch;
pub use ottla_base::ids::RECOVERY_EPOCHS;

use crate::node::Node;

/// Returns whether a recovery lies between two epochs. The old quorum may have held elections that the recovery did not know of.
pub(crate) fn is_recovery_between(earlier: LeaderEpoch, later: LeaderEpoch) -> bool {
    later.saturating_sub(earlier) >= RECOVERY_EPOCHS / 2
}

impl Node {
    /// Returns whether the quorum was recovered after the end of this node's log.
    pub fn is_superseded(&self) -> bool {
        is_recovery_between(self.log.last_epoch(), self.epoch)
    }

    /// Returns whether this node may vote, for itself too.
    pub(crate) fn may_vote(&self) -> bool {
        !self.is_abstaining && !self.is_superseded()
    }
}
