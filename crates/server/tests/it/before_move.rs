//! `ottla doctor --before-move` agrees with the start of a node, on generated configurations and directories.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use ottla_base::random::Random;
use ottla_local_cluster::Topology;

use crate::support::{OTTLA, Process, output, output_text, ready_cluster};

const CASES: u64 = 80;
const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";

const BASE: &str = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:9093\n\
    listeners=CLIENT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\ncontroller.listener.names=CONTROLLER\n\
    inter.broker.listener.name=CLIENT\nlog.dirs=DIR/a,DIR/b\nottla.ops.listener=off\nottla.disk.sync=false\n\
    super.users=User:ANONYMOUS;User:node\n\
    ssl.keystore.location=STORES/java.p12\nssl.keystore.type=PKCS12\nssl.keystore.password=store-secret\n\
    ssl.truststore.location=STORES/trust.jks\nssl.truststore.password=trust-secret\n";

const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// Each mechanism with a JAAS entry.
const MECHANISMS: [(&str, &str); 3] = [
    ("PLAIN", "plain.PlainLoginModule required username=\"node\" password=\"p\" user_node=\"p\";"),
    ("SCRAM-SHA-256", "scram.ScramLoginModule required username=\"node\" password=\"p\";"),
    ("OAUTHBEARER", "oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"node\";"),
];

/// Lines that are fatal or harmless, some of them depending on the listeners.
const LINES: [&str; 30] = [
    "ssl.keystore.type=BCFKS",
    "ssl.keystore.password=wrong",
    "ssl.keystore.location=DIR/missing.p12",
    "ssl.truststore.type=PEM",
    "ssl.client.auth=required",
    "ssl.enabled.protocols=TLSv1",
    "ssl.cipher.suites=TLS_RSA_WITH_RC4_128_SHA",
    "ssl.principal.mapping.rules=RULE:(",
    "listener.name.controller.ssl.keystore.location=STORES/ca.pem",
    "ottla.ssl.crl.location=DIR/missing.crl",
    "sasl.enabled.mechanisms=GSSAPI",
    "sasl.enabled.mechanisms=DIGEST-MD5",
    "sasl.kerberos.principal.to.local.rules=RULE:[",
    "sasl.mechanism.inter.broker.protocol=GSSAPI",
    "sasl.oauthbearer.jwks.endpoint.url=file:///missing.jwks",
    "listener.name.client.plain.sasl.jaas.config=com.example.Module required;",
    "listener.name.controller.plain.sasl.jaas.config=broken",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "authorizer.class.name=org.openpolicyagent.kafka.OpaAuthorizer\nopa.authorizer.url=nonsense",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=nobody",
    "create.topic.policy.class.name=com.example.Policy",
    "client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback\nclient.quota.callback.static.produce=fast",
    "metric.reporters=com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter\n\
     cruise.control.metrics.reporter.metrics.reporting.interval.ms=often",
    "ottla.policy.partitions.max=many",
    "listeners=CLIENT://192.0.2.1:0,CONTROLLER://127.0.0.1:0",
    "ottla.ops.listener=192.0.2.1:8780",
    "metadata.log.dir=DIR/b",
    "log.dirs=DIR/a,DIR/b,DIR/c",
    "node.id=2\ncontroller.quorum.voters=2@127.0.0.1:9093",
    "num.network.threads=2",
];

/// Changes to the formatted directories.
const DAMAGE: [fn(&Path) -> std::io::Result<()>; 4] = [
    |dir| fs::copy(dir.join("a/meta.properties"), dir.join("b/meta.properties")).map(drop),
    |dir| fs::create_dir(dir.join("b/not a partition")),
    |dir| fs::create_dir(dir.join("b/__cluster_metadata-0")),
    |dir| fs::write(dir.join("a/bootstrap.checkpoint"), "garbage"),
];

