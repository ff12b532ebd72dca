//! Matching remote segments with a replica's history of leader epochs.

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::mutant;

use crate::RemoteSegment;

/// The leader epochs of a replica's log.
///
/// Offsets alone do not identify records: after an unclean leader election, the store holds segments of a history that
/// no longer exists. Two logs that both have an epoch are equal up to the point where the first of them leaves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lineage {
    epochs: Vec<(LeaderEpoch, Offset)>,
    log_end: Offset,
}

impl Lineage {
    /// Takes the epochs with their start offsets, ascending, and the log end offset.
    pub fn new(epochs: Vec<(LeaderEpoch, Offset)>, log_end: Offset) -> Lineage {
        Lineage { epochs, log_end }
    }

    /// Returns the offset before which `segment` holds this log's records. That is its start offset if it holds none.
    pub fn shared_end(&self, segment: &RemoteSegment) -> Offset {
        let mut end = segment.next_offset();
        if mutant::is("tier-ignores-epochs") {
            return end.min(self.log_end).max(segment.start_offset);
        }
        for (epoch, start) in segment.leader_epochs.iter().rev() {
            if let Ok(at) = self.epochs.binary_search_by_key(epoch, |(own, _)| *own) {
                let own_end = self.epochs.get(at + 1).map_or(self.log_end, |(_, next)| *next);
                return end.min(own_end).max(segment.start_offset);
            }
            end = end.min(*start);
        }
        segment.start_offset
    }

    /// Returns the epochs of the offsets `start..end`, each with its first offset in that range.
    pub fn epochs_between(&self, start: Offset, end: Offset) -> Vec<(LeaderEpoch, Offset)> {
        let first = self.epochs.partition_point(|(_, offset)| *offset <= start).saturating_sub(1);
        let inside = self.epochs[first..].iter().take_while(|(_, offset)| *offset < end);
        inside.map(|(epoch, offset)| (*epoch, start.max(*offset))).collect()
    }

    /// Returns the epochs with their start offsets.
    pub fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.epochs
    }

    pub(crate) fn log_end(&self) -> Offset {
        self.log_end
    }

    /// Returns the first offset whose epoch is known.
    pub(crate) fn known_from(&self) -> Offset {
        self.epochs.first().map_or(self.log_end, |(_, start)| *start)
    }

    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
    }
}
