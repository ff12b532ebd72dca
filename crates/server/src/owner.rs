//! A node that another program started for itself (`ottla dev`, tests) ends with that program, however it ends.

use ottla_local_cluster::OWNER;
use ottla_tools::eprintln;

/// Asks the kernel to end this process when its owner ends, if it has one.
pub(crate) fn follow() {
    let Some(owner) = std::env::var(OWNER).ok().and_then(|pid| pid.parse::<i32>().ok()) else { return };
    // The check also rejects a process that merely inherited the variable.
    if !ottla_platform::exit_with_parent(owner) {
        eprintln!("ottla: the program that started this node (process {owner}) is gone");
        std::process::exit(1);
    }
}
