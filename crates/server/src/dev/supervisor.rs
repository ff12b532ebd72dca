//! `ottla dev` with one child process per node, supervised by this process.

use std::collections::BTreeSet;
use std::io::BufRead as _;
use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use ottla_local_cluster::{Cluster, Leader, Node, View, quorum_leader, view, wait_for_early_fencing};
use time::{OffsetDateTime, UtcOffset};
use tokio::signal::unix::{SignalKind, signal};

use super::changes::{self, Snapshot};
use super::ready::{self, Format, Ready};
use super::secure::{Admin, Secrets};
use super::{DataDir, DevOptions, Layout, commands};
use crate::port_owner;

/// The time that the nodes get to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The time that the nodes get for their controlled shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between two polls of the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The timeout of one request of a poll.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// An input of the supervisor loop.
enum Event {
    /// Ctrl-C, or SIGTERM.
    Stop,
    /// A line on standard input: a command with `--ready json`, and otherwise Enter.
    Line(String),
    /// The result of a poll.
    Polled(Snapshot),
    /// A node that had exited responds to clients again.
    Restarted(i32),
}

/// The client that polls the cluster.
#[derive(Clone)]
enum Observer {
    /// Without authentication.
    Plain,
    /// As the super user, in a secured cluster.
    Admin(Admin),
}

impl Observer {
    fn view(&self, port: u16) -> Option<View> {
        match self {
            Observer::Plain => view(port, REQUEST_TIMEOUT).ok(),
            Observer::Admin(admin) => admin.view(port, REQUEST_TIMEOUT),
        }
    }
}

/// Starts the nodes and supervises them until a signal arrives.
pub(super) fn serve(
    data_dir: DataDir,
    (layout, is_secured): (Layout, bool),
    options: DevOptions<'_>,
) -> Result<(), String> {
    let offset = UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC);
    let _hold = super::lock_data_dir(&data_dir.dir)?;
    let ready = options.ready()?;
    let ports = &options.ports.numbers;
    ports.iter().try_for_each(|port| check_port_free(*port))?;
    options.registry.check_free()?;
    options.http.check_free()?;
    let binary =
        std::env::current_exe().map_err(|e| format!("cannot find the path of this executable: {e}"))?;
    let (sender, events) = channel();
    on_signals(sender.clone())?;
    let to_message = |error: anyhow::Error| format!("{error:#}");
    let secrets = is_secured.then(|| Secrets::of(&data_dir.dir)).transpose()?;
    let topology = options.ports.apply_to(layout.topology());
    let topology = if options.registry.numbers.is_empty() { topology } else { topology.schema_registry() };
    let topology = if options.http.numbers.is_empty() { topology } else { topology.http_api() };
    let topology = secrets.iter().fold(topology, |topology, secrets| secrets.secured(topology));
    // Temporary data does not need to survive a power loss.
    let unsynced = data_dir.temporary.iter().map(|_| ("ottla.disk.sync", "false"));
    let topology = unsynced.fold(topology, |topology, (key, value)| topology.with(key, value));
    super::tiered::create_folder(&data_dir.dir, options.arguments)?;
    let settings = options.settings(&data_dir.dir);
    let topology = settings.iter().fold(topology, |topology, (key, value)| topology.with(key, value));
    let observer = secrets.as_ref().map_or(Observer::Plain, |secrets| Observer::Admin(secrets.admin()));
    let all_ports = [&ports[..], &options.registry.numbers, &options.http.numbers].concat();
    let mut cluster = Cluster::create_at(&binary, &data_dir.dir, topology, &all_ports).map_err(to_message)?;
    cluster.start_all().map_err(to_message)?;
    wait_ready(&mut cluster, &events, &observer)?;
    if let (Some(Secrets { is_new: true, .. }), Observer::Admin(admin)) = (&secrets, &observer) {
        admin.prepare(ports[0])?;
    }
    print_banner(&cluster, &data_dir, (layout, secrets.as_ref()), &options)?;
    let bootstrap = cluster.bootstrap();
    if let Err(why) = super::apply::run(
        options.arguments,
        &bootstrap,
        secrets.as_ref().map(|it| it.path("admin.properties")),
    ) {
        cluster.stop_all(STOP_TIMEOUT).map_err(to_message)?;
        return Err(why);
    }
    ready.announce(&commands::cluster_state(&cluster, &bootstrap))?;
    on_lines(sender.clone(), options.arguments.until_eof);
    match options.arguments.ready {
        Format::Json => run_commands(&mut cluster, &events, &observer, &ready)?,
        Format::Text => {
            start_polling(&cluster, observer.clone(), sender.clone());
            watch(&mut cluster, &events, (&sender, &observer), &binary.display().to_string(), offset)?;
        }
    }
    outln!("Stopping.");
    // Temporary data is deleted anyway, so a controlled shutdown is not needed.
    let stopped =
        if data_dir.temporary.is_some() { cluster.kill_all() } else { cluster.stop_all(STOP_TIMEOUT) };
    stopped.map_err(to_message)?;
    outln!("Stopped.");
    Ok(())
}

