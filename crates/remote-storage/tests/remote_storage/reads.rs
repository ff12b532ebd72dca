//! The results of reads, read-ahead, and the cache's bounds.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use futures_util::future::join_all;
use ottla_base::random::Random;
use ottla_remote_storage::{ErrorKind, ReadRequest};

use crate::support::*;

#[tokio::test]
async fn random_reads_match_the_segment() {
    for seed in 0..8 {
        let (fixture, mut random) = (Fixture::new(), Random::new(seed));
        let storage = fixture.open(&format!("{} ottla.tiered.cache.bytes=4194304", FORMS[seed as usize % 4]));
        let sizes: Vec<_> =
            (0..200).map(|n| random.index(if n % 40 == 0 { 300_000 } else { 3000 })).collect();
        let mut sample = sample(1000, &sizes);
        if seed >= 4 {
            sample.data.offset_index.clear();
        }
        let sample = sample.upload(&storage).await;
        let position = |offset: i64| sample.positions[(offset as usize - 1000).min(400) / 2];
        for _ in 0..200 {
            let start = 1000 + random.below(400);
            let end = start + 1 + random.below(30);
            let mut request = ReadRequest::new(&sample.segment, start..end, random.index(10_000));
            request.at_least_one = random.one_in(2);
            let read = finishes(storage.read(&request)).await.unwrap();
            let first = position(start + 2) - position(start);
            assert!(read.records == sample.log[position(start)..position(read.next_offset)], "seed {seed}");
            assert_eq!(read.records.is_empty(), first > request.max_bytes && !request.at_least_one);
            assert_eq!(read.records.is_empty(), read.next_offset == start);
            assert!(read.records.len() <= request.max_bytes.max(first) && read.next_offset <= end + 1);

            let time = start * 10 + random.below(400) - 100;
            let found = finishes(storage.find_timestamp(&sample.segment, time, start..end)).await.unwrap();
            let expected = (start..end.min(1400)).find(|offset| offset * 10 >= time);
            assert_eq!(
                found.map(|found| (found.offset, found.timestamp_ms, found.leader_epoch)),
                expected.map(|offset| (offset, offset * 10, 7))
            );
        }
    }
}

#[tokio::test]
async fn gaps_at_the_ends_of_a_segment_are_skipped() {
    let fixture = Fixture::new();
    let (storage, mut sample) = (fixture.open(""), sample(10, &[1, 1]));
    let segment = Arc::make_mut(&mut sample.segment);
    (segment.start_offset, segment.end_offset) = (0, 99);
    let sample = sample.upload(&storage).await;
    for (offsets, length, next) in
        [(0..100, sample.log.len(), 14), (0..10, 0, 10), (14..100, 0, 100), (100..120, 0, 120)]
    {
        let read = storage.read(&ReadRequest::new(&sample.segment, offsets, usize::MAX)).await.unwrap();
        assert_eq!((read.records.len(), read.next_offset), (length, next));
    }
}

#[tokio::test]
async fn transaction_indexes_are_read_once_and_only_if_they_may_exist() {
    let (_fixture, storage) = Fixture::opened("");
    let mut without = sample(0, &[1]).segment;
    Arc::make_mut(&mut without).txn_index_empty = true;
    assert!(
        matches!(storage.poll_aborted_transactions(&without, Waker::noop()), Poll::Ready(Ok(list)) if list.is_empty())
    );
    let with = sample(0, &[1; 5]).with_aborted([77, 2, 8, 9]).upload(&storage).await;
    for _ in 0..2 {
        let list = finishes(poll_fn(|cx| storage.poll_aborted_transactions(&with.segment, cx.waker())))
            .await
            .unwrap();
        let fields: Vec<_> = list
            .iter()
            .map(|t| [t.producer_id, t.first_offset, t.last_offset, t.last_stable_offset])
            .collect();
        assert_eq!(fields, [[77, 2, 8, 9]]);
    }
    assert_eq!(storage.stats().get_requests, 2);
}

