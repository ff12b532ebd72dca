//! One voter.

use bytes::Bytes;
use ottla_log::fs::{Disk, RealDisk};
use ottla_quorum::{BeginSnapshotError, Gather, ProposeError, ReplicaConfig, Retention, format, state_file};
use ottla_raft::{Proposed, Request, Response, SnapshotId, VoterSet};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use crate::node::{Network, Node, Nowhere, Recorder, eventually, fixed, raft, replica_config, voter};

#[test]
fn single_voter_leads_immediately_and_commits_proposals() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), fixed(1, &[1]));
    assert!(node.is_active(), "active before start returns");
    let first = node.propose(&["a", "b"]);
    assert_eq!((first.base_offset, first.last_offset, first.epoch), (1, 2, 1));
    let second = node.propose(&["c"]);
    assert_eq!((second.base_offset, second.last_offset), (3, 3));
    assert_eq!(node.texts(), ["a", "b", "c"]);
    let status = node.handle.status();
    assert_eq!(
        (status.role, status.leader, status.high_watermark, status.log_end),
        ("Leader", Some(1), 4, 4)
    );
    let sizes: Vec<usize> = node.seen.lock().batches.iter().map(|batch| batch.values.len()).collect();
    assert_eq!(sizes, [0, 2, 1], "one batch per decision, control batches empty");
    assert!(node.stop());
}

#[test]
fn a_restart_replays_everything_in_the_next_epoch() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), fixed(1, &[1]));
    node.propose(&["a"]);
    node.propose(&["b", "c"]);
    node.stop();
    let metadata = directory.path().join(ottla_quorum::METADATA_DIRECTORY);
    let stored = state_file::read(&RealDisk, &metadata).expect("readable").expect("written");
    assert_eq!((stored.epoch, stored.leader, stored.voters.as_slice()), (1, Some(1), &[1][..]));

    let node = Node::start(directory.path(), fixed(1, &[1]));
    assert_eq!(node.texts(), ["a", "b", "c"]);
    assert!(node.is_active());
    let next = node.propose(&["d"]);
    assert_eq!((next.base_offset, next.epoch), (5, 2));
    let timestamps: Vec<i64> = node.seen.lock().batches.iter().map(|batch| batch.timestamp).collect();
    assert!(timestamps.is_sorted() && timestamps[0] > 1_600_000_000_000, "wall clock");
    node.stop();
}

#[test]
fn delivery_resumes_after_backpressure() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), fixed(1, &[1]));
    let large = "x".repeat(100_000);
    (0..10).for_each(|_| _ = node.propose(&[&large]));
    node.stop();

    let recorder = Recorder::default();
    recorder.0.lock().most = Some(1);
    let config = replica_config(directory.path(), fixed(1, &[1]));
    let node = Node::try_start_telling(recorder, config, &Network::default()).expect("the replica opens");
    let first = node.texts().len();
    assert!((1..10).contains(&first), "one read and no more: {first}");
    assert!(!node.is_active(), "it has not seen all that was committed before");
    let (sender, outcome) = std::sync::mpsc::channel();
    node.handle.propose(None, vec![Bytes::from_static(b"last")], move |result| _ = sender.send(result));
    // Each iteration checks again.
    assert!(node.handle.request_and_wait("CONTROLLER", Request::DescribeQuorum).is_ok());
    assert_eq!(node.texts().len(), first, "still no room");
    assert!(outcome.try_recv().is_err(), "an answer follows what the listener has seen");
    node.seen.lock().most = None;
    node.handle.resume_delivery();
    assert!(outcome.recv().expect("a response").is_ok());
    let texts = node.texts();
    assert!(texts.len() == 11 && texts[10] == "last" && node.is_active());
    node.stop();
}

