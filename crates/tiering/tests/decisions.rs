//! The decisions of tiered storage, with the cases that Apache Kafka once got wrong.

use std::ops::Range;
use std::sync::Arc;

use ottla_base::random::Random;
use ottla_tiering::SegmentState::*;
use ottla_tiering::*;
use uuid::Uuid;

const NOW: i64 = 1_700_000_000_000;

/// A finished segment with one byte for each offset, uploaded by broker 2.
fn segment(offsets: Range<i64>, epochs: &[(i32, i64)]) -> RemoteSegment {
    let partition = TopicIdPartition::new("orders", Uuid::nil(), 0);
    let id = Uuid::from_u64_pair(offsets.start as u64, offsets.end as u64);
    let mut segment = RemoteSegment::new(
        partition,
        id,
        offsets.start,
        offsets.end - 1,
        (offsets.end - offsets.start) as u32,
    );
    (segment.state, segment.leader_epochs) = (CopyFinished, epochs.to_vec());
    (segment.max_timestamp_ms, segment.event_timestamp_ms, segment.broker_id) = (NOW, NOW, 2);
    segment
}

fn started(offsets: Range<i64>) -> RemoteSegment {
    let mut segment = segment(offsets.clone(), &[(0, offsets.start)]);
    segment.state = CopyStarted;
    segment
}

fn cache(segments: &[RemoteSegment]) -> MetadataCache {
    let mut cache = MetadataCache::default();
    segments.iter().for_each(|it| cache.apply(MetadataRecord::Segment(it.clone())).unwrap());
    cache
}

fn log_of(cache: &MetadataCache) -> Arc<RemoteLog> {
    cache.log(Uuid::nil(), 0).cloned().unwrap_or_default()
}

fn in_epoch_0(ranges: &[Range<i64>]) -> Arc<RemoteLog> {
    log_of(&cache(&ranges.iter().map(|it| segment(it.clone(), &[(0, it.start)])).collect::<Vec<_>>()))
}

/// The view of broker 1, whose local segments have these bounds.
fn leader(epochs: &[(i32, i64)], bounds: &[i64]) -> LeaderView {
    let end = *bounds.last().unwrap();
    let mut view = LeaderView::new(1, epochs.last().unwrap().0, Lineage::new(epochs.to_vec(), end));
    view.segments = bounds.windows(2).map(|it| (it[0]..it[1], (it[1] - it[0]) as u32)).collect();
    view.last_stable_offset = end;
    view
}

fn deletions(view: &LeaderView, remote: &RemoteLog, now_ms: i64) -> Vec<(i64, i64)> {
    view.deletions(remote, now_ms).map(|it| (it.start_offset, it.next_offset())).collect()
}

#[test]
fn the_first_rolled_and_stable_segment_with_a_gap_is_uploaded() {
    let mut view = leader(&[(0, 0)], &[0, 100, 200, 300, 310]);
    assert_eq!(view.next_upload(&in_epoch_0(&[0..150, 200..300])), Some(100..200));
    assert_eq!(view.next_upload(&in_epoch_0(&[0..150, 100..300])), None);
    view.last_stable_offset = 99;
    assert_eq!(view.next_upload(&RemoteLog::default()), None);
}

#[test]
fn records_of_a_history_lost_in_an_unclean_election_are_not_served() {
    let segments = [
        segment(0..100, &[(0, 0), (1, 80)]),
        segment(100..200, &[(1, 100)]),
        segment(50..120, &[(0, 50), (2, 60)]),
    ];
    let (remote, view) = (log_of(&cache(&segments)), leader(&[(0, 0), (2, 60)], &[120, 300]));
    let extents: Vec<_> =
        remote.extents(&view.lineage, 0).map(|it| (it.segment.start_offset, it.offsets)).collect();
    assert_eq!(extents, [(0, 0..60), (50, 60..120)]);
    assert_eq!(remote.highest_offset(&view.lineage), Some(119));
    assert!(!segments[1].is_in_log_of_leader((0, 60)) && segments[2].is_in_log_of_leader((2, 300)));
}

/// KAFKA-20732 and KAFKA-16890.
#[test]
fn size_retention_counts_every_offset_once() {
    let (remote, mut view) = (in_epoch_0(&[0..100, 50..200, 150..250]), leader(&[(0, 0)], &[100, 300, 400]));
    for (limit, start) in [(400, 0), (301, 0), (300, 100), (200, 200), (0, 250), (-1, 0)] {
        view.retention_bytes = limit;
        assert_eq!(view.retained_start(&remote, NOW), start, "retention.bytes={limit}");
    }
    view.log_start = 100;
    assert_eq!(deletions(&view, &remote, NOW), [(0, 100)]);
}

/// KAFKA-17995 and KAFKA-20091.
#[test]
fn time_retention_has_the_bound_of_local_retention_and_does_not_overflow() {
    let (remote, mut view) = (in_epoch_0(&[0..100, 100..200]), leader(&[(0, 0)], &[200, 300]));
    view.retention_ms = 10;
    assert_eq!([NOW + 10, NOW + 11].map(|now| view.retained_start(&remote, now)), [0, 200]);
    (view.retention_ms, view.retention_bytes) = (i64::MAX, 200);
    assert_eq!(view.retained_start(&remote, NOW + 11), 100);
}

