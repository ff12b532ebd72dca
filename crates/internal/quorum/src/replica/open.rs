//! Opens the files of a replica, and restores its state machine.

use ottla_base::ids::TimestampMs;
use ottla_log::LogDir;
use ottla_raft::{Election, Node, Restored, SnapshotId};
use tracing::{error, warn};

use super::{QuorumError, ReplicaConfig, Time};
use crate::METADATA_DIRECTORY;
use crate::metadata_log::{LogLimits, MetadataLog, restore};
use crate::refetch::{MetadataFiles, has_other_source, is_damage};
use crate::snapshots::SnapshotStore;
use crate::state_file::{self, StateFileError};

/// What [`open`] has restored.
pub(super) struct Opened {
    pub(super) node: Node,
    pub(super) log: MetadataLog,
    pub(super) snapshots: SnapshotStore,
}

/// With `repairs`, a node that can [fetch its log again](crate::refetch) does so instead of failing on damage.
pub(super) fn open(config: &ReplicaConfig, now: Time, repairs: bool) -> Result<Opened, QuorumError> {
    let path = config.log_dir.path().join(METADATA_DIRECTORY);
    let files = MetadataFiles { log_dir: &config.log_dir, path: &path };
    if !repairs {
        return restore_node(config, config.clean, false, files.is_abstaining(now.wall)?, now);
    }
    let can_fetch = has_other_source(&config.raft);
    let mut is_abstaining = files.is_abstaining(now.wall)?;
    let known_end = if can_fetch { files.known_end(config.clean)? } else { 0 };
    let (mut is_clean, mut ignores_election) = (config.clean, None);
    let damage = loop {
        match restore_node(config, is_clean, ignores_election.is_some(), is_abstaining, now) {
            Ok(opened) if opened.log.end() < known_end => {
                break format!("it ends at offset {}, although it had more records", opened.log.end());
            }
            Ok(opened) => {
                return match ignores_election {
                    // The only voter can have voted for nobody else.
                    Some(error) if !can_fetch && opened.node.voters().len() > 1 => Err(error),
                    Some(error) => {
                        warn!("{error}; going on without the stored vote");
                        Ok(opened)
                    }
                    None => Ok(opened),
                };
            }
            Err(error @ QuorumError::State(StateFileError::Malformed { .. }))
                if ignores_election.is_none() =>
            {
                if can_fetch {
                    files.begin_abstaining()?;
                }
                is_abstaining |= can_fetch;
                ignores_election = Some(error);
            }
            // Recovery writes the indexes and the topic id again.
            Err(QuorumError::Log(ottla_log::Error::Corrupt { path, .. }))
                if is_clean && path.extension().is_some_and(|it| it != "log") =>
            {
                is_clean = false;
            }
            Err(error) if can_fetch && is_damage(&error) => break error.to_string(),
            Err(error) => return Err(error),
        }
    };
    let kept = files.set_aside(now.wall)?;
    error!(
        "the metadata log is damaged: {damage}; its files are kept as {}, and it is fetched again from the active controller; \
         this node does not vote until then",
        kept.display()
    );
    restore_node(config, false, ignores_election.is_some(), true, now)
}

fn restore_node(
    config: &ReplicaConfig,
    is_clean: bool,
    ignores_election: bool,
    is_abstaining: bool,
    now: Time,
) -> Result<Opened, QuorumError> {
    let (disk, directory) = (config.log_dir.disk(), config.log_dir.path().join(METADATA_DIRECTORY));
    let election = if ignores_election { None } else { state_file::read(&**disk, &directory)? };
    let (log, snapshots, restored) =
        open_files(&config.log_dir, config.limits, is_clean, election, now.wall)?;
    let new = if is_abstaining { Node::new_abstaining } else { Node::new };
    Ok(Opened { node: new(config.raft.clone(), restored, now.monotonic, config.seed)?, log, snapshots })
}

/// Opens the log and the snapshots, and reads what Raft needs from them.
pub(crate) fn open_files(
    log_dir: &LogDir,
    limits: LogLimits,
    is_clean: bool,
    election: Option<Election>,
    now: TimestampMs,
) -> Result<(MetadataLog, SnapshotStore, Restored), QuorumError> {
    let directory = log_dir.path().join(METADATA_DIRECTORY);
    let mut log = MetadataLog::open(log_dir, limits, is_clean, now)?;
    let mut snapshots = SnapshotStore::recover(log_dir.disk().clone(), &directory, log.start())?;
    // A snapshot beyond the log end means that the node stopped between installing it and truncating the
    // log.
    if let Some(latest) = snapshots.latest()
        && (latest.epoch > log.last_epoch() || latest.end_offset > log.end())
        && latest != SnapshotId::BOOTSTRAP
    {
        log.restart_at(latest.end_offset, now)?;
        snapshots.retire_before(latest, now)?;
    }
    let restored = restore(&log, &snapshots, election)?;
    Ok((log, snapshots, restored))
}
