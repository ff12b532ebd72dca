//! The task offsets that members report. The member with most of a task's state can take it over fastest.
//!
//! They are not persisted; members report them again after a coordinator change.

use std::collections::BTreeMap;

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::streams_group_describe_response as describe;
use ottla_protocol::messages::streams_group_heartbeat_request::{StreamsGroupHeartbeatRequest, TaskOffset};

use super::StreamsGroup;
use super::kind::TaskRole;
use crate::modern::{RequestError, reject};

/// The sum of changelog offsets per task (subtopology and partition).
pub(super) type TaskOffsets = BTreeMap<(String, i32), i64>;

/// The task offsets reported by one member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Progress {
    /// The restored offsets.
    pub(super) offsets: TaskOffsets,
    /// The changelog end offsets.
    pub(super) end_offsets: TaskOffsets,
    /// When it last made progress on a warm-up task.
    pub(super) advanced_ms: i64,
}

impl Progress {
    /// Returns a task's restore lag, if the member has reported its end offset.
    pub(super) fn lag(&self, part: &str, partition: i32) -> Option<i64> {
        let task = (part.to_owned(), partition);
        // Clients send `i64::MAX` or a negative number for an unknown offset.
        let known =
            |offsets: &TaskOffsets| offsets.get(&task).copied().filter(|it| (0..i64::MAX).contains(it));
        Some(known(&self.end_offsets)? - known(&self.offsets).unwrap_or(0))
    }
}

impl StreamsGroup {
    /// Stores a member's reported offsets. An omitted list keeps its previous value.
    pub(super) fn note_progress(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        wall_ms: i64,
    ) -> Result<(), RequestError> {
        let reported = [&request.task_offsets, &request.task_end_offsets];
        let [offsets, end_offsets] = reported.map(|it| it.as_deref().map(by_task).transpose());
        let (offsets, end_offsets) = (offsets?, end_offsets?);
        if offsets.is_some() || end_offsets.is_some() {
            let known = self.own.progress.entry(request.member_id.clone()).or_default();
            let has = self.currents.get(&request.member_id).map(|current| &current.assigned);
            let has_advanced = |(task, offset): (&(String, i32), &i64)| {
                let warming = has.and_then(|has| has.get(&(TaskRole::Warmup, task.0.clone())));
                warming.is_some_and(|it| it.contains_key(&task.1)) && known.offsets.get(task) < Some(offset)
            };
            if offsets.iter().flatten().any(has_advanced) {
                known.advanced_ms = wall_ms;
            }
            known.offsets = offsets.unwrap_or_else(|| std::mem::take(&mut known.offsets));
            known.end_offsets = end_offsets.unwrap_or_else(|| std::mem::take(&mut known.end_offsets));
        }
        Ok(())
    }
}

fn by_task(reported: &[TaskOffset]) -> Result<TaskOffsets, RequestError> {
    let mut all = TaskOffsets::new();
    for TaskOffset { subtopology_id, partition, offset } in reported {
        if all.insert((subtopology_id.clone(), *partition), *offset).is_some() {
            let message = format!(
                "Task offsets contain a duplicate entry for subtopology {subtopology_id} and partition {partition}."
            );
            return reject(ErrorCode::InvalidRequest, message);
        }
    }
    Ok(all)
}

/// Converts task offsets for StreamsGroupDescribe.
pub(super) fn listed(offsets: &TaskOffsets) -> Vec<describe::TaskOffset> {
    let of_task = |((subtopology_id, partition), offset): (&(String, i32), &i64)| describe::TaskOffset {
        subtopology_id: subtopology_id.clone(),
        partition: *partition,
        offset: *offset,
    };
    offsets.iter().map(of_task).collect()
}
