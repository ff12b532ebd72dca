//! The lecture's two nodes: configuration files, ids, joining and sockets.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::checklist::Checklist;
use super::super::host::{Shell, tail, until};
use super::super::{SOON, console, gone, vi, without};
use super::{BOTH, DATA, FILE, ONE, Site, TWO};

const START: &str = "./bin/kafka-server-start.sh -daemon config/kraft/server.properties";

/// Sets up the previous lecture's broker: one replica of everything, and clients on the same machine.
pub fn last_week(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh1;
    let typed = format!("./bin/kafka-storage.sh format -t ILA_jE0YTqCofpAro5ksiQ -c {FILE} && {START}");
    sh.run(&typed)?.code(0)?;
    let at = "--bootstrap-server localhost:9092";
    sh.run(&format!("echo last-week | ./bin/kafka-console-producer.sh --topic week6 {at}"))?.code(0)?;
    let read = "--topic week6 --group week6 --from-beginning --max-messages 1";
    sh.run(&format!("./bin/kafka-console-consumer.sh {read} {at}"))?.code(0)?.out("last-week")?;
    checklist.row(
        "S3-37 T-11 S0-33",
        "from another host, doctor reports that the server advertises localhost",
        || {
            let output = site.own.run(&format!("bin/ottla doctor -b {ONE}:9092"))?;
            ensure!(output.code != 0, "doctor finds something: {}", output.stdout);
            output.prints("localhost:9092")?.prints("advertised.listeners")?.seen_at("advertise")
        },
    );
    checklist.row(
        "S0-33 T-11",
        "a tool that cannot reach the advertised address explains what to change",
        || {
            let output = site.own.run(&format!(
            "echo x | timeout 20 bin/kafka-console-producer.sh --topic week6 --bootstrap-server {ONE}:9092 \
             --command-property max.block.ms=6000 --command-property delivery.timeout.ms=6000 \
             --command-property request.timeout.ms=3000 --command-property linger.ms=0"
        ))?;
            output.prints("advertise")?.prints("localhost:9092")?.seen_at("advertise")
        },
    );
    sh.run("./bin/kafka-server-stop.sh")?.code(0)?;
    gone(sh)
}

