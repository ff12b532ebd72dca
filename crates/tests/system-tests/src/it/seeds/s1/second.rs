//! The second server on the same machine, and the mistakes made while adding it.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::SOON;
use super::super::checklist::Checklist;
use super::super::host::{tail, until};
use super::super::vi;
use super::{OUTSIDE, Site, remedies};

const ONE: &str = "config/kraft/server.properties";
const TWO: &str = "config/kraft/server2.properties";

pub fn go(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh;
    let (first, second) = (site.file("server.properties"), site.file("server2.properties"));
    fs::copy(&first, &second)?;
    clashes(checklist, site);
    let both = format!("controller.quorum.voters=0@{OUTSIDE}:9093,1@{OUTSIDE}:9095");
    vi(
        &second,
        &[
            "process.roles=broker,controller",
            "node.id=1",
            &both,
            "listeners=PLAINTEXT://:9094,CONTROLLER://:9095",
            &format!("advertised.listeners=PLAINTEXT://{OUTSIDE}:9094"),
            "controller.listener.names=CONTROLLER",
            // As the tutorial spells it.
            "log.dirs=/usr/local/kakfa/kraft-combined-logs2",
        ],
    )?;
    vi(&first, &[&both])?;
    site.stop()?;
    remedies::go(checklist, site);
    voters(checklist, site);
    // The tutorial's author deletes both directories and formats again.
    sh.run("rm -rf /usr/local/kafka/kraft-combined-logs /usr/local/kakfa/kraft-combined-logs2")?.code(0)?;
    let typed = format!(
        "KAFKA_CLUSTER_ID=$(./bin/kafka-storage.sh random-uuid); \
         ./bin/kafka-storage.sh format -t $KAFKA_CLUSTER_ID -c {ONE} && \
         ./bin/kafka-storage.sh format -t $KAFKA_CLUSTER_ID -c {TWO}"
    );
    let output = sh.run(&typed)?.code(0)?;
    checklist.row("S1-03 T-10", "a misspelled path is created as written, and printed", || {
        output.out("/usr/local/kakfa/kraft-combined-logs2")?.seen_at("kakfa")
    });
    alone_of_two(checklist, site)?;
    together(checklist, site)
}

/// Tests two nodes of one installation that use the same directory or port.
fn clashes(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = &site.sh;
    checklist.row("S1-17 T-18", "the same log.dirs twice: which process holds it", || {
        let pid = sh.run("pgrep -f kafka.Kafka")?.code(0)?.stdout.trim().to_owned();
        vi(
            &site.file("server2.properties"),
            &[
                "listeners=PLAINTEXT://:9094,CONTROLLER://:9095",
                &format!("controller.quorum.voters=0@{OUTSIDE}:9095"),
                &format!("advertised.listeners=PLAINTEXT://{OUTSIDE}:9094"),
            ],
        )?;
        let output = sh.run(&format!("./bin/kafka-server-start.sh {TWO}"))?.code(1)?;
        output.prints("/usr/local/kafka/kraft-combined-logs")?.prints(&pid)?.seen_at(&pid)
    });
    checklist.row("S1-17 T-18", "port in use: names the port, the listener and the owning process", || {
        let pid = sh.run("pgrep -f kafka.Kafka")?.code(0)?.stdout.trim().to_owned();
        let typed = "./bin/kafka-server-start.sh config/kraft/made.properties";
        let output = sh.run(typed)?.code(1)?.prints("9092")?.prints("PLAINTEXT")?.prints(&pid)?;
        output.seen_at("9092")
    });
}

