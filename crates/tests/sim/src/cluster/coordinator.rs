//! Runs a group, transaction or share coordinator on the log of its partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_coordinator::{CoordinatorShard, Journal, Moment, ShardDriver, TransactionCheck};
use ottla_groups::consumer::{ConsumerConfig, VisibleTopics};
use ottla_groups::share::{ShareConfig, ShareRequest};
use ottla_groups::streams::StreamsConfig;
use ottla_groups::{Assign, BackgroundTask, Client, Response, Settings};
use ottla_log::VerificationGuard;
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, StreamsGroupHeartbeatRequest};
use ottla_records::Decompressor;
use ottla_share::SharePartitionKey;
use ottla_transactions::Markers;
use uuid::Uuid;

use super::partition::{Partition, ReplicaHost};
use super::plan::Plan;
use super::topics::GroupMetadata;
use super::world::{SHARES, STATES};

/// The heartbeat interval of group members.
const HEARTBEAT_MS: i32 = 400;

/// A coordinator shard of any kind, with its driver.
pub enum Coordinator {
    Groups(Box<ShardDriver<ottla_groups::Shard>>),
    Transactions(Box<ShardDriver<ottla_transactions::Shard>>),
    Shares(Box<ShardDriver<ottla_share::Shard>>),
}

/// Evaluates an expression with the driver of any coordinator.
macro_rules! with {
    ($coordinator:expr, $driver:ident => $act:expr) => {
        match $coordinator {
            Coordinator::Groups($driver) => $act,
            Coordinator::Transactions($driver) => $act,
            Coordinator::Shares($driver) => $act,
        }
    };
}

/// A request to a coordinator.
#[derive(Debug, Clone)]
pub enum CoordinatorRequest {
    /// A group request and its API version.
    Group(i16, ottla_groups::Request),
    ConsumerGroup(ConsumerGroupHeartbeatRequest),
    StreamsGroup(StreamsGroupHeartbeatRequest),
    ShareGroup(ShareRequest),
    Transaction(ottla_transactions::Request),
    ShareState(SharePartitionKey, ottla_share::Request),
}

/// An output of a coordinator.
pub enum CoordinatorOutput {
    Group { token: u64, response: Response },
    Transaction { token: u64, response: ottla_transactions::Response },
    ShareState { token: u64, response: ottla_share::Response },
    Mark(Markers),
    Assign(Assign),
    Notice(String),
}

/// Adapts a partition to the coordinator's `Journal`.
pub struct PartitionJournal<'a, 'b> {
    pub partition: &'a mut Partition,
    pub around: &'a ReplicaHost<'b>,
}

/// Appends a coordinator's batch, only in `leader_epoch` if one is given. Returns the base offset and the
/// next offset.
pub fn append_own(
    partition: &mut Partition,
    batch: &[u8],
    leader_epoch: Option<i32>,
    check: TransactionCheck,
    around: &ReplicaHost<'_>,
) -> Result<(i64, i64), ErrorCode> {
    let guard = check.guard.map(VerificationGuard::from_number);
    let check = ottla_replica::TransactionCheck { guard, version: check.version };
    let appended = partition.replica.append_own(batch, leader_epoch, around.wall_ms, check, around)?;
    Ok((appended.base_offset, appended.next_offset))
}

impl Journal for PartitionJournal<'_, '_> {
    fn append(
        &mut self,
        batch: &[u8],
        leader_epoch: i32,
        _: i64,
        check: TransactionCheck,
    ) -> Result<(i64, i64), ErrorCode> {
        append_own(self.partition, batch, Some(leader_epoch), check, self.around)
    }

    fn high_watermark(&self, leader_epoch: i32) -> Option<i64> {
        self.partition.replica.high_watermark_of(leader_epoch)
    }
}

