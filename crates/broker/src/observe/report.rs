//! The reports that a node gives to the consoles of other nodes, and the sampling of its history.
//!
//! The reports are JSON, and `ottla-ops` reads them (`node_report.rs`). Nodes of different versions exchange them, so
//! fields may be added but not changed or removed.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use ottla_log::disk_space::Level;
use ottla_protocol::ApiKey;
use serde_json::{Value, json};

use crate::lifecycle::Phase;
use crate::lifecycle::clock::wall_ms;
use crate::metrics::history::{NodeHistory, Reading, STEP_MS, Traffic, traffic_of};
use crate::services::Services;
use crate::storage::dirs::VolumeStatus;

const MAX_NOTICES: usize = 50;
const MAX_CLIENTS: usize = 500;
const MAX_TOPICS: usize = 10_000;

impl Services {
    /// Extends the history if a slot has ended. Call it about once a second.
    pub(crate) fn sample_history_if_due(&self) {
        let (mut history, now_ms) = (self.history.lock(), wall_ms());
        if history.is_due(now_ms) {
            self.sample(&mut history, now_ms);
        }
    }

    /// Brings the history up to date, and passes it to `read`.
    fn with_history<T>(&self, read: impl FnOnce(&NodeHistory) -> T) -> T {
        let (mut history, now_ms) = (self.history.lock(), wall_ms());
        if !history.is_fresh(now_ms) {
            self.sample(&mut history, now_ms);
        }
        read(&history)
    }

    fn sample(&self, history: &mut NodeHistory, time_ms: i64) {
        let [produce, fetch, share_fetch] =
            [ApiKey::Produce, ApiKey::Fetch, ApiKey::ShareFetch].map(|api| self.network.total_times(api));
        let requests = produce.count() + fetch.count() + share_fetch.count();
        // Traffic is counted per partition, so that threads share no counter. Summing it takes no partition's lock,
        // and is skipped on an idle broker.
        let topics = (!history.is_idle(requests)).then(|| {
            let mut topics = HashMap::new();
            for partition in self.replicas.partitions().all() {
                let total = traffic_of(partition.collect_traffic());
                if total != Traffic::default() {
                    topics.insert(partition.topic_id(), (partition.shared_topic(), total));
                }
            }
            topics
        });
        let used = |disk: &VolumeStatus| 1.0 - disk.space.free as f32 / disk.space.total.max(1) as f32;
        history.record(Reading {
            time_ms,
            traffic: traffic_of(&self.replicas.traffic().node),
            requests,
            latencies: [produce, fetch],
            disk_used: self.volumes.status().iter().map(used).reduce(f32::max),
        });
        if let Some(topics) = topics {
            history.record_topics(topics);
        }
    }

    /// Returns the node's version, health, disks and current traffic.
    pub(crate) fn status_report(&self) -> Value {
        let (seen, [bytes_in, bytes_out, records_in]) =
            (self.observe(), self.with_history(NodeHistory::rates));
        let roles = [("broker", seen.is_broker), ("controller", seen.is_controller)];
        let disk = |disk: &VolumeStatus| {
            let level = match disk.level {
                Level::Plenty => "ok",
                Level::Low => "low",
                Level::Refuse | Level::Hold => "full",
            };
            json!({
                "dirs": names(disk.dirs.iter().map(|dir| dir.as_path())),
                "level": level,
                "total_bytes": disk.space.total,
                "free_bytes": disk.space.free,
                "full_in_seconds": disk.full_in_seconds,
            })
        };
        let state = match seen.phase {
            Phase::Starting => "STARTING",
            Phase::Recovering => "RECOVERY",
            Phase::Running => "RUNNING",
            Phase::Leaving => "PENDING_CONTROLLED_SHUTDOWN",
            Phase::Stopping => "SHUTTING_DOWN",
        };
        let first = |notices: Vec<String>| notices.into_iter().take(MAX_NOTICES).collect::<Vec<_>>();
        let threads = self.network.threads();
        let connections: usize = threads.values().map(|it| it.lock().software.values().sum::<usize>()).sum();
        json!({
            "version": env!("CARGO_PKG_VERSION"),
            "uptime_ms": self.windows.started.elapsed().as_millis() as u64,
            "roles": roles.iter().filter(|(_, has)| *has).map(|(role, _)| *role).collect::<Vec<_>>(),
            "state": state,
            "obstacles": seen.obstacles,
            "notices": first(seen.notices),
            "other_notices": first([self.replicas.brokers().alarms.notices(), self.cleaners.warnings()].concat()),
            "connections": connections,
            "bytes_in_per_second": rounded(bytes_in),
            "bytes_out_per_second": rounded(bytes_out),
            "records_in_per_second": rounded(records_in),
            "disks": self.volumes.status().iter().map(disk).collect::<Vec<_>>(),
            "offline_dirs": names(self.offline_dirs()),
            "stalled_dirs": names(self.stalled_dirs()),
        })
    }

