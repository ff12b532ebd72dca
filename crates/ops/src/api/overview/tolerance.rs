//! The failures that the cluster survives in its current state. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::CollectBTree;
use serde::Serialize;

use super::facts::Facts;
use super::problems::first_topics;

/// The effects of one further failure. Partitions that are already unavailable are not counted again.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct FaultTolerance {
    /// One entry for each running broker and voter.
    pub(super) nodes: Vec<FailureEffect>,
    /// One entry for each rack with a running broker.
    pub(super) racks: Vec<FailureEffect>,
    /// The number of further voter failures that the quorum survives. Null if it has no majority now.
    pub(super) spare_voters: Option<usize>,
    /// The running nodes whose rack is unknown, such as controller-only nodes. `racks` assumes that they survive.
    pub(super) nodes_without_rack: Vec<i32>,
    /// The number of topics whose `min.insync.replicas` the user may not read. It is taken to be 1.
    pub(super) topics_without_min_isr: usize,
}

/// The effect of the failure of a node or rack. The cluster survives it if there is none.
#[derive(Debug, Default, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct FailureEffect {
    /// The node id or the rack.
    pub(super) name: String,
    /// The partitions that would lose their last in-sync replica.
    pub(super) offline: usize,
    /// The other partitions that would fall below `min.insync.replicas`.
    pub(super) under_min_isr: usize,
    /// The first five topics of those partitions.
    pub(super) topics: Vec<String>,
    /// Whether the metadata quorum would lose its majority.
    pub(super) loses_quorum: bool,
}

impl FaultTolerance {
    pub(super) fn of(facts: &Facts) -> FaultTolerance {
        let brokers = facts.brokers.keys().copied().filter(|id| facts.is_up(*id));
        let running: BTreeSet<i32> = brokers.chain(facts.quorum.up()).collect_btree();
        let rack_of = |id: i32| facts.brokers.get(&id)?.rack.as_deref();
        FaultTolerance {
            nodes: effects(facts, &running, Some),
            racks: effects(facts, &running, rack_of),
            spare_voters: facts.quorum.spare(),
            nodes_without_rack: running.iter().copied().filter(|id| rack_of(*id).is_none()).collect(),
            topics_without_min_isr: facts.min_isr.values().filter(|value| value.is_none()).count(),
        }
    }
}

/// Returns the effect of the failure of each domain, which is a set of nodes that fail together.
fn effects<D: Ord + Copy + ToString>(
    facts: &Facts,
    running: &BTreeSet<i32>,
    domain_of: impl Fn(i32) -> Option<D>,
) -> Vec<FailureEffect> {
    let mut domains: BTreeMap<D, (FailureEffect, BTreeSet<&str>)> =
        running.iter().filter_map(|id| Some((domain_of(*id)?, Default::default()))).collect_btree();
    for partition in facts.partitions().filter(|partition| partition.has_leader) {
        for domain in partition.isr.iter().filter_map(|id| domain_of(*id)).collect_btree::<BTreeSet<D>>() {
            let Some((effect, topics)) = domains.get_mut(&domain) else { continue };
            let left = partition.isr.iter().filter(|id| domain_of(**id) != Some(domain)).count();
            if left == 0 {
                effect.offline += 1;
            } else if left < partition.min_isr && partition.isr.len() >= partition.min_isr {
                effect.under_min_isr += 1;
            } else {
                continue;
            }
            topics.insert(partition.topic);
        }
    }
    let complete = |(domain, (effect, topics)): (D, (FailureEffect, BTreeSet<&str>))| {
        let voters = facts.quorum.up().filter(|id| domain_of(*id) == Some(domain)).count();
        let loses_quorum = facts.quorum.spare().is_some_and(|spare| voters > spare);
        FailureEffect { name: domain.to_string(), topics: first_topics(topics), loses_quorum, ..effect }
    };
    domains.into_iter().map(complete).collect()
}
