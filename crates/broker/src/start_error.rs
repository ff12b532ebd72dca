//! Startup errors. Each message names the problem, its location and the next step. `Display` writes `FILE`
//! for the configuration file; [`StartError::message_with_file`] substitutes its real name.

mod remedies;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use ottla_config::NodeConfig;
use ottla_log::MetaProperties;
use ottla_log::fs::RealDisk;
use thiserror::Error;
use uuid::Uuid;

pub(crate) use remedies::{Remedies, VOTER_CHANGE};

/// A log directory that failed at startup. It stays offline until the next restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedDir {
    /// The configured path.
    pub path: PathBuf,
    /// The failed operation and its error.
    pub why: String,
}

/// The placeholder for the configuration file's name.
const FILE: &str = "FILE";
const ANOTHER_CLUSTER: &str = "belongs to another cluster (INCONSISTENT_CLUSTER_ID)";

/// The reason why a node failed to start. Nothing on disk has changed, apart from repairs by log recovery.
///
/// [`StartError::message_with_file`] gives a fuller message than `Display`.
#[derive(Debug, Error)]
pub enum StartError {
    /// A directory was never formatted.
    #[error("{}", not_formatted(path, None, FILE))]
    NotFormatted {
        /// The directory.
        path: PathBuf,
    },
    /// A directory cannot be opened, for example because another process has locked it.
    #[error("{0}")]
    Dir(ottla_log::DirError),
    /// A directory's `meta.properties` is invalid.
    #[error("{}/meta.properties: {why}\n    next: if the data is not needed, remove the directory and format it again", path.display())]
    MetaProperties {
        /// The directory.
        path: PathBuf,
        /// The problem with the file.
        why: String,
    },
    /// None of the directories can be used.
    #[error(
        "No readable meta.properties files found.{}\n    none of the log directories can be used, nothing was changed; next: look at the disks, or put back a copy of a directory",
        listed(failed)
    )]
    NoDirectory {
        /// Every directory, with its error.
        failed: Vec<FailedDir>,
    },
    /// The metadata log directory cannot be used. A node cannot run without it.
    #[error(
        "Encountered I/O error in metadata log directory {}. Cannot continue.\n    {}\n    nothing was changed; next: look at its disk, or put back a copy of this directory, or, if its data is not needed, format it again",
        .0.path.display(), .0.why
    )]
    MetadataDirectory(FailedDir),
    /// A metadata log was found outside `metadata.log.dir`.
    #[error(
        "Found unexpected metadata location in data directory `{}` (the configured metadata directory is {}).\n    next: set metadata.log.dir to the directory that contains the metadata log",
        path.display(), configured.display()
    )]
    MetadataElsewhere {
        /// The log that was found.
        path: PathBuf,
        /// The configured metadata log directory.
        configured: PathBuf,
    },
    /// A directory belongs to another node.
    #[error("{}", another_node(path, *stored, *configured, FILE))]
    NodeId {
        /// The directory.
        path: PathBuf,
        /// The id it was formatted for.
        stored: i32,
        /// The id in the configuration.
        configured: i32,
    },
    /// Two directories belong to different clusters.
    #[error("Mismatched cluster IDs between storage directories: {id} in {}, {other} in {}", path.display(), at.display())]
    ClusterIds {
        /// The first directory.
        path: PathBuf,
        /// The first directory's cluster id.
        id: String,
        /// The second directory's cluster id.
        other: String,
        /// The second directory.
        at: PathBuf,
    },
    /// Two directories have the same `directory.id`, so one is a copy of the other.
    #[error("{}: another log directory has the same directory.id {id}; one is a copy of the other", path.display())]
    DuplicateDirectoryId {
        /// The directory.
        path: PathBuf,
        /// The id.
        id: Uuid,
    },
    /// A directory's files cannot be read, or the TLS, SASL or authorizer configuration is invalid.
    #[error("{}: {why}", path.display())]
    Storage {
        /// The directory, or the placeholder `FILE` for a configuration error.
        path: PathBuf,
        /// The cause.
        why: String,
    },
    /// A listener's host name cannot be resolved.
    #[error(
        "cannot resolve {host} of listener {listener}: {source}\n    next: use {listener}://:{port} to listen on all addresses"
    )]
    Resolve {
        /// The listener.
        listener: String,
        /// The host.
        host: String,
        /// The port.
        port: u16,
        /// The resolver's error.
        source: io::Error,
    },
    /// A listener's address is in use or does not belong to this machine.
    #[error("Socket server failed to bind to {address} (listener {listener}): {source}")]
    Bind {
        /// The listener.
        listener: String,
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The caller interrupted startup while the node was waiting for other nodes.
    #[error("the start was interrupted while it waited for other nodes")]
    Interrupted,
    /// The metadata quorum cannot start.
    #[error("the metadata quorum cannot start: {0}")]
    Quorum(String),
    /// The controller rejected this broker's registration.
    #[error("the controller rejected this broker: {0}")]
    Registration(String),
    /// `controller.quorum.voters` differs from the voter set in this controller's quorum state file.
    #[error("{}", other_voters(configured, stored, path, remedies))]
    Voters {
        /// The ids in the configuration.
        configured: Vec<i32>,
        /// The ids in the state file.
        stored: Vec<i32>,
        /// The state file.
        path: PathBuf,
        /// The possible fixes, with their commands.
        remedies: String,
    },
    /// A thread cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

fn listed(failed: &[FailedDir]) -> String {
    failed.iter().map(|failed| format!("\n    {}: {}", failed.path.display(), failed.why)).collect()
}

/// Formats the error for an unformatted directory. If the node has formatted directories too, `others` holds
/// their cluster id and the flags that `kafka-storage.sh` needs to add one.
fn not_formatted(path: &Path, others: Option<(&str, &str)>, file: &str) -> String {
    let next = match others {
        None => {
            format!("next: bin/kafka-storage.sh format -t $(bin/kafka-storage.sh random-uuid) -c {file}")
        }
        Some((id, flags)) => format!(
            "other directories of this node belong to cluster {id} and stay as they are\n    next: bin/kafka-storage.sh format {flags} -t {id} -c {file}"
        ),
    };
    format!(
        "No `meta.properties` found in {} (have you run `kafka-storage.sh` to format the directory?)\n    {next}",
        path.display()
    )
}

fn another_node(path: &Path, stored: i32, configured: i32, file: &str) -> String {
    let path = path.display();
    format!(
        "Stored node id {stored} doesn't match previous node id {configured} in {path}/meta.properties. If you moved your data, make sure your configured node id matches. If you intend to create a new node, you should remove all data in your data directories.\n    node.id is {configured} in {file} and {stored} in {path}/meta.properties"
    )
}

fn other_voters(configured: &[i32], stored: &[i32], path: &Path, remedies: &str) -> String {
    format!(
        "Configured voter set: {configured:?} is different from the voter set read from the state file: {stored:?}. Check if the quorum configuration is up to date, or wipe out the local state file if necessary\n    {} is the state file; nothing was changed. Two different voter lists can elect two leaders, which loses the commits of one of them\n{remedies}",
        path.display()
    )
}

impl StartError {
    /// Returns the message for an operator, with `file` as the configuration file's name.
    ///
    /// If only some log directories are formatted, as after a disk replacement, this reads the cluster id
    /// from those and includes
    /// it in the suggested `format` command.
    #[must_use]
    pub fn message_with_file(&self, config: &NodeConfig, file: &str) -> String {
        match self {
            StartError::NotFormatted { path } => {
                let cluster_of =
                    |dir: &str| MetaProperties::read(&RealDisk, Path::new(dir)).ok().flatten()?.cluster_id;
                let id = config.dirs.all().into_iter().find_map(cluster_of);
                // Without `-N` the tool demands initial controllers, which an existing cluster already has.
                let has_voters_elsewhere = config.roles.controller && config.quorum.voters.is_empty();
                let flags = if has_voters_elsewhere { "-g -N" } else { "-g" };
                not_formatted(path, id.as_deref().map(|id| (id, flags)), file)
            }
            StartError::NodeId { path, stored, configured } => another_node(path, *stored, *configured, file),
            StartError::Storage { path, why } if path == Path::new(FILE) => format!("{file}: {why}"),
            StartError::Voters { configured, stored, path, remedies } => {
                other_voters(configured, stored, path, &remedies::with_file(remedies, file))
            }
            other => other.to_string(),
        }
    }

    /// Like [`StartError::message_with_file`], with `FILE` in place of the configuration file's name.
    #[must_use]
    pub fn message(&self, config: &NodeConfig) -> String {
        self.message_with_file(config, FILE)
    }

    /// Adds the controllers' cluster id to an `INCONSISTENT_CLUSTER_ID` error. Their response does not
    /// include it, so `look_up` must look it up. For any other error, `look_up` is not called.
    pub fn name_other_cluster(&mut self, look_up: impl FnOnce() -> Option<String>) {
        if let StartError::Quorum(why) = self
            && let Some(at) = why.find(ANOTHER_CLUSTER)
            && let Some(id) = look_up()
        {
            why.insert_str(at + ANOTHER_CLUSTER.len(), &format!("\n    the controllers' cluster is {id}"));
        }
    }

    /// Builds the error for when the controllers `peer`, configured in `key`, belong to another cluster and no
    /// majority remains.
    pub(crate) fn another_cluster(own: &str, peer: &str, key: &str) -> StartError {
        StartError::Quorum(format!(
            "this node was formatted for cluster {own}, but {peer} {ANOTHER_CLUSTER}\n    next: fix {key}, or format this node with the id of that cluster (kafka-storage.sh format -t ID ...; this discards its data)"
        ))
    }

    /// Builds an error for an invalid setting. `why` must not contain secrets.
    pub(crate) fn setting(why: String) -> StartError {
        StartError::Storage { path: FILE.into(), why }
    }

    pub(crate) fn storage(path: &Path, error: &dyn std::fmt::Display) -> StartError {
        StartError::Storage { path: path.to_owned(), why: error.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_cluster_is_named_where_its_id_is_known() {
        let message = |theirs: Option<&str>| {
            let key = "controller.quorum.voters";
            let mut error = StartError::another_cluster("ours", &format!("a controller of {key}"), key);
            error.name_other_cluster(|| theirs.map(str::to_owned));
            error.to_string()
        };
        let text = message(Some("theirs"));
        let lines: Vec<&str> = text.lines().map(str::trim_start).collect();
        assert!(lines[0].contains("formatted for cluster ours"), "{text}");
        assert_eq!(lines[1], "the controllers' cluster is theirs");
        assert!(lines[2].starts_with("next: fix controller.quorum.voters, or "), "{text}");
        assert_eq!(message(None).lines().count(), 2);
    }

    #[test]
    fn the_ways_out_of_other_voters_name_the_file() {
        let remedies = Remedies {
            old: "1@a:9093".into(),
            controllers: "a:9093".into(),
            broker: "--bootstrap-server a:9092".into(),
            cluster: "c".into(),
            directories: "/d/PROFILES".into(),
            safe: true,
        };
        let remedies = remedies.text();
        assert!(remedies.lines().any(|line| line.ends_with("start.sh -daemon FILE")), "{remedies}");
        let error = StartError::Voters {
            configured: vec![1, 2],
            stored: vec![1],
            path: "/d/quorum-state".into(),
            remedies,
        };
        let file = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs=/d\n";
        let config = NodeConfig::load("f", file.as_bytes(), &[]).unwrap().config;
        let text = error.message_with_file(&config, "a.properties");
        assert!(
            text.contains("start.sh -daemon a.properties --override ottla.voter.change.enable=true"),
            "{text}"
        );
        assert!(!text.contains(" FILE") && text.contains("rm -r /d/PROFILES\n"), "{text}");
        assert_eq!(error.message(&config), error.to_string());
        assert!(error.to_string().contains("write the old list back into FILE"), "{error}");
    }

    #[test]
    fn a_replaced_disk_is_formatted_for_the_cluster_of_the_others() {
        let temp = tempfile::tempdir().unwrap();
        let [a, b] = ["a", "b"].map(|name| temp.path().join(name));
        std::fs::create_dir(&a).unwrap();
        std::fs::create_dir(&b).unwrap();
        let message = |quorum: &str| {
            let file = format!(
                "process.roles=broker,controller\nnode.id=1\n{quorum}=1@localhost:9093\n\
                 listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs={},{}\n",
                a.display(),
                b.display()
            );
            let file = file.replace("servers=1@", "servers=");
            let config = NodeConfig::load("f", file.as_bytes(), &[]).unwrap().config;
            crate::storage::dirs::open(&config)
                .err()
                .expect("a directory is not formatted")
                .message_with_file(&config, "a.properties")
        };
        let (fixed, dynamic) = ("controller.quorum.voters", "controller.quorum.bootstrap.servers");
        assert!(
            message(fixed).contains("format -t $(bin/kafka-storage.sh random-uuid) -c a.properties"),
            "a new node"
        );
        MetaProperties::new("this-one", 1, Uuid::from_u128(0x100)).write(&RealDisk, &a).unwrap();
        let text = message(fixed);
        assert!(text.starts_with(&format!("No `meta.properties` found in {} (", b.display())), "{text}");
        assert!(text.ends_with("next: bin/kafka-storage.sh format -g -t this-one -c a.properties"), "{text}");
        let text = message(dynamic);
        assert!(
            text.ends_with("next: bin/kafka-storage.sh format -g -N -t this-one -c a.properties"),
            "{text}"
        );
    }
}
