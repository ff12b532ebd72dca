//! What nodes do while they are watched. Each scene returns the directories of its nodes, which have come and gone.

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::process;
use crate::server::{Server, Site, System, free_ports};

const LIMIT: Duration = Duration::from_secs(300);

type Scene = fn() -> Result<Vec<PathBuf>>;
/// A function lies with the first of these that runs it.
pub const SCENES: [(&str, Scene); 4] = [
    ("a node alone", alone),
    ("TLS, logins and the authorizer", || secured(false)),
    ("the same at work", || secured(true)),
    ("three nodes at work", cluster),
];

fn tool(site: &Site, line: &str) -> Result<()> {
    let (name, words) = line.split_once(' ').context("a tool and its words")?;
    let mut tool = System::Ottla.program(name)?;
    process::checked(tool.args(words.split(' ')).current_dir(&site.dir), LIMIT).map(drop)
}

/// A first start with a topic, and a second one.
fn alone() -> Result<Vec<PathBuf>> {
    let site = Site::fresh("order-alone")?;
    for words in ["--create --topic t", "--describe"] {
        let node = Server::start(System::Ottla, &site)?;
        tool(&site, &format!("kafka-topics --bootstrap-server {} {words}", site.bootstrap()))?;
        // What it does by the clock.
        thread::sleep(Duration::from_secs(6));
        node.stop()?;
    }
    Ok(vec![site.dir])
}

/// Each kind of key with each kind of password. Users log in and look around; at work they are given rights, and write.
fn secured(is_at_work: bool) -> Result<Vec<PathBuf>> {
    const MODULE: &str = "org.apache.kafka.common.security";
    let site = Site::fresh("order-secured")?;
    let stores = process::root().join("crates/security/tests/stores").display().to_string();
    let [plain, controller, rsa, curve] = free_ports()?;
    let listeners = format!(
        "PLAINTEXT://localhost:{plain},CONTROLLER://localhost:{controller},RSA://localhost:{rsa},CURVE://localhost:{curve}"
    );
    let site = site
        .with("listeners", listeners)
        .with(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,RSA:SASL_SSL,CURVE:SASL_SSL",
        )
        .with("listener.name.rsa.ssl.keystore.type", "PEM")
        .with("listener.name.rsa.ssl.keystore.location", format!("{stores}/self-signed.pem"))
        .with("listener.name.rsa.sasl.enabled.mechanisms", "PLAIN")
        .with(
            "listener.name.rsa.plain.sasl.jaas.config",
            format!("{MODULE}.plain.PlainLoginModule required user_u=\"p\";"),
        )
        .with("listener.name.curve.ssl.keystore.location", format!("{stores}/java.p12"))
        .with("listener.name.curve.sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .with("listener.name.curve.ssl.keystore.password", "store-secret")
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:ANONYMOUS");
    let node = Server::start(System::Ottla, &site)?;
    let inside = format!("--bootstrap-server {}", site.bootstrap());
    for topic in ["t", "forbidden"] {
        tool(&site, &format!("kafka-topics {inside} --create --topic {topic}"))?;
    }
    if is_at_work {
        tool(&site, &format!("kafka-acls {inside} --add --allow-principal User:u --producer --topic t"))?;
    }
    let user = "--entity-type users --entity-name u --add-config SCRAM-SHA-512=[password=p]";
    tool(&site, &format!("kafka-configs {inside} --alter {user}"))?;
    for (port, trusted, mechanism, module) in
        [(rsa, "self-signed.pem", "PLAIN", "plain.Plain"), (curve, "ca.pem", "SCRAM-SHA-512", "scram.Scram")]
    {
        let client = format!(
            "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={stores}/{trusted}\n\
             sasl.mechanism={mechanism}\n\
             sasl.jaas.config={MODULE}.{module}LoginModule required username=\"u\" password=\"p\";\n"
        );
        fs::write(site.dir.join("client"), client)?;
        let outside = format!("--bootstrap-server localhost:{port} --command-config client");
        tool(&site, &format!("kafka-topics {outside} --list"))?;
        if is_at_work {
            tool(&site, &format!("kafka-verifiable-producer {outside} --topic t --max-messages 100"))?;
        }
    }
    node.stop()?;
    Ok(vec![site.dir])
}

/// Records are replicated, and read by a group of either protocol.
fn cluster() -> Result<Vec<PathBuf>> {
    let ports = free_ports::<6>()?;
    let voters = format!("0@localhost:{},1@localhost:{},2@localhost:{}", ports[3], ports[4], ports[5]);
    let site = |id: usize| -> Result<Site> {
        let mut site = Site::fresh(&format!("order-cluster-{id}"))?;
        (site.port, site.controller_port) = (ports[id], ports[3 + id]);
        let site = site.with("node.id", id.to_string()).with("controller.quorum.voters", &voters);
        Ok(site.with("offsets.topic.num.partitions", "3").with("offsets.topic.replication.factor", "3"))
    };
    let sites = [site(0)?, site(1)?, site(2)?];
    let nodes = thread::scope(|scope| {
        let starts = sites.each_ref().map(|site| scope.spawn(|| Server::start(System::Ottla, site)));
        starts.into_iter().map(|start| start.join().expect("it does not panic")).collect::<Result<Vec<_>>>()
    })?;
    let (site, topic) = (&sites[0], format!("--bootstrap-server {} --topic t", sites[0].bootstrap()));
    tool(site, &format!("kafka-topics {topic} --create --partitions 3 --replication-factor 3"))?;
    tool(
        site,
        &format!("kafka-producer-perf-test {topic} --num-records 5000 --record-size 100 --throughput -1"),
    )?;
    for protocol in ["classic", "consumer"] {
        let group = format!("--group {protocol} --command-property group.protocol={protocol}");
        tool(site, &format!("kafka-console-consumer {topic} {group} --from-beginning --max-messages 5000"))?;
    }
    // All at once: the last one would wait for a controller.
    thread::scope(|scope| {
        let stops: Vec<_> = nodes.into_iter().map(|node| scope.spawn(|| node.stop())).collect();
        stops.into_iter().try_for_each(|stop| stop.join().expect("it does not panic").map(drop))
    })?;
    Ok(sites.into_iter().map(|site| site.dir).collect())
}
