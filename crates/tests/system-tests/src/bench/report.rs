//! Reports both systems' results with ratios and goals, on standard output and as JSON.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use serde_json::{Value, json};

use super::Scale;
use super::method::{Comparison, Results};
use crate::process;
use crate::server::System;

/// One system's results, in measurement order.
#[derive(Default)]
pub struct Figures {
    rows: Vec<(String, &'static str, f64)>,
    quiet: bool,
}

impl Figures {
    /// Returns a collector that does not print its results.
    pub fn quiet() -> Figures {
        Figures { rows: Vec::new(), quiet: true }
    }

    /// Records a result, and prints it unless this collector is quiet.
    pub fn put(&mut self, name: &str, unit: &'static str, value: f64) {
        if !self.quiet {
            println!("{name:<62} {:>14} {unit}", shown(value));
        }
        self.rows.push((name.to_owned(), unit, value));
    }

    pub fn into_rows(self) -> Vec<(String, &'static str, f64)> {
        self.rows
    }

    fn get(&self, name: &str) -> Option<f64> {
        self.rows.iter().find(|(n, _, _)| n == name).map(|(_, _, value)| *value)
    }
}

/// A performance goal.
enum Goal {
    /// Ottla's result is at most this fraction of Apache Kafka's.
    AtMost(f64),
    /// Ottla's result is at least this multiple of Apache Kafka's.
    AtLeast(f64),
    /// Ottla's result is at most this absolute value.
    Below(f64),
}

/// The goals as (name prefix, name suffix, goal). The first match applies.
const GOALS: &[(&str, &str, Goal)] = &[
    ("three nodes: share group: ", "rate", Goal::AtLeast(3.0)),
    ("three nodes: share group: ", "CPU", Goal::AtMost(0.25)),
    ("three nodes: produce ", "CPU", Goal::AtMost(0.125)),
    ("three nodes: produce ", "rate", Goal::AtLeast(3.0)),
    ("three nodes: rdkafka_performance ", "CPU", Goal::AtMost(0.125)),
    ("three nodes: rdkafka_performance ", "rate", Goal::AtLeast(3.0)),
    ("three nodes: end to end", "p99", Goal::AtMost(1.0 / 3.0)),
    ("three nodes: cold start", "", Goal::Below(500.0)),
    ("three nodes: RSS idle", "", Goal::Below(60.0)),
    ("three nodes: kill -9", "", Goal::Below(1000.0)),
    ("kafka-topics --help", "wall time", Goal::Below(10.0)),
    ("kafka-topics --describe", "wall time", Goal::Below(20.0)),
    ("compaction", "rate", Goal::AtLeast(3.0)),
    ("compaction", "CPU", Goal::AtMost(1.0 / 3.0)),
    ("compaction: ", "p99", Goal::AtMost(1.0)),
    ("TLS: produce ", "rate", Goal::AtLeast(2.0)),
    ("TLS: consume ", "rate", Goal::AtLeast(2.0)),
    ("TLS: minimal clients: ", "rate", Goal::AtLeast(2.0)),
    ("TLS, SASL and authorizer: RSS", "", Goal::Below(2.0)),
    ("ACLs: authorizer share", "", Goal::Below(3.0)),
    ("TLS: ", "broker CPU", Goal::AtMost(0.25)),
    ("TLS: ", "new connections", Goal::AtLeast(5.0)),
    ("SCRAM", "authentications", Goal::AtLeast(5.0)),
    ("classic group: ", " record", Goal::AtMost(0.5)),
    ("consumer group: ", " record", Goal::AtMost(0.5)),
    ("share group: ", " record", Goal::AtMost(0.5)),
    ("streams group: ", " record", Goal::AtMost(0.5)),
    ("share group: ", "rate", Goal::AtLeast(3.0)),
    ("share group: ", "CPU", Goal::AtMost(0.25)),
    ("kafka-con", "rate", Goal::AtLeast(2.0)),
    ("kafka-con", "CPU", Goal::AtMost(0.25)),
    ("produce ", "broker CPU", Goal::AtMost(0.25)),
    ("produce ", "rate", Goal::AtLeast(1.0)),
    ("rdkafka_performance ", "rate", Goal::AtLeast(3.0)),
    ("rdkafka_performance ", "broker CPU", Goal::AtMost(0.25)),
    ("consume 100 B", "broker CPU", Goal::AtMost(0.25)),
    ("consume 1024 B", "broker CPU", Goal::AtMost(0.5)),
    ("end to end", "p99", Goal::AtMost(1.0 / 3.0)),
    ("start to first response", "", Goal::Below(50.0)),
    ("start with ", "", Goal::Below(1000.0)),
    ("RSS idle", "", Goal::Below(15.0)),
    ("RSS per idle partition", "", Goal::Below(4.0)),
    ("RSS after load", "", Goal::Below(64.0)),
    ("idle CPU", "", Goal::Below(0.2)),
];

/// The results of both systems and of the baseline loop.
#[derive(Default)]
pub struct Report {
    sides: BTreeMap<&'static str, Figures>,
    floor: Option<Figures>,
    /// The results of the parts `paired` and `growth`.
    pub paired: Results,
}

/// One measurement for both systems.
pub struct Row {
    pub name: String,
    pub unit: &'static str,
    pub apache: Option<f64>,
    pub ottla: Option<f64>,
    /// The goal's description and whether it was met.
    pub goal: Option<(String, bool)>,
}

impl Report {
    pub fn put(&mut self, system: System, figures: Figures) {
        self.sides.entry(system.name()).or_default().rows.extend(figures.rows);
    }

