//! Object keys. A segment's three keys share a stem and differ in their suffix.

use ottla_base::uuid_text::{self, TEXT_LEN};
use ottla_tiering::{RemoteSegment, TopicIdPartition};
use uuid::Uuid;

use super::custom;

pub(crate) const LOG: &str = ".log";
pub(crate) const INDEXES: &str = ".indexes";
pub(crate) const MANIFEST: &str = ".rsm-manifest";
/// In the order of deletion: the manifest must not outlive the objects that it describes.
pub(crate) const SUFFIXES: [&str; 3] = [MANIFEST, INDEXES, LOG];

/// Returns the stem without the prefix.
pub(crate) fn name(segment: &RemoteSegment) -> String {
    format!("{}{:020}-{}", folder(&segment.partition), segment.start_offset, uuid_text::encode(&segment.id))
}

/// Returns the part of a stem that a partition's segments share, without the prefix.
pub(crate) fn folder(partition: &TopicIdPartition) -> String {
    format!("{}-{}/{}/", partition.topic, uuid_text::encode(&partition.topic_id), partition.partition)
}

/// Returns the stem in the segment's custom metadata if it differs from the configured one, and the
/// configured one.
pub(crate) fn stems(prefix: &str, segment: &RemoteSegment) -> (Option<String>, String) {
    let name = name(segment);
    let configured = format!("{prefix}{name}");
    let stored = segment.custom_metadata.as_deref().and_then(custom::decode);
    let stored =
        stored.map(|stored| format!("{}{}", stored.prefix.unwrap_or(prefix), stored.name.unwrap_or(&name)));
    (stored.filter(|stem| *stem != configured && is_valid_key(stem)), configured)
}

/// Returns the segment id in a key from which the prefix has been removed, or `None` for any other key.
pub(crate) fn segment_id(key: &str) -> Option<Uuid> {
    let [_topic, partition, file] = key.split('/').collect::<Vec<_>>()[..] else { return None };
    let (offset, rest) = file.split_once('-')?;
    let (id, suffix) = rest.split_at_checked(TEXT_LEN)?;
    let matches = partition.parse::<u32>().is_ok()
        && offset.len() == 20
        && SUFFIXES.iter().any(|known| suffix.starts_with(known));
    uuid_text::decode(id).ok().filter(|_| matches)
}

/// Whether every store uses the key unchanged, and it stays inside a folder store's root.
pub(crate) fn is_valid_key(key: &str) -> bool {
    !key.contains(char::is_control) && key.split('/').all(|part| !matches!(part, "" | "." | ".."))
}
