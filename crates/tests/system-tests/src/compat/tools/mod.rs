//! `cargo xtask compat tools [TOOL ...] [--only WORD]`: runs Kafka's command-line tools in four combinations.
//! The reference is Apache's tool on an Apache Kafka node. Ottla's tool on either node, and Apache's tool on
//! Ottla, must give the same exit status, standard output and standard error for every invocation in
//! `SCRIPTS`, after `masks`. `expected` lists the allowed differences. The invocations must use every flag in
//! Apache's help.

mod combination;
mod expected;
mod flags;
mod jvm;
mod masks;
mod rules;
mod script;
mod stage;
mod verdict;

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::thread;

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::peers::{self, Jars};
use crate::process;
use crate::programs::Java;
use crate::server::{self, free_ports};
use crate::tally::Tally;
use combination::{Apache, COMBINATIONS, ROSTER, World};
use jvm::Jvm;
use script::{Run, Script, Step};
use stage::Stage;
use verdict::{Outcome, Used, Verdict};

/// The invocation scripts, in execution order.
const SCRIPTS: &[&str] = &[
    // First the scripts that dump the group coordinator's records, before different clients add their own.
    include_str!("invocations/dump_log.txt"),
    include_str!("invocations/console_offsets.txt"),
    include_str!("invocations/topics.txt"),
    include_str!("invocations/configs.txt"),
    include_str!("invocations/console_producer.txt"),
    include_str!("invocations/consumer_groups.txt"),
    include_str!("invocations/groups.txt"),
    include_str!("invocations/get_offsets.txt"),
    include_str!("invocations/delete_records.txt"),
    include_str!("invocations/log_dirs.txt"),
    include_str!("invocations/cluster.txt"),
    include_str!("invocations/features.txt"),
    include_str!("invocations/metadata_quorum.txt"),
    include_str!("invocations/broker_api_versions.txt"),
    include_str!("invocations/leader_election.txt"),
    include_str!("invocations/reassign_partitions.txt"),
    include_str!("invocations/storage.txt"),
    include_str!("invocations/perf.txt"),
    include_str!("invocations/e2e.txt"),
    include_str!("invocations/client_metrics.txt"),
    include_str!("invocations/verifiable_producer.txt"),
    include_str!("invocations/verifiable_consumer.txt"),
    include_str!("invocations/metadata_shell.txt"),
    include_str!("invocations/consumer_perf.txt"),
    include_str!("invocations/console_consumer.txt"),
    include_str!("invocations/console_share_consumer.txt"),
    include_str!("invocations/share_consumer_perf.txt"),
    include_str!("invocations/verifiable_share_consumer.txt"),
    include_str!("invocations/acls.txt"),
    include_str!("invocations/delegation_tokens.txt"),
    include_str!("invocations/transactions.txt"),
    include_str!("invocations/replica_verification.txt"),
    include_str!("invocations/streams_application_reset.txt"),
    include_str!("invocations/server_start.txt"),
    // On nodes of their own.
    include_str!("invocations/consumer_groups_members.txt"),
    include_str!("invocations/share_groups.txt"),
    include_str!("invocations/streams_groups.txt"),
    include_str!("invocations/groups_kinds.txt"),
    include_str!("invocations/acls_secured.txt"),
    include_str!("invocations/acls_denied.txt"),
    include_str!("invocations/delegation_tokens_secured.txt"),
];

/// The selection of tools and invocations.
#[derive(Default)]
pub struct Choice {
    pub tools: Vec<String>,
    pub only: Option<String>,
}

impl Choice {
    fn has_tool(&self, tool: &str) -> bool {
        self.tools.is_empty() || self.tools.iter().any(|chosen| bare(chosen) == bare(tool))
    }

    /// An invocation is chosen by its own tool, or by that of its script.
    fn has(&self, script: &Script, tool: &str, run: &Run) -> bool {
        (self.has_tool(tool) || self.has_tool(&script.tool))
            && self.only.as_ref().is_none_or(|word| run.name.contains(word.as_str()))
    }
}

fn bare(tool: &str) -> &str {
    tool.strip_prefix("kafka-").unwrap_or(tool)
}

