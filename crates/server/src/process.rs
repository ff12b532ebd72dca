//! What this process takes of the machine, under the names that every Prometheus client has, and its limit of open files.

use ottla_ops::{Figure, Kind};

/// Tells the figures of the process; those that this system does not tell are left out.
pub(crate) fn measure(tell: &mut dyn FnMut(Figure<'_>)) {
    let mut say = |name, help, kind, value| tell(Figure { name, help, kind, labels: &[], value });
    if let Some(seconds) = ottla_platform::cpu_seconds() {
        say("process_cpu_seconds_total", "Processor time, user and system.", Kind::Counter, seconds);
    }
    if let Some(start) = ottla_platform::start_time_seconds() {
        let help = "When the process was started, seconds since 1970.";
        say("process_start_time_seconds", help, Kind::Gauge, start);
    }
    if let Some(bytes) = ottla_platform::resident_bytes() {
        say("process_resident_memory_bytes", "Memory in use.", Kind::Gauge, bytes as f64);
    }
    if let Some(open) = ottla_platform::open_descriptors() {
        say("process_open_fds", "Open files and sockets.", Kind::Gauge, open as f64);
    }
    if let Some(most) = ottla_platform::open_file_limit() {
        say("process_max_fds", "Open files and sockets that there may be.", Kind::Gauge, most as f64);
    }
    let labels: &[(&str, &str)] = &[("version", env!("CARGO_PKG_VERSION")), ("kafka_version", "4.3.1")];
    let (name, help) = ("ottla_build_info", "1 for the release that runs.");
    tell(Figure { name, help, kind: Kind::Gauge, labels, value: 1.0 });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_knows_what_it_takes() {
        let mut told = Vec::new();
        measure(&mut |figure| told.push((figure.name, figure.value)));
        let value = |name: &str| told.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
        assert!(value("process_resident_memory_bytes").expect("told") > 1e5);
        assert!(value("process_open_fds").expect("told") >= 3.0);
        let started = value("process_start_time_seconds").expect("told");
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
        assert!((-2.0..3600.0).contains(&(now.as_secs_f64() - started)), "{started}");
        assert_eq!(value("ottla_build_info"), Some(1.0));
    }
}
