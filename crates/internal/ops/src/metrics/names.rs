//! The spellings of Kafka's metric names (`ottla.metrics.names`). A node reports Strimzi's JMX exporter
//! names, and one table of aliases gives the other two.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

/// A naming scheme for Kafka's metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Spelling {
    Strimzi,
    Confluent,
    StrimziReporter,
}

/// What an alias changes besides the name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Conversion {
    None,
    /// Label names are in snake case.
    SnakeCase,
    /// The `resource` label moves into the name, in place of `#`. Label names are in snake case.
    ByResource,
    /// A counter becomes its rate per second. Label names are in snake case.
    Rate,
    /// The idle share of the threads becomes a counter of idle nanoseconds.
    IdleNanoseconds,
}

/// A row of the alias table. `*` stands for the same text in the name and in its aliases.
struct Row {
    strimzi: &'static str,
    confluent: (&'static str, Conversion),
    reporter: (&'static str, Conversion),
}

/// Builds a row that changes only the name. An empty alias keeps the name.
const fn row(strimzi: &'static str, confluent: &'static str, reporter: &'static str) -> Row {
    Row { strimzi, confluent: (confluent, Conversion::None), reporter: (reporter, Conversion::None) }
}

const fn confluent(strimzi: &'static str, alias: &'static str, conversion: Conversion) -> Row {
    Row { strimzi, confluent: (alias, conversion), reporter: ("", Conversion::None) }
}

/// The first row that matches applies.
const ALIASES: &[Row] = &[
    // Kafka's meters have `PerSec` in their names, which Strimzi's rules remove.
    row(
        "kafka_server_brokertopicmetrics_*_total",
        "kafka_server_brokertopicmetrics_*persec",
        "kafka_server_brokertopicmetrics_*persec_total",
    ),
    row(
        "kafka_network_requestmetrics_*_total",
        "kafka_network_requestmetrics_*persec",
        "kafka_network_requestmetrics_*persec_total",
    ),
    row(
        "kafka_server_replicamanager_*_total",
        "kafka_server_replicamanager_*persec",
        "kafka_server_replicamanager_*persec_total",
    ),
    row(
        "kafka_controller_controllerstats_*_total",
        "kafka_controller_controllerstats_*persec",
        "kafka_controller_controllerstats_*persec_total",
    ),
    row(
        "kafka_server_fetchsessioncache_*_total",
        "kafka_server_fetchsessioncache_*persec",
        "kafka_server_fetchsessioncache_*persec_total",
    ),
    row(
        "kafka_server_raftmetrics_current_state",
        "kafka_server_raft_metrics_current_state",
        "kafka_server_raft_metrics_current_state_info",
    ),
    row("kafka_server_raftmetrics_*", "kafka_server_raft_metrics_*", "kafka_server_raft_metrics_*"),
    row(
        "kafka_server_raftchannelmetrics_*_total",
        "kafka_server_raft_channel_metrics_*_total",
        "kafka_server_raft_channel_metrics_*",
    ),
    row(
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_network_socketserver_networkprocessoravgidlepercent",
        "kafka_network_socketserver_networkprocessoravgidlepercent",
    ),
    Row {
        strimzi: "kafka_server_kafkarequesthandlerpool_*_percent",
        confluent: ("kafka_server_kafkarequesthandlerpool_*percent_oneminuterate", Conversion::None),
        reporter: ("kafka_server_kafkarequesthandlerpool_*percent_total", Conversion::IdleNanoseconds),
    },
    confluent(
        "kafka_server_socket_server_metrics_connections_software",
        "kafka_server_socketservermetrics_connections",
        Conversion::SnakeCase,
    ),
    confluent(
        "kafka_server_socket_server_metrics_connection_*_total",
        "kafka_server_socketservermetrics_connection_*_rate",
        Conversion::Rate,
    ),
    confluent(
        "kafka_server_socket_server_metrics_*",
        "kafka_server_socketservermetrics_*",
        Conversion::SnakeCase,
    ),
    confluent("kafka_server_quota_*", "kafka_server_#_*", Conversion::ByResource),
];

impl Spelling {
    /// Parses the value of `ottla.metrics.names`, which the configuration has already validated.
    pub(super) fn of(value: &str) -> Spelling {
        match value {
            "confluent" => Spelling::Confluent,
            "strimzi-reporter" => Spelling::StrimziReporter,
            _ => Spelling::Strimzi,
        }
    }

    /// Returns a family's alias, or `None` if it keeps its name in this spelling.
    pub(super) fn alias(self, name: &str) -> Option<(String, Conversion)> {
        let (row, variable) = ALIASES.iter().find_map(|row| match row.strimzi.split_once('*') {
            Some((start, end)) => Some((row, name.strip_prefix(start)?.strip_suffix(end)?)),
            None => (row.strimzi == name).then_some((row, "")),
        })?;
        let (alias, conversion) = match self {
            Spelling::Strimzi => return None,
            Spelling::Confluent => row.confluent,
            Spelling::StrimziReporter => row.reporter,
        };
        (!alias.is_empty()).then(|| (alias.replace('*', variable), conversion))
    }
}

/// Converts `clientId` to `client_id`, and `ControllerMutation` to `controller_mutation`.
pub(super) fn snake_case(name: &str) -> String {
    let mut out = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.push(c.to_ascii_lowercase());
    }
    out
}

/// A rate covers one to two of these windows, or the time since the previous scrape if that is longer.
const RATE_WINDOW: Duration = Duration::from_secs(30);
/// The most series with a derived value. There are a few for each listener.
const MAX_DERIVED: usize = 4_096;

/// The earlier readings of the series whose alias is a rate or an integral.
#[derive(Debug, Default)]
pub(super) struct Derived(HashMap<String, [(Instant, f64); 2]>);

impl Derived {
    fn readings(&mut self, series: String, first: (Instant, f64)) -> &mut [(Instant, f64); 2] {
        if self.0.len() >= MAX_DERIVED {
            self.0.clear();
        }
        self.0.entry(series).or_insert([first; 2])
    }

