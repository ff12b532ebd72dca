//! The Kafka error codes that Raft uses.

/// The error code of a Raft response. The values are Kafka's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[repr(i16)]
pub enum Fault {
    /// No error.
    #[default]
    None = 0,
    /// An unexpected internal error.
    UnknownServerError = -1,
    /// Not the leader of this epoch.
    NotLeaderOrFollower = 6,
    /// The request timed out.
    RequestTimedOut = 7,
    /// Shutting down, or not reachable.
    BrokerNotAvailable = 8,
    /// The peer is not authorized.
    ClusterAuthorizationFailed = 31,
    /// The API version or the feature level does not support the request.
    UnsupportedVersion = 35,
    /// The request is invalid.
    InvalidRequest = 42,
    /// The sender's epoch is old.
    FencedLeaderEpoch = 74,
    /// The sender's epoch is ahead of ours.
    UnknownLeaderEpoch = 75,
    /// The sender is a leader or a candidate of another quorum.
    InconsistentVoterSet = 94,
    /// No such snapshot.
    SnapshotNotFound = 98,
    /// No such position in the snapshot.
    PositionOutOfRange = 99,
    /// The cluster id does not match.
    InconsistentClusterId = 104,
    /// The request was meant for another voter.
    InvalidVoterKey = 125,
    /// The id is a voter already.
    DuplicateVoter = 126,
    /// No such voter.
    VoterNotFound = 127,
    /// Any code that Raft does not use.
    Other = i16::MIN,
}

impl Fault {
    /// Returns Kafka's error code.
    pub fn code(self) -> i16 {
        match self {
            Fault::Other => -1,
            known => known as i16,
        }
    }

    /// Converts a Kafka error code. Codes that Raft does not use become [`Fault::Other`].
    pub fn from_code(code: i16) -> Fault {
        use Fault::*;
        const KNOWN: [Fault; 17] = [
            None,
            UnknownServerError,
            NotLeaderOrFollower,
            RequestTimedOut,
            BrokerNotAvailable,
            ClusterAuthorizationFailed,
            UnsupportedVersion,
            InvalidRequest,
            FencedLeaderEpoch,
            UnknownLeaderEpoch,
            InconsistentVoterSet,
            SnapshotNotFound,
            PositionOutOfRange,
            InconsistentClusterId,
            InvalidVoterKey,
            DuplicateVoter,
            VoterNotFound,
        ];
        KNOWN.into_iter().find(|fault| *fault as i16 == code).unwrap_or(Other)
    }

    /// Returns whether this is [`Fault::None`].
    pub fn is_none(self) -> bool {
        self == Fault::None
    }
}

/// Returns Kafka's name for an error code, for log lines.
pub(crate) fn error_name(code: i16) -> String {
    let name = match Fault::from_code(code) {
        Fault::None => "NONE",
        Fault::UnknownServerError => "UNKNOWN_SERVER_ERROR",
        Fault::NotLeaderOrFollower => "NOT_LEADER_OR_FOLLOWER",
        Fault::RequestTimedOut => "REQUEST_TIMED_OUT",
        Fault::BrokerNotAvailable => "BROKER_NOT_AVAILABLE",
        Fault::ClusterAuthorizationFailed => "CLUSTER_AUTHORIZATION_FAILED",
        Fault::UnsupportedVersion => "UNSUPPORTED_VERSION",
        Fault::InvalidRequest => "INVALID_REQUEST",
        Fault::FencedLeaderEpoch => "FENCED_LEADER_EPOCH",
        Fault::UnknownLeaderEpoch => "UNKNOWN_LEADER_EPOCH",
        Fault::InconsistentVoterSet => "INCONSISTENT_VOTER_SET",
        Fault::SnapshotNotFound => "SNAPSHOT_NOT_FOUND",
        Fault::PositionOutOfRange => "POSITION_OUT_OF_RANGE",
        Fault::InconsistentClusterId => "INCONSISTENT_CLUSTER_ID",
        Fault::InvalidVoterKey => "INVALID_VOTER_KEY",
        Fault::DuplicateVoter => "DUPLICATE_VOTER",
        Fault::VoterNotFound => "VOTER_NOT_FOUND",
        Fault::Other => return format!("code {code}"),
    };
    name.to_owned()
}
