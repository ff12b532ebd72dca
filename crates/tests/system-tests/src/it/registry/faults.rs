//! `registry-faults`: no schema is lost and no id is reused under kills, pauses, compaction and restarts.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use serde_json::{Value, json};

use super::consistency::{Registered, verify, with_writers};
use crate::client::partition::Resource;
use crate::cluster::rig::wait_for;
use crate::registry::cluster::{Dev, rig};
use crate::registry::http::{Api, Connection};
use crate::registry::{TOPIC, avro, body, records};
use crate::server::System;
use crate::tally::Tally;

/// Makes the controller fence a paused node soon.
const SHORT_SESSIONS: &[&str] =
    &["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500", "replica.lag.time.max.ms=3000"];

/// A node that cannot reach the leader for this long serves the ids that it knows, so that consumers can go on.
const KNOWN_IDS_AFTER: Duration = Duration::from_secs(1);

pub fn run(tally: &mut Tally, _: System) {
    tally.check("acknowledged schemas survive kill -9 of three leaders in turn, and of all nodes", kills);
    tally.check("a paused leader that wakes serves nothing stale and reuses no id", || pause(true));
    tally.check("a paused follower that wakes serves nothing stale and reuses no id", || pause(false));
    tally.check("a hard delete, compaction and a restart reuse no id", compaction);
    tally.check(
        "while loading, the registry responds with 5xx, never with 404 or a part of its state",
        loading,
    );
}

fn kills() -> Result<()> {
    /// Bounds the time that the final comparison takes.
    const MAX_STEPS: usize = 2_000;
    let mut dev = Dev::start("registry-kills", &[])?;
    let (apis, is_done) = (dev.apis(), AtomicBool::new(false));
    let steps: [AtomicUsize; 6] = Default::default();
    let write = |writer: usize, api: Api| {
        let mut all = Vec::new();
        for step in (0..MAX_STEPS).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let name = format!("W{writer}x{}", step / 10);
            all.push(Registered::on(api, &name, avro(&name, step % 10))?);
            steps[writer].store(step + 1, Ordering::Relaxed);
            thread::sleep(Duration::from_millis(20));
        }
        Ok(all)
    };
    // Waits until each writer of a running node has registered two more schemas.
    let progress = |killed: i32| {
        for (writer, steps) in
            steps.iter().enumerate().filter(|(writer, _)| (writer % 3) as i32 + 1 != killed)
        {
            let goal = steps.load(Ordering::Relaxed) + 2;
            wait_for(&format!("writer {writer}"), || {
                ensure!(steps.load(Ordering::Relaxed) >= goal, "it has not reached step {goal}");
                Ok(())
            })?;
        }
        Ok::<(), anyhow::Error>(())
    };
    let mut faults = || {
        progress(0)?;
        for _ in 0..3 {
            let leader = dev.schemas_in_sync()?.leader;
            dev.run(&format!("kill {leader}"))?;
            progress(leader)?;
            dev.run("restart")?;
            progress(0)?;
        }
        dev.run("kill")?;
        dev.run("restart")?;
        progress(0)
    };
    let mut survived = Ok(());
    let acknowledged = with_writers(apis, write, || {
        survived = faults();
        is_done.store(true, Ordering::Relaxed);
        Ok(())
    })?;
    survived?;
    verify(&apis, &acknowledged)?;
    dev.stop()
}

fn pause(is_leader: bool) -> Result<()> {
    let mut dev = Dev::start(
        &format!("registry-paused-{}", if is_leader { "leader" } else { "follower" }),
        SHORT_SESSIONS,
    )?;
    let mut acknowledged = vec![Registered::on(dev.api(1), "kept-value", avro("Kept", 0))?];
    let doomed = format!("/schemas/ids/{}", dev.api(1).register("doomed-value", &avro("Doomed", 0))?);
    let leader = dev.schemas_in_sync()?.leader;
    let node = if is_leader { leader } else { leader % 3 + 1 };
    let (sleeper, other) = (dev.api(node), dev.api(node % 3 + 1));
    sleeper.get(&doomed)?;
    sleeper.get("/subjects/kept-value/versions/latest")?;

    dev.run(&format!("pause {node}"))?;
    let newer = Registered::on(other, "kept-value", avro("Kept", 1))?;
    other.purge("doomed-value")?;
    // These requests wait in the node's sockets, so that it reads them before it learns what it has missed.
    let reads = [
        (doomed.clone(), json!({"error_code": 40403})),
        (format!("/schemas/ids/{}", newer.id), json!({"schema": newer.schema})),
        ("/subjects/kept-value/versions/latest".to_owned(), json!({"version": 2, "id": newer.id})),
        ("/subjects/doomed-value/versions".to_owned(), json!({"error_code": 40401})),
    ];
    let (write, late) = ("POST /subjects/late-value/versions", avro("Late", 0));
    let queue = |line: &str, body: &Value| {
        let mut connection = Connection::open(sleeper.port)?;
        connection.send(sleeper.request(line, body)).map(|()| connection)
    };
    let queued_reads = reads.iter().map(|(path, _)| queue(&format!("GET {path}"), &Value::Null));
    let queued_reads = queued_reads.collect::<Result<Vec<_>>>()?;
    let mut queued_write = queue(write, &body(&late))?;
    let woken = Instant::now();
    let responses = thread::scope(|scope| {
        let receive =
            |mut connection: Connection| scope.spawn(move || (connection.receive(), woken.elapsed()));
        let readers: Vec<_> = queued_reads.into_iter().map(receive).collect();
        dev.run(&format!("resume {node}"))?;
        readers
            .into_iter()
            .map(|reader| reader.join().map_err(|_| anyhow!("a reader panicked")))
            .collect::<Result<Vec<_>>>()
    })?;

    for ((response, took), (path, expected)) in responses.into_iter().zip(&reads) {
        let mut response = response?;
        if *path == doomed && response.status == 200 && took >= KNOWN_IDS_AFTER {
            wait_for("the deletion to reach the node", || sleeper.expect_error(path, 40403))?;
            continue;
        }
        if response.is_unavailable() {
            response = sleeper.call(&format!("GET {path}"), &Value::Null)?;
        }
        let found = response.json()?;
        let is_current =
            expected.as_object().into_iter().flatten().all(|(name, member)| found[name] == *member);
        ensure!(
            is_current,
            "after waking, node {node} responded to GET {path} with {response}, not {expected}"
        );
    }
    let response = queued_write.receive()?;
    let id =
        if response.is_unavailable() { sleeper.register("late-value", &late)? } else { response.id()? };
    ensure!(id > newer.id, "after waking, node {node} gave out the id {id}; the highest was {}", newer.id);
    acknowledged.extend([newer, Registered { subject: "late-value".to_owned(), schema: late, id }]);
    verify(&dev.apis(), &acknowledged)?;
    dev.stop()
}

