//! Cluster health rules, shared by the command-line tools and the console.

use std::collections::BTreeMap;

use ottla_base::sort::StableSort;

use super::{Broker, Member, PartitionHealth, Quorum, View};

/// A voter counts as unavailable if it last caught up longer ago than this, by the leader's clock. Voters
/// fetch every 500 ms, and a leader resigns after this long without a majority.
const VOTER_UNAVAILABLE_MS: i64 = 3_000;
/// A broker that lags the metadata log by more than this is probed directly.
const PROBE_LAG_MS: i64 = 1_000;

/// The health of a cluster. The discriminant is the exit status of `ottla health`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// All partitions are available and fully replicated.
    Healthy = 0,
    /// All partitions are available, but another failure may cause an outage.
    Degraded = 1,
    /// Something cannot be read or written.
    Down = 2,
    /// No node responds.
    Unreachable = 3,
}

impl Health {
    /// Returns the name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Health::Healthy => "healthy",
            Health::Degraded => "degraded",
            Health::Down => "down",
            Health::Unreachable => "unreachable",
        }
    }
}

impl Quorum {
    /// Returns how long ago the member last caught up, by the leader's clock.
    fn behind_ms(&self, member: &Member) -> i64 {
        let leader = self.members.iter().find(|member| member.id == self.leader);
        leader.map_or(0, |leader| leader.caught_up_ms - member.caught_up_ms)
    }
}

impl View {
    /// Counts the partitions whose most severe problem is this one.
    pub fn count(&self, trouble: PartitionHealth) -> usize {
        self.troubles.values().filter(|worst| **worst == trouble).count()
    }

    /// Returns one message per problem, most severe first. Empty if the cluster is healthy.
    pub fn problems(&self) -> Vec<(Health, String)> {
        let mut out = Vec::new();
        if let Some(quorum) = &self.quorum
            && quorum.leader < 0
        {
            out.push((Health::Down, "the metadata quorum has no leader".to_owned()));
        }
        if let Some(why) = &self.no_quorum {
            out.push((Health::Down, why.clone()));
        }
        for (trouble, health, what) in [
            (PartitionHealth::Offline, Health::Down, "without a leader"),
            (PartitionHealth::UnderMinIsr, Health::Down, "with an ISR smaller than min.insync.replicas"),
            (PartitionHealth::UnderReplicated, Health::Degraded, "under-replicated"),
        ] {
            let count = self.count(trouble);
            if count > 0 {
                let some: Vec<String> = self
                    .troubles
                    .iter()
                    .filter(|(_, worst)| **worst == trouble)
                    .take(3)
                    .map(|((topic, partition), _)| format!("{topic}-{partition}"))
                    .collect();
                let more = if count > some.len() { ", ..." } else { "" };
                let noun = if count == 1 { "partition" } else { "partitions" };
                out.push((health, format!("{count} {noun} {what}: {}{more}", some.join(", "))));
            }
        }
        let away = self.voters_away();
        for broker in self.brokers.iter().filter(|broker| broker.fenced) {
            let how = match self.state_of(broker) {
                "down" => "is not responding",
                _ => "is fenced",
            };
            let Broker { id, address, .. } = broker;
            let mut problem = format!("broker {id} ({address}) {how}");
            let mut members = self.quorum.iter().filter(|it| it.leader >= 0).flat_map(|it| &it.members);
            if members.any(|member| member.id == *id && member.votes) && !away.contains(id) {
                problem += &format!(
                    ", but its controller runs; if it is no longer a broker, run kafka-cluster.sh unregister --id {id}"
                );
            }
            out.push((Health::Degraded, problem));
        }
        let mut by_address: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for broker in self.brokers.iter().filter(|broker| !broker.fenced) {
            by_address.entry(&broker.address).or_default().push(broker.id);
        }
        for (address, ids) in by_address.into_iter().filter(|(_, ids)| ids.len() > 1) {
            let problem = format!(
                "the brokers {ids:?} all advertise {address}, so clients reach only one of them; give each its own \
                 advertised.listeners"
            );
            out.push((Health::Down, problem));
        }
        if self.quorum.as_ref().is_some_and(|quorum| quorum.leader >= 0) && !away.is_empty() {
            let ids: Vec<String> = away.iter().map(ToString::to_string).collect();
            let (s, are) = if away.len() == 1 { ("", "is") } else { ("s", "are") };
            let (health, left) = match self.survives() {
                None => (Health::Down, "has no majority, so metadata cannot be changed".to_owned()),
                Some(0) => (Health::Degraded, "cannot tolerate another failure".to_owned()),
                Some(1) => (Health::Degraded, "can tolerate 1 more failure".to_owned()),
                Some(more) => (Health::Degraded, format!("can tolerate {more} more failures")),
            };
            let ids = ids.join(", ");
            out.push((health, format!("controller{s} {ids} {are} unavailable: the metadata quorum {left}")));
        }
        out.stable_sort_by_key(|(health, _)| std::cmp::Reverse(*health));
        out
    }

    /// Returns `up`, `fenced` (according to the controller) or `down` (unresponsive while there is no active
    /// controller).
    pub fn state_of(&self, broker: &Broker) -> &'static str {
        match (broker.fenced, &self.no_quorum) {
            (false, _) => "up",
            (true, None) => "fenced",
            (true, Some(_)) => "down",
        }
    }

    /// Returns the voters that have not caught up recently. A fenced broker alone is no proof: the node may now be only a controller.
    pub fn voters_away(&self) -> Vec<i32> {
        let Some(quorum) = &self.quorum else { return Vec::new() };
        let is_fenced = |id| self.brokers.iter().any(|broker| broker.id == id && broker.fenced);
        let is_away = |member: &&Member| {
            quorum.behind_ms(member) > if is_fenced(member.id) { PROBE_LAG_MS } else { VOTER_UNAVAILABLE_MS }
        };
        let voters = quorum.members.iter().filter(|member| member.votes && member.id != quorum.leader);
        voters.filter(is_away).map(|member| member.id).collect()
    }

    /// Returns the unfenced brokers that may be down. A crashed broker is fenced only when its session
    /// expires, and never without an active controller.
    pub(super) fn suspects(&self) -> Vec<i32> {
        let is_doubtful = |broker: &&Broker| match &self.quorum {
            None => self.no_quorum.is_some(),
            Some(quorum) => {
                let member = quorum.members.iter().find(|member| member.id == broker.id);
                let is_behind = member.is_some_and(|member| quorum.behind_ms(member) > PROBE_LAG_MS);
                is_behind || (broker.replicas > 0 && broker.behind == broker.replicas)
            }
        };
        let unfenced = self.brokers.iter().filter(|broker| !broker.fenced);
        unfenced.filter(is_doubtful).map(|broker| broker.id).collect()
    }

    /// Returns how many more controller failures the metadata quorum tolerates, or `None` if it has no
    /// majority.
    pub fn survives(&self) -> Option<usize> {
        let quorum = self.quorum.as_ref().filter(|quorum| quorum.leader >= 0)?;
        let voters = quorum.members.iter().filter(|member| member.votes).count();
        let living = voters - self.voters_away().len();
        living.checked_sub(voters / 2 + 1)
    }

    /// Returns the severity of the worst problem.
    pub fn health(&self) -> Health {
        self.problems().iter().map(|(health, _)| *health).max().unwrap_or(Health::Healthy)
    }
}
