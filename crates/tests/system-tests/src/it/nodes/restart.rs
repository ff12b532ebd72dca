//! Restarts that rely only on `ottla node check`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::{BULK, CRAWL, LOAD, Rig, fails};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Shape, Voters};
use crate::cluster::wire;

pub(super) fn rolling() -> Result<()> {
    let mut rig = Rig::new("nodes-rolling", Shape::Combined(3), Voters::Dynamic, &[], &[])?;
    rig.start(&[1, 2, 3])?;
    rig.nodes.ready()?;
    let ledger = Ledger::open(&rig.nodes, LOAD, 3, 3)?;
    rig.create(BULK, "1:2:3,2:3:1")?;
    rig.run("kafka-configs --alter --topic bulk --add-config follower.replication.throttled.replicas=*")?;
    let (ports, is_over) = (rig.nodes.all_ports(), AtomicBool::new(false));
    let smallest_isr = thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let mut smallest = usize::MAX;
            while !is_over.load(Ordering::Relaxed) {
                let partitions =
                    ports.iter().filter_map(|port| wire::view(*port).ok()).flat_map(|view| view.partitions);
                smallest = partitions.map(|(_, partition)| partition.isr.len()).fold(smallest, usize::min);
                thread::sleep(Duration::from_millis(20));
            }
            smallest
        });
        let restarted = (1..=3).try_for_each(|id| restart(&mut rig, id, &ledger));
        is_over.store(true, Ordering::Relaxed);
        restarted.map(|()| watcher.join().expect("the watcher does not panic"))
    })?;
    ensure!(smallest_isr == 2, "the smallest ISR had {smallest_isr} replicas");
    ledger.close(&rig.nodes)?;
    rig.nodes.no_panic()
}

/// A throttle keeps the restarted node out of the ISR while it is ready, which is when a plain rolling update goes on.
fn restart(rig: &mut Rig, id: i32, ledger: &Ledger) -> Result<()> {
    let next = id % 3 + 1;
    rig.await_check(id, "ok-to-stop")?;
    rig.nodes.stop(id)?;
    rig.configure(&format!("follower.replication.throttled.rate={CRAWL}"))?;
    rig.fill()?;
    ledger.until_more(30)?;
    rig.nodes.start(id)?;
    rig.await_check(id, "ready")?;
    fails(&mut rig.check_command(id, "in-sync")?, &["ISR"])?;
    fails(&mut rig.check_command(next, "ok-to-stop")?, &["min.insync.replicas"])?;
    rig.configure("follower.replication.throttled.rate=2000000")?;
    rig.await_check(id, "in-sync")
}

pub(super) fn cold_start() -> Result<()> {
    let mut rig = Rig::new("nodes-cold-start", Shape::Combined(3), Voters::Dynamic, &[], &[])?;
    fails(&mut rig.check_command(1, "live")?, &["no response from", "next: "])?;
    rig.nodes.start(1)?;
    rig.await_check(1, "live")?;
    fails(&mut rig.check_command(1, "ready")?, &["not ready"])?;
    rig.await_check(1, "ok-to-stop")?;
    rig.start(&[2, 3])?;
    rig.nodes.ready()?;
    let ledger = Ledger::open(&rig.nodes, LOAD, 3, 3)?;
    rig.create("single", "1,2,3")?;
    (1..=3).try_for_each(|id| rig.nodes.kill(id))?;
    rig.start(&[1, 2, 3])?;
    ledger.until_more(30)?;
    // Node 3 stops last, so it may be the only replica that has every record.
    (1..=3).try_for_each(|id| rig.nodes.stop(id))?;
    rig.start(&[1, 2])?;
    fails(&mut rig.check_command(1, "ok-to-stop")?, &["majority"])?;
    rig.start(&[3])?;
    ledger.until_more(30)?;
    ledger.close(&rig.nodes)?;
    rig.nodes.no_panic()
}
