//! FindCoordinator (key 10): finds the coordinator of a group, transactional id or share partition. Creates
//! `__consumer_offsets`, `__transaction_state` or `__share_group_state` on first use.

use std::sync::Arc;

use ottla_client::exception;
use ottla_config::NodeConfig;
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_share::SharePartitionKey;
use tracing::warn;

use crate::metadata::topic_names;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::services::Services;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// The first version that supports share coordinators.
const SHARE_FROM: i16 = 6;
/// The first version that looks up several keys in one request.
const BATCHED_FROM: i16 = 4;

/// A coordinator type and its internal topic.
#[derive(Debug, Clone, Copy)]
struct CoordinatorType {
    topic: &'static str,
    /// The topic's description in log messages.
    name: &'static str,
    clients: &'static str,
    replication_key: &'static str,
}

const GROUPS: CoordinatorType = CoordinatorType {
    topic: topic_names::OFFSETS,
    name: "offsets topic",
    clients: "groups",
    replication_key: "offsets.topic.replication.factor",
};

const TRANSACTIONS: CoordinatorType = CoordinatorType {
    topic: topic_names::TRANSACTIONS,
    name: "transaction state topic",
    clients: "transactions",
    replication_key: "transaction.state.log.replication.factor",
};

const SHARES: CoordinatorType = CoordinatorType {
    topic: topic_names::SHARE,
    name: "share group state topic",
    clients: "share groups",
    replication_key: "share.coordinator.state.topic.replication.factor",
};

impl CoordinatorType {
    fn of(key_type: i8, version: i16) -> Option<CoordinatorType> {
        match key_type {
            GROUP => Some(GROUPS),
            TRANSACTION => Some(TRANSACTIONS),
            SHARE if version >= SHARE_FROM => Some(SHARES),
            _ => None,
        }
    }

    fn replicas(self, config: &NodeConfig) -> i16 {
        match self.topic {
            topic_names::TRANSACTIONS => config.transactions.state_replication_factor,
            topic_names::SHARE => config.settings().short(self.replication_key),
            _ => config.groups.offsets_replication_factor,
        }
    }

    /// Returns the internal topic's partition for `key`, or `None` if the key is malformed.
    fn partition_for(self, services: &Services, key: &str) -> Option<i32> {
        match self.topic {
            topic_names::TRANSACTIONS => Some(services.transaction_partition(key)),
            topic_names::SHARE => Some(services.persister.partition_of(&SharePartitionKey::parse(key)?)),
            _ => Some(services.group_partition(key)),
        }
    }

    /// Logs a warning unless it repeats the previous one, because clients retry every 100 ms.
    fn warn_once(self, services: &Services, line: &str) {
        let is_new_message = match self.topic {
            topic_names::TRANSACTIONS => services.transactions.is_new_message(line),
            topic_names::SHARE => services.share_coordinator.is_new_message(line),
            _ => services.groups.is_new_message(line),
        };
        if is_new_message {
            warn!("{line}");
        }
    }
}

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: FindCoordinatorRequest = call.owned()?;
    let version = call.version();
    let keys = if version >= BATCHED_FROM { request.coordinator_keys } else { vec![request.key] };
    call.check_response_size(keys.len(), size_of::<Coordinator>())?;
    let key_type = if version >= 1 { request.key_type } else { GROUP };
    let (services, to, listener) =
        (call.services().clone(), call.reply_to(), call.context.listener_name.clone());
    let kind = CoordinatorType::of(key_type, version);
    let respond = move |services: &Arc<Services>| {
        let image = services.metadata.image();
        let find = |key: &String| match kind.map(|kind| (kind, kind.partition_for(services, key))) {
            Some((kind, Some(partition))) => find(&image, kind, key, partition, &listener),
            Some((_, None)) => failed(key, ErrorCode::InvalidRequest, "Invalid share partition key."),
            None => failed(key, ErrorCode::InvalidRequest, "Unknown coordinator key type."),
        };
        let found = keys.iter().map(find).collect();
        to.with(&response(version, found))
    };
    let Some(kind) = kind else { return respond(&services).map(Outcome::Reply) };
    let image = services.metadata.image();
    let needed = kind.replicas(&services.config.current());
    if image.topics.by_name(kind.topic).is_some() {
        if let Some(hint) = image
            .partition(kind.topic, 0)
            .and_then(|p| under_replication_warning(kind, needed, p.replicas.len()))
        {
            kind.warn_once(&services, &hint);
        }
        return respond(&services).map(Outcome::Reply);
    }
    if let Some(broker_shortage) = broker_shortage(kind, needed, &image) {
        // The controller would reject the creation.
        kind.warn_once(&services, &broker_shortage);
        return respond(&services).map(Outcome::Reply);
    }
    Ok(Outcome::Delayed(Box::pin(async move {
        services.controller().auto_create(vec![kind.topic.to_owned()]).await;
        respond(&services)
    })))
}

/// Returns why the topic cannot be created yet. Registered brokers count even when offline, because they can
/// still be assigned replicas.
fn broker_shortage(kind: CoordinatorType, needed: i16, image: &Image) -> Option<String> {
    let CoordinatorType { name, clients, replication_key, .. } = kind;
    let registered = image.brokers.values().filter(|broker| broker.has_uncordoned_dirs());
    let too_few = usize::try_from(needed).is_ok_and(|needed| registered.count() < needed);
    too_few.then(|| {
        let alive = image.brokers.values().filter(|broker| broker.is_active()).count();
        format!(
            "{name} needs {needed} brokers, {alive} alive: {clients} are unavailable until more brokers register or \
             {replication_key} is lowered"
        )
    })
}

