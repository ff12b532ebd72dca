//! Backs up histories with accidents, kills and damage, and compares every restore point with the source.

mod bad_day;
mod support;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use ottla_remote_storage::{Objects, StorageConfig};
use tokio::runtime::Handle;

use crate::format::names::{DESCRIPTOR, Name};
use crate::run::writer::Writer;
use crate::{Backup, Key, Monitor, RunOptions, format_time};
use support::{
    Contents, Moment, back_up, check, copy_of, history, listing_only, objects, open_writer, options, reader,
    replay, replay_with, restore, unconditional,
};

fn key() -> Option<Key> {
    Some(Key::new(b"the key of the tests, which is no secret\n").unwrap())
}

fn folder(path: &Path) -> Objects {
    let config = StorageConfig::from_url(&format!("file://{}", path.display()), &BTreeMap::new());
    Objects::new(config.unwrap(), Handle::current())
}

fn times(moments: &[Moment]) -> Vec<i64> {
    moments.iter().map(|moment| moment.time_ms).collect()
}

/// The fixture of format 1 has the first five moments, which must therefore not change.
fn accidents() -> Vec<Moment> {
    history(&[
        &|now| {
            now.create("orders", 2);
            now.create("scratch", 1);
            now.log("orders", 0).append(4, b"first order");
            now.log("orders", 0).beyond_point = 1;
            now.log("scratch", 0).append(2, b"short-lived");
        },
        &|now| {
            // DeleteRecords, in the middle of a batch.
            (now.log("orders", 0).start, now.log("orders", 0).beyond_point) = (3, 0);
            now.log("orders", 1).append(3, b"second order");
        },
        &|now| {
            now.create("scratch", 2);
            now.log("scratch", 0).append(1, b"recreated");
            // An unclean election, after which a prefix is certainly shared.
            let log = now.log("orders", 1);
            log.batches.truncate(2);
            log.epoch = 1;
            log.append(2, b"after the election");
        },
        &|now| {
            // Retention overtakes the copy.
            now.log("orders", 0).append(3, b"third order");
            now.log("orders", 0).start = 12;
        },
        &|now| _ = now.topics.remove("scratch"),
        &|now| {
            // An unclean election that loses a whole epoch.
            let log = now.log("orders", 1);
            log.batches.truncate(1);
            log.epoch = 2;
            log.append(4, b"after another election");
        },
        &|now| now.log("orders", 0).append(1, b"last order"),
    ])
}

async fn stored(key: Option<Key>, moments: &[Moment]) -> Contents {
    let contents = Contents::default();
    back_up(&reader(&contents), key, moments).await.unwrap();
    contents
}

async fn prune(objects: &Objects, key: Option<Key>, before_ms: i64) -> crate::Result<crate::Pruned> {
    let options = crate::PruneOptions { deletes_old_histories: true, ..Default::default() };
    Backup::open(objects, key).await?.prune_with(before_ms, options).await
}

#[tokio::test]
async fn accidents_leave_earlier_points_intact() {
    let moments = accidents();
    let contents = stored(None, &moments).await;
    assert_eq!(check(&reader(&contents), None, &moments).await, times(&moments));
    let backup = Backup::open(&reader(&contents), None).await.unwrap();
    let gaps = backup.list().await.unwrap().gaps;
    assert_eq!(
        gaps.iter().map(|gap| (&*gap.topic, gap.from, gap.to)).collect::<Vec<_>>(),
        [("orders", 8, 12)]
    );
    assert!(
        restore(&backup, Some(9_999)).await.unwrap_err().to_string().contains("1970-01-01T00:00:10.000Z")
    );

    let point =
        backup.state_before(backup.find(Some(30_000)).await.unwrap().manifest + 1).await.unwrap().point;
    assert_eq!(point.partitions[&("orders".to_owned(), 1)].lineage.ancestors.len(), 1);
    assert_eq!(point.offsets.keys().map(|(group, _)| group).collect::<Vec<_>>(), ["readers"; 2]);
    assert_eq!((point.access.acls, point.access.quotas), (None, Some(Vec::new())));
}

