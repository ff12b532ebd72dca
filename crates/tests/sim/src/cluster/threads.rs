//! The heartbeats of Kafka Streams threads, the members of a streams group (KIP-1071). Their lifecycle is in
//! `consumers`. Each partition of the topic is a stateful task.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::messages::StreamsGroupHeartbeatRequest;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};

use super::plan::Plan;
use super::world::{CHANGELOG, TOPIC};

/// The id of the only subtopology.
const PART: &str = "0";
/// The end offset of each task's changelog.
const CHANGELOG_END: i64 = 40_000;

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

/// A thread's inactive tasks.
#[derive(Debug, Default)]
pub struct Copies {
    /// The standby and warm-up tasks.
    pub all: BTreeSet<i32>,
    /// The warm-up tasks, with their restored offsets.
    warming: BTreeMap<i32, i64>,
}

impl Copies {
    /// Replaces the tasks. Returns true if they changed.
    pub fn follow(&mut self, all: BTreeSet<i32>, warmups: &BTreeSet<i32>) -> bool {
        let changes = self.all != all || !self.warming.keys().eq(warmups);
        let so_far = |task: &i32| (*task, self.warming.get(task).copied().unwrap_or(0));
        *self = Copies { all, warming: warmups.iter().map(so_far).collect() };
        changes
    }

    /// Advances the restoration of the warm-up tasks.
    pub fn restore(&mut self) {
        self.warming.values_mut().for_each(|offset| *offset = CHANGELOG_END.min(*offset + CHANGELOG_END / 4));
    }
}

/// Builds a heartbeat without group and member ids. It has the warm-up offsets and, if `active` is given, all
/// tasks.
pub fn heartbeat(
    plan: &Plan,
    process: &str,
    epoch: i32,
    active: Option<Vec<i32>>,
    copies: &Copies,
) -> StreamsGroupHeartbeatRequest {
    let (joins, warming) = (epoch == 0, &copies.warming);
    let of_copies = |are_warming| {
        let of = copies.all.iter().copied().filter(|task| warming.contains_key(task) == are_warming);
        active.is_some().then(|| tasks(of.collect()))
    };
    let offsets = |at_least: i64| {
        let at = |(partition, offset): (&i32, &i64)| TaskOffset {
            subtopology_id: PART.to_owned(),
            partition: *partition,
            offset: at_least.max(*offset),
        };
        Some(warming.iter().map(at).collect())
    };
    StreamsGroupHeartbeatRequest {
        member_epoch: epoch,
        endpoint_information_epoch: 0,
        rebalance_timeout_ms: if joins { plan.rebalance_ms as i32 } else { -1 },
        topology: joins.then(|| topology(plan)),
        process_id: joins.then(|| process.to_owned()),
        standby_tasks: of_copies(false),
        warmup_tasks: of_copies(true),
        task_offsets: offsets(0),
        task_end_offsets: offsets(CHANGELOG_END),
        active_tasks: active.map(tasks),
        ..StreamsGroupHeartbeatRequest::default()
    }
}
