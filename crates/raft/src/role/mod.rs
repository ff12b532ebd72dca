//! The six Raft roles. Each file has a role's state and its timer handling. "Observer" is not a role: it is
//! any node outside the voter set.

mod addresses;
mod candidate;
mod follower;
mod leader;
mod lease;
mod prospective;
mod reads;
mod resigned;
mod tally;
mod unattached;

pub use candidate::Candidate;
pub use follower::{Download, Follower};
pub(crate) use follower::{EARLY_STEP_MS, SentFetch};
pub use leader::{Adding, Leader, ParkedFetch, Removing};
pub use prospective::Prospective;
pub(crate) use reads::Reads;
pub use resigned::Resigned;
pub use tally::Tally;
pub use unattached::Unattached;

use crate::{Endpoints, ReplicaKey};

/// A node's role in its epoch (Kafka's `EpochState`).
#[derive(Debug)]
pub enum Role {
    /// Has no leader to fetch from.
    Unattached(Unattached),
    /// Runs a pre-vote (KIP-996).
    Prospective(Prospective),
    /// Runs for leader.
    Candidate(Candidate),
    /// Leads.
    Leader(Box<Leader>),
    /// Fetches from the leader.
    Follower(Follower),
    /// Led this epoch and gave it up (or restarted in it).
    Resigned(Resigned),
}

impl Role {
    /// Kafka's name of the role.
    pub fn name(&self) -> &'static str {
        match self {
            Role::Unattached(_) => "Unattached",
            Role::Prospective(_) => "Prospective",
            Role::Candidate(_) => "Candidate",
            Role::Leader(_) => "Leader",
            Role::Follower(_) => "Follower",
            Role::Resigned(_) => "Resigned",
        }
    }

    /// The leader this role knows of; `local` is this node's id.
    pub(crate) fn leader(&self, local: i32) -> Option<i32> {
        match self {
            Role::Unattached(role) => role.leader,
            Role::Prospective(role) => role.leader,
            Role::Candidate(_) => None,
            Role::Leader(_) | Role::Resigned(_) => Some(local),
            Role::Follower(role) => Some(role.leader),
        }
    }

    /// Returns this node's vote in the epoch, as `quorum-state` stores it.
    pub(crate) fn voted(&self, local: ReplicaKey) -> Option<ReplicaKey> {
        match self {
            Role::Unattached(role) => role.voted,
            Role::Prospective(role) => role.voted,
            Role::Candidate(_) => Some(local),
            Role::Follower(role) => role.voted,
            Role::Leader(_) | Role::Resigned(_) => None,
        }
    }

    /// Addresses of the leader, as far as the role knows them; `local` are this node's own.
    pub(crate) fn leader_endpoints(&self, local: &Endpoints) -> Endpoints {
        match self {
            Role::Prospective(role) => role.leader_endpoints.clone(),
            Role::Follower(role) => role.endpoints.clone(),
            Role::Leader(_) | Role::Resigned(_) => local.clone(),
            Role::Unattached(_) | Role::Candidate(_) => Endpoints::empty(),
        }
    }

    /// Returns whether to grant `candidate` a vote. `up_to_date` means that its log is at least as recent as
    /// the local one.
    pub(crate) fn grants(&self, candidate: &ReplicaKey, up_to_date: bool, pre_vote: bool) -> bool {
        match self {
            Role::Unattached(role) if !pre_vote => {
                grants_unbound(role.leader, role.voted, candidate, up_to_date)
            }
            Role::Prospective(role) if !pre_vote => {
                grants_unbound(role.leader, role.voted, candidate, up_to_date)
            }
            Role::Unattached(_) | Role::Prospective(_) => up_to_date,
            // A follower in contact with its leader rejects pre-votes (KIP-996).
            Role::Follower(role) => pre_vote && up_to_date && !role.has_fetched,
            Role::Candidate(_) | Role::Resigned(_) => pre_vote && up_to_date,
            Role::Leader(_) => false,
        }
    }
}

fn grants_unbound(
    leader: Option<i32>,
    voted: Option<ReplicaKey>,
    candidate: &ReplicaKey,
    up_to_date: bool,
) -> bool {
    match voted {
        Some(voted) => voted.covers(candidate),
        None => leader.is_none() && up_to_date,
    }
}
