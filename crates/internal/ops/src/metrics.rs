//! Renders metrics as Prometheus text 0.0.4, or as OpenMetrics 1.0 if the scraper requests it.
//!
//! No metrics library is used: values are read from their source on each scrape, so there is no registry, and
//! both formats keep the names that Apache Kafka dashboards expect.

mod names;
mod page;
#[cfg(test)]
mod tests;

use std::sync::{Mutex, PoisonError};

use hyper::header::{ACCEPT, HeaderMap};
use tokio::time::Instant;

use crate::observed::{HistogramSample, LocalNode, MetricSample, MetricType};
use crate::offset_metrics::OffsetSnapshot;
use crate::visibility::Visibility;
use names::{Conversion, Derived, Spelling, snake_case};
use page::{Page, PageBody, PageBuilder, PendingPages, PieceId};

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

    /// Returns whether a family is in this scope. Cluster families have kafka_exporter's names, except Ottla's
    /// own about groups.
    fn has(self, family: &str) -> bool {
        let of_cluster = family == "kafka_brokers"
            || [
                "kafka_broker_",
                "kafka_topic_",
                "kafka_consumergroup_",
                "ottla_cluster_",
                "ottla_consumergroup_",
                "ottla_metrics_groups_",
            ]
            .iter()
            .any(|start| family.starts_with(start));
        self == MetricScope::All || of_cluster == (self == MetricScope::Cluster)
    }
}

/// What one scrape asks for and may see.
#[derive(Clone, Copy)]
pub(crate) struct Scrape<'a> {
    pub(crate) format: Format,
    pub(crate) scope: MetricScope,
    /// The cluster's offsets and groups, as the scraper's user sees them.
    pub(crate) offsets: Option<&'a OffsetSnapshot>,
    /// If set, it limits the node's own metrics.
    pub(crate) visibility: Option<&'a Visibility>,
}

impl Scrape<'_> {
    fn may_see(&self, labels: &[(&str, &str)]) -> bool {
        self.visibility.is_none_or(|visibility| visibility.allows(labels))
    }
}

/// The state that the scrapes of a node share.
#[derive(Default)]
pub(crate) struct Exporter(Mutex<(Derived, PendingPages)>);

impl Exporter {
    /// Reads the node's metrics and returns the response body.
    pub(crate) fn scrape(&self, node: &dyn LocalNode, scrape: Scrape<'_>) -> PageBody {
        let (derived, pending) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pending.send(capture(node, scrape, derived))
    }
}

fn capture(node: &dyn LocalNode, scrape: Scrape<'_>, derived: &mut Derived) -> Page {
    let mut writer = Writer {
        page: PageBuilder::default(),
        scrape,
        spelling: Spelling::of(node.metric_names()),
        derived,
        source: "",
        target: Target::Omitted,
    };
    let is_replaced = |family| scrape.offsets.is_some_and(|offsets| offsets.replaces(family));
    node.measure(&mut |sample| {
        if scrape.may_see(sample.labels) && !is_replaced(sample.name) {
            writer.sample(&sample);
        }
    });
    node.histograms(&mut |histogram| {
        if scrape.may_see(histogram.labels) && scrape.scope.has(histogram.name) {
            writer.histogram(&histogram);
        }
    });
    if let Some(offsets) = scrape.offsets {
        offsets.emit(&mut |sample| writer.sample(&sample));
    }
    writer.page.finish(if scrape.format == Format::OpenMetrics { "# EOF\n" } else { "" })
}

/// Where the samples of a family go.
enum Target {
    /// The family is outside the scrape's scope.
    Omitted,
    /// Labels and values are unchanged.
    Family(usize, PieceId),
    /// Each sample must be converted for this alias.
    Converted(String, Conversion),
}

/// Adds samples to a page, in the scrape's format and the node's spelling.
struct Writer<'a> {
    page: PageBuilder,
    scrape: Scrape<'a>,
    spelling: Spelling,
    derived: &'a mut Derived,
    /// The family of the previous sample, and its target.
    source: &'static str,
    target: Target,
}

