//! Invariant 4, on the follower: everything before a fetch offset must survive a power loss.

use super::hold;
use crate::durable::Durable;

/// Checks a fetch from `offset` against the node's durable log end offset.
pub fn is_kept(node: usize, offset: i64, durable: &Durable) {
    let Durable::LogEnd(end) = durable else { return };
    hold!(4, offset <= *end, "node {} fetches from {offset} with {end} offsets on disk", node + 1);
}
