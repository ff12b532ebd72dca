//! `ottla dev --nodes 1`: a single node that runs in this process.

use std::io::BufRead as _;
use std::path::Path;

use ottla_config::NodeConfig;
use ottla_metadata::MetadataVersion;
use ottla_metadata::decide::Bootstrap;
use ottla_records::uuid_text;
use ottla_tools::storage::{FormatPlan, Voters, format};
use rustix::process::{Signal, getpid, kill_process};

use super::ready::{self, Format, Served, ServedNode};
use super::{DataDir, Wanted};
use crate::signals::Signals;
use crate::{logging, start};

/// Runs a combined node until a signal arrives, with the broker on the first port and the controller on the
/// second. Formats the directory if `fresh` is set.
pub(super) fn serve(place: &DataDir, fresh: bool, wanted: &Wanted<'_>) -> Result<(), String> {
    let dir = &place.dir;
    let [port, controller_port] = wanted.ports.numbers[..] else {
        return Err("a single node needs two ports".into());
    };
    let config = config(dir, port, controller_port, wanted)?;
    if fresh {
        prepare(dir, &config)?;
    }
    // Only a check: the node takes the lock itself.
    drop(super::hold(dir)?);
    let ready = wanted.ready()?;
    logging::start(Some(&dir.join("server.log")), false).map_err(|e| e.to_string())?;
    let mut signals = Signals::listen();
    let Some(running) = start::start(config, &signals, "the configuration")? else { return Ok(()) };
    say!("Ottla is ready in {} ms.\n", wanted.started.elapsed().as_millis());
    say!("  address      localhost:{}", port);
    if let Some(ops) = &running.ops {
        say!("  console      http://localhost:{}/", ops.address().port());
    }
    say!("  data         {}", place.shown());
    say!("  cluster id   {}\n", running.node.cluster_id());
    say!("Try, with any Kafka client:");
    say!("  kcat -b localhost:{} -L", port);
    say!("  echo hello | kcat -b localhost:{} -t greetings -P", port);
    say!("  kcat -b localhost:{} -t greetings -C -e\n", port);
    say!("Ctrl-C stops it; {}.", place.left());
    let bootstrap = format!("localhost:{port}");
    let own = ServedNode {
        id: 1,
        state: "running",
        pid: Some(std::process::id()),
        port: Some(port),
        controller_port: Some(controller_port),
        operations_port: running.ops.as_ref().map(|ops| ops.address().port()),
        dir,
    };
    let cluster_id = running.node.cluster_id();
    ready.tell(&Served { bootstrap: &bootstrap, cluster_id, dir, nodes: vec![own] })?;
    on_lines(wanted.arguments.ready, wanted.arguments.until_eof);
    running.wait_and_stop(&mut signals)?;
    say!("Stopped.");
    Ok(())
}

/// Reads standard input on a thread. Commands are rejected because the node is this process; end of input
/// stops it if `until_eof` is set.
fn on_lines(format: Format, until_eof: bool) {
    std::thread::spawn(move || {
        for _ in std::io::stdin().lock().lines().map_while(Result::ok) {
            if format == Format::Json {
                ready::refuse(
                    "commands are not supported for a single node that runs inside ottla dev; use --ephemeral",
                );
            }
        }
        if until_eof {
            let _ = kill_process(getpid(), Signal::TERM);
        }
    });
}

fn config(dir: &Path, port: u16, controller_port: u16, wanted: &Wanted<'_>) -> Result<NodeConfig, String> {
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
    let of_operations = wanted.ports.of_operations().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let settings: Vec<(String, String)> =
        of_operations.into_iter().chain(wanted.arguments.overrides.iter().cloned()).collect();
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
