//! StreamsGroupDescribe.

use ottla_base::sort::StableSort;
use ottla_protocol::coordinator_records::streams_group_member_metadata_value::KeyValue;
use ottla_protocol::coordinator_records::streams_group_topology_value::{
    StreamsGroupTopologyValue, Subtopology, TopicInfo,
};
use ottla_protocol::messages::streams_group_describe_response as describe;

use super::StreamsGroup;
use super::kind::{TaskRole, Tasks, in_role};
use super::offsets::{Progress, listed};
use crate::modern::plain;

impl StreamsGroup {
    /// Builds the StreamsGroupDescribe entry.
    pub fn describe(&self) -> describe::DescribedGroup {
        let silent = Progress::default();
        let members = self.members.iter().map(|(id, member)| {
            let progress = self.own.progress.get(id).unwrap_or(&silent);
            let current = self.currents.get(id).cloned().unwrap_or_default();
            let tag = |tag: &KeyValue| describe::KeyValue { key: tag.key.clone(), value: tag.value.clone() };
            describe::Member {
                member_id: id.clone(),
                member_epoch: current.epoch,
                instance_id: member.instance_id.clone(),
                rack_id: member.rack_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topology_epoch: member.topology_epoch,
                process_id: member.process_id.clone(),
                user_endpoint: member
                    .user_endpoint
                    .as_ref()
                    .map(|it| describe::Endpoint { host: it.host.clone(), port: it.port }),
                client_tags: member.client_tags.iter().map(tag).collect(),
                assignment: assignment(&plain(&current.assigned)),
                target_assignment: self.targets.get(id).map(assignment).unwrap_or_default(),
                task_offsets: listed(&progress.offsets),
                task_end_offsets: listed(&progress.end_offsets),
                ..Default::default()
            }
        });
        describe::DescribedGroup {
            group_id: self.id.clone(),
            group_state: self.state().to_owned(),
            group_epoch: self.epoch(),
            assignment_epoch: self.target_epoch(),
            topology: self.own.topology.as_ref().map(|topology| self.describe_topology(topology)),
            members: members.collect(),
            ..Default::default()
        }
    }

    /// Describes the topology, with the computed partition counts of its internal topics once they all exist.
    fn describe_topology(&self, topology: &StreamsGroupTopologyValue) -> describe::Topology {
        let configured = self.own.configured.as_ref().filter(|it| it.blocking_status.is_none());
        let topics = |topics: &[TopicInfo]| {
            let topic = |topic: &TopicInfo| describe::TopicInfo {
                name: topic.name.clone(),
                partitions: configured
                    .and_then(|it| it.partitions.get(&topic.name).copied())
                    .unwrap_or(topic.partitions),
                replication_factor: topic.replication_factor,
                topic_configs: topic
                    .topic_configs
                    .iter()
                    .map(|it| describe::KeyValue { key: it.key.clone(), value: it.value.clone() })
                    .collect(),
            };
            let mut topics: Vec<describe::TopicInfo> = topics.iter().map(topic).collect();
            topics.stable_sort_by(|one, other| one.name.cmp(&other.name));
            topics
        };
        let sorted = |names: &[String]| {
            let mut names = names.to_vec();
            names.stable_sort();
            names
        };
        let part = |part: &Subtopology| describe::Subtopology {
            subtopology_id: part.subtopology_id.clone(),
            source_topics: sorted(&part.source_topics),
            repartition_sink_topics: sorted(&part.repartition_sink_topics),
            state_changelog_topics: topics(&part.state_changelog_topics),
            repartition_source_topics: topics(&part.repartition_source_topics),
        };
        let mut parts: Vec<describe::Subtopology> = topology.subtopologies.iter().map(part).collect();
        parts.stable_sort_by(|one, other| one.subtopology_id.cmp(&other.subtopology_id));
        describe::Topology { epoch: topology.epoch, subtopologies: Some(parts) }
    }
}

fn assignment(tasks: &Tasks) -> describe::Assignment {
    let of_role = |role| {
        let of_subtopology = |(subtopology_id, partitions)| describe::TaskIds { subtopology_id, partitions };
        in_role(tasks, role).map(of_subtopology).collect()
    };
    describe::Assignment {
        active_tasks: of_role(TaskRole::Active),
        standby_tasks: of_role(TaskRole::Standby),
        warmup_tasks: of_role(TaskRole::Warmup),
    }
}
