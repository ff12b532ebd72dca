//! Requests the voters' progress from the quorum's leader, which may be this node.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use ottla_raft::{Fault, Request, Response};
use tokio::sync::oneshot;

use super::{ControllerHost, Unavailable};

/// The first version of DescribeQuorum with timestamps.
const VERSION: i16 = 1;

/// The voters as their leader sees them. Times are on the leader's clock.
#[derive(Debug)]
pub(crate) struct VoterProgress {
    pub(crate) now_ms: i64,
    /// Each voter's id, and the last time it was caught up, or -1.
    pub(crate) caught_up_ms: Vec<(i32, i64)>,
}

/// The reason why the leader did not describe the quorum.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DescribeError {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error("the leader responded with {}", ErrorCode::from_i16(*.0).unwrap_or(ErrorCode::UnknownServerError))]
    Rejected(i16),
}

impl ControllerHost {
    /// Makes one attempt to describe the quorum.
    pub(crate) async fn voter_progress(&self, timeout: Duration) -> Result<VoterProgress, DescribeError> {
        if self.is_active() {
            let local = tokio::time::timeout(timeout, self.describe_locally()).await;
            return Ok(local.unwrap_or(Err(Unavailable::TimedOut))?);
        }
        let partitions = vec![PartitionData { partition_index: 0 }];
        let topics = vec![TopicData { topic_name: "__cluster_metadata".to_owned(), partitions }];
        let (channel, mut attempts) = (self.channel.clone(), self.channel.attempts(timeout));
        attempts.begin();
        let call = async move {
            attempts.call(&channel, &DescribeQuorumRequest { topics }, VERSION, &|_| Ok(None)).await
        };
        from_response(&self.channel.run(call).await?)
    }

    async fn describe_locally(&self) -> Result<VoterProgress, Unavailable> {
        let (sender, receiver) = oneshot::channel();
        self.quorum.request(self.channel.listener(), Request::DescribeQuorum, move |it| _ = sender.send(it));
        match receiver.await {
            Ok(Response::DescribeQuorum(report)) if report.error == Fault::None => {
                let voters = report.voters.iter().map(|it| (it.key.id, it.last_caught_up.unwrap_or(-1)));
                Ok(VoterProgress::of(voters.collect()))
            }
            _ => Err(Unavailable::NotController),
        }
    }
}

impl VoterProgress {
    /// The leader reports the current time as its own caught-up time.
    fn of(caught_up_ms: Vec<(i32, i64)>) -> VoterProgress {
        VoterProgress {
            now_ms: caught_up_ms.iter().map(|(_, at_ms)| *at_ms).max().unwrap_or(-1),
            caught_up_ms,
        }
    }
}

fn from_response(response: &DescribeQuorumResponse) -> Result<VoterProgress, DescribeError> {
    match response.topics.first().and_then(|topic| topic.partitions.first()) {
        Some(partition) if partition.error_code == 0 => {
            let voters =
                partition.current_voters.iter().map(|it| (it.replica_id, it.last_caught_up_timestamp));
            Ok(VoterProgress::of(voters.collect()))
        }
        Some(partition) => Err(DescribeError::Rejected(partition.error_code)),
        None => Err(DescribeError::Rejected(response.error_code)),
    }
}
