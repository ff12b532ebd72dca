//! Makes a node that was started by `ottla dev` or a test exit with its parent process, even if that is
//! killed.

use ottla_cli::eprintln;
use ottla_local_cluster::OWNER;

/// Ties this process to the parent named in `OTTLA_OWNER`, if that is set. Exits with status 1 if that
/// process is not the parent.
pub(crate) fn exit_with_owner() {
    let Some(owner) = std::env::var(OWNER).ok().and_then(|pid| pid.parse::<i32>().ok()) else { return };
    // The check also rejects a process that merely inherited the variable.
    if !ottla_platform::exit_with_parent(owner) {
        eprintln!("ottla: exiting because the parent of this node (process {owner}) is gone");
        std::process::exit(1);
    }
}
