//! Tests of how snapshots follow the brokers' responses, and of their metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::TopicPartition;
use tokio::time::Instant;

use super::snapshot::{GroupReport, Listing, OffsetSnapshot, Position, STALE};

const START_MS: i64 = 1_800_000_000_000;

fn at(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

fn group(id: &str, positions: &[Option<Position>]) -> (String, GroupReport) {
    let positions = Some((0..).map(at).zip(positions.iter().copied()).collect());
    (
        id.to_owned(),
        GroupReport { group_type: "any".to_owned(), members: Some(2), positions, assigned: Vec::new() },
    )
}

fn complete(groups: impl IntoIterator<Item = (String, GroupReport)>) -> Listing {
    Listing { groups: groups.into_iter().collect(), is_complete: true, left_out: 0 }
}

fn groups() -> Listing {
    let share = Some(Position::Share { start: 0, lag: 1 });
    complete([group("g", &[7, 2, 5].map(|offset| Some(Position::Committed(offset)))), group("s", &[share])])
}

/// Applies a collection that happens `seconds` after the previous one and finds the first partitions' `ends`.
fn advance(snapshot: &mut OffsetSnapshot, (seconds, now_ms): (u64, i64), listing: Listing, ends: &[i64]) {
    let now = snapshot.at + Duration::from_secs(seconds);
    snapshot.update_groups(listing, now);
    let ends: BTreeMap<_, _> = (0..).map(at).zip(ends.iter().copied()).collect();
    let starts = ends.keys().map(|at| (at.clone(), 1)).collect();
    snapshot.update_partitions((&BTreeSet::from([0, 1, 2].map(at)), true), (starts, ends), (now, now_ms));
}

/// A consumer group and a share group in three partitions. The leader of the third has never responded.
pub(crate) fn snapshot() -> OffsetSnapshot {
    let mut snapshot = OffsetSnapshot::new(Instant::now());
    advance(&mut snapshot, (0, START_MS), groups(), &[10, 2]);
    snapshot
}

/// Returns the samples by name and label values, except the age, which depends on the clock.
fn samples(snapshot: &OffsetSnapshot) -> BTreeMap<String, f64> {
    let mut all = BTreeMap::new();
    snapshot.emit(&mut |sample| {
        let labels: Vec<_> = sample.labels.iter().map(|(_, value)| *value).collect();
        all.insert(format!("{} {}", sample.name, labels.join(",")), sample.value);
    });
    all.remove("ottla_metrics_groups_age_seconds ").expect("the age");
    all
}

#[test]
fn group_metrics_are_reported_by_partition_and_by_topic() {
    let all = samples(&snapshot());
    let of = |name: &str| all.get(&format!("kafka_{name}")).copied();
    assert_eq!(of("consumergroup_members g"), Some(2.0));
    let three = |name| [0, 1, 2].map(|partition| of(&format!("consumergroup_{name} g,t,{partition}")));
    assert_eq!(three("current_offset"), [Some(7.0), Some(2.0), Some(5.0)]);
    assert_eq!(three("lag"), [Some(3.0), Some(0.0), None], "an unknown end is no lag");
    assert_eq!(of("consumergroup_current_offset_sum g,t"), Some(14.0));
    assert_eq!(of("consumergroup_lag_sum g,t"), Some(3.0));
    assert_eq!(of("consumergroup_lag s,t,0"), Some(1.0), "a share group's lag is not end minus start");
    assert_eq!(of("topic_partition_current_offset t,0"), Some(10.0));
    assert_eq!(of("topic_partition_oldest_offset t,0"), Some(1.0));
    assert_eq!(snapshot().lags()["g"], BTreeMap::from([("t".to_owned(), 3)]));
}

#[test]
fn lag_in_seconds_is_the_age_of_the_oldest_unconsumed_record() {
    let mut snapshot = snapshot();
    assert_eq!(snapshot.wanted_lookups(10), BTreeMap::from([(at(0), 0)]));
    advance(&mut snapshot, (30, START_MS + 30_000), groups(), &[11, 2]);
    advance(&mut snapshot, (30, START_MS + 60_000), groups(), &[11, 2]);
    let all = samples(&snapshot);
    let seconds = ["g,t,0", "g,t,1", "s,t,0"].map(|it| all[&format!("ottla_consumergroup_lag_seconds {it}")]);
    assert_eq!(seconds, [60.0, 0.0, 30.0]);
}

#[test]
fn deleted_records_have_no_age() {
    let mut snapshot = OffsetSnapshot::new(Instant::now());
    // Both logs start at offset 1. The first one is empty, and the second gets a record at 60 s.
    for (now_ms, end) in [(0, 1), (30_000, 1), (60_000, 2), (90_000, 2)] {
        let listing = complete([group("g", &[Some(Position::Committed(0)); 2])]);
        advance(&mut snapshot, (30, START_MS + now_ms), listing, &[1, end]);
    }
    let all = samples(&snapshot);
    assert_eq!([0, 1].map(|it| all[&format!("ottla_consumergroup_lag_seconds g,t,{it}")]), [0.0, 30.0]);
    assert_eq!([0, 1].map(|it| snapshot.age_ms(&at(it), 0)), [Some(0), Some(30_000)]);
    assert_eq!(snapshot.group_lags().map(|(_, lag)| lag.seconds).collect::<Vec<_>>(), [30]);
}

#[test]
fn an_assigned_partition_without_a_commit_lags_from_the_log_start() {
    let (mut snapshot, mut now_ms) = (OffsetSnapshot::new(Instant::now()), START_MS);
    let mut step = |members, assigned: &[i32], committed: &[Option<Position>]| {
        let (id, report) = group("g", committed);
        let report = GroupReport { members, assigned: assigned.iter().copied().map(at).collect(), ..report };
        now_ms += 30_000;
        advance(&mut snapshot, (30, now_ms), complete([(id, report)]), &[10]);
        let all = samples(&snapshot);
        ["kafka_consumergroup_current_offset", "kafka_consumergroup_lag", "ottla_consumergroup_lag_seconds"]
            .map(|name| all.get(&format!("{name} g,t,0")).copied())
    };
    assert_eq!(step(Some(1), &[0], &[]), [None, Some(9.0), Some(0.0)]);
    assert_eq!(step(Some(1), &[], &[]), [None, Some(9.0), Some(30.0)], "a rebalance");
    assert_eq!(step(None, &[], &[]), [None, Some(9.0), Some(60.0)], "a failed request");
    assert_eq!(step(Some(0), &[], &[]), [None, Some(9.0), Some(90.0)], "the member has crashed");
    assert_eq!((0..5).map(|_| step(Some(0), &[], &[])).last(), Some([None; 3]), "it has not returned");
    assert_eq!(step(Some(1), &[0], &[Some(Position::Committed(10))]), [Some(10.0), Some(0.0), Some(0.0)]);
}

#[test]
fn the_console_gets_each_groups_lag_and_each_topics_rate() {
    let mut snapshot = snapshot();
    assert!(snapshot.record_rates().is_empty(), "one reading gives no rate");
    advance(&mut snapshot, (30, START_MS + 30_000), groups(), &[40, 32]);
    assert_eq!(snapshot.record_rates(), BTreeMap::from([("t".to_owned(), 2.0)]));
    let lags: Vec<_> = snapshot.group_lags().map(|(id, lag)| (id, lag.records, lag.seconds)).collect();
    assert_eq!(lags, [("g", 63, 30), ("s", 1, 0)]);
    assert_eq!([24, 40].map(|offset| snapshot.age_ms(&at(0), offset)), [Some(15_000), Some(0)]);
    assert_eq!(snapshot.age_ms(&at(2), 0), None);
}

#[test]
fn series_outlast_failed_requests_until_they_are_stale() {
    let mut snapshot = snapshot();
    let before = samples(&snapshot);
    let failed_offsets = ("g".to_owned(), GroupReport { group_type: "any".to_owned(), ..Default::default() });
    let failures = [Listing::default(), Listing::default(), complete([failed_offsets, group("s", &[None])])];
    for listing in failures {
        advance(&mut snapshot, (60, START_MS), listing, &[]);
        assert_eq!(samples(&snapshot), before);
    }
    assert!(snapshot.wanted_lookups(10).is_empty());
    advance(&mut snapshot, (STALE.as_secs(), START_MS), Listing::default(), &[]);
    assert_eq!(samples(&snapshot).len(), 1, "{:?}", samples(&snapshot));
}

#[test]
fn a_group_is_deleted_after_two_listings_without_it() {
    let mut snapshot = snapshot();
    let counts = [complete([]), groups(), complete([]), complete([])].map(|listing| {
        advance(&mut snapshot, (2, START_MS), listing, &[10, 2]);
        snapshot.lags().len()
    });
    assert_eq!(counts, [2, 2, 2, 0]);
}

#[test]
fn a_large_cluster_has_lag_but_no_offsets_of_every_partition() {
    let (mut snapshot, now) = (OffsetSnapshot::new(Instant::now()), Instant::now());
    snapshot.update_groups(groups(), now);
    snapshot.update_partitions(
        (&snapshot.consumed(), false),
        (BTreeMap::new(), [(at(0), 10)].into()),
        (now, START_MS),
    );
    let all = samples(&snapshot);
    assert_eq!(all["kafka_consumergroup_lag g,t,0"], 3.0);
    assert!(!all.keys().any(|name| name.starts_with("kafka_topic_")));
}

#[test]
fn groups_beyond_the_size_limit_are_counted() {
    let positions = [Some(Position::Committed(0)); 9_000];
    let large = ["a", "b"].map(|letter| group(&letter.repeat(1_000), &positions));
    let mut snapshot = OffsetSnapshot::new(Instant::now());
    snapshot.update_groups(complete(large.into_iter().chain(groups().groups)), Instant::now());
    assert_eq!(snapshot.lags().len(), 3);
    assert_eq!(samples(&snapshot)["ottla_metrics_groups_without_figures "], 1.0);
}
