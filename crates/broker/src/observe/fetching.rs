//! The metrics of fetch sessions, replica fetchers, and replicas that are offline or being reassigned.

use std::time::Instant;

use ottla_metadata::Image;
use ottla_status::{Family, MetricSink, counter, gauge};

use super::metrics::LocalPartitions;
use crate::services::Services;

impl Services {
    pub(super) fn report_fetching(&self, held: &LocalPartitions, now: Instant, sink: &mut MetricSink<'_>) {
        const LAG: Family = gauge(
            "kafka_server_replicafetchermanager_maxlag",
            "Most records by which a follower on this node is behind its leader's high watermark.",
        );
        const RATE: Family = gauge(
            "kafka_server_replicafetchermanager_minfetchrate",
            "Recent fetches per second of the slowest replica fetcher.",
        );
        const SESSIONS: Family = gauge(
            "kafka_server_fetchsessioncache_numincrementalfetchsessions",
            "Fetch sessions of consumers in the cache.",
        );
        const EVICTIONS: Family = counter(
            "kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total",
            "Fetch sessions evicted from the full cache.",
        );
        let lag = held.iter().map(|(_, metrics)| metrics.follower_lag).max().unwrap_or(0);
        sink(&LAG, &[("clientId", "Replica")], lag as f64);
        sink(&RATE, &[("clientId", "Replica")], self.fetchers.min_fetch_rate(now));
        let (sessions, evictions) = self.fetch_sessions.usage();
        sink(&SESSIONS, &[], sessions as f64);
        sink(&EVICTIONS, &[], evictions as f64);
    }

    pub(super) fn report_assigned_replicas(&self, image: &Image, sink: &mut MetricSink<'_>) {
        const OFFLINE: Family = gauge(
            "kafka_server_replicamanager_offlinereplicacount",
            "Replicas of this broker whose log directory is offline.",
        );
        const REASSIGNING: Family = gauge(
            "kafka_server_replicamanager_reassigningpartitions",
            "Partitions that this node leads and that are being reassigned.",
        );
        let (own, has_offline_dir) = (self.config.node_id(), self.offline_dirs().next().is_some());
        let is_online = |id| self.replicas.dirs().iter().any(|dir| dir.id() == id && dir.is_online());
        let (mut offline, mut reassigning) = (0_usize, 0_usize);
        for (_, _, partition) in image.partitions() {
            offline +=
                usize::from(has_offline_dir && partition.directory(own).is_some_and(|id| !is_online(id)));
            reassigning += usize::from(partition.leader == own && partition.is_reassigning());
        }
        sink(&OFFLINE, &[], offline as f64);
        sink(&REASSIGNING, &[], reassigning as f64);
    }
}
