//! Why a node does not start: what, where, and what to type next. [`StartError::told_of`] names the configuration file; the
//! error itself calls it `FILE`.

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

/// A directory that could not be taken into use when the node started. It stays out until the next start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedDir {
    /// Where it should be.
    pub path: PathBuf,
    /// What was tried, and what came of it.
    pub why: String,
}

/// What messages call a configuration file whose name they do not know.
const FILE: &str = "FILE";
const ANOTHER_CLUSTER: &str = "answers for another cluster (INCONSISTENT_CLUSTER_ID)";

/// Why a node does not start. Nothing was changed on the disk.
#[derive(Debug, Error)]
pub enum StartError {
    /// A directory was never formatted.
    #[error("{}", not_formatted(path, None, FILE))]
    NotFormatted {
        /// The directory.
        path: PathBuf,
    },
    /// A directory cannot be used.
    #[error("{0}")]
    Dir(ottla_log::DirError),
    /// The identity of a directory cannot be read.
    #[error("{}/meta.properties: {why}\n    next: if the data is not needed, remove the directory and format it again", path.display())]
    MetaProperties {
        /// The directory.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// None of the directories can be used.
    #[error(
        "No readable meta.properties files found.{}\n    none of the log directories can be used, nothing was changed; next: look at the disks, or put back a copy of a directory",
        listed(failed)
    )]
    NoDirectory {
        /// All of them.
        failed: Vec<FailedDir>,
    },
    /// The directory of the metadata log cannot be used: a node cannot do without.
    #[error(
        "Encountered I/O error in metadata log directory {}. Cannot continue.\n    {}\n    nothing was changed; next: look at its disk, or put back a copy of this directory, or, if its data is not needed, format it again",
        .0.path.display(), .0.why
    )]
    MetadataDirectory(FailedDir),
    /// There is a metadata log in a directory that is not the metadata's.
    #[error(
        "Found unexpected metadata location in data directory `{}` (the configured metadata directory is {}).\n    next: set metadata.log.dir to the directory that the metadata log lies in",
        path.display(), configured.display()
    )]
    MetadataElsewhere {
        /// The log that was found.
        path: PathBuf,
        /// Where it should be.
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
        /// A directory.
        path: PathBuf,
        /// Its cluster.
        id: String,
        /// The other cluster.
        other: String,
        /// The other directory.
        at: PathBuf,
    },
    /// Two directories have one id: one is a copy of the other.
    #[error("{}: another log directory has the same directory.id {id}; one is a copy of the other", path.display())]
    DuplicateDirectoryId {
        /// The directory.
        path: PathBuf,
        /// The id.
        id: Uuid,
    },
    /// Files of a directory cannot be read; or what the configuration file says of TLS, logins or access control cannot be done.
    #[error("{}: {why}", path.display())]
    Storage {
        /// The directory, or `FILE`.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// A listener's host has no address.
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
        /// What the resolver says.
        source: io::Error,
    },
    /// A listener's address is taken, or not one of this machine.
    #[error("Socket server failed to bind to {address} (listener {listener}): {source}")]
    Bind {
        /// The listener.
        listener: String,
        /// The address.
        address: SocketAddr,
        /// What the system says.
        source: io::Error,
    },
    /// Ended from outside while it waited for other nodes.
    #[error("the start was interrupted while it waited for other nodes")]
    Interrupted,
    /// The metadata quorum cannot start.
    #[error("the metadata quorum cannot start: {0}")]
    Quorum(String),
    /// The broker was not taken in by the controller.
    #[error("the controller refuses this broker: {0}")]
    Registration(String),
    /// `controller.quorum.voters` is not the list under which this controller has voted.
    #[error("{}", other_voters(configured, stored, path, remedies))]
    Voters {
        /// The ids in the configuration.
        configured: Vec<i32>,
        /// The ids in the state file.
        stored: Vec<i32>,
        /// The state file.
        path: PathBuf,
        /// The ways out, with the commands.
        remedies: String,
    },
    /// A thread cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

fn listed(failed: &[FailedDir]) -> String {
    failed.iter().map(|failed| format!("\n    {}: {}", failed.path.display(), failed.why)).collect()
}