impl Writer<'_> {
    fn sample(&mut self, sample: &MetricSample<'_>) {
        if self.source != sample.name {
            self.source = sample.name;
            self.target = self.target_of(sample);
        }
        match &self.target {
            Target::Omitted => {}
            Target::Family(family, name) => self.page.add(*family, *name, sample.labels, sample.value),
            Target::Converted(alias, conversion) => self.convert(sample, alias.clone(), *conversion),
        }
    }

    fn target_of(&mut self, sample: &MetricSample<'_>) -> Target {
        if !self.scrape.scope.has(sample.name) {
            return Target::Omitted;
        }
        match self.spelling.alias(sample.name).unwrap_or((sample.name.to_owned(), Conversion::None)) {
            (name, Conversion::None) => {
                let (family, name) = self.family(&name, sample.help, sample.kind);
                Target::Family(family, name)
            }
            (alias, conversion) => Target::Converted(alias, conversion),
        }
    }

    fn convert(&mut self, sample: &MetricSample<'_>, mut alias: String, conversion: Conversion) {
        let mut labels = Vec::new();
        for (key, value) in sample.labels {
            match (conversion, *key) {
                (Conversion::ByResource, "resource") => alias = alias.replace('#', &snake_case(value)),
                _ => labels.push((snake_case(key), *value)),
            }
        }
        let (series, now) = (|| format!("{alias}{labels:?}"), Instant::now());
        let (help, kind, value) = match conversion {
            Conversion::Rate => {
                ("Events per second.", MetricType::Gauge, self.derived.rate(series(), now, sample.value))
            }
            Conversion::IdleNanoseconds => (
                "Nanoseconds that the average thread was idle.",
                MetricType::Counter,
                self.derived.nanoseconds(series(), now, sample.value),
            ),
            _ => (sample.help, sample.kind, sample.value),
        };
        let (family, name) = self.family(&alias, help, kind);
        let labels: Vec<_> = labels.iter().map(|(key, value)| (key.as_str(), *value)).collect();
        self.page.add(family, name, &labels, value);
    }

    /// Declares a family unless the page has it, and returns it with its name.
    fn family(&mut self, name: &str, help: &str, kind: MetricType) -> (usize, PieceId) {
        let (declared, kind) = match (kind, self.scrape.format, name.strip_suffix("_total")) {
            (MetricType::Gauge, ..) => (name, "gauge"),
            // Only a name that ends with `_total` may be declared as a counter.
            (MetricType::Counter, Format::Text, None) => (name, "untyped"),
            (MetricType::Counter, Format::Text, Some(_)) => (name, "counter"),
            // In OpenMetrics a counter's family is named without the suffix of its samples.
            (MetricType::Counter, Format::OpenMetrics, Some(stem)) if name != CLIENT_TOTALS => {
                (stem, "counter")
            }
            (MetricType::Counter, Format::OpenMetrics, _) => (name, "unknown"),
        };
        let name = self.page.name(name);
        (self.page.family(name, || head(declared, help, kind)), name)
    }

    fn histogram(&mut self, histogram: &HistogramSample<'_>) {
        let [name, bucket, count, sum] = ["", "_bucket", "_count", "_sum"]
            .map(|suffix| self.page.name(&format!("{}{suffix}", histogram.name)));
        let family = self.page.family(name, || head(histogram.name, histogram.help, "histogram"));
        // OpenMetrics asks for `1.0`, not `1`. Both formats use it, so that a series keeps its labels.
        let bounds = histogram.buckets.iter().map(|(bound, values)| match bound.fract() == 0.0 {
            true => (format!("{bound:.1}"), *values),
            false => (bound.to_string(), *values),
        });
        for (bound, values) in bounds.chain([("+Inf".to_owned(), histogram.count)]) {
            let labels = [histogram.labels, &[("le", &bound)]].concat();
            self.page.add(family, bucket, &labels, values as f64);
        }
        self.page.add(family, count, histogram.labels, histogram.count as f64);
        self.page.add(family, sum, histogram.labels, histogram.sum);
    }
}

fn head(name: &str, help: &str, kind: &str) -> String {
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n")
}
