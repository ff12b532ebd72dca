//! The partition commands of a restore or a mirror.

mod late_fetch;
mod missed_release;

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_import::command::{Command, Report, Request, Verdict};
use ottla_import::{EPOCH_JUMP, ImportState, PartitionPoint, Phase};
use ottla_log::ReadUpTo;
use ottla_protocol::ErrorCode;
use ottla_records::Entry;
use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_records::control::end_transaction_batch;
use ottla_replica::{
    AppendRejection, Appended, CompressionBuffers, FollowerRequest, OffsetSpec, Requester, TransactionCheck,
};
use ottla_replication::follower::LeaderOffset;
use ottla_replication::leader::Assignment;
use uuid::Uuid;

use crate::support::{Member, three};

const OWNER: &str = "mirror.dr";
const COPYING: i32 = 20;
const RELEASING: i32 = COPYING + EPOCH_JUMP;
const FAR: i64 = 1_000_000_000_000;

/// Three replicas, all in the ISR.
struct Cluster {
    members: [Member; 3],
    leader: usize,
}

impl Cluster {
    fn copying() -> Cluster {
        let mut cluster = Cluster { members: three(), leader: 0 };
        cluster.enter(Some(Phase::Copying), 0, COPYING);
        cluster.sync_all();
        cluster
    }

    /// Applies a metadata image.
    fn enter(&mut self, phase: Option<Phase>, leader: usize, leader_epoch: i32) {
        self.leader = leader;
        for (at, member) in self.members.iter_mut().enumerate() {
            let state = phase.map(|phase| ImportState::new(phase, OWNER, Uuid::from_u128(5)));
            member.config = Arc::new(TopicConfig::clone(&member.config).with_import(state));
            match at == leader {
                true => member.lead(leader_epoch, &[1, 2, 3]),
                false => member.follow(leader as i32 + 1, leader_epoch),
            }
        }
    }

    fn leader(&mut self) -> &mut Member {
        &mut self.members[self.leader]
    }

    fn run(&mut self, command: Command) -> Result<Report, ErrorCode> {
        let Member { replica, node, .. } = self.leader();
        replica.import(&Request::new(Uuid::nil(), OWNER, command), node)
    }

    fn append(&mut self, batches: &[Vec<u8>]) -> Result<Report, ErrorCode> {
        let end_offset = self.leader().end();
        self.run(Command::Append { end_offset, batches: vec![batches.concat().into()] })
    }

    fn finish(&mut self, log_start: i64, end_offset: i64, commits: &[i64]) -> Verdict {
        let mut point = PartitionPoint::new(log_start, end_offset);
        point.commits = commits.to_vec();
        self.run(Command::Finish(point)).expect("a report").verdict
    }

    /// Finishes a replicated log as an importer does, in a new leader epoch if the leader asks for one.
    fn settle(&mut self, log_start: i64, end_offset: i64, commits: &[i64]) {
        if self.finish(log_start, end_offset, commits) == Verdict::NeedsEpoch {
            let leader_epoch = self.run(Command::Inspect).expect("a report").leader_epoch;
            self.enter(Some(Phase::Releasing), self.leader, leader_epoch + 1);
            assert_eq!(self.finish(log_start, end_offset, commits), Verdict::Unsettled, "nobody has fetched");
            self.sync_all();
        }
        assert_eq!(self.finish(log_start, end_offset, commits), Verdict::Done);
    }

    /// Lets one follower send enough requests to catch up.
    fn sync(&mut self, follower: usize) {
        self.exchange(follower, 12);
    }

    fn exchange(&mut self, follower: usize, requests: usize) {
        let [follower, leader] = self.members.get_disjoint_mut([follower, self.leader]).expect("a follower");
        for _ in 0..requests {
            match follower.replica.next_request(&follower.node) {
                FollowerRequest::Fetch(fetch) => {
                    if let Err(error) = follower.fetch(leader) {
                        follower.replica.fetched(&fetch, Err(error), &follower.node);
                    }
                }
                FollowerRequest::Offset(query) => {
                    let is_latest = query.which == LeaderOffset::Latest;
                    let spec = if is_latest { OffsetSpec::Latest } else { OffsetSpec::Earliest };
                    let found = leader.replica.offset_of(spec, Requester::Broker, query.leader_epoch);
                    let offset = found.map(|found| found.expect("an offset").offset);
                    follower.replica.handle_list_offsets_response(&query, offset, &follower.node);
                }
                other => panic!("the follower is stuck: {other:?}"),
            }
        }
    }