/// Runs the test.
pub fn run(choice: &Choice) -> Result<()> {
    let scripts = SCRIPTS.iter().map(|text| script::parse(text)).collect::<Result<Vec<Script>>>()?;
    for tool in &choice.tools {
        ensure!(scripts.iter().any(|s| bare(&s.tool) == bare(tool)), "no invocations of '{tool}'");
    }
    let chosen: Vec<&Script> = scripts
        .iter()
        .filter(|script| script.runs().any(|(tool, run)| choice.has(script, tool, run)))
        .collect();
    ensure!(!chosen.is_empty(), "no invocation has that word");
    server::build()?;
    let place = process::target().join("system-tests/compat-tools");
    process::empty_dir(&place)?;
    let mut tally = Tally::new("compat tools");
    let mut used = Used::new();
    for stage in Stage::ALL.into_iter().filter(|stage| chosen.iter().any(|script| script.stage == *stage)) {
        let _release = stage.release();
        let jars = peers::install()?;
        let class_path = match stage {
            Stage::Groups => Java::with(jars.clone(), "groups", ROSTER)?.class_path(),
            _ => jars.class_path(),
        };
        let jvm = Jvm::start(&jars, &class_path, &place.join(format!("jvm-{}.log", stage.name())))?;
        let worlds = start(stage)?;
        let mut runner = Runner { jars: &jars, jvm: &jvm, place: &place, choice, worlds, used: &mut used };
        for script in chosen.iter().filter(|script| script.stage == stage) {
            tally.check(&script.title(), || runner.tool(script));
        }
    }
    if choice.only.is_none() {
        let all = chosen.len() == scripts.len();
        let stale = used.stale(|tool| if tool.contains('*') { all } else { choice.has_tool(tool) });
        tally.note(
            "every expected difference was met",
            if stale.is_empty() { Ok(()) } else { Err(anyhow!("{}", stale.join("\n"))) },
        );
        if all {
            let found = format!(
                "{}, one for each script of a tool: its four ways agree, or differ as `crates/tests/system-tests/src/compat/tools/expected/` lists with reasons",
                tally.summary()
            );
            crate::results::record_summary("compat tools", &found)?;
        }
    }
    tally.close()
}

/// The four nodes, started at the same time.
fn start(stage: Stage) -> Result<Vec<World>> {
    let ports: [u16; 12] = free_ports()?;
    thread::scope(|scope| {
        let starting: Vec<_> = COMBINATIONS
            .iter()
            .zip(ports.chunks_exact(3))
            .map(|(combination, ports)| {
                scope.spawn(move || World::start(*combination, stage, [ports[0], ports[1], ports[2]]))
            })
            .collect();
        starting.into_iter().map(|world| world.join().map_err(|_| anyhow!("a start broke off"))?).collect()
    })
}

struct Runner<'j> {
    jars: &'j Jars,
    jvm: &'j Jvm,
    place: &'j Path,
    choice: &'j Choice,
    worlds: Vec<World>,
    used: &'j mut Used,
}

/// The comparison counts of one tool.
#[derive(Default)]
struct Count {
    invocations: usize,
    equal: usize,
    listed: usize,
    unlisted: usize,
}

