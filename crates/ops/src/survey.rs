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

use crate::api::groups::{Known, committed, every_offset_of, lag};
use crate::api::{Problem, extents};
use crate::observed::{Figure, Kind};
use crate::reach::Reach;

/// A snapshot younger than this is reused.
const FRESH: Duration = Duration::from_secs(2);
/// How long a scrape waits for a new snapshot.
const PATIENCE: Duration = Duration::from_secs(1);
/// The timeout for the requests to one broker.
const SILENCE: Duration = Duration::from_secs(5);
/// A snapshot older than this is not reported.
const STALE: Duration = Duration::from_secs(60);
/// The maximum number of partitions whose offsets are fetched. In a larger cluster, each node reports only
/// the partitions that it leads.
const MOST_PARTITIONS: usize = 10_000;
/// The maximum number of groups per coordinator.
const MOST_GROUPS: usize = 1_000;
/// The longest group id that has metrics. Any client chooses its group's id, which is repeated for each partition.
const MAX_GROUP_ID_BYTES: usize = 1_024;

/// The cluster's offsets and groups at one point in time.
#[derive(Debug)]
pub(crate) struct Survey {
    at: Instant,
    /// The earliest and latest offset of each partition.
    extents: BTreeMap<TopicPartition, (i64, i64)>,
    groups: BTreeMap<String, Group>,
    left_out: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Group {
    members: usize,
    committed: BTreeMap<TopicPartition, i64>,
}

/// The latest snapshot, and a lock held during a refresh.
pub(crate) struct Surveys {
    last: watch::Sender<Option<Arc<Survey>>>,
    turn: Arc<Mutex<()>>,
}

/// A callback that receives a gauge's name, help text, labels and value.
type Gauge<'a> = dyn FnMut(&'static str, &'static str, &[(&str, &str)], i64) + 'a;

impl Surveys {
    pub(crate) fn new() -> Surveys {
        Surveys { last: watch::Sender::new(None), turn: Arc::default() }
    }

    /// Returns the latest snapshot, waiting briefly for a refresh. Returns `None` if no recent one exists.
    pub(crate) async fn newest(&self, reach: &Arc<Reach>) -> Option<Arc<Survey>> {
        let mut last = self.last.subscribe();
        if self.begin(reach) {
            let _ = timeout(PATIENCE, last.changed()).await;
        }
        self.known()
    }

    /// Returns the latest snapshot without waiting, and starts a refresh if it is old.
    pub(crate) fn begun(&self, reach: &Arc<Reach>) -> Option<Arc<Survey>> {
        self.begin(reach);
        self.known()
    }

    fn known(&self) -> Option<Arc<Survey>> {
        let known = self.last.borrow().clone();
        known.filter(|survey| survey.at.elapsed() < STALE)
    }

    /// Starts a refresh unless one is running or the snapshot is fresh. Returns whether there is a refresh to
    /// wait for.
    fn begin(&self, reach: &Arc<Reach>) -> bool {
        if self.last.borrow().as_ref().is_some_and(|survey| survey.at.elapsed() < FRESH) {
            return false;
        }
        if let Ok(turn) = self.turn.clone().try_lock_owned() {
            let (reach, last) = (reach.clone(), self.last.clone());
            tokio::spawn(async move {
                let made = make(&reach).await;
                last.send_modify(|last| {
                    if let Ok(made) = made {
                        *last = Some(Arc::new(made));
                    }
                });
                drop(turn);
            });
        }
        true
    }
}

/// Queries all brokers concurrently. Brokers that do not respond are omitted.
async fn make(reach: &Reach) -> Result<Survey, Problem> {
    let cluster = reach.brokers().await?;
    let known = Arc::new(Known::of(&cluster.metadata(None).await?));
    let mut asked = JoinSet::new();
    for node in cluster.nodes().into_iter().filter(|node| !node.fenced) {
        let (cluster, known) = (cluster.clone(), known.clone());
        asked.spawn(async move { timeout(SILENCE, coordinated(&cluster, node.id, &known)).await });
    }
    let led: Vec<TopicPartition> = known.led.iter().cloned().collect();
    let extents = match led.len() {
        1..=MOST_PARTITIONS => timeout(SILENCE, extents(&cluster, &led)).await.ok().transpose()?,
        _ => None,
    };
    let (mut groups, mut left_out) = (BTreeMap::new(), 0);
    while let Some(told) = asked.join_next().await {
        if let Ok(Ok(Ok((told, more)))) = told {
            groups.extend(told);
            left_out += more;
        }
    }
    Ok(Survey { at: Instant::now(), extents: extents.unwrap_or_default(), groups, left_out })
}

/// Fetches the groups that one broker coordinates. Also returns how many were omitted because of the limits.
async fn coordinated(
    cluster: &Cluster,
    node: i32,
    known: &Known,
) -> Result<(BTreeMap<String, Group>, usize), ClusterError> {
    let listed = cluster.node(node, &ListGroupsRequest::default()).await?.groups;
    // Share groups have no committed offsets.
    let mut listed: Vec<_> = listed.into_iter().filter(|group| group.group_type != "share").collect();
    let count = listed.len();
    listed.retain(|group| group.group_id.len() <= MAX_GROUP_ID_BYTES);
    listed.truncate(MOST_GROUPS);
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
        groups: names.iter().map(|name| every_offset_of(name)).collect(),
        ..OffsetFetchRequest::default()
    };
    let described = DescribeGroupsRequest { groups: names, include_authorized_operations: false };
    let (offsets, described) = tokio::join!(cluster.node(node, &offsets), cluster.node(node, &described));
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for told in offsets?.groups.into_iter().filter(|told| told.error_code == 0) {
        let name = told.group_id.clone();
        groups.entry(name).or_default().committed = committed(told, known);
    }
    for told in described?.groups.into_iter().filter(|told| told.error_code == 0) {
        groups.entry(told.group_id).or_default().members = told.members.len();
    }
    let mut count = |name: String, members: usize| groups.entry(name).or_default().members = members;
    if !of_consumers.is_empty() {
        let request =
            ConsumerGroupDescribeRequest { group_ids: of_consumers, include_authorized_operations: false };
        let told = cluster.node(node, &request).await?.groups.into_iter();
        told.filter(|told| told.error_code == 0).for_each(|told| count(told.group_id, told.members.len()));
    }
    if !of_streams.is_empty() {
        let request = StreamsGroupDescribeRequest { group_ids: of_streams, ..Default::default() };
        let told = cluster.node(node, &request).await?.groups.into_iter();
        told.filter(|told| told.error_code == 0).for_each(|told| count(told.group_id, told.members.len()));
    }
    Ok((groups, left_out))
}