    /// Replicates, checks that the logs are equal, and returns their offsets.
    fn sync_all(&mut self) -> (i64, i64) {
        let leader = self.leader;
        (0..6).filter(|at| at % 3 != leader).for_each(|at| self.sync(at % 3));
        let [one, two, three] = self.members.each_ref().map(|member| {
            let log = member.replica.log().expect("open");
            assert_eq!(log.high_watermark(), log.log_end());
            ((log.log_start(), log.log_end()), stored(member))
        });
        assert!(one == two && two == three, "{:?} {:?} {:?}", one.0, two.0, three.0);
        one.0
    }

    fn produce(&mut self, batch: &[u8]) -> Result<Appended, AppendRejection> {
        let Member { replica, node, .. } = self.leader();
        let rules = replica.admit(true).expect("it leads");
        rules.accept(batch, 1, &mut CompressionBuffers::default(), |it| replica.append(it, 1, None, node))
    }
}

fn stored(member: &Member) -> Vec<Vec<u8>> {
    let log = member.replica.log().expect("open");
    let (mut batches, mut at) = (Vec::new(), log.log_start());
    loop {
        let bytes =
            log.read(at, 1, true, ReadUpTo::LogEnd).expect("readable").slice.to_vec().expect("readable");
        let Ok(entry) = Entry::parse(&bytes) else { return batches };
        at = entry.last_offset() + 1;
        batches.push(bytes);
    }
}

fn two_records(mut builder: BatchBuilder) -> Vec<u8> {
    for _ in 0..2 {
        builder.append(&NewRecord::new(1, Some(b"key"), Some(b"value")));
    }
    builder.build()
}

fn plain(offset: i64, epoch: i32) -> Vec<u8> {
    two_records(BatchBuilder::new(offset).leader_epoch(epoch))
}

fn of_producer(offset: i64, id: i64, is_transactional: bool) -> Vec<u8> {
    two_records(BatchBuilder::new(offset).leader_epoch(3).producer(id, 0, 0).transactional(is_transactional))
}

#[test]
fn batches_keep_their_bytes_offsets_and_epochs() {
    let mut cluster = Cluster::copying();
    let batches = [plain(FAR, 3), plain(FAR + 2, 3), plain(FAR + 50, 7), plain(2 * FAR, 7)];
    for batch in &batches {
        let report = cluster.append(std::slice::from_ref(batch)).expect("appended");
        assert_eq!(cluster.leader().replica.acked(COPYING, report.end_offset), None);
        assert_eq!(cluster.sync_all(), (FAR, report.end_offset));
        assert_eq!(cluster.leader().replica.acked(COPYING, report.end_offset), Some(Ok(())));
    }
    assert_eq!(stored(cluster.leader()), batches);
    let report = cluster.run(Command::Inspect).expect("a report");
    assert_eq!((report.last_epoch, report.leader_epoch), (Some(7), COPYING));
    let ends = [3, 7, COPYING].map(|epoch| cluster.leader().replica.epoch_end(epoch, COPYING));
    assert_eq!(ends, [Ok((3, FAR + 50)), Ok((7, 2 * FAR + 2)), Ok((COPYING, 2 * FAR + 2))]);
}

