//! The node's metrics. Names follow the KRaft rules of Apache Kafka's JMX exporter
//! (`kafka_<domain>_<type>_<name>`, meters as `_total`), so existing dashboards work. Ottla's own metrics
//! start with `ottla_`.
//!
//! Values are read at scrape time. Only the leader or coordinator reports a value, so sums over all nodes
//! count nothing twice.
//! Cluster-wide metrics are in [`super::exporter`].

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use ottla_base::sort::CollectBTree;
use ottla_metrics::{Count, TopicTraffic};
use ottla_status::{Family, HistogramSink, MetricSink, bool_gauge, counter, gauge};

use super::{exporter, groups, quorum, requests, shares};
use crate::lifecycle::clock::wall_ms;
use crate::partition::{LeaderMetrics, Partition, PartitionMetrics};
use crate::services::Services;
use crate::storage::dirs::Dir;

/// The limit for per-partition metrics. A node with more partitions reports only totals, and a gauge that
/// shows it.
pub(super) const MAX_PARTITIONS: usize = 10_000;

impl Services {
    /// Reports every metric of this node. The samples of a family are consecutive.
    pub(crate) fn measure(&self, sink: &mut MetricSink<'_>) {
        let (image, now) = (self.metadata.image(), Instant::now());
        let host = self.controller.get().map(|host| &**host);
        self.report_node(sink);
        requests::report_requests(&self.network, &self.windows, now, sink);
        requests::report_network_threads(&self.network, now, sink);
        self.report_disk_queues(sink);
        self.quotas.report(sink);
        self.audit.report(sink);
        self.report_certificates(sink);
        if let Some(opa) = self.authorization.as_ref().and_then(|it| it.opa.as_ref()) {
            opa.report(sink);
        }
        if self.config.file().roles.broker {
            self.telemetry.report(wall_ms(), sink);
            self.report_usage(sink);
            self.report_broker(now, sink);
            self.report_assigned_replicas(&image, sink);
            groups::report_groups(&self.groups, &self.windows, sink);
            shares::report_shares(&self.share, &image, sink);
        }
        if self.config.file().roles.controller {
            quorum::report_controller(host, &self.windows, &image, now, sink);
        }
        quorum::report_quorum(host, &self.windows, &image, now, sink);
        exporter::report_cluster(&self.config, &self.lifecycle, &image, sink);
    }

    /// Reports every histogram of this node. The histograms of a family are consecutive.
    pub(crate) fn histograms(&self, sink: &mut HistogramSink<'_>) {
        const DISK: (&str, &str) = (
            "ottla_log_directory_operation_duration_seconds",
            "Time of file system calls in a log directory. Reads from the page cache are mostly not counted.",
        );
        requests::request_histograms(&self.network, sink);
        for dir in self.replicas.dirs() {
            let path = dir.path().display().to_string();
            for (operation, histogram) in dir.io().activity.latencies() {
                histogram.report(DISK, &[("directory", &path), ("operation", operation)], sink);
            }
        }
    }

