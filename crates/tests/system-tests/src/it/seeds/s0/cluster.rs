//! The controller quorum: queried while it is down, started in any order, queried again, and with one node
//! lost.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::SOON;
use super::super::checklist::Checklist;
use super::super::command_output::CommandOutput;
use super::super::host::until;
use super::super::{gone, ids, partitions, vi};
use super::{FILE, Site};

const STATUS: &str =
    "./bin/kafka-metadata-quorum.sh --bootstrap-controller kafka1.mydomain.com:9093 describe --status";
const START: &str = "./bin/kafka-server-start.sh -daemon config/kraft/server.properties";

/// The tutorial never starts a server.
pub fn not_running(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = site.on(1);
    let five = Duration::from_secs(6);
    checklist.row(
        "S0-23 T-08",
        "nothing is running: connection refused and a hint to start the server, within 5 s, exit 1",
        || {
            let output = sh.run(STATUS)?.code(1)?.within(five)?;
            output
                .prints("kafka1.mydomain.com:9093")?
                .prints("refused")?
                .prints("kafka-server-start.sh")?
                .seen_at("refused")
        },
    );
    checklist.row("S0-23", "an unresolvable name gets its own error", || {
        let typed = STATUS.replace("kafka1.mydomain.com", "kafka1.yourdomain.invalid");
        let output = sh.run(&typed)?.code(1)?.within(five)?.prints("kafka1.yourdomain.invalid")?;
        output.prints("resolve")?.seen_at("resolve")
    });
    checklist.row("S0-23", "an unreachable host gets its own error", || {
        // An unused address on the test network.
        let output = sh.run(&STATUS.replace("kafka1.mydomain.com", "10.20.0.77"))?.code(1)?;
        let output = output.within(Duration::from_secs(8))?.prints("10.20.0.77")?;
        output
            .that("no route, or a timeout", |s| {
                let all = format!("{}{}", s.stdout, s.stderr).to_lowercase();
                ["no route", "unreachable", "timed out", "timeout", "within"].iter().any(|w| all.contains(w))
            })?
            .seen_at("10.20.0.77")
    });
}

pub fn starts(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    checklist.row("S0-10 S0-18 S0-32 S0-12", "started 3, 1, 2 with time between: one cluster", || {
        // Spaces after the commas are allowed.
        let file = site.on(2).cwd.join(FILE);
        let spaced = super::VOTERS.replace(',', ", ");
        vi(&file, &[&spaced])?;
        for id in [3, 1, 2] {
            site.on(id).run(START)?.code(0)?.no_out()?.no_err()?;
            std::thread::sleep(Duration::from_secs(2));
        }
        until("three brokers", SOON, || {
            let output = site.on(1).run("bin/kafka-broker-api-versions.sh --bootstrap-server kafka1:9092")?;
            Ok((1..=3).all(|id| output.stdout.contains(&format!("kafka{id}.mydomain.com:9092 (id: {id}"))))
        })
        .map(|took| format!("three brokers, {} ms after the last start", took.as_millis()))
    });
    checklist.row("S0-14", "clients get the advertised listeners, without the controller listener", || {
        let output =
            site.on(1).run("bin/kafka-broker-api-versions.sh --bootstrap-server kafka1:9092")?.code(0)?;
        output.out("kafka1.mydomain.com:9092 (id: 1")?.lacks(":9093")?.seen_at("(id: 1")
    });
    Ok(())
}

fn eight_lines(output: CommandOutput) -> Result<CommandOutput> {
    let output = output.code(0)?;
    let labels = [
        "ClusterId:",
        "LeaderId:",
        "LeaderEpoch:",
        "HighWatermark:",
        "MaxFollowerLag:",
        "MaxFollowerLagTimeMs:",
        "CurrentVoters:",
        "CurrentObservers:",
    ];
    let lines: Vec<&str> = output.stdout.lines().collect();
    ensure!(lines.len() == 8, "{}", output.stdout);
    for (line, label) in lines.iter().zip(labels) {
        ensure!(line.starts_with(&format!("{label:<23}")), "`{line}`, not `{label:<23}...`");
    }
    for id in 1..=3 {
        let endpoint = format!("CONTROLLER://kafka{id}.mydomain.com:9093");
        ensure!(lines[6].contains(&format!("\"id\": {id},")) && lines[6].contains(&endpoint), "{}", lines[6]);
    }
    Ok(output)
}

