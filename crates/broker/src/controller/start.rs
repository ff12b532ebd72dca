//! Starts the metadata quorum, the controller and the image publisher.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use bytes::Bytes;
use crossbeam_channel::{Sender, unbounded};
use ottla_config::{Listener, NodeConfig};
use ottla_controller::{
    Backlog, MetadataLoader, Periods, QuorumController, QuorumEvent, QuorumListener, SnapshotRules,
};
use ottla_metadata::decide::Bootstrap;
use ottla_metadata::features::{self, FeatureSet};
use ottla_metadata::{Controller, Delta, MetadataError, Settings, decode_supported};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_quorum::{Driver, DriverConfig, LogLimits, ReplicaConfig, Retention, SurveyError, format, survey};
use ottla_raft::{Endpoints, HostPort, VersionRange, VoterSet};
use parking_lot::Mutex;
use uuid::Uuid;

use super::channel::Channel;
use super::controller_thread::{ControllerThread, Event};
use super::lead::LeadershipWatch;
use super::machine_name::machine_name;
use super::publisher::{ImagePublisher, PublishedOffset};
use super::{ControllerHost, STOP_MS, Threads, transport, voters_check};
use crate::config::connections;
use crate::config::rules::Rules;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::supervise::Supervised;
use crate::partition::ReplicaManager;
use crate::start_error::StartError;
use crate::storage::dirs::Dirs;

/// The levels of `kraft.version` that this node supports.
const KRAFT_VERSIONS: VersionRange = VersionRange { min: 0, max: 1 };

/// The quorum's startup settings, read and validated before anything on disk changes.
pub(crate) struct QuorumStartup {
    replica: ReplicaConfig,
    /// The initial metadata of a new cluster, or the damage to its file.
    bootstrap: Result<Bootstrap, String>,
    controllers: Vec<Listener>,
    metadata_log: std::path::PathBuf,
}

impl QuorumStartup {
    /// Reads and validates the settings and the metadata log. Writes nothing.
    pub(crate) fn new(
        config: &NodeConfig,
        dirs: &Dirs,
        bound_port: impl Fn(&str) -> Option<u16>,
    ) -> Result<QuorumStartup, StartError> {
        let metadata_log = dirs.metadata.path().join(ottla_quorum::METADATA_DIRECTORY);
        let controllers = resolve(&config.listeners.advertised_controllers, bound_port, machine_name);
        let offer = offer(config);
        let kraft_version = check_metadata_log(dirs, offer)?;
        voters_check::check(config, dirs, kraft_version)?;
        Ok(QuorumStartup {
            bootstrap: read_bootstrap(dirs, offer)?,
            replica: replica_config(config, dirs, &controllers),
            controllers,
            metadata_log,
        })
    }
}

