//! Leader elections: after broker state changes, on request (ElectLeaders), and periodic.

use ottla_base::import::{ImportState, Phase, STATE_KEY};
use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use uuid::Uuid;

use super::{
    ApiError, ChangeBuilder, Decision, Election, MAX_RECORDS_PER_REQUEST, Record, Sessions, View, outcome,
};
use crate::image::{ConfigResource, Partition, Topic};

/// An Ottla-only election type that moves leadership away from the current leader. A broker requests it when
/// its disk is full or stalled, after a heartbeat has reported that. Apache Kafka's controllers reject it.
pub const MOVE_LEADER_ELECTION: i8 = 100;

/// The broker state change for which leaders and ISRs are recomputed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BrokerChange {
    /// A broker to remove from leadership and ISRs.
    pub(super) removed: Option<i32>,
    /// A broker that is being unfenced, and may lead although the image still shows it as fenced.
    pub(super) added: Option<i32>,
    /// A broker to remove from leadership, ISRs and ELRs after an unclean shutdown.
    pub(super) unclean: Option<i32>,
}

impl<'a> View<'a> {
    /// Appends a record for each partition that `affected` selects and that changes (Kafka's
    /// `generateLeaderAndIsrUpdates`). This scans all partitions, which is rare and takes milliseconds for
    /// 100,000.
    pub(super) fn leader_and_isr_updates(
        &self,
        broker_change: BrokerChange,
        affected: impl Fn(&Partition) -> bool,
        records: &mut Vec<Record>,
    ) {
        let image = self.image;
        let active = move |broker: i32| {
            Some(broker) != broker_change.removed
                && Some(broker) != broker_change.unclean
                && (Some(broker) == broker_change.added || image.is_active(broker))
        };
        for (topic, index, partition) in image.partitions().filter(|(_, _, partition)| affected(partition)) {
            let gone = |broker: &i32| {
                Some(*broker) == broker_change.removed || Some(*broker) == broker_change.unclean
            };
            let isr = partition.isr.iter().copied().filter(|broker| !gone(broker)).collect();
            let mut builder = ChangeBuilder::new(*self, topic, index, partition)
                .acceptable(active)
                .isr(isr)
                .election(self.automatic_election(topic, partition, active));
            if let Some(broker) = broker_change.unclean {
                builder = builder.unclean_shutdown(broker);
            }
            records.extend(builder.build());
        }
    }

    /// Handles ElectLeaders: type 0 is preferred, type 1 is unclean, and [`MOVE_LEADER_ELECTION`] is Ottla's own.
    ///
    /// A request without a partition list covers all partitions, and omits those that need no election from
    /// the response.
    pub(crate) fn elect_leaders(
        &self,
        request: &ElectLeadersRequest,
        sessions: &Sessions,
    ) -> Decision<ElectLeadersResponse> {
        let mut response = ElectLeadersResponse::default();
        let election = match request.election_type {
            0 => Election::Preferred,
            1 => Election::Unclean,
            MOVE_LEADER_ELECTION => Election::Online,
            unknown => {
                let error_code = ErrorCode::InvalidRequest.code();
                let error_message = Some(format!("Unknown election type {unknown}"));
                let to_result = |&partition_id: &i32| PartitionResult {
                    partition_id,
                    error_code,
                    error_message: error_message.clone(),
                };
                let topics = request.topic_partitions.iter().flatten().map(|topic| ReplicaElectionResult {
                    topic: topic.topic.clone(),
                    partition_result: topic.partitions.iter().map(to_result).collect(),
                });
                return Decision::read(ElectLeadersResponse {
                    error_code,
                    replica_election_results: topics.collect(),
                    ..ElectLeadersResponse::default()
                });
            }
        };
        let mut records = Vec::new();
        let report = |topic: &str, partition_id, result: Result<(), ApiError>| {
            let is_unclean = election == Election::Unclean && result.is_ok();
            let (error_code, error_message) = outcome(result);
            let remedy = is_unclean.then(|| self.unclean_election_remedy(topic)).flatten();
            let error_message = remedy.map(str::to_owned).or(error_message);
            PartitionResult { partition_id, error_code, error_message }
        };
        match &request.topic_partitions {
            None => {
                for topic in self.image.topics.iter_by_name() {
                    let mut results = Vec::new();
                    for &index in topic.partitions.keys() {
                        let result = self.elect(&topic.name, index, election, sessions, &mut records);
                        let needless = matches!(&result, Err(r) if r.code == ErrorCode::ElectionNotNeeded);
                        if !needless {
                            results.push(report(&topic.name, index, result));
                        }
                    }
                    response.replica_election_results.push(ReplicaElectionResult {
                        topic: topic.name.to_string(),
                        partition_result: results,
                    });
                }
            }
            Some(topics) => {
                for topic in topics {
                    let elect = |&index: &i32| {
                        report(
                            &topic.topic,
                            index,
                            self.elect(&topic.topic, index, election, sessions, &mut records),
                        )
                    };
                    response.replica_election_results.push(ReplicaElectionResult {
                        topic: topic.topic.clone(),
                        partition_result: topic.partitions.iter().map(elect).collect(),
                    });
                }
            }
        }
        if records.len() > MAX_RECORDS_PER_REQUEST {
            return Decision::read(ElectLeadersResponse {
                error_code: ApiError::too_large().code.code(),
                ..ElectLeadersResponse::default()
            });
        }
        Decision::of(records, response)
    }

