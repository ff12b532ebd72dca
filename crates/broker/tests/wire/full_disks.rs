//! Low and full disks, and `ottla.topics.max.bytes`.

use ottla_protocol::ErrorCode;
use ottla_records::clock::now_ms;

use crate::compaction::set;
use crate::metrics::metrics;
use crate::offsets::{self, find_group, moment, offset_at};
use crate::support::{Server, batch, batch_at, code, wait_until};
use crate::transactions::{committed, end, init, records, started, write};

/// Puts batches with different timestamps in different segments.
const SHORT_SEGMENTS: (&str, &str) = ("segment.ms", "1");

/// Appends three batches, a second apart, the first one `minutes` old. Returns the size of one.
fn three_segments(server: &Server, topic: &str, minutes: i64) -> usize {
    let first_ms = now_ms() - minutes * 60_000;
    let batches = [0, 1, 2].map(|second| batch_at(first_ms + second * 1_000, &["v"]));
    for batch in &batches {
        server.client().append(topic, 0, batch.clone());
    }
    batches[0].len()
}

fn log_start(server: &Server, topic: &str) -> i64 {
    offset_at(&mut server.client(), topic, 0, -2)
}

fn assert_refuses(server: &Server, topic: &str) {
    let response = server.client().produce(topic, 0, batch(&["no room"]));
    assert_eq!(response.error_code, code(ErrorCode::KafkaStorageError), "{response:?}");
}

#[test]
fn a_disk_that_runs_low_takes_topics_and_records() {
    let server = Server::with(&format!("ottla.disk.low.bytes={}\nottla.disk.reserve.bytes=0", i64::MAX));
    let level = format!("ottla_log_directory_full_level{{directory=\"{}\"}}", server.path().display());
    assert_eq!(metrics(&server)[&level], 1.0);
    server.topic("t", 1, &[]);
    server.client().append("t", 0, batch(&["v"]));
}

#[test]
fn lowering_retention_frees_a_full_disk_immediately() {
    // Neither the retention check nor the deletion delay expires during the test.
    let server = Server::with("log.retention.check.interval.ms=3600000\nlog.segment.delete.delay.ms=3600000");
    server.topic("t", 1, &[SHORT_SEGMENTS]);
    let size = three_segments(&server, "t", 10);
    // This includes the files that are waiting for deletion.
    let bytes_of_segments = || -> u64 {
        let files = std::fs::read_dir(server.path().join("t-0")).unwrap().flatten();
        let segments = files.filter(|file| file.file_name().to_string_lossy().contains(".log"));
        segments.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
    };
    server.node.simulate_full_disks(true);
    assert_refuses(&server, "t");
    assert_eq!(bytes_of_segments(), 3 * size as u64);
    set(&server, Some("t"), "retention.ms", "60000");
    wait_until("the files are gone", || log_start(&server, "t") == 3 && bytes_of_segments() == 0);
    server.node.simulate_full_disks(false);
    assert_eq!(server.client().append("t", 0, batch(&["v"])), 3);
}

#[test]
#[cfg(target_os = "linux")]
fn the_scrub_releases_a_segment_that_is_deleted() {
    let deletions: [fn(&Server); 2] = [
        |server| crate::topics::delete(&mut server.client(), "t"),
        |server| set(server, Some("t"), "retention.ms", "1"),
    ];
    for delete in deletions {
        // At this rate, the scrub would read the segment for longer than the test waits.
        let server = Server::with(
            "ottla.scrub.interval.ms=100\nottla.scrub.max.bytes.per.second=400000\n\
             log.retention.check.interval.ms=100\nlog.segment.delete.delay.ms=0",
        );
        server.topic("t", 1, &[]);
        for _ in 0..40 {
            server.client().append(
                "t",
                0,
                crate::support::large(1_000_000, ottla_records::Compression::None),
            );
        }
        // The first cycle after a restart covers the whole segment.
        let server = server.restart();
        wait_until("the scrub begins", || metrics(&server)["ottla_scrub_bytes_total"] > 0.0);
        delete(&server);
        wait_until("no file of the segment is open", || {
            let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
            let paths = descriptors.filter_map(|descriptor| std::fs::read_link(descriptor.path()).ok());
            !paths.filter(|path| path.starts_with(server.path())).any(|path| {
                let path = path.to_string_lossy();
                path.contains("/t-0") && path.contains("00000000000000000000.log")
            })
        });
    }
}

#[test]
fn offsets_and_the_ends_of_transactions_go_on_on_a_full_disk() {
    let (server, mut client) = started();
    find_group(&mut client, "g");
    for (commits, value, log_end) in [(true, "kept", 2), (false, "dropped", 4)] {
        let me = init(&mut client, "tx");
        assert_eq!(write(&mut client, 12, 0, records(me, 0, &[value])), 0);
        server.node.simulate_full_disks(true);
        assert_refuses(&server, "t");
        assert_eq!(offsets::commit(&mut client, "g", "t", 0, log_end), 0);
        assert_eq!(offsets::committed(&mut client, "g", "t", 0), log_end);
        assert_eq!(end(&mut client, 5, me, commits).0, 0);
        let mut stable = moment("t", 0, -1);
        stable.isolation_level = 1;
        wait_until("its marker is written", || {
            client.call(7, &stable).topics[0].partitions[0].offset == log_end
        });
        assert_eq!(committed(&mut client, 0), ["kept"]);
        server.node.simulate_full_disks(false);
    }
}

#[test]
fn over_the_budget_the_oldest_segments_go_of_topics_that_allow_it() {
    let server = Server::with("log.retention.check.interval.ms=20\nlog.cleaner.enable=false");
    // The oldest records are in the first one.
    let topics: [(&str, &[(&str, &str)]); 6] = [
        ("compacted", &[("cleanup.policy", "compact")]),
        ("both", &[("cleanup.policy", "compact,delete")]),
        ("for-ever", &[("retention.ms", "-1")]),
        ("by-size", &[("retention.ms", "-1"), ("retention.bytes", "1000000")]),
        ("older", &[]),
        ("newer", &[]),
    ];
    let mut size = 0;
    for ((topic, configs), minutes) in topics.into_iter().zip([60, 50, 40, 30, 20, 10]) {
        server.topic(topic, 1, &[configs, &[SHORT_SEGMENTS]].concat());
        size = three_segments(&server, topic, minutes);
    }
    let starts = || topics.map(|(topic, _)| log_start(&server, topic));
    assert_eq!(starts(), [0; 6], "there is no budget");
    set(&server, None, "ottla.topics.max.bytes", &(15 * size).to_string());
    wait_until("three of eighteen go", || starts() == [0, 0, 0, 2, 1, 0]);
    set(&server, None, "ottla.topics.max.bytes", "0");
    wait_until("all go that may and are not written to", || starts() == [0, 0, 0, 2, 2, 2]);
    // Stopping waits for deletions in progress.
    let server = server.restart();
    assert_eq!(topics.map(|(topic, _)| log_start(&server, topic)), [0, 0, 0, 2, 2, 2]);
}
