//! Tests of moves between log directories.

use ottla_import::{ImportState, Phase};
use ottla_log::fs::{Disk, SimDisk};
use ottla_log::{Compactor, PartitionDir};

use ottla_log::Log;
use ottla_replication::EpochEnd;

use super::*;
use crate::lifecycle::clock::wall_ms;

/// A directory without partitions.
fn elsewhere() -> (TempDir, Arc<Dir>) {
    let path = tempfile::tempdir().expect("a directory");
    let log = LogDir::open(path.path(), DirOptions::default()).expect("a directory");
    log.write_meta_properties(&MetaProperties::new("c", 1, Uuid::from_u128(0xe0))).expect("formatted");
    drop(log);
    let dir = dirs::open(&config(path.path(), 1)).expect("the directories").all.remove(0);
    (path, dir)
}

fn begin(partition: &Partition) -> Arc<Relocation> {
    let name = PartitionDir::current("t", 0).with_kind(DirKind::Future(Uuid::from_u128(5)));
    let relocation = Arc::new(Relocation::new(1, name));
    partition.begin_relocation(&relocation);
    relocation
}

fn new_copy(partition: &Partition, relocation: &Relocation, to: &Dir) -> Log {
    partition.create_future_log(relocation, to).expect("made");
    partition.open_future_log(relocation, to).expect("opened").expect("its own")
}

/// Changes the partition's configuration and returns it.
fn configure(
    partition: &Arc<Partition>,
    change: impl FnOnce(&mut ottla_config::TopicConfig),
) -> Arc<TopicConfig> {
    let mut config = TopicConfig::clone(partition.state.lock().replica.config());
    change(&mut config);
    let config = Arc::new(config);
    partition.configure(config.clone());
    config
}

fn simulated() -> (SimDisk, Arc<Dir>) {
    let disk = SimDisk::new();
    disk.create_dir(Path::new("/data")).expect("made");
    disk.sync_dir(Path::new("/")).expect("durable");
    let dir = dirs::simulated(&disk);
    (disk, dir)
}

fn catch_up(partition: &Partition, relocation: &Relocation, copy: &mut Log) {
    while partition.copy(relocation, copy, 100).expect("copied") != Copied::CaughtUp {}
}

#[test]
fn a_partition_moves_while_it_is_written() {
    let (from, partitions) = led(1);
    let partition = &partitions[0];
    let (path, to) = elsewhere();
    for _ in 0..5 {
        append(partition, 1, "before");
    }
    let relocation = begin(partition);
    let mut copy = new_copy(partition, &relocation, &to);
    catch_up(partition, &relocation, &mut copy);
    let end = append(partition, 1, "meanwhile");
    assert_eq!(relocation.progress(end).1, 1);
    let mut copy =
        partition.replace_with_future_log(&relocation, copy, &to).unwrap().expect("it lacks a record");
    catch_up(partition, &relocation, &mut copy);
    let before = partition.read_for_load(0, 1 << 20).unwrap();
    assert!(partition.replace_with_future_log(&relocation, copy, &to).unwrap().is_none());
    assert_eq!(
        (partition.dir(), partition.load_range().unwrap(), partition.high_watermark()),
        (1, (0, end), end)
    );
    assert_eq!(partition.read_for_load(0, 1 << 20).unwrap(), before);
    assert!(path.path().join("t-0").is_dir() && !from.path().join("t-0").exists());
    assert_eq!(append(partition, 1, "after"), end + 1);
    assert!(partition.relocation().is_none());
}

#[test]
fn new_partition_with_the_same_name_waits_until_the_moved_log_is_deleted() {
    let path = tempfile::tempdir().unwrap();
    let from = dirs::unobserved(path.path());
    let (_path, to) = elsewhere();
    let partition = led_in(&from, "t");
    let relocation = begin(&partition);
    let mut copy = new_copy(&partition, &relocation, &to);
    catch_up(&partition, &relocation, &mut copy);
    let (deleting, is_deleting) = std::sync::mpsc::channel();
    from.log().observe_removals(move |_| {
        let _ = deleting.send(());
        // A successor that does not wait is opened now.
        std::thread::sleep(std::time::Duration::from_millis(200));
    });
    let successor = std::thread::scope(|scope| {
        scope.spawn(|| assert!(partition.replace_with_future_log(&relocation, copy, &to).unwrap().is_none()));
        is_deleting.recv_timeout(std::time::Duration::from_secs(60)).expect("the old log is deleted");
        led_in(&from, "t")
    });
    assert!(path.path().join("t-0").is_dir());
    assert_eq!(successor.load_range().unwrap(), (0, 1));
}

