//! The persisted delivery state: offset ranges with a state and a delivery count (Kafka's
//! `PersisterStateBatch`).

use std::collections::BinaryHeap;

use ottla_protocol::coordinator_records::{share_snapshot_value, share_update_value};
use ottla_protocol::messages::{read_share_group_state_response, write_share_group_state_request};

/// The persisted state of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeliveryState {
    /// It can be delivered or redelivered.
    Available,
    /// A member has processed it.
    Acknowledged,
    /// It is being written to the dead-letter queue (KIP-1191).
    Archiving,
    /// It will not be delivered again.
    Archived,
}

impl DeliveryState {
    /// The number that is stored.
    pub fn id(self) -> i8 {
        match self {
            DeliveryState::Available => 0,
            DeliveryState::Acknowledged => 2,
            DeliveryState::Archiving => 3,
            DeliveryState::Archived => 4,
        }
    }

    /// Returns the state with this id. Acquired and unknown states become available.
    pub fn from_id(id: i8) -> DeliveryState {
        match id {
            2 => DeliveryState::Acknowledged,
            3 => DeliveryState::Archiving,
            4 => DeliveryState::Archived,
            _ => DeliveryState::Available,
        }
    }
}

/// Consecutive records with the same state and delivery count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateBatch {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// A [`DeliveryState::id`]. Newer releases may define more values.
    pub state: i8,
    /// The delivery count.
    pub delivery_count: i16,
}

macro_rules! same_as {
    ($($message:ident),*) => {$(
        impl From<&$message::StateBatch> for StateBatch {
            fn from(batch: &$message::StateBatch) -> StateBatch {
                StateBatch {
                    first: batch.first_offset,
                    last: batch.last_offset,
                    state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                }
            }
        }

        impl From<&StateBatch> for $message::StateBatch {
            fn from(batch: &StateBatch) -> $message::StateBatch {
                $message::StateBatch {
                    first_offset: batch.first,
                    last_offset: batch.last,
                    delivery_state: batch.state,
                    delivery_count: batch.delivery_count,
                }
            }
        }
    )*};
}

same_as!(
    share_snapshot_value,
    share_update_value,
    read_share_group_state_response,
    write_share_group_state_request
);

/// Merges batches, dropping offsets before `start` (Kafka's `PersisterStateBatchCombiner`). On overlap the
/// higher delivery count wins, then the higher state. Equal neighbours are joined.
pub(crate) fn merge(old: &[StateBatch], new: &[StateBatch], start: i64) -> Vec<StateBatch> {
    let clipped = |batch: &StateBatch| StateBatch { first: batch.first.max(start).max(0), ..*batch };
    let mut all: Vec<StateBatch> =
        old.iter().chain(new).map(clipped).filter(|batch| batch.first <= batch.last).collect();
    all.sort_by_key(|batch| batch.first);
    let mut merged: Vec<StateBatch> = Vec::with_capacity(all.len());
    // The batches that cover `at`, with the highest priority on top.
    let mut open: BinaryHeap<(i16, i8, i64)> = BinaryHeap::new();
    let mut coming = all.into_iter().peekable();
    let mut at = i64::MIN;
    loop {
        while open.peek().is_some_and(|(.., last)| *last < at) {
            open.pop();
        }
        if open.is_empty() {
            match coming.peek() {
                Some(next) => at = at.max(next.first),
                None => return merged,
            }
        }
        while let Some(next) = coming.next_if(|next| next.first <= at) {
            open.push((next.delivery_count, next.state, next.last));
        }
        let Some(&(delivery_count, state, last)) = open.peek() else { continue };
        let last = coming.peek().map_or(last, |next| last.min(next.first - 1));
        match merged.last_mut() {
            Some(before)
                if (before.state, before.delivery_count) == (state, delivery_count)
                    && before.last == at - 1 =>
            {
                before.last = last;
            }
            _ => merged.push(StateBatch { first: at, last, state, delivery_count }),
        }
        if last == i64::MAX {
            return merged;
        }
        at = last + 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batches(all: &[(i64, i64, i8, i16)]) -> Vec<StateBatch> {
        let batch = |&(first, last, state, delivery_count): &(i64, i64, i8, i16)| StateBatch {
            first,
            last,
            state,
            delivery_count,
        };
        all.iter().map(batch).collect()
    }

    fn merged(old: &[(i64, i64, i8, i16)], new: &[(i64, i64, i8, i16)], start: i64) -> Vec<StateBatch> {
        merge(&batches(old), &batches(new), start)
    }

    #[test]
    fn equal_neighbours_are_merged() {
        assert_eq!(merged(&[(0, 4, 2, 1)], &[(5, 9, 2, 1)], 0), batches(&[(0, 9, 2, 1)]));
        assert_eq!(merged(&[(0, 4, 2, 1)], &[(5, 9, 2, 2)], 0), batches(&[(0, 4, 2, 1), (5, 9, 2, 2)]));
        assert_eq!(merged(&[(0, 4, 2, 1)], &[(6, 9, 2, 1)], 0), batches(&[(0, 4, 2, 1), (6, 9, 2, 1)]));
    }

    #[test]
    fn higher_delivery_count_wins_on_overlap() {
        let wide = [(0, 9, 0, 1)];
        assert_eq!(merged(&wide, &[(3, 5, 2, 2)], 0), batches(&[(0, 2, 0, 1), (3, 5, 2, 2), (6, 9, 0, 1)]));
        assert_eq!(merged(&wide, &[(3, 5, 2, 1)], 0).len(), 3, "the higher state of the same delivery");
        assert_eq!(merged(&[(0, 9, 2, 2)], &[(3, 5, 0, 1)], 0), batches(&[(0, 9, 2, 2)]));
        assert_eq!(merged(&[(0, 9, 0, 1)], &[(5, 14, 2, 2)], 0), batches(&[(0, 4, 0, 1), (5, 14, 2, 2)]));
    }

    #[test]
    fn offsets_before_the_start_are_dropped() {
        assert_eq!(merged(&[(0, 4, 2, 1), (5, 9, 0, 1)], &[], 7), batches(&[(7, 9, 0, 1)]));
        assert_eq!(merged(&[(0, 4, 2, 1)], &[], 5), []);
    }

    /// Compares the merge with the same rule applied to each offset separately.
    #[test]
    fn each_offset_has_its_strongest_state() {
        let mut random = ottla_base::random::Random::new(1);
        for _ in 0..2_000 {
            let mut draw = |count: usize| -> Vec<StateBatch> {
                let one = |_| {
                    let first = random.below(20);
                    let last = first + random.below(8);
                    StateBatch {
                        first,
                        last,
                        state: [0, 2, 3, 4][random.index(4)],
                        delivery_count: random.below(3) as i16,
                    }
                };
                (0..count).map(one).collect()
            };
            let (old, new) = (draw(4), draw(3));
            let merged = merge(&old, &new, 3);
            for offset in 0..30 {
                let strongest =
                    old.iter().chain(&new).filter(|it| offset >= 3 && (it.first..=it.last).contains(&offset));
                let strongest = strongest.map(|it| (it.delivery_count, it.state)).max();
                let found: Vec<_> =
                    merged.iter().filter(|it| (it.first..=it.last).contains(&offset)).collect();
                assert!(found.len() <= 1, "{merged:?}");
                assert_eq!(
                    found.first().map(|it| (it.delivery_count, it.state)),
                    strongest,
                    "{offset} of {old:?} {new:?}"
                );
            }
        }
    }
}
