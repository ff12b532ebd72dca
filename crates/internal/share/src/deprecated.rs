//! Deprecated aliases that keep released names compiling.

use ottla_protocol::error_code::ErrorCode;
use uuid::Uuid;

use crate::{
    AcquireLimits, AcquiredRecords, LeaderSharePartition, Request, SessionOwner, SharePartition,
    ShareSessions, StoredState, is_coordinator_unavailable, member_error,
};

/// Deprecated name of [`BackgroundTask`](crate::BackgroundTask).
#[deprecated(note = "renamed to `BackgroundTask`")]
pub use crate::BackgroundTask as Errand;

/// Deprecated name of [`LeaderEffect`](crate::LeaderEffect).
#[deprecated(note = "renamed to `LeaderEffect`")]
pub use crate::LeaderEffect as LedEffect;

/// Deprecated name of [`LeaderSharePartition`].
#[deprecated(note = "renamed to `LeaderSharePartition`")]
pub type LedPartition<W> = LeaderSharePartition<W>;

/// Deprecated name of [`AcquiredRecords`].
#[deprecated(note = "renamed to `AcquiredRecords`")]
pub type Taken<R> = AcquiredRecords<R>;

/// Deprecated name of [`AcquireLimits`].
#[deprecated(note = "renamed to `AcquireLimits`")]
pub type Wanted = AcquireLimits;

/// Deprecated name of [`StoredState`].
#[deprecated(note = "renamed to `StoredState`")]
pub type Stored = StoredState;

/// Deprecated name of [`member_error`].
#[deprecated(note = "renamed to `member_error`")]
#[must_use]
pub fn told_to_member(error: ErrorCode) -> ErrorCode {
    member_error(error)
}

/// Deprecated name of [`is_coordinator_unavailable`].
#[deprecated(note = "renamed to `is_coordinator_unavailable`")]
#[must_use]
pub fn is_coordinator_away(error: ErrorCode) -> bool {
    is_coordinator_unavailable(error)
}

impl<W> LeaderSharePartition<W> {
    /// Deprecated name of [`Self::read_request`].
    #[deprecated(note = "renamed to `read_request`")]
    #[must_use]
    pub fn question(&self) -> Request {
        self.read_request()
    }

    /// Deprecated name of [`Self::can_be_dropped`].
    #[deprecated(note = "renamed to `can_be_dropped`")]
    #[must_use]
    pub fn may_go(&self) -> bool {
        self.can_be_dropped()
    }

    /// Deprecated name of [`Self::share_partition`].
    #[deprecated(note = "renamed to `share_partition`")]
    #[must_use]
    pub fn machine(&self) -> Option<&SharePartition> {
        self.share_partition()
    }
}

impl ShareSessions {
    /// Deprecated name of [`Self::mark_sent`].
    #[deprecated(note = "renamed to `mark_sent`")]
    pub fn told(&mut self, owner: &SessionOwner, topic_id: Uuid, partition: i32) {
        self.mark_sent(owner, topic_id, partition);
    }
}
