//! Runs this broker's [`BrokerLifecycle`] on the controller channel's thread, which never touches a partition or a disk.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::sort::StableSort;
use ottla_controller::{
    BrokerLifecycle, DirState, LifecycleEnd, LifecycleHost, LifecycleRequest, LifecycleResponse,
    LifecycleSettings, LifecycleStep,
};
use ottla_metadata::{Image, features, image};
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_request::Listener;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use uuid::Uuid;

use super::machine_name::machine_name;
use super::start::resolve;
use super::{Channel, ControllerHost, leader_search};
use crate::lifecycle::Phase;
use crate::partition::ReplicaManager;
use crate::storage::dirs::Dir;

/// The longest that the task sleeps.
const MAX_SLEEP_MS: i64 = 3_600_000;
/// The leader lease of a topic that is not pinned, under default settings. Two heartbeats are sent in this time.
const SHORT_LEASE_MS: i16 = 1_500;

/// The broker's lifecycle, and the means to wait for it.
pub(super) struct Heartbeats {
    replicas: Arc<ReplicaManager>,
    lifecycle: Mutex<Option<BrokerLifecycle>>,
    /// Makes the task poll the lifecycle.
    changed: Notify,
    progress: watch::Sender<Progress>,
}

/// How far the lifecycle has come.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Progress {
    pub(super) is_recovering: bool,
    pub(super) has_joined: bool,
    pub(super) waits_for_followers: bool,
    pub(super) end: Option<LifecycleEnd>,
}

impl Heartbeats {
    pub(super) fn new(replicas: Arc<ReplicaManager>) -> Heartbeats {
        Heartbeats {
            replicas,
            lifecycle: Mutex::default(),
            changed: Notify::new(),
            progress: Default::default(),
        }
    }

    pub(super) fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    pub(super) fn begin_shutdown(&self) {
        self.update(|lifecycle, now_ms, _| lifecycle.begin_shutdown(now_ms));
        self.changed.notify_one();
    }

    /// Calls the lifecycle, if it has started, and then publishes its epoch, leases and progress.
    fn update<R>(&self, call: impl FnOnce(&mut BrokerLifecycle, i64, &Broker<'_>) -> R) -> Option<R> {
        let replicas = &*self.replicas;
        let mut lifecycle = self.lifecycle.lock();
        let lifecycle = lifecycle.as_mut()?;
        let result =
            call(lifecycle, replicas.brokers().now_ms(), &Broker { replicas, image: replicas.image() });
        replicas.lifecycle().registered(lifecycle.epoch());
        for dir in replicas.dirs() {
            for is_pinned in [false, true] {
                let (id, io) = (dir.id(), dir.io());
                io.lease(is_pinned)
                    .set(lifecycle.lease_until_ms(id, is_pinned), lifecycle.is_lease_waived(id, is_pinned));
            }
        }
        let progress = Progress {
            is_recovering: lifecycle.is_recovering(),
            has_joined: lifecycle.has_joined(),
            waits_for_followers: lifecycle.waits_for_followers(),
            end: lifecycle.end().cloned(),
        };
        self.progress.send_if_modified(|known| std::mem::replace(known, progress) != *known);
        Some(result)
    }

    /// Registers the broker and sends its requests, until its membership ends or the node stops.
    pub(super) async fn run(&self, channel: &Channel) {
        let replicas = &self.replicas;
        *self.lifecycle.lock() = Some(BrokerLifecycle::new(settings(replicas), replicas.brokers().now_ms()));
        let (mut leading, mut breaks, mut images) =
            (channel.leading(), channel.breaks(), replicas.image_changes());
        let mut in_flight = None;
        while replicas.lifecycle().phase() < Phase::Stopping {
            if let Some(controller) = leading.borrow().leader {
                replicas.brokers().pins.set_registration(registration_for_pins(replicas, controller));
            }
            let Some(step) = self.update(|lifecycle, now_ms, broker| lifecycle.poll(now_ms, broker)) else {
                return;
            };
            let sleep_ms = match step {
                LifecycleStep::Send { id, request, timeout_ms } => {
                    // This abandons a request that the controlled shutdown has superseded.
                    in_flight = Some((id, Box::pin(send(channel, replicas, request, timeout_ms))));
                    // The lifecycle may have a timer although a request is in flight.
                    0
                }
                LifecycleStep::Wait(until_ms) => {
                    (until_ms - replicas.brokers().now_ms()).clamp(0, MAX_SLEEP_MS)
                }
                LifecycleStep::End(LifecycleEnd::Failed(why)) if self.progress.borrow().has_joined => {
                    return replicas.fail(&why);
                }
                LifecycleStep::End(_) => return,
            };
            let response = async {
                match &mut in_flight {
                    Some((id, response)) => (*id, response.await),
                    None => std::future::pending().await,
                }
            };
            let responded = tokio::select! {
                biased;
                Ok(()) = breaks.changed() => self.update(|lifecycle, _, _| lifecycle.connection_lost()).and(None),
                Ok(()) = leading.changed() => self.update(|lifecycle, _, _| lifecycle.controller_changed()).and(None),
                responded = pin!(response) => Some(responded),
                () = tokio::time::sleep(Duration::from_millis(sleep_ms.unsigned_abs())) => None,
                Ok(()) = images.changed() => None,
                () = self.changed.notified() => None,
                () = replicas.brokers().pins.added.notified() => None,
            };
            if let Some((id, response)) = responded {
                in_flight = None;
                self.update(|lifecycle, now_ms, broker| {
                    lifecycle.handle_response(now_ms, id, response, broker)
                });
                replicas.brokers().controller_contact.set(channel.heartbeat_socket());
            }
        }
    }
}

impl ControllerHost {
    /// Reports a full or stalled log directory to the controller without delay, and offers its leaderships.
    pub(crate) fn report_unwritable_dirs(&self) {
        self.heartbeats.changed.notify_one();
    }
}

fn settings(replicas: &ReplicaManager) -> LifecycleSettings {
    let config = replicas.static_config();
    let mut settings = LifecycleSettings::new(config.node_id);
    settings.session_timeout_ms = i64::from(config.broker.session_timeout_ms).max(0);
    settings.registration_timeout_ms = config.broker.registration_timeout_ms.into();
    settings.dir_failure_timeout_ms = config.broker.log_dir_failure_timeout_ms.max(1);
    settings.short_lease_ms = short_lease_ms(replicas);
    settings.unregisters_previous = config.quorum.early_fencing;
    settings
}

fn short_lease_ms(replicas: &ReplicaManager) -> Option<i16> {
    replicas.static_config().quorum.fences_silent_brokers.then_some(SHORT_LEASE_MS)
}

/// Returns this broker's registration, unless this controller cannot replace it early.
fn registration_for_pins(replicas: &ReplicaManager, controller: i32) -> Option<Arc<image::Broker>> {
    let image = replicas.image();
    let takes_pins =
        image.controllers.get(&controller).is_none_or(|it| it.features.contains_key(features::PINNING));
    image
        .broker(replicas.node_id())
        .filter(|own| takes_pins && features::short_lease_ms(&image, own).is_some())
        .cloned()
}

async fn send(
    channel: &Channel,
    replicas: &Arc<ReplicaManager>,
    request: LifecycleRequest,
    timeout_ms: i64,
) -> LifecycleResponse {
    let timeout = Duration::from_millis(timeout_ms.unsigned_abs());
    let response = match request {
        LifecycleRequest::Register(it) => channel.request(it, timeout).await.map(LifecycleResponse::Register),
        LifecycleRequest::Unregister(it) => {
            channel.request(it, timeout).await.map(LifecycleResponse::Unregister)
        }
        LifecycleRequest::Heartbeat(it) => {
            let response = channel.request(it, timeout).await;
            response
                .map(LifecycleResponse::Heartbeat)
                .inspect_err(|_| leader_search::start(channel, replicas))
        }
        LifecycleRequest::Offer(it) => channel.request(it, timeout).await.map(LifecycleResponse::Offer),
    };
    response.unwrap_or_else(|error| LifecycleResponse::Failed(error.to_string()))
}

/// This broker at one metadata image.
struct Broker<'a> {
    replicas: &'a ReplicaManager,
    image: Arc<Image>,
}

