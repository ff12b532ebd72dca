//! Offloads the assignment of large groups to background tasks, so that the shard keeps serving other groups.

use std::fmt;
use std::sync::Arc;

use super::Shard;
use super::context::Timer;
use super::modern::{OpenedGroup, StoredKind};
use crate::api::BackgroundTask;
use crate::api::Effect;
use crate::consumer::Consumer;
use crate::modern::{Assignment, ModernGroup, StepBuilder, Targets, Ticket};
use crate::settings::Settings;
use crate::share::Share;
use crate::streams::Streams;

/// A task that computes a group's target assignment from a snapshot.
#[derive(Clone)]
pub struct Assign {
    group: Arc<str>,
    run: Arc<dyn Fn() -> Assigned + Send + Sync>,
}

/// The result of an [`Assign`] task. Pass it to [`Shard::assigned`].
pub struct Assigned(Box<dyn FnOnce(&mut Shard) + Send>);

impl Assign {
    /// Computes the assignment.
    pub fn run(&self) -> Assigned {
        (self.run)()
    }
}

impl PartialEq for Assign {
    fn eq(&self, other: &Assign) -> bool {
        Arc::ptr_eq(&self.run, &other.run)
    }
}

impl fmt::Debug for Assign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Assign").field(&self.group).finish()
    }
}

impl fmt::Debug for Assigned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Assigned")
    }
}

/// A group type whose assignment can be offloaded.
pub(super) trait Offloaded: StoredKind {
    fn assignment(group: &ModernGroup<Self>, wall_ms: i64, settings: &Settings) -> Assignment<Self>;

    fn note(step: &mut StepBuilder<'_, Self>, wall_ms: i64, targets: Targets<Self>, _settings: &Settings) {
        step.assign(wall_ms, targets);
    }
}

impl Offloaded for Consumer {
    fn assignment(group: &ModernGroup<Self>, _: i64, settings: &Settings) -> Assignment<Self> {
        group.assignment(&*settings.image, &settings.of_consumer_group(group.id()))
    }
}

impl Offloaded for Share {
    fn assignment(group: &ModernGroup<Self>, _: i64, settings: &Settings) -> Assignment<Self> {
        group.assignment(&*settings.image)
    }
}

impl Offloaded for Streams {
    fn assignment(group: &ModernGroup<Self>, wall_ms: i64, settings: &Settings) -> Assignment<Self> {
        group.assignment(wall_ms, &settings.of_streams_group(group.id()))
    }

    fn note(step: &mut StepBuilder<'_, Self>, wall_ms: i64, targets: Targets<Self>, settings: &Settings) {
        let config = settings.of_streams_group(step.group.id());
        step.note_tasks(wall_ms, targets, &config);
    }
}

impl Shard {
    /// Applies the result of an [`BackgroundTask::Assign`]. A shard that is not waiting for this result ignores it.
    pub fn assigned(&mut self, now_ms: i64, assigned: Assigned) {
        self.context.now_ms = now_ms;
        assigned.0(self);
    }

    /// Offloads a group's assignment if it is still due after a step, which assigns small groups inline.
    /// Returns whether it did.
    pub(super) fn offload_assignment<K: Offloaded>(&mut self, id: &Arc<str>) -> bool {
        let Shard { groups, context, is_classic_only: false, .. } = self else { return false };
        let Some(group) = groups.get_mut(id).and_then(K::of_mut) else { return false };
        let (settings, wall_ms) = (&context.settings, context.wall_ms());
        // If the topic metadata may be stale, the next heartbeat refreshes it first.
        if group.epoch() == group.target_epoch()
            || group.is_empty()
            || group.needs_metadata_refresh
            || context.timers.is_set(&Timer::InitialRebalance { group: id.clone() })
            || !group.is_assignment_due(wall_ms, K::assignment_interval_ms(settings, id))
        {
            return false;
        }
        let assignment = K::assignment(group, wall_ms, settings);
        let (of, ticket) = (id.clone(), group.begin_assigning());
        let run = move || {
            let (id, ticket, targets) = (of.clone(), ticket.clone(), assignment.run());
            Assigned(Box::new(move |shard| shard.take_targets(&id, &ticket, targets)))
        };
        let assign = Assign { group: id.clone(), run: Arc::new(run) };
        context.effects.push_back(Effect::Task(BackgroundTask::Assign(assign)));
        true
    }

    fn take_targets<K: Offloaded>(&mut self, id: &Arc<str>, ticket: &Ticket, targets: Targets<K>) {
        let Shard { groups, context, .. } = self;
        let Some(group) = groups.get_mut(id).and_then(K::of_mut) else { return };
        let Some(is_good) = group.end_assigning(ticket) else { return };
        if !is_good {
            self.offload_assignment::<K>(id);
            return;
        }
        let mut step = StepBuilder::of(group);
        K::note(&mut step, context.wall_ms(), targets, &context.settings);
        let step = step.done();
        self.write_step(id, OpenedGroup::default(), step, Vec::new());
    }
}
