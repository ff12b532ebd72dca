//! Tests of the text that a scrape returns, against stub nodes.

use super::*;
use crate::observed::{LocalEndpoint, NodeStatus};

type Emit<'a> = dyn FnMut(&'static str, MetricType, &[(&str, &str)], f64) + 'a;

struct Stub {
    names: &'static str,
    samples: fn(&mut Emit<'_>),
    has_histograms: bool,
}

fn stub(samples: fn(&mut Emit<'_>)) -> Stub {
    Stub { names: "strimzi", samples, has_histograms: false }
}

impl LocalNode for Stub {
    fn status(&self) -> NodeStatus {
        crate::health::tests::running()
    }

    fn measure(&self, emit: &mut dyn FnMut(MetricSample<'_>)) {
        (self.samples)(&mut |name, kind, labels, value| {
            emit(MetricSample { name, help: "What it is.", kind, labels, value });
        });
    }

    fn histograms(&self, emit: &mut dyn FnMut(HistogramSample<'_>)) {
        if self.has_histograms {
            emit(HistogramSample::new(
                "t_seconds",
                "Time.",
                &[("a", "b")],
                &[(0.00005, 1), (2.0, 3)],
                4,
                9.5,
            ));
            emit(HistogramSample::new("t_seconds", "Time.", &[], &[], 0, 0.0));
        }
    }

    fn metric_names(&self) -> &str {
        self.names
    }

    fn local_endpoint(&self) -> Option<LocalEndpoint> {
        None
    }
}

const ALL: Scrape<'_> =
    Scrape { format: Format::Text, scope: MetricScope::All, offsets: None, visibility: None };

fn text(node: &Stub, scrape: Scrape<'_>) -> String {
    let page = capture(node, scrape, &mut Derived::default());
    let (length, text) = (page.length, page.collect::<String>());
    assert_eq!(length, text.len(), "Content-Length");
    text
}

fn page(format: Format) -> String {
    let node = stub(|add| {
        add("in_total", MetricType::Counter, &[("topic", "a\"b\\c\nd")], 3.0);
        add("in_total", MetricType::Counter, &[("topic", "e"), ("partition", "0")], -0.0);
        add("led", MetricType::Gauge, &[], 2.5);
        add("end", MetricType::Gauge, &[], 1e15);
    });
    text(&node, Scrape { format, ..ALL })
}

#[test]
fn the_text_format_names_a_family_once() {
    assert_eq!(
        page(Format::Text),
        "# HELP in_total What it is.\n# TYPE in_total counter\nin_total{topic=\"a\\\"b\\\\c\\nd\"} 3\n\
             in_total{topic=\"e\",partition=\"0\"} 0\n# HELP led What it is.\n# TYPE led gauge\nled 2.5\n\
             # HELP end What it is.\n# TYPE end gauge\nend 1000000000000000\n"
    );
}

#[test]
fn open_metrics_ends_with_eof_and_family_names_have_no_suffix() {
    let text = page(Format::OpenMetrics);
    assert!(text.contains("# TYPE in counter\nin_total{"), "{text}");
    assert!(text.ends_with("\n# EOF\n"), "{text}");
}

#[test]
fn the_sums_and_gauges_of_clients_are_different_families() {
    let node = stub(|add| {
        add(CLIENT_TOTALS, MetricType::Counter, &[], f64::NEG_INFINITY);
        add("ottla_client_metric", MetricType::Gauge, &[], f64::NAN);
    });
    let text = text(&node, Scrape { format: Format::OpenMetrics, ..ALL });
    assert!(
        text.contains("# TYPE ottla_client_metric_total unknown\nottla_client_metric_total -Inf\n"),
        "{text}"
    );
    assert!(text.contains("# TYPE ottla_client_metric gauge\nottla_client_metric NaN\n"), "{text}");
}

#[test]
fn offset_metrics_are_not_duplicated() {
    let node = stub(|add| {
        add(
            "kafka_topic_partition_current_offset",
            MetricType::Gauge,
            &[("topic", "t"), ("partition", "1")],
            1.0,
        );
    });
    let snapshot = crate::offset_metrics::tests::snapshot();
    let with_offsets = Scrape { offsets: Some(&snapshot), ..ALL };
    let all = text(&node, with_offsets);
    assert_eq!(all.matches("kafka_topic_partition_current_offset{topic=\"t\",partition=\"1\"}").count(), 1);
    assert!(all.contains("current_offset{topic=\"t\",partition=\"1\"} 2\n"), "{all}");
    assert!(text(&node, ALL).contains("partition=\"1\"} 1\n"));
    assert_eq!(text(&node, Scrape { scope: MetricScope::Node, ..with_offsets }), "");
    let others = ["u".to_owned()].into();
    assert_eq!(
        text(
            &node,
            Scrape { visibility: Some(&Visibility { topics: others, ..Visibility::default() }), ..ALL }
        ),
        "",
        "a hidden topic"
    );
}

#[test]
fn histograms_are_the_same_in_both_formats() {
    let node = Stub { has_histograms: true, ..stub(|_| {}) };
    let expected = r#"# HELP t_seconds Time.
# TYPE t_seconds histogram
t_seconds_bucket{a="b",le="0.00005"} 1
t_seconds_bucket{a="b",le="2.0"} 3
t_seconds_bucket{a="b",le="+Inf"} 4
t_seconds_count{a="b"} 4
t_seconds_sum{a="b"} 9.5
t_seconds_bucket{le="+Inf"} 0
t_seconds_count 0
t_seconds_sum 0
"#;
    assert_eq!(text(&node, ALL), expected);
    assert_eq!(text(&node, Scrape { format: Format::OpenMetrics, ..ALL }), format!("{expected}# EOF\n"));
    assert_eq!(text(&node, Scrape { scope: MetricScope::Cluster, ..ALL }), "");
}

#[test]
fn confluent_names_change_types_and_labels() {
    let node = stub(|add| {
        add("kafka_server_brokertopicmetrics_bytesin_total", MetricType::Counter, &[("topic", "t")], 7.0);
        for (resource, client) in [("Produce", "a"), ("Fetch", "a"), ("Produce", "b")] {
            let labels = [("resource", resource), ("user", "u"), ("clientId", client)];
            add("kafka_server_quota_byte_rate", MetricType::Gauge, &labels, 5.0);
        }
    });
    assert!(text(&node, ALL).contains("quota_byte_rate{resource=\"Fetch\",user=\"u\",clientId=\"a\"} 5\n"));
    let text = text(&Stub { names: "confluent", ..node }, ALL);
    assert_eq!(
        text.lines().filter(|line| !line.starts_with("# HELP")).collect::<Vec<_>>(),
        [
            "# TYPE kafka_server_brokertopicmetrics_bytesinpersec untyped",
            r#"kafka_server_brokertopicmetrics_bytesinpersec{topic="t"} 7"#,
            "# TYPE kafka_server_produce_byte_rate gauge",
            r#"kafka_server_produce_byte_rate{user="u",client_id="a"} 5"#,
            r#"kafka_server_produce_byte_rate{user="u",client_id="b"} 5"#,
            "# TYPE kafka_server_fetch_byte_rate gauge",
            r#"kafka_server_fetch_byte_rate{user="u",client_id="a"} 5"#,
        ]
    );
}

/// These are the families that a node reports for each partition that it leads in a large cluster.
#[test]
fn a_page_of_100_000_partitions_is_compact_and_sent_in_chunks() {
    let node = stub(|add| {
        for name in [
            "kafka_topic_partition_leader",
            "kafka_topic_partition_leader_is_preferred",
            "kafka_topic_partition_replicas",
            "kafka_topic_partition_in_sync_replica",
            "kafka_topic_partition_under_replicated_partition",
        ] {
            for topic in (0..1_000).map(|topic| format!("orders-of-region-{topic}")) {
                for partition in 0..100 {
                    add(
                        name,
                        MetricType::Gauge,
                        &[("topic", &topic), ("partition", &partition.to_string())],
                        3.0,
                    );
                }
            }
        }
    });
    let page = capture(&node, ALL, &mut Derived::default());
    let (length, memory) = (page.length, page.memory);
    assert!(length > 40 << 20 && memory < 12 << 20, "{memory} bytes for a text of {length}");
    let (mut lines, mut bytes) = (0, 0);
    for chunk in page {
        assert!(chunk.len() < page::CHUNK_BYTES + 1024 && chunk.ends_with('\n'));
        (lines, bytes) = (lines + chunk.lines().count(), bytes + chunk.len());
    }
    assert_eq!((lines, bytes), (5 * 100_002, length));
}

#[test]
fn scraper_gets_the_requested_format() {
    let wanted = |accept: &str| {
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, accept.parse().expect("a value"));
        Format::wanted(&headers)
    };
    let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.4";
    assert_eq!(wanted(prometheus), Format::OpenMetrics);
    assert_eq!(wanted("*/*"), Format::Text);
    assert_eq!(Format::wanted(&HeaderMap::new()), Format::Text);
}