fn check_port_free(port: u16) -> Result<(), String> {
    let address = (std::net::Ipv4Addr::LOCALHOST, port);
    match TcpListener::bind(address) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {
            Err(port_owner::explain(port, "ottla dev --port ANOTHER_PORT"))
        }
        Err(error) => Err(format!("cannot listen on port {port}: {error}")),
    }
}

/// Waits until the nodes are ready, while still reacting to Ctrl-C.
fn wait_ready(cluster: &mut Cluster, events: &Receiver<Event>, observer: &Observer) -> Result<(), String> {
    let start = Instant::now();
    loop {
        if matches!(events.try_recv(), Ok(Event::Stop)) {
            return Err("interrupted before the cluster was ready".into());
        }
        match check_ready(cluster, observer) {
            Ok(()) => return Ok(()),
            Err(error)
                if start.elapsed() > READY_TIMEOUT || cluster.nodes().iter().any(|n| n.pid().is_none()) =>
            {
                return Err(format!("{error:#}"));
            }
            Err(_) => {}
        }
    }
}

fn check_ready(cluster: &mut Cluster, observer: &Observer) -> anyhow::Result<()> {
    let step = Duration::from_millis(200);
    match observer {
        Observer::Plain => {
            cluster.wait_ready(step)?;
            let running = || cluster.nodes().iter().filter(|node| node.is_running());
            let controllers: Vec<u16> = running().filter_map(|node| node.controller_port).collect();
            let brokers: Vec<i32> =
                running().filter(|node| node.port.is_some()).map(|node| node.id).collect();
            wait_for_early_fencing(&controllers, &brokers);
            Ok(())
        }
        Observer::Admin(_) => check_brokers(cluster, observer, step),
    }
}

/// Checks once that every running broker lists all running brokers, like [`Cluster::wait_ready`] but with
/// authentication.
fn check_brokers(cluster: &mut Cluster, observer: &Observer, step: Duration) -> anyhow::Result<()> {
    if let Some((id, status)) = cluster.exits()?.first() {
        anyhow::bail!("node {id} exited ({status})\n{}", cluster.node(*id).log_tail(15));
    }
    let brokers: Vec<&Node> =
        cluster.nodes().iter().filter(|node| node.port.is_some() && node.is_running()).collect();
    for node in &brokers {
        let seen = node.port.and_then(|port| observer.view(port)).unwrap_or_default().brokers;
        if !brokers.iter().all(|other| seen.contains(&other.id)) {
            thread::sleep(step / 10);
            anyhow::bail!("node {} does not list all brokers\n{}", node.id, node.log_tail(15));
        }
    }
    Ok(())
}

