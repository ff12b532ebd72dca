//! Runs the shipped rules, with their real durations, in promtool on series that turn bad and on series that vanish.
//!
//! Every test has three clusters, and only the first has a fault. The second has the same job and instance names in
//! another namespace, and the third is another job in the same namespace, so neither may hide the fault or share it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::prometheus::promtool;
use crate::process::{self, scratch};

const ACTIVE: &str = "kafka_controller_kafkacontroller_activecontrollercount";
const FENCED: &str = "kafka_controller_kafkacontroller_fencedbrokercount";
const WATERMARK: &str = "kafka_server_raftmetrics_high_watermark";
const VOTERS: &str = "kafka_server_raftmetrics_number_of_voters";
const LATENCY: &str = r#"ottla_request_duration_seconds_bucket{request="Produce",phase="total""#;
const LAG: &str = r#"ottla_consumergroup_lag_seconds{consumergroup="g",topic="t""#;
const RESTORE_POINT: &str = r#"ottla_backup_point_age_seconds{backup="b""#;
const MIRROR_POINT: &str = r#"ottla_mirror_point_age_seconds{mirror="m""#;
const MIRROR_LAG: &str = r#"ottla_mirror_lag_records{mirror="m""#;
const MIRROR_FAILED: &str = r#"ottla_mirror_failed_topics{mirror="m""#;

/// Each test lasts this many minutes, with one scrape a minute. Its fault begins at `FAULT`.
const END: usize = 45;
const FAULT: usize = 5;
/// Hang guard for promtool.
const TIMEOUT: Duration = Duration::from_secs(900);

/// The first is the active controller. The exporter is the target of the cluster-wide metrics, in a job of its own.
const CONTROLLERS: &[&str] = &["controller-0", "controller-1", "controller-2"];
const BROKERS: &[&str] = &["broker-0", "broker-1"];
const EXPORTER: &str = "exporter";

