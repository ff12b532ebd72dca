//! openraft: its members in this process, with messages over TCP.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::error::{InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, Config, Raft, RaftNetwork, RaftNetworkFactory, SnapshotPolicy};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::measure::{self, Done};
use crate::net;
use crate::openraft_store::{Log, Machine, Types, encode};

#[derive(Serialize, Deserialize)]
enum Rpc {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
    Snapshot(InstallSnapshotRequest<Types>),
}

/// A connection to another member, made when it is needed.
struct Connection {
    port: u16,
    stream: Option<BufReader<TcpStream>>,
}

struct Connections(Vec<u16>);

impl RaftNetworkFactory<Types> for Connections {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Connection {
        Connection { port: self.0[target as usize], stream: None }
    }
}

impl Connection {
    async fn exchange<T: DeserializeOwned>(&mut self, rpc: &Rpc) -> std::io::Result<T> {
        // Take the stream, so that the next call reconnects after an error.
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => net::connect(self.port).await?,
        };
        net::send(&mut stream, &encode(rpc)).await?;
        let response = net::receive(&mut stream).await?;
        self.stream = Some(stream);
        postcard::from_bytes(&response).map_err(std::io::Error::other)
    }

    async fn call<T: DeserializeOwned, E: std::error::Error>(
        &mut self,
        rpc: Rpc,
    ) -> Result<T, RPCError<u64, BasicNode, E>> {
        self.exchange(&rpc).await.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }
}

impl RaftNetwork<Types> for Connection {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        self.call(Rpc::Append(request)).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        self.call(Rpc::Vote(request)).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RPCError<u64, BasicNode, RaftError<u64, InstallSnapshotError>>>
    {
        self.call(Rpc::Snapshot(request)).await
    }
}

async fn serve(listener: TcpListener, raft: Raft<Types>) {
    let mut connections = tokio::task::JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let (raft, mut stream) = (raft.clone(), BufReader::with_capacity(1 << 16, stream));
        connections.spawn(async move {
            stream.get_ref().set_nodelay(true)?;
            loop {
                let rpc = net::receive(&mut stream).await?;
                // Without a response, the peer retries.
                let response = match postcard::from_bytes(&rpc).map_err(std::io::Error::other)? {
                    Rpc::Append(request) => {
                        raft.append_entries(request).await.map(|response| encode(&response)).ok()
                    }
                    Rpc::Vote(request) => raft.vote(request).await.map(|response| encode(&response)).ok(),
                    Rpc::Snapshot(request) => {
                        raft.install_snapshot(request).await.map(|response| encode(&response)).ok()
                    }
                };
                let Some(response) = response else { return std::io::Result::Ok(()) };
                net::send(&mut stream, &response).await?;
            }
        });
    }
}

struct Member {
    log: Log,
    machine: Machine,
    running: Option<(Raft<Types>, JoinHandle<()>)>,
}

pub struct Cluster {
    ports: Vec<u16>,
    members: Vec<Member>,
}

pub async fn start(place: &Path) -> Done<Cluster> {
    let ports = net::free_ports(3)?;
    let open = |id: usize| {
        let log = Log::open(&place.join(id.to_string()))?;
        Done::Ok(Member { log, machine: Machine::default(), running: None })
    };
    let mut cluster = Cluster { members: (0..3).map(open).collect::<Done<_>>()?, ports };
    for id in 0..3 {
        cluster.begin(id).await?;
    }
    let members: BTreeMap<u64, BasicNode> = (0..3).map(|id| (id, BasicNode::default())).collect();
    let first = cluster.members[0].running.as_ref().ok_or("it was just started")?;
    first.0.initialize(members).await?;
    Ok(cluster)
}

impl Cluster {
    async fn begin(&mut self, id: usize) -> Done {
        let config = Config { snapshot_policy: SnapshotPolicy::Never, ..Config::default() }.validate()?;
        let Member { log, machine, running } = &mut self.members[id];
        let network = Connections(self.ports.clone());
        let raft = Raft::new(id as u64, Arc::new(config), network, log.clone(), machine.clone()).await?;
        let listener = TcpListener::bind(("127.0.0.1", self.ports[id])).await?;
        *running = Some((raft.clone(), tokio::spawn(serve(listener, raft))));
        Ok(())
    }

    fn leader(&self) -> Option<usize> {
        let leads = |member: &Member| {
            let metrics = member.running.as_ref().map(|(raft, _)| raft.metrics().borrow().clone());
            metrics.is_some_and(|metrics| metrics.current_leader == Some(metrics.id))
        };
        self.members.iter().position(leads)
    }
}

#[derive(Clone)]
pub struct Writer(Raft<Types>);

impl measure::Writer for Writer {
    async fn write(&self, command: Vec<u8>) -> Done {
        self.0.client_write(String::from_utf8(command)?).await?;
        Ok(())
    }
}

impl measure::Cluster for Cluster {
    type Writer = Writer;

    async fn writer(&mut self) -> Done<Writer> {
        loop {
            if let Some((raft, _)) = self.leader().and_then(|leader| self.members[leader].running.as_ref()) {
                return Ok(Writer(raft.clone()));
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    async fn lose_leader(&mut self) -> Done {
        let leader = self.leader().ok_or("no leader")?;
        if let Some((raft, serving)) = self.members[leader].running.take() {
            serving.abort();
            tokio::spawn(async move { raft.shutdown().await });
        }
        Ok(())
    }

    async fn restore(&mut self) -> Done {
        for id in 0..3 {
            if self.members[id].running.is_none() {
                sleep(Duration::from_millis(200)).await;
                self.begin(id).await?;
            }
        }
        // Long enough to fetch what it has missed.
        sleep(Duration::from_secs(1)).await;
        Ok(())
    }
}
