//! `ottla dev --nodes 1`: a single node that runs in this process.

use std::io::BufRead as _;
use std::path::Path;

use ottla_base::uuid_text;
use ottla_config::NodeConfig;
use ottla_format::{FormatPlan, Voters, format};
use ottla_metadata::MetadataVersion;
use ottla_metadata::decide::Bootstrap;
use rustix::process::{Signal, getpid, kill_process};

use super::ready::{self, ClusterState, Format, NodeState};
use super::{DataDir, DevOptions, tiered};
use crate::signals::Signals;
use crate::{logging, start};

/// Runs a combined node until a signal arrives, with the broker on the first port and the controller on the
/// second. Formats the directory if `fresh` is set.
pub(super) fn serve(data_dir: &DataDir, fresh: bool, options: &DevOptions<'_>) -> Result<(), String> {
    let dir = &data_dir.dir;
    let [port, controller_port] = options.ports.numbers[..] else {
        return Err("a single node needs two ports".into());
    };
    let config = config(dir, port, controller_port, options)?;
    if fresh {
        prepare(dir, &config)?;
    }
    // Only a check: the node takes the lock itself.
    drop(super::lock_data_dir(dir)?);
    options.registry.check_free()?;
    options.http.check_free()?;
    tiered::create_folder(dir, options.arguments)?;
    let ready = options.ready()?;
    logging::start(Some(&dir.join("server.log")), false).map_err(|e| e.to_string())?;
    let mut signals = Signals::listen(false);
    let metadata_dir = config.dirs.metadata.clone();
    let Some(running) = start::start(config, &signals, "the configuration")? else { return Ok(()) };
    outln!("Ottla is ready in {} ms.\n", options.started.elapsed().as_millis());
    outln!("  address      localhost:{}", port);
    if let Some(ops) = &running.ops {
        outln!(
            "  console      {}",
            crate::console_token::link(ops.address().port(), Path::new(&metadata_dir))
        );
    }
    let schema_registry_url = running.node.schema_registry_url();
    options.registry.print(schema_registry_url.as_deref());
    let http_url = running.node.http_url();
    options.http.print(http_url.as_deref());
    outln!("  data         {}", data_dir.describe());
    outln!("  cluster id   {}\n", running.node.cluster_id());
    outln!("Try, with any Kafka or HTTP client:");
    outln!("  kcat -b localhost:{} -L", port);
    outln!("  echo hello | kcat -b localhost:{} -t greetings -P", port);
    outln!("  kcat -b localhost:{} -t greetings -C -e", port);
    super::http_ports::print_hint(running.node.http_url().as_deref());
    tiered::print_hints(dir, options.arguments, &format!("localhost:{port}"));
    super::print_build_notice();
    outln!("Ctrl-C stops the node; {}.", data_dir.after_shutdown());
    let bootstrap = format!("localhost:{port}");
    super::apply::run(options.arguments, &bootstrap, None).inspect_err(|_| running.node.stop())?;
    let own = NodeState {
        id: 1,
        state: "running",
        pid: Some(std::process::id()),
        port: Some(port),
        controller_port: Some(controller_port),
        operations_port: running.ops.as_ref().map(|ops| ops.address().port()),
        dir,
    };
    let cluster_id = running.node.cluster_id();
    ready.announce(&ClusterState {
        bootstrap: &bootstrap,
        cluster_id,
        dir,
        nodes: vec![own],
        schema_registry_url,
        http_url,
    })?;
    on_lines(options.arguments.ready, options.arguments.until_eof);
    running.wait_and_stop(&mut signals)?;
    outln!("Stopped.");
    Ok(())
}

/// Reads standard input on a thread. Commands are rejected because the node is this process; end of input
/// stops it if `until_eof` is set.
fn on_lines(format: Format, until_eof: bool) {
    std::thread::spawn(move || {
        for _ in std::io::stdin().lock().lines().map_while(Result::ok) {
            if format == Format::Json {
                ready::report_error(
                    "commands are not supported for a single node that runs inside ottla dev; use --ephemeral",
                );
            }
        }
        if until_eof {
            let _ = kill_process(getpid(), Signal::TERM);
        }
    });
}

fn config(
    dir: &Path,
    port: u16,
    controller_port: u16,
    options: &DevOptions<'_>,
) -> Result<NodeConfig, String> {
    let dir = dir.to_str().ok_or("the data directory's name is not UTF-8")?;
    let escaped = dir.replace('\\', "\\\\");
    let text = format!(
        "process.roles=broker,controller\n\
         node.id=1\n\
         controller.quorum.voters=1@localhost:{controller_port}\n\
         listeners=PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller_port}\n\
         advertised.listeners=PLAINTEXT://localhost:{port}\n\
         controller.listener.names=CONTROLLER\n\
         inter.broker.listener.name=PLAINTEXT\n\
         log.dirs={escaped}\n\
         offsets.topic.replication.factor=1\n\
         transaction.state.log.replication.factor=1\n\
         transaction.state.log.min.isr=1\n\
         share.coordinator.state.topic.replication.factor=1\n\
         share.coordinator.state.topic.min.isr=1\n\
         group.initial.rebalance.delay.ms=0\n"
    );
    let ops_listener = options.ports.ops_listener().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let http = options.registry.single_node_settings().into_iter().chain(options.http.single_node_settings());
    let settings: Vec<(String, String)> =
        ops_listener.into_iter().chain(http).chain(options.settings(Path::new(dir))).collect();
    NodeConfig::load("ottla dev", text.as_bytes(), &settings).map(|l| l.config).map_err(|p| p.to_string())
}

fn prepare(dir: &Path, config: &NodeConfig) -> Result<(), String> {
    let plan = FormatPlan {
        dirs: vec![dir.to_owned()],
        metadata_dir: dir.to_owned(),
        node_id: config.node_id,
        cluster_id: uuid_text::encode(&uuid_text::random()),
        bootstrap: Bootstrap::formatted(MetadataVersion::LATEST),
        voters: Voters::Static,
        controller_listener: "CONTROLLER".into(),
        ignore_formatted: false,
    };
    format(&plan).map(drop).map_err(|error| error.to_string())
}
