//! The image that replaces `apache/kafka`: users, volumes, the operations port and the health check.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::Check;
use super::container::{Container, Image, Network, Spec};
use crate::it::{contents, expect_failure, run_command};
use crate::process;
use crate::server::CLUSTER;

pub(super) const CHECKS: &[Check] = &[
    ("image: any UID and a read-only root; records survive in the volume; no log file", any_user),
    ("image: the default user, CA certificates, and the variables of a Service named kafka", default_user),
    ("image: without authentication, other hosts get probes and metrics but no records", console),
    ("image: data that the released image stored under /tmp stays in use", former_directories),
    ("image: the health check on a controller, and on a broker with SASL whose controller stops", health),
    ("image: a volume of another cluster, or one that is not writable, gives one message", wrong_volumes),
];

const DATA: &str = "/var/lib/kafka/data";
/// A user and group that the image does not know.
const STRANGER: &str = "1000680000:4242";
const PRODUCE: &str = "seq 100 | ottla produce -t numbers";

fn start(image: &Image, spec: &Spec, network: &Network) -> Result<Container> {
    let mut node = spec.start(network)?;
    node.until_passes(&image.health_check()?)?;
    Ok(node)
}

fn has_records(node: &Container) -> Result<()> {
    let count = node.shell("ottla consume -t numbers -e -q")?.lines().count();
    ensure!(count == 100, "expected 100 records, got {count}");
    Ok(())
}

fn single_node(name: &str, image: &Image) -> Result<(Network, PathBuf, Spec)> {
    let network = Network::new(name, &["kafka"])?;
    let volume = network.volume("data", image, DATA)?;
    let spec = Spec::new(image, "kafka").mount(&volume, DATA);
    Ok((network, volume, spec))
}

fn any_user(image: &Image) -> Result<()> {
    ensure!(image.config["Volumes"].get(DATA).is_some(), "{DATA} is not a volume: {}", image.config);
    let (network, volume, mut spec) = single_node("image-any-user", image)?;
    // The root of a new ext4 volume.
    fs::DirBuilder::new().create(volume.join("lost+found"))?;
    STRANGER.clone_into(&mut spec.user);
    let node = start(image, &spec, &network)?;
    ensure!(node.shell("id -u")?.trim() == "1000680000", "the container has the wrong user");
    let touched = node.exec(&["touch", "/tmp/file"])?;
    ensure!(touched.stderr.contains("Read-only file system"), "the root is writable:{}", touched.tail());
    node.shell(PRODUCE)?;
    ensure!(node.stop()?.contains("Kafka Server started"), "the log is not in the container's output");

    let tmp = network.empty_dir("tmp")?;
    let node = start(image, &spec.mount(&tmp, "/tmp"), &network)?;
    has_records(&node)?;
    node.stop()?;
    let files = contents(&volume).into_keys().chain(contents(&tmp).into_keys());
    let is_log =
        |file: &PathBuf| file.file_name().is_some_and(|name| name.to_string_lossy().starts_with("server"));
    let logs: Vec<PathBuf> =
        files.filter(is_log).filter(|file| !file.ends_with("server.properties")).collect();
    ensure!(logs.is_empty(), "the node wrote log files: {logs:?}");
    Ok(())
}

fn default_user(image: &Image) -> Result<()> {
    let (network, _, mut spec) = single_node("image-default-user", image)?;
    ensure!(spec.user == "1000:1000", "runAsNonRoot needs a numeric user, not {}", spec.user);
    spec.read_only = false;
    for service in ["KAFKA", "KAFKA_EXTERNAL_0"] {
        for (name, value) in [
            ("SERVICE_HOST", "10.96.0.7"),
            ("SERVICE_PORT", "9092"),
            ("SERVICE_PORT_TCP_CLIENTS", "9092"),
            ("PORT", "tcp://10.96.0.7:9092"),
            ("PORT_9092_TCP", "tcp://10.96.0.7:9092"),
            ("PORT_9092_TCP_PROTO", "tcp"),
            ("PORT_9092_TCP_PORT", "9092"),
            ("PORT_9092_TCP_ADDR", "10.96.0.7"),
        ] {
            spec = spec.with(&[(&format!("{service}_{name}"), value)]);
        }
    }
    let node = start(image, &spec.with(&[("KAFKA_NUM_PARTITIONS", "7")]), &network)?;
    let written = node.shell("cat /opt/kafka/config/server.properties")?;
    ensure!(written.contains("num.partitions=7") && !written.contains("10.96.0.7"), "{written}");
    let authorities: u32 = node.shell("grep -c BEGIN /etc/ssl/certs/ca-certificates.crt")?.trim().parse()?;
    ensure!(authorities > 50, "only {authorities} CA certificates");
    let output = node.stop()?;
    ensure!(!output.contains("port.9092") && !output.contains("service."), "{output}");
    Ok(())
}

