//! Confirms with the followers that this broker still leads a partition, before it returns an error that makes a client drop its
//! state ([`ottla_replica::Replica::leadership_witnesses`]).
//!
//! The query is ListOffsets with the leader epoch and a debugging tool's replica ID, which every follower serves, also Apache Kafka.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tokio::time::{Instant, sleep, timeout_at};

use super::InterBrokerChannel;
use crate::partition::{Partition, Wait};
use crate::storage::nonblocking::Retry;

/// How long the errors of one request wait for the followers.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before a follower is queried again. It may not know a new leader epoch yet, or be about to leave the ISR.
const BACKOFF: Duration = Duration::from_millis(100);
const DEBUGGING_REPLICA_ID: i32 = -2;
const LATEST_TIMESTAMP: i64 = -1;

/// The confirmations for one request, which share a deadline.
pub(crate) struct LeadershipCheck<'a> {
    channel: &'a InterBrokerChannel,
    deadline: Instant,
}

impl LeadershipCheck<'_> {
    /// Call this after the errors were found.
    pub(crate) fn new(channel: &InterBrokerChannel) -> LeadershipCheck<'_> {
        LeadershipCheck { channel, deadline: Instant::now() + TIMEOUT }
    }

    /// Returns whether no other broker had led the partition in a later epoch when the check was created.
    pub(crate) async fn confirms(&self, partition: &Partition) -> bool {
        // An expired deadline would still let the queries start.
        let is_in_time = Instant::now() < self.deadline;
        if is_in_time && let Ok(is_confirmed) = timeout_at(self.deadline, self.query_all(partition)).await {
            return is_confirmed;
        }
        partition.note_wait(Wait::Leadership);
        false
    }

    async fn query_all(&self, partition: &Partition) -> bool {
        let (mut first_epoch, mut confirmed) = (None, Vec::new());
        loop {
            let read =
                |retry: &mut Retry| partition.leadership_witnesses().map_err(|error| retry.record(error));
            let Some(Ok((epoch, witnesses))) = Retry::for_a_while(read).await else { return false };
            if *first_epoch.get_or_insert(epoch) != epoch {
                return false;
            }
            let Some(follower) = witnesses.into_iter().find(|id| !confirmed.contains(id)) else {
                return true;
            };
            match self.query(follower, partition, epoch).await {
                // A follower that denies the brokers' principal Describe on the topic can never confirm anything.
                Some(ErrorCode::None | ErrorCode::TopicAuthorizationFailed) => confirmed.push(follower),
                Some(ErrorCode::FencedLeaderEpoch) => return false,
                _ => sleep(BACKOFF).await,
            }
        }
    }

    async fn query(&self, follower: i32, partition: &Partition, leader_epoch: i32) -> Option<ErrorCode> {
        let partitions = vec![ListOffsetsPartition {
            partition_index: partition.index(),
            current_leader_epoch: leader_epoch,
            timestamp: LATEST_TIMESTAMP,
        }];
        let topics = vec![ListOffsetsTopic { name: partition.topic().to_owned(), partitions }];
        let request = ListOffsetsRequest { replica_id: DEBUGGING_REPLICA_ID, topics, ..Default::default() };
        let response = self.channel.call(follower, request).await.ok()?;
        ErrorCode::from_i16(response.topics.first()?.partitions.first()?.error_code)
    }
}