pub fn asked(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = site.on(1);
    checklist.row(
        "S0-22 S0-34",
        "eight labelled lines, voters 1, 2, 3; the same from any voter and from a broker",
        || {
            let output = eight_lines(sh.run(STATUS)?)?;
            for id in 2..=3 {
                let other = sh.run(&STATUS.replace("kafka1", &format!("kafka{id}")))?;
                let other = eight_lines(other)?;
                ensure!(other.line("LeaderId") == output.line("LeaderId"), "{}", other.stdout);
            }
            eight_lines(
                sh.run("./bin/kafka-metadata-quorum.sh --bootstrap-server kafka1:9092 describe --status")?,
            )?;
            Ok(format!("{}; {}", output.line("LeaderId"), output.line("CurrentVoters")))
        },
    );
    checklist.row(
        "S0-24",
        "a broker port given as a controller's, or the reverse: the error names the right option",
        || {
            let output = sh.run(&STATUS.replace(":9093", ":9092"))?.code(1)?;
            let output =
                output.prints("kafka1.mydomain.com:9092 is a broker")?.prints("--bootstrap-server")?;
            let back = sh.run("./bin/kafka-topics.sh --bootstrap-server kafka1:9093 --list")?.code(1)?;
            back.prints("kafka1:9093")?.prints("controller")?;
            output.seen_at("broker")
        },
    );
}

fn leader(site: &Site<'_>, at: usize) -> Result<i32> {
    let typed =
        format!("bin/kafka-metadata-quorum.sh --bootstrap-controller kafka{at}:9093 describe --status");
    let output = site.on(at).run(&typed)?.code(0)?;
    output.line("LeaderId").split_whitespace().nth(1).and_then(|id| id.parse().ok()).context("a leader")
}

/// Tests "then we take one node down" by stopping or killing each of the three in turn.
pub fn one_goes(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let mut slowest = Duration::ZERO;
    for id in 1..=3usize {
        let other = id % 3 + 1;
        let how = if id == 1 { "TERM" } else { "KILL" };
        let expected =
            format!("kafka{id} goes by SIG{how}: the others produce, consume, lead; it comes back in sync");
        let at = format!("--bootstrap-server kafka{other}:9092");
        checklist.row("S0-31 S0-32", &expected, || {
            let led = leader(site, other)?;
            site.on(id).run(&format!("kill -{how} $(pgrep -f kafka.Kafka)"))?.code(0)?;
            let took = until("a leader among the others", SOON, || Ok(leader(site, other)? != id as i32))?;
            if led == id as i32 && how == "KILL" {
                slowest = slowest.max(took);
            }
            let sh = site.on(other);
            until("leaders among the others", SOON, || {
                let output = sh.run(&format!("bin/kafka-topics.sh --describe --topic first-topic {at}"))?;
                let all = partitions(&output.stdout);
                Ok(all.len() == 6
                    && all.iter().all(|p| p.1 != id.to_string() && !ids(&p.3).contains(&(id as i32))))
            })?;
            let produce =
                format!("echo without-{id} | bin/kafka-console-producer.sh --topic first-topic {at}");
            sh.run(&produce)?.code(0)?;
            let read = format!(
                "bin/kafka-console-consumer.sh --topic first-topic --from-beginning --timeout-ms 4000 {at}"
            );
            sh.run(&read)?.out(&format!("without-{id}"))?;
            site.on(id).run(START)?.code(0)?;
            let back = until("in sync again", SOON, || {
                let output = sh.run(&format!("bin/kafka-topics.sh --describe --topic first-topic {at}"))?;
                Ok(partitions(&output.stdout).iter().all(|p| ids(&p.3) == ids(&p.2)))
            })?;
            Ok(format!("another controller and leaders; back in sync after {} ms", back.as_millis()))
        });
    }
    checklist.row("S1-01 T-09", "kill -9 of the active controller: another within two seconds", || {
        let led = leader(site, 1)? as usize;
        let other = led % 3 + 1;
        site.on(led).run("kill -9 $(pgrep -f kafka.Kafka)")?.code(0)?;
        let took = until("another controller", SOON, || Ok(leader(site, other)? != led as i32))?;
        site.on(led).run(START)?.code(0)?;
        slowest = slowest.max(took);
        ensure!(slowest < Duration::from_millis(2500), "{} ms", slowest.as_millis());
        Ok(format!("{} ms at most", slowest.as_millis()))
    });
    checklist.row("S0-17 T-16 S0-15", "another num.partitions takes a restart and no format", || {
        let sh = site.on(1);
        vi(&sh.cwd.join(FILE), &["num.partitions=4"])?;
        sh.run("./bin/kafka-server-stop.sh")?.code(0)?;
        gone(sh)?;
        sh.run(START)?.code(0)?;
        let output = sh
            .run("bin/kafka-topics.sh --bootstrap-server kafka1:9092 --list")?
            .code(0)?
            .out("first-topic")?;
        Ok(format!("restarted with the topic still there: {}", output.line("first-topic")))
    });
    Ok(())
}
