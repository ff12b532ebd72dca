//! The tutorial's other examples: leftover ZooKeeper keys, three servers by IP address, dedicated
//! controllers, and a system-wide installation.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::super::checklist::Checklist;
use super::super::host::{Lan, tail, until};
use super::super::{Release, SOON, console, vi, without};
use super::Site;

const ID: &str = "xtzWWN4bTjitpL3kfd9s5g";

pub fn go(checklist: &mut Checklist, site: &Site<'_>, release: &Release, lan: &Lan) -> Result<()> {
    site.stop()?;
    leftovers(checklist, site);
    read_only(checklist, site)?;
    checklist.not_run("S1-06 T-07", "nothing is published yet, so there is no link to follow");
    by_address(checklist, release, lan)?;
    controllers(checklist, release, lan)
}

fn leftovers(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = &site.sh;
    checklist.row(
        "S1-02",
        "keys of ZooKeeper are ignored with one warning each; broker.id stands for node.id",
        || {
            let file = site.file("old.properties");
            fs::copy(site.file("server.properties"), &file)?;
            without(&file, &["node.id"])?;
            vi(
                &file,
                &[
                    "broker.id=0",
                    "zookeeper.connect=localhost:2181",
                    "zookeeper.connection.timeout.ms=18000",
                    "controller.quorum.voters=0@localhost:9093",
                    "advertised.listeners=PLAINTEXT://localhost:9092",
                    "log.dirs=/tmp/old-keys",
                ],
            )?;
            sh.run(&format!("./bin/kafka-storage.sh format -t {ID} -c config/kraft/old.properties"))?
                .code(0)?;
            site.forget_logs()?;
            let node = sh.spawn("./bin/kafka-server-start.sh config/kraft/old.properties", "old")?;
            node.until("Kafka Server started", 1, SOON)?;
            let text = node.end("TERM")?;
            for key in ["zookeeper.connect ", "zookeeper.connection.timeout.ms"] {
                let lines: Vec<&str> =
                    text.lines().filter(|l| l.contains("WARN") && l.contains(key)).collect();
                ensure!(lines.len() == 1, "{key}: {lines:?}\n{}", tail(&text));
                ensure!(lines[0].contains("is ignored"), "{lines:?}");
            }
            let line = text.lines().find(|l| l.contains("WARN") && l.contains("broker.id"));
            let line = line.with_context(|| format!("no line about broker.id: {text}"))?;
            ensure!(line.contains("node.id=0"), "{line}");
            Ok(line.to_owned())
        },
    );
}

/// Tests an installation that root owns and another user runs.
fn read_only(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let (sh, nobody) = (&site.sh, site.sh.nobody());
    sh.run(
        "rm -rf logs; chmod -R go-w . ; mkdir -p /tmp/home && chown 65534:65534 /tmp/home && chmod 1777 /tmp",
    )?
    .code(0)?;
    let file = site.file("everybody.properties");
    fs::copy(site.file("server.properties"), &file)?;
    vi(
        &file,
        &[
            "controller.quorum.voters=0@localhost:9093",
            "advertised.listeners=PLAINTEXT://localhost:9092",
            "log.dirs=/tmp/home/data",
        ],
    )?;
    checklist.row(
        "S1-07 S1-15",
        "a read-only installation runs through a symlink as another user, and reports where it logs",
        || {
            let own = nobody.run("touch bin/mine")?;
            ensure!(own.code != 0, "the tree may not be written to");
            let file = "config/kraft/everybody.properties";
            nobody.run(&format!("./bin/kafka-storage.sh format -t {ID} -c {file}"))?.code(0)?;
            let output =
                nobody.run(&format!("HOME=/tmp/home ./bin/kafka-server-start.sh -daemon {file}"))?.code(0)?;
            let output = output.err("output goes to")?;
            nobody.run("bin/kafka-topics.sh --list --bootstrap-server localhost:9092")?.code(0)?;
            let user = sh.run("ps -o uid= -p $(pgrep -f kafka.Kafka)")?;
            ensure!(user.stdout.trim() == "65534", "run by {}", user.stdout);
            nobody.run("./bin/kafka-server-stop.sh")?.code(0)?;
            site.gone()?;
            output.seen()
        },
    );
    Ok(())
}

