//! The reports that a node gives to the consoles of other nodes, and the sampling of its history.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use ottla_log::disk_space::Level;
use ottla_metrics::history::{NodeHistory, Reading, STEP_MS, Traffic, traffic_of};
use ottla_metrics::network::ThreadStats;
use ottla_protocol::ApiKey;
use ottla_status::report::{
    ConnectedClient, DiskLevel, HistoryReport, NodeConnections, NodeDisk, NodeReport, TopicsReport,
};

use crate::alarms::Alarm;
use crate::lifecycle::clock::wall_ms;
use crate::security;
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
        let mut reading = Reading::default();
        (reading.time_ms, reading.requests, reading.latencies) = (time_ms, requests, [produce, fetch]);
        reading.traffic = traffic_of(&self.replicas.traffic().node);
        reading.disk_used = self.volumes.status().iter().map(used).reduce(f32::max);
        history.record(reading);
        if let Some(topics) = topics {
            history.record_topics(topics);
        }
    }

    /// Returns the node's version, health, disks and current traffic, and the repairs of topics for which `is_visible` is true.
    pub(crate) fn status_report(&self, is_visible: impl Fn(&str) -> bool) -> NodeReport {
        let (status, mut report) = (self.status(), NodeReport::default());
        let roles = [("broker", status.is_broker), ("controller", status.is_controller)];
        let first = |notices: Vec<String>| notices.into_iter().take(MAX_NOTICES).collect();
        report.version = env!("CARGO_PKG_VERSION").to_owned();
        report.uptime_ms = self.windows.started.elapsed().as_millis() as u64;
        report.roles = roles.iter().filter(|(_, has)| *has).map(|(role, _)| (*role).to_owned()).collect();
        report.state = status.state.name().to_owned();
        report.obstacles = status.obstacles;
        report.notices = first(status.notices);
        let stopped = self.quotas.storage_notice().into_iter().collect();
        report.other_notices = first(
            [
                self.replicas.brokers().alarms.notices_of(|kind| kind != Alarm::DamagedLog),
                self.certificate_notices(),
                self.audit.notice().into_iter().collect(),
                self.cleaners.warnings(),
                self.tables.notices(),
                self.replicas.wait_notices(),
                stopped,
            ]
            .concat(),
        );
        let alarms = &self.replicas.brokers().alarms;
        report.refusals =
            first([security::refusals(alarms), alarms.messages(Alarm::OtherQuorum, "")].concat());
        report.connections = self.network.threads().values().map(|it| connections(&it.lock())).sum();
        [report.bytes_in_per_second, report.bytes_out_per_second, report.records_in_per_second] =
            self.with_history(NodeHistory::rates).map(rounded);
        report.disks = self.volumes.status().iter().map(disk).collect();
        report.offline_dirs = names(self.offline_dirs());
        report.stalled_dirs = names(self.stalled_dirs());
        report.scrub = status.is_broker.then(|| crate::repair::scrub_report(&self.replicas));
        report.damaged = crate::repair::damaged_replicas(&self.replicas, &is_visible);
        report.repairs = self.replicas.brokers().repairs.history.lock().iter().cloned().collect();
        report.repairs.retain(|repair| is_visible(&repair.topic));
        report
    }

    /// Returns the last hour.
    pub(crate) fn history_report(&self) -> HistoryReport {
        let slots: Vec<_> = self.with_history(|history| history.slots().cloned().collect());
        let rows = slots.iter().map(|slot| {
            let latencies = slot.latencies.iter().flat_map(|times| [0, 1].map(|at| times.map(|it| it[at])));
            let gauges = latencies.chain([slot.disk_used]).map(|value| value.map(f64::from));
            let values = slot.rates().map(Some).into_iter().chain(gauges).map(|value| value.map(rounded));
            (slot.start_ms, values.collect())
        });
        let mut report = HistoryReport::default();
        (report.now_ms, report.step_ms, report.slots) = (wall_ms(), STEP_MS, rows.collect());
        report
    }

    /// Returns the clients with the most open connections.
    pub(crate) fn connections_report(&self) -> NodeConnections {
        let (mut report, mut counts) = (NodeConnections::default(), BTreeMap::new());
        for thread in self.network.threads().values() {
            let stats = thread.lock();
            report.total += connections(&stats);
            let clients = stats.clients.clone();
            drop(stats);
            clients.0.into_iter().for_each(|(key, count)| *counts.entry(key).or_insert(0_u64) += count);
        }
        let mut counts: Vec<_> = counts.into_iter().collect();
        counts.sort_unstable_by(|(a, of_a), (b, of_b)| (of_b, a).cmp(&(of_a, b)));
        for (key, count) in counts.into_iter().take(MAX_CLIENTS) {
            let mut client = ConnectedClient::default();
            client.client_id = key.client_id.clone();
            client.software_name = key.software_name.clone();
            client.software_version = key.software_version.clone();
            client.principal = key.principal.clone();
            client.host = key.host.to_string();
            client.listener = key.listener.clone();
            client.connections = count;
            report.clients.push(client);
        }
        report
    }

    /// Returns the rates of the busiest topics for which `is_visible` is true.
    pub(crate) fn topics_report(&self, is_visible: impl Fn(&str) -> bool) -> TopicsReport {
        let (mut topics, mut report) = (self.with_history(NodeHistory::topic_rates), TopicsReport::default());
        topics.retain(|(name, _)| is_visible(name));
        topics.sort_unstable_by(|(_, a), (_, b)| (b[0] + b[1]).total_cmp(&(a[0] + a[1])));
        report.topics = topics
            .iter()
            .take(MAX_TOPICS)
            .map(|(name, rates)| (name.to_string(), rates.map(rounded)))
            .collect();
        report
    }
}

fn connections(thread: &ThreadStats) -> u64 {
    thread.software.values().sum::<usize>() as u64
}

fn disk(volume: &VolumeStatus) -> NodeDisk {
    let mut disk = NodeDisk::default();
    disk.dirs = names(volume.dirs.iter().map(|dir| dir.as_path()));
    disk.level = match volume.level {
        Level::Plenty => DiskLevel::Ok,
        Level::Low => DiskLevel::Low,
        Level::Refuse | Level::Hold => DiskLevel::Full,
    };
    (disk.total_bytes, disk.free_bytes) = (volume.space.total, volume.space.free);
    disk.full_in_seconds = volume.full_in_seconds;
    disk
}

fn names<'a>(dirs: impl Iterator<Item = &'a Path>) -> Vec<String> {
    dirs.map(|dir| dir.display().to_string()).collect()
}

/// Rounds to four decimals, which keeps the reports short.
fn rounded(value: f64) -> f64 {
    (value * 1e4).round() / 1e4
}