#[tokio::test]
async fn a_point_has_the_schemas_of_the_next_survey() {
    let moments = history(&[
        &|now| {
            now.create("_schemas", 1);
            now.create("orders", 1);
            now.log("orders", 0).append(1, b"uses the schema");
        },
        &|now| {
            now.log("_schemas", 0).append(1, b"the schema");
            now.log("orders", 0).append(1, b"later");
        },
    ]);
    let backup = Backup::open(&reader(&stored(None, &moments).await), None).await.unwrap();
    let (mut expected, schemas) = (moments[0].batches(), ("_schemas".to_owned(), 0));
    expected.insert(schemas.clone(), moments[1].batches()[&schemas].clone());
    assert_eq!(restore(&backup, None).await.unwrap(), (20_000, expected));
}

#[tokio::test]
async fn a_run_continues_after_a_kill_at_any_call() {
    let moments = accidents();
    for calls in 0.. {
        let contents = Contents::default();
        if back_up(&objects(&contents, false, calls), None, &moments[..6]).await.is_ok() {
            return assert!(calls > 40);
        }
        back_up(&reader(&contents), None, &moments[6..]).await.unwrap();
        assert_eq!(
            check(&reader(&contents), None, &moments).await.last(),
            Some(&70_000),
            "after {calls} calls"
        );
    }
}

#[tokio::test]
async fn a_resumed_run_copies_only_the_rest() {
    let moments = accidents();
    let contents = stored(None, &moments[..6]).await;
    back_up(&reader(&contents), None, &moments[6..]).await.unwrap();
    let backup = Backup::open(&reader(&contents), None).await.unwrap();
    let (mut refs, mut last) = (crate::walk::DataRefs::before(&backup, backup.end), None);
    while let Some(data) = refs.next().await.unwrap() {
        last = Some(data.batch_bytes as usize);
    }
    assert_eq!(last, moments[6].topics["orders"].1[0].batches.last().map(|(_, bytes)| bytes.len()));
}

async fn is_reported(contents: &Contents, key: Option<Key>, moments: &[Moment]) -> bool {
    let Ok(backup) = Backup::open(&reader(contents), key.clone()).await else { return true };
    // A restore and a prune may succeed, but only if the damage does not matter to them.
    let last = moments.last().map(|last| (last.time_ms, last.batches()));
    assert!(restore(&backup, None).await.ok().is_none_or(|restored| Some(restored) == last));
    let pruned = copy_of(contents);
    if prune(&objects(&pruned, true, usize::MAX), key.clone(), i64::MAX).await.is_ok() {
        assert!(restore(&Backup::open(&reader(&pruned), key).await.unwrap(), None).await.ok() == last);
    } else {
        assert!(
            contents.lock().keys().all(|name| pruned.lock().contains_key(name)),
            "a failed prune has deleted"
        );
    }
    !backup.verify().await.unwrap().problems.is_empty()
}

#[tokio::test]
async fn every_missing_object_and_flipped_bit_is_reported() {
    let moments = accidents();
    for (key, keep_from_ms) in [(None, 0), (key(), 30_000)] {
        let contents = stored(key.clone(), &moments).await;
        prune(&objects(&contents, true, usize::MAX), key.clone(), keep_from_ms).await.unwrap();
        assert!(!is_reported(&contents, key.clone(), &moments).await);
        let all = contents.lock().clone();
        for (name, bytes) in all {
            let flipped = |at: usize| {
                let mut bytes = bytes.to_vec();
                bytes[at] ^= 1 << (at % 8);
                Some(Bytes::from(bytes))
            };
            let (cut, longer) = (bytes.slice(..bytes.len() - 1), Bytes::from([&bytes[..], b"\0"].concat()));
            let places = [0, 4, 5, 9, bytes.len() / 2, bytes.len() - 5, bytes.len() - 1];
            for damaged in places.map(flipped).into_iter().chain([None, Some(cut), Some(longer)]) {
                let contents = copy_of(&contents);
                contents.lock().remove(&name);
                contents.lock().extend(damaged.map(|bytes| (name.clone(), bytes)));
                assert!(is_reported(&contents, key.clone(), &moments).await, "{name}");
            }
        }
    }
}