    /// Returns what an operator must do after an unclean election of a topic that it breaks. Such a topic has no automatic ones,
    /// whatever its `unclean.leader.election.enable`.
    pub(super) fn unclean_election_remedy(&self, topic: &str) -> Option<&'static str> {
        if mutant::is("copy-elected-uncleanly") {
            None
        } else if self.is_copy(topic) {
            Some(
                "The replicas of this copy may now differ. Before a failover or the end of the restore, delete the topic: its mirror \
                 then copies it again, and so does another `ottla restore`.",
            )
        } else if topic == "_schemas" || self.has_schemas(topic) {
            Some(
                "The newest schemas may be lost, and their IDs could be given to other schemas. Register no schema until you have \
                 followed \"If schemas are lost\" in the schema registry guide.",
            )
        } else {
            None
        }
    }

    /// Returns whether a restore or mirror writes the topic. The source of a promotion has an import state too.
    fn is_copy(&self, topic: &str) -> bool {
        let state = self.image.configs.get(&ConfigResource::topic(topic), STATE_KEY);
        state
            .and_then(|text| text.parse::<ImportState>().ok())
            .is_some_and(|state| state.phase >= Phase::Copying)
    }

    /// Returns the log directory of a partition's replica, if its broker has reported it as cordoned.
    fn cordoned_dir(&self, partition: &Partition, replica: i32) -> Option<Uuid> {
        let cordoned = self.image.broker(replica)?.cordoned.as_ref()?;
        partition.directory(replica).filter(|dir| cordoned.contains(dir))
    }

    fn is_preferred_replica_cordoned(&self, partition: &Partition) -> bool {
        let preferred = partition.replicas.first().filter(|id| partition.isr.contains(id));
        preferred.is_some_and(|id| self.cordoned_dir(partition, *id).is_some())
    }

    fn elect(
        &self,
        name: &str,
        index: i32,
        election: Election,
        sessions: &Sessions,
        records: &mut Vec<Record>,
    ) -> Result<(), ApiError> {
        let unknown = |message| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
        let topic = self.image.topics.by_name(name);
        let topic = topic.ok_or_else(|| unknown(format!("No such topic as {name}")))?;
        let partition = topic.partition(index);
        let partition = partition.ok_or_else(|| unknown(format!("No such partition as {name}-{index}")))?;
        let needless = match election {
            Election::Unclean => partition.has_leader(),
            // A repeated or late offer must not depose a leader that has made none.
            Election::Online => {
                self.cordoned_dir(partition, partition.leader).is_none() && !mutant::is("late-offer-deposes")
            }
            _ => partition.has_preferred_leader(),
        };
        if needless {
            return Err(ApiError::new(
                ErrorCode::ElectionNotNeeded,
                "Leader election not needed for topic partition.",
            ));
        }
        let change = ChangeBuilder::new(*self, topic, index, partition).election(election);
        let change = match election {
            Election::Online => change.leave(),
            Election::Unclean => change.best_log(self.best_remaining_log(topic, index, partition, sessions)),
            Election::Preferred => change,
        };
        match change.build() {
            Some(record) => {
                records.push(record);
                Ok(())
            }
            None if election != Election::Preferred => Err(ApiError::new(
                ErrorCode::EligibleLeadersNotAvailable,
                "Eligible topic partition leaders are not available.",
            )),
            None if self.is_preferred_replica_cordoned(partition) => Err(ApiError::new(
                ErrorCode::PreferredLeaderNotAvailable,
                "The preferred leader's log directory is cordoned, full or stalled.",
            )),
            None => Err(ApiError::new(
                ErrorCode::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            )),
        }
    }

    /// Runs preferred leader election (`auto.leader.rebalance.enable`). The reply is true if the pass reached
    /// its limit and should be repeated immediately.
    pub fn balance_leaders(&self) -> Decision<bool> {
        let build = |(topic, index, partition): (_, i32, &Partition)| {
            let topic: &Topic = topic;
            ChangeBuilder::new(*self, topic, index, partition).election(Election::Preferred).build()
        };
        let imbalanced =
            self.image.partitions().filter(|(_, _, partition)| !partition.has_preferred_leader());
        let imbalanced = imbalanced.map(|(topic, index, partition)| (&**topic, index, partition));
        let max = self.settings.max_elections_per_pass;
        let records: Vec<Record> = imbalanced.filter_map(build).take(max).collect();
        let full = records.len() >= max;
        Decision::of(records, full)
    }

    /// Runs unclean leader election for leaderless partitions of topics that allow it
    /// (`unclean.leader.election.interval.ms`). The reply is true if the pass should be repeated immediately.
    pub(crate) fn elect_unclean_leaders(&self, sessions: &Sessions) -> Decision<bool> {
        let mut records = Vec::new();
        let max = self.settings.max_elections_per_pass;
        for (topic, index, partition) in self.image.partitions() {
            if records.len() >= max {
                break;
            }
            if partition.has_leader() || !self.unclean_election_enabled(&topic.name) {
                continue;
            }
            let builder = ChangeBuilder::new(*self, topic, index, partition).election(Election::Unclean);
            records
                .extend(builder.best_log(self.best_remaining_log(topic, index, partition, sessions)).build());
        }
        let full = records.len() >= max;
        Decision::of(records, full)
    }
}