impl ControllerHost {
    /// Opens the metadata log and starts the quorum and the controller. Call [`ControllerHost::publish_to`]
    /// next.
    pub(crate) fn start(
        replicas: &Arc<ReplicaManager>,
        plan: QuorumStartup,
    ) -> Result<ControllerHost, StartError> {
        let (config, lifecycle) = (replicas.static_config(), replicas.lifecycle());
        let to_controllers = replicas.dynamic_config().outbound().to_controllers.clone();
        let QuorumStartup { replica, bootstrap, controllers, metadata_log } = plan;
        let alone = replica.raft.static_voters.is_empty() && replica.raft.bootstrap.is_empty();
        let (events, controller_inbox) = unbounded();
        let (committed, publisher_inbox) = unbounded();
        let backlog = Arc::<Backlog>::default();
        let listener = listener(backlog.clone(), events.clone(), committed, lifecycle.clone());
        let metrics = Arc::<super::ControllerMetrics>::default();
        let (wire, sender) = transport::channel(config, to_controllers.clone(), metrics.clone());
        let peers = sender.peers();
        let (driver, quorum) =
            Driver::start(DriverConfig::new(replica), listener, move |_| wire).map_err(|error| {
                StartError::Quorum(format!(
                    "{}: {error}\n    nothing was changed; next: restore this directory from a backup, or, if its topics are not needed, reformat the node",
                    metadata_log.display()
                ))
            })?;
        let goes_on = quorum.clone();
        backlog.on_capacity(move || goes_on.resume_delivery());
        let stop_quorum = |driver: Driver| {
            let _ = quorum.shutdown(STOP_MS);
            let _ = driver.join();
        };
        if alone && quorum.status().voters.is_empty() {
            stop_quorum(driver);
            return Err(StartError::Quorum(
                "this directory was formatted without voters, and no other controller is configured to provide them\n    next: format it with --standalone, or set controller.quorum.bootstrap.servers".into(),
            ));
        }
        let sender = match sender.start(quorum.clone(), lifecycle.pause().hold()) {
            Ok(thread) => thread,
            Err(error) => {
                stop_quorum(driver);
                return Err(error);
            }
        };
        let (lead, shown) = (LeadershipWatch::default(), PublishedOffset::default());
        let rules = SnapshotRules {
            after_bytes: u64::try_from(config.metadata.snapshot_after_bytes).unwrap_or(1).max(1),
            after_ms: config.metadata.snapshot_interval_ms.map(|ms| ms.max(0)),
        };
        let listener = config.listeners.controller_names.first().cloned().unwrap_or_default();
        let at = (config.node_id, listener);
        let (channel, channel_thread) = Channel::start(
            events.clone(),
            quorum.clone(),
            lead.clone(),
            at,
            replicas.metadata().clone(),
            peers.clone(),
            (connections::controller(config), to_controllers),
        )
        .map_err(StartError::Thread)?;
        channel.spawn(lifecycle.pause().hold());
        let publisher = ImagePublisher::new(
            replicas.clone(),
            quorum.clone(),
            channel.clone(),
            MetadataLoader::new(backlog, rules, 0),
            shown.clone(),
            metrics.clone(),
        );
        let controller =
            Controller::new(settings(config, lifecycle.cluster_id()), Box::new(config_rules(replicas)));
        let seed = Uuid::new_v4().as_u128() as u64;
        let periods = Periods {
            no_op_ms: config.metadata.idle_interval_ms.map(i64::from),
            balance_ms: config
                .replication
                .auto_leader_rebalance
                .then_some(config.replication.leader_imbalance_check_interval_ms),
            unclean_ms: config.replication.unclean_election_interval_ms,
        };
        let records = bootstrap.clone().unwrap_or_else(|_| Bootstrap::missing());
        let mut controller = QuorumController::new(controller, records, seed, periods);
        if let Err(damage) = bootstrap {
            controller.refuse_to_bootstrap(format!(
                "{damage}; without these records, the new cluster would lack its features and users\n    next: format this node again"
            ));
        }
        let controller = ControllerThread::new(
            controller,
            quorum.clone(),
            events.clone(),
            lead.clone(),
            metrics.clone(),
            lifecycle.clone(),
        );
        let controller =
            spawn(("controller", "controller thread"), lifecycle, move || controller.run(&controller_inbox))?;
        Ok(ControllerHost {
            events,
            channel,
            quorum,
            lead,
            shown,
            peers,
            metrics,
            heartbeats: super::heartbeats::Heartbeats::new(replicas.clone()),
            heartbeat_connections: Default::default(),
            contacted_brokers: Default::default(),
            log_end_awaited: Default::default(),
            controllers,
            replicas: replicas.clone(),
            publisher: Mutex::new(Some((publisher, publisher_inbox))),
            threads: Mutex::new(Some(Threads {
                quorum: driver,
                sender,
                controller,
                publisher: None,
                channel: channel_thread,
            })),
        })
    }

