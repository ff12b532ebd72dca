//! Renders metrics as Prometheus text 0.0.4, or as OpenMetrics 1.0 if the scraper requests it.
//!
//! No metrics library is used: values are read from their source on each scrape, so there is no registry, and
//! both formats keep the names that Apache Kafka dashboards expect.

use std::collections::HashSet;
use std::fmt::Write as _;

use hyper::header::{ACCEPT, HeaderMap};

use crate::observed::{MetricSample, MetricType, MonitoredNode};
use crate::offset_metrics::OffsetSnapshot;

/// The sums that clients push. As an OpenMetrics counter, this family would have the same name as the gauge `ottla_client_metric`,
/// and could not have the negative values that a client may send.
const CLIENT_TOTALS: &str = "ottla_client_metric_total";

/// A metrics exposition format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// Prometheus text format 0.0.4.
    Text,
    /// OpenMetrics.
    OpenMetrics,
}

impl Format {
    /// Selects OpenMetrics if the Accept header names it, and Prometheus text otherwise.
    pub(crate) fn wanted(headers: &HeaderMap) -> Format {
        let mut accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        match accepted.any(|value| value.contains("application/openmetrics-text")) {
            true => Format::OpenMetrics,
            false => Format::Text,
        }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Format::Text => "text/plain; version=0.0.4; charset=utf-8",
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// The metrics that a scrape selects. Cluster metrics are identical on every node, so a scraper that sums
/// over nodes should collect them only once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MetricScope {
    All,
    Node,
    Cluster,
}

impl MetricScope {
    /// Parses the `only` query parameter.
    pub(crate) fn read(only: Option<&str>) -> Result<MetricScope, String> {
        match only {
            None => Ok(MetricScope::All),
            Some("node") => Ok(MetricScope::Node),
            Some("cluster") => Ok(MetricScope::Cluster),
            Some(other) => Err(format!("invalid only={other}: use node or cluster, or omit it for both\n")),
        }
    }

    /// Returns whether a family is in this scope. Cluster families have kafka_exporter's names, except the
    /// one that counts omitted groups.
    fn has(self, family: &str) -> bool {
        let of_cluster = family == "kafka_brokers"
            || ["kafka_broker_", "kafka_topic_", "kafka_consumergroup_", "ottla_metrics_groups_"]
                .iter()
                .any(|start| family.starts_with(start));
        self == MetricScope::All || of_cluster == (self == MetricScope::Cluster)
    }
}

/// Renders the node's metrics and the cluster's offset metrics. If `visible_topics` is set, the node's
/// metrics of other topics are omitted.
pub(crate) fn text(
    node: &dyn MonitoredNode,
    survey: Option<&OffsetSnapshot>,
    (scope, visible_topics): (MetricScope, Option<&HashSet<String>>),
    format: Format,
) -> String {
    let mut page = Page::new(format);
    let is_visible = |sample: &MetricSample<'_>| {
        let topic = sample.labels.iter().find(|(key, _)| *key == "topic").map(|(_, topic)| *topic);
        visible_topics.is_none_or(|visible_topics| topic.is_none_or(|topic| visible_topics.contains(topic)))
    };
    node.measure(&mut |sample| {
        if is_visible(&sample)
            && scope.has(sample.name)
            && !survey.is_some_and(|survey| survey.replaces(sample.name))
        {
            page.add(&sample);
        }
    });
    if let Some(survey) = survey {
        survey.emit(&mut |sample| {
            if scope.has(sample.name) {
                page.add(&sample);
            }
        });
    }
    page.end()
}

struct Page {
    out: String,
    family: &'static str,
    format: Format,
}

impl Page {
    fn new(format: Format) -> Page {
        Page { out: String::with_capacity(8 * 1024), family: "", format }
    }

