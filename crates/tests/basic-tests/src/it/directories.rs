//! Multiple log directories (JBOD). Partitions are spread over them and moved between them. A failed
//! directory takes only its own partitions offline, at startup or later, and a failed flush is never
//! acknowledged.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::cluster::wire;
use super::{Background, LIMIT, batch, config, expect_failure, no_panic, run_ok, scratch, script};
use crate::machine;
use crate::process;
use crate::programs::until;
use crate::server::{CLUSTER, free_ports};
use crate::tally::Tally;

const TOPIC: &str = "spread";
const PARTITIONS: i32 = 9;
const NAMES: [&str; 3] = ["a", "b", "c"];
const STORAGE_ERROR: i16 = 56;

pub fn run(tally: &mut Tally) -> Result<()> {
    tally.check(
        "partitions are spread over three directories, and a lost one takes only its own offline",
        lost,
    );
    tally.check("a move between directories survives concurrent writes and a kill -9", moved);
    let cc = machine::on_path("cc").context("the C compiler `cc` is not on the path")?;
    tally.check("a failed flush is not acknowledged and takes only its directory offline", || flush(&cc));
    tally.check("directories that cannot be read at the start: EIO", || unreadable(&cc));
    Ok(())
}

/// A node with three directories.
struct JbodNode {
    dir: PathBuf,
    file: PathBuf,
    port: u16,
}

impl JbodNode {
    fn make(name: &str, more: &[(&str, &str)]) -> Result<JbodNode> {
        let dir = scratch(name)?;
        let ports: [u16; 2] = free_ports()?;
        let dirs: Vec<String> = NAMES.map(|name| dir.join(name).display().to_string()).to_vec();
        let (dirs, metadata) = (dirs.join(","), dir.join("metadata").display().to_string());
        let voters = format!("1@localhost:{}", ports[1]);
        let listeners = format!("PLAINTEXT://:{},CONTROLLER://:{}", ports[0], ports[1]);
        let advertised = format!("PLAINTEXT://localhost:{}", ports[0]);
        let mut changes = vec![
            ("node.id", "1"),
            ("controller.quorum.voters", &*voters),
            ("listeners", &*listeners),
            ("advertised.listeners", &*advertised),
            ("log.dirs", &*dirs),
            ("metadata.log.dir", &*metadata),
        ];
        changes.extend(more);
        let file = config(&dir, &changes)?;
        run_ok(script("kafka-storage.sh").args(["format", "-t", CLUSTER, "-c"]).arg(&file))?;
        Ok(JbodNode { dir, file, port: ports[0] })
    }

    fn start(&self, life: &str, environment: &[(&str, &str)]) -> Result<Background> {
        let mut command = script("kafka-server-start.sh");
        command.arg(&self.file).envs(environment.iter().copied());
        let mut node = Background::spawn(&mut command, self.dir.join(life))?;
        node.until("Kafka Server started")?;
        Ok(node)
    }

    /// The directory of each partition.
    fn spread(&self) -> BTreeMap<i32, &'static str> {
        let lies =
            |partition: i32, name: &&str| self.dir.join(name).join(format!("{TOPIC}-{partition}")).is_dir();
        let found = (0..PARTITIONS).filter_map(|p| Some((p, *NAMES.iter().find(|name| lies(p, name))?)));
        found.collect()
    }

    fn until_all_lead(&self) -> Result<()> {
        self.until_led(|_, _| 1)
    }

    /// Waits until each partition has the expected leader, or -1 for none.
    fn until_led(&self, leader: impl Fn(&str, i32) -> i32) -> Result<()> {
        until("led as it should be", LIMIT, || {
            for ((topic, partition), known) in wire::view(self.port)?.partitions {
                let right = known.leader == leader(&topic, partition);
                ensure!(right, "{topic}-{partition} is led by {}", known.leader);
            }
            Ok(true)
        })
    }

    /// Checks that exactly the partitions in `gone` are offline and were not recreated elsewhere, and that
    /// the others accept a record at `offset`.
    fn serves_without(&self, gone: &str, spread: &BTreeMap<i32, &str>, offset: i64) -> Result<()> {
        self.until_led(|topic, partition| if topic == TOPIC && spread[&partition] == gone { -1 } else { 1 })?;
        for (partition, answer) in self.produce()? {
            match spread[&partition] == gone {
                true => ensure!(answer.0 == STORAGE_ERROR, "partition {partition}: {answer:?}"),
                false => ensure!(answer == (0, offset), "partition {partition}: {answer:?}"),
            }
        }
        let anew = self.spread().into_iter().find(|(partition, name)| spread[partition] != *name);
        ensure!(anew.is_none(), "a partition was recreated elsewhere: {anew:?}");
        Ok(())
    }

    /// Produces one record to each partition, and returns the error code and offset by partition.
    fn produce(&self) -> Result<BTreeMap<i32, (i16, i64)>> {
        let records = batch::Batch::plain(1).bytes();
        let one = |p: i32| Ok((p, batch::produce_to(self.port, TOPIC, p, &records)?));
        (0..PARTITIONS).map(one).collect()
    }
}

