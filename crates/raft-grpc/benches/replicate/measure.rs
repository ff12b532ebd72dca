//! The load for every system, and its row in the results table.

use std::time::{Duration, Instant};

pub type Done<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Bytes of a command.
pub const COMMAND_BYTES: usize = 100;
/// The number of failovers to measure.
const FAILOVERS: usize = 5;

/// Three members with their logs on this disk.
pub trait Cluster {
    /// Writes to the leader.
    type Writer: Writer;

    /// Returns a writer for the current leader, once there is one.
    fn writer(&mut self) -> impl Future<Output = Done<Self::Writer>>;
    /// Stops the leader without a handover.
    fn lose_leader(&mut self) -> impl Future<Output = Done>;
    /// Restarts the stopped member and waits until it has caught up.
    fn restore(&mut self) -> impl Future<Output = Done>;
}

pub trait Writer: Clone + Send + 'static {
    /// Returns once the command is committed.
    fn write(&self, command: Vec<u8>) -> impl Future<Output = Done> + Send;
}

/// How long each load lasts.
pub fn seconds() -> u64 {
    std::env::var("OTTLA_BENCH_SECONDS").ok().and_then(|text| text.parse().ok()).unwrap_or(5)
}

pub fn head() {
    println!(
        "| | 1 writer: writes/s | p99 (ms) | 64 writers: writes/s | p99 (ms) | a lost leader is missed for (ms) |"
    );
    println!("| --- | --- | --- | --- | --- | --- |");
}

/// Measures a system, and prints its row.
pub async fn row(name: &str, mut cluster: impl Cluster) -> Done {
    let mut cells = Vec::new();
    for writers in [1, 64] {
        let writer = cluster.writer().await?;
        let (count, p99) = load(&writer, writers, Duration::from_secs(seconds())).await?;
        cells.push(format!("{:.0}", count as f64 / seconds() as f64));
        cells.push(format!("{p99:.1}"));
    }
    let mut missed = Vec::new();
    for _ in 0..FAILOVERS {
        cluster.writer().await?.write(vec![b'x'; COMMAND_BYTES]).await?;
        let since = Instant::now();
        cluster.lose_leader().await?;
        // The next write may go to a leader that is not ready yet and be lost.
        while cluster.writer().await?.write(vec![b'x'; COMMAND_BYTES]).await.is_err() {}
        missed.push(since.elapsed().as_millis());
        cluster.restore().await?;
    }
    missed.sort_unstable();
    cells.push(format!("{} ({} to {})", missed[FAILOVERS / 2], missed[0], missed[FAILOVERS - 1]));
    println!("| {name} | {} |", cells.join(" | "));
    Ok(())
}

/// Returns the number of writes and their p99 latency in milliseconds.
async fn load(writer: &impl Writer, writers: usize, time: Duration) -> Done<(usize, f64)> {
    let until = Instant::now() + time;
    let write = |_| {
        let writer = writer.clone();
        tokio::spawn(async move {
            let mut times = Vec::new();
            while Instant::now() < until {
                let since = Instant::now();
                writer.write(vec![b'x'; COMMAND_BYTES]).await?;
                times.push(since.elapsed());
            }
            Done::Ok(times)
        })
    };
    let tasks: Vec<_> = (0..writers).map(write).collect();
    let mut times = Vec::new();
    for task in tasks {
        times.extend(task.await??);
    }
    times.sort_unstable();
    Ok((times.len(), times[times.len() * 99 / 100].as_secs_f64() * 1000.0))
}
