//! [`SharePartitionKey`], the identifier of a share partition.

use std::fmt;

use ottla_base::uuid_text;
use uuid::Uuid;

/// Identifies a share partition: one topic partition as consumed by one share group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SharePartitionKey {
    /// The group.
    pub group_id: String,
    /// The topic.
    pub topic_id: Uuid,
    /// The index of the partition.
    pub partition: i32,
}

/// Formats the coordinator key, which FindCoordinator uses and which selects the partition of
/// `__share_group_state`.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group_id, uuid_text::encode(&self.topic_id), self.partition)
    }
}

impl SharePartitionKey {
    /// Parses the coordinator key. It splits from the end, because group ids may contain colons.
    pub fn parse(text: &str) -> Option<SharePartitionKey> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group_id, topic_id) = rest.rsplit_once(':')?;
        let topic_id = uuid_text::decode(topic_id).ok()?;
        let partition = partition.parse().ok().filter(|partition| *partition >= 0)?;
        Some(SharePartitionKey { group_id: group_id.to_owned(), topic_id, partition })
            .filter(|key| !key.group_id.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_parsing_allows_colons_only_in_the_group_id() {
        let key = SharePartitionKey { group_id: "a:b".into(), topic_id: Uuid::from_u128(7), partition: 12 };
        let text = key.to_string();
        assert_eq!(text, "a:b:AAAAAAAAAAAAAAAAAAAABw:12");
        assert_eq!(SharePartitionKey::parse(&text), Some(key));
        for odd in ["", "g", "g:1", ":AAAAAAAAAAAAAAAAAAAABw:1", "g:AAAAAAAAAAAAAAAAAAAABw:-1", "g:x:1"] {
            assert_eq!(SharePartitionKey::parse(odd), None, "{odd}");
        }
    }
}
