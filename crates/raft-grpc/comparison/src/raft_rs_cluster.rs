//! raft-rs with a thread for each member, which handles all that has come in one go.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use protobuf::Message as _;
use raft::eraftpb::{Entry, Message};
use raft::storage::MemStorage;
use raft::{Config, RawNode, StateRole};
use tokio::io::BufReader;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use crate::measure::{self, Done};
use crate::net;
use crate::wal::Wal;

/// As in its examples.
const TICK: Duration = Duration::from_millis(100);
const ELECTION_TICKS: usize = 10;
const HEARTBEAT_TICKS: usize = 3;

enum Input {
    Message(Message),
    Write(Vec<u8>, oneshot::Sender<()>),
}

struct Running {
    inbox: Sender<Input>,
    leads: Arc<AtomicBool>,
    stops: Arc<AtomicBool>,
    tasks: tokio::task::JoinSet<()>,
}

struct Member {
    /// An in-memory copy of the log for reads. It survives restarts of the member.
    storage: MemStorage,
    wal: Wal,
    running: Option<Running>,
}

pub struct Cluster {
    ports: Vec<u16>,
    members: Vec<Member>,
}

pub fn start(place: &Path) -> Done<Cluster> {
    let open = |id: u64| {
        let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        Done::Ok(Member { storage, wal: Wal::open(&place.join(id.to_string()))?, running: None })
    };
    let members = (1..=3).map(open).collect::<Done<_>>()?;
    let mut cluster = Cluster { members, ports: net::free_ports(3)? };
    (1..=3).try_for_each(|id| cluster.begin(id))?;
    Ok(cluster)
}

/// Sends messages to a member and drops those that fail, because Raft retries.
async fn send(port: u16, mut messages: mpsc::UnboundedReceiver<Message>) {
    let mut stream = None;
    while let Some(message) = messages.recv().await {
        if stream.is_none() {
            stream = net::connect(port).await.ok();
        }
        if let (Some(open), Ok(bytes)) = (&mut stream, message.write_to_bytes())
            && net::send(open, &bytes).await.is_err()
        {
            stream = None;
        }
    }
}

async fn receive(listener: std::net::TcpListener, inbox: Sender<Input>) {
    let Ok(listener) = TcpListener::from_std(listener) else { return };
    let mut connections = tokio::task::JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let (inbox, mut stream) = (inbox.clone(), BufReader::with_capacity(1 << 16, stream));
        connections.spawn(async move {
            while let Ok(bytes) = net::receive(&mut stream).await {
                let Ok(message) = Message::parse_from_bytes(&bytes) else { return };
                if inbox.send(Input::Message(message)).is_err() {
                    return;
                }
            }
        });
    }
}

impl Cluster {
    fn begin(&mut self, id: u64) -> Done {
        let member = &mut self.members[id as usize - 1];
        let config = Config {
            id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, member.storage.clone(), &logger)?;
        let (inbox, messages) = channel();
        let mut tasks = tokio::task::JoinSet::new();
        let mut others = HashMap::new();
        for other in (1..=3).filter(|other| *other != id) {
            let (sender, messages) = mpsc::unbounded_channel();
            tasks.spawn(send(self.ports[other as usize - 1], messages));
            others.insert(other, sender);
        }
        let listener = std::net::TcpListener::bind(("127.0.0.1", self.ports[id as usize - 1]))?;
        listener.set_nonblocking(true)?;
        tasks.spawn(receive(listener, inbox.clone()));
        let (leads, stops) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let run = Run {
            node,
            storage: member.storage.clone(),
            wal: member.wal.clone(),
            others,
            waiting: HashMap::new(),
            leads: leads.clone(),
        };
        member.running = Some(Running { inbox, leads, stops: stops.clone(), tasks });
        std::thread::spawn(move || run.run(&messages, &stops));
        Ok(())
    }

    fn leader(&self) -> Option<usize> {
        let leads = |running: &Running| running.leads.load(Ordering::Relaxed);
        self.members.iter().position(|member| member.running.as_ref().is_some_and(leads))
    }
}