fn voters(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = &site.sh;
    checklist.row("S1-20 T-02", "Kafka's sentence, three remedies, nothing changed, exit 1", || {
        let data = site.vm.outside("/usr/local/kafka/kraft-combined-logs");
        let state = data.join("__cluster_metadata-0/quorum-state");
        let before = fs::read(&state)?;
        let output = sh.run(&format!("./bin/kafka-server-start.sh {ONE}"))?.code(1)?;
        let output = output.prints(
            "Configured voter set: [0, 1] is different from the voter set read from the state file: [0]. \
             Check if the quorum configuration is up to date, or wipe out the local state file if necessary",
        )?;
        ensure!(fs::read(&state)? == before, "quorum-state changed");
        // The three remedies: add the voter online, override the check, or reformat.
        output
            .prints("add-controller")?
            .prints("ottla.voter.change.enable")?
            .prints("rm -r")?
            .prints("kafka-storage.sh format")?
            .seen_at("Configured voter set")
    });
    checklist.row("S1-20 T-02", "a lone node's voters can be changed on purpose, as printed; its topics are kept", || {
        let refused = sh.run(&format!("./bin/kafka-server-start.sh {ONE}"))?.code(1)?.stderr;
        let printed = remedies::lines(&refused, 2);
        ensure!(printed.len() == 1, "one command: {printed:?}");
        sh.run(&printed[0])?.code(0)?;
        let output = sh.run("bin/ottla status -b localhost:9092; bin/kafka-topics.sh --list --bootstrap-server localhost:9092");
        let seen = output.as_ref().map(|s| format!("exit {}, {}", s.code, s.stdout.trim().replace('\n', " "))).unwrap_or_default();
        // One node is no majority of two. The topic is available again once the second node runs.
        let id = sh.run("grep cluster.id kraft-combined-logs/meta.properties | cut -d= -f2")?.stdout.trim().to_owned();
        sh.run(&format!("./bin/kafka-storage.sh format -t {id} -c {TWO}"))?.code(0)?;
        sh.run(&format!("./bin/kafka-server-start.sh -daemon {TWO}"))?.code(0)?;
        until("the topic of before", SOON, || {
            let output = sh.run("bin/kafka-topics.sh --list --bootstrap-server localhost:9092")?;
            Ok(output.code == 0 && output.stdout.contains("out"))
        })
        .with_context(|| format!("{seen}\n{}", tail(&site.logs())))?;
        let output = sh.run("bin/kafka-metadata-quorum.sh --bootstrap-server localhost:9092 describe --status")?;
        output.code(0)?.out("\"id\": 1")?.seen_at("CurrentVoters")
    });
    if let Err(error) = site.stop() {
        println!("      stopping both: {error:#}");
        let _ = sh.run("pkill -9 -f kafka.Kafka");
        let _ = site.gone();
    }
}

/// Tests two voters of which only one is running.
fn alone_of_two(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh;
    site.forget_logs()?;
    sh.run(&format!("./bin/kafka-server-start.sh -daemon {ONE}"))?.code(0)?;
    std::thread::sleep(Duration::from_secs(9));
    checklist.row(
        "S1-22 T-04",
        "the log names the missing voter, the cause and the majority needed, without repeating itself",
        || {
            let logs = site.logs();
            let line =
                logs.lines().find(|l| l.contains("Waiting for controller quorum: 1 of 2 reachable, need 2."));
            let line = line.with_context(|| tail(&logs))?;
            ensure!(line.contains(&format!("Missing: 1@{OUTSIDE}:9095")), "{line}");
            let lines = logs.lines().filter(|l| l.contains("Waiting for controller quorum")).count();
            ensure!(lines <= 4, "{lines} lines in 10 s");
            ensure!(!logs.contains("still catching up"), "Kafka's line");
            Ok(line.to_owned())
        },
    );
    checklist.row(
        "S1-23 T-05",
        "the log names the unreachable peer, the source of its address and the cause, with no stack trace",
        || {
            let logs = site.logs();
            let about: Vec<&str> =
                logs.lines().filter(|l| l.contains("WARN") && l.contains(":9095")).collect();
            let line = about.first().with_context(|| tail(&logs))?;
            ensure!(line.contains("controller 1"), "who: {line}");
            ensure!(line.contains("controller.quorum.voters"), "where from: {line}");
            ensure!(about.len() <= 4, "{} lines: {about:?}", about.len());
            ensure!(!logs.contains("\tat "), "a trace");
            Ok((*line).to_owned())
        },
    );
    checklist.row("S1-22", "ottla status says the same", || {
        let output = sh.run("bin/ottla status -b localhost:9092")?.within(Duration::from_secs(5))?;
        output
            .prints("Waiting for controller quorum: 1 of 2 reachable, need 2.")?
            .prints(&format!("1@{OUTSIDE}:9095 (connection refused"))?
            .seen_at("Waiting")
    });
    checklist.row("S1-22", "/readyz says the same", || {
        // The operations port is whichever port is not one of the two listeners.
        let ports = sh.run("ss -Hltn | awk '{print $4}' | sed 's/.*://' | sort -u")?.stdout;
        for port in ports.split_whitespace().filter(|p| !["9092", "9093"].contains(p)) {
            let output = sh.run(&format!("curl -s -m 3 http://localhost:{port}/readyz"))?;
            if output.stdout.contains("controller quorum") {
                return output.seen();
            }
        }
        anyhow::bail!(
            "no port answers /readyz; ports: {}",
            ports.split_whitespace().collect::<Vec<_>>().join(" ")
        )
    });
    checklist.row("S1-04 S3-33 T-14", "two voters: they tolerate no failure", || {
        let logs = site.logs();
        let line = logs.lines().find(|l| l.contains("2 controllers tolerate no failure; use 1 or 3"));
        Ok(line.with_context(|| tail(&logs))?.to_owned())
    });
    Ok(())
}