/// The alerts that a bad value fires: the alert, the instance, the series without its closing brace, and the value.
/// `+` stands for a counter that grows.
const BAD_VALUES: &[(&str, &str, &str, &str)] = &[
    ("OttlaBrokerFenced", "controller-0", FENCED, "1"),
    ("OttlaNoActiveController", "controller-0", ACTIVE, "0"),
    (
        "OttlaOfflinePartitions",
        "controller-0",
        "kafka_controller_kafkacontroller_offlinepartitionscount",
        "1",
    ),
    (
        "OttlaUncleanLeaderElection",
        "controller-0",
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        "+",
    ),
    ("OttlaUnderMinIsrPartitions", "broker-0", "kafka_server_replicamanager_underminisrpartitioncount", "1"),
    (
        "OttlaUnderReplicatedPartitions",
        "broker-0",
        "kafka_server_replicamanager_underreplicatedpartitions",
        "1",
    ),
    ("OttlaLogDirectoryOffline", "broker-0", "kafka_log_logmanager_offlinelogdirectorycount", "1"),
    ("OttlaLogDirectoryStalled", "broker-0", "ottla_log_directory_stalled", "1"),
    ("OttlaDiskSpaceLow", "broker-0", "ottla_log_directory_full_level", "1"),
    ("OttlaDiskFull", "broker-0", "ottla_log_directory_full_level", "2"),
    ("OttlaDataAlarm", "broker-0", "ottla_data_alarms", "1"),
    ("OttlaScrubBehind", "broker-0", "ottla_scrub_unchecked_age_seconds", "1000"),
    ("OttlaCompactionFailing", "broker-0", "kafka_log_logcleanermanager_uncleanable_partitions_count", "1"),
    ("OttlaCertificateExpiring", "broker-0", "ottla_certificate_renewal_overdue", "1"),
    ("OttlaAuditEventsUnstored", "broker-0", "ottla_audit_events_unstored_total", "+"),
    ("OttlaBackupOverdue", "broker-0", "ottla_cluster_backup_overdue", "1"),
    ("OttlaOpenFilesHigh", "broker-0", "process_open_fds", "70"),
    ("OttlaProduceLatencyHigh", "broker-0", LATENCY, "+"),
    ("OttlaRemoteStoreDown", "broker-0", "ottla_tier_store_up", "0"),
    ("OttlaTierAlarm", "broker-0", "ottla_tier_alarms", "1"),
    ("OttlaUploadLagHigh", "broker-0", "ottla_tier_upload_lag_seconds", "1000"),
    ("OttlaRemoteReadsFailing", "broker-0", "kafka_server_brokertopicmetrics_remotefetcherrors_total", "+"),
    ("OttlaConsumerLagHigh", EXPORTER, LAG, "700"),
    ("OttlaMirrorPointOld", "broker-0", MIRROR_POINT, "400"),
    ("OttlaMirrorLagHigh", "broker-0", MIRROR_LAG, "2000000"),
    ("OttlaMirrorTopicsFailed", "broker-0", MIRROR_FAILED, "1"),
    ("OttlaTableFailing", "broker-0", r#"ottla_table_failing{topic="t""#, "1"),
    ("OttlaTableGap", "broker-0", r#"ottla_table_recent_gap{topic="t""#, "1"),
];

/// The ways in which a target's series vanish.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    /// Its scrapes fail, so `up` is 0.
    Unreachable,
    /// It leaves service discovery, so `up` vanishes too.
    Undiscovered,
    /// The samples stop without a staleness marker, as they do with remote write.
    Silent,
}

/// The samples of a cluster, by instance and series.
#[derive(Clone)]
struct Cluster(BTreeMap<(&'static str, String), Vec<String>>);

impl Cluster {
    /// A healthy cluster with the series that show whether its nodes are there.
    fn healthy() -> Cluster {
        let mut cluster = Cluster(BTreeMap::new());
        let mut add = |instance, series: &str, value: &str| {
            cluster.0.insert((instance, series.to_owned()), vec![value.to_owned(); END + 1]);
        };
        for &node in CONTROLLERS.iter().chain(BROKERS) {
            for (series, value) in [("up", "1"), ("ottla_build_info", "1"), (WATERMARK, "0"), (VOTERS, "3")] {
                add(node, series, value);
            }
        }
        for &node in CONTROLLERS {
            add(node, ACTIVE, if node == CONTROLLERS[0] { "1" } else { "0" });
            add(node, FENCED, "0");
        }
        add(EXPORTER, "up", "1");
        add(EXPORTER, "ottla_metrics_groups_age_seconds", "0");
        add(EXPORTER, r#"kafka_consumergroup_lag{consumergroup="g",topic="t""#, "9");
        add(BROKERS[0], "process_max_fds", "100");
        add(BROKERS[0], "ottla_scrub_interval_seconds", "100");
        CONTROLLERS
            .iter()
            .chain(BROKERS)
            .fold(cluster, |it, node| it.set(node, WATERMARK, "+", 0..usize::MAX))
    }

    /// Gives a series a value during these minutes. A new series is 0 at other times.
    fn set(mut self, instance: &'static str, series: &str, value: &str, minutes: Range<usize>) -> Cluster {
        if series == LATENCY {
            let buckets = [r#",le="5""#, r#",le="+Inf""#].map(|bound| format!("{series}{bound}"));
            return buckets.iter().fold(self, |it, bucket| it.set(instance, bucket, value, minutes.clone()));
        }
        let samples = self.0.entry((instance, series.to_owned())).or_insert(vec!["0".to_owned(); END + 1]);
        for (minute, sample) in samples.iter_mut().enumerate().filter(|(at, _)| minutes.contains(at)) {
            *sample = if value == "+" { minute.to_string() } else { value.to_owned() };
        }
        self
    }

    fn lose(mut self, instances: &[&str], loss: Loss, minutes: Range<usize>) -> Cluster {
        for ((_, series), samples) in self.0.iter_mut().filter(|(key, _)| instances.contains(&key.0)) {
            for (minute, sample) in samples.iter_mut().enumerate().filter(|(at, _)| minutes.contains(at)) {
                *sample = match loss {
                    Loss::Unreachable if series == "up" => "0",
                    Loss::Unreachable | Loss::Undiscovered if minute == minutes.start => "stale",
                    _ => "_",
                }
                .to_owned();
            }
        }
        self
    }

    /// From `FAULT` on, only every third scrape of these nodes succeeds, which is too often for `for: 2m`.
    fn crash_loop(self, instances: &[&str]) -> Cluster {
        (FAULT..END).step_by(3).fold(self, |it, at| it.lose(instances, Loss::Unreachable, at..at + 2))
    }

    fn only(mut self, instances: &[&str]) -> Cluster {
        self.0.retain(|(instance, _), _| instances.contains(instance));
        self
    }

    /// The brokers keep reporting the last leader, but their metadata log no longer grows.
    fn without_leader(self) -> Cluster {
        BROKERS.iter().fold(self, |it, broker| it.set(broker, WATERMARK, "5", FAULT..usize::MAX))
    }

    fn series(&self, namespace: &str, job: &str) -> Vec<Value> {
        let series = self.0.iter().map(|((instance, series), samples)| {
            let job = if *instance == EXPORTER { format!("{job}-exporter") } else { job.to_owned() };
            let separator = if series.contains('{') { ',' } else { '{' };
            let labels = format!(r#"namespace="{namespace}",job="{job}",instance="{instance}""#);
            json!({"series": format!("{series}{separator}{labels}}}"), "values": samples.join(" ")})
        });
        series.collect()
    }
}

#[derive(Default)]
struct Tests {
    list: Vec<Value>,
    fired: BTreeSet<&'static str>,
}

impl Tests {
    /// Expects exactly these alerts in the last minute, all of them for the faulty cluster.
    fn add(&mut self, name: String, faulty: &Cluster, alerts: &[&'static str]) {
        self.add_query(name, faulty, r#"ALERTS{alertstate="firing"}"#, alerts);
    }

    /// Expects that no alert fires at any time.
    fn add_quiet(&mut self, name: String, cluster: &Cluster) {
        self.add_query(name, cluster, r#"count_over_time(ALERTS{alertstate="firing"}[1h])"#, &[]);
    }

    fn add_query(&mut self, name: String, faulty: &Cluster, query: &str, alerts: &[&'static str]) {
        let healthy = Cluster::healthy();
        let series =
            [faulty.series("a", "kafka"), healthy.series("b", "kafka"), healthy.series("a", "other")]
                .concat();
        let sample = |alert: &&str| {
            let job = if alert.starts_with("OttlaConsumerLag") { "kafka-exporter" } else { "kafka" };
            json!({"labels": format!(r#"{{alertname="{alert}",namespace="a",job="{job}"}}"#), "value": 1})
        };
        let check = json!({
            "expr": format!("group by (alertname, namespace, job) ({query})"),
            "eval_time": format!("{END}m"),
            "exp_samples": alerts.iter().map(sample).collect::<Vec<_>>(),
        });
        self.list.push(
            json!({"name": name, "interval": "1m", "input_series": series, "promql_expr_test": [check]}),
        );
        self.fired.extend(alerts);
    }

    fn run(&self, rules: &str) -> Result<()> {
        let dir = scratch("monitoring-vanishing")?;
        fs::write(dir.join("alerts.yaml"), rules)?;
        // JSON is valid YAML.
        fs::write(
            dir.join("tests.yaml"),
            json!({"rule_files": ["alerts.yaml"], "tests": self.list}).to_string(),
        )?;
        let output =
            process::capture(promtool()?.args(["test", "rules"]).arg(dir.join("tests.yaml")), TIMEOUT)?;
        ensure!(output.status.success(), "{}{}", output.stdout, output.stderr);
        Ok(())
    }
}

/// Each rule fires on its bad value. When that value vanishes with its target, another alert takes over.
fn bad_values(tests: &mut Tests, loss: Loss) {
    const LOST: Range<usize> = 22..usize::MAX;
    for &(alert, instance, series, value) in BAD_VALUES {
        let bad = Cluster::healthy().set(instance, series, value, FAULT..usize::MAX);
        if loss == Loss::Unreachable {
            tests.add(format!("{alert} on a bad value"), &bad, &[alert]);
        }
        let lost = bad.lose(&[instance], loss, LOST);
        let (lost, successor) = match instance {
            EXPORTER => (lost, "OttlaConsumerLagUnknown"),
            "broker-0" => (lost.set(CONTROLLERS[0], FENCED, "1", LOST), "OttlaBrokerFenced"),
            _ => (lost.set(CONTROLLERS[1], ACTIVE, "1", LOST), "OttlaControllerMissing"),
        };
        let mut alerts = vec![successor];
        if loss == Loss::Unreachable && instance != EXPORTER {
            alerts.push("OttlaNodeDown");
        }
        tests.add(format!("{alert} when its target is {loss:?}"), &lost, &alerts);
    }
}

fn outages(tests: &mut Tests, loss: Loss) {
    let all = [CONTROLLERS, BROKERS].concat();
    let mut alerts = vec!["OttlaNoActiveController"];
    alerts.extend((loss == Loss::Unreachable).then_some("OttlaNodeDown"));
    let lost = Cluster::healthy().lose(CONTROLLERS, loss, FAULT..usize::MAX);
    tests.add(format!("every controller is {loss:?}"), &lost, &alerts);
    alerts.push("OttlaClusterDown");
    let lost = Cluster::healthy().lose(&all, loss, FAULT..usize::MAX);
    tests.add(format!("every node is {loss:?}"), &lost, &alerts);
    let back = Cluster::healthy().lose(&all, loss, FAULT..30).lose(&[EXPORTER], loss, FAULT..30);
    tests.add(format!("every node is back after being {loss:?}"), &back, &[]);
}

/// Outages that last longer than the rules remember.
fn long_outages(tests: &mut Tests, loss: Loss) {
    let mut alerts = vec!["OttlaNoActiveController"];
    alerts.extend((loss == Loss::Unreachable).then_some("OttlaNodeDown"));
    let lost = Cluster::healthy().lose(CONTROLLERS, loss, FAULT..usize::MAX);
    tests.add(format!("every controller stays {loss:?}"), &lost.without_leader(), &alerts);

    // A cluster without targets counts as deleted by then.
    let lost =
        Cluster::healthy().lose(&[CONTROLLERS, BROKERS, &[EXPORTER]].concat(), loss, FAULT..usize::MAX);
    let lasting = ["OttlaClusterDown", "OttlaNodeDown", "OttlaConsumerLagUnknown"];
    tests.add(
        format!("every node stays {loss:?}"),
        &lost,
        if loss == Loss::Unreachable { &lasting } else { &[] },
    );
}

fn planned_changes(tests: &mut Tests, loss: Loss) {
    // Each node misses two scrapes. When the active controller stops, one scrape falls into the election.
    let mut rolled = Cluster::healthy().set(CONTROLLERS[0], ACTIVE, "0", FAULT..usize::MAX);
    rolled = rolled.set(CONTROLLERS[2], ACTIVE, "1", FAULT + 1..FAULT + 6);
    rolled = rolled.set(CONTROLLERS[1], ACTIVE, "1", FAULT + 6..usize::MAX);
    for (index, node) in [CONTROLLERS, BROKERS, &[EXPORTER]].concat().into_iter().enumerate() {
        let start = FAULT + 3 * index;
        rolled = rolled.lose(&[node], loss, start..start + 2);
    }
    tests.add_quiet(format!("a rolling restart, {loss:?} meanwhile"), &rolled);

    if loss != Loss::Unreachable {
        let smaller = Cluster::healthy().set(CONTROLLERS[0], VOTERS, "2", FAULT + 2..usize::MAX);
        let smaller = smaller.lose(&[CONTROLLERS[2], BROKERS[1]], loss, FAULT..usize::MAX);
        tests.add_quiet(format!("a scale-down, {loss:?} afterwards"), &smaller);
    }
}

fn crash_loops(tests: &mut Tests) {
    let node = &BROKERS[..1];
    let single = Cluster::healthy().only(node);
    let alerts = ["OttlaClusterDown", "OttlaNodeDown"];
    tests.add("the only node is in a crash loop".to_owned(), &single.clone().crash_loop(node), &alerts);
    tests.add("one node is in a crash loop".to_owned(), &Cluster::healthy().crash_loop(node), &alerts[1..]);
    let restarted = [5, 11, 17].iter().fold(single, |it, &at| it.lose(node, Loss::Unreachable, at..at + 2));
    tests.add_quiet("the only node is restarted three times".to_owned(), &restarted);
}

/// Prometheus has only ever seen failed scrapes.
fn no_history(tests: &mut Tests) {
    const LABELED: &str = r#"up{ottla_target="node""#;
    let down = |series| Cluster(BTreeMap::new()).set(BROKERS[0], series, "0", 0..0);
    tests.add("no labeled target was ever up".to_owned(), &down(LABELED), &["OttlaClusterDown"]);
    tests.add_quiet("the target of an unknown job was never up".to_owned(), &down("up"));
    let grown = Cluster::healthy().set("broker-2", LABELED, "0", 0..0);
    tests.add_quiet("only a new labeled target was never up".to_owned(), &grown);
    tests.list.push(json!({
        "name": "no target of the job ottla was ever up",
        "input_series": [{"series": r#"up{job="ottla"}"#, "values": "0x5"}],
        "promql_expr_test": [{
            "expr": r#"count(ALERTS{alertname="OttlaClusterDown",alertstate="firing"})"#,
            "eval_time": "5m",
            "exp_samples": [{"labels": "{}", "value": 1}],
        }],
    }));
}

fn active_controllers(tests: &mut Tests) {
    let two = Cluster::healthy().set(CONTROLLERS[1], ACTIVE, "1", FAULT..usize::MAX);
    tests.add("two controllers are active".to_owned(), &two, &["OttlaMultipleActiveControllers"]);
    // Each leader's last sample is 1, and no staleness marker follows it.
    let failed_over = two
        .lose(&CONTROLLERS[..1], Loss::Silent, FAULT..FAULT + 4)
        .set(CONTROLLERS[0], ACTIVE, "0", FAULT + 4..usize::MAX)
        .set(CONTROLLERS[1], ACTIVE, "0", FAULT + 4..usize::MAX)
        .lose(&CONTROLLERS[1..2], Loss::Silent, FAULT + 4..FAULT + 8)
        .set(CONTROLLERS[2], ACTIVE, "1", FAULT + 4..usize::MAX);
    tests.add_quiet("two failovers in a row".to_owned(), &failed_over);
}

/// Partition 1 is assigned to the group `new`, and has old records but no committed offset.
fn uncommitted_partitions(tests: &mut Tests) {
    const ALWAYS: Range<usize> = 0..usize::MAX;
    const HIGH: &[&str] = &["OttlaConsumerLagHigh"];
    let series = |name: &str, group: &str, partition: u8| {
        format!(r#"{name}{{consumergroup="{group}",topic="t",partition="{partition}""#)
    };
    let offset = |group, partition| series("kafka_consumergroup_current_offset", group, partition);
    let lag = series("kafka_consumergroup_lag", "new", 1);
    let never = Cluster::healthy()
        .set(EXPORTER, &lag, "50", ALWAYS)
        .set(EXPORTER, &series("ottla_consumergroup_lag_seconds", "new", 1), "9000", ALWAYS)
        .set(EXPORTER, &offset("another", 1), "7", ALWAYS);
    tests.add("a group has never committed".to_owned(), &never, HIGH);
    let console = Cluster::healthy()
        .set(EXPORTER, &series("kafka_consumergroup_lag", "console-consumer-1", 1), "50", ALWAYS)
        .set(EXPORTER, &series("ottla_consumergroup_lag_seconds", "console-consumer-1", 1), "9000", ALWAYS);
    tests.add_quiet("a console consumer is running".to_owned(), &console);

    let quiet = never.set(EXPORTER, &offset("new", 0), "7", ALWAYS);
    tests.add_quiet("an uncommitted partition is quiet".to_owned(), &quiet);
    let retain = |cluster: Cluster| cluster.set(EXPORTER, &lag, "20", 20..usize::MAX);
    tests.add_quiet("retention shortens a quiet partition".to_owned(), &retain(quiet.clone()));
    let written = quiet.clone().set(EXPORTER, &lag, "51", FAULT..usize::MAX);
    tests.add("an uncommitted partition has received a record".to_owned(), &written, HIGH);
    tests.add("retention shortens it after that".to_owned(), &retain(written), HIGH);
    let committed = quiet.set(EXPORTER, &offset("new", 1), "7", ALWAYS);
    tests.add("a committed partition has a constant lag".to_owned(), &committed, HIGH);
}

/// The backup `b` runs as the instance `backup-0`, and later as `backup-1`.
fn backups(tests: &mut Tests, long: &mut Tests) {
    const GAPS: &str = r#"ottla_backup_gaps_total{backup="b""#;
    const DOWN: &[&str] = &["OttlaBackupDown"];
    const FIRST: &[&str] = &["backup-0"];
    const LATER: Range<usize> = FAULT..usize::MAX;
    let with = |cluster: Cluster, instance| {
        let series = [("up", "1"), (RESTORE_POINT, "2"), (GAPS, "3")];
        series.iter().fold(cluster, |it, (series, value)| it.set(instance, series, value, 0..usize::MAX))
    };
    let running = with(Cluster::healthy(), FIRST[0]);
    tests.add_quiet("a backup with earlier gaps is running".to_owned(), &running);
    let old = running.clone().set(FIRST[0], RESTORE_POINT, "400", LATER);
    tests.add("the restore point is old".to_owned(), &old, &["OttlaRestorePointOld"]);
    let partial = running.clone().set(FIRST[0], r#"ottla_backup_failed_topics{backup="b""#, "1", LATER);
    tests.add("the restore points lack a topic".to_owned(), &partial, &["OttlaBackupTopicsFailed"]);
    tests.add("the backup is in a crash loop".to_owned(), &running.clone().crash_loop(FIRST), DOWN);
    for loss in [Loss::Unreachable, Loss::Undiscovered, Loss::Silent] {
        let lost = running.clone().lose(FIRST, loss, LATER);
        tests.add(format!("the backup is {loss:?}"), &lost, DOWN);
        long.add(
            format!("the backup stays {loss:?}"),
            &lost,
            if loss == Loss::Unreachable { DOWN } else { &[] },
        );
    }
    let moved = with(running.lose(FIRST, Loss::Undiscovered, LATER), "backup-1");
    let moved = moved.lose(&["backup-1"], Loss::Undiscovered, 0..FAULT + 2);
    tests.add_quiet("the backup moves to another instance".to_owned(), &moved);
    let overtaken = moved.set("backup-1", GAPS, "4", FAULT + 2..usize::MAX);
    tests.add("its first sample there has a new gap".to_owned(), &overtaken, &["OttlaBackupGap"]);
    let never = Cluster::healthy().set(FIRST[0], r#"up{ottla_target="backup""#, "0", 0..0);
    tests.add("a labeled backup was never up".to_owned(), &never, DOWN);
}

fn idle_mirrors(tests: &mut Tests) {
    let set = |cluster: Cluster, series: &str, value| cluster.set(BROKERS[0], series, value, 0..usize::MAX);
    let state = |mirror, state| format!(r#"ottla_mirror_state{{mirror="{mirror}",state="{state}""#);
    let behind = set(set(Cluster::healthy(), MIRROR_POINT, "400"), MIRROR_LAG, "2000000");
    tests.add_quiet("a mirror is paused".to_owned(), &set(behind.clone(), &state("m", "paused"), "1"));
    let stopped = set(set(behind.clone(), MIRROR_FAILED, "1"), &state("m", "stopped"), "1");
    tests.add_quiet("a mirror is stopped".to_owned(), &stopped);
    let other = set(set(behind, &state("m", "paused"), "0"), &state("other", "paused"), "1");
    tests.add("another mirror is paused".to_owned(), &other, &["OttlaMirrorPointOld", "OttlaMirrorLagHigh"]);
}

pub fn run() -> Result<()> {
    let (mut tests, mut long) = (Tests::default(), Tests::default());
    for loss in [Loss::Unreachable, Loss::Undiscovered, Loss::Silent] {
        bad_values(&mut tests, loss);
        outages(&mut tests, loss);
        planned_changes(&mut tests, loss);
        long_outages(&mut long, loss);
    }
    crash_loops(&mut tests);
    no_history(&mut tests);
    active_controllers(&mut tests);
    uncommitted_partitions(&mut tests);
    backups(&mut tests, &mut long);
    idle_mirrors(&mut tests);
    let brokers = Cluster::healthy().only(&[BROKERS, &[EXPORTER]].concat());
    tests.add_quiet("the controllers are not scraped".to_owned(), &brokers);
    let name = "the controllers are not scraped, and none leads".to_owned();
    tests.add(name, &brokers.without_leader(), &["OttlaNoActiveController"]);

    let rules = fs::read_to_string(super::packaged("alerts.yaml"))?;
    let shipped: BTreeSet<&str> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    ensure!(shipped == tests.fired, "not both shipped and tested: {:?}", &shipped ^ &tests.fired);
    println!("      {} scenarios", tests.list.len() + long.list.len());
    // Evaluating a whole day would take minutes.
    long.run(&rules.replace("[1d]", "[25m]"))?;
    tests.run(&rules)
}
