//! Text and JSON output of `ottla topic`. No I/O.

use std::collections::HashMap;
use std::fmt::Write as _;

use ottla_base::import::{ImportState, Phase};
use ottla_base::sort::StableSort;
use ottla_base::uuid_text;
use ottla_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};
use serde::Serialize;

use super::super::OutputFormat;
use super::super::status::{plain, table};
use crate::json_output;

/// The JSON form of a topic in `list`.
#[derive(Serialize)]
struct Listed<'a> {
    name: Option<&'a str>,
    id: String,
    internal: bool,
    partitions: usize,
    replicas: usize,
    offline: usize,
    under_replicated: usize,
}

/// The JSON form of a topic in `describe`.
#[derive(Serialize)]
struct TopicDescription<'a> {
    name: String,
    id: String,
    internal: bool,
    partitions: Vec<Partition<'a>>,
    /// Why clients cannot write to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    read_only: Option<String>,
}

#[derive(Serialize)]
struct Partition<'a> {
    partition: i32,
    leader: i32,
    epoch: i32,
    replicas: &'a [i32],
    isr: &'a [i32],
}

pub(super) fn list(metadata: &MetadataResponse, all: bool, form: OutputFormat) -> String {
    let mut topics: Vec<&MetadataResponseTopic> =
        metadata.topics.iter().filter(|topic| all || !topic.is_internal).collect();
    topics.stable_sort_by(|a, b| a.name.cmp(&b.name));
    let replicas = |topic: &MetadataResponseTopic| {
        topic.partitions.iter().map(|partition| partition.replica_nodes.len()).max().unwrap_or(0)
    };
    let count = |topic: &MetadataResponseTopic, is_wrong: fn(&MetadataResponsePartition) -> bool| {
        topic.partitions.iter().filter(|partition| is_wrong(partition)).count()
    };
    let offline = |topic| count(topic, |partition| partition.leader_id < 0);
    let behind = |topic| count(topic, |partition| partition.isr_nodes.len() < partition.replica_nodes.len());
    if form == OutputFormat::Json {
        let rows = topics.iter().map(|topic| Listed {
            name: topic.name.as_deref(),
            id: uuid_text::encode(&topic.topic_id),
            internal: topic.is_internal,
            partitions: topic.partitions.len(),
            replicas: replicas(topic),
            offline: offline(topic),
            under_replicated: behind(topic),
        });
        return json_output::json(&rows.collect::<Vec<_>>()) + "\n";
    }
    if topics.is_empty() {
        return "no topics yet: ottla topic create orders\n".to_owned();
    }
    let rows = topics.iter().map(|topic| {
        vec![
            topic.name.clone().unwrap_or_default(),
            topic.partitions.len().to_string(),
            replicas(topic).to_string(),
            match (offline(topic), behind(topic)) {
                (0, 0) => "in sync".to_owned(),
                (0, behind) => format!("{behind} under-replicated"),
                (offline, behind) => format!("{offline} offline, {behind} under-replicated"),
            },
        ]
    });
    let mut out = String::new();
    table(&mut out, &["topic", "partitions", "replicas", "state"], rows.collect());
    out
}

/// Explains a topic's import state, and how it ends.
fn why_read_only(text: &str) -> String {
    let Ok(ImportState { phase, owner, .. }) = text.parse() else {
        return format!("it has the unknown import state {}", plain(text));
    };
    match (owner.strip_prefix("mirror."), phase) {
        (Some(name), Phase::Frozen) => {
            format!("the mirror {name} is being promoted, or has taken over from this cluster")
        }
        (Some(name), Phase::Truncating) => {
            format!("ottla mirror failback {name} has not finished; run it again if it has stopped")
        }
        (Some(name), Phase::Copying) => {
            format!("the mirror {name} writes it, until ottla mirror failover or promote")
        }
        (Some(name), _) => format!("the mirror {name} is releasing it; see ottla mirror status {name}"),
        (None, _) => {
            format!("ottla restore has not finished ({owner}, {phase}); run it again if it has stopped")
        }
    }
}

