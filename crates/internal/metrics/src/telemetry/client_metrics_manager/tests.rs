//! Tests of the client metrics manager on a controlled clock.

use super::super::subscription::tests::{client, subscription};
use super::*;

const INTERVAL_MS: i64 = 5_000;
const CONNECTION: u64 = 1;

fn id(number: u128) -> Uuid {
    Uuid::from_u128(0xffff_0000 + number)
}

fn manager() -> ClientMetricsManager {
    let mut manager = ClientMetricsManager::new(100);
    manager.subscribe(vec![subscription(&[("metrics", "a"), ("interval.ms", "5000")])]);
    manager
}

fn get(manager: &mut ClientMetricsManager, now_ms: i64) -> Result<i32, ErrorCode> {
    manager.get(now_ms, (id(1), CONNECTION), client).map(|subscribed| subscribed.id)
}

fn a_push(subscription_id: i32) -> Push<'static> {
    Push { id: id(1), subscription_id, is_terminating: false, compression: 0, metrics: b"abc" }
}

fn push(manager: &mut ClientMetricsManager, now_ms: i64, push: Push<'_>) -> Result<(), ErrorCode> {
    manager.push(now_ms, CONNECTION, &push, client).map(|_| ())
}

#[test]
fn the_first_push_may_come_at_any_time_and_the_next_after_an_interval() {
    let mut manager = manager();
    let subscription = get(&mut manager, 1_000).expect("the first request");
    assert_eq!(get(&mut manager, 1_001), Err(ErrorCode::ThrottlingQuotaExceeded));
    assert_eq!(push(&mut manager, 2_000, a_push(subscription)), Ok(()));
    assert_eq!(push(&mut manager, 6_999, a_push(subscription)), Err(ErrorCode::ThrottlingQuotaExceeded));
    assert_eq!(push(&mut manager, 7_000, a_push(subscription)), Ok(()));
    assert_eq!(get(&mut manager, 11_999), Err(ErrorCode::ThrottlingQuotaExceeded));
    assert_eq!(get(&mut manager, 12_000), Ok(subscription));
}

#[test]
fn the_last_push_may_come_too_soon_and_nothing_after_it() {
    let mut manager = manager();
    let subscription = get(&mut manager, 0).expect("the first request");
    assert_eq!(push(&mut manager, 1, a_push(subscription)), Ok(()));
    let last = Push { is_terminating: true, ..a_push(subscription) };
    assert_eq!(push(&mut manager, 2, last), Ok(()));
    assert_eq!(push(&mut manager, 3, last), Err(ErrorCode::InvalidRequest));
    assert_eq!(push(&mut manager, 3 + INTERVAL_MS, a_push(subscription)), Err(ErrorCode::InvalidRequest));
}

#[test]
fn changed_subscriptions_take_effect_immediately() {
    let mut manager = manager();
    let old = get(&mut manager, 0).expect("the first request");
    manager.subscribe(vec![subscription(&[("metrics", "b"), ("interval.ms", "5000")])]);
    assert_eq!(push(&mut manager, 10, a_push(old)), Err(ErrorCode::UnknownSubscriptionId));
    let new = get(&mut manager, 11).expect("it need not wait");
    assert_ne!(old, new);
    assert_eq!(get(&mut manager, 12), Err(ErrorCode::ThrottlingQuotaExceeded), "once");
    assert_eq!(push(&mut manager, 10 + INTERVAL_MS, a_push(new)), Ok(()));
}

#[test]
fn invalid_pushes_are_rejected() {
    for (change, error) in [
        (Push { compression: 5, ..a_push(0) }, ErrorCode::UnsupportedCompressionType),
        (Push { compression: -1, ..a_push(0) }, ErrorCode::UnsupportedCompressionType),
        (Push { metrics: &[0; 101], ..a_push(0) }, ErrorCode::TelemetryTooLarge),
    ] {
        let mut manager = manager();
        let subscription_id = get(&mut manager, 0).expect("the first request");
        assert_eq!(push(&mut manager, 1, Push { subscription_id, ..change }), Err(error));
    }
    for reserved in [0, 1] {
        let push = Push { id: Uuid::from_u128(reserved), ..a_push(0) };
        assert!(
            manager()
                .push(0, CONNECTION, &push, client)
                .is_err_and(|error| error == ErrorCode::InvalidRequest)
        );
    }
}

#[test]
fn client_from_another_broker_can_continue() {
    let subscription = get(&mut manager(), 0).expect("the first request");
    assert_eq!(push(&mut manager(), 0, a_push(subscription)), Ok(()), "without asking anew");
}

#[test]
fn clients_are_forgotten_with_their_connection_or_when_they_are_silent() {
    let mut manager = manager();
    let subscription = get(&mut manager, 0).expect("the first request");
    assert!(manager.seen().is_empty(), "it has pushed nothing");
    assert_eq!(push(&mut manager, 1, a_push(subscription)), Ok(()));
    assert_eq!(manager.seen().len(), 1);
    manager.disconnected(id(1), CONNECTION + 1);
    assert_eq!(manager.instances.len(), 1, "it speaks over another connection");
    manager.disconnected(id(1), CONNECTION);
    assert_eq!((manager.instances.len(), manager.turns.len()), (0, 0));
    assert_eq!(push(&mut manager, 2, a_push(subscription)), Ok(()), "it begins anew");
    let other =
        |manager: &mut ClientMetricsManager, now_ms| manager.get(now_ms, (id(2), 7), client).map(|_| ());
    assert_eq!(other(&mut manager, 1 + MIN_TTL_MS), Ok(()));
    assert_eq!(manager.instances.len(), 2);
    assert_eq!(other(&mut manager, 2 + MIN_TTL_MS + SWEEP_MS), Ok(()));
    assert_eq!(manager.seen().len(), 0, "the first one is silent");
}

#[test]
fn the_instance_cache_is_bounded() {
    let mut manager = manager();
    for number in 0..MAX_CLIENTS as u128 + 10 {
        assert!(manager.get(0, (id(number), 0), client).is_ok());
    }
    assert_eq!((manager.instances.len(), manager.turns.len()), (MAX_CLIENTS, MAX_CLIENTS));
    assert!(!manager.instances.contains_key(&id(9)) && manager.instances.contains_key(&id(10)));
}
