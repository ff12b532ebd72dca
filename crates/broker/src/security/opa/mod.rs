//! The Open Policy Agent authorizer. `ottla_security::authorizer::opa` finds the decisions that a request lacks; here the
//! request waits for them, while the thread `opa` sends the queries.

mod server;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_security::authorizer::Access;
use ottla_security::authorizer::opa::{Attempt, Decisions, Query, RequestInfo, TooManyDecisions};
use ottla_status::MetricSink;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::provided::hide_provided;
use crate::start_error::StartError;
use server::{Job, Server};

/// The longest that a request waits for its decisions. Those that were made are cached for the client's retry.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// The memory of all requests that wait for decisions.
const MAX_WAITING_BYTES: usize = 256 << 20;
/// The memory of a waiting request besides its bytes and its queries, which also limits their number.
const REQUEST_BYTES: usize = 8 << 10;

/// Why a request gets no decisions. Its connection is closed, so that the client retries.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Undecided {
    #[error("{0}; name fewer resources in one request, or use a super user")]
    TooMany(#[from] TooManyDecisions),
    #[error("too many other requests are waiting for decisions")]
    Overloaded,
    #[error("its decisions took more than {} s", MAX_WAIT.as_secs())]
    TooSlow,
    #[error("the thread that sends the queries could not be started")]
    NoThread,
}

/// The node's client of OPA.
pub(crate) struct Opa {
    server: Arc<Server>,
    /// The queue of the thread, which starts with the first query and ends with this value. `waiting` bounds it.
    jobs: Mutex<Option<mpsc::UnboundedSender<Job>>>,
    /// One permit for each byte of [`MAX_WAITING_BYTES`].
    waiting: Semaphore,
}

impl Opa {
    /// Validates the settings and reads the trust store, if `authorizer.class.name` selects OPA. Starts nothing.
    pub(super) fn of(config: &NodeConfig) -> Result<Option<Arc<Opa>>, StartError> {
        let Some(settings) = config.opa().map_err(|error| StartError::setting(error.to_string()))? else {
            return Ok(None);
        };
        let server = Server::new(&settings).map_err(|error| {
            let why = hide_provided(config, error);
            StartError::setting(format!("opa.authorizer.url or opa.authorizer.truststore.path: {why}"))
        })?;
        let waiting = Semaphore::new(MAX_WAITING_BYTES);
        Ok(Some(Arc::new(Opa { server: Arc::new(server), jobs: Mutex::default(), waiting })))
    }

    /// Starts authorizing a request. `access` supplies the principal and the audit log.
    pub(crate) fn begin(self: &Arc<Self>, request: RequestInfo, access: &Access) -> OpaRequest {
        let decisions = Decisions::new(request, self.server.cache.clone(), self.server.now_ms());
        OpaRequest {
            opa: self.clone(),
            access: decisions.access(access),
            decisions,
            arrived: Instant::now(),
            has_failed: Arc::default(),
        }
    }

    fn submit(&self, job: Job) -> Result<(), Undecided> {
        let mut jobs = self.jobs.lock();
        if jobs.as_ref().is_none_or(|jobs| jobs.is_closed()) {
            *jobs = self.server.clone().start().ok();
        }
        jobs.as_ref().and_then(|jobs| jobs.send(job).ok()).ok_or(Undecided::NoThread)
    }

    /// Returns a health notice if the last query got no decision.
    pub(crate) fn notice(&self) -> Option<String> {
        self.server.notice()
    }

    pub(crate) fn report(&self, sink: &mut MetricSink<'_>) {
        self.server.report(sink);
    }
}

/// The authorization of one request by OPA. Clones share its decisions.
#[derive(Clone)]
pub(crate) struct OpaRequest {
    opa: Arc<Opa>,
    decisions: Arc<Decisions>,
    access: Access,
    arrived: Instant,
    has_failed: Arc<AtomicBool>,
}

impl OpaRequest {
    /// Returns the client's permissions. They deny what is neither cached nor [settled](OpaRequest::settle).
    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    /// Returns this request as the attempt with `access` sees it.
    pub(crate) fn within(&self, access: &Access) -> OpaRequest {
        OpaRequest { access: access.clone(), ..self.clone() }
    }

    /// Returns whether something was denied only because OPA made no decision.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Returns the result of `check` if it needs no query. `check` must have no effects.
    pub(crate) fn attempt<T>(&self, check: impl FnOnce(&Access) -> T) -> Result<Option<T>, Undecided> {
        Ok(match self.decisions.attempt(&self.access, check)? {
            Attempt::Complete(result) => Some(result),
            Attempt::Missing(_) => None,
        })
    }

    /// Repeats `check` and queries OPA until no decision is missing, and returns the last result. `check` must have no
    /// effects. `held_bytes` is the memory that the caller keeps meanwhile.
    pub(crate) async fn settle<T>(
        &self,
        held_bytes: usize,
        mut check: impl FnMut(&Access) -> T,
    ) -> Result<T, Undecided> {
        let deadline = Instant::now() + MAX_WAIT;
        loop {
            let queries = match self.decisions.attempt(&self.access, &mut check)? {
                Attempt::Complete(result) => return Ok(result),
                Attempt::Missing(queries) => queries,
            };
            self.ask(queries, held_bytes, deadline).await?;
        }
    }

    async fn ask(&self, queries: Vec<Query>, held_bytes: usize, deadline: Instant) -> Result<(), Undecided> {
        let bytes = REQUEST_BYTES + held_bytes + size_of_val(&queries[..]);
        let admitted = self.opa.waiting.try_acquire_many(bytes.min(MAX_WAITING_BYTES / 2) as u32);
        let _admitted = admitted.map_err(|_| Undecided::Overloaded)?;
        let (done, ended) = oneshot::channel();
        self.opa.submit(Job { decisions: self.decisions.clone(), queries, arrived: self.arrived, done })?;
        let ended = timeout_at(deadline, ended).await.map_err(|_| Undecided::TooSlow)?;
        self.has_failed.fetch_or(ended.map_err(|_| Undecided::NoThread)?, Ordering::Relaxed);
        Ok(())
    }
}
