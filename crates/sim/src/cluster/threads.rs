//! Threads of a Kafka Streams application, the members of a streams group (KIP-1071). They live as those of consumer groups do
//! (`consumers`), and say it in another message. Each partition of the topic is a task with state.

use ottla_protocol::messages::StreamsGroupHeartbeatRequest;
use ottla_protocol::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};

use super::plan::Plan;
use super::world::{CHANGELOG, TOPIC};

/// The only part of the application's topology.
const PART: &str = "0";

fn topology(plan: &Plan) -> Topology {
    let changelog =
        TopicInfo { name: CHANGELOG.to_owned(), replication_factor: plan.replicas, ..TopicInfo::default() };
    let part = Subtopology {
        subtopology_id: PART.to_owned(),
        source_topics: vec![TOPIC.to_owned()],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![part] }
}

fn tasks(partitions: Vec<i32>) -> Vec<TaskIds> {
    let all = TaskIds { subtopology_id: PART.to_owned(), partitions };
    if all.partitions.is_empty() { Vec::new() } else { vec![all] }
}

/// What a thread says of itself beside its ids: its process, and the tasks that it is active for and has copies of, if it tells them.
pub fn heartbeat(
    plan: &Plan,
    process: &str,
    epoch: i32,
    has: Option<[Vec<i32>; 2]>,
) -> StreamsGroupHeartbeatRequest {
    let joins = epoch == 0;
    let [active, standby] = has.map_or([None, None], |has| has.map(|partitions| Some(tasks(partitions))));
    StreamsGroupHeartbeatRequest {
        member_epoch: epoch,
        endpoint_information_epoch: 0,
        rebalance_timeout_ms: if joins { plan.rebalance_ms as i32 } else { -1 },
        topology: joins.then(|| topology(plan)),
        process_id: joins.then(|| process.to_owned()),
        warmup_tasks: active.is_some().then(Vec::new),
        active_tasks: active,
        standby_tasks: standby,
        ..StreamsGroupHeartbeatRequest::default()
    }
}
