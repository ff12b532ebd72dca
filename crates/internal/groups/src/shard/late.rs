//! Rejects a heartbeat that arrives after its client has given up on it and moved to another connection.
//!
//! It lists the partitions that the member owned back then. Taken as current, it would acknowledge a revocation that the member
//! has not seen, and two members would consume the same partition. The member epoch does not show that it is late.
//!
//! An abandoned connection has one heartbeat in flight, and nobody retries it. So a heartbeat is rejected once if its connection is
//! older than the member's newest, or if it gives up partitions and the member's last heartbeat did not use that connection. The
//! second rule needs no history, which a new coordinator lacks, and no order of connections, which a proxy's pool lacks.

use std::sync::Arc;

use ottla_protocol::error_code::ErrorCode;

use super::Shard;
use super::context::Timer;
use super::modern::StoredKind;
use crate::modern::{ModernGroup, Partitions, RequestError, reject};

/// A member that uses more older connections than this is behind a pool. Further rejections could cost it its session.
const MAX_REJECTED: usize = 4;

/// The connections that have carried a member's heartbeats. They are forgotten with its session.
#[derive(Debug, Default)]
pub(super) struct Connections {
    newest: u64,
    /// The older connections that were rejected. That happens only once, because a proxy's pool keeps using them.
    rejected: Vec<u64>,
    /// The connections of the last heartbeat that was handled, and of those that were rejected since.
    recent: Vec<u64>,
}

impl Connections {
    fn admits(&mut self, connection: u64, releases: impl FnOnce() -> bool) -> bool {
        if self.recent.contains(&connection) || self.recent.len() > MAX_REJECTED {
            return true;
        }
        if connection < self.newest
            && !self.rejected.contains(&connection)
            && self.rejected.len() < MAX_REJECTED
        {
            self.rejected.push(connection);
        } else if !releases() {
            return true;
        }
        self.recent.push(connection);
        false
    }

    fn handled(&mut self, connection: u64) {
        if connection > self.newest {
            self.newest = connection;
            self.rejected.clear();
        }
        self.recent.clear();
        self.recent.push(connection);
    }
}

/// Returns whether `owned` lacks a partition that the member is assigned or has yet to revoke.
fn releases<K: StoredKind>(
    group: &ModernGroup<K>,
    member: &str,
    owned: &Partitions<K::AssignmentKey>,
) -> bool {
    let mut held =
        group.currents.get(member).into_iter().flat_map(|it| it.assigned.iter().chain(&it.revoking));
    held.any(|(key, partitions)| {
        partitions.keys().any(|it| !owned.get(key).is_some_and(|owned| owned.contains(it)))
    })
}

impl Shard {
    /// Names the connection of the next consumer or streams group heartbeat, and returns the shard to chain that call. Number the
    /// connections in the order in which they were opened. Without this, a late heartbeat is not detected.
    pub fn on_connection(&mut self, connection: u64) -> &mut Shard {
        self.context.connection = Some(connection);
        self
    }

    /// Runs `heartbeat`, or returns a retriable error if it may be late. `owned` returns the partitions that it lists.
    pub(super) fn unless_late<K: StoredKind, T>(
        &mut self,
        group: &str,
        (member, epoch): (&str, i32),
        owned: impl FnOnce() -> Option<Partitions<K::AssignmentKey>>,
        heartbeat: impl FnOnce(&mut Shard) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        // Clients do not retry a request to leave.
        let Some(connection) = self.context.connection.take().filter(|_| epoch >= 0) else {
            return heartbeat(self);
        };
        let key = (self.key_of(group), Arc::<str>::from(member));
        let session = Timer::Session { group: key.0.clone(), member: key.1.clone() };
        if let Some(group) = self.groups.get(&key.0).and_then(K::of)
            && self.context.timers.is_set(&session)
        {
            let known = self.context.connections.entry(key.clone()).or_default();
            if !known.admits(connection, || owned().is_some_and(|owned| releases(group, member, &owned))) {
                let message =
                    format!("Member {member} has changed its connection. Send the heartbeat again.");
                return reject(ErrorCode::CoordinatorLoadInProgress, message);
            }
        }
        let result = heartbeat(self);
        if self.context.timers.is_set(&session) {
            self.context.connections.entry(key).or_default().handled(connection);
        }
        result
    }
}