    /// Returns the last hour. Each slot is its start time and a list of values: bytes in, bytes out and records in per
    /// second, the median and 99th percentile of Produce and of Fetch in milliseconds, and the used share of the disk.
    pub(crate) fn history_report(&self) -> Value {
        let slots: Vec<_> = self.with_history(|history| history.slots().cloned().collect());
        let rows = slots.iter().map(|slot| {
            let latencies = slot.latencies.iter().flat_map(|times| [0, 1].map(|at| times.map(|it| it[at])));
            let gauges = latencies.chain([slot.disk_used]).map(|value| value.map(f64::from));
            let values = slot.rates().map(Some).into_iter().chain(gauges).map(|value| value.map(rounded));
            json!([slot.start_ms, values.collect::<Vec<_>>()])
        });
        json!({ "now_ms": wall_ms(), "step_ms": STEP_MS, "slots": rows.collect::<Vec<_>>() })
    }

    /// Returns the clients with the most open connections.
    pub(crate) fn connections_report(&self) -> Value {
        let (mut total, mut counts) = (0, BTreeMap::new());
        for thread in self.network.threads().values() {
            let stats = thread.lock();
            total += stats.software.values().sum::<usize>();
            let clients = stats.clients.clone();
            drop(stats);
            clients.0.into_iter().for_each(|(key, count)| *counts.entry(key).or_insert(0_u64) += count);
        }
        let mut counts: Vec<_> = counts.into_iter().collect();
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let clients = counts.iter().take(MAX_CLIENTS).map(|(key, count)| {
            json!({
                "client_id": key.client_id,
                "software_name": key.software_name,
                "software_version": key.software_version,
                "principal": key.principal,
                "host": key.host.to_string(),
                "listener": key.listener,
                "connections": count,
            })
        });
        json!({ "total": total, "clients": clients.collect::<Vec<_>>() })
    }

    /// Returns bytes in, bytes out and records in per second of the busiest topics for which `is_visible` is true.
    pub(crate) fn topics_report(&self, is_visible: impl Fn(&str) -> bool) -> Value {
        let mut topics = self.with_history(NodeHistory::topic_rates);
        topics.retain(|(name, _)| is_visible(name));
        topics.sort_by(|(_, a), (_, b)| (b[0] + b[1]).total_cmp(&(a[0] + a[1])));
        let rows = topics.iter().take(MAX_TOPICS).map(|(name, rates)| json!([&**name, rates.map(rounded)]));
        json!({ "topics": rows.collect::<Vec<_>>() })
    }
}

fn names<'a>(dirs: impl Iterator<Item = &'a Path>) -> Vec<String> {
    dirs.map(|dir| dir.display().to_string()).collect()
}

/// Rounds to four decimals, which keeps the reports short.
fn rounded(value: f64) -> f64 {
    (value * 1e4).round() / 1e4
}