fn compaction() -> Result<()> {
    const CONTEXTS: [&str; 2] = ["", ":.other:"];
    let (mut rig, api) = rig("registry-compaction", 1)?;
    rig.nodes[0].set("log.cleaner.backoff.ms", 50);
    rig.start()?;
    let mut highest = [0; 2];
    for context in CONTEXTS {
        api.register(&format!("{context}kept-value"), &avro("Kept", 0))?;
    }
    let eager = [("segment.ms", "50"), ("delete.retention.ms", "50"), ("min.cleanable.dirty.ratio", "0.01")];
    rig.node(1).client()?.set_configs(Resource::Topic, TOPIC, &eager)?;
    // The later rounds start from a log in which no schema has the highest id.
    for round in 0..3 {
        for (context, highest) in CONTEXTS.iter().zip(&mut highest) {
            let subject = format!("{context}doomed-value");
            for extra in 0..2 {
                let id = api.register(&subject, &avro(&format!("Doomed{round}"), extra))?;
                ensure!(id > *highest, "in round {round}, {subject} got the id {id} after the id {highest}");
                *highest = id;
            }
            api.purge(&subject)?;
        }
        let (mut leader, mut levels) = (rig.node(1).client()?, ["FULL", "NONE"].iter().cycle());
        wait_for("compaction to remove the deleted versions and their tombstones", || {
            // A write rolls the active segment, which is never compacted.
            api.ok("PUT /config/kept-value", &json!({"compatibility": levels.next()}))?;
            let mut left = records::read(&mut leader)?;
            left.retain(|(key, _)| key.contains(r#""SCHEMA""#) && key.contains("doomed-value"));
            ensure!(left.is_empty(), "the log still has {left:?}");
            Ok(())
        })?;
        rig.kill();
        rig.start()?;
        for (context, highest) in CONTEXTS.iter().zip(highest) {
            api.expect_error(&format!("/schemas/ids/{highest}?subject={context}doomed-value"), 40403)?;
            api.expect(&format!("/subjects/{context}kept-value/versions/1"), &json!({"id": 1}))?;
        }
    }
    rig.check()
}

fn loading() -> Result<()> {
    const COUNT: i64 = 50_000;
    let (mut rig, api) = rig("registry-loading", 1)?;
    rig.start()?;
    records::create_topic(&rig)?;
    let entry = |id: i64| records::schema_entry(&format!("s{id}"), 1, id, &avro(&format!("S{id}"), 3));
    // The last record deletes the first schema, so a part of the log gives wrong responses about both of its ends.
    let tombstone = (records::schema_key("s1", 1), None);
    records::append(&mut rig.node(1).client()?, (1..=COUNT).map(entry).chain([tombstone]))?;
    rig.kill();

    let last = avro(&format!("S{COUNT}"), 3);
    let probes = [
        (format!("GET /schemas/ids/{COUNT}"), Value::Null, "schema", json!(last)),
        (format!("GET /subjects/s{COUNT}/versions/latest"), Value::Null, "id", json!(COUNT)),
        (format!("POST /subjects/s{COUNT}"), body(&last), "id", json!(COUNT)),
        ("GET /schemas/ids/1".to_owned(), Value::Null, "error_code", json!(40403)),
        ("POST /subjects/new/versions".to_owned(), body(&avro("New", 0)), "id", json!(COUNT + 1)),
    ];
    thread::scope(|scope| {
        // Each probe is repeated from before the node's start. Its first response other than 5xx must be right.
        let calls = probes.each_ref().map(|(line, body, ..)| scope.spawn(move || api.call(line, body)));
        rig.start()?;
        for (call, (line, _, member, expected)) in calls.into_iter().zip(&probes) {
            let response = call.join().map_err(|_| anyhow!("a probe panicked"))??;
            ensure!(
                response.json()?[member] == *expected,
                "{line} returned {response}, without {member}: {expected}"
            );
        }
        rig.check()
    })
}
