//! The election after an unclean shutdown of every replica that could have led: the best log wins.
//!
//! Each broker in the partition's `last_known_elr` reports where its log ends, until the partition has a leader. The controller keeps
//! the reports in memory, and elects once it has all of them. The replicas of every other partition without a leader report too, so
//! that an unclean election takes the best log that is left. `docs/formats/mixed.md` describes the request.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, BrokerState, PartitionData, TopicData,
};
use ottla_protocol::messages::alter_partition_response::AlterPartitionResponse;
use uuid::Uuid;

use super::change::without_elr::is_marked;
use super::{ChangeBuilder, Decision, Record, Sessions, View};
use crate::features::{LOG_COMPARISON, LevelRange};
use crate::image::{Image, Partition, Topic};

/// The leader recovery state that marks a partition of AlterPartition as a report. Other controllers reject it.
const REPORT: i8 = 100;

/// The end of a replica's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
// Exhaustive: the comparison needs every field.
pub struct LogEnd {
    /// The leader epoch of the last record, if it is known.
    pub epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub offset: Offset,
}

impl LogEnd {
    /// The end of a log that cannot be opened. Any other is better.
    pub const NONE: LogEnd = LogEnd { epoch: None, offset: -1 };

    /// All candidates agree on the committed records, and a fault removes only the end of a log. So the longer log has every
    /// committed record of the shorter one. If it ends in an older epoch, the shorter one has them too, and also newer records.
    fn is_better_than(self, other: LogEnd) -> bool {
        let is_older = self.epoch.zip(other.epoch).is_some_and(|(own, other)| own < other);
        self.offset > other.offset && !is_older
    }
}

/// Returns whether the next election of `partition` can use the log end of `broker`.
pub fn awaits_log_end(partition: &Partition, broker: i32) -> bool {
    !partition.has_leader() && partition.replicas.len() > 1 && partition.replicas.contains(&broker)
}

/// Returns whether `partition` gets no leader without the log end of `broker`.
fn needs_log_end(partition: &Partition, broker: i32) -> bool {
    let known = partition.last_known_elr();
    let is_candidate = known.len() > 1 && known.contains(&broker);
    (is_candidate && partition.isr.is_empty() && partition.elr().is_empty())
        || (is_marked(partition) && awaits_log_end(partition, broker))
}

/// Builds a broker's report for the partitions that [await](awaits_log_end) it, or returns `None` if there are none. `log_end`
/// takes a topic ID and a partition index, and returns `None` to leave a partition for a later report.
pub fn log_end_report(
    image: &Image,
    broker_id: i32,
    broker_epoch: i64,
    log_end: impl Fn(Uuid, i32) -> Option<LogEnd>,
) -> Option<AlterPartitionRequest> {
    let mut topics: BTreeMap<Uuid, Vec<PartitionData>> = BTreeMap::new();
    // Apache Kafka's controllers log an error for each partition of a report.
    let is_read = image.controllers.values().all(|it| it.features.contains_key(LOG_COMPARISON))
        && image.brokers.values().all(|it| it.features.contains_key(LOG_COMPARISON))
        && image.metadata_version().has_controller_registration();
    let is_due = if is_read { awaits_log_end } else { needs_log_end };
    for (topic, index, partition) in image.partitions().filter(|(.., it)| is_due(it, broker_id)) {
        topics.entry(topic.id).or_default().extend(log_end(topic.id, index).map(|end| PartitionData {
            partition_index: index,
            leader_epoch: partition.leader_epoch,
            new_isr_with_epochs: vec![BrokerState {
                broker_id: end.epoch.unwrap_or(-1),
                broker_epoch: end.offset,
            }],
            leader_recovery_state: REPORT,
            partition_epoch: partition.partition_epoch,
            ..PartitionData::default()
        }));
    }
    let topics: Vec<TopicData> =
        topics.into_iter().map(|(topic_id, partitions)| TopicData { topic_id, partitions }).collect();
    (!topics.is_empty()).then_some(AlterPartitionRequest { broker_id, broker_epoch, topics })
}

/// Returns whether `request` is a [`log_end_report`].
pub(crate) fn is_report(request: &AlterPartitionRequest) -> bool {
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.next().is_some_and(|partition| partition.leader_recovery_state == REPORT)
}

/// The last report of one broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Report {
    broker_epoch: i64,
    /// By topic ID and partition index, with the leader epoch in which the log ended there.
    ends: BTreeMap<(Uuid, i32), (LeaderEpoch, LogEnd)>,
}