#[tokio::test]
async fn a_load_outlives_its_callers_and_is_shared() {
    let (fixture, storage) = Fixture::opened("");
    let sample = sample(0, &[100]).upload(&storage).await;
    let poll = || storage.poll_read(&sample.request(0, 1), Waker::noop());
    fixture.store.hold(".log");
    // Network threads have no Tokio context.
    std::thread::scope(|scope| _ = scope.spawn(|| assert!(poll().is_pending())));
    until(async || storage.stats().get_requests == 2).await;
    assert!((0..100).all(|_| poll().is_pending()));
    fixture.store.release();
    loads_finished(&storage).await;
    assert!(matches!(poll(), Poll::Ready(Ok(_))));
    assert_eq!(storage.stats().get_requests, 2);
}

#[tokio::test]
async fn a_fast_consumer_gets_several_blocks_with_each_request() {
    let (_fixture, storage) = Fixture::opened("ottla.tiered.cache.bytes=4194304");
    let segment = sample(0, &vec![8000; 1000]).upload(&storage).await.segment;
    let mut offset = 0;
    while offset < segment.next_offset() {
        match storage
            .poll_read(&ReadRequest::new(&segment, offset..segment.next_offset(), 33_000), Waker::noop())
        {
            Poll::Ready(read) => offset = read.unwrap().next_offset,
            Poll::Pending => loads_finished(&storage).await,
        }
    }
    let stats = storage.stats();
    assert!(stats.get_requests < 60 && stats.get_bytes < 8_300_000, "for 125 blocks: {stats:?}");
}

/// Counts round trips instead of time: on this single thread, loads run only while the consumer waits.
#[tokio::test]
async fn read_ahead_hides_latency_within_and_across_segments() {
    for (count, batches) in [(1, 1000), (10, 100), (125, 8)] {
        let (_fixture, storage) = Fixture::opened("ottla.tiered.cache.bytes=4194304");
        let mut segments = Vec::new();
        for n in 0..count {
            segments
                .push(sample(n * 2 * batches, &vec![8000; batches as usize]).upload(&storage).await.segment);
        }
        let (mut offset, mut waits) = (0, 0);
        while let [segment, following @ ..] = &segments[(offset / 2 / batches) as usize..] {
            let mut request = ReadRequest::new(segment, offset..segment.next_offset(), 33_000);
            request.following = following;
            if let Poll::Ready(read) = storage.poll_read(&request, Waker::noop()) {
                assert!(offset > 0 || storage.stats().pending_loads <= 3, "one read must not load much");
                offset = read.unwrap().next_offset;
            } else {
                waits += 1;
                loads_finished(&storage).await;
            }
        }
        assert!(waits <= 14, "{waits} waits for 125 blocks in {count} segments");
        assert!(storage.stats().get_bytes < 8_300_000, "blocks were loaded twice: {:?}", storage.stats());
    }
}

#[tokio::test]
async fn neighbouring_blocks_share_a_chunk() {
    let (_fixture, storage) =
        Fixture::opened("compression.enabled=true chunk.size=131072 ottla.tiered.cache.bytes=4194304");
    sample(0, &[5000; 1000]).upload(&storage).await.assert_readable(&storage).await;
    // 39 chunks, the manifest and the offset index.
    assert_eq!(storage.stats().get_requests, 41);
}

