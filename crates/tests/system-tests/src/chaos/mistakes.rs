//! An operator's mistakes on one node, and their corrections.

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;

use super::node::{CONTROLLER_PORT, Node, execute};
use super::round::Cluster;
use super::schedule::Mistake;

/// Nothing listens on this port of a node.
const CLOSED_PORT: u16 = 9099;

/// Runs the voter `node` with the mistake for `duration`, and then corrects it. The node may refuse to start with it.
pub fn make(cluster: &Cluster, node: &Node, mistake: Mistake, duration: Duration) -> Result<()> {
    let (host, copy) = (node.address.ip(), node.disk().with_file_name("copy"));
    let copy_data = || execute(Command::new("cp").arg("-a").arg(node.data()).arg(&copy));
    let restore_data = || {
        fs::remove_dir_all(node.data())?;
        execute(Command::new("mv").arg(&copy).arg(node.data()))?;
        // A later power loss must not undo the copy.
        execute(Command::new("sync").arg("-f").arg(node.disk()))
    };
    let run_with = |overrides: &[String]| {
        node.start_with(overrides)?;
        sleep(duration);
        node.end();
        anyhow::Ok(())
    };
    cluster.spare(node.id, || node.stop())?;
    match mistake {
        Mistake::Standalone => {
            copy_data()?;
            fs::remove_dir_all(node.data())?;
            node.format_with(&["--standalone"])?;
            run_with(&[])?;
            restore_data()?;
        }
        Mistake::Snapshot => {
            copy_data()?;
            run_with(&[])?;
            restore_data()?;
        }
        Mistake::Address => run_with(&[format!(
            "advertised.listeners=PLAINTEXT://{host}:{CLOSED_PORT},CONTROLLER://{host}:{}",
            CLOSED_PORT - 1
        )])?,
        Mistake::Role => {
            run_with(&["process.roles=broker".into(), format!("listeners=PLAINTEXT://{}", node.address)])?;
        }
        Mistake::Voters => {
            run_with(&[format!("controller.quorum.voters={}@{host}:{CONTROLLER_PORT}", node.id)])?;
        }
    }
    node.start()
}
