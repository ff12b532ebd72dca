//! The event queue, ordered by time and then by insertion.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The scheduled events.
pub struct Queue<E> {
    /// Time, sequence number and index into `events`.
    order: BinaryHeap<Reverse<(i64, u64, usize)>>,
    events: Vec<Option<E>>,
    free: Vec<usize>,
}

impl<E> Queue<E> {
    pub fn new() -> Queue<E> {
        Queue { order: BinaryHeap::new(), events: Vec::new(), free: Vec::new() }
    }

    /// Adds an event. `number` must increase with each call.
    pub fn push(&mut self, at: i64, number: u64, event: E) {
        let place = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[place] = Some(event);
        self.order.push(Reverse((at, number, place)));
    }

    /// Removes and returns the next event with its time, if it is due by `until`.
    pub fn pop(&mut self, until: i64) -> Option<(i64, E)> {
        let Reverse((at, _, place)) = *self.order.peek().filter(|next| next.0.0 <= until)?;
        self.order.pop();
        self.free.push(place);
        self.events[place].take().map(|event| (at, event))
    }
}