/// Makes the existing broker a voter, keeping its storage.
pub fn first(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh1;
    let file = sh.cwd.join(FILE);
    let printed = [
        "process.roles=broker, controller",
        "node.id=1",
        "controller.quorum.voters=1@192.168.56.101:9093",
        "listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
        "inter.broker.listener.name=PLAINTEXT",
        "num.partitions=2",
        "default.replication.factor=2",
        "num.recovery.threads.per.data.dir=1",
        "offsets.topic.replication.factor=2",
    ];
    vi(&file, &printed)?;
    without(&file, &["advertised.listeners"])?;
    vi(&file, &["advertised.listener=PLAINTEXT://192.168.56.101:9092"])?;
    checklist.row(
        "S3-10 T-10",
        "a misspelled key is reported with its line, a suggestion and the consequence",
        || {
            sh.run("rm -rf logs")?;
            let node = sh.spawn(&format!("./bin/kafka-server-start.sh {FILE}"), "typo")?;
            node.until("Kafka Server started", 1, SOON)?;
            let text = node.end("TERM")?;
            let line =
                text.lines().find(|l| l.contains("unknown key advertised.listener")).context("no warning")?;
            let number = fs::read_to_string(&file)?
                .lines()
                .position(|l| l.starts_with("advertised.listener="))
                .unwrap_or(0)
                + 1;
            ensure!(line.contains("did you mean advertised.listeners?"), "{line}");
            ensure!(line.contains(&number.to_string()), "line {number}: {line}");
            ensure!(line.contains("WARN") && line.contains("listeners"), "{line}");
            let strict = sh.run(&format!("bin/ottla config check --strict {FILE}"))?;
            ensure!(strict.code != 0, "--strict makes it an error: {}", strict.stdout);
            Ok(line.to_owned())
        },
    );
    without(&file, &["advertised.listener"])?;
    vi(&file, &["advertised.listeners=PLAINTEXT://192.168.56.101:9092"])?;
    checklist.row(
        "S3-16",
        "grep finds the cluster id in meta.properties, which is text with a first comment",
        || {
            let output = sh.run(&format!("cat {DATA}/meta.properties | grep cluster.id"))?.code(0)?;
            ensure!(output.stdout.trim() == "cluster.id=ILA_jE0YTqCofpAro5ksiQ", "{}", output.stdout);
            let all = sh.run(&format!("cat {DATA}/meta.properties"))?.stdout;
            ensure!(all.starts_with('#'), "{all}");
            for key in ["version=1", "node.id=1", "directory.id="] {
                ensure!(all.lines().any(|l| l.starts_with(key)), "{key}: {all}");
            }
            output.seen()
        },
    );
    sh.run("rm -rf logs")?;
    checklist.row(
        "S3-09 S3-14 S3-13",
        "it starts with a space in the list of roles and one recovery thread",
        || sh.run(START)?.code(0)?.no_out()?.no_err()?.seen(),
    );
    checklist.row(
        "S3-15 T-17",
        "startup warns that the offsets topic has 1 replica instead of 2, and gives the fix",
        || {
            let logs = Site::logs(sh)?;
            let line = logs
                .lines()
                .find(|l| l.contains("__consumer_offsets has RF 1"))
                .with_context(|| tail(&logs))?;
            ensure!(line.contains("ottla topic set-rf __consumer_offsets 2"), "{line}");
            Ok(line.to_owned())
        },
    );
    checklist.row("S3-32 T-14", "a single controller causes a warning", || {
        let logs = Site::logs(sh)?;
        Ok(logs
            .lines()
            .find(|l| l.contains("no fault tolerance for metadata"))
            .context("no warning")?
            .to_owned())
    });
    Ok(())
}

