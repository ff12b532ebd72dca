//! Tracks which members a node has seen on each connection, and notifies the coordinator when the client
//! disconnects. Live members also disconnect at times.

use std::collections::BTreeMap;

use ottla_groups::Request;
use ottla_groups::share::ShareRequest;

use super::coordinator::CoordinatorRequest;
use super::rpc::{Key, Party};
use super::world::{Event, World};

/// The members seen on each client's connection.
pub type Connections = BTreeMap<String, Vec<Heard>>;

/// A member seen on a connection.
#[derive(Debug)]
pub struct Heard {
    key: Key,
    group: String,
    member: String,
    /// The time of its last request, on the node's clock.
    heard_ms: i64,
    /// The interval between its last two requests.
    apart_ms: i64,
}

/// Returns the group and member id of a request that counts as a heartbeat.
fn sender(asked: &CoordinatorRequest) -> Option<(&String, &String)> {
    match asked {
        CoordinatorRequest::Group(_, Request::JoinGroup { request, .. }) => {
            Some((&request.group_id, &request.member_id))
        }
        CoordinatorRequest::Group(_, Request::SyncGroup(it)) => Some((&it.group_id, &it.member_id)),
        CoordinatorRequest::Group(_, Request::Heartbeat(it)) => Some((&it.group_id, &it.member_id)),
        CoordinatorRequest::ConsumerGroup(it) => Some((&it.group_id, &it.member_id)),
        CoordinatorRequest::StreamsGroup(it) => Some((&it.group_id, &it.member_id)),
        CoordinatorRequest::ShareGroup(ShareRequest::Heartbeat(it)) => Some((&it.group_id, &it.member_id)),
        _ => None,
    }
}

impl World {
    /// Records the sender of a coordinator request.
    pub(super) fn hear(&mut self, node: usize, party: Party, key: Key, asked: &CoordinatorRequest) {
        let Some((group, member)) = sender(asked).filter(|_| self.plan.expels_early) else { return };
        let heard_ms = self.nodes[node].time(self.now).monotonic;
        let Some(process) = &mut self.nodes[node].process else { return };
        let all = process.connections.entry(party.to_string()).or_default();
        match all.iter_mut().find(|it| it.member == *member) {
            Some(it) => (it.apart_ms, it.heard_ms) = (heard_ms - it.heard_ms, heard_ms),
            None => {
                all.push(Heard { key, group: group.clone(), member: member.clone(), heard_ms, apart_ms: 0 })
            }
        }
    }

    /// Closes a client's connections. Nodes notice late or never, possibly after a request on the next
    /// connection.
    pub(super) fn hang_up(&mut self, party: Party) {
        for node in 0..self.nodes.len() {
            let process = self.nodes[node].process.as_mut();
            let Some(all) = process.and_then(|it| it.connections.remove(&party.to_string())) else {
                continue;
            };
            let Some(after) = self.network.arrivals(self.place(party), node).into_iter().next() else {
                continue;
            };
            let incarnation = self.nodes[node].incarnation;
            self.post(after, Event::HungUp { node, incarnation, all });
        }
    }

    /// Notifies the coordinators that these members' connection closed.
    pub(super) fn hung_up(&mut self, node: usize, all: Vec<Heard>) {
        for Heard { key, group, member, heard_ms, apart_ms } in all {
            self.note(format_args!("{} has lost the connection of {member} of {group}", node + 1));
            self.with_group_shard(node, key, |shard, now_ms| {
                shard.member_disconnected(now_ms, &group, &member, heard_ms, apart_ms);
            });
        }
    }
}
