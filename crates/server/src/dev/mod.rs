//! `ottla dev`: a local cluster for development and tests. It formats an empty data directory and never
//! modifies one with other contents.

macro_rules! outln {
    ($($line:tt)*) => { super::outln(format_args!($($line)*)) };
}

mod apply;
mod changes;
mod commands;
mod http_ports;
mod ports;
mod ready;
mod secure;
mod single_node;
mod supervisor;
mod tables;
mod tiered;

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use clap::Parser;
use ottla_cli::eprintln;
use ottla_format::DirectoryLocks;
use ottla_local_cluster::{Temporary, Topology};

use http_ports::HttpPorts;
use ports::Ports;
use ready::{Format, Ready};

/// The default number of nodes of a new cluster.
const NODES: u16 = 3;

/// Run a local cluster for development and tests.
#[derive(Debug, Parser)]
#[command(name = "ottla dev")]
struct Arguments {
    /// Number of nodes [default: as in the data directory, or 3 if it is empty].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=99))]
    nodes: Option<u16>,
    /// Number of dedicated controllers, which makes the nodes broker-only [default: every node is broker and
    /// controller].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    controllers: Option<u16>,
    /// First port. Brokers use consecutive ports from here, followed by the controllers. 0 picks free ports.
    #[arg(long, default_value_t = 9092)]
    port: u16,
    /// First port of the schema registry, which every broker serves. 0 picks free ports [default: 8081 or the next free
    /// ports; 0 with --port 0].
    #[arg(long, value_name = "PORT")]
    schema_registry_port: Option<u16>,
    /// First port of the HTTP API, which every broker serves. 0 picks free ports [default: 8091 or the next free ports; 0 with --port 0].
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// Data directory. It is formatted if it is empty or missing.
    #[arg(long, default_value = "./ottla-data")]
    data_dir: PathBuf,
    /// Write the bootstrap servers to this file when the cluster is ready, and delete it on shutdown.
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
    /// Store the data in a temporary directory that is deleted on shutdown.
    #[arg(long, conflicts_with = "data_dir")]
    ephemeral: bool,
    /// Enable TLS, SASL and ACLs, and print client settings for five languages. A data directory that was
    /// created with this option always stays secured.
    #[arg(long)]
    secure: bool,
    /// Enable tiered storage, with a folder in the data directory as the store. It then stays enabled for that
    /// data directory.
    #[arg(long)]
    tiered: bool,
    /// Format of standard output. With json, one line is printed when the cluster is ready. Commands can then
    /// be written to standard input, one per line: `restart`, `stop`, `kill`, `pause` or `resume`, followed
    /// by node ids. Each gets one line of JSON in response.
    #[arg(long, value_name = "FORMAT", value_enum, default_value = "text")]
    ready: Format,
    /// Stop when standard input is closed, so that the cluster exits with its parent process.
    #[arg(long)]
    until_eof: bool,
    /// Create the topics, users, ACLs, quotas and schemas of this YAML file or directory, as ottla apply does, before the cluster
    /// is ready. Can be repeated.
    #[arg(long, value_name = "FILE")]
    apply: Vec<PathBuf>,
    /// Set a property on every node. Can be repeated.
    #[arg(long = "override", value_name = "PROPERTY=VALUE", value_parser = property)]
    overrides: Vec<(String, String)>,
}

fn property(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(key, _)| !key.trim().is_empty());
    let (key, value) = pair.ok_or("expected PROPERTY=VALUE")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

/// The options that apply to both single-process and multi-process clusters.
struct DevOptions<'a> {
    ports: Ports,
    registry: HttpPorts,
    http: HttpPorts,
    arguments: &'a Arguments,
    started: Instant,
}

impl DevOptions<'_> {
    /// Creates the notifier that announces that the cluster is ready.
    fn ready(&self) -> Result<Ready, String> {
        Ready::new(self.arguments.ready_file.as_deref(), self.arguments.ready)
    }

    /// Returns the properties that the options set on every node of the cluster in `dir`. Later ones win.
    fn settings(&self, dir: &Path) -> Vec<(String, String)> {
        [
            tiered::settings(dir, self.arguments),
            tables::settings(dir),
            http_ports::settings(self.arguments),
            self.arguments.overrides.clone(),
        ]
        .concat()
    }
}

