//! Tests of the command-line tools against real clusters.

mod admin;
mod copies;
mod exit_status;
mod mirror;

use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::support::{LIMIT, OTTLA, Process, output, output_text};

/// `ottla dev` on free ports.
struct Dev {
    _process: Process,
    bootstrap: String,
    dir: tempfile::TempDir,
}

impl Dev {
    fn start() -> Result<Dev> {
        let dir = tempfile::tempdir()?;
        let ready = dir.path().join("ready");
        let mut process = Command::new(OTTLA)
            .args(["dev", "--nodes", "1", "--port", "0", "--ready-file"])
            .arg(&ready)
            .arg("--data-dir")
            .arg(dir.path().join("data"))
            .stdin(Stdio::null())
            .stdout(std::fs::File::create(dir.path().join("stdout"))?)
            .spawn()?;
        let start = Instant::now();
        while !ready.exists() {
            ensure!(process.try_wait()?.is_none() && start.elapsed() < LIMIT, "dev did not get ready");
            std::thread::sleep(Duration::from_millis(10));
        }
        let bootstrap = std::fs::read_to_string(&ready)?.trim().to_owned();
        Ok(Dev { _process: Process(process), bootstrap, dir })
    }

    fn run(&self, words: &[&str], input: &[u8]) -> Result<Output> {
        output(&self.bootstrap, words, input)
    }

    /// Runs a command that must succeed and returns its standard output.
    fn output_text(&self, words: &[&str], input: &[u8]) -> Result<String> {
        output_text(&self.bootstrap, words, input)
    }

    /// Runs a command that must fail and returns its standard error.
    fn refused(&self, words: &[&str]) -> Result<String> {
        // A command that waits for a client timeout is slow every time, so one quick attempt is enough on a busy machine.
        for _ in 0..5 {
            let start = Instant::now();
            let output = self.run(words, b"x\n")?;
            ensure!(!output.status.success(), "{words:?} succeeded");
            if start.elapsed() < Duration::from_secs(20) {
                return Ok(String::from_utf8(output.stderr)?);
            }
        }
        anyhow::bail!("{words:?} took more than 20 s in every attempt")
    }
}

/// Returns the write end of a pipe whose read end is closed.
fn closed_pipe() -> Result<OwnedFd> {
    let (reader, writer) = std::io::pipe()?;
    drop(reader);
    Ok(writer.into())
}

/// Runs a command with a closed pipe as its output. A panic shows as exit status 101 or a signal.
fn run_with_closed_output(words: &[&str], bootstrap: &str) -> Result<()> {
    let mut command = Command::new(OTTLA);
    command.args(words).env("OTTLA_BOOTSTRAP", bootstrap).stdin(Stdio::null());
    let output = command.stdout(closed_pipe()?).stderr(Stdio::piped()).output()?;
    let (code, stderr) = (output.status.code(), String::from_utf8(output.stderr)?);
    ensure!(code.is_some_and(|code| code < 100) && !stderr.contains("panic"), "{words:?}: {code:?} {stderr}");
    // Again, with both standard output and standard error closed.
    let code = command.stdout(closed_pipe()?).stderr(closed_pipe()?).status()?.code();
    ensure!(code.is_some_and(|code| code < 100), "{words:?} 2>&1: {code:?}");
    Ok(())
}

#[test]
fn tools_tolerate_a_closed_output_pipe() -> Result<()> {
    let names = Command::new(OTTLA).arg("man").output()?;
    let names = String::from_utf8(names.stdout)?;
    for name in names.lines() {
        run_with_closed_output(&[name, "--help"], "")?;
        run_with_closed_output(&[name, "--no-such-flag"], "")?;
    }
    for words in [
        &[][..],
        &["help"],
        &["version"],
        &["statsu"],
        &["man"],
        &["man", "topic"],
        &["completion", "bash"],
        &["config", "explain", "retention.ms"],
        &["kafka-storage", "random-uuid"],
        &["kafka-storage", "version-mapping"],
        &["kafka-features", "version-mapping"],
        &["zookeeper-server-start"],
    ] {
        run_with_closed_output(words, "")?;
    }
    Ok(())
}

