//! The metrics of the metadata quorum and the controller.

use std::time::Instant;

use ottla_metadata::Image;
use ottla_metrics::Windows;
use ottla_status::{Family, MetricSink, bool_gauge, counter, gauge};

use crate::controller::ControllerHost;
use crate::lifecycle::clock::wall_ms;

/// Reports the controller metrics. As in Kafka, every controller reports them, and
/// `activecontrollercount` sums to one.
pub(super) fn report_controller(
    host: Option<&ControllerHost>,
    windows: &Windows,
    image: &Image,
    now: Instant,
    sink: &mut MetricSink<'_>,
) {
    let is_active = host.is_some_and(|host| host.is_active());
    let fenced = image.brokers.values().filter(|broker| broker.fenced).count();
    let (mut offline, mut imbalanced) = (0_usize, 0_usize);
    for (_, _, partition) in image.partitions() {
        offline += usize::from(!partition.has_leader());
        imbalanced += usize::from(!partition.has_preferred_leader());
    }
    const ACTIVE: Family = gauge(
        "kafka_controller_kafkacontroller_activecontrollercount",
        "1 on the active controller, else 0.",
    );
    const BROKERS: Family = gauge("kafka_controller_kafkacontroller_activebrokercount", "Unfenced brokers.");
    const FENCED: Family =
        gauge("kafka_controller_kafkacontroller_fencedbrokercount", "Brokers that are fenced.");
    const TOPICS: Family =
        gauge("kafka_controller_kafkacontroller_globaltopiccount", "Topics of the cluster.");
    const PARTITIONS: Family =
        gauge("kafka_controller_kafkacontroller_globalpartitioncount", "Partitions of the cluster.");
    const OFFLINE: Family =
        gauge("kafka_controller_kafkacontroller_offlinepartitionscount", "Partitions without a leader.");
    const IMBALANCED: Family = gauge(
        "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
        "Partitions whose leader is not the preferred replica.",
    );
    sink(&ACTIVE, &[], bool_gauge(is_active));
    sink(&BROKERS, &[], (image.brokers.len() - fenced) as f64);
    sink(&FENCED, &[], fenced as f64);
    sink(&TOPICS, &[], image.topics.len() as f64);
    sink(&PARTITIONS, &[], image.topics.partition_count() as f64);
    sink(&OFFLINE, &[], offline as f64);
    sink(&IMBALANCED, &[], imbalanced as f64);
    if let Some(host) = host {
        report_controller_thread(windows, host, image, now, sink);
    }
}

pub(super) fn report_quorum(
    host: Option<&ControllerHost>,
    windows: &Windows,
    image: &Image,
    now: Instant,
    sink: &mut MetricSink<'_>,
) {
    const STATE: Family = gauge(
        "kafka_server_raftmetrics_current_state",
        "1 for the state that this node has in the metadata quorum.",
    );
    const LEADER: Family =
        gauge("kafka_server_raftmetrics_current_leader", "Node id of the quorum's leader; -1 for none.");
    const EPOCH: Family = gauge("kafka_server_raftmetrics_current_epoch", "Epoch of the quorum.");
    const WATERMARK: Family = gauge(
        "kafka_server_raftmetrics_high_watermark",
        "Offset below which the metadata is committed; -1 when not known.",
    );
    const END: Family = gauge("kafka_server_raftmetrics_log_end_offset", "End of this node's metadata log.");
    const VOTERS: Family =
        gauge("kafka_server_raftmetrics_number_of_voters", "Voters of the metadata quorum.");
    const APPLIED: Family = gauge(
        "kafka_server_brokermetadatametrics_last_applied_record_offset",
        "Last metadata offset that this node has applied.",
    );
    let Some(host) = host else { return };
    let status = host.quorum().status();
    let state = if status.role == "Follower" && !status.is_voter {
        "observer".to_owned()
    } else {
        status.role.to_lowercase()
    };
    sink(&STATE, &[("current_state", &state)], 1.0);
    sink(&LEADER, &[], f64::from(status.leader.unwrap_or(-1)));
    sink(&EPOCH, &[], f64::from(status.epoch));
    sink(&WATERMARK, &[], status.high_watermark as f64);
    sink(&END, &[], status.log_end as f64);
    sink(&VOTERS, &[], status.voters.len() as f64);
    sink(&APPLIED, &[], image.provenance.offset as f64);
    report_raft_activity(windows, host, now, sink);
}

