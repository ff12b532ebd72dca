//! `cargo xtask compat librdkafka`: librdkafka's own test suite against Apache Kafka and Ottla.
//!
//! Only tests that use a real broker are counted. The baseline B is the set that Apache Kafka passes with the
//! same number of nodes. On either system, a test that fails in a parallel run is retried alone.

mod mode;
mod secured;
mod suite;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use serde_json::json;

use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::librdkafka::{self, directory};
use crate::machine::Need;
use crate::peers::HEAP_OF_SERVER;
use crate::server::{self, Server, Site, System};
pub use mode::Mode;
use suite::{Endpoint, Suite, Unit, Verdict};

/// The command-line options.
pub struct Choice {
    /// Test only this system. For Ottla, the baseline then comes from an earlier Apache Kafka run, or is
    /// every test that does not skip itself.
    pub against: Option<System>,
    /// One node, or three with three replicas of everything.
    pub nodes: usize,
    /// Tests whose name contains this.
    pub only: Option<String>,
    /// Which tests, and how their clients are set.
    pub mode: Mode,
    /// Run on Apache Kafka only the tests that Ottla does not pass. The same tests fail the run, but B is not measured.
    pub recheck: bool,
}

impl Choice {
    /// Returns the options that identify a full run.
    fn options(&self) -> String {
        match self.mode {
            Mode::Classic => format!("--nodes {}", self.nodes),
            Mode::Secured => "--secured".to_owned(),
            mode => format!("--{} --nodes {}", mode.name(), self.nodes),
        }
    }

    /// Returns the name used for the files of such a run.
    fn name(&self) -> String {
        self.options().replace("--", "").replace(' ', "-")
    }
}

/// Verdicts by the test's name.
type Verdicts = BTreeMap<String, Verdict>;

/// Runs the test.
pub fn run(choice: &Choice) -> Result<()> {
    ensure!(!choice.recheck || choice.against.is_none(), "--recheck uses both systems; omit --against");
    Need::Compiler.require()?;
    let built = match choice.mode {
        Mode::Classic | Mode::Consumer => librdkafka::build(),
        Mode::Share | Mode::Secured => librdkafka::whole(),
    };
    let suite = Suite::new(built?)?;
    let mut units = suite.units(choice.only.as_deref());
    units.retain(|unit| choice.only.is_some() || choice.mode.has(unit));
    ensure!(!units.is_empty(), "no such test");
    println!("librdkafka {}: {} tests that talk to a broker", suite.version(), units.len());
    let of = |system, units: &[Unit]| -> Result<Verdicts> {
        if system == System::Ottla {
            server::build()?;
        }
        let verdicts = match choice.mode {
            Mode::Secured => secured::at(&suite, system, units, choice.only.is_some())?,
            _ => on_both_scenarios(&suite, system, choice, units)?,
        };
        report(system, &verdicts);
        Ok(verdicts)
    };
    if choice.recheck {
        let ottla = of(System::Ottla, &units)?;
        let counts = |(name, verdict): &(&String, &Verdict)| {
            verdict.passed() || (is_timing_dependent(name) && matches!(verdict, Verdict::Failed(_)))
        };
        let mut bar: Vec<String> = ottla.iter().filter(counts).map(|(name, _)| name.clone()).collect();
        units.retain(|unit| needs_recheck(unit, &ottla));
        if !units.is_empty() {
            bar.extend(passed_tests(&of(System::Apache, &units)?));
        }
        return compare(&suite, Some(&bar), &ottla, choice);
    }
    let kept = directory().join(format!("apache-{}-{}.json", suite.version(), choice.name()));
    if choice.against == Some(System::Ottla) {
        let ottla = of(System::Ottla, &units)?;
        return compare(&suite, read_passed(&kept)?.as_deref(), &ottla, choice);
    }
    let passed = passed_tests(&of(System::Apache, &units)?);
    if choice.only.is_none() {
        fs::write(&kept, format!("{:#}\n", json!(passed)))?;
    }
    if choice.against == Some(System::Apache) {
        return Ok(());
    }
    compare(&suite, Some(&passed), &of(System::Ottla, &units)?, choice)
}

