//! Kafka's `RangeAssignor` and `RoundRobinAssignor`, without rack awareness.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Assignment, Member, empty_assignment, in_order, wanted};
use crate::TopicPartition;

/// Divides each topic into one contiguous range per subscriber. The first subscribers get one extra partition
/// if there is a remainder.
pub(super) fn range(members: &[Member], topics: &BTreeMap<Arc<str>, i32>) -> Assignment {
    let mut assignment = empty_assignment(members);
    let order = in_order(members);
    for (topic, count) in wanted(members, topics) {
        let takers: Vec<&&Member> = order.iter().filter(|member| member.wants(topic)).collect();
        let (each, longer) = (count / takers.len() as i32, count % takers.len() as i32);
        let mut first = 0;
        for (at, member) in takers.iter().enumerate() {
            let length = each + i32::from((at as i32) < longer);
            let run = (first..first + length).map(|partition| TopicPartition::new(topic.clone(), partition));
            assignment
                .get_mut(&member.id)
                .expect("CLIENT-30 every member has an assignment entry")
                .extend(run);
            first += length;
        }
    }
    assignment
}

/// Assigns all partitions round-robin, skipping members that do not subscribe to the topic.
pub(super) fn round_robin(members: &[Member], topics: &BTreeMap<Arc<str>, i32>) -> Assignment {
    let mut assignment = empty_assignment(members);
    let order = in_order(members);
    let mut turn = 0;
    for (topic, count) in wanted(members, topics) {
        for partition in 0..count {
            while !order[turn % order.len()].wants(topic) {
                turn += 1;
            }
            let member = order[turn % order.len()];
            turn += 1;
            let place =
                assignment.get_mut(&member.id).expect("CLIENT-30 every member has an assignment entry");
            place.push(TopicPartition::new(topic.clone(), partition));
        }
    }
    assignment
}