    pub fn floor(&mut self, figures: Figures) {
        self.floor = Some(figures);
    }

    /// Returns all results in measurement order.
    pub fn rows(&self) -> Vec<Row> {
        let (apache, ottla) = (self.sides.get(System::Apache.name()), self.sides.get(System::Ottla.name()));
        let Some(names) = ottla.or(apache) else { return Vec::new() };
        let row = |(name, unit, _): &(String, &'static str, f64)| {
            let apache = apache.and_then(|f| f.get(name));
            let ottla = ottla.and_then(|f| f.get(name));
            Row { name: name.clone(), unit, apache, ottla, goal: goal(name, apache, ottla) }
        };
        let mut rows: Vec<Row> = names.rows.iter().map(row).collect();
        rows.extend(self.above_the_floor());
        rows
    }

    /// Returns Ottla's CPU time relative to the baseline loop for the same bytes.
    fn above_the_floor(&self) -> Vec<Row> {
        let Some(floor) = &self.floor else { return Vec::new() };
        let mut rows = Vec::new();
        for size in ["100 B", "1024 B"] {
            let Some(bare) = floor.get(&format!("baseline loop {size}: CPU")) else { continue };
            if let Some(side) = self.sides.get(System::Ottla.name()) {
                for acks in ["1", "all"] {
                    let Some(ours) = side.get(&format!("produce {size} acks={acks}: broker CPU")) else {
                        continue;
                    };
                    rows.push(Row {
                        name: format!("produce {size} acks={acks}: CPU relative to the baseline loop"),
                        unit: "times",
                        apache: None,
                        ottla: Some(ours / bare),
                        goal: Some(("at most 1.5".to_owned(), ours / bare <= 1.5)),
                    });
                }
            }
        }
        rows
    }

    /// Prints the results as a table.
    pub fn print(&self) {
        println!("\n{:<62} {:>12} {:>12} {:>8}  goal", "", "Apache Kafka", "Ottla", "ratio");
        for row in self.rows() {
            let figure = |value: Option<f64>| value.map_or("-".to_owned(), shown);
            let ratio = match (row.apache, row.ottla) {
                (Some(apache), Some(ottla)) if apache > 0.0 => format!("{:.3}", ottla / apache),
                _ => "-".to_owned(),
            };
            let goal = row.goal.map_or(String::new(), |(goal, reached)| {
                format!("{goal}{}", if reached { ", reached" } else { ", NOT REACHED" })
            });
            let name = format!("{} ({})", row.name, row.unit);
            println!("{name:<62} {:>12} {:>12} {ratio:>8}  {goal}", figure(row.apache), figure(row.ottla));
        }
    }

