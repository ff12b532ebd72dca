//! Kills a group's coordinator while three client libraries, spanning twelve years, produce and consume. No
//! acknowledged record may be lost, every record below a committed offset must have been delivered, and no
//! client is restarted or reconfigured.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::nodes::{Nodes, Shape, Voters};
use super::wire;
use crate::clients::python;
use crate::machine::Need;
use crate::process;
use crate::programs::{self, Java, Program};
use crate::server::System;
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::OlderPython, Need::Python, Need::Kcat];

const TOPIC: &str = "orders";
const OFFSETS: &str = "__consumer_offsets";
/// The number of records that every group must receive between two events.
const SOME: usize = 300;
/// Apache Kafka fences a broker after nine seconds, and its clients may need as long again.
const GOES_ON: Duration = Duration::from_secs(90);
/// The group with members of two libraries.
const TOGETHER: &str = "together";

/// `cluster-coordinator`.
pub fn run(tally: &mut Tally, system: System) {
    tally
        .check("kill -9 of every group's coordinator, with three client libraries running", || kills(system));
    tally.check("kill -9 of the only controller: leaders and groups go on without it", || {
        without_controller(system)
    });
}

/// The programs: one client library each.
struct Makers {
    java: Java,
    old: PathBuf,
    new: PathBuf,
}

impl Makers {
    fn new() -> Result<Makers> {
        let find = |need: Need| need.find().with_context(|| format!("lacking: {}", need.how()));
        let old = python::older_environment(&find(Need::OlderPython)?)?;
        let new = python::newest_environment(&find(Need::Python)?)?;
        Ok(Makers { java: Java::new()?, old, new })
    }

    fn command(&self, maker: &str, bootstrap: &str, words: &[&str]) -> Command {
        let (python, script) = match maker {
            "java" => return self.java.command(bootstrap, words),
            "old" => (&self.old, "old.py"),
            _ => (&self.new, "new.py"),
        };
        let mut command = Command::new(python);
        command
            .arg("-B")
            .arg(process::root().join("crates/tests/system-tests/programs/failover").join(script));
        command.arg(bootstrap).args(words);
        command
    }
}

const MAKERS: [(&str, &str); 3] =
    [("old", "kafka-python"), ("new", "confluent-kafka"), ("java", "Java client")];

/// A client program and its journal file.
struct JournaledClient {
    maker: &'static str,
    /// The group of a member, the tag of a producer.
    name: String,
    program: Program,
    book: PathBuf,
}

/// All running producers and consumers.
struct Crowd {
    dir: PathBuf,
    producers: Vec<JournaledClient>,
    members: Vec<JournaledClient>,
}

impl Crowd {
    fn start(nodes: &Nodes, makers: &Makers) -> Result<Crowd> {
        let dir = nodes.dir().to_owned();
        let bootstrap = nodes.bootstrap();
        let mut crowd = Crowd { dir: dir.clone(), producers: Vec::new(), members: Vec::new() };
        for (maker, _) in MAKERS {
            let book = dir.join(format!("{maker}-producer.book"));
            let words = ["produce", TOPIC, maker, &shown(&book)];
            let command = makers.command(maker, &bootstrap, &words);
            let program = Program::start(&dir, &format!("{maker}-producer"), command)?;
            crowd.producers.push(JournaledClient { maker, name: maker.to_owned(), program, book });
        }
        let own = MAKERS.iter().map(|(maker, _)| (*maker, format!("group-{maker}")));
        let together = ["old", "new"].map(|maker| (maker, TOGETHER.to_owned()));
        for (maker, group) in own.chain(together) {
            let name = format!("{group}-{maker}");
            let book = dir.join(format!("{name}.book"));
            let mut words = vec!["consume".to_owned(), TOPIC.to_owned(), group.clone(), shown(&book)];
            words.extend((maker == "java").then(|| "classic".to_owned()));
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let program = Program::start(&dir, &name, makers.command(maker, &bootstrap, &words))?;
            crowd.members.push(JournaledClient { maker, name: group, program, book });
        }
        Ok(crowd)
    }

