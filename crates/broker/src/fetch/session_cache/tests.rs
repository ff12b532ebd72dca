//! Tests the creation, continuation, eviction and closing of fetch sessions.

use std::cell::RefCell;

use ottla_protocol::ErrorCode;
use ottla_replication::follower::Fetch;

use super::*;

fn fetch_partition(partition: i32, offset: i64) -> FetchPartition {
    FetchPartition {
        topic: TopicRef::Name("t".into()),
        partition,
        fetch: Fetch { leader_epoch: -1, offset, last_epoch: None, log_start: -1, high_watermark: -1 },
        max_bytes: 100,
    }
}

fn request((id, epoch): (i32, i32), requested: &[(i32, i64)], forgotten: &[i32]) -> SessionRequest {
    let forgotten = forgotten.iter().map(|p| (TopicRef::Name("t".into()), *p)).collect();
    let requested = requested.iter().map(|(p, o)| fetch_partition(*p, *o)).collect();
    SessionRequest { id, epoch, uses_ids: false, requested, forgotten }
}

/// Runs one request. A new session gets the first free id from 7 up.
fn context(
    sessions: &FetchSessionCache,
    session: (i32, i32),
    requested: &[(i32, i64)],
    forgotten: &[i32],
    now_ms: i64,
) -> Result<FetchContext, SessionError> {
    let mut ids = 7..;
    let random = || ids.next().expect("an id");
    sessions.context(
        request(session, requested, forgotten),
        &LastSession::default(),
        now_ms,
        || UNCHECKED_PARTITIONS,
        random,
    )
}

/// Returns the session id, or [`NO_SESSION`] if the session is not cached.
fn id(context: Result<FetchContext, SessionError>) -> i32 {
    context.expect("served").session.lock().id()
}

/// Returns the due partitions with their fetch offsets.
fn partitions_read(context: &FetchContext) -> Vec<(i32, i64)> {
    let seen = RefCell::new(Vec::new());
    let mut session = context.session.lock();
    let reads = session.read(
        1000,
        |fetch_partition| {
            seen.borrow_mut().push((fetch_partition.partition, fetch_partition.fetch.offset));
            Err(ErrorCode::NotLeaderOrFollower)
        },
        |_, _, _, _| unreachable!("none is found"),
    );
    session.response_partitions(reads, context.is_full);
    seen.into_inner()
}

#[test]
fn session_is_created_continued_and_closed() {
    let sessions = FetchSessionCache::for_consumers(2);
    let first = context(&sessions, (0, 0), &[(0, 5), (1, 5), (1, 6)], &[], 0).unwrap();
    assert_eq!(partitions_read(&first), [(0, 5), (1, 6)], "the last duplicate wins");
    assert!(first.is_full && first.next_epoch == 1 && first.partitions == 2);
    assert_eq!(first.session.lock().id(), 7);
    let next = context(&sessions, (7, 1), &[(2, 0), (0, 9)], &[1], 1).unwrap();
    assert_eq!(partitions_read(&next), [(0, 9), (2, 0)]);
    assert!(!next.is_full && next.session.lock().next_epoch() == next.next_epoch);
    assert_eq!(context(&sessions, (7, 5), &[], &[], 2).err(), Some(SessionError::InvalidEpoch));
    let by_id = SessionRequest { uses_ids: true, ..request((7, 2), &[], &[]) };
    let by_id = sessions.context(by_id, &LastSession::default(), 2, || 0, || 8);
    assert_eq!(by_id.err(), Some(SessionError::TopicIdMismatch));
    assert_eq!(context(&sessions, (9, 2), &[], &[], 2).err(), Some(SessionError::NotFound));
    assert_eq!(id(context(&sessions, (7, FINAL_EPOCH), &[], &[], 3)), NO_SESSION);
    assert_eq!(context(&sessions, (7, 2), &[], &[], 3).err(), Some(SessionError::NotFound));
}

#[test]
fn sessionless_request_uses_an_uncached_session() {
    let sessions = FetchSessionCache::for_consumers(2);
    let alone = context(&sessions, (0, FINAL_EPOCH), &[(4, 1), (5, 2)], &[], 0).unwrap();
    assert_eq!((partitions_read(&alone), alone.is_full), (vec![(4, 1), (5, 2)], true));
    assert_eq!(id(Ok(alone)), NO_SESSION);
    assert!(sessions.sessions.lock().by_id.is_empty());
}

#[test]
fn a_session_without_partitions_ends() {
    let sessions = FetchSessionCache::for_consumers(2);
    assert_eq!(id(context(&sessions, (0, 0), &[(0, 0), (1, 0)], &[], 0)), 7);
    let ended = context(&sessions, (7, 1), &[], &[0, 1], 1).unwrap();
    assert_eq!((ended.partitions, id(Ok(ended))), (0, NO_SESSION));
    assert_eq!(context(&sessions, (7, 2), &[], &[], 2).err(), Some(SessionError::NotFound));
}