    /// Saves the results as `target/bench/TIMESTAMP-COMMIT.json` and as `last.json`.
    pub fn save(&self, scale: Scale) -> Result<()> {
        let (commit, date) =
            (say("git", &["rev-parse", "--short", "HEAD"]), say("date", &["-u", "+%Y-%m-%dT%H:%MZ"]));
        let rows: Vec<Value> = self
            .rows()
            .into_iter()
            .map(|row| {
                let (goal, reached) =
                    row.goal.map_or((Value::Null, Value::Null), |(g, r)| (json!(g), json!(r)));
                json!({
                    "figure": row.name, "unit": row.unit, "apache": row.apache, "ottla": row.ottla,
                    "goal": goal, "reached": reached,
                })
            })
            .collect();
        let floor: Vec<Value> =
            self.floor.iter().flat_map(|f| &f.rows).map(|(n, u, v)| json!([n, u, v])).collect();
        let comparison = |Comparison { table, name, values, ratio, range, runs }: &Comparison| {
            json!({
                "figure": name, "sides": table.columns(), "values": values, "ratio": ratio, "range": range,
                "runs": runs,
            })
        };
        let all = json!({
            "date": date,
            "commit": commit,
            "changed": !say("git", &["status", "--porcelain", "--untracked-files=no"]).is_empty(),
            "cores": std::thread::available_parallelism().map_or(0, usize::from),
            "records": scale.records,
            "peer": "Apache Kafka 4.3.1, warm",
            "figures": rows,
            "comparisons": self.paired.comparisons.iter().map(comparison).collect::<Vec<_>>(),
            "bare_loop": floor,
        });
        let dir = process::target().join("bench");
        fs::create_dir_all(&dir)?;
        let seconds = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
        let text = serde_json::to_string_pretty(&all)? + "\n";
        let file = dir.join(format!("{seconds}-{commit}.json"));
        fs::write(&file, &text)?;
        fs::write(dir.join("last.json"), text)?;
        println!("\nsaved as {}", file.display());
        Ok(())
    }
}

fn goal(name: &str, apache: Option<f64>, ottla: Option<f64>) -> Option<(String, bool)> {
    let fits = |(begin, end, _): &&(&str, &str, Goal)| name.starts_with(begin) && name.ends_with(end);
    let (_, _, goal) = GOALS.iter().find(fits)?;
    let ours = ottla?;
    Some(match goal {
        Goal::AtMost(part) => {
            (format!("ratio at most {part:.2}"), apache.is_some_and(|theirs| ours <= theirs * part))
        }
        Goal::AtLeast(times) => {
            (format!("ratio at least {times:.0}"), apache.is_some_and(|theirs| ours >= theirs * times))
        }
        Goal::Below(bound) => (format!("at most {bound}"), ours <= *bound),
    })
}

fn say(program: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(process::root());
    process::checked(&mut command, Duration::from_secs(20)).map_or(String::new(), |t| t.trim().to_owned())
}

/// Formats a value with fewer decimals the larger it is.
pub fn shown(value: f64) -> String {
    match value.abs() {
        v if v >= 1000.0 => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goals_are_met_or_not() {
        let reached =
            |name: &str, apache: f64, ottla: f64| goal(name, Some(apache), Some(ottla)).map(|(_, r)| r);
        assert_eq!(reached("produce 100 B acks=1: broker CPU", 1.0, 0.25), Some(true));
        assert_eq!(reached("produce 100 B acks=1: broker CPU", 1.0, 0.26), Some(false));
        assert_eq!(reached("rdkafka_performance 100 B acks=1: rate", 100.0, 290.0), Some(false));
        assert_eq!(reached("end to end: p99", 9.0, 3.0), Some(true));
        assert_eq!(reached("end to end: p99.9", 9.0, 9.0), None);
        assert_eq!(reached("start to first response", 3000.0, 51.0), Some(false));
        assert_eq!(reached("consume 100 B: rate", 1.0, 1.0), None);
    }
}