/// Returns true if Ottla has not passed a test of this unit, and that would fail the run if Apache Kafka passes it.
fn needs_recheck(unit: &Unit, ottla: &Verdicts) -> bool {
    let mut open = ottla.iter().filter(|(name, verdict)| !verdict.passed() && !is_timing_dependent(name));
    // The name of a verdict may have a suffix, such as the authentication method.
    open.any(|(name, _)| unit.names().iter().any(|test| name.starts_with(test)))
}

fn is_timing_dependent(test: &str) -> bool {
    TIMING_DEPENDENT.iter().any(|known| test.starts_with(known))
}

fn passed_tests(verdicts: &Verdicts) -> Vec<String> {
    verdicts.iter().filter(|(_, verdict)| verdict.passed()).map(|(name, _)| name.clone()).collect()
}

/// Tests that can fail because Ottla responds sooner than they assume. They are reported as failed, but do not fail
/// the run. `docs/internals/testing.md` gives the reason for each.
const TIMING_DEPENDENT: [&str; 5] = [
    "0045_subscribe_many_updates",
    "0097_ssl_verify",
    "0113_cooperative_rebalance",
    "0142_reauthentication",
    "0179_share_consumer_destroy",
];

fn on_both_scenarios(suite: &Suite, system: System, choice: &Choice, units: &[Unit]) -> Result<Verdicts> {
    let nodes = choice.nodes;
    let endpoint =
        |bootstrap| Endpoint { bootstrap, environment: choice.mode.environment(), ..Endpoint::default() };
    let mut verdicts = Verdicts::new();
    for (scenario, auto_create) in [("default", "true"), ("noautocreate", "false")] {
        let units: Vec<&Unit> = units.iter().filter(|unit| unit.scenario == scenario).collect();
        if units.is_empty() {
            continue;
        }
        let whose = if system == System::Apache { "apache" } else { "ottla" };
        let name = format!("librdkafka-{whose}-{}-{scenario}", choice.name());
        let copies = nodes.to_string();
        let mut settings = vec![
            ("num.partitions", "4"),
            ("offsets.topic.num.partitions", "4"),
            ("transaction.state.log.num.partitions", "4"),
            ("share.coordinator.state.topic.num.partitions", "4"),
            ("share.coordinator.state.topic.replication.factor", &copies),
            ("share.coordinator.state.topic.min.isr", if nodes == 1 { "1" } else { "2" }),
            // As in librdkafka's own setup, because some tests wait for a record lock to expire.
            ("group.share.min.record.lock.duration.ms", "1000"),
            // Kafka's default, because some tests count the rebalances of members that join in sequence.
            ("group.initial.rebalance.delay.ms", "3000"),
            ("auto.create.topics.enable", auto_create),
            // For the tests of ACLs.
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("allow.everyone.if.no.acl.found", "true"),
        ];
        if nodes == 1 {
            let site = Site::fresh(&name)?;
            let site = settings.iter().fold(site, |site, (key, value)| site.with(key, *value));
            let mut server = Server::start(system, &site)?;
            verdicts.extend(suite.run(&endpoint(server.bootstrap()), &site.dir, &units)?);
            ensure!(server.alive(), "{} ended during the tests: see {}", system.name(), site.dir.display());
            server.stop()?;
            continue;
        }
        settings.push(("default.replication.factor", &copies));
        // Controllers form a quorum only as super users. The tests that expect a denial therefore pass only on one node.
        settings.push(("super.users", "User:ANONYMOUS"));
        let shape = Shape::Combined(nodes);
        let mut several =
            Nodes::of_kinds(&[system], HEAP_OF_SERVER, &name, shape, Voters::Static, &settings)?;
        several.start_and_wait()?;
        verdicts.extend(suite.run(&endpoint(several.bootstrap()), several.dir(), &units)?);
        let ids: Vec<i32> = several.all.iter().map(|node| node.id).collect();
        let alive = ids.into_iter().all(|id| several.is_there(id));
        ensure!(alive, "a node of {} ended during the tests: see {}", system.name(), several.dir().display());
        several.no_panic()?;
    }
    Ok(verdicts)
}

