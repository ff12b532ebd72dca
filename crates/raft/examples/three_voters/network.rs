//! The transport: channels between threads. It silently loses what it cannot deliver, and the nodes retry.

use std::collections::{HashMap, HashSet};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard};

use ottla_raft::{HostPort, Request, Response};

use crate::member::Input;

/// Returns a member's address. Only the transport interprets it.
pub(crate) fn address(id: i32) -> HostPort {
    HostPort::new(format!("member-{id}"), 0)
}

#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Mutex<Routes>>);

#[derive(Default)]
struct Routes {
    inboxes: HashMap<HostPort, Sender<Input>>,
    cut_off: HashSet<HostPort>,
}

impl Network {
    /// Gives a starting member a new inbox. Correlation ids begin again after a restart, so the responses to
    /// its earlier requests must not reach it.
    pub(crate) fn attach(&self, id: i32) -> (Link, Receiver<Input>) {
        let (inbox, receiver) = mpsc::channel();
        self.routes().inboxes.insert(address(id), inbox.clone());
        (Link { network: self.clone(), at: address(id), inbox }, receiver)
    }

    pub(crate) fn set_cut_off(&self, id: i32, is_cut_off: bool) {
        let cut_off = &mut self.routes().cut_off;
        _ = if is_cut_off { cut_off.insert(address(id)) } else { cut_off.remove(&address(id)) };
    }

    fn routes(&self) -> MutexGuard<'_, Routes> {
        self.0.lock().expect("no thread panics while it holds the routes")
    }
}

/// One member's access to the network, from its start to its stop.
pub(crate) struct Link {
    network: Network,
    at: HostPort,
    pub(crate) inbox: Sender<Input>,
}

/// Where the response to a request goes.
pub(crate) struct ReplyTo {
    inbox: Sender<Input>,
    correlation: u64,
}

impl Link {
    pub(crate) fn send(&self, to: &HostPort, correlation: u64, request: Request) {
        let routes = self.network.routes();
        let is_cut_off = routes.cut_off.contains(&self.at) || routes.cut_off.contains(to);
        if !is_cut_off && let Some(peer) = routes.inboxes.get(to) {
            _ = peer.send(Input::Request(request, ReplyTo { inbox: self.inbox.clone(), correlation }));
        }
    }

    pub(crate) fn reply(&self, to: ReplyTo, response: Response) {
        if !self.network.routes().cut_off.contains(&self.at) {
            _ = to.inbox.send(Input::Response { correlation: to.correlation, response });
        }
    }
}
