//! Decides whether the metadata proves that a local log may be deleted (invariant 60).
//!
//! A topic that an image lacks may have been deleted, but the metadata may also have been lost, restored from a backup or
//! formatted again. Only a RemoveTopicRecord tells these apart, and a snapshot has none.

use std::collections::{HashMap, HashSet};

use ottla_log::RemovalReason;
use ottla_metadata::Image;
use ottla_protocol::metadata_records::MetadataRecord;
use parking_lot::Mutex;
use uuid::Uuid;

/// The limit on remembered records. The logs of further deleted topics are kept as strays.
const MAX_RECORDS: usize = 500_000;

/// The topic deletions that this node has read in the metadata log and may not have applied yet.
#[derive(Debug, Default)]
pub(crate) struct RecordedDeletions(Mutex<Recorded>);

#[derive(Debug, Default)]
struct Recorded {
    /// The offset of each deletion's batch, by topic id.
    deleted: HashMap<Uuid, i64>,
    /// During startup, the name of each topic that was created in the log and still exists.
    names: HashMap<Uuid, String>,
    /// The names of the deleted topics. `None` stands for one that was created before the log's start.
    deleted_names: HashSet<Option<String>>,
    /// The topics that may have reused such a name.
    created_later: HashSet<Uuid>,
    /// Whether the logs found at startup have been opened, deleted or set aside.
    is_started: bool,
}

impl RecordedDeletions {
    /// Notes the records of a committed batch that ends at `offset`.
    pub(crate) fn read<'a>(&self, offset: i64, records: impl IntoIterator<Item = &'a MetadataRecord>) {
        let Recorded { deleted, names, deleted_names, created_later, is_started } = &mut *self.0.lock();
        for record in records {
            match record {
                _ if deleted.len() + names.len() >= MAX_RECORDS => {}
                MetadataRecord::RemoveTopicRecord(record) => {
                    deleted.insert(record.topic_id, offset);
                    deleted_names.extend((!*is_started).then(|| names.remove(&record.topic_id)));
                }
                MetadataRecord::TopicRecord(record) if !*is_started => {
                    if deleted_names.contains(&None) || deleted_names.contains(&Some(record.name.clone())) {
                        created_later.insert(record.topic_id);
                    }
                    names.insert(record.topic_id, record.name.clone());
                }
                _ => {}
            }
        }
    }

    /// Records that the logs found at startup are dealt with.
    pub(crate) fn started(&self) {
        let mut recorded = self.0.lock();
        (recorded.is_started, recorded.names, recorded.deleted_names) =
            (true, HashMap::new(), HashSet::new());
    }

    /// Forgets the deletions up to `offset`, which are applied, unless startup still needs them.
    pub(crate) fn applied(&self, offset: i64) {
        let mut recorded = self.0.lock();
        if recorded.is_started && !recorded.deleted.is_empty() {
            recorded.deleted.retain(|_, at| *at > offset);
            recorded.deleted.shrink_to_fit();
        }
    }

    pub(crate) fn contains(&self, topic_id: Uuid) -> bool {
        self.0.lock().deleted.contains_key(&topic_id)
    }

    /// Whether a log that was found under this topic's name may be that of a deleted topic.
    pub(crate) fn may_reuse_a_name(&self, topic_id: Uuid) -> bool {
        self.0.lock().created_later.contains(&topic_id)
    }

    /// Returns the decision for which broker `me` deletes its log of a partition, or `None` if it must keep the log.
    /// `latest_epoch` is the log's latest leader epoch.
    pub(crate) fn decision(
        &self,
        image: &Image,
        me: i32,
        (topic_id, index): (Uuid, i32),
        latest_epoch: Option<i32>,
    ) -> Option<RemovalReason> {
        let Some(topic) = image.topics.by_id(topic_id) else {
            return self.contains(topic_id).then_some(RemovalReason::TopicDeleted);
        };
        // Removing a replica starts a leader epoch. Without a later one, the image may predate the replica.
        let partition = topic.partition(index)?;
        let is_later = partition.leader_epoch > latest_epoch.unwrap_or(0);
        (is_later && !partition.replicas.contains(&me)).then_some(RemovalReason::Reassigned)
    }
}
