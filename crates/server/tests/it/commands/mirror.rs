//! `ottla mirror` with commands that are repeated, swapped or out of order.

use std::time::Instant;

use anyhow::{Result, ensure};
use ottla_local_cluster::Topology;

use super::Dev;
use crate::support::{LIMIT, output_text, ready_cluster};

impl Dev {
    fn mirror(&self, line: &str) -> Result<String> {
        self.output_text(&format!("mirror {line}").split(' ').collect::<Vec<_>>(), b"")
    }

    fn mirror_fails(&self, line: &str, words: &str) -> Result<()> {
        let output = self.run(&format!("mirror {line}").split(' ').collect::<Vec<_>>(), b"")?;
        let text = String::from_utf8(output.stderr)?;
        ensure!(
            !output.status.success() && text.contains(words),
            "{line} ended with {}: {text}",
            output.status
        );
        Ok(())
    }

    fn write(&self, value: &str) -> Result<()> {
        self.output_text(&["produce", "-t", "orders"], format!("{value}\n").as_bytes()).map(drop)
    }
}

#[test]
fn an_outdated_switch_is_refused() -> Result<()> {
    let (first, second) = (Dev::start()?, Dev::start()?);
    let tail = first.dir.path().join("tail");
    let failback =
        |from: &Dev| format!("failback dr --source {} --save-tail {} --yes", from.bootstrap, tail.display());
    first.output_text(&["topic", "create", "orders", "-p", "1"], b"")?;
    first.write("one")?;
    second.mirror(&format!("create dr --source {}", first.bootstrap))?;
    second.mirror("status dr --wait 60")?;
    second.mirror("failover dr --yes")?;
    second.mirror_fails("promote dr --yes", "was failed over")?;
    second.mirror_fails(&failback(&first), "has taken over as --source")?;

    std::fs::write(&tail, "a file in place of the directory")?;
    first.mirror_fails(&failback(&second), "failed to write")?;
    first.write("stray")?;
    std::fs::remove_file(&tail)?;
    first.output_text(&["topic", "create", "late"], b"")?;
    let done = first.mirror(&failback(&second))?;
    ensure!(done.contains("late was not released"), "{done}");

    // A mirror that is created again does not know which release it continues.
    first.mirror("delete dr --yes")?;
    first.mirror(&format!("create dr --source {}", second.bootstrap))?;
    first.mirror("promote dr --yes")?;
    first.write("two")?;
    second.mirror_fails("failover dr --yes", "orders is frozen")?;
    first.mirror_fails(&failback(&second), "has taken over again")?;
    first.mirror("delete dr --yes")?;
    first.mirror_fails(&failback(&second), "is no longer the primary")?;
    ensure!(first.output_text(&["consume", "-t", "orders", "-e"], b"")? == "one\ntwo\n");

    drop(first);
    let done = second.mirror(&format!("unfence dr --source {} --yes", second.bootstrap))?;
    ensure!(done.contains("orders"), "{done}");
    Ok(())
}

#[test]
fn a_stopped_broker_does_not_lower_the_replication_factor() -> Result<()> {
    let (source, mut cluster) = (Dev::start()?, ready_cluster(Topology::split(3, 1))?);
    cluster.stop(3, LIMIT)?;
    let bootstrap = cluster.bootstrap();
    output_text(&bootstrap, &["mirror", "create", "dr", "--source", &source.bootstrap], b"")?;
    let words = ["kafka-topics", "--bootstrap-server", &bootstrap, "--describe"];
    let start = Instant::now();
    loop {
        let topics = output_text(&bootstrap, &words, b"")?;
        if topics.contains("__ottla_mirror.dr") || start.elapsed() > LIMIT {
            ensure!(topics.contains("ReplicationFactor: 3"), "{topics}");
            return Ok(());
        }
    }
}
