//! A controller and a loader on a mock quorum, which is a list of batches.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_controller::{
    Backlog, Effect, MetadataLoader, NotCommitted, Periods, QuorumController, QuorumEvent, QuorumListener,
    SnapshotRules,
};
use ottla_metadata::decide::{Bootstrap, ConfigRules, EffectiveConfig, Settings};
use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::ConfigMap;
use ottla_metadata::{ApiError, Controller, Decision, MetadataVersion};
use ottla_quorum::{Committed, Leadership, Listener};
use parking_lot::Mutex;

struct AnyConfig;

impl ConfigRules for AnyConfig {
    fn validate(&self, _: &ConfigResource, _: &ConfigMap, _: &ConfigMap) -> Result<(), ApiError> {
        Ok(())
    }

    fn is_list(&self, _: i8, _: &str) -> bool {
        false
    }

    fn default_value(&self, _: i8, _: &str) -> Option<String> {
        None
    }

    fn effective_topic_configs(&self, _: &ConfigMap, _: &ConfigMap, _: &ConfigMap) -> Vec<EffectiveConfig> {
        Vec::new()
    }
}

type Reply = (&'static str, Result<i64, NotCommitted>);

/// A node whose batches the test commits one by one.
pub(crate) struct Node {
    pub(crate) controller: QuorumController<&'static str>,
    pub(crate) loader: MetadataLoader,
    pub(crate) listener: QuorumListener,
    events: Arc<Mutex<Vec<QuorumEvent>>>,
    appended: VecDeque<(i32, Vec<Bytes>)>,
    end: i64,
    responses: Vec<Reply>,
    pub(crate) active: Vec<Option<i32>>,
    pub(crate) resigned: Vec<i32>,
}

impl Node {
    pub(crate) fn start(periods: Periods) -> Node {
        Node::with(periods, Backlog::default(), SnapshotRules { after_bytes: u64::MAX, after_ms: None })
    }

    pub(crate) fn with(periods: Periods, backlog: Backlog, rules: SnapshotRules) -> Node {
        let (backlog, events) = (Arc::new(backlog), Arc::<Mutex<Vec<QuorumEvent>>>::default());
        let received = events.clone();
        let mut settings = Settings::new(1, "a-cluster");
        settings.session_timeout_ms = i64::MAX / 2;
        let decides = Controller::new(settings, Box::new(AnyConfig));
        let bootstrap = Bootstrap::formatted(MetadataVersion::LATEST);
        Node {
            controller: QuorumController::new(decides, bootstrap, 7, periods),
            loader: MetadataLoader::new(backlog.clone(), rules, 0),
            listener: QuorumListener::new(backlog, move |event| received.lock().push(event)),
            events,
            appended: VecDeque::new(),
            end: 0,
            responses: Vec::new(),
            active: Vec::new(),
            resigned: Vec::new(),
        }
    }

    /// Delivers the listener's events and carries out the controller's effects.
    pub(crate) fn carry_out(&mut self) {
        for event in std::mem::take(&mut *self.events.lock()) {
            self.controller.handle(&event, 0);
            self.loader.handle(&event, 0).expect("committed records replay");
        }
        while let Some(effect) = self.controller.poll_effect() {
            match effect {
                Effect::Append { epoch, values } => self.appended.push_back((epoch, values)),
                Effect::Answer { answer, outcome } => self.responses.push((answer, outcome)),
                Effect::Active(epoch) => self.active.push(epoch),
                Effect::Failed(why) => panic!("{why}"),
                Effect::Resign { epoch } => self.resigned.push(epoch),
            }
        }
    }

    pub(crate) fn quorum_elects(&mut self, leader: Option<i32>, epoch: i32, active: bool) {
        self.listener.leadership(Leadership { leader, epoch, active });
        self.carry_out();
    }

    /// Becomes the leader and commits the activation records.
    pub(crate) fn lead(&mut self, epoch: i32) {
        self.quorum_elects(Some(1), epoch, true);
        while self.commit_next() {}
    }

    /// Commits the next batch that was appended; false if there is none.
    pub(crate) fn commit_next(&mut self) -> bool {
        !self.hold_next().is_empty()
    }

    /// Commits the next batch, if any, and returns its events so that it stays in the backlog.
    pub(crate) fn hold_next(&mut self) -> Vec<QuorumEvent> {
        let Some((epoch, values)) = self.appended.pop_front() else { return Vec::new() };
        let size = values.iter().map(Bytes::len).sum();
        let (base_offset, last_offset) = (self.end, self.end + values.len() as i64 - 1);
        self.end = last_offset + 1;
        self.listener.commit(Committed { base_offset, last_offset, epoch, timestamp: 0, size, values });
        let held = self.events.lock().clone();
        self.carry_out();
        held
    }

    /// Appends a decision and returns the offset of its last record.
    pub(crate) fn decide(&mut self, decision: Decision<&'static str>) -> i64 {
        assert!(self.controller.begin_decision(0).is_some(), "it leads");
        self.controller.append(decision);
        self.carry_out();
        self.controller.next_offset() - 1
    }

    /// Returns the responses sent since the last call.
    pub(crate) fn responses(&mut self) -> Vec<Reply> {
        std::mem::take(&mut self.responses)
    }
}