/// Returns the group coordinator's settings for this metadata image.
fn settings(plan: &Plan, image: &Image) -> Settings {
    let classic = ottla_groups::Config {
        min_session_timeout_ms: 1,
        initial_rebalance_delay_ms: plan.delay_ms as i32,
        write_timeout_ms: 2_000,
        ..ottla_groups::Config::default()
    };
    if !plan.shows_topics() {
        return classic.into();
    }
    let session_timeout_ms = plan.member_session_ms as i32;
    let consumer = ConsumerConfig {
        session_timeout_ms,
        heartbeat_interval_ms: HEARTBEAT_MS,
        assignment_interval_ms: plan.delay_ms,
        offload_from: plan.offload_from,
        ..ConsumerConfig::default()
    };
    let share = ShareConfig {
        session_timeout_ms,
        heartbeat_interval_ms: HEARTBEAT_MS,
        assignment_interval_ms: plan.delay_ms,
        offload_from: plan.offload_from,
        initialize_retry_interval_ms: 4_000,
        ..ShareConfig::default()
    };
    let streams = StreamsConfig {
        session_timeout_ms,
        heartbeat_interval_ms: HEARTBEAT_MS,
        assignment_interval_ms: plan.delay_ms,
        offload_from: plan.offload_from,
        initial_rebalance_delay_ms: plan.delay_ms as i32,
        num_standby_replicas: plan.copies as i32,
        ..StreamsConfig::default()
    };
    let image = Arc::new(GroupMetadata(image.clone()));
    Settings { classic, consumer, share, streams, early_heartbeats: true, image }
}

impl Coordinator {
    /// Creates the coordinator for a partition of `topic`.
    pub fn new(topic: &str, plan: &Plan, image: &Image, epoch: i32) -> Coordinator {
        if topic == STATES {
            let config = ottla_transactions::Config {
                abort_check_interval_ms: 500,
                transaction_version: plan.transaction_version,
                write_timeout_ms: 2_000,
                ..ottla_transactions::Config::default()
            };
            return Coordinator::Transactions(Box::new(ShardDriver::new(config, epoch)));
        }
        if topic == SHARES {
            let config = ottla_share::Config {
                updates_per_snapshot: 4,
                write_timeout_ms: 2_000,
                ..ottla_share::Config::default()
            };
            return Coordinator::Shares(Box::new(ShardDriver::new(config, epoch)));
        }
        Coordinator::Groups(Box::new(ShardDriver::new(settings(plan, image), epoch)))
    }

    /// Applies a new metadata image in which the topics `changed` differ.
    pub fn configure(&mut self, plan: &Plan, image: &Image, changed: &BTreeSet<Arc<str>>) {
        if let Coordinator::Groups(driver) = self {
            driver.shard_mut().configure(settings(plan, image), changed);
        }
    }

    pub fn leader_epoch(&self) -> i32 {
        with!(self, driver => driver.leader_epoch())
    }

    pub fn has_remained_leader(&self, epoch: i32) -> bool {
        with!(self, driver => driver.has_remained_leader(epoch))
    }

    pub fn set_leader_epoch(&mut self, epoch: i32) {
        with!(self, driver => driver.set_leader_epoch(epoch));
    }

    pub fn waits(&self) -> bool {
        with!(self, driver => driver.awaits_high_watermark())
    }

    pub fn next_deadline(&self) -> Option<i64> {
        with!(self, driver => driver.next_deadline())
    }

    pub fn tick(&mut self, now: Moment) {
        with!(self, driver => driver.tick(now));
    }

    pub fn unload(&mut self, now: Moment) {
        with!(self, driver => driver.unload(now));
    }

    pub fn loaded(&mut self) {
        with!(self, driver => driver.loaded());
    }

    /// Returns true for a group coordinator whose loaded records are committed.
    pub fn shows_groups(&self) -> bool {
        matches!(self, Coordinator::Groups(driver) if !driver.awaits_tail())
    }

    /// Replays a chunk of the log and returns the next offset to read.
    pub fn read(&mut self, bytes: &[u8], at: i64) -> Result<i64, String> {
        let decompressor = &mut Decompressor::new();
        with!(self, driver => driver.read(decompressor, bytes, at).map_err(|error| error.to_string()))
            .map(|(_, next)| next)
    }

