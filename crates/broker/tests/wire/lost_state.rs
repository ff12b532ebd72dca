//! Restarts with damaged logs, lost files and old metadata: the records stay, and the node raises an alarm.

use std::fs;
use std::path::PathBuf;

use ottla_metadata::MetadataVersion;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DeleteTopicsRequest;
use tempfile::TempDir;

use crate::fetch::{fetch, part, read};
use crate::support::{Server, batch, code, format, wait_until};

/// A log directory that survives restarts.
struct Disk(TempDir);

impl Disk {
    /// Returns the directory of a stopped node whose topic `t` has three segments of one record each.
    fn with_topic() -> Disk {
        let disk = Disk(tempfile::tempdir().unwrap());
        format(disk.0.path(), MetadataVersion::LATEST);
        let server = disk.start("");
        server.topic("t", 1, &[("internal.segment.bytes", "100")]);
        ["one", "two", "three"].iter().for_each(|value| _ = server.client().append("t", 0, batch(&[value])));
        disk
    }

    fn start(&self, extra: &str) -> Server {
        Server::with(&format!("log.dirs={}\n{extra}", self.0.path().display()))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn segment(&self, base: i64, extension: &str) -> PathBuf {
        self.path(&format!("t-0/{base:020}.{extension}"))
    }

    /// Returns the entries of `dir` whose names end in `suffix`.
    fn named(&self, dir: &str, suffix: &str) -> Vec<PathBuf> {
        let all = fs::read_dir(self.path(dir)).unwrap().map(|entry| entry.unwrap().path());
        all.filter(|path| path.to_string_lossy().ends_with(suffix)).collect()
    }
}

fn record_at(server: &Server, offset: i64) -> Result<String, i16> {
    let response = server.client().call(12, &fetch(&[part("t", 0, offset)]));
    match &response.responses[0].partitions[0] {
        data if data.error_code == 0 => Ok(read(data).concat()),
        data => Err(data.error_code),
    }
}

fn has_notice(server: &Server, text: &str) -> bool {
    server.node.status().notices.iter().any(|notice| notice.contains(text))
}

pub(crate) fn delete_topic(server: &Server) {
    let request =
        DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 60_000, ..Default::default() };
    assert_eq!(server.client().call(5, &request).responses[0].error_code, 0);
}

#[test]
fn a_damaged_log_serves_the_rest_and_keeps_its_files_until_they_are_restored() {
    for lost in
        [&[][..], &[".kafka_cleanshutdown"], &[".kafka_cleanshutdown", "recovery-point-offset-checkpoint"]]
    {
        let disk = Disk::with_topic();
        let whole = fs::read(disk.segment(0, "log")).unwrap();
        fs::write(disk.segment(0, "log"), &whole[..30]).unwrap();
        fs::remove_file(disk.segment(0, "index")).unwrap();
        lost.iter().for_each(|name| fs::remove_file(disk.path(name)).unwrap());
        for _ in 0..2 {
            let server = disk.start("");
            assert_eq!(record_at(&server, 0), Err(code(ErrorCode::KafkaStorageError)), "{lost:?}");
            // Without a recovery point, the producer state must be rebuilt from all records.
            assert_eq!(record_at(&server, 2).is_ok(), lost.len() < 2, "{lost:?}");
            wait_until("the alarm names the command", || has_notice(&server, "`ottla repair -t t -p 0`"));
        }
        assert_eq!(fs::read(disk.segment(0, "log")).unwrap(), whole[..30]);
        fs::write(disk.segment(0, "log"), whole).unwrap();
        let server = disk.start("");
        assert_eq!([0, 2].map(|offset| record_at(&server, offset).unwrap()), ["one", "three"]);
        assert!(!has_notice(&server, "damaged"));
    }
}

#[test]
fn a_log_without_its_last_segment_does_not_reuse_offsets() {
    let disk = Disk::with_topic();
    fs::remove_file(disk.segment(2, "log")).unwrap();
    let server = disk.start("");
    assert_eq!(record_at(&server, 2), Err(code(ErrorCode::KafkaStorageError)));
    assert_eq!(server.client().append("t", 0, batch(&["four"])), 3);
    delete_topic(&server);
    assert!(!disk.path("t-0").exists() && disk.named("", "-stray").is_empty(), "a deletion is a decision");
}