/// The others are directories of the same node that are formatted: for which cluster, and with which flags the tool formats one
/// more.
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
        "Configured voter set: {configured:?} is different from the voter set read from the state file: {stored:?}. Check if the quorum configuration is up to date, or wipe out the local state file if necessary\n    {} is the state file; nothing was changed. Two lists at once can elect two leaders, and what one of them commits is lost\n{remedies}",
        path.display()
    )
}

impl StartError {
    /// The message for a node of this configuration, which `file` names: where only some of its directories are formatted, as
    /// after a disk was replaced, these say for which cluster the others are to be.
    #[must_use]
    pub fn told_of(&self, config: &NodeConfig, file: &str) -> String {
        match self {
            StartError::NotFormatted { path } => {
                let cluster_of =
                    |dir: &str| MetaProperties::read(&RealDisk, Path::new(dir)).ok().flatten()?.cluster_id;
                let id = config.dirs.all().into_iter().find_map(cluster_of);
                // Else the tool asks a controller for the first voters, which a cluster that is there has.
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

    /// The same where the file's name is not known.
    #[must_use]
    pub fn told(&self, config: &NodeConfig) -> String {
        self.told_of(config, FILE)
    }

    /// Where the controllers that answer belong to another cluster, names it: they do not say its id when they refuse a node,
    /// so `ask` has to find it out.
    pub fn name_other_cluster(&mut self, ask: impl FnOnce() -> Option<String>) {
        if let StartError::Quorum(why) = self
            && let Some(at) = why.find(ANOTHER_CLUSTER)
            && let Some(id) = ask()
        {
            why.insert_str(at + ANOTHER_CLUSTER.len(), &format!("\n    the controllers' cluster is {id}"));
        }
    }

    /// No majority is left without `who`, which `key` names.
    pub(crate) fn another_cluster(own: &str, who: &str, key: &str) -> StartError {
        StartError::Quorum(format!(
            "this node was formatted for cluster {own}, but {who} {ANOTHER_CLUSTER}\n    next: fix {key}, or format this node with the id of that cluster (kafka-storage.sh format -t ID ...; what it has is lost then)"
        ))
    }

    /// What the configuration file says cannot be done. No secret is in `why`.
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
        let told = |theirs: Option<&str>| {
            let key = "controller.quorum.voters";
            let mut error = StartError::another_cluster("ours", &format!("a controller of {key}"), key);
            error.name_other_cluster(|| theirs.map(str::to_owned));
            error.to_string()
        };
        let text = told(Some("theirs"));
        let lines: Vec<&str> = text.lines().map(str::trim_start).collect();
        assert!(lines[0].contains("formatted for cluster ours"), "{text}");
        assert_eq!(lines[1], "the controllers' cluster is theirs");
        assert!(lines[2].starts_with("next: fix controller.quorum.voters, or "), "{text}");
        assert_eq!(told(None).lines().count(), 2);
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
        let text = error.told_of(&config, "a.properties");
        assert!(
            text.contains("start.sh -daemon a.properties --override ottla.voter.change.enable=true"),
            "{text}"
        );
        assert!(!text.contains(" FILE") && text.contains("rm -r /d/PROFILES\n"), "{text}");
        assert_eq!(error.told(&config), error.to_string());
        assert!(error.to_string().contains("write the old list back into FILE"), "{error}");
    }

    #[test]
    fn a_replaced_disk_is_formatted_for_the_cluster_of_the_others() {
        let temp = tempfile::tempdir().unwrap();
        let [a, b] = ["a", "b"].map(|name| temp.path().join(name));
        std::fs::create_dir(&a).unwrap();
        std::fs::create_dir(&b).unwrap();
        let said = |quorum: &str| {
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
                .told_of(&config, "a.properties")
        };
        let (fixed, dynamic) = ("controller.quorum.voters", "controller.quorum.bootstrap.servers");
        assert!(
            said(fixed).contains("format -t $(bin/kafka-storage.sh random-uuid) -c a.properties"),
            "a new node"
        );
        MetaProperties::new("this-one", 1, Uuid::from_u128(0x100)).write(&RealDisk, &a).unwrap();
        let text = said(fixed);
        assert!(text.starts_with(&format!("No `meta.properties` found in {} (", b.display())), "{text}");
        assert!(text.ends_with("next: bin/kafka-storage.sh format -g -t this-one -c a.properties"), "{text}");
        let text = said(dynamic);
        assert!(
            text.ends_with("next: bin/kafka-storage.sh format -g -N -t this-one -c a.properties"),
            "{text}"
        );
    }
}
