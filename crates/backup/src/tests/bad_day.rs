//! Sick topics, sources that lose their data, full stores, and small restores from large backups.

use ottla_remote_storage::Objects;

use super::support::{
    Contents, Moment, back_up, check, copy_of, history, limited, objects, reader, restore, size,
};
use super::{stored, times};
use crate::coverage::Coverage;
use crate::format::state::SavedPoint;
use crate::restore::read::measure;
use crate::restore::warnings::check_histories;
use crate::{Backup, PruneOptions, Pruned, RestoreOptions, format_time};

async fn prune(objects: &Objects, before_ms: i64) -> crate::Result<Pruned> {
    Backup::open(objects, None).await?.prune(before_ms, false).await
}

async fn last_point(contents: &Contents) -> (Backup, SavedPoint) {
    let backup = Backup::open(&reader(contents), None).await.unwrap();
    let saved = backup.state_before(backup.end).await.unwrap().point;
    (backup, saved)
}

/// Returns why a restore of these topics without a time is refused.
async fn refusal(contents: &Contents, topics: Option<&str>) -> Option<String> {
    let (backup, saved) = last_point(contents).await;
    let options = RestoreOptions { topics: topics.map(str::to_owned), ..RestoreOptions::default() };
    check_histories(&backup, &saved, &options).err().map(|error| error.to_string())
}

fn two_topics(now: &mut Moment) {
    for name in ["orders", "scratch"] {
        now.create(name, 1);
        now.log(name, 0).append(3, b"old");
    }
}

/// Makes the run of each moment a new process, or one process for all.
async fn stored_in_runs(moments: &[Moment], per_run: usize) -> Contents {
    let contents = Contents::default();
    for run in moments.chunks(per_run) {
        back_up(&reader(&contents), None, run).await.unwrap();
    }
    contents
}

#[tokio::test]
async fn a_sick_topic_keeps_its_last_cut_through_a_prune_and_joins_again() {
    let append = |now: &mut Moment| ["orders", "scratch"].map(|name| now.log(name, 0).append(1, b"new"));
    let moments = history(&[
        &two_topics,
        &|now| {
            append(now);
            now.sick = vec!["scratch"];
        },
        &|now| _ = append(now),
        &|now| now.sick.clear(),
    ]);
    for per_run in [1, 3] {
        let contents = stored_in_runs(&moments[..3], per_run).await;
        prune(&objects(&contents, true, usize::MAX), i64::MAX).await.unwrap();
        let (backup, saved) = last_point(&contents).await;
        let (mut expected, scratch) = (moments[2].batches(), ("scratch".to_owned(), 0));
        expected.insert(scratch.clone(), moments[0].batches()[&scratch].clone());
        assert_eq!(restore(&backup, None).await.unwrap(), (30_000, expected));
        assert_eq!(saved.left_out["scratch"].point_ms, Some(10_000));
        assert!(saved.offsets.contains_key(&("readers".to_owned(), "scratch".to_owned())));
        assert!(saved.old_histories.is_empty());

        back_up(&reader(&contents), None, &moments[3..]).await.unwrap();
        let (backup, saved) = last_point(&contents).await;
        assert_eq!(restore(&backup, None).await.unwrap(), (40_000, moments[3].batches()));
        assert!(saved.left_out.is_empty());
    }
}

#[tokio::test]
async fn a_wiped_source_replaces_the_backup_only_on_request() {
    let moments = history(&[
        &two_topics,
        &|now| now.log("orders", 0).append(1, b"last"),
        &|now| now.topics.clear(),
        &|now| {
            now.create("orders", 1);
            now.log("orders", 0).append(9, b"more than before");
        },
    ]);
    for (count, per_run) in [(3, 1), (4, 1), (4, 4)] {
        let contents = stored_in_runs(&moments[..count], per_run).await;
        let objects = objects(&contents, true, usize::MAX);
        let pruned = prune(&objects, i64::MAX).await.unwrap();
        assert_eq!((pruned.first_point_ms, pruned.old_histories.len()), (Some(20_000), 2));
        assert_eq!(check(&objects, None, &moments).await, times(&moments[1..count]));
        let refused = refusal(&contents, None).await.unwrap();
        assert!(refused.contains(&format!("--at {}", format_time(20_000))), "{refused}");

        let options = PruneOptions { deletes_old_histories: true, ..PruneOptions::default() };
        Backup::open(&objects, None).await.unwrap().prune_with(i64::MAX, options).await.unwrap();
        assert_eq!(check(&objects, None, &moments).await, times(&moments[count - 1..count]));
        assert_eq!(refusal(&contents, None).await, None);
    }
}

