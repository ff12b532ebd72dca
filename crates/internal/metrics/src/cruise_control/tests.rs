//! Tests of the values and the format of Cruise Control's raw metrics.

use ottla_protocol::ApiKey;

use super::*;
use crate::network::RequestKind;

/// Reads a broker whose only traffic is that of the topic `a.b`, which has one partition.
fn reading(seconds: u64, traffic: &TopicTraffic, network: &NetworkMetrics) -> Reading {
    let mut reading = Reading {
        time_ms: 1_000 * seconds as i64,
        uptime: Duration::from_secs(seconds),
        cpu_seconds: Some(seconds as f64 * 0.75),
        cores: 1.5,
        ..Reading::default()
    };
    reading.add_partition((Uuid::from_u128(1), "a.b".into()), 7, 4_096, traffic);
    reading.set_totals(traffic, network);
    reading
}

fn value(metrics: &[RawMetric<'_>], kind: u8) -> Option<f64> {
    metrics.iter().find(|metric| metric.kind == kind).map(|metric| metric.value)
}

#[test]
fn an_idle_broker_reports_every_broker_type_once_and_its_partitions() {
    let (traffic, network) = Default::default();
    let (before, now) = (reading(0, &traffic, &network), reading(60, &traffic, &network));
    let metrics = now.since(&before);
    let mut kinds: Vec<u8> = metrics.iter().map(|metric| metric.kind).collect();
    kinds.sort_unstable();
    let of_topics = [2, 3, 11, 12, 13, 14, 15];
    assert_eq!(kinds, (0..63).filter(|kind| !of_topics.contains(kind)).collect::<Vec<u8>>());
    assert!(metrics.iter().all(|metric| metric.value.is_finite()));
    assert_eq!((value(&metrics, CPU_UTIL), value(&metrics, PARTITION_SIZE)), (Some(0.5), Some(4_096.0)));
}

#[test]
fn an_unknown_cpu_time_is_not_reported() {
    assert_eq!(value(&Reading::default().since(&Reading::default()), CPU_UTIL), None);
}

#[test]
fn rates_cover_the_period_and_fall_back_to_zero() {
    let (traffic, network) = (TopicTraffic::default(), NetworkMetrics::default());
    traffic.bytes_in.add(1_000_000);
    let first = reading(0, &traffic, &network);
    for (at, (counter, ..)) in (1..).zip(TRAFFIC) {
        counter(&traffic).add(at * 10);
    }
    let (second, third) = (reading(10, &traffic, &network), reading(20, &traffic, &network));
    let metrics = second.since(&first);
    let values = |kinds: [u8; 7]| kinds.map(|kind| value(&metrics, kind).unwrap_or(-1.0));
    assert_eq!(values([0, 1, 6, 7, 8, 9, 10]), [1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 7.0]);
    assert_eq!(values([2, 3, 11, 12, 13, 14, 15]), [1.0, 2.0, -1.0, -1.0, 5.0, 6.0, 7.0]);
    assert_eq!(value(&third.since(&second), 2), Some(0.0));
    let restarted = TopicTraffic::default();
    restarted.bytes_in.add(50);
    assert_eq!(value(&reading(30, &restarted, &network).since(&third), 2), Some(5.0));
}

#[test]
fn times_belong_to_their_request_and_phase() {
    let (traffic, network) = (TopicTraffic::default(), NetworkMetrics::default());
    let follower = RequestKind { api: ApiKey::Fetch, is_follower_fetch: true };
    let record = |times_ms: [u64; 6]| {
        let thread = network.thread("network-0");
        thread.lock().count(follower, 12);
        thread.lock().record(follower, times_ms.map(Duration::from_millis));
    };
    record([9_000; 6]);
    let before = reading(0, &traffic, &network);
    record([500, 2, 10, 0, 0, 0]);
    record([100, 2, 30, 0, 0, 0]);
    let now = reading(4, &traffic, &network);
    let metrics = now.since(&before);
    let values = [18, 32, 33, 53, 27, 38, 39, 17, 30].map(|kind| value(&metrics, kind).unwrap());
    assert_eq!(values, [0.5, 500.0, 300.0, 100.0, 2.0, 30.0, 20.0, 0.0, 0.0]);
}

#[test]
fn records_have_cruise_controls_layout() {
    let encode = |kind, scope| RawMetric { kind, time_ms: 0x0102, scope, value: 1.5 }.encode(12);
    let head = |class: u8, kind: u8| [class, 0, kind, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 12];
    let (topic, number): (&[u8], &[u8]) = (b"\0\0\0\x03a_b", b"\x3f\xf8\0\0\0\0\0\0");
    assert_eq!(encode(5, Scope::Broker), (b"12".to_vec(), [&head(0, 5), number].concat()));
    assert_eq!(encode(2, Scope::Topic("a.b")), (b"a_b".to_vec(), [&head(1, 2), topic, number].concat()));
    let partition = [&head(2, 4), topic, &[0, 0, 0, 7], number].concat();
    assert_eq!(encode(4, Scope::Partition("a.b", 7)), (b"12".to_vec(), partition));
}
