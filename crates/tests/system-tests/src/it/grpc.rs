//! Tests the operations port with the Python gRPC client, which learns the message types through server
//! reflection.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Background;
use super::ops::node_with_records;
use crate::machine::Need;
use crate::server::System;
use crate::tally::Tally;
use crate::{batch, process};

/// Runs the group `grpc`.
pub fn run(tally: &mut Tally, _: System) {
    tally.check("gRPC: health, reflection, and the cluster as it changes", || {
        let (server, port) = node_with_records("it-grpc")?;
        open(server.site.port, port)
    });
}

/// Starts `watch.py` with these options. `name` distinguishes concurrent watchers.
fn watch(port: u16, name: &str, options: &[&str]) -> Result<Background> {
    let sources = process::root().join("crates/tests/system-tests/programs/grpc");
    let python = Need::Python.require()?;
    let python =
        crate::install::python_environment("python-grpc", &python, &sources.join("requirements.txt"))?;
    let mut command = Command::new(python);
    command.arg("-B").arg(sources.join("watch.py")).arg(format!("localhost:{port}")).args(options);
    Background::spawn(&mut command, process::scratch(&format!("grpc-{name}"))?.join("out"))
}

/// Tests health, reflection and the cluster watch on a node without authentication.
fn open(at: u16, port: u16) -> Result<()> {
    let mut sees = watch(port, "open", &[])?;
    sees.until("that was change 1\n")?;
    let text = sees.text();
    for service in ["", "liveness", "readiness", "broker", "controller", "ottla.ops.v1.Cluster"] {
        ensure!(text.contains(&format!("health of '{service}': SERVING\n")), "{service}: {text}");
    }
    ensure!(text.contains("health of 'other': NOT_FOUND\n"), "{text}");
    ensure!(text.contains("\"name\": \"letters\""), "{text}");
    ensure!(
        text.contains("services: grpc.health.v1.Health ") && text.contains(" ottla.ops.v1.Cluster\n"),
        "{text}"
    );
    batch::create_topic(at, "by-grpc", 1)?;
    sees.until("\"name\": \"by-grpc\"")?;
    let text = sees.text();
    let change = text.lines().find(|line| line.contains("by-grpc")).context("a change")?;
    ensure!(!change.contains("letters"), "a change repeats unchanged topics: {change}");
    Ok(())
}

/// Tests a node with authentication: `admin` can see the topic `hidden`, and `alice` cannot. Both are
/// `USER:PASSWORD`.
pub(super) fn secured(
    port: u16,
    ca: &Path,
    [alice, admin]: [&str; 2],
    (shown, hidden): (&str, &str),
) -> Result<()> {
    let topic = |name: &str| format!("\"name\": \"{name}\"");
    for (name, options) in [("nobody", &[][..]), ("guessed", &["--login", "alice:guess"])] {
        let mut sees = watch(port, name, options)?;
        sees.until("refused: UNAUTHENTICATED ")?;
        let text = sees.text();
        ensure!(text.contains("health of '': SERVING\n"), "probes have no password: {text}");
        ensure!(!text.contains("services:") && !text.contains(shown), "{text}");
    }
    let ca = ca.display().to_string();
    for (name, login, tls) in
        [("alice", alice, &[][..]), ("alice-tls", alice, &["--ca", &ca]), ("admin", admin, &["--ca", &ca])]
    {
        let mut sees = watch(port, name, &[&["--login", login], tls].concat())?;
        sees.until("that was change 1\n")?;
        let text = sees.text();
        let (sees_shown, sees_hidden) = (text.contains(&topic(shown)), text.contains(&topic(hidden)));
        ensure!(sees_shown && sees_hidden == (login == admin), "{name}: {text}");
    }
    Ok(())
}
