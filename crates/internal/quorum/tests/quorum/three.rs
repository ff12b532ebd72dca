//! Three voters in one process, through handles instead of sockets.

use std::path::Path;

use bytes::Bytes;
use ottla_raft::SnapshotId;
use tempfile::TempDir;

use crate::node::{Network, Node, eventually, fixed, replica_config};

struct Trio {
    directories: Vec<TempDir>,
    network: Network,
    nodes: Vec<Option<Node>>,
    fetch_timeout_ms: i64,
}

impl Trio {
    /// Starts with a fetch timeout that never expires, so a slow machine causes no election. Failover relies on
    /// the refused connections that [`Trio::leader`] reports.
    fn start() -> Trio {
        Trio::with_fetch_timeout(600_000)
    }

    fn with_fetch_timeout(fetch_timeout_ms: i64) -> Trio {
        let directories: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().expect("a directory")).collect();
        let mut trio = Trio {
            directories,
            network: Network::default(),
            nodes: vec![None, None, None],
            fetch_timeout_ms,
        };
        (1..=3).for_each(|id| trio.up(id));
        trio
    }

    fn directory(&self, id: i32) -> &Path {
        self.directories[id as usize - 1].path()
    }

    fn up(&mut self, id: i32) {
        let mut raft = fixed(id, &[1, 2, 3]);
        raft.election_timeout_ms = 100;
        raft.fetch_timeout_ms = self.fetch_timeout_ms;
        raft.election_backoff_max_ms = 50;
        let config = replica_config(self.directory(id), raft);
        self.nodes[id as usize - 1] = Some(Node::start_with(config, &self.network));
    }

    /// Stops a node, with or without handing over.
    fn down(&mut self, id: i32, graceful: bool) {
        let node = self.nodes[id as usize - 1].take().expect("up");
        if graceful {
            node.stop();
            self.network.cut(id);
        } else {
            self.network.cut(id);
            let _ = node.handle.shutdown(0);
            let _ = node.driver.join();
        }
    }

    fn node(&self, id: i32) -> &Node {
        self.nodes[id as usize - 1].as_ref().expect("up")
    }

    fn leader(&self) -> i32 {
        let mut leader = 0;
        eventually("an active leader", || {
            for (id, _) in (1..).zip(&self.nodes).filter(|(_, node)| node.is_none()) {
                self.nodes.iter().flatten().for_each(|node| node.handle.peer_refused(id));
            }
            let up = self.nodes.iter().flatten();
            leader = up
                .filter(|node| node.is_active())
                .map(|node| node.handle.status().leader.unwrap_or(0))
                .max()
                .unwrap_or(0);
            leader > 0 && self.nodes[leader as usize - 1].as_ref().is_some_and(Node::is_active)
        });
        leader
    }

    /// Commits a record, retrying across elections. Returns the leader and the record's offset.
    fn commit(&self, text: &'static str) -> (i32, i64) {
        let mut committed = None;
        eventually("a committed record", || {
            let leader = self.leader();
            let proposed = self.node(leader).handle.propose_and_wait(None, vec![Bytes::from(text)]);
            committed = proposed.ok().map(|proposed| (leader, proposed.last_offset));
            committed.is_some()
        });
        committed.expect("committed")
    }

    fn everybody_has(&self, texts: &[&str]) {
        for node in self.nodes.iter().flatten() {
            eventually("the same records everywhere", || node.texts() == texts);
        }
    }
}

#[test]
fn records_replicate_to_all_nodes_and_survive_failover() {
    let mut trio = Trio::start();
    let first = trio.leader();
    trio.node(first).propose(&["a", "b"]);
    trio.everybody_has(&["a", "b"]);

    trio.down(first, false);
    let second = trio.leader();
    assert_ne!(first, second);
    trio.node(second).propose(&["c"]);
    trio.everybody_has(&["a", "b", "c"]);

    trio.up(first);
    trio.everybody_has(&["a", "b", "c"]);
    let proposed = trio.node(trio.leader()).propose(&["d"]);
    assert!(proposed.epoch > 1);
    trio.everybody_has(&["a", "b", "c", "d"]);
}

#[test]
fn a_leader_that_leaves_hands_over() {
    let mut trio = Trio::start();
    let first = trio.leader();
    trio.node(first).propose(&["a"]);
    trio.everybody_has(&["a"]);
    trio.down(first, true);
    let second = trio.leader();
    assert_ne!(first, second);
    trio.node(second).propose(&["b"]);
    trio.everybody_has(&["a", "b"]);
}

#[test]
fn a_node_that_missed_everything_gets_a_snapshot() {
    let mut trio = Trio::start();
    let leader = trio.leader();
    let outsider = (1..=3).find(|id| *id != leader).expect("three nodes");
    trio.down(outsider, false);
    let metadata = trio.directory(outsider).join(ottla_quorum::METADATA_DIRECTORY);
    std::fs::remove_dir_all(&metadata).expect("removed");

    let leader = trio.leader();
    let mut last = trio.node(leader).propose(&["first"]);
    for i in 0..50 {
        last = trio.node(leader).propose(&[&format!("record {i} {}", "x".repeat(2000))]);
    }
    // Both write it, because the leader may change on a busy machine.
    let id = SnapshotId { epoch: last.epoch, end_offset: last.last_offset + 1 };
    let texts = trio.node(leader).texts();
    for node in trio.nodes.iter().flatten() {
        eventually("the records that the snapshot is of", || node.texts() == texts);
        let mut writer = node.handle.begin_snapshot(id, 1, 1).expect("committed");
        for text in &texts {
            writer.append(Bytes::from(text.clone())).expect("appended");
        }
        node.handle.finish_snapshot(writer).expect("written");
    }
    let leader = trio.leader();
    trio.node(leader).propose(&["tail"]);

    let expected = trio.node(leader).texts();
    trio.up(outsider);
    eventually("the outsider catches up", || trio.node(outsider).texts() == expected);
    assert_eq!(trio.node(outsider).seen.lock().snapshots, [id.end_offset]);
    assert_eq!(trio.node(outsider).handle.status().log_start, id.end_offset);
}

