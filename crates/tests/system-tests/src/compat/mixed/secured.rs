//! The migration of a secured cluster. Apache Kafka nodes with SASL_SSL between them become Ottla one by one
//! under load, and are moved back. Authentication, ACLs, quotas and delegation tokens must work on each
//! swapped node, whichever implementation created them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::load::{Load, TOPIC};
use super::moving::{How, swap};
use super::programs::{self, ClientConfig, Java};
use super::{A, O, agree, cluster};
use crate::certificates::certificates;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::process::{self, Output};
use crate::server::{CLUSTER, PLAIN, SCRAM, free_ports};
use crate::tally::Tally;

const LIMIT: Duration = Duration::from_secs(60);
/// The produce quota of the user `slow` per broker, in bytes per second, and the number of 1,000-byte records
/// that it writes.
const RATE: usize = 100_000;
const RECORDS: usize = 300;

pub fn run(tally: &mut Tally) {
    tally.check("three nodes with TLS, logins, rights, quotas and tokens move to Ottla and back", moved);
}

fn moved() -> Result<()> {
    let java = Java::new()?;
    let (mut nodes, ports) = formatted()?;
    nodes.start_and_wait()?;
    let mut people =
        People { dir: nodes.dir().to_path_buf(), ports, come_in: Vec::new(), token: String::new() };
    let client_configs = people.settle()?;
    nodes.whole(TOPIC)?;
    let mut load = Load::start(&nodes, &java, [&client_configs[0], &client_configs[1], &client_configs[2]])?;
    let before = people.told()?;
    for (turn, to) in [O, A].into_iter().enumerate() {
        for id in 1..=3 {
            let whose = || format!("node {id} to {}", to.name());
            swap(&mut nodes, id, to, How::Clean).with_context(whose)?;
            load.goes_on().with_context(whose)?;
            people.welcome(&format!("new-{turn}-{id}"), id).with_context(whose)?;
            people.hold(id).with_context(whose)?;
        }
        let now = people.told()?;
        let gone: Vec<&String> = before.difference(&now).collect();
        ensure!(gone.is_empty(), "with {} it is not there any more: {gone:?}", to.name());
        agree::metadata(&nodes).context("the metadata")?;
    }
    load.end(true)?;
    people.end_token()?;
    for node in &nodes.all {
        let log = node.log();
        ensure!(!log.contains("-secret"), "a password is in the log of node {}", node.id);
    }
    agree::everything(&nodes, &[TOPIC, "__consumer_offsets"])
}

/// Creates three Apache Kafka nodes with the inter-node user in the bootstrap metadata, and returns their
/// SASL ports. Plaintext clients may only describe.
fn formatted() -> Result<(Nodes, Vec<u16>)> {
    // Format with Ottla first because it is fast, then again with Apache Kafka and the final configuration.
    let mut nodes = cluster("secured", &[O], Shape::Combined(3), Voters::Static)?;
    let dir = nodes.dir().to_path_buf();
    certificates(&dir)?;
    let store = |file: &str| dir.join(file).display().to_string();
    let taken: Vec<Option<u16>> = nodes.all.iter().flat_map(|n| [n.port, n.controller_port]).collect();
    let ports: Vec<u16> =
        free_ports::<9>()?.into_iter().filter(|port| !taken.contains(&Some(*port))).collect();
    for id in 1..=3 {
        let node = nodes.node(id);
        let (port, controller) =
            (node.port.context("a broker")?, node.controller_port.context("a controller")?);
        let own = ports[id as usize - 1];
        let listeners = format!(
            "PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller},SECURE://localhost:{own}"
        );
        let plain = format!("{PLAIN} username=\"node\" password=\"node-secret\" user_node=\"node-secret\";");
        let carol = format!("{PLAIN} user_carol=\"carol-secret\";");
        let scram = format!("{SCRAM} username=\"node\" password=\"node-secret\";");
        nodes.configure(
            id,
            &[
                ("listeners", &listeners),
                ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL,SECURE:SASL_SSL"),
                ("inter.broker.listener.name", "SECURE"),
                ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
                ("sasl.mechanism.controller.protocol", "PLAIN"),
                ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
                ("listener.name.secure.sasl.enabled.mechanisms", "SCRAM-SHA-512,PLAIN"),
                ("listener.name.controller.plain.sasl.jaas.config", &plain),
                ("listener.name.secure.plain.sasl.jaas.config", &carol),
                ("listener.name.secure.scram-sha-512.sasl.jaas.config", &scram),
                ("ssl.keystore.location", &store("server.p12")),
                ("ssl.keystore.password", "store-secret"),
                ("ssl.truststore.location", &store("trust.jks")),
                ("ssl.truststore.password", "store-secret"),
                ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                ("super.users", "User:node"),
                ("delegation.token.secret.key", "token-secret"),
                // Allow a burst of one second's quota instead of ten.
                ("quota.window.num", "2"),
            ],
        )?;
        nodes.give(id, A)?;
        fs::remove_dir_all(nodes.node(id).data())?;
        nodes.format_as(id, CLUSTER, &["--add-scram", "SCRAM-SHA-512=[name=node,password=node-secret]"])?;
    }
    Ok((nodes, ports))
}

