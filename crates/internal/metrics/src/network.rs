//! The request and connection metrics of the network threads. Each thread updates its own under a lock that only
//! scrapes contend for, and a scrape adds them up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_protocol::ApiKey;
use ottla_protocol::wire::ErrorCounts;
use parking_lot::{Mutex, MutexGuard};

use super::clients::ClientCounts;
use super::line_budget::LineBudget;
use super::{Histogram, Window};

/// Above the highest version of every API.
const VERSIONS: usize = 32;
/// The most kinds of client software that one thread counts apart. Clients choose these names.
const MAX_SOFTWARE: usize = 100;
const MAX_SOFTWARE_CHARS: usize = 64;

/// An API, with followers' fetches apart from consumers'.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestKind {
    /// The request's API.
    pub api: ApiKey,
    /// Whether it is a Fetch from a follower.
    pub is_follower_fetch: bool,
}

impl RequestKind {
    /// Returns the value of Kafka's `request` label.
    pub fn name(self) -> &'static str {
        match (self.api, self.is_follower_fetch) {
            (ApiKey::Fetch, true) => "FetchFollower",
            (ApiKey::Fetch, false) => "FetchConsumer",
            (api, _) => api.name(),
        }
    }

    #[inline]
    fn index(self) -> usize {
        if self.is_follower_fetch { 0 } else { self.api as usize + 1 }
    }
}

/// The total time of a request, then its request queue, local, remote, response queue and send times.
pub type PhaseTimes = [Duration; 6];

/// The metrics of one kind of request.
#[derive(Debug, Clone, Default)]
pub struct RequestStats {
    /// The number of requests of each version.
    pub by_version: [u64; VERSIONS],
    /// The error codes of the responses.
    pub errors: ErrorCounts,
    /// In the order of [`PhaseTimes`].
    pub phases: [Histogram; 6],
}

impl RequestStats {
    /// Adds the metrics of another thread.
    pub fn add(&mut self, other: &RequestStats) {
        self.by_version.iter_mut().zip(other.by_version).for_each(|(own, other)| *own += other);
        self.errors.merge(&other.errors);
        self.phases.iter_mut().zip(&other.phases).for_each(|(own, other)| own.add(other));
    }
}

/// A listener with the name and version of a client's software.
pub type Software = (Arc<str>, String, String);

/// The metrics of one network thread.
#[derive(Debug, Default)]
pub struct ThreadStats {
    /// By [`RequestKind::index`].
    requests: Vec<Option<(RequestKind, Box<RequestStats>)>>,
    /// The responses that are ready and not completely sent.
    pub unsent_responses: usize,
    /// The connections opened and closed, by listener.
    pub connections: BTreeMap<Arc<str>, [u64; 2]>,
    /// The open connections by client software.
    pub software: BTreeMap<Software, usize>,
    /// The open connections by client.
    pub clients: ClientCounts,
}

impl ThreadStats {
    /// Returns the metrics of one kind of request.
    #[inline]
    pub fn of(&mut self, kind: RequestKind) -> &mut RequestStats {
        if self.requests.len() <= kind.index() {
            self.requests.resize(kind.index() + 1, None);
        }
        &mut self.requests[kind.index()].get_or_insert_with(|| (kind, Box::default())).1
    }

    /// Counts a request. As in Kafka, an ApiVersions request of an unknown version counts as version 0.
    #[inline]
    pub fn count(&mut self, kind: RequestKind, version: i16) {
        let version = usize::try_from(version)
            .ok()
            .filter(|it| *it < VERSIONS && version <= kind.api.info().max_version);
        self.of(kind).by_version[version.unwrap_or(0)] += 1;
    }

    /// Records the times of a completed request.
    #[inline]
    pub fn record(&mut self, kind: RequestKind, times: PhaseTimes) {
        self.of(kind).phases.iter_mut().zip(times).for_each(|(histogram, time)| histogram.record(time));
    }

    /// Counts a connection under its software, and returns the key for [`ThreadStats::remove_software`].
    pub fn add_software(&mut self, listener: &Arc<str>, name: &str, version: &str) -> Software {
        let short = |text: &str| text.chars().take(MAX_SOFTWARE_CHARS).collect::<String>();
        let mut key = (listener.clone(), short(name), short(version));
        if self.software.len() >= MAX_SOFTWARE && !self.software.contains_key(&key) {
            key = (listener.clone(), "other".to_owned(), "other".to_owned());
        }
        *self.software.entry(key.clone()).or_default() += 1;
        key
    }

    /// Stops counting a connection under its software.
    pub fn remove_software(&mut self, key: &Software) {
        match self.software.get_mut(key) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.software.remove(key)),
        }
    }
}

