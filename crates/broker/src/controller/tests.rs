//! Tests of the controller thread on a real single-voter quorum, without the rest of the node.

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, unbounded};
use ottla_config::NodeConfig;
use ottla_controller::{MetadataLoader, Periods, QuorumController, QuorumEvent, SnapshotRules};
use ottla_log::{DirOptions, LogDir};
use ottla_metadata::decide::{Bootstrap, CreateContext};
use ottla_metadata::{Controller, Image, MetadataVersion, Settings};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{
    AllocateProducerIdsRequest, BrokerRegistrationRequest, CreateTopicsRequest, CreateTopicsResponse,
};
use ottla_quorum::{Driver, DriverConfig, Handle, LogLimits, ReplicaConfig, Retention};
use ottla_raft::{Endpoints, HostPort, VoterSet};
use uuid::Uuid;

use super::controller_thread::{ControllerThread, Event, Job};
use super::lead::LeadershipWatch;
use super::start::listener;
use super::{Committed, ControllerContext, Unavailable};
use crate::config::rules::Rules;

const CLUSTER: &str = "test-cluster";
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A transport for a single voter, which has no peers.
struct NoPeers(Handle);

impl ottla_quorum::Transport for NoPeers {
    fn send(&mut self, _to: ottla_raft::Destination, correlation: u64, _request: ottla_raft::Request) {
        self.0.response(correlation, None);
    }
}

struct Host {
    quorum: Handle,
    driver: Driver,
    controller: JoinHandle<()>,
    events: Sender<Event>,
    committed: Receiver<QuorumEvent>,
    lead: LeadershipWatch,
}

impl Host {
    fn start(directory: &Path, no_op_ms: Option<i64>) -> Host {
        let (events, inbox) = unbounded();
        let (sender, committed) = unbounded();
        let at = HostPort::new("localhost", 9093);
        let raft = ottla_raft::Config {
            endpoints: Endpoints::single("CONTROLLER", at.clone()),
            static_voters: VoterSet::from_static("CONTROLLER", [(1, at)]),
            election_timeout_ms: 20,
            ..ottla_raft::Config::new(CLUSTER, 1, Uuid::from_u128(0xd1))
        };
        let log_dir = LogDir::open(directory, DirOptions::default()).expect("a directory");
        let (limits, retention) = (LogLimits::default(), Retention::default());
        let replica = ReplicaConfig { log_dir, clean: false, raft, limits, retention, seed: 1 };
        let listener = listener(Arc::default(), events.clone(), sender, Arc::default());
        let (driver, quorum) =
            Driver::start(DriverConfig::new(replica), listener, NoPeers).expect("a quorum");
        let file =
            b"process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                     controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\n";
        let config = Arc::new(NodeConfig::load("test", file, &[]).expect("a valid file").config);
        let rules = Rules::new(config.clone(), move || config.clone());
        let controller = Controller::new(Settings::new(1, CLUSTER), Box::new(rules));
        let bootstrap = Bootstrap::formatted(MetadataVersion::LATEST);
        let periods = Periods { no_op_ms, balance_ms: Some(1), unclean_ms: 1 };
        let lead = LeadershipWatch::default();
        let controller = QuorumController::new(controller, bootstrap, 7, periods);
        let controller = ControllerThread::new(
            controller,
            quorum.clone(),
            events.clone(),
            lead.clone(),
            Arc::default(),
            Arc::default(),
        );
        let controller = std::thread::spawn(move || controller.run(&inbox));
        assert!(lead.wait(TEST_TIMEOUT), "a lone voter leads");
        Host { quorum, driver, controller, events, committed, lead }
    }

