//! The connection to the Go program in `programs/chaos`, which runs the workloads and sends admin requests.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail};

use super::node::Node;
use super::round::Settings;

pub const HISTORY_FILE: &str = "history.txt";
pub const LOG_FILE: &str = "clients.log";

/// Dropping the client kills its process.
pub struct Client(Mutex<(Child, BufReader<ChildStdout>)>);

impl Client {
    /// Starts the program, which writes its history and its log into `dir`.
    pub fn start(settings: &Settings, dir: &Path, nodes: &[Node]) -> Result<Client> {
        let bootstrap: Vec<String> = nodes.iter().map(|node| node.address.to_string()).collect();
        let mut command = Command::new(settings.client);
        let weakening = settings.weakening;
        command.args(settings.spare_acks_1.then_some("-spare-acks1"));
        command.args(["-bootstrap", &bootstrap.join(","), "-history"]).arg(dir.join(HISTORY_FILE));
        command.args(weakening.acks_1.then_some("-acks1")).args(weakening.unclean.then_some("-unclean"));
        // The workloads are light, and idle threads of Go's scheduler would take CPU time from the nodes.
        command.env("GOMAXPROCS", "1");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(File::create(dir.join(LOG_FILE))?);
        let mut child = command.spawn().context("failed to start the client program")?;
        let responses = BufReader::new(child.stdout.take().context("the client has no standard output")?);
        Ok(Client(Mutex::new((child, responses))))
    }

    /// Sends a command and returns its response. The program bounds the time of every command.
    pub fn call(&self, command: &str) -> Result<String> {
        let (child, responses) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let input = child.stdin.as_mut().context("the client has no standard input")?;
        let mut response = String::new();
        writeln!(input, "{command}")
            .and_then(|()| responses.read_line(&mut response))
            .with_context(|| format!("the client program exited; see {LOG_FILE}"))?;
        match response.split_once(' ') {
            Some(("ok", rest)) => Ok(rest.trim().to_owned()),
            Some((_, error)) => bail!("'{command}' failed: {}", error.trim()),
            None => bail!("the client program exited during '{command}'; see {LOG_FILE}"),
        }
    }

    /// Sends a command whose response is a list of `KEY=VALUE`.
    pub fn table(&self, command: &str) -> Result<BTreeMap<String, String>> {
        let response = self.call(command)?;
        let pairs = response.split_whitespace().filter_map(|pair| pair.split_once('='));
        Ok(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let (child, _) = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        let _ = child.kill();
        let _ = child.wait();
    }
}