    /// Records a counter's value and returns its recent rate per second.
    pub(super) fn rate(&mut self, series: String, now: Instant, value: f64) -> f64 {
        let readings = self.readings(series, (now, value));
        if now - readings[1].0 >= RATE_WINDOW {
            *readings = [readings[1], (now, value)];
        }
        let (since, earlier) = readings[0];
        (value - earlier).max(0.0) / (now - since).as_secs_f64().max(1.0)
    }

    /// Adds `share` of the time since the previous reading, and returns the total in nanoseconds.
    pub(super) fn nanoseconds(&mut self, series: String, now: Instant, share: f64) -> f64 {
        let [(since, total), _] = self.readings(series, (now, 0.0));
        if share.is_finite() {
            *total += ((now - *since).as_nanos() as f64 * share).round();
        }
        *since = now;
        *total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_has_its_names() {
        for (name, confluent, reporter) in [
            (
                "server_brokertopicmetrics_bytesin_total",
                "server_brokertopicmetrics_bytesinpersec",
                "server_brokertopicmetrics_bytesinpersec_total",
            ),
            (
                "server_raftmetrics_current_state",
                "server_raft_metrics_current_state",
                "server_raft_metrics_current_state_info",
            ),
            (
                "server_raftchannelmetrics_request_total",
                "server_raft_channel_metrics_request_total",
                "server_raft_channel_metrics_request",
            ),
            (
                "server_kafkarequesthandlerpool_requesthandleravgidle_percent",
                "server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate",
                "server_kafkarequesthandlerpool_requesthandleravgidlepercent_total",
            ),
            (
                "server_socket_server_metrics_connection_close_total",
                "server_socketservermetrics_connection_close_rate",
                "",
            ),
            ("server_replicamanager_leadercount", "", ""),
            ("network_requestmetrics_totaltimems", "", ""),
        ] {
            let alias = |spelling| {
                let alias = Spelling::of(spelling).alias(&format!("kafka_{name}"));
                alias.map_or(String::new(), |(alias, _)| alias["kafka_".len()..].to_owned())
            };
            assert_eq!(["strimzi", "confluent", "strimzi-reporter"].map(alias), ["", confluent, reporter]);
        }
    }

    #[test]
    fn rates_and_integrals_follow_the_readings() {
        let (mut derived, start) = (Derived::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let readings = [(0, 500.0), (10, 520.0), (30, 560.0), (60, 560.0), (70, 600.0)];
        let rates = readings.map(|(seconds, value)| derived.rate("r".into(), at(seconds), value));
        assert_eq!(rates, [0.0, 2.0, 2.0, 0.0, 1.0]);
        let readings = [(0, 1.0), (2, 0.5), (3, f64::NAN), (4, 1.0)];
        let totals = readings.map(|(seconds, share)| derived.nanoseconds("i".into(), at(seconds), share));
        assert_eq!(totals, [0.0, 1e9, 1e9, 2e9]);
    }
}
