//! Gives the HTTP API the broker's metadata, connections and registry.

use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use ottla_admin::registry::RegistryError;
use ottla_base::HTTP_TOPIC;
use ottla_client::Security;
use ottla_config::SecurityProtocol;
use ottla_metadata::Image;
use ottla_metadata::image::ConfigResource;

use ottla_protocol::messages::EnvelopeRequest;

use ottla_rest::{Boxed, Caller, Host, Identity, Registry};
use ottla_security::Principal;
use ottla_security::authorizer::Acls;
use parking_lot::Mutex;

use crate::controller::Client;
use crate::registry::{RegistryServer, external_registry};
use crate::request::delegation::Kind;
use crate::security::principal::named;
use crate::services::Services;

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
        const CONFIGS: &[(&str, &str)] = &[
            ("cleanup.policy", "delete"),
            // How long an idempotency key is remembered.
            ("retention.ms", "3600000"),
            ("retention.bytes", "-1"),
            ("segment.ms", "600000"),
            ("segment.bytes", "67108864"),
            // A marker has the offsets of a whole request.
            ("max.message.bytes", "4194304"),
        ];
        let (controller, replicas) = (self.services.controller(), &self.services.replicas);
        Box::pin(controller.create_state_topic(
            replicas,
            (HTTP_TOPIC, "the HTTP API"),
            ottla_rest::PARTITIONS,
            CONFIGS,
        ))
    }

    fn registry(&self, caller: &Caller) -> Option<Result<Registry, RegistryError>> {
        if let Some(client) = external_registry(self.services.config.file()) {
            return Some(client.map(|client| Registry { client, is_shared: true }));
        }
        let principal = Some(principal(&caller.principal)).filter(|it| *it != Principal::anonymous());
        let client =
            self.registry.as_ref()?.client(Some((principal, caller.address, ottla_base::HTTP_CLIENT_ID)));
        Some(Ok(Registry { client, is_shared: false }))
    }
}
