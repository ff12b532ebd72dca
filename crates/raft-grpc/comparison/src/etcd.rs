//! etcd: three processes, with writes sent to the leader over gRPC.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use prost::Message;
use tokio::time::sleep;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::measure::{self, Done};
use crate::net;

#[derive(Clone, PartialEq, Message)]
struct Put {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Status {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Nothing {}

struct Member {
    command: Command,
    process: Option<Child>,
    channel: Channel,
}

pub struct Cluster(Vec<Member>);

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.0.iter_mut().filter_map(|member| member.process.as_mut()) {
            // The process may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

pub fn start(place: &Path) -> Done<Cluster> {
    let program = std::env::var_os("ETCD").map_or_else(|| PathBuf::from("etcd"), PathBuf::from);
    let ports = net::free_ports(6)?;
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let peers: Vec<String> = (0..3).map(|id| format!("m{id}={}", url(ports[3 + id]))).collect();
    let mut cluster = Cluster(Vec::new());
    for id in 0..3 {
        let (client, peer) = (url(ports[id]), url(ports[3 + id]));
        let mut command = Command::new(&program);
        command.args(["--name", &format!("m{id}"), "--log-level", "fatal"]);
        command.arg("--data-dir").arg(place.join(id.to_string()));
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &peers.join(","), "--initial-cluster-state", "new"]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = Some(command.spawn().map_err(|error| format!("{}: {error}", program.display()))?);
        cluster.0.push(Member { command, process, channel: Endpoint::from_shared(client)?.connect_lazy() });
    }
    Ok(cluster)
}

async fn call<A, B>(channel: &Channel, path: &'static str, rpc: A) -> Done<B>
where
    A: Message + 'static,
    B: Message + Default + 'static,
{
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await?;
    let codec = ProstCodec::<A, B>::default();
    let response = grpc.unary(tonic::Request::new(rpc), PathAndQuery::from_static(path), codec).await?;
    Ok(response.into_inner())
}

impl Cluster {
    async fn leader(&self) -> Option<usize> {
        for (id, member) in self.0.iter().enumerate().filter(|(_, member)| member.process.is_some()) {
            let status =
                call::<_, Status>(&member.channel, "/etcdserverpb.Maintenance/Status", Nothing {}).await;
            if status.is_ok_and(|it| it.leader != 0 && it.header.is_some_and(|of| of.member_id == it.leader))
            {
                return Some(id);
            }
        }
        None
    }
}

#[derive(Clone)]
pub struct Writer(Channel);

impl measure::Writer for Writer {
    async fn write(&self, command: Vec<u8>) -> Done {
        let put = Put { key: b"key".to_vec(), value: command };
        call::<_, Nothing>(&self.0, "/etcdserverpb.KV/Put", put).await.map(drop)
    }
}

impl measure::Cluster for Cluster {
    type Writer = Writer;

    async fn writer(&mut self) -> Done<Writer> {
        loop {
            if let Some(leader) = self.leader().await {
                return Ok(Writer(self.0[leader].channel.clone()));
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    async fn lose_leader(&mut self) -> Done {
        let leader = self.leader().await.ok_or("no leader")?;
        if let Some(mut process) = self.0[leader].process.take() {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }

    async fn restore(&mut self) -> Done {
        for member in self.0.iter_mut().filter(|member| member.process.is_none()) {
            member.process = Some(member.command.spawn()?);
        }
        // Long enough to fetch what it has missed.
        sleep(Duration::from_secs(2)).await;
        Ok(())
    }
}