    fn report_node(&self, sink: &mut MetricSink<'_>) {
        const PHASE: Family = gauge(
            "kafka_server_kafkaserver_brokerstate",
            "State of the node: 1 starting, 2 recovering, 3 running, 6 and 7 stopping.",
        );
        const CONNECTIONS: Family = gauge(
            "kafka_server_socket_server_metrics_connection_count",
            "Connections that are open, by listener.",
        );
        const OFFLINE: Family =
            gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that failed.");
        sink(&PHASE, &[], f64::from(self.lifecycle.phase() as u8));
        let mut open: BTreeMap<Arc<str>, usize> =
            self.lifecycle.bound().iter().map(|(name, _)| (name.as_str().into(), 0)).collect_btree();
        open.extend(self.admission.open());
        for (listener, count) in open {
            sink(&CONNECTIONS, &[("listener", &listener)], count as f64);
        }
        sink(&OFFLINE, &[], self.offline_dirs().count() as f64);
        const FREE: Family = gauge("ottla_log_directory_free_bytes", "Free bytes of a log directory's disk.");
        const SIZE: Family = gauge("ottla_log_directory_size_bytes", "Bytes of a log directory's disk.");
        // From the last measurement, because asking a file system that hangs would hang the scrape.
        let disks = self.volumes.status();
        let space = |dir: &Arc<Dir>| {
            let disk = disks.iter().find(|disk| disk.dirs.iter().any(|path| path == dir.path()))?;
            Some((dir.path().display().to_string(), (disk.space.total, disk.space.free)))
        };
        let spaces: Vec<(String, (u64, u64))> = self.replicas.dirs().iter().filter_map(space).collect();
        for (path, (_, free)) in &spaces {
            sink(&FREE, &[("directory", path)], *free as f64);
        }
        for (path, (size, _)) in &spaces {
            sink(&SIZE, &[("directory", path)], *size as f64);
        }
        const LEVEL: Family = gauge(
            "ottla_log_directory_full_level",
            "Disk space state of a log directory: 0 ok, 1 low, 2 rejecting produce requests, 3 also pausing replication.",
        );
        const LEFT: Family = gauge(
            "ottla_log_directory_full_in_seconds",
            "Estimated seconds until produce requests are rejected, at the recent write rate. Absent if the disk is not filling.",
        );
        let each = || {
            disks.iter().flat_map(|disk| disk.dirs.iter().map(move |dir| (dir.display().to_string(), disk)))
        };
        for (path, disk) in each() {
            sink(&LEVEL, &[("directory", &path)], f64::from(disk.level as u8));
        }
        for (path, disk) in each() {
            if let Some(seconds) = disk.full_in_seconds {
                sink(&LEFT, &[("directory", &path)], seconds as f64);
            }
        }
    }

    fn report_disk_queues(&self, sink: &mut MetricSink<'_>) {
        type Read = fn(&Dir) -> f64;
        const FAMILIES: [(Family, Read); 2] = [
            (
                gauge(
                    "ottla_log_directory_stalled",
                    "1 while a call to a log directory's disk has exceeded ottla.disk.stall.ms.",
                ),
                |dir| bool_gauge(dir.is_stalled()),
            ),
            (
                gauge(
                    "ottla_log_directory_queued_write_bytes",
                    "Bytes of produced records that wait for a log directory's disk.",
                ),
                |dir| dir.io().queued_bytes() as f64,
            ),
        ];
        for (family, read) in &FAMILIES {
            for dir in self.replicas.dirs() {
                sink(family, &[("directory", &dir.path().display().to_string())], read(dir));
            }
        }
        const DEPTH: Family =
            gauge("ottla_log_directory_queue_depth", "Jobs that wait or run in a queue of a log directory.");
        for dir in self.replicas.dirs() {
            for (queue, depth) in dir.io().queue_depths() {
                sink(
                    &DEPTH,
                    &[("directory", &dir.path().display().to_string()), ("queue", queue)],
                    depth as f64,
                );
            }
        }
    }

    fn report_broker(&self, now: Instant, sink: &mut MetricSink<'_>) {
        let mut held: Vec<(Arc<Partition>, PartitionMetrics)> = self
            .replicas
            .partitions()
            .all()
            .into_iter()
            .filter_map(|partition| partition.metrics().map(|metrics| (partition, metrics)))
            .collect();
        held.sort_unstable_by(|(a, _), (b, _)| (a.topic(), a.index()).cmp(&(b.topic(), b.index())));
        report_traffic(&held, &self.replicas.traffic().node, sink);
        self.report_fetching(&held, now, sink);
        report_replicas(&held, sink);
        self.cleaners.report(&self.replicas, sink);
        self.replicas.brokers().alarms.report(sink);
        crate::repair::report_metrics(&self.replicas, sink);
        self.tier.iter().for_each(|tier| tier.report_metrics(sink));
        self.schemas.report_metrics(sink);
        self.mirrors.report_metrics(sink);
        self.tables.report_metrics(sink);
        const SHRINKS: Family = counter(
            "kafka_server_replicamanager_isrshrinks_total",
            "ISR shrinks of partitions that this node leads.",
        );
        const EXPANDS: Family = counter(
            "kafka_server_replicamanager_isrexpands_total",
            "ISR expansions of partitions that this node leads.",
        );
        let (shrinks, expands) = self.replicas.isr_changes();
        sink(&SHRINKS, &[], shrinks as f64);
        sink(&EXPANDS, &[], expands as f64);
        const LEFT_OUT: Family = gauge(
            "ottla_metrics_partitions_without_figures",
            "Partitions whose per-partition metrics are omitted because the node has too many.",
        );
        let all = held.len() > MAX_PARTITIONS;
        sink(&LEFT_OUT, &[], if all { held.len() as f64 } else { 0.0 });
        if !all {
            report_logs(&held, sink);
            report_leaders(&held, sink);
        }
    }
}

