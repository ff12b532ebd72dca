//! Request handling: dispatches each request to the controller, a coordinator or a partition.

use ottla_controller::DecisionContext;
use ottla_coordinator::TransactionCheck;
use ottla_metadata::Decision;
use ottla_metadata::decide::{CreateContext, MOVE_LEADER_ELECTION, RegistrationContext};
use ottla_protocol::ErrorCode;
use ottla_records::control::end_transaction_batch;
use ottla_replica::{Change, OffsetSpec, Requester};

use super::controller::PendingResponse;
use super::coordinator::{CoordinatorRequest, append_own};
use super::partition::{Parked, Waiting, Written};
use super::rpc::{Key, NodeRequest, NodeResponse, Party, Route};
use super::world::World;

/// How long a fetch waits for new data (`replica.fetch.wait.max.ms`).
const FETCH_WAIT_MS: i64 = 400;
/// How long an acks=all produce waits for the in-sync replicas.
const PRODUCE_WAIT_MS: i64 = 2_000;

impl World {
    /// Handles a request on a running node.
    pub(super) fn serve(&mut self, node: usize, route: Route, ask: NodeRequest) {
        if let Party::Person(person) = route.party
            && !self.lets(node, person, &ask)
        {
            let denied = Err(ErrorCode::TopicAuthorizationFailed);
            return self.answer(node, route, NodeResponse::Produced(denied));
        }
        let Some(ask) = self.verified(node, &route, ask) else { return };
        match ask {
            NodeRequest::Fetch { key, replica, broker_epoch, fetch } => {
                let max = self.plan.fetch_bytes;
                let served = self.at_broker(node, key, |partition, around| {
                    partition.serve((replica, broker_epoch), &fetch, true, max, around)
                });
                match served {
                    Ok((_, true)) => {
                        let until_ms = self.now + FETCH_WAIT_MS;
                        let parked = Parked { route, replica, fetch, until_ms };
                        let process = self.nodes[node].process.as_mut();
                        if let Some(partition) = process.and_then(|it| it.partitions.get_mut(&key)) {
                            partition.parked.push(parked);
                        }
                    }
                    Ok((fetched, false)) => self.answer(node, route, NodeResponse::Fetched(Ok(fetched))),
                    Err(error) => self.answer(node, route, NodeResponse::Fetched(Err(error))),
                }
            }
            NodeRequest::RepairFetch { key, fetch } => {
                let max = self.plan.fetch_bytes;
                let served = self.at_broker(node, key, |partition, _| partition.serve_repair(&fetch, max));
                self.answer(node, route, NodeResponse::Fetched(served));
            }
            NodeRequest::Offset { key, query } => {
                let found = self.at_broker(node, key, |partition, _| partition.end_of(&query));
                self.answer(node, route, NodeResponse::Offset(found));
            }
            NodeRequest::Produce { .. } => {
                if let Some(ask) = self.queue_append(node, &route, ask) {
                    self.produce(node, route, ask);
                }
            }
            NodeRequest::Pipeline { key, batches } => self.accept_pipeline(node, route, key, batches),
            NodeRequest::Group { index, version, request } => {
                let key = self.offsets.map(|id| (id, index));
                self.coordinate(node, route, key, CoordinatorRequest::Group(version, *request));
            }
            NodeRequest::ConsumerGroup { index, request } => {
                let key = self.offsets.map(|id| (id, index));
                self.coordinate(node, route, key, CoordinatorRequest::ConsumerGroup(*request));
            }
            NodeRequest::StreamsGroup { index, request } => {
                let key = self.offsets.map(|id| (id, index));
                self.coordinate(node, route, key, CoordinatorRequest::StreamsGroup(*request));
            }
            NodeRequest::ShareGroup { index, request } => {
                let key = self.offsets.map(|id| (id, index));
                self.coordinate(node, route, key, CoordinatorRequest::ShareGroup(*request));
            }
            NodeRequest::ShareState { index, of, request } => {
                let key = self.shares.map(|id| (id, index));
                self.coordinate(node, route, key, CoordinatorRequest::ShareState(of, *request));
            }
            NodeRequest::ShareFetch { of, member, most } => self.share_fetch(node, route, &of, &member, most),
            NodeRequest::ShareAcknowledge { of, member, ranges } => {
                self.share_acknowledge(node, route, &of, member, ranges);
            }
            NodeRequest::ShareLeave { group, member } => self.share_leave(node, &group, &member),
            NodeRequest::Transaction { index, request } => {
                let key = self.states.map(|id| (id, index));
                self.coordinate(node, route, key, CoordinatorRequest::Transaction(*request));
            }
            NodeRequest::Mark { key, producer, marker } if Some(key.0) == self.offsets => {
                let request = ottla_groups::Request::EndTransaction { producer, marker };
                self.coordinate(node, route, Some(key), CoordinatorRequest::Group(0, request));
            }
            NodeRequest::Mark { key, producer, marker } => {
                let check = TransactionCheck { guard: None, version: marker.transaction_version };
                let written = self.at_broker(node, key, |partition, around| {
                    let (commit, by) = (marker.commit, marker.coordinator_epoch);
                    let batch = end_transaction_batch(0, -1, around.wall_ms, producer, commit, by);
                    let (base, required) = append_own(partition, &batch, None, check, around)?;
                    Ok(Written::Waits { base, required })
                });
                self.written_here(node, route, key, (0, true), written);
            }
            NodeRequest::Read { key, from, epoch } => {
                let max = self.plan.fetch_bytes;
                let read = self.at_broker(node, key, |partition, around| {
                    partition.read_committed(from, epoch, max, around)
                });
                self.answer(node, route, NodeResponse::Read(read));
            }
            ask => self.at_controller(node, route, ask),
        }
    }