fn print_banner(
    cluster: &Cluster,
    data_dir: &DataDir,
    (layout, secrets): (Layout, Option<&Secrets>),
    options: &DevOptions<'_>,
) -> Result<(), String> {
    let bootstrap = cluster.bootstrap();
    let first = bootstrap.split(',').next().unwrap_or_default();
    outln!("Ottla is ready in {} ms: {}.\n", options.started.elapsed().as_millis(), layout.describe());
    outln!("  bootstrap    {bootstrap}");
    if let Some(console) = cluster.nodes().first().and_then(console) {
        outln!("  console      {console}");
    }
    let registry = cluster.schema_registry_url();
    options.registry.print(registry.as_deref());
    options.http.print(cluster.http_url().as_deref());
    outln!("  data         {}", data_dir.describe());
    outln!("  cluster id   {}\n", cluster.cluster_id());
    for node in cluster.nodes() {
        outln!("  {}", describe(node));
    }
    outln!("");
    if let Some(secrets) = secrets {
        registry.as_ref().inspect(|urls| secrets.print_registry_hint(urls));
        secrets.print_banner(&bootstrap, registry.as_deref())?;
    } else {
        outln!("Try, with any Kafka or HTTP client:");
        outln!("  kcat -b {bootstrap} -L");
        outln!("  echo hello | kcat -b {first} -t greetings -P");
        outln!("  kcat -b {first} -t greetings -C -e");
        super::http_ports::print_hint(cluster.http_url().as_deref());
    }
    super::tiered::print_hints(&data_dir.dir, options.arguments, first);
    super::print_build_notice();
    outln!("To see a failover, kill -9 a node: the changes are printed below. Enter starts it again.");
    outln!("Ctrl-C stops all nodes; {}.\n", data_dir.after_shutdown());
    Ok(())
}

/// Returns the URL of a node's console.
fn console(node: &Node) -> Option<String> {
    node.ops_address().map(|at| crate::console_token::link(at.port(), &node.data()))
}

fn describe(node: &Node) -> String {
    let pid = node.pid().map_or_else(|| "-".to_owned(), |pid| pid.to_string());
    let port = node.port.or(node.controller_port).unwrap_or_default();
    let role = if node.role.is_broker() { "node" } else { "controller" };
    format!("{role} {}   pid {pid}   localhost:{port}   {}", node.id, node.dir.display())
}

/// Executes the commands on standard input until shutdown.
fn run_commands(
    cluster: &mut Cluster,
    events: &Receiver<Event>,
    observer: &Observer,
    ready: &Ready,
) -> Result<(), String> {
    for event in events {
        let line = match event {
            Event::Stop => break,
            Event::Line(line) => line,
            Event::Polled(_) | Event::Restarted(_) => continue,
        };
        let done = commands::execute(cluster, &line).and_then(|needs_wait| {
            let start = Instant::now();
            while needs_wait && let Err(error) = check_ready(cluster, observer) {
                if start.elapsed() > READY_TIMEOUT {
                    return Err(format!("{error:#}"));
                }
            }
            Ok(())
        });
        match done {
            Ok(()) => ready.announce(&commands::cluster_state(cluster, &cluster.bootstrap()))?,
            Err(why) => ready::report_error(&why),
        }
    }
    Ok(())
}

/// Prints every change in the cluster until shutdown.
fn watch(
    cluster: &mut Cluster,
    events: &Receiver<Event>,
    (sender, observer): (&Sender<Event>, &Observer),
    binary: &str,
    offset: UtcOffset,
) -> Result<(), String> {
    let to_message = |error: anyhow::Error| format!("{error:#}");
    let print_event = |line: &str| outln!("{} {line}", clock(offset));
    let mut known = Snapshot::default();
    // Metadata lists a dead broker until its session expires, so a node that has exited is polled directly.
    let mut ended_nodes: BTreeSet<i32> = BTreeSet::new();
    let mut pids: Vec<(i32, u32)> = cluster.nodes().iter().filter_map(|n| Some((n.id, n.pid()?))).collect();
    loop {
        let event = events.recv_timeout(Duration::from_millis(20));
        for (id, status) in cluster.exits().map_err(to_message)? {
            let pid = pids.iter().find(|(node, _)| *node == id).map_or(0, |(_, pid)| *pid);
            let file = cluster.node(id).properties();
            print_event(&format!(
                "node {id} (pid {pid}) {}. Enter starts it again, or: {binary} kafka-server-start {}",
                ended(status),
                file.display()
            ));
            if let Some(port) = cluster.node(id).port.filter(|_| ended_nodes.insert(id)) {
                watch_for_restart(id, port, observer.clone(), sender.clone());
            }
        }
        match event {
            Ok(Event::Stop) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => {}
            Ok(Event::Line(_)) => {
                let dead: Vec<i32> =
                    cluster.nodes().iter().filter(|n| n.pid().is_none()).map(|n| n.id).collect();
                for id in dead {
                    // If a port is in use, the user may have restarted the node by hand.
                    let node = cluster.node(id);
                    if let Some(port) = node
                        .port
                        .into_iter()
                        .chain(node.controller_port)
                        .chain(node.schema_registry_port)
                        .chain(node.http_port)
                        .find(|p| check_port_free(*p).is_err())
                    {
                        print_event(&format!("cannot start node {id}: port {port} is taken"));
                        continue;
                    }
                    cluster.start(id).map_err(to_message)?;
                    let pid = cluster.node(id).pid().unwrap_or_default();
                    pids.retain(|(node, _)| *node != id);
                    pids.push((id, pid));
                    print_event(&format!("node {id} starts again (pid {pid})"));
                }
            }
            Ok(Event::Restarted(id)) => drop(ended_nodes.remove(&id)),
            Ok(Event::Polled(mut snapshot)) => {
                for view in [&mut known.view, &mut snapshot.view].into_iter().flatten() {
                    view.brokers.retain(|id| !ended_nodes.contains(id));
                }
                changes::lines(&known, &snapshot).iter().for_each(|line| print_event(line));
                // Keep the previous value of anything that this poll could not fetch.
                known = Snapshot {
                    view: snapshot.view.or(known.view.take()),
                    controller: snapshot.controller.or(known.controller),
                };
            }
        }
    }
}

