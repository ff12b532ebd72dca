//! The first server: formatting, foreground and daemon mode, inspection, and common failures.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::super::SOON;
use super::super::checklist::Checklist;
use super::super::host::until;
use super::super::vi;
use super::{Site, first_file};
use crate::server::{cpu_seconds, resident_mib};

const CONFIG: &str = "./config/kraft/server.properties";
const DATA: &str = "/usr/local/kafka/kraft-combined-logs";

pub fn go(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh;
    checklist.row("S1-05", "the executable is statically linked", || {
        let output = sh.run("ldd bin/ottla")?;
        output
            .that("it is static", |s| {
                let all = format!("{}{}", s.stdout, s.stderr);
                all.contains("statically linked") || all.contains("not a dynamic executable")
            })?
            .seen()
    });
    first_file(site)?;
    not_yet(checklist, site);
    formats(checklist, site)?;
    foreground(checklist, site);
    background(checklist, site)?;
    again(checklist, site);
    unclean(checklist, site)
}

/// Tests starting before the directory is formatted.
fn not_yet(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = &site.sh;
    checklist.row(
        "S1-14 S1-27 T-08",
        "no meta.properties: Kafka's sentence and the command with this file",
        || {
            let output = sh.run(&format!("./bin/kafka-server-start.sh {CONFIG}"))?.code(1)?;
            output.prints(&format!(
            "No `meta.properties` found in {DATA} (have you run `kafka-storage.sh` to format the directory?)"
        ))?
        .prints("kafka-storage.sh format")?
        .prints("config/kraft/server.properties")?
        .seen_at("meta.properties")
        },
    );
    checklist.row("S1-15 T-01", "-daemon that cannot start: exit 1 with the reason on stderr", || {
        let output = sh.run(&format!("./bin/kafka-server-start.sh -daemon {CONFIG}"))?.code(1)?;
        output
            .err("No `meta.properties` found in")?
            .within(Duration::from_secs(10))?
            .seen_at("meta.properties")
    });
    checklist.row("S1-27", "ottla dev formats an empty directory by itself, start does not", || {
        let dev = sh.spawn("bin/ottla dev --nodes 1 --port 9192 --data-dir /tmp/dev", "dev")?;
        until("dev serves", SOON, || {
            Ok(sh.run("bin/kafka-topics.sh --list --bootstrap-server localhost:9192")?.code == 0)
        })
        .with_context(|| dev.text())?;
        let data = fs::read_dir(site.vm.outside("/tmp/dev"))?.count();
        ensure!(data > 0, "it keeps its data in /tmp/dev");
        dev.end("INT")?;
        Ok("dev formatted /tmp/dev by itself; server-start refused an unformatted one".to_owned())
    });
}