    fn groups(&self) -> Vec<String> {
        let mut groups: Vec<String> = self.members.iter().map(|m| m.name.clone()).collect();
        groups.dedup();
        groups
    }

    /// Returns the (partition, offset) pairs that each group has received.
    fn given(&self) -> BTreeMap<String, HashSet<(i32, i64)>> {
        let mut all: BTreeMap<String, HashSet<(i32, i64)>> = BTreeMap::new();
        for member in &self.members {
            all.entry(member.name.clone()).or_default().extend(Book::read(&member.book).given.keys());
        }
        all
    }

    /// Waits until every producer and every group makes progress.
    fn goes_on(&mut self) -> Result<()> {
        let before = self.given();
        let acknowledged = |client: &JournaledClient| fs::metadata(&client.book).map_or(0, |m| m.len());
        let written: Vec<u64> = self.producers.iter().map(acknowledged).collect();
        programs::until("every group and producer going on", GOES_ON, || {
            for client in self.producers.iter_mut().chain(&mut self.members) {
                client.program.works()?;
            }
            let now = self.given();
            let slow = now
                .iter()
                .find(|(group, places)| places.len() < before.get(*group).map_or(0, HashSet::len) + SOME);
            if let Some((group, places)) = slow {
                bail!("{group} was given {} records and no more", places.len());
            }
            let mute = self.producers.iter().zip(&written).find(|(p, before)| acknowledged(p) <= **before);
            match mute {
                Some((producer, _)) => bail!("the {} producer has no more acknowledgements", producer.maker),
                None => Ok(true),
            }
        })
    }

    /// Stops all clients and verifies their journals.
    fn verify(self, nodes: &Nodes) -> Result<()> {
        let bootstrap = nodes.bootstrap();
        let mut silences = Vec::new();
        let mut acknowledged: HashMap<String, (i32, i64)> = HashMap::new();
        for producer in self.producers {
            let output = producer.program.end(false)?;
            silences.push(format!("{} producer {}", name_of(producer.maker), silence(&output)?));
            for (number, partition, offset) in programs::acknowledged(&producer.book)? {
                acknowledged.insert(format!("{}:{number}", producer.name), (partition, offset));
            }
        }
        let log = programs::read_all(&bootstrap, TOPIC)?;
        for (value, place) in &acknowledged {
            let found =
                log.get(value).with_context(|| format!("'{value}' is lost: acknowledged at {place:?}"))?;
            ensure!(found.contains(place), "'{value}' was acknowledged at {place:?} but is at {found:?}");
            // kafka-python is not idempotent and may write duplicates.
            let once = found.len() == 1 || value.starts_with("old:");
            ensure!(once, "'{value}' of an idempotent producer is at {found:?}");
        }
        let everything: HashSet<(i32, i64)> = log.values().flatten().copied().collect();
        let all_given = |books: &[PathBuf]| {
            let given: HashSet<(i32, i64)> =
                books.iter().flat_map(|book| Book::read(book).given.into_keys()).collect();
            everything.difference(&given).count()
        };
        let mut books: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
        for member in &self.members {
            books.entry(member.name.clone()).or_default().push(member.book.clone());
        }
        programs::until("all groups given everything", GOES_ON, || {
            match books.iter().find(|(_, books)| all_given(books) > 0) {
                Some((group, books)) => bail!("{group} lacks {} records", all_given(books)),
                None => Ok(true),
            }
        })?;
        for member in self.members {
            let output = member.program.end(false)?;
            silences.push(format!(
                "{} member of {} {}",
                name_of(member.maker),
                member.name,
                silence(&output)?
            ));
        }
        let mut twice = 0;
        for (group, books) in &books {
            twice += at_least_once(group, books, &everything)?;
        }
        lags(&bootstrap, &books.keys().cloned().collect::<Vec<_>>())?;
        println!(
            "      {} acknowledged and read back; delivered twice: {twice}; longest silences:",
            acknowledged.len()
        );
        for line in silences {
            println!("        {line} ms");
        }
        nodes.no_panic()
    }
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

fn name_of(maker: &str) -> &'static str {
    MAKERS.iter().find(|(short, _)| *short == maker).map_or("?", |(_, name)| name)
}