impl LifecycleHost for Broker<'_> {
    fn image(&self) -> &Image {
        &self.image
    }

    fn registration(&self) -> BrokerRegistrationRequest {
        registration_request(self.replicas)
    }

    fn dirs(&self) -> Vec<(Uuid, DirState)> {
        // A disk that is only low is not reported: if it is the node's only one, as on a laptop, topic creation would
        // fail although writes succeed.
        let state = |dir: &Dir| match dir.is_online() {
            false => DirState::Offline,
            true if dir.is_full() || dir.is_stalled() => DirState::Unwritable,
            true if dir.is_cordoned() => DirState::Cordoned,
            true => DirState::Online,
        };
        self.replicas.dirs().iter().map(|dir| (dir.id(), state(dir))).collect()
    }

    fn heartbeat_interval_ms(&self) -> i64 {
        self.replicas.config().broker.heartbeat_interval_ms.into()
    }

    fn has_active_peers(&self) -> bool {
        !active_peers(self.replicas).is_empty()
    }

    fn pins(&self) -> usize {
        self.replicas.brokers().pins.needed()
    }

    fn has_unreplicated_acks(&self, topic_id: Uuid, index: i32) -> bool {
        self.replicas.partitions().by_id(topic_id, index).is_some_and(|it| it.has_unreplicated_acks())
    }
}

/// The other brokers that are neither fenced nor in controlled shutdown.
pub(super) fn active_peers(replicas: &ReplicaManager) -> Vec<i32> {
    // The image in which the last of them leaves is withheld.
    if replicas.metadata().is_withheld() {
        return Vec::new();
    }
    let image = replicas.image();
    let active =
        image.brokers.values().filter(|broker| broker.id != replicas.node_id() && broker.is_active());
    active.map(|broker| broker.id).collect()
}

fn registration_request(replicas: &ReplicaManager) -> BrokerRegistrationRequest {
    let (config, lifecycle) = (replicas.static_config(), replicas.lifecycle());
    let listeners = resolve(&config.listeners.advertised, |name| lifecycle.bound_port(name), machine_name);
    let mut log_dirs: Vec<_> =
        replicas.dirs().iter().filter(|dir| dir.is_online()).map(|dir| dir.id()).collect();
    log_dirs.stable_sort_by(ottla_metadata::image::directory::compare);
    BrokerRegistrationRequest {
        broker_id: config.node_id,
        cluster_id: lifecycle.cluster_id().to_owned(),
        incarnation_id: lifecycle.incarnation_id(),
        listeners: listeners
            .into_iter()
            .map(|listener| Listener {
                name: listener.name,
                host: listener.host.unwrap_or_default(),
                port: listener.port,
                security_protocol: listener.protocol.id(),
            })
            .collect(),
        features: [
            features::registered_by(replicas.dynamic_config().offer()),
            vec![features::static_min_isr(replicas.static_config().topic_defaults.min_insync_replicas)],
            short_lease_ms(replicas).map(features::short_lease).into_iter().collect(),
            replicas.brokers().pins.features(),
        ]
        .concat(),
        rack: config.rack.clone(),
        is_migrating_zk_broker: false,
        log_dirs,
        previous_broker_epoch: replicas.lifecycle().previous_broker_epoch(),
    }
}
