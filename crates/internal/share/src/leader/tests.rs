//! Tests the responses of a share partition while it is active and after it stops.

use super::*;
use crate::{AcquireMode, LogBatch};

const SETTINGS: Settings =
    Settings { lock_ms: 1_000, delivery_limit: 5, max_in_flight: 100, dead_letters: false };
const WANTED: AcquireLimits =
    AcquireLimits { max_records: 100, batch_size: 100, mode: AcquireMode::BatchOptimized };

/// A log with ten-record batches from `start` to `end`. Each read returns one batch.
fn read(start: i64, end: i64) -> impl FnMut(i64) -> Result<LogRead<i64>, ErrorCode> {
    move |offset| {
        if offset < start {
            return Ok(LogRead::OutOfRange { log_start: start });
        }
        let batches = match offset < end {
            true => LogBatches::of(&[LogBatch { first: offset, last: offset + 9, is_aborted: false }]),
            false => LogBatches::default(),
        };
        Ok(LogRead::Found { log_start: start, batches, records: offset })
    }
}

fn accepted(first: i64) -> [Acknowledged; 1] {
    [Acknowledged { first, last: first + 9, types: vec![1] }]
}

fn begun() -> LeaderSharePartition<&'static str> {
    let mut led = LeaderSharePartition::new(7);
    led.begin(0, &StoredState { state_epoch: 3, ..StoredState::default() });
    led
}

fn effects(led: &mut LeaderSharePartition<&'static str>) -> Vec<LeaderEffect<&'static str>> {
    let all = std::iter::from_fn(|| led.next_effect());
    all.filter(|effect| *effect != LeaderEffect::Available).collect()
}

#[test]
fn acknowledgement_completes_when_it_is_stored() {
    let mut led = begun();
    let taken = led.take(0, "m", WANTED, &SETTINGS, read(20, 40)).expect("served").expect("records");
    assert_eq!((taken.acquired[0].first, taken.records), (20, 20), "the log's start is found by reading");
    led.acknowledge(1, "m", &accepted(20), "waits", &SETTINGS);
    let [LeaderEffect::Store(Request::Write { leader_epoch, state_epoch, start_offset, .. })] =
        effects(&mut led)[..]
    else {
        panic!("it is stored first")
    };
    assert_eq!((leader_epoch, state_epoch, start_offset), (7, 3, 20));
    led.retire();
    assert!(!led.can_be_dropped(), "it stays until all is stored");
    led.stored(2, Ok(()), &SETTINGS);
    assert_eq!(effects(&mut led), [LeaderEffect::Reply { to: "waits", outcome: Ok(()) }]);
    assert!(led.can_be_dropped());
    assert!(led.take(3, "m", WANTED, &SETTINGS, read(20, 40)).expect("served").is_none(), "it retires");
}

#[test]
fn pending_acknowledgements_fail_when_the_partition_stops() {
    for (error, result, ends) in [
        (ErrorCode::FencedLeaderEpoch, ErrorCode::NotLeaderOrFollower, true),
        (ErrorCode::GroupIdNotFound, ErrorCode::GroupIdNotFound, true),
        (ErrorCode::NotCoordinator, ErrorCode::CoordinatorNotAvailable, false),
    ] {
        let mut led = begun();
        led.take(0, "m", WANTED, &SETTINGS, read(0, 20)).expect("served").expect("records");
        led.acknowledge(1, "m", &accepted(0), "waits", &SETTINGS);
        effects(&mut led);
        led.stored(2, Err(error), &SETTINGS);
        assert_eq!(effects(&mut led), [LeaderEffect::Reply { to: "waits", outcome: Err(result) }], "{error}");
        assert_eq!(led.ended(), ends.then_some(result));
        led.acknowledge(3, "m", &accepted(0), "late", &SETTINGS);
        if ends {
            assert_eq!(effects(&mut led), [LeaderEffect::Reply { to: "late", outcome: Err(result) }]);
            assert_eq!(led.take(3, "m", WANTED, &SETTINGS, read(0, 20)).map(|_| ()), Err(result));
        }
    }
}

#[test]
fn nothing_is_acquired_before_the_state_is_loaded() {
    let mut led = LeaderSharePartition::new(1);
    assert_eq!(led.read_request(), Request::Read { leader_epoch: 1 });
    assert!(led.take(0, "m", WANTED, &SETTINGS, read(0, 20)).expect("served").is_none());
    led.acknowledge(0, "m", &accepted(0), "early", &SETTINGS);
    let refused = LeaderEffect::Reply { to: "early", outcome: Err(ErrorCode::InvalidRecordState) };
    assert_eq!(effects(&mut led), [refused]);
    led.end(ErrorCode::UnsupportedVersion);
    led.begin(0, &StoredState::default());
    assert_eq!(led.ended(), Some(ErrorCode::UnsupportedVersion), "a late answer begins nothing");
}

#[test]
fn partition_is_kept_until_its_dead_letters_are_written() {
    let mut led = begun();
    let settings = Settings { dead_letters: true, ..SETTINGS };
    led.take(0, "m", WANTED, &settings, read(0, 20)).expect("served").expect("records");
    let rejected = [Acknowledged { first: 0, last: 9, types: vec![3] }];
    led.acknowledge(1, "m", &rejected, "rejects", &settings);
    effects(&mut led);
    led.retire();
    led.stored(2, Ok(()), &settings);
    let [LeaderEffect::DeadLetter(letters), LeaderEffect::Reply { to: "rejects", outcome: Ok(()) }] =
        &effects(&mut led)[..]
    else {
        panic!("they are given up when that is stored")
    };
    assert!(!led.can_be_dropped());
    led.dead_lettered(std::slice::from_ref(letters));
    assert!(matches!(effects(&mut led)[..], [LeaderEffect::Store(_)]), "that they have gone is stored, too");
    led.stored(3, Ok(()), &settings);
    assert!(led.can_be_dropped());
}