/// Returns the number after the last `silence` in a client's output.
fn silence(output: &str) -> Result<&str> {
    let (_, rest) = output.rsplit_once("silence ").with_context(|| format!("no silence in '{output}'"))?;
    Ok(rest.trim())
}

/// A consumer's parsed journal.
#[derive(Default)]
struct Book {
    /// The number of deliveries of each (partition, offset).
    given: HashMap<(i32, i64), usize>,
    /// The highest offset that was committed in each partition.
    committed: HashMap<i32, i64>,
}

impl Book {
    fn read(path: &Path) -> Book {
        let text = process::read_log(path);
        Book::of(&text)
    }

    /// Parses a journal. An incomplete last line is skipped.
    fn of(text: &str) -> Book {
        let mut book = Book::default();
        for line in text[..text.rfind('\n').map_or(0, |at| at + 1)].lines() {
            let words: Vec<&str> = line.splitn(3, ' ').collect();
            let [first, second, third] = words[..] else { continue };
            if first == "committed" {
                let (Ok(partition), Ok(offset)) = (second.parse(), third.parse()) else { continue };
                let highest = book.committed.entry(partition).or_insert(offset);
                *highest = offset.max(*highest);
            } else if let (Ok(partition), Ok(offset)) = (first.parse(), second.parse()) {
                *book.given.entry((partition, offset)).or_insert(0) += 1;
            }
        }
        book
    }
}

/// Checks that every record below a committed offset was delivered. Returns how many were delivered more than
/// once.
fn at_least_once(group: &str, books: &[PathBuf], everything: &HashSet<(i32, i64)>) -> Result<usize> {
    let mut all = Book::default();
    for book in books.iter().map(|book| Book::read(book)) {
        for (place, count) in book.given {
            *all.given.entry(place).or_insert(0) += count;
        }
        for (partition, offset) in book.committed {
            let highest = all.committed.entry(partition).or_insert(offset);
            *highest = offset.max(*highest);
        }
    }
    ensure!(!all.committed.is_empty(), "{group} has committed nothing");
    missed(group, &all, everything)?;
    Ok(all.given.values().filter(|count| **count > 1).count())
}

fn missed(group: &str, book: &Book, everything: &HashSet<(i32, i64)>) -> Result<()> {
    for place @ (partition, offset) in everything {
        let below = book.committed.get(partition).is_some_and(|committed| offset < committed);
        ensure!(
            !below || book.given.contains_key(place),
            "{group} committed past {place:?} and was not given it"
        );
    }
    Ok(())
}

/// Checks that `kafka-consumer-groups` prints a complete and consistent table, even with dead bootstrap
/// servers.
fn lags(bootstrap: &str, groups: &[String]) -> Result<()> {
    for group in groups {
        let arguments = ["--bootstrap-server", bootstrap, "--describe", "--group", group];
        let text = programs::tool("kafka-consumer-groups", &arguments)?;
        let rows: Vec<Vec<&str>> = text
            .lines()
            .filter(|line| line.starts_with(group.as_str()))
            .map(|line| line.split_whitespace().collect())
            .collect();
        ensure!(rows.len() == 3, "three partitions of {group}: {text}");
        for row in rows {
            let figure = |at: usize| -> Result<i64> { Ok(row.get(at).context("a figure")?.parse()?) };
            let (current, end, lag) = (figure(3)?, figure(4)?, figure(5)?);
            ensure!(lag == end - current, "a lag of {lag} in {row:?}");
        }
    }
    Ok(())
}

