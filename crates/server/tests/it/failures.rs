//! Tests of failures and shutdown: exit status, panics, the limit of open files, slow recovery, controlled
//! shutdown.

use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::{Cluster, Topology, view};
use rustix::process::{Pid, Signal, kill_process};

use crate::support::{OTTLA, Process};

const TEST_TIMEOUT: Duration = Duration::from_secs(90);

fn until<T>(description: &str, mut look: impl FnMut() -> Option<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return Ok(found);
        }
        ensure!(start.elapsed() < TEST_TIMEOUT, "timed out waiting until {description}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn port(cluster: &Cluster, id: i32) -> u16 {
    cluster.node(id).port.expect("the node is a broker")
}

fn create_topic(port: u16, name: &str, partitions: usize, replicas: usize) -> Result<()> {
    let words = format!(
        "kafka-topics --bootstrap-server localhost:{port} --create --topic {name} --partitions {partitions} \
         --replication-factor {replicas}"
    );
    let output = Command::new(OTTLA).args(words.split(' ')).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// Writes one record with each of many keys, so that all partitions are written to.
fn produce(port: u16, topic: &str) -> Result<()> {
    let script = format!(
        "seq 3000 | sed 's/$/:x/' | \"$0\" kafka-console-producer --bootstrap-server localhost:{port} --topic {topic} \
         --reader-property parse.key=true --reader-property key.separator=:"
    );
    let output = Command::new("sh").args(["-c", &script, OTTLA]).output()?;
    ensure!(
        output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("ERROR"),
        "{output:?}"
    );
    Ok(())
}

/// The process of a single node, started by a shell after `setup`.
struct Server {
    process: Process,
    cluster: Cluster,
}

impl Server {
    fn start(setup: &str) -> Result<Server> {
        let cluster = Cluster::ephemeral(OTTLA, Topology::combined(1))?;
        let output = File::create(cluster.dir().join("output"))?;
        let child = Command::new("sh")
            .args(["-c", &format!("{setup}; exec \"$0\" kafka-server-start \"$1\""), OTTLA])
            .arg(cluster.node(1).properties())
            .env("LOG_DIR", cluster.dir())
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        Ok(Server { process: Process(child), cluster })
    }

    fn output(&self) -> String {
        fs::read_to_string(self.cluster.dir().join("output")).unwrap_or_default()
    }

    fn logs(&self, text: &str) -> Result<()> {
        until(text, || self.output().contains(text).then_some(())).with_context(|| self.output())
    }

    fn exit(&mut self) -> Result<ExitStatus> {
        until("the node exits", || self.process.0.try_wait().ok()?)
    }
}

#[test]
fn a_node_that_loses_its_only_directory_exits_with_status_1() -> Result<()> {
    let mut server = Server::start("true")?;
    server.logs("Kafka Server started")?;
    fs::rename(server.cluster.node(1).data(), server.cluster.dir().join("moved"))?;
    ensure!(server.exit()?.code() == Some(1), "{}", server.output());
    server.logs("the node has failed: ")
}

#[test]
fn a_panic_aborts_the_process_and_the_next_start_recovers() -> Result<()> {
    for thread in ["cleaner", "disk"] {
        let mut server = Server::start(&format!("ulimit -c 0; export OTTLA_TEST_PANIC={thread}"))?;
        ensure!(server.exit()?.signal() == Some(Signal::ABORT.as_raw()), "{}", server.output());
        server.logs("ERROR panic: panicked at")?;
        ensure!(!server.cluster.node(1).data().join(".kafka_cleanshutdown").exists());
        server.cluster.start_all()?;
        server.cluster.wait_ready(TEST_TIMEOUT)?;
    }
    Ok(())
}

#[test]
#[cfg(target_os = "linux")] // Reads /proc.
fn the_soft_limit_of_open_files_is_raised() -> Result<()> {
    let server = Server::start("ulimit -Sn 200; ulimit -Hn 900")?;
    server.logs("Kafka Server started")?;
    let limits = fs::read_to_string(format!("/proc/{}/limits", server.process.0.id()))?;
    let line = limits.lines().find(|line| line.starts_with("Max open files")).context("the limit")?;
    ensure!(line.matches(" 900 ").count() == 2, "{line}");
    Ok(())
}

#[test]
fn neither_partitions_nor_connections_use_up_a_low_hard_limit() -> Result<()> {
    let mut server = Server::start("ulimit -n 256")?;
    server.logs("Kafka Server started")?;
    let port = port(&server.cluster, 1);
    create_topic(port, "wide", 300, 1)?;
    let idle = (0..300).map(|_| TcpStream::connect(("localhost", port))).collect::<Result<Vec<_>, _>>()?;
    server.logs("reserved for the logs")?;
    drop(idle);
    produce(port, "wide")?;
    kill_process(Pid::from_child(&server.process.0), Signal::TERM)?;
    ensure!(server.exit()?.success() && !server.output().contains(" ERROR "), "{}", server.output());
    Ok(())
}

#[test]
#[cfg(target_os = "linux")] // Uses a file lease.
fn recovery_may_take_longer_than_the_registration_timeout() -> Result<()> {
    // On a busy machine, the registration itself may exceed the short timeout. Linux breaks a lease after 45 s.
    recovers_slowly(5).or_else(|_| recovers_slowly(40))
}

/// Restarts a node whose recovery takes three seconds longer than its registration timeout.
#[cfg(target_os = "linux")]
fn recovers_slowly(timeout_seconds: u32) -> Result<()> {
    let timeout_ms = (timeout_seconds * 1_000).to_string();
    let topology = Topology::combined(1).with("initial.broker.registration.timeout.ms", &timeout_ms);
    let mut cluster = Cluster::ephemeral(OTTLA, topology)?;
    cluster.start_all()?;
    cluster.wait_ready(TEST_TIMEOUT)?;
    create_topic(port(&cluster, 1), "slow", 1, 1)?;
    produce(port(&cluster, 1), "slow")?;
    cluster.kill(1)?;
    // A write lease makes every other process that opens the file wait, which is a slow disk without any privileges.
    let segment = cluster.node(1).data().join("slow-0/00000000000000000000.log");
    let source = r"#define _GNU_SOURCE
        #include <fcntl.h>
        #include <signal.h>
        #include <stdlib.h>
        #include <unistd.h>
        int main(int count, char **words) {
            signal(SIGIO, SIG_IGN);
            if (fcntl(open(words[1], O_RDWR), F_SETLEASE, F_WRLCK) != 0 || write(1, words[2], 1) != 1) return 1;
            return sleep(3 + atoi(words[2]));
        }";
    let scratch = tempfile::tempdir()?;
    std::fs::write(scratch.path().join("lease.c"), source)?;
    let compiled = Command::new("cc").args(["lease.c", "-o", "lease"]).current_dir(&scratch).status()?;
    ensure!(compiled.success(), "failed to compile lease.c");
    let mut lease = Command::new(scratch.path().join("lease"))
        .arg(segment)
        .arg(timeout_seconds.to_string())
        .stdout(Stdio::piped())
        .spawn()?;
    std::io::Read::read_exact(lease.stdout.as_mut().context("a pipe")?, &mut [0])?;
    cluster.start_all()?;
    let ready = cluster.wait_ready(2 * TEST_TIMEOUT);
    lease.wait()?;
    ready?;
    produce(port(&cluster, 1), "slow")
}

#[test]
fn no_broker_lists_a_broker_that_has_exited_after_a_controlled_shutdown() -> Result<()> {
    let mut cluster = Cluster::ephemeral(OTTLA, Topology::combined(3))?;
    cluster.start_all()?;
    cluster.wait_ready(TEST_TIMEOUT)?;
    create_topic(port(&cluster, 1), "led", 6, 3)?;
    for (id, others) in [(1, vec![2, 3]), (2, vec![3])] {
        let start = Instant::now();
        cluster.stop(id, TEST_TIMEOUT)?;
        ensure!(start.elapsed() >= Duration::from_secs(2), "clients get time to find the new leaders");
        for other in &others {
            let listed = view(port(&cluster, *other), TEST_TIMEOUT)?.brokers;
            ensure!(listed == others, "broker {other} lists {listed:?}\n{}", cluster.node(id).log_tail(20));
        }
    }
    Ok(())
}
