//! The log, the status and the metrics of a running backup.

use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_admin::capture::without_coordinators;
use ottla_admin::progress::Countdown;
use ottla_base::clock::now_ms;
use ottla_http::Probe;
use ottla_status::recovery::BackupStatus;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use crate::format::state::{SavedPoint, State};
use crate::{Error, Result, describe_histories, format_time};

/// A point that is older than this is a problem, if there is a reason for it.
const LATE_MS: i64 = 10_000;
/// The time between log lines about the same subject.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// How long the status shows a new history. The process does not learn when the old one is pruned.
const NEWS_MS: i64 = 86_400_000;
/// The number of topics that the status names.
const MAX_NAMED: usize = 10;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Observes one call of [`run`](crate::run).
pub struct Monitor {
    name: String,
    started_ms: i64,
    log: Box<dyn Fn(&str) + Send + Sync>,
    observed: Mutex<Observed>,
}

#[derive(Default)]
struct Observed {
    point_ms: Option<i64>,
    /// The time from which the point's age counts. It is earlier than `point_ms` after the clock was set back.
    aged_from_ms: Option<i64>,
    /// Whether this process has stored a point.
    has_own_point: bool,
    has_state: bool,
    interval_ms: Option<i64>,
    lag: i64,
    bytes: u64,
    gaps: u64,
    failed_topics: usize,
    warnings: Vec<String>,
    countdown: Countdown,
    topic: Option<String>,
    store_problem: Option<String>,
    obstacle: Option<String>,
    logged_problem: Option<Instant>,
    logged_progress: Option<Instant>,
}

