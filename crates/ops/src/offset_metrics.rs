//! Cluster-wide metrics for `/metrics`, with kafka_exporter's names: partition offsets and consumer lag.
//!
//! Collecting them takes a few requests to every broker, so one collection at a time runs in the background.
//! A scrape waits for it briefly, and gets the previous snapshot if a broker is slow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{Cluster, ClusterError, TopicPartition};
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest, OffsetFetchRequest,
    StreamsGroupDescribeRequest,
};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::api::groups::{TopicIndex, all_offsets_request, committed, lag};
use crate::api::{ApiError, offset_ranges};
use crate::cluster_client::ClusterClient;
use crate::observed::{MetricSample, MetricType};

/// A snapshot younger than this is reused.
const FRESH: Duration = Duration::from_secs(2);
/// How long a scrape waits for a new snapshot.
const SCRAPE_WAIT: Duration = Duration::from_secs(1);
/// The timeout for the requests to one broker.
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
/// A snapshot older than this is not reported.
const STALE: Duration = Duration::from_secs(60);
/// The maximum number of partitions whose offsets are fetched. In a larger cluster, each node reports only
/// the partitions that it leads.
const MAX_PARTITIONS: usize = 10_000;
/// The maximum number of groups per coordinator.
const MAX_GROUPS: usize = 1_000;
/// The longest group id that has metrics. Any client chooses its group's id, which is repeated for each partition.
const MAX_GROUP_ID_BYTES: usize = 1_024;

/// The cluster's offsets and groups at one point in time.
#[derive(Debug)]
pub(crate) struct OffsetSnapshot {
    at: Instant,
    /// The earliest and latest offset of each partition.
    offset_ranges: BTreeMap<TopicPartition, (i64, i64)>,
    groups: BTreeMap<String, Group>,
    left_out: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Group {
    members: usize,
    committed: BTreeMap<TopicPartition, i64>,
}

/// The latest snapshot, and a lock held during a refresh.
pub(crate) struct OffsetCache {
    last: watch::Sender<Option<Arc<OffsetSnapshot>>>,
    refresh_lock: Arc<Mutex<()>>,
}

/// A callback that receives a gauge's name, help text, labels and value.
type Gauge<'a> = dyn FnMut(&'static str, &'static str, &[(&str, &str)], i64) + 'a;

impl OffsetCache {
    pub(crate) fn new() -> OffsetCache {
        OffsetCache { last: watch::Sender::new(None), refresh_lock: Arc::default() }
    }

    /// Returns the latest snapshot, waiting briefly for a refresh. Returns `None` if no recent one exists.
    pub(crate) async fn newest(&self, client_handle: &Arc<ClusterClient>) -> Option<Arc<OffsetSnapshot>> {
        let mut last = self.last.subscribe();
        if self.begin(client_handle) {
            let _ = timeout(SCRAPE_WAIT, last.changed()).await;
        }
        self.known()
    }

    /// Returns the latest snapshot without waiting, and starts a refresh if it is old.
    pub(crate) fn begun(&self, client_handle: &Arc<ClusterClient>) -> Option<Arc<OffsetSnapshot>> {
        self.begin(client_handle);
        self.known()
    }

    fn known(&self) -> Option<Arc<OffsetSnapshot>> {
        let known = self.last.borrow().clone();
        known.filter(|survey| survey.at.elapsed() < STALE)
    }