/// `kafka-server-stop` prints the servers that it stops. The server here is a shell with a server's command
/// line and a unique node id.
#[test]
fn server_stop_prints_the_servers_it_stops() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("server.properties");
    let id = 1_000_000 + std::process::id();
    std::fs::write(&file, format!("process.roles=broker\nnode.id={id}\nlog.dirs=/nowhere\n"))?;
    let stop = |role: &str| -> Result<(Option<i32>, String)> {
        let words = ["kafka-server-stop", &format!("--node-id={id}"), &format!("--process-role={role}")];
        let output = Command::new(OTTLA).args(words).output()?;
        Ok((output.status.code(), String::from_utf8(output.stdout)?))
    };
    // A file, because on macOS the words after `sh -c` are taken to be a part of the script.
    let script = file.with_extension("sh");
    std::fs::write(&script, "read line")?;
    let mut server =
        Command::new("sh").arg(script).arg("kafka.Kafka").arg(&file).stdin(Stdio::piped()).spawn()?;
    // Retry until the shell has been executed and has its command line.
    let start = Instant::now();
    let mut reported = stop("broker")?;
    while reported.0 != Some(0) && start.elapsed() < LIMIT {
        reported = stop("broker")?;
    }
    let wanted = format!("stopping node {id} (pid {}, {})\n", server.id(), file.display());
    ensure!(reported == (Some(0), wanted.clone()), "{reported:?}, not {wanted}");
    ensure!(server.wait()?.signal() == Some(15));
    let nobody = format!("No kafka server with role controller with node id {id} to stop\n");
    ensure!(stop("controller")? == (Some(1), nobody));
    Ok(())
}

#[test]
fn commands_on_a_cluster() -> Result<()> {
    let dev = Dev::start()?;
    wait_messages_show_the_real_address(&dev)?;
    output_can_be_json(&dev)?;
    misspelled_names_get_a_suggestion(&dev)?;
    records_round_trip(&dev)?;
    only_committed_records_are_exported_and_restored(&dev)?;
    slow_pipes_are_not_waited_for(&dev)?;
    lines_are_read_as_they_were_saved(&dev)?;
    unexpanded_tilde_creates_no_directory(&dev)?;
    health_checks_agree(&dev)?;
    for words in [
        &["status"][..],
        &["status", "--watch", "1"],
        &["health"],
        &["doctor"],
        &["topic", "list"],
        &["topic", "describe", "orders"],
        &["group", "list", "--watch", "1"],
        &["rebalance"],
        &["consume", "-t", "orders", "-e"],
        &["consume", "-t", "orders"],
        &["kafka-topics", "--bootstrap-server", &dev.bootstrap, "--describe"],
        &["kafka-broker-api-versions", "--bootstrap-server", &dev.bootstrap],
    ] {
        run_with_closed_output(words, &dev.bootstrap)?;
    }
    Ok(())
}

fn wait_messages_show_the_real_address(dev: &Dev) -> Result<()> {
    let output_text = std::fs::read_to_string(dev.dir.path().join("stdout"))?;
    ensure!(dev.bootstrap.starts_with("localhost:") && !dev.bootstrap.ends_with(":0"), "{}", dev.bootstrap);
    ensure!(output_text.lines().last() == Some(&format!("ready {}", dev.bootstrap)), "{output_text}");
    Ok(())
}

fn output_can_be_json(dev: &Dev) -> Result<()> {
    let json = |words: &[&str]| -> Result<serde_json::Value> {
        let text = dev.output_text(words, b"")?;
        serde_json::from_str(&text).with_context(|| format!("{words:?}: {text}"))
    };
    let made = json(&["topic", "create", "orders", "-p", "6", "-o", "json"])?;
    ensure!(made[0]["topic"] == "orders" && made[0]["partitions"] == 6, "{made}");
    let set = json(&["topic", "set", "orders", "retention.ms=86400000", "--json"])?;
    ensure!(set[0]["done"] == "set", "{set}");
    for words in [
        &["status"][..],
        &["health"],
        &["doctor"],
        &["topic", "list"],
        &["topic", "describe", "orders"],
        &["group", "list"],
        &["rebalance"],
        &["config", "explain", "retention.ms"],
    ] {
        let short: Vec<&str> = words.iter().chain(&["--json"]).copied().collect();
        let long: Vec<&str> = words.iter().chain(&["-o", "json"]).copied().collect();
        ensure!(json(&short)?.is_array() == json(&long)?.is_array(), "{words:?}");
    }
    let twice = dev.run(&["topic", "create", "orders", "--json"], b"")?;
    let reported: serde_json::Value = serde_json::from_slice(&twice.stdout)?;
    ensure!(twice.status.code() == Some(1) && reported[0]["error"] == "TOPIC_ALREADY_EXISTS", "{reported}");
    Ok(())
}

