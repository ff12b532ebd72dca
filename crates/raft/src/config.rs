//! A node's identity, peers and timeouts.

use uuid::Uuid;

use crate::{Endpoints, HostPort, Millis, ReplicaKey, VersionRange, Voter, VoterSet};

/// The static part of a node. Defaults of the timings are Kafka's `controller.quorum.*`.
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster id. Requests with a different one are rejected; requests without one are accepted.
    pub cluster_id: String,
    /// The node's id (`node.id`): unique in the cluster, and not negative.
    pub node_id: i32,
    /// The id of the node's storage; never nil. Choose it at random when the storage is created, and keep it
    /// there, so that a dynamic quorum does not take a replaced disk for the voter.
    pub directory_id: Uuid,
    /// Whether the node is or can become a voter, and so flushes before its next fetch. Otherwise it only
    /// observes, like a Kafka broker, and gets no [`Effect::Flush`](crate::Effect::Flush).
    pub can_become_voter: bool,
    /// The name of the listener for Raft traffic, such as `CONTROLLER`.
    pub listener: String,
    /// This node's advertised endpoints. A voter needs one on `listener`.
    pub endpoints: Endpoints,
    /// `kraft.version` levels this node supports.
    pub kraft_versions: VersionRange,
    /// The voters until the log or a snapshot holds a voter set (`controller.quorum.voters`). They must be the
    /// same on every node.
    pub static_voters: VoterSet,
    /// The addresses at which to look for the leader (`controller.quorum.bootstrap.servers`). If there are none,
    /// the static voters are used.
    pub bootstrap: Vec<HostPort>,
    /// An election is retried after one to two times this long (`controller.quorum.election.timeout.ms`).
    pub election_timeout_ms: Millis,
    /// The longest wait for an election after a leader resigns (`controller.quorum.election.backoff.max.ms`).
    pub election_backoff_max_ms: Millis,
    /// A voter starts an election after this long without a successful fetch, and a leader resigns after 1.5
    /// times this long without fetches from a majority (`controller.quorum.fetch.timeout.ms`).
    pub fetch_timeout_ms: Millis,
    /// How long to wait for a response (`controller.quorum.request.timeout.ms`).
    pub request_timeout_ms: Millis,
    /// The pause after a failed request to a peer (`controller.quorum.retry.backoff.ms`).
    pub retry_backoff_ms: Millis,
    /// How long a leader may hold this node's Fetch while it has no new records. Keep it well below the fetch
    /// and request timeouts.
    pub fetch_max_wait_ms: i32,
    /// The size limit of the records in a Fetch response (`controller.quorum.fetch.max.bytes`).
    pub fetch_max_bytes: i32,
    /// The size limit of one part of a snapshot (`controller.quorum.fetch.snapshot.max.bytes`).
    pub fetch_snapshot_max_bytes: i32,
    /// Whether an observer of a dynamic quorum adds itself as a voter (`controller.quorum.auto.join.enable`).
    pub auto_join: bool,
    /// Whether to start an election early when the leader refuses connections, and to take turns with the other voters when it is
    /// silent. Kafka does neither.
    pub early_election: bool,
    /// Whether to start an election soon after starting without a leader. Kafka does not.
    pub early_start: bool,
}

impl Config {
    /// A config with Kafka's default timings.
    pub fn new(cluster_id: impl Into<String>, node_id: i32, directory_id: Uuid) -> Self {
        Self {
            cluster_id: cluster_id.into(),
            node_id,
            directory_id,
            can_become_voter: true,
            listener: "CONTROLLER".to_owned(),
            endpoints: Endpoints::empty(),
            kraft_versions: VersionRange { min: 0, max: 1 },
            static_voters: VoterSet::empty(),
            bootstrap: Vec::new(),
            election_timeout_ms: 1000,
            election_backoff_max_ms: 1000,
            fetch_timeout_ms: 2000,
            request_timeout_ms: 2000,
            retry_backoff_ms: 20,
            fetch_max_wait_ms: 500,
            fetch_max_bytes: 1 << 20,
            fetch_snapshot_max_bytes: 1 << 20,
            auto_join: false,
            early_election: true,
            early_start: true,
        }
    }

    /// This node's key.
    pub fn key(&self) -> ReplicaKey {
        ReplicaKey::new(self.node_id, self.directory_id)
    }

    /// This node as a voter entry.
    pub fn voter(&self) -> Voter {
        Voter { key: self.key(), endpoints: self.endpoints.clone(), kraft_versions: self.kraft_versions }
    }
}
