//! The heartbeat task of a share group member: joins, receives assignments and leaves.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ShareGroupHeartbeatRequest;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::{Event, PAUSE};
use crate::consumer::heartbeat::is_final;
use crate::{Cluster, ConsumerError, CoordinatorKind, exception};

/// The heartbeat interval while the member has no partitions. The coordinator usually assigns them shortly
/// after it joins.
const EAGER: Duration = Duration::from_millis(250);
/// The number of heartbeats after joining for which the short interval applies.
const EAGER_BEATS: u32 = 20;

pub(super) struct Member {
    pub(super) cluster: Cluster,
    pub(super) group: String,
    pub(super) id: String,
    pub(super) rack: Option<String>,
    pub(super) topics: Vec<String>,
    pub(super) within: Duration,
}

impl Member {
    /// Sends heartbeats until `stop` fires or a fatal error occurs.
    pub(super) async fn run(
        self,
        mut stop: oneshot::Receiver<()>,
        event_sender: mpsc::UnboundedSender<Event>,
    ) {
        let (mut epoch, mut reads, mut beats) = (0, false, 0);
        loop {
            let pause = match self.beat(epoch).await {
                Ok(response) => {
                    let code =
                        ErrorCode::from_i16(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
                    match code {
                        ErrorCode::None => {
                            epoch = response.member_epoch;
                            if let Some(assignment) = response.assignment {
                                let topics = assignment.topic_partitions.into_iter();
                                let all: Vec<_> = topics
                                    .flat_map(|it| {
                                        it.partitions.into_iter().map(move |index| (it.topic_id, index))
                                    })
                                    .collect();
                                reads = !all.is_empty();
                                let _ = event_sender.send(Event::Assigned(all));
                            }
                            beats += 1;
                            let usual = Duration::from_millis(response.heartbeat_interval_ms.max(1) as u64);
                            if reads || beats > EAGER_BEATS { usual } else { usual.min(EAGER) }
                        }
                        ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                            (epoch, reads, beats) = (0, false, 0);
                            let _ = event_sender.send(Event::Assigned(Vec::new()));
                            Duration::ZERO
                        }
                        code if exception::retriable(code) => {
                            self.cluster.forget_coordinator(CoordinatorKind::Group, &self.group);
                            PAUSE
                        }
                        code => {
                            let message = response.error_message;
                            let _ = event_sender.send(Event::Refused(ConsumerError::Group { code, message }));
                            return;
                        }
                    }
                }
                Err(error) if is_final(&error) => {
                    let _ = event_sender.send(Event::Refused(error.into()));
                    return;
                }
                Err(error) => {
                    tracing::debug!("heartbeat to share group {} failed: {error}", self.group);
                    self.cluster.forget_coordinator(CoordinatorKind::Group, &self.group);
                    PAUSE
                }
            };
            tokio::select! {
                _ = &mut stop => break,
                () = sleep(pause) => {}
            }
        }
        if epoch > 0 {
            let _ = self.beat(-1).await;
        }
    }

    async fn beat(
        &self,
        member_epoch: i32,
    ) -> Result<ottla_protocol::messages::ShareGroupHeartbeatResponse, crate::ClusterError> {
        let joins = member_epoch == 0;
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch,
            rack_id: self.rack.clone().filter(|_| joins),
            subscribed_topic_names: joins.then(|| self.topics.clone()),
        };
        self.cluster.call_coordinator(CoordinatorKind::Group, &self.group, &request, self.within).await
    }
}