fn formats(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh;
    let (nobody, own) = (sh.nobody(), site.file("server.properties"));
    checklist.row("S1-11", "`<uuid>` is named as a placeholder, with the command that makes an id", || {
        let in_shell = sh.run(&format!("./bin/kafka-storage.sh format -t <uuid> -c {CONFIG}"))?;
        ensure!(in_shell.code != 0, "the shell takes <uuid> for a file");
        let output = sh.run(&format!("./bin/kafka-storage.sh format -t '<uuid>' -c {CONFIG}"))?.code(1)?;
        output.prints("not a cluster id")?.prints("random-uuid")?.seen()
    });
    checklist.row("S1-11", "an id of another shape (base64 with padding) is accepted", || {
        let other = own.with_file_name("padded.properties");
        fs::copy(&own, &other)?;
        vi(&other, &["log.dirs=/tmp/padded"])?;
        let typed =
            "./bin/kafka-storage.sh format -t NTY5NzAwZGMtYjQ5ZC00ZA== -c config/kraft/padded.properties";
        sh.run(typed)?.code(0)?.out("Formatting")?.seen()
    });
    checklist.row(
        "S1-10",
        "a directory that cannot be created: names the path, the cause and the user",
        || {
            let typed = format!("./bin/kafka-storage.sh format -t xtzWWN4bTjitpL3kfd9s5g -c {CONFIG}");
            let output = nobody.run(&typed)?.code(1)?.prints(DATA)?;
            output
                .that("permission denied", |s| {
                    format!("{}{}", s.stdout, s.stderr).to_lowercase().contains("permission denied")
                })?
                .prints("65534")
                .or_else(|_| nobody.run(&typed)?.prints("nobody"))?
                .seen_at("ermission denied")
        },
    );
    let id = sh.run("./bin/kafka-storage.sh random-uuid")?.code(0)?.stdout.trim().to_owned();
    checklist.row(
        "S1-10 S1-12",
        "format makes the directory, prints it, and says on stderr where it is written",
        || {
            let output = sh.run(&format!("./bin/kafka-storage.sh format -t {id} -c {CONFIG}"))?.code(0)?;
            output
                .out("Formatting")?
                .out(DATA)?
                .err("log.dirs in ")?
                .err("config/kraft/server.properties")?
                .seen()
        },
    );
    let made = site.vm.outside(DATA).join("meta.properties").exists();
    ensure!(made, "format did not leave {DATA}/meta.properties");
    checklist.row("S1-10", "it works after mkdir -p, too", || {
        let other = own.with_file_name("made.properties");
        fs::copy(&own, &other)?;
        vi(&other, &["log.dirs=/tmp/made-before"])?;
        sh.run("mkdir -p /tmp/made-before")?.code(0)?;
        let typed = format!("./bin/kafka-storage.sh format -t {id} -c config/kraft/made.properties");
        sh.run(&typed)?.code(0)?.out("/tmp/made-before")?.seen()
    });
    Ok(())
}

fn foreground(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = &site.sh;
    checklist.row(
        "S1-13 S1-03",
        "foreground: `Kafka Server started` on stdout and in logs/server.log; SIGINT, SIGTERM",
        || {
            for signal in ["INT", "TERM"] {
                site.forget_logs()?;
                let node = sh.spawn(&format!("./bin/kafka-server-start.sh {CONFIG}"), "foreground")?;
                node.until("Kafka Server started", 1, SOON)?;
                let log = fs::read_to_string(site.vm.outside("/usr/local/kafka/logs").join("server.log"))?;
                ensure!(log.contains("Kafka Server started"), "logs/server.log has the line");
                node.end(signal)?;
                let clean = site.vm.outside(DATA).join(".kafka_cleanshutdown").exists();
                ensure!(clean, "a controlled end after SIG{signal}");
            }
            Ok("Kafka Server started, in both; controlled end after SIGINT and SIGTERM".to_owned())
        },
    );
    checklist.row("S1-13", "no argument: the usage line and exit 1; --version, --help; --override twice", || {
        let usage = "[-daemon] server.properties [--override property=value]*";
        let output = sh.run("./bin/kafka-server-start.sh")?.code(1)?.prints("USAGE: ")?.prints(usage)?;
        sh.run("./bin/kafka-server-start.sh --help")?.code(0)?.prints("USAGE")?;
        sh.run("./bin/kafka-server-start.sh --version")?.code(0)?.out("4.3")?;
        let typed = format!(
            "./bin/kafka-server-start.sh {CONFIG} --override num.partitions=7 --override default.replication.factor=1"
        );
        let node = sh.spawn(&typed, "override")?;
        node.until("Kafka Server started", 1, SOON)?;
        let at = "--bootstrap-server localhost:9092";
        sh.run(&format!("bin/kafka-topics.sh --create --topic seven {at}"))?.code(0)?;
        sh.run(&format!("bin/kafka-topics.sh --describe --topic seven {at}"))?.out("PartitionCount: 7")?;
        sh.run(&format!("bin/kafka-topics.sh --delete --topic seven {at}"))?.code(0)?;
        node.end("TERM")?;
        output.seen_at("USAGE")
    });
    checklist.row("S1-04", "one voter: startup warns that there is no fault tolerance", || {
        let logs = site.logs();
        let line = logs
            .lines()
            .find(|l| l.contains("no fault tolerance for metadata"))
            .context("the log lacks the expected line")?;
        Ok(line.to_owned())
    });
    checklist.row("S1-19", "startup logs the available memory and the limits", || {
        let logs = site.logs();
        let line =
            logs.lines().find(|l| l.to_lowercase().contains("memory")).context("no line about memory")?;
        Ok(line.to_owned())
    });
}

