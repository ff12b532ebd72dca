//! Java and librdkafka producers and group members that run while nodes are swapped.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::programs::{self, ClientConfig, Java, Librdkafka, Program};
use crate::cluster::nodes::Nodes;
use crate::process;

/// How long records may take to reach each group, allowing for JVM startup and node swaps.
const LIMIT: Duration = Duration::from_secs(180);
/// What they write to and read.
pub(super) const TOPIC: &str = "moved";

/// Producers and group members of both client libraries.
pub(super) struct Load {
    dir: PathBuf,
    java: Program,
    librdkafka: Librdkafka,
    java_member: Program,
    librdkafka_member: Program,
    client_config: ClientConfig,
}

impl Load {
    /// Starts the clients. `client_configs` are the settings of the Java producer, the Java member and librdkafka.
    pub(super) fn start(nodes: &Nodes, java: &Java, client_configs: [&ClientConfig; 3]) -> Result<Load> {
        let dir = nodes.dir().to_path_buf();
        let [producer, member, librdkafka] = client_configs.map(ClientConfig::clone);
        let file = |name: &str| dir.join(name).display().to_string();
        let produce = java.command(producer, &["produce", TOPIC, "java", &file("java.book")]);
        let consume =
            java.command(member, &["consume", TOPIC, "java-group", &file("member.book"), "classic"]);
        let mut load = Load {
            java: Program::start(&dir, "java-producer", produce)?,
            librdkafka: Librdkafka::produce(&dir, librdkafka.clone(), TOPIC, "librdkafka")?,
            java_member: Program::start(&dir, "java-member", consume)?,
            librdkafka_member: programs::librdkafka_member(
                &dir,
                librdkafka.clone(),
                TOPIC,
                "librdkafka-group",
            )?,
            client_config: librdkafka,
            dir,
        };
        load.goes_on()?;
        Ok(load)
    }

    fn member_book(&self) -> String {
        process::read_log(&self.dir.join("member.book"))
    }

    /// Waits until both groups receive new records from both producers.
    pub(super) fn goes_on(&mut self) -> Result<()> {
        let count = |book: &str, tag: &str| book.lines().filter(|l| l.contains(tag)).count();
        let seen = |load: &Load| -> Vec<usize> {
            let (one, other) = (load.member_book(), load.librdkafka_member.output());
            let tags = [" java:", " librdkafka:"];
            [&one, &other].iter().flat_map(|book| tags.map(|tag| count(book, tag))).collect()
        };
        let before = seen(self);
        programs::until("given records of both producers to both groups", LIMIT, || {
            self.java.works()?;
            self.librdkafka.works()?;
            self.java_member.works()?;
            self.librdkafka_member.works()?;
            Ok(seen(self).iter().zip(&before).all(|(now, then)| *now >= then + 30))
        })
    }

    /// Stops the clients. Checks that every acknowledged record is in the log once and in order, and was
    /// delivered to each group.
    pub(super) fn end(self, clean: bool) -> Result<()> {
        let output = self.java.end(false).context("the Java producer")?;
        let fed = self.librdkafka.end().context("librdkafka's producer")?;
        ensure!(output.contains(" failed 0 "), "the Java producer: {output}");
        let book = programs::acknowledged(&self.dir.join("java.book"))?;
        ensure!(output.starts_with(&format!("sent {} acknowledged {} ", book.len(), book.len())), "{output}");

        let all = programs::read_all(self.client_config, TOPIC)?;
        for (number, partition, offset) in &book {
            let value = format!("java:{number}");
            let places = all.get(&value).with_context(|| format!("'{value}' is lost"))?;
            ensure!(
                places == &[(*partition, *offset)],
                "'{value}', acknowledged at {partition} {offset}: {places:?}"
            );
        }
        for number in 0..fed {
            let value = format!("librdkafka:{number}");
            let places = all.get(&value).with_context(|| format!("'{value}' is lost"))?;
            ensure!(places.len() == 1, "'{value}' is at {places:?}");
        }
        ensure!(all.len() == book.len() + fed, "{} values, {} written", all.len(), book.len() + fed);
        in_order(&all)?;

        // The members may still be consuming the last records.
        let wanted = all.len();
        let member = |load: &PathBuf| programs::given(&process::read_log(&load.join("member.book")));
        programs::until("given everything to both groups", LIMIT, || {
            let (one, other) = (member(&self.dir), programs::given(&self.librdkafka_member.output()));
            ensure!(one.len() >= wanted, "the Java group was given {} of {wanted}", one.len());
            ensure!(other.len() >= wanted, "librdkafka's group was given {} of {wanted}", other.len());
            Ok(true)
        })?;
        let java_says = self.java_member.end(false).context("the Java member")?;
        self.librdkafka_member.end(true).context("librdkafka's member")?;
        let doubled = member(&self.dir).values().filter(|n| **n > 1).count();
        // It commits after every poll, so there are no duplicates unless a node was killed.
        ensure!(doubled == 0 || !clean, "the Java group was given {doubled} records twice");
        println!(
            "      java: {}; librdkafka: {fed}; {}; {doubled} delivered twice",
            output.trim(),
            java_says.trim()
        );
        Ok(())
    }
}

/// In each partition the numbers of each producer rise.
fn in_order(all: &HashMap<String, Vec<(i32, i64)>>) -> Result<()> {
    let mut rows: Vec<(&str, i32, i64, u64)> = Vec::new();
    for (value, places) in all {
        let (tag, number) = value.split_once(':').with_context(|| format!("'{value}' is nobody's"))?;
        rows.extend(places.iter().map(|(p, o)| (tag, *p, *o, number.parse().unwrap_or(u64::MAX))));
    }
    rows.sort_unstable();
    for pair in rows.windows(2) {
        let [(tag, p, o, n), (next_tag, next_p, _, next_n)] = pair else { continue };
        let rises = tag != next_tag || p != next_p || n < next_n;
        ensure!(rises, "partition {p}: {tag}:{n} at {o} and then {tag}:{next_n}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reordering_is_detected() {
        let all = |rows: &[(&str, i32, i64)]| -> HashMap<String, Vec<(i32, i64)>> {
            rows.iter().map(|(v, p, o)| ((*v).to_owned(), vec![(*p, *o)])).collect()
        };
        assert!(in_order(&all(&[("a:1", 0, 0), ("b:0", 0, 1), ("a:2", 0, 2), ("a:0", 1, 9)])).is_ok());
        assert!(in_order(&all(&[("a:2", 0, 0), ("a:1", 0, 1)])).is_err());
    }
}
