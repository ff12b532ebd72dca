//! A node's background flusher. It runs scheduled flushes after a delay, and not while fsync is stalled.

use super::rpc::Key;
use super::world::World;

impl World {
    /// Whether background fsyncs of a node hang now. Each node alternates between such periods and normal ones.
    pub(super) fn is_fsync_stalled(&self, node: usize) -> bool {
        let period = self.plan.stall_ms;
        self.injecting_faults && period > 0 && (self.now + node as i64 * period / 2) / period % 3 != 0
    }

    /// Runs the flushes that are queued.
    pub(super) fn run_flushes(&mut self, node: usize) {
        let Some(process) = self.nodes[node].process.as_ref().filter(|_| !self.is_fsync_stalled(node)) else {
            return;
        };
        let queued = process.partitions.iter().filter(|(_, partition)| partition.flush.is_some());
        for key in queued.map(|(key, _)| *key).collect::<Vec<Key>>() {
            let process = self.nodes[node].process.as_mut();
            let Some(work) = process.and_then(|it| it.partitions.get_mut(&key)?.flush.take()) else {
                continue;
            };
            // Outside of `with`: the process does not wait for the flusher's thread.
            let result = work.run();
            self.with(node, key, |partition, around| {
                partition.replica.segments_flushed(result.as_ref(), around);
            });
        }
    }
}