#[test]
fn future_log_is_truncated_with_its_source() {
    let (_paths, [one, two, three]) = three();
    let (_path, to) = elsewhere();
    one.lead(1, &[1, 2, 3]);
    two.follow(&one, 1);
    three.follow(&one, 1);
    one.append(1, "both");
    for _ in 0..2 {
        two.fetch(&one).unwrap();
        three.fetch(&one).unwrap();
    }
    one.append(1, "alone");
    let relocation = begin(&one.partition);
    let mut copy = new_copy(&one.partition, &relocation, &to);
    catch_up(&one.partition, &relocation, &mut copy);
    assert_eq!(copy.log_end(), 2);
    two.lead(2, &[2, 3]);
    two.append(2, "new");
    two.append(2, "newer");
    one.follow(&two, 2);
    one.fetch(&two).unwrap();
    one.fetch(&two).unwrap();
    catch_up(&one.partition, &relocation, &mut copy);
    assert!(one.partition.replace_with_future_log(&relocation, copy, &to).unwrap().is_none());
    assert_eq!(one.bytes(), two.bytes());
    one.fetch(&two).unwrap();
}

/// Appends a batch with a source's leader epoch.
fn append_imported(partition: &Partition, offset: i64, value: &str) {
    let mut batch = BatchBuilder::new(offset).leader_epoch(1);
    batch.append(&NewRecord::new(1, None, Some(value.as_bytes())));
    let mut state = partition.state.lock();
    state.replica.log_mut().unwrap().append_as_follower(1, 9, &batch.build()).unwrap();
}

#[test]
fn future_log_drops_imported_batches_that_were_replaced_in_the_same_epoch() {
    let (_paths, [one, two, _]) = three();
    let (_path, to) = elsewhere();
    for replica in [&one, &two] {
        append_imported(&replica.partition, 0, "both");
        replica.partition.state.lock().replica.log_mut().unwrap().set_high_watermark(1);
    }
    append_imported(&one.partition, 1, "replaced");
    let relocation = begin(&one.partition);
    let mut copy = new_copy(&one.partition, &relocation, &to);
    catch_up(&one.partition, &relocation, &mut copy);
    one.follow(&two, 9);
    let FollowerRequest::Fetch(request) = one.partition.next_fetcher_request() else { panic!("no fetch") };
    let diverging = Some(EpochEnd { epoch: 1, end_offset: 1 });
    one.partition.fetched(&request, Ok(Fetched { diverging, ..Fetched::default() }));
    append_imported(&two.partition, 1, "other");
    append_imported(&one.partition, 1, "other");
    let mut copy =
        one.partition.replace_with_future_log(&relocation, copy, &to).unwrap().expect("it differs");
    catch_up(&one.partition, &relocation, &mut copy);
    assert!(one.partition.replace_with_future_log(&relocation, copy, &to).unwrap().is_none());
    assert_eq!(one.bytes(), two.bytes());
}

#[test]
fn existing_future_log_starts_over_during_an_import() {
    let (_paths, [mut one, ..]) = three();
    let (_path, to) = elsewhere();
    let state = ImportState::new(Phase::Copying, "restore.a", TOPIC);
    one.config = Arc::new(TopicConfig::clone(&one.config).with_import(Some(state)));
    append_imported(&one.partition, 0, "copied");
    one.lead(9, &[1]);
    let relocation = begin(&one.partition);
    let mut copy = new_copy(&one.partition, &relocation, &to);
    catch_up(&one.partition, &relocation, &mut copy);
    to.close_copy(&relocation.name, copy).unwrap();
    assert_eq!(one.partition.open_future_log(&relocation, &to).unwrap().unwrap().log_end(), 0);
}