#[tokio::test]
async fn every_bit_of_an_object_is_checked_and_encryption_hides_the_contents() {
    for key in [None, key()] {
        let contents = stored(key.clone(), &accidents()[..1]).await;
        let codec = Backup::open(&reader(&contents), key.clone()).await.unwrap().codec;
        let is_valid = |name: &str, bytes: &Bytes| match Name::parse(name).unwrap() {
            Name::Data(_) => crate::format::data::Directory::of_object(&codec, name, bytes)
                .is_ok_and(|directory| directory.verify(&codec, name, bytes).is_ok()),
            _ => codec.decode::<serde::de::IgnoredAny>(name, bytes).is_ok(),
        };
        let all = contents.lock().clone();
        for (name, bytes) in all.iter().filter(|(name, _)| *name != DESCRIPTOR) {
            assert!(is_valid(name, bytes));
            for bit in 0..bytes.len() * 8 {
                let mut bytes = bytes.to_vec();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert!(!is_valid(name, &bytes.into()), "bit {bit} of {name}");
            }
            crate::fuzz(bytes);
        }
        let shows = |text: &[u8]| all.values().any(|bytes| bytes.windows(text.len()).any(|it| it == text));
        assert_eq!(shows(b"first order"), key.is_none());
        // Compression may hide it too, depending on the hash.
        assert!(key.is_none() || !shows(b"manifest_hash"));
    }
}

#[tokio::test]
async fn a_prune_keeps_its_points_through_a_kill_at_any_call() {
    let moments = accidents();
    let original = stored(None, &moments).await;
    for calls in 0.. {
        let contents = copy_of(&original);
        let result = prune(&objects(&contents, true, calls), None, 35_000).await;
        assert!(check(&reader(&contents), None, &moments).await.ends_with(&times(&moments[3..])));
        prune(&objects(&contents, true, usize::MAX), None, 35_000).await.unwrap();
        assert_eq!(check(&reader(&contents), None, &moments).await, times(&moments[3..]));
        let backup = Backup::open(&reader(&contents), None).await.unwrap();
        assert_eq!(backup.verify().await.unwrap().orphans, 0, "after {calls} calls");
        if let Ok(pruned) = result {
            return assert_eq!((pruned.points, pruned.first_point_ms), (3, Some(40_000)));
        }
    }
}

#[tokio::test]
async fn a_prune_frees_what_no_point_needs_and_keeps_large_objects() {
    let moments = history(&[
        &|now| {
            now.create("kept", 1);
            now.log("kept", 0).append(20, &[7; 1 << 20]);
        },
        &|now| {
            now.create("deleted", 1);
            now.log("deleted", 0).append(3, &[8; 1 << 20]);
            now.log("kept", 0).append(1, b"beside the deleted topic");
        },
        &|now| _ = now.topics.remove("deleted"),
    ]);
    let contents = stored(None, &moments).await;
    let before = contents.lock().clone();
    let backup = Backup::open(&reader(&contents), None).await.unwrap();
    let planned = backup.prune(i64::MAX, true).await.unwrap();
    assert_eq!(*contents.lock(), before);
    let pruned = prune(&objects(&contents, true, usize::MAX), None, i64::MAX).await.unwrap();
    assert_eq!(format!("{pruned:?}"), format!("{planned:?}"));
    assert!((1..1_000).contains(&pruned.repacked_bytes));
    let old_data = |name: &&String| name.starts_with("data/") && contents.lock().contains_key(*name);
    assert_eq!(before.keys().filter(old_data).count(), 1);
    assert_eq!(check(&reader(&contents), None, &moments).await, [30_000]);
}

