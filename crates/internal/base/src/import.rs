//! The import state of a topic that a restore or a mirror writes, and the request that changes it.
//!
//! Both are text, because they travel as topic settings. `docs/formats/import.md` describes them.

use std::fmt;
use std::str::FromStr;

use uuid::Uuid;

use crate::ids::{LeaderEpoch, ProducerId};
use crate::uuid_text;

/// The topic setting that holds the [`ImportState`]. A topic that has it is read-only, whatever the value.
pub const STATE_KEY: &str = "ottla.import";
/// The key under which IncrementalAlterConfigs carries a [`TopicChange`]. It is never stored.
pub const CHANGE_KEY: &str = "ottla.import.change";

/// The distance in leader epochs between copied batches and a topic's own.
///
/// A release raises the leader epochs by this much twice: before it writes its markers, and afterwards. Every replica can thus
/// tell from its leader epochs alone which batches precede a step, and forgets the producers of batches that are this much older
/// than the leader.
pub const EPOCH_JUMP: LeaderEpoch = 1 << 14;

/// The progress of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Phase {
    /// A source that is being promoted away from. Producers are rejected, but open transactions can still end.
    Frozen,
    /// A former source whose unmirrored tail is being saved and removed.
    Truncating,
    /// Batches are appended at their own offsets.
    Copying,
    /// The partitions are brought to a consistent point, and then the groups' offsets are set.
    Releasing,
    /// Every topic of the import is at the point, and the offsets are set. Only the state is left to remove.
    Ready,
}

const PHASES: [(Phase, &str); 5] = [
    (Phase::Frozen, "frozen"),
    (Phase::Truncating, "truncating"),
    (Phase::Copying, "copying"),
    (Phase::Releasing, "releasing"),
    (Phase::Ready, "ready"),
];

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PHASES.iter().find(|(phase, _)| phase == self).map_or("", |(_, name)| name))
    }
}

/// Text that is not a valid import state or change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {0}")]
pub struct ParseError(&'static str);

/// The value of [`STATE_KEY`]: `PHASE/OWNER/SOURCE_TOPIC_ID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportState {
    /// The progress.
    pub phase: Phase,
    /// The only importer that may write the topic, such as `mirror.dr`. It has the characters of a topic name.
    pub owner: String,
    /// The ID of the topic that is copied.
    pub source_topic_id: Uuid,
}

impl ImportState {
    /// Creates a state.
    pub fn new(phase: Phase, owner: impl Into<String>, source_topic_id: Uuid) -> ImportState {
        ImportState { phase, owner: owner.into(), source_topic_id }
    }

    /// Returns the same import in another phase.
    #[must_use]
    pub fn in_phase(&self, phase: Phase) -> ImportState {
        ImportState { phase, ..self.clone() }
    }
}

impl fmt::Display for ImportState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.phase, self.owner, uuid_text::encode(&self.source_topic_id))
    }
}

impl FromStr for ImportState {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<ImportState, ParseError> {
        let parts: Vec<&str> = text.splitn(3, '/').collect();
        let [phase, owner, id] = parts[..] else { return Err(ParseError("import state")) };
        let (phase, _) = PHASES.iter().find(|(_, name)| *name == phase).ok_or(ParseError("import phase"))?;
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=255).contains(&owner.len()) || !owner.bytes().all(is_legal) {
            return Err(ParseError("import owner"));
        }
        Ok(ImportState::new(*phase, owner, uuid_text::decode(id).map_err(|_| ParseError("source topic ID"))?))
    }
}

/// An atomic change of one topic by the controller, which applies only if the topic is in the state `from`.
///
/// If the states differ and the topic is in the state `to` already, the request succeeds without a change.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicChange {
    /// The ID of the topic in this cluster.
    pub topic_id: Uuid,
    /// The expected state; `None` for an ordinary topic.
    pub from: Option<ImportState>,
    /// The new state.
    pub to: Option<ImportState>,
    /// The amount by which the leader epoch of every partition rises.
    pub epoch_step: LeaderEpoch,
    /// Partitions, each with the lowest leader epoch that it has afterwards. At most [`TopicChange::MAX_EPOCHS`].
    pub min_epochs: Vec<(i32, LeaderEpoch)>,
    /// The lowest producer ID that the cluster allocates afterwards.
    pub next_producer_id: ProducerId,
}

impl TopicChange {
    /// The number of entries of `min_epochs` that fit into a setting's value.
    pub const MAX_EPOCHS: usize = 1_000;

    /// Creates a change that raises nothing.
    pub fn new(topic_id: Uuid, from: Option<ImportState>, to: Option<ImportState>) -> TopicChange {
        TopicChange { topic_id, from, to, epoch_step: 0, min_epochs: Vec::new(), next_producer_id: 0 }
    }
}

impl fmt::Display for TopicChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = |state: &Option<ImportState>| state.as_ref().map_or("-".to_owned(), ToString::to_string);
        let (id, from, to) = (uuid_text::encode(&self.topic_id), state(&self.from), state(&self.to));
        write!(f, "1 {id} {from} {to} {} {}", self.epoch_step, self.next_producer_id)?;
        self.min_epochs.iter().try_for_each(|(partition, epoch)| write!(f, " {partition}:{epoch}"))
    }
}

impl FromStr for TopicChange {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<TopicChange, ParseError> {
        fn number<T: FromStr + Default + PartialOrd>(text: &str) -> Result<T, ParseError> {
            text.parse().ok().filter(|number| *number >= T::default()).ok_or(ParseError("number"))
        }
        let state = |text: &str| (text != "-").then(|| text.parse()).transpose();
        let words: Vec<&str> = text.splitn(7 + TopicChange::MAX_EPOCHS, ' ').collect();
        let ["1", id, from, to, step, producer_id, ref epochs @ ..] = words[..] else {
            return Err(ParseError("import change"));
        };
        let epoch = |word: &&str| {
            let (partition, epoch) = word.split_once(':').ok_or(ParseError("leader epoch"))?;
            Ok((number(partition)?, number(epoch)?))
        };
        Ok(TopicChange {
            topic_id: uuid_text::decode(id).map_err(|_| ParseError("topic ID"))?,
            from: state(from)?,
            to: state(to)?,
            epoch_step: number(step)?,
            min_epochs: epochs.iter().map(epoch).collect::<Result<_, _>>()?,
            next_producer_id: number(producer_id)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_round_trips_within_the_size_of_a_setting() {
        let state = ImportState::new(Phase::Copying, "m".repeat(255), Uuid::from_u128(u128::MAX - 7));
        let mut change = TopicChange::new(Uuid::from_u128(9), None, Some(state));
        change.min_epochs = vec![(i32::MAX, i32::MAX); TopicChange::MAX_EPOCHS];
        change.next_producer_id = 4_000;
        assert!(change.to_string().len() < i16::MAX as usize);
        assert_eq!(change.to_string().parse(), Ok(change));
    }

    #[test]
    fn damaged_text_is_rejected() {
        let id = uuid_text::encode(&Uuid::from_u128(9));
        for text in ["", "copying", "copying/a/b", &format!("copy/a/{id}"), &format!("copying/a b/{id}")] {
            assert!(text.parse::<ImportState>().is_err(), "{text}");
        }
        for text in [format!("2 {id} - - 0 0"), format!("1 {id} - - -1 0"), format!("1 {id} - - 0 0 3")] {
            assert!(text.parse::<TopicChange>().is_err(), "{text}");
        }
    }
}
