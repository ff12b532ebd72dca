//! Collects the outputs of a node's Raft replica in order, for processing after the step.

use std::sync::Arc;

use ottla_controller::{QuorumEvent, QuorumListener};
use ottla_quorum::{Replica, Transport};
use ottla_raft::{Destination, Request, Response};
use parking_lot::Mutex;

/// The Raft replica of one node.
pub type Quorum = Replica<QuorumListener, Wire>;

/// An output of a replica during one step.
#[derive(Debug)]
pub enum Output {
    Request {
        to: Destination,
        correlation: u64,
        request: Request,
    },
    Answer {
        ticket: u64,
        response: Response,
    },
    Event(QuorumEvent),
    /// A proposal of this epoch was not appended, or its outcome is unknown.
    Refused {
        epoch: i32,
        why: String,
    },
}

/// A replica's outputs, in order.
pub type Outbox = Arc<Mutex<Vec<Output>>>;

/// The simulated transport of one node.
#[derive(Debug)]
pub struct Wire(pub Outbox);

impl Transport for Wire {
    fn send(&mut self, to: Destination, correlation: u64, request: Request) {
        self.0.lock().push(Output::Request { to, correlation, request });
    }
}
