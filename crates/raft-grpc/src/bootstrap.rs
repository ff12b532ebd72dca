//! Cluster bootstrap: one member creates the cluster once it knows that none exists.
//!
//! That is the member with the lowest id in the shared member list. It waits until every other member reports
//! an empty log, and then writes the initial voter set. If any of them already knows the cluster, this member
//! has lost its disk. It then joins as a new member with a new directory id, so that it cannot vote twice in
//! one epoch.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_log::LogDir;
use ottla_quorum::{METADATA_DIRECTORY, format, state_file};
use ottla_raft::{Endpoints, HostPort, ReplicaKey, VersionRange, Voter, VoterSet};
use uuid::Uuid;

use crate::peers::Peers;
use crate::{Error, LISTENER};

/// The interval between two rounds of Identify requests.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The supported `kraft.version` levels. Level 1 allows voter changes.
pub(crate) const VERSIONS: VersionRange = VersionRange { min: 0, max: 1 };

fn failed(directory: &Path, error: impl std::fmt::Display) -> Error {
    Error::Directory(format!("{}: {error}", directory.display()))
}

/// Returns whether this directory has never been part of a cluster.
pub(crate) fn is_new(directory: &LogDir) -> Result<bool, Error> {
    let (disk, path) = (&**directory.disk(), directory.path());
    let voters = format::read_first_voters(disk, path).map_err(|error| failed(path, error))?;
    let votes =
        state_file::read(disk, &path.join(METADATA_DIRECTORY)).map_err(|error| failed(path, error))?;
    Ok(voters.is_none() && votes.is_none())
}

/// Writes the first voters into a new directory.
pub(crate) fn found(directory: &LogDir, voters: VoterSet, now_ms: i64) -> Result<(), Error> {
    format::write_first_voters(directory.disk(), directory.path(), VERSIONS.max, voters, now_ms)
        .map_err(|error| failed(directory.path(), error))
}

/// Builds the voter entry of an initial member.
pub(crate) fn voter(id: i32, directory: Uuid, at: &HostPort) -> Voter {
    Voter {
        key: ReplicaKey::new(id, directory),
        endpoints: Endpoints::single(LISTENER, at.clone()),
        kraft_versions: VERSIONS,
    }
}

/// Polls the other members until it is known whether a cluster exists. Returns the voters for a new cluster,
/// or `None` if one exists.
pub(crate) async fn agree(peers: Arc<Peers>, own: Voter, members: &[(i32, HostPort)]) -> Option<VoterSet> {
    let others: Vec<&(i32, HostPort)> = members.iter().filter(|(id, _)| *id != own.key.id).collect();
    loop {
        let mut voters = vec![own.clone()];
        for (id, at) in &others {
            let Ok(identity) = peers.identify(at).await else { continue };
            if identity.founded {
                return None;
            }
            if let (true, Ok(directory)) = (identity.id == *id, Uuid::from_slice(&identity.directory_id)) {
                voters.push(voter(*id, directory, at));
            }
        }
        if voters.len() == members.len() {
            return Some(VoterSet::from_voters(voters));
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}