#[test]
fn a_dynamic_quorum_starts_from_its_first_voters() {
    let directory = tempfile::tempdir().expect("a directory");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let records = vec![Bytes::from_static(b"first"), Bytes::from_static(b"second")];
    format::write_bootstrap(&disk, directory.path(), &records, 5).expect("written");
    format::write_first_voters(&disk, directory.path(), 1, VoterSet::from_voters([voter(3)]), 5)
        .expect("written");
    assert_eq!(format::read_bootstrap(&*disk, directory.path()).expect("readable"), Some(records));

    let node = Node::start(directory.path(), raft(3));
    let status = node.handle.status();
    assert_eq!((status.kraft_version, status.is_voter, status.log_end), (1, true, 3));
    assert_eq!(status.voters, VoterSet::from_voters([voter(3)]));
    node.propose(&["x"]);
    let reply = node.handle.request_and_wait("CONTROLLER", Request::DescribeQuorum).expect("running");
    let Response::DescribeQuorum(report) = reply else { panic!("{reply:?}") };
    assert_eq!((report.leader.id, report.high_watermark, report.voters.len()), (Some(3), 4, 1));
    assert!(report.voters[0].last_fetch.expect("the leader itself") > 1_600_000_000_000, "wall clock");
    node.stop();

    let metadata = directory.path().join(ottla_quorum::METADATA_DIRECTORY);
    let line = std::fs::read_to_string(metadata.join("quorum-state")).expect("readable");
    assert!(line.ends_with(r#""data_version":1}"#), "{line}");
    let node = Node::start(directory.path(), raft(3));
    assert_eq!((node.texts(), node.handle.status().epoch), (vec!["x".to_owned()], 2));
    node.stop();
}

#[test]
fn rejected_proposals_report_their_reason() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), fixed(1, &[1]));
    let try_propose = |epoch, values| node.handle.propose_and_wait(epoch, values);
    assert_eq!(try_propose(None, vec![]), Err(ProposeError::Empty));
    let huge = vec![Bytes::from(vec![0u8; ottla_quorum::MAX_BATCH_BYTES])];
    assert!(matches!(try_propose(None, huge), Err(ProposeError::TooLarge { .. })));
    let other = try_propose(Some(9), vec![Bytes::from_static(b"x")]);
    assert!(matches!(other, Err(ProposeError::NotLeader(_))), "{other:?}");
    assert!(try_propose(Some(1), vec![Bytes::from_static(b"x")]).is_ok());
    let handle = node.handle.clone();
    node.stop();
    let late = handle.propose_and_wait(None, vec![Bytes::from_static(b"x")]);
    assert!(matches!(late, Err(ProposeError::Stopped(_))), "{late:?}");
}

#[test]
fn a_resigned_lone_voter_comes_back_in_a_new_epoch() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut config = fixed(1, &[1]);
    config.election_timeout_ms = 20;
    let node = Node::start(directory.path(), config);
    node.handle.resign(1);
    eventually("a new lead", || node.is_active() && node.handle.status().epoch > 1);
    let reported = node.seen.lock().leadership.clone();
    assert!(reported.iter().any(|change| !change.active), "the loss was told: {reported:?}");
    node.propose(&["after"]);
    node.stop();
}

#[test]
fn a_snapshot_replaces_history() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), fixed(1, &[1]));
    node.propose(&["a"]);
    let second = node.propose(&["b", "c"]);
    let id = SnapshotId { epoch: 1, end_offset: second.last_offset + 1 };
    let inside = SnapshotId { end_offset: id.end_offset - 1, ..id };
    let refused = node.handle.begin_snapshot(inside, 0, 0).expect_err("inside a batch");
    assert!(matches!(refused, BeginSnapshotError::NotThere(_)), "{refused:?}");
    let ahead = SnapshotId { end_offset: id.end_offset + 1, ..id };
    assert!(node.handle.begin_snapshot(ahead, 0, 0).is_err(), "not committed");

    let mut writer = node.handle.begin_snapshot(id, 123, 456).expect("committed and between batches");
    writer.append(Bytes::from_static(b"abc")).expect("appended");
    node.handle.finish_snapshot(writer).expect("written");
    assert!(matches!(node.handle.begin_snapshot(id, 0, 0), Err(BeginSnapshotError::Exists(_))));
    node.propose(&["d"]);
    assert_eq!(node.handle.status().latest_snapshot_end, id.end_offset);
    node.stop();

    let node = Node::start(directory.path(), fixed(1, &[1]));
    assert_eq!(node.texts(), ["abc", "d"]);
    assert_eq!(node.seen.lock().snapshots, [id.end_offset]);
    node.stop();
}

#[test]
fn an_installed_snapshot_replaces_a_shorter_log_with_a_later_epoch() {
    let [leader, follower] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let node = Node::start(leader.path(), fixed(1, &[1]));
    let id = SnapshotId { epoch: 1, end_offset: node.propose(&["a"; 9]).last_offset + 1 };
    let mut writer = node.handle.begin_snapshot(id, 0, 0).expect("committed");
    writer.append(Bytes::from_static(b"all")).expect("appended");
    node.handle.finish_snapshot(writer).expect("written");
    node.stop();
    for _ in 0..2 {
        Node::start(follower.path(), fixed(1, &[1])).stop();
    }
    // The follower stopped between the download and the truncation of its log.
    let file =
        format!("{}/{:020}-{:010}.checkpoint", ottla_quorum::METADATA_DIRECTORY, id.end_offset, id.epoch);
    std::fs::copy(leader.path().join(&file), follower.path().join(&file)).expect("copied");

    let node = Node::start(follower.path(), fixed(1, &[1]));
    assert!(node.propose(&["b"]).base_offset >= id.end_offset);
    assert_eq!(node.texts(), ["all", "b"]);
    node.stop();
}

