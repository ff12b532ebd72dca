//! Requests that change topics at the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_import::importer::Failure;
use ottla_import::{CHANGE_KEY, TopicChange};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

use super::routes;
use crate::ConfigResourceType;
use crate::links::{Attempt, Brokers, error_code, rejected};

/// The metadata records that one request may cause. The controller's limit is 10,000.
pub(super) const MAX_RECORDS: usize = 8_000;
/// The timeout of a request that waits for the metadata quorum.
pub(super) const TIMEOUT: Duration = Duration::from_secs(15);

/// A topic's name, and the values to set or delete.
pub(super) type Alteration = (String, Vec<(String, Option<String>)>);

/// Returns how many of the leading items fit into one request, given their numbers of records. It is at least one.
pub(super) fn fitting(records: impl Iterator<Item = usize>) -> usize {
    let mut total = 0;
    let fits = records.take_while(|records| {
        total += records;
        total <= MAX_RECORDS
    });
    fits.count().max(1)
}

/// Sends one IncrementalAlterConfigs request, and returns each topic's error code and message, in order.
pub(super) async fn alter(
    brokers: &mut Brokers,
    topics: &[Alteration],
) -> Attempt<Vec<(ErrorCode, Option<String>)>> {
    // SET is 0, and DELETE is 1.
    let config = |(name, value): &(String, Option<String>)| AlterableConfig {
        name: name.clone(),
        config_operation: value.is_none().into(),
        value: value.clone(),
    };
    let resources = topics.iter().map(|(name, configs)| AlterConfigsResource {
        resource_type: ConfigResourceType::Topic.wire(),
        resource_name: name.clone(),
        configs: configs.iter().map(config).collect(),
    });
    let request = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: false };
    let link = brokers.preferred()?;
    let response = link.call(1..=1, &request, TIMEOUT).await?;
    link.throttle(response.throttle_time_ms);
    let mut found = BTreeMap::new();
    for it in response.responses {
        found.insert(it.resource_name, (error_code(it.error_code), it.error_message));
    }
    Ok(topics
        .iter()
        .map(|(name, _)| found.remove(name).unwrap_or((ErrorCode::UnknownServerError, None)))
        .collect())
}

pub(super) fn alteration(name: &str, change: &TopicChange) -> Alteration {
    (name.to_owned(), vec![(CHANGE_KEY.to_owned(), Some(change.to_string()))])
}

/// Describes the controller's rejection of `action`. A request that it finds invalid is not repeated.
pub(super) fn rejection(action: String, code: ErrorCode, message: Option<&str>, acl: &str) -> Failure {
    use ErrorCode::{
        InvalidConfig, InvalidPartitions, InvalidRequest, InvalidTopicException, PolicyViolation,
    };
    match rejected(action, code, message, acl) {
        Failure::Retriable(why)
            if matches!(
                code,
                InvalidConfig | InvalidPartitions | InvalidRequest | InvalidTopicException | PolicyViolation
            ) =>
        {
            Failure::Fatal(why)
        }
        failure => failure,
    }
}

/// Returns the result of a [`TopicChange`].
pub(super) fn result(name: &str, code: ErrorCode, message: Option<&str>) -> Attempt<()> {
    if code == ErrorCode::None {
        return Ok(());
    }
    let failure = rejection(
        format!("change the import state of {name}"),
        code,
        message,
        "ALTER on the cluster and ALTER_CONFIGS on the topic",
    );
    Err(match code {
        ErrorCode::InvalidUpdateVersion => Failure::Fatal(format!(
            "{failure}; another restore or mirror command has changed the topic, so check its state before you try again"
        )),
        _ => failure,
    })
}

/// Sends changes of different topics in one request, and returns one result for each, in order.
pub(super) async fn send(brokers: &mut Brokers, changes: &[(Arc<str>, TopicChange)]) -> Vec<Attempt<()>> {
    let topics: Vec<_> = changes.iter().map(|(name, change)| alteration(name, change)).collect();
    let codes = match alter(brokers, &topics).await {
        Ok(codes) => codes,
        Err(failure) => {
            // The known brokers may all be gone.
            _ = brokers.metadata().await;
            return vec![Err(failure); changes.len()];
        }
    };
    let mut unknown = BTreeMap::new();
    for ((name, change), (code, _)) in changes.iter().zip(&codes) {
        if matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) {
            unknown.insert(change.topic_id, name.to_string());
        }
    }
    let mut deleted = BTreeSet::new();
    if !unknown.is_empty() && brokers.metadata().await.is_ok() {
        deleted = brokers.deleted(&unknown).await.unwrap_or_default();
    }
    let results = changes.iter().zip(codes).map(|((name, change), (code, message))| {
        match deleted.contains(&change.topic_id) {
            true => Err(routes::deleted(name)),
            false => result(name, code, message.as_deref()),
        }
    });
    results.collect()
}
