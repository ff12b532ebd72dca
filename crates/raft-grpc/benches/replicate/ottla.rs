//! Three members of this crate, each with its own directory, over gRPC.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::time::Duration;

use ottla_raft_grpc::{Node, Settings, StateMachine};
use tempfile::TempDir;

use crate::measure::{self, Done, Writer as _};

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

pub struct Cluster {
    directory: TempDir,
    members: Vec<(i32, String)>,
    nodes: Vec<Option<Node<Count>>>,
}

impl Cluster {
    pub fn start() -> Done<Cluster> {
        let listeners: Vec<TcpListener> =
            (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<_>>()?;
        let addresses = listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string()));
        let members = (1..).zip(addresses.collect::<Done<Vec<_>>>()?).collect();
        let mut cluster = Cluster { directory: tempfile::tempdir()?, members, nodes: Vec::new() };
        for (id, listener) in (1..).zip(listeners) {
            let node = cluster.begin(id, Some(listener))?;
            cluster.nodes.push(Some(node));
        }
        Ok(cluster)
    }

    fn begin(&self, id: i32, listener: Option<TcpListener>) -> Done<Node<Count>> {
        let address = self.members[id as usize - 1].1.clone();
        let path = self.directory.path().join(id.to_string());
        let mut settings = Settings::new("bench", id, address, path).members(self.members.clone());
        settings.listener = listener;
        Ok(Node::start(settings, Count::default())?)
    }

    fn leader(&self) -> Option<usize> {
        let leads =
            |node: &Option<Node<Count>>| node.as_ref().is_some_and(|it| it.metrics().role == "Leader");
        self.nodes.iter().position(leads)
    }
}

#[derive(Clone)]
pub struct Writer(Node<Count>);

impl measure::Writer for Writer {
    async fn write(&self, command: Vec<u8>) -> Done {
        self.0.propose(command).await?;
        Ok(())
    }
}

impl measure::Cluster for Cluster {
    type Writer = Writer;

    async fn writer(&mut self) -> Done<Writer> {
        loop {
            if let Some(node) = self.leader().and_then(|leader| self.nodes[leader].clone()) {
                return Ok(Writer(node));
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    async fn lose_leader(&mut self) -> Done {
        let leader = self.leader().ok_or("no leader")?;
        self.nodes[leader] = None;
        Ok(())
    }

    async fn restore(&mut self) -> Done {
        for id in 1..=3 {
            if self.nodes[id as usize - 1].is_none() {
                let node = self.begin(id, None)?;
                // It has caught up when it can read.
                node.read(|_| ()).await?;
                self.nodes[id as usize - 1] = Some(node);
            }
        }
        self.writer().await?.write(vec![b'x']).await
    }
}
