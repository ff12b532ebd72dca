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
    /// Returns a new dynamic quorum in which this controller is the only voter. Use it on one node of a cluster at most.
    ///
    /// # Errors
    /// The node is not a controller.
    pub fn standalone(config: &NodeConfig) -> Result<Voters, FormatError> {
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
