//! The sticky assignor (KIP-54), which keeps partitions with their owners as far as balance allows, and the
//! cooperative sticky assignor (KIP-429), which revokes a partition before it reassigns it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::{Assignment, Member, empty_assignment, in_order, wanted};
use crate::TopicPartition;

/// Balances the members to within one partition where subscriptions allow, with as few moves as possible.
pub(super) fn assign(members: &[Member], topics: &BTreeMap<Arc<str>, i32>) -> Assignment {
    let mut assignment = empty_assignment(members);
    let order = in_order(members);
    let mut free: BTreeSet<TopicPartition> = BTreeSet::new();
    for (topic, count) in wanted(members, topics) {
        free.extend((0..count).map(|partition| TopicPartition::new(topic.clone(), partition)));
    }
    for (partition, owner) in owners(members) {
        if members.iter().any(|member| member.id == owner && member.wants(&partition.topic))
            && free.remove(&partition)
        {
            place(&mut assignment, &owner).push(partition);
        }
    }
    // Assign topics with fewer subscribers first, because they are the most constrained.
    let takers = |topic: &str| order.iter().filter(|member| member.wants(topic)).count();
    let choices: HashMap<Arc<str>, usize> =
        wanted(members, topics).into_iter().map(|(topic, _)| (topic.clone(), takers(topic))).collect();
    let mut free: Vec<TopicPartition> = free.into_iter().collect();
    free.sort_by_key(|partition| choices[&partition.topic]);
    for partition in free {
        let eligible = order.iter().filter(|member| member.wants(&partition.topic));
        let least = eligible.min_by_key(|member| assignment[&member.id].len());
        if let Some(member) = least {
            place(&mut assignment, &member.id).push(partition);
        }
    }
    even_out(&order, &mut assignment);
    assignment.values_mut().for_each(|partitions| partitions.sort());
    assignment
}

fn place<'a>(assignment: &'a mut Assignment, member: &str) -> &'a mut Vec<TopicPartition> {
    assignment.get_mut(member).expect("CLIENT-30 every member has an assignment entry")
}

/// Returns the current owner of each partition. Of two claims, the later generation wins; two claims from the
/// same generation cancel out.
fn owners(members: &[Member]) -> BTreeMap<TopicPartition, String> {
    let mut claims: BTreeMap<TopicPartition, (i32, Option<&str>)> = BTreeMap::new();
    for member in members {
        let generation = member.subscription.generation;
        for partition in &member.subscription.owned {
            let claim = claims.entry(partition.clone()).or_insert((generation, Some(&member.id)));
            if claim.1 == Some(&member.id) {
                continue;
            }
            match generation.cmp(&claim.0) {
                std::cmp::Ordering::Greater => *claim = (generation, Some(&member.id)),
                std::cmp::Ordering::Equal => claim.1 = None,
                std::cmp::Ordering::Less => {}
            }
        }
    }
    claims.into_iter().filter_map(|(partition, (_, owner))| Some((partition, owner?.to_owned()))).collect()
}

/// Moves partitions one at a time from the most to the least loaded eligible member, until no move reduces
/// the imbalance.
fn even_out(order: &[&Member], assignment: &mut Assignment) {
    loop {
        let mut by_load: Vec<&&Member> = order.iter().collect();
        by_load.sort_by_key(|member| assignment[&member.id].len());
        let step = by_load.iter().rev().find_map(|from| {
            by_load.iter().find_map(|to| {
                if assignment[&from.id].len() < assignment[&to.id].len() + 2 {
                    return None;
                }
                let at = assignment[&from.id].iter().rposition(|partition| to.wants(&partition.topic))?;
                Some((from.id.clone(), to.id.clone(), at))
            })
        });
        let Some((from, to, at)) = step else { return };
        let partition = place(assignment, &from).remove(at);
        place(assignment, &to).push(partition);
    }
}

/// Leaves moving partitions unassigned in this generation. Their owners revoke them and rejoin, which
/// triggers a second rebalance.
pub(super) fn withhold_moved(members: &[Member], mut assignment: Assignment) -> Assignment {
    let owners = owners(members);
    for (member, partitions) in &mut assignment {
        partitions.retain(|partition| owners.get(partition).is_none_or(|owner| owner == member));
    }
    assignment
}
