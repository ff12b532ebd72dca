//! Invariant 7: a snapshot equals the result of replaying the log up to its end offset.

use super::committed::History;
use super::hold;
use crate::machine::State;

/// Checks a snapshot that a node loads.
pub fn equals_history(history: &History, node: usize, end_offset: i64, state: State) {
    let expected = history.state_at(end_offset);
    hold!(
        7,
        expected == Some(state),
        "node {} loads a snapshot at {end_offset} with {state:?}; the log gives {expected:?}",
        node + 1
    );
}
