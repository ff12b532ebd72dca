//! Starts a follower from the tier after OFFSET_MOVED_TO_TIERED_STORAGE. Any event can occur between two requests.

use ottla_log::LogPrefix;
use ottla_replica::Replica;
use ottla_replication::follower::Fetch;
use ottla_tiering::RemoteLog;

use crate::cluster::rpc::Key;
use crate::cluster::world::World;

/// One attempt. After a failure, the follower's next fetch causes another.
pub struct FollowerStart {
    request: Fetch,
    due: i64,
    phase: Phase,
}

enum Phase {
    ListLocalStart,
    ListLogStart { local_start: i64 },
    ReadIndexes { local_start: i64, log_start: i64 },
    Restart { log_start: i64, prefix: LogPrefix },
}

impl World {
    /// Begins an attempt, unless one is running.
    pub(in crate::cluster) fn begin_follower_start(&mut self, node: usize, key: Key, request: Fetch) {
        let start = FollowerStart { request, due: self.now, phase: Phase::ListLocalStart };
        self.nodes[node].tier.manager.followers.entry(key).or_insert(start);
    }

    pub(super) fn run_follower_start(&mut self, node: usize, key: Key, fetch_last_tiered_offset: bool) {
        let mut start = self.nodes[node].tier.manager.followers.remove(&key);
        while let Some(due) = start.take_if(|it| it.due <= self.now && self.random.chance(800)) {
            start = self.advance_follower_start(node, key, due, fetch_last_tiered_offset);
        }
        self.nodes[node].tier.manager.followers.extend(start.map(|start| (key, start)));
    }

    fn advance_follower_start(
        &mut self,
        node: usize,
        key: Key,
        FollowerStart { request, mut due, phase }: FollowerStart,
        fetch_last_tiered_offset: bool,
    ) -> Option<FollowerStart> {
        let (remote, epoch) = (self.nodes[node].tier.remote_log(key)?, request.leader_epoch);
        let phase = match phase {
            Phase::ListLocalStart => Phase::ListLogStart {
                local_start: self.reach_leader(node, key, epoch)?.earliest_local_offset()?.offset,
            },
            Phase::ListLogStart { local_start } => {
                let log_start = self.reach_leader(node, key, epoch)?.log()?.log_start();
                (log_start < local_start).then_some(Phase::ReadIndexes { local_start, log_start })?
            }
            Phase::ReadIndexes { local_start, log_start } => {
                let newest_first = fetch_last_tiered_offset && request.offset == request.log_start;
                let mut candidates = remote.starting_points(local_start, newest_first);
                let leader = self.reach_leader(node, key, epoch)?;
                RemoteLog::retain_safe_starting_points(&mut candidates, local_start, |of| {
                    leader.epoch_end(of, epoch).ok()
                });
                let prefix = candidates.iter().find_map(|segment| self.remote.get(segment).ok())?.1.clone();
                let response = self.request_remote(self.nodes[node].tier.store, None);
                due = response.at;
                response.is_ok.then_some(Phase::Restart { log_start, prefix })?
            }
            Phase::Restart { log_start, prefix } => {
                self.note(format_args!(
                    "{} tier: restarts -{} at {}, log start {log_start}",
                    node + 1,
                    key.1,
                    prefix.end
                ));
                if self.on_disk(node, key, |it, host| {
                    it.replica.start_from_tier(&request, &prefix, log_start, host)
                })? {
                    self.rules.tier[&key].check_restart(node, self.replica_on(node, key)?.log(), epoch);
                }
                return None;
            }
        };
        Some(FollowerStart { request, due, phase })
    }

    /// Returns the leader of `epoch`, if it would respond to a request from `node` now.
    fn reach_leader(&mut self, node: usize, key: Key, epoch: i32) -> Option<&Replica> {
        let leader = (0..self.nodes.len()).find(|other| self.led_epoch(*other, key) == Some(epoch))?;
        self.network.arrivals(node, leader).first()?;
        self.network.arrivals(leader, node).first()?;
        self.replica_on(leader, key).map(|partition| &partition.replica)
    }
}