    /// Handles a request from the client `name`. `fresh` is the randomness for a new member id.
    pub fn handle(
        &mut self,
        now: Moment,
        name: &str,
        token: u64,
        asked: CoordinatorRequest,
        fresh: (u64, u64),
    ) {
        match (self, asked) {
            (Coordinator::Groups(driver), CoordinatorRequest::Group(api_version, mut request)) => {
                if let ottla_groups::Request::JoinGroup { fresh: id, .. } = &mut request {
                    *id = Uuid::from_u64_pair(fresh.0, fresh.1);
                }
                let client = Client { id: name, host: "/10.0.0.1", api_version };
                driver.shard_mut().at(now).handle(now.running_ms, client, token, request);
            }
            (Coordinator::Groups(driver), CoordinatorRequest::ConsumerGroup(request)) => {
                let client = Client { id: name, host: "/10.0.0.1", api_version: 1 };
                let (shard, all) = (driver.shard_mut().at(now), VisibleTopics::default());
                shard.consumer_group_heartbeat(now.running_ms, client, token, &request, all);
            }
            (Coordinator::Groups(driver), CoordinatorRequest::StreamsGroup(request)) => {
                let client = Client { id: name, host: "/10.0.0.1", api_version: 1 };
                let shard = driver.shard_mut().at(now);
                shard.streams_group_heartbeat(now.running_ms, client, token, &request);
            }
            (Coordinator::Groups(driver), CoordinatorRequest::ShareGroup(request)) => {
                let client = Client { id: name, host: "/10.0.0.1", api_version: 1 };
                driver.shard_mut().at(now).share_group(now.running_ms, client, token, request);
            }
            (Coordinator::Shares(driver), CoordinatorRequest::ShareState(key, request)) => {
                driver.shard_mut().handle(now, token, &key, request);
            }
            (Coordinator::Transactions(driver), CoordinatorRequest::Transaction(request)) => {
                driver.shard_mut().handle(now, token, request);
            }
            _ => panic!("SIM: a request was sent to the wrong kind of coordinator"),
        }
    }

    /// Processes the pending effects. Without a journal, every append fails.
    pub fn settle(
        &mut self,
        journal: Option<&mut PartitionJournal<'_, '_>>,
        now: Moment,
    ) -> Vec<CoordinatorOutput> {
        match self {
            Coordinator::Groups(driver) => {
                let answer = |token, response| CoordinatorOutput::Group { token, response };
                settle(driver, journal, now, answer, |task| match task {
                    BackgroundTask::Assign(assign) => CoordinatorOutput::Assign(assign),
                    BackgroundTask::Resolve(resolve) => panic!("SIM: no group here asks for {resolve:?}"),
                })
            }
            Coordinator::Shares(driver) => {
                let answer = |token, response| CoordinatorOutput::ShareState { token, response };
                settle(driver, journal, now, answer, |task| panic!("SIM: a run is too short for {task:?}"))
            }
            Coordinator::Transactions(driver) => {
                let answer = |token, response| CoordinatorOutput::Transaction { token, response };
                settle(driver, journal, now, answer, CoordinatorOutput::Mark)
            }
        }
    }
}

fn settle<S: CoordinatorShard>(
    driver: &mut ShardDriver<S>,
    journal: Option<&mut PartitionJournal<'_, '_>>,
    now: Moment,
    answer: impl Fn(u64, S::Response) -> CoordinatorOutput,
    task: impl Fn(S::Task) -> CoordinatorOutput,
) -> Vec<CoordinatorOutput> {
    let mut all = Vec::new();
    driver.process_effects(journal.map(|journal| journal as &mut dyn Journal), now, &mut |output| {
        all.push(match output {
            ottla_coordinator::ShardOutput::Reply { token, response } => answer(token, response),
            ottla_coordinator::ShardOutput::Task(what) => task(what),
            ottla_coordinator::ShardOutput::Notice(notice) => CoordinatorOutput::Notice(notice.to_string()),
        });
    });
    all
}