fn lost() -> Result<()> {
    let place = JbodNode::make("directories", &[])?;
    let node = place.start("first", &[])?;
    batch::create_topic(place.port, TOPIC, PARTITIONS)?;
    let spread = place.spread();
    for name in NAMES {
        let count = spread.values().filter(|found| **found == name).count();
        ensure!(count == 3, "three partitions in {name}, not {count}: {spread:?}");
    }
    ensure!(place.produce()?.values().all(|answer| *answer == (0, 0)), "a record was rejected");
    node.end("TERM")?;

    let (there, away) = (place.dir.join("b"), place.dir.join("b-away"));
    fs::rename(&there, &away)?;
    fs::write(&there, "a file where a directory was\n")?;
    let node = place.start("second", &[])?;
    place.serves_without("b", &spread, 1)?;
    // New partitions go to the online directories. Those of the offline directory must not be recreated.
    batch::create_topic(place.port, "later", 4)?;
    for (name, count) in [("a", 2), ("c", 2)] {
        let later = (0..4).filter(|p| place.dir.join(name).join(format!("later-{p}")).is_dir()).count();
        ensure!(later == count, "{count} partitions of the new topic in {name}, not {later}");
    }
    let text = node.end("TERM")?;
    ensure!(
        text.contains(&format!("Stopping serving logs in dir {}", there.display())),
        "it is named:\n{text}"
    );
    no_panic(&text)?;

    fs::remove_file(&there)?;
    fs::rename(&away, &there)?;
    let node = place.start("third", &[])?;
    place.until_all_lead()?;
    for (partition, (code, offset)) in place.produce()? {
        let next = if spread[&partition] == "b" { 1 } else { 2 };
        ensure!((code, offset) == (0, next), "partition {partition}: error {code}, offset {offset}");
    }
    ensure!(place.spread() == spread, "everything lies where it lay: {:?}", place.spread());
    node.end("TERM")?;

    let metadata = place.dir.join("metadata");
    fs::rename(&metadata, &away)?;
    fs::write(&metadata, "a file where a directory was\n")?;
    let expected = format!("Encountered I/O error in metadata log directory {}", metadata.display());
    expect_failure(script("kafka-server-start.sh").arg(&place.file), &[&expected])
}

/// Returns whether `dir` has a non-empty future log of `topic`, which means that a move is in progress.
pub fn is_growing(dir: &Path, topic: &str) -> bool {
    let is_copy = |name: &str| name.starts_with(&format!("{topic}-")) && name.ends_with("-future");
    let copies = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut copies = copies.filter(|entry| is_copy(&entry.file_name().to_string_lossy()));
    let has_records = |file: fs::DirEntry| {
        file.path().extension().is_some_and(|it| it == "log") && file.metadata().is_ok_and(|it| it.len() > 0)
    };
    copies.any(|copy| fs::read_dir(copy.path()).into_iter().flatten().flatten().any(has_records))
}