#[tokio::test]
async fn a_running_backup_goes_on_after_every_prune() {
    let (moments, contents) = (accidents(), Contents::default());
    for step in 0..moments.len() {
        let writer = open_writer(&reader(&contents), &options(None)).await.unwrap();
        prune(&objects(&contents, true, usize::MAX), None, i64::MAX).await.unwrap();
        replay(writer, &moments[step..=step]).await.unwrap();
        assert_eq!(check(&reader(&contents), None, &moments).await, times(&moments[step.max(1) - 1..=step]));
    }
}

#[tokio::test]
async fn a_paused_process_cannot_write_after_its_successor() {
    for is_pruned in [false, true] {
        let (moments, contents) = (accidents(), Contents::default());
        let paused = open_writer(&reader(&contents), &options(None)).await.unwrap();
        back_up(&reader(&contents), None, &moments).await.unwrap();
        prune(&objects(&contents, true, usize::MAX), None, if is_pruned { i64::MAX } else { 0 })
            .await
            .unwrap();
        let points = check(&reader(&contents), None, &moments).await;
        assert!(replay(paused, &moments[..2]).await.unwrap_err().to_string().contains("another process"));
        assert_eq!(check(&reader(&contents), None, &moments).await, points);
    }
}

#[tokio::test]
async fn a_second_process_is_refused_while_the_first_renews_its_lease() {
    let (objects, options) = (reader(&Contents::default()), RunOptions::default());
    let mut first = open_writer(&objects, &options).await.unwrap();
    let (sender, mut waits) = tokio::sync::mpsc::unbounded_channel();
    let monitor = Monitor::new("second", move |_| _ = sender.send(())).unwrap();
    let options = RunOptions { lease: Duration::from_secs(600), ..options };
    let renew = async {
        waits.recv().await;
        first.commit(Default::default(), false).await
    };
    let (second, renewed) = tokio::join!(Writer::open(&objects, "cluster", &options, monitor), renew);
    assert!(renewed.is_ok() && second.err().unwrap().to_string().contains("another process"));
}

#[tokio::test]
async fn a_folder_is_locked_until_its_process_ends() {
    let directory = tempfile::tempdir().unwrap();
    let (objects, options) =
        (folder(&directory.path().join("new")), RunOptions { lease: Duration::MAX, ..options(None) });
    let first = open_writer(&objects, &options).await.unwrap();
    assert!(open_writer(&objects, &options).await.err().unwrap().to_string().contains("another process"));
    drop(first);
    assert!(open_writer(&objects, &options).await.is_ok());
}

#[tokio::test]
async fn what_is_not_this_backup_is_refused() {
    let refusal = async |contents: &Contents, cluster, key| {
        let (before, monitor) = (contents.lock().clone(), Monitor::new("test", |_| {}).unwrap());
        let error = Writer::open(&reader(contents), cluster, &options(key), monitor).await.err().unwrap();
        assert_eq!(*contents.lock(), before);
        error.to_string()
    };
    let (plain, encrypted) = (stored(None, &[]).await, stored(key(), &[]).await);
    assert!(refusal(&plain, "other", None).await.contains("the backup of cluster cluster"));
    assert!(refusal(&plain, "cluster", key()).await.contains("is not encrypted"));
    assert!(refusal(&encrypted, "cluster", None).await.contains("add --encryption-key-file"));
    assert!(refusal(&encrypted, "cluster", Key::new(&[1; 32]).ok()).await.contains("another key"));
    plain.lock().insert(DESCRIPTOR.to_owned(), Bytes::from_static(b"OTBK\x02"));
    assert!(refusal(&plain, "cluster", None).await.contains("newer release"));
    plain.lock().remove(DESCRIPTOR);
    assert!(refusal(&plain, "cluster", None).await.contains("is missing"));
    *plain.lock() = [("photo.jpg".to_owned(), Bytes::new())].into();
    assert!(refusal(&plain, "cluster", None).await.contains("photo.jpg"));
    assert!(Key::new(b"short                                  ").is_err());
}

