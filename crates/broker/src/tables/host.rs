//! Gives the tables' agent the broker's connections, registry and replicas.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use ottla_admin::registry::{RegistryClient, RegistryError};
use ottla_base::TABLES_TOPIC;
use ottla_client::Security;
use ottla_iceberg::{Boxed, Host, STATE_PARTITIONS};
use uuid::Uuid;

use crate::controller::ControllerHost;
use crate::partition::{AppendCondition, ReplicaManager};
use crate::registry::{RegistryServer, external_registry};

pub(super) struct Broker {
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) controller: OnceLock<Arc<ControllerHost>>,
    pub(super) registry: OnceLock<Arc<RegistryServer>>,
}

impl Broker {
    pub(super) fn new(replicas: Arc<ReplicaManager>) -> Broker {
        Broker { replicas, controller: OnceLock::new(), registry: OnceLock::new() }
    }
}

impl Host for Broker {
    fn listener(&self) -> (String, Security) {
        self.replicas.own_listener()
    }

    fn topic_id(&self, name: &str) -> Option<Uuid> {
        self.replicas.image().topics.id_of(name)
    }

    fn create_state_topic(&self) -> Boxed<'_, Result<(), String>> {
        const CONFIGS: &[(&str, &str)] = &[
            ("cleanup.policy", "compact"),
            ("segment.bytes", "16777216"),
            // A state has the offsets of all partitions of its topic.
            ("max.message.bytes", "8388608"),
        ];
        Box::pin(async move {
            let controller = self.controller.get().ok_or("this broker is starting")?;
            controller
                .create_state_topic(
                    &self.replicas,
                    (TABLES_TOPIC, "the Iceberg tables"),
                    STATE_PARTITIONS as i32,
                    CONFIGS,
                )
                .await
        })
    }

    fn make_conditional(&self, batch: &mut [u8], end_offset: i64) {
        // The agent knows only committed records, which no election replaces.
        AppendCondition { end_offset, last_epoch: -1 }.write(batch);
    }

    fn registry(&self) -> Option<Result<RegistryClient, RegistryError>> {
        external_registry(self.replicas.static_config())
            .or_else(|| Some(Ok(self.registry.get()?.client(None))))
    }

    fn scratch_dir(&self) -> PathBuf {
        let online = self.replicas.dirs().iter().find(|dir| dir.is_online());
        online.map_or_else(std::env::temp_dir, |dir| dir.path().to_owned())
    }

    fn set_floors(&self, floors: BTreeMap<Uuid, Vec<i64>>) {
        self.replicas.brokers().table_floors.store(floors.into());
    }
}
