//! The fetch state of the partitions that are fetched from one leader (Kafka's `PartitionStates`). A
//! partition is re-evaluated only after a response, a metadata change or the end of a backoff.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use foldhash::HashMap;
use ottla_replication::follower::{Fetch, OffsetQuery};
use tokio::time::Instant;
use uuid::Uuid;

use crate::partition::FollowerRequest;

/// A partition: topic id and index.
pub(super) type Key = (Uuid, i32);

/// The initial backoff for a partition whose leader has stale metadata.
const MIN_BACKOFF: Duration = Duration::from_millis(20);

/// A partition in a Fetch request, with its fetch position.
pub(super) type RequestEntry<P> = (Key, P, Fetch);

/// The follower interface of a partition, which tests replace.
pub(super) trait FollowerPartition {
    /// Returns the next request for `leader`.
    fn next_request(&self, leader: i32) -> FollowerRequest;
    /// The topic's name.
    fn topic(&self) -> &str;
}

/// The fetch state of one partition.
#[derive(Debug)]
struct PartitionFetchState<P> {
    partition: P,
    /// The desired fetch position, or `None` while the partition is paused.
    desired: Option<Fetch>,
    /// The fetch position in the leader's session.
    sent: Option<Fetch>,
    is_due: bool,
    /// The number of consecutive stale-metadata errors. The partition is paused until `until`.
    stale_errors: u32,
    until: Option<Instant>,
}

/// All partitions that are fetched from one leader.
#[derive(Debug)]
pub(super) struct PartitionStates<P> {
    leader: i32,
    all: HashMap<Key, PartitionFetchState<P>>,
    /// The partitions to re-evaluate.
    due: Vec<Key>,
    /// The ends of backoffs.
    timers: BinaryHeap<Reverse<(Instant, Key)>>,
    /// The partitions whose fetch position differs from the one in the session.
    changed: Vec<Key>,
    /// The partitions to remove from the session (`forgotten_topics_data`).
    forgotten: HashMap<Key, String>,
    /// The number of partitions that are not paused.
    fetching: usize,
}

impl<P: FollowerPartition + Clone> PartitionStates<P> {
    pub(super) fn new(leader: i32) -> PartitionStates<P> {
        PartitionStates {
            leader,
            all: HashMap::default(),
            due: Vec::new(),
            timers: BinaryHeap::new(),
            changed: Vec::new(),
            forgotten: HashMap::default(),
            fetching: 0,
        }
    }

    /// Adds a partition, or refreshes it and clears its backoff.
    pub(super) fn join(&mut self, key: Key, partition: P) {
        match self.all.get_mut(&key) {
            Some(state) => {
                state.partition = partition;
                (state.stale_errors, state.until) = (0, None);
            }
            None => {
                let state = PartitionFetchState {
                    partition,
                    desired: None,
                    sent: None,
                    is_due: false,
                    stale_errors: 0,
                    until: None,
                };
                self.all.insert(key, state);
            }
        }
        self.due(key);
    }

    /// Removes a partition.
    pub(super) fn leave(&mut self, key: Key) {
        self.suspend(key);
        self.all.remove(&key);
    }

    /// Marks a partition for re-evaluation.
    pub(super) fn due(&mut self, key: Key) {
        if let Some(state) = self.all.get_mut(&key)
            && !state.is_due
        {
            state.is_due = true;
            self.due.push(key);
        }
    }

    /// Pauses a partition and schedules its removal from the session.
    fn suspend(&mut self, key: Key) {
        let Some(state) = self.all.get_mut(&key) else { return };
        self.fetching -= usize::from(state.desired.take().is_some());
        if state.sent.take().is_some() {
            self.forgotten.insert(key, state.partition.topic().to_owned());
        }
    }

    /// Re-evaluates the marked partitions. Returns the ListOffsets queries that must precede the next fetch.
    pub(super) fn evaluate(&mut self, now: Instant, now_ms: i64) -> Vec<(Key, P, OffsetQuery)> {
        while let Some(&Reverse((at, key))) = self.timers.peek()
            && at <= now
        {
            self.timers.pop();
            self.due(key);
        }
        let mut offsets = Vec::new();
        for key in std::mem::take(&mut self.due) {
            let Some(state) = self.all.get_mut(&key) else { continue };
            state.is_due = false;
            if let Some(until) = state.until.filter(|until| *until > now) {
                self.timers.push(Reverse((until, key)));
                self.suspend(key);
                continue;
            }
            match state.partition.next_request(self.leader) {
                FollowerRequest::Fetch(fetch) => {
                    self.fetching += usize::from(state.desired.is_none());
                    state.desired = Some(fetch);
                    if state.sent != Some(fetch) {
                        self.changed.push(key);
                    }
                    continue;
                }
                FollowerRequest::Offset(query) => offsets.push((key, state.partition.clone(), query)),
                FollowerRequest::Wait { until_ms } => {
                    let wait = Duration::from_millis((until_ms - now_ms).max(1) as u64);
                    self.timers.push(Reverse((now + wait, key)));
                }
                FollowerRequest::Nothing => {}
            }
            self.suspend(key);
        }
        offsets
    }