    /// Starts a refresh unless one is running or the snapshot is fresh. Returns whether there is a refresh to
    /// wait for.
    fn begin(&self, client_handle: &Arc<ClusterClient>) -> bool {
        if self.last.borrow().as_ref().is_some_and(|survey| survey.at.elapsed() < FRESH) {
            return false;
        }
        if let Ok(refresh_lock) = self.refresh_lock.clone().try_lock_owned() {
            let (client_handle, last) = (client_handle.clone(), self.last.clone());
            tokio::spawn(async move {
                let made = collect_snapshot(&client_handle).await;
                last.send_modify(|last| {
                    if let Ok(made) = made {
                        *last = Some(Arc::new(made));
                    }
                });
                drop(refresh_lock);
            });
        }
        true
    }
}

/// Queries all brokers concurrently. Brokers that do not respond are omitted.
async fn collect_snapshot(client_handle: &ClusterClient) -> Result<OffsetSnapshot, ApiError> {
    let cluster = client_handle.brokers().await?;
    let known = Arc::new(TopicIndex::of(&cluster.metadata(None).await?));
    let mut tasks = JoinSet::new();
    for node in cluster.nodes().into_iter().filter(|node| !node.fenced) {
        let (cluster, known) = (cluster.clone(), known.clone());
        tasks.spawn(async move { timeout(BROKER_TIMEOUT, coordinated(&cluster, node.id, &known)).await });
    }
    let led: Vec<TopicPartition> = known.led.iter().cloned().collect();
    let offset_ranges = match led.len() {
        1..=MAX_PARTITIONS => {
            timeout(BROKER_TIMEOUT, offset_ranges(&cluster, &led)).await.ok().transpose()?
        }
        _ => None,
    };
    let (mut groups, mut left_out) = (BTreeMap::new(), 0);
    while let Some(entry) = tasks.join_next().await {
        if let Ok(Ok(Ok((entry, more)))) = entry {
            groups.extend(entry);
            left_out += more;
        }
    }
    Ok(OffsetSnapshot {
        at: Instant::now(),
        offset_ranges: offset_ranges.unwrap_or_default(),
        groups,
        left_out,
    })
}

/// Fetches the groups that one broker coordinates. Also returns how many were omitted because of the limits.
async fn coordinated(
    cluster: &Cluster,
    node: i32,
    known: &TopicIndex,
) -> Result<(BTreeMap<String, Group>, usize), ClusterError> {
    let listed = cluster.node(node, &ListGroupsRequest::default()).await?.groups;
    // Share groups have no committed offsets.
    let mut listed: Vec<_> = listed.into_iter().filter(|group| group.group_type != "share").collect();
    let count = listed.len();
    listed.retain(|group| group.group_id.len() <= MAX_GROUP_ID_BYTES);
    listed.truncate(MAX_GROUPS);
    let left_out = count - listed.len();
    let of_type = |wanted: &str| -> Vec<String> {
        let those = listed.iter().filter(|group| group.group_type == wanted);
        those.map(|group| group.group_id.clone()).collect()
    };
    let (of_consumers, of_streams) = (of_type("consumer"), of_type("streams"));
    let names: Vec<String> = listed.into_iter().map(|group| group.group_id).collect();
    if names.is_empty() {
        return Ok((BTreeMap::new(), left_out));
    }
    let offsets = OffsetFetchRequest {
        groups: names.iter().map(|name| all_offsets_request(name)).collect(),
        ..OffsetFetchRequest::default()
    };
    let described = DescribeGroupsRequest { groups: names, include_authorized_operations: false };
    let (offsets, described) = tokio::join!(cluster.node(node, &offsets), cluster.node(node, &described));
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for entry in offsets?.groups.into_iter().filter(|entry| entry.error_code == 0) {
        let name = entry.group_id.clone();
        groups.entry(name).or_default().committed = committed(entry, known);
    }
    for entry in described?.groups.into_iter().filter(|entry| entry.error_code == 0) {
        groups.entry(entry.group_id).or_default().members = entry.members.len();
    }
    let mut count = |name: String, members: usize| groups.entry(name).or_default().members = members;
    if !of_consumers.is_empty() {
        let request =
            ConsumerGroupDescribeRequest { group_ids: of_consumers, include_authorized_operations: false };
        let entry = cluster.node(node, &request).await?.groups.into_iter();
        entry
            .filter(|entry| entry.error_code == 0)
            .for_each(|entry| count(entry.group_id, entry.members.len()));
    }
    if !of_streams.is_empty() {
        let request = StreamsGroupDescribeRequest { group_ids: of_streams, ..Default::default() };
        let entry = cluster.node(node, &request).await?.groups.into_iter();
        entry
            .filter(|entry| entry.error_code == 0)
            .for_each(|entry| count(entry.group_id, entry.members.len()));
    }
    Ok((groups, left_out))
}

const CURRENT: &str = "kafka_topic_partition_current_offset";
const OLDEST: &str = "kafka_topic_partition_oldest_offset";

impl OffsetSnapshot {
    /// Returns whether this snapshot supersedes a family that the node also reports for its own partitions.
    pub(crate) fn replaces(&self, family: &str) -> bool {
        !self.offset_ranges.is_empty() && [CURRENT, OLDEST].contains(&family)
    }

    /// Returns each group's lag by topic, counting only partitions whose end offset is known.
    pub(crate) fn lags(&self) -> BTreeMap<String, BTreeMap<String, i64>> {
        let of = |group: &Group| {
            let mut lags: BTreeMap<String, i64> = BTreeMap::new();
            for (at, committed) in &group.committed {
                if let Some(records) = lag(self.offset_ranges.get(at).map(|(_, next)| next), *committed) {
                    *lags.entry(at.topic.to_string()).or_default() += records;
                }
            }
            lags
        };
        self.groups.iter().map(|(id, group)| (id.clone(), of(group))).collect()
    }

