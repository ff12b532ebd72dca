//! The table of test stages. `docs/internals/testing.md` and the nightly workflow list the same stages; a
//! test checks that.

use anyhow::Result;
use ottla_harness::machine::Need;

use super::{checks, unit};
use crate::{dist, packages, sim};

/// A group of tests that runs in a process of its own.
pub struct Stage {
    pub name: &'static str,
    pub tier: Tier,
    pub build: Build,
    /// The stage cannot start without these. A stage reports the prerequisites of single tests itself.
    pub needs: &'static [Need],
    pub action: Action,
}

/// The command that runs a stage. `cargo xtask test --all` runs every tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// `cargo xtask test`, which needs only Rust and a C compiler.
    Test,
    /// `cargo xtask gate`, which needs root and outside programs.
    Gate,
    /// The nightly workflow.
    Long,
}

impl Tier {
    pub const ALL: [Tier; 3] = [Tier::Test, Tier::Gate, Tier::Long];
}

/// The build that must be complete before a stage starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Build {
    /// None: the stage compiles what it needs.
    Nothing,
    /// Every binary, test and example in the `dev` profile, except for the package of the system tests.
    Tests,
    /// The same, and the system tests.
    SystemTests,
    /// The system tests, and an `ottla` binary in the `release` profile.
    Release,
}

/// The work of a stage.
pub enum Action {
    Function(fn() -> Result<()>),
    /// The basic system tests, which are a program of their own.
    BasicTests,
    /// Command lines of the system tests. `KEY=VALUE` words at the start set environment variables.
    SystemTests(&'static [&'static str]),
}

const JAVA: &[Need] = &[Need::Jdk, Need::Maven];
const JAVA_AND_KCAT: &[Need] = &[Need::Jdk, Need::Maven, Need::Kcat];
const LIBRDKAFKA: &[Need] = &[Need::Jdk, Need::Maven, Need::Compiler, Need::Headers];

const fn compute(name: &'static str, tier: Tier, run: fn() -> Result<()>) -> Stage {
    Stage { name, tier, build: Build::Nothing, needs: &[], action: Action::Function(run) }
}

