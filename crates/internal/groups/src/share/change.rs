//! State specific to share groups, and their records (types 10 to 15 of `__consumer_offsets`).

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::coordinator_records::share_group_current_member_assignment_value::{
    ShareGroupCurrentMemberAssignmentValue, TopicPartitions,
};
use ottla_protocol::coordinator_records::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use ottla_protocol::coordinator_records::share_group_metadata_value::ShareGroupMetadataValue;
use ottla_protocol::coordinator_records::share_group_state_partition_metadata_value::{
    ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};
use ottla_protocol::coordinator_records::share_group_target_assignment_member_value::{
    ShareGroupTargetAssignmentMemberValue, TopicPartition,
};
use ottla_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_protocol::wire::Message;
use uuid::Uuid;

use super::step::PartitionsToInitialize;
use crate::api::Record;
use crate::modern::{self, Current, GroupMetadata, Kind, MemberState, Partitions, collected, listed, plain};
use crate::record::{ReplayError, of_group, read_optional};

/// The change that one record makes to a share group.
pub type Change = modern::Change<Share>;

/// The partitions of one topic whose share state is initialized or initializing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicState {
    /// The topic name at the time.
    pub name: String,
    /// The partition indexes.
    pub partitions: BTreeSet<i32>,
}

/// The status of a group's partitions in the share coordinator (Kafka's `ShareGroupStatePartitionMetadata`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatePartitions {
    /// Partitions whose state is being initialized.
    pub initializing: BTreeMap<Uuid, TopicState>,
    /// Partitions whose state is initialized.
    pub initialized: BTreeMap<Uuid, TopicState>,
    /// Topics whose state is being deleted, with their names.
    pub deleting: BTreeMap<Uuid, String>,
}

/// State specific to share groups: the status of their partitions in the share coordinator.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Share {
    pub(super) state: Option<StatePartitions>,
    /// When initialization was last requested; 0 if that was before the group was loaded.
    pub(super) initializing_since_ms: i64,
    /// Each topic's partition count when the group subscribed to it, until those partitions are initialized.
    pub(super) first_counts: BTreeMap<Uuid, i32>,
}

impl GroupMetadata for ShareGroupMetadataValue {
    fn epoch(&self) -> i32 {
        self.epoch
    }

    fn metadata_hash(&self) -> i64 {
        self.metadata_hash
    }

    fn in_epoch(&self, epoch: i32, metadata_hash: i64) -> Self {
        ShareGroupMetadataValue { epoch, metadata_hash }
    }
}

impl Kind for Share {
    const NAME: &'static str = "share";
    const TARGET_EPOCH: i16 = 12;

    type Metadata = ShareGroupMetadataValue;
    type Member = ShareGroupMemberMetadataValue;
    type AssignmentKey = Uuid;
    type TargetValue = ShareGroupTargetAssignmentMemberValue;
    type CurrentValue = ShareGroupCurrentMemberAssignmentValue;
    type Own = Option<StatePartitions>;
    type Response = ShareGroupHeartbeatResponse;
    type Task = PartitionsToInitialize;

    fn target_of(value: ShareGroupTargetAssignmentMemberValue) -> Partitions {
        collected(value.topic_partitions.into_iter().map(|topic| (topic.topic_id, topic.partitions)))
    }

    fn target_value(target: &Partitions) -> ShareGroupTargetAssignmentMemberValue {
        let of_topic = |(topic_id, partitions)| TopicPartition { topic_id, partitions };
        ShareGroupTargetAssignmentMemberValue { topic_partitions: listed(target).map(of_topic).collect() }
    }

    fn current_of(value: ShareGroupCurrentMemberAssignmentValue) -> Current {
        let topics = value.assigned_partitions.into_iter().filter(|topic| !topic.partitions.is_empty());
        let of_topic = |topic: TopicPartitions| {
            (topic.topic_id, topic.partitions.into_iter().map(|it| (it, 0)).collect())
        };
        Current {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::Stable,
            assigned: topics.map(of_topic).collect(),
            ..Current::default()
        }
    }

    fn current_value(current: &Current) -> ShareGroupCurrentMemberAssignmentValue {
        let of_topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions };
        ShareGroupCurrentMemberAssignmentValue {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            state: current.state.code(0),
            assigned_partitions: listed(&plain(&current.assigned)).map(of_topic).collect(),
        }
    }

    fn own_of(record_type: i16, _: String, value: Option<&[u8]>) -> Result<Option<Self::Own>, ReplayError> {
        if record_type != ShareGroupStatePartitionMetadataValue::KEY {
            return Ok(None);
        }
        Ok(Some(read_optional(record_type, value)?.map(of_record)))
    }

    fn own_record(state: &Self::Own, group: &str) -> Record {
        let value = state.as_ref().map(state_value);
        of_group(ShareGroupStatePartitionMetadataValue::KEY, group, None, value.as_ref())
    }

    fn apply(&mut self, state: Self::Own) -> Self::Own {
        std::mem::replace(&mut self.state, state)
    }

    fn tombstones(&self) -> [Vec<Self::Own>; 2] {
        [self.state.iter().map(|_| None).collect(), Vec::new()]
    }

    fn topic_names<'a>(
        &'a self,
        members: &'a BTreeMap<String, ShareGroupMemberMetadataValue>,
    ) -> impl Iterator<Item = &'a str> {
        members.values().flat_map(|member| &member.subscribed_topic_names).map(String::as_str)
    }

    fn state(&self, _: &ShareGroupMetadataValue) -> Option<&'static str> {
        Some("Stable")
    }

    fn heartbeat_interval_ms(response: &mut ShareGroupHeartbeatResponse) -> &mut i32 {
        &mut response.heartbeat_interval_ms
    }

    fn prepares(&self) -> Option<bool> {
        Some(self.state.as_ref().is_some_and(|state| !state.initializing.is_empty()))
    }

    fn forget_unlogged(&mut self) {
        self.initializing_since_ms = 0;
        self.first_counts.clear();
    }

    /// Share group records do not store assignment epochs.
    fn given_in(_: &Uuid, _: i32) -> i32 {
        0
    }
}

fn of_record(value: ShareGroupStatePartitionMetadataValue) -> StatePartitions {
    let topics = |topics: Vec<TopicPartitionsInfo>| {
        let topic = |it: TopicPartitionsInfo| {
            (it.topic_id, TopicState { name: it.topic_name, partitions: it.partitions.into_iter().collect() })
        };
        topics.into_iter().map(topic).collect()
    };
    StatePartitions {
        initializing: topics(value.initializing_topics),
        initialized: topics(value.initialized_topics),
        deleting: value.deleting_topics.into_iter().map(|it| (it.topic_id, it.topic_name)).collect(),
    }
}

fn state_value(state: &StatePartitions) -> ShareGroupStatePartitionMetadataValue {
    let topics = |topics: &BTreeMap<Uuid, TopicState>| {
        let topic = |(topic_id, topic): (&Uuid, &TopicState)| TopicPartitionsInfo {
            topic_id: *topic_id,
            topic_name: topic.name.clone(),
            partitions: topic.partitions.iter().copied().collect(),
        };
        topics.iter().map(topic).collect()
    };
    let gone = |(topic_id, topic_name): (&Uuid, &String)| TopicInfo {
        topic_id: *topic_id,
        topic_name: topic_name.clone(),
    };
    ShareGroupStatePartitionMetadataValue {
        initializing_topics: topics(&state.initializing),
        initialized_topics: topics(&state.initialized),
        deleting_topics: state.deleting.iter().map(gone).collect(),
    }
}
