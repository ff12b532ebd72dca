//! A linearizability checker (Wing and Gong's algorithm with Lowe's memoization).
//!
//! It searches for an order in which each operation takes effect between its call and its response, and in
//! which a single counter returns the observed values. Keys are independent, so each has its own history.

use std::collections::HashSet;

/// An operation and its observed result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Sets the counter.
    Set(i64),
    /// Adds an amount. The second field is the returned sum, if a response arrived.
    Add(i64, Option<i64>),
    /// Reads the counter and gets this value.
    Get(i64),
}

/// One operation of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    /// The operation and its result.
    pub(crate) operation: Operation,
    /// The time of the call, on a clock that all clients share.
    pub(crate) called: u64,
    /// The time of the response, or `None` if the outcome is unknown.
    pub(crate) returned: Option<u64>,
}

impl Operation {
    /// Returns the counter's next value, or `None` if the result is impossible after `before`.
    fn done_to(self, before: i64) -> Option<i64> {
        match self {
            Operation::Set(value) => Some(value),
            Operation::Add(amount, result) => {
                let sum = before.wrapping_add(amount);
                result.is_none_or(|result| result == sum).then_some(sum)
            }
            Operation::Get(result) => (result == before).then_some(before),
        }
    }
}

/// A call or a response, in a linked list of those not yet linearized.
struct Point {
    event: usize,
    is_call: bool,
    previous: usize,
    next: usize,
}

/// Calls and responses in time order. Point 0 is the list head.
struct Points(Vec<Point>);

impl Points {
    fn new(events: &[Event]) -> Points {
        // An operation without a response may take effect at any time after its call. Ordering it last covers
        // "never".
        let returned = |event: &Event| event.returned.unwrap_or(u64::MAX);
        let calls = events.iter().enumerate().map(|(at, event)| (event.called, 0, at));
        let responses = events.iter().enumerate().map(|(at, event)| (returned(event), 1, at));
        let mut order: Vec<_> = calls.chain(responses).collect();
        order.sort_unstable();
        let count = order.len() + 1;
        let point = |(at, (event, is_call)): (usize, (usize, bool))| Point {
            event,
            is_call,
            previous: (at + count - 1) % count,
            next: (at + 1) % count,
        };
        let order = order.into_iter().map(|(_, kind, event)| (event, kind == 0));
        Points([(0, false)].into_iter().chain(order).enumerate().map(point).collect())
    }

    fn unlink(&mut self, at: usize) {
        let Point { previous, next, .. } = self.0[at];
        self.0[previous].next = next;
        self.0[next].previous = previous;
    }

    fn link(&mut self, at: usize) {
        let Point { previous, next, .. } = self.0[at];
        self.0[previous].next = at;
        self.0[next].previous = at;
    }

    /// Returns whether an identical operation without a response comes earlier. Trying one of them is enough.
    fn has_equal_before(&self, at: usize, events: &[Event]) -> bool {
        let mut point = self.0[0].next;
        while point != at {
            let other = &events[self.0[point].event];
            if other.returned.is_none() && other.operation == events[self.0[at].event].operation {
                return true;
            }
            point = self.0[point].next;
        }
        false
    }
}

