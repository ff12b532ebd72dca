//! Deprecated aliases that keep released names compiling.

use crate::{CoordinatorShard, Journal, LogRecord, Moment, ShardDriver, ShardOutput};

/// Deprecated name of [`ShardDriver`].
#[deprecated(note = "renamed to `ShardDriver`")]
pub type Keeper<S> = ShardDriver<S>;

/// Deprecated name of [`LogRecord`].
#[deprecated(note = "renamed to `LogRecord`")]
pub type Logged<'a> = LogRecord<'a>;

/// Deprecated name of [`ShardOutput`].
#[deprecated(note = "renamed to `ShardOutput`")]
pub use crate::ShardOutput as Said;

impl<S: CoordinatorShard> ShardDriver<S> {
    /// Deprecated name of [`Self::set_leader_epoch`].
    #[deprecated(note = "renamed to `set_leader_epoch`")]
    pub fn lead_on(&mut self, leader_epoch: i32) {
        self.set_leader_epoch(leader_epoch);
    }

    /// Deprecated name of [`Self::awaits_high_watermark`].
    #[deprecated(note = "renamed to `awaits_high_watermark`")]
    pub fn waits(&self) -> bool {
        self.awaits_high_watermark()
    }

    /// Deprecated name of [`Self::keyless_records`].
    #[deprecated(note = "renamed to `keyless_records`")]
    pub fn keyless(&self) -> usize {
        self.keyless_records()
    }

    /// Deprecated name of [`Self::process_effects`].
    #[deprecated(note = "renamed to `process_effects`")]
    pub fn settle(
        &mut self,
        journal: Option<&mut dyn Journal>,
        now: Moment,
        on_output: &mut dyn FnMut(ShardOutput<S>),
    ) {
        self.process_effects(journal, now, on_output);
    }
}
