//! Transaction states, with their ids in the log and their names in the protocol.

/// The state of a transactional id (Kafka's `TransactionState`). Kafka's `Dead` and `PrepareEpochFence` are
/// never written to the log; here they are represented by an id's pending operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

impl State {
    const ALL: [State; 6] = [
        State::Empty,
        State::Ongoing,
        State::PrepareCommit,
        State::PrepareAbort,
        State::CompleteCommit,
        State::CompleteAbort,
    ];

    /// The number in the log.
    pub(crate) fn id(self) -> i8 {
        self as i8
    }

    pub(crate) fn from_id(id: i8) -> Option<State> {
        State::ALL.into_iter().find(|state| state.id() == id)
    }

    /// Returns the name used in requests and responses.
    pub(crate) fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::Ongoing => "Ongoing",
            State::PrepareCommit => "PrepareCommit",
            State::PrepareAbort => "PrepareAbort",
            State::CompleteCommit => "CompleteCommit",
            State::CompleteAbort => "CompleteAbort",
        }
    }

    /// Returns whether `name` is a valid state filter. Kafka's transient states are valid but match nothing.
    pub(crate) fn is_name(name: &str) -> bool {
        State::ALL.iter().any(|state| state.name() == name) || matches!(name, "Dead" | "PrepareEpochFence")
    }

    /// Returns whether the result is decided but the markers are not all written.
    pub(crate) fn is_prepared(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }

    /// Returns whether no transaction is in progress, so that the id may expire or start one.
    pub(crate) fn is_idle(self) -> bool {
        matches!(self, State::Empty | State::CompleteCommit | State::CompleteAbort)
    }

    /// Returns whether the transition from `before` to this state is valid.
    pub(crate) fn may_follow(self, before: State) -> bool {
        match self {
            State::Empty => before.is_idle(),
            State::Ongoing => before.is_idle() || before == State::Ongoing,
            State::PrepareCommit => before == State::Ongoing,
            // Transaction version 2 may abort without an open transaction.
            State::PrepareAbort => before == State::Ongoing || before.is_idle(),
            State::CompleteCommit => before == State::PrepareCommit,
            State::CompleteAbort => before == State::PrepareAbort,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_are_kafkas() {
        for (id, name) in
            ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"]
                .into_iter()
                .enumerate()
        {
            let state = State::from_id(id as i8).unwrap();
            assert_eq!((state.id(), state.name()), (id as i8, name));
            assert!(State::is_name(name));
        }
        assert_eq!((State::from_id(6), State::from_id(-1)), (None, None));
        assert!(State::is_name("Dead") && !State::is_name("ongoing"));
    }
}
