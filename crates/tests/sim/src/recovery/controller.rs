//! The destination's controller: the production decisions, whose records are committed at once.

use ottla_import::importer::Failure;
use ottla_import::mirror::Topics;
use ottla_import::{CHANGE_KEY, DestinationTopic, ImportState, Phase, STATE_KEY, TopicChange};
use ottla_metadata::decide::{Bootstrap, CreateContext, Decision, RegistrationContext, Settings};
use ottla_metadata::features::{self, ELIGIBLE_LEADER_REPLICAS};
use ottla_metadata::image::ConfigResource;
use ottla_metadata::random::Seeded;
use ottla_metadata::{Image, MetadataVersion};
use ottla_protocol::messages::broker_registration_request::Listener;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteTopicsRequest, IncrementalAlterConfigsRequest,
};
use ottla_replica::{alter_partition, altered_partitions};
use ottla_replication::leader::{AlterIsrError, AlterPartitionResult, Proposal};
use uuid::Uuid;

use crate::cluster::AnyConfig;

pub const MIN_INSYNC_REPLICAS: i32 = 2;
/// The owner and the source of every copy.
pub const OWNER: &str = "simulated";
pub const SOURCE_TOPIC_ID: Uuid = Uuid::from_u128(7);
/// The failure of a request that a later step of the release has overtaken.
pub const OTHER_STATE: &str = "the topic is in another state";

pub struct Controller {
    inner: ottla_metadata::Controller,
    next_offset: i64,
    random: Seeded,
}

pub fn import_state(image: &Image, topic: &str) -> Option<ImportState> {
    let text = image.configs.get(&ConfigResource::topic(topic), STATE_KEY)?;
    Some(text.parse().expect("invariant 78 broken: the controller stores an invalid import state"))
}

impl Controller {
    pub fn new(seed: u64) -> Controller {
        let mut settings = Settings::new(9, "simulated");
        // Sessions never keep a new process from registering. The world fences brokers itself.
        settings.session_timeout_ms = 0;
        settings.static_min_insync_replicas = MIN_INSYNC_REPLICAS;
        // The topics of an import must ignore this.
        settings.static_unclean_leader_election = true;
        let mut levels = features::defaults(MetadataVersion::LATEST);
        levels.insert(ELIGIBLE_LEADER_REPLICAS.to_owned(), 1);
        let inner = ottla_metadata::Controller::new(settings, Box::new(AnyConfig));
        let mut controller = Controller { inner, next_offset: 0, random: Seeded(seed) };
        let decision = controller.inner.activate(&Bootstrap::new(MetadataVersion::LATEST, &levels), 0);
        controller.commit(decision);
        controller
    }

    pub fn image(&self) -> &Image {
        self.inner.image()
    }

    fn commit<R>(&mut self, decision: Decision<R>) -> R {
        self.inner.append(self.next_offset, &decision.records, decision.atomic);
        self.next_offset += decision.records.len() as i64;
        self.inner.commit(self.next_offset - 1);
        decision.reply
    }

    /// Registers a new process, and returns its broker epoch. `previous_broker_epoch` is -1 after an unclean shutdown.
    pub fn register(&mut self, broker_id: i32, previous_broker_epoch: i64) -> i64 {
        let (name, host) = ("PLAINTEXT".to_owned(), format!("node{broker_id}"));
        let request = BrokerRegistrationRequest {
            broker_id,
            cluster_id: "simulated".to_owned(),
            incarnation_id: Uuid::from_u128((0xabcd << 96) | self.next_offset as u128),
            listeners: vec![Listener { name, host, port: 9092, security_protocol: 0 }],
            features: features::registered(),
            log_dirs: vec![Uuid::from_u128(0x2000 + broker_id as u128)],
            previous_broker_epoch,
            ..BrokerRegistrationRequest::default()
        };
        let (next_offset, now_ms) = (self.next_offset, self.next_offset + 1);
        let context = RegistrationContext {
            request_version: 4,
            next_offset,
            kraft_version: 1,
            now_ms,
            own_process: false,
        };
        let decision = self.inner.register_broker(&request, context);
        let response = self.commit(decision);
        assert!(response.error_code == 0, "SIM: the registration fails: {response:?}");
        response.broker_epoch
    }