impl Runner<'_> {
    /// Prepares, runs and compares everything of one tool.
    fn tool(&mut self, script: &Script) -> Result<()> {
        let mut transcript = File::create(self.place.join(format!("{}.txt", script.title())))?;
        let mut count = Count::default();
        let flags = self.helps(script, &mut count, &mut transcript)?;
        let mut tool = script.tool.as_str();
        for step in &script.steps {
            match step {
                Step::File { name, text } => {
                    for world in &self.worlds {
                        world.write(name, text)?;
                    }
                }
                Step::Setup(setup) => self.everywhere(|world, _| world.setup(setup))?,
                Step::Apache { tool, words } => {
                    self.everywhere(|world, jvm| world.apache(tool, words, jvm))?
                }
                Step::Members(words) => self.everywhere(|world, jvm| world.members(words, jvm))?,
                Step::Settle => self.everywhere(|world, _| world.settle())?,
                Step::With(other) => tool = other,
                Step::Copy { from, to } => {
                    for world in &self.worlds {
                        world.copy(from, to)?;
                    }
                }
                Step::Pause(time) => thread::sleep(*time),
                Step::Run(run) => {
                    if self.choice.has(script, tool, run) {
                        self.invocation(script, tool, run, &mut count, &mut transcript)?;
                    }
                }
            }
        }
        println!(
            "{}: {} invocations, {} comparisons: {} equal, {} as listed, {} not listed",
            script.title(),
            count.invocations,
            count.equal + count.listed + count.unlisted,
            count.equal,
            count.listed,
            count.unlisted
        );
        ensure!(flags.is_empty(), "flags of Apache's help that no invocation uses:\n{}", flags.join("\n"));
        ensure!(count.unlisted == 0, "{} differences that are not listed", count.unlisted);
        Ok(())
    }

    /// Runs a step in all four environments concurrently.
    fn everywhere(&mut self, step: impl Fn(&mut World, &Jvm) -> Result<()> + Sync) -> Result<()> {
        let (step, jvm) = (&step, self.jvm);
        thread::scope(|scope| {
            let running: Vec<_> =
                self.worlds.iter_mut().map(|world| scope.spawn(move || step(world, jvm))).collect();
            running
                .into_iter()
                .try_for_each(|combination| combination.join().map_err(|_| anyhow!("a step broke off"))?)
        })
    }

    /// Compares the help of the tool and its subcommands. Returns the flags that no invocation uses.
    fn helps(&mut self, script: &Script, count: &mut Count, transcript: &mut File) -> Result<Vec<String>> {
        if self.choice.only.is_some() || script.again.is_some() {
            return Ok(Vec::new());
        }
        let runs: Vec<&[String]> = script.runs().map(|(_, run)| run.words.as_slice()).collect();
        let mut unused = Vec::new();
        let mut commands: Vec<Option<String>> = vec![None];
        while let Some(command) = commands.pop() {
            let name = command.as_ref().map_or(script.help.clone(), |command| format!("{command} --help"));
            let outcome = self.invocation(script, &script.tool, &Run::of(&name)?, count, transcript)?;
            let help = if outcome.out.is_empty() { &outcome.err } else { &outcome.out };
            let flags = flags::read(&help.join("\n"));
            ensure!(
                !flags.names.is_empty() || !flags.commands.is_empty() || command.is_some(),
                "Apache's help shows no flags:\n{}",
                help.join("\n")
            );
            if command.is_none() {
                commands.extend(flags.commands.iter().cloned().map(Some));
            }
            let prefix = command.as_ref().map(|command| format!("{command} ")).unwrap_or_default();
            let missing = flags::unused(&flags, command.as_deref(), &runs);
            unused.extend(missing.into_iter().map(|flag| format!("{prefix}{flag}")));
        }
        Ok(unused)
    }

    /// Runs one invocation in all combinations concurrently.
    fn outcomes(&self, script: &Script, tool: &str, run: &Run) -> Result<Vec<Outcome>> {
        let apache = &Apache { jvm: self.jvm, jars: self.jars, process: script.process, tries: script.tries };
        let answers: Vec<Result<combination::ToolOutput>> = thread::scope(|scope| {
            let running: Vec<_> =
                self.worlds.iter().map(|world| scope.spawn(move || world.run(tool, run, apache))).collect();
            running
                .into_iter()
                .map(|combination| {
                    combination.join().map_err(|_| anyhow!("a run broke off")).and_then(|answer| answer)
                })
                .collect()
        });
        let mut outcomes = Vec::new();
        for (world, answer) in self.worlds.iter().zip(answers) {
            let answer =
                answer.with_context(|| format!("{tool} {}: {}", run.name, world.combination.name()))?;
            let own = world.own();
            outcomes.push(Outcome {
                code: answer.code,
                out: masks::lines(&answer.out, &own, run.figures),
                err: masks::lines(&answer.err, &own, run.figures),
            });
        }
        Ok(outcomes)
    }

    /// Runs and compares one invocation in all combinations. Returns the reference's outcome.
    fn invocation(
        &mut self,
        script: &Script,
        tool: &str,
        run: &Run,
        count: &mut Count,
        transcript: &mut File,
    ) -> Result<Outcome> {
        let mut outcomes = self.outcomes(script, tool, run)?;
        for _ in 0..if run.repeatable { REPETITIONS } else { 0 } {
            let is_unlisted = |(world, outcome): (&World, &Outcome)| {
                let verdict = verdict::compare(
                    tool,
                    &run.name,
                    world.combination,
                    &outcomes[0],
                    outcome,
                    &mut Used::new(),
                );
                matches!(verdict, Verdict::Unlisted(_))
            };
            if !self.worlds.iter().zip(&outcomes).skip(1).any(is_unlisted) {
                break;
            }
            writeln!(transcript, "# the next invocation is repeated because its results differed")?;
            outcomes = self.outcomes(script, tool, run)?;
        }
        count.invocations += 1;
        let Some((reference, others)) = outcomes.split_first() else { bail!("no ways") };
        writeln!(transcript, "$ {tool} {}", run.name)?;
        for line in reference.lines() {
            writeln!(transcript, "  {line}")?;
        }
        for (world, outcome) in self.worlds[1..].iter().zip(others) {
            let verdict = verdict::compare(tool, &run.name, world.combination, reference, outcome, self.used);
            for line in verdict::difference(&reference.lines(), &outcome.lines()) {
                writeln!(transcript, "  [{}] {line}", world.combination.name())?;
            }
            match verdict {
                Verdict::Equal => count.equal += 1,
                Verdict::Listed(reasons) => {
                    count.listed += 1;
                    for why in reasons {
                        writeln!(transcript, "  [{}] listed: {why}", world.combination.name())?;
                    }
                }
                Verdict::Unlisted(lines) => {
                    count.unlisted += 1;
                    println!("{tool} {}: {}", run.name, world.combination.name());
                    for line in lines.iter().take(SHOWN) {
                        println!("    {line}");
                    }
                    if lines.len() > SHOWN {
                        println!("    ... {} more lines", lines.len() - SHOWN);
                    }
                }
            }
        }
        Ok(reference.clone())
    }
}

/// How often a `repeatable` invocation is run again.
const REPETITIONS: usize = 5;
/// Lines of a difference that are shown.
const SHOWN: usize = 24;