#[test]
fn an_append_that_does_not_continue_the_log_changes_nothing() {
    let mut cluster = Cluster::copying();
    cluster.append(&[plain(0, 3)]).expect("appended");
    let stale = Command::Append { end_offset: 0, batches: vec![plain(0, 3).into()] };
    assert_eq!(cluster.run(stale.clone()).map(|it| it.verdict), Ok(Verdict::Mismatch));
    assert_eq!(cluster.append(&[plain(2, 3), plain(4, COPYING)]).map(|it| it.verdict), Ok(Verdict::Mismatch));
    assert_eq!(cluster.append(&[plain(2, 4), plain(4, 3)]), Err(ErrorCode::InvalidRecord));
    assert_eq!(cluster.append(&[plain(1, 3)]), Err(ErrorCode::InvalidRecord));
    let mut damaged = plain(4, 3);
    *damaged.last_mut().expect("bytes") ^= 1;
    assert_eq!(cluster.append(&[plain(2, 3), damaged]), Err(ErrorCode::CorruptMessage));
    assert_eq!(cluster.append(&[plain(2, 3)[..70].to_vec()]), Err(ErrorCode::CorruptMessage));
    assert_eq!(cluster.finish(0, 0, &[]), Verdict::WrongState);

    let [one, two, _] = &mut cluster.members;
    let foreign = Request::new(Uuid::nil(), "restore.other", stale.clone());
    assert_eq!(one.replica.import(&foreign, &one.node).map(|it| it.verdict), Ok(Verdict::WrongState));
    let request = Request::new(Uuid::nil(), OWNER, stale);
    assert_eq!(two.replica.import(&request, &two.node), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(cluster.sync_all(), (0, 2));
}

#[test]
fn a_former_leader_drops_its_unreplicated_batches_and_keeps_the_epochs() {
    let mut cluster = Cluster::copying();
    cluster.append(&[plain(0, 3)]).expect("appended");
    cluster.sync_all();
    cluster.append(&[plain(2, 3), plain(4, 5)]).expect("appended");
    cluster.enter(Some(Phase::Copying), 1, COPYING + 1);
    assert_eq!(cluster.sync_all(), (0, 2));
    cluster.append(&[plain(2, 3), plain(4, 5)]).expect("appended");
    assert_eq!(cluster.sync_all(), (0, 6));
    for member in &cluster.members {
        let log = member.replica.log().expect("open");
        assert_eq!([0, 3, 4].map(|offset| log.epoch_at(offset)), [Some(3), Some(3), Some(5)]);
    }
}

/// All replicas have the offsets 0 and 1. Replica 1 also has `tail`, and replica 2 leads now.
fn after_a_leader_change(tail: Vec<u8>) -> Cluster {
    let mut cluster = Cluster::copying();
    cluster.append(&[plain(0, 3)]).expect("appended");
    cluster.sync_all();
    cluster.append(&[tail]).expect("appended");
    cluster.members[0].node.is_electable.set(Some(true));
    cluster.enter(Some(Phase::Copying), 1, COPYING + 1);
    cluster.sync(2);
    cluster
}

#[test]
fn a_new_leader_copies_nothing_until_the_isr_has_fetched() {
    let mut cluster = after_a_leader_change(of_producer(2, 1, true));
    assert_eq!(cluster.append(&[plain(10, 3)]), Err(ErrorCode::NotEnoughReplicas));
    let Member { replica, node, .. } = &mut cluster.members[0];
    let request = replica.next_request(node);
    assert!(matches!(request, FollowerRequest::Fetch(it) if it.offset == 4), "the tail may be committed");
    cluster.sync(0);
    cluster.append(&[plain(10, 3)]).expect("appended");
    assert_eq!(cluster.sync_all(), (0, 12));
}

#[test]
fn a_follower_that_missed_the_first_append_truncates_to_it() {
    // Either log can have the gap.
    let (open, last) = (of_producer(2, 1, true), plain(10, 3));
    for (tail, batches) in [(open.clone(), vec![last.clone()]), (last.clone(), vec![open, last])] {
        let mut cluster = after_a_leader_change(tail);
        // Replica 1 does not learn that it has left the ISR.
        shrink_isr(&mut cluster);
        cluster.append(&batches).expect("appended");
        assert_eq!(cluster.sync_all(), (0, 12));
    }
}

#[test]
fn a_follower_that_missed_a_leader_epoch_truncates_to_its_high_watermark() {
    for (phase, leader_epoch) in [(Some(Phase::Copying), COPYING + 2), (None, RELEASING + EPOCH_JUMP)] {
        let mut cluster = after_a_leader_change(of_producer(2, 1, true));
        shrink_isr(&mut cluster);
        cluster.append(&[plain(10, 3)]).expect("appended");
        cluster.sync(2);
        cluster.enter(phase, 2, leader_epoch);
        let Member { replica, node, .. } = &mut cluster.members[0];
        node.is_electable.set(Some(false));
        assert!(matches!(replica.next_request(node), FollowerRequest::Offset(_)));
        assert_eq!(cluster.members[0].end(), 4, "the leader may be lost");
        assert_eq!(cluster.sync_all(), (0, 12));
        assert_eq!(cluster.members[0].replica.log().expect("open").first_undecided_offset(), None);
    }
}

#[test]
fn a_released_log_with_later_batches_survives_the_loss_of_its_high_watermark() {
    let mut cluster = Cluster::copying();
    cluster.append(&[plain(0, 3)]).expect("appended");
    cluster.sync_all();
    let released = RELEASING + EPOCH_JUMP;
    cluster.enter(None, 0, released);
    cluster.leader().append(released, "own");
    assert_eq!(cluster.sync_all(), (0, 3));
    let Member { replica, .. } = &mut cluster.members[1];
    replica.log_mut().expect("open").set_high_watermark(0);
    assert_eq!(cluster.members[1].high_watermark(), 0);
    cluster.enter(None, 0, released + 1);
    let Member { replica, node, .. } = &mut cluster.members[1];
    let request = replica.next_request(node);
    assert!(matches!(request, FollowerRequest::Fetch(it) if it.offset == 3), "{request:?}");
}

#[test]
fn a_copy_without_its_high_watermark_keeps_the_batches_that_the_leader_has() {
    // The leader's log start offset, replica 1's last batch, and the end of what it keeps.
    for (start, tail, kept) in [(0, plain(2, 3), 4), (2, plain(2, 3), 4), (0, of_producer(2, 1, true), 2)] {
        let mut cluster = after_a_leader_change(tail);
        shrink_isr(&mut cluster);
        cluster.append(&[plain(2, 3), plain(4, 3)]).expect("appended");
        cluster.sync(2);
        cluster.run(Command::Advance { log_start: start, end_offset: 6 }).expect("a report");
        cluster.sync(2);
        cluster.members[0].replica.log_mut().expect("open").set_high_watermark(0);
        cluster.members[0].node.is_electable.set(Some(false));
        cluster.enter(Some(Phase::Copying), 2, COPYING + 2);
        cluster.exchange(0, 2);
        let remotes = cluster.leader().replica.leader().expect("it leads").remotes();
        assert!(remotes.iter().all(|it| it.log_end().is_none()), "a comparison is no progress");
        let Member { replica, node, .. } = &mut cluster.members[0];
        let request = replica.next_request(node);
        assert!(matches!(request, FollowerRequest::Fetch(it) if it.offset == kept), "{request:?}");
        assert_eq!(cluster.members[0].end(), kept);
        assert_eq!(cluster.sync_all(), (start, 6));
    }
}

fn open_since(member: &Member) -> Option<i64> {
    member.replica.log().expect("open").first_undecided_offset()
}

/// The source has deleted the offsets before 10, with the marker of producer 1. Producer 2 goes on after the gap.
fn after_a_deleted_marker() -> Cluster {
    let mut cluster = Cluster::copying();
    cluster.members.iter_mut().for_each(|it| it.replica.track_log_start(None));
    let batches = [(0, 1), (2, 2), (10, 2)].map(|(offset, id)| of_producer(offset, id, true));
    cluster.append(&batches).expect("appended");
    cluster.append(&[plain(12, 3)]).expect("appended");
    cluster.sync_all();
    cluster.run(Command::Advance { log_start: 10, end_offset: 12 }).expect("a report");
    cluster.sync_all();
    cluster
}

#[test]
fn a_release_ends_a_transaction_whose_records_are_durably_deleted() {
    let mut cluster = after_a_deleted_marker();
    cluster.enter(Some(Phase::Releasing), 0, RELEASING);
    assert_eq!(cluster.members.each_ref().map(open_since), [Some(0); 3]);
    cluster.members.iter_mut().for_each(Member::checkpoint_log_start);
    assert_eq!(cluster.members.each_ref().map(open_since), [Some(0), Some(2), Some(2)]);
    cluster.finish(10, 12, &[]);
    assert_eq!(cluster.leader().end(), 14, "a leader writes the markers that it can");
    // The follower's truncation replays the deleted batches.
    cluster.exchange(1, 1);
    assert_eq!((cluster.members[1].end(), open_since(&cluster.members[1])), (12, Some(2)));
}

#[test]
fn a_new_leader_without_its_checkpoint_forgets_a_deleted_transaction() {
    let mut cluster = after_a_deleted_marker();
    cluster.members[1].replica.track_log_start(None);
    cluster.enter(None, 1, RELEASING + EPOCH_JUMP);
    assert_eq!(open_since(cluster.leader()), Some(2));
}

#[test]
fn a_comparison_goes_on_above_the_leaders_high_watermark() {
    let mut cluster = Cluster::copying();
    for offset in [0, 2, 4] {
        cluster.append(&[plain(offset, 3)]).expect("appended");
        cluster.sync_all();
        // A read ends with its segment.
        cluster.members[2].replica.log_mut().expect("open").roll(0).expect("rolled");
    }
    cluster.members.iter_mut().for_each(|it| _ = it.replica.log_mut().expect("open").set_high_watermark(0));
    cluster.enter(Some(Phase::Copying), 2, COPYING + 1);
    cluster.sync(1);
    assert_eq!(*cluster.members[1].node.lowered.borrow(), [0; 0], "nothing is truncated");
    assert_eq!(cluster.sync_all(), (0, 6));
}

/// Removes replica 1 from the ISR, without a new leader epoch.
fn shrink_isr(cluster: &mut Cluster) {
    let Member { replica, node, config, .. } = cluster.leader();
    let assignment = Assignment {
        leader_epoch: COPYING + 1,
        partition_epoch: COPYING + 2,
        replicas: vec![1, 2, 3],
        isr: vec![2, 3],
        ..Assignment::default()
    };
    replica.lead(assignment, config.clone(), node);
}

#[test]
fn the_log_start_follows_the_source_past_the_end_and_into_a_batch() {
    let mut cluster = Cluster::copying();
    cluster.append(&[plain(0, 3), plain(2, 3)]).expect("appended");
    let advance = |log_start| Command::Advance { log_start, end_offset: log_start };
    assert_eq!(cluster.run(advance(2)).expect("a report").log_start, 0, "nothing is committed");
    cluster.sync_all();
    cluster.run(advance(2)).expect("a report");
    assert_eq!(cluster.sync_all(), (2, 4));
    cluster.run(advance(101)).expect("a report");
    assert_eq!(cluster.sync_all(), (101, 101));
    cluster.append(&[plain(100, 4)]).expect("appended");
    cluster.sync_all();
    cluster.run(advance(101)).expect("a report");
    assert_eq!(cluster.sync_all(), (101, 102));
}

#[test]
fn a_compacted_topic_keeps_the_offsets_before_its_first_batch() {
    let mut cluster = Cluster::copying();
    cluster.members.iter_mut().for_each(|it| Arc::make_mut(&mut it.config).cleanup.compact = true);
    cluster.enter(Some(Phase::Copying), 0, COPYING);
    cluster.append(&[plain(500, 3)]).expect("appended");
    assert_eq!(cluster.sync_all(), (0, 502));
}

/// Producers 1 and 2 have open transactions at offset 6. The commit of 1 and another batch follow.
fn releasing() -> Cluster {
    let mut cluster = Cluster::copying();
    let commit = end_transaction_batch(6, 3, 1, (1, 0), true, 9);
    let [one, two, three] = [(0, 1), (2, 2), (4, 3)].map(|(offset, id)| of_producer(offset, id, id < 3));
    cluster.append(&[one, two, three, commit, plain(20, 4)]).expect("appended");
    cluster.sync_all();
    cluster.enter(Some(Phase::Releasing), 0, RELEASING);
    cluster.sync_all();
    cluster
}

fn assert_released_at_six(cluster: &mut Cluster) {
    assert_eq!(cluster.sync_all(), (1, 8));
    for member in &cluster.members {
        let log = member.replica.log().expect("open");
        let aborted = log.aborted_transactions(0, 8).expect("readable");
        assert_eq!(aborted.iter().map(|it| it.producer_id).collect::<Vec<_>>(), [2]);
        assert_eq!(log.last_stable_offset(), 8);
    }
    cluster.settle(1, 6, &[1]);
}

#[test]
fn finish_settles_once_every_electable_replica_has_the_markers() {
    let mut cluster = releasing();
    assert_eq!(cluster.finish(1, 6, &[1]), Verdict::Unsettled);
    assert!(cluster.leader().effects().wakes);
    assert_eq!(cluster.leader().replica.log().expect("open").recovery_point(), 8);
    cluster.sync(1);
    assert_eq!(cluster.finish(1, 6, &[1]), Verdict::Unsettled);
    assert_released_at_six(&mut cluster);
    assert_eq!(cluster.finish(0, 4, &[]), Verdict::Unreachable, "its markers are for another point");
    assert_released_at_six(&mut cluster);
}

#[test]
fn any_new_leader_finishes_with_the_same_result() {
    for leader in 0..3 {
        let mut cluster = releasing();
        cluster.finish(1, 6, &[1]);
        cluster.sync(1);
        cluster.enter(Some(Phase::Releasing), leader, RELEASING + 1);
        assert_eq!(cluster.finish(1, 6, &[1]), Verdict::Unsettled);
        assert_released_at_six(&mut cluster);
    }
}

#[test]
fn a_followers_offset_from_before_the_truncation_does_not_settle_it() {
    let mut cluster = Cluster::copying();
    cluster.append(&[plain(0, 3)]).expect("appended");
    cluster.sync_all();
    cluster.append(&[plain(2, 3)]).expect("appended");
    cluster.enter(Some(Phase::Releasing), 0, RELEASING);
    let [one, two, three] = &mut cluster.members;
    // Both fetch at offset 2, and get the next batch.
    two.fetch(one).and_then(|()| three.fetch(one)).expect("fetched");
    assert_eq!(cluster.finish(0, 2, &[]), Verdict::Unsettled);
    assert_eq!(cluster.sync_all(), (0, 2));
    cluster.settle(0, 2, &[]);
}

#[test]
fn an_unreachable_point_changes_nothing() {
    let mut cluster = releasing();
    assert_eq!([5, 23].map(|end| cluster.finish(0, end, &[])), [Verdict::Unreachable; 2]);
    cluster.leader().replica.log_mut().expect("open").set_first_dirty(7);
    assert_eq!(cluster.finish(0, 6, &[]), Verdict::Unreachable);
    assert_eq!(cluster.run(Command::Inspect).expect("a report").min_truncation, 7);
    assert_eq!(cluster.sync_all(), (0, 22));
}

#[test]
fn empty_points_and_points_in_gaps_keep_their_offsets() {
    for (point, expected) in
        [((50, 50), (50, 50)), ((500, 500), (500, 500)), ((102, 102), (102, 102)), ((0, 150), (100, 151))]
    {
        let mut cluster = Cluster::copying();
        cluster.append(&[plain(100, 3), plain(200, 3)]).expect("appended");
        cluster.sync_all();
        cluster.enter(Some(Phase::Releasing), 0, RELEASING);
        assert_eq!(cluster.finish(point.0, point.1, &[]), Verdict::Unsettled);
        assert_eq!(cluster.sync_all(), expected);
        cluster.settle(point.0, point.1, &[]);
        assert_eq!(cluster.sync_all(), expected);
    }
}

#[test]
fn a_producer_with_a_copied_id_is_not_taken_for_a_duplicate() {
    for leader in 0..3 {
        let mut cluster = releasing();
        cluster.finish(1, 6, &[1]);
        assert_released_at_six(&mut cluster);
        cluster.enter(None, leader, RELEASING + EPOCH_JUMP + 1);
        assert_eq!(cluster.leader().replica.producers().expect("open").len(), 0);
        let batch = of_producer(0, 3, false);
        assert_eq!(cluster.produce(&batch).expect("appended").base_offset, 8);
        cluster.sync_all();
        cluster.enter(None, (leader + 1) % 3, RELEASING + EPOCH_JUMP + 2);
        assert_eq!(cluster.produce(&batch).expect("a retry").base_offset, 8);
        assert_eq!(cluster.finish(1, 6, &[1]), Verdict::WrongState);
    }
}

#[test]
fn only_a_frozen_topic_takes_markers_and_none_takes_records() {
    for phase in [Phase::Frozen, Phase::Truncating, Phase::Copying, Phase::Releasing, Phase::Ready] {
        let mut cluster = Cluster::copying();
        cluster.enter(Some(phase), 0, COPYING);
        let rejected = cluster.produce(&plain(0, 0));
        assert!(
            matches!(rejected, Err(AppendRejection::Sequence(ErrorCode::PolicyViolation, why)) if why.contains(OWNER))
        );
        let Member { replica, node, .. } = cluster.leader();
        assert_eq!(replica.delete_records(-1, node), Err(ErrorCode::PolicyViolation));
        let mut append = |batch: &[u8]| replica.append_own(batch, None, 1, TransactionCheck::default(), node);
        assert_eq!(append(&plain(0, 0)).err(), Some(ErrorCode::PolicyViolation));
        append(&end_transaction_batch(0, -1, 1, (1, 0), true, 0)).expect("acknowledged");
        assert_eq!(cluster.leader().end(), i64::from(phase == Phase::Frozen));
    }
}

#[test]
fn truncate_waits_for_replicas_outside_the_isr_and_copying_continues() {
    let mut cluster = Cluster::copying();
    cluster.enter(None, 0, COPYING);
    for _ in 0..3 {
        cluster.produce(&plain(0, 0)).expect("appended");
    }
    cluster.sync_all();
    cluster.enter(Some(Phase::Truncating), 0, COPYING + 1);
    cluster.leader().lead(COPYING + 2, &[1, 2]);
    cluster.members[1..].iter_mut().for_each(|member| member.follow(1, COPYING + 2));
    let truncate =
        |cluster: &mut Cluster| cluster.run(Command::Truncate { end_offset: 2 }).expect("a report").verdict;
    assert_eq!(truncate(&mut cluster), Verdict::Unsettled);
    cluster.sync(1);
    assert_eq!(truncate(&mut cluster), Verdict::Unsettled);
    assert_eq!(cluster.sync_all(), (0, 2));
    assert_eq!(truncate(&mut cluster), Verdict::NeedsEpoch);
    cluster.enter(Some(Phase::Truncating), 0, COPYING + 3);
    assert_eq!(truncate(&mut cluster), Verdict::Unsettled);
    assert_eq!(cluster.sync_all(), (0, 2));
    assert_eq!(truncate(&mut cluster), Verdict::Done);
    cluster.enter(Some(Phase::Copying), 0, RELEASING + 1);
    cluster.sync_all();
    cluster.append(&[plain(2, RELEASING)]).expect("appended");
    assert_eq!(cluster.sync_all(), (0, 4));
}

#[test]
fn the_hold_rises_with_advance_and_ends_with_the_import() {
    let mut cluster = Cluster::copying();
    let hold = |cluster: &mut Cluster| cluster.leader().replica.log().expect("open").hold();
    for end_offset in [9, 4] {
        cluster.run(Command::Advance { log_start: 0, end_offset }).expect("a report");
        assert_eq!(hold(&mut cluster), Some(9));
    }
    for (phase, expected) in [(Some(Phase::Releasing), Some(9)), (Some(Phase::Frozen), Some(0)), (None, None)]
    {
        cluster.enter(phase, 0, RELEASING);
        assert_eq!(hold(&mut cluster), expected);
    }
}

#[test]
fn flush_messages_applies_to_copied_batches() {
    let mut cluster = Cluster::copying();
    Arc::make_mut(&mut cluster.leader().config).flush_messages = 1;
    cluster.enter(Some(Phase::Copying), 0, COPYING);
    let Member { replica, node, .. } = cluster.leader();
    let command = Command::Append { end_offset: 0, batches: vec![plain(0, 3).into()] };
    let done =
        replica.import_unflushed(&Request::new(Uuid::nil(), OWNER, command), None, node).expect("appended");
    assert!(done.flush_due && done.records == 2);
    (1..3).for_each(|follower| cluster.sync(follower));
    assert_eq!(cluster.leader().high_watermark(), 0);
    assert_eq!(cluster.append(&[]).expect("flushed").high_watermark, 2);
}

#[test]
fn old_message_formats_may_precede_the_first_leader_epoch() {
    let message = |offset: i64| {
        // Magic 0, without compression, key or value.
        let body = [0, 0, 255, 255, 255, 255, 255, 255, 255, 255];
        [
            &offset.to_be_bytes()[..],
            &14i32.to_be_bytes(),
            &ottla_records::crc::crc32(&body).to_be_bytes(),
            &body,
        ]
        .concat()
    };
    let mut cluster = Cluster::copying();
    assert_eq!(cluster.append(&[message(7), message(8)]).expect("appended").last_epoch, None);
    assert_eq!(cluster.sync_all(), (0, 9));
    cluster.enter(Some(Phase::Copying), 1, COPYING + 1);
    cluster.sync_all();
    cluster.append(&[plain(9, 3)]).expect("appended");
    assert_eq!(cluster.append(&[message(11)]), Err(ErrorCode::InvalidRecord));
    assert_eq!(cluster.sync_all(), (0, 11));
    cluster.enter(Some(Phase::Releasing), 2, RELEASING + 1);
    assert_eq!(cluster.finish(7, 8, &[]), Verdict::Unsettled);
    assert_eq!(cluster.sync_all(), (7, 8));
    cluster.settle(7, 8, &[]);
    assert!(cluster.members.iter().all(|member| stored(member) == [message(7)]));
}
