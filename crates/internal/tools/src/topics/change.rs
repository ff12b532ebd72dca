//! `--create`, `--alter` and `--delete`.

use std::io::Write;

use ottla_admin::{Admin, NewPartitions, NewTopic, all_ok};
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{Out, ToolException, java};
use ottla_client::Cluster;
use ottla_protocol::ErrorCode;

use super::{Failure, must_exist, named, written};
use crate::to_exception;

/// Like Kafka's tool, this does not wait for `controller_mutation_rate`.
fn admin(cluster: &Cluster) -> Admin {
    Admin::new(cluster).without_quota_retries()
}

pub(super) async fn create(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let name = opts.value("topic").unwrap_or_default();
    let assignment = assignment(opts)?;
    let configs = configs(&opts.values("config"))?;
    if name.contains(['.', '_']) {
        written(writeln!(
            out,
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both."
        ))?;
    }
    let factor = opts.integer("replication-factor");
    if factor.is_some_and(|factor| !(1..=i32::from(i16::MAX)).contains(&factor)) {
        let message = format!("The replication factor must be between 1 and {} inclusive", i16::MAX);
        return Err(ToolException::illegal_argument(message).into());
    }
    if opts.integer("partitions").is_some_and(|partitions| partitions < 1) {
        return Err(ToolException::illegal_argument("The partitions must be greater than 0").into());
    }
    let topic =
        NewTopic::new(name, opts.integer("partitions"), factor.and_then(|factor| factor.try_into().ok()));
    let results =
        admin(cluster).create_topics(vec![topic.assignment(assignment).configs(configs)], false).await;
    match results.and_then(all_ok) {
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) && opts.has("if-not-exists") => {
            return Ok(());
        }
        results => results.map_err(to_exception)?,
    };
    written(writeln!(out, "Created topic {name}."))
}

pub(super) async fn alter(cluster: &Cluster, opts: &ParsedOptions) -> Result<(), Failure> {
    let assignment = assignment(opts)?;
    let topics = named(cluster, opts).await?;
    must_exist(cluster, &topics, opts).await?;
    if topics.is_empty() {
        return Ok(());
    }
    let count = opts.integer("partitions").unwrap_or_default();
    let mut requested = Vec::with_capacity(topics.len());
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let has_assignment = !assignment.is_empty();
    let known = if has_assignment { cluster.metadata(Some(&names)).await?.topics } else { Vec::new() };
    for name in &topics {
        let assignments = has_assignment.then(|| {
            let existing = known.iter().find(|topic| topic.name.as_deref() == Some(name));
            let existing = existing.map_or(0, |topic| topic.partitions.len());
            // The assignment lists all partitions; send only the new ones.
            assignment.get(existing..).unwrap_or_default()
        });
        requested.push(NewPartitions::new(name, count, assignments));
    }
    admin(cluster).create_partitions(requested, false).await.and_then(all_ok).map_err(to_exception)?;
    Ok(())
}

pub(super) async fn delete(cluster: &Cluster, opts: &ParsedOptions) -> Result<(), Failure> {
    let topics = named(cluster, opts).await?;
    must_exist(cluster, &topics, opts).await?;
    if topics.is_empty() {
        return Ok(());
    }
    admin(cluster).delete_topics(topics).await.and_then(all_ok).map_err(to_exception)?;
    Ok(())
}

/// Parses `--replica-assignment`, such as `1:2,2:3`, into the replicas of each partition.
pub(super) fn assignment(opts: &ParsedOptions) -> Result<Vec<Vec<i32>>, ToolException> {
    let mut partitions: Vec<Vec<i32>> = Vec::new();
    let Some(text) = opts.value("replica-assignment").filter(|text| !text.is_empty()) else {
        return Ok(partitions);
    };
    for (i, list) in text.trim_end_matches(',').split(',').enumerate() {
        let brokers: Result<Vec<i32>, java::NumberFormatError> =
            list.trim_end_matches(':').split(':').map(|id| java::parse_int(id.trim())).collect();
        let brokers = brokers
            .map_err(|error| ToolException::new("java.lang.NumberFormatException", error.to_string()))?;
        let mut twice: Vec<String> = Vec::new();
        for (at, broker) in brokers.iter().enumerate() {
            let again = brokers[..at].contains(broker);
            if again && !twice.contains(&broker.to_string()) {
                twice.push(broker.to_string());
            }
        }
        if !twice.is_empty() {
            return Err(ToolException::new(
                "org.apache.kafka.tools.AdminCommandFailedException",
                format!("Partition replica lists may not contain duplicate entries: {}", twice.join(",")),
            ));
        }
        if partitions.first().is_some_and(|first| first.len() != brokers.len()) {
            let brokers = ottla_cli::runtime::java_list(&brokers);
            return Err(ToolException::new(
                "org.apache.kafka.tools.AdminOperationException",
                format!("Partition {i} has different replication factor: {brokers}"),
            ));
        }
        partitions.push(brokers);
    }
    Ok(partitions)
}

/// Parses the `--config name=value` options. The last value of a name wins.
pub(super) fn configs(given: &[&str]) -> Result<Vec<(String, String)>, ToolException> {
    let mut configs: Vec<(String, String)> = Vec::new();
    for pair in given {
        // Java's split drops empty parts at the end: "key=" is one part, "key=a=b" is three.
        let parts: Vec<&str> = pair.trim_end_matches('=').split('=').collect();
        let [name, value] = parts.as_slice() else {
            return Err(ToolException::illegal_argument(
                "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".",
            ));
        };
        let (name, value) = (name.trim().to_owned(), value.trim().to_owned());
        configs.retain(|(known, _)| *known != name);
        configs.push((name, value));
    }
    Ok(configs)
}