fn ended(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(9), _) => "was killed (SIGKILL)".to_owned(),
        (Some(signal), _) => format!("was terminated by signal {signal}"),
        (None, Some(0)) => "stopped".to_owned(),
        (None, code) => format!("exited with status {}", code.unwrap_or(-1)),
    }
}

fn clock(offset: UtcOffset) -> String {
    let now = OffsetDateTime::now_utc().to_offset(offset).time();
    format!("{:02}:{:02}:{:02}.{:03}", now.hour(), now.minute(), now.second(), now.millisecond())
}

// ---- event sources

/// Handles SIGINT and SIGTERM. The first signal starts a controlled shutdown; a second one exits immediately,
/// which kills the nodes.
fn on_signals(sender: Sender<Event>) -> Result<(), String> {
    let cannot = |error: std::io::Error| format!("cannot listen for signals: {error}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(cannot)?;
    let guard = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt()).map_err(cannot)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(cannot)?;
    drop(guard);
    thread::spawn(move || {
        runtime.block_on(async {
            for first in [true, false] {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                if !first || sender.send(Event::Stop).is_err() {
                    std::process::exit(130);
                }
            }
        });
    });
    Ok(())
}

fn on_lines(sender: Sender<Event>, until_eof: bool) {
    thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if sender.send(Event::Line(line)).is_err() {
                return;
            }
        }
        if until_eof {
            let _ = sender.send(Event::Stop);
        }
    });
}

/// Polls a node that has exited until it responds again, whether it was restarted by this process or by hand.
fn watch_for_restart(id: i32, port: u16, observer: Observer, sender: Sender<Event>) {
    thread::spawn(move || {
        while observer.view(port).is_none() {
            thread::sleep(POLL_INTERVAL);
        }
        let _ = sender.send(Event::Restarted(id));
    });
}

/// Starts a thread that polls the cluster. It keeps using the same broker and controller for as long as they
/// respond.
fn start_polling(cluster: &Cluster, observer: Observer, sender: Sender<Event>) {
    let mut brokers: Vec<u16> = cluster.nodes().iter().filter_map(|n| n.port).collect();
    let mut controllers: Vec<u16> = cluster.nodes().iter().filter_map(|n| n.controller_port).collect();
    thread::spawn(move || {
        loop {
            let seen: Option<View> = first(&mut brokers, |port| observer.view(port));
            let controller: Option<Leader> = match &observer {
                Observer::Plain => {
                    first(&mut controllers, |port| quorum_leader(port, REQUEST_TIMEOUT).ok().flatten())
                }
                Observer::Admin(admin) => first(&mut brokers, |port| admin.leader(port, REQUEST_TIMEOUT)),
            };
            if sender.send(Event::Polled(Snapshot { view: seen, controller })).is_err() {
                return;
            }
            thread::sleep(POLL_INTERVAL);
        }
    });
}

/// Returns the first response from `ports`, and moves the port that responded to the front.
fn first<T>(ports: &mut [u16], query: impl Fn(u16) -> Option<T>) -> Option<T> {
    let (at, response) = ports.iter().enumerate().find_map(|(at, port)| Some((at, query(*port)?)))?;
    ports[..=at].rotate_right(1);
    Some(response)
}