    /// Returns the number of partitions that are not paused.
    pub(super) fn fetching(&self) -> usize {
        self.fetching
    }

    /// Returns whether the leader's session has partitions that must be removed.
    pub(super) fn has_forgotten(&self) -> bool {
        !self.forgotten.is_empty()
    }

    /// Returns the time at which the next backoff ends.
    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.timers.peek().map(|Reverse((at, _))| *at)
    }

    /// Returns the partitions for the next request and those to remove from the session, and marks them as
    /// sent. With `is_full_fetch`, builds a full fetch.
    pub(super) fn build_request(
        &mut self,
        is_full_fetch: bool,
    ) -> (Vec<RequestEntry<P>>, Vec<(Key, String)>) {
        let changed = std::mem::take(&mut self.changed);
        let mut forgotten = std::mem::take(&mut self.forgotten);
        let mut named = Vec::new();
        let mut name = |key: Key, state: &mut PartitionFetchState<P>| {
            if let Some(fetch) = state.desired
                && (is_full_fetch || state.sent != Some(fetch))
            {
                state.sent = Some(fetch);
                named.push((key, state.partition.clone(), fetch));
            }
        };
        if is_full_fetch {
            self.all.iter_mut().for_each(|(key, state)| name(*key, state));
            return (named, Vec::new());
        }
        for key in changed {
            if let Some(state) = self.all.get_mut(&key) {
                name(key, state);
            }
        }
        // A partition that was removed and added again must not be forgotten: the leader applies removals
        // last.
        forgotten.retain(|key, _| self.all.get(key).is_none_or(|state| state.sent.is_none()));
        (named, forgotten.into_iter().collect())
    }

    /// Marks a partition in a response for re-evaluation. Returns it with the position that was sent.
    pub(super) fn on_response(&mut self, key: Key) -> Option<(P, Fetch)> {
        let state = self.all.get(&key)?;
        let on_response = (state.partition.clone(), state.sent?);
        self.due(key);
        Some(on_response)
    }

    /// Clears a partition's stale-metadata backoff.
    pub(super) fn clear_backoff(&mut self, key: Key) {
        if let Some(state) = self.all.get_mut(&key) {
            (state.stale_errors, state.until) = (0, None);
        }
    }

    /// Backs off a partition whose leader has stale metadata. Returns whether the backoff is still below
    /// `max_backoff`, in which case the error need not be passed to the replica.
    pub(super) fn back_off(&mut self, key: Key, now: Instant, max_backoff: Duration) -> bool {
        let Some(state) = self.all.get_mut(&key) else { return false };
        let pause = MIN_BACKOFF * (1 << state.stale_errors.min(10));
        (state.stale_errors, state.until) = (state.stale_errors + 1, Some(now + pause));
        self.due(key);
        pause < max_backoff
    }

    /// Maps topic names to ids, for Fetch responses before version 13.
    pub(super) fn topic_ids(&self) -> HashMap<&str, Uuid> {
        self.all.iter().map(|((id, _), state)| (state.partition.topic(), *id)).collect()
    }

    /// Forgets what was sent, after the fetch session was lost.
    pub(super) fn session_lost(&mut self) {
        self.forgotten.clear();
        self.changed.clear();
        self.all.values_mut().for_each(|state| state.sent = None);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;

    use super::*;

    #[derive(Clone)]
    struct Fake(Rc<Cell<FollowerRequest>>);

    impl FollowerPartition for Fake {
        fn next_request(&self, _: i32) -> FollowerRequest {
            self.0.get()
        }
        fn topic(&self) -> &str {
            "t"
        }
    }

    fn at(offset: i64) -> FollowerRequest {
        FollowerRequest::Fetch(Fetch {
            leader_epoch: 1,
            offset,
            last_epoch: None,
            log_start: 0,
            high_watermark: 0,
        })
    }

    fn key(index: i32) -> Key {
        (Uuid::from_u128(7), index)
    }

    fn three() -> (PartitionStates<Fake>, Vec<Fake>) {
        let mut states = PartitionStates::new(1);
        let fakes: Vec<Fake> = (0..3).map(|at_| Fake(Rc::new(Cell::new(at(at_))))).collect();
        for (index, fake) in (0..).zip(&fakes) {
            states.join(key(index), fake.clone());
        }
        (states, fakes)
    }

    fn sent_request(states: &mut PartitionStates<Fake>, is_full_fetch: bool) -> (Vec<i32>, Vec<i32>) {
        let (named, forgotten) = states.build_request(is_full_fetch);
        let mut named: Vec<i32> = named.iter().map(|(key, ..)| key.1).collect();
        let mut forgotten: Vec<i32> = forgotten.iter().map(|(key, _)| key.1).collect();
        named.sort_unstable();
        forgotten.sort_unstable();
        (named, forgotten)
    }

    #[test]
    fn only_changed_partitions_are_sent_again() {
        let (mut states, fakes) = three();
        let now = Instant::now();
        assert!(states.evaluate(now, 0).is_empty());
        assert_eq!((sent_request(&mut states, true), states.fetching()), ((vec![0, 1, 2], vec![]), 3));
        // Both get a response, but only one advances.
        fakes[1].0.set(at(9));
        assert!(states.on_response(key(1)).is_some_and(|(_, fetch)| fetch.offset == 1));
        assert!(states.on_response(key(2)).is_some());
        // This one was not marked for re-evaluation.
        fakes[0].0.set(at(5));
        states.evaluate(now, 0);
        assert_eq!(sent_request(&mut states, false), (vec![1], vec![]));
        states.evaluate(now, 0);
        assert_eq!(sent_request(&mut states, false), (vec![], vec![]));
        states.join(key(0), fakes[0].clone());
        states.evaluate(now, 0);
        assert_eq!(sent_request(&mut states, false), (vec![0], vec![]));
        states.leave(key(2));
        states.evaluate(now, 0);
        assert_eq!((sent_request(&mut states, false), states.fetching()), ((vec![], vec![2]), 2));
        assert!(states.on_response(key(2)).is_none());
        // The leader forgot the session.
        states.session_lost();
        assert!(states.on_response(key(1)).is_none(), "of that session");
        assert_eq!(sent_request(&mut states, true), (vec![0, 1], vec![]));
    }

    #[test]
    fn a_partition_that_pauses_leaves_the_session_and_comes_back() {
        let (mut states, fakes) = three();
        let now = Instant::now();
        states.evaluate(now, 0);
        sent_request(&mut states, true);
        assert!(states.back_off(key(0), now, Duration::from_secs(1)));
        fakes[1].0.set(FollowerRequest::Wait { until_ms: 30 });
        states.due(key(1));
        assert!(!states.has_forgotten());
        states.evaluate(now, 0);
        assert!(states.has_forgotten(), "worth a request, even if nothing else is fetched");
        assert_eq!((sent_request(&mut states, false), states.fetching()), ((vec![], vec![0, 1]), 1));
        assert!(!states.has_forgotten());
        let first = states.next_timer().unwrap();
        assert_eq!(first, now + MIN_BACKOFF);
        states.evaluate(first, 20);
        assert_eq!(sent_request(&mut states, false), (vec![0], vec![]));
        fakes[1].0.set(at(1));
        states.evaluate(now + Duration::from_millis(30), 30);
        assert_eq!((sent_request(&mut states, false), states.fetching()), ((vec![1], vec![]), 3));
        // Removed and added again between two requests: it is sent, not forgotten.
        assert!(states.back_off(key(2), now, Duration::from_secs(1)));
        states.evaluate(now, 0);
        states.evaluate(now + Duration::from_secs(1), 1000);
        assert_eq!(sent_request(&mut states, false), (vec![2], vec![]));
        // The backoff grows until the error is passed to the replica.
        for _ in 0..5 {
            assert!(states.back_off(key(2), now, Duration::from_secs(1)));
        }
        assert!(!states.back_off(key(2), now, Duration::from_secs(1)));
        states.clear_backoff(key(2));
        assert!(states.back_off(key(2), now, Duration::from_secs(1)));
    }

    #[test]
    fn offset_queries_precede_fetches() {
        let (mut states, fakes) = three();
        let query = OffsetQuery { leader_epoch: 1, which: ottla_replication::follower::LeaderOffset::Latest };
        fakes[1].0.set(FollowerRequest::Offset(query));
        let offsets = states.evaluate(Instant::now(), 0);
        assert_eq!(offsets.len(), 1);
        assert_eq!((offsets[0].0, states.fetching()), (key(1), 2));
        assert_eq!(sent_request(&mut states, true), (vec![0, 2], vec![]));
    }
}
