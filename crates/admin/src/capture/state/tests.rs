//! The events that fetch responses, surveys and seeks lead to, without a broker.

use ottla_import::tracker::Ends;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::{EpochEndOffset, PartitionData};
use ottla_records::{BatchBuilder, NewRecord};

use super::*;
use crate::capture::session::Session;
use crate::capture::{CaptureEvent, SourceTopic, TopicFilter};

const LANE: Lane = Lane { broker: 1, is_coordinators: false };

fn id() -> PartitionId {
    PartitionId::new("t", 0)
}

fn layouts(topic_id: u128, epoch: i32) -> BTreeMap<String, Layout> {
    let leaders = vec![Leader { id: 1, epoch }];
    BTreeMap::from([(
        "t".to_owned(),
        Layout { id: Uuid::from_u128(topic_id), replication_factor: 1, leaders },
    )])
}

/// Makes `t` a compacted topic that keeps tombstones for one second.
fn set_topic(state: &mut State, topic_id: u128) {
    let configs = [("cleanup.policy", "compact"), ("delete.retention.ms", "1000")];
    let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let topic = SourceTopic::new(Uuid::from_u128(topic_id), 1, 1, configs);
    state.set_topics(&layouts(topic_id, 5), Some(BTreeMap::from([("t".to_owned(), topic)])));
}

fn resume(offset: i64, epoch: i32) -> Option<Resume> {
    Some(Resume { position: Position { offset, last_epoch: Some(epoch) }, current_at_ms: 0 })
}

fn sought(resume: Option<Resume>) -> State {
    let mut state = State::new(&CaptureOptions::new(TopicFilter::default()));
    set_topic(&mut state, 1);
    assert_eq!(events(&mut state), ["topics"]);
    state.seek(&id(), resume);
    state
}

fn events(state: &mut State) -> Vec<String> {
    let describe = |event| match event {
        Ok(CaptureEvent::Topics(_)) => "topics".to_owned(),
        Ok(CaptureEvent::Batches { from, end, .. }) => format!("batches {from}..{}", end.offset),
        Ok(CaptureEvent::Skipped { from, to, is_gap, .. }) => format!("skipped {from}..{to} {is_gap}"),
        Ok(CaptureEvent::Diverged { source, .. }) => {
            format!("diverged {} {:?}", source.offset, source.last_epoch)
        }
        Ok(CaptureEvent::Stale(_)) => "stale".to_owned(),
        Ok(CaptureEvent::Point(point)) => {
            format!("point {:?}", point.partition("t", 0).map(|it| it.end_offset))
        }
        Err(error) => format!("error {error}"),
    };
    std::iter::from_fn(|| state.events.pop()).map(describe).collect()
}

fn handle(state: &mut State, data: &PartitionData, sent_ms: i64) -> NextStep {
    let next =
        state.handle_fetched(&id(), data, FetchInfo { sent_ms, bytes: 0, has_space: false }, &mut false);
    state.queue_points();
    next
}

fn response(batch: Option<BatchBuilder>, high_watermark: i64) -> PartitionData {
    let records = batch.map(|mut batch| {
        batch.append(&NewRecord::new(1, Some(b"k"), Some(b"v")));
        bytes::Bytes::from(batch.build()).into()
    });
    PartitionData { high_watermark, last_stable_offset: high_watermark, records, ..Default::default() }
}

/// Applies a response with one record at `offset`, or with none.
fn fetch(state: &mut State, offset: Option<i64>, high_watermark: i64, sent_ms: i64) {
    assert_eq!(
        handle(state, &response(offset.map(BatchBuilder::new), high_watermark), sent_ms),
        NextStep::Fetch
    );
}

fn survey(state: &mut State, end: i64) {
    let plan = state.plan().unwrap();
    let ends = vec![Ends { before: 0, first: end, second: end }; plan.partitions.len()];
    state.add_survey(&plan, &ends, None, 0);
}

