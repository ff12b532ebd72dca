//! Missing and corrupt objects, as readers and `verify` see them.

use std::sync::Arc;
use std::time::Instant;

use ottla_base::random::Random;
use ottla_records::BatchIter;
use ottla_remote_storage::{ErrorKind, FindingKind, IndexKind, SegmentState};

use crate::support::*;

const SUFFIXES: [&str; 3] = [".log", ".indexes", ".rsm-manifest"];

#[tokio::test]
async fn batches_before_a_corrupt_one_are_served() {
    let damages: [fn(&mut Vec<u8>, usize); 7] = [
        |log, at| log[at + 100] ^= 1, // a record
        |log, at| log[at + 7] += 1,   // the base offset
        |log, at| log[at + 7] -= 1,
        |log, at| log[at + 8] = 0x7f, // the length
        |log, at| log[at + 16] = 9,   // the magic
        |log, at| log.truncate(at),
        |log, at| log.truncate(at + 100),
    ];
    for damage in damages {
        let (fixture, storage) = Fixture::opened("");
        let sample = sample(0, &[3000; 60]).upload(&storage).await;
        let key = fixture.store.edit(".log", |log| damage(log, sample.positions[30]));
        let (bytes, error) = sample.consume(&storage).await;
        assert!(bytes == sample.log[..sample.positions[30]], "{error:?}");
        assert_error(error, ErrorKind::Corrupt, &key);
        assert_eq!(sample.verify(&storage, true).await, [(FindingKind::Corrupt, key)]);
    }
}

#[tokio::test]
async fn a_consumer_can_skip_to_the_offset_in_the_error() {
    let (fixture, storage) = Fixture::opened("");
    let sample = sample(0, &[3000; 60]).upload(&storage).await;
    fixture.store.edit(".log", |log| log[100] ^= 1);
    let message = sample.consume(&storage).await.1.unwrap().to_string();
    let offset = message.split_once("skip to offset ").unwrap().1.parse().unwrap();
    assert!(!storage.read(&sample.request(offset, 1)).await.unwrap().records.is_empty());
}

#[tokio::test]
async fn errors_are_cached_briefly_and_repairs_are_noticed() {
    let case = async |suffix, form, kind| {
        let (fixture, storage) = Fixture::opened(form);
        let sample = sample(0, &[3000; 30]).upload(&storage).await;
        let (key, intact) = fixture.store.find(suffix);
        fixture.store.edit(suffix, |bytes| bytes[0] ^= 1);
        if kind == ErrorKind::NotFound {
            fixture.store.objects.lock().remove(&key);
        }
        let start = Instant::now();
        for _ in 0..100 {
            assert_error(sample.consume(&storage).await.1, kind, &key);
        }
        assert!(storage.stats().get_requests <= 4 * (1 + start.elapsed().as_secs()), "{:?}", storage.stats());
        fixture.store.objects.lock().insert(key, intact);
        until(async || sample.consume(&storage).await.0 == *sample.log).await;
    };
    let kinds = [("", ErrorKind::NotFound), ("", ErrorKind::Corrupt), (FORMS[1], ErrorKind::Corrupt)];
    let cases = SUFFIXES.into_iter().flat_map(|suffix| kinds.map(|(form, kind)| case(suffix, form, kind)));
    futures_util::future::join_all(cases).await;
}

/// No mutation causes a panic or a hang, or changes or skips records. `verify` finds every one in an object
/// that has our checksums.
#[tokio::test]
async fn mutated_objects_never_yield_wrong_records() {
    let bodies =
        |log: &[u8]| BatchIter::verified(log).map(|batch| batch.unwrap().body().to_vec()).collect::<Vec<_>>();
    for (form, seeds) in FORMS.into_iter().zip([600, 600, 24, 24]) {
        let fixture = Fixture::new();
        let config = fixture.config(form).unwrap();
        let sample = sample(100, &[5000; 30]).with_aborted([1, 2, 3, 4]).upload(&fixture.open(form)).await;
        let (intact, expected) = (fixture.store.objects.lock().clone(), bodies(&sample.log));
        for seed in 0..seeds {
            let (mut random, suffix, checksums) =
                (Random::new(seed), SUFFIXES[seed as usize % 3], seed % 2 == 0);
            *fixture.store.objects.lock() = intact.clone();
            if !checksums {
                fixture.edit_manifest(|manifest| _ = manifest["remoteLogSegmentMetadata"].take());
            }
            let key = fixture.store.edit(suffix, |bytes| {
                let at = (sample.positions[random.index(30)] + random.index(70)) % bytes.len();
                match random.one_in(8) {
                    true => bytes.truncate(at),
                    false => bytes[at] ^= 1 << random.index(8),
                }
            });
            let storage = fixture.open_as("cluster-a", config.clone());
            let (bytes, error) = sample.consume(&storage).await;
            let read = bodies(&bytes);
            assert!(
                expected.starts_with(&read) && (error.is_some() || read == expected),
                "{form} seed {seed}"
            );
            let _ = finishes(storage.find_timestamp(&sample.segment, 1400, 0..i64::MAX)).await;
            if let (true, Ok(index)) =
                (checksums, storage.read_index(&sample.segment, IndexKind::Transaction).await)
            {
                assert_eq!(Some(index), sample.data.transaction_index, "{form} seed {seed}");
            }
            if checksums && suffix != ".rsm-manifest" {
                assert_eq!(
                    sample.verify(&storage, true).await,
                    [(FindingKind::Corrupt, key)],
                    "{form} seed {seed}"
                );
            }
        }
    }
}

#[tokio::test]
async fn arbitrary_custom_metadata_falls_back_to_the_configured_key() {
    let (fixture, mut random) = (Fixture::new(), Random::new(1));
    let mut sample = sample(0, &[1]).upload(&fixture.open("")).await;
    for _ in 0..500 {
        let noise = (0..random.index(12)).map(|_| b"\0\x01\x01\x02\x02\x03\xff./"[random.index(9)]);
        Arc::make_mut(&mut sample.segment).custom_metadata = Some(noise.collect());
        sample.assert_readable(&fixture.open("")).await;
    }
}

#[tokio::test]
async fn verify_reports_missing_and_orphaned_objects() {
    let (fixture, storage) = Fixture::opened("key.prefix=a/");
    storage.check(1).await.unwrap();
    sample(0, &[1]).upload(&fixture.open("key.prefix=a/nested/")).await;
    let mut segments = Vec::new();
    use SegmentState::*;
    for (offset, state) in (0..).zip([CopyFinished, CopyStarted, DeleteStarted, DeleteFinished, CopyFinished])
    {
        let mut segment = sample(offset, &[1]).upload(&storage).await.segment;
        Arc::make_mut(&mut segment).state = state;
        segments.push(segment);
    }
    fixture.store.objects.lock().retain(|key, _| !key.ends_with(".indexes"));
    fixture.store.calls.lock().clear();
    let known = segments[..4].to_vec();
    let findings = tokio::spawn(async move { storage.verify(&known, true).await }).await.unwrap().unwrap();
    let found: Vec<_> = findings.iter().map(|finding| (finding.kind, finding.segment_id.unwrap())).collect();
    let orphan = |at: usize| (FindingKind::Orphaned, segments[at].id);
    assert_eq!(found, [(FindingKind::Missing, segments[0].id), orphan(3), orphan(3), orphan(4), orphan(4)]);
    assert_eq!(fixture.store.count(" put ") + fixture.store.count(" delete "), 0);
}