pub(super) type LocalPartitions = [(Arc<Partition>, PartitionMetrics)];

/// Reports the traffic counters of the node and of each topic (Kafka's `BrokerTopicMetrics`).
fn report_traffic(held: &LocalPartitions, node: &TopicTraffic, sink: &mut MetricSink<'_>) {
    type Read = fn(&TopicTraffic) -> &Count;
    const FAMILIES: &[(Family, Read)] = &[
        (
            counter("kafka_server_brokertopicmetrics_messagesin_total", "Records that producers wrote."),
            |traffic| &traffic.messages_in,
        ),
        (
            counter("kafka_server_brokertopicmetrics_bytesin_total", "Bytes that producers wrote."),
            |traffic| &traffic.bytes_in,
        ),
        (
            counter("kafka_server_brokertopicmetrics_bytesout_total", "Bytes that consumers read."),
            |traffic| &traffic.bytes_out,
        ),
        (
            counter(
                "kafka_server_brokertopicmetrics_bytesrejected_total",
                "Bytes of batches that were too large.",
            ),
            |traffic| &traffic.bytes_rejected,
        ),
        (
            counter(
                "kafka_server_brokertopicmetrics_totalproducerequests_total",
                "Requests to write to a partition.",
            ),
            |traffic| &traffic.produce_requests,
        ),
        (
            counter(
                "kafka_server_brokertopicmetrics_totalfetchrequests_total",
                "Requests of consumers to read from a partition.",
            ),
            |traffic| &traffic.fetch_requests,
        ),
        (
            counter(
                "kafka_server_brokertopicmetrics_failedproducerequests_total",
                "Requests to write to a partition that failed.",
            ),
            |traffic| &traffic.failed_produce_requests,
        ),
        (
            counter(
                "kafka_server_brokertopicmetrics_failedfetchrequests_total",
                "Requests to read from a partition that failed.",
            ),
            |traffic| &traffic.failed_fetch_requests,
        ),
        (
            counter(
                "kafka_server_brokertopicmetrics_replicationbytesin_total",
                "Bytes that this node fetched from the leaders it follows.",
            ),
            |traffic| &traffic.replication_bytes_in,
        ),
        (
            counter(
                "kafka_server_brokertopicmetrics_replicationbytesout_total",
                "Bytes that followers fetched from this node.",
            ),
            |traffic| &traffic.replication_bytes_out,
        ),
    ];
    let mut topics: Vec<(&Arc<Partition>, &TopicTraffic)> =
        held.iter().map(|(partition, _)| (partition, partition.collect_traffic())).collect();
    let mut met = HashSet::new();
    topics.retain(|(partition, _)| met.insert(partition.topic_id()));
    for (family, read) in FAMILIES {
        sink(family, &[], read(node).get() as f64);
        for (partition, traffic) in &topics {
            sink(family, &[("topic", partition.topic())], read(traffic).get() as f64);
        }
    }
}

