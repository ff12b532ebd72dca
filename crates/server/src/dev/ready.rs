//! Announces that the cluster is ready: with a line of text or JSON, and optionally with a file.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use serde::{Serialize, Serializer};

/// The format of standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// A banner whose last line is `ready HOST:PORT,...`.
    Text,
    /// One line of JSON when the cluster is ready, and one in response to each command.
    Json,
}

/// The state of the cluster in the JSON output.
#[derive(Serialize)]
pub(super) struct ClusterState<'a> {
    #[serde(rename = "bootstrap_servers")]
    pub(super) bootstrap: &'a str,
    pub(super) cluster_id: &'a str,
    pub(super) nodes: Vec<NodeState<'a>>,
    #[serde(serialize_with = "serialize_path")]
    pub(super) dir: &'a Path,
    /// The URLs of all brokers' schema registries, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema_registry_url: Option<String>,
    /// The URLs of all brokers' HTTP APIs, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) http_url: Option<String>,
}

/// The state of a node in the JSON output.
#[derive(Serialize)]
pub(super) struct NodeState<'a> {
    pub(super) id: i32,
    /// `running`, `paused` or `ended`.
    pub(super) state: &'static str,
    pub(super) pid: Option<u32>,
    pub(super) port: Option<u16>,
    pub(super) controller_port: Option<u16>,
    pub(super) operations_port: Option<u16>,
    #[serde(serialize_with = "serialize_path")]
    pub(super) dir: &'a Path,
}

/// A line of JSON output: the cluster's state, and the process id and version of `ottla dev`.
#[derive(Serialize)]
struct ReadyLine<'a> {
    #[serde(flatten)]
    cluster_state: &'a ClusterState<'a>,
    pid: u32,
    version: &'static str,
}

/// A line of JSON output that reports a failed command.
#[derive(Serialize)]
struct ErrorLine<'a> {
    error: &'a str,
}

/// Serializes a path, replacing bytes that are not UTF-8.
fn serialize_path<S: Serializer>(path: &&Path, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&path.display())
}

/// The notifier for readiness. Dropping it deletes the ready file.
pub(super) struct Ready {
    file: Option<PathBuf>,
    format: Format,
}

impl Ready {
    /// Deletes the ready file of an earlier run, which would announce readiness too early.
    pub(super) fn new(file: Option<&Path>, format: Format) -> Result<Ready, String> {
        let Some(file) = file else { return Ok(Ready { file: None, format }) };
        let file = std::path::absolute(file).map_err(|error| format!("--ready-file: {error}"))?;
        match std::fs::remove_file(&file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("--ready-file {}: {error}", file.display()))
            }
            _ => Ok(Ready { file: Some(file), format }),
        }
    }

    /// Announces that the cluster is ready. The file is written atomically.
    pub(super) fn announce(&self, cluster_state: &ClusterState<'_>) -> Result<(), String> {
        if let Some(file) = &self.file {
            let mut new = file.clone().into_os_string();
            new.push(".new");
            let written = std::fs::write(&new, format!("{}\n", cluster_state.bootstrap));
            written
                .and_then(|()| std::fs::rename(&new, file))
                .map_err(|error| format!("--ready-file {}: {error}", file.display()))?;
        }
        match self.format {
            Format::Text => outln!("ready {}", cluster_state.bootstrap),
            Format::Json => print_json(&ReadyLine {
                cluster_state,
                pid: std::process::id(),
                version: env!("CARGO_PKG_VERSION"),
            }),
        }
        Ok(())
    }
}

/// Prints a JSON error in response to a command.
pub(super) fn report_error(why: &str) {
    print_json(&ErrorLine { error: why });
}

/// Prints a line of JSON. Write errors are ignored, so that the cluster keeps running if the reader has
/// exited.
fn print_json(line: &impl Serialize) {
    let _ = write(&mut io::stdout().lock(), line);
}

fn write(out: &mut impl Write, line: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, line)?;
    writeln!(out)?;
    out.flush()
}

impl Drop for Ready {
    fn drop(&mut self) {
        if let Some(file) = &self.file {
            let _ = std::fs::remove_file(file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_output_is_one_line() {
        let node = NodeState {
            id: 1,
            state: "paused",
            pid: Some(7),
            port: Some(9092),
            controller_port: Some(9093),
            operations_port: None,
            dir: Path::new("/d/1"),
        };
        let cluster_state = ClusterState {
            bootstrap: "localhost:9092",
            cluster_id: "c",
            nodes: vec![node],
            dir: Path::new("/d"),
            schema_registry_url: None,
            http_url: None,
        };
        let mut out = Vec::new();
        write(&mut out, &ReadyLine { cluster_state: &cluster_state, pid: 5, version: "0" }).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            concat!(
                r#"{"bootstrap_servers":"localhost:9092","cluster_id":"c","nodes":[{"id":1,"state":"paused","pid":7,"#,
                r#""port":9092,"controller_port":9093,"operations_port":null,"dir":"/d/1"}],"dir":"/d","pid":5,"version":"0"}"#,
                "\n"
            )
        );
    }
}