/// Every test that was not passed, with its reason.
fn report(system: System, verdicts: &Verdicts) {
    for (name, verdict) in verdicts {
        match verdict {
            Verdict::Passed { alone: false } => {}
            Verdict::Passed { alone: true } => {
                println!("{}: {name}: passed on its second try", system.name())
            }
            Verdict::Skipped(why) => println!("{}: {name}: skips itself: {why}", system.name()),
            Verdict::Failed(why) => println!("{}: {name}: failed: {why}", system.name()),
        }
    }
    let passed = verdicts.values().filter(|v| v.passed()).count();
    println!("{}: passed {passed} of {}", system.name(), verdicts.len());
}

fn names(tests: &[&String]) -> String {
    tests.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ")
}

/// `apache`: the tests that Apache Kafka passes, where that is known.
fn compare(suite: &Suite, apache: Option<&[String]>, ottla: &Verdicts, choice: &Choice) -> Result<()> {
    let counts = |name: &String, verdict: &Verdict| match apache {
        Some(passed) => passed.contains(name),
        None => !matches!(verdict, Verdict::Skipped(_)),
    };
    let bar: Vec<&String> =
        ottla.iter().filter(|(name, it)| counts(name, it)).map(|(name, _)| name).collect();
    ensure!(
        !bar.is_empty(),
        "compat librdkafka: no test counts: each skips itself, or fails with Apache Kafka"
    );
    let failed: Vec<&String> = bar.iter().copied().filter(|name| !ottla[*name].passed()).collect();
    let passed = bar.len() - failed.len();
    println!("failed: {}", if failed.is_empty() { "none".to_owned() } else { names(&failed) });
    println!("librdkafka {}: passed {passed} of {}", suite.version(), bar.len());
    if choice.only.is_none() && apache.is_some() && !choice.recheck {
        let result = json!({
            "librdkafka": suite.version(), "passed": passed, "of": bar.len(), "failed": failed,
        });
        fs::write(directory().join(format!("result-{}.json", choice.name())), format!("{result:#}\n"))?;
        let others = if failed.is_empty() { String::new() } else { format!("; not {}", names(&failed)) };
        let found = format!("{passed} of the {} tests that Apache Kafka passes{others}", bar.len());
        crate::results::record_summary(&format!("compat librdkafka {}", choice.options()), &found)?;
    }
    let (known, unexpected): (Vec<&String>, Vec<&String>) =
        failed.iter().partition(|name| is_timing_dependent(name));
    if !known.is_empty() {
        println!(
            "known to depend on the broker's response time (docs/internals/testing.md): {}",
            names(&known)
        );
    }
    if !unexpected.is_empty() {
        bail!(
            "compat librdkafka: {} of {} tests failed: {}",
            unexpected.len(),
            bar.len(),
            names(&unexpected)
        );
    }
    Ok(())
}

/// What Apache Kafka passed in an earlier run, if there was one.
fn read_passed(file: &Path) -> Result<Option<Vec<String>>> {
    if !file.exists() {
        println!("B is every test that does not skip itself: no result of Apache Kafka is here");
        return Ok(None);
    }
    Ok(Some(serde_json::from_str(&fs::read_to_string(file)?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_rechecked_also_beside_a_timing_dependent_test() {
        let tests = ["0045_subscribe_update", "0045_subscribe_many_updates"].map(str::to_owned);
        let unit = Unit { tests: tests.to_vec(), part: None, scenario: "default" };
        let after_failure_of = |name: &str| {
            needs_recheck(&unit, &Verdicts::from([(name.to_owned(), Verdict::Failed(String::new()))]))
        };
        assert!(after_failure_of("0045_subscribe_update"));
        assert!(after_failure_of("0045_subscribe_update (SCRAM)"));
        assert!(!after_failure_of("0045_subscribe_many_updates"));
        assert!(!after_failure_of("0046_rkt_cache"));
    }
}
