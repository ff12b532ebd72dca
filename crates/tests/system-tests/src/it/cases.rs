//! Apache Kafka's own test cases for ACLs, authentication and quotas (`programs/security`). Each must have
//! the same outcome on the node under test as on Apache Kafka.

use std::fs;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};

use super::no_panic;
use crate::machine::Need;
use crate::process;
use crate::programs::Java;
use crate::server::{PLAIN, SCRAM, Server, Site, System, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven];

const LIMIT: Duration = Duration::from_secs(420);

/// `cases`; with a word, those with the word in their names.
pub fn run(tally: &mut Tally, system: System) {
    let (theirs, ours) = match both(system) {
        Ok(told) => told,
        Err(error) => return tally.note("the ACL, authentication and quota cases", Err(error)),
    };
    for (name, outcome) in &theirs {
        tally.check(name, || {
            let own = ours.iter().find(|(own, _)| own == name).map_or("nothing", |(_, outcome)| outcome);
            ensure!(own == outcome, "Apache Kafka: {outcome}\nunder test:   {own}");
            Ok(())
        });
    }
}

/// The outcome of each case by its name.
type Outcomes = Vec<(String, String)>;

/// Returns the outcomes on Apache Kafka and on the node under test.
fn both(system: System) -> Result<(Outcomes, Outcomes)> {
    let java = Java::of("security", "Cases")?;
    let apache = Node::start(System::Apache, "apache")?;
    let tested = Node::start(system, "tested")?;
    thread::scope(|scope| {
        let theirs = scope.spawn(|| apache.run_cases(&java));
        let ours = tested.run_cases(&java);
        let theirs = theirs.join().map_err(|_| anyhow!("Apache Kafka's cases panicked"))?;
        Ok((theirs?, ours?))
    })
}

/// A node with two SASL listeners, on which alice has different passwords.
struct Node {
    server: Server,
    logins: String,
}

impl Node {
    fn start(system: System, name: &str) -> Result<Node> {
        let site = Site::fresh(&format!("it-cases-{name}"))?;
        let taken = [site.port, site.controller_port];
        let free: Vec<u16> = free_ports::<4>()?.into_iter().filter(|port| !taken.contains(port)).collect();
        let [login, other] = free[..2] else { anyhow::bail!("two more ports") };
        let mut site = site
            .with_listeners(&[("LOGIN", "SASL_PLAINTEXT", login), ("OTHER", "SASL_PLAINTEXT", other)])
            .with("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")
            .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("super.users", "User:ANONYMOUS")
            // Allow a burst of one second's quota instead of ten.
            .with("quota.window.num", "2")
            .with("controller.quota.window.num", "2");
        for (listener, password) in [("login", "alice-secret"), ("other", "other-secret")] {
            let key = |mechanism: &str| format!("listener.name.{listener}.{mechanism}.sasl.jaas.config");
            site = site.with(&key("plain"), format!("{PLAIN} user_alice=\"{password}\";"));
            for mechanism in ["scram-sha-256", "scram-sha-512"] {
                site = site.with(&key(mechanism), format!("{SCRAM};"));
            }
        }
        let server = Server::start(system, &site)?;
        Ok(Node { server, logins: format!("localhost:{login},localhost:{other}") })
    }

    fn run_cases(mut self, java: &Java) -> Result<Outcomes> {
        let site = &self.server.site;
        let output = process::checked(&mut java.command(&site.bootstrap(), &[&self.logins, "cases"]), LIMIT)
            .with_context(|| self.server.system.name())?;
        fs::write(site.dir.join("cases"), &output)?;
        ensure!(self.server.alive(), "{} ended", self.server.system.name());
        no_panic(&self.server.log())?;
        let line = |line: &str| {
            let (name, outcome) = line.strip_prefix("case ")?.split_once(" | ")?;
            Some((name.to_owned(), outcome.to_owned()))
        };
        let cases: Outcomes = output.lines().filter_map(line).collect();
        ensure!(cases.len() > 200, "only {} cases", cases.len());
        Ok(cases)
    }
}
