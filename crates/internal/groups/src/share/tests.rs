//! Tests share groups against behaviour observed on Apache Kafka 4.3.1.

use std::collections::BTreeMap;

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use uuid::Uuid;

use super::*;
use crate::modern::Sender;
use crate::modern::tests::{Cluster, replay};

/// The id that [`Cluster`] gives the topic `t`.
const TOPIC: Uuid = Uuid::from_u128(b't' as u128);

struct World {
    group: ShareGroup,
    cluster: Cluster,
    now_ms: i64,
}

impl World {
    fn new() -> World {
        World { group: ShareGroup::new("g"), cluster: Cluster::of(&[("t", 2)]), now_ms: 1_000_000 }
    }

    /// Sends a heartbeat. Also returns the types of the records written, negated for tombstones.
    fn beat(&mut self, member: &str, epoch: i32) -> (Step, Vec<i16>) {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: member.into(),
            member_epoch: epoch,
            rack_id: None,
            subscribed_topic_names: (epoch == 0).then(|| vec!["t".to_owned()]),
        };
        check(&request).unwrap();
        let sender = Sender { client_id: "c", client_host: "/1.2.3.4", wall_ms: self.now_ms };
        let step = self.group.heartbeat(sender, &request, &self.cluster, &ShareConfig::default()).unwrap();
        let types = types(&step);
        (step, types)
    }
}

fn types(step: &Step) -> Vec<i16> {
    let kind = |record: &crate::api::Record| {
        let kind = i16::from_be_bytes([record.key[0], record.key[1]]);
        if record.value.is_some() { kind } else { -kind }
    };
    step.records.iter().map(kind).collect()
}

fn given(step: &Step) -> Option<usize> {
    let topics = &step.response.assignment.as_ref()?.topic_partitions;
    Some(topics.iter().map(|topic| topic.partitions.len()).sum())
}

#[test]
fn partitions_are_assigned_once_initialized() {
    let mut world = World::new();
    let (joined, records) = world.beat("m", 0);
    assert_eq!(records, [10, 11, 13, 12, 14, 15]);
    assert_eq!((joined.response.member_epoch, given(&joined)), (2, Some(0)));
    assert_eq!(
        joined.task,
        PartitionsToInitialize { state_epoch: 2, partitions: vec![(TOPIC, 0, -1), (TOPIC, 1, -1)] }
    );
    let (idle, records) = world.beat("m", 2);
    assert_eq!((records, idle.task.partitions.len(), given(&idle)), (vec![], 0, None));
    assert_eq!(types(&world.group.initialized_by(&[(TOPIC, 0), (TOPIC, 1)], &[])), [15]);
    world.now_ms += 1_000;
    let (next, records) = world.beat("m", 2);
    assert_eq!(records, [11, 13, 12, 14]);
    assert_eq!((next.response.member_epoch, given(&next)), (3, Some(2)));
    let (left, records) = world.beat("m", -1);
    assert_eq!((records, left.response.member_epoch), (vec![-14, -13, -10, 11], -1));
    assert_eq!(world.group.state(), "Empty");
}

#[test]
fn a_deleted_topic_is_revoked_before_the_next_target_assignment() {
    let mut world = World::new();
    world.beat("m", 0);
    drop(world.group.initialized_by(&[(TOPIC, 0), (TOPIC, 1)], &[]));
    world.now_ms += 1_000;
    assert_eq!(given(&world.beat("m", 2).0), Some(2));
    world.cluster.0.clear();
    world.group.needs_metadata_refresh = true;
    let (revoked, _) = world.beat("m", 3);
    assert_eq!((revoked.response.member_epoch, given(&revoked)), (3, Some(0)));
    world.now_ms += 1_000;
    let (next, _) = world.beat("m", 3);
    assert_eq!((next.response.member_epoch, given(&next)), (4, None));
}

