//! The error type and its mapping to gRPC statuses.

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

/// The gRPC metadata key that names the error more precisely than the status code.
const ERROR_KEY: &str = "ottla-error";
/// The gRPC metadata key for the text that some errors carry.
const DETAIL_KEY: &str = "ottla-error-detail-bin";

/// The error of a call. Only [`Error::Unknown`] leaves open whether a command was applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Not applied: this member's queue of pending commands is full. Retry after a short backoff.
    #[error("too many pending commands; retry after a short backoff")]
    Busy,
    /// Not applied: the command exceeds the size limit.
    #[error("a command of {size} bytes is larger than the limit of {limit}")]
    TooLarge {
        /// The command's size in bytes.
        size: usize,
        /// [`crate::Settings::max_command_bytes`]
        limit: usize,
    },
    /// Not applied: no leader was reachable within [`crate::Settings::retry_timeout`].
    #[error("no leader could be reached: a majority of the members must be up and see each other")]
    NoLeader,
    /// Outcome unknown: the leader or the connection to it was lost before the command or the member removal
    /// was confirmed.
    #[error("the leader was lost before it confirmed the command, which may or may not have been applied")]
    Unknown,
    /// The state machine panicked while applying this command, as it does on every member.
    #[error("the state machine panicked while applying this command: {0}")]
    Panicked(String),
    /// The state machine does not implement [`crate::StateMachine::query`], or that returned `None`.
    #[error("the state machine does not support queries")]
    NoQueries,
    /// This member has stopped, on request or after a failure. Everything it acknowledged is durable on a
    /// majority.
    #[error("this member has stopped: {0}")]
    Stopped(String),
    /// A membership change was rejected.
    #[error("failed to change the membership: {0}")]
    Members(String),
    /// A member was not removed, because the reachable remaining members would not form a majority and could
    /// commit nothing. [`crate::Node::force_remove`] skips this check.
    #[error("{}", no_majority(*.id, *.left, .silent))]
    NoMajority {
        /// The member that was to be removed.
        id: i32,
        /// The number of members that would remain.
        left: usize,
        /// The remaining members that are unreachable.
        silent: Vec<i32>,
    },
    /// The settings are invalid, or the member cannot start with them.
    #[error("{0}")]
    Settings(String),
    /// The data directory is unusable, or belongs to another cluster or member.
    #[error("{0}")]
    Directory(String),
}

impl Error {
    fn word(&self) -> (Code, &'static str) {
        match self {
            Error::Busy => (Code::ResourceExhausted, "busy"),
            Error::TooLarge { .. } => (Code::InvalidArgument, "too-large"),
            Error::NoLeader => (Code::Unavailable, "no-leader"),
            Error::Unknown => (Code::Unknown, "unknown"),
            Error::Panicked(_) => (Code::Internal, "panicked"),
            Error::NoQueries => (Code::Unimplemented, "no-queries"),
            Error::Stopped(_) => (Code::Unavailable, "stopped"),
            Error::Members(_) => (Code::FailedPrecondition, "members"),
            Error::NoMajority { .. } => (Code::FailedPrecondition, "no-majority"),
            Error::Settings(_) | Error::Directory(_) => (Code::Internal, "settings"),
        }
    }

    /// Decodes the error that another member returned, or returns `None` for a transport failure.
    pub(crate) fn from_status(status: &Status) -> Option<Error> {
        let word = status.metadata().get(ERROR_KEY)?.to_str().ok()?;
        let (word, numbers) = word.split_once(' ').unwrap_or((word, ""));
        // Members of earlier releases send the detail only in the status message.
        let detail = || match status.metadata().get_bin(DETAIL_KEY).map(MetadataValue::to_bytes) {
            Some(Ok(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
            _ => status.message().to_owned(),
        };
        Some(match word {
            "busy" => Error::Busy,
            "too-large" => {
                let (size, limit) = numbers.split_once(' ').unwrap_or_default();
                Error::TooLarge { size: size.parse().unwrap_or(0), limit: limit.parse().unwrap_or(0) }
            }
            "no-leader" => Error::NoLeader,
            "panicked" => Error::Panicked(detail()),
            "no-queries" => Error::NoQueries,
            "stopped" => Error::Stopped(detail()),
            "members" => Error::Members(detail()),
            "no-majority" => {
                let mut numbers = numbers.split(' ');
                let mut next = || numbers.next().unwrap_or_default();
                let (id, left) = (next().parse().unwrap_or(-1), next().parse().unwrap_or(0));
                Error::NoMajority { id, left, silent: numbers.flat_map(str::parse).collect() }
            }
            _ => Error::Unknown,
        })
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Status {
        let (code, word) = error.word();
        let word = match &error {
            Error::TooLarge { size, limit } => format!("{word} {size} {limit}"),
            Error::NoMajority { id, left, silent } => {
                let silent: String = silent.iter().map(|id| format!(" {id}")).collect();
                format!("{word} {id} {left}{silent}")
            }
            _ => word.to_owned(),
        };
        let mut metadata = MetadataMap::new();
        if let Ok(word) = MetadataValue::try_from(word) {
            metadata.insert(ERROR_KEY, word);
        }
        if let Error::Panicked(detail) | Error::Stopped(detail) | Error::Members(detail) = &error {
            metadata.insert_bin(DETAIL_KEY, MetadataValue::from_bytes(detail.as_bytes()));
        }
        Status::with_metadata(code, error.to_string(), metadata)
    }
}

fn no_majority(id: i32, left: usize, silent: &[i32]) -> String {
    let needed = left / 2 + 1;
    let silent = silent.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    format!(
        "member {id} was not removed: {needed} of the {left} remaining members must be reachable, and these are not: {silent}. \
         Restart them, or remove them first"
    )
}

/// Returns whether the connection was refused, which means that the request was never sent.
pub(crate) fn was_refused(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if let Some(io) = error.downcast_ref::<std::io::Error>()
            && io.kind() == std::io::ErrorKind::ConnectionRefused
        {
            return true;
        }
        cause = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_round_trip_through_a_grpc_status() {
        for error in [
            Error::Busy,
            Error::TooLarge { size: 7, limit: 5 },
            Error::NoLeader,
            Error::Unknown,
            Error::Panicked("index 3: out of range".into()),
            Error::NoQueries,
            Error::Stopped("the disk is full".into()),
            Error::Members("no member 9".into()),
            Error::NoMajority { id: 2, left: 4, silent: vec![3, 5] },
        ] {
            assert_eq!(Error::from_status(&Status::from(error.clone())), Some(error));
        }
        assert_eq!(Error::from_status(&Status::unavailable("broken pipe")), None);
        // Members of earlier releases send the text only in the status message.
        let mut earlier = Status::failed_precondition("no member 9");
        earlier.metadata_mut().insert(ERROR_KEY, MetadataValue::from_static("members"));
        assert_eq!(Error::from_status(&earlier), Some(Error::Members("no member 9".into())));
    }
}
