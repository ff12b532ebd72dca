//! `ottla dev` with one child process per node, supervised by this process.

use std::collections::BTreeSet;
use std::io::BufRead as _;
use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use ottla_local_cluster::{Cluster, Leader, Node, View, quorum_leader, view};
use time::{OffsetDateTime, UtcOffset};
use tokio::signal::unix::{SignalKind, signal};

use super::changes::{self, Look};
use super::ready::{self, Format, Ready};
use super::secure::{Admin, Secrets};
use super::{DataDir, Shape, Wanted, orders};
use crate::port_owner;

/// The time that the nodes get to become ready.
const READY: Duration = Duration::from_secs(60);
/// The time that the nodes get for their controlled shutdown.
const STOP: Duration = Duration::from_secs(30);
/// The interval between two polls of the cluster.
const LOOK: Duration = Duration::from_millis(200);
/// The timeout of one request of a poll.
const PATIENCE: Duration = Duration::from_millis(500);

/// An input of the supervisor loop.
enum Event {
    /// Ctrl-C, or SIGTERM.
    Stop,
    /// A line on standard input: a command with `--ready json`, and otherwise Enter.
    Line(String),
    /// The result of a poll.
    Looked(Look),
    /// A node that had exited responds to clients again.
    Serves(i32),
}

/// The client that polls the cluster.
#[derive(Clone)]
enum Eyes {
    /// Without authentication.
    Plain,
    /// As the super user, in a secured cluster.
    Admin(Admin),
}

impl Eyes {
    fn view(&self, port: u16) -> Option<View> {
        match self {
            Eyes::Plain => view(port, PATIENCE).ok(),
            Eyes::Admin(admin) => admin.view(port, PATIENCE),
        }
    }
}

/// Starts the nodes and supervises them until a signal arrives.
pub(super) fn serve(
    place: DataDir,
    (shape, is_secured): (Shape, bool),
    wanted: Wanted<'_>,
) -> Result<(), String> {
    let offset = UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC);
    let _hold = super::hold(&place.dir)?;
    let ready = wanted.ready()?;
    let ports = &wanted.ports.numbers;
    ports.iter().try_for_each(|port| free(*port))?;
    let binary =
        std::env::current_exe().map_err(|e| format!("cannot find the path of this executable: {e}"))?;
    let (sender, events) = channel();
    on_signals(sender.clone())?;
    let said = |error: anyhow::Error| format!("{error:#}");
    let secrets = is_secured.then(|| Secrets::of(&place.dir)).transpose()?;
    let topology = wanted.ports.given_to(shape.topology());
    let topology = secrets.iter().fold(topology, |topology, secrets| secrets.secured(topology));
    // Temporary data does not need to survive a power loss.
    let unsynced = place.temporary.iter().map(|_| ("ottla.disk.sync", "false"));
    let topology = unsynced.fold(topology, |topology, (key, value)| topology.with(key, value));
    let overrides = wanted.arguments.overrides.iter();
    let topology = overrides.fold(topology, |topology, (key, value)| topology.with(key, value));
    let eyes = secrets.as_ref().map_or(Eyes::Plain, |secrets| Eyes::Admin(secrets.admin()));
    let mut cluster = Cluster::create_at(&binary, &place.dir, topology, ports).map_err(said)?;
    cluster.start_all().map_err(said)?;
    wait_ready(&mut cluster, &events, &eyes)?;
    if let (Some(Secrets { is_new: true, .. }), Eyes::Admin(admin)) = (&secrets, &eyes) {
        admin.prepare(ports[0])?;
    }
    greet(&cluster, &place, (shape, secrets.as_ref()), wanted.started)?;
    let bootstrap = cluster.bootstrap();
    ready.tell(&orders::served(&cluster, &bootstrap))?;
    on_lines(sender.clone(), wanted.arguments.until_eof);
    match wanted.arguments.ready {
        Format::Json => obey(&mut cluster, &events, &eyes, &ready)?,
        Format::Text => {
            look_on(&cluster, eyes.clone(), sender.clone());
            watch(&mut cluster, &events, (&sender, &eyes), &binary.display().to_string(), offset)?;
        }
    }
    say!("Stopping.");
    // Temporary data is deleted anyway, so a controlled shutdown is not needed.
    let stopped = if place.temporary.is_some() { cluster.kill_all() } else { cluster.stop_all(STOP) };
    stopped.map_err(said)?;
    say!("Stopped.");
    Ok(())
}

