//! Automatic topic creation (`auto.create.topics.enable`, Kafka's `AutoTopicCreationManager`).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_metadata::Decision;
use ottla_metadata::decide::CreateContext;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use ottla_protocol::wire::Message;
use tracing::{info, warn};

use super::{Client, ControllerContext, ControllerHost, Unavailable};
use crate::metadata::topic_names;
use crate::mirror;
use crate::partition::ReplicaManager;

/// The longest that a Metadata request waits for topics to be created.
const MAX_WAIT_MS: i32 = 5_000;

impl ControllerHost {
    /// Auto-creates `topics` and waits until they appear in this node's metadata image. Returns each name
    /// with its error, if any.
    pub(crate) async fn auto_create(&self, topics: Vec<String>) -> Vec<(String, Option<ErrorCode>)> {
        let (config, image) = (self.replicas.config(), self.replicas.image());
        let mut created = Vec::with_capacity(topics.len());
        let mut wanted: Vec<CreatableTopic> = Vec::new();
        for name in topics {
            if topic_names::check(&name).is_err() {
                created.push((name, Some(ErrorCode::InvalidTopicException)));
            } else if name == ottla_tiering::METADATA_TOPIC {
                // With a client's default retention, it would lose track of remote segments. Tiered storage creates it.
                created.push((name, Some(ErrorCode::UnknownTopicOrPartition)));
            } else if name.starts_with(ottla_config::topic::mirror::TOPIC_PREFIX)
                || topic_names::is_of_ottla(&name)
            {
                created.push((name, Some(ErrorCode::UnknownTopicOrPartition)));
            } else if let Err(why) = mirror::check_unreserved(&image, &name) {
                warn!("{why}");
                created.push((name, Some(ErrorCode::UnknownTopicOrPartition)));
            } else if !wanted.iter().any(|other| other.name == name) {
                wanted.push(creatable(&config, &name));
            }
        }
        if wanted.is_empty() {
            return created;
        }
        let names: Vec<String> = wanted.iter().map(|topic| topic.name.clone()).collect();
        let result = self.create_own_topics(wanted).await;
        let mut outcomes: HashMap<String, Option<ErrorCode>> = HashMap::new();
        match result {
            Ok(response) => {
                for topic in response.topics {
                    let error = outcome(topic.error_code);
                    if topic.error_code == 0 {
                        info!("auto-created topic {} on a client's request", topic.name);
                    } else if error.is_some() {
                        let message = topic.error_message.unwrap_or_default();
                        let code =
                            ErrorCode::from_i16(topic.error_code).map_or("an unknown error", ErrorCode::name);
                        warn!("auto topic creation failed for {} with {code}: {message}", topic.name);
                    }
                    outcomes.insert(topic.name, error);
                }
            }
            Err(error) => warn!("auto topic creation failed for {}: {error}", names.join(", ")),
        }
        let there: Vec<&String> =
            names.iter().filter(|name| matches!(outcomes.get(*name), Some(None))).collect();
        wait_until_visible(&self.replicas, &there, self.creation_timeout()).await;
        created.extend(names.into_iter().map(|name| {
            let error = outcomes.remove(&name).unwrap_or(Some(ErrorCode::UnknownTopicOrPartition));
            (name, error)
        }));
        created
    }

    /// Creates topics as this node's own principal.
    pub(crate) async fn create_own_topics(
        &self,
        topics: Vec<CreatableTopic>,
    ) -> Result<CreateTopicsResponse, Unavailable> {
        self.request_own_topics(topics, false).await
    }

    /// Sends CreateTopics as this node's own principal.
    pub(crate) async fn request_own_topics(
        &self,
        topics: Vec<CreatableTopic>,
        validate_only: bool,
    ) -> Result<CreateTopicsResponse, Unavailable> {
        let timeout = self.creation_timeout();
        let request = CreateTopicsRequest { topics, timeout_ms: timeout.as_millis() as i32, validate_only };
        // The controller derives the principal from the node's token, so the node cannot name it in an Envelope.
        let config = self.replicas.config();
        let mechanism = config.settings().text("sasl.mechanism.controller.protocol");
        if config.listeners.controller_protocol.uses_sasl()
            && mechanism.is_some_and(|name| name == "OAUTHBEARER")
        {
            return self.create_topics_directly(request).await;
        }
        let own = Client::own(self.replicas.dynamic_config().outbound().own.clone());
        self.decide_or_forward((request, CreateTopicsRequest::MAX_VERSION), &own, timeout, decide_creation)
            .await
    }

