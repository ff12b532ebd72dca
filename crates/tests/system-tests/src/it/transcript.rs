//! Sends one script of requests to Apache Kafka and to the node under test, and compares the responses and
//! the records that the coordinators write.

use std::collections::HashMap;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use crate::peers::{self, Jars};
use crate::process;
use crate::programs::{Java, dumped_record};
use crate::server::{Server, Site, System};

const LIMIT: Duration = Duration::from_secs(180);

/// Record types that are written once per member, in Java's map order.
const OF_ALL_MEMBERS: [&str; 3] = ["7", "13", "21"];

/// A request script, the node settings it needs and the topics to compare afterwards.
pub struct Script {
    /// The class in `programs/groups/`. It is run with the argument `script`.
    pub class: &'static str,
    pub jars: fn() -> Result<Jars>,
    pub settings: &'static [(&'static str, &'static str)],
    /// The single-partition coordinator topics, each with its `kafka-dump-log` decoder option.
    pub topics: &'static [(&'static str, &'static str)],
}

/// A broker's responses and the records it wrote.
struct Transcript {
    answers: Vec<String>,
    records: Vec<String>,
}

impl Script {
    /// Runs the script against both nodes concurrently and compares the results.
    pub fn compare(&self, system: System) -> Result<()> {
        let release = peers::install()?;
        let java = Java::with((self.jars)()?, "groups", self.class)?;
        let (apache, tested) = (self.start(System::Apache, "apache")?, self.start(system, "tested")?);
        let record = |(site, server): (Site, Server)| self.record(&site, server, &java, &release);
        let (theirs, ours) = thread::scope(|scope| {
            let theirs = scope.spawn(|| record(apache));
            let ours = record(tested);
            (theirs.join(), ours)
        });
        let (theirs, ours) = (theirs.map_err(|_| anyhow!("the script to Apache Kafka panicked"))??, ours?);
        same("answer", &theirs.answers, &ours.answers)?;
        same("record", &theirs.records, &ours.records)?;
        println!("      {} answers, {} records", ours.answers.len(), ours.records.len());
        Ok(())
    }

    fn start(&self, system: System, name: &str) -> Result<(Site, Server)> {
        let site = Site::fresh(&format!("{}-{name}", self.class.to_lowercase()))?.brief();
        let site = self.settings.iter().fold(site, |site, (key, value)| site.with(key, *value));
        // By default Ottla gives a waiting member a different heartbeat interval than Kafka does.
        let site = site.with("ottla.early.heartbeat.enable", "false");
        let server = Server::start(system, &site)?;
        Ok((site, server))
    }

    fn record(&self, site: &Site, server: Server, java: &Java, release: &Jars) -> Result<Transcript> {
        let output = process::checked(&mut java.command(&site.bootstrap(), &["script"]), LIMIT);
        server.stop()?;
        let output = output?;
        fs::write(site.dir.join("answers"), &output)?;
        let (mut names, mut answers) = (HashMap::new(), Vec::new());
        for line in output.lines() {
            match line.strip_prefix("name ").and_then(|rest| rest.split_once(' ')) {
                Some((id, word)) => drop(names.insert(id.to_owned(), word.to_owned())),
                None => answers.push(line.to_owned()),
            }
        }
        let named =
            |line: &str| names.iter().fold(line.to_owned(), |line, (id, word)| line.replace(id, word));
        let mut records = Vec::new();
        for (topic, decoder) in self.topics {
            let log = site.data().join(format!("{topic}-0/00000000000000000000.log"));
            let mut tool = peers::quick_tool(release, "kafka-dump-log")?;
            tool.args([decoder, "--files"]).arg(log);
            let dumped = process::checked(&mut tool, LIMIT)?;
            fs::write(site.dir.join(format!("{topic}.dump")), &dumped)?;
            let dumped: Vec<String> = dumped.lines().map(named).collect();
            records.extend(timeless(dumped.iter().filter_map(|line| dumped_record(line)))?);
        }
        Ok(Transcript { answers: answers.iter().map(|line| named(line)).collect(), records })
    }
}

