//! Failures return typed errors, the cluster continues, and no acknowledged command is lost.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ottla_log::fs::SimDisk;
use ottla_raft_grpc::{Client, Error, Node, Settings};

use crate::cluster::{Cluster, Journal, eventually};

#[tokio::test]
async fn a_panic_in_apply_is_returned_to_the_proposer() {
    let cluster = Cluster::start(3);
    cluster.node(1).propose("a").await.expect("applied");
    for id in 1..=3 {
        let panicked = cluster.node(id).propose("panic").await;
        assert_eq!(panicked, Err(Error::Panicked("as it was told".to_owned())), "asked at {id}");
    }
    cluster.node(2).propose("b").await.expect("applied");
    cluster.everybody_has(&["a", "b"]).await;
    eventually("panics are counted", || cluster.node(3).metrics().panics == 3);
}

#[tokio::test]
async fn overload_is_rejected_without_an_election() {
    let mut cluster = Cluster::new(3);
    for id in 1..=3 {
        let mut settings = cluster.settings(id);
        settings.max_waiting_commands = 500;
        settings.max_command_bytes = 1_000;
        cluster.up_with(id, settings);
    }
    cluster.node(1).propose("first").await.expect("applied");
    let leader = cluster.leader();
    let epoch = cluster.node(leader).metrics().epoch;
    let large = "x".repeat(1_001);
    for id in 1..=3 {
        let refused = cluster.node(id).propose(large.clone()).await;
        assert_eq!(refused, Err(Error::TooLarge { size: 1_001, limit: 1_000 }));
    }
    let flood: Vec<_> = (0..20_000)
        .map(|i| {
            let node = cluster.node(leader).clone();
            tokio::spawn(async move { node.propose(format!("{i}")).await })
        })
        .collect();
    let (mut applied, mut busy) = (1, 0);
    for answer in flood {
        match answer.await.expect("no panic") {
            Ok(_) => applied += 1,
            Err(Error::Busy) => busy += 1,
            Err(other) => panic!("{other}"),
        }
    }
    assert!(applied > 500 && busy > 0, "{applied} applied, {busy} refused");
    let metrics = cluster.node(leader).metrics();
    assert_eq!((metrics.epoch, metrics.role.as_str(), metrics.commands_waiting), (epoch, "Leader", 0));
    assert!(metrics.batches < applied as u64 / 2, "{} batches for {applied} commands", metrics.batches);
    for id in 1..=3 {
        let lines = cluster.node(id).read(|journal| journal.0.len()).await.expect("readable");
        assert_eq!(lines, applied, "every command that was answered, and no other, at {id}");
    }
}

#[tokio::test]
async fn commands_on_their_way_to_a_leader_are_bounded_too() {
    let mut cluster = Cluster::new(2);
    let mut settings = cluster.settings(1);
    settings.max_waiting_commands = 2;
    cluster.up_with(1, settings);
    let mut proposals = tokio::task::JoinSet::new();
    for _ in 0..3 {
        let node = cluster.node(1).clone();
        proposals.spawn(async move { node.propose("a").await });
    }
    assert_eq!(proposals.join_next().await.expect("one of three").expect("no panic"), Err(Error::Busy));
}

#[tokio::test]
async fn disk_failure_stops_only_its_own_member() {
    let mut cluster = Cluster::new(3);
    let disks: Vec<SimDisk> = (0..3).map(|_| SimDisk::new()).collect();
    for id in 1..=3 {
        let mut settings = cluster.settings(id);
        settings.disk = Arc::new(disks[id as usize - 1].clone());
        settings.directory = "/data".into();
        cluster.up_with(id, settings);
    }
    cluster.node(1).propose("a").await.expect("applied");
    let leader = cluster.leader();
    disks[leader as usize - 1].power_off();
    // It may have been replicated before the disk failed.
    let lost = cluster.node(leader).propose("b").await;
    assert!(matches!(lost, Err(Error::Unknown | Error::Stopped(_))), "{lost:?}");
    eventually("it knows that it has stopped", || cluster.node(leader).metrics().role == "Stopped");
    assert!(matches!(cluster.node(leader).propose("c").await, Err(Error::Stopped(_))));
    let other = leader % 3 + 1;
    cluster.node(other).propose("d").await.expect("applied");
    let lines = cluster.node(other).read(|journal| journal.0.clone()).await.expect("readable");
    assert!(
        lines.first().is_some_and(|line| line == "a") && lines.last().is_some_and(|line| line == "d"),
        "{lines:?}"
    );
}