struct Run {
    node: RawNode<MemStorage>,
    storage: MemStorage,
    wal: Wal,
    others: HashMap<u64, mpsc::UnboundedSender<Message>>,
    /// Writers by the context of their entries.
    waiting: HashMap<u64, oneshot::Sender<()>>,
    leads: Arc<AtomicBool>,
}

impl Run {
    fn run(mut self, inbox: &Receiver<Input>, stops: &AtomicBool) {
        let mut tick_at = Instant::now() + TICK;
        while !stops.load(Ordering::Relaxed) {
            if let Ok(first) = inbox.recv_timeout(tick_at.saturating_duration_since(Instant::now())) {
                self.take(first);
                inbox.try_iter().for_each(|input| self.take(input));
            }
            if Instant::now() >= tick_at {
                self.node.tick();
                tick_at += TICK;
            }
            while self.node.has_ready() && !stops.load(Ordering::Relaxed) {
                self.turn();
            }
            self.leads.store(self.node.raft.state == StateRole::Leader, Ordering::Relaxed);
        }
        self.leads.store(false, Ordering::Relaxed);
    }

    fn take(&mut self, input: Input) {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        match input {
            // A stale message is rejected without effect.
            Input::Message(message) => _ = self.node.step(message),
            Input::Write(command, done) => {
                let number = NEXT.fetch_add(1, Ordering::Relaxed);
                if self.node.propose(number.to_le_bytes().to_vec(), command).is_ok() {
                    self.waiting.insert(number, done);
                }
            }
        }
    }

    fn send(&self, messages: Vec<Message>) {
        for message in messages {
            if let Some(other) = self.others.get(&message.to) {
                let _ = other.send(message);
            }
        }
    }

    fn turn(&mut self) {
        let mut ready = self.node.ready();
        self.send(ready.take_messages());
        self.apply(ready.take_committed_entries());
        let mut bytes = Vec::new();
        for entry in ready.entries() {
            bytes.extend(entry.write_to_bytes().expect("plain data"));
        }
        let state = ready.hs().cloned();
        bytes.extend(state.iter().flat_map(|state| state.write_to_bytes().expect("plain data")));
        if ready.must_sync() {
            self.wal.append_blocking(bytes);
        }
        self.storage.wl().append(ready.entries()).expect("they follow");
        if let Some(state) = state {
            self.storage.wl().set_hardstate(state);
        }
        self.send(ready.take_persisted_messages());
        let mut light = self.node.advance(ready);
        if let Some(commit) = light.commit_index() {
            self.storage.wl().mut_hard_state().set_commit(commit);
        }
        self.send(light.take_messages());
        self.apply(light.take_committed_entries());
        self.node.advance_apply();
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            let number = <[u8; 8]>::try_from(&entry.context[..]).map(u64::from_le_bytes);
            if let Some(done) = number.ok().and_then(|number| self.waiting.remove(&number)) {
                let _ = done.send(());
            }
        }
    }
}

#[derive(Clone)]
pub struct Writer(Sender<Input>);

impl measure::Writer for Writer {
    async fn write(&self, command: Vec<u8>) -> Done {
        let (sender, done) = oneshot::channel();
        self.0.send(Input::Write(command, sender)).map_err(|_| "it has stopped")?;
        Ok(done.await?)
    }
}

impl measure::Cluster for Cluster {
    type Writer = Writer;

    async fn writer(&mut self) -> Done<Writer> {
        loop {
            if let Some(running) = self.leader().and_then(|leader| self.members[leader].running.as_ref()) {
                return Ok(Writer(running.inbox.clone()));
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    async fn lose_leader(&mut self) -> Done {
        let leader = self.leader().ok_or("no leader")?;
        if let Some(mut running) = self.members[leader].running.take() {
            running.stops.store(true, Ordering::Relaxed);
            running.tasks.abort_all();
        }
        Ok(())
    }

    async fn restore(&mut self) -> Done {
        for id in 1..=3 {
            if self.members[id as usize - 1].running.is_none() {
                sleep(Duration::from_millis(200)).await;
                self.begin(id)?;
            }
        }
        // Long enough to fetch what it has missed.
        sleep(Duration::from_secs(1)).await;
        Ok(())
    }
}
