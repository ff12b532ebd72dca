//! Interactive queries: maps each member's user endpoint to the partitions whose state it hosts.

use std::collections::BTreeMap;

use ottla_protocol::coordinator_records::streams_group_member_metadata_value::Endpoint as MemberEndpoint;
use ottla_protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TopicPartition,
};

use super::StreamsGroup;
use super::kind::{TaskRole, in_role};
use super::topology::source_topics;
use crate::modern::{Topics, plain};

impl StreamsGroup {
    /// Returns a member's user endpoint.
    pub(super) fn endpoint_of(&self, member: &str) -> Option<&MemberEndpoint> {
        self.members.get(member)?.user_endpoint.as_ref()
    }

    /// Returns every user endpoint with its active and standby partitions.
    pub(super) fn endpoints(&self, topics: &dyn Topics) -> Vec<EndpointToPartitions> {
        let mut sources: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (part, topic) in self.own.topology.iter().flat_map(source_topics) {
            sources.entry(part).or_default().push(topic);
        }
        let members = self.members.iter().filter_map(|(id, member)| {
            let endpoint = member.user_endpoint.as_ref()?;
            let has = self.currents.get(id).map(|current| plain(&current.assigned)).unwrap_or_default();
            let partitions = |role| -> Vec<TopicPartition> {
                let tasks = in_role(&has, role).flat_map(|(part, tasks)| {
                    let topics_of = sources.get(&*part).cloned().unwrap_or_default();
                    topics_of.into_iter().filter_map(move |name| {
                        // A topic with fewer partitions has none for the higher task numbers.
                        let count = topics.topic(name)?.partitions;
                        let partitions = tasks.iter().copied().filter(|task| *task < count).collect();
                        Some(TopicPartition { topic: name.to_owned(), partitions })
                    })
                });
                tasks.collect()
            };
            Some(EndpointToPartitions {
                user_endpoint: Endpoint { host: endpoint.host.clone(), port: endpoint.port },
                active_partitions: partitions(TaskRole::Active),
                standby_partitions: [TaskRole::Standby, TaskRole::Warmup]
                    .into_iter()
                    .flat_map(partitions)
                    .collect(),
            })
        });
        members.collect()
    }
}