#[test]
fn the_scrub_finds_damage_that_no_client_reads() {
    let disk = Disk::with_topic();
    let mut bytes = fs::read(disk.segment(1, "log")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(disk.segment(1, "log"), bytes).unwrap();
    let server = disk.start("ottla.scrub.interval.ms=50");
    wait_until("the alarm is raised", || has_notice(&server, "the offsets 1 to 1 of t-0 are damaged"));
    assert_eq!(record_at(&server, 1), Err(code(ErrorCode::KafkaStorageError)));
    wait_until("the progress is saved", || disk.path(".ottla-scrub").exists());
}

#[test]
fn logs_that_new_metadata_does_not_know_are_kept() {
    let disk = Disk::with_topic();
    fs::remove_dir_all(disk.path("__cluster_metadata-0")).unwrap();
    for _ in 0..2 {
        assert!(has_notice(&disk.start(""), "the log of t-0 is kept as"));
    }
    let [stray] = &disk.named("", "-stray")[..] else { panic!("one stray") };
    assert!(stray.join("00000000000000000002.log").exists());
}

/// The node is put into the state of a broker that was down during the deletion.
#[test]
fn the_log_of_a_topic_whose_deletion_is_recorded_is_deleted_at_startup() {
    let disk = Disk::with_topic();
    crate::moves::copy_dir(&disk.path("t-0"), &disk.path(".hidden"));
    delete_topic(&disk.start(""));
    fs::rename(disk.path(".hidden"), disk.path("t-0")).unwrap();
    let _server = disk.start("");
    assert!(!disk.path("t-0").exists() && disk.named("", "-stray").is_empty());
}

#[test]
fn a_snapshot_with_an_earlier_topic_of_the_name_does_not_displace_the_log() {
    let disk = Disk::with_topic();
    let server = disk.start("metadata.log.max.record.bytes.between.snapshots=1");
    wait_until("a snapshot is written", || {
        !disk
            .named("__cluster_metadata-0", ".checkpoint")
            .iter()
            .all(|it| it.to_string_lossy().contains("/00000000000000000000-"))
    });
    drop(server);
    let server = disk.start("");
    delete_topic(&server);
    server.topic("t", 1, &[]);
    server.client().append("t", 0, batch(&["new"]));
    drop(server);
    assert_eq!(record_at(&disk.start(""), 0), Ok("new".into()));
    assert!(disk.named("", "-stray").is_empty());
}

#[test]
fn a_missing_partition_directory_raises_an_alarm() {
    let disk = Disk::with_topic();
    fs::remove_dir_all(disk.path("t-0")).unwrap();
    let server = disk.start("");
    assert!(has_notice(&server, "its records are missing"));
    assert_eq!(server.client().append("t", 0, batch(&["new"])), 0, "no other replica has them");
}

#[test]
fn deleted_records_stay_deleted_if_their_checkpoint_is_lost_in_a_crash() {
    let disk = Disk::with_topic();
    let server = disk.start("");
    assert_eq!(crate::delete_records::delete(&mut server.client(), "t", 0, 2), (0, 2));
    server.node.kill();
    drop(server);
    fs::remove_file(disk.path("log-start-offset-checkpoint")).unwrap();
    let server = disk.start("");
    assert_eq!(record_at(&server, 1), Err(code(ErrorCode::OffsetOutOfRange)));
    assert_eq!(record_at(&server, 2), Ok("three".into()));
    assert!(has_notice(&server, "log-start-offset-checkpoint was missing"));
}

#[test]
fn a_log_that_lost_its_first_segment_or_its_topic_id_is_not_replaced() {
    let damages: [fn(&Disk); 2] = [
        |disk| fs::remove_file(disk.segment(0, "log")).unwrap(),
        |disk| {
            let mut text = fs::read(disk.path("t-0/partition.metadata")).unwrap();
            let at = text.len() - 10;
            text[at] = if text[at] == b'A' { b'B' } else { b'A' };
            // Replacing the file invalidates the summary of the clean shutdown, which has the right id.
            fs::remove_file(disk.path("t-0/partition.metadata")).unwrap();
            fs::write(disk.path("t-0/partition.metadata"), text).unwrap();
        },
    ];
    for damage in damages {
        let disk = Disk::with_topic();
        damage(&disk);
        let server = disk.start("");
        assert_eq!(record_at(&server, 0), Err(code(ErrorCode::KafkaStorageError)));
        assert!(disk.segment(2, "log").exists());
    }
}

#[test]
fn a_log_without_a_topic_id_opens_unless_a_deleted_topic_had_its_name() {
    let disk = Disk::with_topic();
    let server = disk.start("");
    delete_topic(&server);
    for topic in ["t", "u"] {
        server.topic(topic, 1, &[]);
        server.client().append(topic, 0, batch(&["new"]));
    }
    drop(server);
    ["t-0", "u-0"].iter().for_each(|dir| fs::remove_file(disk.path(dir).join("partition.metadata")).unwrap());
    let server = disk.start("");
    assert_eq!(record_at(&server, 0), Err(code(ErrorCode::KafkaStorageError)));
    assert_eq!(server.client().append("u", 0, batch(&["next"])), 1);
}

#[test]
fn a_log_that_an_operator_moved_to_another_directory_is_served() {
    let (disk, other) = (Disk::with_topic(), tempfile::tempdir().unwrap());
    format(other.path(), MetadataVersion::LATEST);
    fs::remove_dir_all(other.path().join("__cluster_metadata-0")).ok();
    fs::rename(disk.path("t-0"), other.path().join("t-0")).unwrap();
    let server = Server::with(&format!("log.dirs={},{}", disk.0.path().display(), other.path().display()));
    wait_until("it leads", || record_at(&server, 2).is_ok());
    assert_eq!(record_at(&server, 2), Ok("three".into()));
}
