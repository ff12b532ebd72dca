//! The thread that runs the consistency protocol: it passes events in, and carries out the effects.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_registry::Response;
use ottla_registry::consistency::{
    Call, CallId, Checkpoint, Effect, Event, Failure, Proposal, Protocol, Reply, RequestId,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::AbortHandle;
use uuid::Uuid;

use super::brokers::Brokers;
use super::copy::{LocalCopy, Prepared};
use super::{Admitted, SchemaStore, checkpoint, repair, stopping, topic};
use crate::alarms::Alarm;
use crate::lifecycle::supervise::Supervised;

/// The most commands that are handled between two polls.
const COMMANDS_PER_POLL: usize = 1024;
pub(super) const NAME: &str = "schema registry's store";

/// The result of a read barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    Current,
    /// Only for a known ID: barriers keep failing.
    Stale,
}

/// A write and its latest decision. It goes on if its client disconnects.
pub(super) struct Write {
    /// `None` if it has only repairs.
    pub(super) admitted: Option<Arc<Admitted>>,
    pub(super) prepared: Prepared,
    pub(super) done: oneshot::Sender<Result<Response, Failure>>,
}

pub(super) enum Command {
    Read { is_known_id: bool, done: oneshot::Sender<Result<Freshness, Failure>> },
    Write(Proposal, Write),
    Refresh,
    Reply(CallId, Reply),
    Decided(CallId, RequestId, Prepared),
    Stop,
}

struct Driver {
    store: Arc<SchemaStore>,
    brokers: Arc<Brokers>,
    protocol: Protocol,
    checkpoint: watch::Sender<Option<Checkpoint>>,
    commands: mpsc::UnboundedSender<Command>,
    last_request: RequestId,
    reads: HashMap<RequestId, oneshot::Sender<Result<Freshness, Failure>>>,
    writes: HashMap<RequestId, Write>,
    calls: HashMap<CallId, AbortHandle>,
}

pub(super) fn spawn(
    store: Arc<SchemaStore>,
) -> std::io::Result<(mpsc::UnboundedSender<Command>, JoinHandle<()>)> {
    let (commands, received) = mpsc::unbounded_channel();
    let driver = Driver {
        brokers: Arc::new(Brokers::new(&store)),
        protocol: Protocol::new(&store.settings.topic, Uuid::new_v4().as_u64_pair().1)
            .accepting_start(store.settings.start_offset),
        store,
        checkpoint: watch::Sender::new(None),
        commands: commands.clone(),
        last_request: 0,
        reads: HashMap::new(),
        writes: HashMap::new(),
        calls: HashMap::new(),
    };
    let thread = std::thread::Builder::new().name("schema-store".into()).spawn(move || {
        let lifecycle = driver.store.replicas.lifecycle().clone();
        let _supervised = Supervised::new(&lifecycle, NAME);
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                runtime.spawn(lifecycle.pause().hold());
                runtime.spawn(repair::run(driver.store.clone()));
                runtime.spawn(checkpoint::run(driver.store.clone(), driver.checkpoint.subscribe()));
                runtime.block_on(driver.run(received));
                // A DNS lookup may hang.
                runtime.shutdown_background();
            }
            Err(error) => lifecycle.fail(&format!("failed to start the {NAME}: {error}")),
        }
    })?;
    Ok((commands, thread))
}

impl Driver {
    async fn run(mut self, mut received: mpsc::UnboundedReceiver<Command>) {
        let (store, mut commands) = (self.store.clone(), Vec::new());
        let mut images = store.replicas.image_changes();
        loop {
            self.poll();
            let wait_ms = self.protocol.next_poll_ms().saturating_sub(store.now_ms()).clamp(0, 60_000);
            tokio::select! {
                _ = received.recv_many(&mut commands, COMMANDS_PER_POLL) => {}
                () = store.has_joined.notified() => self.update_metadata(),
                Ok(()) = images.changed() => self.update_metadata(),
                () = tokio::time::sleep(Duration::from_millis(wait_ms.unsigned_abs())) => {}
            }
            for command in commands.drain(..) {
                let Some(event) = self.event_of(command) else { return };
                self.protocol.handle(store.now_ms(), event);
            }
        }
    }

    fn update_metadata(&mut self) {
        if self.store.controller.get().is_some() {
            let (image, now_ms) = (self.store.replicas.image(), self.store.now_ms());
            let topic = topic::describe(&self.store.replicas, &image, &self.store.settings.topic);
            self.protocol.handle(now_ms, Event::Metadata(topic));
            self.protocol.handle(now_ms, Event::Checkpoint(checkpoint::stored(&image).map(str::to_owned)));
        }
    }

    /// Returns `None` if the node is stopping.
    fn event_of(&mut self, command: Command) -> Option<Event> {
        self.last_request += 1;
        let request = self.last_request;
        Some(match command {
            Command::Read { is_known_id, done } => {
                self.reads.insert(request, done);
                Event::Read { request, is_known_id }
            }
            Command::Write(proposal, write) => {
                self.writes.insert(request, write);
                Event::Write { request, proposal }
            }
            Command::Refresh => Event::Refresh,
            Command::Reply(call, reply) => {
                self.calls.remove(&call);
                Event::Reply(call, reply)
            }
            Command::Decided(call, request, prepared) => {
                self.calls.remove(&call);
                let reply = Reply::Decided(prepared.proposal);
                if let Some(write) = self.writes.get_mut(&request) {
                    write.prepared = prepared;
                }
                Event::Reply(call, reply)
            }
            Command::Stop => return None,
        })
    }

