//! Quota metrics, named as the usual JMX exporter rules name Apache Kafka's.

use ottla_status::{Family, MetricSink, gauge};

use super::clients::{ClientQuotas, QuotaEntity};
use super::limits::QuotaType;

impl ClientQuotas {
    /// Reports the listeners' connection metrics and the usage of every client that has a quota.
    pub fn report(&self, sink: &mut MetricSink<'_>) {
        self.listener_metrics.report(self.now_ms(), sink);
        self.totals.iter().for_each(|totals| totals.report(sink));
        use QuotaType::{ControllerMutation, Fetch, Produce, Request};
        const FAMILIES: [(Family, &[QuotaType], usize); 5] = [
            (
                gauge("kafka_server_quota_byte_rate", "Bytes per second used by clients that have a quota."),
                &[Produce, Fetch],
                0,
            ),
            (
                gauge(
                    "kafka_server_quota_request_time",
                    "Percentage of one thread's time used by clients that have a quota.",
                ),
                &[Request],
                0,
            ),
            (
                gauge("kafka_server_quota_mutation_rate", "Partitions created or deleted per second."),
                &[ControllerMutation],
                0,
            ),
            (
                gauge(
                    "kafka_server_quota_tokens",
                    "Tokens left in the controller mutation quota, in partitions.",
                ),
                &[ControllerMutation],
                2,
            ),
            (
                gauge("kafka_server_quota_throttle_time", "Average throttle time in milliseconds."),
                &QuotaType::ALL,
                1,
            ),
        ];
        let usages = if self.generation() == 0 { Vec::new() } else { self.usages() };
        for (family, kinds, at) in &FAMILIES {
            for (QuotaEntity { kind, user, client }, values) in &usages {
                if kinds.contains(kind) {
                    let resource = format!("{kind:?}");
                    let (user, client) =
                        (user.as_deref().unwrap_or_default(), client.as_deref().unwrap_or_default());
                    let labels = [("resource", resource.as_str()), ("user", user), ("clientId", client)];
                    sink(family, &labels, values[*at]);
                }
            }
        }
    }
}
