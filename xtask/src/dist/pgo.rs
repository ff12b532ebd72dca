//! Profile-guided optimisation: records a profile with an instrumented binary, and compiles with it.
//!
//! A profile differs from run to run. It is therefore published with the packages, and a build from it is reproducible.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_harness::build;
use ottla_harness::process::{self, KillOnDrop};
use serde::Deserialize;

const LIMIT: Duration = Duration::from_secs(600);

/// The topics of the training. Each is written with these options, while a consumer group reads it.
///
/// Code that the training never runs is optimised for size, so the loads cover every common path of a record.
const LOADS: [Load; 7] = [
    Load {
        topic: "small --partitions 16",
        records: 100_000,
        producer: "--record-size 1024 --throughput 10000 --command-property linger.ms=1",
    },
    Load {
        topic: "wide --partitions 300",
        records: 30_000,
        producer: "--record-size 1024 --throughput 10000 --command-property linger.ms=1 batch.size=2048",
    },
    Load {
        topic: "full --partitions 3 --config segment.bytes=8388608",
        records: 1_000_000,
        producer: "--record-size 100 --throughput -1",
    },
    Load {
        topic: "transactions --partitions 16",
        records: 30_000,
        producer: "--record-size 1024 --throughput 10000 --transaction-duration-ms 100",
    },
    Load {
        topic: "lz4 --partitions 3",
        records: 200_000,
        producer: "--record-size 100 --throughput -1 --command-property compression.type=lz4",
    },
    Load {
        topic: "zstd --partitions 3",
        records: 200_000,
        producer: "--record-size 100 --throughput -1 --command-property compression.type=zstd",
    },
    Load {
        topic: "flushed --partitions 3 --config flush.messages=1",
        records: 5_000,
        producer: "--record-size 1024 --throughput 2000",
    },
];

struct Load {
    /// The name, and the options of `kafka-topics`.
    topic: &'static str,
    records: u32,
    /// The options of `kafka-producer-perf-test`.
    producer: &'static str,
}

/// Where the profile comes from.
pub enum Source {
    Training,
    /// The profile that was published with a release.
    File(PathBuf),
}

/// Builds the optimised binary for `target`, or for the host. Returns its path and that of the profile.
pub fn build(source: &Source, target: Option<&str>) -> Result<(PathBuf, PathBuf)> {
    // Without an explicit target, the compiler flags would also apply to build scripts.
    let host = rustc_print("host-tuple")?;
    let target = Some(target.unwrap_or(&host));
    let dir = process::target().join("pgo");
    let profile = dir.join("ottla.profdata");
    match source {
        Source::File(file) => {
            let bytes = fs::read(file).with_context(|| format!("failed to read {}", file.display()))?;
            process::empty_dir(&dir)?;
            fs::write(&profile, bytes)?;
        }
        Source::Training => {
            process::empty_dir(&dir)?;
            let profdata = llvm_profdata()?;
            let program = build::tagged(target, &["-Cprofile-generate".to_owned()])?;
            for secure in [false, true] {
                train(&program, &dir, secure).context("the training for --pgo failed")?;
            }
            process::checked(
                Command::new(profdata).args(["merge", "-o"]).arg(&profile).arg(dir.join("raw")),
                LIMIT,
            )?;
            fs::remove_dir_all(dir.join("raw"))?;
        }
    }
    Ok((build::tagged(target, &[format!("-Cprofile-use={}", profile.display())])?, profile))
}

fn rustc_print(what: &str) -> Result<String> {
    let mut rustc = Command::new("rustc");
    Ok(process::checked(rustc.args(["--print", what]).current_dir(process::root()), LIMIT)?.trim().to_owned())
}

/// Returns the `llvm-profdata` of the compiler's own LLVM, and installs it if it is missing.
fn llvm_profdata() -> Result<PathBuf> {
    let program = Path::new(&rustc_print("target-libdir")?).with_file_name("bin").join("llvm-profdata");
    if !program.exists() {
        let mut rustup = Command::new("rustup");
        process::checked(rustup.args(["component", "add", "llvm-tools"]).current_dir(process::root()), LIMIT)
            .context("dist --pgo needs llvm-profdata\n    next: rustup component add llvm-tools")?;
    }
    Ok(program)
}

/// A line of `ottla dev --ready json`.
#[derive(Deserialize)]
struct Cluster {
    bootstrap_servers: String,
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    pid: Option<u32>,
}

/// Runs the loads on three nodes, with or without TLS, SASL and ACLs. Every process writes its counts to `raw` when it exits.
fn train(program: &Path, dir: &Path, secure: bool) -> Result<()> {
    let (raw, data) = (dir.join("raw"), dir.join("data"));
    let ottla = |words: &str| {
        let mut command = Command::new(program);
        command.args(words.split(' ')).env("LLVM_PROFILE_FILE", raw.join("%p.profraw"));
        command
    };
    let mut dev =
        ottla("dev --port 0 --ready json --until-eof --override group.initial.rebalance.delay.ms=0");
    dev.arg("--data-dir").arg(&data).args(secure.then_some("--secure"));
    let mut dev = KillOnDrop(dev.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
    let mut output = BufReader::new(dev.stdout.take().context("ottla dev has no stdout pipe")?);
    let mut input = dev.stdin.take().context("ottla dev has no stdin pipe")?;
    let cluster = read_state(&mut output)?;
    let client = |tool: &str, options: &str| {
        let mut command =
            ottla(&format!("{tool} --bootstrap-server {} {options}", cluster.bootstrap_servers));
        if secure {
            command.arg("--command-config").arg(data.join("secrets/admin.properties"));
        }
        process::checked(&mut command, LIMIT)
    };
    for Load { topic, records, producer } in LOADS {
        let name = topic.split(' ').next().unwrap_or(topic);
        println!("training: {name}{}", if secure { ", secured" } else { "" });
        client("kafka-topics", &format!("--create --replication-factor 3 --topic {topic}"))?;
        let shared = format!("--topic {name} --num-records {records}");
        std::thread::scope(|scope| {
            let consumer = scope.spawn(|| client("kafka-consumer-perf-test", &shared));
            client("kafka-producer-perf-test", &format!("{shared} {producer}"))?;
            consumer.join().ok().context("the consumer's thread panicked")?
        })?;
    }
    // Recovery reads the logs of a killed node, whose own counts are lost.
    for command in ["kill 3", "restart 3"] {
        writeln!(input, "{command}")?;
    }
    read_state(&mut output)?;
    let last = read_state(&mut output)?;
    drop(input);
    let status = process::wait(&mut dev, LIMIT)?;
    ensure!(status.is_some_and(|status| status.success()), "ottla dev ended with {status:?}");
    for pid in last.nodes.iter().filter_map(|node| node.pid) {
        let size = fs::metadata(raw.join(format!("{pid}.profraw"))).map_or(0, |file| file.len());
        ensure!(
            size > 0,
            "the node with process id {pid} wrote no profile; see the logs in {}",
            data.display()
        );
    }
    Ok(fs::remove_dir_all(data)?)
}

fn read_state(output: &mut BufReader<ChildStdout>) -> Result<Cluster> {
    let mut line = String::new();
    output.read_line(&mut line)?;
    serde_json::from_str(&line).with_context(|| format!("ottla dev printed {line:?}"))
}
