//! Fetches `min.insync.replicas` of topics.

use std::collections::HashMap;
use std::time::Duration;

use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::{Cluster, ClusterError};

const TOPIC: i8 = 2;
const MIN_ISR: &str = "min.insync.replicas";
/// Topics per request. With more topics than this, the results are reused for [`MAX_AGE`].
const BATCH: usize = 500;
const MAX_AGE: Duration = Duration::from_secs(60);

type Values = HashMap<String, Option<usize>>;

/// The values that repeated surveys share. Describing thousands of topics each time would burden a broker.
#[derive(Debug, Default)]
pub struct MinIsrCache(Mutex<(Values, Option<Instant>)>);

impl MinIsrCache {
    pub(super) async fn refresh(
        &self,
        cluster: &Cluster,
        topics: &[MetadataResponseTopic],
    ) -> Result<Values, ClusterError> {
        let (values, since) = &mut *self.0.lock().await;
        if topics.len() <= BATCH || since.is_none_or(|since| since.elapsed() > MAX_AGE) {
            values.clear();
            *since = Some(Instant::now());
        }
        let names = topics.iter().filter_map(|topic| topic.name.clone());
        let unknown: Vec<String> = names.filter(|name| !values.contains_key(name)).collect();
        // Each batch is kept, so that a survey that times out still makes progress.
        for batch in unknown.chunks(BATCH) {
            values.extend(fetch_min_isr(cluster, batch).await?);
        }
        Ok(values.clone())
    }
}

/// Fetches `min.insync.replicas` of each topic. It is `None` if the client may not read it.
///
/// # Errors
/// A request failed.
pub async fn fetch_min_isr(
    cluster: &Cluster,
    topics: &[String],
) -> Result<HashMap<String, Option<usize>>, ClusterError> {
    let mut values = Values::new();
    for batch in topics.chunks(BATCH) {
        let resources = batch.iter().map(|name| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: name.clone(),
            configuration_keys: Some(vec![MIN_ISR.to_owned()]),
        });
        let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        for result in cluster.any(&request).await?.results {
            let value = result.configs.iter().find(|config| config.name == MIN_ISR);
            values.insert(result.resource_name, value.and_then(|it| it.value.as_deref()?.parse().ok()));
        }
    }
    Ok(values)
}
