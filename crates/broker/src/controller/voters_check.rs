//! Detects a changed `controller.quorum.voters`. Apache Kafka up to 3.8 refuses to start then. Later releases
//! use the new list immediately, which can produce two conflicting majorities. Ottla requires an explicit
//! opt-in, and allows only one kind of change: see [`is_safe`].

use std::path::Path;

use ottla_config::NodeConfig;
use ottla_log::fs::Disk;
use ottla_quorum::{METADATA_DIRECTORY, state_file};
use tracing::warn;

use crate::start_error::{Remedies, StartError, VOTER_CHANGE};
use crate::storage::dirs::Dirs;

/// The voters of the state file, and those of the configuration.
type Lists = (Vec<i32>, Vec<i32>);

/// Rejects a `controller.quorum.voters` that differs from the list in this controller's quorum state file, and any configuration
/// that keeps a static voter from voting. Writes nothing. Other brokers use the list only to find the controllers.
///
/// `kraft_version` is that of the log. The state file follows it only at the next election.
pub(super) fn check(config: &NodeConfig, dirs: &Dirs, kraft_version: i16) -> Result<(), StartError> {
    if kraft_version > 0 {
        return Ok(());
    }
    let metadata_log = dirs.metadata.path().join(METADATA_DIRECTORY);
    let configured = config.quorum.voters.iter().map(|voter| voter.id).collect();
    let Some((stored, configured)) = difference(&**dirs.metadata.disk(), &metadata_log, configured)? else {
        return Ok(());
    };
    if !config.roles.controller || configured.is_empty() {
        let lacks = if config.roles.controller { "controller.quorum.voters" } else { "the role controller" };
        return match stored.contains(&config.node_id) {
            false => Ok(()),
            true => Err(StartError::Quorum(format!(
                "node {} is one of the static voters {stored:?}, but its configuration lacks {lacks}, so the quorum would lose its \
                 vote; nothing was changed\n    next: restore process.roles and controller.quorum.voters. The voters can change \
                 after kafka-features.sh upgrade --feature kraft.version=1",
                config.node_id
            ))),
        };
    }
    let safe = is_safe(config.node_id, &stored, &configured);
    if safe && config.quorum.voter_change {
        warn!(
            "changing the voters from {stored:?} to {configured:?}, as {VOTER_CHANGE} allows; the quorum now requires both \
             voters"
        );
        return Ok(());
    }
    let remedies = remedies(config, dirs, &stored, safe).text();
    Err(StartError::Voters { configured, stored, path: metadata_log.join(state_file::FILE_NAME), remedies })
}

/// Returns the stored and configured voters, sorted, if they differ. A dynamic quorum keeps its voters in the
/// log and none in the state file.
fn difference(
    disk: &dyn Disk,
    metadata_log: &Path,
    mut configured: Vec<i32>,
) -> Result<Option<Lists>, StartError> {
    let stored = match state_file::read(disk, metadata_log) {
        // The quorum decides whether the node can start without the file.
        Err(state_file::StateFileError::Malformed { .. }) => None,
        read => read.map_err(|error| StartError::Quorum(error.to_string()))?,
    };
    let Some(election) = stored else { return Ok(None) };
    let mut stored = election.voters;
    stored.sort_unstable();
    configured.sort_unstable();
    let comparable = election.kraft_version == 0 && !stored.is_empty();
    Ok((comparable && stored != configured).then_some((stored, configured)))
}

/// Returns whether the change cannot lose committed records: this node has all of them and is in every new
/// majority. That holds only when a single voter adds one more. Two new voters could form a majority with
/// empty logs.
fn is_safe(own: i32, stored: &[i32], configured: &[i32]) -> bool {
    stored == [own] && configured.len() == 2 && configured.contains(&own)
}

/// Collects this node's values for the suggested commands.
fn remedies(config: &NodeConfig, dirs: &Dirs, stored: &[i32], safe: bool) -> Remedies {
    let address = |id: i32| {
        let voter = config.quorum.voters.iter().find(|voter| voter.id == id);
        voter.map_or_else(|| "HOST:PORT".to_owned(), |voter| voter.address.to_string())
    };
    let old: Vec<String> = stored.iter().map(|id| format!("{id}@{}", address(*id))).collect();
    let controllers: Vec<String> = stored.iter().map(|id| address(*id)).collect();
    let controllers = controllers.join(",");
    let broker = config.listeners.advertised.first().map_or_else(
        || format!("--bootstrap-controller {controllers}"),
        |at| format!("--bootstrap-server {}:{}", at.host.as_deref().unwrap_or("localhost"), at.port),
    );
    let directories: Vec<String> = dirs.all.iter().map(|dir| dir.path().display().to_string()).collect();
    let mut directories = directories.join(" ");
    let metadata = dirs.metadata.path().display().to_string();
    if !directories.split(' ').any(|dir| dir == metadata) {
        directories = format!("{directories} {metadata}");
    }
    let (old, cluster) = (old.join(","), dirs.cluster_id.clone());
    Remedies { old, controllers, broker, cluster, directories, safe }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::fs::RealDisk;

    #[test]
    fn another_list_of_voters_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let check = |voters: &[i32]| difference(&RealDisk, dir.path(), voters.to_vec()).unwrap();
        assert!(check(&[1]).is_none(), "this node has not voted");
        let mut election = ottla_raft::Election {
            epoch: 3,
            leader: None,
            voted: None,
            voters: vec![2, 1],
            kraft_version: 0,
        };
        state_file::write(&RealDisk, dir.path(), &election).unwrap();
        assert!(check(&[1, 2]).is_none(), "the order is not the list");
        assert_eq!(check(&[]), Some((vec![1, 2], Vec::new())));
        assert_eq!(check(&[3, 2, 1]), Some((vec![1, 2], vec![1, 2, 3])));
        election.kraft_version = 1;
        state_file::write(&RealDisk, dir.path(), &election).unwrap();
        assert!(check(&[7]).is_none(), "its voters are in the log");
    }

    #[test]
    fn only_a_lone_voter_may_get_one_more() {
        assert!(is_safe(0, &[0], &[0, 1]));
        assert!(!is_safe(0, &[0], &[0, 1, 2]), "two empty nodes would be a majority");
        assert!(!is_safe(0, &[0], &[1, 2]) && !is_safe(0, &[0], &[1]), "this node is gone from it");
        assert!(!is_safe(0, &[0, 1], &[0]), "the other one may have voted for more");
        assert!(!is_safe(0, &[0, 1], &[0, 1, 2]), "whether 1 has caught up is not known");
        assert!(!is_safe(0, &[1], &[0, 1]), "this node has nothing of it");
    }
}