const fn system(name: &'static str, tier: Tier, commands: &'static [&'static str]) -> Stage {
    let build = if matches!(tier, Tier::Long) { Build::Release } else { Build::SystemTests };
    Stage { name, tier, build, needs: &[], action: Action::SystemTests(commands) }
}

impl Stage {
    const fn needs(self, needs: &'static [Need]) -> Stage {
        Stage { needs, ..self }
    }

    const fn after(self, build: Build) -> Stage {
        Stage { build, ..self }
    }
}

/// Every stage. They start in this order, so the slow ones of a tier come first.
pub const STAGES: &[Stage] = {
    use Tier::{Gate, Long, Test};
    &[
        compute("unit", Test, unit::workspace).after(Build::Tests),
        Stage { name: "it", tier: Test, build: Build::Tests, needs: &[], action: Action::BasicTests },
        compute("sim", Test, sim::short).after(Build::Tests),
        compute("tidy", Test, checks::tidy),
        system("released-programs", Gate, &["it --set released-programs"]),
        system("it-clusters", Gate, &["it --set clusters"]),
        system("kafka", Gate, &["compat wire", "compat config", "compat disk", "compat mixed --short"])
            .needs(JAVA_AND_KCAT),
        system("docs", Gate, &["docs --check"]),
        system("it-features", Gate, &["it --set features"]),
        system("console", Gate, &["it --set console"]),
        system("chaos", Gate, &["chaos --short"]),
        compute("lint", Gate, checks::lint),
        compute("checkers", Gate, unit::system_tests).after(Build::SystemTests),
        compute("sim-long", Long, sim::long),
        system("it-long", Long, &["it --set long"]),
        system("tiered-faults", Long, &["it --set tiered-faults"]),
        system("stores", Long, &["it --set stores"]),
        system("upgrade", Long, &["it --set upgrade"]),
        system("deployment", Long, &["it --set deployment"]),
        system(
            "librdkafka",
            Long,
            &["compat librdkafka --nodes 3 --recheck", "compat librdkafka --secured --recheck"],
        )
        .needs(LIBRDKAFKA),
        system(
            "librdkafka-groups",
            Long,
            &[
                "compat librdkafka --nodes 3 --consumer --recheck",
                "compat librdkafka --nodes 3 --share --recheck",
            ],
        )
        .needs(LIBRDKAFKA),
        system(
            "chaos-long",
            Long,
            &["chaos --minutes 10 --spare-acks1", "chaos --self-test", "chaos --recovery --minutes 5"],
        ),
        system("kafka-long", Long, &["compat mixed"]).needs(JAVA_AND_KCAT),
        system(
            "kafka-releases",
            Long,
            &[
                // Each release once, in one of the two layouts.
                "compat older 3.3.2 4.0.0 4.2.0 --roles combined",
                "compat older 3.5.2 3.7.2 4.1.1 --roles separate",
                "compat older 3.9.1 --roles combined --kerberos",
                "KAFKA_VERSION=4.4.0 compat disk",
                "KAFKA_VERSION=4.4.0 compat mixed --short",
                "KAFKA_VERSION=4.4.0 compat mixed dead-letters",
                "it --set tiered-kafka",
            ],
        )
        .needs(&[Need::Jdk, Need::Maven, Need::Kcat, Need::Kerberos]),
        system("tutorials", Long, &["it --set tutorials"]),
        system("console-pages", Long, &["it --set console-pages"]),
        system("tools", Long, &["compat tools"]).needs(JAVA),
        system("clients", Long, &["compat clients", "compat registry"]),
        // No other stage depends on Confluent's Maven repository.
        system("registry-connect", Long, &["it --set registry-connect"]).needs(JAVA),
        system("franz-go", Long, &["compat franz-go"]).needs(&[Need::NewerGo]),
        compute("mutants", Long, sim::mutants),
        compute("reproducible", Long, dist::reproducible::check),
        compute("features", Long, checks::features),
        compute("packages", Long, packages::run),
        compute("benchmarks", Long, checks::benchmarks),
        system("fuzz", Long, &["fuzz --seconds 15"]).after(Build::Nothing).needs(&[Need::Compiler]),
        compute("deny", Long, checks::deny).needs(&[Need::CargoDeny]),
    ]
};

#[cfg(test)]
mod tests {
    use ottla_harness::process;

    use super::*;

    fn read(name: &str) -> String {
        std::fs::read_to_string(process::root().join(name)).expect(name)
    }

    fn names(tier: Tier) -> Vec<&'static str> {
        STAGES.iter().filter(|stage| stage.tier == tier).map(|stage| stage.name).collect()
    }

    #[test]
    fn the_ci_script_and_the_hosted_workflows_run_every_stage() {
        for file in [".ci/run", ".github/workflows/ci.yml"] {
            let text = read(file);
            assert!(text.contains("cargo xtask test\n") && text.contains("cargo xtask gate\n"), "{file}");
        }
        let nightly = read(".github/workflows/nightly.yml");
        let list = nightly.lines().find_map(|line| line.trim().strip_prefix("stage: [")?.strip_suffix(']'));
        assert_eq!(list.expect("a list of stages").split(", ").collect::<Vec<_>>(), names(Tier::Long));
    }

    #[test]
    fn the_documentation_lists_every_stage() {
        let page = read("docs/internals/testing.md");
        let tables = page.split("| Stage |").skip(1).filter_map(|rest| rest.split("\n\n").next());
        let listed: Vec<Vec<&str>> = tables
            .map(|rows| rows.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect())
            .collect();
        assert_eq!(listed, Tier::ALL.map(names));
    }
}