#[test]
fn full_cache_evicts_idle_or_smaller_sessions() {
    let sessions = FetchSessionCache::for_consumers(1);
    assert_eq!(id(context(&sessions, (0, 0), &[(0, 0)], &[], 0)), 7);
    assert_eq!(id(context(&sessions, (0, 0), &[(0, 0), (1, 0)], &[], 10)), NO_SESSION, "too young");
    let late = EVICT_AFTER_MS + 1;
    assert!(context(&sessions, (7, 1), &[], &[], late - 5).is_ok());
    assert_eq!(id(context(&sessions, (0, 0), &[(3, 0)], &[], late)), NO_SESSION, "not larger");
    assert_eq!(id(context(&sessions, (0, 0), &[(3, 0), (4, 0)], &[], late)), 7);
    assert_eq!(id(context(&sessions, (0, 0), &[(5, 0)], &[], 2 * late + 1)), 7, "unused");
}

#[test]
fn followers_new_session_replaces_the_previous_one() {
    let sessions = FetchSessionCache::for_follower();
    assert_eq!(id(context(&sessions, (0, 0), &[(0, 0), (1, 0)], &[], 5)), 7);
    let newest = sessions.context(request((0, 0), &[(0, 0)], &[]), &LastSession::default(), 4, || 0, || 8);
    assert_eq!(id(newest), 8, "however young and large that was, and though the clock was set back");
    assert_eq!(context(&sessions, (7, 1), &[], &[], 5).err(), Some(SessionError::NotFound));
    assert!(context(&sessions, (8, 1), &[], &[], 5).is_ok());
}

#[test]
fn session_size_is_limited() {
    let sessions = FetchSessionCache::for_consumers(9);
    let many: Vec<(i32, i64)> = (0..=UNCHECKED_PARTITIONS as i32).map(|p| (p, 0)).collect();
    let is_full = context(&sessions, (0, 0), &many, &[], 0).unwrap();
    assert_eq!(
        (is_full.partitions, id(Ok(is_full))),
        (many.len(), NO_SESSION),
        "served without a cached session"
    );
    assert_eq!(id(context(&sessions, (0, 0), &many[1..], &[], 0)), 7);
    assert_eq!(context(&sessions, (7, 1), &many[..1], &[], 0).err(), Some(SessionError::NotFound));
    assert_eq!(
        context(&sessions, (7, 2), &[], &[], 0).err(),
        Some(SessionError::NotFound),
        "the session is closed"
    );
}

#[test]
fn session_ids_are_positive_and_unique() {
    let sessions = FetchSessionCache::for_consumers(9);
    let id_from = |drawn: &[i32]| {
        let mut drawn = drawn.iter();
        let random = || *drawn.next().expect("enough numbers");
        id(sessions.context(request((0, 0), &[(0, 0)], &[]), &LastSession::default(), 0, || 0, random))
    };
    assert_eq!(id_from(&[0, i32::MIN, -2, 5]), i32::MAX - 1, "ids are neither zero nor negative");
    assert_eq!(id_from(&[i32::MAX - 1, 5]), 5, "an id in use is skipped");
}

#[test]
fn full_fetch_closes_the_previous_session() {
    let sessions = FetchSessionCache::for_consumers(1);
    assert_eq!(id(context(&sessions, (0, 0), &[(0, 0)], &[], 0)), 7);
    assert_eq!(
        id(context(&sessions, (7, INITIAL_EPOCH), &[(1, 0)], &[], 0)),
        7,
        "the new session takes the freed slot"
    );
    assert_eq!(partitions_read(&context(&sessions, (7, 1), &[], &[], 0).unwrap()), [(1, 0)]);
}

#[test]
fn smallest_old_session_is_evicted() {
    let sessions = FetchSessionCache::for_consumers(2);
    assert_eq!(id(context(&sessions, (0, 0), &[(0, 0), (1, 0), (2, 0)], &[], 0)), 7);
    assert_eq!(id(context(&sessions, (0, 0), &[(0, 0)], &[], 0)), 8);
    let late = EVICT_AFTER_MS + 1;
    for id in [7, 8] {
        assert!(context(&sessions, (id, 1), &[], &[], late).is_ok(), "both are used");
    }
    assert_eq!(
        id(sessions.context(
            request((0, 0), &[(0, 0), (1, 0)], &[]),
            &LastSession::default(),
            late,
            || 0,
            || 9
        )),
        9
    );
    assert!(context(&sessions, (7, 2), &[], &[], late).is_ok(), "the larger one stays");
    assert_eq!(context(&sessions, (8, 2), &[], &[], late).err(), Some(SessionError::NotFound));
}

#[test]
fn a_connection_does_not_keep_an_evicted_session() {
    let (sessions, last) = (FetchSessionCache::for_consumers(1), LastSession::default());
    assert_eq!(id(context(&sessions, (0, 0), &[(0, 0)], &[], 0)), 7);
    let next = |epoch| sessions.context(request((7, epoch), &[], &[]), &last, 0, || 0, || 0);
    let _waiting = next(1).unwrap();
    let other = request((0, 0), &[(0, 0)], &[]);
    assert_eq!(id(sessions.context(other, &LastSession::default(), EVICT_AFTER_MS + 1, || 0, || 8)), 8);
    assert_eq!(next(2).err(), Some(SessionError::NotFound));
}
