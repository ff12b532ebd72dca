//! Connections that a secured listener accepts before the node has loaded its metadata. Until then, the node may know a SCRAM
//! credential that was deleted, and may lack a dynamic setting that revokes what the properties file allows.
//!
//! SASL authentication therefore waits for the metadata. Only controllers cannot wait, because they need each other to form
//! their quorum. They never need SCRAM for it: a single voter needs no connection, and several have no credentials until there
//! is a leader. Whatever was authenticated early gets only the quorum's requests, and is closed if its settings were replaced.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_protocol::{ApiKey, Listener};
use ottla_security::sasl::SaslMechanism;
use tokio::time::{Instant, sleep};

use crate::reply::CloseReason;
use crate::request::Call;
use crate::security::{ListenerSecurity, SecurityConfig};
use crate::services::Services;

/// How long an authentication or a request waits for the metadata. Its connection is then closed, so that the client retries.
const METADATA_WAIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The requests that form a quorum, and those that show an operator why there is none.
const OF_QUORUM: [ApiKey; 7] = [
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::EndQuorumEpoch,
    ApiKey::Fetch,
    ApiKey::FetchSnapshot,
    ApiKey::DescribeQuorum,
    ApiKey::DescribeCluster,
];
const OUTDATED: CloseReason =
    CloseReason::Other("it was authenticated before this node had loaded its metadata, and must reconnect");

/// The state of such a connection.
pub(crate) struct EarlyLogin {
    listener: Arc<ListenerSecurity>,
    /// The settings of its handshake.
    rules: Weak<SecurityConfig>,
    /// The metadata was loaded, and changed nothing for this connection.
    is_confirmed: AtomicBool,
}

impl std::fmt::Debug for EarlyLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EarlyLogin").finish_non_exhaustive()
    }
}

/// Returns whether the node has the credentials and the listener's settings of the initial metadata load.
fn is_loaded(services: &Services, listener: &ListenerSecurity) -> bool {
    if listener.is_loaded.load(Ordering::Acquire) {
        return true;
    }
    let has_joined = services.config.file().roles.broker && *services.lifecycle.serving().borrow();
    let is_loaded =
        has_joined || services.controller().is_initial_load_complete(&services.metadata.credentials());
    listener.is_loaded.fetch_or(is_loaded, Ordering::AcqRel);
    is_loaded
}

impl EarlyLogin {
    /// Returns the settings for a new connection's handshake, and its state if the metadata is not loaded yet.
    pub(crate) fn begin(
        services: &Services,
        listener: &Arc<ListenerSecurity>,
    ) -> (Arc<SecurityConfig>, Option<Arc<EarlyLogin>>) {
        // Read first, so that older settings never pass as loaded.
        let is_early = !is_loaded(services, listener);
        let rules = listener.current.load_full();
        let early = is_early.then(|| EarlyLogin {
            listener: listener.clone(),
            rules: Arc::downgrade(&rules),
            is_confirmed: AtomicBool::new(false),
        });
        (rules, early.map(Arc::new))
    }

    /// Waits until the client's SASL token may be verified. Returns false if the connection must be closed instead.
    pub(crate) async fn prepare(
        &self,
        services: &Services,
        listener: Listener,
        mechanism: SaslMechanism,
    ) -> bool {
        let is_for_quorum = listener == Listener::Controller && !matches!(mechanism, SaslMechanism::Scram(_));
        (is_for_quorum && !is_loaded(services, &self.listener))
            || (self.until_loaded(services).await && !self.is_outdated())
    }

    async fn until_loaded(&self, services: &Services) -> bool {
        let deadline = Instant::now() + METADATA_WAIT;
        while !is_loaded(services, &self.listener) {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }

    fn is_outdated(&self) -> bool {
        self.listener.had_stored_access()
            && self.rules.as_ptr() != Arc::as_ptr(&self.listener.current.load_full())
    }

    #[cold]
    fn admits(&self, call: &Call<'_>) -> Result<bool, CloseReason> {
        if is_loaded(call.services(), &self.listener) {
            if self.is_outdated() {
                return Err(OUTDATED);
            }
            self.is_confirmed.store(true, Ordering::Relaxed);
            return Ok(true);
        }
        Ok(call.context.listener == Listener::Controller && OF_QUORUM.contains(&call.api()))
    }
}

/// Returns whether a request may be handled now. If not, it must [`wait`].
///
/// # Errors
/// The connection's credentials may be outdated.
#[inline]
pub(crate) fn admits(call: &Call<'_>) -> Result<bool, CloseReason> {
    match &call.context.early {
        Some(early) if !early.is_confirmed.load(Ordering::Relaxed) => early.admits(call),
        _ => Ok(true),
    }
}

/// Waits briefly until a request may be handled.
///
/// # Errors
/// The metadata is still not loaded, or the connection's credentials may be outdated.
pub(crate) async fn wait(call: &Call<'_>) -> Result<(), CloseReason> {
    if let Some(early) = &call.context.early {
        early.until_loaded(call.services()).await;
    }
    if admits(call)? { Ok(()) } else { Err(CloseReason::Starting) }
}