    fn add(&mut self, sample: &MetricSample<'_>) {
        if self.family != sample.name {
            self.family = sample.name;
            let (name, kind) = match (self.format, sample.kind) {
                (_, MetricType::Gauge) => (sample.name, "gauge"),
                (Format::Text, MetricType::Counter) => (sample.name, "counter"),
                (Format::OpenMetrics, MetricType::Counter) if sample.name == CLIENT_TOTALS => {
                    (sample.name, "unknown")
                }
                // In OpenMetrics a counter's family is named without the suffix of its samples.
                (Format::OpenMetrics, MetricType::Counter) => {
                    (sample.name.strip_suffix("_total").unwrap_or(sample.name), "counter")
                }
            };
            let _ = writeln!(self.out, "# HELP {name} {}", sample.help);
            let _ = writeln!(self.out, "# TYPE {name} {kind}");
        }
        self.out.push_str(sample.name);
        for (at, (key, value)) in sample.labels.iter().enumerate() {
            self.out.push(if at == 0 { '{' } else { ',' });
            self.out.push_str(key);
            self.out.push_str("=\"");
            escape(value, &mut self.out);
            self.out.push('"');
        }
        if !sample.labels.is_empty() {
            self.out.push('}');
        }
        let _ = match sample.value {
            f64::INFINITY => writeln!(self.out, " +Inf"),
            f64::NEG_INFINITY => writeln!(self.out, " -Inf"),
            value => writeln!(self.out, " {value}"),
        };
    }

    fn end(mut self) -> String {
        if self.format == Format::OpenMetrics {
            self.out.push_str("# EOF\n");
        }
        self.out
    }
}

/// Escapes a label value.
fn escape(value: &str, out: &mut String) {
    for c in value.chars() {
        match c {
            '\\' => out.push_str("\\\\"),
            '"' => out.push_str("\\\""),
            '\n' => out.push_str("\\n"),
            c => out.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(format: Format) -> String {
        let mut page = Page::new(format);
        let mut add = |name, kind, labels: &[(&str, &str)], value| {
            page.add(&MetricSample { name, help: "What it is.", kind, labels, value });
        };
        add("in_total", MetricType::Counter, &[("topic", "a\"b\\c\nd")], 3.0);
        add("in_total", MetricType::Counter, &[("topic", "e"), ("partition", "0")], 0.0);
        add("led", MetricType::Gauge, &[], 2.5);
        add("end", MetricType::Gauge, &[], 1e15);
        page.end()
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
        let mut page = Page::new(Format::OpenMetrics);
        for (name, kind) in [(CLIENT_TOTALS, MetricType::Counter), ("ottla_client_metric", MetricType::Gauge)]
        {
            page.add(&MetricSample { name, help: "Help.", kind, labels: &[], value: f64::NEG_INFINITY });
        }
        let text = page.end();
        assert!(
            text.contains("# TYPE ottla_client_metric_total unknown\nottla_client_metric_total -Inf\n"),
            "{text}"
        );
        assert!(text.contains("# TYPE ottla_client_metric gauge\n"), "{text}");
    }

    #[test]
    fn offset_metrics_are_not_duplicated() {
        struct Leads;
        impl MonitoredNode for Leads {
            fn standing(&self) -> crate::observed::NodeStatus {
                crate::health::tests::standing()
            }
            fn measure(&self, emit: &mut dyn FnMut(MetricSample<'_>)) {
                let name = "kafka_topic_partition_current_offset";
                let labels = &[("topic", "t"), ("partition", "1")];
                emit(MetricSample { name, help: "Here.", kind: MetricType::Gauge, labels, value: 1.0 });
            }
            fn way_in(&self) -> Option<crate::observed::LocalEndpoint> {
                None
            }
        }
        let survey = crate::offset_metrics::tests::survey();
        let all = text(&Leads, Some(&survey), (MetricScope::All, None), Format::Text);
        assert_eq!(all.matches("# TYPE kafka_topic_partition_current_offset gauge").count(), 1, "{all}");
        assert!(all.contains("current_offset{topic=\"t\",partition=\"1\"} 2\n"), "{all}");
        assert!(text(&Leads, None, (MetricScope::All, None), Format::Text).contains("partition=\"1\"} 1\n"));
        assert_eq!(text(&Leads, Some(&survey), (MetricScope::Node, None), Format::Text), "");
        let others = HashSet::from(["u".to_owned()]);
        assert_eq!(
            text(&Leads, None, (MetricScope::All, Some(&others)), Format::Text),
            "",
            "of topics that are not seen"
        );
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
}