fn report_controller_thread(
    windows: &Windows,
    host: &ControllerHost,
    image: &Image,
    now: Instant,
    sink: &mut MetricSink<'_>,
) {
    const UNCLEAN: Family = counter(
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        "Unclean leader elections by this controller.",
    );
    const ERRORS: Family = gauge(
        "kafka_controller_kafkacontroller_metadataerrorcount",
        "Failures to apply metadata or to write a snapshot.",
    );
    const LAG: Family = gauge(
        "kafka_controller_kafkacontroller_lastappliedrecordlagms",
        "Age in ms of the last applied metadata record.",
    );
    const QUEUED: Family = gauge(
        "kafka_controller_controllereventmanager_eventqueuetimems",
        "Recent time in ms that requests waited for the controller.",
    );
    const PROCESSED: Family = gauge(
        "kafka_controller_controllereventmanager_eventqueueprocessingtimems",
        "Recent time in ms that the controller spent on requests.",
    );
    let metrics = host.metrics();
    sink(&UNCLEAN, &[], metrics.unclean_elections.get() as f64);
    sink(&ERRORS, &[], metrics.metadata_errors.get() as f64);
    if image.provenance.offset >= 0 {
        sink(&LAG, &[], wall_ms().saturating_sub(image.provenance.timestamp_ms).max(0) as f64);
    }
    for (family, histogram) in [(&QUEUED, &metrics.queue_time), (&PROCESSED, &metrics.processing_time)] {
        let recent = windows.recent((family.name, ""), &histogram.lock(), now);
        recent.report_quantiles(family, None, sink);
    }
}

fn report_raft_activity(windows: &Windows, host: &ControllerHost, now: Instant, sink: &mut MetricSink<'_>) {
    const VOTE: Family = gauge(
        "kafka_server_raftmetrics_current_vote",
        "Node that this one voted for in the current epoch; -1 for none.",
    );
    const COMMIT: Family = gauge(
        "kafka_server_raftmetrics_commit_latency_avg",
        "Recent mean time in ms to commit metadata; NaN without commits.",
    );
    const ELECTION: Family = gauge(
        "kafka_server_raftmetrics_election_latency_avg",
        "Recent mean time in ms of elections; NaN without elections.",
    );
    const APPENDED: Family = gauge(
        "kafka_server_raftmetrics_append_records_rate",
        "Metadata records per second that this node appended as the leader.",
    );
    const FETCHED: Family = gauge(
        "kafka_server_raftmetrics_fetch_records_rate",
        "Metadata records per second that this node fetched from the leader.",
    );
    let (raft, metrics) = (host.quorum().metrics(), host.metrics());
    let rate =
        |family: &Family, part: &'static str, count: u64| windows.rate((family.name, part), count, now);
    let commits = windows.recent((COMMIT.name, ""), &metrics.commit_time.lock(), now);
    sink(&VOTE, &[], f64::from(raft.voted_for.unwrap_or(-1)));
    sink(&COMMIT, &[], commits.mean_ms());
    sink(&ELECTION, &[], rate(&ELECTION, "sum", raft.election_ms) / rate(&ELECTION, "count", raft.elections));
    sink(&APPENDED, &[], rate(&APPENDED, "", raft.appended_records));
    sink(&FETCHED, &[], rate(&FETCHED, "", raft.fetched_records));
    for (name, help, count) in [
        ("kafka_server_raftchannelmetrics_request_total", "Raft requests sent.", &metrics.raft_requests),
        (
            "kafka_server_raftchannelmetrics_response_total",
            "Raft responses received.",
            &metrics.raft_responses,
        ),
        (
            "kafka_server_raftchannelmetrics_outgoing_byte_total",
            "Bytes of Raft requests sent.",
            &metrics.raft_bytes_out,
        ),
        (
            "kafka_server_raftchannelmetrics_incoming_byte_total",
            "Bytes of Raft responses received.",
            &metrics.raft_bytes_in,
        ),
    ] {
        sink(&counter(name, help), &[], count.get() as f64);
    }
}