#[test]
fn a_point_follows_its_batches_and_a_seek_cancels_both() {
    let mut state = sought(None);
    fetch(&mut state, Some(0), 2, 0);
    survey(&mut state, 2);
    assert_eq!(events(&mut state), ["batches 0..1"]);
    fetch(&mut state, Some(1), 2, 0);
    assert_eq!(events(&mut state), ["batches 1..2", "point Some(2)"]);

    fetch(&mut state, Some(2), 3, 0);
    survey(&mut state, 3);
    let in_flight = state.wanted(LANE, &id());
    state.seek(&id(), resume(3, 0));
    assert_ne!(state.wanted(LANE, &id()), in_flight);
    assert_eq!(events(&mut state), [""; 0]);
}

#[test]
fn no_survey_counts_until_the_current_leader_has_validated_the_position() {
    let mut state = sought(resume(7, 5));
    assert!(state.plan().is_none());
    fetch(&mut state, None, 8, 0);
    survey(&mut state, 8);
    state.set_leaders(&layouts(1, 4));
    assert!(state.plan().is_some(), "a broker that lags changes nothing");
    state.set_leaders(&layouts(1, 6));
    assert!(state.plan().is_none());
    // After an unclean election, this is not the record that the survey counted.
    fetch(&mut state, Some(7), 8, 0);
    assert_eq!(events(&mut state), ["batches 7..8"]);
}

#[test]
fn a_seek_does_not_apply_to_a_topic_that_the_caller_has_not_seen() {
    let mut state = sought(None);
    fetch(&mut state, Some(0), 1, 0);
    set_topic(&mut state, 2);
    assert_eq!(events(&mut state), ["batches 0..1", "topics"]);
    set_topic(&mut state, 3);
    state.seek(&id(), resume(1, 0));
    assert_eq!((events(&mut state), state.wanted(LANE, &id())), (vec!["topics".to_owned()], None));
}

#[test]
fn the_caller_sees_the_absence_of_a_topic_that_has_returned() {
    let mut state = sought(None);
    for _ in 0..3 {
        state.set_topics(&BTreeMap::new(), Some(BTreeMap::new()));
        set_topic(&mut state, 1);
    }
    set_topic(&mut state, 1);
    assert_eq!(events(&mut state), ["topics", "topics"]);
}

#[test]
fn an_ignored_topic_is_left_out_until_its_next_seek() {
    let mut state = sought(None);
    fetch(&mut state, Some(0), 1, 0);
    state.ignore("t");
    survey(&mut state, 0);
    assert_eq!(events(&mut state), ["point None"]);
    state.seek(&id(), None);
    assert!(state.plan().is_none());
}

#[test]
fn a_diverging_epoch_counts_unless_retention_has_removed_the_epoch() {
    let diverging = |log_start_offset, end_offset| {
        let mut state = sought(resume(7, 3));
        let diverging_epoch = EpochEndOffset { epoch: 2, end_offset };
        handle(&mut state, &PartitionData { log_start_offset, diverging_epoch, ..response(None, 9) }, 0);
        (events(&mut state).join(""), state.wanted(LANE, &id()).map(|it| it.position.last_epoch))
    };
    assert_eq!(diverging(0, 4), ("diverged 4 Some(2)".to_owned(), None));
    assert_eq!(diverging(0, 7), ("diverged 7 Some(2)".to_owned(), None));
    assert_eq!(diverging(7, 7), (String::new(), Some(None)));
}

#[test]
fn an_offset_out_of_range_is_a_start_a_gap_or_a_divergence() {
    let located = |resume, start, end| {
        let mut state = sought(resume);
        let data = PartitionData { error_code: ErrorCode::OffsetOutOfRange.code(), ..Default::default() };
        assert_eq!(handle(&mut state, &data, 0), NextStep::Locate);
        state.handle_range(&id(), start, end);
        events(&mut state).join("")
    };
    assert_eq!(located(None, 4, Ok(9)), "skipped 0..4 false");
    assert_eq!(located(resume(2, 5), 4, Ok(9)), "skipped 2..4 true");
    assert_eq!(located(resume(10, 5), 4, Ok(9)), "diverged 9 None");
    assert_eq!(located(resume(6, 8), 4, Ok(9)), "diverged 9 Some(5)");
    assert_eq!(located(resume(4, 2), 4, Ok(9)), "");
    assert_eq!(located(resume(10, 5), 4, Err(Failure::Retriable("the new leader lags".to_owned()))), "");
}