#[test]
fn move_onto_a_full_disk_waits_until_it_is_cancelled() {
    let (_from, partitions) = led(1);
    let (_path, to) = elsewhere();
    let relocation = begin(&partitions[0]);
    let mut copy = new_copy(&partitions[0], &relocation, &to);
    to.log().set_level(Level::Refuse);
    assert_eq!(partitions[0].copy(&relocation, &mut copy, 100).unwrap(), Copied::DiskFull);
    assert_eq!(copy.log_end(), 0);
    assert!(!partitions[0].cancel_move_if_in(1) && !relocation.is_cancelled());
    assert!(partitions[0].cancel_move_if_in(0));
    assert_eq!(partitions[0].copy(&relocation, &mut copy, 100).unwrap(), Copied::Cancelled);
}

#[test]
fn move_ends_on_cancellation_or_partition_deletion() {
    let (_from, partitions) = led(1);
    let (_path, to) = elsewhere();
    let first = begin(&partitions[0]);
    let mut copy = new_copy(&partitions[0], &first, &to);
    let second = begin(&partitions[0]);
    assert_eq!(partitions[0].copy(&first, &mut copy, 100).unwrap(), Copied::Cancelled, "it goes elsewhere");
    assert_ne!(partitions[0].copy(&second, &mut copy, 100).unwrap(), Copied::Cancelled);
    partitions[0].remove(Some(ottla_log::RemovalReason::TopicDeleted), 1).unwrap();
    assert_eq!(partitions[0].copy(&second, &mut copy, 100).unwrap(), Copied::Cancelled);
    assert!(second.is_cancelled());
}

/// Moves a log with one segment per offset, then simulates power loss. The last record arrives after
/// AssignReplicasToDirs. Returns the recovered log start and end offsets.
fn moved_before_power_loss(offsets: [i64; 4], start: i64, seed: u64) -> (i64, i64) {
    let (_from, partitions) = partitions(1);
    let partition = &partitions[0];
    let config = configure(partition, |config| config.segment_bytes = 200);
    let put = |offset: i64| {
        let mut batch = BatchBuilder::new(offset);
        for _ in 0..2 {
            batch.append(&NewRecord::new(1, None, Some(&[0; 40])));
        }
        let mut state = partition.state.lock();
        state.replica.log_mut().unwrap().append_as_follower(1, 0, &batch.build()).unwrap();
    };
    offsets[..3].iter().copied().for_each(put);
    let (disk, to) = simulated();
    let relocation = begin(partition);
    let mut copy = new_copy(partition, &relocation, &to);
    catch_up(partition, &relocation, &mut copy);
    copy.flush(1).unwrap();
    put(offsets[3]);
    catch_up(partition, &relocation, &mut copy);
    assert_eq!(copy.segments().len(), 4);
    partition.state.lock().replica.log_mut().unwrap().follow_log_start(start);
    assert!(partition.replace_with_future_log(&relocation, copy, &to).unwrap().is_none());
    disk.power_off();
    disk.power_on(seed);
    let dir = dirs::simulated(&disk);
    let opened = Partition::open(&dir, 0, &"t".into(), TOPIC, 0, config, 86_400_000, 0, &brokers(1));
    let metrics = opened.unwrap().metrics().unwrap();
    (metrics.log_start, metrics.log_end)
}

#[test]
fn a_moved_log_survives_power_loss() {
    for seed in 0..8 {
        assert_eq!(moved_before_power_loss([0, 2, 4, 6], 0, seed), (0, 8), "seed {seed}");
    }
}

#[test]
fn compaction_gaps_are_not_treated_as_data_loss_after_a_move() {
    assert_eq!(moved_before_power_loss([0, 10, 20, 30], 0, 0), (0, 32));
}

#[test]
fn deleted_records_do_not_come_back_with_a_move() {
    assert_eq!(moved_before_power_loss([0, 2, 4, 6], 3, 0), (3, 8));
}

