//! `ottla topic`: lists, creates, describes, alters and deletes topics.

pub(super) mod place;
mod show;

use std::collections::HashMap;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use ottla_admin::{Admin, ConfigChange, ConfigResourceType, ErrorKind, NewPartitions, NewTopic};
use ottla_base::import;
use ottla_client::{Cluster, ClusterError, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

use super::outcomes::{Operation, Outcomes, ResourceState, default_error_message};
use super::{Output, block_on, end, join};
use crate::not_found;

/// Manage topics. For Kafka's full set of options, use kafka-topics.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092", global = true)]
    bootstrap: String,
    #[command(flatten)]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  ottla topic create orders -p 6 -r 3 -c retention.ms=86400000
  ottla topic describe orders
  ottla topic set orders min.insync.replicas=2
  ottla topic set-rf __consumer_offsets 3";

#[derive(Debug, Subcommand)]
enum Command {
    /// List topics with their partition count, replication factor and health.
    List {
        /// Include internal topics.
        #[arg(short, long)]
        all: bool,
    },
    /// Show partitions, leaders, replicas and in-sync replicas.
    Describe {
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Create topics.
    Create {
        #[arg(required = true)]
        names: Vec<String>,
        /// Number of partitions. Defaults to the brokers' num.partitions.
        #[arg(short, long)]
        partitions: Option<i32>,
        /// Replication factor. Defaults to the brokers' default.replication.factor.
        #[arg(short, long, visible_alias = "replication-factor")]
        replicas: Option<i16>,
        /// Set a topic configuration property.
        #[arg(short, long, value_name = "KEY=VALUE")]
        config: Vec<String>,
    },
    /// Delete topics and all their records.
    Delete {
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Increase a topic's partition count.
    Grow { name: String, partitions: i32 },
    /// Set topic configuration properties. KEY= without a value restores the default.
    Set {
        name: String,
        #[arg(required = true, value_name = "KEY=VALUE")]
        configs: Vec<String>,
    },
    /// Change the replication factor, keeping the leader and preferring in-sync replicas.
    SetRf {
        name: String,
        replicas: usize,
        /// Do not ask for confirmation before replicas are deleted.
        #[arg(short, long)]
        yes: bool,
    },
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async {
        let done = async {
            let cluster = join(&arguments.bootstrap).await?;
            let done = work(&cluster, &arguments).await;
            cluster.close();
            done
        };
        end(done.await)
    })
}

/// Returns the import state of each topic that has one. A principal without DESCRIBE_CONFIGS sees none.
async fn import_states(admin: &Admin, topics: &[MetadataResponseTopic]) -> HashMap<String, String> {
    let names = topics.iter().filter_map(|topic| topic.name.clone()).collect();
    let results = admin.describe_topic_configs(names, Some(&[import::STATE_KEY])).await;
    let states = results.into_iter().flatten().filter_map(|(name, configs)| {
        Some((name, configs.ok()?.into_iter().find(|config| config.name == import::STATE_KEY)?.value?))
    });
    states.collect()
}

async fn work(cluster: &Cluster, arguments: &Arguments) -> Result<ExitCode, String> {
    let to_message = |error: ClusterError| error.to_string();
    let form = arguments.output.form();
    let mut outcomes = Outcomes::default();
    let admin = Admin::new(cluster).without_quota_retries().broker_timeout(Duration::from_secs(30));
    match &arguments.command {
        Command::List { all } => {
            let metadata = cluster.metadata(None).await.map_err(to_message)?;
            print!("{}", show::list(&metadata, *all, form));
            return Ok(ExitCode::SUCCESS);
        }
        Command::Describe { names } => {
            let topics = topics(cluster, names).await?;
            print!("{}", show::describe(&topics, &import_states(&admin, &topics).await, form));
            return Ok(ExitCode::SUCCESS);
        }
        Command::Create { names, partitions, replicas, config } => {
            let configs = pairs(config)?;
            let topics =
                names.iter().map(|name| NewTopic::new(name, *partitions, *replicas).configs(configs.clone()));
            for (name, result) in admin.create_topics(topics.collect(), false).await? {
                let mut operation = Operation::plain("topic", &name, "created");
                // Brokers older than Kafka 2.4 do not return these fields.
                if let Ok((partitions @ 1.., replicas @ 1..)) =
                    result.as_ref().map(|it| (it.num_partitions, it.replication_factor))
                {
                    operation.description = format!("{name} ({partitions} partitions, {replicas} replicas)");
                    operation.facts = ResourceState {
                        partitions: Some(partitions),
                        replicas: usize::try_from(replicas).ok(),
                        ..ResourceState::default()
                    };
                }
                outcomes.record(operation, result.err());
            }
        }
        Command::Delete { names } => {
            for (name, result) in admin.delete_topics(names.clone()).await? {
                outcomes.record(Operation::plain("topic", &name, "deleted"), result.err());
            }
        }
        Command::Grow { name, partitions } => {
            for (name, result) in
                admin.create_partitions(vec![NewPartitions::new(name, *partitions, None)], false).await?
            {
                let operation = Operation {
                    description: format!("{name} to {partitions} partitions"),
                    facts: ResourceState { partitions: Some(*partitions), ..ResourceState::default() },
                    ..Operation::plain("topic", &name, "grew")
                };
                outcomes.record(operation, result.err());
            }
        }
        Command::Set { name, configs } => {
            let configs =
                pairs(configs)?.into_iter().map(|(key, value)| (key, (!value.is_empty()).then_some(value)));
            match admin
                .alter_configs(vec![ConfigChange::new(ConfigResourceType::Topic, name, configs)], false)
                .await
            {
                Err(error) if error.kind() != ErrorKind::Rejected => return Err(error.into()),
                result => outcomes.record(Operation::plain("topic", name, "set"), result.err()),
            }
        }
        Command::SetRf { name, replicas, yes } => {
            let topics = topics(cluster, std::slice::from_ref(name)).await?;
            let brokers: Vec<i32> = cluster.nodes().iter().map(|node| node.id).collect();
            let placed =
                topics.first().map_or(Ok(Vec::new()), |topic| place::place(topic, &brokers, *replicas))?;
            let partitions = topics.iter().flat_map(|topic| &topic.partitions);
            let deleted: usize = partitions.map(|it| it.replica_nodes.len().saturating_sub(*replicas)).sum();
            if deleted > 0 && !yes {
                eprintln!(
                    "this deletes {deleted} of the replicas of {name}; each partition keeps {replicas}"
                );
                super::confirm()?;
            }
            let targets =
                placed.into_iter().map(|(index, to)| (TopicPartition::new(name.as_str(), index), Some(to)));
            for (at, result) in admin.alter_reassignments(&targets.collect(), true).await? {
                let operation = Operation {
                    description: format!("{at} to {replicas} replicas"),
                    facts: ResourceState {
                        partition: Some(at.partition),
                        replicas: Some(*replicas),
                        ..ResourceState::default()
                    },
                    ..Operation::plain("topic", &at.topic, "moving")
                };
                outcomes.record(operation, result.err());
            }
        }
    }
    let known = if outcomes.has_unknown_resource() { not_found::topics(cluster).await } else { Vec::new() };
    Ok(outcomes.end(form, &known))
}

fn pairs(texts: &[String]) -> Result<Vec<(String, String)>, String> {
    let pair = |text: &String| {
        text.split_once('=')
            .map(|(key, value)| (key.trim().to_owned(), value.to_owned()))
            .ok_or_else(|| format!("'{text}' is not KEY=VALUE"))
    };
    texts.iter().map(pair).collect()
}

/// Fetches the metadata of the topics. Fails if any of them is missing or has an error.
async fn topics(cluster: &Cluster, names: &[String]) -> Result<Vec<MetadataResponseTopic>, String> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let metadata = cluster.metadata(Some(&names)).await.map_err(|error| error.to_string())?;
    if let Some(topic) = metadata.topics.iter().find(|topic| topic.error_code != 0) {
        let name = topic.name.as_deref().unwrap_or_default();
        return Err(match ErrorCode::from_i16(topic.error_code) {
            Some(ErrorCode::UnknownTopicOrPartition) => not_found::no_topic(cluster, name).await,
            _ => format!("{name}: {}", default_error_message(topic.error_code)),
        });
    }
    Ok(metadata.topics)
}
