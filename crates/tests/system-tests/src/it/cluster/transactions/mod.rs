//! Exactly-once semantics under node failures. Workers of three client libraries run transactions while nodes
//! are killed every few seconds and restarted within two. Every input record must come out exactly once, and
//! no worker may hang.

mod crew;

use std::collections::HashMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::nodes::{Nodes, Shape, Voters};
use crate::machine::Need;
use crate::peers::HEAP_OF_SERVER;
use crate::programs::{self, Librdkafka};
use crate::server::System;
use crate::tally::Tally;
use crew::{Crew, LIBRARIES, Library};

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Python, Need::Go, Need::Kcat];

const INPUT: &str = "orders";
/// The number of node failures. The environment variable `KILLS` overrides it.
const KILLS: usize = 8;
/// Every nth failure is a controlled shutdown.
const STOPS: usize = 5;
/// How long a node stays down, in turn.
const AWAY_MS: [u64; 4] = [300, 1_800, 900, 50];
/// The time between a restart and the next failure.
const PAUSE: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(100);
/// Covers the transaction timeout (15 s), Apache Kafka's broker session (9 s) and the group session (10 s).
const GOES_ON: Duration = Duration::from_secs(90);

/// No node lives long enough for the default cleanup interval of ten seconds.
const SETTINGS: &[(&str, &str)] = &[("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000")];

/// Runs `cluster-transactions`. The filter word selects libraries.
pub fn run(tally: &mut Tally, system: System) {
    let word = tally.word().unwrap_or_default().to_owned();
    let chosen: Vec<&Library> = LIBRARIES.iter().filter(|library| library.name.contains(&word)).collect();
    let names: Vec<&str> = chosen.iter().map(|library| library.name).collect();
    tally.check(&format!("exactly once while nodes are killed with -9: {}", names.join(", ")), || {
        kills(system, &chosen)
    });
}

fn kills(system: System, libraries: &[&'static Library]) -> Result<()> {
    let count = std::env::var("KILLS").map_or(Ok(KILLS), |count| count.parse()).context("KILLS")?;
    let makers = libraries.iter().map(|library| library.maker()).collect::<Result<Vec<_>>>()?;
    let shape = Shape::Combined(3);
    let mut nodes =
        Nodes::of_kinds(&[system], HEAP_OF_SERVER, "cluster-transactions", shape, Voters::Static, SETTINGS)?;
    nodes.start_and_wait()?;
    let outputs = libraries.iter().map(|library| (library.output, 3));
    for (topic, partitions) in outputs.chain([(INPUT, 6)]) {
        nodes.create_in_sync(topic, partitions, 3)?;
    }
    let (dir, bootstrap) = (nodes.dir().to_owned(), nodes.bootstrap());
    let mut feeder = Librdkafka::produce(&dir, &bootstrap, INPUT, "order")?;
    let begin = |(library, make)| Crew::begin(&dir, &bootstrap, library, make, INPUT);
    let mut crews: Vec<Crew> = libraries.iter().copied().zip(&makers).map(begin).collect::<Result<_>>()?;
    all_go_on(&mut crews, "before any fault")?;
    for at in 0..count {
        let id = at as i32 % 3 + 1;
        if at % STOPS == STOPS - 1 {
            nodes.stop(id)?;
        } else {
            nodes.kill(id)?;
        }
        watch(&mut crews, Duration::from_millis(AWAY_MS[at % AWAY_MS.len()]))?;
        nodes.start(id)?;
        if system == System::Apache {
            // Apache Kafka takes longer to start than the pause before the next kill.
            nodes.whole(INPUT)?;
        }
        watch(&mut crews, PAUSE)?;
        feeder.works()?;
    }
    nodes.ready()?;
    all_go_on(&mut crews, "after the last node came back")?;
    let written = feeder.end()?;
    for crew in &crews {
        programs::until(&format!("everything worked on by {}", crew.library.name), GOES_ON, || {
            let there = programs::read_all(&bootstrap, crew.library.output)?.len();
            ensure!(there >= written, "{there} of {written} records came out");
            Ok(true)
        })?;
    }
    let input = programs::read_all(&bootstrap, INPUT)?;
    for crew in crews {
        let (library, (worker, group)) = (crew.library, crew.longest());
        crew.end().context(library.name)?;
        exactly_once(&input, &programs::read_all(&bootstrap, library.output)?).context(library.name)?;
        println!(
            "      {}: {written} records came out once; longest stall of a worker {:.1} s, of the group {:.1} s",
            library.name,
            worker.as_secs_f64(),
            group.as_secs_f64()
        );
    }
    nodes.no_panic()
}

/// Waits for `time`, and fails if a worker stalls for too long.
fn watch(crews: &mut [Crew], time: Duration) -> Result<()> {
    let start = Instant::now();
    while start.elapsed() < time {
        thread::sleep(LOOK.min(time));
        crews.iter_mut().try_for_each(|crew| crew.look().context(crew.library.name))?;
    }
    Ok(())
}

/// Waits until every worker has committed more records.
fn all_go_on(crews: &mut [Crew], when: &str) -> Result<()> {
    let committed = |crews: &[Crew]| crews.iter().flat_map(Crew::committed).collect::<Vec<usize>>();
    let (start, before) = (Instant::now(), committed(crews));
    while committed(crews).iter().zip(&before).any(|(now, before)| now <= before) {
        ensure!(start.elapsed() < GOES_ON, "{when}: {before:?} committed, now {:?}", committed(crews));
        watch(crews, LOOK)?;
    }
    Ok(())
}

type Places = HashMap<String, Vec<(i32, i64)>>;

fn exactly_once(input: &Places, output: &Places) -> Result<()> {
    for value in input.keys() {
        let places = output.get(value).with_context(|| format!("'{value}' did not come out"))?;
        ensure!(places.len() == 1, "'{value}' came out {} times: {places:?}", places.len());
    }
    let other = output.keys().find(|value| !input.contains_key(*value));
    ensure!(other.is_none(), "{other:?} came out and never went in");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(values: &[(&str, usize)]) -> Places {
        let of = |(value, count): &(&str, usize)| ((*value).to_owned(), vec![(0, 0); *count]);
        values.iter().map(of).collect()
    }

    #[test]
    fn lost_duplicated_and_unexpected_records_are_detected() {
        let input = places(&[("a", 1), ("b", 1)]);
        assert!(exactly_once(&input, &places(&[("a", 1), ("b", 1)])).is_ok());
        assert!(exactly_once(&input, &places(&[("a", 1)])).is_err());
        assert!(exactly_once(&input, &places(&[("a", 1), ("b", 2)])).is_err());
        assert!(exactly_once(&input, &places(&[("a", 1), ("b", 1), ("c", 1)])).is_err());
    }
}
