//! `ottla check`, which reads every replica of some partitions and compares them, and `ottla repair`, which gives up the records
//! that no replica has.

mod check;
mod repair;

use ottla_admin::{Admin, ConfigResourceType};
use ottla_client::Cluster;
use ottla_protocol::ErrorCode;
use ottla_status::report::{CheckRequest, ReplicaCheck, Report as _};

pub(super) use check::run as check;
pub(super) use repair::run as repair;

/// A partition and its replicas.
#[derive(Debug, Clone)]
struct Assigned {
    topic: String,
    index: i32,
    replicas: Vec<i32>,
}

impl Assigned {
    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }

    /// Returns a request that only describes a replica.
    fn request(&self) -> CheckRequest {
        let mut request = CheckRequest::default();
        (request.topic, request.partition) = (self.topic.clone(), self.index);
        request
    }
}

/// Lists the partitions of these topics, or of all, optionally only those with the number `partition`.
async fn partitions(
    cluster: &Cluster,
    topics: &[String],
    partition: Option<i32>,
) -> Result<Vec<Assigned>, String> {
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let metadata =
        cluster.metadata((!names.is_empty()).then_some(&names)).await.map_err(|why| why.to_string())?;
    let mut found = Vec::new();
    for topic in metadata.topics {
        let name = topic.name.unwrap_or_default();
        if let Some(error) = ErrorCode::from_i16(topic.error_code).filter(|error| *error != ErrorCode::None) {
            return Err(format!(
                "cannot describe topic {name}: {}\n    next: ottla topic list",
                error.name()
            ));
        }
        let wanted = topic
            .partitions
            .into_iter()
            .filter(|it| partition.is_none_or(|index| index == it.partition_index));
        found.extend(wanted.map(|it| Assigned {
            topic: name.clone(),
            index: it.partition_index,
            replicas: it.replica_nodes,
        }));
    }
    if let Some(index) = partition.filter(|_| found.is_empty()) {
        return Err(format!(
            "there is no partition {index}\n    next: ottla topic describe {}",
            names.join(" ")
        ));
    }
    found.sort_unstable_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
    Ok(found)
}

/// Sends a request to the replica on `broker`.
async fn query(cluster: &Cluster, broker: i32, request: &CheckRequest) -> Result<ReplicaCheck, String> {
    if !cluster.nodes().iter().any(|node| node.id == broker && !node.fenced) {
        return Err("the broker is not running".to_owned());
    }
    let key =
        format!("{}{}", ReplicaCheck::KEY, serde_json::to_string(request).map_err(|why| why.to_string())?);
    let described = Admin::new(cluster)
        .describe_configs(ConfigResourceType::Broker, &broker.to_string(), Some(&[&key]))
        .await;
    let text: String =
        described.map_err(|why| why.to_string())?.into_iter().filter_map(|entry| entry.value).collect();
    if text.is_empty() {
        return Err(
            "the broker is Apache Kafka or an earlier release, which cannot check its replicas".to_owned()
        );
    }
    serde_json::from_str(&text).map_err(|why| why.to_string())
}

/// Describes a range of offsets.
fn offsets(first: i64, last: i64) -> String {
    if first == last { format!("offset {first}") } else { format!("offsets {first} to {last}") }
}
