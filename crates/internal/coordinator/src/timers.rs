//! Keyed timers. Setting a key again reschedules it; timers with equal deadlines fire in the order they were
//! set.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// A shard's timers, keyed by `T` (Kafka's `CoordinatorTimer`).
#[derive(Debug)]
pub struct Timers<T> {
    queue: BTreeMap<(i64, u64), T>,
    places: HashMap<T, (i64, u64)>,
    set: u64,
}

impl<T> Default for Timers<T> {
    fn default() -> Self {
        Timers { queue: BTreeMap::new(), places: HashMap::new(), set: 0 }
    }
}

impl<T: Clone + Eq + Hash> Timers<T> {
    /// Schedules `timer` for `deadline_ms`, replacing any earlier deadline.
    pub fn set(&mut self, timer: T, deadline_ms: i64) {
        self.set += 1;
        let place = (deadline_ms, self.set);
        if let Some(old) = self.places.insert(timer.clone(), place) {
            self.queue.remove(&old);
        }
        self.queue.insert(place, timer);
    }

    /// Cancels `timer` if it is set.
    pub fn cancel(&mut self, timer: &T) {
        if let Some(place) = self.places.remove(timer) {
            self.queue.remove(&place);
        }
    }

    /// Whether `timer` is set.
    pub fn is_set(&self, timer: &T) -> bool {
        self.places.contains_key(timer)
    }

    /// Returns the deadline of `timer`, if it is set.
    pub fn deadline(&self, timer: &T) -> Option<i64> {
        self.places.get(timer).map(|(deadline, _)| *deadline)
    }

    /// The earliest deadline.
    pub fn next_deadline(&self) -> Option<i64> {
        self.queue.keys().next().map(|(deadline, _)| *deadline)
    }

    /// Removes and returns the earliest timer if it has expired at `now_ms`.
    pub fn pop(&mut self, now_ms: i64) -> Option<T> {
        let entry = self.queue.first_entry()?;
        if entry.key().0 > now_ms {
            return None;
        }
        let timer = entry.remove();
        self.places.remove(&timer);
        Some(timer)
    }

    /// Cancels all timers.
    pub fn clear(&mut self) {
        self.queue.clear();
        self.places.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rescheduling_moves_a_timer_and_equal_deadlines_keep_their_order() {
        let mut timers = Timers::default();
        timers.set("b", 10);
        timers.set("a", 10);
        timers.set("c", 5);
        timers.set("c", 20);
        assert_eq!(timers.next_deadline(), Some(10));
        assert_eq!(timers.pop(9), None);
        assert_eq!(timers.pop(10), Some("b"));
        assert_eq!(timers.pop(10), Some("a"));
        assert_eq!(timers.pop(10), None);
        timers.cancel(&"c");
        timers.cancel(&"c");
        assert_eq!(timers.next_deadline(), None);
        assert_eq!(timers.pop(i64::MAX), None);
    }
}
