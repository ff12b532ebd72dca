//! The three configuration files with the tutorial's mistakes, formatting, and nodes that must be rejected.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::super::checklist::Checklist;
use super::super::host::tail;
use super::super::{SOON, gone, vi};
use super::{DATA, FILE, ID, Site, VOTERS};

/// Tests the tutorial's mistakes, and those it invites, on host 1 before it is formatted.
pub fn slips(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = site.on(1);
    let file = sh.cwd.join(FILE);
    let stock = fs::read_to_string(&file)?;
    let format = format!("./bin/kafka-storage.sh format -t {ID} -c {FILE}");
    let start = format!("timeout 20 ./bin/kafka-server-start.sh {FILE}");
    let own = "controller.quorum.voters=1@localhost:9093";
    checklist.row("S0-07", "an unknown or duplicate role: names the file, line and allowed values", || {
        let mut seen = String::new();
        for roles in ["broker,kontroller", "broker,broker"] {
            vi(&file, &[&format!("process.roles={roles}")])?;
            let line = fs::read_to_string(&file)?
                .lines()
                .position(|l| l.starts_with("process.roles"))
                .context("a line")?
                + 1;
            let output = sh.run(&start)?.code(1)?;
            let output = output.prints(&format!("{FILE}:{line}"))?.prints("process.roles")?;
            seen = output.line("process.roles");
        }
        Ok(seen)
    });
    fs::write(&file, &stock)?;
    checklist.row("S0-09 T-08", "the first snippet: the own voter entry on 9092, which is the clients' port", || {
        vi(&file, &["controller.quorum.voters=1@localhost:9092", "log.dirs=/tmp/first-snippet"])?;
        let typed = format!("./bin/kafka-storage.sh format -t {ID} -c {FILE}; {start}");
        let output = sh.run(&typed)?.code(1)?;
        output.prints(
            "controller.quorum.voters says node 1 is at localhost:9092, but 9092 is the PLAINTEXT (client) listener; \
             the controller listener is 9093. Use 1@localhost:9093",
        )?
        .seen_at("controller.quorum.voters")
    });
    fs::write(&file, &stock)?;
    checklist.row(
        "S0-19",
        "node.id=node_number: file, line, key and value, from format and from start",
        || {
            vi(&file, &["node.id=node_number"])?;
            let line = fs::read_to_string(&file)?
                .lines()
                .position(|l| l.starts_with("node.id"))
                .context("a line")?
                + 1;
            let place = format!("{FILE}:{line}");
            let output = sh.run(&start)?.code(1)?.prints(&place)?.prints("node.id")?.prints("node_number")?;
            sh.run(&format)?.code(1)?.prints(&place)?.prints("node_number")?;
            output.seen_at("node_number")
        },
    );
    fs::write(&file, &stock)?;
    checklist.row(
        "S0-13",
        "inter.broker.listener.name that is not advertised: the valid ones are listed",
        || {
            vi(&file, &["inter.broker.listener.name=INTERNAL", own])?;
            let output = sh.run(&format)?.code(1)?;
            output.prints("inter.broker.listener.name")?.prints("PLAINTEXT")?.seen()
        },
    );
    fs::write(&file, &stock)?;
    checklist.row(
        "S0-14",
        "0.0.0.0 advertised: refused in Kafka's words, with this machine's addresses",
        || {
            vi(&file, &["advertised.listeners=PLAINTEXT://0.0.0.0:9092"])?;
            let output = sh.run(&format)?.code(1)?.prints("0.0.0.0")?.prints("advertised.listeners")?;
            output.prints("10.20.0.1").or_else(|_| sh.run(&start)?.prints("10.20.0.1"))?.seen_at("0.0.0.0")
        },
    );
    fs::write(&file, &stock)?;
    checklist.row("S0-12", "a listener on another machine's name: shows both addresses and the fix", || {
        vi(&file, &["listeners=PLAINTEXT://kafka3:9092,CONTROLLER://:9093", "log.dirs=/tmp/bind"])?;
        sh.run(&format)?.code(0)?;
        let output = sh.run(&start)?.code(1)?;
        output
            .prints("cannot bind PLAINTEXT://kafka3:9092")?
            .prints("10.20.0.3")?
            .prints("10.20.0.1")?
            .prints("PLAINTEXT://:9092")?
            .seen_at("cannot bind")
    });
    fs::write(&file, &stock)?;
    checklist.row("S0-12", "a host name that resolves to 127.0.1.1 causes a warning", || {
        sh.run("cp /etc/hosts /tmp/hosts.kept; echo '127.0.1.1 debian' >> /etc/hosts")?.code(0)?;
        vi(
            &file,
            &[
                "listeners=PLAINTEXT://debian:9092,CONTROLLER://debian:9093",
                "advertised.listeners=PLAINTEXT://debian:9092",
                "controller.quorum.voters=1@debian:9093",
                "log.dirs=/tmp/debian",
            ],
        )?;
        sh.run(&format)?.code(0)?;
        let node = sh.spawn(&format!("./bin/kafka-server-start.sh {FILE}"), "debian")?;
        let served = node.until("Kafka Server started", 1, SOON);
        let text = node.end("TERM")?;
        sh.run("cat /tmp/hosts.kept > /etc/hosts")?.code(0)?;
        served?;
        let line = text
            .lines()
            .find(|l| l.contains("WARN") && l.contains("127.0.1.1"))
            .with_context(|| tail(&text))?;
        Ok(line.to_owned())
    });
    fs::write(&file, &stock)?;
    checklist.row("S0-11 S1-22", "voters with the text's domain left as it is: one warning for each, in the waiting line too", || {
        vi(&file, &["controller.quorum.voters=1@localhost:9093,2@kafka2.yourdomain.invalid:9093,3@kafka3.yourdomain.invalid:9093", "log.dirs=/tmp/names"])?;
        sh.run(&format)?.code(0)?;
        let node = sh.spawn(&format!("./bin/kafka-server-start.sh {FILE}"), "names")?;
        node.until("Waiting for controller quorum", 1, SOON)?;
        std::thread::sleep(Duration::from_secs(6));
        let text = node.text();
        node.end("TERM")?;
        for id in [2, 3] {
            let word = format!("cannot resolve kafka{id}.yourdomain.invalid (controller {id}");
            let rest = "check DNS or /etc/hosts; from controller.quorum.voters";
            let lines = text.lines().filter(|l| l.contains(&word) && l.contains(rest)).count();
            ensure!(lines == 1, "{lines} lines `{word}`: {}", tail(&text));
        }
        Ok(text.lines().find(|l| l.contains("cannot resolve")).unwrap_or_default().to_owned())
    });
    fs::write(&file, &stock)?;
    Ok(())
}