/// Adds the second broker, trying each common mistake first.
pub fn second(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh2;
    let file = sh.cwd.join(FILE);
    vi(
        &file,
        &[
            "process.roles=broker",
            "node.id=2",
            "controller.quorum.voters=1@192.168.56.101:9093",
            "listeners=PLAINTEXT://:9092",
            "inter.broker.listener.name=PLAINTEXT",
            "advertised.listeners=PLAINTEXT://192.168.57.101:9092",
            "num.partitions=2",
            "default.replication.factor=2",
            "num.recovery.threads.per.data.dir=1",
            "offsets.topic.replication.factor=2",
        ],
    )?;
    let good = fs::read_to_string(&file)?;
    let format = |id: &str| {
        format!(
            "rm -rf {DATA}; KAFKA_CLUSTER_ID={id}; ./bin/kafka-storage.sh format -t $KAFKA_CLUSTER_ID -c {FILE}"
        )
    };
    checklist.row("S3-12", "a broker without controller.listener.names: the error names the key", || {
        without(&file, &["controller.listener.names"])?;
        let output = sh.run(&format("ILA_jE0YTqCofpAro5ksiQ"))?.code(1)?;
        output.prints("controller.listener.names")?.seen_at("controller.listener.names")
    });
    checklist.row("S3-12", "a broker that lists itself as voter: Kafka's error and what to do", || {
        fs::write(&file, &good)?;
        vi(&file, &["controller.quorum.voters=1@192.168.56.101:9093,2@192.168.57.101:9093"])?;
        let output = sh.run(&format("ILA_jE0YTqCofpAro5ksiQ"))?.code(1)?;
        output.prints("controller.quorum.voters")?.prints("process.roles")?.seen()
    });
    fs::write(&file, &good)?;
    checklist.row(
        "S3-18 S0-20",
        "a node formatted with another cluster id exits within seconds and names both ids",
        || {
            sh.run(&format("L5PYZLFDQZGPtCwp-Yj2lg"))?.code(0)?;
            let node = sh.spawn(&format!("timeout 40 ./bin/kafka-server-start.sh {FILE}"), "other-id")?;
            let start = std::time::Instant::now();
            let text = node.ended()?;
            let line = text.lines().find(|l| l.contains("formatted for cluster L5PYZLFDQZGPtCwp-Yj2lg"));
            let line = line.with_context(|| tail(&text))?;
            ensure!(start.elapsed() < Duration::from_secs(20), "after {:?}", start.elapsed());
            ensure!(text.contains("ILA_jE0YTqCofpAro5ksiQ"), "the cluster's id: {}", tail(&text));
            Ok(line.to_owned())
        },
    );
    checklist.row(
        "S3-11 T-10",
        "a wrong voter address: the log names the unreachable voter and the cause",
        || {
            sh.run(&format("ILA_jE0YTqCofpAro5ksiQ"))?.code(0)?;
            // The node's own address (.57 instead of .56), where nothing listens on 9093.
            vi(&file, &["controller.quorum.voters=1@192.168.57.101:9093"])?;
            let node = sh.spawn(&format!("./bin/kafka-server-start.sh {FILE}"), "wrong-voter")?;
            node.until("192.168.57.101:9093", 1, SOON)?;
            std::thread::sleep(Duration::from_secs(3));
            let text = node.end("TERM").or_else(|_| node.end("KILL"))?;
            let line = text.lines().find(|l| l.contains("192.168.57.101:9093") && l.contains("refused"));
            Ok(line.with_context(|| tail(&text))?.to_owned())
        },
    );
    fs::write(&file, &good)?;
    checklist.row("S3-17 S3-12", "removed, formatted with the cluster's id, started: it joins", || {
        sh.run("rm -rf logs")?;
        sh.run(&format("ILA_jE0YTqCofpAro5ksiQ"))?.code(0)?.out("Formatting")?;
        sh.run(START)?.code(0)?.no_out()?.no_err()?;
        until("two brokers", SOON, || {
            let output = site.tool("kafka-broker-api-versions.sh")?;
            Ok(output.stdout.contains(&format!("{ONE}:9092 (id: 1"))
                && output.stdout.contains(&format!("{TWO}:9092 (id: 2")))
        })
        .map(|took| format!("both brokers listed after {} ms", took.as_millis()))
    });
    checklist.row("S3-15 T-17", "one line raises the offsets topic to two replicas", || {
        let output = site.sh1.run(&format!("bin/ottla topic -b {BOTH} set-rf __consumer_offsets 2"));
        let output = output.and_then(|s| s.code(0)).or_else(|_| {
            site.sh1.run(&format!("bin/ottla topic set-rf __consumer_offsets 2 -b {BOTH}"))?.code(0)
        })?;
        until("two replicas", SOON, || {
            let output = site.tool("kafka-topics.sh --describe --topic __consumer_offsets")?;
            let all = super::super::partitions(&output.stdout);
            Ok(all.len() == 50 && all.iter().all(|(_, _, _, isr)| super::super::ids(isr) == [1, 2]))
        })?;
        output.seen()
    });
    // Simulate a disk replacement: the broker returns with a new directory id and refetches its replicas.
    checklist.row(
        "S3-17",
        "a reformatted broker is accepted as having a new disk, and refetches its replicas",
        || {
            site.tool("kafka-topics.sh --create --topic disk --partitions 1 --replication-factor 2")?
                .code(0)?;
            site.sh1
                .run(&format!(
                    "seq 1 100 | ./bin/kafka-console-producer.sh --topic disk --bootstrap-server {BOTH}"
                ))?
                .code(0)?;
            sh.run("./bin/kafka-server-stop.sh")?.code(0)?;
            gone(sh)?;
            sh.run(&format("ILA_jE0YTqCofpAro5ksiQ"))?.code(0)?;
            sh.run(START)?.code(0)?;
            until("two replicas in sync", SOON, || {
                let output = site.tool("kafka-topics.sh --describe --topic disk")?;
                Ok(super::super::partitions(&output.stdout)
                    .iter()
                    .all(|(_, _, _, isr)| super::super::ids(isr) == [1, 2]))
            })?;
            let bytes = fs::metadata(site_file(sh, "disk-0/00000000000000000000.log"))?.len();
            ensure!(bytes > 0, "its log is empty");
            Ok(format!("in sync again, {bytes} bytes fetched"))
        },
    );
    Ok(())
}

