//! Early fencing: decides that a broker's process has exited, without waiting for `broker.session.timeout.ms`.

use ottla_base::mutant;

/// The backoff after a broken or refused connection.
const BACKOFF_MS: i64 = 20;
/// The backoff once the active controller has taken the broker out of service.
const FENCED_BACKOFF_MS: i64 = 500;
/// The backoff after any other failure to connect.
const UNREACHABLE_BACKOFF_MS: i64 = 5_000;
/// How many connections in a row have to be refused.
const REFUSALS: u32 = 2;

/// A controller's view of one broker epoch, through an idle connection to the broker's inter-broker listener.
///
/// The broker counts as dead only with all the signs of a process exit:
///
/// 1. The connection was direct. A proxy that stops looks exactly like a broker that stops.
/// 2. It was closed with a FIN. A firewall sends a reset instead.
/// 3. The listener refuses new connections.
/// 4. The connection that carried the broker's heartbeats is closed too.
#[derive(Debug, Default)]
pub struct BrokerWatch {
    is_direct: bool,
    was_closed_by_broker: bool,
    refusals: u32,
    is_unreachable: bool,
}

impl BrokerWatch {
    /// Notes a new connection. It `is_direct` if the broker sees it come from the controller's own address and port.
    pub fn connected(&mut self, is_direct: bool) {
        *self = BrokerWatch { is_direct, ..BrokerWatch::default() };
    }

    /// Notes the end of that connection, with a FIN if `is_graceful`.
    pub fn closed(&mut self, is_graceful: bool) {
        self.was_closed_by_broker = is_graceful && (self.is_direct || mutant::is("proxy-taken-for-broker"));
    }

    /// Notes a refused connection. Returns whether the broker is dead.
    pub fn refused(&mut self, has_heartbeat_connection: bool) -> bool {
        self.is_unreachable = !self.was_closed_by_broker;
        self.refusals = self.refusals.saturating_add(1);
        self.was_closed_by_broker && self.refusals >= REFUSALS && !has_heartbeat_connection
    }

    /// Notes any other failure to connect.
    pub fn unreachable(&mut self) {
        self.is_unreachable = true;
    }

    /// Returns the pause before the next connection. `is_active` is whether the broker may still lead.
    #[must_use]
    pub fn backoff_ms(&self, is_active: bool) -> i64 {
        match (self.is_unreachable, is_active || self.refusals == 0) {
            (true, _) => UNREACHABLE_BACKOFF_MS,
            (false, true) => BACKOFF_MS,
            (false, false) => FENCED_BACKOFF_MS,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_sign_of_an_exit_is_needed() {
        let is_dead = |is_direct, is_graceful, refusals, has_heartbeats| {
            let mut watch = BrokerWatch::default();
            watch.connected(is_direct);
            watch.closed(is_graceful);
            (0..refusals).fold(false, |_, _| watch.refused(has_heartbeats))
        };
        assert!(is_dead(true, true, 2, false));
        assert!(!is_dead(false, true, 9, false), "a proxy");
        assert!(!is_dead(true, false, 9, false), "a reset");
        assert!(!is_dead(true, true, 1, false), "one refusal");
        assert!(!is_dead(true, true, 9, true), "heartbeats");
        assert!(!(0..9).any(|_| BrokerWatch::default().refused(false)), "never reached");
    }
}