pub fn formats(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    for id in 1..=3 {
        site.edit(id)?;
    }
    let sh = site.on(1);
    checklist.row("S0-05", "an empty id: the variable that is not set in this shell", || {
        let output = sh.run(&format!(
            "unset KAFKA_CLUSTER_ID; ./bin/kafka-storage.sh format -t \"$KAFKA_CLUSTER_ID\" -c {FILE}"
        ))?;
        let output = output.code(1)?.prints("cluster id is empty")?.prints("random-uuid")?;
        // Without quotes there is no argument at all.
        sh.run(&format!(
            "unset KAFKA_CLUSTER_ID; ./bin/kafka-storage.sh format -t $KAFKA_CLUSTER_ID -c {FILE}"
        ))?
        .code(1)?;
        output.seen_at("cluster id is empty")
    });
    let output = sh.run(&format!(
        "KAFKA_CLUSTER_ID={ID}\n./bin/kafka-storage.sh format -t $KAFKA_CLUSTER_ID -c {FILE}"
    ))?;
    checklist.row(
        "S0-05 S0-34",
        "one line for the directory on stdout: Formatting, its path, its metadata.version; exit 0",
        || {
            let output =
                output.clone().code(0)?.out("Formatting ")?.out(DATA)?.out("metadata.version 4.3")?;
            // Kafka 4.3 first prints the bootstrap metadata records.
            let (dirs, rest): (Vec<&str>, Vec<&str>) =
                output.stdout.lines().partition(|line| line.starts_with("Formatting "));
            ensure!(dirs.len() == 1 && rest.len() == 1, "{}", output.stdout);
            ensure!(rest[0].starts_with("Bootstrap metadata: "), "{}", output.stdout);
            output.seen_at("Formatting ")
        },
    );
    checklist.row(
        "S0-21 T-08",
        "the next step on stderr: Next: bin/kafka-server-start.sh with this file",
        || {
            let output = output.clone().err(&format!("Next: bin/kafka-server-start.sh {FILE}"))?;
            output.seen_at("Next:")
        },
    );
    for id in [2, 3] {
        let typed = format!(
            "KAFKA_CLUSTER_ID=\"{ID}\"\n./bin/kafka-storage.sh format -t $KAFKA_CLUSTER_ID -c {FILE}"
        );
        site.on(id).run(&typed)?.code(0)?;
    }
    Ok(())
}

