//! The facts about topics that their metadata lacks: sizes, offsets, policies, rates and tiered storage.

use std::collections::{HashMap, HashSet};

use ottla_admin::Admin;
use ottla_base::import;
use ottla_client::Cluster;
use ottla_client::overview::reports;
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use ottla_status::report::{MissingNode, MissingReason, NodeReport};
use serde::Serialize;

use super::fan_out::{self, ByPartition, EARLIEST, Gaps, LATEST, TopicData, TopicGap, TopicGapReason};
use super::tier::{Tiers, TopicTier};
use super::{admin_cause_of, is_internal, name_of};
use crate::api::Call;
use crate::api::history::{TopicRate, TopicRates, topic_rates};

const POLICY_KEYS: [&str; 6] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "min.insync.replicas",
    "remote.storage.enable",
    import::STATE_KEY,
];
/// The most topics in one DescribeConfigs request, so that it does not occupy a broker's thread for long.
const CONFIG_BATCH: usize = 1_000;

/// A topic's summary.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TopicRow {
    name: String,
    pub(super) is_internal: bool,
    partitions: usize,
    pub(super) replication_factor: usize,
    /// The number of partitions without a leader.
    offline: usize,
    /// The number of partitions whose ISR lacks a replica.
    under_replicated: usize,
    /// The number of partitions that have a leader but reject writes with `acks=all`.
    under_min_isr: usize,
    /// The number of partitions with a damaged replica. Brokers report them only to a user with DescribeConfigs on the cluster.
    damaged: usize,
    /// End offsets minus start offsets, which includes compacted records and transaction markers. Null if a
    /// leader did not respond.
    records: Option<i64>,
    /// The size of all replicas on disk. Null if no broker reported one.
    size_bytes: Option<i64>,
    /// Whether `size_bytes` lacks some replicas.
    is_size_partial: bool,
    cleanup_policy: Option<String>,
    /// -1 is unlimited.
    retention_ms: Option<i64>,
    /// The limit per partition; -1 is unlimited.
    retention_bytes: Option<i64>,
    min_in_sync: Option<usize>,
    rate: Option<TopicRate>,
    /// `remote.storage.enable`. Null if the user may not read it.
    is_tiered: Option<bool>,
    /// Null unless the topic is tiered and a leader reported it.
    tier: Option<TopicTier>,
    /// `ottla.import`, as `PHASE/OWNER/SOURCE_TOPIC_ID`, while a restore or a mirror makes the topic read-only.
    import_state: Option<String>,
}

/// The settings of a topic that its summary shows.
#[derive(Debug, Default, Clone)]
pub(super) struct Policy {
    pub(super) cleanup: Option<String>,
    retention_ms: Option<i64>,
    retention_bytes: Option<i64>,
    min_in_sync: Option<usize>,
    is_tiered: Option<bool>,
    import_state: Option<String>,
}

/// A kind of detail, which has a request of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Sizes,
    Offsets,
    Policies,
    Rates,
    Damage,
    /// Requires `Policies`.
    Tiers,
}

#[derive(Default)]
pub(super) struct Details {
    fetched: Vec<Detail>,
    /// The size of each replica, with its broker.
    sizes: ByPartition<Vec<(i32, i64)>>,
    starts: ByPartition<i64>,
    ends: ByPartition<i64>,
    policies: HashMap<String, Policy>,
    rates: Option<TopicRates>,
    damaged: HashMap<String, HashSet<i32>>,
    pub(super) tiers: Tiers,
    pub(super) gaps: Vec<TopicGap>,
}

impl Details {
    pub(super) const ALL: &[Detail] =
        &[Detail::Sizes, Detail::Offsets, Detail::Policies, Detail::Rates, Detail::Damage, Detail::Tiers];

