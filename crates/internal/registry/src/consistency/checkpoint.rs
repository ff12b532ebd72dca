//! The cluster's memory of the topic. It shows a node that starts after a loss that the topic is not what it was.

use std::fmt;

use ottla_base::uuid_text;
use uuid::Uuid;

/// The cluster-wide setting that holds the [`Checkpoint`].
pub const CHECKPOINT_KEY: &str = "ottla.schema.registry.checkpoint";

/// An offset up to which a topic has had committed records. Its text is `TOPIC/TOPIC_ID/OFFSET`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    pub(super) topic: String,
    pub(super) topic_id: Uuid,
    pub(super) offset: i64,
}

impl Checkpoint {
    pub(super) fn parse(text: &str) -> Option<Checkpoint> {
        let (topic, rest) = text.split_once('/')?;
        let (id, offset) = rest.split_once('/')?;
        let (topic_id, offset) = (uuid_text::decode(id).ok()?, offset.parse().ok()?);
        Some(Checkpoint { topic: topic.to_owned(), topic_id, offset })
    }

    /// Whether this may replace the `stored` text. One of another topic, or one that cannot be read, is evidence of a loss.
    pub fn replaces(&self, stored: Option<&str>) -> bool {
        let is_earlier = |stored: Checkpoint| stored.topic_id == self.topic_id && stored.offset < self.offset;
        stored.is_none_or(|text| Checkpoint::parse(text).is_some_and(is_earlier))
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.topic, uuid_text::encode(&self.topic_id), self.offset)
    }
}
