//! Measures the startup and shutdown times of clusters: `cargo run --release -p ottla-testing --example
//! start`.

use std::time::Instant;

use ottla_testing::{Cluster, Error};

fn main() -> Result<(), Error> {
    for nodes in [1, 3] {
        let mut times = Vec::new();
        for _ in 0..20 {
            let begun = Instant::now();
            let cluster = Cluster::start(nodes)?;
            let ready = begun.elapsed();
            drop(cluster);
            times.push((ready, begun.elapsed() - ready));
        }
        times.sort();
        let (ready, gone) = times[times.len() / 2];
        println!(
            "{nodes} nodes: ready after {ready:.1?} (at most {:.1?}), dropped in {gone:.1?}",
            times[19].0
        );
    }
    Ok(())
}
