//! Tracks the connection state of the other controllers, and logs each change once.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use ottla_client::{ConnectError, Peer, PeerEvent};
use ottla_config::NodeConfig;
use parking_lot::Mutex;
use tracing::{info, warn};

/// The last connection state of each other controller, and the first high watermark that a leader reported.
#[derive(Debug, Clone, Default)]
pub(in super::super) struct PeerStates {
    states: Arc<Mutex<HashMap<Peer, (State, Instant)>>>,
    first_high_watermark: Arc<OnceLock<i64>>,
}

/// The state of the connection to a controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum State {
    Connected,
    Broken,
    Refused,
    Unresolved,
    Silent,
    Failed,
}

impl State {
    pub(in super::super) fn is_connected(self) -> bool {
        self == State::Connected
    }

    /// Returns the state as text for log lines and errors.
    pub(in super::super) fn text(self) -> &'static str {
        match self {
            State::Connected => "connected",
            State::Broken => "connection lost",
            State::Refused => "connection refused",
            State::Unresolved => "name does not resolve",
            State::Silent => "no response",
            State::Failed => "cannot be reached",
        }
    }
}

impl PeerStates {
    /// Returns the latest state of the controller at this address, under any node id, and when it began.
    pub(in super::super) fn of(&self, host: &str, port: u16) -> Option<(State, Instant)> {
        let states = self.states.lock();
        let here = states.iter().filter(|(peer, _)| peer.host == host && peer.port == port);
        here.map(|(_, state)| *state).max_by_key(|(_, since)| *since)
    }

    /// The first high watermark that a leader has reported to this node.
    pub(in super::super) fn first_high_watermark(&self) -> Option<i64> {
        self.first_high_watermark.get().copied()
    }

    pub(super) fn note_high_watermark(&self, high_watermark: i64) {
        let _ = self.first_high_watermark.set(high_watermark);
    }

    /// Records the state and returns whether it changed.
    fn note(&self, peer: &Peer, state: State) -> bool {
        let mut states = self.states.lock();
        match states.get(peer) {
            Some((before, _)) if *before == state => false,
            _ => {
                states.insert(peer.clone(), (state, Instant::now()));
                true
            }
        }
    }
}

/// Logs changes of the connections to controllers.
pub(super) struct ConnectionLogger {
    node_id: i32,
    /// The source of the peers' addresses, for log lines.
    source: &'static str,
    peers: PeerStates,
}

impl ConnectionLogger {
    pub(super) fn new(config: &NodeConfig) -> ConnectionLogger {
        let source = if config.quorum.voters.is_empty() {
            "controller.quorum.bootstrap.servers or the metadata log"
        } else {
            "controller.quorum.voters"
        };
        ConnectionLogger { node_id: config.node_id, source, peers: PeerStates::default() }
    }

    pub(super) fn peers(&self) -> PeerStates {
        self.peers.clone()
    }

    pub(super) fn log(&self, peer: &Peer, event: &PeerEvent) {
        if !self.peers.note(peer, state_of(event)) {
            return;
        }
        let (id, source) = (self.node_id, self.source);
        let Peer { host, port, .. } = peer;
        let peer_name = match peer.id {
            known if known >= 0 => format!("controller {known} at {host}:{port}"),
            _ => format!("the controller at {host}:{port}"),
        };
        match event {
            PeerEvent::Connected => info!("[RaftManager id={id}] connected to {peer_name}"),
            PeerEvent::Broken(reason) => {
                warn!("[RaftManager id={id}] the connection to {peer_name} was {reason}")
            }
            PeerEvent::Failed(ConnectError::Unresolved { host, .. }) => warn!(
                "[RaftManager id={id}] cannot resolve {host} ({peer_name}): check DNS or /etc/hosts; from {source}"
            ),
            PeerEvent::Failed(error) => {
                warn!(
                    "[RaftManager id={id}] {peer_name} cannot be reached: {error}; trying again (from {source})"
                );
            }
        }
    }
}

fn state_of(event: &PeerEvent) -> State {
    match event {
        PeerEvent::Connected => State::Connected,
        PeerEvent::Broken(_) => State::Broken,
        PeerEvent::Failed(error) => match error {
            ConnectError::Unresolved { .. } => State::Unresolved,
            ConnectError::Timeout { .. } => State::Silent,
            error if error.is_refused() => State::Refused,
            _ => State::Failed,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_are_logged() {
        let states = PeerStates::default();
        let peer = Peer { id: 2, host: "h".into(), port: 9 };
        assert!(states.note(&peer, State::Refused));
        assert!(!states.note(&peer, State::Refused));
        assert_eq!(states.of("h", 9).unwrap().0, State::Refused);
        assert!(states.note(&peer, State::Connected));
        assert!(states.of("h", 8).is_none());
    }
}