/// `imports` has the import state of each read-only topic.
pub(super) fn describe(
    topics: &[MetadataResponseTopic],
    imports: &HashMap<String, String>,
    form: OutputFormat,
) -> String {
    let mut out = String::new();
    let mut described = Vec::new();
    for topic in topics {
        let name = topic.name.clone().unwrap_or_default();
        let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let rows = topic.partitions.iter().map(|partition| {
            let missing: Vec<i32> = partition
                .replica_nodes
                .iter()
                .copied()
                .filter(|id| !partition.isr_nodes.contains(id))
                .collect();
            vec![
                partition.partition_index.to_string(),
                if partition.leader_id < 0 { "none".to_owned() } else { partition.leader_id.to_string() },
                partition.leader_epoch.to_string(),
                ids(&partition.replica_nodes),
                ids(&partition.isr_nodes),
                if missing.is_empty() { "-".to_owned() } else { ids(&missing) },
            ]
        });
        let _ = writeln!(out, "{name} (id {})", uuid_text::encode(&topic.topic_id));
        let read_only = imports.get(&name).map(|state| why_read_only(state));
        if let Some(why) = &read_only {
            let _ = writeln!(out, "  read-only: {why}");
        }
        table(&mut out, &["partition", "leader", "epoch", "replicas", "in sync", "missing"], rows.collect());
        let partitions = topic.partitions.iter().map(|partition| Partition {
            partition: partition.partition_index,
            leader: partition.leader_id,
            epoch: partition.leader_epoch,
            replicas: &partition.replica_nodes,
            isr: &partition.isr_nodes,
        });
        described.push(TopicDescription {
            name,
            id: uuid_text::encode(&topic.topic_id),
            internal: topic.is_internal,
            partitions: partitions.collect(),
            read_only,
        });
    }
    match form {
        OutputFormat::Text => out,
        OutputFormat::Json => json_output::json(&described) + "\n",
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Builds a topic from the leader, replicas and ISR of each partition.
    pub(in super::super) fn topic(partitions: &[(i32, &[i32], &[i32])]) -> MetadataResponseTopic {
        let partitions =
            partitions.iter().enumerate().map(|(index, (leader, replicas, isr))| MetadataResponsePartition {
                partition_index: i32::try_from(index).unwrap(),
                leader_id: *leader,
                replica_nodes: replicas.to_vec(),
                isr_nodes: isr.to_vec(),
                ..Default::default()
            });
        MetadataResponseTopic {
            name: Some("t".into()),
            partitions: partitions.collect(),
            ..Default::default()
        }
    }

    #[test]
    fn counts_offline_and_under_replicated_partitions() {
        let metadata = MetadataResponse {
            topics: vec![topic(&[(-1, &[1, 2], &[1]), (2, &[1, 2], &[2]), (1, &[1, 2], &[1, 2])])],
            ..Default::default()
        };
        assert!(list(&metadata, false, OutputFormat::Text).contains("1 offline, 2 under-replicated"));
        let described = describe(&metadata.topics, &HashMap::new(), OutputFormat::Text);
        assert!(described.contains("none") && !described.contains("read-only"), "{described}");
    }

    #[test]
    fn explains_why_a_topic_is_read_only() {
        for (state, why) in [
            ("copying/mirror.dr/AAAAAAAAAAAAAAAAAAAACQ", "the mirror dr writes it"),
            ("releasing/restore.x/AAAAAAAAAAAAAAAAAAAACQ", "ottla restore has not finished"),
            ("later", "it has the unknown import state later"),
        ] {
            let imports = HashMap::from([("t".to_owned(), state.to_owned())]);
            let described = describe(&[topic(&[])], &imports, OutputFormat::Text);
            assert!(described.contains(&format!("read-only: {why}")), "{described}");
        }
    }
}