/// The test users. alice and new users may write to the nodes' topics, eve has no ACLs, dan has a deny ACL
/// that overrides an allow ACL, `slow` has a quota, and carol uses PLAIN.
struct People {
    dir: PathBuf,
    ports: Vec<u16>,
    /// The properties files of all users and token holders that may write.
    come_in: Vec<PathBuf>,
    /// The HMAC of alice's token.
    token: String,
}

/// Returns the topic whose only replica is on this node, so that this node authorizes its writes.
fn own_topic(id: i32) -> String {
    format!("on-{id}")
}

impl People {
    /// The addresses of all nodes.
    fn all(&self) -> String {
        self.ports.iter().map(|port| format!("localhost:{port}")).collect::<Vec<_>>().join(",")
    }

    /// Writes a user's properties file. `more` adds JAAS options, as for a token.
    fn login(&self, name: &str, user: &str, password: &str, more: &str) -> Result<PathBuf> {
        let file = self.dir.join(format!("{name}.properties"));
        let text = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
             sasl.jaas.config={SCRAM} username=\"{user}\" password=\"{password}\"{more};\n\
             ssl.truststore.location={}\nssl.truststore.password=store-secret\n\
             default.api.timeout.ms=20000\nrequest.timeout.ms=10000\n",
            self.dir.join("trust.jks").display()
        );
        fs::write(&file, text)?;
        Ok(file)
    }

    fn user(&self, user: &str) -> Result<PathBuf> {
        self.login(user, user, &format!("{user}-secret"), "")
    }

    /// Returns an Ottla tool (for its fast startup) with a user's settings.
    fn tool(&self, name: &str, at: &str, login: &Path) -> Result<Command> {
        let mut tool = O.program(name)?;
        tool.args(["--bootstrap-server", at, "--command-config"]).arg(login);
        Ok(tool)
    }

    /// Runs a tool as the inter-node super user.
    fn done(&self, name: &str, words: &[&str]) -> Result<String> {
        let node = self.user("node")?;
        process::checked(self.tool(name, &self.all(), &node)?.args(words), LIMIT)
    }

    fn new_user(&self, user: &str) -> Result<PathBuf> {
        let password = format!("SCRAM-SHA-512=[password={user}-secret]");
        self.done(
            "kafka-configs",
            &["--alter", "--entity-type", "users", "--entity-name", user, "--add-config", &password],
        )?;
        self.user(user)
    }

    fn allow(&self, user: &str, words: &[&str]) -> Result<()> {
        let principal = format!("User:{user}");
        let words = [&["--add", "--allow-principal", &principal], words].concat();
        self.done("kafka-acls", &words).map(drop)
    }

    /// Creates a user's delegation token, and returns its properties file and HMAC.
    fn new_token(&self, user: &str) -> Result<(PathBuf, String)> {
        let mut create = self.tool("kafka-delegation-tokens", &self.all(), &self.user(user)?)?;
        let made = process::checked(create.args(["--create", "--max-life-time-period", "-1"]), LIMIT)?;
        let row: Vec<&str> = made.lines().last().unwrap_or_default().split_whitespace().collect();
        let [id, hmac, owner, ..] = row[..] else { anyhow::bail!("no token in:\n{made}") };
        ensure!(owner == format!("User:{user}"), "{row:?}");
        let file = self.login(&format!("holder-of-{user}"), id, hmac, " tokenauth=\"true\"")?;
        Ok((file, hmac.to_owned()))
    }

    /// Creates users, ACLs, quotas and a token while all nodes are Apache Kafka. Returns the settings of the
    /// three load clients.
    fn settle(&mut self) -> Result<[ClientConfig; 3]> {
        const WRITE_TO_ALL: [&str; 5] =
            ["--producer", "--topic", "on-", "--resource-pattern-type", "prefixed"];
        for user in ["alice", "eve", "dan", "slow"] {
            self.new_user(user)?;
        }
        self.allow("ANONYMOUS", &["--operation", "Describe", "--topic", "*"])?;
        for user in ["alice", "carol"] {
            self.allow(user, &["--producer", "--consumer", "--topic", TOPIC, "--group", "*"])?;
        }
        for user in ["alice", "dan", "slow"] {
            self.allow(user, &WRITE_TO_ALL)?;
        }
        self.done(
            "kafka-topics",
            &["--create", "--topic", TOPIC, "--partitions", "6", "--replication-factor", "3"],
        )?;
        for id in 1..=3 {
            let (topic, replica) = (own_topic(id), id.to_string());
            let one = ["--replica-assignment", &replica, "--config", "min.insync.replicas=1"];
            self.done("kafka-topics", &[&["--create", "--topic", &topic], &one[..]].concat())?;
            let deny = ["--add", "--deny-principal", "User:dan", "--operation", "Write", "--topic", &topic];
            self.done("kafka-acls", &deny)?;
        }
        let quota = format!("producer_byte_rate={RATE}");
        let slow = ["--alter", "--entity-type", "users", "--entity-name", "slow", "--add-config", &quota];
        self.done("kafka-configs", &slow)?;
        let (holder, hmac) = self.new_token("alice")?;
        let alice = self.user("alice")?;
        (self.come_in, self.token) = (vec![alice.clone(), holder.clone()], hmac);
        let carol = self.dir.join("carol.conf");
        let ca = self.dir.join("ca.pem");
        let text = "security.protocol=sasl_ssl\nsasl.mechanisms=PLAIN\nsasl.username=carol\nsasl.password=carol-secret\n";
        fs::write(&carol, format!("{text}ssl.ca.location={}\n", ca.display()))?;
        let client_config = ClientConfig { bootstrap: self.all(), ..ClientConfig::default() };
        let java = |login| ClientConfig { java: Some(login), ..client_config.clone() };
        Ok([java(holder), java(alice), ClientConfig { librdkafka: Some(carol), ..client_config.clone() }])
    }

    /// Creates a new user with a token after node `id` was swapped.
    fn welcome(&mut self, user: &str, id: i32) -> Result<()> {
        let login = self.new_user(user)?;
        self.allow(user, &["--producer", "--topic", &own_topic(id)])?;
        self.allow(user, &["--producer", "--topic", "on-", "--resource-pattern-type", "prefixed"])?;
        // The brokers learn of the user shortly after the controller.
        programs::until("a user for everybody", LIMIT, || Ok(self.writes(&login, id)?.0))?;
        let (holder, _) = self.new_token(user)?;
        self.come_in.extend([login, holder]);
        Ok(())
    }

    /// Writes to a node's topic through that node. Returns whether it succeeded, and the output.
    fn writes(&self, login: &Path, id: i32) -> Result<(bool, Output)> {
        let at = format!("localhost:{}", self.ports[id as usize - 1]);
        let mut write = self.tool("kafka-console-producer", &at, login)?;
        let output = process::fed(write.args(["--topic", &own_topic(id)]), "hello\n", LIMIT)?;
        Ok((output.status.success() && !output.stderr.contains("rror"), output))
    }

    /// Checks that this node allows and denies exactly what it should.
    fn hold(&self, id: i32) -> Result<()> {
        for login in &self.come_in {
            let who = login.file_stem().unwrap_or_default().to_string_lossy();
            programs::until(&format!("open to {who}"), Duration::from_secs(90), || {
                let (taken, output) = self.writes(login, id)?;
                ensure!(taken, "{}", output.tail());
                Ok(true)
            })?;
        }
        let wrong = self.login("wrong", "alice", "not-her-password", "")?;
        let refused = [
            (self.user("eve")?, "uthoriz"),
            (self.user("dan")?, "uthoriz"),
            (wrong, "invalid credentials with SASL mechanism SCRAM-SHA-512"),
        ];
        for (login, words) in refused {
            let (taken, output) = self.writes(&login, id)?;
            let all = format!("{}{}", output.stdout, output.stderr);
            ensure!(
                !taken && all.contains(words),
                "{} does not meet `{words}`:{}",
                login.display(),
                output.tail()
            );
        }
        // On a busy machine alice may need a second try.
        let slow = self.seconds("slow", id)?;
        let quick = self.seconds("alice", id)?.min(self.seconds("alice", id)?);
        println!("      node {id}: slow writes for {slow:.1} s, alice for {quick:.1} s");
        let least = (RECORDS * 1_000) as f64 / RATE as f64 - 1.5;
        ensure!(slow > least && quick < slow, "slow writes for {slow:.1} s, alice for {quick:.1} s");
        Ok(())
    }

    fn seconds(&self, user: &str, id: i32) -> Result<f64> {
        let at = format!("localhost:{}", self.ports[id as usize - 1]);
        let mut produce = self.tool("kafka-producer-perf-test", &at, &self.user(user)?)?;
        produce.args(["--topic", &own_topic(id), "--throughput", "-1", "--record-size", "1000"]);
        let began = Instant::now();
        process::checked(produce.args(["--num-records", &RECORDS.to_string()]), LIMIT)?;
        Ok(began.elapsed().as_secs_f64())
    }

    /// Returns a listing of all users, quotas, ACLs and tokens.
    fn told(&self) -> Result<BTreeSet<String>> {
        let all = [
            self.done("kafka-acls", &["--list"])?,
            self.done("kafka-configs", &["--describe", "--entity-type", "users"])?,
            self.done("kafka-delegation-tokens", &["--describe", "--owner-principal", "User:alice"])?,
        ];
        Ok(all.iter().flat_map(|text| text.lines()).map(|line| line.trim().to_owned()).collect())
    }

    /// Checks that alice's token, created by Apache Kafka and used with Ottla, can be expired on all nodes.
    fn end_token(&self) -> Result<()> {
        let mut expire = self.tool("kafka-delegation-tokens", &self.all(), &self.user("alice")?)?;
        expire.args(["--expire", "--expiry-time-period", "-1", "--hmac", &self.token]);
        process::checked(&mut expire, LIMIT)?;
        for id in 1..=3 {
            programs::until("closed to who holds it", Duration::from_secs(90), || {
                let (taken, output) = self.writes(&self.come_in[1], id)?;
                Ok(!taken && output.stderr.contains("invalid credentials"))
            })?;
        }
        Ok(())
    }
}
