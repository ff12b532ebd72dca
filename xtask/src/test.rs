//! `cargo xtask test`, the README's second command: everything that this machine can test, installing what it needs
//! itself. The last line counts, and names what the machine lacks with the way to get it.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, bail};

use crate::ci::{STAGES, Stage, Turn};
use ottla_system_tests::machine::{self, Need};
use ottla_system_tests::tally;

/// Runs every stage that the machine has the programs for; with `all`, one that it lacks is a failure.
pub fn run(all: bool) -> Result<()> {
    let start = Instant::now();
    let own_program = std::env::current_exe().context("this program has no path")?;
    let mut run = Run::new(start);
    run.stages(Turn::First, |stage| (stage.run)());
    let mut beside = Run::new(start);
    let waiting = Mutex::new(STAGES.iter().filter(|stage| stage.turn == Turn::Beside));
    let take = |run: &mut Run| {
        let next = || waiting.lock().expect("nobody panics with it").next();
        while let Some(stage) = next() {
            run.stage(stage, |stage| in_its_own_process(&own_program, stage));
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| take(&mut beside));
        run.stages(Turn::Judge, |stage| (stage.run)());
        // What has not begun by now goes beside what has.
        take(&mut run);
    });
    run.lacking.extend(beside.lacking);
    run.broken.extend(beside.broken);
    println!("\nseconds: {}; beside them {}", run.seconds.join(", "), beside.seconds.join(", "));
    run.close(all)
}

/// What came of the stages of one turn.
struct Run {
    start: Instant,
    lacking: BTreeSet<Need>,
    broken: Vec<&'static str>,
    /// How long each took.
    seconds: Vec<String>,
}

impl Run {
    fn new(start: Instant) -> Run {
        Run { start, lacking: BTreeSet::new(), broken: Vec::new(), seconds: Vec::new() }
    }

    fn stages(&mut self, turn: Turn, judge: impl Fn(&Stage) -> Result<()>) {
        STAGES.iter().filter(|stage| stage.turn == turn).for_each(|stage| self.stage(stage, &judge));
    }

    fn stage(&mut self, stage: &Stage, judge: impl Fn(&Stage) -> Result<()>) {
        let missing = machine::lacking(stage.needs);
        if stage.can_run(&missing) {
            let began = self.start.elapsed();
            println!("\n=== {} ({:.0} s)", stage.name, began.as_secs_f64());
            if let Err(error) = judge(stage) {
                println!("{}: {error:#}", stage.name);
                self.broken.push(stage.name);
            }
            let took = self.start.elapsed() - began;
            self.seconds.push(format!("{} {:.0}", stage.name, took.as_secs_f64()));
        } else {
            println!("\n=== {}: left out", stage.name);
        }
        self.lacking.extend(missing);
    }

    fn close(self, all: bool) -> Result<()> {
        // A stage that fails without counting anything counts as one.
        let (passed, counted) = tally::totals();
        let failed = counted.max(self.broken.len());
        let ways: Vec<&str> = self.lacking.iter().map(|need| need.how()).collect();
        println!("\n{:.0} minutes", self.start.elapsed().as_secs_f64() / 60.0);
        let mut line = format!("{passed} passed, {failed} failed");
        if !self.broken.is_empty() {
            line.push_str(&format!("; in {}", self.broken.join(", ")));
        }
        if !ways.is_empty() {
            line.push_str(&format!("; this machine lacks {}", ways.join("; ")));
        }
        println!("{line}");
        if failed > 0 {
            bail!("the tests failed");
        }
        if all && !ways.is_empty() {
            bail!("under --all, what a machine lacks is a failure");
        }
        Ok(())
    }
}

/// What the stage says is printed in one piece once it has ended, so that two stages' lines don't mingle. The judges
/// measure time: they go first where there are too few processors.
fn in_its_own_process(own_program: &Path, stage: &Stage) -> Result<()> {
    let mut command = match machine::on_path("nice") {
        Some(nice) => {
            let mut command = Command::new(nice);
            command.args(["-n", "5"]).arg(own_program);
            command
        }
        None => Command::new(own_program),
    };
    let start = Instant::now();
    let (reader, writer) = std::io::pipe()?;
    command.args(["ci", stage.name]).stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn().context("this program cannot start itself")?;
    drop(command);
    let mut said = Vec::new();
    std::io::Read::read_to_end(&mut { reader }, &mut said)?;
    let status = child.wait()?;
    let said = String::from_utf8_lossy(&said);
    println!("\n=== what {} said in {:.0} s\n{}", stage.name, start.elapsed().as_secs_f64(), said.trim_end());
    tally::add(&said);
    if !status.success() {
        bail!("it failed ({status})");
    }
    Ok(())
}

impl Stage {
    /// A judge of many clients runs those that it can, `it` leaves single checks out; every other stage needs all
    /// that it names.
    fn can_run(&self, missing: &BTreeSet<Need>) -> bool {
        let most_needs_nothing = self.needs == ottla_system_tests::it::NEEDS;
        missing.is_empty() || self.some_will_do && (most_needs_nothing || missing.len() < self.needs.len())
    }
}
