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

fn delete(cache: &mut MetadataCache, segment: &RemoteSegment) {
    for state in [DeleteStarted, DeleteFinished] {
        cache.apply(MetadataRecord::update(segment, state, 1, NOW)).unwrap();
    }
}

#[test]
fn the_log_start_passes_a_gap_only_for_a_recorded_deletion_or_the_size_limit() {
    let segments = [0..100, 100..200, 200..300].map(|it| segment(it.clone(), &[(0, it.start)]));
    let (mut view, truncated) = (leader(&[(0, 0)], &[300, 400]), log_of(&cache(&segments[2..])));
    view.retention_ms = 1;
    assert_eq!((view.retained_start(&truncated, NOW + 9), view.gap(&truncated, 0)), (0, Some(0..200)));
    assert_eq!(view.retained_start(&RemoteLog::default(), NOW + 9), 0);
    (view.retention_ms, view.retention_bytes) = (-1, 150);
    assert_eq!(view.retained_start(&truncated, NOW), 200);

    let (view, mut cache) = (leader(&[(0, 0)], &[300, 400]), cache(&segments));
    for segment in &segments {
        delete(&mut cache, segment);
        let restarted = MetadataCache::decode(&cache.encode()).unwrap().history(Uuid::nil(), 0);
        assert_eq!(view.retained_start(&restarted, NOW), segment.next_offset());
    }
}

#[test]
fn deleting_an_abandoned_upload_or_a_copy_of_local_records_does_not_raise_the_log_start() {
    let upload = started(200..300);
    let mut finished = cache(std::slice::from_ref(&upload));
    finished.apply(MetadataRecord::update(&upload, CopyFinished, 2, NOW)).unwrap();
    let tasks =
        [SegmentTask::delete(upload.clone()), SegmentTask::delete_copy(segment(200..300, &[(0, 200)]))];
    let [Some(Step::Publish(abandoned)), Some(Step::Publish(copy))] = tasks.map(|it| it.step(1, NOW)) else {
        panic!("no record")
    };
    let mut restated = upload.clone();
    restated.state = DeleteStarted;
    for record in [abandoned, copy, restated.records().pop().unwrap()] {
        let mut cache = finished.clone();
        cache.apply(MetadataRecord::decode(&record.encode()).unwrap()).unwrap();
        assert_eq!(log_of(&cache).segment(upload.id).unwrap().state, DeleteStarted);
        assert_eq!(leader(&[(0, 0)], &[200, 400]).retained_start(&log_of(&cache), NOW), 0);
    }
}

#[test]
fn a_deletion_in_a_lost_history_does_not_cover_the_records_that_reuse_its_offsets() {
    let lost = segment(200..300, &[(0, 200)]);
    let mut cache = cache(std::slice::from_ref(&lost));
    delete(&mut cache, &lost);
    let view = leader(&[(0, 0), (2, 100)], &[300, 400]);
    let remote = cache.history(Uuid::nil(), 0);
    assert_eq!(view.retained_start(&remote, NOW), 100);
    assert!(remote.is_deletion_recorded(0, 199) && !remote.is_deletion_recorded(2, 199));

    let own = segment(100..200, &[(2, 100)]);
    cache.apply(MetadataRecord::Segment(own.clone())).unwrap();
    delete(&mut cache, &own);
    assert_eq!(view.retained_start(&cache.history(Uuid::nil(), 0), NOW), 200);
}

#[test]
fn the_log_start_passes_records_that_were_deleted_before_their_upload() {
    let (deleted, kept) = (segment(20..38, &[(0, 20)]), segment(27..50, &[(0, 38)]));
    let (mut view, mut cache) = (leader(&[(0, 38)], &[50, 60]), cache(&[deleted.clone(), kept.clone()]));
    view.log_start = 27;
    assert_eq!(view.retained_start(&log_of(&cache), NOW), 27);
    delete(&mut cache, &deleted);
    assert_eq!(view.retained_start(&log_of(&cache), NOW), 38);
    // Without a recorded deletion, they may be batches of the old formats.
    assert_eq!(view.retained_start(&log_of(&self::cache(&[kept])), NOW), 27);
}

#[test]
fn local_segments_expire_without_an_upload() {
    let (remote, mut view) = (in_epoch_0(&[0..50, 50..100]), leader(&[(0, 0)], &[100, 200, 300, 310]));
    (view.retention_ms, view.max_timestamps) = (10, vec![NOW, NOW + 5]);
    assert_eq!([NOW + 11, NOW + 16].map(|now| view.retained_start(&remote, now)), [200, 300]);
    view.last_stable_offset = 299;
    assert_eq!(view.retained_start(&remote, NOW + 16), 200);
}

#[test]
fn segments_that_an_empty_log_does_not_know_are_kept_and_continued() {
    let remote =
        log_of(&cache(&[segment(20..100, &[(0, 20)]), segment(100..200, &[(1, 100)]), started(200..300)]));
    let mut view = leader(&[(3, 0)], &[0, 0]);
    assert_eq!(deletions(&view, &remote, NOW + ABANDONED_AFTER_MS), []);
    assert_eq!((view.continuation(&remote).unwrap().end_offset, view.continued_start(&remote)), (199, 20));
    assert!(leader(&[(0, 0)], &[0, 0]).continuation(&remote).is_none(), "it has been replaced");

    view = leader(&[(3, 0)], &[0, 50]);
    assert_eq!((view.continuation(&remote), view.unreferenced(&remote).count()), (None, 2));
    assert_eq!(deletions(&view, &remote, NOW), []);
    view.retention_ms = 1;
    assert_eq!(
        view.deletion_reason(&remote, remote.segments().next().unwrap(), NOW + 2),
        Some(DeletionReason::Expired)
    );
}

