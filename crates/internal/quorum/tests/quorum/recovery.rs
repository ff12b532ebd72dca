//! A quorum that is rebuilt after the loss of its majority.

use std::path::Path;

use ottla_quorum::METADATA_DIRECTORY;
use ottla_quorum::recovery::{Recovery, RecoveryError};
use ottla_raft::{Config, RECOVERY_EPOCHS};
use tempfile::TempDir;

use crate::node::{Network, Node, eventually, fixed, replica_config, voter};

const BROKER: i32 = 4;

/// Three static voters and a broker.
struct Quorum {
    directories: [TempDir; 4],
    network: Network,
}

impl Quorum {
    fn new() -> Quorum {
        Quorum { directories: [(); 4].map(|()| tempfile::tempdir().unwrap()), network: Network::default() }
    }

    fn path(&self, id: i32) -> &Path {
        self.directories[id as usize - 1].path()
    }

    fn start(&self, id: i32) -> Node {
        let raft = Config { can_become_voter: id != BROKER, ..fixed(id, &[1, 2, 3]) };
        Node::start_with(replica_config(self.path(id), raft), &self.network)
    }

    /// Runs these nodes until all of them have committed `text`.
    fn commit(&self, ids: &[i32], text: &str) {
        let nodes: Vec<Node> = ids.iter().map(|id| self.start(*id)).collect();
        eventually("a leader", || nodes.iter().any(Node::is_active));
        nodes.iter().find(|node| node.is_active()).unwrap().propose(&[text]);
        eventually("every node has the record", || {
            nodes.iter().all(|it| it.texts().contains(&text.to_owned()))
        });
        for (id, node) in ids.iter().zip(nodes) {
            self.network.cut(*id);
            node.handle.shutdown(0).unwrap();
            node.driver.join().unwrap();
        }
    }

    /// Begins a recovery on node 1.
    fn recovery(&self, others: &[&Path]) -> Recovery {
        let mut recovery = Recovery::begin(self.path(1)).unwrap();
        for directory in [self.path(1)].iter().chain(others) {
            recovery.add(&directory.join(METADATA_DIRECTORY), 0).unwrap();
        }
        recovery
    }

    fn segment(&self, id: i32) -> Vec<u8> {
        std::fs::read(self.path(id).join(METADATA_DIRECTORY).join(SEGMENT)).unwrap()
    }
}

const SEGMENT: &str = "00000000000000000000.log";

#[test]
fn the_log_of_a_broker_is_continued_and_the_lost_voters_return_as_observers() {
    let quorum = Quorum::new();
    quorum.commit(&[1, 2, 3, BROKER], "a");
    quorum.commit(&[2, 3, BROKER], "b");
    let before = quorum.segment(1);
    drop(quorum.recovery(&[quorum.path(BROKER)]));
    assert_eq!(quorum.segment(1), before, "a plan changes nothing");

    let kept = quorum.recovery(&[quorum.path(BROKER)]).finish(voter(1), 5).unwrap();
    assert_eq!(std::fs::read(kept.join(SEGMENT)).unwrap(), before);
    quorum.commit(&[1, BROKER], "c");
    let nodes = [1, 2, 3, BROKER].map(|id| quorum.start(id));
    for (node, is_voter) in nodes.into_iter().rev().zip([false, false, false, true]) {
        // Two former voters may commit something before they hear of the recovery.
        eventually("all records, or a refusal", || {
            let status = node.handle.status();
            (node.texts() == ["a", "b", "c"] && status.is_voter == is_voter)
                || (status.is_superseded && !status.rivals.is_empty())
        });
        node.stop();
    }
}

#[test]
fn a_former_majority_with_later_records_stops_for_good() {
    let quorum = Quorum::new();
    quorum.commit(&[1, 2, 3], "a");
    quorum.commit(&[2, 3], "lost");
    quorum.recovery(&[]).finish(voter(1), 5).unwrap();
    let former = [2, 3].map(|id| quorum.start(id));
    eventually("the former voters elect a leader", || former.iter().any(Node::is_active));
    let recovered = quorum.start(1);
    let is_fenced = |node: &Node| node.handle.status().is_superseded && !node.is_active();
    eventually("both are fenced", || former.iter().all(is_fenced));
    assert_eq!(recovered.texts(), ["a"]);
    quorum.network.cut(1);
    recovered.stop();
    for node in former {
        node.stop();
    }

    let former = [2, 3].map(|id| quorum.start(id));
    let config = fixed(2, &[]);
    std::thread::sleep(std::time::Duration::from_millis(
        (config.fetch_timeout_ms + 2 * config.election_timeout_ms) as u64,
    ));
    for node in former {
        assert!(is_fenced(&node) && node.handle.status().epoch < 2 * RECOVERY_EPOCHS);
        node.stop();
    }
}

#[test]
fn logs_of_two_quorums_and_empty_logs_are_refused() {
    let (quorum, other) = (Quorum::new(), Quorum::new());
    assert!(matches!(quorum.recovery(&[]).best(), Err(RecoveryError::NoRecords)));
    quorum.commit(&[1, 2], "a");
    other.commit(&[1, 2], "x");
    other.commit(&[1, 2], "y");
    let before = quorum.segment(1);
    let refused = quorum.recovery(&[other.path(2)]).finish(voter(1), 5);
    assert!(matches!(refused, Err(RecoveryError::Histories { .. })), "{refused:?}");
    assert_eq!(quorum.segment(1), before);
}

#[test]
fn a_voter_that_was_formatted_again_or_restored_does_not_elect_a_stale_one() {
    for is_restored in [false, true] {
        let mut quorum = Quorum::new();
        quorum.commit(&[1, 2, 3], "a");
        let other = tempfile::tempdir().unwrap();
        if is_restored {
            let copy = other.path().join(METADATA_DIRECTORY);
            std::fs::create_dir(&copy).unwrap();
            for entry in std::fs::read_dir(quorum.path(1).join(METADATA_DIRECTORY)).unwrap().flatten() {
                std::fs::copy(entry.path(), copy.join(entry.file_name())).unwrap();
            }
        }
        quorum.commit(&[1, 2], "b");
        quorum.directories[0] = other;

        let mut nodes = vec![quorum.start(1), quorum.start(3)];
        eventually("node 1 waits for node 2", || nodes[0].handle.status().awaited_voters == [2]);
        std::thread::sleep(std::time::Duration::from_millis(fixed(1, &[]).election_timeout_ms as u64 * 3));
        assert!(!nodes.iter().any(Node::is_active));
        nodes.push(quorum.start(2));
        eventually("every node has both records", || nodes.iter().all(|node| node.texts() == ["a", "b"]));
        for node in nodes {
            node.stop();
        }
    }
}