#[test]
fn a_copy_is_stale_only_if_it_meets_compaction_after_a_long_lag() {
    let mut state = sought(None);
    fetch(&mut state, Some(3), 9, 5_000);
    fetch(&mut state, Some(5), 9, 6_000);
    fetch(&mut state, Some(6), 9, 7_000);
    fetch(&mut state, Some(8), 9, 7_000);
    assert_eq!(events(&mut state), ["batches 0..4", "batches 4..6", "batches 6..7", "stale"]);
    assert_eq!(state.wanted(LANE, &id()), None);

    state.seek(&id(), resume(9, 0));
    fetch(&mut state, None, 9, 8_000);
    let wanted = state.wanted(LANE, &id()).unwrap();
    state.confirm_current(&BTreeMap::from([(id(), wanted)]), 20_000);
    fetch(&mut state, Some(11), 12, 20_500);
    assert_eq!(events(&mut state), ["batches 9..12"]);
}

#[test]
fn transactions_without_a_visible_transaction_log_need_the_careful_survey() {
    let mut state = sought(None);
    fetch(&mut state, None, 0, 0);
    survey(&mut state, 1);
    let batch = BatchBuilder::new(0).producer(7, 0, 0).transactional(true);
    handle(&mut state, &response(Some(batch), 1), 0);
    assert_eq!(events(&mut state), ["batches 0..1"]);
    assert!(state.plan().unwrap().hidden.is_some());
}

#[test]
fn a_damaged_batch_is_never_passed() {
    let mut state = sought(None);
    let mut data = response(Some(BatchBuilder::new(0)), 1);
    let mut bytes = data.records.as_ref().unwrap().as_bytes().unwrap().to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    data.records = Some(bytes::Bytes::from(bytes).into());
    assert!(matches!(handle(&mut state, &data, 0), NextStep::Pause(_)));
    assert!(state.obstacle().unwrap().contains("t-0 at offset 0"));
    fetch(&mut state, Some(0), 1, 0);
    assert_eq!(events(&mut state), ["batches 0..1"]);
}

#[test]
fn a_jump_in_the_offsets_is_passed_only_if_the_leader_vouches_for_it() {
    let mut state = State::new(&CaptureOptions::new(TopicFilter::default()));
    let topic = SourceTopic::new(Uuid::from_u128(1), 1, 1, BTreeMap::new());
    state.set_topics(&layouts(1, 5), Some(BTreeMap::from([("t".to_owned(), topic)])));
    assert_eq!(events(&mut state), ["topics"]);
    state.seek(&id(), None);
    let mut data = response(Some(BatchBuilder::new(512)), 1_000);
    assert!(matches!(handle(&mut state, &data, 0), NextStep::Pause(_)));
    assert!(state.obstacle().unwrap().contains("the offsets jump from 0 to 512"));
    assert_eq!(events(&mut state), [""; 0]);
    data.has_gaps = true;
    assert_eq!(handle(&mut state, &data, 0), NextStep::Fetch);
    assert_eq!(events(&mut state), ["batches 0..513"]);
}

#[test]
fn a_batch_that_has_moved_down_is_refused() {
    let mut state = sought(resume(11, 5));
    let mut batch = BatchBuilder::new(10);
    batch.append(&NewRecord::new(0, None, None));
    assert!(matches!(handle(&mut state, &response(Some(batch), 20), 0), NextStep::Pause(_)));
    assert!(state.obstacle().unwrap().contains("the offsets jump from 11 to 10"));
    assert_eq!(events(&mut state), [""; 0]);
}

#[test]
fn queued_batches_hold_the_fetchers_back_until_they_are_taken_or_cancelled() {
    let mut state = sought(None);
    fetch(&mut state, Some(0), 1, 0);
    state.events.charge(16 << 20);
    assert!(!state.events.has_room());
    state.seek(&id(), None);
    assert!(state.events.has_room());
}