    fn execute<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut ControllerContext<'_>) -> ottla_metadata::Decision<R> + Send + 'static,
    ) -> Receiver<Committed<R>> {
        let (sender, receiver) = unbounded();
        let job: Job = Box::new(move |thread| thread.decide(decide, move |pending| _ = sender.send(pending)));
        self.events.send(Event::job(job)).expect("a running controller");
        receiver
    }

    /// Registers broker 1. Returns its epoch and the commit offset.
    fn register(&self) -> (i64, i64) {
        let request = BrokerRegistrationRequest {
            broker_id: 1,
            cluster_id: CLUSTER.to_owned(),
            incarnation_id: Uuid::new_v4(),
            features: ottla_metadata::features::registered(),
            log_dirs: vec![Uuid::from_u128(0xaaaa_0000_0000_0000_0000)],
            ..Default::default()
        };
        let pending = self.execute(move |cx| {
            let context = ottla_metadata::decide::RegistrationContext {
                request_version: 4,
                next_offset: cx.next_offset,
                kraft_version: cx.quorum.status().kraft_version,
                now_ms: cx.now_ms,
                own_process: true,
            };
            cx.controller.register_broker(&request, context)
        });
        let (response, offset) = pending.recv_timeout(TEST_TIMEOUT).expect("a response").expect("decided");
        assert_eq!(response.error_code, 0);
        (response.broker_epoch, offset)
    }

    fn create(&self, name: &str) -> Receiver<Committed<CreateTopicsResponse>> {
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: 3,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        self.execute(move |cx| {
            let mut context =
                CreateContext { access: &|_, _| true, forwarded: true, random: &mut *cx.random };
            cx.controller.view().create_topics(&request, &mut context, &mut |_| true)
        })
    }

    fn allocate(&self, broker_epoch: i64) -> Receiver<Committed<i64>> {
        let request = AllocateProducerIdsRequest { broker_id: 1, broker_epoch };
        self.execute(move |cx| {
            cx.controller.view().allocate_producer_ids(&request).map(|response| response.producer_id_start)
        })
    }

    /// Returns the controller's image once all earlier records are committed.
    fn image(&self) -> Image {
        loop {
            let pending = self.execute(|cx| ottla_metadata::Decision::read(cx.controller.image().clone()));
            match pending.recv_timeout(TEST_TIMEOUT).expect("a response") {
                Ok((image, _)) => return image,
                // The controller may be between epochs, so retry.
                Err(error) => assert_eq!(error, Unavailable::NotController),
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Stops everything and returns the image that a follower of the log has built.
    fn stop(self) -> Image {
        self.quorum.shutdown(1_000).expect("running");
        self.driver.join().expect("no failure");
        self.events.send(Event::Stop).expect("a running controller");
        self.controller.join().expect("no broken invariant");
        let rules = SnapshotRules { after_bytes: u64::MAX, after_ms: None };
        let mut loader = MetadataLoader::new(Arc::default(), rules, 0);
        for event in self.committed.try_iter() {
            loader.handle(&event, 0).expect("the records can be replayed");
        }
        _ = loader.publish();
        loader.image().clone()
    }
}

#[test]
fn a_new_cluster_begins_with_its_bootstrap_records() {
    let directory = tempfile::tempdir().expect("a directory");
    let host = Host::start(directory.path(), None);
    let image = host.image();
    assert_eq!(image.metadata_version(), MetadataVersion::LATEST);
    assert!(image.features.elr_enabled());
    assert_eq!(host.stop(), image);

    let host = Host::start(directory.path(), None);
    assert_eq!(host.image(), image, "written once");
    host.stop();
}

#[test]
fn responses_follow_the_commit_and_carry_its_offset() {
    let directory = tempfile::tempdir().expect("a directory");
    let host = Host::start(directory.path(), Some(1));
    let (epoch, offset) = host.register();
    assert_eq!(epoch, offset, "a broker's epoch is the offset of its registration");
    let first: Vec<_> = (0..50).map(|_| host.allocate(epoch)).collect();
    let mut last = offset;
    for (number, pending) in first.into_iter().enumerate() {
        let (start, offset) = pending.recv_timeout(TEST_TIMEOUT).expect("a response").expect("decided");
        assert_eq!(start, number as i64 * 1_000, "each request sees the effects of earlier ones");
        assert!(offset > last);
        last = offset;
    }
    let refused = host.allocate(epoch + 1).recv_timeout(TEST_TIMEOUT).expect("a response").expect("decided");
    assert!(refused.1 >= last, "a response without records waits for earlier records");
    let image = host.image();
    assert_eq!(image.next_producer_id.0, 50_000);
    assert_eq!(host.stop().next_producer_id, image.next_producer_id);
}

#[test]
fn rafts_own_records_between_decisions_shift_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let host = Host::start(directory.path(), None);
    let (epoch, _) = host.register();
    let before = host.allocate(epoch);
    let raised = host.execute(|cx| {
        let raised = cx.quorum.upgrade_kraft_version(cx.epoch, 1, false);
        ottla_metadata::Decision::read(raised)
    });
    let after: Vec<_> = (0..5).map(|_| host.allocate(epoch)).collect();
    assert!(before.recv_timeout(TEST_TIMEOUT).expect("a response").is_ok());
    let raised = raised.recv_timeout(TEST_TIMEOUT).expect("a response").expect("decided").0;
    assert_eq!(raised, Ok(Ok(true)));
    for pending in after {
        assert!(pending.recv_timeout(TEST_TIMEOUT).expect("a response").is_ok());
    }
    // The next offset is exact again, so the next registration's epoch is its own offset.
    let (epoch, offset) = host.register();
    assert_eq!(epoch, offset);
    let image = host.image();
    assert_eq!(host.stop(), image);
}

#[test]
fn losing_leadership_loses_no_response_and_no_record() {
    let directory = tempfile::tempdir().expect("a directory");
    let host = Host::start(directory.path(), Some(2));
    let (broker_epoch, _) = host.register();
    let mut granted = 0;
    for _ in 0..5 {
        let epoch = host.quorum.status().epoch;
        let all_pending: Vec<_> = (0..20)
            .map(|n| {
                if n == 10 {
                    host.quorum.resign(epoch);
                }
                host.allocate(broker_epoch)
            })
            .collect();
        for pending in all_pending {
            match pending.recv_timeout(TEST_TIMEOUT).expect("every request gets a response") {
                Ok(_) => granted += 1,
                Err(error) => assert_eq!(error, Unavailable::NotController),
            }
        }
        assert!(host.lead.wait(TEST_TIMEOUT), "it leads again");
    }
    let mut again = Err(Unavailable::NotController);
    for _ in 0..12_000 {
        again = host.allocate(broker_epoch).recv_timeout(TEST_TIMEOUT).expect("a response");
        if again.is_ok() {
            break;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    assert!(again.is_ok_and(|(start, _)| start >= granted * 1_000), "it decides again");
    granted += 1;
    // Acknowledged records must exist; failed ones may.
    let image = host.image();
    assert!(image.next_producer_id.0 >= granted * 1_000, "{granted} blocks, {:?}", image.next_producer_id);
    assert_eq!(host.stop(), image);
}

#[test]
fn two_clients_that_create_one_topic_get_one_topic() {
    let directory = tempfile::tempdir().expect("a directory");
    let host = Host::start(directory.path(), None);
    let (broker_epoch, offset) = host.register();
    let request = ottla_protocol::messages::BrokerHeartbeatRequest {
        broker_id: 1,
        broker_epoch,
        current_metadata_offset: offset,
        ..Default::default()
    };
    let beat = host.execute(move |cx| cx.controller.broker_heartbeat(&request, cx.next_offset, cx.now_ms));
    assert!(!beat.recv_timeout(TEST_TIMEOUT).expect("a response").expect("decided").0.is_fenced);
    let all_pending = [host.create("t"), host.create("t")];
    let codes = all_pending.map(|pending| {
        let (response, _) = pending.recv_timeout(TEST_TIMEOUT).expect("a response").expect("decided");
        response.topics[0].error_code
    });
    assert_eq!(codes, [0, 36], "the second gets TOPIC_ALREADY_EXISTS");
    let image = host.stop();
    assert_eq!((image.topics.len(), image.topics.partition_count()), (1, 3));
}

#[test]
fn stopped_controller_responds_at_most_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let host = Host::start(directory.path(), None);
    let (epoch, _) = host.register();
    let all_pending: Vec<_> = (0..30).map(|_| host.allocate(epoch)).collect();
    host.stop();
    for pending in all_pending {
        // Committed, failed or dropped with the controller, but never left hanging.
        let first = pending.recv_timeout(TEST_TIMEOUT);
        assert!(!matches!(first, Err(RecvTimeoutError::Timeout)));
        assert!(pending.try_recv().is_err(), "at most one response");
    }
}

#[test]
fn unavailable_errors_have_a_code_and_a_message() {
    use ottla_protocol::ErrorCode;
    let describe = |error: Unavailable| (error.code(), error.to_string());
    let not_active = "No controller appears to be active.".to_owned();
    assert_eq!(describe(Unavailable::NotController), (ErrorCode::NotController, not_active));
    assert_eq!(
        describe(Unavailable::TimedOut),
        (ErrorCode::RequestTimedOut, "The request timed out.".to_owned())
    );
    let gone = "no controller: 1@h:9093 unreachable since 2026-11-21 14:39:07 UTC (connection refused)";
    let description = describe(Unavailable::NoController(gone.into()));
    assert_eq!(
        description,
        (ErrorCode::RequestTimedOut, gone.to_owned()),
        "Kafka's clients show it, and do not retry"
    );
    assert_eq!(Unavailable::Stopped.code(), ErrorCode::NotController);
    assert_eq!(Unavailable::TooLarge.code(), ErrorCode::UnknownServerError);
}
