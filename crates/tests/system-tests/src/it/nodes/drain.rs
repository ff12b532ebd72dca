//! `ottla node drain`, `undrain` and `remove`.

use anyhow::{Context, Result, ensure};

use super::{BULK, CRAWL, LIMIT, LOAD, Rig, fails};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Shape, Voters};
use crate::process;
use crate::programs::until;

fn is_voter(rig: &Rig, id: i32) -> Result<bool> {
    let status = rig.run("kafka-metadata-quorum describe --status")?;
    let voters = status.lines().find(|line| line.starts_with("CurrentVoters:")).context("the voters")?;
    Ok(voters.contains(&format!("\"id\": {id},")))
}

fn is_registered(rig: &Rig, id: i32) -> Result<bool> {
    let brokers = rig.run("kafka-cluster list-endpoints --include-fenced-brokers")?;
    Ok(brokers.lines().any(|line| line.starts_with(&format!("{id} "))))
}

/// Removes a running node, which is stopped when the command asks for that.
fn remove_running(rig: &mut Rig, id: i32) -> Result<()> {
    let mut command =
        rig.spawn(&format!("node remove {id} --yes --allow-fragile-quorum"), &format!("stop node {id} now"))?;
    rig.nodes.stop(id)?;
    let status = command.wait(LIMIT)?;
    let output = std::fs::read_to_string(rig.nodes.dir().join("command.log"))?;
    ensure!(
        status.is_some_and(|status| status.success()) && output.ends_with(&format!("removed node {id}\n")),
        "{output}"
    );
    ensure!(!is_voter(rig, id)?, "{output}");
    until("it is not registered", LIMIT, || Ok(!is_registered(rig, id)?))
}

pub(super) fn interrupted() -> Result<()> {
    let mut rig = Rig::new("nodes-drain", Shape::Combined(4), Voters::Dynamic, &["a", "b", "a", "b"], &[])?;
    rig.start(&[1, 2, 3, 4])?;
    rig.nodes.ready()?;
    let ledger = Ledger::open(&rig.nodes, LOAD, 4, 3)?;
    rig.create(BULK, "4:1,3:4,4:3")?;
    rig.fill()?;
    let before = rig.assignment()?;
    let slow = format!("node drain 4 --yes --throttle {CRAWL}");
    rig.spawn(&slow, "partitions to go")?.kill()?;
    ensure!(rig.moving()? >= 3, "the throttle does not hold the moves back");
    let configs = rig.configs()?;
    ensure!(
        configs.contains("cordoned.log.dirs=*") && configs.contains(&format!("throttled.rate={CRAWL}")),
        "{configs}"
    );

    // A broker that is only receiving replicas stays in sync, so its readiness probe does not fail.
    (1..=3).try_for_each(|id| process::checked(&mut rig.check_command(id, "in-sync")?, LIMIT).map(drop))?;

    let mut running = rig.spawn(&slow, "partitions to go")?;
    rig.run("node undrain 4")?;
    ensure!(running.wait(LIMIT)?.is_some_and(|status| status.code() == Some(1)), "the drain continues");
    ensure!(rig.moving()? == 0);
    rig.await_no_config("cordoned")?;
    rig.await_no_config("throttled")?;
    ensure!(
        rig.assignment()?.iter().all(|((topic, _), ids)| topic != BULK || ids.len() == 2 && ids.contains(&4))
    );

    rig.spawn(&slow, "partitions to go")?.kill()?;
    let output = rig.run("node drain 4 --yes --throttle 200M")?;
    ensure!(output.contains("drained node 4"), "{output}");
    rig.await_no_config("throttled")?;
    for (name, now) in rig.assignment()? {
        let kept = before[&name].iter().all(|id| *id == 4 || now.contains(id));
        ensure!(kept && now.len() == before[&name].len() && !now.contains(&4), "{name:?}: {now:?}");
        ensure!(now.contains(&2), "{name:?} has left rack b: {now:?}");
    }
    rig.nodes.stop(4)?;
    rig.start(&[4])?;
    ensure!(rig.configs()?.contains("cordoned.log.dirs=*"), "a restart has lifted the cordon");
    rig.run("topic create later -p 8 -r 3")?;
    ensure!(rig.replicas_on(4)? == 0, "a new topic uses the drained broker");

    let output = rig.run("node remove 4 --yes --no-wait")?;
    ensure!(
        output.contains("can be stopped now") && !is_voter(&rig, 4)? && is_registered(&rig, 4)?,
        "{output}"
    );
    remove_running(&mut rig, 4)?;
    ledger.until_more(30)?;
    ledger.close(&rig.nodes)?;

    // The id can be used again, without the cordon.
    rig.nodes.wipe(4)?;
    rig.start(&[4])?;
    rig.await_no_config("cordoned")?;
    rig.nodes.no_panic()
}