fn configuration(random: &mut Random) -> String {
    let [client, controller] = [(); 2].map(|()| PROTOCOLS[random.index(PROTOCOLS.len())]);
    let (mechanism, entry) = MECHANISMS[random.index(MECHANISMS.len())];
    let mut text = format!(
        "{BASE}listener.security.protocol.map=CLIENT:{client},CONTROLLER:{controller}\nsasl.enabled.mechanisms={mechanism}\n\
         sasl.mechanism.inter.broker.protocol={mechanism}\nsasl.mechanism.controller.protocol={mechanism}\n"
    );
    for listener in ["client", "controller"] {
        let mechanism = mechanism.to_lowercase();
        text += &format!(
            "listener.name.{listener}.{mechanism}.sasl.jaas.config=org.apache.kafka.common.security.{entry}\n"
        );
    }
    for _ in 0..random.index(3) {
        text += LINES[random.index(LINES.len())];
        text.push('\n');
    }
    text
}

fn contents(dir: &Path, into: &mut BTreeMap<PathBuf, Vec<u8>>) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            contents(&path, into)?;
        }
        into.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    Ok(())
}

/// Returns whether the node starts, and what it printed.
fn starts(file: &str, logs: &Path) -> Result<(bool, String)> {
    let (reader, writer) = std::io::pipe()?;
    let mut command = Command::new(OTTLA);
    command.args(["kafka-server-start", file]).env("LOG_DIR", logs);
    let _node = Process(command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?);
    drop(command);
    let mut log = String::new();
    for line in BufReader::new(reader).lines() {
        log += &line?;
        log.push('\n');
        if log.contains("Kafka Server started") {
            return Ok((true, log));
        }
    }
    Ok((false, log))
}

#[test]
fn the_check_passes_exactly_the_nodes_that_start() -> Result<()> {
    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("../internal/security/tests/stores");
    let mut started = 0;
    for seed in 0..CASES {
        let (mut random, dir, logs) = (Random::new(seed), tempfile::tempdir()?, tempfile::tempdir()?);
        let file = dir.path().join("server.properties").display().to_string();
        let write = |text: &str| {
            fs::write(
                &file,
                text.replace("STORES", &stores.to_string_lossy())
                    .replace("DIR", &dir.path().to_string_lossy()),
            )
        };
        write(&format!("{BASE}listener.security.protocol.map=CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT"))?;
        output_text("", &["kafka-storage", "format", "-t", CLUSTER, "-c", &file], b"")?;
        let text = configuration(&mut random);
        write(&text)?;
        if random.one_in(8) {
            DAMAGE[random.index(DAMAGE.len())](dir.path())?;
        }
        let (mut before, mut after) = (BTreeMap::new(), BTreeMap::new());
        contents(dir.path(), &mut before)?;
        let doctor = output("", &["doctor", "--before-move", &file], b"")?;
        contents(dir.path(), &mut after)?;
        ensure!(before == after, "seed {seed}: the check changed the directories");
        let (starts, log) = starts(&file, logs.path())?;
        let report = String::from_utf8_lossy(&doctor.stdout);
        ensure!(doctor.status.success() == starts, "seed {seed}:\n{text}\n{report}\n{log}");
        started += u64::from(starts);
    }
    ensure!((CASES / 5..CASES * 4 / 5).contains(&started), "{started} of {CASES} nodes started");
    Ok(())
}

#[test]
fn a_migrated_cluster_has_no_steps_left() -> Result<()> {
    let cluster = ready_cluster(Topology::combined(1).with("ottla.audit.enable", "false"))?;
    let bootstrap = cluster.bootstrap();
    output_text(&bootstrap, &["topic", "create", "alone"], b"")?;
    let report = output_text("", &["doctor", "--before-move", "--bootstrap-server", &bootstrap], b"")?;
    ensure!(
        report.contains("offline while its node is being migrated: alone") && !report.contains("node 1 ("),
        "{report}"
    );
    Ok(())
}
