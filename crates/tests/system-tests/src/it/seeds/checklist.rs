//! Collects the observations of each row and builds the result table.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Result, anyhow};

use super::rows::{self, Weight};
use crate::process;
use crate::tally::Tally;

/// One observation of a row.
enum Seen {
    Held(String),
    Differed { expected: String, seen: String },
    NotRun(String),
}

/// The overall result of a row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Holds,
    Differs,
    NotRun,
}

impl Outcome {
    fn name(self) -> &'static str {
        match self {
            Outcome::Holds => "holds",
            Outcome::Differs => "differs",
            Outcome::NotRun => "not run",
        }
    }
}

/// The observations of a run.
#[derive(Default)]
pub struct Checklist {
    seen: BTreeMap<&'static str, Vec<Seen>>,
    /// The tutorials that were skipped or aborted, by row id prefix, with the reason.
    gaps: Vec<(&'static str, Outcome, String)>,
}

impl Checklist {
    /// Runs a check of the space-separated rows `ids`, and records what it observed or how that differs from
    /// `expected`.
    pub fn row(&mut self, ids: &str, expected: &str, look: impl FnOnce() -> Result<String>) {
        let seen = look();
        match &seen {
            Ok(seen) => println!("ok    {ids} {expected}\n      {}", first_line(seen)),
            Err(error) => {
                println!("DIFF  {ids} {expected}\n      {}", format!("{error:#}").replace('\n', "\n      "))
            }
        }
        for id in ids.split(' ') {
            self.enter(
                id,
                match &seen {
                    Ok(seen) => Seen::Held(first_line(seen)),
                    Err(error) => Seen::Differed {
                        expected: expected.to_owned(),
                        seen: squeezed(&format!("{error:#}")),
                    },
                },
            );
        }
    }

    /// Records why the rows cannot be checked.
    pub fn not_run(&mut self, ids: &str, reason: &str) {
        println!("-     {ids} {reason}");
        for id in ids.split(' ') {
            self.enter(id, Seen::NotRun(reason.to_owned()));
        }
    }

    /// Records a tutorial that was skipped or aborted.
    pub fn gap(&mut self, tutorial: &'static str, broken: bool, reason: String) {
        println!("{} {tutorial}: {reason}", if broken { "FAIL " } else { "-    " });
        let outcome = if broken { Outcome::Differs } else { Outcome::NotRun };
        self.gaps.push((tutorial, outcome, reason));
    }

    fn enter(&mut self, id: &str, seen: Seen) {
        let (id, ..) = rows::all().find(|(known, ..)| *known == id).expect("SEEDS-1 a row of the list");
        self.seen.entry(id).or_default().push(seen);
    }

    /// Outcome and explanation of a row.
    fn outcome(&self, id: &str) -> (Outcome, String) {
        let Some(seen) = self.seen.get(id) else {
            let tutorial = id.split('-').next().unwrap_or_default();
            let gap = self.gaps.iter().find(|(gap, ..)| *gap == tutorial);
            // A row without its own tutorial's gap may be checked by another tutorial, so any gap explains
            // it.
            let gap = gap.or_else(|| self.gaps.first());
            return match gap {
                Some((_, outcome, reason)) => (*outcome, format!("not reached: {reason}")),
                None => (Outcome::Differs, "nothing in this run looked at it".to_owned()),
            };
        };
        let differences: Vec<String> = seen
            .iter()
            .filter_map(|seen| match seen {
                Seen::Differed { expected, seen } => Some(format!("expected: {expected}; seen: {seen}")),
                _ => None,
            })
            .collect();
        if !differences.is_empty() {
            return (Outcome::Differs, differences.join(" / "));
        }
        let reasons = seen.iter().filter_map(|seen| match seen {
            Seen::NotRun(reason) => Some(format!("(not run: {reason})")),
            _ => None,
        });
        let held: Vec<String> = seen
            .iter()
            .filter_map(|seen| match seen {
                Seen::Held(seen) => Some(seen.clone()),
                _ => None,
            })
            .collect();
        let reasons: Vec<String> = reasons.collect();
        match held.is_empty() {
            true => (Outcome::NotRun, reasons.join(" ")),
            false => {
                let mut text = held.join(" | ");
                if !reasons.is_empty() {
                    text.push_str(&format!(" {}", reasons.join(" ")));
                }
                (Outcome::Holds, text)
            }
        }
    }