fn misspelled_names_get_a_suggestion(dev: &Dev) -> Result<()> {
    for (words, meant) in [
        (&["statsu"][..], "did you mean: ottla status?"),
        (&["topic", "describe", "ordres"], "did you mean: orders?"),
        (&["topic", "delete", "ordres"], "did you mean: orders?"),
        (&["topic", "set-rf", "Order", "1"], "did you mean: orders?"),
        (&["consume", "-t", "ordres", "-e"], "did you mean: orders?"),
        (&["rebalance", "-t", "ordres"], "did you mean: orders?"),
        (&["config", "explain", "min.insync"], "min.insync.replicas"),
        (&["topic", "list", "-b", "localhost"], "-b takes a comma-separated list of HOST:PORT"),
        (&["produce", "-t", "orders", "-p", "9"], "orders has no partition 9: it has 6 partitions, 0 to 5"),
    ] {
        let output_text = dev.refused(words)?;
        ensure!(output_text.contains(meant), "{words:?}: {output_text}");
    }
    dev.output_text(&["produce", "-t", "orders"], b"a\nb\n")?;
    dev.output_text(&["consume", "-t", "orders", "-G", "billing", "-e", "-q"], b"")?;
    let output_text = dev.refused(&["group", "describe", "biling"])?;
    ensure!(output_text.contains("did you mean: billing?"), "{output_text}");
    let output_text = dev.refused(&["group", "delete", "biling"])?;
    ensure!(output_text.contains("did you mean: billing?"), "{output_text}");
    // Kafka's tools print Kafka's own message first, then the same suggestion.
    for (tool, flag, name, words, meant) in [
        ("kafka-topics", "--topic", "ordres", "Topic 'ordres' does not exist as expected", "orders"),
        ("kafka-consumer-groups", "--group", "biling", "Consumer group 'biling' does not exist.", "billing"),
    ] {
        let output = dev.run(&[tool, "--bootstrap-server", &dev.bootstrap, "--describe", flag, name], b"")?;
        let output_text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            output_text.contains(words) && output_text.contains(&format!("did you mean: {meant}?")),
            "{output_text}"
        );
    }
    Ok(())
}

/// Returns the records of a topic without their offsets and topic name, which change in a copy.
fn records(dev: &Dev, topic: &str) -> Result<Vec<serde_json::Value>> {
    let text = dev.output_text(&["consume", "-t", topic, "-e", "-q", "-J"], b"")?;
    let mut all = Vec::new();
    for line in text.lines() {
        let mut record: serde_json::Value = serde_json::from_str(line)?;
        record["topic"].take();
        record["offset"].take();
        all.push(record);
    }
    all.sort_by_key(ToString::to_string);
    Ok(all)
}

