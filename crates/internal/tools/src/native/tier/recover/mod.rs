//! `ottla tier recover`: makes the segments in a store readable again. It deletes nothing, and can be interrupted.
//!
//! If a topic still exists, its missing segments are recorded again from their manifests. A topic that is gone is
//! [restored](restore) under a new topic id.

mod restore;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;

use ottla_base::uuid_text;
use ottla_client::Cluster;
use ottla_remote_storage::StoredSegment;
use ottla_tiering::{RemoteSegment, SegmentState, TopicIdPartition};
use serde::Serialize;
use uuid::Uuid;

use super::metadata::{Metadata, record_uploads};
use super::store::Store;
use super::topics::{Offsets, is_blocked, offsets_of, partitions_of, settings_of, topic_names};
use super::verify::gaps;
use super::{RecoverOptions, TierError};
use crate::json_output;
use crate::native::OutputFormat;
use crate::native::status::plain;
use restore::Restore;

#[derive(Default, Serialize)]
struct Plan {
    store: String,
    executed: bool,
    /// The cluster whose reservation of the prefix is replaced.
    take_over: Option<String>,
    record: Vec<Record>,
    restore: Vec<Restore>,
    /// Topics that cannot be recovered with these options.
    skipped: Vec<Note>,
    notes: Vec<Note>,
}

/// The segments that the metadata of an existing partition lacks.
#[derive(Serialize)]
struct Record {
    topic: String,
    partition: i32,
    segments: usize,
    start_offset: i64,
    /// The offset after the last record.
    end_offset: i64,
    #[serde(skip)]
    missing: Vec<Arc<RemoteSegment>>,
}

#[derive(Serialize)]
struct Note {
    topic: String,
    topic_id: String,
    detail: String,
}

/// The segments of one topic id in the store.
struct StoredTopic {
    name: String,
    id: Uuid,
    partitions: BTreeMap<i32, Vec<StoredSegment>>,
}

impl StoredTopic {
    fn note(&self, detail: impl Into<String>) -> Note {
        Note { topic: self.name.clone(), topic_id: uuid_text::encode(&self.id), detail: detail.into() }
    }

    fn whole(&self) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        self.partitions.values().flatten().filter_map(|stored| stored.metadata.as_ref().ok())
    }
}

pub(super) async fn run(
    cluster: &Cluster,
    options: &RecoverOptions,
    form: OutputFormat,
) -> Result<ExitCode, TierError> {
    let store = Store::open(cluster, options.store.config.as_deref(), options.execute).await?;
    let other = match &options.from {
        Some(file) => Some(Store::open(cluster, Some(file), false).await?),
        None => None,
    };
    let source = other.as_ref().unwrap_or(&store);
    let mut plan = Plan { store: source.location.clone(), ..Plan::default() };
    plan.take_over =
        store.storage.owner().await.map_err(store.failed("read"))?.filter(|id| *id != cluster.cluster_id());
    if let Some(owner) = plan.take_over.as_ref().filter(|id| options.take_over.as_ref() != Some(id)) {
        return Err(TierError::new(format!(
            "{} belongs to cluster {owner}, and this is cluster {}\n    next: if that cluster no longer exists, add --take-over {owner}; otherwise give this one its own prefix, and name the other with --from",
            store.location,
            cluster.cluster_id()
        )));
    }
    plan.add_topics(cluster, source, options).await?;
    if form == OutputFormat::Text {
        plan.print();
    }
    let has_work = plan.take_over.is_some() || !plan.record.is_empty() || !plan.restore.is_empty();
    if options.execute {
        plan.execute(cluster, source, &store).await.map_err(|error| {
            TierError::new(format!(
                "{error}\n    next: remove the cause and run the same command again; it resumes"
            ))
        })?;
        plan.executed = true;
    }
    match form {
        OutputFormat::Json => println!("{}", json_output::json(&plan)),
        OutputFormat::Text if !has_work && plan.skipped.is_empty() => println!("nothing to recover"),
        OutputFormat::Text if !has_work => println!("nothing can be recovered with these options"),
        OutputFormat::Text if plan.executed => println!("recovered\n\nnext: ottla tier verify"),
        OutputFormat::Text => println!("\nnext: the same command with --execute in place of --plan"),
    }
    Ok(ExitCode::from(u8::from(!plan.skipped.is_empty())))
}

