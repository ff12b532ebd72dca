//! The cluster part of a debug bundle: the output of the standard commands, whose formats the reader already
//! knows.

use std::process::{Command, Stdio};
use std::thread;

use super::Part;
use crate::native::{COMMAND_CONFIG_FILE, notices, runtime, status};

/// File names and the commands that produce them. Never add a command that prints records or delegation
/// tokens, or `doctor --config`, which names the users with guessable passwords.
const COMMANDS: [(&str, &str); 14] = [
    ("status.json", "status --json"),
    ("doctor.txt", "doctor"),
    ("tier.txt", "tier status"),
    ("groups.txt", "group list"),
    ("topics.txt", "kafka-topics --describe"),
    ("quorum.txt", "kafka-metadata-quorum describe --replication"),
    ("features.txt", "kafka-features describe"),
    ("log-dirs.txt", "kafka-log-dirs --describe"),
    ("reassignments.txt", "kafka-reassign-partitions --list"),
    ("transactions.txt", "kafka-transactions list"),
    ("acls.txt", "kafka-acls --list"),
    ("configs-of-brokers.txt", "kafka-configs --describe --entity-type brokers --all"),
    ("configs-of-users.txt", "kafka-configs --describe --entity-type users"),
    ("configs-of-clients.txt", "kafka-configs --describe --entity-type clients"),
];

/// Collects the cluster's files. The commands run concurrently, so one that waits for a failed node delays no
/// other.
pub(super) fn parts(bootstrap: &str) -> Vec<Part> {
    let mut parts = match metrics(bootstrap) {
        Ok(parts) => parts,
        Err(why) => return vec![Part::new("cluster", Err(why))],
    };
    thread::scope(|scope| {
        let running =
            COMMANDS.map(|(name, line)| (name, scope.spawn(move || command_output(line, bootstrap))));
        parts.extend(running.map(|(name, command)| {
            let text =
                command.join().unwrap_or_else(|_| Err("the thread running the command panicked".to_owned()));
            Part::new(format!("cluster/{name}"), text)
        }));
    });
    parts
}

/// Fetches each broker's metrics. Fails if the cluster is unreachable.
fn metrics(bootstrap: &str) -> Result<Vec<Part>, String> {
    runtime()?.block_on(async {
        let cluster = status::connect(bootstrap).await.map_err(|error| error.to_string())?;
        let metrics_by_broker = notices::metrics_of_all(&cluster).await;
        cluster.close();
        Ok(metrics_by_broker
            .into_iter()
            .map(|(id, text)| Part::new(format!("cluster/metrics-{id}.txt"), text))
            .collect())
    })
}

/// Runs a command and returns its stdout and stderr. Returns stderr as the error if it failed with empty
/// stdout.
fn command_output(line: &str, bootstrap: &str) -> Result<String, String> {
    let mut words = line.split(' ');
    let mut command = Command::new(std::env::current_exe().map_err(|error| error.to_string())?);
    command.args(words.next()).stdin(Stdio::null());
    let mut connection_args =
        vec![if line.starts_with("kafka-") { "--bootstrap-server" } else { "--bootstrap" }, bootstrap];
    connection_args.extend(COMMAND_CONFIG_FILE.get().into_iter().flat_map(|file| ["--command-config", file]));
    // Kafka's tools take the connection options before the subcommand; the native commands take them after
    // it.
    if line.starts_with("kafka-") {
        command.args(connection_args).args(words);
    } else {
        command.args(words).args(connection_args);
    }
    let output = command.output().map_err(|error| error.to_string())?;
    let [out, err] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    if out.is_empty() && !output.status.success() { Err(err) } else { Ok(out + &err) }
}
