//! Dead-letter queues of share groups (KIP-1191): leaders of both implementations must write the same records
//! for rejected messages.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{A, HEAP, O, QUICK, kind, programs};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::machine::Need;
use crate::peers;
use crate::process;
use crate::tally::Tally;

const TOPIC: &str = "orders";
const QUEUE: &str = "dlq.orders";
const GROUP: &str = "workers";
const PARTITIONS: i32 = 3;
const RECORDS: usize = 20;
const LIMIT: Duration = Duration::from_secs(90);

/// Runs the check, which needs Apache Kafka 4.4 or later.
pub fn run(tally: &mut Tally) {
    if peers::newer().is_none() {
        println!("      left out: only KAFKA_VERSION=4.4.0 has dead-letter queues");
        return;
    }
    tally.check("rejected records reach the queue, whichever implementation leads their partition", rejected);
}

fn rejected() -> Result<()> {
    let settings = [QUICK, &[("errors.deadletterqueue.auto.create.topics.enable", "true")]].concat();
    let shape = Shape::Combined(3);
    let mut nodes =
        Nodes::of_kinds(&[A, O, O], HEAP, "mixed-dead-letters", shape, Voters::Static, &settings)?;
    nodes.start_and_wait()?;
    let bootstrap = nodes.bootstrap();
    nodes.create_in_sync(TOPIC, PARTITIONS, 3)?;
    let config = format!(
        "share.auto.offset.reset=earliest,errors.deadletterqueue.copy.record.enable=true,\
         errors.deadletterqueue.topic.name={QUEUE}"
    );
    let set = ["--bootstrap-server", &bootstrap, "--alter", "--group", GROUP, "--add-config", &config];
    programs::tool("kafka-configs", &set)?;
    for partition in 0..PARTITIONS {
        produce(&bootstrap, partition)?;
    }
    let (all, limit) = ((RECORDS * PARTITIONS as usize).to_string(), LIMIT.as_millis().to_string());
    let words = ["--topic", TOPIC, "--group", GROUP, "--reject", "--max-messages", &all];
    let words = [&["--bootstrap-server", &bootstrap, "--timeout-ms", &limit], &words[..]].concat();
    programs::tool("kafka-console-share-consumer", &words)?;

    programs::until("every record in the queue", LIMIT, || {
        Ok(letters(&bootstrap)?.values().map(Vec::len).sum::<usize>() >= RECORDS * PARTITIONS as usize)
    })?;
    let (letters, mut kinds) = (letters(&bootstrap)?, Vec::new());
    for partition in 0..PARTITIONS {
        kinds.push(kind(&nodes, nodes.leader(TOPIC, partition)?));
        let expected: Vec<String> = (0..RECORDS)
            .map(|offset| {
                format!(
                    "{partition}:{offset} __dlq.errors.topic={TOPIC},__dlq.errors.partition={partition},\
                     __dlq.errors.offset={offset},__dlq.errors.group={GROUP},__dlq.errors.delivery.count=1,\
                     __dlq.errors.message=Offset rejected by client."
                )
            })
            .collect();
        let found = letters.get(&partition).cloned().unwrap_or_default();
        ensure!(found == expected, "partition {partition}, led by {:?}: {found:#?}", kinds.last());
    }
    ensure!(kinds.contains(&A) && kinds.contains(&O), "the partitions were led by {kinds:?}");
    nodes.no_panic()
}

fn kcat(words: &[&str]) -> Result<Command> {
    let mut kcat = Command::new(Need::Kcat.require()?);
    kcat.args(words);
    Ok(kcat)
}

/// Produces records whose values are their partition and offset.
fn produce(bootstrap: &str, partition: i32) -> Result<()> {
    let at = partition.to_string();
    let mut command = kcat(&["-P", "-b", bootstrap, "-t", TOPIC, "-p", &at, "-X", "acks=all"])?;
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    let mut input = child.stdin.take().context("its input")?;
    for offset in 0..RECORDS {
        writeln!(input, "{partition}:{offset}")?;
    }
    drop(input);
    let status = child.wait()?;
    ensure!(status.success(), "kcat: {status}");
    Ok(())
}

/// Returns the value and headers of each queued record, by source partition and in order.
fn letters(bootstrap: &str) -> Result<BTreeMap<i32, Vec<String>>> {
    let mut command = kcat(&["-C", "-e", "-q", "-b", bootstrap, "-t", QUEUE, "-f", "%s %h\\n"])?;
    let text = process::checked(&mut command, LIMIT)?;
    let mut letters: BTreeMap<i32, Vec<(usize, String)>> = BTreeMap::new();
    for line in text.lines() {
        let place = line.split_whitespace().next().and_then(|value| value.split_once(':'));
        let (partition, offset) = place.with_context(|| format!("a value: {line}"))?;
        letters.entry(partition.parse()?).or_default().push((offset.parse()?, line.to_owned()));
    }
    let in_order = |(partition, mut of): (i32, Vec<(usize, String)>)| {
        of.sort();
        (partition, of.into_iter().map(|(_, line)| line).collect())
    };
    Ok(letters.into_iter().map(in_order).collect())
}