/// Returns a warning if the topic has fewer replicas than configured. The setting applies only at creation,
/// so an operator who raised it later may wrongly expect the topic to survive a broker failure.
fn under_replication_warning(kind: CoordinatorType, needed: i16, replicas: usize) -> Option<String> {
    let CoordinatorType { topic, replication_key, .. } = kind;
    (usize::try_from(needed).is_ok_and(|needed| replicas < needed)).then(|| {
        format!(
            "{replication_key}={needed} but {topic} has {replicas}: the setting applies only when \
             the topic is created; add replicas with kafka-reassign-partitions"
        )
    })
}

fn response(version: i16, mut found: Vec<Coordinator>) -> FindCoordinatorResponse {
    if version >= BATCHED_FROM {
        return FindCoordinatorResponse { coordinators: found, ..Default::default() };
    }
    let one = found.remove(0);
    // These versions always carry an error message, even on success.
    let text = one.error_message.filter(|text| !text.is_empty()).unwrap_or_else(|| {
        let error = ErrorCode::from_i16(one.error_code).unwrap_or(ErrorCode::UnknownServerError);
        if error == ErrorCode::None { "NONE" } else { exception::message(error) }.to_owned()
    });
    FindCoordinatorResponse {
        error_code: one.error_code,
        error_message: Some(text),
        node_id: one.node_id,
        host: one.host,
        port: one.port,
        ..Default::default()
    }
}

fn failed(key: &str, error: ErrorCode, message: &str) -> Coordinator {
    Coordinator {
        key: key.to_owned(),
        node_id: -1,
        port: -1,
        error_code: error.code(),
        error_message: Some(message.to_owned()),
        ..Default::default()
    }
}

/// Returns the coordinator of `key`: the leader of `partition`, with its endpoint on `listener`.
fn find(image: &Image, kind: CoordinatorType, key: &str, partition: i32, listener: &str) -> Coordinator {
    let leader = image.partition(kind.topic, partition).map(|p| p.leader);
    let endpoint = leader
        .filter(|&id| image.is_alive(id, listener))
        .and_then(|id| image.broker(id).and_then(|b| b.endpoint(listener).map(|e| (id, e))));
    match endpoint {
        Some((node_id, endpoint)) => Coordinator {
            key: key.to_owned(),
            node_id,
            host: endpoint.host.to_string(),
            port: endpoint.port.into(),
            ..Default::default()
        },
        None => failed(key, ErrorCode::CoordinatorNotAvailable, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handle::three_brokers::image;

    fn found(partition: i32, listener: &str) -> (i16, i32, String, i32) {
        let one = find(&image(topic_names::TRANSACTIONS), TRANSACTIONS, "tx", partition, listener);
        (one.error_code, one.node_id, one.host, one.port)
    }

    #[test]
    fn the_leader_is_named_where_the_client_can_reach_it() {
        assert_eq!(found(0, "PLAIN"), (0, 1, "host1".into(), 9000));
        assert_eq!(found(0, "INSIDE"), (0, 1, "host1".into(), 9001));
        let nobody = (ErrorCode::CoordinatorNotAvailable.code(), -1, String::new(), -1);
        assert_eq!(found(1, "PLAIN"), nobody, "a fenced broker coordinates nothing");
        assert_eq!(found(2, "INSIDE"), nobody, "the leader lacks the listener");
        assert_eq!(found(3, "PLAIN"), nobody, "the partition has no leader");
        assert_eq!(found(9, "PLAIN"), nobody, "there is no such partition");
    }

    #[test]
    fn error_messages_match_kafka() {
        let found = |partition| find(&image(topic_names::OFFSETS), GROUPS, "g", partition, "PLAIN");
        let old = |partition| response(3, vec![found(partition)]).error_message;
        assert_eq!(old(0).as_deref(), Some("NONE"));
        assert_eq!(old(3).as_deref(), Some("The coordinator is not available."));
        for partition in [0, 3] {
            let new = response(4, vec![found(partition)]).coordinators.remove(0);
            assert_eq!(new.error_message.as_deref(), Some(""));
        }
    }

    #[test]
    fn registered_brokers_count_for_topic_creation_even_if_offline() {
        let image = image("t");
        assert!(image.brokers.len() == 3 && image.brokers.values().any(|broker| broker.fenced));
        assert_eq!((broker_shortage(GROUPS, 3, &image), broker_shortage(GROUPS, -1, &image)), (None, None));
        assert!(
            broker_shortage(GROUPS, 4, &image).unwrap().starts_with("offsets topic needs 4 brokers, 2 alive")
        );
        let of_transactions = broker_shortage(TRANSACTIONS, 4, &image).unwrap();
        assert!(
            of_transactions.starts_with("transaction state topic needs 4 brokers, 2 alive: transactions")
        );
    }

    #[test]
    fn an_offsets_topic_with_too_few_replicas_is_pointed_out() {
        assert_eq!(
            (
                under_replication_warning(GROUPS, 3, 3),
                under_replication_warning(GROUPS, 1, 1),
                under_replication_warning(GROUPS, 1, 3)
            ),
            (None, None, None)
        );
        assert!(
            under_replication_warning(GROUPS, 2, 1)
                .unwrap()
                .starts_with("offsets.topic.replication.factor=2 but __consumer_offsets has 1")
        );
    }
}
