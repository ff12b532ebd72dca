//! Adding, removing and replacing members.

use ottla_raft_grpc::Error;

use crate::cluster::{Cluster, eventually, with_election_timers, with_leader};

#[tokio::test]
async fn any_member_accepts_a_proposal_and_every_member_reads_it() {
    with_election_timers(async |timeout| {
        let mut cluster = Cluster::new(3).leader_timeout(timeout).started();
        for (id, line, answer) in [(1, "a", "1"), (2, "b", "2"), (3, "c", "3")] {
            assert_eq!(cluster.node(id).propose(line).await?, answer);
            let seen = cluster.node(id % 3 + 1).read(|journal| journal.0.last().cloned()).await;
            assert_eq!(
                seen.expect("readable").as_deref(),
                Some(line),
                "a read knows what was answered before"
            );
        }
        cluster.everybody_has(&["a", "b", "c"]).await;

        for id in 1..=3 {
            cluster.node(id).stop().await;
            assert!(matches!(cluster.node(id).propose("late").await, Err(Error::Stopped(_))));
            cluster.drop(id);
        }
        (1..=3).for_each(|id| cluster.up(id));
        cluster.everybody_has(&["a", "b", "c"]).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn cluster_survives_its_leader_and_an_empty_member_replaces_it() {
    with_election_timers(async |timeout| {
        let mut cluster = Cluster::new(3).leader_timeout(timeout).started();
        cluster.node(1).propose("a").await?;
        let leader = cluster.leader();
        cluster.drop(leader);
        let other = leader % 3 + 1;
        cluster.node(other).propose("b").await?;
        cluster.everybody_has(&["a", "b"]).await;

        std::fs::remove_dir_all(cluster.directory(leader)).expect("removed");
        cluster.up(leader);
        cluster.everybody_has(&["a", "b"]).await;
        // It is a voter again, so it forms a majority with one other member.
        eventually("the lost member is replaced", || {
            let metrics = cluster.node(leader).metrics();
            metrics.members.len() == 3 && metrics.votes
        });
        cluster.drop(leader % 3 + 1);
        cluster.node(leader).propose("c").await?;
        cluster.everybody_has(&["a", "b", "c"]).await;
        Ok(())
    })
    .await;
}

/// Covers every combination of calling and removed member.
#[tokio::test]
async fn member_needed_for_a_majority_is_not_removed() {
    let mut cluster = Cluster::start(3);
    cluster.node(1).propose("a").await.expect("applied");
    let leader = cluster.leader();
    let (other, dead) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.drop(dead);
    for requested in [leader, other] {
        for id in [leader, other] {
            let refused =
                cluster.node(requested).remove(id).await.expect_err("two members, one of them dead");
            assert_eq!(
                refused,
                Error::NoMajority { id, left: 2, silent: vec![dead] },
                "asked at {requested}"
            );
            let text = refused.to_string();
            assert!(text.contains("2 of the 2 remaining members must be reachable"), "{text}");
            assert!(text.contains(&format!("these are not: {dead}. Restart them, or remove")), "{text}");
        }
    }
    assert!(matches!(cluster.node(other).leave().await, Err(Error::NoMajority { .. })));
    cluster.node(other).propose("b").await.expect("it goes on");

    // Follow the error's advice.
    cluster.node(other).remove(dead).await.expect("the dead one first");
    cluster.node(leader).remove(other).await.expect("then the other");
    cluster.drop(other);
    cluster.node(leader).propose("c").await.expect("alone");
    cluster.everybody_has(&["a", "b", "c"]).await;
}

#[tokio::test]
async fn forced_removal_leaves_the_quorum_waiting_for_the_dead_member() {
    with_election_timers(async |timeout| {
        let mut cluster = Cluster::new(3).leader_timeout(timeout);
        for id in 1..=3 {
            let mut settings = cluster.settings(id);
            settings.retry_timeout = timeout * 2 / 3;
            cluster.up_with(id, settings);
        }
        with_leader(|| cluster.node(1).propose("a")).await?;
        let leader = cluster.leader();
        let (other, dead) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        cluster.drop(dead);
        match cluster.node(leader).force_remove(other).await {
            Err(Error::NoLeader) => return Err(Error::NoLeader),
            removal => assert_eq!(removal, Err(Error::Unknown), "it is in the log"),
        }
        cluster.up(dead);
        cluster.node(dead).propose("b").await?;
        cluster.everybody_has(&["a", "b"]).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_newcomer_begins_with_a_snapshot_and_a_member_leaves() {
    with_election_timers(async |timeout| {
        let mut cluster = Cluster::new(3).leader_timeout(timeout);
        let founders = cluster.members[..1].to_vec();
        let mut first = cluster.settings(1).members(founders.clone());
        first.snapshot_after_bytes = 2_000;
        cluster.up_with(1, first);
        let line = |i: usize| format!("{i} {}", "x".repeat(100));
        for i in 0..100 {
            cluster.node(1).propose(line(i)).await?;
        }
        eventually("a snapshot", || cluster.node(1).metrics().snapshot > 0);
        for id in [2, 3] {
            let settings = cluster.settings(id).members(founders.clone());
            cluster.up_with(id, settings);
        }
        eventually("all of them vote", || (1..=3).all(|id| cluster.node(id).metrics().members.len() == 3));
        let expected: Vec<String> = (0..100).map(line).collect();
        let expected: Vec<&str> = expected.iter().map(String::as_str).collect();
        cluster.everybody_has(&expected).await;
        assert!(cluster.node(2).metrics().log_start > 0, "it was given a snapshot, not the log");

        assert!(matches!(cluster.node(2).remove(9).await, Err(Error::Members(_))));
        let leader = cluster.leader();
        cluster.node(leader).leave().await?;
        cluster.drop(leader);
        let rest = cluster.up_ids();
        cluster.node(rest[0]).propose("after").await?;
        eventually("two members", || rest.iter().all(|id| cluster.node(*id).metrics().members.len() == 2));
        Ok(())
    })
    .await;
}

/// Each FetchSnapshot response carries 1 MiB.
#[tokio::test]
async fn large_snapshot_is_fetched_in_chunks() {
    let mut cluster = Cluster::new(2);
    let founders = cluster.members[..1].to_vec();
    let mut first = cluster.settings(1).members(founders.clone());
    first.snapshot_after_bytes = 3 << 20;
    cluster.up_with(1, first);
    let lines: Vec<String> = (0..34).map(|i| format!("{i:04} ").repeat(20_000)).collect();
    for line in &lines {
        cluster.node(1).propose(line.clone()).await.expect("applied");
    }
    eventually("a snapshot", || cluster.node(1).metrics().snapshot > 0);
    let settings = cluster.settings(2).members(founders);
    cluster.up_with(2, settings);
    assert_eq!(cluster.node(2).read(|journal| journal.0 == lines).await, Ok(true));
    let metrics = cluster.node(2).metrics();
    assert!(metrics.log_start > 0 && metrics.commands_applied < 4, "it was given the snapshot: {metrics:?}");
}