fn background(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh;
    site.forget_logs()?;
    checklist.row("S1-15 T-01", "-daemon: silent, exit 0, and it serves; output in logs/kafkaServer.out; JVM variables once", || {
        let typed = "KAFKA_HEAP_OPTS=-Xmx1G JMX_PORT=9999 ./bin/kafka-server-start.sh -daemon config/kraft/server.properties";
        let output = sh.run(typed)?.code(0)?.no_out()?.no_err()?.within(Duration::from_secs(10))?;
        sh.run("bin/kafka-topics.sh --list --bootstrap-server localhost:9092")?.code(0)?;
        let out = fs::read_to_string(site.vm.outside("/usr/local/kafka/logs").join("kafkaServer.out"))?;
        ensure!(out.contains("Kafka Server started"), "kafkaServer.out: {out}");
        let about = out.lines().filter(|l| l.contains("KAFKA_HEAP_OPTS") && l.contains("JMX_PORT")).count();
        ensure!(about == 1, "{about} lines about the JVM's variables");
        output.seen()
    });
    checklist.row("S1-15", "a pid file is written", || {
        let output = sh.run("cat logs/*.pid || cat kraft-combined-logs/*.pid /tmp/*.pid")?;
        let pid = sh.run("pgrep -f kafka.Kafka")?.stdout.trim().to_owned();
        ensure!(output.stdout.trim() == pid && !pid.is_empty(), "pid {pid}; files: {}", output.stdout);
        Ok(format!("pid file with {pid}"))
    });
    checklist.row("S1-15", "LOG_DIR is honoured", || {
        let typed = "LOG_DIR=/tmp/elsewhere ./bin/kafka-server-start.sh -daemon config/kraft/made.properties";
        // The ports are in use, so startup fails and writes its output to that directory.
        sh.run(typed)?.code(1)?.err("9092")?;
        sh.run("ls /tmp/elsewhere")?.code(0)?.out("kafkaServer.out")?.seen()
    });
    checklist.row("S1-16", "netstat: both ports listen on :::, and the process has a name one knows", || {
        let output = sh.run("netstat -antp | grep 9092")?.code(0)?;
        let line = output.stdout.lines().find(|l| l.contains(":::9092") && l.contains("LISTEN"));
        let line = line.with_context(|| output.stdout.clone())?.to_owned();
        ensure!(line.contains("/ottla") || line.contains("/kafka") || line.contains("/java"), "{line}");
        let nine = sh.run("netstat -antp | grep 9093")?.code(0)?;
        ensure!(
            nine.stdout.lines().any(|l| l.contains(":::9093") && l.contains("LISTEN")),
            "{}",
            nine.stdout
        );
        sh.run("bin/ottla status -b localhost:9092")?.code(0)?;
        Ok(line)
    });
    checklist.row("S1-18", "the only voter is reached by an address that the machine does not have", || {
        let own = sh.run("ip -o addr")?.lacks(super::OUTSIDE)?;
        let at = format!("--bootstrap-server {}:9092", super::OUTSIDE);
        sh.run(&format!("bin/kafka-topics.sh --create --topic out --partitions 1 {at}"))?.code(0)?;
        sh.run(&format!("echo hello | bin/kafka-console-producer.sh --topic out {at}"))?.code(0)?;
        let read =
            format!("bin/kafka-console-consumer.sh --topic out --from-beginning --max-messages 1 {at}");
        sh.run(&read)?.code(0)?.out("hello")?;
        Ok(format!("{}; produced and consumed through {}", own.line("eth0"), super::OUTSIDE))
    });
    checklist.row("S1-04", "one voter: quorum status warns on stderr", || {
        let typed = "bin/kafka-metadata-quorum.sh --bootstrap-server localhost:9092 describe --status";
        sh.run(typed)?.code(0)?.out("LeaderId:")?.err("no fault tolerance")?.seen_at("tolerance")
    });
    checklist.row("S1-19 T-01", "an idle node uses under 50 MB and almost no CPU", || {
        let pid = outside_pid()?;
        let memory = resident_mib(pid)?;
        let before = cpu_seconds(pid)?;
        std::thread::sleep(Duration::from_secs(5));
        let used = (cpu_seconds(pid)? - before) / 5.0;
        ensure!(memory < 50.0, "{memory:.1} MiB");
        ensure!(used < 0.03, "{:.1} % of a processor", used * 100.0);
        Ok(format!("{memory:.1} MiB, {:.1} % of a processor", used * 100.0))
    });
    Ok(())
}