fn together(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh;
    checklist.row(
        "S1-24 S1-03 S1-18 T-05",
        "the second one started: a quorum, four ports, both serve",
        || {
            sh.run(&format!("./bin/kafka-server-start.sh -daemon {TWO}"))?.code(0)?.no_out()?.no_err()?;
            for port in [9092, 9093, 9094, 9095] {
                let output = sh.run(&format!("netstat -antp | grep {port}"))?.code(0)?;
                let listens = |l: &str| l.contains(&format!(":::{port}")) && l.contains("LISTEN");
                ensure!(output.stdout.lines().any(listens), "{port}: {}", output.stdout);
            }
            for port in [9092, 9094] {
                let typed = format!("bin/kafka-topics.sh --list --bootstrap-server {OUTSIDE}:{port}");
                until("it serves", SOON, || Ok(sh.run(&typed)?.code == 0))?;
            }
            let logs = site.logs();
            let line =
                logs.lines().find(|l| l.contains("Quorum formed: leader")).context("no `Quorum formed`")?;
            Ok(line.to_owned())
        },
    );
    checklist.row("S1-17 T-18", "two nodes of one tree log into files of their own", || {
        let output = sh.run("ls logs")?.code(0)?;
        for id in [0, 1] {
            let one = sh.run(&format!("grep -l 'nodeId={id}\\b' logs/server*.log"))?;
            ensure!(one.code == 0, "no file names node {id}: {}", output.stdout);
        }
        let logs = output
            .stdout
            .split_whitespace()
            .filter(|n| n.starts_with("server") && n.ends_with(".log"))
            .count();
        ensure!(logs == 2, "{}", output.stdout);
        Ok(output.stdout.split_whitespace().collect::<Vec<_>>().join(" "))
    });
    checklist.row("S1-04", "two voters: quorum status prints a warning", || {
        let typed =
            format!("bin/kafka-metadata-quorum.sh --bootstrap-controller {OUTSIDE}:9095 describe --status");
        sh.run(&typed)?.code(0)?.err("tolerate no failure")?.seen_at("tolerate")
    });
    checklist.row("T-01 S1-19", "two nodes use less than 50 MiB each", || {
        let output = sh.run("ps -o rss= -p $(pgrep -d, -f kafka.Kafka)")?.code(0)?;
        let each: Vec<f64> = output
            .stdout
            .split_whitespace()
            .filter_map(|n| n.parse::<f64>().ok())
            .map(|k| k / 1024.0)
            .collect();
        ensure!(each.len() == 2 && each.iter().all(|m| *m < 50.0), "MiB: {each:?}");
        Ok(format!("{each:.1?} MiB"))
    });
    Ok(())
}