/// Reports the partition counts of Kafka's `ReplicaManager`.
fn report_replicas(held: &LocalPartitions, sink: &mut MetricSink<'_>) {
    const LEADERS: Family =
        gauge("kafka_server_replicamanager_leadercount", "Partitions that this node leads.");
    const PARTITIONS: Family =
        gauge("kafka_server_replicamanager_partitioncount", "Partitions that this node has a replica of.");
    const UNDER: Family = gauge(
        "kafka_server_replicamanager_underreplicatedpartitions",
        "Under-replicated partitions that this node leads.",
    );
    const UNDER_MIN: Family = gauge(
        "kafka_server_replicamanager_underminisrpartitioncount",
        "Partitions that this node leads whose ISR is smaller than min.insync.replicas.",
    );
    const AT_MIN: Family = gauge(
        "kafka_server_replicamanager_atminisrpartitioncount",
        "Partitions that this node leads whose ISR size equals min.insync.replicas.",
    );
    let led = || held.iter().filter_map(|(_, metrics)| metrics.leader);
    sink(&LEADERS, &[], led().count() as f64);
    sink(&PARTITIONS, &[], held.len() as f64);
    sink(&UNDER, &[], led().filter(|leads| leads.is_under_replicated).count() as f64);
    sink(&UNDER_MIN, &[], led().filter(|leads| leads.is_under_min_isr).count() as f64);
    sink(&AT_MIN, &[], led().filter(|leads| leads.is_at_min_isr).count() as f64);
}

/// Reports the log metrics of every local replica.
fn report_logs(held: &LocalPartitions, sink: &mut MetricSink<'_>) {
    type Read = fn(&PartitionMetrics) -> f64;
    const FAMILIES: &[(Family, Read)] = &[
        (gauge("kafka_log_log_size", "Bytes of a partition's log."), |f| f.size_bytes as f64),
        (gauge("kafka_log_log_logstartoffset", "First offset of a partition's log."), |f| f.log_start as f64),
        (gauge("kafka_log_log_logendoffset", "Next offset of a partition's log."), |f| f.log_end as f64),
        (gauge("kafka_log_log_numlogsegments", "Segments of a partition's log."), |f| f.segments as f64),
    ];
    for (family, read) in FAMILIES {
        for (partition, metrics) in held {
            let index = partition.index().to_string();
            sink(family, &[("topic", partition.topic()), ("partition", &index)], read(metrics));
        }
    }
}

/// Reports the replication metrics of every partition that this node leads.
fn report_leaders(held: &LocalPartitions, sink: &mut MetricSink<'_>) {
    type Read = fn(&PartitionMetrics, &LeaderMetrics) -> f64;
    const FAMILIES: &[(Family, Read)] = &[
        (gauge("kafka_cluster_partition_replicascount", "Replicas of a partition."), |_, led| {
            led.replicas as f64
        }),
        (
            gauge("kafka_cluster_partition_insyncreplicascount", "Replicas of a partition in sync."),
            |_, led| led.in_sync as f64,
        ),
        (
            gauge("kafka_cluster_partition_underreplicated", "1 if the partition is under-replicated."),
            |_, led| bool_gauge(led.is_under_replicated),
        ),
        (gauge("kafka_cluster_partition_underminisr", "1 if the ISR is below min ISR."), |_, led| {
            bool_gauge(led.is_under_min_isr)
        }),
        (gauge("kafka_cluster_partition_atminisr", "1 if the ISR is at min ISR."), |_, led| {
            bool_gauge(led.is_at_min_isr)
        }),
        (gauge("kafka_topic_partition_current_offset", "High watermark of a partition."), |metrics, _| {
            metrics.high_watermark as f64
        }),
        (gauge("kafka_topic_partition_oldest_offset", "First offset that is kept."), |metrics, _| {
            metrics.log_start as f64
        }),
    ];
    for (family, read) in FAMILIES {
        for (partition, metrics) in held {
            let Some(led) = &metrics.leader else { continue };
            let index = partition.index().to_string();
            let value = read(metrics, led);
            sink(family, &[("topic", partition.topic()), ("partition", &index)], value);
        }
    }
}
