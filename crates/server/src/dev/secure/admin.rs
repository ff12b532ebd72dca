//! An admin client for a secured cluster, which does not respond to unauthenticated requests.

use std::time::Duration;

use ottla_base::sort::StableSort;
use ottla_client::{Cluster, ClusterError, Properties};
use ottla_local_cluster::{Leader, Partition, View};
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{
    CreateAclsRequest, CreateTopicsRequest, DescribeQuorumRequest, describe_quorum_request,
};
use tokio::time::timeout;

use super::GREETINGS;

/// The timeout for creating the ACLs and the topic.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

// Wire values of ResourceType, PatternType, AclOperation and AclPermissionType.
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALL: i8 = 2;
const READ: i8 = 3;
const ALLOW: i8 = 3;

/// The client properties of the super user `admin`, who authenticates with SASL/PLAIN.
#[derive(Debug, Clone)]
pub(in crate::dev) struct Admin(Properties);

impl Admin {
    pub(super) fn new(authority: &str, password: &str) -> Admin {
        let properties = Properties::new()
            .with("client.id", "ottla-dev")
            .with("security.protocol", "SASL_SSL")
            .with("ssl.truststore.type", "PEM")
            .with("ssl.truststore.location", authority)
            .with_login("PLAIN", "admin", password);
        Admin(properties)
    }

    /// Runs `work` on a new client of the broker on the local port `port`. Returns `None` on error or
    /// timeout.
    fn with_client<T>(
        &self,
        port: u16,
        limit: Duration,
        work: impl AsyncFnOnce(&Cluster) -> Result<T, ClusterError>,
    ) -> Option<T> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let request = async {
            let cluster = Cluster::connect(&format!("localhost:{port}"), &self.0).await.ok()?;
            let response = work(&cluster).await.ok();
            cluster.close();
            response
        };
        runtime.block_on(async { timeout(limit, request).await.ok().flatten() })
    }

    /// Returns the brokers and partitions in the metadata of the broker on `port`.
    pub(in crate::dev) fn view(&self, port: u16, limit: Duration) -> Option<View> {
        let metadata = self.with_client(port, limit, async |cluster| cluster.metadata(None).await)?;
        let mut view = View::default();
        view.brokers.extend(metadata.brokers.iter().map(|broker| broker.node_id));
        for topic in &metadata.topics {
            let name = topic.name.as_ref().map(ToString::to_string).unwrap_or_default();
            view.partitions.extend(topic.partitions.iter().map(|partition| Partition {
                topic: name.clone(),
                index: partition.partition_index,
                leader: partition.leader_id,
                replicas: partition.replica_nodes.to_vec(),
                isr: partition.isr_nodes.to_vec(),
            }));
        }
        view.brokers.sort_unstable();
        view.partitions.stable_sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
        Some(view)
    }

    /// Returns the active controller, by sending DescribeQuorum through the broker on `port`.
    pub(in crate::dev) fn leader(&self, port: u16, limit: Duration) -> Option<Leader> {
        let request = DescribeQuorumRequest {
            topics: vec![describe_quorum_request::TopicData {
                topic_name: "__cluster_metadata".to_owned(),
                partitions: vec![describe_quorum_request::PartitionData { partition_index: 0 }],
            }],
        };
        let response = self.with_client(port, limit, async |cluster| cluster.any(&request).await)?;
        let partition = response.topics.first()?.partitions.first()?;
        (partition.error_code == 0 && partition.leader_id >= 0)
            .then_some(Leader { id: partition.leader_id, epoch: partition.leader_epoch })
    }

    /// Creates the topic `greetings` and the ACLs that let alice write to it and bob read from it.
    pub(in crate::dev) fn prepare(&self, port: u16) -> Result<(), String> {
        let grants = [("alice", ALL), ("bob", READ)];
        // All groups are allowed, because clients generate a group id if none is configured.
        let resources = [(TOPIC, GREETINGS, PREFIXED), (GROUP, "*", LITERAL)];
        let creations = resources.into_iter().flat_map(|(resource_type, name, resource_pattern_type)| {
            grants.iter().map(move |(user, operation)| AclCreation {
                resource_type,
                resource_name: name.to_owned(),
                resource_pattern_type,
                principal: format!("User:{user}"),
                host: "*".to_owned(),
                operation: *operation,
                permission_type: ALLOW,
            })
        });
        let acls = CreateAclsRequest { creations: creations.collect() };
        let topic = CreatableTopic {
            name: GREETINGS.to_owned(),
            num_partitions: 3,
            replication_factor: -1,
            ..Default::default()
        };
        let topics = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
        let done = self.with_client(port, REQUEST_TIMEOUT, async |cluster| {
            let acls = cluster.any(&acls).await?;
            let topics = cluster.any(&topics).await?;
            let codes = acls.results.iter().map(|result| result.error_code);
            Ok(codes.chain(topics.topics.iter().map(|topic| topic.error_code)).all(|code| code == 0))
        });
        match done {
            Some(true) => Ok(()),
            _ => Err("failed to create the topic and the ACLs for alice and bob; see the nodes' server.log"
                .to_owned()),
        }
    }
}
