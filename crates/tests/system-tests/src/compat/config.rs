//! `cargo xtask compat config`: compares the table of configuration keys, the `.properties` parser and the
//! config API responses with Apache Kafka's classes and a running broker. The comparisons are tests of the
//! config crate; this module provides the jars.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::peers;
use crate::process;
use crate::tally::Tally;

/// Runs the test.
pub fn run() -> Result<()> {
    let jars = peers::install()?;
    let mut path = vec![jars.jdk.join("bin")];
    path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    let path = std::env::join_paths(path)?;
    let mut tally = Tally::new("compat config");
    for test in ["table_vs_jar", "files_vs_jar", "answers_vs_broker"] {
        tally.check(test, || {
            let mut cargo: Command = process::cargo();
            cargo.args(["test", "--quiet", "--workspace", "--test", "it", "--", "--ignored", test]);
            cargo.env("KAFKA_LIBS", &jars.dir).env("JAVA_HOME", &jars.jdk).env("PATH", &path);
            let text = process::checked(&mut cargo, Duration::from_secs(3600))?;
            ensure!(text.contains("1 passed") || text.contains("2 passed"), "no test ran: {text}");
            Ok(())
        });
    }
    tally.close()
}
