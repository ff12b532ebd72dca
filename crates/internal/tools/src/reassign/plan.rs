//! Parses, validates and formats reassignments. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::moves::{ANY_LOG_DIR, reassignment_json};
use ottla_admin::{Assignment, Reassignments, Replica};
use ottla_base::sort::CollectBTree;
use ottla_cli::runtime::{ToolException, java_list};
use ottla_client::TopicPartition;
use serde_json::Value;

use super::json;

const COMMAND_FAILED: &str = "org.apache.kafka.tools.AdminCommandFailedException";
const OPERATION: &str = "org.apache.kafka.server.common.AdminOperationException";

/// A parsed reassignment file: its partitions in file order, including duplicates, and the requested log
/// directories.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ReassignmentSpec {
    pub(super) partitions: Vec<(TopicPartition, Vec<i32>)>,
    pub(super) dirs: BTreeMap<Replica, String>,
}

pub(super) fn command_failed(message: impl Into<String>) -> ToolException {
    ToolException::new(COMMAND_FAILED, message)
}

fn version(data: &serde_json::Map<String, Value>) -> Result<(), ToolException> {
    match data.get("version").map(json::int).transpose()? {
        None | Some(1) => Ok(()),
        Some(other) => {
            Err(ToolException::new(OPERATION, format!("Not supported version field value {other}")))
        }
    }
}

/// Parses the file of `--reassignment-json-file`.
pub(super) fn reassignment(text: &str, path: &str) -> Result<ReassignmentSpec, ToolException> {
    let data = json::parse(text, path).map_err(|exception| ToolException {
        message: format!("{}: {}", exception.class, exception.message),
        ..exception
    })?;
    let data = json::object(&data)?;
    version(data)?;
    let mut spec = ReassignmentSpec::default();
    let Some(list) = data.get("partitions") else { return Ok(spec) };
    for entry in json::array(list)? {
        let entry = json::object(entry)?;
        let topic = json::text(json::field(entry, "topic")?)?;
        let at = TopicPartition::new(topic, json::int(json::field(entry, "partition")?)?);
        let replicas = json::array(json::field(entry, "replicas")?)?;
        let replicas: Vec<i32> = replicas.iter().map(json::int).collect::<Result<_, _>>()?;
        if let Some(dirs) = entry.get("log_dirs") {
            let dirs: Vec<&str> = json::array(dirs)?.iter().map(json::text).collect::<Result<_, _>>()?;
            if dirs.len() != replicas.len() {
                return Err(command_failed(format!(
                    "Size of replicas list {} is different from size of log dirs list {} for partition {at}",
                    java_list(&replicas),
                    java_list(&dirs)
                )));
            }
            for (broker, dir) in replicas.iter().zip(dirs).filter(|(_, dir)| *dir != ANY_LOG_DIR) {
                spec.dirs.insert(Replica { broker: *broker, at: at.clone() }, dir.to_owned());
            }
        }
        spec.partitions.push((at, replicas));
    }
    Ok(spec)
}

/// Validates a file for `--execute`: no duplicate partitions or replicas, and no empty replica lists.
pub(super) fn executable(spec: &ReassignmentSpec) -> Result<Assignment, ToolException> {
    if spec.partitions.is_empty() {
        return Err(command_failed("Partition reassignment list cannot be empty"));
    }
    if spec.partitions.iter().any(|(_, replicas)| replicas.is_empty()) {
        return Err(command_failed("Partition replica list cannot be empty"));
    }
    let names: Vec<&TopicPartition> = spec.partitions.iter().map(|(at, _)| at).collect();
    let twice = join(&duplicates(&names), ",");
    if !twice.is_empty() {
        return Err(command_failed(format!(
            "Partition reassignment contains duplicate topic partitions: {twice}"
        )));
    }
    let twice: Vec<String> = spec
        .partitions
        .iter()
        .map(|(at, replicas)| (at, duplicates(replicas)))
        .filter(|(_, twice)| !twice.is_empty())
        .map(|(at, twice)| format!("{at} contains multiple entries for {}", join(&twice, ",")))
        .collect();
    if !twice.is_empty() {
        return Err(command_failed(format!(
            "Partition replica lists may not contain duplicate entries: {}",
            twice.join(". ")
        )));
    }
    Ok(spec.partitions.iter().cloned().collect())
}

