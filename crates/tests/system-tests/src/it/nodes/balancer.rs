//! The continuous balancer.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{BULK, CRAWL, LIMIT, LOAD, Rig, fails};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Shape, Voters};
use crate::programs::until;

const FAST: (&str, &str) = ("ottla.balancer.interval.ms", "500");
/// Several of the balancer's checks.
const CHECKS: Duration = Duration::from_secs(4);

/// Waits until the balancer has nothing left to do, and has removed its throttles.
fn await_rest(rig: &Rig) -> Result<()> {
    let is_idle = || Ok(rig.run("rebalance --balancer").is_ok_and(|plan| plan.contains("nothing to move")));
    until("the balancer is idle", LIMIT, is_idle).with_context(|| rig.nodes.node(1).tail())?;
    rig.await_no_config("throttled")?;
    rig.await_no_config("balancer.state")
}

/// Asserts that every partition has a replica in both racks: odd ids are in one, even ids in the other.
fn in_both_racks(rig: &Rig) -> Result<()> {
    let assignment = rig.assignment()?;
    ensure!(assignment.values().all(|ids| ids.len() == 2 && ids[0] % 2 != ids[1] % 2), "{assignment:?}");
    Ok(())
}

pub(super) fn fills_and_rebuilds() -> Result<()> {
    let settings = [FAST, ("ottla.balancer.max.moves", "2"), ("min.insync.replicas", "1")];
    let mut rig =
        Rig::new("nodes-balancer", Shape::Split(4, 3), Voters::Dynamic, &["a", "b", "a", "b"], &settings)?;
    rig.start(&[1, 2, 3, 5, 6, 7])?;
    rig.nodes.ready()?;
    let ledger = Ledger::open(&rig.nodes, LOAD, 2, 2)?;
    rig.create(BULK, "1:2,3:2,1:2,3:2,1:2,3:2")?;
    rig.fill()?;
    rig.start(&[4])?;
    sleep(CHECKS);
    let plan = rig.run("rebalance --balancer")?;
    ensure!(
        plan.contains("is off") && plan.contains("balancing the replica counts") && rig.replicas_on(4)? == 0,
        "{plan}"
    );

    rig.configure(&format!("ottla.balancer.enable=true,ottla.balancer.throttle.bytes={CRAWL}"))?;
    until("moves have started", LIMIT, || {
        Ok(rig.run("rebalance --balancer")?.contains("in progress:\n  bulk-"))
    })?;
    rig.configure("ottla.balancer.enable=false")?;
    rig.await_no_config("throttled")?;
    ensure!(rig.moving()? == 0 && rig.replicas_on(4)? == 0, "disabling it has not cancelled its moves");

    rig.configure("ottla.balancer.enable=true")?;
    until("moves are in progress", LIMIT, || {
        Ok(rig.run("rebalance --balancer")?.contains("in progress:\n  bulk-"))
    })?;
    sleep(CHECKS);
    ensure!(rig.moving()? == 2, "the moves are not throttled, or not limited");
    ensure!(rig.nodes.node(1).log().contains("[Balancer] moving bulk-"), "{}", rig.nodes.node(1).tail());

    // Another broker finishes the batch, with another controller.
    let active = rig.nodes.controller()?;
    rig.nodes.kill(active)?;
    rig.nodes.stop(1)?;
    rig.configure("ottla.balancer.throttle.bytes=200000000")?;
    until("broker 2 takes over", LIMIT, || {
        Ok(rig.nodes.node(2).log().contains("waiting for broker 1, which is down"))
    })?;
    ensure!(rig.moving()? == 0 && rig.replicas_on(4)? == 2, "{:?}", rig.assignment()?);
    rig.start(&[1, active])?;
    await_rest(&rig)?;
    ensure!((1..=4).all(|id| rig.replicas_on(id).is_ok_and(|count| count == 4)), "{:?}", rig.assignment()?);
    in_both_racks(&rig)?;

    // An operator's reassignment holds everything back, and keeps its throttle.
    let assignment = rig.assignment()?;
    let on_1_and = |other| {
        assignment.iter().find(|((topic, _), ids)| topic == BULK && ids.contains(&1) && ids.contains(&other))
    };
    let ((_, partition), to) = [(2, 4), (4, 2)]
        .into_iter()
        .find_map(|(from, to)| Some((on_1_and(from)?.0, to)))
        .context("a partition")?;
    let file = rig.nodes.dir().join("plan.json");
    fs::write(
        &file,
        format!(
            r#"{{"version":1,"partitions":[{{"topic":"bulk","partition":{partition},"replicas":[1,{to}]}}]}}"#
        ),
    )?;
    let reassign = format!("kafka-reassign-partitions --reassignment-json-file {}", file.display());
    rig.run(&format!("{reassign} --execute --throttle {CRAWL}"))?;
    rig.nodes.kill(3)?;
    rig.configure("ottla.balancer.rebuild.delay.ms=1000")?;
    until("broker 3 is fenced", LIMIT, || Ok(!rig.nodes.view()?.brokers.contains_key(&3)))?;
    sleep(CHECKS);
    ensure!(rig.moving()? == 1 && rig.replicas_on(3)? == 4 && rig.configs()?.contains("throttled.replicas"));
    rig.run(&format!("{reassign} --cancel"))?;

    until("the replicas of broker 3 are rebuilt", LIMIT, || Ok(rig.replicas_on(3)? == 0))
        .with_context(|| rig.nodes.node(1).tail())?;
    await_rest(&rig)?;
    in_both_racks(&rig)?;
    rig.nodes.whole(BULK)?;
    ledger.until_more(30)?;
    ledger.close(&rig.nodes)?;
    rig.nodes.no_panic()
}

pub(super) fn secured() -> Result<()> {
    const LOGIN: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret""#;
    let jaas = format!(r#"{LOGIN} user_admin="secret";"#);
    let settings = [
        FAST,
        ("ottla.balancer.enable", "true"),
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", &jaas),
        ("listener.name.controller.plain.sasl.jaas.config", &jaas),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin"),
    ];
    let mut rig = Rig::new("nodes-secured", Shape::Split(2, 1), Voters::Dynamic, &[], &settings)?;
    rig.start(&[1, 3])?;
    for check in ["live", "ready", "ok-to-stop"] {
        [1, 3].into_iter().try_for_each(|id| rig.await_check(id, check))?;
    }
    fails(&mut rig.command("node drain 1 --yes")?, &[])?;
    let file = rig.nodes.dir().join("admin.properties");
    fs::write(
        &file,
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={LOGIN};\n"),
    )?;
    rig.credentials = vec!["--command-config".to_owned(), file.display().to_string()];
    rig.create("single", "1,1,1,1")?;
    rig.start(&[2])?;
    let on_2 =
        || anyhow::Ok(rig.run("kafka-topics --describe --topic single")?.matches("Replicas: 2\t").count());
    until("broker 2 is filled", LIMIT, || Ok(on_2()? == 2)).with_context(|| rig.nodes.node(1).tail())?;
    await_rest(&rig)?;
    rig.run("node drain 2 --yes")?;
    sleep(CHECKS);
    ensure!(on_2()? == 0, "the balancer has refilled a drained broker");
    rig.run("node undrain 2")?;
    until("broker 2 is filled again", LIMIT, || Ok(on_2()? == 2))?;
    rig.nodes.no_panic()
}
