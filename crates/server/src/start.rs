//! `kafka-server-start [-daemon] FILE [--override property=value]*`: runs a node from a configuration file.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use ottla_broker::{Node, StartError};
use ottla_cli::args::server::override_argument;
use ottla_cli::println;
use ottla_config::node::OpsListener;
use ottla_config::{HostPort, NodeConfig};
use ottla_ops::{Collector, Ops};
use tracing::{info, warn};

use crate::launcher::Launcher;
use crate::ops::Port;
use crate::signals::Signals;
use crate::{addresses, daemon, logging, notify, port_owner, startup_state};

const USAGE: &str = "USAGE: kafka-server-start.sh [-daemon] server.properties [--override property=value]*";
/// Environment variables for a JVM, which scripts written for Kafka set.
const JVM: [&str; 6] = [
    "KAFKA_HEAP_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "JMX_PORT",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
];
/// Parts of the names of the JVM system properties that a node reads from those variables.
const SUPPORTED_PROPERTIES: [&str; 6] = [
    "-Doauth.",
    "java.security.auth.login.config",
    "java.security.krb5.",
    "javax.net.ssl.",
    ".proxyHost",
    "socksProxyHost",
];

struct Arguments {
    daemon: bool,
    detached: bool,
    file: PathBuf,
    overrides: Vec<(String, String)>,
}

fn parse(args: &[OsString]) -> Result<Arguments, String> {
    let (mut daemon, mut detached, mut file, mut overrides) = (false, false, None, Vec::new());
    let mut stray: Vec<String> = Vec::new();
    let mut rest = args.iter();
    while let Some(arg) = rest.next() {
        let text = arg.to_string_lossy();
        match &*text {
            "-daemon" | "--daemon" => daemon = true,
            daemon::DETACHED => detached = true,
            // Kafka's options for the JVM's name and GC logging are accepted and ignored.
            "-name" => drop(rest.next()),
            "-loggc" => {}
            "--" => stray.extend(rest.by_ref().map(|word| word.to_string_lossy().into_owned())),
            word if let Some(pair) =
                override_argument(word, || Some(rest.next()?.to_string_lossy().into_owned())) =>
            {
                let (key, value) = pair
                    .split_once('=')
                    .ok_or_else(|| format!("--override '{pair}': expected property=value"))?;
                overrides.push((key.trim().to_owned(), value.trim().to_owned()));
            }
            flag if flag.starts_with('-') => {
                let name = flag.trim_start_matches('-');
                return Err(format!("{name} is not a recognized option\n{USAGE}"));
            }
            _ if file.is_none() => file = Some(PathBuf::from(arg)),
            other => stray.push(other.to_owned()),
        }
    }
    if !stray.is_empty() {
        return Err(format!("Found non argument parameters: {}\n{USAGE}", stray.join(",")));
    }
    let file = file.ok_or_else(|| USAGE.to_owned())?;
    Ok(Arguments { daemon, detached, file, overrides })
}