impl View<'_> {
    /// Returns whether these brokers report their log ends, and every controller compares them. Apache Kafka's controllers elect
    /// nobody from a `last_known_elr` of several replicas.
    pub(super) fn can_compare_logs(&self, brokers: &[i32]) -> bool {
        let can = |features: &BTreeMap<String, LevelRange>| features.contains_key(LOG_COMPARISON);
        brokers.iter().filter_map(|id| self.image.broker(*id)).all(|broker| can(&broker.features))
            && self.other_voters().all(|controller| can(&controller.features))
    }

    /// Handles a [`log_end_report`], and elects the leaders whose candidates have all reported.
    pub(crate) fn report_log_ends(
        &self,
        request: &AlterPartitionRequest,
        sessions: &mut Sessions,
    ) -> Decision<AlterPartitionResponse> {
        let (broker, broker_epoch) = (request.broker_id, request.broker_epoch);
        if let Err(error) = self.check_broker_epoch(broker, broker_epoch) {
            let error_code = error.code.code();
            return Decision::read(AlterPartitionResponse { error_code, ..Default::default() });
        }
        let (mut ends, mut awaiting) = (BTreeMap::new(), Vec::new());
        for requested in &request.topics {
            let Some(topic) = self.image.topics.by_id(requested.topic_id) else { continue };
            for reported in &requested.partitions {
                let index = reported.partition_index;
                if let Some(partition) = topic.partition(index).filter(|it| awaits_log_end(it, broker))
                    && let [BrokerState { broker_id: epoch, broker_epoch: offset }] =
                        reported.new_isr_with_epochs[..]
                {
                    let end = LogEnd { epoch: Some(epoch).filter(|epoch| *epoch >= 0), offset };
                    if ends.insert((topic.id, index), (reported.leader_epoch, end)).is_none()
                        && needs_log_end(partition, broker)
                    {
                        awaiting.push((topic, index, partition));
                    }
                }
            }
        }
        let reports = &mut sessions.log_ends;
        reports.insert(broker, Report { broker_epoch, ends });
        let mut records = Vec::new();
        for (topic, index, partition) in awaiting {
            if let Some(record) = self.elect_best_log(topic, index, partition, reports) {
                records.push(record);
                reports.values_mut().for_each(|report| _ = report.ends.remove(&(topic.id, index)));
            }
        }
        Decision::of(records, AlterPartitionResponse::default())
    }

    fn elect_best_log(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
        reports: &BTreeMap<i32, Report>,
    ) -> Option<Record> {
        let change = ChangeBuilder::new(*self, topic, index, partition);
        let end_of = |id| Some((id, self.log_end((topic, index, partition), id, reports)?));
        let mut ends: Vec<(i32, LogEnd)> =
            change.candidates().into_iter().map(end_of).collect::<Option<_>>()?;
        // These replicas need not agree on the committed records.
        if is_marked(partition) {
            ends.sort_by_key(|(id, end)| Reverse((end.epoch, end.offset, partition.isr.contains(id))));
        }
        change.best_log(best(ends)?).build()
    }

    /// Returns the active replica whose log is the best one for an unclean election, of those that have reported.
    pub(super) fn best_remaining_log(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
        sessions: &Sessions,
    ) -> Option<i32> {
        let active = partition.replicas.iter().copied().filter(|id| self.image.is_active(*id));
        let end_of = |id| (id, self.log_end((topic, index, partition), id, &sessions.log_ends));
        let (mut ends, is_known) =
            (active.map(end_of).collect::<Vec<_>>(), |id| partition.last_known_elr().contains(&id));
        // Such a replica had every committed record, so no other is preferred without a comparison.
        if ends.iter().any(|(id, end)| end.is_none() && is_known(*id)) {
            return None;
        }
        ends.sort_by_key(|(id, end)| Reverse((is_known(*id), end.map(|end| (end.epoch, end.offset)))));
        best(ends.into_iter().filter_map(|(id, end)| Some((id, end?))))
    }

    /// Returns the reported end of a replica's log. A log can change in another leader epoch, and in another restart.
    fn log_end(
        &self,
        (topic, index, partition): (&Topic, i32, &Partition),
        id: i32,
        reports: &BTreeMap<i32, Report>,
    ) -> Option<LogEnd> {
        let report = reports.get(&id).filter(|it| self.check_broker_epoch(id, it.broker_epoch).is_ok())?;
        report.ends.get(&(topic.id, index)).filter(|it| it.0 == partition.leader_epoch).map(|it| it.1)
    }
}

/// Returns the first replica, unless a later one has a better log.
fn best(ends: impl IntoIterator<Item = (i32, LogEnd)>) -> Option<i32> {
    ends.into_iter()
        .reduce(|best, next| if next.1.is_better_than(best.1) { next } else { best })
        .map(|(id, _)| id)
}
