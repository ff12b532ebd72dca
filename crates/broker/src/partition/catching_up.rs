//! Tracks the local replicas that have yet to join their ISR after a start.

use std::collections::HashSet;

use ottla_metadata::Image;
use ottla_metadata::image::Partition;
use parking_lot::Mutex;
use uuid::Uuid;

/// The local replicas that have not been in the ISR since the node started. `None` until the node is first ready.
#[derive(Debug, Default)]
pub(crate) struct CatchingUp(Mutex<Option<HashSet<(Uuid, i32)>>>);

impl CatchingUp {
    /// Returns the number of replicas that have yet to join their ISR. A partition without a leader is not counted: its
    /// leader may be a broker that starts only once this one is in sync.
    pub(crate) fn count(&self, image: &Image, own: i32) -> usize {
        let is_out = |it: &Partition| {
            it.replicas.contains(&own) && !it.isr.contains(&own) && !it.adding().contains(&own)
        };
        let find = |(topic, index): (Uuid, i32)| image.topics.by_id(topic)?.partition(index);
        let mut replicas = self.0.lock();
        let replicas = replicas.get_or_insert_with(|| {
            let out = image.partitions().filter(|(_, _, partition)| is_out(partition));
            out.map(|(topic, index, _)| (topic.id, index)).collect()
        });
        replicas.retain(|key| find(*key).is_some_and(is_out));
        let count = replicas.iter().filter(|key| find(**key).is_some_and(Partition::has_leader)).count();
        if count == 0 {
            *replicas = HashSet::new();
        }
        count
    }
}