    /// Creates topics as the principal of this node's connection to the active controller, without an Envelope.
    async fn create_topics_directly(
        &self,
        request: CreateTopicsRequest,
    ) -> Result<CreateTopicsResponse, Unavailable> {
        let timeout = self.creation_timeout();
        let request = Arc::new(request);
        let here = |left: Duration| {
            let request = request.clone();
            self.execute(left.as_millis() as i32, move |cx| decide_creation(&request, cx))
        };
        let there = |left: Duration| {
            let (channel, request, mut attempt) =
                (self.channel.clone(), request.clone(), self.channel.attempts(left));
            attempt.begin();
            self.channel.run(async move {
                let response =
                    attempt.call(&channel, &*request, CreateTopicsRequest::MAX_VERSION, &|_| Ok(None)).await;
                let has_moved = |response: &CreateTopicsResponse| {
                    response.topics.iter().any(|topic| topic.error_code == ErrorCode::NotController.code())
                };
                let response = response
                    .and_then(|it| if has_moved(&it) { Err(Unavailable::NotController) } else { Ok(it) });
                channel.record_attempt(response.is_ok());
                response
            })
        };
        self.channel.with_active_controller(timeout, here, there).await
    }

    /// Returns the timeout for auto-creating topics.
    fn creation_timeout(&self) -> Duration {
        let timeout_ms = self.replicas.config().requests.timeout_ms.clamp(1, MAX_WAIT_MS);
        Duration::from_millis(timeout_ms as u64)
    }

    /// Creates topics through the active controller on behalf of `client`. The caller has already authorized
    /// the request.
    pub(super) async fn create_topics_for(
        &self,
        client: &Client,
        topics: Vec<CreatableTopic>,
    ) -> Result<CreateTopicsResponse, Unavailable> {
        let timeout = self.creation_timeout();
        let timeout_ms = timeout.as_millis() as i32;
        let request = CreateTopicsRequest { topics, timeout_ms, validate_only: false };
        let request = (request, CreateTopicsRequest::MAX_VERSION);
        self.decide_or_forward(request, client, timeout, decide_creation).await
    }
}

fn decide_creation(
    request: &CreateTopicsRequest,
    cx: &mut ControllerContext<'_>,
) -> Decision<CreateTopicsResponse> {
    let mut context = CreateContext { access: &|_, _| true, forwarded: true, random: &mut *cx.random };
    cx.controller.view().create_topics(request, &mut context, &mut |_| true)
}

/// Waits until this node's metadata image contains all of these topics, or `timeout` expires.
async fn wait_until_visible(replicas: &ReplicaManager, names: &[&String], timeout: Duration) {
    let mut changes = replicas.image_changes();
    let all = changes.wait_for(|_| {
        let image = replicas.image();
        names.iter().all(|name| image.topics.by_name(name).is_some())
    });
    let _ = tokio::time::timeout(timeout, all).await;
}

/// Maps a CreateTopics error to the error for the client: a retriable one, unless the name is invalid or a policy forbids the topic.
fn outcome(error_code: i16) -> Option<ErrorCode> {
    match ErrorCode::from_i16(error_code) {
        // Another client's request came first.
        Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => None,
        Some(ErrorCode::InvalidTopicException) => Some(ErrorCode::InvalidTopicException),
        Some(ErrorCode::PolicyViolation) => Some(ErrorCode::PolicyViolation),
        _ => Some(ErrorCode::UnknownTopicOrPartition),
    }
}

