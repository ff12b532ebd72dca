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
use super::{ChangeBuilder, Decision, Election, Record, Sessions, View};
use crate::features::{LOG_COMPARISON, LevelRange, STATIC_MIN_ISR};
use crate::image::{Image, Partition, Topic};

/// The leader recovery state that marks a partition of AlterPartition as a report. Other controllers reject it.
const REPORT: i8 = 100;

/// The end of a replica's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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

/// Returns whether a log has the last record of the one that ends at `other`. `ends` are those of its epochs, newest first.
fn contains(ends: &[LogEnd], other: LogEnd) -> bool {
    let shared = ends.iter().find(|end| other.epoch.is_none() || end.epoch <= other.epoch);
    shared.is_some_and(|end| {
        end.offset >= other.offset && (end.epoch == other.epoch || end.epoch.zip(other.epoch).is_none())
    })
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

/// Builds a broker's report for the partitions that [await](awaits_log_end) it, or returns `None` if there are none. `voters` are
/// those of the quorum. `log_ends` takes a topic ID and a partition index, and returns `None` to leave a partition for a later report.
/// Otherwise it returns the ends of the log's epochs, newest first, and then the start of the oldest one without an epoch.
pub fn log_end_report(
    image: &Image,
    voters: &[i32],
    (broker_id, broker_epoch): (i32, i64),
    log_ends: impl Fn(Uuid, i32) -> Option<Vec<LogEnd>>,
) -> Option<AlterPartitionRequest> {
    let mut topics: BTreeMap<Uuid, Vec<PartitionData>> = BTreeMap::new();
    // Apache Kafka's controllers log an error for each partition of a report.
    let mut controllers = voters.iter().filter_map(|id| image.controllers.get(id));
    let is_read = controllers.all(|it| it.features.contains_key(LOG_COMPARISON))
        && image.metadata_version().has_controller_registration();
    let is_due = if is_read { awaits_log_end } else { needs_log_end };
    for (topic, index, partition) in image.partitions().filter(|(.., it)| is_due(it, broker_id)) {
        // All epochs, because the partition may be marked while this report is the broker's last.
        let Some(ends) = log_ends(topic.id, index) else { continue };
        let entry =
            |end: LogEnd| BrokerState { broker_id: end.epoch.unwrap_or(-1), broker_epoch: end.offset };
        topics.entry(topic.id).or_default().push(PartitionData {
            partition_index: index,
            leader_epoch: partition.leader_epoch,
            new_isr_with_epochs: ends.into_iter().map(entry).collect(),
            leader_recovery_state: REPORT,
            partition_epoch: partition.partition_epoch,
            ..PartitionData::default()
        });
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
    ends: BTreeMap<(Uuid, i32), (LeaderEpoch, Vec<LogEnd>)>,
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
                    && !reported.new_isr_with_epochs.is_empty()
                {
                    let end = |it: &BrokerState| LogEnd {
                        epoch: Some(it.broker_id).filter(|epoch| *epoch >= 0),
                        offset: it.broker_epoch,
                    };
                    let all = reported.new_isr_with_epochs.iter().map(end).collect();
                    if ends.insert((topic.id, index), (reported.leader_epoch, all)).is_none() {
                        let is_repeated =
                            self.log_ends((topic, index, partition), broker, sessions).is_some();
                        awaiting.push((topic, index, partition, is_repeated));
                    }
                }
            }
        }
        sessions.log_ends.insert(broker, Report { broker_epoch, ends });
        let mut records = Vec::new();
        for (topic, index, partition, is_repeated) in awaiting {
            let compared = needs_log_end(partition, broker)
                .then(|| self.elect_best_log(topic, index, partition, sessions));
            let unclean = || self.elect_uncleanly((topic, index, partition), is_repeated, sessions);
            if let Some(record) = compared.flatten().or_else(unclean) {
                records.push(record);
                sessions.log_ends.values_mut().for_each(|report| _ = report.ends.remove(&(topic.id, index)));
            }
        }
        Decision::of(records, AlterPartitionResponse::default())
    }

    fn elect_best_log(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
        sessions: &Sessions,
    ) -> Option<Record> {
        let change = ChangeBuilder::new(*self, topic, index, partition);
        let ends_of = |id| Some((id, self.log_ends((topic, index, partition), id, sessions)?));
        let logs: Vec<_> = change.candidates().into_iter().map(ends_of).collect::<Option<_>>()?;
        let best = match is_marked(partition) {
            true => best_continuation(partition.isr[0], logs),
            false => best(logs.into_iter().map(|(id, ends)| (id, ends[0]))),
        };
        change.best_log(best?).build()
    }

    /// Returns the kind of election for a change of the ISR. An automatic unclean election is left to the reports if these can tell
    /// several `active` replicas apart.
    pub(super) fn automatic_election(
        &self,
        topic: &Topic,
        partition: &Partition,
        active: impl Fn(i32) -> bool,
    ) -> Election {
        if !self.unclean_election_enabled(&topic.name) {
            return Election::Online;
        }
        let candidates = || partition.replicas.iter().filter(|id| active(**id));
        let reports =
            |id: &i32| self.image.broker(*id).is_some_and(|it| it.features.contains_key(STATIC_MIN_ISR));
        let is_deferred = candidates().count() > 1
            && candidates().all(reports)
            && self.can_compare_logs(&[])
            && self.image.metadata_version().has_controller_registration();
        if is_deferred { Election::Online } else { Election::Unclean }
    }

    /// Runs an automatic unclean election once every active replica has reported, or one has done so twice.
    fn elect_uncleanly(
        &self,
        at: (&Topic, i32, &Partition),
        is_repeated: bool,
        sessions: &Sessions,
    ) -> Option<Record> {
        let (topic, index, partition) = at;
        let mut active = partition.replicas.iter().filter(|id| self.image.is_active(**id));
        if !self.unclean_election_enabled(&topic.name)
            || !(is_repeated || active.all(|id| self.log_ends(at, *id, sessions).is_some()))
        {
            return None;
        }
        let change = ChangeBuilder::new(*self, topic, index, partition).election(Election::Unclean);
        change.best_log(self.best_remaining_log(topic, index, partition, sessions)).build()
    }

    /// Returns the active replica whose log is the best one for an unclean election, of those that have reported.
    pub(super) fn best_remaining_log(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
        sessions: &Sessions,
    ) -> Option<i32> {
        let is_known = |id| partition.last_known_elr().contains(&id) || partition.isr.contains(&id);
        let mut logs = Vec::new();
        for id in partition.replicas.iter().copied().filter(|id| self.image.is_active(*id)) {
            match self.log_ends((topic, index, partition), id, sessions) {
                Some(ends) => logs.push((id, ends)),
                // Such a replica had every committed record, so no other is preferred without a comparison.
                None if is_known(id) => return None,
                None => {}
            }
        }
        if is_marked(partition) {
            return best_continuation(partition.isr[0], logs);
        }
        logs.sort_by_key(|(id, ends)| Reverse((is_known(*id), ends[0].epoch, ends[0].offset)));
        best(logs.into_iter().map(|(id, ends)| (id, ends[0])))
    }

    /// Returns the reported ends of a replica's log. A log can change in another leader epoch, and in another restart.
    fn log_ends<'a>(
        &self,
        (topic, index, partition): (&Topic, i32, &Partition),
        id: i32,
        sessions: &'a Sessions,
    ) -> Option<&'a [LogEnd]> {
        let report =
            sessions.log_ends.get(&id).filter(|it| self.check_broker_epoch(id, it.broker_epoch).is_ok())?;
        report.ends.get(&(topic.id, index)).filter(|it| it.0 == partition.leader_epoch).map(|it| &it.1[..])
    }
}

/// Returns the replica with the latest log of those that contain the log of the `last` in-sync replica. If that is whole, each of
/// them has every committed record. Another log may end in a later epoch and still lack some.
fn best_continuation(last: i32, mut logs: Vec<(i32, &[LogEnd])>) -> Option<i32> {
    let end = logs.iter().find(|(id, _)| *id == last).map_or(LogEnd::NONE, |(_, ends)| ends[0]);
    logs.retain(|(_, ends)| contains(ends, end));
    logs.sort_by_key(|(id, ends)| Reverse((ends[0].epoch, ends[0].offset, *id == last)));
    best(logs.into_iter().map(|(id, ends)| (id, ends[0])))
}

/// Returns the first replica, unless a later one has a better log.
fn best(ends: impl IntoIterator<Item = (i32, LogEnd)>) -> Option<i32> {
    ends.into_iter()
        .reduce(|best, next| if next.1.is_better_than(best.1) { next } else { best })
        .map(|(id, _)| id)
}
