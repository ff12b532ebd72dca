//! Hosts the agents of the mirrors whose topics this broker leads. Their work is in [`ottla_admin::mirrors::agent`].
//!
//! Each agent has a thread for as long as the broker leads its topic, and is a client of the inter-broker listener.

mod metrics;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ottla_admin::mirrors::agent::{self, Host};
use ottla_admin::mirrors::{ALLOWED_LOCATIONS, Definition};
use ottla_base::import::STATE_KEY;
use ottla_client::Security;
use ottla_config::topic::mirror::TOPIC_PREFIX;
use ottla_metadata::Image;
use ottla_metadata::image::{ConfigResource, Topic};
use ottla_status::recovery::MirrorStatus;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;
use tracing::warn;
use uuid::Uuid;

use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::supervise::Supervised;
use crate::partition::{AppendCondition, ReplicaManager};

/// The delay before a thread that could not be started is tried again.
const RETRY: Duration = Duration::from_secs(5);

/// The running agents, by the ID of their topic.
#[derive(Default)]
pub(crate) struct Mirrors(Mutex<BTreeMap<Uuid, Running>>);

struct Running {
    host: Arc<Broker>,
    definition: watch::Sender<Definition>,
    /// Dropping it stops the agent.
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

/// One agent's view of this broker.
struct Broker {
    replicas: Arc<ReplicaManager>,
    name: String,
    started_ms: i64,
    bytes: AtomicU64,
    status: Mutex<Option<MirrorStatus>>,
}

/// Returns the name and the topic of each mirror.
fn mirrors(image: &Image) -> impl Iterator<Item = (&str, &Topic)> {
    let topics = image.topics.iter_by_name_from(TOPIC_PREFIX);
    topics.map_while(|topic| Some((topic.name.strip_prefix(TOPIC_PREFIX)?, &**topic)))
}

fn definition(image: &Image, name: &str, topic: &Topic) -> Definition {
    let resource = ConfigResource::topic(&topic.name);
    Definition::read(name, &|key| image.configs.get(&resource, key).map(str::to_owned))
}

/// Fails if a mirror may still copy a topic of this name. A topic that was created automatically would take the copy's place.
pub(crate) fn check_unreserved(image: &Image, topic: &str) -> Result<(), String> {
    let states =
        || image.configs.iter().filter_map(|(_, settings)| settings.get(STATE_KEY).map(String::as_str));
    match mirrors(image).find(|(name, own)| definition(image, name, own).reserves(topic, states())) {
        Some((name, _)) => Err(format!(
            "{topic} is not created automatically, because the mirror {name} selects that name; create it at the mirror's source, \
             or explicitly here if it belongs to this cluster"
        )),
        None => Ok(()),
    }
}

impl Mirrors {
    /// Starts and stops agents as the metadata changes.
    pub(crate) async fn run(self: Arc<Self>, replicas: Arc<ReplicaManager>) {
        let mut changes = replicas.image_changes();
        loop {
            if let Err(error) = self.reconcile(&replicas) {
                warn!("failed to start the thread of a mirror: {error}; trying again");
                sleep(RETRY).await;
            } else if changes.changed().await.is_err() {
                return;
            }
        }
    }

    fn reconcile(&self, replicas: &Arc<ReplicaManager>) -> std::io::Result<()> {
        let (image, mut running) = (replicas.image(), self.0.lock());
        if replicas.lifecycle().is_stopping() {
            return Ok(());
        }
        let led: Vec<_> = mirrors(&image)
            .filter(|(_, topic)| topic.partition(0).is_some_and(|it| it.leader == replicas.node_id()))
            .collect();
        running.retain(|id, _| led.iter().any(|(_, topic)| topic.id == *id));
        for (name, topic) in led {
            let definition = definition(&image, name, topic);
            match running.get(&topic.id) {
                Some(agent) if *agent.definition.borrow() == definition => {}
                Some(agent) => _ = agent.definition.send_replace(definition),
                None => _ = running.insert(topic.id, Running::start(replicas, name, topic.id, definition)?),
            }
        }
        Ok(())
    }

    /// Stops the agents, and waits for their threads. The node must be stopping already.
    pub(crate) fn stop(&self) {
        for Running { stop, thread, .. } in std::mem::take(&mut *self.0.lock()).into_values() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

impl Running {
    fn start(
        replicas: &Arc<ReplicaManager>,
        name: &str,
        topic_id: Uuid,
        definition: Definition,
    ) -> std::io::Result<Running> {
        let (definition, definitions) = watch::channel(definition);
        let (stop, stopped) = oneshot::channel::<()>();
        let host = Arc::new(Broker {
            replicas: replicas.clone(),
            name: name.to_owned(),
            started_ms: wall_ms(),
            bytes: AtomicU64::new(0),
            status: Mutex::new(None),
        });
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let (runtime, broker) = (builder.enable_all().thread_name("mirror-work").build()?, host.clone());
        let thread = thread::Builder::new().name("mirror".to_owned()).spawn(move || {
            let lifecycle = broker.replicas.lifecycle();
            let _supervised = Supervised::new(lifecycle, "mirror");
            runtime.spawn(lifecycle.pause().hold());
            runtime.block_on(async {
                tokio::select! {
                    () = agent::run(&*broker, topic_id, definitions) => {}
                    _ = stopped => {}
                }
            });
            // A DNS lookup may hang.
            runtime.shutdown_background();
        })?;
        Ok(Running { host, definition, stop, thread })
    }
}

impl Host for Broker {
    fn broker_id(&self) -> i32 {
        self.replicas.node_id()
    }

    fn listener(&self) -> (String, Security) {
        self.replicas.own_listener()
    }

    fn outbound(&self, security: Security) -> Security {
        security.behind(self.replicas.dynamic_config().outbound().gate.clone())
    }

    fn allowed_locations(&self) -> Vec<String> {
        self.replicas.static_config().settings().list(ALLOWED_LOCATIONS)
    }

    fn topic_id(&self, name: &str) -> Option<Uuid> {
        self.replicas.image().topics.id_of(name)
    }

    fn topic_settings(&self, name: &str) -> Option<Arc<BTreeMap<String, String>>> {
        self.replicas.image().configs.of(&ConfigResource::topic(name)).cloned()
    }

    fn make_conditional(&self, batch: &mut [u8], end_offset: i64) {
        // The agent knows only committed records, which no election replaces.
        AppendCondition { end_offset, last_epoch: -1 }.write(batch);
    }

    fn report(&self, status: MirrorStatus) {
        *self.status.lock() = Some(status);
    }

    fn count_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}
