//! Groups per-partition results by topic for a response.

use std::hash::Hash;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;

/// The topics of a response, each once and in order of first appearance.
#[derive(Debug)]
pub(crate) struct ByTopic<K, T> {
    topics: Vec<T>,
    places: HashMap<K, usize, RandomState>,
}

impl<K: Eq + Hash, T> ByTopic<K, T> {
    /// Returns the entry for `key`, creating it with `new` on first use.
    pub(crate) fn topic(&mut self, key: K, new: impl FnOnce(&K) -> T) -> &mut T {
        let place = match self.places.entry(key) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(vacant) => {
                self.topics.push(new(vacant.key()));
                *vacant.insert(self.topics.len() - 1)
            }
        };
        &mut self.topics[place]
    }

    pub(crate) fn into_topics(self) -> Vec<T> {
        self.topics
    }
}

impl<K, T> Default for ByTopic<K, T> {
    fn default() -> ByTopic<K, T> {
        ByTopic { topics: Vec::new(), places: HashMap::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_appears_once_in_the_response() {
        let mut topics = ByTopic::default();
        for (name, partition) in [("b", 0), ("a", 1), ("b", 2), ("a", 3), ("c", 4)] {
            topics.topic(name, |name| (*name, Vec::new())).1.push(partition);
        }
        assert_eq!(topics.into_topics(), [("b", vec![0, 2]), ("a", vec![1, 3]), ("c", vec![4])]);
    }
}