fn kills(system: System) -> Result<()> {
    let makers = Makers::new()?;
    let mut nodes = Nodes::make(system, "cluster-coordinator", Shape::Combined(3), Voters::Static)?;
    nodes.start_and_wait()?;
    nodes.create_in_sync(TOPIC, 3, 3)?;
    let mut crowd = Crowd::start(&nodes, &makers)?;
    crowd.goes_on().context("before any fault")?;
    nodes.whole(OFFSETS)?;
    let mut hit = Vec::new();
    for group in crowd.groups() {
        let id = coordinator(&nodes, &group)?;
        hit.push(id);
        nodes.kill(id)?;
        crowd
            .goes_on()
            .with_context(|| format!("after node {id}, the coordinator of {group}, was killed"))?;
        // The dead node must leave the ISR but remain a replica.
        programs::until("an ISR without the dead", GOES_ON, || {
            let view = nodes.view()?;
            let mine: Vec<_> = view.partitions.iter().filter(|((topic, _), _)| topic == TOPIC).collect();
            ensure!(mine.iter().all(|(_, p)| p.replicas.len() == 3), "three replicas: {mine:?}");
            Ok(mine.iter().all(|(_, p)| p.leader != id && !p.isr.contains(&id)))
        })?;
        if hit.len() == 1 {
            lags(&nodes.bootstrap(), &crowd.groups()).context("with a dead server in the list")?;
        }
        nodes.rejoin(id, TOPIC)?;
        nodes.whole(OFFSETS)?;
    }
    // Restore the preferred leaders immediately.
    let bootstrap = nodes.bootstrap();
    programs::elect_preferred(&bootstrap)?;
    programs::until("led by the preferred", GOES_ON, || {
        Ok(nodes.view()?.partitions.values().all(|p| p.leader == p.replicas[0]))
    })?;
    crowd.goes_on().context("after the preferred election")?;
    println!("      coordinators killed: {hit:?}; books in {}", crowd.dir.display());
    crowd.verify(&nodes)
}

fn coordinator(nodes: &Nodes, group: &str) -> Result<i32> {
    let mut found = None;
    programs::until("a coordinator", GOES_ON, || {
        found = nodes.ports().iter().find_map(|port| wire::coordinator(*port, group).ok());
        Ok(found.is_some())
    })?;
    found.context("a coordinator")
}

fn without_controller(system: System) -> Result<()> {
    let makers = Makers::new()?;
    let mut nodes = Nodes::make(system, "cluster-only-controller", Shape::Split(2, 1), Voters::Static)?;
    nodes.start_and_wait()?;
    nodes.create_topic(TOPIC, 3, 2)?;
    let mut crowd = Crowd::start(&nodes, &makers)?;
    crowd.goes_on().context("before any fault")?;
    let controller = nodes.controller()?;
    nodes.kill(controller)?;
    crowd.goes_on().context("without a controller")?;
    let answer = wire::create_topic(nodes.ports()[0], "meanwhile", 1, 2);
    ensure!(!matches!(answer, Ok(0)), "a topic was created without a controller");
    crowd.goes_on().context("without a controller, and after a topic was asked for")?;
    nodes.start(controller)?;
    programs::until("a controller again", GOES_ON, || {
        Ok(matches!(wire::create_topic(nodes.ports()[0], "afterwards", 1, 2)?, 0 | 36))
    })?;
    crowd.goes_on().context("with the controller again")?;
    crowd.verify(&nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_but_undelivered_records_are_detected() {
        let book = Book::of("0 0 a\n0 1 b\ncommitted 0 2\n1 0 c\n0 2 d\n0 2 d\ncommitted 0 1\n0 3");
        assert_eq!(book.committed[&0], 2);
        assert_eq!(book.given[&(0, 2)], 2);
        assert!(!book.given.contains_key(&(0, 3)), "a line that is under way");
        let all = |places: &[(i32, i64)]| places.iter().copied().collect::<HashSet<_>>();
        assert!(missed("g", &book, &all(&[(0, 0), (0, 1), (0, 2), (0, 7), (1, 4)])).is_ok());
        let short = Book::of("0 0 a\ncommitted 0 2\n");
        assert!(missed("g", &short, &all(&[(0, 0), (0, 1)])).is_err());
    }

    #[test]
    fn the_last_silence_counts() {
        assert_eq!(silence("sent 5 acknowledged 5 failed 0 silence 812\n").expect("one"), "812");
        assert!(silence("nothing").is_err());
    }
}
