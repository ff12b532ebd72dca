//! Drains, rebalances and topic changes on clusters whose operator has set throttles, quotas and `min.insync.replicas`.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ottla_local_cluster::{Cluster, Topology};

use crate::support::{LIMIT, OTTLA, ready_cluster};

fn broker_ids(cluster: &Cluster) -> Vec<i32> {
    cluster.nodes().iter().filter(|node| node.port.is_some()).map(|node| node.id).collect()
}

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new(OTTLA);
    let flag = if line.starts_with("kafka-") { "--bootstrap-server" } else { "-b" };
    command.args(line.split(' ')).args([flag, &cluster.bootstrap()]).stdin(Stdio::null());
    command
}

/// Returns whether a command succeeded, and all that it printed.
fn attempt(cluster: &Cluster, line: &str) -> Result<(bool, String)> {
    let output = command(cluster, line).output()?;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

fn run(cluster: &Cluster, line: &str) -> Result<String> {
    let (is_ok, text) = attempt(cluster, line)?;
    ensure!(is_ok, "{line}: {text}");
    Ok(text)
}

/// Repeats a command until its output is as expected.
fn until(cluster: &Cluster, line: &str, is_expected: impl Fn(&str) -> bool) -> Result<String> {
    let start = Instant::now();
    loop {
        let (_, text) = attempt(cluster, line)?;
        if is_expected(&text) {
            return Ok(text);
        }
        ensure!(start.elapsed() < LIMIT, "{line}: {text}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn an_interrupted_drain_restores_the_operators_throttles() -> Result<()> {
    // The audit topic would have a replica on each of the three brokers.
    let mut cluster = ready_cluster(Topology::split(3, 1).with("ottla.audit.enable", "false"))?;
    let [kept, target, leaving] = broker_ids(&cluster)[..] else { anyhow::bail!("three brokers") };
    let mut before = Vec::new();
    for topic in ["all", "some"] {
        run(
            &cluster,
            &format!("kafka-topics --create --topic {topic} --replica-assignment {leaving}:{kept}"),
        )?;
    }
    for (entity, setting) in [
        (format!("--broker {kept}"), "leader.replication.throttled.rate=7000000".to_owned()),
        (format!("--broker {target}"), "follower.replication.throttled.rate=8000000".to_owned()),
        ("--broker-defaults".to_owned(), "follower.replication.throttled.rate=9000000".to_owned()),
        ("--topic all".to_owned(), "leader.replication.throttled.replicas=*".to_owned()),
        ("--topic some".to_owned(), format!("leader.replication.throttled.replicas=0:{kept}")),
    ] {
        until(&cluster, &format!("kafka-configs --alter {entity} --add-config {setting}"), |text| {
            text.starts_with("Completed")
        })?;
        before.push((format!("kafka-configs --describe {entity}"), setting));
    }

    run(
        &cluster,
        "kafka-producer-perf-test --topic some --num-records 100 --record-size 100000 --throughput -1",
    )?;

    // The first run is killed after it has replaced the rates, and a broker restarts before the second.
    let line = format!("node drain {leaving} --yes --throttle 12345");
    let mut first = command(&cluster, &line).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let throttled =
        until(&cluster, &before[0].0, |text| text.contains("leader.replication.throttled.rate=12345"));
    first.kill()?;
    first.wait()?;
    throttled?;
    cluster.kill(kept)?;
    cluster.start(kept)?;
    cluster.wait_ready(LIMIT)?;
    run(&cluster, &format!("node drain {leaving} --yes"))?;

    for (describe, setting) in before {
        until(&cluster, &describe, |text| {
            text.lines().filter(|line| line.contains("throttle")).count() == 1
                && text.contains(&format!("  {setting} "))
        })?;
    }
    until(&cluster, &format!("kafka-configs --describe --broker {leaving}"), |text| {
        !text.contains("throttle")
    })?;
    Ok(())
}

#[test]
fn a_rebalance_warns_of_a_replication_factor_below_min_insync_replicas() -> Result<()> {
    let cluster = ready_cluster(Topology::combined(1).with("min.insync.replicas", "2"))?;
    run(&cluster, "kafka-topics --create --topic safe --config min.insync.replicas=1")?;
    ensure!(!run(&cluster, "rebalance --plan")?.contains("min.insync.replicas"));
    run(&cluster, "kafka-topics --create --topic single")?;
    for line in ["rebalance --plan", "rebalance --execute", "rebalance --balancer"] {
        let text = run(&cluster, line)?;
        ensure!(text.contains("below min.insync.replicas in single (1 < 2):"), "{line}: {text}");
    }
    Ok(())
}

#[test]
fn topic_commands_name_an_exceeded_quota() -> Result<()> {
    let cluster = ready_cluster(Topology::combined(1))?;
    let quota = "--entity-type clients --entity-default";
    run(&cluster, &format!("kafka-configs --alter {quota} --add-config controller_mutation_rate=0.001"))?;
    until(&cluster, &format!("kafka-configs --describe {quota}"), |text| text.contains("mutation_rate"))?;
    // Each client id has a quota of its own, which its first change may exceed.
    run(&cluster, "kafka-topics --create --topic a --partitions 3")?;
    attempt(&cluster, "topic create b -p 3")?;
    for line in [
        "kafka-topics --create --topic c",
        "kafka-topics --alter --topic a --partitions 4",
        "kafka-topics --delete --topic a",
        "topic create c",
    ] {
        let (is_ok, text) = attempt(&cluster, line)?;
        ensure!(!is_ok && text.contains("The throttling quota has been exceeded."), "{line}: {text}");
        ensure!(!text.contains("timed out"), "{line}: {text}");
    }
    Ok(())
}

#[test]
fn tools_that_give_up_name_the_missing_leader_or_coordinator() -> Result<()> {
    let mut cluster = ready_cluster(Topology::split(2, 1).with("offsets.topic.replication.factor", "3"))?;
    let stopped = broker_ids(&cluster).into_iter().max().unwrap_or_default();
    run(&cluster, &format!("kafka-topics --create --topic t --replica-assignment {stopped}"))?;
    cluster.stop(stopped, LIMIT)?;
    let produce = "kafka-producer-perf-test --topic t --num-records 1 --record-size 1 --throughput -1 \
                   --command-property delivery.timeout.ms=1000 request.timeout.ms=500";
    for (line, cause) in [
        ("kafka-get-offsets --topic t", "There is no leader"),
        (produce, "LEADER_NOT_AVAILABLE"),
        ("kafka-console-consumer --topic t --timeout-ms 500", "cause: The coordinator is not available"),
        (
            "kafka-console-share-consumer --topic t --timeout-ms 500",
            "cause: The coordinator is not available",
        ),
        (
            "kafka-consumer-perf-test --topic t --num-records 1 --timeout 500",
            "cause: The coordinator is not available",
        ),
    ] {
        until(&cluster, line, |text| text.contains(cause))?;
    }
    Ok(())
}

#[test]
fn a_drain_names_a_broker_whose_throttle_it_could_not_restore() -> Result<()> {
    let mut cluster = ready_cluster(Topology::split(2, 1))?;
    let ids = broker_ids(&cluster);
    // What an interrupted run has left on each broker.
    let left = "leader.replication.throttled.rate=50,ottla.saved.throttle.50.70.unset.unset=true";
    for id in &ids {
        run(&cluster, &format!("kafka-configs --alter --broker {id} --add-config {left}"))?;
        until(&cluster, &format!("kafka-configs --describe --broker {id}"), |text| {
            text.contains("rate=50 ")
        })?;
    }
    cluster.stop(ids[1], LIMIT)?;
    let text = run(&cluster, &format!("node undrain {}", ids[0]))?;
    ensure!(text.contains(&format!("restore its own rates with ottla node undrain {}", ids[1])), "{text}");
    cluster.start(ids[1])?;
    until(&cluster, &format!("node undrain {}", ids[1]), |text| text.contains("undrained"))?;
    for id in &ids {
        until(&cluster, &format!("kafka-configs --describe --broker {id}"), |text| {
            text.contains("rate=70 ")
        })?;
    }
    Ok(())
}
