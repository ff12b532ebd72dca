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
enum Chore {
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
struct Round {
    chore: Chore,
    every_ms: i64,
    due_ms: i64,
}

/// The periodic tasks and their deadlines. None is due on a standby controller.
#[derive(Debug)]
pub(crate) struct Chores(Vec<Round>);

impl Chores {
    pub(crate) fn new(periods: Periods, session_timeout_ms: i64) -> Chores {
        let rounds = [
            (Chore::NoOp, periods.no_op_ms),
            (Chore::FenceStale, Some(session_timeout_ms / 8)),
            (Chore::Balance, periods.balance_ms),
            (Chore::ElectUnclean, Some(periods.unclean_ms)),
        ];
        let rounds = rounds.into_iter().filter_map(|(chore, every_ms)| {
            Some(Round { chore, every_ms: every_ms?.max(1), due_ms: i64::MAX })
        });
        Chores(rounds.collect())
    }

    /// Schedules each task one interval from now.
    pub(crate) fn begin(&mut self, now_ms: i64) {
        self.0.iter_mut().for_each(|round| round.due_ms = now_ms + round.every_ms);
    }

    pub(crate) fn end(&mut self) {
        self.0.iter_mut().for_each(|round| round.due_ms = i64::MAX);
    }

    /// Returns the earliest deadline.
    pub(crate) fn next_timeout(&self) -> i64 {
        self.0.iter().map(|round| round.due_ms).min().unwrap_or(i64::MAX)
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
        let round = self.0.get_mut(at).filter(|round| round.due_ms <= now_ms)?;
        let decision = match round.chore {
            Chore::NoOp => controller.view().no_op().map(|()| false),
            Chore::FenceStale => controller.fence_stale_broker(now_ms),
            Chore::Balance => controller.balance_leaders(),
            Chore::ElectUnclean => controller.view().elect_unclean_leaders(),
        };
        // Some tasks do a bounded amount of work and return `true` to be run again immediately.
        round.due_ms = if decision.reply { now_ms } else { now_ms + round.every_ms };
        (!decision.records.is_empty()).then(|| decision.map(drop))
    }
}
