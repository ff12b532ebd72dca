//! Deadlines by name: setting one again moves it, and those of the same moment go off in the order they were set.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// All deadlines of a shard; `T` names what goes off.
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
    /// Sets `timer` to go off at `deadline_ms`; replaces the earlier setting.
    pub fn set(&mut self, timer: T, deadline_ms: i64) {
        self.set += 1;
        let place = (deadline_ms, self.set);
        if let Some(old) = self.places.insert(timer.clone(), place) {
            self.queue.remove(&old);
        }
        self.queue.insert(place, timer);
    }

    /// Takes `timer` back; nothing happens if it is not set.
    pub fn cancel(&mut self, timer: &T) {
        if let Some(place) = self.places.remove(timer) {
            self.queue.remove(&place);
        }
    }

    /// Whether `timer` is set.
    pub fn is_set(&self, timer: &T) -> bool {
        self.places.contains_key(timer)
    }

    /// When `timer` goes off, if it is set.
    pub fn deadline(&self, timer: &T) -> Option<i64> {
        self.places.get(timer).map(|(deadline, _)| *deadline)
    }

    /// The earliest deadline.
    pub fn next_deadline(&self) -> Option<i64> {
        self.queue.keys().next().map(|(deadline, _)| *deadline)
    }

    /// The earliest timer if it is due at `now_ms`; it is no longer set then.
    pub fn pop(&mut self, now_ms: i64) -> Option<T> {
        let entry = self.queue.first_entry()?;
        if entry.key().0 > now_ms {
            return None;
        }
        let timer = entry.remove();
        self.places.remove(&timer);
        Some(timer)
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        self.queue.clear();
        self.places.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_again_moves_and_equal_deadlines_keep_their_order() {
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
