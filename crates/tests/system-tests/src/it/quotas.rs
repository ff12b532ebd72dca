//! User, client id and IP quotas, and delegation tokens, tested with Kafka's tools and librdkafka. `it
//! --prove-on-apache quotas` shows that Apache Kafka enforces the same rates.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::no_panic;
use crate::machine::Need;
use crate::process;
use crate::programs::until;
use crate::server::{SCRAM, Server, Site, System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Kcat, Need::Jdk, Need::Maven];

/// Generous, because a JVM is slow on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
const RECORDS: usize = 4_000;
const RECORD_BYTES: usize = 1_000;
/// The quota, in bytes per second.
const RATE: usize = 250_000;
/// The time that sending all records should take under the quota.
const WANTED_SECONDS: f64 = (RECORDS * RECORD_BYTES) as f64 / RATE as f64;
/// How often a rate is measured before it counts as too low.
const ATTEMPTS: usize = 4;
/// The time after which earlier traffic no longer counts against a quota.
const QUOTA_WINDOW: Duration = Duration::from_secs(12);

pub fn run(tally: &mut Tally, system: System) {
    let ended = limits(tally, system);
    tally.note("the node with quotas keeps running", ended);
    let ended = tokens(tally, system);
    tally.note("the node with delegation tokens keeps running", ended);
}

/// A plaintext node, on which every client is the user ANONYMOUS.
struct Limited {
    bootstrap: String,
    system: System,
}

const USER: [&str; 4] = ["--entity-type", "users", "--entity-name", "ANONYMOUS"];
const EVERYBODY: [&str; 3] = ["--entity-type", "users", "--entity-default"];
const ADDRESS: [&str; 4] = ["--entity-type", "ips", "--entity-name", "127.0.0.1"];

fn client(id: &str) -> [&str; 4] {
    ["--entity-type", "clients", "--entity-name", id]
}

fn limits(tally: &mut Tally, system: System) -> Result<()> {
    let site = Site::fresh(&format!("it-quotas-{system:?}"))?;
    let mut server = Server::start(system, &site)?;
    let node = Limited { bootstrap: site.bootstrap(), system };
    let both = format!("producer_byte_rate={RATE},consumer_byte_rate={RATE}");
    let own = format!("producer_byte_rate={RATE}");
    let name = system.name();
    tally.check(&format!("{name}: a client id quota throttles Java's clients to its rate"), || {
        node.set(&client("app"), &both)?;
        node.holds("Java's producer", || node.java_produces("app"))?;
        node.holds("Java's consumer", || node.java_consumes("app"))
    });
    tally.check(&format!("{name}: a client id quota throttles librdkafka"), || {
        node.set(&client("kcat"), &own)?;
        node.holds("kcat", || node.kcat_produces("kcat"))
    });
    tally.check(&format!("{name}: a user quota takes precedence over a client id quota"), || {
        node.set(&client("slow"), "producer_byte_rate=1000")?;
        node.set(&USER, &own)?;
        node.holds("Java's producer", || node.java_produces("slow"))
    });
    tally.check(&format!("{name}: a (user, client id) quota takes precedence over both"), || {
        node.set(&[USER, client("pair")].concat(), &own)?;
        node.holds("Java's producer", || node.java_produces("pair"))
    });
    node.set(&EVERYBODY, "request_percentage=200.5")?;
    let described = node.describe(System::Apache)?;
    if system == System::Ottla {
        tally.check("our kafka-configs describes quotas as Apache Kafka's", || {
            let (own, theirs) = (node.describe(System::Ottla)?, &described);
            ensure!(own == *theirs, "{own}\nApache Kafka's:\n{theirs}");
            Ok(())
        });
    }
    tally.check(&format!("{name}: deleting the quotas ends the throttling"), || {
        node.alter(&USER, "--delete-config", "producer_byte_rate")?;
        node.alter(&client("kcat"), "--delete-config", "producer_byte_rate")?;
        until("unthrottled", LIMIT, || {
            let (seconds, throttled) = (node.kcat_produces("kcat")?, WANTED_SECONDS);
            ensure!(seconds < throttled / 4.0, "it took {seconds:.1} s, with the quota {throttled:.1} s");
            Ok(true)
        })
    });
    tally.check(&format!("{name}: the controller mutation quota throttles topic creation"), || {
        node.mutations()
    });
    tally.check(&format!("{name}: the per-IP connection rate is limited"), || node.connections());
    server.ensure_healthy()
}

impl Limited {
    fn alter(&self, entity: &[&str], how: &str, what: &str) -> Result<()> {
        let mut alter = System::Apache.program("kafka-configs")?;
        alter.args(["--bootstrap-server", &self.bootstrap, "--alter"]).args(entity).args([how, what]);
        process::checked(&mut alter, LIMIT).map(drop)
    }

    fn set(&self, entity: &[&str], quotas: &str) -> Result<()> {
        self.alter(entity, "--add-config", quotas)
    }