/// Parses `--broker-list` and the topics of `--topics-to-move-json-file`.
pub(super) fn to_generate(
    text: &str,
    path: &str,
    brokers: &str,
) -> Result<(Vec<i32>, Vec<String>), ToolException> {
    let number = |text: &str| {
        let message = || format!("For input string: \"{text}\"");
        text.parse::<i32>().map_err(|_| ToolException::new("java.lang.NumberFormatException", message()))
    };
    let brokers: Vec<i32> = brokers.trim_end_matches(',').split(',').map(number).collect::<Result<_, _>>()?;
    let twice = duplicates(&brokers);
    if !twice.is_empty() {
        let twice = java_list(twice);
        return Err(command_failed(format!("Broker list contains duplicate entries: {twice}")));
    }
    let data = json::parse(text, path).map_err(|exception| ToolException {
        message: "The input string is not a valid JSON".into(),
        ..exception
    })?;
    let data = json::object(&data)?;
    version(data)?;
    let mut topics: Vec<String> = Vec::new();
    if let Some(list) = data.get("topics") {
        for entry in json::array(list)? {
            topics.push(json::text(json::field(json::object(entry)?, "topic")?)?.to_owned());
        }
    }
    let twice = duplicates(&topics);
    if !twice.is_empty() {
        let twice = java_list(twice);
        return Err(command_failed(format!(
            "List of topics to reassign contains duplicate entries: {twice}"
        )));
    }
    Ok((brokers, topics))
}

/// Formats an assignment as a reassignment file.
pub(super) fn to_json(assignment: &Assignment, dirs: &BTreeMap<Replica, String>) -> String {
    let partitions = assignment.iter().map(|(at, replicas)| {
        let dir = |broker: &i32| {
            let dir = dirs.get(&Replica { broker: *broker, at: at.clone() });
            dir.map_or(ANY_LOG_DIR, String::as_str)
        };
        let log_dirs = Some(replicas.iter().map(dir).collect());
        (&*at.topic, at.partition, replicas.as_slice(), log_dirs)
    });
    reassignment_json(partitions.collect())
}

fn duplicates<T: Ord + Clone>(items: &[T]) -> Vec<T> {
    let mut seen = BTreeSet::new();
    let twice: BTreeSet<&T> = items.iter().filter(|item| !seen.insert(*item)).collect_btree();
    twice.into_iter().cloned().collect()
}

pub(super) fn join<T: ToString>(items: &[T], separator: &str) -> String {
    items.iter().map(T::to_string).collect::<Vec<_>>().join(separator)
}

/// Formats the output of `--list`.
pub(super) fn listed(ongoing: &Reassignments) -> String {
    if ongoing.is_empty() {
        return "No partition reassignments found.".to_owned();
    }
    let mut text = "Current partition reassignments:".to_owned();
    for (at, move_of) in ongoing {
        text.push_str(&format!("\n{at}: replicas: {}.", join(&move_of.replicas, ",")));
        for (word, brokers) in
            [("adding", &move_of.adding_replicas), ("removing", &move_of.removing_replicas)]
        {
            if !brokers.is_empty() {
                text.push_str(&format!(" {word}: {}.", join(brokers, ",")));
            }
        }
    }
    text
}

/// The state of a replica's move between log directories.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DirMove {
    MissingDir,
    Active { current: String, future: String },
    Cancelled { current: String },
    Completed,
}

impl DirMove {
    /// Derives the state from the current and future directories that the broker reports.
    pub(super) fn of(target: &str, current: Option<&str>, future: Option<&str>) -> DirMove {
        match (current, future) {
            (None, _) => DirMove::MissingDir,
            (Some(current), Some(future)) => {
                DirMove::Active { current: current.to_owned(), future: future.to_owned() }
            }
            (Some(current), None) if current == target => DirMove::Completed,
            (Some(current), None) => DirMove::Cancelled { current: current.to_owned() },
        }
    }

    pub(super) fn line(&self, replica: &Replica, target: &str) -> String {
        let (at, broker) = (&replica.at, replica.broker);
        match self {
            DirMove::MissingDir => format!(
                "Partition {at} is not found in any live log dir on broker {broker}. There is likely an offline log directory on the broker."
            ),
            DirMove::Active { future, .. } if future == target => {
                format!("Reassignment of replica {replica} is still in progress.")
            }
            DirMove::Active { future, .. } => format!(
                "Partition {at} on broker {broker} is being moved to log dir {future} instead of {target}."
            ),
            DirMove::Cancelled { current } => format!(
                "Partition {at} on broker {broker} is not being moved from log dir {current} to {target}."
            ),
            DirMove::Completed => format!("Reassignment of replica {replica} completed successfully."),
        }
    }
}

/// Formats the `--verify` line of a partition. `current` is `None` while it is being reassigned.
pub(super) fn verified(at: &TopicPartition, current: Option<&[i32]>, target: &[i32]) -> String {
    match current {
        None => format!("Reassignment of partition {at} is still in progress."),
        Some(current) if current == target => format!("Reassignment of partition {at} is completed."),
        Some(current) => format!(
            "There is no active reassignment of partition {at}, but replica set is {} rather than {}.",
            join(current, ","),
            join(target, ",")
        ),
    }
}
