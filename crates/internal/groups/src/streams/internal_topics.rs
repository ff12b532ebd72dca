//! Computes the partition counts of a topology's repartition and changelog topics, and finds the missing ones
//! (Kafka's `InternalTopicManager`).

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::StableSort;
use ottla_protocol::coordinator_records::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue, Subtopology, TopicConfig, TopicInfo,
};
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::topology::{required_topics, source_topics};
use crate::modern::{RequestError, Topics, reject};

/// Status codes for topics that do not match the topology.
const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
const MISSING_INTERNAL_TOPICS: i8 = 3;
/// The maximum number of topic names in a status message.
const NAMED: usize = 3;
/// The partitions that all subtopologies may read together. Each can become a task, which the coordinator keeps in memory.
const MAX_INPUT_PARTITIONS: i64 = 200_000;

/// A topology resolved against the cluster's topics (Kafka's `ConfiguredTopology`).
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Configured {
    /// The task count of each subtopology; empty if it cannot be computed from the topics.
    pub(super) tasks: BTreeMap<String, i32>,
    /// The actual or required partition count of each internal topic.
    pub(super) partitions: BTreeMap<String, i32>,
    /// The internal topics to create.
    pub(super) missing: Vec<CreatableTopic>,
    /// The status code and detail, while a topic problem blocks the assignment.
    pub(super) blocking_status: Option<(i8, String)>,
}

/// The reason that the partition counts cannot be computed.
enum ConfigureError {
    /// The topology is invalid.
    Topology(RequestError),
    /// The existing topics do not match the topology.
    Topics(i8, String),
}

fn invalid<T>(message: &str) -> Result<T, ConfigureError> {
    reject(ErrorCode::StreamsInvalidTopology, message).map_err(ConfigureError::Topology)
}

fn named<'a>(topics: impl ExactSizeIterator<Item = &'a str>) -> String {
    let more = topics.len().saturating_sub(NAMED);
    let first = topics.take(NAMED).collect::<Vec<_>>().join(", ");
    if more == 0 { first } else { format!("{first} and {more} additional topics") }
}

/// Resolves a topology against the cluster's topics.
pub(super) fn configure(
    topology: &StreamsGroupTopologyValue,
    topics: &dyn Topics,
) -> Result<Configured, RequestError> {
    let mut parts: Vec<&Subtopology> = topology.subtopologies.iter().collect();
    parts.stable_sort_by_key(|part| &part.subtopology_id);
    let mut plan = Plan { parts, topics, decided: BTreeMap::new() };
    match plan.make(topology) {
        Ok(configured) => Ok(configured),
        Err(ConfigureError::Topology(error)) => Err(error),
        Err(ConfigureError::Topics(status, detail)) => {
            Ok(Configured { blocking_status: Some((status, detail)), ..Configured::default() })
        }
    }
}

struct Plan<'a> {
    parts: Vec<&'a Subtopology>,
    topics: &'a dyn Topics,
    /// The partition counts computed for internal topics.
    decided: BTreeMap<&'a str, i32>,
}

impl<'a> Plan<'a> {
    /// Returns a topic's actual partition count, or else the computed one.
    fn partitions(&self, topic: &str) -> Option<i32> {
        let there = self.topics.topic(topic).map(|topic| topic.partitions);
        there.or_else(|| self.decided.get(topic).copied())
    }

    fn make(&mut self, topology: &'a StreamsGroupTopologyValue) -> Result<Configured, ConfigureError> {
        self.find_sources()?;
        self.size_repartition_topics()?;
        for part in self.parts.clone() {
            for group in &part.copartition_groups {
                self.copartition(part, group)?;
            }
        }
        let inputs = source_topics(topology).filter_map(|(_, topic)| self.partitions(topic));
        if inputs.map(|count| i64::from(count.max(0))).sum::<i64>() > MAX_INPUT_PARTITIONS {
            return invalid(&format!(
                "The subtopologies read more than {MAX_INPUT_PARTITIONS} partitions. Split the application."
            ));
        }
        let mut tasks = BTreeMap::new();
        for part in self.parts.clone() {
            let between = part.repartition_source_topics.iter().map(|topic| &topic.name);
            let sources = part.source_topics.iter().chain(between);
            let Some(count) = sources.filter_map(|topic| self.partitions(topic)).max() else {
                return invalid("A subtopology has no source topics.");
            };
            tasks.insert(part.subtopology_id.clone(), count);
            self.decided.extend(part.state_changelog_topics.iter().map(|topic| (&*topic.name, count)));
        }
        self.compare(topology, tasks)
    }

    fn find_sources(&self) -> Result<(), ConfigureError> {
        let sources = self.parts.iter().flat_map(|part| &part.source_topics);
        let missing: BTreeSet<&str> =
            sources.filter(|topic| self.topics.topic(topic).is_none()).map(String::as_str).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let detail = format!("Source topics {} are missing.", named(missing.into_iter()));
        Err(ConfigureError::Topics(MISSING_SOURCE_TOPICS, detail))
    }