    /// Returns a tool's description of all quotas, with the lines sorted.
    fn describe(&self, whose: System) -> Result<String> {
        let mut lines = Vec::new();
        for types in [&["users"][..], &["clients"], &["users", "clients"]] {
            let mut describe = whose.program("kafka-configs")?;
            describe.args(["--bootstrap-server", &self.bootstrap, "--describe"]);
            types.iter().for_each(|kind| _ = describe.args(["--entity-type", kind]));
            lines.extend(process::checked(&mut describe, LIMIT)?.lines().map(str::to_owned));
        }
        lines.sort_unstable();
        Ok(lines.join("\n"))
    }

    /// Checks that sending all records takes the time that the quota implies, within 35%. Ten seconds' worth
    /// can pass in a burst, which is then paid back by throttling.
    fn holds(&self, client: &str, measure: impl Fn() -> Result<f64>) -> Result<()> {
        let wanted = WANTED_SECONDS;
        let mut seconds = measure()?;
        // A busy machine can only slow a run down, so a run that is too slow is repeated.
        for _ in 1..ATTEMPTS {
            if seconds < wanted * 1.35 {
                break;
            }
            std::thread::sleep(QUOTA_WINDOW);
            seconds = measure()?;
        }
        println!("   {}, {client}: {seconds:.1} s, {wanted:.1} wanted", self.system.name());
        ensure!(
            (wanted * 0.65..wanted * 1.35).contains(&seconds),
            "{client} took {seconds:.1} s, not {wanted:.1} s"
        );
        Ok(())
    }

    fn java_produces(&self, id: &str) -> Result<f64> {
        let mut produce = System::Apache.program("kafka-producer-perf-test")?;
        let (records, bytes) = (RECORDS.to_string(), RECORD_BYTES.to_string());
        produce.args(["--bootstrap-server", &self.bootstrap, "--topic", "t", "--throughput", "-1"]);
        produce.args(["--num-records", &records, "--record-size", &bytes]);
        produce.args(["--command-property", &format!("client.id={id}")]);
        let output = process::checked(&mut produce, LIMIT)?;
        let last = output.lines().rfind(|line| line.contains("records/sec")).context("no rate")?;
        let rate = last.split(", ").nth(1).and_then(|part| part.split(' ').next()).context("no rate")?;
        Ok(RECORDS as f64 / rate.parse::<f64>()?)
    }

    fn java_consumes(&self, id: &str) -> Result<f64> {
        let mut consume = System::Apache.program("kafka-consumer-perf-test")?;
        consume.args(["--bootstrap-server", &self.bootstrap, "--topic", "t", "--timeout", "60000"]);
        consume.args(["--num-records", &RECORDS.to_string(), "--fetch-size", "50000"]);
        consume.args(["--command-property", &format!("client.id={id}")]);
        let output = process::checked(&mut consume, LIMIT)?;
        let row: Vec<&str> = output.lines().last().unwrap_or_default().split(", ").collect();
        let fetched_ms: f64 = row.get(7).with_context(|| output.clone())?.parse()?;
        Ok(fetched_ms / 1_000.0)
    }

    fn kcat_produces(&self, id: &str) -> Result<f64> {
        let file = process::scratch("it-quotas-kcat")?.join("lines");
        fs::write(&file, format!("{}\n", "x".repeat(RECORD_BYTES)).repeat(RECORDS))?;
        let mut produce = Command::new("kcat");
        // Throttling follows the response, so with a few large requests the last delay would not be measured.
        produce.args(["-b", &self.bootstrap, "-P", "-t", "t", "-l", "-X", "batch.size=16384", "-X"]);
        produce.arg(format!("client.id={id}")).arg(file);
        let began = Instant::now();
        process::checked(&mut produce, LIMIT)?;
        Ok(began.elapsed().as_secs_f64())
    }

    /// At one mutation per second the burst is 11. One request may exceed it, and later ones are throttled
    /// until the debt is paid.
    fn mutations(&self) -> Result<()> {
        self.set(&EVERYBODY, "controller_mutation_rate=1")?;
        let create = |topic: &str, partitions: &str| {
            let mut create = System::Apache.program("kafka-topics")?;
            create.args(["--bootstrap-server", &self.bootstrap, "--create", "--topic", topic]);
            process::capture(create.args(["--partitions", partitions]), LIMIT)
        };
        let (first, next) = (create("many", "60")?, create("one", "1")?);
        ensure!(first.status.success(), "60 partitions:{}", first.tail());
        let all = format!("{}{}", next.stdout, next.stderr);
        ensure!(all.contains("The throttling quota has been exceeded."), "one more:{}", next.tail());
        self.alter(&EVERYBODY, "--delete-config", "controller_mutation_rate")
    }

    fn connections(&self) -> Result<()> {
        self.set(&ADDRESS, "connection_creation_rate=5")?;
        let versions = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
        let port = self.bootstrap.rsplit(':').next().unwrap_or_default();
        let address = format!("127.0.0.1:{port}");
        let mut open = Vec::new();
        for _ in 0..100 {
            let mut stream = TcpStream::connect(&address)?;
            stream.set_read_timeout(Some(LIMIT))?;
            // A connection that is already closed counts as rejected.
            let _ = stream.write_all(&versions);
            open.push(stream);
        }
        let answered = open.iter_mut().filter_map(|stream| stream.read_exact(&mut [0; 8]).ok()).count();
        println!("   {}, connections: {answered} of 100", self.system.name());
        ensure!((40..=60).contains(&answered), "{answered} of 100 connections are served");
        self.alter(&ADDRESS, "--delete-config", "connection_creation_rate")
    }
}