/// Tests nodes that try to join the running cluster with a wrong identity, on host 3.
pub fn refused(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = site.on(3);
    sh.run("./bin/kafka-server-stop.sh")?.code(0)?;
    gone(sh)?;
    let own = "/tmp/stranger.properties";
    let path = sh.host.outside(own);
    checklist.row("S0-08", "a file with another id than the directory's: both ids, both files", || {
        fs::copy(sh.cwd.join(FILE), &path)?;
        vi(
            &path,
            &[
                "node.id=2",
                "listeners=PLAINTEXT://kafka3:9092,CONTROLLER://kafka3:9093",
                &VOTERS
                    .replace("kafka2.mydomain.com", "kafka3")
                    .replace("3@kafka3.mydomain.com", "3@kafka2.mydomain.com"),
            ],
        )?;
        let output = sh.run(&format!("timeout 20 ./bin/kafka-server-start.sh {own}"))?.code(1)?;
        output
            .prints("meta.properties")?
            .prints("stranger.properties")?
            .prints("3")?
            .prints("2")?
            .seen_at("node")
    });
    checklist.row(
        "S0-08",
        "a broker with an id in use: names the registered owner and exits with status 1",
        || {
            fs::copy(sh.cwd.join(FILE), &path)?;
            vi(
                &path,
                &[
                    "process.roles=broker",
                    "node.id=4",
                    "listeners=PLAINTEXT://kafka3:9092",
                    "log.dirs=/tmp/four",
                ],
            )?;
            sh.run(&format!(
                "./bin/kafka-storage.sh format -t {ID} -c {own} && ./bin/kafka-server-start.sh -daemon {own}"
            ))?
            .code(0)?;
            vi(
                &path,
                &[
                    "listeners=PLAINTEXT://kafka3:9192",
                    "advertised.listeners=PLAINTEXT://kafka3:9192",
                    "log.dirs=/tmp/four-again",
                ],
            )?;
            let output = sh.run(&format!(
            "./bin/kafka-storage.sh format -t {ID} -c {own} && timeout 30 ./bin/kafka-server-start.sh {own}"
        ))?;
            let output = output
                .code(1)?
                .prints("node id 4 is already registered by")?
                .prints("this node will not start")?;
            output.seen_at("already registered")
        },
    );
    let _ = sh.run("./bin/kafka-server-stop.sh; sleep 2");
    checklist.row("S0-20", "a node of another cluster ends within seconds: both ids, the controller, what to do", || {
        fs::copy(sh.cwd.join(FILE), &path)?;
        vi(&path, &["log.dirs=/tmp/other-cluster"])?;
        let start = Instant::now();
        let output = sh.run(&format!("./bin/kafka-storage.sh format -t MkU3OEVBNTcwNTJENDM2Qg -c {own} && timeout 30 ./bin/kafka-server-start.sh {own}"))?;
        ensure!(start.elapsed() < Duration::from_secs(15), "after {:?}", start.elapsed());
        output.code(1)?
            .prints("formatted for cluster MkU3OEVBNTcwNTJENDM2Qg")?
            .prints(ID)?
            .prints("controller.quorum.voters")?
            .seen_at("formatted for cluster")
    });
    Ok(())
}