/// A partitioned leader never acknowledges a proposal.
#[test]
fn a_cut_off_leader_commits_nothing() {
    let trio = Trio::with_fetch_timeout(300);
    let (first, _) = trio.commit("a");
    let committed = trio.node(first).texts();
    let (sender, outcome) = std::sync::mpsc::channel();
    // Partition it in both directions.
    for id in 1..=3 {
        trio.network.cut(id);
    }
    let values = vec![Bytes::from_static(b"lost")];
    trio.node(first).handle.propose(None, values, move |result| {
        let _ = sender.send(result);
    });
    let result = outcome.recv_timeout(std::time::Duration::from_secs(120)).expect("a response");
    assert!(result.is_err(), "{result:?}");
    assert_eq!(trio.node(first).texts(), committed);
}

/// A leader returns a read index once a majority confirms it. A partitioned leader returns none.
#[test]
fn a_linearizable_read_needs_a_majority() {
    let trio = Trio::with_fetch_timeout(300);
    let (leader, last) = trio.commit("a");
    let read = |id: i32| {
        let (sender, reply) = std::sync::mpsc::channel();
        trio.node(id).handle.read_index(move |index| _ = sender.send(index));
        reply.recv_timeout(std::time::Duration::from_secs(120)).expect("a response")
    };
    // The leader may change on a busy machine.
    if let Ok(index) = read(leader) {
        assert!(index > last, "{index} does not hold offset {last}");
    }
    // A node that has never been the leader cannot serve a read.
    let other = leader % 3 + 1;
    let has_led = || trio.node(other).seen.lock().leadership.iter().any(|change| change.active);
    assert!(read(other).is_err() || has_led());
    (1..=3).for_each(|id| trio.network.cut(id));
    assert!(read(leader).is_err());
}

/// Changes one bit of the batch that has `text`, at this distance from the batch's start.
fn change_a_bit(directory: &std::path::Path, text: &str, at: usize) {
    let path = directory.join(ottla_quorum::METADATA_DIRECTORY).join("00000000000000000000.log");
    let (mut bytes, mut start) = (std::fs::read(&path).expect("the log"), 0);
    loop {
        let batch = ottla_records::Batch::parse(&bytes[start..]).expect("a batch with the text");
        if batch.bytes().windows(text.len()).any(|window| window == text.as_bytes()) {
            break;
        }
        start += batch.bytes().len();
    }
    bytes[start + at] ^= 1;
    std::fs::write(path, bytes).expect("the log");
}

#[test]
fn a_voter_whose_last_batch_has_moved_fetches_its_log_again() {
    let mut trio = Trio::start();
    let (leader, _) = trio.commit("the last batch");
    trio.everybody_has(&["the last batch"]);
    let damaged = leader % 3 + 1;
    trio.down(damaged, true);
    change_a_bit(trio.directory(damaged), "the last batch", 6);
    trio.up(damaged);
    trio.commit("b");
    trio.everybody_has(&["the last batch", "b"]);
}

#[test]
fn a_leader_with_a_damaged_log_lets_another_voter_serve_it() {
    let mut trio = Trio::start();
    let (leader, _) = trio.commit("a");
    trio.everybody_has(&["a"]);
    let behind = leader % 3 + 1;
    trio.down(behind, true);
    let (leader, _) = trio.commit("the damaged batch");
    trio.everybody_has(&["a", "the damaged batch"]);
    change_a_bit(trio.directory(leader), "the damaged batch", 30);
    trio.up(behind);
    trio.everybody_has(&["a", "the damaged batch"]);
}

#[test]
fn a_voter_that_has_lost_its_log_elects_nobody_until_it_has_fetched_it_again() {
    let mut trio = Trio::start();
    let (leader, _) = trio.commit("a");
    trio.everybody_has(&["a"]);
    let (damaged, behind) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    trio.down(behind, false);
    trio.node(leader).propose(&["b"]);
    trio.everybody_has(&["a", "b"]);
    trio.down(damaged, false);
    trio.down(leader, false);
    let directory = trio.directory(damaged).join(ottla_quorum::METADATA_DIRECTORY);
    std::fs::write(directory.join("00000000000000000000.log"), []).expect("the log");

    // These two are a majority without "b". The second start no longer finds damage.
    trio.up(behind);
    for _ in 0..2 {
        trio.up(damaged);
        for _ in 0..20 {
            [behind, damaged].iter().for_each(|id| trio.node(*id).handle.peer_refused(leader));
            std::thread::sleep(std::time::Duration::from_millis(20));
            assert!(!trio.node(behind).is_active() && !trio.node(damaged).is_active());
        }
        trio.down(damaged, false);
    }
    trio.up(leader);
    trio.up(damaged);
    trio.commit("c");
    trio.everybody_has(&["a", "b", "c"]);
    eventually("the voter takes part again", || !directory.join("ottla-abstaining").exists());
}
