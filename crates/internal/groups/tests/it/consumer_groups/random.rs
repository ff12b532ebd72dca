//! Members of both protocols join and leave while writes fail and the coordinator moves. No partition ever
//! has two owners, and each eventually has one.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::random::Random;
use ottla_protocol::error_code::ErrorCode;

use crate::consumer_groups::stage::{Stage, heartbeat, join, owning};

#[derive(Debug, Default)]
struct Member {
    id: String,
    is_classic: bool,
    /// The member epoch or generation; 0 if it must join.
    epoch: i32,
    owned: BTreeSet<i32>,
}

impl Member {
    /// Sends one request, or the JoinGroup and SyncGroup of a classic member.
    fn act(&mut self, stage: &mut Stage) {
        if self.is_classic { self.act_classic(stage) } else { self.beat(stage) }
    }

    fn beat(&mut self, stage: &mut Stage) {
        let owned: Vec<i32> = self.owned.iter().copied().collect();
        let request = match self.epoch {
            0 => join(&self.id, &["t"]),
            epoch => owning(&self.id, epoch, "t", &owned),
        };
        let output = stage.send(request);
        match ErrorCode::from_i16(output.error_code).expect("a known code") {
            ErrorCode::None => {
                self.epoch = output.member_epoch;
                if let Some(assignment) = output.assignment {
                    let partitions = assignment.topic_partitions.into_iter().flat_map(|it| it.partitions);
                    self.owned = partitions.collect();
                }
            }
            // The write failed, so it is retried.
            ErrorCode::NotCoordinator => {}
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound => {
                (self.epoch, self.owned) = (0, BTreeSet::new());
            }
            error => panic!("{} is told {error}", self.id),
        }
    }

    fn act_classic(&mut self, stage: &mut Stage) {
        if self.epoch > 0 {
            match ErrorCode::from_i16(stage.beat_classic(&self.id, self.epoch)).expect("a known code") {
                ErrorCode::None | ErrorCode::NotCoordinator => return,
                ErrorCode::UnknownMemberId => self.id.clear(),
                _ => {}
            }
        }
        // It revokes all partitions before it joins.
        (self.epoch, self.owned) = (0, BTreeSet::new());
        let mut output = stage.join_classic(&self.id);
        if output.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = output.member_id;
            output = stage.join_classic(&self.id);
        }
        match ErrorCode::from_i16(output.error_code).expect("a known code") {
            ErrorCode::None => {}
            ErrorCode::UnknownMemberId => return self.id.clear(),
            _ => return,
        }
        self.id = output.member_id;
        // The leader of a classic group assigns partitions round-robin.
        let mut assigned: Vec<(String, Vec<i32>)> =
            output.members.into_iter().map(|member| (member.member_id, Vec::new())).collect();
        let count = assigned.len();
        for partition in (0..4).filter(|_| count > 0) {
            assigned[partition as usize % count].1.push(partition);
        }
        let (error, owned) = stage.sync_classic(&self.id, output.generation_id, &assigned);
        if error == 0 {
            (self.epoch, self.owned) = (output.generation_id, owned.into_iter().collect());
        }
    }
}

fn no_partition_has_two_readers(members: &[Member], seed: u64) {
    let mut readers = BTreeMap::new();
    for member in members {
        for partition in &member.owned {
            let other = readers.insert(*partition, &member.id);
            assert_eq!(other, None, "seed {seed}: {} reads {partition}, too", member.id);
        }
    }
}

/// Groups with `offload_from` or more members and partitions are assigned in the background.
fn run(seed: u64, offload_from: usize) {
    let mut random = Random::new(seed);
    let mut stage = Stage::with(|settings| settings.consumer.offload_from = offload_from);
    let mut members: Vec<Member> = Vec::new();
    for step in 0..300 {
        stage.pass(random.below(300));
        stage.is_full = step < 200 && random.one_in(15);
        if step < 200 && random.one_in(15) {
            stage.fail_over();
        }
        // One classic member at a time, because this test does not simulate delayed joins.
        let has_classic = members.iter().any(|member| member.is_classic);
        if step < 200 && random.one_in(10) && members.len() < 5 {
            let is_classic = !has_classic && random.one_in(2);
            let id = if is_classic { String::new() } else { format!("m{step}") };
            members.push(Member { id, is_classic, ..Member::default() });
        }
        if step < 200 && random.one_in(20) && !members.is_empty() {
            let gone = members.remove(random.index(members.len()));
            if !gone.is_classic && random.one_in(2) {
                stage.send(heartbeat(&gone.id, -1));
            }
        }
        if !stage.background_tasks.is_empty() && random.one_in(4) {
            stage.compute();
        }
        if !members.is_empty() {
            let at = random.index(members.len());
            members[at].act(&mut stage);
        }
        no_partition_has_two_readers(&members, seed);
    }
    stage.is_full = false;
    for _ in 0..60 {
        stage.pass(3_000);
        while !stage.background_tasks.is_empty() {
            stage.compute();
        }
        members.iter_mut().for_each(|member| member.act(&mut stage));
        no_partition_has_two_readers(&members, seed);
    }
    assert_eq!(stage.next().dump(), stage.shard.dump(), "seed {seed}");
    let read = members.iter().map(|member| member.owned.len()).sum::<usize>();
    assert!(read == 4 || members.is_empty(), "seed {seed}: {members:?} {:#?}", stage.shard.dump());
}

#[test]
fn members_of_both_protocols_never_share_a_partition() {
    (0..200).for_each(|seed| run(seed, usize::MAX));
}

#[test]
fn members_never_share_a_partition_with_offloaded_assignment() {
    (0..200).for_each(|seed| run(seed, [0, 7][seed as usize % 2]));
}
