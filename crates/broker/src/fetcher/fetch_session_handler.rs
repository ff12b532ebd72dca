//! The follower's side of an incremental fetch session (KIP-227). Each request lists only what has changed.

/// The epoch of a request that opens a session.
const FIRST: i32 = 0;

/// A session with one leader.
#[derive(Debug, Default)]
pub(super) struct FetchSessionHandler {
    id: i32,
    epoch: i32,
}

impl FetchSessionHandler {
    /// Returns the session id and epoch for the next request.
    pub(super) fn next(&self) -> (i32, i32) {
        (self.id, self.epoch)
    }

    /// Returns whether the next request is a full fetch that opens a session.
    pub(super) fn is_full_fetch(&self) -> bool {
        self.epoch == FIRST
    }

    /// Advances the epoch after a response. A `session_id` of 0 means that the leader created no session.
    pub(super) fn on_response(&mut self, session_id: i32) {
        if session_id == 0 {
            return self.reset();
        }
        self.id = session_id;
        // After the greatest epoch comes 1: 0 would open a new session.
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
    }

    /// Drops the session. The next request opens a new one.
    pub(super) fn reset(&mut self) {
        *self = FetchSessionHandler::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_continues_until_it_is_lost() {
        let mut session = FetchSessionHandler::default();
        assert_eq!((session.next(), session.is_full_fetch()), ((0, 0), true));
        session.on_response(99);
        assert_eq!((session.next(), session.is_full_fetch()), ((99, 1), false));
        session.epoch = i32::MAX;
        session.on_response(99);
        assert_eq!(session.next(), (99, 1), "never back to the epoch that opens");
        session.on_response(0);
        assert!(session.is_full_fetch(), "the leader keeps none");
        session.on_response(7);
        session.reset();
        assert_eq!((session.next(), session.is_full_fetch()), ((0, 0), true));
    }
}
