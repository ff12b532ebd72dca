//! A node that returns to its own quorum, or to another one with the same cluster id.

use std::path::{Path, PathBuf};

use crate::node::{Network, Node, eventually, fixed, replica_config};

/// Starts the only voter, and commits each of `texts` in its own batch.
fn leader(directory: &Path, network: &Network, texts: &[&str]) -> Node {
    let node = Node::start_with(replica_config(directory, fixed(1, &[1])), network);
    eventually("an active leader", || node.is_active());
    for text in texts {
        node.propose(&[text]);
    }
    node
}

fn observer(directory: &Path, network: &Network) -> Node {
    let raft = ottla_raft::Config { can_become_voter: false, ..fixed(2, &[1]) };
    Node::start_with(replica_config(directory, raft), network)
}

fn segment(directory: &Path) -> PathBuf {
    directory.join(ottla_quorum::METADATA_DIRECTORY).join("00000000000000000000.log")
}

fn assert_refuses(node: &Node, directory: &Path, before: &[u8]) {
    eventually("a rival", || node.handle.status().rivals.iter().any(|rival| rival.id == 1));
    assert_eq!(node.handle.status().leader, None);
    assert_eq!(std::fs::read(segment(directory)).expect("readable"), before);
}

#[test]
fn an_observer_keeps_the_log_of_an_earlier_quorum_until_that_is_back() {
    // The other quorum's log is shorter or longer, and its epoch the same or a later one.
    for (texts, restarts, keeps_running) in
        [(&["x"][..], 0, false), (&["x", "y", "z", "w"], 0, true), (&["x", "y", "z", "w"], 3, false)]
    {
        let [first, second, own] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
        let network = Network::default();
        for _ in 0..restarts {
            leader(second.path(), &network, &[]).stop();
        }
        let (old, mut node) =
            (leader(first.path(), &network, &["a", "b", "c"]), observer(own.path(), &network));
        eventually("the first quorum's records", || node.texts() == ["a", "b", "c"]);
        old.stop();
        let before = std::fs::read(segment(own.path())).expect("readable");

        let new = leader(second.path(), &network, texts);
        if !keeps_running {
            node.stop();
            node = observer(own.path(), &network);
        }
        assert_refuses(&node, own.path(), &before);
        new.stop();

        let old = leader(first.path(), &network, &["d"]);
        eventually("the first quorum's new record", || node.texts() == ["a", "b", "c", "d"]);
        assert_eq!(node.handle.status().rivals, []);
        node.stop();
        old.stop();
    }
}

#[test]
fn an_observer_keeps_the_committed_records_that_a_restored_leader_lacks() {
    // The leader comes back in a later epoch than the observer's, or in an earlier one.
    for restarts in [0, 3] {
        let [voter, backup, own] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
        let network = Network::default();
        leader(voter.path(), &network, &["a"]).stop();
        std::fs::create_dir(backup.path().join(ottla_quorum::METADATA_DIRECTORY)).expect("writable");
        std::fs::copy(segment(voter.path()), segment(backup.path())).expect("copied");
        for _ in 0..restarts {
            leader(voter.path(), &network, &[]).stop();
        }
        let (old, node) = (leader(voter.path(), &network, &["b"]), observer(own.path(), &network));
        eventually("all records", || node.texts() == ["a", "b"]);
        node.stop();
        old.stop();
        let before = std::fs::read(segment(own.path())).expect("readable");
        if restarts == 0 {
            leader(backup.path(), &network, &[]).stop();
        }

        let (new, node) = (leader(backup.path(), &network, &["d"]), observer(own.path(), &network));
        assert_refuses(&node, own.path(), &before);
        node.stop();
        new.stop();
    }
}