/// Kills the node in the middle of a move, which must resume after the restart.
fn moved() -> Result<()> {
    let place = JbodNode::make("directories-moved", &[])?;
    let node = place.start("first", &[])?;
    batch::create_topic(place.port, TOPIC, PARTITIONS)?;
    let big = batch::Batch::of(batch::record(0, &[b'x'; 500_000]), 1).bytes();
    for offset in 0..20 {
        ensure!(batch::produce(place.port, TOPIC, &big)? == (0, offset), "record {offset} is taken");
    }
    let from = place.spread()[&0];
    let to = *NAMES.iter().find(|name| **name != from).context("another directory")?;
    let plan = place.dir.join("plan.json");
    let dir = place.dir.join(to).display().to_string();
    let text = format!(
        r#"{{"version":1,"partitions":[{{"topic":"{TOPIC}","partition":0,"replicas":[1],"log_dirs":["{dir}"]}}]}}"#
    );
    fs::write(&plan, text)?;
    let server = format!("localhost:{}", place.port);
    let reassign = |arguments: &[&str]| {
        let mut command = script("kafka-reassign-partitions.sh");
        command.args(["--bootstrap-server", &server, "--reassignment-json-file"]).arg(&plan).args(arguments);
        run_ok(&mut command)
    };
    reassign(&["--execute", "--replica-alter-log-dirs-throttle", "1000000"])?;
    until("on its way", LIMIT, || Ok(is_growing(&place.dir.join(to), TOPIC)))?;
    let told = reassign(&["--verify", "--preserve-throttles"])?;
    ensure!(told.contains("is still in progress"), "{told}");
    // SIGKILL.
    drop(node);
    ensure!(place.spread()[&0] == from, "it has not moved yet");
    let node = place.start("second", &[])?;
    place.until_all_lead()?;
    ensure!(batch::produce(place.port, TOPIC, &big)? == (0, 20), "a record while it moves");
    let mut unthrottled = script("kafka-configs.sh");
    unthrottled.args([
        "--bootstrap-server",
        &server,
        "--alter",
        "--entity-type",
        "brokers",
        "--entity-name",
        "1",
    ]);
    run_ok(unthrottled.args(["--delete-config", "replica.alter.log.dirs.io.max.bytes.per.second"]))?;
    until("in its new directory, and nowhere else", LIMIT, || {
        let lies = |name: &str| place.dir.join(name).join(format!("{TOPIC}-0")).is_dir();
        Ok(lies(to) && !lies(from))
    })?;
    ensure!(batch::produce(place.port, TOPIC, &big)? == (0, 21), "a record behind the others");
    until("told to be there", LIMIT, || {
        let told = reassign(&["--verify"])?;
        ensure!(told.contains("completed successfully"), "{told}");
        Ok(true)
    })?;
    no_panic(&node.end("TERM")?)?;
    let node = place.start("third", &[])?;
    ensure!(batch::end_offset(place.port, TOPIC)? == 22 && place.spread()[&0] == to, "it is where it was");
    node.end("TERM").map(drop)
}

/// The node must start without a directory whose every open fails with EIO, and must not start if all of them
/// fail.
fn unreadable(cc: &Path) -> Result<()> {
    let place = JbodNode::make("unreadable", &[])?;
    let shim = shim(cc, &place.dir)?;
    let node = place.start("first", &[])?;
    batch::create_topic(place.port, TOPIC, PARTITIONS)?;
    let spread = place.spread();
    ensure!(place.produce()?.values().all(|answer| *answer == (0, 0)), "a record was rejected");
    node.end("TERM")?;
    let below = format!("{}/", place.dir.join("c").display());
    let node = place.start("second", &[("LD_PRELOAD", &*shim), ("FAIL_OPEN_BELOW", &*below)])?;
    place.serves_without("c", &spread, 1)?;
    let text = node.end("TERM")?;
    ensure!(text.contains("Input/output error"), "the disk's error is reported:\n{text}");
    no_panic(&text)?;
    let below = format!("{}/", place.dir.display());
    // Move the configuration file out of the failing directory.
    let file = place.dir.with_extension("properties");
    fs::copy(&place.file, &file)?;
    let mut command = script("kafka-server-start.sh");
    command.arg(&file).env("LD_PRELOAD", &*shim).env("FAIL_OPEN_BELOW", &*below);
    expect_failure(&mut command, &["No readable meta.properties files found.", "Input/output error"])
}

