//! Finds the broker that owns a request's state, and serves the request there.

mod keys;
mod shard;
mod tunnel;

use std::sync::Arc;
use std::time::Duration;

use foldhash::HashMap;
use ottla_base::HTTP_TOPIC;
use ottla_client::{Cluster, Producer};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

pub(crate) use keys::MarkerKey;
pub(crate) use shard::{Mailbox, Shard, store_instance};
pub(crate) use tunnel::{SECRET_HEADERS, receive};

use crate::call::Call;
use crate::error::{Error, FAILED, MISDIRECTED, Result};
use crate::gateway::Gateway;
use crate::host::Identity;
use crate::reply::Reply;
use crate::routes;

/// The number of partitions of the state topic that are used. It is part of the stored format.
pub const PARTITIONS: i32 = 16;
/// How long a request waits for its owner. It covers the failover of a broker that has gone silent.
const OWNER_WAIT: Duration = Duration::from_secs(20);
const BACKOFF: Duration = Duration::from_millis(50);

/// The first half of a SHA-256.
pub(crate) type Digest = [u8; 16];

pub(crate) fn digest(parts: &[&[u8]]) -> Digest {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update((part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    truncated(hasher)
}

pub(crate) fn truncated(hasher: Sha256) -> Digest {
    *hasher.finalize().first_chunk().expect("REST-7 a SHA-256 has 32 bytes")
}

/// One leadership of a partition of the state topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Term {
    topic_id: Uuid,
    leader: i32,
    epoch: i32,
}

fn term(gateway: &Gateway, partition: i32) -> Option<Term> {
    let image = gateway.host.image();
    let topic = image.topics.by_name(HTTP_TOPIC)?;
    let state = topic.partition(partition)?;
    Some(Term { topic_id: topic.id, leader: state.leader, epoch: state.leader_epoch })
}

/// A shard, which is empty while it is being loaded.
type Loading = Arc<OnceCell<Arc<Shard>>>;

#[derive(Default)]
pub(crate) struct Owners {
    shards: Mutex<HashMap<i32, (Term, Loading)>>,
    /// Reads and writes the state topic, and nothing else.
    state: OnceCell<(Cluster, Producer)>,
    creation: tokio::sync::Mutex<()>,
    tunnels: tunnel::Tunnels,
}

impl Owners {
    async fn state<'a>(&'a self, gateway: &Gateway) -> Result<&'a (Cluster, Producer)> {
        let connect = async || {
            let identity = Identity { principal: "User:ANONYMOUS".to_owned(), address: None };
            let cluster = gateway.clients.connect(&identity, true).await?;
            // An idempotent producer needs a permission. With one request in flight, a retry only repeats the latest state.
            let properties = gateway.clients.properties.clone().with("enable.idempotence", "false");
            let properties = properties.with("max.in.flight.requests.per.connection", "1");
            Ok((cluster.clone(), Producer::new(cluster, &properties).await?))
        };
        self.state.get_or_try_init(connect).await
    }

    /// Returns the state of a partition that this broker leads.
    async fn shard(&self, gateway: &Arc<Gateway>, partition: i32) -> Result<Arc<Shard>> {
        let own = term(gateway, partition).filter(|term| term.leader == gateway.settings.node_id);
        let term = own.ok_or_else(|| Error::new(MISDIRECTED, "its leader is changing"))?;
        let loading = {
            let mut shards = self.shards.lock();
            let entry = shards.entry(partition).or_insert_with(|| (term, Loading::default()));
            // Another broker may have been the owner in between.
            if entry.0 != term {
                std::mem::replace(entry, (term, Loading::default())).1.get().inspect(|shard| shard.close());
            }
            entry.1.clone()
        };
        loading.get_or_try_init(|| Shard::load(gateway, partition, term.topic_id)).await.cloned()
    }

    pub(crate) fn maintain(&self, gateway: &Gateway) {
        self.tunnels.maintain();
        self.shards.lock().retain(|partition, (known, loading)| {
            let is_current = term(gateway, *partition) == Some(*known);
            loading.get().inspect(|shard| if is_current { shard.maintain(gateway) } else { shard.close() });
            is_current
        });
    }
}

/// Serves a request on the owner of `key`. If the owner fails, the request is repeated on the next one.
pub(crate) async fn serve(call: Arc<Call>, key: Digest) -> Result<Reply> {
    let (gateway, partition) = (&call.gateway, i32::from(key[0]) % PARTITIONS);
    let mut deadline = None;
    loop {
        let why = match term(gateway, partition) {
            None => create_topic(gateway).await?,
            Some(term) if term.leader < 0 => "it has no leader".to_owned(),
            Some(term) => {
                let served = match term.leader == gateway.settings.node_id {
                    true => serve_here(&call, partition).await,
                    false => tokio::select! {
                        served = tunnel::forward(&call, partition, term.leader) => served,
                        () = leader_change(gateway, partition, term.leader) => Err(Error::new(MISDIRECTED, "its leader has changed")),
                    },
                };
                match served {
                    Err(error) if error.code == MISDIRECTED => error.message,
                    served => return served,
                }
            }
        };
        if Instant::now() > *deadline.get_or_insert_with(|| Instant::now() + OWNER_WAIT) {
            return Err(Error::unavailable(format!("{HTTP_TOPIC}-{partition} is unavailable: {why}")));
        }
        sleep(BACKOFF).await;
    }
}

async fn serve_here(call: &Arc<Call>, partition: i32) -> Result<Reply> {
    let shard = call.gateway.owners.shard(&call.gateway, partition).await?;
    routes::execute(call, Some(&shard)).await
}

async fn leader_change(gateway: &Gateway, partition: i32, leader: i32) {
    while term(gateway, partition).is_some_and(|term| term.leader == leader) {
        sleep(5 * BACKOFF).await;
    }
}

/// Creates the state topic, and returns the reason to wait.
async fn create_topic(gateway: &Gateway) -> Result<String> {
    let _one_at_a_time = gateway.owners.creation.lock().await;
    match gateway.host.image().topics.by_name(HTTP_TOPIC).map(|topic| topic.partitions.len()) {
        Some(count) if count < PARTITIONS as usize => {
            return Err(Error::new(
                FAILED,
                format!("{HTTP_TOPIC} has {count} partitions; increase them to {PARTITIONS}"),
            ));
        }
        Some(_) => {}
        None => gateway.host.create_state_topic().await.map_err(Error::unavailable)?,
    }
    Ok("it is being created".to_owned())
}