    /// Sizes each repartition topic as the topology specifies, or else like the largest source topic of the
    /// subtopology that writes it.
    fn size_repartition_topics(&mut self) -> Result<(), ConfigureError> {
        let read = self.parts.iter().flat_map(|part| &part.repartition_source_topics);
        let fixed = read.clone().filter(|topic| topic.partitions != 0);
        self.decided = fixed.map(|topic| (&*topic.name, topic.partitions)).collect();
        let mut sinks: Vec<&'a [String]> =
            self.parts.iter().map(|part| &part.repartition_sink_topics[..]).collect();
        // First use subtopologies whose sources all have a known size. For cycles, then use the sources that
        // are known.
        for takes_some in [false, true] {
            while let Some((topic, count)) = self.next_size(&mut sinks, takes_some) {
                self.decided.insert(topic, count);
            }
        }
        let mut written = self.parts.iter().flat_map(|part| &part.repartition_sink_topics);
        if !written.all(|topic| self.decided.contains_key(&**topic)) {
            return invalid("Cannot compute the partition counts of repartition topics that form a cycle.");
        }
        let mut read = self.parts.iter().flat_map(|part| &part.repartition_source_topics);
        if !read.all(|topic| self.decided.contains_key(&*topic.name)) {
            return invalid("A repartition source topic is not written by any subtopology.");
        }
        Ok(())
    }

    /// `sinks` has the rest of each subtopology's repartition sink topics. Those with a size are dropped from its front.
    fn next_size(&self, sinks: &mut [&'a [String]], takes_some: bool) -> Option<(&'a str, i32)> {
        self.parts.iter().zip(sinks).find_map(|(part, rest)| {
            let all: &'a [String] = rest;
            let sized = all.iter().take_while(|it| self.decided.contains_key(it.as_str())).count();
            *rest = &all[sized..];
            let topic = all.get(sized)?;
            let between =
                part.repartition_source_topics.iter().map(|it| self.decided.get(&*it.name).copied());
            let sources = part.source_topics.iter().map(|it| Some(self.topics.topic(it)?.partitions));
            let counts: Vec<Option<i32>> = between.chain(sources).collect();
            let is_known = takes_some || counts.iter().all(Option::is_some);
            Some((&**topic, counts.into_iter().flatten().max().filter(|_| is_known)?))
        })
    }

    /// Enforces equal partition counts for co-partitioned topics.
    fn copartition(&mut self, part: &'a Subtopology, group: &CopartitionGroup) -> Result<(), ConfigureError> {
        fn at<'t, T>(all: &'t [T], places: &[i16]) -> Vec<&'t T> {
            places.iter().filter_map(|place| all.get(usize::try_from(*place).ok()?)).collect()
        }
        let sources = at(&part.source_topics, &group.source_topics);
        let between: Vec<&'a TopicInfo> =
            at(&part.repartition_source_topics, &group.repartition_source_topics);
        let size = |topic: &str| self.partitions(topic).unwrap_or_default();
        let fixed = between.iter().filter(|topic| topic.partitions != 0);
        let given: Vec<(&str, i32)> = match sources.is_empty() {
            false => sources.iter().map(|topic| (topic.as_str(), size(topic))).collect(),
            true => fixed.clone().map(|topic| (&*topic.name, size(&topic.name))).collect(),
        };
        let largest = || between.iter().map(|topic| size(&topic.name)).max();
        let Some(count) = given.first().map(|(_, count)| *count).or_else(largest) else { return Ok(()) };
        let others = fixed.map(|topic| (&*topic.name, size(&topic.name)));
        if given.iter().copied().chain(others).any(|(_, other)| other != count) {
            let mut all: Vec<String> =
                given.iter().map(|(topic, count)| format!("{topic}={count}")).collect();
            all.extend(between.iter().map(|topic| format!("{}={}", topic.name, size(&topic.name))));
            all.stable_sort();
            all.dedup();
            let detail =
                format!("Co-partitioned topics have different partition counts: {}.", all.join(", "));
            return Err(ConfigureError::Topics(INCORRECTLY_PARTITIONED_TOPICS, detail));
        }
        self.decided.extend(between.into_iter().map(|topic| (&*topic.name, count)));
        Ok(())
    }

    /// Finds the missing internal topics and checks the partition counts of the existing ones.
    fn compare(
        &self,
        topology: &StreamsGroupTopologyValue,
        tasks: BTreeMap<String, i32>,
    ) -> Result<Configured, ConfigureError> {
        let internal = self
            .parts
            .iter()
            .flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics));
        let mut expected: BTreeMap<&str, CreatableTopic> = BTreeMap::new();
        for topic in internal {
            let decided = self.decided.get(&*topic.name).copied().unwrap_or_default();
            let count = if topic.partitions == 0 { decided } else { topic.partitions };
            expected.insert(&topic.name, creatable(topic, count));
        }
        let partitions = expected.values().map(|topic| (topic.name.clone(), topic.num_partitions)).collect();
        for name in required_topics(topology) {
            let Some(there) = self.topics.topic(name) else { continue };
            let Some(topic) = expected.remove(name) else { continue };
            if there.partitions != topic.num_partitions {
                let detail = format!(
                    "Existing topic {name} has different number of partitions: expected {}, found {}",
                    topic.num_partitions, there.partitions
                );
                return Err(ConfigureError::Topics(INCORRECTLY_PARTITIONED_TOPICS, detail));
            }
        }
        let blocking_status = (!expected.is_empty()).then(|| {
            let detail = format!("Internal topics are missing: {}", named(expected.keys().copied()));
            (MISSING_INTERNAL_TOPICS, detail)
        });
        Ok(Configured { tasks, partitions, missing: expected.into_values().collect(), blocking_status })
    }
}

fn creatable(topic: &TopicInfo, count: i32) -> CreatableTopic {
    let config = |config: &TopicConfig| CreatableTopicConfig {
        name: config.key.clone(),
        value: Some(config.value.clone()),
    };
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: count,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        assignments: Vec::new(),
        configs: topic.topic_configs.iter().map(config).collect(),
    }
}
