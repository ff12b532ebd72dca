//! What a node's directories are formatted with.

use std::path::PathBuf;

use ottla_base::uuid_text;
use ottla_config::NodeConfig;
use ottla_metadata::MetadataVersion;
use ottla_metadata::decide::Bootstrap;
use ottla_raft::{Endpoints, HostPort, ReplicaKey, VersionRange, Voter, VoterSet};
use uuid::Uuid;

use crate::{FormatError, check_directory_name};

/// The quorum that a metadata directory is formatted for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Voters {
    /// A static quorum, listed in `controller.quorum.voters`.
    Static,
    /// A dynamic quorum with these initial voters, each as node ID, host, port and directory ID
    /// (`--initial-controllers` or `--standalone`).
    First(Vec<(i32, String, u16, Uuid)>),
    /// A dynamic quorum whose initial voters are formatted on other nodes (`--no-initial-controllers`).
    Elsewhere,
}

/// The input of [`format()`](crate::format()).
#[derive(Debug, Clone)]
pub struct FormatPlan {
    /// All log directories, including the metadata directory.
    pub dirs: Vec<PathBuf>,
    /// The metadata log's directory.
    pub metadata_dir: PathBuf,
    /// The node's id.
    pub node_id: i32,
    /// The cluster's id.
    pub cluster_id: String,
    /// The bootstrap metadata records.
    pub bootstrap: Bootstrap,
    /// The voters.
    pub voters: Voters,
    /// The name of the voters' controller listener.
    pub controller_listener: String,
    /// Whether to skip formatted directories instead of failing.
    pub ignore_formatted: bool,
}

impl Voters {
    /// Returns a new dynamic quorum for a cluster with a single controller.
    ///
    /// # Errors
    /// The node is not a controller, or `controller.quorum.bootstrap.servers` lists several. Each of them would start a quorum of its own.
    pub fn standalone(config: &NodeConfig) -> Result<Voters, FormatError> {
        if config.quorum.bootstrap_servers.len() > 1 {
            let why = "a standalone controller starts a quorum of its own, but controller.quorum.bootstrap.servers lists several; format them with the same Voters::initial_controllers";
            return Err(FormatError(why.into()));
        }
        Voters::forced_standalone(config)
    }

    /// Parses the initial voters of a dynamic quorum: `id@host:port:directory`, separated by commas.
    ///
    /// # Errors
    /// An entry is malformed.
    pub fn initial_controllers(list: &str) -> Result<Voters, FormatError> {
        let voters = list.split(',').map(|entry| initial_controller(entry.trim()).map_err(FormatError));
        voters.collect::<Result<_, _>>().map(Voters::First)
    }

    /// Like [`Voters::standalone`], for the first controller of a quorum that others will join. Use it on one node only, and never
    /// for a disk that replaces a lost one.
    ///
    /// # Errors
    /// The node is not a controller.
    pub fn forced_standalone(config: &NodeConfig) -> Result<Voters, FormatError> {
        if !config.roles.controller {
            return Err(FormatError("You can only use --standalone on a controller.".into()));
        }
        let HostPort { host, port } = controller_address(config).map_err(FormatError)?;
        Ok(Voters::First(vec![(config.node_id, host, port, uuid_text::random())]))
    }
}

impl FormatPlan {
    /// Returns the plan for the directories of `config`, with the newest stable features. All nodes of a cluster need the same
    /// `cluster_id`.
    ///
    /// # Errors
    /// The cluster ID is empty, `voters` contradicts `controller.quorum.voters`, or the name of a directory looks like a mistake.
    pub fn new(config: &NodeConfig, cluster_id: &str, voters: Voters) -> Result<FormatPlan, FormatError> {
        if cluster_id.trim().is_empty() {
            return Err(FormatError("the cluster ID is empty".into()));
        }
        if (voters == Voters::Static) == config.quorum.voters.is_empty() {
            let why = "format with Voters::Static if controller.quorum.voters is set, and only then";
            return Err(FormatError(why.into()));
        }
        for dir in config.dirs.all() {
            check_directory_name(dir).map_err(|why| FormatError(why.to_string()))?;
        }
        Ok(FormatPlan {
            dirs: config.dirs.all().into_iter().map(PathBuf::from).collect(),
            metadata_dir: PathBuf::from(&config.dirs.metadata),
            node_id: config.node_id,
            cluster_id: cluster_id.to_owned(),
            bootstrap: Bootstrap::formatted(MetadataVersion::LATEST),
            voters,
            controller_listener: config.listeners.controller_names.first().cloned().unwrap_or_default(),
            ignore_formatted: false,
        })
    }
}

pub(crate) fn voter_set(listener: &str, voters: &[(i32, String, u16, Uuid)]) -> VoterSet {
    VoterSet::from_voters(voters.iter().map(|(id, host, port, directory)| {
        voter(ReplicaKey::new(*id, *directory), listener, HostPort::new(host.as_str(), *port))
    }))
}

fn voter(key: ReplicaKey, listener: &str, at: HostPort) -> Voter {
    Voter { key, endpoints: Endpoints::single(listener, at), kraft_versions: VersionRange { min: 0, max: 1 } }
}

fn controller_address(config: &NodeConfig) -> Result<HostPort, String> {
    let listeners = &config.listeners;
    let own = listeners.advertised_controllers.first().or_else(|| listeners.controllers().next());
    let own = own.ok_or("No controller listeners found.")?;
    Ok(HostPort::new(own.host.as_deref().unwrap_or("localhost"), own.port))
}

/// Returns a controller's entry for a voter set.
pub fn own_voter(config: &NodeConfig, directory_id: Uuid) -> Result<Voter, String> {
    let listener = config.listeners.controller_names.first().map_or("", String::as_str);
    Ok(voter(ReplicaKey::new(config.node_id, directory_id), listener, controller_address(config)?))
}

/// `id@host:port:directory`.
fn initial_controller(text: &str) -> Result<(i32, String, u16, Uuid), String> {
    let bad = || {
        format!(
            "'{text}' is not a valid initial controller; expected id@host:port:directory, as in 0@example.com:9093:JEXY6aqzQY-32P5TStzaFg"
        )
    };
    let (address, directory) = text.rsplit_once(':').ok_or_else(bad)?;
    let (id, address) = address.split_once('@').ok_or_else(bad)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let directory = uuid_text::decode(directory).map_err(|error| format!("{}: {error}", bad()))?;
    Ok((id.parse().map_err(|_| bad())?, host.to_owned(), port.parse().map_err(|_| bad())?, directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(quorum: &str) -> NodeConfig {
        let text = format!(
            "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://a:1\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.{quorum}"
        );
        NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config
    }

    #[test]
    fn no_plan_starts_a_second_quorum_by_accident() {
        let alone = Voters::standalone(&config("bootstrap.servers=a:1")).unwrap();
        assert!(Voters::standalone(&config("bootstrap.servers=a:1,b:1")).is_err());
        assert!(FormatPlan::new(&config("voters=1@a:1,2@b:1"), "id", alone).is_err());
        assert!(FormatPlan::new(&config("bootstrap.servers=a:1"), "id", Voters::Static).is_err());
    }
}
