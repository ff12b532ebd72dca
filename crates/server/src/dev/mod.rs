//! `ottla dev`: a local cluster for development and tests. It formats an empty data directory and never
//! modifies one with other contents.

macro_rules! say {
    ($($line:tt)*) => { super::say(format_args!($($line)*)) };
}

mod changes;
mod one;
mod orders;
mod ports;
mod ready;
mod secure;
mod several;

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use clap::Parser;
use ottla_local_cluster::{Temporary, Topology};
use ottla_tools::eprintln;
use ottla_tools::storage::{self, Hold};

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
    /// Format of standard output. With json, one line is printed when the cluster is ready. Commands can then
    /// be written to standard input, one per line: `restart`, `stop`, `kill`, `pause` or `resume`, followed
    /// by node ids. Each gets one line of JSON in response.
    #[arg(long, value_name = "FORMAT", value_enum, default_value = "text")]
    ready: Format,
    /// Stop when standard input is closed, so that the cluster exits with its parent process.
    #[arg(long)]
    until_eof: bool,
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
struct Wanted<'a> {
    ports: Ports,
    arguments: &'a Arguments,
    started: Instant,
}

impl Wanted<'_> {
    /// Creates the notifier that announces that the cluster is ready.
    fn ready(&self) -> Result<Ready, String> {
        Ready::new(self.arguments.ready_file.as_deref(), self.arguments.ready)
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
        storage::meant(&arguments.data_dir.to_string_lossy())?;
        let dir = std::path::absolute(&arguments.data_dir).map_err(|e| e.to_string())?;
        Ok(DataDir { dir, temporary: None })
    }

    fn shown(&self) -> String {
        let end = if self.temporary.is_some() { " (deleted on shutdown)" } else { "" };
        format!("{}{end}", self.dir.display())
    }

    /// Describes what happens to the data after Ctrl-C.
    fn left(&self) -> &'static str {
        if self.temporary.is_some() {
            "the data is deleted"
        } else {
            "run the same command to restart with the same data"
        }
    }
}

/// The number of nodes. They are broker-only if `controllers` is set, and combined nodes otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Shape {
    nodes: u16,
    controllers: Option<u16>,
}

impl Shape {
    const ONE: Shape = Shape { nodes: 1, controllers: None };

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

    fn shown(self) -> String {
        let s = |count| if count == 1 { "" } else { "s" };
        match self.controllers {
            None => format!("{} node{}", self.nodes, s(self.nodes)),
            Some(c) => format!("{} broker{} and {c} controller{}", self.nodes, s(self.nodes), s(c)),
        }
    }
}

/// Whether standard output is reserved for JSON (`--ready json`).
static IS_FOR_PROGRAMS: AtomicBool = AtomicBool::new(false);

/// Prints a line of text output. Write errors are ignored, so that the cluster survives `ottla dev | head`.
fn say(line: std::fmt::Arguments<'_>) {
    if !IS_FOR_PROGRAMS.load(Ordering::Relaxed) {
        let _ = writeln!(std::io::stdout(), "{line}");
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
    IS_FOR_PROGRAMS.store(arguments.ready == Format::Json, Ordering::Relaxed);
    serve(&arguments, started).err().map_or(ExitCode::SUCCESS, |message| {
        eprintln!("{message}");
        ExitCode::from(1)
    })
}

fn serve(arguments: &Arguments, started: Instant) -> Result<(), String> {
    let place = DataDir::of(arguments)?;
    let held = held(&place.dir)?;
    let shape = choose(arguments, held).map_err(|held| {
        format!(
            "{} holds a cluster of {}, and its size cannot be changed; nothing was modified.\n    next: run ottla dev to start it, or ottla dev --data-dir ANOTHER_DIRECTORY to create a new one",
            place.dir.display(),
            held.shown()
        )
    })?;
    let is_secured = secure::is_in(&place.dir);
    if arguments.secure && held.is_some() && !is_secured {
        return Err(format!(
            "{} holds a cluster without TLS and SASL; nothing was modified.\n    next: ottla dev --secure --data-dir ANOTHER_DIRECTORY",
            place.dir.display()
        ));
    }
    let wanted = Wanted { ports: Ports::of(arguments.port, shape)?, arguments, started };
    let is_secured = arguments.secure || is_secured;
    // A test fixture may kill a node, so even a single node then needs its own process.
    let is_apart = is_secured || arguments.ephemeral && arguments.ready == Format::Json;
    if shape == Shape::ONE && !is_apart {
        return one::serve(&place, held.is_none(), &wanted);
    }
    several::serve(place, (shape, is_secured), wanted)
}

/// Returns the layout to run. Fails with the existing layout if the arguments request a different one.
fn choose(arguments: &Arguments, held: Option<Shape>) -> Result<Shape, Shape> {
    let asked = arguments.nodes.is_some() || arguments.controllers.is_some();
    match held {
        Some(held) if !asked => Ok(held),
        _ => {
            let nodes = arguments.nodes.unwrap_or(NODES);
            let wanted = Shape { nodes, controllers: arguments.controllers };
            held.filter(|held| *held != wanted).map_or(Ok(wanted), Err)
        }
    }
}

/// Returns the layout of the cluster in `dir`, or `None` if the directory is empty or missing. Fails if it
/// contains anything else.
fn held(dir: &Path) -> Result<Option<Shape>, String> {
    let entries = match std::fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("cannot read {}: {error}", dir.display())),
    };
    if dir.join("meta.properties").is_file() {
        return Ok(Some(Shape::ONE));
    }
    let (mut brokers, mut controllers, mut combined, mut others) = (0, 0, 0, 0);
    for entry in entries {
        let path = entry.map_err(|error| format!("cannot read {}: {error}", dir.display()))?.path();
        if path.file_name().is_some_and(|name| name == ".lock" || name == "lost+found" || name == secure::DIR)
        {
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
        (1, 0, 0) if secure::is_in(dir) => Ok(Some(Shape::ONE)),
        (nodes, 0, 0) if nodes > 1 => Ok(Some(Shape { nodes, controllers: None })),
        (0, nodes, controllers) if nodes > 0 && controllers > 0 => {
            Ok(Some(Shape { nodes, controllers: Some(controllers) }))
        }
        _ => Err(format!(
            "{} is not empty and holds no formatted log directory; nothing was modified.\n    next: ottla dev --data-dir ANOTHER_DIRECTORY",
            dir.display()
        )),
    }
}

