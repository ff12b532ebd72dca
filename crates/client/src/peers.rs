//! A connection pool: one connection per peer, opened on demand, with reconnect backoff and change
//! notifications.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use foldhash::HashMap;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::{CloseReason, ConnectError, Connection, Options, Security};

/// The id and address of a remote node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Peer {
    /// Node id; negative for a bootstrap server, whose id is not known.
    pub id: i32,
    /// Host name or address.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// A change in the state of a peer's connection.
#[derive(Debug, Clone)]
pub enum PeerEvent {
    /// The connection was established.
    Connected,
    /// The connection was lost. A local close is not reported.
    Broken(CloseReason),
    /// The connection attempt failed.
    Failed(ConnectError),
}

/// Exponential backoff from `first` to `most`, plus up to 20% jitter.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    /// The backoff after the first failure.
    pub first: Duration,
    /// The maximum backoff, before jitter.
    pub most: Duration,
}

impl Backoff {
    /// No backoff, for callers that apply their own.
    pub const NONE: Backoff = Backoff { first: Duration::ZERO, most: Duration::ZERO };

    /// Returns the backoff after `failures` consecutive failures. `share` scales the jitter from 0 to 20%.
    pub(crate) fn pause(&self, failures: u32, share: u8) -> Duration {
        let pause = self.first.saturating_mul(1 << failures.saturating_sub(1).min(16)).min(self.most);
        pause + pause.mul_f64(f64::from(share) / 255.0 / 5.0)
    }
}

type Listener = Box<dyn Fn(&Peer, &PeerEvent) + Send + Sync>;
type Random = Box<dyn Fn() -> u8 + Send + Sync>;

/// A pool with one [`Connection`] per peer.
///
/// Clones share the pool. Call [`Peers::connection`] before each request: it reconnects if needed, and
/// concurrent callers share one connection. The pool never retries requests. It needs a Tokio runtime.
#[derive(Clone)]
pub struct Peers(Arc<Shared>);

struct Shared {
    options: Options,
    security: Security,
    backoff: Backoff,
    random: Random,
    listener: Listener,
    slots: Mutex<HashMap<Peer, Arc<Slot>>>,
}

/// One peer's connection. The lock is held while connecting, so concurrent callers wait for the same attempt.
#[derive(Default)]
struct Slot(tokio::sync::Mutex<State>);

#[derive(Default)]
struct State {
    connection: Option<Connection>,
    failures: u32,
    not_before: Option<Instant>,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("peers", &self.0.slots.lock().len()).finish_non_exhaustive()
    }
}

impl Peers {
    /// Creates a pool of plaintext connections. `random` provides the backoff jitter. `listener` is called on
    /// every change and must not block.
    pub fn new(
        options: Options,
        backoff: Backoff,
        random: impl Fn() -> u8 + Send + Sync + 'static,
        listener: impl Fn(&Peer, &PeerEvent) + Send + Sync + 'static,
    ) -> Peers {
        Peers::secured((options, Security::default()), backoff, random, listener)
    }

    /// Like [`Peers::new`], with TLS and SASL settings for every connection.
    pub fn secured(
        (options, security): (Options, Security),
        backoff: Backoff,
        random: impl Fn() -> u8 + Send + Sync + 'static,
        listener: impl Fn(&Peer, &PeerEvent) + Send + Sync + 'static,
    ) -> Peers {
        Peers(Arc::new(Shared {
            options,
            security,
            backoff,
            random: Box::new(random),
            listener: Box::new(listener),
            slots: Mutex::default(),
        }))
    }

    /// Returns the open connection to a peer, or waits out the reconnect backoff and makes one attempt to
    /// connect.
    ///
    /// # Errors
    /// The [`ConnectError`] of that attempt.
    pub async fn connection(&self, peer: &Peer) -> Result<Connection, ConnectError> {
        let slot = self.0.slots.lock().entry(peer.clone()).or_default().clone();
        let mut state = slot.0.lock().await;
        if let Some(connection) = state.connection.as_ref().filter(|connection| !connection.is_closed()) {
            return Ok(connection.clone());
        }
        state.connection = None;
        if let Some(not_before) = state.not_before {
            sleep_until(not_before).await;
        }
        let connect_timeout = self.0.options.connect_timeout_after(state.failures);
        let options = Options { connect_timeout, ..self.0.options.clone() };
        match Connection::secured(&peer.host, peer.port, &options, &self.0.security).await {
            Ok(connection) => {
                (state.failures, state.not_before) = (0, None);
                state.connection = Some(connection.clone());
                (self.0.listener)(peer, &PeerEvent::Connected);
                tokio::spawn(watch(Arc::downgrade(&self.0), peer.clone(), connection.closed()));
                Ok(connection)
            }
            Err(error) => {
                state.failures += 1;
                let pause = self.0.backoff.pause(state.failures, (self.0.random)());
                state.not_before = Some(Instant::now() + pause);
                (self.0.listener)(peer, &PeerEvent::Failed(error.clone()));
                Err(error)
            }
        }
    }

    /// Closes the connection to a peer and resets its backoff. Use it after a request timeout, to discard
    /// late responses.
    pub fn forget(&self, peer: &Peer) {
        let slot = self.0.slots.lock().remove(peer);
        // If the slot is locked, a connection is being opened. It closes when its last user drops it.
        if let Some(slot) = slot
            && let Ok(state) = slot.0.try_lock()
            && let Some(connection) = &state.connection
        {
            connection.close();
        }
    }

    /// Closes the connections to all peers for which `keep` returns false.
    pub fn retain(&self, keep: impl Fn(&Peer) -> bool) {
        let gone: Vec<Peer> = self.0.slots.lock().keys().filter(|peer| !keep(peer)).cloned().collect();
        for peer in gone {
            self.forget(&peer);
        }
    }
}

async fn watch(peers: Weak<Shared>, peer: Peer, closed: impl Future<Output = CloseReason>) {
    let reason = closed.await;
    if reason == CloseReason::Local {
        return;
    }
    if let Some(peers) = peers.upgrade() {
        (peers.listener)(&peer, &PeerEvent::Broken(reason));
    }
}
