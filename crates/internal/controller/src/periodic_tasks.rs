//! The active controller's periodic tasks (Kafka's `PeriodicTaskControlManager`).

use ottla_metadata::{Controller, Decision};

/// The intervals of the periodic tasks, in milliseconds. `None` disables a task.
#[derive(Debug, Clone, Copy)]
pub struct Periods {
    /// `metadata.max.idle.interval.ms`
    pub no_op_ms: Option<i64>,
    /// `leader.imbalance.check.interval.seconds`
    pub balance_ms: Option<i64>,
    /// `unclean.leader.election.interval.ms`
    pub unclean_ms: i64,
}

#[derive(Debug, Clone, Copy)]
enum TaskKind {
    /// Appends a NoOpRecord to keep the high watermark moving.
    NoOp,
    /// Fences brokers whose session has expired.
    FenceStale,
    /// Runs preferred leader elections.
    Balance,
    /// Runs unclean leader elections for the topics that allow them.
    ElectUnclean,
}

#[derive(Debug)]
struct PeriodicTask {
    kind: TaskKind,
    every_ms: i64,
    due_ms: i64,
}

/// The periodic tasks and their deadlines. None is due on a standby controller.
#[derive(Debug)]
pub(crate) struct PeriodicTasks(Vec<PeriodicTask>);

impl PeriodicTasks {
    pub(crate) fn new(periods: Periods, session_timeout_ms: i64) -> PeriodicTasks {
        let tasks = [
            (TaskKind::NoOp, periods.no_op_ms),
            (TaskKind::FenceStale, Some(session_timeout_ms / 8)),
            (TaskKind::Balance, periods.balance_ms),
            (TaskKind::ElectUnclean, Some(periods.unclean_ms)),
        ];
        let tasks = tasks.into_iter().filter_map(|(kind, every_ms)| {
            Some(PeriodicTask { kind, every_ms: every_ms?.max(1), due_ms: i64::MAX })
        });
        PeriodicTasks(tasks.collect())
    }

    /// Schedules each task one interval from now.
    pub(crate) fn begin(&mut self, now_ms: i64) {
        self.0.iter_mut().for_each(|task| task.due_ms = now_ms + task.every_ms);
    }

    pub(crate) fn end(&mut self) {
        self.0.iter_mut().for_each(|task| task.due_ms = i64::MAX);
    }

    /// Returns the earliest deadline.
    pub(crate) fn next_timeout(&self) -> i64 {
        self.0.iter().map(|task| task.due_ms).min().unwrap_or(i64::MAX)
    }

    /// Returns the index of the task that appends NoOpRecords.
    pub(crate) fn no_op(&self) -> Option<usize> {
        self.0.iter().position(|task| matches!(task.kind, TaskKind::NoOp))
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Runs the task at index `at` if it is due. Returns its records, if it produced any.
    pub(crate) fn decide(
        &mut self,
        at: usize,
        controller: &mut Controller,
        now_ms: i64,
    ) -> Option<Decision<()>> {
        let task = self.0.get_mut(at).filter(|task| task.due_ms <= now_ms)?;
        let decision = match task.kind {
            TaskKind::NoOp => controller.view().no_op().map(|()| false),
            TaskKind::FenceStale => controller.fence_stale_broker(now_ms),
            TaskKind::Balance => controller.balance_leaders(),
            TaskKind::ElectUnclean => controller.elect_unclean_leaders(),
        };
        // Some tasks do a bounded amount of work and return `true` to be run again immediately.
        task.due_ms = if decision.reply { now_ms } else { now_ms + task.every_ms };
        (!decision.records.is_empty()).then(|| decision.map(drop))
    }
}