/// The data directory.
struct DataDir {
    dir: PathBuf,
    temporary: Option<Temporary>,
}

impl DataDir {
    fn of(arguments: &Arguments) -> Result<DataDir, String> {
        if arguments.ephemeral {
            let temporary = Temporary::new("ottla-dev-").map_err(|error| format!("{error:#}"))?;
            return Ok(DataDir { dir: temporary.path().to_owned(), temporary: Some(temporary) });
        }
        // The shell does not expand the tilde in `--data-dir=~/x`.
        ottla_format::check_directory_name(&arguments.data_dir.to_string_lossy())
            .map_err(|error| error.to_string())?;
        let dir = std::path::absolute(&arguments.data_dir).map_err(|e| e.to_string())?;
        Ok(DataDir { dir, temporary: None })
    }

    fn describe(&self) -> String {
        let end = if self.temporary.is_some() { " (deleted on shutdown)" } else { "" };
        format!("{}{end}", self.dir.display())
    }

    /// Describes what happens to the data after Ctrl-C.
    fn after_shutdown(&self) -> &'static str {
        if self.temporary.is_some() {
            "the data is deleted"
        } else {
            "run the same command to restart with the same data"
        }
    }
}

/// The number of nodes. They are broker-only if `controllers` is set, and combined nodes otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Layout {
    nodes: u16,
    controllers: Option<u16>,
}

impl Layout {
    const ONE: Layout = Layout { nodes: 1, controllers: None };

    fn topology(self) -> Topology {
        match self.controllers {
            None => Topology::combined(self.nodes),
            Some(controllers) => Topology::split(self.nodes, controllers),
        }
    }

    /// Returns the number of ports that the cluster needs.
    fn ports(self) -> u16 {
        self.nodes + self.controllers.unwrap_or(self.nodes)
    }

    fn describe(self) -> String {
        let s = |count| if count == 1 { "" } else { "s" };
        match self.controllers {
            None => format!("{} node{}", self.nodes, s(self.nodes)),
            Some(c) => format!("{} broker{} and {c} controller{}", self.nodes, s(self.nodes), s(c)),
        }
    }
}

/// Whether standard output is reserved for JSON (`--ready json`).
static IS_JSON_OUTPUT: AtomicBool = AtomicBool::new(false);

/// Prints a line of text output. Write errors are ignored, so that the cluster survives `ottla dev | head`.
fn outln(line: std::fmt::Arguments<'_>) {
    if !IS_JSON_OUTPUT.load(Ordering::Relaxed) {
        let _ = writeln!(std::io::stdout(), "{line}");
    }
}

/// Prints a line of the banner if this is a debug build, so that its speed is not taken for that of a release.
fn print_build_notice() {
    if cfg!(debug_assertions) {
        outln(format_args!("This build is not optimised. For full speed, use: cargo run --release -- dev"));
    }
}

pub(crate) fn run(args: &[OsString]) -> ExitCode {
    let started = Instant::now();
    let name = OsString::from("ottla dev");
    let arguments = match Arguments::try_parse_from(std::iter::once(&name).chain(args)) {
        Ok(arguments) => arguments,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { ExitCode::from(1) } else { ExitCode::SUCCESS };
        }
    };
    IS_JSON_OUTPUT.store(arguments.ready == Format::Json, Ordering::Relaxed);
    serve(&arguments, started).err().map_or(ExitCode::SUCCESS, |message| {
        eprintln!("{message}");
        ExitCode::from(1)
    })
}

