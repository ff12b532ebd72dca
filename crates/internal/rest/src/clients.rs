//! The Kafka clients that act for callers. Requests with the same identity share one, and with it their batches.

use std::sync::Arc;
use std::time::Duration;

use foldhash::HashMap;
use ottla_client::{Cluster, Producer, Properties};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::error::{Error, Result};
use crate::host::{Caller, Host, Identity, Settings};
use crate::schemas::Schemas;

/// Beyond this many clients, the least recently used one is closed.
const MAX_CLIENTS: usize = 512;
/// The time after which an unused client or connection is closed.
pub(crate) const IDLE: Duration = Duration::from_secs(60);

pub(crate) struct Client {
    pub(crate) identity: Identity,
    pub(crate) cluster: Cluster,
    pub(crate) producer: Producer,
    /// Sends the records of one request at a time.
    pub(crate) solo_producer: tokio::sync::Mutex<Option<Producer>>,
    /// Connections that may also use the state topic.
    pub(crate) state_cluster: OnceCell<Cluster>,
    pub(crate) schemas: Schemas,
}

struct Entry {
    client: Arc<OnceCell<Arc<Client>>>,
    used: Instant,
}

pub(crate) struct Clients {
    host: Arc<dyn Host>,
    node_id: i32,
    /// The configuration that all clients start from.
    pub(crate) properties: Properties,
    entries: Mutex<HashMap<Identity, Entry>>,
}

impl Clients {
    pub(crate) fn new(host: Arc<dyn Host>, settings: &Settings) -> Clients {
        // A record can be as large as the body and the headers together.
        let max_request = settings.max_body_bytes.max(4 << 20) + (1 << 20);
        let properties = Properties::new()
            .with("client.id", ottla_base::HTTP_CLIENT_ID)
            .with("allow.auto.create.topics", "false")
            .with("default.api.timeout.ms", "20000")
            .with("request.timeout.ms", "20000")
            .with("retry.backoff.ms", "5")
            .with("retry.backoff.max.ms", "250")
            .with("delivery.timeout.ms", "30000")
            .with("transaction.timeout.ms", "40000")
            .with("max.block.ms", "10000")
            // Requests that arrive while others are in flight fill the next batch, so none needs to linger.
            .with("linger.ms", "0")
            .with("max.in.flight.requests.per.connection", "2")
            .with("batch.size", "65536")
            .with("max.request.size", &max_request.to_string())
            .with("buffer.memory", &(2 * max_request).to_string());
        Clients { host, node_id: settings.node_id, properties, entries: Mutex::default() }
    }

    pub(crate) async fn get(&self, caller: &Caller, identity: Identity) -> Result<Arc<Client>> {
        let cell = self.cell(&identity);
        if let Some(client) = cell.get() {
            return Ok(client.clone());
        }
        let create = async || {
            let cluster = self.connect(&identity, false).await?;
            Ok(Arc::new(Client {
                producer: Producer::new(cluster.clone(), &self.properties).await?,
                solo_producer: tokio::sync::Mutex::default(),
                state_cluster: OnceCell::new(),
                schemas: Schemas::new(self.host.registry(caller)),
                identity: identity.clone(),
                cluster,
            }))
        };
        // Boxed, because most requests do not get here.
        Box::pin(cell.get_or_try_init(create)).await.cloned()
    }

    fn cell(&self, identity: &Identity) -> Arc<OnceCell<Arc<Client>>> {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get_mut(identity) {
            entry.used = Instant::now();
            return entry.client.clone();
        }
        if entries.len() >= MAX_CLIENTS {
            let oldest = entries.iter().min_by_key(|(_, entry)| entry.used).map(|(key, _)| key.clone());
            oldest.and_then(|oldest| entries.remove(&oldest));
        }
        let entry = Entry { client: Arc::default(), used: Instant::now() };
        entries.entry(identity.clone()).or_insert(entry).client.clone()
    }

    /// Opens connections that no other request uses. A consumer needs its own, because its fetches delay whatever follows them.
    pub(crate) async fn connect(&self, identity: &Identity, keeps_state: bool) -> Result<Cluster> {
        let own = self.host.endpoint(self.node_id);
        let (host, port) = own.ok_or_else(|| Error::unavailable("this broker is not registered"))?;
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let security = self.host.security_of(identity, keeps_state);
        Ok(Cluster::connect_secured(&address, &self.properties, security).await?)
    }

    pub(crate) fn close_idle(&self) {
        self.entries.lock().retain(|_, entry| entry.used.elapsed() < IDLE);
    }
}