/// Locks `dir`, and checks that the nodes' log directories in it are not locked. The nodes lock those
/// themselves when they start.
fn hold(dir: &Path) -> Result<Hold, String> {
    let running = |error: storage::FormatError| {
        format!(
            "{error}\n    next: a cluster is already running in {}; use it, or start another: ottla dev --data-dir ANOTHER_DIRECTORY",
            dir.display()
        )
    };
    std::fs::create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
    let held = Hold::of([dir]).map_err(running)?;
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    Hold::of(entries.map(|entry| entry.path().join("data")).filter(|data| data.is_dir())).map_err(running)?;
    Ok(held)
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
    fn a_directory_tells_what_it_holds() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        assert_eq!(held(&dir.join("missing")), Ok(None));
        assert_eq!(held(dir), Ok(None));
        node(dir, 1, "broker,controller");
        node(dir, 2, "broker,controller");
        assert_eq!(held(dir), Ok(Some(Shape { nodes: 2, controllers: None })));
        node(dir, 3, "controller");
        assert!(held(dir).is_err());
        std::fs::write(dir.join("meta.properties"), "version=1\n").expect("a file");
        assert_eq!(held(dir), Ok(Some(Shape::ONE)));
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
        let running = Hold::of([&data]).expect("a node");
        let shape = Shape { nodes: 2, controllers: None };
        let place = || DataDir { dir: dir.to_owned(), temporary: None };
        let arguments = arguments(&[]);
        let wanted = || Wanted {
            ports: Ports::of(19_092, shape).expect("ports"),
            arguments: &arguments,
            started: Instant::now(),
        };
        let said = several::serve(place(), (shape, false), wanted()).expect_err("node 2 runs");
        assert!(said.contains("held by process") && said.contains("nothing was written"), "{said}");
        drop(running);
        let running = Hold::of([dir]).expect("another ottla dev");
        assert!(several::serve(place(), (shape, false), wanted()).is_err());
        assert!(one::serve(&place(), false, &wanted()).is_err());
        drop(running);
        assert_eq!(std::fs::read(dir.join("node-1/server.properties")).expect("a file"), before);
        assert_eq!(held(dir), Ok(Some(shape)));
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
        assert!(held(dir.path()).is_err());
    }

    #[test]
    fn what_is_held_goes_on_and_cannot_become_another() {
        let three = Shape { nodes: 3, controllers: None };
        let split = Shape { nodes: 3, controllers: Some(1) };
        assert_eq!(choose(&arguments(&[]), None), Ok(Shape { nodes: NODES, controllers: None }));
        assert_eq!(choose(&arguments(&[]), Some(Shape::ONE)), Ok(Shape::ONE));
        assert_eq!(choose(&arguments(&[]), Some(split)), Ok(split));
        assert_eq!(choose(&arguments(&["--nodes", "3"]), Some(Shape::ONE)), Err(Shape::ONE));
        assert_eq!(choose(&arguments(&["--nodes", "3"]), Some(three)), Ok(three));
        assert_eq!(choose(&arguments(&["--nodes", "3", "--controllers", "1"]), Some(three)), Err(three));
        assert_eq!((three.ports(), split.ports()), (6, 4));
    }
}