fn records_round_trip(dev: &Dev) -> Result<()> {
    dev.output_text(&["topic", "create", "images", "copy", "expiring", "-p", "3"], b"")?;
    dev.output_text(&["topic", "create", "small", "-p", "1"], b"")?;
    for topic in ["images", "copy", "small"] {
        dev.output_text(&["topic", "set", topic, "retention.ms=-1"], b"")?;
    }
    let all: Vec<u8> = (0..=255).collect();
    let file = dev.dir.path().join("all-bytes");
    std::fs::write(&file, &all)?;
    let path = |path: &Path| path.to_str().map(str::to_owned).context("UTF-8");
    let file = path(&file)?;
    dev.output_text(&["produce", "-t", "images", "-p", "2", "-k", "가", "-H", "name=all", &file], b"")?;
    dev.output_text(&["produce", "-t", "images", "-p", "1", "-K:", "-Z"], b"gone:\nkey:plain text\n")?;
    dev.output_text(
        &["produce", "-J", "-t", "images"],
        br#"{"ts":7,"payload":"","headers":[["a",null],["a",{"base64":"/w=="}]]}"#,
    )?;
    let saved = dev.dir.path().join("images.jsonl");
    std::fs::write(&saved, dev.output_text(&["consume", "-t", "images", "-e", "-q", "-J"], b"")?)?;
    let text = std::fs::read_to_string(&saved)?;
    ensure!(text.contains(r#""payload":"plain text""#) && !text.contains('\u{fffd}'), "{text}");
    dev.output_text(&["produce", "-t", "copy", "-J", &path(&saved)?], b"")?;
    let (original, copy) = (records(dev, "images")?, records(dev, "copy")?);
    ensure!(original.len() == 4 && original == copy, "{original:#?}\n{copy:#?}");
    ensure!(original.iter().any(|record| record["ts"] == 7), "{original:#?}");
    let raw = dev.run(&["consume", "-t", "copy", "-p", "2", "-e", "-q", "-f", "%s"], b"")?;
    ensure!(raw.stdout.windows(256).any(|window| window == all), "{raw:?}");
    // A deleted topic is recreated with its original number of partitions.
    dev.output_text(&["produce", "-t", "afresh", "-J", &path(&saved)?], b"")?;
    let afresh = records(dev, "afresh")?;
    ensure!(original == afresh, "{original:#?}\n{afresh:#?}");
    for (topic, remedy) in [("small", "-p -1"), ("expiring", "--include-expired")] {
        let output_text = dev.refused(&["produce", "-t", topic, "-J", &path(&saved)?])?;
        ensure!(output_text.contains(remedy), "{output_text}");
    }
    // The same records fit into fewer partitions. Without -t they are restored to their original topic.
    dev.output_text(&["produce", "-t", "small", "-p", "-1", "-J"], format!("\u{feff}{text}").as_bytes())?;
    ensure!(records(dev, "small")?.len() == 4);
    dev.output_text(&["produce", "-J", "-c", "1"], text.as_bytes())?;
    ensure!(records(dev, "images")?.len() == 5);
    let output_text = dev.refused(&["produce", "-t", "small", "-J"])?;
    ensure!(output_text.contains("record 1: "), "{output_text}");
    Ok(())
}

/// Writes one record in a transaction, and commits it, aborts it or leaves it open.
fn write_in_transaction(dev: &Dev, topic: &str, value: &str, commit: Option<bool>) -> Result<()> {
    use ottla_client::{Cluster, Producer, Properties, ToSend};
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let properties =
            Properties::new().with("transactional.id", value).with("transaction.timeout.ms", "900000");
        let connect = async || -> Result<Producer> {
            Ok(Producer::new(Cluster::connect(&dev.bootstrap, &properties).await?, &properties).await?)
        };
        let producer = connect().await?;
        producer.init_transactions().await?;
        producer.begin_transaction()?;
        let value = Some(value.as_bytes());
        producer.send(&ToSend { topic, value, ..Default::default() }).await?.await?;
        match commit {
            Some(true) => producer.commit_transaction().await?,
            Some(false) => producer.abort_transaction().await?,
            None => return Ok(()),
        }
        // This waits for the transaction's marker, which the coordinator writes after its response.
        connect().await?.init_transactions().await?;
        Ok(())
    })
}

