//! The standard Prometheus process metrics, and `ottla_build_info`.

use ottla_ops::{MetricSample, MetricType};

/// Reports the process metrics. Those that the system does not provide are omitted.
pub(crate) fn measure(sink: &mut dyn FnMut(MetricSample<'_>)) {
    let mut report = |name, help, kind, value| sink(MetricSample { name, help, kind, labels: &[], value });
    if let Some(seconds) = ottla_platform::cpu_seconds() {
        report(
            "process_cpu_seconds_total",
            "Total user and system CPU time in seconds.",
            MetricType::Counter,
            seconds,
        );
    }
    if let Some(start) = ottla_platform::start_time_seconds() {
        let help = "Start time of the process in seconds since the Unix epoch.";
        report("process_start_time_seconds", help, MetricType::Gauge, start);
    }
    if let Some(bytes) = ottla_platform::resident_bytes() {
        report(
            "process_resident_memory_bytes",
            "Resident memory size in bytes.",
            MetricType::Gauge,
            bytes as f64,
        );
    }
    if let Some(open) = ottla_platform::open_descriptors() {
        report("process_open_fds", "Number of open file descriptors.", MetricType::Gauge, open as f64);
    }
    if let Some(most) = ottla_platform::open_file_limit() {
        report("process_max_fds", "Maximum number of open file descriptors.", MetricType::Gauge, most as f64);
    }
    if let Some([read, written]) = ottla_platform::disk_bytes() {
        let help = "Bytes that the process has read from disks.";
        report("kafka_server_kafkaserver_linux_disk_read_bytes", help, MetricType::Gauge, read as f64);
        let help = "Bytes that the process has written to disks.";
        report("kafka_server_kafkaserver_linux_disk_write_bytes", help, MetricType::Gauge, written as f64);
    }
    let labels: &[(&str, &str)] = &[("version", env!("CARGO_PKG_VERSION")), ("kafka_version", "4.3.1")];
    let (name, help) = ("ottla_build_info", "Always 1; the labels give the version.");
    sink(MetricSample { name, help, kind: MetricType::Gauge, labels, value: 1.0 });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_metrics_are_reported() {
        let mut samples = Vec::new();
        measure(&mut |figure| samples.push((figure.name, figure.value)));
        let value = |name: &str| samples.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
        assert!(value("process_resident_memory_bytes").expect("reported") > 1e5);
        assert!(value("process_open_fds").expect("reported") >= 3.0);
        let started = value("process_start_time_seconds").expect("reported");
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
        assert!((-2.0..3600.0).contains(&(now.as_secs_f64() - started)), "{started}");
        assert_eq!(value("ottla_build_info"), Some(1.0));
    }
}
