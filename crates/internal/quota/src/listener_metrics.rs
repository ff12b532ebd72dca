//! Per-listener connection metrics: accept rate, throttle times and authentication results (Kafka's
//! `socket-server-metrics`).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_status::{Family, MetricSink, counter, gauge};
use parking_lot::Mutex;

use super::rate::{Mean, Rate, Windows};

/// The connection metrics of all listeners.
#[derive(Debug)]
pub struct ListenerMetrics {
    windows: Windows,
    of: Mutex<BTreeMap<Arc<str>, ListenerStats>>,
}

#[derive(Debug, Default)]
struct ListenerStats {
    accepted: Rate,
    /// Delays caused by the broker-wide and listener rate limits.
    waits_ms: Mean,
    /// Delays caused by per-IP quotas.
    throttle_times_ms: Mean,
    succeeded: u64,
    failed: u64,
}

impl ListenerMetrics {
    pub(super) fn new(windows: Windows) -> ListenerMetrics {
        ListenerMetrics { windows, of: Mutex::default() }
    }

    fn at(&self, listener: &Arc<str>, note: impl FnOnce(&mut ListenerStats, Windows)) {
        let mut of = self.of.lock();
        match of.get_mut(listener) {
            Some(stats) => note(stats, self.windows),
            None => note(of.entry(listener.clone()).or_default(), self.windows),
        }
    }

    /// Records a connection that was accepted after a delay of `wait_ms`.
    pub fn accepted(&self, listener: &Arc<str>, wait_ms: f64, now_ms: i64) {
        self.at(listener, |stats, windows| {
            stats.accepted.record(1.0, windows, now_ms);
            if wait_ms > 0.0 {
                stats.waits_ms.record(wait_ms, windows, now_ms);
            }
        });
    }

    /// Records a connection that exceeded its per-IP quota and is closed after the throttle time.
    pub fn throttled(&self, listener: &Arc<str>, throttle_ms: f64, now_ms: i64) {
        self.at(listener, |stats, windows| stats.throttle_times_ms.record(throttle_ms, windows, now_ms));
    }

    /// Records a successful or failed authentication.
    pub fn authenticated(&self, listener: &Arc<str>, is_success: bool) {
        self.at(listener, |stats, _| {
            stats.succeeded += u64::from(is_success);
            stats.failed += u64::from(!is_success);
        });
    }

    /// Reports the metrics, grouped by family.
    pub(super) fn report(&self, now_ms: i64, sink: &mut MetricSink<'_>) {
        type Read = fn(&mut ListenerStats, Windows, i64) -> f64;
        const FAMILIES: [(Family, Read); 5] = [
            (
                gauge(
                    "kafka_server_socket_server_metrics_connection_accept_rate",
                    "Connections accepted per second.",
                ),
                |stats, windows, now_ms| stats.accepted.measure(windows, now_ms).0,
            ),
            (
                gauge(
                    "kafka_server_socket_server_metrics_connection_accept_throttle_time",
                    "Average delay of connections by the broker-wide and listener rate limits, in milliseconds.",
                ),
                |stats, windows, now_ms| stats.waits_ms.measure(windows, now_ms),
            ),
            (
                gauge(
                    "kafka_server_socket_server_metrics_ip_connection_accept_throttle_time",
                    "Average delay before a connection over its per-IP quota is closed, in milliseconds.",
                ),
                |stats, windows, now_ms| stats.throttle_times_ms.measure(windows, now_ms),
            ),
            (
                counter(
                    "kafka_server_socket_server_metrics_successful_authentication_total",
                    "Connections that completed SASL authentication or a TLS handshake.",
                ),
                |stats, _, _| stats.succeeded as f64,
            ),
            (
                counter(
                    "kafka_server_socket_server_metrics_failed_authentication_total",
                    "Connections that failed to authenticate: wrong credentials, an untrusted certificate or the wrong protocol.",
                ),
                |stats, _, _| stats.failed as f64,
            ),
        ];
        let mut of = self.of.lock();
        for (family, read) in &FAMILIES {
            for (listener, stats) in of.iter_mut() {
                sink(family, &[("listener", listener)], read(stats, self.windows, now_ms));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_reported_per_listener() {
        let listener_metrics = ListenerMetrics::new(Windows::new(11, 1));
        let [open, login]: [Arc<str>; 2] = ["OPEN".into(), "LOGIN".into()];
        for now_ms in (0..10_000).step_by(100) {
            listener_metrics.accepted(&open, if now_ms < 5_000 { 0.0 } else { 40.0 }, now_ms);
        }
        listener_metrics.throttled(&login, 700.0, 9_000);
        listener_metrics.throttled(&login, 900.0, 9_000);
        [true, false, false]
            .into_iter()
            .for_each(|is_success| listener_metrics.authenticated(&login, is_success));
        let mut samples = BTreeMap::new();
        listener_metrics.report(10_000, &mut |family, labels, value| {
            let name = family.name.rsplit("metrics_").next().unwrap_or_default();
            samples.insert((name, labels[0].1.to_owned()), value);
        });
        let of = |name, listener: &str| samples[&(name, listener.to_owned())];
        assert_eq!(of("connection_accept_rate", "OPEN"), 10.0);
        assert_eq!(
            of("connection_accept_throttle_time", "OPEN"),
            40.0,
            "only delayed connections are averaged"
        );
        assert_eq!(of("ip_connection_accept_throttle_time", "LOGIN"), 800.0);
        assert_eq!(of("ip_connection_accept_throttle_time", "OPEN"), 0.0);
        assert_eq!(of("successful_authentication_total", "LOGIN"), 1.0);
        assert_eq!(of("failed_authentication_total", "LOGIN"), 2.0);
    }
}
