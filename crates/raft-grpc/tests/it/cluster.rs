//! A test cluster whose members keep a journal and listen on ephemeral ports.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use ottla_raft_grpc::{Error, Node, Settings, StateMachine};
use tempfile::TempDir;

/// The guard against hangs, long enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(300);
/// The leader timeout of tests that need no election timer. No stall of the machine is this long.
const LONG_LEADER_TIMEOUT: Duration = Duration::from_secs(60);

/// Records every command and returns their count.
#[derive(Default)]
pub struct Journal(pub Vec<String>);

impl StateMachine for Journal {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let command = String::from_utf8_lossy(command).into_owned();
        assert!(command != "panic", "as it was told");
        self.0.push(command);
        self.0.len().to_string().into_bytes()
    }

    fn snapshot(&self, into: &mut dyn Write) -> io::Result<()> {
        self.0.iter().try_for_each(|line| writeln!(into, "{line}"))
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut text = String::new();
        from.read_to_string(&mut text)?;
        self.0 = text.lines().map(str::to_owned).collect();
        Ok(())
    }

    fn query(&self, query: &[u8]) -> Option<Vec<u8>> {
        (query == b"last").then(|| self.0.last().cloned().unwrap_or_default().into_bytes())
    }
}

pub struct Cluster {
    directory: TempDir,
    pub members: Vec<(i32, String)>,
    listeners: Vec<Option<TcpListener>>,
    pub nodes: Vec<Option<Node<Journal>>>,
    leader_timeout: Duration,
}

impl Cluster {
    /// Reserves addresses for `count` members without starting them.
    pub fn new(count: i32) -> Cluster {
        let listen = |_| TcpListener::bind("127.0.0.1:0").expect("a port");
        let listeners: Vec<TcpListener> = (0..count).map(listen).collect();
        let address = |listener: &TcpListener| listener.local_addr().expect("bound").to_string();
        Cluster {
            directory: tempfile::tempdir().expect("a directory"),
            members: (1..).zip(listeners.iter().map(address)).collect(),
            listeners: listeners.into_iter().map(Some).collect(),
            nodes: (0..count).map(|_| None).collect(),
            leader_timeout: LONG_LEADER_TIMEOUT,
        }
    }

    pub fn leader_timeout(self, leader_timeout: Duration) -> Cluster {
        Cluster { leader_timeout, ..self }
    }

    pub fn start(count: i32) -> Cluster {
        Cluster::new(count).started()
    }

    pub fn started(mut self) -> Cluster {
        (1..=self.nodes.len() as i32).for_each(|id| self.up(id));
        self
    }

    pub fn directory(&self, id: i32) -> PathBuf {
        self.directory.path().join(format!("not/there/yet/{id}"))
    }

    /// Settings of a member, its listener among them.
    pub fn settings(&mut self, id: i32) -> Settings {
        let address = self.members[id as usize - 1].1.clone();
        let mut settings =
            Settings::new("tests", id, address, self.directory(id)).members(self.members.clone());
        settings.listener = self.listeners[id as usize - 1].take();
        settings.leader_timeout = self.leader_timeout;
        settings.retry_timeout = TIMEOUT;
        settings
    }

    pub fn up(&mut self, id: i32) {
        let settings = self.settings(id);
        self.up_with(id, settings);
    }

    pub fn up_with(&mut self, id: i32, settings: Settings) {
        self.nodes[id as usize - 1] = Some(Node::start(settings, Journal::default()).expect("started"));
    }

    pub fn node(&self, id: i32) -> &Node<Journal> {
        self.nodes[id as usize - 1].as_ref().expect("up")
    }

    /// Drops a member, which stops it without a handover.
    pub fn drop(&mut self, id: i32) {
        self.nodes[id as usize - 1] = None;
    }

    pub fn up_ids(&self) -> Vec<i32> {
        (1..).zip(&self.nodes).filter(|(_, node)| node.is_some()).map(|(id, _)| id).collect()
    }

    pub fn leader(&self) -> i32 {
        let mut leader = 0;
        eventually("a leader", || {
            let leads = |id: &i32| self.node(*id).metrics().role == "Leader";
            leader = self.up_ids().into_iter().find(leads).unwrap_or_default();
            leader > 0
        });
        leader
    }

    pub async fn everybody_has(&self, lines: &[&str]) {
        for id in self.up_ids() {
            let read = with_leader(|| self.node(id).read(|journal| journal.0.clone())).await;
            assert_eq!(read.expect("readable"), lines, "member {id}");
        }
    }
}

/// Runs a test that waits for an election timer, as a restarted quorum and a joining member do, and so needs a short
/// leader timeout. A stall of the machine can then depose a leader. If a call fails for that reason, the test starts
/// again with a longer timeout.
pub async fn with_election_timers(test: impl AsyncFn(Duration) -> Result<(), Error>) {
    for seconds in [3, 10] {
        match test(Duration::from_secs(seconds)).await {
            Err(Error::Unknown | Error::NoLeader) => {}
            result => return result.expect("every call succeeds"),
        }
    }
    test(LONG_LEADER_TIMEOUT).await.expect("every call succeeds");
}

/// Retries a call while it finds no leader, for members whose own timeout is short.
pub async fn with_leader<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> Result<T, Error> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match call().await {
            Err(Error::NoLeader) if Instant::now() < deadline => {}
            result => return result,
        }
    }
}

/// Waits until something holds, for [`TIMEOUT`] at most.
pub fn eventually(description: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "never: {description}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
