//! The metrics of the mirrors that this broker runs.

use std::sync::atomic::Ordering;

use ottla_status::{Family, MetricSink, bool_gauge, counter, gauge};

use super::Mirrors;
use crate::lifecycle::clock::wall_ms;

const STATES: [&str; 6] = ["starting", "mirroring", "paused", "stopping", "stopped", "failed"];
const STATE: Family =
    gauge("ottla_mirror_state", "1 for the current state of a mirror that this broker runs.");
const FAMILIES: [Family; 5] = [
    gauge(
        "ottla_mirror_lag_records",
        "Offsets that a mirror's source has and this cluster has not committed.",
    ),
    gauge(
        "ottla_mirror_point_age_seconds",
        "Age of a mirror's last consistent point, or of the mirror if it has none.",
    ),
    counter("ottla_mirror_bytes_total", "Bytes of batches that a mirror has read from its source."),
    gauge("ottla_mirror_failed_topics", "Topics of a mirror that have a problem."),
    counter(
        "ottla_mirror_gaps_total",
        "Times that a mirror's source has deleted records before they were copied.",
    ),
];

impl Mirrors {
    pub(crate) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        let hosts: Vec<_> = self.0.lock().values().map(|running| running.host.clone()).collect();
        let mut mirrors = Vec::new();
        for host in &hosts {
            let status = host.status.lock();
            let status = status.as_ref();
            let state = status.map_or("starting", |it| it.state.as_str()).to_owned();
            let age_ms = wall_ms() - status.and_then(|it| it.point_ms).unwrap_or(host.started_ms);
            let values = [
                status.and_then(|it| it.lag).map(|lag| lag as f64),
                (state != "stopped").then_some(age_ms.max(0) as f64 / 1e3),
                Some(host.bytes.load(Ordering::Relaxed) as f64),
                Some(status.map_or(0, |it| it.topics.iter().filter(|topic| topic.problem.is_some()).count())
                    as f64),
                status.map(|it| {
                    it.topics.iter().map(|topic| topic.gaps as f64).fold(0.0, |sum, gaps| sum + gaps)
                }),
            ];
            mirrors.push((host.name.as_str(), state, values));
        }
        for (at, family) in FAMILIES.iter().enumerate() {
            for (name, _, values) in &mirrors {
                values[at].into_iter().for_each(|value| sink(family, &[("mirror", name)], value));
            }
        }
        for (name, current, _) in &mirrors {
            for state in STATES {
                sink(&STATE, &[("mirror", name), ("state", state)], bool_gauge(state == current));
            }
        }
    }
}
