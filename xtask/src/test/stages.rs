//! The table of test stages. `docs/TESTING.md` and the hosted workflows list the same stages; a test checks that.

use anyhow::Result;
use ottla_harness::machine::Need;

use super::checks;
use crate::{dist, packages, promise, sim};

/// A group of tests that runs in a process of its own.
pub struct Stage {
    pub name: &'static str,
    pub tier: Tier,
    pub lane: Lane,
    pub build: Build,
    /// The stage is skipped without these. A stage reports the prerequisites of single tests itself.
    pub needs: &'static [Need],
    pub action: Action,
}

/// When a stage runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// In `cargo xtask test`, and for every pull request.
    Default,
    /// In `cargo xtask test --all`, and for every pull request.
    Full,
    /// In `cargo xtask test --all`, and every night.
    Nightly,
}

/// The stages of one lane run in sequence, and the lanes run side by side.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// CPU-bound stages. They run at a lower priority, because the other lanes mostly wait for nodes.
    Compute,
    /// Stages that use the release tree and Kafka's default ports.
    ReleaseTree,
    /// Stages that start other clusters and clients.
    Peers,
}

/// The build that must be complete before a stage starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Build {
    /// None: the stage compiles what it needs.
    Nothing,
    /// Every binary, test and example of the workspace in the `dev` profile.
    Workspace,
    /// The system tests, and an `ottla` binary in the `release` profile.
    Release,
}

/// The work of a stage.
pub enum Action {
    Function(fn() -> Result<()>),
    /// Command lines of the system tests. `KEY=VALUE` words at the start set environment variables.
    SystemTests(&'static [&'static str]),
}

const JAVA: &[Need] = &[Need::Jdk, Need::Maven];
const JAVA_AND_KCAT: &[Need] = &[Need::Jdk, Need::Maven, Need::Kcat];

const fn compute(name: &'static str, tier: Tier, run: fn() -> Result<()>) -> Stage {
    Stage {
        name,
        tier,
        lane: Lane::Compute,
        build: Build::Nothing,
        needs: &[],
        action: Action::Function(run),
    }
}

const fn system(name: &'static str, tier: Tier, lane: Lane, commands: &'static [&'static str]) -> Stage {
    let build = if matches!(tier, Tier::Default) { Build::Workspace } else { Build::Release };
    Stage { name, tier, lane, build, needs: &[], action: Action::SystemTests(commands) }
}

impl Stage {
    const fn needs(self, needs: &'static [Need]) -> Stage {
        Stage { needs, ..self }
    }

    const fn after(self, build: Build) -> Stage {
        Stage { build, ..self }
    }
}

/// Every stage. Within a lane they run in this order.
pub const STAGES: &[Stage] = {
    use Lane::{Compute, Peers, ReleaseTree};
    use Tier::{Default, Full, Nightly};
    &[
        compute("tidy", Default, checks::tidy),
        compute("unit", Default, checks::unit),
        compute("sim", Default, sim::short).after(Build::Workspace),
        compute("lint", Default, checks::lint),
        system("it", Default, ReleaseTree, &["it --set basic"]),
        system("chaos", Default, ReleaseTree, &["chaos --short"]),
        system("wire", Default, Peers, &["compat wire"]).needs(JAVA),
        system("disk", Default, Peers, &["compat disk"]).needs(JAVA),
        system("mixed", Default, Peers, &["compat mixed --short"]).needs(JAVA_AND_KCAT),
        system("console", Default, ReleaseTree, &["it --set console"]),
        compute("rustdoc", Full, checks::rustdoc),
        compute("features", Full, checks::features),
        compute("members", Full, checks::members),
        compute("sim-long", Full, sim::long),
        system("fuzz", Full, Compute, &["fuzz --seconds 15"]).after(Build::Nothing).needs(&[Need::Compiler]),
        compute("packages", Full, packages::run),
        compute("promise", Full, promise::run).needs(&[Need::SemverChecks]),
        compute("deny", Full, checks::deny).needs(&[Need::CargoDeny]),
        system("docs", Full, ReleaseTree, &["docs --check"]),
        system("it-features", Full, ReleaseTree, &["it --set features"]),
        system("it-clusters", Full, ReleaseTree, &["it --set clusters"]),
        system("console-pages", Full, ReleaseTree, &["it --set console-pages"]),
        Stage { lane: ReleaseTree, ..compute("portable", Full, checks::portable) },
        system("config", Full, Peers, &["compat config"]).after(Build::Workspace).needs(JAVA),
        system("clients", Full, Peers, &["compat clients"]),
        system("tiered-faults", Full, ReleaseTree, &["it --set tiered-faults"]),
        system("tiered-kafka", Full, ReleaseTree, &["it --set tiered-kafka"]),
        system(
            "newer-kafka",
            Full,
            Peers,
            &["KAFKA_VERSION=4.4.0 compat disk", "KAFKA_VERSION=4.4.0 compat mixed --short"],
        )
        .needs(JAVA_AND_KCAT),
        compute("mutants", Nightly, sim::mutants),
        compute("sim-random", Nightly, sim::random),
        compute("reproducible", Nightly, dist::reproducible::check),
        system("it-long", Nightly, ReleaseTree, &["it --set long"]),
        system("tutorials", Nightly, ReleaseTree, &["it --set tutorials"]),
        system(
            "chaos-long",
            Nightly,
            ReleaseTree,
            &["chaos --minutes 30 --spare-acks1", "chaos --self-test"],
        ),
        system("mixed-long", Nightly, Peers, &["compat mixed"]).needs(JAVA_AND_KCAT),
        system("tools", Nightly, Peers, &["compat tools"]).needs(JAVA),
        system("franz-go", Nightly, Peers, &["compat franz-go"]).needs(&[Need::NewerGo]),
        system(
            "librdkafka",
            Nightly,
            Peers,
            &[
                "compat librdkafka --nodes 3",
                "compat librdkafka --nodes 3 --consumer",
                "compat librdkafka --nodes 3 --share",
                "compat librdkafka --secured",
            ],
        )
        .needs(&[Need::Jdk, Need::Maven, Need::Compiler]),
    ]
};

#[cfg(test)]
mod tests {
    use ottla_harness::process;

    use super::*;

    fn read(name: &str) -> String {
        std::fs::read_to_string(process::root().join(name)).expect(name)
    }

    fn names(tiers: &[Tier]) -> Vec<&'static str> {
        STAGES.iter().filter(|stage| tiers.contains(&stage.tier)).map(|stage| stage.name).collect()
    }

    #[test]
    fn the_hosted_workflows_run_every_stage() {
        for (file, tiers) in [("ci.yml", &[Tier::Default, Tier::Full][..]), ("nightly.yml", &[Tier::Nightly])]
        {
            let workflow = read(&format!(".github/workflows/{file}"));
            let list =
                workflow.lines().find_map(|line| line.trim().strip_prefix("stage: [")?.strip_suffix(']'));
            assert_eq!(
                list.expect("a list of stages").split(", ").collect::<Vec<_>>(),
                names(tiers),
                "{file}"
            );
        }
    }

    #[test]
    fn the_documentation_lists_every_stage() {
        let page = read("docs/TESTING.md");
        let tables = page.split("| Stage |").skip(1).filter_map(|rest| rest.split("\n\n").next());
        let listed: Vec<Vec<&str>> = tables
            .map(|rows| rows.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect())
            .collect();
        assert_eq!(listed, [Tier::Default, Tier::Full, Tier::Nightly].map(|tier| names(&[tier])));
    }
}