pub(super) fn refusals() -> Result<()> {
    let mut rig = Rig::new("nodes-refusals", Shape::Combined(3), Voters::Static, &["a", "a", "b"], &[])?;
    rig.start(&[1, 2, 3])?;
    rig.nodes.ready()?;
    let refuses = |rig: &Rig, line: &str, texts: &[&str]| {
        let state = || anyhow::Ok((rig.assignment()?, rig.configs()?));
        let before = state()?;
        let printed = fails(&mut rig.command(line)?, texts)?;
        ensure!(printed.matches("next: ").count() == 1, "{line}: {printed}");
        ensure!(state()? == before, "{line} changed the cluster");
        Ok(())
    };
    refuses(&rig, "node drain 9 --yes", &["has no node 9", "nodes 1, 2, 3"])?;
    refuses(&rig, "node drain 3", &["--yes"])?;
    refuses(&rig, "node drain 1 2 3 --yes", &["no other broker is running"])?;
    refuses(&rig, "node remove 3 --yes", &["static quorum", "kraft.version=1"])?;
    rig.create("pair", "1:3")?;
    rig.nodes.whole("pair")?;
    refuses(&rig, "topic set-rf pair 1", &["deletes 1 of the replicas", "--yes"])?;
    refuses(&rig, "node drain 3 --yes", &["pair-0", "fewer racks", "--allow-fewer-racks"])?;
    rig.run("node drain 3 --yes --allow-fewer-racks")?;
    rig.create("both", "1:2")?;
    rig.nodes.whole("both")?;
    refuses(&rig, "node drain 2 --yes", &["both-0 and 1 more", "cordoned", "set-rf"])?;
    rig.run("node undrain 3")?;
    rig.await_no_config("cordoned")?;
    rig.create("single", "3")?;
    rig.nodes.whole("single")?;
    rig.nodes.kill(3)?;
    refuses(&rig, "node drain 3 --yes --allow-fewer-racks", &["single-0", "no leader", "start the broker"])?;
    refuses(&rig, "node undrain 3", &["not running"])?;
    rig.nodes.no_panic()
}

pub(super) fn dead_and_controllers() -> Result<()> {
    let mut rig = Rig::new("nodes-remove", Shape::Split(4, 3), Voters::Dynamic, &[], &[])?;
    for id in 5..=7 {
        rig.nodes.configure(id, &[("controller.quorum.auto.join.enable", "true")])?;
    }
    rig.start(&[1, 2, 3, 4, 5, 6, 7])?;
    rig.nodes.ready()?;
    let ledger = Ledger::open(&rig.nodes, LOAD, 4, 3)?;
    ensure!(rig.replicas_on(4)? > 0);
    rig.nodes.kill(4)?;
    rig.run("node remove 4 --yes")?;
    until("broker 4 is gone", LIMIT, || Ok(rig.replicas_on(4)? == 0 && !is_registered(&rig, 4)?))?;
    rig.nodes.whole(LOAD)?;
    let again = rig.run("node remove 4 --yes")?;
    ensure!(again.contains("node 4 is not in the cluster"), "{again}");

    let active = rig.nodes.controller()?;
    let others: Vec<i32> = (5..=7).filter(|id| *id != active).collect();
    fails(&mut rig.command(&format!("node remove {active} --yes"))?, &["--allow-fragile-quorum"])?;
    rig.nodes.kill(others[0])?;
    // For this long, a dead voter counts as lagging only while the leader remembers a failed check of its address.
    std::thread::sleep(std::time::Duration::from_secs(5));
    until("the dead voter is seen to lag", LIMIT, || {
        // Another failure, such as a lost connection, does not show that.
        let planned = rig.run(&format!("node remove {active} --plan --allow-fragile-quorum"));
        Ok(planned.is_err_and(|error| format!("{error:#}").contains("no caught-up majority")))
    })?;
    fails(&mut rig.command(&format!("node remove {active} --yes"))?, &["no caught-up majority"])?;
    ensure!(is_voter(&rig, active)?);
    rig.start(&others[..1])?;
    // It joins again while it runs, so it is removed a second time.
    remove_running(&mut rig, active)?;
    fails(
        &mut rig.command(&format!("node remove {} --yes --allow-fragile-quorum", others[0]))?,
        &["do not stop", "auto.join"],
    )?;
    ledger.until_more(30)?;
    ledger.close(&rig.nodes)?;
    rig.nodes.no_panic()
}
