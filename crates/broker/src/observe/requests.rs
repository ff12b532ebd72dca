//! Request and connection metrics (Kafka's `RequestMetrics`, `RequestChannel` and `SocketServer`).

use std::time::Instant;

use ottla_metrics::Windows;
use ottla_metrics::network::{NetworkMetrics, RequestStats};
use ottla_status::{Family, HistogramSink, MetricSink, counter, gauge};

/// Each of [`PhaseTimes`](ottla_metrics::network::PhaseTimes) as a label value and as Kafka's family.
const PHASES: [(&str, Family); 6] = [
    (
        "total",
        gauge(
            "kafka_network_requestmetrics_totaltimems",
            "Recent time in ms from a request's arrival to its response being sent.",
        ),
    ),
    (
        "request_queue",
        gauge(
            "kafka_network_requestmetrics_requestqueuetimems",
            "Recent time in ms that requests waited for their network thread.",
        ),
    ),
    (
        "local",
        gauge(
            "kafka_network_requestmetrics_localtimems",
            "Recent time in ms that the network thread spent on requests.",
        ),
    ),
    (
        "remote",
        gauge(
            "kafka_network_requestmetrics_remotetimems",
            "Recent time in ms that requests waited for replicas, new records, a disk or the controller.",
        ),
    ),
    (
        "response_queue",
        gauge(
            "kafka_network_requestmetrics_responsequeuetimems",
            "Recent time in ms that responses waited to be sent.",
        ),
    ),
    (
        "response_send",
        gauge("kafka_network_requestmetrics_responsesendtimems", "Recent time in ms to send responses."),
    ),
];

pub(super) fn report_requests(
    network: &NetworkMetrics,
    windows: &Windows,
    now: Instant,
    sink: &mut MetricSink<'_>,
) {
    const REQUESTS: Family =
        counter("kafka_network_requestmetrics_requests_total", "Requests received, by API and version.");
    const ERRORS: Family =
        counter("kafka_network_requestmetrics_errors_total", "Error codes in responses, by API.");
    let mut requests = network.requests();
    // As in Kafka, Fetch is the sum of the two kinds, and only it has errors.
    let mut fetch: Option<RequestStats> = None;
    for (_, stats) in
        requests.iter_mut().filter(|(name, _)| matches!(**name, "FetchConsumer" | "FetchFollower"))
    {
        fetch.get_or_insert_default().add(stats);
        stats.errors = Default::default();
    }
    requests.extend(fetch.map(|stats| ("Fetch", stats)));
    for (name, stats) in &requests {
        for (version, count) in stats.by_version.iter().enumerate().filter(|(_, count)| **count > 0) {
            sink(&REQUESTS, &[("request", name), ("version", &version.to_string())], *count as f64);
        }
    }
    for (name, stats) in &requests {
        for (error, count) in stats.errors.iter() {
            sink(&ERRORS, &[("request", name), ("error", error.name())], count as f64);
        }
    }
    for (phase, (_, family)) in PHASES.iter().enumerate() {
        for (name, stats) in &requests {
            let recent = windows.recent((family.name, name), &stats.phases[phase], now);
            recent.report_quantiles(family, Some(("request", name)), sink);
        }
    }
}

pub(super) fn request_histograms(network: &NetworkMetrics, sink: &mut HistogramSink<'_>) {
    const FAMILY: (&str, &str) = ("ottla_request_duration_seconds", "Time of requests, by API and phase.");
    for (name, stats) in &network.requests() {
        for ((phase, _), histogram) in PHASES.iter().zip(&stats.phases) {
            histogram.report(FAMILY, &[("request", name), ("phase", phase)], sink);
        }
    }
}

/// Returns the recent idle share of the network threads, the tasks that wait for them, and the unsent responses.
pub(super) fn thread_load(network: &NetworkMetrics, now: Instant) -> (f64, usize, usize) {
    let (mut busy, mut running, mut waiting, mut unsent) = (0.0, 0_u32, 0, 0);
    for (name, thread) in &network.threads() {
        unsent += thread.lock().unsent_responses;
        let Some((share, tasks)) = thread.load(now) else { continue };
        waiting += tasks;
        // The controller's thread on a combined node is nearly idle, and would hide a saturated broker.
        if name.starts_with("network-") {
            (busy, running) = (busy + share, running + 1);
        }
    }
    (1.0 - busy / f64::from(running.max(1)), waiting, unsent)
}

pub(super) fn report_network_threads(network: &NetworkMetrics, now: Instant, sink: &mut MetricSink<'_>) {
    const REQUEST_QUEUE: Family = gauge(
        "kafka_network_requestchannel_requestqueuesize",
        "Connections and tasks that wait for a network thread.",
    );
    const RESPONSE_QUEUE: Family = gauge(
        "kafka_network_requestchannel_responsequeuesize",
        "Responses that are ready and not completely sent.",
    );
    const NETWORK_IDLE: Family = gauge(
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "Recent idle share of the network threads, from 0 to 1.",
    );
    const HANDLER_IDLE: Family = gauge(
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        "Recent idle share of the threads that handle requests, which are the network threads, from 0 to 1.",
    );
    const OPENED_CLOSED: [Family; 2] = [
        counter("kafka_server_socket_server_metrics_connection_creation_total", "Connections opened."),
        counter("kafka_server_socket_server_metrics_connection_close_total", "Connections closed."),
    ];
    const SOFTWARE: Family = gauge(
        "kafka_server_socket_server_metrics_connections_software",
        "Open connections, by client software.",
    );
    let threads = network.threads();
    let (idle, waiting, unsent) = thread_load(network, now);
    sink(&REQUEST_QUEUE, &[], waiting as f64);
    sink(&RESPONSE_QUEUE, &[], unsent as f64);
    sink(&NETWORK_IDLE, &[], idle);
    sink(&HANDLER_IDLE, &[], idle);
    let numbered = || threads.iter().map(|(name, thread)| (name.trim_start_matches("network-"), thread));
    for (at, family) in OPENED_CLOSED.iter().enumerate() {
        for (number, thread) in numbered() {
            // Copies, because the sink may wait for a slow scraper.
            let connections = thread.lock().connections.clone();
            for (listener, counts) in &connections {
                sink(family, &[("listener", listener), ("networkProcessor", number)], counts[at] as f64);
            }
        }
    }
    for (number, thread) in numbered() {
        let software = thread.lock().software.clone();
        for ((listener, name, version), count) in &software {
            let labels: [(&str, &str); 4] = [
                ("clientSoftwareName", name),
                ("clientSoftwareVersion", version),
                ("listener", listener),
                ("networkProcessor", number),
            ];
            sink(&SOFTWARE, &labels, *count as f64);
        }
    }
}
