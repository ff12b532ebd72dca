//! `cargo xtask compat older`: a secured cluster of an older Apache Kafka release moves to Ottla node by node, and back,
//! under producers, groups and transactions. No send and no transaction may fail.

mod admin;
mod setup;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};

use super::load::{Load, TOPIC};
use super::programs::{self, Java, Program};
use super::{A, O, agree};
use crate::cluster::nodes::{Node, Nodes};
use crate::kdc::Kdc;
use crate::process;
use crate::server::{self, System};
use crate::tally::Tally;
use admin::Admin;
pub use setup::Extras;

const USAGE: &str = "usage: cargo xtask compat older [RELEASE ...] [--roles combined|separate] [--kerberos] [--seed N] [--order ID,...] \
                     [--against apache|ottla] [--program FILE]";
const RELEASES: &[&str] = &["3.3.2", "3.5.2", "3.7.2", "3.9.1", "4.0.0", "4.1.1", "4.2.0"];
/// The topic, group and transactional id of `Ledger.java`.
const LEDGER: &str = "ledger";
const TOPICS: [&str; 4] = [TOPIC, LEDGER, "__consumer_offsets", "__transaction_state"];
const LIMIT: Duration = Duration::from_secs(180);

/// Log text that shows that a node could not read a peer's request or record.
const FAULTS: &[&str] = &[
    "Encountered fatal fault",
    "Error loading offsets",
    "Error loading transactions",
    "Error loading metadata",
    "SchemaException",
    "BufferUnderflowException",
    "InvalidRequestException",
    "CorruptRecordException",
    "failed to encode",
    "failed to decode",
];

/// One move and its rollback.
#[derive(Clone)]
pub struct Scenario {
    pub release: String,
    /// Whether there are three brokers (1 to 3) and three controllers (4 to 6), instead of three combined nodes.
    pub has_separate_roles: bool,
    /// Decides the order of the nodes in each direction.
    pub seed: u64,
    /// The nodes to move instead, in this order. They return in reverse.
    pub order: Option<Vec<i32>>,
    /// What the nodes move to. With Apache Kafka they only restart, which tests the test.
    pub to: System,
    pub extras: Extras,
}

/// Runs the scenarios that the command line selects.
pub fn run(words: &[&str]) -> Result<()> {
    let (mut releases, mut layouts, mut common) = (Vec::new(), vec![false, true], Scenario::new(""));
    let (mut words, mut kdc) = (words.iter(), None);
    while let Some(word) = words.next() {
        if !word.starts_with('-') {
            releases.push(*word);
            continue;
        }
        if *word == "--kerberos" {
            common.extras = Extras::kerberos(kdc.insert(Kdc::start("older-kdc")?))?;
            continue;
        }
        match (*word, *words.next().context(USAGE)?) {
            ("--roles", "combined") => layouts = vec![false],
            ("--roles", "separate") => layouts = vec![true],
            ("--seed", seed) => common.seed = seed.parse().context(USAGE)?,
            ("--order", ids) => {
                common.order = Some(ids.split(',').map(str::parse).collect::<Result<_, _>>().context(USAGE)?);
            }
            ("--against", system) => common.to = System::parse(system)?,
            ("--program", file) => server::take_program(file)?,
            _ => bail!("{USAGE}"),
        }
    }
    server::build()?;
    let mut tally = Tally::new("compat older");
    for release in if releases.is_empty() { RELEASES } else { &releases } {
        for &has_separate_roles in &layouts {
            let scenario = Scenario { release: (*release).to_owned(), has_separate_roles, ..common.clone() };
            let name =
                format!("Apache Kafka {release} with {} roles moves to Ottla and back", scenario.roles());
            tally.check(&name, || scenario.run());
        }
    }
    tally.close()
}

impl Scenario {
    /// Three combined nodes of `release`, which move in a random order.
    pub fn new(release: &str) -> Scenario {
        let seed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().subsec_micros().into();
        Scenario {
            release: release.to_owned(),
            has_separate_roles: false,
            seed,
            order: None,
            to: O,
            extras: Extras::default(),
        }
    }