pub(crate) fn run(args: &[OsString]) -> ExitCode {
    match args.first().and_then(|a| a.to_str()) {
        Some("--version") => {
            println!("ottla {} (serves Apache Kafka 4.3.1)", env!("CARGO_PKG_VERSION"));
            return ExitCode::SUCCESS;
        }
        Some("--help" | "-h") => {
            println!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        _ => {}
    }
    let served = parse(args).and_then(|arguments| {
        if arguments.daemon {
            return daemon::launch(args, &log_dirs(None));
        }
        serve(&arguments)
    });
    served.err().map_or(ExitCode::SUCCESS, |message| {
        logging::print_error(message);
        ExitCode::from(1)
    })
}

/// Returns the candidate directories for server logs, in order: `LOG_DIR` (the scripts set it to the
/// installation's `logs`), the data directory, a temporary directory.
fn log_dirs(data: Option<&str>) -> Vec<PathBuf> {
    let named = std::env::var_os("LOG_DIR").map(PathBuf::from);
    named
        .into_iter()
        .chain(data.map(PathBuf::from))
        .chain([std::env::temp_dir().join("ottla-logs")])
        .collect()
}

fn serve(arguments: &Arguments) -> Result<(), String> {
    if arguments.detached {
        daemon::detach();
    }
    let loaded = ottla_cli::config_file::load_config(&arguments.file, &arguments.overrides)
        .map_err(|error| error.to_string())?;
    if !loaded.unserved.is_empty() {
        let all: Vec<String> = loaded.unserved.iter().map(ToString::to_string).collect();
        return Err(all.join("\n"));
    }
    let config = loaded.config;
    let beside = config.dirs.data.first().filter(|dir| Path::new(dir).is_dir()).cloned();
    let console = arguments.detached.then(|| daemon::console_file(&log_dirs(None))).flatten();
    let log_dir = logging::start_server(&log_dirs(beside.as_deref()), config.node_id, console.as_deref())
        .map_err(|error| error.to_string())?;
    // Before the first log line, so that a signal that follows any of them causes a controlled shutdown.
    let mut signals = Signals::listen(arguments.detached);
    for warning in &loaded.warnings {
        warn!("{warning}");
    }
    if let Some(file) = ottla_cli::runtime::elsewhere::jaas_file() {
        info!("SASL listeners without sasl.jaas.config use the JAAS file {file}");
    }
    let is_ignored = |options: &str| !SUPPORTED_PROPERTIES.iter().any(|property| options.contains(property));
    let is_ignored = |name: &&str| std::env::var_os(name).is_some_and(|it| is_ignored(&it.to_string_lossy()));
    let ignored: Vec<&str> = JVM.into_iter().filter(is_ignored).collect();
    if !ignored.is_empty() {
        info!("{} ignored: Ottla does not run on a JVM", ignored.join(", "));
    }
    for line in addresses::loopback_names(&config) {
        warn!("{line}");
    }
    info!("{}", startup_state::memory());
    let node_id = config.node_id;
    let unclean = startup_state::unclean_shutdown_time(&config.dirs.all(), &config.dirs.metadata);
    let shown = arguments.file.display().to_string();
    let launcher = Launcher::release_soon();
    let Some(running) = start(config, &signals, &shown)? else {
        return Ok(());
    };
    if let Some(when) = unclean {
        warn!(
            "previous run of this node ended without shutdown at ~{when} (killed or crashed; check `dmesg | grep -i oom`)"
        );
        logging::flush();
    }
    let _pid = log_dir.as_deref().map(|dir| startup_state::PidFile::write(dir, node_id));
    launcher.report_serving();
    running.wait_and_stop(&mut signals)
}

/// A started node with its operations port and its exporter of client metrics.
pub(crate) struct Running {
    pub(crate) node: Arc<Node>,
    pub(crate) ops: Option<Ops>,
    collector: Option<Collector>,
}

/// Starts a node and logs "Kafka Server started". Returns `None` if a signal arrived while it waited for
/// other nodes.
///
/// The operations port already serves during that wait. `file` is the name of the configuration in error
/// messages.
pub(crate) fn start(
    mut config: NodeConfig,
    signals: &Signals,
    file: &str,
) -> Result<Option<Running>, String> {
    // The caller exits or announces the node next. Either way, the log must already show why.
    let _flush = logging::FlushGuard;
    let started = Instant::now();
    let id = config.node_id;
    let controllers: Vec<String> = config
        .quorum
        .voters
        .iter()
        .filter(|voter| voter.id != id)
        .map(|voter| voter.address.to_string())
        .collect();
    let listeners: Vec<(String, String)> =
        config.listeners.bound.iter().map(|listener| (listener.name.clone(), listener.to_string())).collect();
    let mut port = Port::bind(&config)?;
    let ops = port.serve();
    // DescribeConfigs must report the address that was actually bound.
    config.ops_listener = ops.as_ref().map_or(OpsListener::Off, |ops| {
        let at = ops.address();
        OpsListener::At(HostPort { host: at.ip().to_string(), port: at.port() })
    });
    let collector = collector(&config);
    let (attach, intake) = (port.node_attacher(), collector.as_ref().map(Collector::intake));
    let started_node = Node::start_unless(config.clone(), signals.flag(), move |node| {
        attach(node);
        if let Some(intake) = intake {
            node.forward_client_metrics(intake);
        }
    });
    if let Err(StartError::Interrupted) = started_node {
        info!("[KafkaRaftServer] stopped");
        return Ok(None);
    }
    let node = started_node.map_err(|mut error| {
        error.name_other_cluster(|| ottla_tools::cluster::id_of(&controllers.join(",")));
        let mut text = error.message_with_file(&config, file);
        if let StartError::Bind { address, source, .. } = &error
            && source.kind() == std::io::ErrorKind::AddrInUse
        {
            let explanation = port_owner::explain(address.port(), &format!("choose another port in {file}"));
            text.push_str(&format!("\n    {explanation}"));
        }
        if let StartError::Bind { address, listener, source } = &error
            && source.kind() == std::io::ErrorKind::AddrNotAvailable
            && let Some((_, written)) = listeners.iter().find(|(name, _)| name == listener)
        {
            text.push_str(&addresses::explain_foreign_address(written, listener, *address));
        }
        if let StartError::NotFormatted { path } = &error
            && let Err(why) = ottla_format::check_directory_name(&path.to_string_lossy())
        {
            text = format!("No `meta.properties` found in {}\n    {why}", path.display());
        }
        tracing::error!("{text}");
        text
    })?;
    info!("[KafkaRaftServer nodeId={id}] Kafka Server started ({} ms)", started.elapsed().as_millis());
    Ok(Some(Running { node, ops, collector }))
}

/// Starts the exporter that forwards client metrics (KIP-714) to a collector. If that fails, they are still
/// available on this node.
fn collector(config: &NodeConfig) -> Option<Collector> {
    let address = config.telemetry_collector.as_ref().filter(|_| config.roles.broker)?;
    let started = Collector::start(address.to_string());
    started.map_err(|error| warn!("failed to start forwarding client metrics to {address}: {error}")).ok()
}

impl Running {
    /// Waits for SIGTERM, SIGINT or a fatal error, then performs a controlled shutdown and flushes the logs.
    ///
    /// The operations port reports the shutdown and is closed last. Returns an error if the node has failed,
    /// so that the process exits with status 1.
    pub(crate) fn wait_and_stop(self, signals: &mut Signals) -> Result<(), String> {
        let Running { node, ops, collector } = self;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let waited = runtime.map(|runtime| {
            runtime.block_on(async {
                tokio::select! {
                    () = signals.received() => {}
                    () = node.failed() => {}
                }
            });
        });
        notify::send_state(notify::STOPPING);
        node.stop();
        drop((ops, collector));
        info!("[KafkaRaftServer] stopped");
        logging::flush();
        waited.map_err(|error| format!("cannot wait for signals: {error}"))?;
        node.failure().map_or(Ok(()), |why| Err(format!("the node has failed: {why}")))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn usage_errors_match_apache_kafka() {
        let message = |words: &str| {
            let words: Vec<std::ffi::OsString> = words.split(' ').map(Into::into).collect();
            super::parse(&words).err().unwrap_or_default().lines().next().unwrap_or_default().to_owned()
        };
        assert_eq!(message("a.properties stray words"), "Found non argument parameters: stray,words");
        assert_eq!(message("a.properties --no-such-flag"), "no-such-flag is not a recognized option");
        assert_eq!(message("a.properties --override node.id=2"), "");
    }

    #[test]
    fn every_spelling_of_an_override_is_applied() {
        let words = "a.properties --override a=1 --override=b=2 -override c=3 -override=d=4=5 --";
        let words: Vec<std::ffi::OsString> = words.split(' ').map(Into::into).collect();
        let expected = [("a", "1"), ("b", "2"), ("c", "3"), ("d", "4=5")];
        assert_eq!(
            super::parse(&words).unwrap().overrides,
            expected.map(|(k, v)| (k.to_owned(), v.to_owned()))
        );
    }
}
