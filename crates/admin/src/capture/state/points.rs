//! Plans surveys, queues their points, and explains why there are none.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::uuid_text;
use ottla_import::mirror::offsets::some_of;
use ottla_import::tracker::{Coordinators, Ends, OFFSETS_TOPIC, Obstacle, Survey, TRANSACTIONS_TOPIC};
use ottla_import::{GroupOffsets, PartitionId};
use tokio::time::Instant;
use uuid::Uuid;

use super::{FAILURE_ENDS, Leader, State};
use crate::backups::GROUP_PREFIX;
use crate::capture::CaptureEvent;

/// How much later than planned a point may be before waiting is an obstacle.
const LATE: Duration = Duration::from_secs(1);

/// A partition of a survey.
#[derive(Debug, Clone)]
pub(in crate::capture) struct Surveyed {
    pub(in crate::capture) id: PartitionId,
    pub(in crate::capture) topic_id: Uuid,
    pub(in crate::capture) leader: Leader,
}

/// What a survey reads.
#[derive(Debug)]
pub(in crate::capture) struct Plan {
    generation: u64,
    /// Sorted by ID.
    pub(in crate::capture) partitions: Vec<Surveyed>,
    /// Why the coordinators' topics are not read.
    pub(in crate::capture) hidden: Option<String>,
}

impl State {
    /// Returns the next survey, once every position is validated.
    pub(in crate::capture) fn plan(&self) -> Option<Plan> {
        let is_ready = self.has_topics && self.unready.is_empty() && !self.is_all_left_out();
        if !is_ready || !self.events.has_room_for_point() {
            return None;
        }
        let mut partitions = Vec::new();
        for (name, topic) in self.topics.iter().filter(|(name, _)| self.is_surveyed(name)) {
            partitions.extend((0..).zip(&topic.partitions).map(|(index, partition)| Surveyed {
                id: PartitionId::new(name.clone(), index),
                topic_id: topic.id,
                leader: partition.leader,
            }));
        }
        Some(Plan { generation: self.generation, partitions, hidden: self.hidden.clone() })
    }

    /// Returns whether the plan's topics, leaders and seeks still hold, and so its survey was not dropped.
    pub(in crate::capture) fn is_valid(&self, plan: &Plan) -> bool {
        plan.generation == self.generation
    }

    /// Adds a survey, after a refresh of the metadata that began after it. `groups` are given if the coordinators are hidden.
    pub(in crate::capture) fn add_survey(
        &mut self,
        plan: &Plan,
        ends: &[Ends],
        groups: Option<GroupOffsets>,
        time_ms: i64,
    ) {
        if !self.is_valid(plan) {
            return;
        }
        let (mut topics, mut offsets, mut transactions) = (BTreeMap::new(), Vec::new(), Vec::new());
        let mut rest = ends;
        for partitions in plan.partitions.chunk_by(|a, b| a.id.topic == b.id.topic) {
            let (Surveyed { id, topic_id, .. }, ends) = (&partitions[0], rest[..partitions.len()].to_vec());
            rest = &rest[ends.len()..];
            let known = self.topics.get_mut(&id.topic).into_iter().flat_map(|topic| &mut topic.partitions);
            for (partition, ends) in known.zip(&ends) {
                partition.high_watermark = partition.high_watermark.max(Some(ends.second));
            }
            match &*id.topic {
                OFFSETS_TOPIC => offsets = ends,
                TRANSACTIONS_TOPIC => transactions = ends,
                name => _ = topics.insert(name.to_owned(), (uuid_text::encode(topic_id), ends)),
            }
        }
        let coordinators = groups.map_or(Coordinators::Logs { offsets, transactions }, Coordinators::Hidden);
        self.tracker.add_survey(Survey::new(time_ms, topics, coordinators));
        self.failure.take_if(|(at, _)| at.elapsed() >= FAILURE_ENDS);
        self.queue_points();
    }

    /// Queues the points whose batches are all queued.
    pub(in crate::capture) fn queue_points(&mut self) {
        while let Some(mut point) = self.tracker.poll() {
            point.groups.retain(|group, _| !group.starts_with(GROUP_PREFIX));
            self.name_left_out(&mut point);
            self.events.push(CaptureEvent::Point(point));
            (self.point_at, self.failure) = (Instant::now(), None);
        }
    }

    /// Returns whether the plan's survey has ended without a point.
    pub(in crate::capture) fn has_failed(&self, plan: &Plan) -> bool {
        !self.is_valid(plan) || (self.tracker.waiting_surveys() == 0 && self.tracker.obstacle().is_some())
    }

    pub(in crate::capture) fn hidden(&self) -> Option<String> {
        let why = self.hidden.clone()?;
        Some(match self.denied_groups.is_empty() {
            true => why,
            false => format!(
                "{why}, and the principal may not describe the groups {}",
                some_of(&self.denied_groups)
            ),
        })
    }

    /// Returns the time by which the next point is late.
    pub(in crate::capture) fn overdue(&self) -> Duration {
        self.point_at.elapsed().saturating_sub(self.point_interval)
    }

    pub(in crate::capture) fn obstacle(&self) -> Option<String> {
        if let Some((_, why)) = &self.failure {
            return Some(why.clone());
        }
        let is_late = self.overdue() > LATE;
        if let Some(id) = self.unready.first() {
            let (_, partition) = self.partition(id).filter(|_| is_late)?;
            return Some(match (&partition.cursor, partition.leader.id) {
                (None, _) => format!("the copy of {id} has not begun"),
                (_, ..0) => format!("{id} has no leader at the source"),
                (_, broker) => format!("waiting for the first response of broker {broker} for {id}"),
            });
        }
        let obstacle = self.tracker.obstacle().filter(|it| is_late || !matches!(it, Obstacle::Lagging(_)));
        obstacle.map(ToString::to_string)
    }
}