    /// Fences or unfences a broker, unless it is in that state.
    pub fn set_fenced(&mut self, broker_id: i32, want_fence: bool) {
        let Some(broker) = self.image().broker(broker_id).filter(|it| it.fenced != want_fence) else {
            return;
        };
        let request = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch: broker.epoch,
            current_metadata_offset: self.next_offset - 1,
            want_fence,
            ..BrokerHeartbeatRequest::default()
        };
        let decision = self.inner.broker_heartbeat(&request, self.next_offset, 0);
        self.commit(decision);
    }

    pub fn elect_preferred_leaders(&mut self) {
        let decision = self.inner.balance_leaders();
        self.commit(decision);
    }

    pub fn alter_isr(
        &mut self,
        broker: (i32, i64),
        key: (Uuid, i32),
        proposal: &Proposal,
    ) -> AlterPartitionResult {
        let decision =
            self.inner.view().alter_partition(&alter_partition(broker.0, broker.1, [(key, proposal)]), 3);
        let result = altered_partitions(&self.commit(decision)).remove(&key);
        result.unwrap_or(AlterPartitionResult::Refused(AlterIsrError::Other))
    }

    /// Creates a read-only topic or more of its partitions, if that is possible now. Returns its ID and its partition count.
    pub fn create(&mut self, name: &str, count: i32) -> (Uuid, i32) {
        let known = |image: &Image| image.topics.by_name(name).map(|it| (it.id, it.partitions.len() as i32));
        match known(self.image()) {
            None => {
                let state = ImportState::new(Phase::Copying, OWNER, SOURCE_TOPIC_ID);
                let topic = CreatableTopic {
                    name: name.to_owned(),
                    num_partitions: count,
                    replication_factor: 3,
                    configs: vec![CreatableTopicConfig {
                        name: STATE_KEY.to_owned(),
                        value: Some(state.to_string()),
                    }],
                    ..CreatableTopic::default()
                };
                let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
                let mut context =
                    CreateContext { access: &|_, _| true, forwarded: true, random: &mut self.random };
                let decision = self.inner.view().create_topics(&request, &mut context, &mut |_| true);
                let response = self.commit(decision);
                assert!(known(self.image()).is_some(), "SIM: the topic is not created: {response:?}");
            }
            Some((_, existing)) if existing < count => {
                let topics = vec![CreatePartitionsTopic { name: name.to_owned(), count, assignments: None }];
                let request = CreatePartitionsRequest { topics, ..CreatePartitionsRequest::default() };
                let decision = self.inner.view().create_partitions(
                    &request,
                    &|_, _| true,
                    &mut self.random,
                    &mut |_| true,
                );
                self.commit(decision);
            }
            Some(_) => {}
        }
        known(self.image()).expect("SIM: the topic exists")
    }

    pub fn topics(&self) -> Topics {
        let mut topics = Topics::new();
        for (topic, ..) in self.image().partitions() {
            let described: &mut DestinationTopic = topics.entry(topic.name.to_string()).or_default();
            described.id = topic.id;
            described.partitions += 1;
            described.state = import_state(self.image(), &topic.name);
        }
        topics
    }

    pub fn delete(&mut self, topic_id: Uuid) {
        let topics = vec![DeleteTopicState { name: None, topic_id }];
        let request = DeleteTopicsRequest { topics, ..DeleteTopicsRequest::default() };
        let decision = self.inner.view().delete_topics(&request, 6, &|_, _| true, &mut |_| true);
        self.commit(decision);
    }

    pub fn change(&mut self, topic: &str, change: &TopicChange) -> Result<(), Failure> {
        // A released topic is an ordinary one, for which an unclean election is outside the guarantee.
        self.inner.settings_mut().static_unclean_leader_election &= change.to.is_some();
        let set = AlterableConfig {
            name: CHANGE_KEY.to_owned(),
            config_operation: 0,
            value: Some(change.to_string()),
        };
        let resource =
            AlterConfigsResource { resource_type: 2, resource_name: topic.to_owned(), configs: vec![set] };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let decision = self.inner.view().incremental_alter_configs(&request, true);
        match &self.commit(decision).responses[0] {
            response if response.error_code == 0 => Ok(()),
            _ if import_state(self.image(), topic) != change.from => {
                Err(Failure::Fatal(OTHER_STATE.to_owned()))
            }
            response => Err(Failure::Fatal(format!("the controller rejects {change}: {response:?}"))),
        }
    }
}
