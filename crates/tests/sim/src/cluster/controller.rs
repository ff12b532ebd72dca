//! Configures a node's controller and passes its effects to the quorum and to clients.

use ottla_controller::{Effect, Periods, QuorumController};
use ottla_metadata::decide::{Bootstrap, ConfigRules, EffectiveConfig, Settings};
use ottla_metadata::features::{ELIGIBLE_LEADER_REPLICAS, defaults};
use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::ConfigMap;
use ottla_metadata::{ApiError, Controller, MetadataVersion};
use ottla_quorum::ProposeError;

use super::outbox::Output;
use super::plan::Plan;
use super::rpc::{NodeResponse, Route};
use super::world::World;

/// The intervals of no-op records, preferred leader elections and unclean elections.
const PERIODS: Periods = Periods { no_op_ms: Some(500), balance_ms: Some(2_000), unclean_ms: 2_000 };

/// A response that waits for a commit, or `None` for an internal operation.
pub type Reply = Option<PendingResponse>;

pub struct PendingResponse {
    pub route: Route,
    pub response: NodeResponse,
    /// The last offset that the controller had applied when it handled the request.
    pub applied_offset: i64,
}

/// Config rules that accept everything.
pub struct AnyConfig;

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

/// Creates the controller of a new process.
pub fn controller(id: i32, plan: &Plan, seed: u64) -> QuorumController<Reply> {
    let mut settings = Settings::new(id, "simulated");
    settings.session_timeout_ms = plan.session_ms;
    settings.stale_grant_ms = PERIODS.no_op_ms;
    settings.static_min_insync_replicas = plan.min_isr as i32;
    settings.static_unclean_leader_election = plan.unclean;
    let mut levels = defaults(MetadataVersion::LATEST);
    levels.insert(ELIGIBLE_LEADER_REPLICAS.to_owned(), i16::from(plan.elr));
    let bootstrap = Bootstrap::new(MetadataVersion::LATEST, &levels);
    QuorumController::new(Controller::new(settings, Box::new(AnyConfig)), bootstrap, seed, PERIODS)
}

impl World {
    /// Applies an action to a node's controller and processes its effects.
    pub(super) fn with_controller(&mut self, node: usize, act: impl FnOnce(&mut QuorumController<Reply>)) {
        let time = self.nodes[node].time(self.now);
        let host = &mut self.nodes[node];
        let Some(process) = &mut host.process else { return };
        let Some(controller) = &mut process.quorum_controller else { return };
        act(controller);
        let mut answers = Vec::new();
        while let Some(effect) = controller.poll_effect() {
            match effect {
                Effect::Append { epoch, values } => {
                    let outbox = host.outbox.clone();
                    let done = move |outcome: Result<_, ProposeError>| {
                        if let Err(error) = outcome {
                            outbox.lock().push(Output::Refused { epoch, why: error.to_string() });
                        }
                    };
                    process.replica.propose(time, Some(epoch), values, Box::new(done));
                }
                Effect::Answer { answer, outcome } => {
                    let Some(PendingResponse { route, response, applied_offset }) = answer else { continue };
                    if outcome.is_ok() {
                        self.rules.controller_answers(&response, applied_offset);
                    }
                    answers.push((route, outcome.map_or(NodeResponse::NotController, |_| response)));
                }
                Effect::Active(_) => {}
                Effect::Failed(why) => panic!("{why}"),
                Effect::Resign { epoch } => process.replica.resign(time, epoch),
            }
        }
        self.answer_all(node, answers);
    }

    /// Checks an active controller's next offset against its log.
    pub(super) fn audit_controller(&self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        if let Some(controller) = process.quorum_controller.as_ref().filter(|it| it.is_active()) {
            self.rules.decided(node, controller.next_offset(), process.replica.node().log().end());
        }
    }

    /// Runs the controller's periodic tasks that are due.
    pub(super) fn run_periodic_tasks(&mut self, node: usize) {
        let now = self.now;
        let is_due = |world: &World| {
            let process = world.nodes[node].process.as_ref();
            let controller = process.and_then(|it| it.quorum_controller.as_ref());
            controller.is_some_and(|it| it.next_timeout() <= now)
        };
        while is_due(self) {
            self.with_controller(node, |controller| controller.handle_timeout(now));
            self.step(node, |_, _| {});
        }
    }
}
