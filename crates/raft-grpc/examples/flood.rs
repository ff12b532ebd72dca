//! Sends a million concurrent proposals to the leader, and then to a follower, with default settings. Each
//! must be applied or rejected as busy, and no election may occur.
//!
//! `flood [PROPOSALS]`, in an optimised build.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::time::Instant;

use ottla_raft_grpc::{Error, Node, Settings, StateMachine};
use tokio::sync::watch;
use tokio::task::JoinSet;

type Done<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[derive(Default)]
struct Count(u64);

impl StateMachine for Count {
    fn apply(&mut self, _: &[u8]) -> Vec<u8> {
        self.0 += 1;
        Vec::new()
    }
    fn snapshot(&self, into: &mut dyn Write) -> io::Result<()> {
        into.write_all(&self.0.to_be_bytes())
    }
    fn restore(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes)?;
        self.0 = u64::from_be_bytes(bytes);
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Done {
    let proposals = std::env::args().nth(1).map_or(Ok(1_000_000), |count| count.parse())?;
    let directory = tempfile::tempdir()?;
    let listeners = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
    let addresses = listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string()));
    let members: Vec<(i32, String)> = (1..).zip(addresses.collect::<Done<Vec<_>>>()?).collect();
    let mut nodes = Vec::new();
    for ((id, address), listener) in members.iter().zip(listeners) {
        let path = directory.path().join(id.to_string());
        let mut settings = Settings::new("flood", *id, address, path).members(members.clone());
        settings.listener = Some(listener);
        nodes.push(Node::start(settings, Count::default())?);
    }
    nodes[0].propose("first").await?;
    let before = nodes[0].metrics();
    let leader = before.leader.ok_or("no leader")? as usize - 1;

    let mut expected = 1;
    for (name, at) in [("the leader", leader), ("another member", (leader + 1) % 3)] {
        let begun = Instant::now();
        let applied = flood(&nodes[at], proposals).await?;
        println!(
            "at {name}: {applied} applied, {} rejected as busy, in {:.1?}",
            proposals - applied,
            begun.elapsed()
        );
        expected += applied;
        for node in &nodes {
            let (count, now) = (node.read(|count| count.0).await?, node.metrics());
            if (count, now.leader, now.epoch) != (expected, before.leader, before.epoch) {
                return Err(
                    format!("{count} commands of {expected}; it was {before:?}, and is {now:?}").into()
                );
            }
        }
    }
    println!("member {} has led throughout, in epoch {}", leader + 1, before.epoch);
    Ok(())
}

/// Starts all proposals at the same moment. Returns how many were applied.
async fn flood(node: &Node<Count>, proposals: u64) -> Done<u64> {
    let (go, may_go) = watch::channel(false);
    let mut tasks = JoinSet::new();
    for _ in 0..proposals {
        let (node, mut may_go) = (node.clone(), may_go.clone());
        tasks.spawn(async move {
            let _ = may_go.changed().await;
            Box::pin(node.propose(&[7; 100][..])).await
        });
    }
    go.send_replace(true);
    let mut applied = 0;
    while let Some(result) = tasks.join_next().await {
        match result? {
            Ok(_) => applied += 1,
            Err(Error::Busy) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(applied)
}