/// KAFKA-17062.
#[test]
fn an_abandoned_upload_is_deleted_once_it_is_replaced() {
    let (view, later) = (leader(&[(0, 0)], &[0, 120, 300]), NOW + ABANDONED_AFTER_MS);
    assert_eq!(deletions(&view, &log_of(&cache(&[started(0..100)])), later), []);
    let replaced = log_of(&cache(&[started(0..100), segment(0..120, &[(0, 0)])]));
    assert_eq!(deletions(&view, &replaced, later - 1), []);
    assert_eq!(deletions(&view, &replaced, later), [(0, 100)]);
}

#[test]
fn a_deposed_leader_does_not_delete_the_uploads_of_its_successor() {
    let mut view = leader(&[(0, 0)], &[200, 300]);
    view.log_start = 200;
    assert_eq!(deletions(&view, &log_of(&cache(&[segment(0..100, &[(0, 0), (1, 50)])])), NOW), []);
}

#[test]
fn an_upload_that_another_broker_deleted_removes_its_late_objects() {
    let (segment, mut cache, mut steps) = (started(0..100), MetadataCache::default(), Vec::new());
    let mut task = SegmentTask::upload(segment.clone());
    while let Some(step) = task.step(1, NOW) {
        let records = match &step {
            Step::Publish(record) => vec![record.clone()],
            Step::CatchUp => {
                [DeleteStarted, DeleteFinished].map(|it| MetadataRecord::update(&segment, it, 3, NOW)).into()
            }
            _ => Vec::new(),
        };
        records.into_iter().for_each(|record| cache.apply(record).unwrap());
        task.advance(&log_of(&cache), true);
        steps.push(step);
    }
    assert_eq!(steps[1..], [Step::Upload, Step::CatchUp, Step::DeleteObjects]);
}

/// KAFKA-15632.
#[test]
fn late_and_unknown_updates_are_ignored() {
    let finished = segment(0..100, &[(0, 0)]);
    let mut cache = cache(std::slice::from_ref(&finished));
    assert_eq!(
        cache.apply(MetadataRecord::Segment(started(0..100))),
        Err(Ignored::InvalidTransition(CopyFinished, CopyStarted))
    );
    assert_eq!(
        cache.apply(MetadataRecord::update(&started(5..9), CopyFinished, 1, NOW)),
        Err(Ignored::UnknownSegment)
    );
    assert_eq!(log_of(&cache).segments().collect::<Vec<_>>(), [&Arc::new(finished)]);
}

#[test]
fn a_snapshot_round_trips_and_no_damage_causes_a_panic() {
    let mut first = segment(0..100, &[(0, 0), (1, 50)]);
    (first.custom_metadata, first.txn_index_empty) = (Some(b"custom".as_slice().into()), true);
    let mut cache = cache(&[first, segment(80..150, &[(1, 80)]), started(100..200)]);
    cache.set_source(Uuid::max());
    cache.set_position(3, 17);
    let bytes = cache.encode();
    let decoded = MetadataCache::decode(&bytes).unwrap();
    assert_eq!((log_of(&decoded), decoded.source(), decoded.position(3)), (log_of(&cache), Uuid::max(), 17));

    let (mut random, mut view, mut accepted) =
        (Random::new(1), leader(&[(0, 0), (1, 50)], &[150, 200, 300]), 0);
    (view.retention_ms, view.retention_bytes) = (1, 1);
    for _ in 0..20_000 {
        let mut damaged = bytes.clone();
        for _ in 0..=random.below(3) {
            damaged[random.index(bytes.len())] = [0, 0x7f, 0x80, 0xff, random.bits() as u8][random.index(5)];
        }
        let Ok(remote) = MetadataCache::decode(&damaged).map(|cache| log_of(&cache)) else { continue };
        assert!(view.retained_start(&remote, NOW) <= 300 && remote.highest_offset(&view.lineage) < Some(300));
        assert!(deletions(&view, &remote, NOW).len() <= 3);
        accepted += 1;
    }
    assert!((1_000..19_000).contains(&accepted), "{accepted}");
}

#[test]
fn a_topic_name_cannot_leave_the_prefix() {
    let mut segment = started(0..1);
    segment.partition.topic = "../other".into();
    let decoded = MetadataRecord::decode(&MetadataRecord::Segment(segment).encode());
    assert!(matches!(decoded, Err(RecordError::Invalid("topic name"))));
}

#[test]
fn segments_left_from_before_tiering_was_disabled_are_not_relied_on_at_first() {
    let left = in_epoch_0(&[0..100, 100..200]);
    let doomed = DoomedSegments::new(&left, NOW);
    assert!(doomed.affect(&left, NOW + 1) && !doomed.affect(&left, NOW + 60_000));
    assert!(!doomed.affect(&in_epoch_0(&[0..90, 90..200]), NOW + 1));
}

#[test]
fn local_segments_stay_until_a_follower_could_start_after_them() {
    let remote = in_epoch_0(&[0..50, 50..200]);
    let view = leader(&[(0, 0), (1, 120)], &[0, 100, 130]);
    assert_eq!((view.uploaded_end(&remote), view.next_upload(&remote)), (50, Some(0..100)));
}