#[test]
fn a_snapshot_begins_in_the_turn_of_the_next_proposal() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), fixed(1, &[1]));
    let id = SnapshotId { epoch: 1, end_offset: node.propose(&["a"]).last_offset + 1 };
    let ((stands, is_standing), (resume_delivery, goes_on)) = (channel(), channel::<()>());
    node.handle.hold(move || _ = (stands.send(()), goes_on.recv()));
    is_standing.recv().expect("held");
    let (response, header) = channel();
    node.handle.propose(None, vec![Bytes::from_static(b"b")], drop);
    node.handle.snapshot_header(id, move |header| _ = response.send(header));
    drop(resume_delivery);
    header.recv().expect("a response").expect("committed and between batches");
    node.stop();
}

/// `metadata.max.retention.*`: a newer snapshot lets the older one and the log before it be deleted.
#[test]
fn retention_keeps_enough_history_to_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let metadata = directory.path().join(ottla_quorum::METADATA_DIRECTORY);
    let config = || {
        let retention = Retention { bytes: 0, ms: -1 };
        ReplicaConfig { retention, ..replica_config(directory.path(), fixed(1, &[1])) }
    };
    let wall = |wall| ottla_quorum::Time { monotonic: 0, wall };
    let node = Node::start_with(config(), &Network::default());
    let mut ends = Vec::new();
    for text in ["a", "b", "c"] {
        let proposed = node.propose(&[text]);
        let id = SnapshotId { epoch: 1, end_offset: proposed.last_offset + 1 };
        let mut writer = node.handle.begin_snapshot(id, 1, 1).expect("committed");
        node.texts().into_iter().for_each(|text| writer.append(text.into()).expect("appended"));
        node.handle.finish_snapshot(writer).expect("written");
        ends.push(id.end_offset);
    }
    node.propose(&["d"]);
    node.stop();
    let checkpoints = || {
        let names = std::fs::read_dir(&metadata).expect("readable").map(|entry| entry.expect("readable"));
        names.filter(|entry| entry.file_name().to_string_lossy().ends_with(".checkpoint")).count()
    };
    assert_eq!(checkpoints(), 3);

    // The driver applies retention once a minute; this calls it directly.
    let recorder = Recorder::default();
    let mut replica = ottla_quorum::Replica::open(config(), recorder, Nowhere, wall(10)).expect("opens");
    replica.clean(wall(20)).expect("cleaned");
    assert_eq!((checkpoints(), replica.status().log_start), (1, ends[2]));
    replica.close(wall(30)).expect("closed");

    let node = Node::start(directory.path(), fixed(1, &[1]));
    assert_eq!(node.texts(), ["a", "b", "c", "d"]);
    node.stop();
}

/// Reports the callbacks for its two values, in order.
struct Two(Sender<String>);

impl Gather for Two {
    fn take(&mut self) -> Vec<Bytes> {
        vec![Bytes::from_static(b"a"), Bytes::from_static(b"b")]
    }
    fn appended(&mut self, at: Proposed) {
        let _ = self.0.send(format!("appended {}..={}", at.base_offset, at.last_offset));
    }
    fn settled(self: Box<Self>, outcome: Result<Proposed, ProposeError>) {
        let _ = self.0.send(format!("settled {}", outcome.is_ok()));
    }
}

#[test]
fn gathered_values_form_one_batch_and_learn_their_offsets() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = Node::start(directory.path(), fixed(1, &[1]));
    let (sender, reported) = channel();
    node.handle.propose_gathered(Two(sender.clone()));
    assert_eq!(reported.iter().take(2).collect::<Vec<_>>(), ["appended 1..=2", "settled true"]);
    assert_eq!(node.seen.lock().batches.last().map(|batch| batch.values.len()), Some(2));
    let handle = node.handle.clone();
    node.stop();
    handle.propose_gathered(Two(sender));
    assert_eq!(reported.recv().as_deref(), Ok("settled false"));
}
