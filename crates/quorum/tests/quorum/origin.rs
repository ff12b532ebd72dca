//! An observer that returns to its own quorum, or to another one with the same cluster id.

use std::path::Path;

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
    Node::start_with(replica_config(directory, fixed(2, &[1])), network)
}

fn segment(directory: &Path) -> std::path::PathBuf {
    directory.join(ottla_quorum::METADATA_DIRECTORY).join("00000000000000000000.log")
}

#[test]
fn an_observer_keeps_the_log_of_an_earlier_quorum_and_stops() {
    for new in [&["x"][..], &["x", "y", "z", "w"]] {
        let [first, second, own] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
        let network = Network::default();
        let (old, node) = (leader(first.path(), &network, &["a", "b", "c"]), observer(own.path(), &network));
        eventually("the first quorum's records", || node.texts() == ["a", "b", "c"]);
        node.stop();
        old.stop();
        let before = std::fs::read(segment(own.path())).expect("readable");

        let (new, node) = (leader(second.path(), &network, new), observer(own.path(), &network));
        eventually("a failure or a record", || node.driver.is_finished() || !node.texts().is_empty());
        assert_eq!(node.texts(), [""; 0]);
        let error = node.driver.join().expect_err("it is rejected").to_string();
        assert!(error.contains("another quorum"), "{error}");
        assert_eq!(std::fs::read(segment(own.path())).expect("readable"), before);
        new.stop();
    }
}

#[test]
fn an_observer_truncates_what_its_own_quorum_does_not_have() {
    for lost in [&[][..], &["b"], &["b", "c"]] {
        let [voter, own] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let network = Network::default();
        let (old, node) = (leader(voter.path(), &network, &["a"]), observer(own.path(), &network));
        let kept = std::fs::read(segment(voter.path())).expect("readable");
        for text in lost {
            old.propose(&[text]);
        }
        eventually("all records", || node.texts().len() == 1 + lost.len());
        node.stop();
        old.stop();
        // As if the next leader had not received them.
        std::fs::write(segment(voter.path()), kept).expect("writable");

        let (new, node) = (leader(voter.path(), &network, &["d"]), observer(own.path(), &network));
        eventually("the leader's records", || node.driver.is_finished() || node.texts() == ["a", "d"]);
        node.stop();
        new.stop();
    }
}