fn serve(arguments: &Arguments, started: Instant) -> Result<(), String> {
    let data_dir = DataDir::of(arguments)?;
    let existing = existing(&data_dir.dir)?;
    let layout = choose(arguments, existing).map_err(|existing| {
        format!(
            "{} holds a cluster of {}, and its size cannot be changed; nothing was modified.\n    next: run ottla dev to start it, or ottla dev --data-dir ANOTHER_DIRECTORY to create a new one",
            data_dir.dir.display(),
            existing.describe()
        )
    })?;
    let is_secured = secure::is_in(&data_dir.dir);
    if arguments.secure && existing.is_some() && !is_secured {
        return Err(format!(
            "{} holds a cluster without TLS and SASL; nothing was modified.\n    next: ottla dev --secure --data-dir ANOTHER_DIRECTORY",
            data_dir.dir.display()
        ));
    }
    let ports = Ports::of(arguments.port, layout)?;
    let (registry, http) = HttpPorts::both(arguments, layout.nodes, &ports.numbers)?;
    let options = DevOptions { ports, registry, http, arguments, started };
    let is_secured = arguments.secure || is_secured;
    // A test fixture may kill a node, so even a single node then needs its own process.
    let needs_child_process = is_secured || arguments.ephemeral && arguments.ready == Format::Json;
    if layout == Layout::ONE && !needs_child_process {
        return single_node::serve(&data_dir, existing.is_none(), &options);
    }
    supervisor::serve(data_dir, (layout, is_secured), options)
}

/// Returns the layout to run. Fails with the existing layout if the arguments request a different one.
fn choose(arguments: &Arguments, existing: Option<Layout>) -> Result<Layout, Layout> {
    let has_size_option = arguments.nodes.is_some() || arguments.controllers.is_some();
    match existing {
        Some(existing) if !has_size_option => Ok(existing),
        _ => {
            let nodes = arguments.nodes.unwrap_or(NODES);
            let options = Layout { nodes, controllers: arguments.controllers };
            existing.filter(|existing| *existing != options).map_or(Ok(options), Err)
        }
    }
}

/// Returns the layout of the cluster in `dir`, or `None` if the directory is empty or missing. Fails if it
/// contains anything else.
fn existing(dir: &Path) -> Result<Option<Layout>, String> {
    let entries = match std::fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("cannot read {}: {error}", dir.display())),
    };
    if dir.join("meta.properties").is_file() {
        return Ok(Some(Layout::ONE));
    }
    let (mut brokers, mut controllers, mut combined, mut others) = (0, 0, 0, 0);
    for entry in entries {
        let path = entry.map_err(|error| format!("cannot read {}: {error}", dir.display()))?.path();
        if path.file_name().is_some_and(|name| {
            [".lock", "lost+found", secure::DIR, tables::DIR, tiered::DIR].iter().any(|own| name == *own)
        }) {
            continue;
        }
        let text = std::fs::read_to_string(path.join("server.properties")).unwrap_or_default();
        match text.lines().find_map(|line| line.strip_prefix("process.roles=")) {
            Some("broker,controller") => combined += 1,
            Some("broker") => brokers += 1,
            Some("controller") => controllers += 1,
            _ => others += 1,
        }
    }
    match (combined, brokers, controllers) {
        (0, 0, 0) if others == 0 => Ok(None),
        (1, 0, 0) if secure::is_in(dir) => Ok(Some(Layout::ONE)),
        (nodes, 0, 0) if nodes > 1 => Ok(Some(Layout { nodes, controllers: None })),
        (0, nodes, controllers) if nodes > 0 && controllers > 0 => {
            Ok(Some(Layout { nodes, controllers: Some(controllers) }))
        }
        _ => Err(format!(
            "{} is not empty and holds no formatted log directory; nothing was modified.\n    next: ottla dev --data-dir ANOTHER_DIRECTORY",
            dir.display()
        )),
    }
}

