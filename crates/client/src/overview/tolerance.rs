//! The failures that the cluster survives in its current state. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::CollectBTree;
use ottla_status::problem::{FailureEffect, FaultTolerance};

use super::Survey;
use super::problems::first_topics;

impl Survey {
    /// Returns the effects of one further failure.
    pub fn tolerance(&self) -> FaultTolerance {
        let brokers = self.known_brokers().iter().filter(|broker| !broker.fenced).map(|broker| broker.id);
        let running: BTreeSet<i32> = brokers.chain(self.voters.up()).collect_btree();
        let rack_of = |id: i32| self.broker(id)?.rack.as_deref();
        FaultTolerance {
            nodes: effects(self, &running, Some),
            racks: effects(self, &running, rack_of),
            spare_voters: self.voters.spare().filter(|_| !self.voters.is_hidden),
            nodes_without_rack: running.iter().copied().filter(|id| rack_of(*id).is_none()).collect(),
            topics_without_min_isr: self.topics_without_min_isr(),
        }
    }
}

/// Returns the effect of the failure of each domain, which is a set of nodes that fail together.
fn effects<D: Ord + Copy + ToString>(
    survey: &Survey,
    running: &BTreeSet<i32>,
    domain_of: impl Fn(i32) -> Option<D>,
) -> Vec<FailureEffect> {
    let mut domains: BTreeMap<D, (FailureEffect, BTreeSet<&str>)> =
        running.iter().filter_map(|id| Some((domain_of(*id)?, Default::default()))).collect_btree();
    for partition in survey.each_partition().filter(|partition| partition.has_leader) {
        for domain in partition.isr.iter().filter_map(|id| domain_of(*id)).collect_btree::<BTreeSet<D>>() {
            let Some((effect, topics)) = domains.get_mut(&domain) else { continue };
            let left = partition.isr.iter().filter(|id| domain_of(**id) != Some(domain)).count();
            if left == 0 {
                effect.offline += 1;
            } else if Some(left) < partition.min_isr && Some(partition.isr.len()) >= partition.min_isr {
                effect.under_min_isr += 1;
            } else {
                continue;
            }
            topics.insert(partition.topic);
        }
    }
    let complete = |(domain, (effect, topics)): (D, (FailureEffect, BTreeSet<&str>))| {
        let voters = survey.voters.up().filter(|id| domain_of(*id) == Some(domain)).count();
        let loses_quorum = survey.voters.spare().is_some_and(|spare| voters > spare);
        FailureEffect { name: domain.to_string(), topics: first_topics(topics), loses_quorum, ..effect }
    };
    domains.into_iter().map(complete).collect()
}