    /// Fetches the wanted details concurrently, except those of an earlier call.
    pub(super) async fn fetch(
        &mut self,
        call: &Call,
        cluster: &Cluster,
        topics: &[MetadataResponseTopic],
        wanted: &[Detail],
    ) {
        let new: Vec<Detail> =
            wanted.iter().copied().filter(|detail| !self.fetched.contains(detail)).collect();
        let topics_for = |detail| if new.contains(&detail) { topics } else { &[][..] };
        let (sized, configured) = (topics_for(Detail::Sizes), topics_for(Detail::Policies));
        let leaders = fan_out::by_leader(topics_for(Detail::Offsets));
        let wants_rates = !topics_for(Detail::Rates).is_empty();
        let wants_damage = !topics_for(Detail::Damage).is_empty();
        let (sizes, starts, ends, policies, rates, nodes) = tokio::join!(
            sizes(cluster, sized),
            fan_out::offsets(cluster, &leaders, EARLIEST),
            fan_out::offsets(cluster, &leaders, LATEST),
            policies(cluster, configured),
            async { if wants_rates { Some(topic_rates(call, cluster).await) } else { None } },
            async {
                if wants_damage {
                    reports::fetch_all::<NodeReport>(cluster).await
                } else {
                    Default::default()
                }
            },
        );
        for replica in nodes.into_values().flatten().flat_map(|node| node.damaged) {
            self.damaged.entry(replica.topic).or_default().insert(replica.partition);
        }
        self.sizes.extend(sizes.0);
        self.starts.extend(starts.0);
        self.ends.extend(ends.0);
        self.policies.extend(policies.0);
        self.rates = self.rates.take().or(rates);
        let mut gaps = vec![sizes.1, starts.1, ends.1, policies.1];
        if new.contains(&Detail::Tiers) {
            let tiered: Vec<_> =
                topics.iter().filter(|topic| self.policy(name_of(topic)).is_tiered == Some(true)).collect();
            let (tiers, missing) = Tiers::fetch(cluster, &tiered).await;
            self.tiers = tiers;
            gaps.push(missing);
        }
        self.fetched.extend(new);
        for gap in gaps.into_iter().flat_map(|gaps| gaps.found) {
            if !self.gaps.contains(&gap) {
                self.gaps.push(gap);
            }
        }
    }

    pub(super) fn start(&self, topic: &str, partition: i32) -> Option<i64> {
        self.starts.get(topic)?.get(&partition).copied()
    }

    pub(super) fn end(&self, topic: &str, partition: i32) -> Option<i64> {
        self.ends.get(topic)?.get(&partition).copied()
    }

    pub(super) fn partition_records(&self, topic: &str, partition: i32) -> Option<i64> {
        // The offsets come from separate requests, between which records may have been deleted.
        Some(self.end(topic, partition)?.saturating_sub(self.start(topic, partition)?).max(0))
    }

    pub(super) fn records(&self, topic: &MetadataResponseTopic) -> Option<i64> {
        topic.partitions.iter().try_fold(0, |sum: i64, partition| {
            Some(sum.saturating_add(self.partition_records(name_of(topic), partition.partition_index)?))
        })
    }

    /// Returns the size of each replica, in the order of the replica list.
    pub(super) fn replica_sizes(
        &self,
        topic: &str,
        partition: &MetadataResponsePartition,
    ) -> Vec<Option<i64>> {
        let known = self.sizes.get(topic).and_then(|sizes| sizes.get(&partition.partition_index));
        let size = |replica: &i32| known?.iter().find(|(node, _)| node == replica).map(|(_, size)| *size);
        partition.replica_nodes.iter().map(size).collect()
    }

    /// Returns the total size of the replicas that were reported, and whether others were not.
    pub(super) fn size(&self, topic: &MetadataResponseTopic) -> (Option<i64>, bool) {
        let sizes: Vec<Option<i64>> = topic
            .partitions
            .iter()
            .flat_map(|partition| self.replica_sizes(name_of(topic), partition))
            .collect();
        let total = sizes.iter().flatten().copied().reduce(i64::saturating_add);
        (total, total.is_some() && sizes.contains(&None))
    }