#[test]
fn a_short_log_is_continued_only_if_the_store_has_all_its_records() {
    let remote = log_of(&cache(&[segment(20..100, &[(0, 20)]), segment(100..200, &[(1, 100)])]));
    assert!(leader(&[(0, 0), (3, 60)], &[20, 60]).continuation(&remote).is_some());
    assert!(leader(&[(0, 0), (3, 60)], &[10, 60]).continuation(&remote).is_none());
    assert!(leader(&[(0, 0), (3, 110)], &[20, 110]).continuation(&remote).is_none());
}

#[test]
fn lost_leader_epochs_are_restored_unless_two_histories_fit() {
    let history = [segment(0..100, &[(0, 0), (1, 70)]), segment(100..200, &[(1, 100), (2, 150)])];
    let restored = |segments: &[RemoteSegment], known: &[(i32, i64)]| {
        log_of(&cache(segments)).extend_back(&Lineage::new(known.to_vec(), 200), 0).epochs().to_vec()
    };
    assert_eq!(restored(&history, &[]), [(0, 0), (1, 70), (2, 150)]);
    assert_eq!(restored(&history, &[(2, 180)]), [(0, 0), (1, 70), (2, 150)]);
    assert_eq!(restored(&history[1..], &[(5, 200)]), [(1, 100), (2, 150), (5, 200)]);
    let both = [history[0].clone(), history[1].clone(), segment(90..200, &[(1, 90), (3, 120)])];
    assert_eq!(restored(&both, &[(5, 200)]), [(5, 200)]);
    assert_eq!(restored(&both, &[(3, 190)]), [(0, 0), (1, 70), (3, 120)]);
}

#[test]
fn the_segments_of_an_unknown_topic_are_deleted_only_after_its_recorded_deletion() {
    let finished = segment(0..100, &[(0, 0)]);
    let mut cache = cache(std::slice::from_ref(&finished));
    assert_eq!(log_of(&cache).deletion_without_topic(&finished), None);
    cache.apply(MetadataRecord::partition_deleted(finished.partition.clone(), 1, NOW)).unwrap();
    let mut cache = MetadataCache::decode(&cache.encode()).unwrap();
    assert_eq!(log_of(&cache).deletion_without_topic(&finished), Some(DeletionReason::TopicDeleted));
    delete(&mut cache, &finished);
    assert_eq!(cache.partition_count(), 0);
}

/// Uploads and deletions go on between the batches of the compaction.
#[test]
fn a_compacted_metadata_partition_gives_old_and_new_readers_the_same_state() {
    for seed in 0..20 {
        let (mut random, mut topic, mut truth) = (Random::new(seed), Vec::new(), MetadataCache::default());
        let mut change = |topic: &mut Vec<MetadataRecord>, truth: &mut MetadataCache| {
            let (at, log) = (topic.len() as i64, log_of(truth));
            let record = match log.segments().nth(random.index(2 * log.segments().len() + 1)) {
                Some(it) if it.state == CopyStarted && random.below(10) < 7 => {
                    MetadataRecord::update(it, CopyFinished, 1, at)
                }
                Some(it) if it.state == DeleteStarted => MetadataRecord::update(it, DeleteFinished, 1, at),
                Some(it) => MetadataRecord::update(it, DeleteStarted, 1, at),
                None => MetadataRecord::Segment(started(at..at + 1)),
            };
            truth.apply(record.clone()).unwrap();
            topic.push(record);
        };
        (0..1500).for_each(|_| change(&mut topic, &mut truth));
        let (mut compaction, from) = (Compaction::default(), topic.len());
        topic.iter().for_each(|record| compaction.apply(record.clone()));
        compaction.begin(|_| true);
        while !compaction.is_complete() {
            let read = topic.len();
            (0..seed * 10).for_each(|_| change(&mut topic, &mut truth));
            topic[read..].iter().for_each(|record| compaction.apply(record.clone()));
            topic.extend(compaction.next_batch().unwrap());
        }
        for records in [&topic[..], &topic[from..]] {
            let mut reader = MetadataCache::default();
            for record in records {
                assert!(
                    !matches!(record, MetadataRecord::Segment(it) if it.state != CopyStarted),
                    "Kafka rejects it"
                );
                let _ = reader.apply(record.clone());
            }
            assert!(log_of(&reader).segments().eq(log_of(&truth).segments()), "seed {seed}");
            assert_eq!(log_of(&reader).deleted_end(), log_of(&truth).deleted_end(), "seed {seed}");
        }
    }
}

#[test]
fn a_follower_skips_no_record_that_only_the_leader_has() {
    // The leader's local log starts at 10. Its epoch 0 ends at 15, where epoch 2 begins.
    let safe_ends = |middle: &[RemoteSegment]| {
        let all = [&[segment(0..10, &[(0, 0)])], middle, &[segment(20..30, &[(2, 20)])]].concat();
        let mut points: Vec<_> = all.into_iter().map(Arc::new).collect();
        RemoteLog::retain_safe_starting_points(&mut points, 10, |epoch| {
            Some(if epoch < 2 { (0, 15) } else { (2, 40) })
        });
        points.iter().map(|it| it.next_offset()).collect::<Vec<_>>()
    };
    let discarded = || segment(10..22, &[(0, 10), (1, 17)]);
    assert_eq!(safe_ends(&[segment(10..20, &[(0, 10), (2, 15)])]), [10, 20, 30]);
    assert_eq!(safe_ends(&[]), [10]);
    assert_eq!(safe_ends(&[discarded()]), [10]);
    assert_eq!(safe_ends(&[discarded(), segment(15..20, &[(2, 15)])]), [10, 20, 30]);
}