/// A node on which bob authenticates and creates delegation tokens.
struct Lender {
    dir: PathBuf,
    address: String,
    /// The implementation whose tools create the tokens.
    whose: System,
}

fn tokens(tally: &mut Tally, system: System) -> Result<()> {
    let site = Site::fresh(&format!("it-tokens-{system:?}"))?;
    let [_, _, port] = free_ports::<3>()?;
    let site = site
        .with_listeners(&[("LOGIN", "SASL_PLAINTEXT", port)])
        .with("sasl.enabled.mechanisms", "SCRAM-SHA-256")
        .with("listener.name.login.scram-sha-256.sasl.jaas.config", format!("{SCRAM};"))
        .with("delegation.token.secret.key", "token-secret");
    let mut server = Server::start(system, &site)?;
    let mut user = System::Apache.program("kafka-configs")?;
    user.args(["--bootstrap-server", &site.bootstrap(), "--alter", "--entity-type", "users"]);
    user.args(["--entity-name", "bob", "--add-config", "SCRAM-SHA-256=[password=bob-secret]"]);
    process::checked(&mut user, LIMIT)?;
    let makers =
        if system == System::Ottla { vec![System::Apache, System::Ottla] } else { vec![System::Apache] };
    for whose in makers {
        let lender = Lender { dir: site.dir.clone(), address: format!("localhost:{port}"), whose };
        let name = format!(
            "{}: {}'s tool creates a delegation token, and clients authenticate with it",
            system.name(),
            whose.name()
        );
        tally.check(&name, || lender.lends());
    }
    ensure!(server.alive(), "the node exited");
    let log = server.log();
    ensure!(!log.contains("token-secret"), "the secret key is in the log");
    no_panic(&log)
}

impl Lender {
    fn login(&self, name: &str, user: &str, password: &str, more: &str) -> Result<PathBuf> {
        let file = self.dir.join(format!("{name}.properties"));
        let jaas = format!("{SCRAM} username=\"{user}\" password=\"{password}\"{more};");
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n"
        );
        fs::write(&file, text)?;
        Ok(file)
    }

    fn tool(&self, whose: System, name: &str, config: &PathBuf) -> Result<Command> {
        let mut tool = whose.program(name)?;
        tool.args(["--bootstrap-server", &self.address, "--command-config"]).arg(config);
        Ok(tool)
    }

    fn lends(&self) -> Result<()> {
        let bob = self.login("bob", "bob", "bob-secret", "")?;
        let tokens = |args: &[&str]| {
            let mut tokens = self.tool(self.whose, "kafka-delegation-tokens", &bob)?;
            process::checked(tokens.args(args), LIMIT)
        };
        let made = tokens(&["--create", "--max-life-time-period", "-1", "--renewer-principal", "User:eve"])?;
        let row: Vec<&str> = made.lines().last().unwrap_or_default().split_whitespace().collect();
        let [id, hmac, owner, requester, renewers, ..] = row[..] else {
            anyhow::bail!("no token in:\n{made}")
        };
        ensure!([owner, requester, renewers] == ["User:bob", "User:bob", "[User:eve]"], "{row:?}");
        let holder = self.login("holder", id, hmac, " tokenauth=\"true\"")?;
        for whose in [System::Apache, System::Ottla] {
            let mut create = self.tool(whose, "kafka-topics", &holder)?;
            process::checked(create.args(["--create", "--topic", &format!("{whose:?}-{id}")]), LIMIT)?;
        }
        // A client that authenticated with a token cannot create another.
        let mut again = self.tool(self.whose, "kafka-delegation-tokens", &holder)?;
        let refused = process::capture(again.args(["--create", "--max-life-time-period", "-1"]), LIMIT)?;
        ensure!(!refused.status.success(), "a token makes tokens:{}", refused.tail());
        let described = tokens(&["--describe", "--owner-principal", "User:bob"])?;
        ensure!(described.contains(id) && described.contains(hmac), "it is not among\n{described}");
        let renewed = tokens(&["--renew", "--renew-time-period", "-1", "--hmac", hmac])?;
        ensure!(renewed.contains("Completed renew operation"), "{renewed}");
        tokens(&["--expire", "--expiry-time-period", "-1", "--hmac", hmac])?;
        let mut late = self.tool(System::Ottla, "kafka-topics", &holder)?;
        let late = process::capture(late.arg("--list"), LIMIT)?;
        let all = format!("{}{}", late.stdout, late.stderr);
        ensure!(
            all.contains("invalid credentials with SASL mechanism"),
            "the expired token is still accepted:{}",
            late.tail()
        );
        Ok(())
    }
}
