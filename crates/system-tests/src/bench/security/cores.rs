//! Who runs on which cores.

use std::ops::Range;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::process;

const LIMIT: Duration = Duration::from_secs(60);

/// Has all threads of these processes run on these cores, and whatever they start.
fn hold(pids: &[u32], cores: Range<usize>) -> Result<()> {
    let cores = format!("{}-{}", cores.start, cores.end - 1);
    for pid in pids {
        process::checked(Command::new("taskset").args(["-a", "-c", "-p", &cores, &pid.to_string()]), LIMIT)?;
    }
    Ok(())
}

/// While `clients` run the brokers have the first core, and this process, with the programs that it starts, the others.
pub fn apart<T>(brokers: &[u32], clients: impl FnOnce() -> Result<T>) -> Result<T> {
    let (all, own) = (thread::available_parallelism()?.get(), [std::process::id()]);
    hold(brokers, 0..1)?;
    hold(&own, 1.min(all - 1)..all)?;
    let done = clients();
    hold(&own, 0..all)?;
    hold(brokers, 0..all)?;
    done
}