    fn poll(&mut self) {
        let (store, replicas) = (&self.store, &self.store.replicas);
        let now_ms = replicas.brokers().now_ms();
        let has_session = replicas.dirs().iter().any(|dir| now_ms < dir.io().lease(false).until_ms());
        let effects = self.protocol.poll(store.now_ms(), has_session);
        // Before the effects, one of which may empty the copy.
        let lease_end_ms = self.protocol.lease_end_ms();
        if store.lease_end_ms.swap(lease_end_ms, Ordering::AcqRel) != lease_end_ms {
            store.is_refreshing.store(false, Ordering::Relaxed);
        }
        store.metrics.update(&self.protocol);
        let checkpoint = self.protocol.checkpoint();
        // A halted copy has none, but its last one may not be stored yet.
        if self.protocol.is_loaded() && *self.checkpoint.borrow() != checkpoint {
            self.checkpoint.send_replace(checkpoint);
        }
        effects.into_iter().for_each(|effect| self.carry_out(effect));
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Call(id, call) => self.call(id, call),
            Effect::Cancel(id) => self.calls.remove(&id).iter().for_each(AbortHandle::abort),
            Effect::Serve(request) => self.end_read(request, Ok(Freshness::Current)),
            Effect::ServeStale(request) => self.end_read(request, Ok(Freshness::Stale)),
            Effect::Respond(request) => {
                if let Some(write) = self.writes.remove(&request) {
                    self.store.audit(write.admitted.as_deref(), &write.prepared, true);
                    drop(write.done.send(Ok(write.prepared.response)));
                }
            }
            Effect::Fail(request, failure) => match self.writes.remove(&request) {
                Some(write) => {
                    self.store.audit(write.admitted.as_deref(), &write.prepared, false);
                    drop(write.done.send(Err(failure)));
                }
                None => self.end_read(request, Err(failure)),
            },
            Effect::Halt(why) => {
                self.store.invalidate(why.clone());
                self.store.replicas.brokers().alarms.raise(
                    Alarm::LostSchemas,
                    &self.store.settings.topic,
                    why,
                );
            }
        }
    }

    fn end_read(&mut self, request: RequestId, result: Result<Freshness, Failure>) {
        if let Some(done) = self.reads.remove(&request) {
            drop(done.send(result));
        }
    }

    fn call(&mut self, id: CallId, call: Call) {
        let (store, brokers, commands) = (self.store.clone(), self.brokers.clone(), self.commands.clone());
        let write = match call {
            Call::Decide(request) | Call::Produce(request, _) => self.writes.get(&request),
            _ => None,
        };
        let write = write.map(|write| (write.admitted.clone(), write.prepared.batch.clone()));
        let task = tokio::spawn(async move {
            let _supervised = Supervised::new(store.replicas.lifecycle(), NAME);
            let result = match (call, write) {
                (Call::Fetch { route, position, may_wait }, _) => {
                    brokers.fetch(route, position, may_wait).await
                }
                (Call::Apply(bytes), _) => change(&store, move |copy| copy.apply(&bytes)).await,
                (Call::Reset(position), _) => {
                    let empty = LocalCopy { position, ..store.settings.empty_copy(&store.replicas) };
                    let reset = move |copy: &mut LocalCopy| {
                        *copy = empty;
                        Reply::Applied { position, first_batch: None }
                    };
                    change(&store, reset).await
                }
                (Call::HighWatermark(route), _) => brokers.high_watermark(route).await.map(Reply::Offset),
                (Call::Confirm(route), _) => brokers.confirm(route).await,
                (Call::ConfirmAbsence, _) => topic::confirm_absence(&store, &brokers).await,
                (Call::CreateTopic, _) => topic::create(&store, &brokers).await,
                (Call::CheckGroup, _) => brokers.check_group(&store.settings.group_id).await,
                (Call::Decide(request), Some((admitted, _))) => match store.decide(admitted).await {
                    Ok(prepared) => return drop(commands.send(Command::Decided(id, request, prepared))),
                    Err(failure) => Err(Reply::Refused(failure)),
                },
                (Call::Produce(_, route), Some((_, batch))) => brokers.produce(route, batch).await,
                (Call::Decide(_) | Call::Produce(..), None) => Err(Reply::Refused(stopping())),
            };
            drop(commands.send(Command::Reply(id, result.unwrap_or_else(|reply| reply))));
        });
        self.calls.insert(id, task.abort_handle());
    }
}

/// Changes the copy on its worker thread.
async fn change(
    store: &Arc<SchemaStore>,
    change: impl FnOnce(&mut LocalCopy) -> Reply + Send + 'static,
) -> Result<Reply, Reply> {
    let shared = store.clone();
    let changed = store.applying.call(move || {
        let mut copy = shared.copy.write();
        shared.generation.fetch_add(1, Ordering::SeqCst);
        // The woken task waits for the lock.
        shared.has_changed.notify_one();
        change(&mut copy)
    });
    changed.await.map_err(|_| Reply::Refused(stopping()))
}