/// Returns whether the history is linearizable for a counter that starts at 0.
pub(crate) fn is_linearizable(events: &[Event]) -> bool {
    let mut points = Points::new(events);
    let mut return_of = vec![0; events.len()];
    for (at, point) in points.0.iter().enumerate().skip(1).filter(|(_, point)| !point.is_call) {
        return_of[point.event] = at;
    }
    let mut done = vec![0u64; events.len().div_ceil(64)];
    let (mut value, mut at) = (0, points.0[0].next);
    // Try operations with a response first, because the others may never have taken effect.
    let mut pending = false;
    let mut tried = HashSet::new();
    let mut order: Vec<(usize, i64, bool)> = Vec::new();
    while points.0[0].next != 0 {
        let Point { event, is_call, next, .. } = points.0[at];
        if is_call {
            if events[event].returned.is_none() == pending
                && !(pending && points.has_equal_before(at, events))
                && let Some(after) = events[event].operation.done_to(value)
            {
                done[event / 64] |= 1 << (event % 64);
                if tried.insert((done.clone(), after)) {
                    order.push((at, value, pending));
                    value = after;
                    points.unlink(at);
                    points.unlink(return_of[event]);
                    (at, pending) = (points.0[0].next, false);
                    continue;
                }
                done[event / 64] &= !(1 << (event % 64));
            }
            at = next;
        } else if !pending {
            (at, pending) = (points.0[0].next, true);
        } else {
            // No remaining call explains this response, so backtrack.
            let Some((last, before, was_unanswered)) = order.pop() else { return false };
            let event = points.0[last].event;
            done[event / 64] &= !(1 << (event % 64));
            points.link(return_of[event]);
            points.link(last);
            (value, at, pending) = (before, points.0[last].next, was_unanswered);
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::Operation::{Add, Get, Set};
    use super::*;

    fn check(events: &[(Operation, u64, u64)]) -> bool {
        let event = |(operation, called, returned): &(Operation, u64, u64)| Event {
            operation: *operation,
            called: *called,
            returned: (*returned > 0).then_some(*returned),
        };
        is_linearizable(&events.iter().map(event).collect::<Vec<_>>())
    }

    #[test]
    fn linearizable_histories_are_accepted() {
        assert!(check(&[]));
        assert!(check(&[(Set(5), 1, 2), (Get(5), 3, 4), (Add(2, Some(7)), 5, 6), (Get(7), 7, 8)]));
        // Concurrent operations, in either order.
        assert!(check(&[(Set(5), 1, 9), (Get(0), 2, 3), (Get(5), 4, 5)]));
        assert!(check(&[(Add(1, Some(2)), 1, 9), (Add(1, Some(1)), 2, 8), (Get(2), 10, 11)]));
        // Without a response: applied late or never.
        assert!(check(&[(Add(1, None), 1, 0), (Get(0), 2, 3), (Get(1), 4, 5)]));
        assert!(check(&[(Add(1, None), 1, 0), (Get(0), 2, 3), (Get(0), 4, 5)]));
    }

    #[test]
    fn planted_faults_are_found() {
        // A stale read.
        assert!(!check(&[(Set(5), 1, 2), (Get(0), 3, 4)]));
        // A read that returns an older value than an earlier read.
        assert!(!check(&[(Set(5), 1, 9), (Get(5), 2, 3), (Get(0), 4, 5)]));
        // An acknowledged write that is lost, and one that is done twice.
        assert!(!check(&[(Add(1, Some(1)), 1, 2), (Add(1, Some(1)), 3, 4)]));
        assert!(!check(&[(Add(1, Some(1)), 1, 2), (Get(2), 3, 4)]));
        // An operation without a response that takes effect before its call, or twice.
        assert!(!check(&[(Get(1), 1, 2), (Add(1, None), 3, 0)]));
        assert!(!check(&[(Add(1, None), 1, 0), (Get(1), 2, 3), (Get(2), 4, 5)]));
    }

    /// Builds a long valid history with many concurrent operations, then corrupts one result.
    #[test]
    fn one_wrong_response_among_thousands_is_found() {
        let (mut events, mut value) = (Vec::new(), 0);
        for i in 0..4_000u64 {
            let operation = match i % 3 {
                0 => Get(value),
                _ => {
                    value += 1;
                    Add(1, (i % 97 != 0).then_some(value))
                }
            };
            // The operation takes effect at 10 * i, between its call and its response.
            let (called, returned) = (10 * i - (i * 7 % 40).min(10 * i), 10 * i + 1 + i * 13 % 40);
            let returned = (i % 97 != 0 || i % 3 == 0).then_some(returned);
            events.push(Event { operation, called, returned });
        }
        assert!(is_linearizable(&events));
        events[3_000].operation = Get(7);
        assert!(!is_linearizable(&events));
    }
}
