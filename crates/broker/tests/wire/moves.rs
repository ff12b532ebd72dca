//! Moves between a node's two log directories: restarts at every stage, cancellations and failures.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ottla_log::MetaProperties;
use ottla_log::fs::RealDisk;
use ottla_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use ottla_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use tempfile::TempDir;
use uuid::Uuid;

use crate::compaction::set;
use crate::fetch::{fetch, part, read};
use crate::lost_state::delete_topic;
use crate::support::{CLUSTER, Server, TEST_TIMEOUT, batch};

/// A throttle under which the first move copies its records and then blocks the only thread.
const STUCK: &str = "replica.alter.log.dirs.io.max.bytes.per.second=1";

/// A node's log directories, which survive restarts.
struct Disks {
    dirs: [PathBuf; 2],
    /// The root of the test's files.
    temp: TempDir,
    /// The node that formatted the first directory.
    _first: Server,
}

impl Disks {
    fn new() -> Disks {
        let (first, temp) = (Server::start(), tempfile::tempdir().unwrap());
        first.node.stop();
        let second = temp.path().join("second");
        fs::create_dir(&second).unwrap();
        MetaProperties::new(CLUSTER, 1, Uuid::new_v4()).write(&RealDisk, &second).unwrap();
        Disks { dirs: [first.path().to_owned(), second], temp, _first: first }
    }

    fn start(&self, extra: &str) -> Server {
        let [first, second] = self.dirs.each_ref().map(|dir| dir.display());
        Server::with(&format!("log.dirs={first},{second}\nnum.replica.alter.log.dirs.threads=1\n{extra}"))
    }

    /// Makes the last shutdown look like a crash.
    fn crashed(&self) {
        self.dirs.iter().for_each(|dir| fs::remove_file(dir.join(".kafka_cleanshutdown")).unwrap());
    }

    fn replace_second(&self) {
        fs::remove_dir_all(&self.dirs[1]).unwrap();
        fs::create_dir(&self.dirs[1]).unwrap();
        MetaProperties::new(CLUSTER, 1, Uuid::new_v4()).write(&RealDisk, &self.dirs[1]).unwrap();
    }

    fn log(&self, dir: usize, index: i32) -> PathBuf {
        self.dirs[dir].join(format!("t-{index}"))
    }

    fn lies_in(&self, dir: usize, index: i32) -> bool {
        self.log(dir, index).exists() && !self.log(1 - dir, index).exists()
    }

    /// Returns a future log path for partition 0 in the second directory.
    fn future(&self) -> PathBuf {
        self.dirs[1].join(format!("t-0.{}-future", Uuid::new_v4().simple()))
    }

    /// Returns the entries of both directories whose names end in `suffix`.
    fn named(&self, suffix: &str) -> Vec<PathBuf> {
        let all = self.dirs.iter().flat_map(|dir| fs::read_dir(dir).unwrap());
        all.map(|entry| entry.unwrap().path())
            .filter(|path| path.to_string_lossy().ends_with(suffix))
            .collect()
    }

    fn send(&self, server: &Server, index: i32, to: usize) {
        let topics = vec![AlterReplicaLogDirTopic { name: "t".into(), partitions: vec![index] }];
        let dirs = vec![AlterReplicaLogDir { path: self.dirs[to].display().to_string(), topics }];
        let response = server.client().call(2, &AlterReplicaLogDirsRequest { dirs });
        assert_eq!(response.results[0].partitions[0].error_code, 0);
    }

    /// Starts a node with `count` partitions of one record each. Also returns their directories.
    fn with_topic(&self, extra: &str, count: i32) -> (Server, Vec<usize>) {
        let server = self.start(extra);
        server.topic("t", count, &[]);
        let homes = (0..count).map(|index| {
            server.client().append("t", index, batch(&["one"]));
            usize::from(self.lies_in(1, index))
        });
        let homes = homes.collect();
        (server, homes)
    }

    /// Moves partition 0 to the second directory, lets the controller record it and stops the node. The log
    /// has the records `one` and `two`. Returns a copy of the log from before `two`.
    fn moved(&self) -> PathBuf {
        let (server, homes) = self.with_topic("", 1);
        assert_eq!(homes, [0]);
        self.send(&server, 0, 1);
        until("it has moved", || self.lies_in(1, 0));
        let shorter = self.temp.path().join("shorter");
        copy_dir(&self.log(1, 0), &shorter);
        server.client().append("t", 0, batch(&["two"]));
        shorter
    }
}

pub(crate) fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