/// Tests the example with three addresses, with two of the three machines running.
fn by_address(checklist: &mut Checklist, release: &Release, lan: &Lan) -> Result<()> {
    let one = lan.machine("s57", &["172.17.20.57/24"], "")?;
    let two = lan.machine("s58", &["172.17.20.58/24"], "")?;
    checklist.row("S1-08 S1-03", "the block as printed: it starts, forms with one of the others, listens on both families", || {
        for (id, host) in [&one, &two].into_iter().enumerate() {
            let sh = release.unpack(host)?;
            vi(
                &sh.cwd.join("config/kraft/server.properties"),
                &[
                    "process.roles=broker,controller",
                    &format!("node.id={id}"),
                    "controller.quorum.voters=0@172.17.20.57:9093,1@172.17.20.58:9093,2@172.17.20.59:9093",
                    "listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
                    &format!("advertised.listeners=PLAINTEXT://172.17.20.5{}:9092", 7 + id),
                    "controller.listener.names=CONTROLLER",
                    "log.dirs=/tmp/kraft-combined-logs",
                ],
            )?;
            let typed = format!("./bin/kafka-storage.sh format -t {ID} -c ./config/kraft/server.properties");
            sh.run(&typed)?.code(0)?.out("Formatting")?;
            sh.run("./bin/kafka-server-start.sh -daemon config/kraft/server.properties")?.code(0)?;
        }
        let sh = one.shell(one.work().join("kafka"));
        until("two brokers", SOON, || {
            let output = sh.run("bin/kafka-broker-api-versions.sh --bootstrap-server 172.17.20.58:9092")?;
            Ok(output.stdout.contains("172.17.20.57:9092 (id: 0") && output.stdout.contains("172.17.20.58:9092 (id: 1"))
        })?;
        // Dual stack: over IPv6, too.
        sh.run("bin/kafka-topics.sh --list --bootstrap-server [::1]:9092")?.code(0)?;
        let output = sh.run("netstat -antp | grep LISTEN")?.code(0)?.out(":::9092")?.out(":::9093")?;
        Ok(output.line(":::9092"))
    });
    Ok(())
}

/// Tests the README's "10 brokers and 3 controllers" snippet on one machine with four addresses.
fn controllers(checklist: &mut Checklist, release: &Release, lan: &Lan) -> Result<()> {
    let names: String = (1..=3)
        .map(|n| format!("10.9.0.{n} controller{n}.example.com\n"))
        .chain(["10.9.0.4 broker4.example.com\n".to_owned()])
        .collect();
    let addresses = ["10.9.0.1/24", "10.9.0.2/24", "10.9.0.3/24", "10.9.0.4/24"];
    let host = lan.machine("many", &addresses, &names)?;
    let sh = release.unpack(&host)?;
    let voters: Vec<String> = (1..=3).map(|n| format!("{n}@controller{n}.example.com:9093")).collect();
    let voters = format!("controller.quorum.voters={}", voters.join(","));
    let snippet = |n: u32| {
        format!(
            "process.roles=controller\nnode.id={n}\nlisteners=CONTROLLER://controller{n}.example.com:9093\n{voters}\n\
             log.dirs=/tmp/controller{n}\n"
        )
    };
    let file = |n: u32| format!("node{n}.properties");
    checklist.row(
        "S1-09",
        "the snippet as printed lacks controller.listener.names: the key and the value to write",
        || {
            fs::write(sh.cwd.join(file(1)), snippet(1))?;
            let output = sh.run(&format!("bin/kafka-storage.sh format -t {ID} -c {}", file(1)))?.code(1)?;
            output
                .prints("controller.listener.names")?
                .prints("controller.listener.names=CONTROLLER")?
                .seen_at("names")
        },
    );
    checklist.row("S1-09", "with it: controllers open one port each, a broker joins them", || {
        for n in 1..=3 {
            fs::write(sh.cwd.join(file(n)), snippet(n) + "controller.listener.names=CONTROLLER\n")?;
        }
        let broker = format!(
            "process.roles=broker\nnode.id=4\nlisteners=PLAINTEXT://broker4.example.com:9092\n{voters}\n\
             controller.listener.names=CONTROLLER\nlog.dirs=/tmp/broker4\n"
        );
        fs::write(sh.cwd.join(file(4)), broker)?;
        for n in [4, 2, 3, 1] {
            sh.run(&format!("bin/kafka-storage.sh format -t {ID} -c {}", file(n)))?.code(0)?;
            sh.spawn(&format!("bin/kafka-server-start.sh {}", file(n)), &format!("node{n}"))?;
        }
        let at = "--bootstrap-server broker4.example.com:9092";
        until("the broker serves", SOON, || {
            Ok(sh.run(&format!("bin/kafka-topics.sh --create --if-not-exists --topic t {at}"))?.code == 0)
        })?;
        let output = sh.run("netstat -antp | grep LISTEN")?.code(0)?;
        let all = output.stdout.lines().filter_map(|l| l.split_whitespace().nth(3));
        // Each node also has its console, on loopback only.
        let (consoles, ports): (Vec<&str>, Vec<&str>) =
            all.partition(|at| (1..=4).any(|node| *at == console(node)));
        ensure!(consoles.len() == 4, "{consoles:?} {ports:?}");
        let of = |port: &str| ports.iter().filter(|p| p.ends_with(port)).count();
        ensure!(of(":9093") == 3 && of(":9092") == 1 && ports.len() == 4, "{ports:?}");
        Ok(ports.join(" "))
    });
    Ok(())
}