fn same(what: &str, theirs: &[String], ours: &[String]) -> Result<()> {
    for at in 0..theirs.len().max(ours.len()) {
        let nothing = "nothing".to_owned();
        let (theirs, ours) = (theirs.get(at).unwrap_or(&nothing), ours.get(at).unwrap_or(&nothing));
        ensure!(theirs == ours, "{what} {at}:\n  Apache Kafka: {theirs}\n  under test:   {ours}");
    }
    Ok(())
}

/// Normalizes what depends on timing or on Java's map order: timestamps become `now`, topic hashes (of random
/// ids) are numbered, and records written for several members together are sorted.
fn timeless<'a>(records: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Vec<String>> {
    let mut hashes = Vec::new();
    let mut runs: Vec<((String, bool), Vec<String>)> = Vec::new();
    for (key, payload) in records {
        let kind = match &serde_json::from_str::<Value>(key)?["type"] {
            Value::String(kind) => kind.clone(),
            kind => kind.to_string(),
        };
        let shown = match payload {
            "<DELETE>" => payload.to_owned(),
            _ => {
                let mut payload = serde_json::from_str(payload).with_context(|| payload.to_owned())?;
                settle(&mut payload, &mut hashes);
                payload.to_string()
            }
        };
        let (is_gone, line) = (payload == "<DELETE>", format!("{key} {shown}"));
        let is_of_all = is_gone || OF_ALL_MEMBERS.contains(&&*kind);
        match runs.last_mut().filter(|(of, _)| is_of_all && *of == (kind.clone(), is_gone)) {
            Some((_, run)) => run.push(line),
            None => runs.push(((kind, is_gone), vec![line])),
        }
    }
    runs.iter_mut().for_each(|(_, run)| run.sort());
    Ok(runs.into_iter().flat_map(|(_, run)| run).collect())
}

fn settle(value: &mut Value, hashes: &mut Vec<Value>) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(|item| settle(item, hashes));
            if items.first().is_some_and(|item| item.get("topicId").is_some()) {
                items.sort_by_key(Value::to_string);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                let is_time = name.to_lowercase().ends_with("timestamp") || name == "version";
                if is_time && field.as_i64().is_some_and(|number| number > 0) {
                    *field = "now".into();
                } else if name == "metadataHash" {
                    let known = hashes.iter().position(|hash| hash == field).unwrap_or_else(|| {
                        hashes.push(field.clone());
                        hashes.len() - 1
                    });
                    *field = known.into();
                } else {
                    settle(field, hashes);
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timing_dependent_fields_are_normalized() {
        let lines = [
            "| offset: 3 headerKeys: [] key: {\"type\":\"6\"} payload: {\"version\":\"0\",\"data\":{\"assignmentTimestamp\":17}}",
            "| offset: 4 key: {\"type\":\"8\",\"m\":2} payload: <DELETE>",
            "| offset: 5 key: {\"type\":\"8\",\"m\":1} payload: <DELETE>",
            "| offset: 6 key: {\"type\":\"3\"} payload: {\"version\":\"0\",\"data\":{\"metadataHash\":-9}}",
        ];
        assert_eq!(
            timeless(lines.into_iter().filter_map(dumped_record)).unwrap(),
            [
                "{\"type\":\"6\"} {\"version\":\"0\",\"data\":{\"assignmentTimestamp\":\"now\"}}",
                "{\"type\":\"8\",\"m\":1} <DELETE>",
                "{\"type\":\"8\",\"m\":2} <DELETE>",
                "{\"type\":\"3\"} {\"version\":\"0\",\"data\":{\"metadataHash\":0}}",
            ]
        );
        assert_eq!(dumped_record("baseOffset: 0 lastOffset: 1"), None);
    }
}