    /// Prints the table, writes it to `target/system-tests/seeds/table.md` and adds every row to the tally. A
    /// P0 or P1 row that differs is a failure.
    pub fn close(&self, tally: &mut Tally) -> Result<PathBuf> {
        let mut lines = vec![
            "| Row | Weight | Outcome | What must happen | Seen |".to_owned(),
            "| --- | --- | --- | --- | --- |".to_owned(),
        ];
        let mut counts: BTreeMap<(Weight, Outcome), usize> = BTreeMap::new();
        println!();
        for (id, weight, what) in rows::all() {
            let (outcome, why) = self.outcome(id);
            *counts.entry((*weight, outcome)).or_default() += 1;
            lines.push(format!(
                "| {id} | {} | {} | {} | {} |",
                weight.name(),
                outcome.name(),
                cell(what, 200),
                cell(&why, 600)
            ));
            let left_out = outcome == Outcome::NotRun && !self.seen.contains_key(id);
            if left_out {
                continue;
            }
            println!("{id:<6} {:<2} {:<8} {what}", weight.name(), outcome.name());
            if outcome != Outcome::Holds {
                println!("                   {}", cell(&why, 300));
            }
            match outcome {
                Outcome::Holds => tally.count(1),
                Outcome::Differs if matches!(weight, Weight::P0 | Weight::P1) => {
                    tally.note(&format!("{id} {what}"), Err(anyhow!("{why}")));
                }
                Outcome::Differs | Outcome::NotRun => {}
            }
        }
        println!();
        lines.push(String::new());
        for outcome in [Outcome::Holds, Outcome::Differs, Outcome::NotRun] {
            let each: Vec<String> = [Weight::P0, Weight::P1, Weight::P2, Weight::Note]
                .into_iter()
                .map(|w| format!("{} {}", counts.get(&(w, outcome)).copied().unwrap_or(0), w.name()))
                .collect();
            let sum: usize = counts.iter().filter(|((_, o), _)| *o == outcome).map(|(_, n)| n).sum();
            let line = format!("{}: {sum} ({})", outcome.name(), each.join(", "));
            println!("{line}");
            lines.push(format!("{line}\n"));
        }
        let with =
            |outcome| counts.iter().filter(|((_, of), _)| *of == outcome).map(|(_, n)| n).sum::<usize>();
        let (holds, differs, all) = (with(Outcome::Holds), with(Outcome::Differs), rows::all().count());
        // A run of a single tutorial skips most rows and must not update the docs.
        if holds + differs > all * 9 / 10 {
            let found = format!(
                "{holds} of {all} rows and troubles of five tutorials hold, {differs} differ; the others cannot be tried"
            );
            crate::results::record_summary("it seeds", &found)?;
        }
        let file = process::target().join("system-tests/seeds/table.md");
        fs::create_dir_all(file.parent().expect("it has one"))?;
        fs::write(&file, lines.join("\n") + "\n")?;
        println!("the table: {}", file.display());
        Ok(file)
    }
}

/// Returns the first non-empty line.
fn first_line(text: &str) -> String {
    let line = text.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or("(nothing)");
    line.chars().take(200).collect()
}

/// Collapses all whitespace to single spaces.
fn squeezed(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn cell(text: &str, limit: usize) -> String {
    squeezed(text).replace('|', "\\|").chars().take(limit).collect()
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[test]
    fn a_row_holds_only_when_something_was_seen_and_nothing_differed() {
        let mut checklist = Checklist::default();
        checklist.row("S0-01 T-07", "a tree", || Ok("it is there".to_owned()));
        checklist.row("T-07", "a link", || bail!("it is broken"));
        checklist.not_run("S0-02", "no shell");
        let is =
            |checklist: &Checklist, id: &str, outcome| assert!(checklist.outcome(id).0 == outcome, "{id}");
        is(&checklist, "S0-01", Outcome::Holds);
        is(&checklist, "T-07", Outcome::Differs);
        is(&checklist, "S0-02", Outcome::NotRun);
        is(&checklist, "S3-01", Outcome::Differs);
        // The row may belong to a tutorial that was not selected.
        checklist.gap("S1", false, "left out".to_owned());
        is(&checklist, "S1-01", Outcome::NotRun);
        is(&checklist, "S3-01", Outcome::NotRun);
        is(&checklist, "T-07", Outcome::Differs);
    }
}