/// Builds the CreateTopics entry for `name`. Internal topics have their own settings.
fn creatable(config: &NodeConfig, name: &str) -> CreatableTopic {
    let settings = config.settings();
    let topic = |num_partitions: i32, replication_factor: i16, configs: &[(&str, String)]| CreatableTopic {
        name: name.to_owned(),
        num_partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: configs
            .iter()
            .map(|(key, value)| CreatableTopicConfig { name: (*key).to_owned(), value: Some(value.clone()) })
            .collect(),
    };
    match name {
        topic_names::OFFSETS => topic(
            config.groups.offsets_partitions,
            config.groups.offsets_replication_factor,
            &[
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", config.groups.offsets_segment_bytes.to_string()),
            ],
        ),
        topic_names::TRANSACTIONS => topic(
            config.transactions.state_partitions,
            config.transactions.state_replication_factor,
            &[
                ("unclean.leader.election.enable", "false".to_owned()),
                ("compression.type", "uncompressed".to_owned()),
                ("cleanup.policy", "compact".to_owned()),
                ("min.insync.replicas", config.transactions.state_min_isr.to_string()),
                ("segment.bytes", config.transactions.state_segment_bytes.to_string()),
            ],
        ),
        topic_names::SHARE => topic(
            settings.int("share.coordinator.state.topic.num.partitions"),
            settings.short("share.coordinator.state.topic.replication.factor"),
            &[
                ("cleanup.policy", "delete".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", settings.int("share.coordinator.state.topic.segment.bytes").to_string()),
                ("min.insync.replicas", settings.short("share.coordinator.state.topic.min.isr").to_string()),
                ("retention.ms", "-1".to_owned()),
            ],
        ),
        // -1 selects the controller's default for keys that this node does not set.
        _ => topic(
            if settings.is_set("num.partitions") { config.topics.partitions } else { -1 },
            if settings.is_set("default.replication.factor") {
                i16::try_from(config.topics.replication_factor).unwrap_or(i16::MAX)
            } else {
                -1
            },
            &[],
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(file: &str) -> NodeConfig {
        let base = "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                    controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\n";
        NodeConfig::load("test", format!("{base}{file}").as_bytes(), &[]).expect("a valid file").config
    }

    fn configs(topic: &CreatableTopic) -> Vec<(&str, &str)> {
        topic.configs.iter().map(|c| (c.name.as_str(), c.value.as_deref().unwrap_or("null"))).collect()
    }

    #[test]
    fn the_offsets_topic_follows_its_own_keys() {
        let file = "offsets.topic.num.partitions=7\noffsets.topic.replication.factor=1\n\
                    offsets.topic.segment.bytes=1048576\nnum.partitions=3\n";
        let topic = creatable(&config(file), "__consumer_offsets");
        assert_eq!((topic.num_partitions, topic.replication_factor), (7, 1));
        assert_eq!(
            configs(&topic),
            [("cleanup.policy", "compact"), ("compression.type", "producer"), ("segment.bytes", "1048576")]
        );
    }

    #[test]
    fn other_internal_topics_have_theirs() {
        let config = config("transaction.state.log.num.partitions=5\ntransaction.state.log.min.isr=1\n");
        let topic = creatable(&config, "__transaction_state");
        assert_eq!((topic.num_partitions, topic.replication_factor), (5, 3));
        assert!(configs(&topic).contains(&("min.insync.replicas", "1")));
        let topic = creatable(&config, "__share_group_state");
        assert_eq!((topic.num_partitions, topic.replication_factor), (50, 3));
        assert!(configs(&topic).contains(&("retention.ms", "-1")));
    }

    #[test]
    fn auto_created_topics_use_the_static_config_or_the_controllers_defaults() {
        let topic = creatable(&config(""), "t");
        assert_eq!((topic.num_partitions, topic.replication_factor), (-1, -1));
        let topic = creatable(&config("num.partitions=3\ndefault.replication.factor=2\n"), "t");
        assert_eq!((topic.num_partitions, topic.replication_factor), (3, 2));
        assert_eq!(configs(&topic), []);
    }

    #[test]
    fn errors_are_retriable_unless_the_name_is_invalid() {
        assert_eq!(outcome(0), None);
        assert_eq!(outcome(ErrorCode::TopicAlreadyExists.code()), None);
        let invalid = ErrorCode::InvalidTopicException;
        assert_eq!(outcome(invalid.code()), Some(invalid));
        let factor = ErrorCode::InvalidReplicationFactor;
        assert_eq!(outcome(factor.code()), Some(ErrorCode::UnknownTopicOrPartition));
    }
}
