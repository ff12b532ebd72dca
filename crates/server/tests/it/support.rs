//! Processes, commands and HTTP requests that several tests use.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::{Cluster, Topology};

pub(crate) const OTTLA: &str = env!("CARGO_BIN_EXE_ottla");
pub(crate) const LIMIT: Duration = Duration::from_secs(60);

/// A child process that is killed when it is dropped.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts all nodes of a temporary cluster and waits until they are ready.
pub(crate) fn ready_cluster(topology: Topology) -> Result<Cluster> {
    let mut cluster = Cluster::ephemeral(OTTLA, topology)?;
    cluster.start_all()?;
    cluster.wait_ready(LIMIT)?;
    Ok(cluster)
}

/// Runs `ottla` against a cluster, with `input` as its standard input.
pub(crate) fn output(bootstrap: &str, words: &[&str], input: &[u8]) -> Result<Output> {
    let mut command = Command::new(OTTLA);
    command.args(words).env("OTTLA_BOOTSTRAP", bootstrap);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    child.stdin.take().context("piped")?.write_all(input)?;
    Ok(child.wait_with_output()?)
}

/// Runs a command that must succeed and returns its standard output.
pub(crate) fn output_text(bootstrap: &str, words: &[&str], input: &[u8]) -> Result<String> {
    let output = output(bootstrap, words, input)?;
    let text = String::from_utf8(output.stdout)?;
    ensure!(output.status.success(), "{words:?}: {}{text}", String::from_utf8_lossy(&output.stderr));
    Ok(text)
}

/// Sends a request such as `GET /metrics` with one more header, and returns the complete response.
pub(crate) fn http(address: &str, request: &str, header: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(LIMIT))?;
    let head = format!("{request} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{header}\r\n\r\n");
    stream.write_all(head.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Returns the address of a node's operations port, as the node has logged it.
pub(crate) fn ops_address(cluster: &Cluster, id: i32) -> Result<String> {
    let log = cluster.node(id).log();
    let url = log.rsplit_once("metrics and health at http://").context("a port")?.1;
    Ok(url.split('/').next().context("an address")?.to_owned())
}

/// Returns a node's response to `/metrics` with the given query string.
pub(crate) fn metrics(cluster: &Cluster, id: i32, query: &str) -> Result<String> {
    http(&ops_address(cluster, id)?, &format!("GET /metrics{query}"), "Accept: */*")
}
