//! The thread that sends queries to Open Policy Agent, and what it knows about the server's health.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_client::{HttpError, JsonEndpoint};
use ottla_config::node::OpaConfig;
use ottla_metrics::line_budget::LineBudget;
use ottla_security::authorizer::opa::{DecisionCache, Decisions, Query, Verdict};
use ottla_status::{Family, MetricSink, counter, gauge};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tracing::{error, warn};

use crate::lifecycle::clock::wall_ms;

/// The same as the plug-in's.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The most queries in flight, which is also the most connections to OPA.
const MAX_IN_FLIGHT: usize = 32;
/// The share of one request, so that a large listing does not delay other clients.
const MAX_IN_FLIGHT_PER_REQUEST: usize = 8;
/// A decision has a few bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// The rate limit for logging failed queries: the burst, and the milliseconds per additional line.
const FAILURE_LOG_LIMIT: (u32, i64) = (20, 10_000);

/// The queries that one request waits for.
pub(super) struct Job {
    pub(super) decisions: Arc<Decisions>,
    pub(super) queries: Vec<Query>,
    /// When the request arrived.
    pub(super) arrived: Instant,
    /// Receives whether something was denied for lack of a decision. Dropping the receiver cancels the job.
    pub(super) done: oneshot::Sender<bool>,
}

/// The OPA server, as this node sees it.
pub(super) struct Server {
    endpoint: JsonEndpoint,
    allows_on_error: bool,
    pub(super) cache: Arc<DecisionCache>,
    created: Instant,
    in_flight: Semaphore,
    health: Mutex<Health>,
    /// The queries that were allowed, denied and not decided.
    counts: [AtomicU64; 3],
    lines: LineBudget,
}

#[derive(Default)]
struct Health {
    /// When the last response arrived.
    responded: Option<Instant>,
    /// When a query timed out, if no response has arrived since it was sent.
    silent: Option<Instant>,
    /// Why the last query got no decision, and the consequence.
    problem: Option<String>,
}

impl Server {
    pub(super) fn new(config: &OpaConfig) -> Result<Server, HttpError> {
        let trust = |key: &str| config.trust_store.iter().find(|it| it.0 == key).map(|it| it.1.clone());
        Ok(Server {
            endpoint: JsonEndpoint::new(&config.url, &trust, MAX_IN_FLIGHT)?,
            allows_on_error: config.allows_on_error,
            cache: Arc::new(DecisionCache::new(config.cache_size, config.cache_lifetime_ms)),
            created: Instant::now(),
            in_flight: Semaphore::new(MAX_IN_FLIGHT),
            health: Mutex::default(),
            counts: Default::default(),
            lines: LineBudget::new(FAILURE_LOG_LIMIT.0, FAILURE_LOG_LIMIT.1),
        })
    }

    /// Returns the time on the cache's clock.
    pub(super) fn now_ms(&self) -> i64 {
        self.created.elapsed().as_millis() as i64
    }

    /// Starts the thread. It ends when the returned sender is dropped.
    pub(super) fn start(self: Arc<Self>) -> io::Result<mpsc::UnboundedSender<Job>> {
        let (sender, mut jobs) = mpsc::unbounded_channel();
        std::thread::Builder::new().name("opa".into()).spawn(move || {
            match tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build() {
                Ok(runtime) => {
                    runtime.block_on(async {
                        while let Some(job) = jobs.recv().await {
                            tokio::spawn(self.clone().run(job));
                        }
                    });
                    // Does not wait for a DNS lookup.
                    runtime.shutdown_background();
                }
                Err(error) => error!("failed to start the client of Open Policy Agent: {error}"),
            }
        })?;
        Ok(sender)
    }

    async fn run(self: Arc<Self>, job: Job) {
        let Job { decisions, queries, arrived, mut done } = job;
        let (mut queries, mut running, mut has_failed) = (queries.into_iter(), JoinSet::new(), false);
        loop {
            while running.len() < MAX_IN_FLIGHT_PER_REQUEST
                && let Some(query) = queries.next()
            {
                let (server, decisions) = (self.clone(), decisions.clone());
                running.spawn(async move {
                    let verdict = server.decide(&decisions, &query, arrived).await;
                    let is_allowed = server.allows(&verdict);
                    decisions.add(&query, is_allowed);
                    !is_allowed && verdict != Verdict::Decided(false)
                });
            }
            tokio::select! {
                ended = running.join_next() => match ended {
                    Some(failed) => has_failed |= failed.unwrap_or(true),
                    None => break,
                },
                () = done.closed() => return,
            }
        }
        _ = done.send(has_failed);
    }

