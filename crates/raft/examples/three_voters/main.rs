//! Three voters with their own transport and storage: `cargo run -p ottla-raft --example three_voters`.
//!
//! The voters elect a leader and commit entries. The leader is then cut off, appends an entry that it cannot
//! commit, and is stopped. The other two go on. Restarted from its files, it discards that entry and catches up.
//!
//! Read `member.rs` first: it drives the state machine. The voters are static, and there are no snapshots.

mod batch;
mod member;
mod network;
mod storage;

use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ottla_raft::{Bytes, Offset};

use member::{Input, Member, Outcome};
use network::Network;
use storage::Storage;

const VOTERS: [i32; 3] = [1, 2, 3];
/// No step relies on timing. This limit only turns a hang into an error.
const PATIENCE: Duration = Duration::from_secs(100);

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
/// The replicated state: each committed value by its offset.
type Entries = BTreeMap<Offset, Bytes>;

fn main() -> Result<()> {
    let root = std::env::temp_dir().join(format!("three-voters-{:016x}", random()));
    std::fs::create_dir(&root)?;
    let mut cluster = Cluster { root, network: Network::default(), running: BTreeMap::new() };
    let mut acknowledged = Entries::new();
    VOTERS.into_iter().try_for_each(|id| cluster.start(id))?;
    cluster.commit("apple", &mut acknowledged)?;
    cluster.commit("banana", &mut acknowledged)?;

    let former_leader = retry("cutting off the leader", || {
        let leader = cluster.commit("cherry", &mut acknowledged)?;
        // A new voter that has never caught up would not help to elect a leader without the third one.
        cluster.await_applied(&acknowledged)?;
        cluster.network.set_cut_off(leader, true);
        match cluster.propose(leader, "lost")? {
            Outcome::Committed(_) => panic!("node {leader} committed without a majority"),
            Outcome::Unknown => return Ok(Some(leader)),
            Outcome::NotLeader => cluster.network.set_cut_off(leader, false),
        }
        Ok(None)
    })?;
    cluster.stop(former_leader)?;
    assert!(cluster.stored(former_leader)?.values().any(|value| value == "lost"));
    cluster.commit("date", &mut acknowledged)?;

    cluster.network.set_cut_off(former_leader, false);
    cluster.start(former_leader)?;
    cluster.commit("elderberry", &mut acknowledged)?;
    cluster.await_applied(&acknowledged)?;

    for id in VOTERS {
        cluster.stop(id)?;
        let stored = cluster.stored(id)?;
        assert!(includes(&stored, &acknowledged), "node {id} has {stored:?}, not all of {acknowledged:?}");
        assert!(stored.values().all(|value| value != "lost"), "node {id} has kept a divergent entry");
    }
    println!("all three voters have {acknowledged:?}");
    Ok(std::fs::remove_dir_all(&cluster.root)?)
}

/// Starts and stops the members, and acts as their client.
struct Cluster {
    root: PathBuf,
    network: Network,
    running: BTreeMap<i32, (Sender<Input>, JoinHandle<()>)>,
}

impl Cluster {
    fn start(&mut self, id: i32) -> Result<()> {
        let (link, inbox) = self.network.attach(id);
        let sender = link.inbox.clone();
        let member = Member::open(id, &self.root.join(id.to_string()), link)?;
        // After a failed write, the node's view of its files is wrong, so it must not go on.
        let thread = thread::spawn(move || member.run(&inbox).expect("the member failed"));
        self.running.insert(id, (sender, thread));
        Ok(())
    }

    /// Stops a member without a graceful shutdown.
    fn stop(&mut self, id: i32) -> Result<()> {
        let (inbox, thread) = self.running.remove(&id).ok_or("the member is not running")?;
        inbox.send(Input::Stop)?;
        Ok(thread.join().map_err(|_| "the member panicked")?)
    }

    fn call<T>(&self, id: i32, input: impl FnOnce(Sender<T>) -> Input) -> Result<T> {
        let (sender, result) = mpsc::channel();
        self.running[&id].0.send(input(sender))?;
        Ok(result.recv_timeout(PATIENCE)?)
    }

    fn propose(&self, id: i32, value: &'static str) -> Result<Outcome> {
        self.call(id, |outcome| Input::Propose(Bytes::from(value), outcome))
    }

    /// Tries each member until one acknowledges the value, and returns that leader. A retry after
    /// [`Outcome::Unknown`] can commit the value twice, so real commands need an id or must be idempotent.
    fn commit(&self, value: &'static str, acknowledged: &mut Entries) -> Result<i32> {
        retry("a commit", || {
            for id in self.running.keys().copied() {
                if let Outcome::Committed(offset) = self.propose(id, value)? {
                    assert_eq!(acknowledged.insert(offset, Bytes::from(value)), None);
                    return Ok(Some(id));
                }
            }
            Ok(None)
        })
    }

    fn await_applied(&self, entries: &Entries) -> Result<()> {
        self.running.keys().try_for_each(|id| {
            retry("replication", || Ok(includes(&self.call(*id, Input::Inspect)?, entries).then_some(())))
        })
    }

    /// Reads the entries in the files of a stopped member, committed or not.
    fn stored(&self, id: i32) -> Result<Entries> {
        Ok(Storage::open(&self.root.join(id.to_string()))?.entries(0..Offset::MAX).collect())
    }
}

fn includes(all: &Entries, some: &Entries) -> bool {
    some.iter().all(|(offset, value)| all.get(offset) == Some(value))
}

fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let started = Instant::now();
    while started.elapsed() < PATIENCE {
        if let Some(result) = attempt()? {
            return Ok(result);
        }
        thread::sleep(Duration::from_millis(20));
    }
    Err(format!("timed out waiting for {what}").into())
}

fn random() -> u64 {
    RandomState::new().hash_one(())
}

#[test]
fn acknowledged_entries_survive_the_loss_of_the_leader() -> Result<()> {
    main()
}