impl Plan {
    async fn add_topics(
        &mut self,
        cluster: &Cluster,
        source: &Store,
        options: &RecoverOptions,
    ) -> Result<(), TierError> {
        let (before, names) = (Metadata::load(cluster).await?, topic_names(cluster).await?);
        let is_copied = |id| options.new_name.is_some() || options.from.is_some() || !names.contains_key(&id);
        let is_wanted = |partition: &TopicIdPartition, id| {
            (options.topic.is_empty() || options.topic.iter().any(|name| **name == *partition.topic))
                && options.topic_id.is_none_or(|wanted| wanted == partition.topic_id)
                && (is_copied(partition.topic_id) || before.state(id) != Some(SegmentState::CopyFinished))
        };
        let stored = source.storage.inventory(is_wanted).await.map_err(source.failed("list"))?;
        // Again, for the uploads and deletions during the listing.
        let metadata = Metadata::load(cluster).await?;

        let mut topics: BTreeMap<(String, Uuid), StoredTopic> = BTreeMap::new();
        for stored in stored {
            let TopicIdPartition { topic, topic_id: id, partition, .. } = stored.partition.clone();
            let is_too_late = (stored.metadata.as_ref().ok().zip(options.max_leader_epoch))
                .is_some_and(|(segment, max)| segment.last_epoch() > max);
            let is_deleted = metadata.is_deleted(&stored) && !(options.include_deleted && is_copied(id));
            if !is_too_late && !is_deleted {
                let new = || StoredTopic { name: topic.to_string(), id, partitions: BTreeMap::new() };
                let topic = topics.entry((topic.to_string(), id)).or_insert_with(new);
                topic.partitions.entry(partition).or_default().push(stored);
            }
        }
        let is_found = |name: &String| {
            topics.keys().any(|(own, _)| own == name) || names.values().any(|own| own == name)
        };
        let unknown_id = options.topic_id.filter(|id| topics.is_empty() && is_copied(*id));
        let unknown_name = options.topic.iter().find(|name| !is_found(name)).cloned();
        if let Some(unknown) = unknown_name.or(unknown_id.as_ref().map(uuid_text::encode)) {
            return Err(TierError::new(format!(
                "{} has no segments of topic {unknown}\n    next: ottla tier recover --plan lists its topics",
                source.location
            )));
        }

        let (lost, existing): (Vec<_>, Vec<_>) = topics.into_values().partition(|topic| is_copied(topic.id));
        for topic in &existing {
            self.add_existing(cluster, topic, &metadata).await?;
        }
        for namesakes in lost.chunk_by(|one, other| one.name == other.name) {
            if let [topic] = namesakes {
                self.add_lost(cluster, source, topic, &metadata, options).await?;
                continue;
            }
            self.skipped.extend(namesakes.iter().map(|topic| {
                let newest = topic.whole().map(|segment| segment.max_timestamp_ms).max();
                let newest = newest.and_then(|ms| time::OffsetDateTime::from_unix_timestamp(ms / 1000).ok());
                topic.note(format!(
                    "several topics had this name; this one has {} segment(s) in {} partition(s), with records up to {}; choose one with --topic-id",
                    topic.whole().count(),
                    topic.partitions.len(),
                    newest.map_or("an unknown time".to_owned(), |time| time.to_string())
                ))
            }));
        }
        Ok(())
    }

    async fn add_existing(
        &mut self,
        cluster: &Cluster,
        topic: &StoredTopic,
        metadata: &Metadata,
    ) -> Result<(), TierError> {
        if topic.whole().next().is_none() {
            return Ok(());
        }
        let offsets = offsets_of(cluster, &partitions_of(cluster, &topic.name).await?).await?;
        let has_only_copies =
            offsets.iter().all(|(partition, it)| it.end <= metadata.finished_end(topic.id, *partition));
        if has_only_copies && is_blocked(&settings_of(cluster, &topic.name, None).await?) {
            self.notes
                .push(topic.note("it is an unfinished copy, which the command that started it resumes"));
            return Ok(());
        }
        let mut unneeded = 0;
        for (partition, stored) in &topic.partitions {
            let is_ours =
                |it: &&StoredSegment| it.cluster_id.as_ref().is_none_or(|id| *id == cluster.cluster_id());
            let mut missing = Vec::new();
            for segment in stored.iter().filter(is_ours).filter_map(|it| it.metadata.as_ref().ok()) {
                if offsets.get(partition).is_some_and(|offsets| is_needed(segment, *offsets, metadata)) {
                    missing.push(segment.clone());
                } else if !metadata.has(segment.id) {
                    unneeded += 1;
                }
            }
            let start = missing.iter().map(|segment| segment.start_offset).min();
            if let Some((start_offset, end_offset)) =
                start.zip(missing.iter().map(|it| it.next_offset()).max())
            {
                let (topic, segments) = (topic.name.clone(), missing.len());
                self.record.push(Record {
                    topic,
                    partition: *partition,
                    segments,
                    start_offset,
                    end_offset,
                    missing,
                });
            }
        }
        if unneeded > 0 {
            self.notes.push(topic.note(format!(
                "{unneeded} unrecorded segment(s) are left alone, because the log has their offsets or starts after them; --topic-id with --as and --include-deleted copies them into another topic"
            )));
        }
        Ok(())
    }

