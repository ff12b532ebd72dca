//! The controller's event loop. Feeds requests, quorum events and timeouts to the [`QuorumController`] one at
//! a time, and executes its effects.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use ottla_controller::{Effect, NotCommitted, QuorumController, QuorumEvent};
use ottla_metadata::Decision;
use ottla_quorum::{Handle, ProposeError};

use super::lead::LeadershipWatch;
use super::metrics::ControllerMetrics;
use super::{Committed, ControllerContext, Unavailable};
use crate::lifecycle::Lifecycle;

/// A closure to run on the controller thread.
pub(super) type Job = Box<dyn FnOnce(&mut ControllerThread) + Send>;

/// A completion callback, called with the metadata offset at which the response is valid.
pub(super) type Done = Box<dyn FnOnce(Result<i64, NotCommitted>) + Send>;

/// An input to the controller thread.
pub(super) enum Event {
    /// A job, and the time at which it was queued.
    Job(Job, Instant),
    Quorum(QuorumEvent),
    /// A batch of this epoch was not appended, or its outcome is unknown.
    Refused {
        epoch: i32,
        why: Option<ProposeError>,
    },
    Stop,
}

impl Event {
    pub(super) fn job(job: Job) -> Event {
        Event::Job(job, Instant::now())
    }
}

/// The state of the controller thread.
pub(super) struct ControllerThread {
    controller: QuorumController<Done>,
    quorum: Handle,
    events: Sender<Event>,
    clock: Instant,
    lead: LeadershipWatch,
    metrics: Arc<ControllerMetrics>,
    lifecycle: Arc<Lifecycle>,
}

impl ControllerThread {
    pub(super) fn new(
        controller: QuorumController<Done>,
        quorum: Handle,
        events: Sender<Event>,
        lead: LeadershipWatch,
        metrics: Arc<ControllerMetrics>,
        lifecycle: Arc<Lifecycle>,
    ) -> ControllerThread {
        ControllerThread { controller, quorum, events, clock: Instant::now(), lead, metrics, lifecycle }
    }

    /// Processes events until [`Event::Stop`].
    pub(super) fn run(mut self, inbox: &Receiver<Event>) {
        loop {
            // A standby controller has no timers, hence the cap.
            let wait_ms = self.controller.next_timeout().saturating_sub(self.now_ms()).clamp(0, 3_600_000);
            match inbox.recv_timeout(Duration::from_millis(wait_ms as u64)) {
                Ok(Event::Stop) | Err(RecvTimeoutError::Disconnected) => break,
                Ok(event) => self.take(event),
                Err(RecvTimeoutError::Timeout) => {}
            }
            self.controller.handle_timeout(self.now_ms());
            self.execute_effects();
        }
        self.controller.stop();
        self.execute_effects();
    }

    fn now_ms(&self) -> i64 {
        self.clock.elapsed().as_millis() as i64
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Job(job, queued) => {
                let started = Instant::now();
                job(self);
                self.metrics.queue_time.lock().record(started - queued);
                self.metrics.processing_time.lock().record(started.elapsed());
            }
            Event::Quorum(event) => {
                if let QuorumEvent::Leadership(leadership) = &event {
                    self.lead.cx(leadership.leader, leadership.epoch);
                }
                self.controller.handle(&event, self.now_ms());
                self.controller.set_voters(self.quorum.voter_ids());
            }
            Event::Refused { epoch, why } => match why {
                Some(error) => self.controller.append_failed(epoch, &error),
                None => self.controller.append_failed(epoch, &"the quorum has stopped"),
            },
            Event::Stop => unreachable!("the loop exits on Stop"),
        }
        self.execute_effects();
    }

    /// Runs `decide`, appends its records and calls `done` once they are committed.
    pub(super) fn decide<R: Send + 'static>(
        &mut self,
        decide: impl FnOnce(&mut ControllerContext<'_>) -> Decision<R>,
        done: impl FnOnce(Committed<R>) + Send + 'static,
    ) {
        let now_ms = self.now_ms();
        let Some(cx) = self.controller.begin_decision(now_ms) else {
            return done(Err(Unavailable::NotController));
        };
        let ottla_controller::DecisionContext { controller, random, next_offset, now_ms, epoch } = cx;
        let decision = decide(&mut ControllerContext {
            controller,
            random,
            next_offset,
            now_ms,
            epoch,
            quorum: &self.quorum,
        });
        self.controller.append(decision.map(|reply| -> Done {
            Box::new(move |outcome| done(outcome.map(|offset| (reply, offset)).map_err(Unavailable::from)))
        }));
    }

    fn execute_effects(&mut self) {
        let counted = &self.metrics.unclean_elections;
        counted.add(self.controller.unclean_elections() - counted.get());
        while let Some(effect) = self.controller.poll_effect() {
            match effect {
                Effect::Append { epoch, values } => {
                    let ticket = ProposalGuard { events: self.events.clone(), epoch, settled: false };
                    let (metrics, proposed) = (self.metrics.clone(), Instant::now());
                    self.quorum.propose(Some(epoch), values, move |outcome| {
                        if outcome.is_ok() {
                            metrics.commit_time.lock().record(proposed.elapsed());
                        }
                        ticket.settle(outcome.err());
                    });
                }
                Effect::Answer { answer: respond, outcome } => respond(outcome),
                Effect::Active(epoch) => self.lead.set(epoch),
                Effect::Resign { epoch } => self.quorum.resign(epoch),
                Effect::Failed(why) => self.lifecycle.fail(&why),
            }
        }
    }
}

/// Reports a failed proposal to the controller, also when the quorum drops the callback without calling it.
struct ProposalGuard {
    events: Sender<Event>,
    epoch: i32,
    settled: bool,
}

impl ProposalGuard {
    fn settle(mut self, why: Option<ProposeError>) {
        self.settled = true;
        if why.is_some() {
            let _ = self.events.send(Event::Refused { epoch: self.epoch, why });
        }
    }
}

impl Drop for ProposalGuard {
    fn drop(&mut self) {
        if !self.settled {
            let _ = self.events.send(Event::Refused { epoch: self.epoch, why: None });
        }
    }
}
