//! How redeliveries are throttled. The expected ranges are those of Apache Kafka 4.3.1.

use ottla_share::{AcquireLimits, AcquireMode, Effect, LogBatch, Settings, SharePartition};

/// The ranges that a member acquires from one batch of `size` records, if it releases all of them after each fetch.
fn deliveries(size: i64, delivery_limit: i16, wanted: AcquireLimits, fetches: usize) -> Vec<(i64, i64, i16)> {
    let settings = Settings { delivery_limit, ..Settings::default() };
    let batches = [LogBatch { first: 0, last: size - 1, is_aborted: false }];
    let mut partition = SharePartition::new(0, &[]);
    let mut all = Vec::new();
    for _ in 0..fetches {
        let from = partition.next_fetch_offset(&settings).expect("records are available");
        let got = partition.acquire(0, "m", from, &batches, wanted, &settings);
        all.extend(got.iter().map(|range| (range.first, range.last, range.delivery_count)));
        partition.release("m", &settings);
        while let Some(effect) = partition.next_effect() {
            if matches!(effect, Effect::Write(_)) {
                partition.written(0, Ok(()), &settings);
            }
        }
    }
    all
}

#[test]
fn each_redelivery_halves_the_batch_as_it_was_first_acquired() {
    for max_records in [100, 5_000] {
        let wanted = AcquireLimits { max_records, batch_size: 5_000, mode: AcquireMode::BatchOptimized };
        let expected =
            [(0, 511, 5), (0, 255, 6), (0, 127, 7), (0, 63, 8), (0, 31, 9), (0, 0, 10), (1, 1, 10)];
        assert_eq!(deliveries(512, 10, wanted, 11)[4..], expected);
    }
}

#[test]
fn the_rest_of_a_batch_is_throttled_by_the_size_of_the_whole() {
    let wanted = AcquireLimits { max_records: 500, batch_size: 500, mode: AcquireMode::BatchOptimized };
    let all = deliveries(100, 5, wanted, 55);
    assert_eq!((all[3], all[54]), ((0, 49, 4), (50, 99, 4)));
}

#[test]
fn a_record_limit_holds_for_redeliveries() {
    let wanted = AcquireLimits { max_records: 8, batch_size: 8, mode: AcquireMode::RecordLimit };
    assert!(deliveries(100, 5, wanted, 20).iter().all(|(first, last, _)| last - first < 8));
}