fn until(description: &str, condition: impl Fn() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < 3 * TEST_TIMEOUT, "{description}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn values(server: &Server, index: i32) -> Vec<String> {
    let send = || server.client().call(12, &fetch(&[part("t", index, 0)])).responses[0].partitions[0].clone();
    until("it is led", || send().error_code == 0);
    read(&send())
}

/// Returns the size of each future log in DescribeLogDirs.
fn copies(server: &Server) -> Vec<i64> {
    let response = server.client().call(4, &DescribeLogDirsRequest { topics: None });
    let all = response.results.iter().flat_map(|dir| &dir.topics).flat_map(|topic| &topic.partitions);
    all.filter(|partition| partition.is_future_key).map(|partition| partition.partition_size).collect()
}

fn until_copied(server: &Server) {
    until("a copy has records", || copies(server).iter().any(|bytes| *bytes > 0));
}

#[test]
fn moves_that_wait_for_a_thread_go_on_after_a_restart() {
    let disks = Disks::new();
    let (server, homes) = disks.with_topic(STUCK, 5);
    (0..).zip(&homes).for_each(|(index, home)| disks.send(&server, index, 1 - home));
    assert_eq!(disks.named("-future").len(), 5);
    drop(server);
    assert!((0..).zip(&homes).all(|(index, home)| disks.lies_in(*home, index)));
    let server = disks.start("");
    for (index, home) in (0..).zip(&homes) {
        until("it has moved", || disks.lies_in(1 - home, index));
        assert_eq!(values(&server, index), ["one"]);
    }
}

#[test]
fn a_move_that_is_taken_back_or_whose_topic_is_deleted_leaves_nothing() {
    let disks = Disks::new();
    let (server, homes) = disks.with_topic(STUCK, 3);
    (0..).zip(&homes).for_each(|(index, home)| disks.send(&server, index, 1 - home));
    until_copied(&server);
    disks.send(&server, 1, homes[1]);
    assert_eq!(disks.named("-future").len(), 2, "the one that waited is gone at once");
    disks.send(&server, 0, homes[0]);
    until("the one that ran is gone", || disks.named("-future").len() == 1);
    assert!((0..).zip(&homes).all(|(index, home)| disks.lies_in(*home, index)));
    assert_eq!(values(&server, 0), ["one"]);
    disks.send(&server, 0, 1 - homes[0]);
    delete_topic(&server);
    until("all are gone", || disks.named("-future").is_empty());
}

#[test]
fn a_move_reports_the_damage_of_its_source_and_waits() {
    let disks = Disks::new();
    let (server, homes) = disks.with_topic("", 1);
    let file = disks.log(homes[0], 0).join("00000000000000000000.log");
    let mut bytes = fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&file, bytes).unwrap();
    disks.send(&server, 0, 1 - homes[0]);
    until("the alarm is raised", || {
        server.node.status().notices.iter().any(|it| it.contains("`ottla repair"))
    });
    assert_eq!(copies(&server), [0]);
    disks.send(&server, 0, homes[0]);
    until("its copy is gone", || disks.named("-future").is_empty() && disks.named("-delete").is_empty());
    assert!(disks.lies_in(homes[0], 0));
    assert_eq!(server.client().append("t", 0, batch(&["two"])), 1);
}

#[test]
fn a_copy_that_has_lost_a_segment_starts_again() {
    let disks = Disks::new();
    let server = disks.start("");
    server.topic("t", 1, &[("internal.segment.bytes", "100")]);
    (0..4).for_each(|_| _ = server.client().append("t", 0, batch(&["one"])));
    drop(server);
    // A closed log of this release, as a move leaves it when the node stops.
    let future = disks.future();
    copy_dir(&disks.log(0, 0), &future);
    fs::remove_file(future.join("00000000000000000001.log")).unwrap();
    let server = disks.start("");
    until("it has moved", || disks.lies_in(1, 0));
    for offset in 0..4 {
        assert!(disks.log(1, 0).join(format!("{offset:020}.log")).metadata().unwrap().len() > 0, "{offset}");
    }
    assert_eq!(values(&server, 0), ["one"]);
}

#[test]
fn the_copy_of_an_earlier_topic_of_that_name_is_removed() {
    let disks = Disks::new();
    let (server, _) = disks.with_topic(STUCK, 1);
    disks.send(&server, 0, 1);
    until_copied(&server);
    let earlier = disks.temp.path().join("earlier");
    copy_dir(&disks.named("-future")[0], &earlier);
    delete_topic(&server);
    server.topic("t", 1, &[]);
    server.client().append("t", 0, batch(&["new"]));
    drop(server);
    assert!(disks.lies_in(0, 0) && disks.named("-future").is_empty());
    copy_dir(&earlier, &disks.future());
    disks.crashed();
    let server = disks.start("");
    until("the copy is gone", || disks.named("-future").is_empty());
    assert_eq!(values(&server, 0), ["new"]);
    assert!(disks.lies_in(0, 0));
}