    fn allows(&self, verdict: &Verdict) -> bool {
        match verdict {
            Verdict::Decided(is_allowed) => *is_allowed,
            Verdict::Unusable(_) => false,
            Verdict::Failed(_) => self.allows_on_error,
        }
    }

    async fn decide(&self, decisions: &Decisions, query: &Query, arrived: Instant) -> Verdict {
        if let Some(verdict) = self.without_asking(query, arrived) {
            return verdict;
        }
        // The semaphore is never closed.
        let _permit = self.in_flight.acquire().await;
        if let Some(verdict) = self.without_asking(query, arrived) {
            return verdict;
        }
        let (sent, body) = (Instant::now(), query.body(decisions.request()));
        let exchange = async {
            match self.endpoint.post(body.clone(), MAX_RESPONSE_BYTES).await {
                // The server may just have closed an idle connection.
                Err(_) => self.endpoint.post(body, MAX_RESPONSE_BYTES).await,
                response => response,
            }
        };
        let response = timeout(QUERY_TIMEOUT, exchange).await;
        let (mut health, now) = (self.health.lock(), Instant::now());
        let verdict = match response {
            Ok(Ok((status, body))) => {
                (health.responded, health.silent) = (Some(now), None);
                Verdict::of(status, &body)
            }
            Ok(Err(error)) => Verdict::Failed(error.to_string()),
            Err(_) => {
                if health.responded.is_none_or(|responded| responded < sent) {
                    health.silent = Some(now);
                }
                timed_out()
            }
        };
        health.problem = self.record(query, &verdict);
        verdict
    }

    /// Returns the decision that another request has fetched meanwhile. If OPA has fallen silent since the request
    /// arrived, returns that failure, so that a request waits for one timeout and not for one for each query.
    fn without_asking(&self, query: &Query, arrived: Instant) -> Option<Verdict> {
        let cached = self.cache.get(query, self.now_ms()).map(Verdict::Decided);
        cached.or_else(|| self.health.lock().silent.is_some_and(|silent| silent > arrived).then(timed_out))
    }

    /// Counts a verdict, and caches it or else logs and returns the problem.
    fn record(&self, query: &Query, verdict: &Verdict) -> Option<String> {
        let why = match verdict {
            Verdict::Decided(is_allowed) => {
                self.counts[usize::from(!is_allowed)].fetch_add(1, Ordering::Relaxed);
                self.cache.insert(query, *is_allowed, self.now_ms());
                return None;
            }
            Verdict::Unusable(why) | Verdict::Failed(why) => why,
        };
        self.counts[2].fetch_add(1, Ordering::Relaxed);
        let consequence =
            if self.allows(verdict) { "allowed, because of opa.authorizer.allow.on.error" } else { "denied" };
        let problem = format!(
            "failed to get a decision from Open Policy Agent: {why}; requests without a cached one are {consequence}"
        );
        if let Some(suppressed) = self.lines.spend(wall_ms()) {
            warn!("{problem}{suppressed}");
        }
        Some(problem)
    }

    pub(super) fn notice(&self) -> Option<String> {
        self.health.lock().problem.clone()
    }

    pub(super) fn report(&self, sink: &mut MetricSink<'_>) {
        const QUERIES: Family = counter(
            "ottla_opa_queries_total",
            "Queries to Open Policy Agent, by result: allowed, denied or failed.",
        );
        const CACHED: Family =
            gauge("ottla_opa_cached_decisions", "Decisions of Open Policy Agent in the cache.");
        for (result, count) in ["allowed", "denied", "failed"].into_iter().zip(&self.counts) {
            sink(&QUERIES, &[("result", result)], count.load(Ordering::Relaxed) as f64);
        }
        sink(&CACHED, &[], self.cache.size() as f64);
    }
}

fn timed_out() -> Verdict {
    Verdict::Failed(format!("no response within {} s", QUERY_TIMEOUT.as_secs()))
}