    /// Starts the metadata thread, which passes every delta to `publish` in log order.
    /// [`ControllerHost::wait_for_quorum`] waits for it to catch up.
    pub(crate) fn publish_to(&self, publish: impl Fn(Delta) + Send + 'static) -> Result<(), StartError> {
        let Some((publisher, inbox)) = self.publisher.lock().take() else { return Ok(()) };
        let thread = spawn(("metadata", "metadata thread"), self.replicas.lifecycle(), move || {
            publisher.run(&inbox, &publish)
        })?;
        if let Some(threads) = &mut *self.threads.lock() {
            threads.publisher = Some(thread);
        }
        Ok(())
    }
}

/// Routes quorum events to the controller, and committed records and snapshots also to the publisher.
pub(super) fn listener(
    backlog: Arc<Backlog>,
    controller: Sender<Event>,
    publisher: Sender<QuorumEvent>,
    lifecycle: Arc<Lifecycle>,
) -> QuorumListener {
    QuorumListener::new(backlog, move |event| {
        // Both receivers outlive the quorum.
        match &event {
            QuorumEvent::Failed(why) => return lifecycle.fail(why),
            QuorumEvent::Committed(_) | QuorumEvent::Snapshot(_) => _ = publisher.send(event.clone()),
            QuorumEvent::Leadership(_) => {}
        }
        let _ = controller.send(Event::Quorum(event));
    })
}

