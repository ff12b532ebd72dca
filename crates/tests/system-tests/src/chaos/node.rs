//! One node of a round: its process, its network namespace and its XFS file system on a loop device.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ottla_local_cluster::Process;

use super::schedule::VOTERS;
use crate::cluster::bridge::Bridge;
use crate::cluster::wire::{self, View};
use crate::process;
use crate::server::{CLUSTER, NODE_ENVIRONMENT, System};
use crate::store::{Proxy, url_settings, warehouse_settings};

/// The longest wait for anything that must happen. It is generous because the machine may be overloaded.
pub const TIMEOUT: Duration = Duration::from_secs(120);
/// `broker.session.timeout.ms` in the rounds that set it, and its default.
pub const SHORT_SESSION: Duration = Duration::from_secs(2);
pub const DEFAULT_SESSION: Duration = Duration::from_secs(9);
const HTTP_PORT: u16 = 8082;
pub const BROKER_PORT: u16 = 9092;
pub const CONTROLLER_PORT: u16 = 9093;
/// Just above the minimum of `mkfs.xfs`. The image is sparse.
const DISK_BYTES: u64 = 320 << 20;

/// Short timeouts and intervals, so that a fault of a few seconds causes failover, ISR changes, segment rolls,
/// compaction, uploads, checkpoints and snapshots.
const SETTINGS: &str = "\
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
ottla.ops.listener=off
num.network.threads=1
auto.create.topics.enable=false
min.insync.replicas=2
broker.heartbeat.interval.ms=400
initial.broker.registration.timeout.ms=300000
controller.quorum.fetch.timeout.ms=1200
controller.quorum.election.timeout.ms=600
controller.quorum.election.backoff.max.ms=500
controller.quorum.request.timeout.ms=1200
metadata.log.max.record.bytes.between.snapshots=20000
request.timeout.ms=3000
socket.connection.setup.timeout.ms=1000
socket.connection.setup.timeout.max.ms=2000
replica.lag.time.max.ms=2000
replica.fetch.backoff.ms=200
replica.socket.timeout.ms=2000
replica.high.watermark.checkpoint.interval.ms=2000
leader.imbalance.check.interval.seconds=5
log.roll.ms=4000
log.flush.offset.checkpoint.interval.ms=2000
log.segment.delete.delay.ms=1000
log.cleaner.backoff.ms=2000
log.cleaner.dedupe.buffer.size=2097152
offsets.topic.num.partitions=3
offsets.commit.timeout.ms=2000
transaction.state.log.num.partitions=2
transaction.abort.timed.out.transaction.cleanup.interval.ms=1000
share.coordinator.state.topic.num.partitions=2
share.coordinator.write.timeout.ms=2000
share.coordinator.snapshot.update.records.per.snapshot=20
group.initial.rebalance.delay.ms=0
group.min.session.timeout.ms=2000
group.consumer.min.heartbeat.interval.ms=700
group.consumer.heartbeat.interval.ms=700
group.consumer.min.session.timeout.ms=4000
group.consumer.session.timeout.ms=4000
group.share.min.heartbeat.interval.ms=700
group.share.heartbeat.interval.ms=700
group.share.min.session.timeout.ms=4000
group.share.session.timeout.ms=4000
group.share.min.record.lock.duration.ms=4000
group.share.record.lock.duration.ms=4000
group.share.max.delivery.count.limit=25
log.initial.task.delay.ms=500
log.retention.check.interval.ms=1000
remote.log.manager.task.interval.ms=1000
remote.log.manager.task.retry.backoff.max.ms=1000
rlmm.config.remote.log.metadata.topic.num.partitions=2
rlmm.config.remote.log.metadata.topic.replication.factor=3
ottla.iceberg.default.commit.interval.ms=2000
ottla.iceberg.snapshot.retention.ms=10000
";

/// Runs a helper program, which must succeed.
pub fn execute(command: &mut Command) -> Result<()> {
    process::checked(command, TIMEOUT).map(drop)
}

/// Dropping a node kills it and unmounts its disk.
pub struct Node {
    pub id: i32,
    pub address: SocketAddr,
    namespace: String,
    /// Holds the configuration, the server log, the disk image and its mount point.
    home: PathBuf,
    process: Mutex<Option<Process>>,
}

impl Node {
    /// Creates the node's configuration, with the `extra` lines, and an empty disk.
    pub fn create(bridge: &Bridge, dir: &Path, id: i32, extra: &[String], store: &Proxy) -> Result<Node> {
        let host = bridge.address(id);
        let node = Node {
            id,
            address: SocketAddr::new(host.parse()?, BROKER_PORT),
            namespace: bridge.namespace(id),
            home: dir.join(format!("node-{id}")),
            process: Mutex::new(None),
        };
        fs::create_dir_all(node.disk())?;
        File::create(node.image())?.set_len(DISK_BYTES)?;
        execute(Command::new("mkfs.xfs").arg("-q").arg(node.image()))?;
        node.mount()?;
        let voters = VOTERS.map(|voter| format!("{}:{CONTROLLER_PORT}", bridge.address(voter))).join(",");
        let mut lines = vec![
            format!("node.id={id}"),
            format!("log.dirs={}", node.data().display()),
            format!("controller.quorum.bootstrap.servers={voters}"),
        ];
        if VOTERS.contains(&id) {
            lines.push("process.roles=broker,controller".into());
            lines.push(format!(
                "listeners=PLAINTEXT://{},CONTROLLER://{host}:{CONTROLLER_PORT}",
                node.address
            ));
            // A wiped voter has a new directory id, so it cannot vote until it has replaced its old entry.
            lines.push("controller.quorum.auto.join.enable=true".into());
        } else {
            lines.push("process.roles=broker".into());
            lines.push(format!("listeners=PLAINTEXT://{}", node.address));
        }
        let tier = url_settings(store, "chaos");
        lines.extend(tier.iter().map(|(key, value)| format!("{key}={value}")));
        lines.extend(warehouse_settings(store, "lake"));
        lines.push(format!("ottla.http.listener={host}:{HTTP_PORT}"));
        lines.extend_from_slice(extra);
        fs::write(node.configuration(), format!("{}\n{SETTINGS}", lines.join("\n")))?;
        Ok(node)
    }