    pub(super) fn produce(&mut self, node: usize, route: Route, ask: NodeRequest) {
        let NodeRequest::Produce { key, acks_all, number, records, producer } = ask else { return };
        let guard = producer.and_then(|producer| producer.guard);
        let starts_producer = self.starts_producer(node, &route);
        let written = self
            .at_broker(node, key, |partition, around| partition.produce(&records, acks_all, guard, around));
        let written = written.map_err(|error| match error {
            ErrorCode::OutOfOrderSequenceNumber if !self.confirms_leadership(node, key) => {
                ErrorCode::NotLeaderOrFollower
            }
            error => error,
        });
        if let Ok(Written::Now { base } | Written::Waits { base, .. }) = &written {
            self.note(format_args!("{} has {number} at {base}", node + 1));
            if starts_producer {
                self.check_first_batch(node, &route, number);
            }
        }
        if let (Ok(Written::Now { base }), true) = (&written, acks_all) {
            self.acknowledged(node, key, *base, number);
        }
        self.written_here(node, route, key, (number, acks_all), written);
    }

    /// Returns whether a leader's followers confirm its epoch. Those that it can reach respond at once.
    fn confirms_leadership(&mut self, node: usize, key: Key) -> bool {
        let Some(replica) = self.nodes[node].partition(key).map(|it| &it.replica) else { return false };
        let (epoch, Some(witnesses)) = (replica.leader_epoch(), replica.leadership_witnesses()) else {
            return false;
        };
        witnesses.into_iter().map(|id| id as usize - 1).all(|follower| {
            let query = |partition: &mut super::partition::Partition,
                         _: &super::partition::ReplicaHost<'_>| {
                partition.replica.offset_of(OffsetSpec::Latest, Requester::Debugger, epoch)
            };
            self.network.connects(node, follower) && self.at_broker(follower, key, query).is_ok()
        })
    }

    /// Responds to a produce, immediately or once the ISR has the records.
    fn written_here(
        &mut self,
        node: usize,
        route: Route,
        key: Key,
        (number, acks_all): (u64, bool),
        written: Result<Written, ErrorCode>,
    ) {
        match written {
            Err(error) => self.answer(node, route, NodeResponse::Produced(Err(error))),
            Ok(Written::Now { base }) => self.answer(node, route, NodeResponse::Produced(Ok(base))),
            Ok(Written::Waits { base, required }) => {
                let until_ms = self.now + PRODUCE_WAIT_MS;
                let process = self.nodes[node].process.as_mut();
                let Some(partition) = process.and_then(|it| it.partitions.get_mut(&key)) else { return };
                let leader_epoch = partition.replica.leader_epoch();
                partition.waiting.push(Waiting {
                    route,
                    leader_epoch,
                    base,
                    required,
                    number,
                    acks_all,
                    until_ms,
                    sleeps: false,
                });
                self.tell(node, key);
            }
        }
    }

    /// Applies an action to a partition, if the broker is serving.
    pub(super) fn at_broker<R>(
        &mut self,
        node: usize,
        key: Key,
        act: impl FnOnce(
            &mut super::partition::Partition,
            &super::partition::ReplicaHost<'_>,
        ) -> Result<R, ErrorCode>,
    ) -> Result<R, ErrorCode> {
        let process = self.nodes[node].process.as_ref();
        if !process.is_some_and(|process| process.lifecycle.serving) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        self.with(node, key, act).unwrap_or(Err(ErrorCode::UnknownTopicOrPartition))
    }

    fn at_controller(&mut self, node: usize, route: Route, ask: NodeRequest) {
        let now = self.now;
        let Some(process) = &self.nodes[node].process else { return };
        if process.quorum_controller.is_none() {
            return self.answer(node, route, NodeResponse::NotController);
        }
        let kraft_version = process.replica.node().kraft_version();
        let mut refused = None;
        let is_offer = matches!(&ask, NodeRequest::Elect(it) if it.election_type == MOVE_LEADER_ELECTION);
        let mut offered = None;
        self.with_controller(node, |controller| match controller.begin_decision(now) {
            Some(turn) => {
                let applied_offset = turn.next_offset - 1;
                if let Some(decision) = decide(turn, kraft_version, ask) {
                    offered = (is_offer && !decision.records.is_empty()).then_some(applied_offset + 1);
                    let pending = |response| Some(PendingResponse { route, response, applied_offset });
                    controller.append(decision.map(pending));
                }
            }
            None => refused = Some(route),
        });
        let epoch = self.nodes[node].process.as_ref().map_or(-1, |it| it.replica.node().epoch());
        self.rules.offers.extend(offered.map(|offset| (epoch, offset)));
        if let Some(route) = refused {
            return self.answer(node, route, NodeResponse::NotController);
        }
        self.step(node, |_, _| {});
    }

    /// Checks a partition's effects against the invariants, and completes its delayed requests.
    pub(super) fn tell(&mut self, node: usize, key: Key) {
        if !self.nodes[node].has_power() {
            return;
        }
        let (now, max) = (self.now, self.plan.fetch_bytes);
        let id = self.nodes[node].id();
        let mut acked = Vec::new();
        let mut answers = Vec::new();
        {
            let time = self.nodes[node].time(now);
            let World { nodes, rules, plan, .. } = self;
            let Some(process) = &mut nodes[node].process else { return };
            let super::node::Process {
                partitions, brokers, checkpoints, to_propose, lifecycle, image, ..
            } = process;
            let Some(partition) = partitions.get_mut(&key) else { return };
            let registered = image.broker(id).is_some_and(|it| it.incarnation_id == lifecycle.incarnation_id);
            let (effects, change) = partition.take_effects(&checkpoints.borrow());
            rules.look(node, partition, registered && lifecycle.serving);
            to_propose.extend(effects.proposal.map(|proposal| (key, proposal)));
            let around = super::node::around(id, time, (brokers, checkpoints), partition, plan);
            partition.schedule_flush(&around);
            // A delayed request that can complete must have been woken.
            let wakes = |is_due: bool, unless: Option<Change>, what: &str| {
                let is_woken = change.is_some() && change != unless;
                assert!(
                    is_woken || !is_due,
                    "invariant 45 broken: a {what} of {key:?} at {id} was not woken"
                );
            };
            for waiting in std::mem::take(&mut partition.waiting) {
                let (epoch, required) = (waiting.leader_epoch, waiting.required);
                let replicated = partition.replica.acked(epoch, required);
                wakes(waiting.sleeps && replicated.is_some(), Some(Change::LogEnd), "produce");
                let found = if waiting.acks_all {
                    replicated
                } else {
                    partition.replica.acked_unreplicated(epoch, required, &around)
                };
                match found {
                    None if waiting.until_ms > now => {
                        partition.waiting.push(Waiting { sleeps: true, ..waiting });
                    }
                    None => {
                        answers.push((waiting.route, NodeResponse::Produced(Err(ErrorCode::RequestTimedOut))))
                    }
                    Some(Err(error)) => answers.push((waiting.route, NodeResponse::Produced(Err(error)))),
                    Some(Ok(())) => {
                        if waiting.acks_all {
                            acked.push((waiting.base, waiting.number));
                        } else if replicated.is_none() {
                            partition.acknowledged_end = partition.acknowledged_end.max(required);
                            let is_waived = lifecycle.shared.is_lease_waived.get();
                            if !(is_waived && rules.leases.silent.contains(&(id, lifecycle.epoch))) {
                                rules.leases.acknowledged(key, id, epoch, waiting.number);
                            }
                        }
                        answers.push((waiting.route, NodeResponse::Produced(Ok(waiting.base))));
                    }
                }
            }
            for parked in std::mem::take(&mut partition.parked) {
                let served = partition.serve((parked.replica, -1), &parked.fetch, false, max, &around);
                wakes(!matches!(served, Ok((_, true))), None, "fetch");
                let is_watermark =
                    matches!(&served, Ok((it, _)) if it.records.is_empty() && it.diverging.is_none());
                wakes(!is_watermark, Some(Change::HighWatermark), "fetch");
                match served {
                    Ok((_, true)) if parked.until_ms > now => partition.parked.push(parked),
                    Ok((fetched, _)) => answers.push((parked.route, NodeResponse::Fetched(Ok(fetched)))),
                    Err(error) => answers.push((parked.route, NodeResponse::Fetched(Err(error)))),
                }
            }
        }
        for (base, number) in acked {
            self.acknowledged(node, key, base, number);
        }
        self.answer_all(node, answers);
        self.compare_with_newest(key);
        self.resume_shard(node, key);
    }

    fn acknowledged(&mut self, node: usize, key: Key, base: i64, number: u64) {
        let process = self.nodes[node].process.as_ref();
        let epoch = process.and_then(|it| it.partitions.get(&key)).map_or(-1, |it| it.replica.leader_epoch());
        self.note(format_args!("{} acknowledges {number} at {base} of -{} in {epoch}", node + 1, key.1));
        self.rules.acknowledged(key, epoch, base, number);
    }
}