#[tokio::test]
async fn a_recreated_topic_keeps_its_old_history_until_it_has_outgrown_it() {
    let moments = history(&[
        &two_topics,
        &|now| _ = now.topics.remove("orders"),
        &|now| now.create("orders", 1),
        &|now| now.log("orders", 0).append(3, b"new"),
    ]);
    assert_eq!(refusal(&stored(None, &moments[..2]).await, None).await, None);
    let deleted_again = [&moments[..3], &[Moment { time_ms: 40_000, ..moments[1].clone() }]].concat();
    assert_eq!(refusal(&stored(None, &deleted_again).await, None).await, None);
    let contents = stored(None, &moments[..3]).await;
    let objects = objects(&contents, true, usize::MAX);
    assert!(refusal(&contents, None).await.unwrap().contains("deleted and created again: orders"));
    assert_eq!(refusal(&contents, Some("scratch")).await, None);
    assert_eq!(prune(&objects, i64::MAX).await.unwrap().points, 0);

    back_up(&objects, None, &moments[3..]).await.unwrap();
    assert_eq!(refusal(&contents, None).await, None);
    assert_eq!(prune(&objects, i64::MAX).await.unwrap().points, 3);
}

/// Each moment adds large batches to a topic whose retention deletes the earlier ones, and a small one to a topic that keeps all.
fn rolling(moments: usize, has_kept_topic: bool) -> Vec<Moment> {
    let step = |now: &mut Moment| {
        if now.topics.is_empty() {
            now.create("events", 1);
            now.create("kept", 1);
        }
        let log = now.log("events", 0);
        log.start = log.end();
        log.append(2, &[7; 20_000]);
        now.log("kept", 0).append(has_kept_topic.into(), b"small");
    };
    history(&vec![&step as &dyn Fn(&mut Moment); moments])
}

#[tokio::test]
async fn a_prune_frees_a_full_store_through_a_kill_at_any_call() {
    let moments = rolling(7, false);
    let original = stored(None, &moments).await;
    let capacity = size(&original);
    for calls in 0.. {
        let contents = copy_of(&original);
        let result = prune(&limited(&contents, capacity, calls), 55_000).await;
        let objects = limited(&contents, capacity, usize::MAX);
        let backup = Backup::open(&objects, None).await.unwrap();
        for moment in &moments[5..] {
            let restored = restore(&backup, Some(moment.time_ms)).await.unwrap();
            assert!(restored.1 == moment.batches(), "after {calls} calls");
        }
        let options = PruneOptions { deletes_first: result.is_err(), ..PruneOptions::default() };
        backup.prune_with(55_000, options).await.unwrap();
        assert_eq!(check(&objects, None, &moments).await, times(&moments[5..]), "after {calls} calls");
        assert!(size(&contents) < capacity / 2);
        if result.is_ok() {
            return;
        }
    }
}

#[tokio::test]
async fn a_prune_frees_a_full_store_in_which_every_object_has_needed_batches() {
    let moments = rolling(14, true);
    let contents = stored(None, &moments).await;
    let capacity = size(&contents);
    let objects = limited(&contents, capacity, usize::MAX);
    prune(&objects, i64::MAX).await.unwrap();
    assert_eq!(check(&objects, None, &moments).await, [140_000]);
    assert!(size(&contents) < capacity / 4, "{} of {capacity} bytes are left", size(&contents));
}

#[tokio::test]
async fn the_plan_for_a_small_topic_needs_only_the_objects_that_have_it() {
    let mut moments = rolling(20, false);
    moments[5..].iter_mut().for_each(|moment| moment.log("kept", 0).append(1, b"small"));
    let contents = stored(None, &moments).await;
    let (_, saved) = last_point(&contents).await;
    let key = ("kept".to_owned(), 0);
    let mut needed = Coverage::default();
    needed.add(&key, &saved.partitions[&key].lineage, 0..2);
    let fewest_calls = async |needed: Coverage| {
        for calls in 0.. {
            if let Ok(backup) = Backup::open(&objects(&contents, false, calls), None).await
                && measure(&backup, backup.end, needed.clone()).await.is_ok()
            {
                return calls;
            }
        }
        unreachable!()
    };
    assert_eq!(fewest_calls(needed).await, fewest_calls(Coverage::default()).await + 1);
}
