//! Rejects a heartbeat that arrives after its client has given up on it and moved to another connection.
//!
//! It lists the partitions that the member owned back then. Taken as current, it would acknowledge a revocation that the member
//! has not seen, and two members would consume the same partition. The member epoch does not show that it is late.

use std::sync::Arc;

use ottla_protocol::error_code::ErrorCode;

use super::Shard;
use super::context::Timer;
use crate::modern::{RequestError, reject};

/// A member that uses more older connections than this is behind a pool. Further rejections could cost it its session.
const MAX_REJECTED: usize = 4;

/// The connections that have carried a member's heartbeats. They are forgotten with its session.
#[derive(Debug, Default)]
pub(super) struct Connections {
    newest: u64,
    /// Each is rejected only once. An abandoned connection has one heartbeat in flight, and a proxy's pool keeps using its own.
    rejected: Vec<u64>,
}

impl Connections {
    fn admits(&mut self, connection: u64) -> bool {
        if connection >= self.newest
            || self.rejected.contains(&connection)
            || self.rejected.len() == MAX_REJECTED
        {
            return true;
        }
        self.rejected.push(connection);
        false
    }
}

impl Shard {
    /// Names the connection of the next consumer or streams group heartbeat, and returns the shard to chain that call. Number the
    /// connections in the order in which they were opened. Without this, a late heartbeat is not detected.
    pub fn on_connection(&mut self, connection: u64) -> &mut Shard {
        self.context.connection = Some(connection);
        self
    }

    /// Runs `heartbeat`, or returns a retriable error if the member has already used a newer connection.
    pub(super) fn unless_late<T>(
        &mut self,
        group: &str,
        (member, epoch): (&str, i32),
        heartbeat: impl FnOnce(&mut Shard) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        // Clients do not retry a request to leave.
        let Some(connection) = self.context.connection.take().filter(|_| epoch >= 0) else {
            return heartbeat(self);
        };
        let key = (self.key_of(group), Arc::<str>::from(member));
        if self.context.connections.get_mut(&key).is_some_and(|known| !known.admits(connection)) {
            let message =
                format!("Member {member} has since used a newer connection. Send the heartbeat again.");
            return reject(ErrorCode::CoordinatorLoadInProgress, message);
        }
        let result = heartbeat(self);
        if self.context.timers.is_set(&Timer::Session { group: key.0.clone(), member: key.1.clone() }) {
            let known = self.context.connections.entry(key).or_default();
            if connection > known.newest {
                *known = Connections { newest: connection, rejected: Vec::new() };
            }
        }
        result
    }
}
