//! Gives the HTTP API the broker's metadata, connections and registry.

use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use ottla_admin::registry::{Credentials, RegistryClient, RegistryError, SettingNames, Transport};
use ottla_base::HTTP_TOPIC;
use ottla_client::Security;
use ottla_config::SecurityProtocol;
use ottla_metadata::Image;
use ottla_metadata::image::ConfigResource;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::EnvelopeRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_rest::{Boxed, Caller, Host, Identity, Registry};
use ottla_security::Principal;
use ottla_security::authorizer::Acls;
use parking_lot::Mutex;
use tracing::info;

use crate::controller::Client;
use crate::registry::RegistryServer;
use crate::request::delegation::Kind;
use crate::security::principal::named;
use crate::services::Services;

const NAMES: SettingNames =
    SettingNames::new("ottla.ops.schema.registry.url", "ottla.ops.schema.registry.user.info");

pub(super) struct Broker {
    services: Arc<Services>,
    registry: Option<Arc<RegistryServer>>,
    /// The principals that have ACLs for particular hosts, and the ACLs of which that is known.
    restricted: Mutex<(Weak<Acls>, HashSet<String>)>,
}

impl Broker {
    pub(super) fn new(services: Arc<Services>, registry: Option<Arc<RegistryServer>>) -> Broker {
        Broker { services, registry, restricted: Mutex::default() }
    }
}

fn principal(text: &str) -> Principal {
    let (kind, name) = text.split_once(':').unwrap_or(("User", text));
    Principal::new(kind, name)
}

impl Host for Broker {
    fn image(&self) -> Arc<Image> {
        self.services.metadata.image()
    }

    fn endpoint(&self, broker: i32) -> Option<(String, u16)> {
        let (image, listener) = (self.image(), &self.services.config.file().listeners.inter_broker_name);
        image.brokers.get(&broker)?.endpoint(listener).map(|it| (it.host.clone(), it.port))
    }

    fn own_security(&self) -> Security {
        self.services.config.outbound().to_brokers.clone()
    }

    fn security_of(&self, identity: &Identity, keeps_state: bool) -> Security {
        let principal = principal(&identity.principal);
        let is_open = self.services.authorization.is_none()
            && self.services.config.file().listeners.inter_broker_protocol == SecurityProtocol::Plaintext;
        // Nothing would change, and this works with Apache Kafka's brokers too.
        if is_open && !keeps_state && principal == Principal::anonymous() && identity.address.is_none() {
            return self.own_security();
        }
        let address = identity.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let kind = if keeps_state { Kind::ActWithState } else { Kind::Act };
        self.own_security().on_behalf_of(
            Client { address, principal: named(&principal), token: None }.envelope(kind.message(&[])),
        )
    }

    fn envelope(&self, message: Bytes) -> EnvelopeRequest {
        EnvelopeRequest { request_data: Kind::Forward.message(&message), ..EnvelopeRequest::default() }
    }

    fn depends_on_address(&self, principal: &str) -> bool {
        let Some(authorization) = &self.services.authorization else { return false };
        // A policy may use the address in any way.
        authorization.opa.is_some()
            || authorization.with_acls(|acls| {
                let mut restricted = self.restricted.lock();
                if restricted.0.as_ptr() != Arc::as_ptr(acls) {
                    *restricted = (Arc::downgrade(acls), acls.principals_with_hosts());
                }
                restricted.1.contains(principal) || restricted.1.contains("User:*")
            })
    }

    fn max_message_bytes(&self, topic: &str) -> usize {
        let image = self.image();
        let own = image.configs.get(&ConfigResource::topic(topic), "max.message.bytes");
        let default = || self.services.config.peek().settings().int("message.max.bytes") as usize;
        own.and_then(|text| text.trim().parse().ok()).unwrap_or_else(default)
    }

    fn create_state_topic(&self) -> Boxed<'_, Result<(), String>> {
        let replication_factor = self.services.config.file().groups.offsets_replication_factor;
        let configs = [
            ("cleanup.policy", "delete"),
            // How long an idempotency key is remembered.
            ("retention.ms", "3600000"),
            ("retention.bytes", "-1"),
            ("segment.ms", "600000"),
            ("segment.bytes", "67108864"),
            // A marker has the offsets of a whole request.
            ("max.message.bytes", "4194304"),
            ("compression.type", "producer"),
            ("min.insync.replicas", if replication_factor >= 3 { "2" } else { "1" }),
            ("unclean.leader.election.enable", "false"),
        ];
        let config = |(name, value): (&str, &str)| CreatableTopicConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        };
        let topic = CreatableTopic {
            name: HTTP_TOPIC.to_owned(),
            num_partitions: ottla_rest::PARTITIONS,
            replication_factor,
            assignments: Vec::new(),
            configs: configs.map(config).into(),
        };
        Box::pin(async move {
            let response = self.services.controller().create_own_topics(vec![topic]).await;
            let result = response
                .map_err(|why| format!("failed to create {HTTP_TOPIC}: {why}"))?
                .topics
                .pop()
                .unwrap_or_default();
            let remedy = match ErrorCode::from_i16(result.error_code) {
                Some(ErrorCode::TopicAlreadyExists) => return Ok(()),
                Some(ErrorCode::None) => {
                    info!(
                        "created {HTTP_TOPIC} for the HTTP API, with replication factor {replication_factor}"
                    );
                    return Ok(());
                }
                Some(ErrorCode::InvalidReplicationFactor) => {
                    "; start more brokers, or lower offsets.topic.replication.factor"
                }
                Some(ErrorCode::TopicAuthorizationFailed) => {
                    "; allow the nodes' principal Create on the topic"
                }
                _ => "",
            };
            Err(format!(
                "failed to create {HTTP_TOPIC}: {}{remedy}",
                result.error_message.unwrap_or_default().trim_end_matches('.')
            ))
        })
    }

    fn registry(&self, caller: &Caller) -> Option<Result<Registry, RegistryError>> {
        let setting =
            |key| self.services.config.file().settings().text(key).filter(|text| !text.trim().is_empty());
        if let Some(url) = setting("ottla.ops.schema.registry.url") {
            let credentials = setting("ottla.ops.schema.registry.user.info").map(Credentials::Basic);
            return Some(
                RegistryClient::new(&url, &|_| None, credentials, NAMES)
                    .map(|client| Registry { client, is_shared: true }),
            );
        }
        let server = self.registry.clone()?;
        let client = RegistryClient::in_process(
            server.port.url.clone(),
            Box::new(InProcess(server, caller.clone())),
            NAMES,
        );
        Some(Ok(Registry { client, is_shared: false }))
    }
}

/// This broker's registry, which authorizes the caller itself.
struct InProcess(Arc<RegistryServer>, Caller);

impl Transport for InProcess {
    fn call(&self, method: &str, target: &str, body: Option<String>) -> Boxed<'static, (u16, String)> {
        let InProcess(server, caller) = self;
        let principal = Some(principal(&caller.principal)).filter(|it| *it != Principal::anonymous());
        Box::pin(
            server
                .call((principal, caller.address, "ottla-http"), (method, target, body.unwrap_or_default())),
        )
    }
}