    /// Returns the number of partitions with a damaged replica.
    pub(super) fn damaged(&self, topic: &str) -> usize {
        self.damaged.get(topic).map_or(0, HashSet::len)
    }

    pub(super) fn is_damaged(&self, topic: &str, partition: i32) -> bool {
        self.damaged.get(topic).is_some_and(|damaged| damaged.contains(&partition))
    }

    pub(super) fn policy(&self, topic: &str) -> Policy {
        self.policies.get(topic).cloned().unwrap_or_default()
    }

    pub(super) fn rate(&self, topic: &MetadataResponseTopic) -> Option<TopicRate> {
        self.rates.as_ref().map(|rates| rates.of(name_of(topic), leaders(topic)))
    }

    /// Returns the brokers that the rates of these topics omit. One that never reports matters only as a leader.
    pub(super) fn missing_rates(&self, topics: &[MetadataResponseTopic]) -> Vec<MissingNode> {
        let matters = |missing: &&MissingNode| {
            missing.reason != MissingReason::Unsupported
                || topics.iter().flat_map(leaders).any(|id| id == missing.node)
        };
        self.rates.iter().flat_map(|rates| &rates.missing).filter(matters).cloned().collect()
    }

    pub(super) fn row(&self, topic: &MetadataResponseTopic) -> TopicRow {
        let name = name_of(topic);
        let (policy, (size_bytes, is_size_partial)) = (self.policy(name), self.size(topic));
        let (offline, under_replicated) = unhealthy(topic);
        // The leader caps `min.insync.replicas` at the replication factor.
        let is_under_min_isr = |partition: &&MetadataResponsePartition| {
            let least = policy.min_in_sync.unwrap_or(1).min(partition.replica_nodes.len());
            partition.leader_id >= 0 && partition.isr_nodes.len() < least
        };
        let under_min_isr = topic.partitions.iter().filter(is_under_min_isr).count();
        TopicRow {
            name: name.to_owned(),
            is_internal: is_internal(topic),
            partitions: topic.partitions.len(),
            replication_factor: replication_factor(topic),
            offline,
            under_replicated,
            under_min_isr,
            damaged: self.damaged(name),
            records: self.records(topic),
            size_bytes,
            is_size_partial,
            cleanup_policy: policy.cleanup,
            retention_ms: policy.retention_ms,
            retention_bytes: policy.retention_bytes,
            min_in_sync: policy.min_in_sync,
            rate: self.rate(topic),
            is_tiered: policy.is_tiered,
            tier: self.tiers.topic(topic),
            import_state: policy.import_state,
        }
    }
}

fn leaders(topic: &MetadataResponseTopic) -> impl Iterator<Item = i32> {
    topic.partitions.iter().map(|partition| partition.leader_id)
}

pub(super) fn replication_factor(topic: &MetadataResponseTopic) -> usize {
    topic.partitions.first().map_or(0, |first| first.replica_nodes.len())
}

/// Counts the offline and the under-replicated partitions.
pub(super) fn unhealthy(topic: &MetadataResponseTopic) -> (usize, usize) {
    let partitions = || topic.partitions.iter();
    (
        partitions().filter(|partition| partition.leader_id < 0).count(),
        partitions().filter(|partition| partition.isr_nodes.len() < partition.replica_nodes.len()).count(),
    )
}

async fn sizes(cluster: &Cluster, topics: &[MetadataResponseTopic]) -> (ByPartition<Vec<(i32, i64)>>, Gaps) {
    let hosted = fan_out::by_broker(topics, |partition| partition.replica_nodes.as_slice());
    let mut sizes: ByPartition<Vec<(i32, i64)>> = ByPartition::new();
    let mut gaps = Gaps::of(TopicData::Sizes);
    for (node, dirs) in fan_out::log_dirs(cluster, hosted, &mut gaps).await {
        for dir in dirs.map_err(|code| gaps.is_ok(Some(node), code.code())).unwrap_or_default() {
            gaps.is_ok(Some(node), dir.error_code);
            for topic in dir.topics {
                let of_topic = sizes.entry(topic.name).or_default();
                // A replica that is moving between directories is listed in both.
                for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                    of_topic.entry(replica.partition_index).or_default().push((node, replica.partition_size));
                }
            }
        }
    }
    (sizes, gaps)
}

