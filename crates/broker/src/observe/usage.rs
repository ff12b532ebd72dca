//! The traffic of each client: its collection, its report and its metrics.

use ottla_metrics::usage::{Row, Usage};
use ottla_status::usage::{ClientRates, Rates, UsageReport};
use ottla_status::{Family, MetricSink, counter};

use crate::services::Services;

impl Services {
    fn usage_clock_ms(&self) -> u64 {
        self.windows.started.elapsed().as_millis() as u64
    }

    /// Call this about once a second.
    pub(crate) fn collect_usage_if_due(&self) {
        if self.network.usage.is_due(self.usage_clock_ms()) {
            self.collect_usage();
        }
    }

    fn collect_usage(&self) {
        let image = self.metadata.image();
        self.network.usage.collect(self.usage_clock_ms(), |id| Some(image.topics.by_id(id)?.name.clone()));
    }

    /// Returns the rates of the active clients, in all and in the topics for which `is_visible` is true.
    pub(crate) fn usage_report(&self, is_visible: impl Fn(&str) -> bool) -> UsageReport {
        self.collect_usage();
        let (rows, window_ms) = self.network.usage.rows();
        let rate = |count: u64| (count as f64 * 1e5 / window_ms as f64).round() / 100.0;
        let rows = rows
            .into_iter()
            .filter(|row| row.recent != Usage::default() && row.key.topic.as_deref().is_none_or(&is_visible));
        let rows = rows.map(|Row { key, recent, .. }| ClientRates {
            user: key.user.to_string(),
            client_id: key.client_id.to_string(),
            topic: key.topic.as_deref().map(str::to_owned),
            rates: Rates {
                bytes_in_per_second: rate(recent.bytes_in),
                bytes_out_per_second: rate(recent.bytes_out),
                requests_per_second: rate(recent.requests),
                errors_per_second: rate(recent.errors),
            },
        });
        UsageReport { rows: rows.collect() }
    }

    pub(super) fn report_usage(&self, sink: &mut MetricSink<'_>) {
        type Read = fn(&Usage) -> u64;
        const FAMILIES: [(Family, Family, Read); 4] = [
            (
                counter("ottla_client_bytes_in_total", "Bytes of a client's requests."),
                counter(
                    "ottla_client_topic_bytes_in_total",
                    "Bytes of the batches that a client produced to a topic.",
                ),
                |it| it.bytes_in,
            ),
            (
                counter("ottla_client_bytes_out_total", "Bytes of the responses to a client."),
                counter(
                    "ottla_client_topic_bytes_out_total",
                    "Bytes of the batches that a client fetched from a topic.",
                ),
                |it| it.bytes_out,
            ),
            (
                counter("ottla_client_requests_total", "Requests of a client."),
                counter(
                    "ottla_client_topic_requests_total",
                    "Times that a client wrote or read batches of a topic's partition.",
                ),
                |it| it.requests,
            ),
            (
                counter("ottla_client_errors_total", "Responses to a client that had an error."),
                counter(
                    "ottla_client_topic_errors_total",
                    "Times that a client failed to write or read a topic's partition.",
                ),
                |it| it.errors,
            ),
        ];
        self.collect_usage();
        let (rows, _) = self.network.usage.rows();
        let (of_topics, of_clients): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row.key.topic.is_some());
        for (client_family, topic_family, read) in &FAMILIES {
            for (family, rows) in [(client_family, &of_clients), (topic_family, &of_topics)] {
                for Row { key, total, .. } in rows {
                    let labels = [
                        ("user", &*key.user),
                        ("client_id", &key.client_id),
                        ("topic", key.topic.as_deref().unwrap_or_default()),
                    ];
                    sink(family, &labels[..2 + usize::from(key.topic.is_some())], read(total) as f64);
                }
            }
        }
    }
}