#[test]
fn a_crash_after_the_controller_has_accepted_loses_nothing_that_the_copy_lacks() {
    let disks = Disks::new();
    let shorter = disks.moved();
    copy_dir(&disks.log(1, 0), &disks.log(0, 0));
    fs::remove_dir_all(disks.log(1, 0)).unwrap();
    // One of them belongs to a move that was cancelled just before.
    copy_dir(&shorter, &disks.future());
    copy_dir(&shorter, &disks.future());
    disks.crashed();
    let server = disks.start("");
    until("it has moved, and no copy is left", || disks.lies_in(1, 0) && disks.named("-future").is_empty());
    assert_eq!(values(&server, 0), ["one", "two"]);
}

#[test]
fn an_accepted_copy_is_the_partition_where_its_log_is_gone() {
    let disks = Disks::new();
    disks.moved();
    fs::rename(disks.log(1, 0), disks.future()).unwrap();
    disks.crashed();
    let server = disks.start("");
    assert_eq!(values(&server, 0), ["one", "two"]);
    assert!(disks.lies_in(1, 0) && disks.named("-future").is_empty());
}

#[test]
fn the_copy_of_an_imported_log_replaces_the_only_replica_only_if_an_operator_accepts_it() {
    let disks = Disks::new();
    disks.moved();
    let metadata = fs::read_to_string(disks.log(1, 0).join("partition.metadata")).unwrap();
    let id = metadata.split_whitespace().last().unwrap();
    set(
        &disks.start(""),
        Some("t"),
        "ottla.import.change",
        &format!("1 {id} - truncating/mirror.dr/{id} 1 0"),
    );
    let copy = disks.future();
    fs::rename(disks.log(1, 0), &copy).unwrap();
    disks.crashed();
    // A new leader epoch makes the node try again.
    let change = format!("1 {id} truncating/mirror.dr/{id} copying/mirror.dr/{id} 1 0");
    set(&disks.start(""), Some("t"), "ottla.import.change", &change);
    assert!(!disks.log(0, 0).exists() && !disks.log(1, 0).exists());
    fs::rename(copy, disks.log(1, 0)).unwrap();
    assert_eq!(values(&disks.start(""), 0), ["one", "two"]);
}

#[test]
fn an_unfinished_copy_survives_the_loss_of_its_source() {
    for is_disk_replaced in [true, false] {
        let disks = Disks::new();
        let (server, homes) = disks.with_topic(STUCK, 2);
        assert_eq!(homes, [0, 1]);
        disks.send(&server, 1, 0);
        until_copied(&server);
        drop(server);
        if is_disk_replaced {
            disks.replace_second();
            assert_eq!(values(&disks.start(""), 1), ["one"]);
        } else {
            // That is how an operator gives up the records of a partition's only replica.
            fs::remove_dir_all(disks.log(1, 1)).unwrap();
            assert!(values(&disks.start(""), 1).is_empty());
            let kept = fs::read(disks.named("-stray")[0].join("00000000000000000000.log")).unwrap();
            assert!(String::from_utf8_lossy(&kept).contains("one"));
        }
    }
}

#[test]
fn metadata_selects_the_current_log_after_a_crash_between_renames() {
    let disks = Disks::new();
    let shorter = disks.moved();
    copy_dir(&shorter, &disks.log(0, 0));
    disks.crashed();
    let server = disks.start("");
    assert_eq!(values(&server, 0), ["one", "two"]);
    assert!(disks.lies_in(1, 0));
    assert_eq!(disks.named("-stray").len(), 1);
}

#[test]
fn replaced_directory_gets_the_missing_replicas() {
    let disks = Disks::new();
    let (server, homes) = disks.with_topic("", 2);
    assert_eq!(homes, [0, 1]);
    disks.send(&server, 0, 1);
    disks.send(&server, 1, 0);
    until("they have changed places", || disks.lies_in(1, 0) && disks.lies_in(0, 1));
    drop(server);
    disks.replace_second();
    let server = disks.start("");
    assert!(disks.lies_in(1, 0) && disks.lies_in(0, 1));
    assert_eq!(values(&server, 1), ["one"]);
}