#[test]
fn failed_initialization_is_retried() {
    let mut world = World::new();
    world.beat("m", 0);
    world.group.initialized_by(&[(TOPIC, 0)], &[(TOPIC, 1)]);
    let (next, _) = world.beat("m", 2);
    assert_eq!(next.task.partitions, [(TOPIC, 1, -1)]);
    world.now_ms += 30_000;
    let (late, _) = world.beat("m", next.response.member_epoch);
    assert_eq!(late.task.partitions, [(TOPIC, 1, -1)], "nothing was heard of it");
}

#[test]
fn epochs_are_checked_and_the_previous_one_is_accepted() {
    let mut world = World::new();
    world.beat("m", 0);
    world.group.initialized_by(&[(TOPIC, 0), (TOPIC, 1)], &[]);
    world.now_ms += 1_000;
    assert_eq!(world.beat("m", 2).0.response.member_epoch, 3);
    let (repeated, _) = world.beat("m", 2);
    assert_eq!((repeated.response.member_epoch, given(&repeated)), (3, Some(2)), "its response was lost");
    assert_eq!(given(&world.beat("m", 3).0), None);
    let sender = Sender { client_id: "c", client_host: "h", wall_ms: 0 };
    let mut refused = |member: &str, member_epoch| {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: member.into(),
            member_epoch,
            ..Default::default()
        };
        let config = ShareConfig { max_size: 1, ..ShareConfig::default() };
        world.group.heartbeat(sender, &request, &world.cluster, &config).unwrap_err().error
    };
    assert_eq!(refused("m", 1), ErrorCode::FencedMemberEpoch);
    assert_eq!(refused("m", 9), ErrorCode::FencedMemberEpoch);
    assert_eq!(refused("x", -1), ErrorCode::UnknownMemberId);
    assert_eq!(refused("x", 0), ErrorCode::GroupMaxSizeReached);
}

#[test]
fn replay_and_rollback_reproduce_the_group() {
    let mut world = World::new();
    let mut read = ShareGroup::new("g");
    replay(&mut read, &world.beat("m", 0).0);
    replay(&mut read, &world.group.initialized_by(&[(TOPIC, 0), (TOPIC, 1)], &[]));
    world.now_ms += 1_000;
    let before = world.group.logged();
    let (next, _) = world.beat("m", 2);
    world.group.roll_back(next.undo);
    assert_eq!(world.group, before);
    replay(&mut read, &world.beat("m", 2).0);
    assert_eq!(read, world.group.logged());
}

#[test]
fn share_group_offsets_are_altered_and_deleted() {
    let mut group = ShareGroup::new("g");
    let offsets = BTreeMap::from([((TOPIC, 0), ("t".to_owned(), 42))]);
    let step = group.begin_at(5, &offsets);
    assert_eq!((types(&step), step.task.partitions), (vec![11, 15], vec![(TOPIC, 0, 42)]));
    group.initialized_by(&[(TOPIC, 0)], &[]);
    assert_eq!(group.initialized().len(), 1);
    let (step, gone) = group.begin_delete(None);
    assert_eq!((types(&step), gone), (vec![15], vec![(TOPIC, 0)]));
    assert_eq!(types(&group.deleted(&[TOPIC].into())), [15]);
    assert_eq!(group.own.state, Some(StatePartitions::default()));
    let all: Vec<i16> = group.tombstones().iter().map(|it| i16::from(it.record("g").key[1])).collect();
    assert_eq!(all, [12, 15, 11]);
}

#[test]
fn added_partition_starts_at_its_first_record() {
    let mut world = World::new();
    world.beat("m", 0);
    drop(world.group.initialized_by(&[(TOPIC, 0), (TOPIC, 1)], &[]));
    world.cluster = Cluster::of(&[("t", 4)]);
    world.group.needs_metadata_refresh = true;
    let (grown, _) = world.beat("m", 2);
    assert_eq!(grown.task.partitions, [(TOPIC, 2, 0), (TOPIC, 3, 0)]);
    drop(world.group.initialized_by(&[(TOPIC, 3)], &[(TOPIC, 2)]));
    let (retry, _) = world.beat("m", grown.response.member_epoch);
    assert_eq!(retry.task.partitions, [(TOPIC, 2, 0)]);
}
