//! What no node knows alone, for `/metrics`: where every partition begins and ends, and how far groups are, under the names
//! of kafka_exporter. It costs a few requests to each broker, so that one survey at a time goes on beside the answers:
//! whoever scrapes waits for it a moment, and is told the one before when a broker is silent.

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

/// A survey younger than this is as good as a new one.
const FRESH: Duration = Duration::from_secs(2);
/// An answer waits for a survey at most this long.
const PATIENCE: Duration = Duration::from_secs(1);
/// Questions that a broker leaves open for this long are given up.
const SILENCE: Duration = Duration::from_secs(5);
/// What is older is no news any more.
const STALE: Duration = Duration::from_secs(60);
/// Partitions whose offsets are asked for; in a larger cluster each node tells of those that it leads.
const MOST_PARTITIONS: usize = 10_000;
/// Groups of one coordinator that are asked for.
const MOST_GROUPS: usize = 1_000;
/// The longest group id that has metrics. Any client chooses its group's id, which is repeated for each partition.
const MAX_GROUP_ID_BYTES: usize = 1_024;

/// What the brokers told at one time.
#[derive(Debug)]
pub(crate) struct Survey {
    at: Instant,
    /// The first and the next offset.
    extents: BTreeMap<TopicPartition, (i64, i64)>,
    groups: BTreeMap<String, Group>,
    left_out: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Group {
    members: usize,
    committed: BTreeMap<TopicPartition, i64>,
}

/// The last survey, and the one under way.
pub(crate) struct Surveys {
    last: watch::Sender<Option<Arc<Survey>>>,
    turn: Arc<Mutex<()>>,
}

/// Takes a figure: its name, what it says, its labels, its value.
type Gauge<'a> = dyn FnMut(&'static str, &'static str, &[(&str, &str)], i64) + 'a;

impl Surveys {
    pub(crate) fn new() -> Surveys {
        Surveys { last: watch::Sender::new(None), turn: Arc::default() }
    }

    /// The newest survey that can be had in a moment; nothing where the cluster does not answer.
    pub(crate) async fn newest(&self, reach: &Arc<Reach>) -> Option<Arc<Survey>> {
        let mut last = self.last.subscribe();
        if self.begin(reach) {
            let _ = timeout(PATIENCE, last.changed()).await;
        }
        self.known()
    }

    /// The last survey, without a wait; the next one begins where it is old.
    pub(crate) fn begun(&self, reach: &Arc<Reach>) -> Option<Arc<Survey>> {
        self.begin(reach);
        self.known()
    }

    fn known(&self) -> Option<Arc<Survey>> {
        let known = self.last.borrow().clone();
        known.filter(|survey| survey.at.elapsed() < STALE)
    }

    /// Has a new survey made, unless the last one is fresh; then there is nothing to wait for.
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

/// Asks every broker, side by side. Who is silent is left out.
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

/// The groups that a broker coordinates, in a few requests; and how many it has beyond those.
async fn coordinated(
    cluster: &Cluster,
    node: i32,
    known: &Known,
) -> Result<(BTreeMap<String, Group>, usize), ClusterError> {
    let listed = cluster.node(node, &ListGroupsRequest::default()).await?.groups;
    // Share groups have no offsets of this kind.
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
    /// Whether it tells a family that the node tells of what it leads, too.
    pub(crate) fn replaces(&self, family: &str) -> bool {
        !self.extents.is_empty() && [CURRENT, OLDEST].contains(&family)
    }

    /// How far groups are behind, by topic; those alone whose ends are known.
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

    /// Tells every figure, those of a family one after the other.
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
            "Groups that have no figures because there are too many, or their ids are too long.",
            &[],
            self.left_out as i64,
        );
    }

    /// A figure of every partition that a group has committed in, then the sums by topic.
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

    /// Two partitions of which a group has read one in part; the leader of a third is silent.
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