/// Runs `work` on a named thread whose panic fails the node.
fn spawn(
    (name, description): (&'static str, &'static str),
    lifecycle: &Arc<Lifecycle>,
    work: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle<()>, StartError> {
    let supervised = Supervised::new(lifecycle, description);
    let work = move || {
        let _supervised = supervised;
        work();
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map_err(StartError::Thread)
}

fn config_rules(replicas: &Arc<ReplicaManager>) -> Rules {
    let config = replicas.dynamic_config().clone();
    Rules::new(Arc::new(config.file().clone()), move || config.current())
}

/// Returns the feature levels that this node supports.
fn offer(config: &NodeConfig) -> FeatureSet {
    FeatureSet::of(config.settings().boolean("unstable.feature.versions.enable"))
}

/// Extracts the controller's settings from the node configuration.
pub(super) fn settings(config: &NodeConfig, cluster_id: &str) -> Settings {
    Settings {
        default_partitions: config.topics.partitions,
        default_replication_factor: i16::try_from(config.topics.replication_factor).unwrap_or(i16::MAX),
        session_timeout_ms: config.broker.session_timeout_ms.into(),
        static_min_insync_replicas: config.topic_defaults.min_insync_replicas,
        static_unclean_leader_election: config.topic_defaults.unclean_leader_election,
        delete_topic_enable: config.topics.delete_enabled,
        early_fencing: config.quorum.early_fencing,
        stale_grant_ms: config
            .metadata
            .idle_interval_ms
            .filter(|_| config.quorum.fences_silent_brokers)
            .map(i64::from),
        ..Settings::new(config.node_id, cluster_id)
    }
}

/// Checks that this release supports every record in the metadata log, so that an unsupported one is found
/// before the directory is modified. Returns the log's `kraft.version`.
fn check_metadata_log(dirs: &Dirs, offer: FeatureSet) -> Result<i16, StartError> {
    let (path, mut kraft_version) = (dirs.metadata.path(), 0);
    let mut check_record =
        |record: &Bytes| decode_supported(offer, record).map(drop).map_err(|error| error.to_string());
    let surveyed = survey(&**dirs.metadata.disk(), path, &mut check_record, &mut |level| {
        let (name, min, max) = (features::KRAFT_VERSION, KRAFT_VERSIONS.min, KRAFT_VERSIONS.max);
        if (min..=max).contains(&level) {
            kraft_version = level;
            return Ok(());
        }
        Err(MetadataError::UnsupportedFeature { name: name.to_owned(), level, min, max }.to_string())
    });
    match surveyed {
        Ok(()) => Ok(kraft_version),
        Err(error @ SurveyError::Refused { .. }) => Err(newer_release_error(error, path)),
        Err(error) => Err(StartError::Quorum(format!(
            "{error}\n    nothing was changed; next: restore this directory from a backup, or, if its topics are not needed, reformat the node"
        ))),
    }
}

/// Builds the error for a directory that a newer release wrote. That release can still use it.
fn newer_release_error(cause: impl Display, directory: &Path) -> StartError {
    StartError::Quorum(format!(
        "{cause}\n    a newer release wrote this; nothing in {} was changed\n    next: start this node with the program that ran it before, which can go on with the directory as it is",
        directory.display()
    ))
}

/// Reads the bootstrap records of a new cluster. Damage to them is the inner error, because a node of an existing cluster can start.
fn read_bootstrap(dirs: &Dirs, offer: FeatureSet) -> Result<Result<Bootstrap, String>, StartError> {
    let path = dirs.metadata.path();
    match format::read_bootstrap(&**dirs.metadata.disk(), path) {
        Ok(None) => Ok(Ok(Bootstrap::missing())),
        Ok(Some(values)) => bootstrap(&values, offer).map(Ok).map_err(|why| {
            newer_release_error(format!("{}: {why}", path.join(format::BOOTSTRAP_FILE).display()), path)
        }),
        Err(error) if error.is_damage() => {
            tracing::warn!(
                "{error}; going on without these records, which only the first controller of a new cluster needs"
            );
            Ok(Err(error.to_string()))
        }
        Err(error) => Err(StartError::Quorum(error.to_string())),
    }
}

fn bootstrap(values: &[Bytes], offer: FeatureSet) -> Result<Bootstrap, String> {
    let decode = |(index, value): (usize, &Bytes)| {
        let known = decode_supported(offer, value)
            .map_err(|e| e.to_string())
            .and_then(|_| MetadataRecord::decode_framed(value).map_err(|e| e.to_string()));
        known.map_err(|why| format!("record {index}: {why}"))
    };
    let records = values.iter().enumerate().map(decode).collect::<Result<Vec<_>, _>>()?;
    Bootstrap::from_records(records)
        .ok_or_else(|| "it names no metadata.version that this release can run".to_owned())
}

/// Completes advertised listeners with the bound port for port 0, and with `name` for a missing host. `name`
/// is called only if needed.
pub(super) fn resolve(
    listeners: &[Listener],
    bound_port: impl Fn(&str) -> Option<u16>,
    name: impl Fn() -> &'static str,
) -> Vec<Listener> {
    listeners
        .iter()
        .map(|listener| {
            let port = match listener.port {
                0 => bound_port(&listener.name).unwrap_or(0),
                port => port,
            };
            let host = listener.host.clone().unwrap_or_else(|| name().to_owned());
            Listener { host: Some(host), port, ..listener.clone() }
        })
        .collect()
}

/// Returns Kafka's 500 ms, capped at half the fetch timeout. Otherwise followers would time out on an idle
/// leader and start elections.
fn fetch_max_wait_ms(fetch_timeout_ms: i32) -> i32 {
    (fetch_timeout_ms / 2).clamp(1, 500)
}

fn replica_config(config: &NodeConfig, dirs: &Dirs, controllers: &[Listener]) -> ReplicaConfig {
    let quorum = &config.quorum;
    let listener = config.listeners.controller_names.first().cloned().unwrap_or_default();
    let voters = quorum
        .voters
        .iter()
        .map(|voter| (voter.id, HostPort::new(voter.address.host.clone(), voter.address.port)));
    let voters = VoterSet::from_static(&listener, voters);
    let endpoints = controllers
        .iter()
        .map(|at| (at.name.clone(), HostPort::new(at.host.clone().unwrap_or_default(), at.port)));
    let raft = ottla_raft::Config {
        can_become_voter: config.roles.controller,
        listener,
        endpoints: Endpoints::from_pairs(endpoints),
        kraft_versions: KRAFT_VERSIONS,
        static_voters: voters,
        bootstrap: quorum
            .bootstrap_servers
            .iter()
            .map(|at| HostPort::new(at.host.clone(), at.port))
            .collect(),
        election_timeout_ms: quorum.election_timeout_ms.into(),
        election_backoff_max_ms: quorum.election_backoff_max_ms.into(),
        fetch_timeout_ms: quorum.fetch_timeout_ms.into(),
        fetch_max_wait_ms: fetch_max_wait_ms(quorum.fetch_timeout_ms),
        request_timeout_ms: quorum.request_timeout_ms.into(),
        retry_backoff_ms: quorum.retry_backoff_ms.into(),
        fetch_max_bytes: quorum.fetch_max_bytes,
        fetch_snapshot_max_bytes: quorum.fetch_snapshot_max_bytes,
        auto_join: quorum.auto_join,
        early_election: quorum.early_election,
        early_start: quorum.early_election,
        ..ottla_raft::Config::new(dirs.cluster_id.clone(), config.node_id, dirs.metadata_dir_id)
    };
    ReplicaConfig {
        log_dir: dirs.metadata.clone(),
        clean: dirs.metadata_clean,
        raft,
        limits: LogLimits {
            segment_bytes: u32::try_from(config.metadata.segment_bytes).unwrap_or(1 << 30),
            segment_ms: config.metadata.segment_ms,
        },
        retention: Retention { bytes: config.metadata.retention_bytes, ms: config.metadata.retention_ms },
        seed: Uuid::new_v4().as_u128() as u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::SecurityProtocol;
    use ottla_metadata::MetadataVersion;
    use ottla_protocol::metadata_records::FeatureLevelRecord;

    fn listener(name: &str, host: Option<&str>, port: u16) -> Listener {
        Listener {
            name: name.to_owned(),
            host: host.map(str::to_owned),
            port,
            protocol: SecurityProtocol::Plaintext,
        }
    }

    #[test]
    fn delayed_fetch_completes_well_before_the_fetch_timeout() {
        assert_eq!([0, 500, 1_000, 2_000].map(fetch_max_wait_ms), [1, 250, 500, 500]);
    }

    #[test]
    fn advertised_endpoints_have_a_host_and_a_port() {
        let listeners = [listener("A", None, 0), listener("B", Some("h"), 9)];
        let resolved = resolve(&listeners, |name| (name == "A").then_some(4711), || "me");
        assert_eq!(resolved, [listener("A", Some("me"), 4711), listener("B", Some("h"), 9)]);
        let nobody = || panic!("a host is there: the machine's name is not looked up");
        assert_eq!(resolve(&listeners[1..], |_| None, nobody), [listener("B", Some("h"), 9)]);
    }

    #[test]
    fn bootstrap_records_must_be_understood_and_name_a_version() {
        let formatted = Bootstrap::formatted(MetadataVersion::LATEST);
        let values: Vec<Bytes> = formatted
            .records()
            .iter()
            .map(|(record, version)| record.encode_framed(*version).unwrap().into())
            .collect();
        assert_eq!(bootstrap(&values, FeatureSet::Finished).unwrap().version(), MetadataVersion::LATEST);
        assert!(bootstrap(&[], FeatureSet::Finished).unwrap_err().contains("no metadata.version"));
        assert!(
            bootstrap(&[Bytes::from_static(&[9])], FeatureSet::Finished).unwrap_err().contains("record 0")
        );
        // An unsupported feature must fail startup before it reaches the log.
        let strange = FeatureLevelRecord { name: "quite.new".to_owned(), feature_level: 1 };
        let strange = MetadataRecord::from(strange).encode_framed(0).unwrap();
        let all: Vec<Bytes> = values.iter().cloned().chain([strange.into()]).collect();
        assert!(bootstrap(&all, FeatureSet::Finished).unwrap_err().contains("quite.new"));
    }
}