    async fn execute(&self, cluster: &Cluster, source: &Store, store: &Store) -> Result<(), TierError> {
        if self.take_over.is_some() {
            store.storage.take_over().await.map_err(store.failed("take over"))?;
        }
        for record in &self.record {
            record_uploads(cluster, record.missing.clone()).await?;
        }
        for restore in &self.restore {
            restore.execute(cluster, source, store).await?;
        }
        Ok(())
    }

    fn print(&self) {
        println!("store {}", plain(&self.store));
        if let Some(owner) = &self.take_over {
            println!("take the prefix over from cluster {}", plain(owner));
        }
        for Record { topic, partition, segments, start_offset, end_offset, .. } in &self.record {
            println!(
                "record {segments} segment(s) of {topic}-{partition}: offsets {start_offset} to {}",
                end_offset - 1
            );
        }
        self.restore.iter().for_each(Restore::print);
        for (label, notes) in [("note", &self.notes), ("skipped", &self.skipped)] {
            for Note { topic, topic_id, detail } in notes {
                println!("{label}: {topic} (topic id {topic_id}): {}", plain(detail));
            }
        }
    }
}

/// Returns whether a log needs this segment: it has offsets that are neither on the leader's disk nor in a recorded segment
/// that is as recent.
///
/// One that ends before the log start offset is never needed. If it were recorded, the leader would delete it.
pub(super) fn is_needed(segment: &RemoteSegment, offsets: Offsets, metadata: &Metadata) -> bool {
    // A leader without local records may have lost its disk, and continues after the last segment.
    let remote_end = if offsets.local_start < offsets.end { offsets.local_start } else { i64::MAX };
    let wanted = segment.start_offset.max(offsets.log_start)..segment.next_offset().min(remote_end);
    let covering = metadata.finished(segment.partition.topic_id, segment.partition.partition).filter(|it| {
        it.last_epoch() >= segment.last_epoch()
            && it.start_offset < wanted.end
            && it.next_offset() > wanted.start
    });
    let covered = covering.map(|it| it.start_offset..it.next_offset()).collect();
    !gaps(wanted, covered).is_empty()
}

#[cfg(test)]
mod tests {
    use ottla_tiering::MetadataRecord;

    use super::*;

    fn segment(offsets: std::ops::Range<i64>, epoch: i32) -> RemoteSegment {
        let partition = TopicIdPartition::new("t", Uuid::from_u128(7), 0);
        let mut segment = RemoteSegment::new(partition, Uuid::new_v4(), offsets.start, offsets.end - 1, 1);
        (segment.leader_epochs, segment.state) = (vec![(epoch, offsets.start)], SegmentState::CopyFinished);
        segment
    }

    #[test]
    fn only_segments_that_fill_a_gap_of_the_log_are_needed() {
        let mut metadata = Metadata::default();
        metadata.apply(MetadataRecord::Segment(segment(20..40, 3)));
        let offsets = Offsets { log_start: 10, local_start: 60, end: 90 };
        let needs = |range, epoch, offsets| is_needed(&segment(range, epoch), offsets, &metadata);
        assert!(!needs(0..10, 1, offsets), "the leader would delete it");
        assert!(needs(0..11, 1, offsets));
        assert!(!needs(25..40, 3, offsets));
        assert!(needs(25..40, 4, offsets), "the recorded one may be of a discarded history");
        assert!(needs(59..70, 4, offsets));
        assert!(!needs(60..70, 4, offsets), "the leader uploads these offsets itself");
        assert!(needs(60..70, 4, Offsets { log_start: 0, local_start: 0, end: 0 }));
    }
}
