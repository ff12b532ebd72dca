//! Fetch from follower (KIP-392, Kafka's `RackAwareReplicaSelector`).

use ottla_base::ids::Offset;

use super::Leader;
use crate::{BrokerId, Brokers};

impl Leader {
    /// Returns the follower that a consumer in `rack` should read from, or `None` for the leader.
    ///
    /// If the leader is in another rack, the candidates are the live ISR members in `rack` that have the
    /// offset. The highest log end offset wins, then the latest caught-up time, then the highest id.
    pub fn preferred_read_replica<'a>(
        &self,
        fetch_offset: Offset,
        rack: &str,
        rack_of: impl Fn(BrokerId) -> Option<&'a str>,
        brokers: &impl Brokers,
    ) -> Option<BrokerId> {
        if rack.is_empty() || rack_of(self.id) == Some(rack) {
            return None;
        }
        let holds = |id: BrokerId| {
            self.remote(id).is_some_and(|remote| {
                remote.log_end.is_some_and(|end| end >= fetch_offset)
                    && remote.log_start.is_some_and(|start| start <= fetch_offset)
            })
        };
        let near = self.remotes.iter().filter(|remote| {
            self.isr.contains(&remote.id)
                && holds(remote.id)
                && brokers.alive_epoch(remote.id).is_some()
                && rack_of(remote.id) == Some(rack)
        });
        near.max_by_key(|remote| (remote.log_end, remote.last_caught_up_ms(), remote.id)).map(|best| best.id)
    }
}