/// Returns a running thread's total busy time and the number of tasks that wait for it.
pub type LoadProbe = Box<dyn Fn() -> Option<(Duration, usize)> + Send>;

/// The metrics of the network thread with one name. They outlive a thread that a resize removes.
#[derive(Default)]
pub struct ThreadMetrics {
    stats: Mutex<ThreadStats>,
    /// The probe, and the window of its busy time in nanoseconds.
    load: Mutex<Option<(LoadProbe, Window<u64>)>>,
}

impl ThreadMetrics {
    /// Locks the thread's metrics.
    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, ThreadStats> {
        self.stats.lock()
    }

    /// Starts measuring the thread's load.
    pub fn watch(&self, probe: LoadProbe) {
        *self.load.lock() = Some((probe, Window::new(Instant::now())));
    }

    /// Returns the recent busy share and the waiting tasks, unless the thread has stopped.
    pub fn load(&self, now: Instant) -> Option<(f64, usize)> {
        let mut load = self.load.lock();
        let (probe, window) = load.as_mut()?;
        let (busy, waiting) = probe()?;
        Some(((window.rate(busy.as_nanos() as u64, now) / 1e9).min(1.0), waiting))
    }
}

/// The metrics of all network threads.
pub struct NetworkMetrics {
    threads: Mutex<BTreeMap<String, Arc<ThreadMetrics>>>,
    /// The rate limit of the slow-request log.
    pub slow_lines: LineBudget,
    /// The traffic by client.
    pub usage: crate::usage::ClientUsage,
}

impl Default for NetworkMetrics {
    fn default() -> NetworkMetrics {
        NetworkMetrics {
            threads: Mutex::default(),
            slow_lines: LineBudget::new(100, 100),
            usage: Default::default(),
        }
    }
}

impl NetworkMetrics {
    /// Returns the metrics of the thread with this name.
    pub fn thread(&self, name: &str) -> Arc<ThreadMetrics> {
        self.threads.lock().entry(name.to_owned()).or_default().clone()
    }

    /// Returns the metrics of every thread, by name.
    pub fn threads(&self) -> BTreeMap<String, Arc<ThreadMetrics>> {
        self.threads.lock().clone()
    }

    /// Returns the total times of an API's requests on all threads, without followers' fetches.
    pub fn total_times(&self, api: ApiKey) -> Histogram {
        let (index, mut sum) = (RequestKind { api, is_follower_fetch: false }.index(), Histogram::default());
        for thread in self.threads.lock().values() {
            if let Some(Some((_, stats))) = thread.lock().requests.get(index) {
                sum.add(&stats.phases[0]);
            }
        }
        sum
    }

    /// Returns the sums over all threads, by [`RequestKind::name`].
    pub fn requests(&self) -> BTreeMap<&'static str, RequestStats> {
        let mut sums = BTreeMap::<_, RequestStats>::new();
        for thread in self.threads().values() {
            for (kind, stats) in thread.lock().requests.iter().flatten() {
                sums.entry(kind.name()).or_default().add(stats);
            }
        }
        sums
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_summed_over_threads_by_kind_and_version() {
        let metrics = NetworkMetrics::default();
        let fetch = |is_follower_fetch| RequestKind { api: ApiKey::Fetch, is_follower_fetch };
        metrics.thread("a").lock().count(fetch(true), 17);
        metrics.thread("b").lock().count(fetch(true), 17);
        metrics.thread("b").lock().count(fetch(false), 12);
        for version in [-1, 31, i16::MAX] {
            metrics
                .thread("a")
                .lock()
                .count(RequestKind { api: ApiKey::ApiVersions, is_follower_fetch: false }, version);
        }
        let sums = metrics.requests();
        assert_eq!((sums["FetchFollower"].by_version[17], sums["FetchConsumer"].by_version[12]), (2, 1));
        assert_eq!(sums["ApiVersions"].by_version[0], 3);
        assert!(ottla_protocol::APIS.iter().all(|api| (api.max_version as usize) < VERSIONS));
    }

    #[test]
    fn clients_cannot_create_unbounded_software_series() {
        let (mut stats, listener) = (ThreadStats::default(), Arc::from("A"));
        let keys: Vec<Software> =
            (0..1000).map(|n| stats.add_software(&listener, &"x".repeat(999), &n.to_string())).collect();
        assert_eq!((stats.software.len(), stats.software.values().sum::<usize>()), (MAX_SOFTWARE + 1, 1000));
        assert_eq!(keys[0].1.len(), MAX_SOFTWARE_CHARS);
        keys.iter().for_each(|key| stats.remove_software(key));
        assert!(stats.software.is_empty());
    }
}
