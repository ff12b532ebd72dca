//! Exposes the latest client metrics on `/metrics`. A subscription can request any metric, so its original
//! name is a label.

use ottla_status::{Family, MetricSink, counter, gauge};

use super::client_metrics_manager::PushingClient;
use super::last_values::Series;
use super::{ClientTelemetry, Counts};

/// The longest label value taken from a client's description. `client_id` is repeated in each of its series, and may have 32 KiB.
const MAX_ATTRIBUTE_BYTES: usize = 256;

fn shortened(value: &str) -> &str {
    &value[..value.floor_char_boundary(MAX_ATTRIBUTE_BYTES)]
}

impl ClientTelemetry {
    /// Reports the push counters, the clients and their latest values.
    pub fn report(&self, now_ms: i64, sink: &mut MetricSink<'_>) {
        self.counts.report(sink);
        let clients = self.manager.lock().seen();
        if clients.is_empty() {
            return;
        }
        const CLIENTS: Family = gauge("ottla_client_info", "Clients that push metrics to this node.");
        const AGE: Family =
            gauge("ottla_client_metrics_age_seconds", "Seconds since a client has pushed its metrics.");
        const LEFT_OUT: Family = counter(
            "ottla_client_metrics_left_out_total",
            "Metrics of a client that were dropped because of size limits.",
        );
        for client in &clients {
            let id = client.id_text();
            let mut attributes = client.client.attributes(&id);
            attributes.iter_mut().for_each(|(_, value)| *value = shortened(value));
            sink(&CLIENTS, &attributes, 1.0);
        }
        for client in &clients {
            let age_ms = (now_ms - client.values.lock().pushed_ms()).max(0);
            sink(&AGE, &[("client_instance_id", &client.id_text())], age_ms as f64 / 1e3);
        }
        for client in &clients {
            let left_out = client.values.lock().left_out();
            sink(&LEFT_OUT, &[("client_instance_id", &client.id_text())], left_out as f64);
        }
        const TOTALS: Family = counter(
            "ottla_client_metric_total",
            "Counters that clients push, by metric name, summed since the client connected to this node.",
        );
        const GAUGES: Family = gauge("ottla_client_metric", "Gauges that clients push, by metric name.");
        for client in &clients {
            for sample in client.values.lock().totals() {
                report_series(client, &TOTALS, sample, sink);
            }
        }
        for client in &clients {
            for sample in client.values.lock().gauges() {
                report_series(client, &GAUGES, sample, sink);
            }
        }
    }
}

fn report_series(
    client: &PushingClient,
    family: &Family,
    (series, value): (&Series, &f64),
    sink: &mut MetricSink<'_>,
) {
    let id = client.id_text();
    let mut labels = vec![
        ("client_id", shortened(client.client.client_id.as_deref().unwrap_or_default())),
        ("client_instance_id", id.as_str()),
        ("metric", series.metric.as_str()),
    ];
    labels.extend(series.labels.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    sink(family, &labels, *value);
}

impl Counts {
    fn report(&self, sink: &mut MetricSink<'_>) {
        const PUSHES: Family = counter("ottla_client_pushes_total", "Client metric pushes, by outcome.");
        const FORWARDED: Family = counter(
            "ottla_client_pushes_forwarded_total",
            "Client metric pushes that were forwarded to a collector or dropped because its queue was full.",
        );
        for (outcome, count) in [
            ("accepted", &self.accepted),
            ("throttled", &self.throttled),
            ("unknown_subscription", &self.unknown_subscription),
            ("refused", &self.refused),
        ] {
            sink(&PUSHES, &[("outcome", outcome)], count.get() as f64);
        }
        for (outcome, count) in [("taken", &self.forwarded), ("lost", &self.lost)] {
            sink(&FORWARDED, &[("outcome", outcome)], count.get() as f64);
        }
    }
}