/// Returns the pid of the machine's server in this process's PID namespace.
fn outside_pid() -> Result<u32> {
    let me = std::process::id().to_string();
    for entry in fs::read_dir("/proc")?.flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|n| n.parse::<u32>().ok()) else { continue };
        let read = |what: &str| fs::read(format!("/proc/{pid}/{what}")).unwrap_or_default();
        let (line, variables) = (read("cmdline"), read("environ"));
        let of_us = variables.split(|b| *b == 0).any(|v| v == format!("SEEDS_OF={me}").as_bytes());
        if of_us && line.windows(11).any(|w| w == b"kafka.Kafka") {
            return Ok(pid);
        }
    }
    bail!("no server of ours")
}

fn again(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = &site.sh;
    checklist.row("S1-21 T-03", "already formatted: Kafka's message and the directory's contents; nothing is deleted; -g succeeds", || {
        let meta = site.vm.outside(DATA).join("meta.properties");
        let before = fs::read(&meta)?;
        let typed = format!("./bin/kafka-storage.sh format -t xtzWWN4bTjitpL3kfd9s5g -c {CONFIG}");
        let output = sh.run(&typed)?.code(1)?;
        let output = output.prints(&format!(
            "Log directory {DATA} is already formatted. Use --ignore-formatted to ignore this directory and format the others."
        ))?;
        let id = String::from_utf8_lossy(&before).lines().find_map(|l| l.strip_prefix("cluster.id=").map(str::to_owned));
        let output = output.prints(&id.context("an id")?)?.prints("topic")?.prints("not need to format")?;
        ensure!(fs::read(&meta)? == before, "meta.properties is as it was");
        for flag in ["--ignore-formatted", "-g"] {
            let id = String::from_utf8_lossy(&before).into_owned();
            let id = id.lines().find_map(|l| l.strip_prefix("cluster.id=")).unwrap_or_default().to_owned();
            let typed = format!("./bin/kafka-storage.sh format {flag} -t {id} -c {CONFIG}");
            sh.run(&typed)?.code(0)?.prints("All of the log directories are already formatted.")?;
        }
        ensure!(fs::read(&meta)? == before, "meta.properties is as it was");
        output.seen_at("already formatted")
    });
}

fn unclean(checklist: &mut Checklist, site: &Site<'_>) -> Result<()> {
    let sh = &site.sh;
    checklist.row(
        "S1-19 T-01",
        "after kill -9 the next start says that the run before ended without shutdown",
        || {
            sh.run("kill -9 $(pgrep -f kafka.Kafka)")?.code(0)?;
            site.gone()?;
            site.forget_logs()?;
            sh.run("./bin/kafka-server-start.sh -daemon config/kraft/server.properties")?.code(0)?;
            let logs = site.logs();
            let line = logs
                .lines()
                .find(|l| l.contains("ended without shutdown"))
                .context("the log lacks the expected line")?;
            ensure!(line.contains("dmesg"), "what to check: {line}");
            Ok(line.to_owned())
        },
    );
    // The rest of the tutorial needs a running server, even if the check above failed.
    if sh.run("pgrep -f kafka.Kafka")?.code != 0 {
        sh.run("./bin/kafka-server-start.sh -daemon config/kraft/server.properties")?.code(0)?;
    }
    checklist.row("S1-01", "one process is both broker and controller", || {
        let output = sh.run("pgrep -fc kafka.Kafka")?;
        ensure!(output.stdout.trim() == "1", "{} processes", output.stdout.trim());
        Ok("1 process: broker, controller".to_owned())
    });
    Ok(())
}