/// Returns the active controller's decision, or `None` if this is not a controller request.
fn decide(turn: DecisionContext<'_>, kraft_version: i16, ask: NodeRequest) -> Option<Decision<NodeResponse>> {
    let DecisionContext { controller, random, next_offset, now_ms, .. } = turn;
    Some(match ask {
        NodeRequest::Register(request) => {
            let context = RegistrationContext {
                request_version: 4,
                next_offset,
                kraft_version,
                now_ms,
                own_process: false,
            };
            controller.register_broker(&request, context).map(NodeResponse::Registered)
        }
        NodeRequest::Heartbeat(request) => {
            controller.broker_heartbeat(&request, next_offset, now_ms).map(NodeResponse::Beat)
        }
        NodeRequest::AlterPartition(request) => {
            controller.alter_partition(&request, 3).map(NodeResponse::Altered)
        }
        NodeRequest::CreateTopics(request) => {
            let mut context = CreateContext { access: &|_, _| true, forwarded: false, random };
            controller
                .view()
                .create_topics(&request, &mut context, &mut |_| true)
                .map(|_| NodeResponse::Administered)
        }
        NodeRequest::CreateAcls(request) => {
            controller.create_acls(&request, random).map(|_| NodeResponse::Administered)
        }
        NodeRequest::DeleteAcls(request) => {
            controller.delete_acls(&request).map(|_| NodeResponse::Administered)
        }
        NodeRequest::Reassign(request) => {
            controller.view().alter_partition_reassignments(&request).map(|_| NodeResponse::Administered)
        }
        NodeRequest::AlterConfigs(request) => {
            controller.view().incremental_alter_configs(&request, true).map(|_| NodeResponse::Administered)
        }
        NodeRequest::Elect(request) => controller.elect_leaders(&request).map(|_| NodeResponse::Administered),
        NodeRequest::AssignDirs(request) => {
            controller.view().assign_replicas_to_dirs(&request).map(|_| NodeResponse::Administered)
        }
        _ => return None,
    })
}