    /// Emits every sample, grouped by family.
    pub(crate) fn emit(&self, emit: &mut dyn FnMut(MetricSample<'_>)) {
        let mut gauge = |name, help, labels: &[(&str, &str)], value: i64| {
            emit(MetricSample { name, help, kind: MetricType::Gauge, labels, value: value as f64 });
        };
        let help = "Current Offset of a Broker at Topic/Partition";
        for (at, (_, next)) in &self.offset_ranges {
            gauge(CURRENT, help, &[("topic", &at.topic), ("partition", &at.partition.to_string())], *next);
        }
        let help = "Oldest Offset of a Broker at Topic/Partition";
        for (at, (first, _)) in &self.offset_ranges {
            gauge(OLDEST, help, &[("topic", &at.topic), ("partition", &at.partition.to_string())], *first);
        }
        let name = "kafka_consumergroup_members";
        for (group, entry) in &self.groups {
            let help = "Amount of members in a consumer group";
            gauge(name, help, &[("consumergroup", group)], entry.members as i64);
        }
        let (name, sum) = ("kafka_consumergroup_current_offset", "kafka_consumergroup_current_offset_sum");
        let help = "Current Offset of a ConsumerGroup at Topic/Partition";
        let help_of_sum = "Current Offset of a ConsumerGroup at Topic for all partitions";
        self.by_topic((name, help), (sum, help_of_sum), |_, committed| Some(committed), &mut gauge);
        let (name, sum) = ("kafka_consumergroup_lag", "kafka_consumergroup_lag_sum");
        let help = "Current Approximate Lag of a ConsumerGroup at Topic/Partition";
        let help_of_sum = "Current Approximate Lag of a ConsumerGroup at Topic for all partitions";
        let behind =
            |at: &TopicPartition, committed| lag(self.offset_ranges.get(at).map(|(_, next)| next), committed);
        self.by_topic((name, help), (sum, help_of_sum), behind, &mut gauge);
        let name = "ottla_metrics_groups_without_figures";
        gauge(
            name,
            "Groups omitted from the metrics because there are too many or their IDs are too long.",
            &[],
            self.left_out as i64,
        );
    }

    /// Emits one sample per group and committed partition, then the sums by topic.
    fn by_topic(
        &self,
        (name, help): (&'static str, &'static str),
        (sum, help_of_sum): (&'static str, &'static str),
        value: impl Fn(&TopicPartition, i64) -> Option<i64>,
        gauge: &mut Gauge<'_>,
    ) {
        let mut sums: BTreeMap<(&str, &str), i64> = BTreeMap::new();
        for (group, entry) in &self.groups {
            for (at, committed) in &entry.committed {
                let Some(value) = value(at, *committed) else { continue };
                *sums.entry((group, &at.topic)).or_default() += value;
                let partition = at.partition.to_string();
                let labels =
                    [("consumergroup", group.as_str()), ("topic", &at.topic), ("partition", &partition)];
                gauge(name, help, &labels, value);
            }
        }
        for ((group, topic), value) in sums {
            gauge(sum, help_of_sum, &[("consumergroup", group), ("topic", topic)], value);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Two partitions, one partly consumed by a group. The leader of a third did not respond.
    pub(crate) fn survey() -> OffsetSnapshot {
        let at = |partition| TopicPartition::new("t", partition);
        let committed = BTreeMap::from([(at(0), 7), (at(1), 2), (at(2), 5)]);
        OffsetSnapshot {
            at: Instant::now(),
            offset_ranges: BTreeMap::from([(at(0), (1, 10)), (at(1), (0, 2))]),
            groups: BTreeMap::from([("g".to_owned(), Group { members: 2, committed })]),
            left_out: 0,
        }
    }

    #[test]
    fn group_metrics_are_reported_by_partition_and_by_topic() {
        let mut all = BTreeMap::new();
        survey().emit(&mut |sample| {
            let labels: Vec<_> = sample.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
            all.insert(format!("{} {}", sample.name, labels.join(",")), sample.value);
        });
        let of = |name: &str| all.get(&format!("kafka_{name}")).copied();
        assert_eq!(of("consumergroup_members consumergroup=g"), Some(2.0));
        let one = |name: &str, partition: i32| {
            of(&format!("consumergroup_{name} consumergroup=g,topic=t,partition={partition}"))
        };
        let three = |name| [one(name, 0), one(name, 1), one(name, 2)];
        assert_eq!(three("current_offset"), [Some(7.0), Some(2.0), Some(5.0)]);
        assert_eq!(three("lag"), [Some(3.0), Some(0.0), None], "an unknown end is no lag");
        assert_eq!(of("consumergroup_current_offset_sum consumergroup=g,topic=t"), Some(14.0));
        assert_eq!(of("consumergroup_lag_sum consumergroup=g,topic=t"), Some(3.0));
        assert_eq!(of("topic_partition_current_offset topic=t,partition=0"), Some(10.0));
        assert_eq!(of("topic_partition_oldest_offset topic=t,partition=0"), Some(1.0));
        assert_eq!(survey().lags()["g"], BTreeMap::from([("t".to_owned(), 3)]));
    }
}