fn free(port: u16) -> Result<(), String> {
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
fn wait_ready(cluster: &mut Cluster, events: &Receiver<Event>, eyes: &Eyes) -> Result<(), String> {
    let start = Instant::now();
    loop {
        if matches!(events.try_recv(), Ok(Event::Stop)) {
            return Err("interrupted before the cluster was ready".into());
        }
        match do_serve(cluster, eyes) {
            Ok(()) => return Ok(()),
            Err(error) if start.elapsed() > READY || cluster.nodes().iter().any(|n| n.pid().is_none()) => {
                return Err(format!("{error:#}"));
            }
            Err(_) => {}
        }
    }
}

fn do_serve(cluster: &mut Cluster, eyes: &Eyes) -> anyhow::Result<()> {
    let step = Duration::from_millis(200);
    match eyes {
        Eyes::Plain => cluster.wait_ready(step),
        Eyes::Admin(_) => see_all(cluster, eyes, step),
    }
}

/// Checks once that every running broker lists all running brokers, like [`Cluster::wait_ready`] but with
/// authentication.
fn see_all(cluster: &mut Cluster, eyes: &Eyes, step: Duration) -> anyhow::Result<()> {
    if let Some((id, status)) = cluster.exits()?.first() {
        anyhow::bail!("node {id} exited ({status})\n{}", cluster.node(*id).log_tail(15));
    }
    let brokers: Vec<&Node> =
        cluster.nodes().iter().filter(|node| node.port.is_some() && node.is_running()).collect();
    for node in &brokers {
        let seen = node.port.and_then(|port| eyes.view(port)).unwrap_or_default().brokers;
        if !brokers.iter().all(|other| seen.contains(&other.id)) {
            thread::sleep(step / 10);
            anyhow::bail!("node {} does not list all brokers\n{}", node.id, node.log_tail(15));
        }
    }
    Ok(())
}

fn greet(
    cluster: &Cluster,
    place: &DataDir,
    (shape, secrets): (Shape, Option<&Secrets>),
    started: Instant,
) -> Result<(), String> {
    let bootstrap = cluster.bootstrap();
    let first = bootstrap.split(',').next().unwrap_or_default();
    say!("Ottla is ready in {} ms: {}.\n", started.elapsed().as_millis(), shape.shown());
    say!("  bootstrap    {bootstrap}");
    if let Some(console) = cluster.nodes().first().and_then(console) {
        say!("  console      {console}");
    }
    say!("  data         {}", place.shown());
    say!("  cluster id   {}\n", cluster.cluster_id());
    for node in cluster.nodes() {
        say!("  {}", shown(node));
    }
    say!("");
    if let Some(secrets) = secrets {
        secrets.greet(&bootstrap)?;
    } else {
        say!("Try, with any Kafka client:");
        say!("  kcat -b {bootstrap} -L");
        say!("  echo hello | kcat -b {first} -t greetings -P");
        say!("  kcat -b {first} -t greetings -C -e\n");
    }
    say!("To see a failover, kill -9 a node: the changes are printed below. Enter starts it again.");
    say!("Ctrl-C stops all nodes; {}.\n", place.left());
    Ok(())
}

/// Returns the URL of a node's console.
fn console(node: &Node) -> Option<String> {
    node.ops_address().map(|at| format!("http://{at}/").replace("127.0.0.1", "localhost"))
}

fn shown(node: &Node) -> String {
    let pid = node.pid().map_or_else(|| "-".to_owned(), |pid| pid.to_string());
    let port = node.port.or(node.controller_port).unwrap_or_default();
    let role = if node.role.is_broker() { "node" } else { "controller" };
    format!("{role} {}   pid {pid}   localhost:{port}   {}", node.id, node.dir.display())
}

/// Executes the commands on standard input until the cluster is told to stop.
fn obey(cluster: &mut Cluster, events: &Receiver<Event>, eyes: &Eyes, ready: &Ready) -> Result<(), String> {
    for event in events {
        let line = match event {
            Event::Stop => break,
            Event::Line(line) => line,
            Event::Looked(_) | Event::Serves(_) => continue,
        };
        let done = orders::carry_out(cluster, &line).and_then(|is_awaited| {
            let start = Instant::now();
            while is_awaited && let Err(error) = do_serve(cluster, eyes) {
                if start.elapsed() > READY {
                    return Err(format!("{error:#}"));
                }
            }
            Ok(())
        });
        match done {
            Ok(()) => ready.tell(&orders::served(cluster, &cluster.bootstrap()))?,
            Err(why) => ready::refuse(&why),
        }
    }
    Ok(())
}

/// Prints every change in the cluster until it is told to stop.
fn watch(
    cluster: &mut Cluster,
    events: &Receiver<Event>,
    (sender, eyes): (&Sender<Event>, &Eyes),
    binary: &str,
    offset: UtcOffset,
) -> Result<(), String> {
    let said = |error: anyhow::Error| format!("{error:#}");
    let tell = |line: &str| say!("{} {line}", clock(offset));
    let mut known = Look::default();
    // Metadata lists a dead broker until its session expires, so a node that has exited is polled directly.
    let mut ended_nodes: BTreeSet<i32> = BTreeSet::new();
    let mut pids: Vec<(i32, u32)> = cluster.nodes().iter().filter_map(|n| Some((n.id, n.pid()?))).collect();
    loop {
        let event = events.recv_timeout(Duration::from_millis(20));
        for (id, status) in cluster.exits().map_err(said)? {
            let pid = pids.iter().find(|(node, _)| *node == id).map_or(0, |(_, pid)| *pid);
            let file = cluster.node(id).properties();
            tell(&format!(
                "node {id} (pid {pid}) {}. Enter starts it again, or: {binary} kafka-server-start {}",
                ended(status),
                file.display()
            ));
            if let Some(port) = cluster.node(id).port.filter(|_| ended_nodes.insert(id)) {
                on_return(id, port, eyes.clone(), sender.clone());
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
                    if let Some(port) =
                        node.port.into_iter().chain(node.controller_port).find(|p| free(*p).is_err())
                    {
                        tell(&format!("cannot start node {id}: port {port} is taken"));
                        continue;
                    }
                    cluster.start(id).map_err(said)?;
                    let pid = cluster.node(id).pid().unwrap_or_default();
                    pids.retain(|(node, _)| *node != id);
                    pids.push((id, pid));
                    tell(&format!("node {id} starts again (pid {pid})"));
                }
            }
            Ok(Event::Serves(id)) => drop(ended_nodes.remove(&id)),
            Ok(Event::Looked(mut look)) => {
                for view in [&mut known.view, &mut look.view].into_iter().flatten() {
                    view.brokers.retain(|id| !ended_nodes.contains(id));
                }
                changes::lines(&known, &look).iter().for_each(|line| tell(line));
                // Keep the previous value of anything that this poll could not fetch.
                known = Look {
                    view: look.view.or(known.view.take()),
                    controller: look.controller.or(known.controller),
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
fn on_return(id: i32, port: u16, eyes: Eyes, sender: Sender<Event>) {
    thread::spawn(move || {
        while eyes.view(port).is_none() {
            thread::sleep(LOOK);
        }
        let _ = sender.send(Event::Serves(id));
    });
}

/// Starts a thread that polls the cluster. It keeps using the same broker and controller for as long as they
/// respond.
fn look_on(cluster: &Cluster, eyes: Eyes, sender: Sender<Event>) {
    let mut brokers: Vec<u16> = cluster.nodes().iter().filter_map(|n| n.port).collect();
    let mut controllers: Vec<u16> = cluster.nodes().iter().filter_map(|n| n.controller_port).collect();
    thread::spawn(move || {
        loop {
            let seen: Option<View> = first(&mut brokers, |port| eyes.view(port));
            let controller: Option<Leader> = match &eyes {
                Eyes::Plain => first(&mut controllers, |port| quorum_leader(port, PATIENCE).ok().flatten()),
                Eyes::Admin(admin) => first(&mut brokers, |port| admin.leader(port, PATIENCE)),
            };
            if sender.send(Event::Looked(Look { view: seen, controller })).is_err() {
                return;
            }
            thread::sleep(LOOK);
        }
    });
}

/// Returns the first response from `ports`, and moves the port that responded to the front.
fn first<T>(ports: &mut [u16], ask: impl Fn(u16) -> Option<T>) -> Option<T> {
    let (at, answer) = ports.iter().enumerate().find_map(|(at, port)| Some((at, ask(*port)?)))?;
    ports[..=at].rotate_right(1);
    Some(answer)
}