/// Locks `dir`, and checks that the nodes' log directories in it are not locked. The nodes lock those
/// themselves when they start.
fn lock_data_dir(dir: &Path) -> Result<DirectoryLocks, String> {
    let running = |error: ottla_format::FormatError| {
        format!(
            "{error}\n    next: a cluster is already running in {}; use it, or start another: ottla dev --data-dir ANOTHER_DIRECTORY",
            dir.display()
        )
    };
    std::fs::create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
    let existing = DirectoryLocks::of([dir]).map_err(running)?;
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    DirectoryLocks::of(entries.map(|entry| entry.path().join("data")).filter(|data| data.is_dir()))
        .map_err(running)?;
    Ok(existing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(words: &[&str]) -> Arguments {
        Arguments::try_parse_from(std::iter::once(&"dev").chain(words)).expect("right arguments")
    }

    fn node(dir: &Path, id: u16, roles: &str) {
        let node = dir.join(format!("node-{id}"));
        std::fs::create_dir_all(&node).expect("a directory");
        std::fs::write(node.join("server.properties"), format!("process.roles={roles}\n")).expect("a file");
    }

    #[test]
    fn layout_is_detected_from_the_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        assert_eq!(existing(&dir.join("missing")), Ok(None));
        assert_eq!(existing(dir), Ok(None));
        node(dir, 1, "broker,controller");
        node(dir, 2, "broker,controller");
        assert_eq!(existing(dir), Ok(Some(Layout { nodes: 2, controllers: None })));
        node(dir, 3, "controller");
        assert!(existing(dir).is_err());
        std::fs::write(dir.join("meta.properties"), "version=1\n").expect("a file");
        assert_eq!(existing(dir), Ok(Some(Layout::ONE)));
    }

    #[test]
    fn a_cluster_that_runs_is_left_alone() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        node(dir, 1, "broker,controller");
        node(dir, 2, "broker,controller");
        let data = dir.join("node-2/data");
        std::fs::create_dir(&data).expect("a directory");
        let before = std::fs::read(dir.join("node-1/server.properties")).expect("a file");
        let running = DirectoryLocks::of([&data]).expect("a node");
        let layout = Layout { nodes: 2, controllers: None };
        let data_dir = || DataDir { dir: dir.to_owned(), temporary: None };
        let arguments = arguments(&[]);
        let options = || DevOptions {
            ports: Ports::of(19_092, layout).expect("ports"),
            registry: HttpPorts::default(),
            http: HttpPorts::default(),
            arguments: &arguments,
            started: Instant::now(),
        };
        let message = supervisor::serve(data_dir(), (layout, false), options()).expect_err("node 2 runs");
        assert!(message.contains("held by process") && message.contains("nothing was written"), "{message}");
        drop(running);
        let running = DirectoryLocks::of([dir]).expect("another ottla dev");
        assert!(supervisor::serve(data_dir(), (layout, false), options()).is_err());
        assert!(single_node::serve(&data_dir(), false, &options()).is_err());
        drop(running);
        assert_eq!(std::fs::read(dir.join("node-1/server.properties")).expect("a file"), before);
        assert_eq!(existing(dir), Ok(Some(layout)));
    }

    #[test]
    fn settings_are_pairs() {
        let given = arguments(&["--override", "num.partitions=4", "--override", "a=b=c"]).overrides;
        assert_eq!(given, [("num.partitions".into(), "4".into()), ("a".into(), "b=c".into())]);
        for wrong in ["num.partitions", "=4"] {
            assert!(Arguments::try_parse_from(["dev", "--override", wrong]).is_err(), "{wrong}");
        }
    }

    #[test]
    fn foreign_files_are_left_alone() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("thesis.txt"), "years").expect("a file");
        assert!(existing(dir.path()).is_err());
    }

    #[test]
    fn existing_layout_is_kept_and_cannot_change() {
        let three = Layout { nodes: 3, controllers: None };
        let split = Layout { nodes: 3, controllers: Some(1) };
        assert_eq!(choose(&arguments(&[]), None), Ok(Layout { nodes: NODES, controllers: None }));
        assert_eq!(choose(&arguments(&[]), Some(Layout::ONE)), Ok(Layout::ONE));
        assert_eq!(choose(&arguments(&[]), Some(split)), Ok(split));
        assert_eq!(choose(&arguments(&["--nodes", "3"]), Some(Layout::ONE)), Err(Layout::ONE));
        assert_eq!(choose(&arguments(&["--nodes", "3"]), Some(three)), Ok(three));
        assert_eq!(choose(&arguments(&["--nodes", "3", "--controllers", "1"]), Some(three)), Err(three));
        assert_eq!((three.ports(), split.ports()), (6, 4));
    }
}
