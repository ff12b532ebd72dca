//! Tests with fully specified messages, as a client would encode them.

use super::*;

#[derive(Clone, PartialEq, Message)]
struct MetricsData {
    #[prost(message, repeated, tag = "1")]
    resource_metrics: Vec<ResourceMetrics>,
}

#[derive(Clone, PartialEq, Message)]
struct ResourceMetrics {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scope_metrics: Vec<ScopeMetrics>,
    #[prost(string, tag = "3")]
    schema_url: String,
}

#[derive(Clone, PartialEq, Message)]
struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    metrics: Vec<WholeMetric>,
}

#[derive(Clone, PartialEq, Message)]
struct WholeMetric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "3")]
    unit: String,
    #[prost(message, optional, tag = "5")]
    gauge: Option<Points>,
    #[prost(message, optional, tag = "7")]
    sum: Option<Points>,
}

#[derive(Clone, PartialEq, Message)]
struct Points {
    #[prost(message, repeated, tag = "1")]
    data_points: Vec<WholePoint>,
    #[prost(int32, tag = "2")]
    aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WholePoint {
    #[prost(fixed64, tag = "3")]
    time_unix_nano: u64,
    #[prost(double, optional, tag = "4")]
    as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    as_int: Option<i64>,
    #[prost(message, repeated, tag = "7")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "8")]
    flags: u32,
}

fn attribute(key: &str, value: AnyValue) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(value) }
}

/// Returns a gauge, a delta sum and a cumulative sum.
fn pushed() -> MetricsData {
    let point = |as_double, as_int| WholePoint {
        time_unix_nano: 1_700_000_000_000_000_000,
        as_double,
        as_int,
        attributes: vec![
            attribute("topic", AnyValue { string: Some("orders".to_owned()), ..Default::default() }),
            attribute("partition", AnyValue { int: Some(-3), ..Default::default() }),
        ],
        flags: 0,
    };
    let points = |point, aggregation_temporality, is_monotonic| {
        Some(Points { data_points: vec![point], aggregation_temporality, is_monotonic })
    };
    let metric =
        |name: &str, gauge, sum| WholeMetric { name: name.to_owned(), unit: "ms".to_owned(), gauge, sum };
    let metrics = vec![
        metric("a", points(point(Some(1.5), None), 0, false), None),
        metric("b", None, points(point(None, Some(-2)), 1, true)),
        metric("c", None, points(point(Some(4.0), None), 2, true)),
        metric("d", None, points(point(Some(5.0), None), 2, false)),
    ];
    let scope_metrics = vec![ScopeMetrics { metrics }];
    let text = AnyValue { string: Some("here".to_owned()), ..Default::default() };
    let resource = Some(Resource { attributes: vec![attribute("client_rack", text)] });
    MetricsData {
        resource_metrics: vec![ResourceMetrics { resource, scope_metrics, schema_url: "x".to_owned() }],
    }
}

#[test]
fn data_points_are_visited_with_their_labels() {
    let mut visited = Vec::new();
    let labels = [("topic".to_owned(), "orders".to_owned()), ("partition".to_owned(), "-3".to_owned())];
    points(&pushed().encode_to_vec(), |point| {
        assert_eq!(point.labels.as_deref(), Some(&labels[..]));
        visited.push((point.metric.to_owned(), point.kind, point.value));
    })
    .expect("metrics");
    let expected =
        [("a", Kind::Gauge, 1.5), ("b", Kind::Delta, -2.0), ("c", Kind::Total, 4.0), ("d", Kind::Gauge, 5.0)];
    assert_eq!(visited, expected.map(|(name, kind, value)| (name.to_owned(), kind, value)));
}

#[test]
fn resources_identify_the_client_and_keep_other_fields() {
    let given = of_client(&pushed().encode_to_vec(), &[("client_id", "orders-1")]).expect("metrics");
    let mut given = MetricsData::decode(&given[..]).expect("metrics");
    let resource = given.resource_metrics[0].resource.as_mut().expect("a resource");
    let client = resource.attributes.pop().expect("the client");
    assert_eq!(
        (client.key.as_str(), client.value.and_then(AnyValue::text)),
        ("client_id", Some("orders-1".to_owned()))
    );
    assert_eq!(given, pushed());
    let nothing_often = [0x0a, 0].repeat(100_000);
    assert_eq!(
        of_client(&nothing_often, &[("client_id", "orders-1")]),
        Err(Malformed),
        "it would become large"
    );
}

#[test]
fn truncated_or_foreign_payloads_are_rejected() {
    let whole = pushed().encode_to_vec();
    let read = |bytes: &[u8]| points(bytes, |_| {});
    for length in 1..whole.len() {
        assert_eq!(read(&whole[..length]), Err(Malformed), "{length} bytes");
    }
    assert_eq!(read(b""), Ok(()));
    for wrong in [
        &b"{\"resourceMetrics\":[]}"[..],
        &[0x0a, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f],
        &[0x0b],
    ] {
        assert_eq!(read(wrong), Err(Malformed), "{wrong:?}");
    }
}
