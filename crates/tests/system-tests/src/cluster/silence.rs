//! Freezes one of three combined nodes, and measures for how long `acks=all` stalls.

use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::rig::load::plain_batch;
use super::rig::{Rig, TIMEOUT, wait_for};
use crate::client::Layout;

const FOLLOWED: &str = "followed";
const LED: &str = "led";

/// The time from the freeze to the next acknowledgement.
pub struct Stalls {
    /// On a partition that the frozen node follows.
    pub followed: Duration,
    /// On a partition that it led.
    pub led: Duration,
}

/// Freezes the active controller or another node once the cluster has run for `delay`, and returns when it is back in sync.
pub fn freeze(rig: &mut Rig, is_controller: bool, delay: Duration) -> Result<Stalls> {
    let (_, controller) =
        wait_for("a controller", || rig.node(1).client()?.quorum_leader()?.context("there is none"))?;
    let frozen = if is_controller { controller } else { controller % 3 + 1 };
    let [next, last] = [frozen % 3 + 1, (frozen + 1) % 3 + 1];
    for (topic, replicas) in [(FOLLOWED, [next, frozen, last]), (LED, [frozen, next, last])] {
        rig.node(next).client()?.create_topic(topic, Layout::On(&replicas), &[])?;
        rig.wait_for_topic(topic, 1)?;
        write(rig, topic, next, -1)?;
    }
    sleep(delay);
    rig.nodes[frozen as usize - 1].pause(true)?;
    let (start, cluster) = (Instant::now(), &*rig);
    let stall = |topic| write(cluster, topic, next, frozen).map(|()| start.elapsed());
    let (followed, led) = scope(|scope| {
        let led = scope.spawn(|| stall(LED));
        (stall(FOLLOWED), led.join().expect("it does not panic"))
    });
    rig.nodes[frozen as usize - 1].pause(false)?;
    for topic in [FOLLOWED, LED] {
        wait_for("the frozen node's return", || {
            let state = rig.node(frozen).client()?.partition(topic, 0)?;
            ensure!(state.isr.len() == 3 && state.leader != frozen, "{state:?}");
            ensure!(state == rig.node(next).client()?.partition(topic, 0)?, "the nodes differ");
            Ok(())
        })?;
        rig.delete_topic(topic)?;
    }
    Ok(Stalls { followed: followed?, led: led? })
}

/// Writes a record through the leader that `informant` names, once that is not `frozen`.
fn write(rig: &Rig, topic: &str, informant: i32, frozen: i32) -> Result<()> {
    let (start, batch, mut client) =
        (Instant::now(), plain_batch(1, 100).bytes(), rig.node(informant).client()?);
    loop {
        let written = client.partition(topic, 0).and_then(|state| {
            ensure!(state.leader > 0 && state.leader != frozen, "{topic} has the leader {}", state.leader);
            rig.node(state.leader).client()?.produce(topic, &[0], &batch).map(drop)
        });
        if written.is_ok() || start.elapsed() > TIMEOUT {
            return written;
        }
        sleep(Duration::from_millis(10));
    }
}
