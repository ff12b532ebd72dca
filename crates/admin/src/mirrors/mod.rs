//! Mirrors: copies of another cluster's topics that this cluster's brokers keep current.

use ottla_status::recovery::MirrorStatus;

use crate::{Admin, Result};

impl Admin {
    /// Describes the cluster's mirrors. An Apache Kafka cluster has none.
    pub async fn describe_mirrors(&self) -> Result<Vec<MirrorStatus>> {
        todo!()
    }
}
