//! A single node under test. Apache Kafka and Ottla are started, stopped and killed the same way, on the same
//! directory.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::frame;
use crate::node::NodeProcess;
use crate::peers::{self, HEAP_OF_SERVER};
pub use crate::ports::free_ports;
use crate::{build, process};

/// The cluster id of every test cluster.
pub const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// The start of a JAAS configuration for each of these SASL mechanisms.
pub const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
pub const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

/// The environment of every cluster node. A node with tiered storage must contact only the test's own store: neither an
/// instance metadata service nor an HTTP proxy.
pub const NODE_ENVIRONMENT: [(&str, &str); 2] = [("AWS_EC2_METADATA_DISABLED", "true"), ("NO_PROXY", "*")];

/// The server implementation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum System {
    Apache,
    Ottla,
}

impl System {
    pub fn parse(name: &str) -> Result<System> {
        match name {
            "apache" => Ok(System::Apache),
            "ottla" => Ok(System::Ottla),
            _ => bail!("'{name}' is neither apache nor ottla"),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            System::Apache => "Apache Kafka",
            System::Ottla => "Ottla",
        }
    }

    /// Returns the command for one of its programs, such as `kafka-storage` or `kafka-server-start`.
    pub fn program(self, name: &str) -> Result<Command> {
        match self {
            System::Apache => peers::quick_tool(&peers::install()?, name),
            System::Ottla => {
                let mut command = Command::new(binary());
                command.arg(name);
                Ok(command)
            }
        }
    }

    /// Returns the command that starts a node, without its configuration file. `jvm` applies to Apache Kafka only.
    pub fn server(self, jvm: &[&str]) -> Result<Command> {
        match self {
            System::Apache => Ok(peers::server(&peers::install()?, jvm)),
            System::Ottla => self.program("kafka-server-start"),
        }
    }

    /// Returns the `kafka-storage format` command, for the metadata version of `release` if given. If the
    /// reference is a newer Apache Kafka, Ottla defaults to that release's metadata version.
    pub fn format(self, release: Option<&str>) -> Result<Command> {
        let mut format = self.program("kafka-storage")?;
        format.arg("format");
        let newer = peers::newer().filter(|_| self == System::Ottla);
        if let Some(release) = release.or(newer.as_deref()) {
            format.args(["--release-version", release]);
        }
        Ok(format)
    }
}

/// An Ottla binary to test instead of the one built from this checkout.
static OTHER: OnceLock<PathBuf> = OnceLock::new();

/// Uses this binary from now on, instead of building one.
pub fn take_program(program: &str) -> Result<()> {
    let program = fs::canonicalize(program).with_context(|| format!("no program {program}"))?;
    OTHER.set(program).ok().context("only one program can be measured")
}

/// The path of the `ottla` binary under test.
pub fn binary() -> PathBuf {
    OTHER.get().cloned().unwrap_or_else(|| build::path(None))
}

/// Builds the `ottla` binary, unless [`take_program`] has named one.
pub fn build() -> Result<()> {
    if OTHER.get().is_some() { Ok(()) } else { build::binary(None).map(drop) }
}

/// A node's directory, ports and configuration overrides.
#[derive(Clone)]
pub struct Site {
    pub dir: PathBuf,
    pub port: u16,
    pub controller_port: u16,
    /// A dynamic quorum, formatted with `--standalone`, in place of `controller.quorum.voters`.
    pub dynamic: bool,
    pub settings: Vec<(String, String)>,
    /// Environment variables of the node's process.
    pub environment: Vec<(String, String)>,
    /// JVM flags, if the node runs Apache Kafka.
    jvm: &'static [&'static str],
}

impl Site {
    /// Creates an empty directory under `target/system-tests/NAME` and picks two free ports.
    pub fn fresh(name: &str) -> Result<Site> {
        let dir = process::target().join("system-tests").join(name);
        process::empty_dir(&dir)?;
        let [port, controller_port] = free_ports()?;
        Ok(Site {
            dir,
            port,
            controller_port,
            dynamic: false,
            settings: Vec::new(),
            environment: Vec::new(),
            jvm: HEAP_OF_SERVER,
        })
    }

    /// Tunes the JVM for a short-lived node whose speed is not measured: a small heap and no optimizing
    /// compiler.
    pub fn brief(mut self) -> Site {
        self.jvm = &["-Xmx512m", "-XX:TieredStopAtLevel=1"];
        self
    }

    /// Adds a configuration property.
    pub fn with(mut self, key: &str, value: impl Into<String>) -> Site {
        self.settings.push((key.to_owned(), value.into()));
        self
    }

    /// Adds listeners to the two plaintext ones. Each has a name, a security protocol and a port.
    pub fn with_listeners(self, more: &[(&str, &str, u16)]) -> Site {
        let mut listeners =
            format!("PLAINTEXT://localhost:{},CONTROLLER://localhost:{}", self.port, self.controller_port);
        let mut protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned();
        for (name, protocol, port) in more {
            listeners.push_str(&format!(",{name}://localhost:{port}"));
            protocols.push_str(&format!(",{name}:{protocol}"));
        }
        self.with("listeners", listeners).with("listener.security.protocol.map", protocols)
    }

    pub fn bootstrap(&self) -> String {
        format!("localhost:{}", self.port)
    }

    /// Returns the log directory.
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    pub fn properties(&self) -> PathBuf {
        self.dir.join("server.properties")
    }

    /// Returns the output of every node that has run on this site.
    pub fn log(&self) -> String {
        process::read_log(&self.dir.join("server.log"))
    }

