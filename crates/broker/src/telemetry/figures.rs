//! What clients pushed last, among the figures of the node. Their metrics keep the names that they have in the clients, as a label: a
//! subscription may ask for any.

use super::client_metrics_manager::Pushed;
use super::last_values::Series;
use super::{ClientTelemetry, Counts};
use crate::metrics::{Family, Tell, counter, gauge};

/// The longest label value taken from a client's description. `client_id` is repeated in each of its series, and may have 32 KiB.
const MAX_ATTRIBUTE_BYTES: usize = 256;

fn shortened(value: &str) -> &str {
    &value[..value.floor_char_boundary(MAX_ATTRIBUTE_BYTES)]
}

impl ClientTelemetry {
    /// Tells who pushes, what, and what became of it.
    pub(crate) fn tell(&self, now_ms: i64, tell: &mut Tell<'_>) {
        self.counts.tell(tell);
        let clients = self.manager.lock().seen();
        if clients.is_empty() {
            return;
        }
        const CLIENTS: Family = gauge("ottla_client_info", "Clients that push metrics to this node.");
        const AGE: Family =
            gauge("ottla_client_metrics_age_seconds", "Seconds since a client has pushed its metrics.");
        const LEFT_OUT: Family =
            counter("ottla_client_metrics_left_out_total", "Metrics of a client that had no room here.");
        for client in &clients {
            let id = client.id_text();
            let mut attributes = client.client.attributes(&id);
            attributes.iter_mut().for_each(|(_, value)| *value = shortened(value));
            tell(&CLIENTS, &attributes, 1.0);
        }
        for client in &clients {
            let age_ms = (now_ms - client.values.lock().pushed_ms()).max(0);
            tell(&AGE, &[("client_instance_id", &client.id_text())], age_ms as f64 / 1e3);
        }
        for client in &clients {
            let left_out = client.values.lock().left_out();
            tell(&LEFT_OUT, &[("client_instance_id", &client.id_text())], left_out as f64);
        }
        const TOTALS: Family = counter(
            "ottla_client_metric_total",
            "What clients count, by the name of the metric, since they came to this node.",
        );
        const GAUGES: Family =
            gauge("ottla_client_metric", "What clients measure, by the name of the metric.");
        for client in &clients {
            for figure in client.values.lock().totals() {
                tell_figure(client, &TOTALS, figure, tell);
            }
        }
        for client in &clients {
            for figure in client.values.lock().gauges() {
                tell_figure(client, &GAUGES, figure, tell);
            }
        }
    }
}

fn tell_figure(client: &Pushed, family: &Family, (series, value): (&Series, &f64), tell: &mut Tell<'_>) {
    let id = client.id_text();
    let mut labels = vec![
        ("client_id", shortened(client.client.client_id.as_deref().unwrap_or_default())),
        ("client_instance_id", id.as_str()),
        ("metric", series.metric.as_str()),
    ];
    labels.extend(series.labels.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    tell(family, &labels, *value);
}

impl Counts {
    fn tell(&self, tell: &mut Tell<'_>) {
        const PUSHES: Family =
            counter("ottla_client_pushes_total", "Pushes of metrics by clients, by what became of them.");
        const FORWARDED: Family = counter(
            "ottla_client_pushes_forwarded_total",
            "Pushes that were given on to a collector, and those that it had no room for.",
        );
        for (outcome, count) in [
            ("accepted", &self.accepted),
            ("throttled", &self.throttled),
            ("unknown_subscription", &self.unknown_subscription),
            ("refused", &self.refused),
        ] {
            tell(&PUSHES, &[("outcome", outcome)], count.get() as f64);
        }
        for (outcome, count) in [("taken", &self.forwarded), ("lost", &self.lost)] {
            tell(&FORWARDED, &[("outcome", outcome)], count.get() as f64);
        }
    }
}