impl Monitor {
    /// `name` identifies the backup in the metrics and in the cluster. `log` gets one line at a time.
    pub fn new(name: &str, log: impl Fn(&str) + Send + Sync + 'static) -> Result<Arc<Monitor>> {
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=200).contains(&name.len()) || !name.bytes().all(is_legal) {
            return Err(Error::refused("a backup's name has 1 to 200 letters, digits, '.', '_' and '-'"));
        }
        let (name, log) = (name.to_owned(), Box::new(log));
        Ok(Arc::new(Monitor { name, started_ms: now_ms(), log, observed: Mutex::default() }))
    }

    /// Returns the status, as the backup reports it to the cluster.
    pub fn status(&self) -> BackupStatus {
        let (observed, mut status) = (self.observed.lock(), BackupStatus::default());
        (status.name, status.reported_ms) = (self.name.clone(), now_ms());
        (status.point_ms, status.gaps) = (observed.point_ms, observed.gaps);
        status.failed_topics = observed.failed_topics;
        status.interval_ms = observed.interval_ms;
        status.warnings.clone_from(&observed.warnings);
        let is_late =
            status.reported_ms - observed.aged_from_ms.unwrap_or_default().max(self.started_ms) > LATE_MS;
        let problem = observed.store_problem.as_ref().or(observed.obstacle.as_ref());
        status.problem = problem.filter(|_| is_late).cloned();
        status
    }

    /// Returns the metrics in the text format of Prometheus.
    pub fn metrics(&self) -> String {
        let (observed, mut text) = (self.observed.lock(), String::new());
        let age = (now_ms() - observed.aged_from_ms.unwrap_or(self.started_ms)).max(0) as f64 / 1000.0;
        for (name, kind, help, value) in [
            ("point_age_seconds", "gauge", "The age of the last restore point.", age),
            (
                "lag_records",
                "gauge",
                "The source's offsets that have not been read yet.",
                observed.lag as f64,
            ),
            (
                "failed_topics",
                "gauge",
                "The topics that the last restore point goes on without.",
                observed.failed_topics as f64,
            ),
            ("bytes_total", "counter", "The stored batches, before compression.", observed.bytes as f64),
            (
                "gaps_total",
                "counter",
                "The times that deletion has overtaken the copy.",
                observed.gaps as f64,
            ),
        ] {
            // The count is in the store. A 0 before it was read would make the earlier gaps look new.
            if name == "gaps_total" && !observed.has_state {
                continue;
            }
            let _ = writeln!(text, "# HELP ottla_backup_{name} {help}\n# TYPE ottla_backup_{name} {kind}");
            let _ = writeln!(text, "ottla_backup_{name}{{backup=\"{}\"}} {value}", self.name);
        }
        text
    }

    /// Serves `/metrics` and `/livez` until the future is dropped.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        ottla_http::serve_probes(listener, None, move |path| std::future::ready(self.respond(path))).await;
    }

    fn respond(&self, path: &str) -> Probe {
        let (status, body) = match path {
            "/metrics" => (200, self.metrics()),
            "/livez" => (200, "ok\n".to_owned()),
            _ => (404, "use /metrics or /livez\n".to_owned()),
        };
        Probe { status, content_type: "text/plain; version=0.0.4; charset=utf-8", body }
    }

    pub(crate) fn log(&self, line: &str) {
        (self.log)(line);
    }

    pub(crate) fn set_interval(&self, interval: Option<Duration>) {
        self.observed.lock().interval_ms = interval.map(|it| it.as_millis().try_into().unwrap_or(i64::MAX));
    }

    /// Returns a topic of the backup.
    pub(crate) fn topic(&self) -> Option<String> {
        self.observed.lock().topic.clone()
    }

    pub(crate) fn has_own_point(&self) -> bool {
        self.observed.lock().has_own_point
    }

    pub(crate) fn stored(&self, state: &State, batch_bytes: u64) {
        let (mut observed, point_ms) = (self.observed.lock(), state.point.time_ms());
        let is_new = std::mem::replace(&mut observed.has_state, true) && point_ms != observed.point_ms;
        let is_notable = is_new && (!observed.has_own_point || observed.logged_problem.take().is_some());
        observed.has_own_point |= is_new;
        if point_ms != observed.point_ms {
            observed.aged_from_ms = point_ms.map(|ms| ms.min(now_ms()));
        }
        (observed.point_ms, observed.gaps, observed.store_problem) = (point_ms, state.counters.gaps, None);
        observed.bytes += batch_bytes;
        observed.failed_topics = state.point.left_out.len();
        observed.warnings = warnings(&state.point);
        let mut topics = state.tails.keys().map(|(topic, _)| topic);
        observed.topic = topics.find(|topic| !state.point.left_out.contains_key(*topic)).cloned();
        drop(observed);
        if let Some(time) = point_ms.filter(|_| is_notable).map(format_time) {
            let (topics, partitions) = (state.point.topics.len(), state.point.partitions.len());
            self.log(&format!("restore point {time}: {topics} topic(s), {partitions} partition(s)"));
        }
    }

    pub(crate) fn store_failed(&self, error: &Error) {
        self.observed.lock().store_problem = Some(error.to_string());
        self.log_problem();
    }

    pub(crate) fn observe(&self, lag: i64, problem: Option<String>) {
        let mut observed = self.observed.lock();
        observed.lag = lag;
        observed.obstacle = problem;
        // Only the first point of a run can be far away.
        let is_catching_up = !observed.has_own_point && lag > 0;
        let time_left = observed.countdown.observe("lag", lag.unsigned_abs(), Instant::now());
        let time_left = time_left.filter(|it| is_catching_up && !it.is_empty());
        let is_due = observed.logged_progress.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL);
        let time_left =
            time_left.filter(|_| is_due).inspect(|_| observed.logged_progress = Some(Instant::now()));
        drop(observed);
        time_left.inspect(|time_left| self.log(&format!("copying: {lag} offsets to go{time_left}")));
        self.log_problem();
    }

    fn log_problem(&self) {
        let Some(problem) = self.status().problem else { return };
        let mut observed = self.observed.lock();
        if observed.logged_problem.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            let lag = observed.lag;
            observed.logged_problem = Some(Instant::now());
            drop(observed);
            self.log(&format!("no new restore point: {problem}; the lag is {lag} offsets; still trying"));
        }
    }
}

/// Returns what a restore of the point would lack.
fn warnings(point: &SavedPoint) -> Vec<String> {
    let recent = point.histories_since(now_ms() - NEWS_MS).filter(|old| point.must_choose(old));
    let mut warnings = describe_histories(recent);
    warnings.truncate(MAX_NAMED);
    warnings.extend(point.left_out.values().take(MAX_NAMED).map(ToString::to_string));
    warnings
        .extend(point.head.as_ref().and_then(|head| head.hidden_groups.as_deref()).map(without_coordinators));
    warnings
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").field("name", &self.name).finish_non_exhaustive()
    }
}
