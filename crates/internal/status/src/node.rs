//! A node's status, restart checks and SASL listeners.

/// A node's lifecycle state. The discriminants are those of Kafka's `BrokerState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum State {
    /// The process exists, but the node has not started.
    NotRunning = 0,
    /// The node is opening its logs and waiting for a quorum.
    Starting = 1,
    /// The node is catching up with the metadata log and registering.
    Recovery = 2,
    /// The node is serving requests.
    Running = 3,
    /// The node is transferring partition leadership for a controlled shutdown.
    PendingControlledShutdown = 6,
    /// The node is closing its connections and logs.
    ShuttingDown = 7,
}

impl State {
    /// Returns Kafka's name for the state.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            State::NotRunning => "NOT_RUNNING",
            State::Starting => "STARTING",
            State::Recovery => "RECOVERY",
            State::Running => "RUNNING",
            State::PendingControlledShutdown => "PENDING_CONTROLLED_SHUTDOWN",
            State::ShuttingDown => "SHUTTING_DOWN",
        }
    }
}

/// A snapshot of a node's status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus {
    /// `node.id`.
    pub node_id: i32,
    /// The cluster ID, or empty until it is known.
    pub cluster_id: String,
    /// Whether the node has the broker role.
    pub is_broker: bool,
    /// Whether the node has the controller role.
    pub is_controller: bool,
    /// The lifecycle state.
    pub state: State,
    /// The reasons that the node is not ready, one sentence each. Empty if it is ready. Another broker being down is
    /// never a reason, because nodes that wait for each other's readiness would never start.
    pub obstacles: Vec<String>,
    /// Warnings that do not affect readiness, one sentence each.
    pub notices: Vec<String>,
    /// The leader of the metadata quorum, if this node knows one.
    pub leader: Option<i32>,
    /// The epoch of the metadata quorum.
    pub epoch: i32,
    /// The ids of the quorum's voters.
    pub voters: Vec<i32>,
}

/// The result of the in-sync or the ok-to-stop check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestartCheck {
    /// The reasons why the check fails, one sentence each. Empty if it passes.
    pub obstacles: Vec<String>,
    /// Risks that waiting cannot remove. They do not fail the check.
    pub notices: Vec<String>,
}

impl RestartCheck {
    /// Creates a result from its fields.
    #[must_use]
    pub fn new(obstacles: Vec<String>, notices: Vec<String>) -> RestartCheck {
        RestartCheck { obstacles, notices }
    }
}

/// A SASL listener against which console users' passwords or tokens are verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaslListener {
    /// The advertised `host:port`.
    pub address: String,
    /// Whether it is a controller listener.
    pub is_controller: bool,
    /// The SASL mechanism: PLAIN, one of SCRAM, or OAUTHBEARER.
    pub mechanism: &'static str,
    /// Further client settings: `security.protocol`, and the `ssl.*` keys needed to trust the listener.
    pub settings: Vec<(String, String)>,
}