fn console(image: &Image) -> Result<()> {
    let (network, _, spec) = single_node("image-console", image)?;
    let remote =
        |path: &str| network.outside.get(&format!("http://{}:8781{path}", network.address("kafka")), &[]);
    let records = "/api/topics/numbers/messages";
    let node = start(image, &spec, &network)?;
    node.shell(PRODUCE)?;
    for path in ["/livez", "/readyz", "/metrics"] {
        let (status, body) = remote(path)?;
        ensure!(status == 200, "{path}: {status} {body}");
    }
    for path in [records, "/api/overview", "/api/watch"] {
        let (status, body) = remote(path)?;
        ensure!(status == 403 && body.contains("ottla.ops.anonymous=all"), "{path}: {status} {body}");
    }
    let (status, body) = network.host("kafka").get(&format!("http://localhost:8781{records}"), &[])?;
    ensure!(status == 200, "from loopback: {status} {body}");
    node.stop()?;
    // A listener on all addresses does not publish the records by itself.
    let cases =
        [(("KAFKA_OTTLA_OPS_ANONYMOUS", "all"), 200), (("KAFKA_OTTLA_OPS_LISTENER", "0.0.0.0:8781"), 403)];
    for (variable, expected) in cases {
        let node = start(image, &spec.clone().with(&[variable]), &network)?;
        let (status, body) = remote(records)?;
        ensure!(status == expected, "with {variable:?}: {status} {body}");
        node.stop()?;
    }
    // The health check finds another port, and works without one.
    for listener in ["127.0.0.1:9400", "off"] {
        start(image, &spec.clone().with(&[("KAFKA_OTTLA_OPS_LISTENER", listener)]), &network)?.stop()?;
    }
    Ok(())
}

fn former_directories(image: &Image) -> Result<()> {
    let named: &[(&str, &str)] = &[
        ("KAFKA_NODE_ID", "1"),
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ("KAFKA_LISTENERS", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:9093"),
    ];
    for (variables, former) in [(&[][..], "kraft-combined-logs"), (named, "kafka-logs")] {
        let (network, volume, spec) = single_node("image-former", image)?;
        let tmp = network.empty_dir("tmp")?;
        let spec = spec.with(variables).mount(&tmp, "/tmp");
        // Without OTTLA_DATA, the script chooses the directory as the released one did.
        let node = start(image, &spec.clone().with(&[("OTTLA_DATA", "")]), &network)?;
        node.shell(PRODUCE)?;
        node.stop()?;
        ensure!(tmp.join(former).join("meta.properties").exists(), "no data in /tmp/{former}");
        let node = start(image, &spec, &network)?;
        has_records(&node)?;
        node.stop()?;
        ensure!(contents(&volume).is_empty(), "the declared volume was formatted too");
    }
    Ok(())
}

fn health(image: &Image) -> Result<()> {
    let network = Network::new("image-health", &["controller", "broker"])?;
    let spec = |host: &str, id: &str, listener: &str| -> Result<Spec> {
        Ok(Spec::new(image, host).mount(&network.volume(host, image, DATA)?, DATA).with(&[
            ("KAFKA_NODE_ID", id),
            ("KAFKA_PROCESS_ROLES", host),
            ("KAFKA_LISTENERS", listener),
            ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@controller:9093"),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "CONTROLLER:PLAINTEXT,INTERNAL:SASL_PLAINTEXT"),
        ]))
    };
    let secured = spec("broker", "2", "INTERNAL://broker:9092")?.with(&[
        ("KAFKA_INTER_BROKER_LISTENER_NAME", "INTERNAL"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
        ("KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
        ("KAFKA_INTER_BROKER_PASSWORD", "broker-secret"),
        ("KAFKA_OTTLA_OPS_OPEN", ""),
    ]);
    let check = image.health_check()?;
    let mut broker = secured.start(&network)?;
    broker.until("metrics and health at")?;
    let waiting = broker.exec(&check)?;
    ensure!(waiting.status.code() == Some(1), "healthy without a quorum:{}", waiting.tail());
    let controller = start(image, &spec("controller", "1", "CONTROLLER://:9093")?, &network)?;
    broker.until_passes(&check)?;
    controller.stop()?;
    let alone = broker.exec(&check)?;
    ensure!(alone.status.success(), "unhealthy because another node stopped:{}", alone.tail());
    process::signal(broker.pid()?, "STOP");
    let frozen = broker.exec(&check)?;
    ensure!(frozen.status.code() == Some(1), "a frozen node is healthy:{}", frozen.tail());
    Ok(())
}

fn wrong_volumes(image: &Image) -> Result<()> {
    let (network, volume, spec) = single_node("image-wrong-volume", image)?;
    start(image, &spec.clone().with(&[("CLUSTER_ID", CLUSTER)]), &network)?.stop()?;
    let second = network.empty_dir("second")?;
    let snapshot = |dirs: [&Path; 2]| dirs.map(contents);
    let before = snapshot([&volume, &second]);
    let other = "4L6g3nShT-eMCtK--X86sw";
    let directories = format!("/usr/logs,{DATA}");
    let foreign = spec
        .clone()
        .mount(&second, "/usr/logs")
        .with(&[("CLUSTER_ID", other), ("KAFKA_LOG_DIRS", &directories)]);
    let output = run_command(&mut foreign.to_command(&network)?)?;
    let message = format!("The volume at {DATA} belongs to cluster {CLUSTER}, but CLUSTER_ID is {other}.");
    ensure!(
        output.status.code() == Some(1)
            && output.stdout.is_empty()
            && output.stderr.starts_with(&message)
            && output.stderr.lines().count() == 2
            && output.stderr.contains("next: mount"),
        "{}",
        output.tail()
    );
    ensure!(snapshot([&volume, &second]) == before, "a volume was changed");

    let of_root = network.dir.join("of-root");
    fs::create_dir(&of_root)?;
    expect_failure(&mut spec.mount(&of_root, DATA).to_command(&network)?, &["may not write", DATA, "fsGroup"])
}
