//! Tests of disk space warnings.

use super::*;
use crate::metadata_publisher::tests::alone;

fn notice(level: Level, full_in_seconds: Option<u64>) -> Option<String> {
    let space = DiskUsage { total: 100_000_000_000, free: 1_500_000_000 };
    VolumeStatus { dirs: vec!["/a".into(), "/b".into()], level, space, full_in_seconds }.notice()
}

#[test]
fn a_notice_names_the_disk_how_full_it_is_and_the_time_left() {
    assert_eq!(notice(Level::Plenty, Some(3 * 86_400)), None);
    assert_eq!(
        notice(Level::Plenty, Some(5 * 3_600)).unwrap(),
        "the disk of /a, /b: 1.5 GB of 100 GB free, at the present rate full in 5 h"
    );
    assert_eq!(notice(Level::Low, None).unwrap(), "the disk of /a, /b is nearly full: 1.5 GB of 100 GB free");
    assert!(notice(Level::Refuse, Some(0)).unwrap().contains("produce requests are rejected. Delete topics"));
}

#[test]
fn filling_disk_reports_the_time_until_full() {
    const GB: u64 = 1_000_000_000;
    let dir = tempfile::tempdir().unwrap();
    let node = alone(dir.path());
    let (volumes, config) = (&node.services().volumes, node.services().config.current());
    let path = dir.path().display().to_string();
    let figure = || {
        let mut seconds = None;
        node.measure(&mut |family, labels, value| {
            if family.name == "ottla_log_directory_full_in_seconds" && labels == [("directory", &*path)] {
                seconds = Some(value);
            }
        });
        seconds
    };
    // From here on the test supplies the measurements. The disk is so large that the earlier real ones are
    // negligible.
    volumes.stop();
    let begun_ms = wall_ms();
    let fill = |second: u64| {
        let measured = DiskUsage { total: 10_000_000 * GB, free: (20_400 - second) * 100 * GB };
        volumes.measure_all_with(&config, || begun_ms + second as i64 * 1_000, |_| Some(measured));
    };
    (0..=600).for_each(fill);
    let (seconds, notices) = (figure(), node.status().notices);
    node.stop();
    assert!(seconds.is_some_and(|seconds| (19_700.0..21_600.0).contains(&seconds)), "{seconds:?}");
    let message =
        format!("the disk of {path}: 1980000 GB of 10000000 GB free, at the present rate full in 5 h");
    assert!(notices.contains(&message), "{notices:?}");
}
