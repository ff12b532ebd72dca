//! Restores what a replica has lost from the remote segments: the leader epochs of its remote records, or the end of its log.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset};

use crate::{LeaderView, Lineage, RemoteLog, RemoteSegment};

impl RemoteLog {
    /// Returns `lineage` with the epochs before its first one, back to `start` at most. It stops where no segment holds the
    /// preceding record, or where the histories on both sides of an unclean election could.
    pub fn extend_back(&self, lineage: &Lineage, start: Offset) -> Lineage {
        let mut epochs: VecDeque<(LeaderEpoch, Offset)> = lineage.epochs().iter().copied().collect();
        let mut from = lineage.known_from();
        while from > start
            && let Some(segment) = self.predecessor(from, epochs.front().map(|(epoch, _)| *epoch))
        {
            let end = from;
            for (epoch, offset) in segment.leader_epochs.iter().rev().filter(|(_, offset)| *offset < end) {
                from = from.min(*offset);
                epochs.pop_front_if(|(later, _)| later == epoch);
                epochs.push_front((*epoch, from));
            }
        }
        Lineage::new(epochs.into(), lineage.log_end())
    }

    /// Returns a segment with the record before `offset`, in a log that continues there with `epoch`.
    fn predecessor(&self, offset: Offset, epoch: Option<LeaderEpoch>) -> Option<&Arc<RemoteSegment>> {
        let before = |segment: &RemoteSegment| {
            segment.epoch_at(offset - 1).filter(|earlier| epoch.is_none_or(|epoch| *earlier <= epoch))
        };
        let holders: Vec<_> = self.holding(offset - 1).filter(|segment| before(segment).is_some()).collect();
        let shares_epoch = |segment: &RemoteSegment| {
            epoch.is_some() && [before(segment), segment.epoch_at(offset)].contains(&epoch)
        };
        holders.iter().copied().find(|segment| shares_epoch(segment)).or_else(|| {
            let first = *holders.first()?;
            let others = holders.iter().copied().chain(self.last_deleted());
            others
                .filter_map(|segment| before(segment))
                .all(|other| Some(other) == before(first))
                .then_some(first)
        })
    }
}

impl LeaderView {
    /// Returns the last segment of the store's latest history, if that continues this log. The leader should then restart its
    /// log after that segment, because it has lost records that were committed.
    pub fn continuation<'a>(&self, remote: &'a RemoteLog) -> Option<&'a Arc<RemoteSegment>> {
        let end = self.lineage.log_end();
        remote.finished_from(end).next()?;
        let latest = remote.finished_from(0).max_by_key(|it| (it.last_epoch(), it.end_offset))?;
        // A higher epoch means that this leader has been replaced.
        if latest.end_offset < end || !(0..=self.leader_epoch).contains(&latest.last_epoch()) {
            return None;
        }
        if self.log_start == end {
            return Some(latest);
        }
        // The local records must be part of that history, and in the store, because a restart discards them.
        let history = Lineage::new(latest.leader_epochs.clone(), latest.next_offset());
        let from = self.local_start().min(end - 1);
        let history = remote.extend_back(&history, from);
        let is_prefix =
            self.lineage.epoch_at(end - 1).is_some_and(|own| history.epoch_at(end - 1) == Some(own));
        (is_prefix && remote.contiguous_extents(&history, from).any(|it| it.offsets.end >= end))
            .then_some(latest)
    }

    /// Returns the log start offset for a restart after the [continuation](LeaderView::continuation).
    pub fn continued_start(&self, remote: &RemoteLog) -> Offset {
        let first = remote.finished_from(0).map(|segment| segment.start_offset).min();
        first.filter(|_| self.log_start == self.lineage.log_end()).unwrap_or(0).max(self.log_start)
    }
}