    fn roles(&self) -> &'static str {
        if self.has_separate_roles { "separate" } else { "combined" }
    }

    /// Returns whether the release is `major.minor` or later.
    fn is_at_least(&self, major: u32, minor: u32) -> bool {
        let numbers = self.release.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
        numbers.take(2).ge([major, minor])
    }

    /// Returns the order of the nodes on the way there and on the way back.
    fn orders(&self, nodes: &Nodes) -> Result<[Vec<i32>; 2]> {
        let ids: Vec<i32> = nodes.all.iter().map(|node| node.id).collect();
        if let Some(order) = &self.order {
            ensure!(order.iter().all(|id| ids.contains(id)), "the nodes are {ids:?}");
            return Ok([order.clone(), order.iter().rev().copied().collect()]);
        }
        Ok([0, 1].map(|direction| {
            let mut ids = ids.clone();
            ids.sort_by_key(|id| {
                let mut hasher = DefaultHasher::new();
                (self.seed, &self.release, direction, id).hash(&mut hasher);
                hasher.finish()
            });
            ids
        }))
    }

    pub fn run(&self) -> Result<()> {
        let (mut nodes, bootstrap) = setup::cluster_of(self)?;
        let [there, back] = self.orders(&nodes)?;
        println!(
            "      {} --roles {} --seed {}: nodes {there:?}, then {back:?}",
            self.release,
            self.roles(),
            self.seed
        );
        let [java, ledger] =
            [Java::new()?, Java::of("older", "Ledger")?].map(|it| it.with_options(&self.extras.jvm));
        nodes.start_and_wait()?;
        let mut admin = Admin::new(self, &nodes, bootstrap)?;
        let client = admin.client_config()?;
        let mut ledger = Program::start(nodes.dir(), LEDGER, ledger.command(client.clone(), &[LEDGER]))?;
        let mut load = Load::start(&nodes, &java, [&client; 3])?;
        goes_on(&mut ledger)?;
        admin.step().context("before the move")?;
        for (to, order) in [(self.to, there), (A, back)] {
            for id in order {
                let step = || format!("node {id} to {}", to.name());
                admin.check_plan(&nodes).with_context(step)?;
                self.swap(&mut nodes, id, to).with_context(step)?;
                load.goes_on().with_context(step)?;
                goes_on(&mut ledger).with_context(step)?;
                admin.step().with_context(step)?;
            }
        }
        let output = ledger.end(false).context("the transactions")?;
        println!("      {}", output.lines().last().unwrap_or_default());
        load.end(true)?;
        agree::logs(&nodes, agree::METADATA)?;
        TOPICS.iter().try_for_each(|topic| agree::topic(&nodes, topic))?;
        nodes.no_panic()?;
        nodes.all.iter().try_for_each(no_faults)
    }

    /// Restarts a node as `to`, and waits until it has caught up with the quorum and is in every ISR.
    fn swap(&self, nodes: &mut Nodes, id: i32, to: System) -> Result<()> {
        let start = Instant::now();
        nodes.stop(id)?;
        nodes.give(id, to)?;
        if to == O {
            let mut doctor = O.program("doctor")?;
            doctor.arg("--before-move").arg(nodes.node(id).file()).envs(nodes.environment.clone());
            process::checked(&mut doctor, LIMIT)?;
        }
        nodes.start(id)?;
        let end = |node: &Node| agree::batches(node, agree::METADATA).map(|batches| agree::end(&batches));
        let furthest = nodes.all.iter().filter_map(|node| end(node).ok()).max().context("no metadata log")?;
        nodes.ready()?;
        // The active controller keeps appending no-op records.
        programs::until("new metadata", LIMIT, || Ok(end(nodes.node(id))? > furthest))
            .with_context(|| nodes.node(id).tail())?;
        TOPICS.iter().try_for_each(|topic| nodes.whole(topic).map(drop))?;
        println!("      node {id} to {} in {:.1} s", to.name(), start.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Waits for a few more committed transactions.
fn goes_on(ledger: &mut Program) -> Result<()> {
    let wanted = ledger.output().lines().count() + 3;
    programs::until("more transactions", LIMIT, || {
        Ok(ledger.works().is_err() || ledger.output().lines().count() >= wanted)
    })?;
    ledger.works()
}

fn no_faults(node: &Node) -> Result<()> {
    match node.log().lines().find(|line| FAULTS.iter().any(|fault| line.contains(fault))) {
        Some(line) => bail!("node {} logged: {}", node.id, agree::short(line)),
        None => Ok(()),
    }
}