#[tokio::test]
async fn many_cold_partitions_share_a_small_cache() {
    for form in &FORMS[..2] {
        let (_fixture, storage) = Fixture::opened(form);
        let samples = join_all((0..100).map(|n| sample(n * 100, &[20_000; 7]).upload(&storage))).await;
        let mut peak = 0;
        let watch = async {
            loop {
                peak = storage.stats().cache_bytes.max(peak);
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            _ = join_all(samples.iter().map(|sample| sample.assert_readable(&storage))) => {}
            _ = watch => {}
        }
        assert!((CACHE_BYTES / 2..=CACHE_BYTES).contains(&peak), "{peak}");
    }
}

#[tokio::test]
async fn loading_many_indexes_does_not_evict_a_segment_in_use() {
    let (fixture, storage) = Fixture::opened("");
    let hot = sample(0, &[100]).upload(&storage).await;
    hot.assert_readable(&storage).await;
    fixture.store.hold("get");
    for mut cold in (0..100).map(|_| sample(0, &[1])) {
        Arc::make_mut(&mut cold.segment).size = (15 << 20) - 4096;
        assert!(storage.poll_read(&cold.request(0, 1), Waker::noop()).is_pending());
    }
    assert!(storage.poll_read(&hot.request(0, 1), Waker::noop()).is_ready());
}

#[tokio::test]
async fn a_loaded_block_waits_for_its_reader() {
    let (fixture, storage) = Fixture::opened("");
    let mut waiting = join_all((0..100).map(|_| sample(0, &[60_000]).upload(&storage))).await;
    let start = std::time::Instant::now();
    until(async || {
        waiting.retain(|sample| {
            storage.poll_read(&sample.request(0, 1), Waker::noop()).map(Result::unwrap).is_pending()
        });
        waiting.is_empty()
    })
    .await;
    // A few blocks may be lost as read-ahead at first, and whenever the lease of 5 s expires.
    let allowed = 100 + 12 * (1 + start.elapsed().as_secs() as usize / 5);
    let gets = fixture.store.count(".log") - 100;
    assert!(gets <= allowed, "{gets}");
}

#[tokio::test]
async fn batches_larger_than_the_cache_are_loaded_one_at_a_time() {
    let (_fixture, storage) = Fixture::opened("");
    let samples = join_all((0..5).map(|_| sample(0, &[10, 2_000_000, 2_000_000, 10]).upload(&storage))).await;
    join_all(samples.iter().map(async |sample| {
        sample.assert_readable(&storage).await;
        assert!(storage.stats().cache_bytes < CACHE_BYTES + 2_000_000);
    }))
    .await;
}

#[tokio::test]
async fn unsent_responses_are_counted_and_do_not_starve_others() {
    let (_fixture, storage) = Fixture::opened("");
    let mut unsent = Vec::new();
    for _ in 0..40 {
        let sample = sample(0, &[60_000, 100]).upload(&storage).await;
        unsent.push(finishes(storage.read(&sample.request(2, 1000))).await.unwrap());
        storage.delete(&sample.segment).await.unwrap();
    }
    let held = storage.stats().cache_bytes;
    assert!((CACHE_BYTES / 4..CACHE_BYTES / 2).contains(&held), "{held}");
    let other = sample(0, &[50_000, 900_000, 50_000]).upload(&storage).await;
    other.assert_readable(&storage).await;
    storage.delete(&other.segment).await.unwrap();
    drop(unsent);
    assert_eq!(storage.stats().cache_bytes, 0);
}

#[tokio::test]
async fn hanging_objects_time_out_and_release_the_cache() {
    let fixture = Fixture::new();
    let writer = fixture.open("");
    let hanging = join_all((0..20).map(|_| sample(999, &[60_000]).upload(&writer))).await;
    let healthy = sample(0, &[60_000]).upload(&writer).await;
    let storage = fixture.open("storage.s3.api.call.timeout=50");
    fixture.store.hold(".log");
    for (_, error) in join_all(hanging.iter().map(|sample| sample.consume(&storage))).await {
        assert_error(error, ErrorKind::Unavailable, "timed out after 50 ms");
    }
    assert!(storage.stats().cache_bytes < CACHE_BYTES / 8);
    fixture.store.hold("00000999-");
    assert!(writer.poll_read(&hanging[0].request(999, 1), Waker::noop()).is_pending());
    healthy.assert_readable(&writer).await;
}