    /// Writes the configuration file.
    pub fn write_properties(&self) -> Result<()> {
        let (port, controller) = (self.port, self.controller_port);
        let mut lines = vec![
            "process.roles=broker,controller".to_owned(),
            "node.id=1".to_owned(),
            format!("listeners=PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            "inter.broker.listener.name=PLAINTEXT".to_owned(),
            format!("log.dirs={}", self.data().display()),
            "offsets.topic.replication.factor=1".to_owned(),
            "transaction.state.log.replication.factor=1".to_owned(),
            "transaction.state.log.min.isr=1".to_owned(),
            "group.initial.rebalance.delay.ms=0".to_owned(),
            if self.dynamic {
                format!("controller.quorum.bootstrap.servers=localhost:{controller}")
            } else {
                format!("controller.quorum.voters=1@localhost:{controller}")
            },
        ];
        for (key, value) in &self.settings {
            lines.retain(|line| !line.starts_with(&format!("{key}=")));
            lines.push(format!("{key}={value}"));
        }
        fs::write(self.properties(), lines.join("\n") + "\n")?;
        Ok(())
    }

    /// Writes the configuration and formats the directory with `system`'s own tool, unless it is formatted.
    pub fn format(&self, system: System) -> Result<()> {
        self.write_properties()?;
        if self.data().join("meta.properties").exists() {
            return Ok(());
        }
        let mut format = system.format(None)?;
        format.args(["-t", CLUSTER, "-c"]).arg(self.properties());
        if self.dynamic {
            format.arg("--standalone");
        }
        process::checked(&mut format, Duration::from_secs(180)).map(drop)
    }
}

/// An error that quotes the panic in a node's log, if there is one.
pub fn no_panic(log: &str) -> Result<()> {
    match log.lines().find(|l| l.contains("panicked at")) {
        Some(line) => bail!("{line}"),
        None => Ok(()),
    }
}

/// A running node. It is killed on drop.
pub struct Server {
    pub system: System,
    pub site: Site,
    /// The time from process start to the first Metadata response that lists a broker.
    pub ready: Duration,
    process: NodeProcess,
}

impl Server {
    /// Formats the site when it is new, starts the node and waits until it serves.
    pub fn start(system: System, site: &Site) -> Result<Server> {
        Server::start_within(system, site, Duration::from_secs(180))
    }

    /// Like [`Server::start`], but fails if the node is not ready within `limit`.
    pub fn start_within(system: System, site: &Site, limit: Duration) -> Result<Server> {
        site.format(system)?;
        let mut command = system.server(site.jvm)?;
        command.arg(site.properties()).current_dir(&site.dir).envs(site.environment.iter().cloned());
        let (start, mut process) =
            (Instant::now(), NodeProcess::new(system.name(), site.dir.join("server.log")));
        process.start(command)?;
        let mut server = Server { system, site: site.clone(), ready: Duration::ZERO, process };
        while !frame::brokers(site.port, Duration::from_secs(5)).is_ok_and(|n| n > 0) {
            server.process.check()?;
            if start.elapsed() > limit {
                bail!("{} is not ready after {} s{}", system.name(), limit.as_secs(), server.process.tail());
            }
            thread::sleep(Duration::from_millis(1));
        }
        server.ready = start.elapsed();
        Ok(server)
    }

    pub fn pid(&self) -> u32 {
        self.process.pid().expect("a server runs until it is dropped")
    }

    pub fn bootstrap(&self) -> String {
        self.site.bootstrap()
    }

    /// Returns the node's log, across all restarts on this site.
    pub fn log(&self) -> String {
        self.site.log()
    }

    /// Sends SIGTERM and waits for the controlled shutdown.
    pub fn stop(mut self) -> Result<ExitStatus> {
        self.process.stop()
    }

    /// SIGKILL.
    pub fn kill(mut self) -> Result<()> {
        self.process.kill();
        Ok(())
    }

    /// Fails if the node has exited or logged a panic.
    pub fn ensure_healthy(&mut self) -> Result<()> {
        ensure!(self.alive(), "the node exited");
        no_panic(&self.log())
    }

    /// Returns whether the process is still running.
    pub fn alive(&mut self) -> bool {
        self.process.is_alive()
    }
}

/// Returns the CPU time (user and system) of a process, in seconds.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks: f64 = fields[11].parse::<f64>()? + fields[12].parse::<f64>()?;
    Ok(ticks / ticks_per_second())
}

/// Returns the CPU time of all child processes that have exited, in seconds.
pub fn children_cpu_seconds() -> Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks: f64 = fields[13].parse::<f64>()? + fields[14].parse::<f64>()?;
    Ok(ticks / ticks_per_second())
}

fn ticks_per_second() -> f64 {
    let output = process::capture(Command::new("getconf").arg("CLK_TCK"), Duration::from_secs(60));
    output.ok().and_then(|o| o.stdout.trim().parse().ok()).unwrap_or(100.0)
}

/// Resident memory of a process, in MiB.
pub fn resident_mib(pid: u32) -> Result<f64> {
    status_mib(pid, "VmRSS:")
}

/// Returns the anonymous (not file-backed) resident memory of a process, in MiB.
pub fn private_mib(pid: u32) -> Result<f64> {
    status_mib(pid, "RssAnon:")
}

/// Returns the peak resident memory of a process, in MiB.
pub fn peak_mib(pid: u32) -> Result<f64> {
    status_mib(pid, "VmHWM:")
}

fn status_mib(pid: u32, field: &str) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find(|l| l.starts_with(field)).with_context(|| format!("no {field}"))?;
    let kib: f64 = line.split_whitespace().nth(1).context("a figure")?.parse()?;
    Ok(kib / 1024.0)
}
