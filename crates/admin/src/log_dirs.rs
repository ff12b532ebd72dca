//! Describes log directories, and moves replicas between them.

use std::collections::BTreeMap;
use std::fmt;

use ottla_client::TopicPartition;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AlterReplicaLogDirsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
pub use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult as LogDir;

use crate::error::check;
use crate::{Admin, Result, Results, indexes};

/// One replica of a partition. It is displayed and sorted as in Kafka's tools.
// Exhaustive: these two values identify a replica.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    /// The broker that has it.
    pub broker: i32,
    /// The partition.
    pub at: TopicPartition,
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.at, self.broker)
    }
}

impl Admin {
    /// Returns a broker's log directories with the replicas of `partitions`, or with all replicas. An offline directory has an
    /// error code, and a replica that is moving between directories is listed in both.
    pub async fn describe_log_dirs(
        &self,
        broker: i32,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Vec<LogDir>> {
        self.log_dirs(broker, partitions.map(|all| indexes(all).collect()), true).await
    }

    /// Like [`Admin::describe_log_dirs`], but without retries, for callers that poll and must not wait for a broker that is
    /// down. The partitions are given as indexes by topic.
    pub async fn poll_log_dirs(&self, broker: i32, topics: Vec<(String, Vec<i32>)>) -> Result<Vec<LogDir>> {
        self.log_dirs(broker, Some(topics), false).await
    }

    async fn log_dirs(
        &self,
        broker: i32,
        topics: Option<Vec<(String, Vec<i32>)>>,
        retry: bool,
    ) -> Result<Vec<LogDir>> {
        let response = self.cluster.log_dirs(broker, topics, retry).await?;
        check(response.error_code, None).map(|()| response.results)
    }

    /// Starts to move replicas to other directories of their brokers, one broker after the other, and stops after a broker
    /// that rejects a move. A replica that its broker does not have yet has no result: the broker will create it in that directory.
    pub async fn alter_replica_log_dirs(
        &self,
        targets: &BTreeMap<Replica, String>,
    ) -> Result<Results<Replica>> {
        let mut by_broker: BTreeMap<i32, BTreeMap<&str, Vec<&TopicPartition>>> = BTreeMap::new();
        for (replica, dir) in targets {
            by_broker.entry(replica.broker).or_default().entry(dir).or_default().push(&replica.at);
        }
        let mut results = Results::new();
        for (broker, dirs) in by_broker {
            let dirs = dirs.into_iter().map(|(path, partitions)| AlterReplicaLogDir {
                path: path.to_owned(),
                topics: indexes(partitions)
                    .map(|(name, partitions)| AlterReplicaLogDirTopic { name, partitions })
                    .collect(),
            });
            let request = AlterReplicaLogDirsRequest { dirs: dirs.collect() };
            for topic in self.cluster.node(broker, &request).await?.results {
                for it in topic
                    .partitions
                    .iter()
                    .filter(|it| it.error_code != ErrorCode::ReplicaNotAvailable.code())
                {
                    let at = TopicPartition::new(topic.topic_name.as_str(), it.partition_index);
                    results.push((Replica { broker, at }, check(it.error_code, None)));
                }
            }
            if results.iter().any(|(_, result)| result.is_err()) {
                break;
            }
        }
        Ok(results)
    }
}
