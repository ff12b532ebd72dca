//! Benchmarks three members on this machine: writes per second, p99 latency and failover time. A write counts
//! once two members have fsynced it.
//!
//!   cargo bench -p ottla-raft-grpc
//!
//! `OTTLA_BENCH_SECONDS` is the duration of each load (default 5). The logs are in `TMPDIR`, which must be on
//! a real disk. `comparison` runs openraft, raft-rs and etcd under the same load.

#![allow(missing_docs, unreachable_pub)]

mod measure;
mod ottla;

#[tokio::main]
async fn main() -> measure::Done {
    measure::head();
    measure::row("ottla-raft-grpc", ottla::Cluster::start()?).await
}