    /// The mount point of the node's file system.
    pub fn disk(&self) -> PathBuf {
        self.home.join("disk")
    }

    /// The log directory.
    pub fn data(&self) -> PathBuf {
        self.disk().join("data")
    }

    fn image(&self) -> PathBuf {
        self.home.join("disk.img")
    }

    fn configuration(&self) -> PathBuf {
        self.home.join("server.properties")
    }

    /// The output of all the node's processes.
    pub fn log(&self) -> String {
        process::read_log(&self.home.join("server.log"))
    }

    /// Formats the log directory. `initial_controllers` is absent for a node that joins an existing quorum.
    pub fn format(&self, initial_controllers: Option<&str>) -> Result<()> {
        match initial_controllers {
            Some(voters) => self.format_with(&["--initial-controllers", voters]),
            None => self.format_with(&["--no-initial-controllers"]),
        }
    }

    pub fn format_with(&self, options: &[&str]) -> Result<()> {
        execute(
            System::Ottla.format(None)?.args(["-t", CLUSTER, "-c"]).arg(self.configuration()).args(options),
        )
    }

    pub fn directory_id(&self) -> Result<String> {
        let text = fs::read_to_string(self.data().join("meta.properties"))?;
        let id = text.lines().find_map(|line| line.strip_prefix("directory.id="));
        Ok(id.context("meta.properties has no directory.id")?.to_owned())
    }

    /// A command in the node's network namespace. `ip netns exec` would also copy the mounts and so keep the other
    /// nodes' file systems alive across a power loss.
    pub fn nsenter(&self) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.namespace));
        command
    }

    fn process(&self) -> MutexGuard<'_, Option<Process>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn start(&self) -> Result<()> {
        self.start_with(&[])
    }

    /// Starts the node with these `KEY=VALUE` in place of its own.
    pub fn start_with(&self, overrides: &[String]) -> Result<()> {
        let server = System::Ottla.program("kafka-server-start")?;
        let mut command = self.nsenter();
        command.arg(server.get_program()).args(server.get_args()).arg(self.configuration());
        command.args(overrides.iter().flat_map(|setting| ["--override", setting]));
        command.current_dir(&self.home).env_remove("LOG_DIR").envs(NODE_ENVIRONMENT);
        process::log_to(&mut command, &self.home.join("server.log"))?;
        *self.process() = Some(Process::start(command).context("failed to start a node")?);
        Ok(())
    }

    /// Calls `action` with the node's process. It is an error if the node has exited by itself.
    pub fn with_process<T>(&self, action: impl FnOnce(&mut Process) -> std::io::Result<T>) -> Result<T> {
        let mut guard = self.process();
        let process = guard.as_mut().with_context(|| format!("node {} is not running", self.id))?;
        if let Some(status) = process.exit()? {
            let log = self.log();
            bail!("node {} exited by itself ({status}): {}", self.id, log.lines().last().unwrap_or_default());
        }
        Ok(action(process)?)
    }

    pub fn pid(&self) -> Result<u32> {
        self.with_process(|process| Ok(process.id()))
    }

    pub fn kill(&self) -> Result<()> {
        self.with_process(Process::kill)
    }

    /// Kills the node, unless it has exited.
    pub fn end(&self) {
        *self.process() = None;
    }

    /// Performs a controlled shutdown.
    pub fn stop(&self) -> Result<()> {
        self.with_process(Process::terminate)?;
        self.wait_for_exit()
    }

    pub fn wait_for_exit(&self) -> Result<()> {
        let Some(mut process) = self.process().take() else { return Ok(()) };
        ensure!(process.wait(TIMEOUT)?.is_some(), "node {} did not exit within {TIMEOUT:?}", self.id);
        Ok(())
    }

    /// The node's Metadata response.
    pub fn view(&self) -> Result<View> {
        wire::view_at(self.address).with_context(|| format!("node {} does not respond to Metadata", self.id))
    }

    fn mount(&self) -> Result<()> {
        execute(Command::new("mount").args(["-o", "loop"]).arg(self.image()).arg(self.disk()))
    }

    /// Discards everything that is not on the disk yet. With `keep_names`, the journal is written first, so files
    /// survive without their unsynced contents.
    pub fn cut_power(&self, keep_names: bool) -> Result<()> {
        let shutdown = if keep_names { "shutdown -f" } else { "shutdown" };
        execute(Command::new("xfs_io").args(["-x", "-c", shutdown]).arg(self.disk()))
    }

    /// Mounts the disk again after [`Node::cut_power`] and the exit of the process.
    pub fn restore_power(&self) -> Result<()> {
        execute(Command::new("umount").arg(self.disk()))?;
        self.mount()
    }

    /// Copies the configuration, the server log and the log directory into `dir`.
    pub fn save(&self, dir: &Path) -> Result<()> {
        let to = dir.join(format!("node-{}", self.id));
        fs::create_dir_all(&to)?;
        let files = [self.configuration(), self.home.join("server.log"), self.data()];
        let files = files.iter().filter(|file| file.exists());
        execute(Command::new("cp").args(["-a", "--sparse=always"]).args(files).arg(to))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.end();
        let _ = execute(Command::new("umount").arg("--lazy").arg(self.disk()));
    }
}