fn only_committed_records_are_exported_and_restored(dev: &Dev) -> Result<()> {
    dev.output_text(&["topic", "create", "ledger", "default", "asked", "-p", "1"], b"")?;
    for (value, commit) in [("paid", Some(true)), ("undone", Some(false)), ("pending", None)] {
        write_in_transaction(dev, "ledger", value, commit)?;
    }
    dev.output_text(&["produce", "-t", "ledger"], b"plain\n")?;
    let summary = |lines: &[u8]| -> Result<String> {
        let mut all = Vec::new();
        for record in serde_json::Deserializer::from_slice(lines).into_iter::<serde_json::Value>() {
            let record = record?;
            all.extend(
                ["payload", "transaction"].iter().filter_map(|name| record[name].as_str()).map(str::to_owned),
            );
        }
        Ok(all.join(" "))
    };
    let export =
        |topic, more: &[&str]| dev.run(&[&["consume", "-t", topic, "-e", "-q", "-J"], more].concat(), b"");

    let committed = export("ledger", &[])?;
    ensure!(summary(&committed.stdout)? == "paid" && !committed.status.success(), "{committed:?}");
    ensure!(
        String::from_utf8(committed.stderr)?.contains("open transaction: offsets 4 to 5 were not printed")
    );
    let all = export("ledger", &["-X", "isolation.level=read_uncommitted"])?;
    ensure!(summary(&all.stdout)? == "paid undone aborted pending unstable plain", "{all:?}");

    let lines = [&all.stdout[..], br#"{"payload":"console","transaction":"open"}"#].concat();
    let message = String::from_utf8(dev.run(&["produce", "-J", "-t", "default"], &lines)?.stderr)?;
    ensure!(
        message.contains("skipped 1 record of aborted") && message.contains("skipped 2 records"),
        "{message}"
    );
    ensure!(summary(&export("default", &[])?.stdout)? == "paid plain");
    dev.output_text(&["produce", "-J", "--include-uncommitted", "-t", "asked"], &lines)?;
    ensure!(summary(&export("asked", &[])?.stdout)? == "paid undone pending plain console");
    Ok(())
}

fn lines_are_read_as_they_were_saved(dev: &Dev) -> Result<()> {
    dev.output_text(&["topic", "create", "lines", "-p", "1"], b"")?;
    dev.output_text(&["produce", "-t", "lines"], b"\xef\xbb\xbfWindows\r\n\r\nlast\r\n\n")?;
    dev.output_text(&["produce", "-t", "lines", "-D", "\\n"], b"as it is\r\n")?;
    let output_text = dev.output_text(&["consume", "-t", "lines", "-e", "-q", "-D", "|"], b"")?;
    ensure!(output_text == "Windows|last|as it is\r|", "{output_text:?}");
    dev.output_text(&["produce", "-t", "lines", "-D", "\\0"], b"\xff\xfe\0")?;
    let bytes = dev.run(&["consume", "-t", "lines", "-o", "3", "-e", "-q"], b"")?.stdout;
    ensure!(bytes == b"\xff\xfe\n", "{bytes:?}");
    for words in [&["produce", "-t", "lines"][..], &["produce", "-t", "lines", "-J"]] {
        let output = dev.run(words, b"\xff\xfea\0\n\0")?;
        let output_text = String::from_utf8(output.stderr)?;
        ensure!(!output.status.success() && output_text.contains("UTF-16"), "{words:?}: {output_text}");
    }
    Ok(())
}

/// A shell expands `~` after a space, but not after `=`.
fn unexpanded_tilde_creates_no_directory(dev: &Dev) -> Result<()> {
    for words in [
        &["config", "init", "--nodes", "localhost", "--dir=~/nodes"][..],
        &["config", "init", "--nodes", "localhost", "--dir=nodes", "--data-dir=~/data"],
        &["man", "--dir=~/man"],
    ] {
        let output_text = dev.refused(words)?;
        ensure!(
            output_text.contains("home directory") && !Path::new("~").exists(),
            "{words:?}: {output_text}"
        );
    }
    Ok(())
}

/// Input from a pipe is produced without waiting for more input.
fn slow_pipes_are_not_waited_for(dev: &Dev) -> Result<()> {
    dev.output_text(&["topic", "create", "slow"], b"")?;
    let mut child = Command::new(OTTLA)
        .args(["produce", "-t", "slow"])
        .env("OTTLA_BOOTSTRAP", &dev.bootstrap)
        .stdin(Stdio::piped())
        .spawn()?;
    let mut pipe = child.stdin.take().context("piped")?;
    pipe.write_all(b"first\n")?;
    let start = Instant::now();
    while dev.output_text(&["consume", "-t", "slow", "-e", "-q"], b"")? != "first\n" {
        ensure!(start.elapsed() < LIMIT, "not written while the pipe is open");
    }
    drop(pipe);
    ensure!(child.wait()?.success());
    Ok(())
}

/// A topic with fewer replicas than min.insync.replicas accepts writes, so it counts as healthy.
fn health_checks_agree(dev: &Dev) -> Result<()> {
    dev.output_text(&["topic", "create", "strict", "-r", "1", "-c", "min.insync.replicas=2"], b"")?;
    dev.output_text(&["produce", "-t", "strict", "-X", "acks=all"], b"x\n")?;
    // A notice about the machine's disk may follow.
    let health = dev.output_text(&["health"], b"")?;
    ensure!(health.lines().next() == Some("healthy") && !health.contains("replica"), "{health}");
    ensure!(dev.output_text(&["status"], b"")?.contains(": healthy\n"));
    ensure!(dev.output_text(&["doctor"], b"")?.contains("all is well"));
    Ok(())
}
