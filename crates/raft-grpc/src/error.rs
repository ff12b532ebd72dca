//! What can go wrong, and whether a command may have been applied all the same.

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

/// The metadata that says in one word what a status code does not.
const WORD: &str = "ottla-error";
/// And the text that some errors carry.
const DETAIL: &str = "ottla-error-detail-bin";

/// Why a call did not do what it was asked to.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Not applied: so many commands wait already that this member takes no more. Try again a little later.
    #[error("too many commands wait already; try again a little later")]
    Busy,
    /// Not applied.
    #[error("a command of {size} bytes is larger than the limit of {limit}")]
    TooLarge {
        /// Its bytes.
        size: usize,
        /// [`crate::Settings::max_command_bytes`]
        limit: usize,
    },
    /// Not applied: there was no leader, or no way to it, for as long as [`crate::Settings::patience`].
    #[error("no leader could be reached: a majority of the members must be up and see each other")]
    NoLeader,
    /// Perhaps applied: the leader, or the way to it, was lost before the fate of the command, or of the removal of a member, was known.
    #[error("the leader was lost before it could say whether the command was applied")]
    Unknown,
    /// The state machine panicked at this command, as it does on every member.
    #[error("the state machine panicked at this command: {0}")]
    Panicked(String),
    /// The state machine answers no queries; see [`crate::StateMachine::query`].
    #[error("the state machine answers no queries")]
    NoQueries,
    /// This member has stopped, by itself or because it was asked to. What it had acknowledged is on a majority of the
    /// disks.
    #[error("this member has stopped: {0}")]
    Stopped(String),
    /// A change of the members was refused.
    #[error("the members were not changed: {0}")]
    Members(String),
    /// A member was not taken out: without it, those that answer would be no majority, and nothing could be committed until others
    /// are back. [`crate::Node::force_remove`] does it all the same.
    #[error("{}", no_majority(*.id, *.left, .silent))]
    NoMajority {
        /// The member that stays.
        id: i32,
        /// How many there would be without it.
        left: usize,
        /// Those of them that do not answer.
        silent: Vec<i32>,
    },
    /// The member cannot start as it is set up.
    #[error("{0}")]
    Settings(String),
    /// The directory cannot be used, or is another cluster's or member's.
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

    /// The error that another member answered with; `None` if it did not get to answer.
    pub(crate) fn from_status(status: &Status) -> Option<Error> {
        let word = status.metadata().get(WORD)?.to_str().ok()?;
        let (word, numbers) = word.split_once(' ').unwrap_or((word, ""));
        // A member of an earlier release says it in the message alone.
        let detail = || match status.metadata().get_bin(DETAIL).map(MetadataValue::to_bytes) {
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
            metadata.insert(WORD, word);
        }
        if let Error::Panicked(detail) | Error::Stopped(detail) | Error::Members(detail) = &error {
            metadata.insert_bin(DETAIL, MetadataValue::from_bytes(detail.as_bytes()));
        }
        Status::with_metadata(code, error.to_string(), metadata)
    }
}

fn no_majority(id: i32, left: usize, silent: &[i32]) -> String {
    let needed = left / 2 + 1;
    let silent = silent.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    format!(
        "member {id} was not removed: {needed} of the {left} members left would have to answer, and these do not: {silent}. Start \
         them again, or remove them first"
    )
}

/// Did this call fail before it left, because nobody listens there?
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
    fn errors_are_the_same_at_the_other_end() {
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
        // A member of an earlier release has the text in the message alone.
        let mut earlier = Status::failed_precondition("no member 9");
        earlier.metadata_mut().insert(WORD, MetadataValue::from_static("members"));
        assert_eq!(Error::from_status(&earlier), Some(Error::Members("no member 9".into())));
    }
}