/// Each fixture is a backup of the first five moments, pruned to the last three.
#[tokio::test]
async fn format_1_stays_readable() {
    let moments = accidents();
    for (name, key) in [("plain", None), ("encrypted", key())] {
        let objects = folder(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-1").join(name));
        assert_eq!(check(&objects, key, &moments).await, times(&moments[2..5]));
    }
}

#[test]
fn times_and_metrics_have_their_standard_forms() {
    assert_eq!(format_time(1_700_000_000_007), "2023-11-14T22:13:20.007Z");
    let monitor = Monitor::new("prod", |_| {}).unwrap();
    assert!(!monitor.metrics().contains("gaps_total"));
    monitor.stored(&crate::format::state::State::default(), 0);
    let metrics = monitor.metrics();
    assert!(
        metrics
            .contains("# TYPE ottla_backup_gaps_total counter\nottla_backup_gaps_total{backup=\"prod\"} 0\n")
    );
    assert!(Monitor::new("a\"b", |_| {}).is_err());
}

#[tokio::test]
async fn a_restore_refuses_a_pattern_without_a_topic_and_names_its_last_point() {
    let backup = Backup::open(&reader(&stored(None, &accidents()).await), None).await.unwrap();
    let manifest = backup.find(None).await.unwrap().manifest;
    let saved = backup.state_before(manifest + 1).await.unwrap().point;
    let checked =
        async |topics| crate::restore::plan::check_patterns(&backup, manifest, &saved, topics).await;
    checked("ord.*").await.unwrap();
    assert!(checked("orders,paymnts").await.unwrap_err().to_string().contains("matches paymnts"));
    assert!(
        checked("scratch").await.unwrap_err().to_string().contains(&format!("--at {}", format_time(40_000)))
    );
}

#[tokio::test]
async fn a_run_reports_the_topics_that_it_does_not_copy() {
    let (objects, (sender, lines)) = (reader(&Contents::default()), std::sync::mpsc::channel());
    let monitor = Monitor::new("test", move |line| _ = sender.send(line.to_owned())).unwrap();
    let mut options = RunOptions { topics: Some("orders,scratch,paymnts".to_owned()), ..options(None) };
    let moments = accidents();
    replay_with(open_writer(&objects, &options).await.unwrap(), &moments, &options, &monitor).await.unwrap();
    let log = lines.try_iter().collect::<Vec<_>>().join("\n");
    assert_eq!(log.matches("matches paymnts").count(), 1, "{log}");
    assert!(log.contains(&format!("scratch; restore them with --at {}", format_time(40_000))), "{log}");

    options.once = true;
    let (writer, nothing) =
        (open_writer(&objects, &options).await.unwrap(), Moment { time_ms: 90_000, ..Moment::default() });
    let error = replay_with(writer, &[nothing], &options, &monitor).await.unwrap_err();
    assert!(error.to_string().contains("no topic to copy"));
    assert_eq!(check(&objects, None, &moments).await, times(&moments));
}

#[tokio::test]
async fn a_run_fails_once_its_store_is_emptied() {
    let contents = Contents::default();
    let mut writer = open_writer(&reader(&contents), &RunOptions::default()).await.unwrap();
    contents.lock().clear();
    for _ in 0..8 {
        if let Err(error) = writer.commit(Default::default(), false).await {
            return assert!(error.to_string().contains("cannot be restored"), "{error}");
        }
    }
    panic!("the run goes on");
}

#[tokio::test]
async fn a_store_that_ignores_conditions_is_used_only_on_request() {
    let (moments, contents) = (accidents(), stored(key(), &accidents()).await);
    let objects = unconditional(&contents);
    let refusals =
        [open_writer(&objects, &options(key())).await.err(), prune(&objects, key(), i64::MAX).await.err()];
    assert!(refusals.into_iter().all(|it| it.unwrap().to_string().contains("no conditional writes")));
    assert_eq!(check(&objects, key(), &moments).await, times(&moments));

    let allowed = RunOptions { allow_unconditional_writes: true, ..options(key()) };
    let mut first = open_writer(&objects, &RunOptions { lease: Duration::from_secs(600), ..allowed.clone() })
        .await
        .unwrap();
    let _second = open_writer(&objects, &allowed).await.unwrap();
    assert!(
        first.commit(Default::default(), false).await.unwrap_err().to_string().contains("another process")
    );
    let mut backup = Backup::open(&objects, key()).await.unwrap();
    backup.allow_unconditional_writes(true);
    backup.prune(i64::MAX, false).await.unwrap();
    assert_eq!(check(&objects, key(), &moments).await, [70_000]);
}

#[tokio::test]
async fn a_listing_that_lags_hides_no_point() {
    let moments = accidents();
    let contents = stored(None, &moments[..2]).await;
    let objects = listing_only(&contents, copy_of(&contents));
    back_up(&reader(&contents), None, &moments[2..]).await.unwrap();
    assert_eq!(check(&objects, None, &moments).await, times(&moments));
}

#[tokio::test]
async fn the_data_of_a_run_reveals_the_loss_of_its_manifests_and_receipts() {
    let moments = accidents();
    let contents = stored(None, &moments[..2]).await;
    let first = Backup::open(&reader(&contents), None).await.unwrap().end;
    back_up(&reader(&contents), None, &moments[2..4]).await.unwrap();
    let lose_from = async |lost| {
        contents.lock().retain(|name, _| {
            !matches!(Name::parse(name), Some(Name::Manifest(number) | Name::Receipt(number)) if number >= lost)
        });
        let backup = Backup::open(&reader(&contents), None).await.unwrap();
        assert!(backup.verify().await.unwrap().problems[0].contains(&Name::Manifest(first).text()));
        backup
    };
    let error = restore(&lose_from(first).await, None).await.unwrap_err().to_string();
    assert!(error.contains(&format!("--at {}", format_time(20_000))), "{error}");
    // Its data objects would get the names of the lost run's.
    assert!(back_up(&reader(&contents), None, &moments[4..]).await.is_err());
    lose_from(first - 1).await;
}

#[tokio::test]
async fn the_period_of_a_prune_ends_at_the_last_point() {
    let backup = Backup::open(&reader(&stored(None, &accidents()).await), None).await.unwrap();
    assert_eq!(backup.period_start(30_000, 9_000_000).await.unwrap(), 40_000);
    assert_eq!(backup.period_start(30_000, 50_000).await.unwrap(), 20_000);
}

#[tokio::test]
async fn a_clock_behind_the_last_point_is_reported_and_hides_no_lag() {
    let mut moments = accidents();
    moments[0].time_ms = ottla_base::clock::now_ms() + 3_600_000;
    let (objects, (sender, lines)) = (reader(&Contents::default()), std::sync::mpsc::channel());
    let monitor = Monitor::new("test", move |line| _ = sender.send(line.to_owned())).unwrap();
    let writer = open_writer(&objects, &options(None)).await.unwrap();
    replay_with(writer, &moments, &options(None), &monitor).await.unwrap();
    assert_eq!(lines.try_iter().filter(|line| line.contains("the clock is behind")).count(), 1);
    let backup = Backup::open(&objects, None).await.unwrap();
    assert!(restore(&backup, None).await.unwrap().1 == moments[6].batches());

    monitor.stored(&backup.state_before(backup.end).await.unwrap(), 0);
    tokio::time::sleep(Duration::from_millis(5)).await;
    assert!(!monitor.metrics().contains("point_age_seconds{backup=\"test\"} 0\n"));
}