/// An `LD_PRELOAD` shim. `fsync` and `fdatasync` of files under `FAIL_FLUSH_BELOW` fail with EIO once the
/// file `FAIL_FLUSH_WHEN` exists. Every open of a file under `FAIL_OPEN_BELOW` fails with EIO.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int fails(int fd) {
    const char *when = getenv("FAIL_FLUSH_WHEN"), *below = getenv("FAIL_FLUSH_BELOW");
    char link[64], path[4096];
    if (!when || !below || access(when, F_OK) != 0) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) return 0;
    path[length] = 0;
    return strncmp(path, below, strlen(below)) == 0;
}

int fdatasync(int fd) {
    static int (*real)(int);
    if (!real) real = (int (*)(int)) dlsym(RTLD_NEXT, "fdatasync");
    if (fails(fd)) { errno = EIO; return -1; }
    return real(fd);
}

int fsync(int fd) {
    static int (*real)(int);
    if (!real) real = (int (*)(int)) dlsym(RTLD_NEXT, "fsync");
    if (fails(fd)) { errno = EIO; return -1; }
    return real(fd);
}

int open64(const char *path, int flags, ...) {
    static int (*real)(const char *, int, ...);
    const char *below = getenv("FAIL_OPEN_BELOW");
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & (O_CREAT | O_TMPFILE) ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    if (!real) real = (int (*)(const char *, int, ...)) dlsym(RTLD_NEXT, "open64");
    if (below && strncmp(path, below, strlen(below)) == 0) { errno = EIO; return -1; }
    return real(path, flags, mode);
}
"#;

/// Builds the shim; returns its path.
fn shim(cc: &Path, dir: &Path) -> Result<String> {
    let (source, shim) = (dir.join("shim.c"), dir.join("shim.so"));
    fs::write(&source, SHIM)?;
    let mut compile = Command::new(cc);
    compile.args(["-shared", "-fPIC", "-O1", "-o"]).arg(&shim).arg(&source).arg("-ldl");
    process::checked(&mut compile, Duration::from_secs(60))?;
    Ok(shim.display().to_string())
}

fn flush(cc: &Path) -> Result<()> {
    let place = JbodNode::make("flush", &[("log.flush.interval.messages", "1")])?;
    let shim = shim(cc, &place.dir)?;
    let trigger = place.dir.join("fail-now");
    let (below, when) = (format!("{}/", place.dir.join("b").display()), trigger.display().to_string());
    let environment = [("LD_PRELOAD", &*shim), ("FAIL_FLUSH_WHEN", &*when), ("FAIL_FLUSH_BELOW", &*below)];
    let mut node = place.start("first", &environment)?;
    batch::create_topic(place.port, TOPIC, PARTITIONS)?;
    let spread = place.spread();
    ensure!(place.produce()?.values().all(|answer| *answer == (0, 0)), "a record was rejected");
    fs::write(&trigger, "")?;
    let answers = place.produce()?;
    let first = answers.iter().find(|(p, _)| spread[*p] == "b").context("a partition in b")?.1;
    ensure!(first.0 == STORAGE_ERROR, "KAFKA_STORAGE_ERROR for the flush that failed, not {first:?}");
    for (partition, (code, offset)) in &answers {
        match spread[partition] {
            "b" => ensure!(*code != 0, "partition {partition} was acknowledged without a flush"),
            _ => ensure!((*code, *offset) == (0, 1), "partition {partition}: error {code}, offset {offset}"),
        }
    }
    // The disk works again, but the directory must stay offline until a restart.
    fs::remove_file(&trigger)?;
    for (partition, (code, offset)) in place.produce()? {
        match spread[&partition] {
            "b" => ensure!(code != 0, "partition {partition}: a failed flush was forgotten"),
            _ => ensure!((code, offset) == (0, 2), "partition {partition}: error {code}, offset {offset}"),
        }
    }
    node.until(&format!("Stopping serving logs in dir {}: ", place.dir.join("b").display()))?;
    let text = node.text();
    ensure!(text.matches("Stopping serving logs").count() == 1, "one directory is reported once:\n{text}");
    no_panic(&text)?;
    node.end("TERM")?;
    let node = place.start("second", &[])?;
    place.until_all_lead()?;
    for (partition, (code, offset)) in place.produce()? {
        // The unacknowledged record may or may not have survived.
        let right = if spread[&partition] == "b" { (1..=2).contains(&offset) } else { offset == 3 };
        ensure!(code == 0 && right, "partition {partition}: error {code}, offset {offset}");
    }
    node.end("TERM").map(drop)
}