#[test]
fn a_moved_log_remembers_producers_whose_batches_are_deleted() {
    let now_ms = wall_ms();
    // The log starts at a batch, inside one, or at its end. The copy has one segment, or one per batch.
    for (seed, (start, segment_bytes)) in
        [(2, 200), (3, 200), (9, 200), (2, 1 << 20), (5, 1 << 20), (9, 1 << 20)].into_iter().enumerate()
    {
        let (_from, partitions) = partitions(1);
        let partition = &partitions[0];
        let config = configure(partition, |config| config.segment_bytes = segment_bytes);
        let mut state = partition.state.lock();
        let log = state.replica.log_mut().unwrap();
        for (offset, producer, sequence) in [(0, 7, 0), (2, 8, 0), (4, 8, 2), (6, 9, 0)] {
            let mut batch = BatchBuilder::new(offset).leader_epoch(0).producer(producer, 0, sequence);
            for _ in 0..2 {
                batch.append(&NewRecord::new(now_ms, None, Some(&[0; 40])));
            }
            log.append_as_follower(now_ms, 0, &batch.build()).unwrap();
        }
        let fence = ottla_records::control::end_transaction_batch(8, 0, now_ms, (10, 3), false, 0);
        log.append_as_follower(now_ms, 0, &fence).unwrap();
        log.follow_log_start(start);
        let known =
            |log: &Log| [7, 8, 9, 10].map(|id| log.producer(id).map(|it| (it.epoch, it.batches().to_vec())));
        let before = known(log);
        assert!(before.iter().all(Option::is_some));
        drop(state);
        let (disk, to) = simulated();
        let relocation = begin(partition);
        let mut copy = new_copy(partition, &relocation, &to);
        catch_up(partition, &relocation, &mut copy);
        assert!(partition.replace_with_future_log(&relocation, copy, &to).unwrap().is_none());
        disk.power_off();
        disk.power_on(seed as u64);
        let dir = dirs::simulated(&disk);
        let opened =
            Partition::open(&dir, 0, &"t".into(), TOPIC, 0, config, 86_400_000, 0, &brokers(1)).unwrap();
        let after = known(opened.state.lock().replica.log().unwrap());
        assert_eq!(after, before, "log start offset {start}, segment.bytes {segment_bytes}");
    }
}

#[test]
fn a_partition_is_not_compacted_while_it_moves() {
    let (_from, partitions) = led(1);
    let partition = &partitions[0];
    configure(partition, |config| config.cleanup.compact = true);
    partition.state.lock().replica.log_mut().unwrap().roll(1).unwrap();
    let mut tools = Compactor::new(1 << 16, 0.9, 4096);
    let mut begins_to_move = |_| {
        begin(partition);
        true
    };
    assert!(
        partition.compact(&mut tools, &mut begins_to_move, &|_| ()).unwrap().is_none(),
        "it is broken off"
    );
    assert!(partition.relocation().is_some());
    assert!(!partition.is_compacted() && partition.backlog(2).unwrap().is_none());
    assert!(partition.cancel_move_if_in(0));
    assert!(partition.is_compacted() && partition.backlog(2).unwrap().is_some());
    assert!(partition.compact(&mut tools, &mut |_| true, &|_| ()).unwrap().is_some());
}

#[test]
fn existing_future_log_is_resumed_unless_the_topic_is_compacted() {
    let (_from, partitions) = led(1);
    let (_path, to) = elsewhere();
    let (partition, relocation) = (&partitions[0], begin(&partitions[0]));
    let mut copy = new_copy(partition, &relocation, &to);
    catch_up(partition, &relocation, &mut copy);
    for (compact, end) in [(false, 1), (true, 0)] {
        to.close_copy(&relocation.name, copy).unwrap();
        configure(partition, |config| config.cleanup.compact = compact);
        copy = partition.open_future_log(&relocation, &to).unwrap().unwrap();
        assert_eq!((copy.log_end(), copy.topic_id()), (end, Some(TOPIC)));
    }
}

#[test]
fn a_directory_with_an_unrecovered_future_log_is_not_clean() {
    let (_from, partitions) = led(1);
    let (disk, to) = simulated();
    let relocation = begin(&partitions[0]);
    drop(new_copy(&partitions[0], &relocation, &to));
    assert!(!to.may_be_marked_clean(), "it was not closed");
    let after_crash = dirs::simulated(&disk);
    assert!(!after_crash.may_be_marked_clean(), "it waits for its turn");
    let copy = partitions[0].open_future_log(&relocation, &after_crash).unwrap().unwrap();
    after_crash.close_copy(&relocation.name, copy).unwrap();
    assert!(after_crash.may_be_marked_clean());
}
