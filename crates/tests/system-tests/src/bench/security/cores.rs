//! CPU affinity for brokers and clients.

use std::ops::Range;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::process;

const LIMIT: Duration = Duration::from_secs(60);

/// Pins all threads of these processes, and any that they start, to these cores.
fn hold(pids: &[u32], cores: Range<usize>) -> Result<()> {
    let cores = format!("{}-{}", cores.start, cores.end - 1);
    for pid in pids {
        process::checked(Command::new("taskset").args(["-a", "-c", "-p", &cores, &pid.to_string()]), LIMIT)?;
    }
    Ok(())
}

/// Runs `clients` with the brokers pinned to the first core, and this process and its children to the others.
pub fn apart<T>(brokers: &[u32], clients: impl FnOnce() -> Result<T>) -> Result<T> {
    let (all, own) = (thread::available_parallelism()?.get(), [std::process::id()]);
    hold(brokers, 0..1)?;
    hold(&own, 1.min(all - 1)..all)?;
    let done = clients();
    hold(&own, 0..all)?;
    hold(brokers, 0..all)?;
    done
}