fn site_file(sh: &Shell<'_>, name: &str) -> std::path::PathBuf {
    sh.host.outside(DATA).join(name)
}

/// Returns the addresses that this host's only node listens on.
fn listens(sh: &Shell<'_>) -> Result<Vec<String>> {
    let pid = sh.run("pgrep -f kafka.Kafka")?.code(0)?.stdout.trim().to_owned();
    let output = sh.run(&format!("netstat -nap | grep {pid}/"))?.code(0)?;
    let mut ports: Vec<String> = output
        .stdout
        .lines()
        .filter(|l| l.contains("LISTEN") && l.starts_with("tcp"))
        .filter_map(|l| Some(l.split_whitespace().nth(3)?.to_owned()))
        .collect();
    ports.sort();
    Ok(ports)
}

pub fn sockets(checklist: &mut Checklist, site: &Site<'_>) {
    checklist.row(
        "S3-20 S3-12",
        "node 1 listens on 9092 and 9093, node 2 on 9092 alone and is connected to 9093; the console to this machine only",
        || {
            let (one, two) = (listens(&site.sh1)?, listens(&site.sh2)?);
            ensure!(one == [&console(1), ":::9092", ":::9093"], "node 1: {one:?}");
            ensure!(two == [&console(2), ":::9092"], "node 2: {two:?}");
            let output = site.sh2.run("netstat -nap | grep ESTABLISHED")?;
            let line =
                output.stdout.lines().find(|l| l.contains(&format!("{ONE}:9093"))).context("no connection")?;
            Ok(format!("{one:?} {two:?}; {line}"))
        },
    );
    checklist.row("S3-19", "ps finds kafka.Kafka with the file, as scripts look for it", || {
        let output = site.sh1.run("ps ax | grep -i 'kafka\\.Kafka' | grep -v grep")?.code(0)?;
        output.out("config/kraft/server.properties")?.seen()
    });
}

pub fn stopping(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = &site.sh2;
    checklist.row("S3-19", "the stop script: by role, by id, all; and when there is none", || {
        let stop = "./bin/kafka-server-stop.sh";
        sh.run(&format!("{stop} --process-role=controller"))?.code(1)?;
        sh.run(&format!("{stop} --node-id=7"))?.code(1)?;
        sh.run("pgrep -f kafka.Kafka")?.code(0)?;
        sh.run(&format!("{stop} --process-role=broker"))?.code(0)?;
        gone(sh)?;
        sh.run(stop)?.code(1)?.prints("No kafka server to stop")?.seen()
    });
    checklist.row("S3-20 S3-12", "ottla.ops.listener=off: node 2 listens on 9092 alone", || {
        let start = format!("./bin/kafka-server-start.sh {FILE} --override ottla.ops.listener=off");
        sh.spawn(&start, "no-console")?.until("Kafka Server started", 1, SOON)?;
        let ports = listens(sh)?;
        ensure!(ports == [":::9092"], "{ports:?}");
        sh.run("./bin/kafka-server-stop.sh")?.code(0)?;
        gone(sh)?;
        Ok(format!("{ports:?}"))
    });
    checklist.not_run("S3-38", "a note: nothing of MQTT is typed");
}