const CURRENT: &str = "kafka_topic_partition_current_offset";
const OLDEST: &str = "kafka_topic_partition_oldest_offset";

impl Survey {
    /// Returns whether this snapshot supersedes a family that the node also reports for its own partitions.
    pub(crate) fn replaces(&self, family: &str) -> bool {
        !self.extents.is_empty() && [CURRENT, OLDEST].contains(&family)
    }

    /// Returns each group's lag by topic, counting only partitions whose end offset is known.
    pub(crate) fn lags(&self) -> BTreeMap<String, BTreeMap<String, i64>> {
        let of = |group: &Group| {
            let mut lags: BTreeMap<String, i64> = BTreeMap::new();
            for (at, committed) in &group.committed {
                if let Some(records) = lag(self.extents.get(at).map(|(_, next)| next), *committed) {
                    *lags.entry(at.topic.to_string()).or_default() += records;
                }
            }
            lags
        };
        self.groups.iter().map(|(id, group)| (id.clone(), of(group))).collect()
    }

    /// Emits every sample, grouped by family.
    pub(crate) fn tell(&self, tell: &mut dyn FnMut(Figure<'_>)) {
        let mut gauge = |name, help, labels: &[(&str, &str)], value: i64| {
            tell(Figure { name, help, kind: Kind::Gauge, labels, value: value as f64 });
        };
        let help = "Current Offset of a Broker at Topic/Partition";
        for (at, (_, next)) in &self.extents {
            gauge(CURRENT, help, &[("topic", &at.topic), ("partition", &at.partition.to_string())], *next);
        }
        let help = "Oldest Offset of a Broker at Topic/Partition";
        for (at, (first, _)) in &self.extents {
            gauge(OLDEST, help, &[("topic", &at.topic), ("partition", &at.partition.to_string())], *first);
        }
        let name = "kafka_consumergroup_members";
        for (group, told) in &self.groups {
            let help = "Amount of members in a consumer group";
            gauge(name, help, &[("consumergroup", group)], told.members as i64);
        }
        let (name, sum) = ("kafka_consumergroup_current_offset", "kafka_consumergroup_current_offset_sum");
        let help = "Current Offset of a ConsumerGroup at Topic/Partition";
        let help_of_sum = "Current Offset of a ConsumerGroup at Topic for all partitions";
        self.by_topic((name, help), (sum, help_of_sum), |_, committed| Some(committed), &mut gauge);
        let (name, sum) = ("kafka_consumergroup_lag", "kafka_consumergroup_lag_sum");
        let help = "Current Approximate Lag of a ConsumerGroup at Topic/Partition";
        let help_of_sum = "Current Approximate Lag of a ConsumerGroup at Topic for all partitions";
        let behind =
            |at: &TopicPartition, committed| lag(self.extents.get(at).map(|(_, next)| next), committed);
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
        for (group, told) in &self.groups {
            for (at, committed) in &told.committed {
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
    pub(crate) fn survey() -> Survey {
        let at = |partition| TopicPartition::new("t", partition);
        let committed = BTreeMap::from([(at(0), 7), (at(1), 2), (at(2), 5)]);
        Survey {
            at: Instant::now(),
            extents: BTreeMap::from([(at(0), (1, 10)), (at(1), (0, 2))]),
            groups: BTreeMap::from([("g".to_owned(), Group { members: 2, committed })]),
            left_out: 0,
        }
    }

    #[test]
    fn groups_are_told_by_partition_and_by_topic() {
        let mut all = BTreeMap::new();
        survey().tell(&mut |figure| {
            let labels: Vec<_> = figure.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
            all.insert(format!("{} {}", figure.name, labels.join(",")), figure.value);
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