/// Gives the topic `sick` this leader. The leader of `t` is broker 1.
fn with_sick(leader: i32, epoch: i32) -> BTreeMap<String, Layout> {
    let mut layouts = layouts(1, 5);
    let leaders = vec![Leader { id: leader, epoch }];
    layouts.insert("sick".to_owned(), Layout { id: Uuid::from_u128(2), replication_factor: 1, leaders });
    layouts
}

/// Returns the topics of the next point, and those that it goes on without.
fn next_point(state: &mut State) -> Option<(Vec<String>, Vec<String>)> {
    state.review_topics();
    state.plan()?;
    survey(state, 0);
    std::iter::from_fn(|| state.events.pop()).find_map(|event| match event {
        Ok(CaptureEvent::Point(point)) => {
            Some((point.topics.into_keys().collect(), point.left_out.into_keys().collect()))
        }
        _ => None,
    })
}

#[test]
fn a_topic_without_a_leader_is_left_out_after_a_while_and_joins_again() {
    let mut state = State::new(&CaptureOptions::new(TopicFilter::default()));
    let layouts = with_sick(-1, 5);
    let topics = layouts.iter().map(|(name, it)| (name.clone(), SourceTopic::new(it.id, 1, 1, [].into())));
    state.set_topics(&layouts, Some(topics.collect()));
    assert_eq!(events(&mut state), ["topics"]);
    let sick = PartitionId::new("sick", 0);
    state.seek(&id(), None);
    state.seek(&sick, None);
    fetch(&mut state, None, 0, 0);
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();

    assert_eq!(next_point(&mut state), None);
    state.age_sicknesses(5);
    assert_eq!(next_point(&mut state), None, "an election may take this long");
    state.age_sicknesses(7);
    assert_eq!(next_point(&mut state), Some((names(&["t"]), names(&["sick"]))));

    state.set_leaders(&with_sick(1, 6));
    state.age_sicknesses(5);
    assert_eq!(next_point(&mut state), Some((names(&["t"]), names(&["sick"]))), "it has not caught up");
    let info = FetchInfo { sent_ms: 0, bytes: 0, has_space: false };
    state.handle_fetched(&sick, &response(None, 0), info, &mut false);
    assert_eq!(next_point(&mut state), Some((names(&["sick", "t"]), names(&[]))));
}

#[test]
fn an_idle_topic_joins_again_after_another_connection_to_its_leader_has_failed() {
    let (mut state, mut session) = (sought(None), Session::default());
    // Like a broker, it responds only for the partitions that a request names, because none has new records.
    let mut poll = |state: &mut State| {
        state.take_changes(LANE).iter().for_each(|id| session.set(id, state.wanted(LANE, id)));
        if !session.request(Instant::now()).topics.is_empty() {
            fetch(state, None, 0, 0);
        }
        session.advance(1);
    };
    poll(&mut state);
    let failure = Failure::Retriable("a survey has timed out".to_owned());
    state.fail_broker(1, &failure);
    state.age_sicknesses(12);
    state.fail_broker(1, &failure);
    state.age_sicknesses(5);
    assert_eq!(next_point(&mut state), None, "the leader has not responded since");
    poll(&mut state);
    assert_eq!(next_point(&mut state), Some((vec!["t".to_owned()], Vec::new())));
}

#[test]
fn there_is_no_point_while_every_topic_is_left_out() {
    let mut state = sought(None);
    fetch(&mut state, None, 0, 0);
    state.leave_out("t", &Failure::Retriable("it may not be read".to_owned()));
    assert_eq!(next_point(&mut state), None);
    assert!(state.obstacle().unwrap().contains("it may not be read"));
}

#[test]
fn a_point_does_not_wait_for_the_recovery_of_a_deleted_topic() {
    let mut state = sought(None);
    let failure = Failure::Retriable("UNKNOWN_TOPIC_ID".to_owned());
    state.fail_topic("t", &failure);
    state.set_topics(&BTreeMap::new(), Some(BTreeMap::new()));
    state.fail_topic("t", &failure);
    assert_eq!(next_point(&mut state), Some((Vec::new(), Vec::new())));
}