#[tokio::test]
async fn a_directory_of_another_member_is_rejected() {
    let mut cluster = Cluster::new(1);
    cluster.up(1);
    cluster.node(1).propose("a").await.expect("applied");
    let start =
        |settings: Settings| Node::start(settings, Journal::default()).map(drop).unwrap_err().to_string();
    let settings = |name: &str, id| Settings::new(name, id, "127.0.0.1:1", cluster.directory(1));
    let in_use = start(settings("tests", 1));
    assert!(in_use.contains("a process using this directory is running"), "{in_use}");
    cluster.node(1).stop().await;
    let others = start(settings("others", 1));
    assert!(others.contains("belongs to cluster 'tests', not to 'others'"), "{others}");
    let member = start(settings("tests", 2));
    assert!(member.contains("belongs to member 1, not to 2"), "{member}");
}

/// The member list contains an address of another cluster. The members report that and do not bootstrap with
/// it.
#[tokio::test]
async fn member_of_another_cluster_is_rejected() {
    let mut cluster = Cluster::new(2);
    let mut other = cluster.settings(2).members([cluster.members[1].clone()]);
    other.cluster = "others".to_owned();
    cluster.up_with(2, other);
    let mut settings = cluster.settings(1);
    settings.retry_timeout = Duration::from_millis(300);
    cluster.up_with(1, settings);
    eventually("the trouble is told", || {
        let peer_errors = cluster.node(1).metrics().peer_errors;
        peer_errors.values().any(|description| description.contains("belongs to cluster 'others'"))
    });
    assert_eq!(cluster.node(1).propose("a").await, Err(Error::NoLeader));
    cluster.node(2).propose("b").await.expect("the other cluster goes on");
}

#[tokio::test]
async fn directory_with_other_files_is_rejected_unchanged() {
    let mut cluster = Cluster::new(2);
    for id in [1, 2] {
        std::fs::create_dir_all(cluster.directory(id).join("lost+found")).expect("made");
        std::fs::write(cluster.directory(id).join(".keep"), "").expect("written");
    }
    std::fs::write(cluster.directory(2).join("letter.txt"), "mine").expect("written");
    let refused = Node::start(cluster.settings(2), Journal::default()).expect_err("it is somebody else's");
    assert!(matches!(&refused, Error::Directory(why) if why.contains("contains 'letter.txt'")), "{refused}");
    assert_eq!(std::fs::read_dir(cluster.directory(2)).expect("listed").count(), 3);
    cluster.up(1);
}

/// An unrelated service holds a member's port for a while.
#[tokio::test]
async fn a_peer_with_another_protocol_is_reported_and_retried() {
    let web = b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n".to_vec();
    for answer in [web, (0..=255).cycle().skip(7).step_by(37).take(4_000).collect()] {
        let mut cluster = Cluster::new(2);
        let second = cluster.settings(2);
        let listener = second.listener.as_ref().expect("its own").try_clone().expect("cloned");
        listener.set_nonblocking(true).expect("set");
        let shared = Arc::new((AtomicBool::new(false), AtomicUsize::new(0)));
        let (is_over, completed) = &*shared;
        let outsider = std::thread::spawn({
            let shared = shared.clone();
            move || {
                // Keep the connections open: the fault is the invalid response.
                let mut connections = Vec::new();
                while !shared.0.load(Ordering::Relaxed) {
                    if let Ok((mut connection, _)) = listener.accept() {
                        let _ = connection.write_all(&answer);
                        connections.push(connection);
                        shared.1.fetch_add(1, Ordering::Relaxed);
                    }
                    std::thread::sleep(Duration::from_millis(2));
                }
            }
        });
        let retry_timeout = Duration::from_millis(100);
        let mut first = cluster.settings(1);
        first.retry_timeout = retry_timeout;
        cluster.up_with(1, first);
        eventually("the trouble is told, and it is tried again", || {
            completed.load(Ordering::Relaxed) > 1
                && cluster.node(1).metrics().peer_errors.contains_key(&second.address)
        });
        assert_eq!(cluster.node(1).propose("a").await, Err(Error::NoLeader));
        let client = Client::new([&second.address]).expect("an address").retry_timeout(retry_timeout);
        assert_eq!(client.query("last").await, Err(Error::Unknown));

        is_over.store(true, Ordering::Relaxed);
        outsider.join().expect("no panic");
        cluster.up_with(2, second);
        assert_eq!(cluster.node(2).read(|journal| journal.0.len()).await, Ok(0), "the cluster begins");
    }
}
