//! Apache Kafka's `LogCompactionTester`, which writes and deletes keys and verifies the last value of each.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{TIMEOUT, quick};
use crate::peers;
use crate::process;
use crate::server::{Server, Site, System};

const MESSAGES: u32 = 400_000;
/// Each key is written ten times.
const DUPLICATES: u32 = 10;

pub fn run(system: System) -> Result<()> {
    // The tester creates its own topic and sets only the cleanup policy.
    let site = quick(Site::fresh(&format!("it-compaction-tester-{system:?}"))?)
        .with("log.segment.bytes", "1048576")
        .with("log.cleaner.min.cleanable.ratio", "0.01");
    let server = Server::start(system, &site)?;
    let jars = peers::tester()?;
    let mut java = Command::new(jars.java());
    java.args(["-Xmx512M", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", &jars.class_path()]);
    java.arg(format!("-Djava.io.tmpdir={}", site.dir.display())).arg("kafka.tools.LogCompactionTester");
    java.args(["--bootstrap-server", &site.bootstrap(), "--messages", &MESSAGES.to_string()]);
    java.args(["--duplicates", &DUPLICATES.to_string(), "--percent-deletes", "20"]);
    java.args(["--compression-type", "lz4", "--sleep", "15"]);
    let output = process::checked(&mut java, TIMEOUT)?;
    ensure!(
        output.contains(" 0 mismatches.") && output.contains("Data verification is completed"),
        "{output}"
    );
    // "400000 rows of data produced, 78636 rows of data consumed (80.3% reduction)."
    let left = output.split(" rows of data produced, ").nth(1).and_then(|rest| rest.split(' ').next());
    let left: u32 = left.with_context(|| output.clone())?.parse()?;
    ensure!(left < MESSAGES / 2, "{left} of {MESSAGES} records were left: the log was hardly compacted");
    server.stop().map(drop)
}
