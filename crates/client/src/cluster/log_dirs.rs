//! The log directories of a broker (DescribeLogDirs).

use ottla_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use ottla_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use super::{Cluster, ClusterError};

impl Cluster {
    /// Fetches a broker's log directories with the replicas of these topics and partitions, or with all replicas for `None`.
    /// Without `retry`, it makes one attempt.
    ///
    /// # Errors
    /// As [`Cluster::any`].
    pub async fn log_dirs(
        &self,
        broker: i32,
        topics: Option<Vec<(String, Vec<i32>)>>,
        retry: bool,
    ) -> Result<DescribeLogDirsResponse, ClusterError> {
        let topic = |(topic, partitions)| DescribableLogDirTopic { topic, partitions };
        let request =
            DescribeLogDirsRequest { topics: topics.map(|all| all.into_iter().map(topic).collect()) };
        if retry {
            return self.node(broker, &request).await;
        }
        let line = self.line(broker).await?;
        let response = line.connection.call(&request).await;
        response.map_err(|why| ClusterError::Call { at: line.at, api: "DescribeLogDirs", why })
    }
}