async fn policies(cluster: &Cluster, topics: &[MetadataResponseTopic]) -> (HashMap<String, Policy>, Gaps) {
    let (mut policies, mut gaps) = (HashMap::new(), Gaps::of(TopicData::Configs));
    for batch in topics.chunks(CONFIG_BATCH) {
        let names = batch.iter().map(|topic| name_of(topic).to_owned()).collect();
        let results = match Admin::new(cluster).describe_topic_configs(names, Some(&POLICY_KEYS)).await {
            Ok(results) => results,
            Err(error) => {
                gaps.add(TopicGapReason::Failed, None, &admin_cause_of(&error));
                break;
            }
        };
        for (name, configs) in results {
            if let Ok(configs) =
                configs.map_err(|error| error.code().map(|code| gaps.is_ok(None, code.code())))
            {
                let [cleanup, ms, bytes, least, tiered, import_state] =
                    POLICY_KEYS.map(|key| configs.iter().find(|config| config.name == key)?.value.clone());
                let policy = Policy {
                    cleanup,
                    retention_ms: ms.and_then(|text| text.parse().ok()),
                    retention_bytes: bytes.and_then(|text| text.parse().ok()),
                    min_in_sync: least.and_then(|text| text.parse().ok()),
                    is_tiered: tiered.and_then(|text| text.parse().ok()),
                    import_state,
                };
                policies.insert(name, policy);
            }
        }
    }
    (policies, gaps)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Builds a topic with the replicas 1, 2 and 3 from the leader and the ISR of each partition.
    pub(in crate::api::topics) fn topic(name: &str, partitions: &[(i32, &[i32])]) -> MetadataResponseTopic {
        let partitions =
            (0..).zip(partitions).map(|(partition_index, (leader, isr))| MetadataResponsePartition {
                partition_index,
                leader_id: *leader,
                replica_nodes: vec![1, 2, 3],
                isr_nodes: isr.to_vec(),
                ..Default::default()
            });
        MetadataResponseTopic {
            name: Some(name.into()),
            partitions: partitions.collect(),
            ..Default::default()
        }
    }

    /// Builds details in which broker 1 reported the first partition of each topic.
    pub(in crate::api::topics) fn with_sizes(sizes: &[(&str, i64)]) -> Details {
        let sizes = sizes.iter().map(|(name, size)| ((*name).to_owned(), [(0, vec![(1, *size)])].into()));
        Details { sizes: sizes.collect(), ..Details::default() }
    }

    #[test]
    fn unhealthy_partitions_are_counted() {
        let topic = topic("t", &[(1, &[1, 2, 3]), (-1, &[1]), (2, &[2, 3]), (2, &[2])]);
        let mut details = Details::default();
        details.policies.insert("t".into(), Policy { min_in_sync: Some(2), ..Policy::default() });
        let row = details.row(&topic);
        assert_eq!(
            (row.offline, row.under_replicated, row.under_min_isr, row.replication_factor),
            (1, 3, 1, 3)
        );
    }

    #[test]
    fn totals_show_that_a_part_is_missing() {
        let topic = topic("t", &[(1, &[1])]);
        assert_eq!(Details::default().size(&topic), (None, false));
        let mut details = with_sizes(&[("t", 7)]);
        assert_eq!(details.size(&topic), (Some(7), true));
        // Broker 4 is no longer a replica.
        details.sizes.insert("t".into(), [(0, vec![(1, 7), (2, 7), (3, 6), (4, 100)])].into());
        assert_eq!(details.size(&topic), (Some(20), false));
        details.ends.insert("t".into(), [(0, 9)].into());
        assert_eq!(details.records(&topic), None);
        details.starts.insert("t".into(), [(0, 4)].into());
        assert_eq!(details.records(&topic), Some(5));
    }
}
