//! One voter: a thread that passes each input to its `Node`, and then carries out the effects in order.

use std::collections::{HashMap, VecDeque};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender};
use std::time::{Duration, Instant};

use ottla_raft::{
    Bytes, Config, Effect, Endpoints, Millis, Node, Offset, Read, Request, RequestId, Response, VoterSet,
};

use crate::network::{Link, ReplyTo, address};
use crate::storage::Storage;
use crate::{Entries, Result, VOTERS, batch, random};

const LISTENER: &str = "RAFT";

pub(crate) enum Input {
    Request(Request, ReplyTo),
    Response { correlation: u64, response: Response },
    Propose(Bytes, Sender<Outcome>),
    Inspect(Sender<Entries>),
    Stop,
}

pub(crate) enum Outcome {
    Committed(Offset),
    /// Nothing was appended.
    NotLeader,
    /// The leadership ended first. The next leader may commit the entry or discard it.
    Unknown,
}

pub(crate) struct Member {
    node: Node,
    storage: Storage,
    link: Link,
    started: Instant,
    last_request: u64,
    requests: HashMap<RequestId, ReplyTo>,
    /// The uncommitted proposals by offset, oldest first.
    proposals: VecDeque<(Offset, Sender<Outcome>)>,
    /// The state, rebuilt from the log after each start. It includes every entry before `applied`.
    state: Entries,
    applied: Offset,
}

impl Member {
    pub(crate) fn open(id: i32, directory: &Path, link: Link) -> Result<Member> {
        let storage = Storage::open(directory)?;
        let mut config = Config::new("example", id, storage.directory_id()?);
        config.listener = LISTENER.to_owned();
        config.endpoints = Endpoints::single(LISTENER, address(id));
        config.static_voters = VoterSet::from_static(LISTENER, VOTERS.map(|id| (id, address(id))));
        Ok(Member {
            node: Node::new(config, storage.restored()?, 0, random())?,
            storage,
            link,
            started: Instant::now(),
            last_request: 0,
            requests: HashMap::new(),
            proposals: VecDeque::new(),
            state: Entries::new(),
            applied: 0,
        })
    }

    fn now(&self) -> Millis {
        self.started.elapsed().as_millis() as Millis
    }

    pub(crate) fn run(mut self, inbox: &Receiver<Input>) -> Result<()> {
        loop {
            while let Some(effect) = self.node.poll_effect() {
                self.carry_out(effect)?;
            }
            let wait = self.node.next_timeout().saturating_sub(self.now());
            if wait <= 0 {
                self.node.handle_timeout(self.now());
                continue;
            }
            let Ok(input) = inbox.recv_timeout(Duration::from_millis(wait as u64)) else { continue };
            match input {
                Input::Request(request, reply_to) => {
                    self.last_request += 1;
                    let id = RequestId(self.last_request);
                    self.requests.insert(id, reply_to);
                    self.node.handle_request(self.now(), id, LISTENER, request);
                }
                Input::Response { correlation, mut response } => {
                    if let Response::Fetch(fetch) = &mut response {
                        fetch.batches = self.storage.describe(&fetch.records);
                    }
                    self.node.handle_response(self.now(), correlation, Some(response));
                }
                Input::Propose(value, client) => match self.node.propose(self.now(), vec![value]) {
                    Ok(proposed) => self.proposals.push_back((proposed.last_offset, client)),
                    Err(_) => _ = client.send(Outcome::NotLeader),
                },
                Input::Inspect(client) => _ = client.send(self.state.clone()),
                Input::Stop => return Ok(()),
            }
        }
    }

    fn carry_out(&mut self, effect: Effect) -> Result<()> {
        let id = self.node.config().node_id;
        match effect {
            Effect::PersistElection(election) => self.storage.write_election(&election)?,
            Effect::Append(append) => self.storage.append(&batch::encode(&append))?,
            Effect::AppendFetched { records, .. } => self.storage.append(&records)?,
            Effect::Flush { token, .. } => {
                self.storage.flush()?;
                self.node.handle_flushed(self.now(), token);
            }
            Effect::Truncate { to } => {
                println!("node {id} truncates its log to offset {to}");
                self.storage.truncate(to)?;
            }
            Effect::Send { to, correlation, request } => self.link.send(&to.at, correlation, request),
            Effect::Reply { request, mut response, read } => {
                if let (Response::Fetch(fetch), Some(Read::Log { from, max_bytes })) = (&mut response, read) {
                    fetch.records = self.storage.read(from, max_bytes.max(0) as usize);
                }
                if let Some(reply_to) = self.requests.remove(&request) {
                    self.link.reply(reply_to, response);
                }
            }
            Effect::HighWatermark(end) => {
                self.state.extend(self.storage.entries(self.applied..end));
                self.applied = end;
                while let Some((offset, client)) = self.proposals.pop_front_if(|(offset, _)| *offset < end) {
                    _ = client.send(Outcome::Committed(offset));
                }
            }
            Effect::LeaderChanged(change) if change.epoch_start.is_some() => {
                println!("node {id} is the leader of epoch {}", change.epoch);
            }
            // Another leader may commit other entries at the offsets of these proposals.
            Effect::LeaderChanged(_) => {
                for (_, client) in self.proposals.drain(..) {
                    _ = client.send(Outcome::Unknown);
                }
            }
            Effect::Notice(notice) => println!("node {id}: {notice}"),
            Effect::BeginSnapshot { .. }
            | Effect::WriteSnapshot { .. }
            | Effect::InstallSnapshot { .. }
            | Effect::AbandonSnapshot { .. }
            | Effect::ShutdownComplete { .. } => unreachable!("no member takes snapshots or calls shutdown"),
        }
        Ok(())
    }
}
