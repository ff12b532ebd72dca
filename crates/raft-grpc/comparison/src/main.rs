//! `ottla-raft-grpc`, openraft, raft-rs and etcd in turn, each with three members on this machine whose votes and logs are on the disk.
//!
//! openraft and raft-rs are libraries, so they get a minimal host: one file for votes and log with group
//! commit, plaintext TCP, a no-op state machine, and a client in the leader's process. Their timeouts come
//! from their own examples.
//!
//! `ETCD` is the path of etcd if it is not on the PATH. `OTTLA_BENCH_SECONDS` is the duration of each load
//! (default 5). The logs are in `TMPDIR`.

mod etcd;
#[path = "../../benches/replicate/measure.rs"]
mod measure;
mod net;
mod openraft_cluster;
mod openraft_store;
#[path = "../../benches/replicate/ottla.rs"]
mod ottla;
mod raft_rs_cluster;
mod wal;

use measure::Done;

#[tokio::main]
async fn main() -> Done {
    let place = tempfile::tempdir()?;
    measure::head();
    measure::row("ottla-raft-grpc", ottla::Cluster::start()?).await?;
    measure::row("openraft 0.9", openraft_cluster::start(&place.path().join("openraft")).await?).await?;
    measure::row("raft-rs 0.7", raft_rs_cluster::start(&place.path().join("raft-rs"))?).await?;
    match etcd::start(&place.path().join("etcd")) {
        Ok(cluster) => measure::row("etcd", cluster).await?,
        Err(error) => println!("\netcd was not measured: {error} (ETCD=/path/to/etcd)"),
    }
    Ok(())
}
