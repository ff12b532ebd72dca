//! A cluster's brokers and metadata quorum. No I/O.

use std::collections::BTreeMap;

use ottla_base::sort::StableSort;
use ottla_protocol::messages::{DescribeClusterResponse, DescribeQuorumResponse, MetadataResponse};

/// A voter counts as unavailable if it last caught up longer ago than this, by the leader's clock. Voters
/// fetch every 500 ms, and a leader resigns after this long without a majority.
const VOTER_UNAVAILABLE_MS: i64 = 3_000;
/// The limit for a node that also fails as a broker.
const SUSPECT_LAG_MS: i64 = 1_000;

/// A broker and its replica counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Node id.
    pub id: i32,
    /// The advertised `host:port`.
    pub address: String,
    /// `broker.rack`
    pub rack: Option<String>,
    /// Whether the broker is registered but not serving (stopped, crashed or starting): the controller has
    /// fenced it, or it failed a probe.
    pub fenced: bool,
    /// Partitions it leads.
    pub leads: usize,
    /// Partitions it has a replica of.
    pub replicas: usize,
    /// The number of its replicas that are not in the ISR.
    pub behind: usize,
}

/// A voter or an observer of the metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Node id.
    pub id: i32,
    /// Whether it is a voter.
    pub votes: bool,
    /// Its lag behind the leader in records, or -1 if unknown.
    pub lag: i64,
    /// When it last caught up, in milliseconds since the Unix epoch, or -1 if unknown.
    pub caught_up_ms: i64,
}

/// The metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// Node id of the leader; -1 none.
    pub leader: i32,
    /// The leader epoch.
    pub epoch: i32,
    /// The high watermark of the metadata log.
    pub high_watermark: i64,
    /// Voters first, then observers, by id.
    pub members: Vec<Member>,
}

/// A snapshot of a cluster's brokers and metadata quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The cluster id.
    pub cluster_id: String,
    /// Brokers by id, fenced ones included.
    pub brokers: Vec<Broker>,
    /// The metadata quorum, if the cluster describes it.
    pub quorum: Option<Quorum>,
    /// The error message if there is no active controller.
    pub no_quorum: Option<String>,
    /// The number of topics, including internal ones.
    pub topics: usize,
    /// The total number of partitions.
    pub partitions: usize,
}

impl Quorum {
    /// Returns how long ago the member last caught up, by the leader's clock.
    fn behind_ms(&self, member: &Member) -> i64 {
        let leader = self.members.iter().find(|member| member.id == self.leader);
        leader.map_or(0, |leader| leader.caught_up_ms - member.caught_up_ms)
    }

    /// Returns whether a node has stopped fetching the metadata log.
    pub(super) fn has_lost_contact(&self, id: i32) -> bool {
        self.members
            .iter()
            .find(|member| member.id == id)
            .is_none_or(|member| self.behind_ms(member) > SUSPECT_LAG_MS)
    }
}

impl View {
    /// Builds a snapshot from the responses.
    pub fn of(
        nodes: &DescribeClusterResponse,
        metadata: &MetadataResponse,
        quorum: Option<&DescribeQuorumResponse>,
    ) -> View {
        let mut brokers: BTreeMap<i32, Broker> = BTreeMap::new();
        for node in &nodes.brokers {
            let address = if node.host.contains(':') {
                format!("[{}]:{}", node.host, node.port)
            } else {
                format!("{}:{}", node.host, node.port)
            };
            let broker = Broker {
                id: node.broker_id,
                address,
                rack: node.rack.clone(),
                fenced: node.is_fenced,
                leads: 0,
                replicas: 0,
                behind: 0,
            };
            brokers.insert(node.broker_id, broker);
        }
        let mut partitions = 0;
        for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
            partitions += 1;
            if let Some(leader) = brokers.get_mut(&partition.leader_id) {
                leader.leads += 1;
            }
            for replica in &partition.replica_nodes {
                if let Some(broker) = brokers.get_mut(replica) {
                    broker.replicas += 1;
                    broker.behind += usize::from(!partition.isr_nodes.contains(replica));
                }
            }
        }
        View {
            cluster_id: nodes.cluster_id.clone(),
            brokers: brokers.into_values().collect(),
            quorum: quorum.and_then(quorum_of),
            no_quorum: None,
            topics: metadata.topics.len(),
            partitions,
        }
    }

    /// Returns the voters that have not caught up recently. A fenced broker alone is no proof: the node may now be only a controller.
    pub fn voters_away(&self) -> Vec<i32> {
        let Some(quorum) = &self.quorum else { return Vec::new() };
        let is_fenced = |id| self.brokers.iter().any(|broker| broker.id == id && broker.fenced);
        let is_away = |member: &&Member| {
            quorum.behind_ms(member)
                > if is_fenced(member.id) { SUSPECT_LAG_MS } else { VOTER_UNAVAILABLE_MS }
        };
        let voters = quorum.members.iter().filter(|member| member.votes && member.id != quorum.leader);
        voters.filter(is_away).map(|member| member.id).collect()
    }

    /// Returns how many more controller failures the metadata quorum tolerates, or `None` if it has no
    /// majority.
    pub fn survives(&self) -> Option<usize> {
        let quorum = self.quorum.as_ref().filter(|quorum| quorum.leader >= 0)?;
        let voters = quorum.members.iter().filter(|member| member.votes).count();
        let living = voters - self.voters_away().len();
        living.checked_sub(voters / 2 + 1)
    }
}

fn quorum_of(response: &DescribeQuorumResponse) -> Option<Quorum> {
    let partition = response.topics.first()?.partitions.first()?;
    if response.error_code != 0 || partition.error_code != 0 {
        return None;
    }
    let end = partition
        .current_voters
        .iter()
        .find(|voter| voter.replica_id == partition.leader_id)
        .map_or(partition.high_watermark, |leader| leader.log_end_offset);
    let member = |votes| {
        move |state: &ottla_protocol::messages::describe_quorum_response::ReplicaState| Member {
            id: state.replica_id,
            votes,
            lag: if state.log_end_offset < 0 { -1 } else { (end - state.log_end_offset).max(0) },
            caught_up_ms: state.last_caught_up_timestamp,
        }
    };
    let mut voters: Vec<Member> = partition.current_voters.iter().map(member(true)).collect();
    let mut observers: Vec<Member> = partition.observers.iter().map(member(false)).collect();
    voters.stable_sort_by_key(|member| member.id);
    observers.stable_sort_by_key(|member| member.id);
    voters.append(&mut observers);
    Some(Quorum {
        leader: partition.leader_id,
        epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        members: voters,
    })
}
