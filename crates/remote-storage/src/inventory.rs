//! Finds the segments in a store from its keys and manifests alone, without the metadata topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use ottla_base::uuid_text::{self, TEXT_LEN};
use ottla_tiering::{RemoteSegment, SegmentState, TopicIdPartition};
use serde::Deserialize;
use uuid::Uuid;

use crate::format::chunks::ChunkIndex;
use crate::format::keys;
use crate::format::manifest::{MAX_MANIFEST_BYTES, Manifest, ManifestJson, excerpt};
use crate::store::client::{Client, blocking};
use crate::verify::list;
use crate::{Error, ErrorKind};

const CONCURRENT_MANIFESTS: usize = 16;
const MAX_TOPIC_BYTES: usize = 249;

/// The objects of one upload, complete or not.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StoredSegment {
    /// The partition in its keys.
    pub partition: TopicIdPartition,
    /// The segment's id.
    pub id: Uuid,
    /// The keys of its objects as messages may show them, and their sizes. The manifest is first.
    pub objects: Vec<(String, u64)>,
    /// The metadata in its manifest, or the reason why its objects are not a whole segment.
    pub metadata: Result<Arc<RemoteSegment>, Error>,
    /// The cluster that uploaded it. Aiven's plug-in does not record that.
    pub cluster_id: Option<String>,
    stem: String,
    /// The end of each key, after the stem.
    suffixes: Vec<String>,
}

/// The parts of a manifest that describe the segment.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DescribedManifest {
    remote_log_segment_metadata: Description,
    chunk_index: FileSize,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FileSize {
    original_file_size: u32,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Description {
    remote_log_segment_id: serde_json::Value,
    start_offset: i64,
    end_offset: i64,
    max_timestamp_ms: i64,
    broker_id: i32,
    event_timestamp_ms: i64,
    segment_leader_epochs: BTreeMap<i32, i64>,
    ottla: Option<Uploader>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Uploader {
    cluster_id: String,
}

/// Lists the keys that continue with `folder` after the prefix.
pub(crate) async fn inventory(
    client: &Client,
    folder: &str,
    is_wanted: impl Fn(&TopicIdPartition, Uuid) -> bool,
) -> Result<Vec<StoredSegment>, Error> {
    let prefix = &client.config.prefix;
    let mut by_stem: BTreeMap<String, StoredSegment> = BTreeMap::new();
    let mut listing: Vec<_> = list(client, &format!("{prefix}{folder}")).await?.into_iter().collect();
    // In the order of deletion: the manifest must not outlive the objects that it describes.
    listing.sort_unstable_by(|one, other| other.cmp(one));
    for (key, size) in listing {
        let Some((partition, id, suffix)) = key.strip_prefix(prefix).and_then(parse_key) else { continue };
        if !is_wanted(&partition, id) {
            continue;
        }
        let stem = &key[..key.len() - suffix.len()];
        let stored = by_stem.entry(stem.to_owned()).or_insert_with(|| StoredSegment {
            partition,
            id,
            objects: Vec::new(),
            metadata: Err(Error::new(ErrorKind::NotFound, "it has no manifest")),
            cluster_id: None,
            stem: stem.to_owned(),
            suffixes: Vec::new(),
        });
        stored.objects.push((client.config.masked(&key), size));
        stored.suffixes.push(suffix.to_owned());
    }
    let described = by_stem.into_values().map(|stored| stored.describe(client));
    stream::iter(described).buffered(CONCURRENT_MANIFESTS).try_collect().await
}

/// Returns the partition, the segment id and the suffix of a key without its prefix.
fn parse_key(key: &str) -> Option<(TopicIdPartition, Uuid, &str)> {
    let id = keys::segment_id(key)?;
    let [folder, partition, file] = key.split('/').collect::<Vec<_>>()[..] else { return None };
    let (topic, topic_id) = folder.split_at_checked(folder.len().checked_sub(TEXT_LEN)?)?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let topic =
        topic.strip_suffix('-').filter(|it| it.len() <= MAX_TOPIC_BYTES && it.bytes().all(is_legal))?;
    let partition = TopicIdPartition::new(topic, uuid_text::decode(topic_id).ok()?, partition.parse().ok()?);
    Some((partition, id, file.split_once('-')?.1.get(TEXT_LEN..)?))
}

impl StoredSegment {
    fn size_of(&self, suffix: &str) -> Option<u64> {
        self.suffixes.iter().position(|own| own == suffix).map(|at| self.objects[at].1)
    }

    async fn describe(mut self, client: &Client) -> Result<StoredSegment, Error> {
        if self.size_of(keys::MANIFEST).is_some() {
            let key = format!("{}{}", self.stem, keys::MANIFEST);
            self.metadata = match client.get_small(&key, MAX_MANIFEST_BYTES).await {
                Ok(manifest) => self.parse(&manifest, &client.config.prefix).map(Arc::new),
                Err(error) if error.kind() == ErrorKind::NotFound => Err(error),
                Err(error) => return Err(error),
            };
        }
        Ok(self)
    }

    /// Checks the manifest against the keys and sizes of the objects. It needs no encryption key.
    fn parse(&mut self, manifest: &[u8], prefix: &str) -> Result<RemoteSegment, Error> {
        let invalid = |why: &str| Error::new(ErrorKind::Corrupt, format_args!("its manifest {why}"));
        let unreadable =
            |error: serde_json::Error| invalid(&format!("is invalid: {}", excerpt(&error.to_string())));
        let json: ManifestJson = serde_json::from_slice(manifest).map_err(unreadable)?;
        let described: DescribedManifest = serde_json::from_slice(manifest).map_err(unreadable)?;
        let (it, size) = (described.remote_log_segment_metadata, described.chunk_index.original_file_size);
        self.cluster_id = it.ottla.map(|uploader| uploader.cluster_id);
        let mut segment =
            RemoteSegment::new(self.partition.clone(), self.id, it.start_offset, it.end_offset, size);
        (segment.max_timestamp_ms, segment.event_timestamp_ms) = (it.max_timestamp_ms, it.event_timestamp_ms);
        (segment.broker_id, segment.state) = (it.broker_id, SegmentState::CopyFinished);
        segment.leader_epochs = it.segment_leader_epochs.into_iter().collect();
        let indexes = json.segment_indexes;
        segment.txn_index_empty = indexes.transaction.is_none_or(|index| index.size == 0);

        let topic = &it.remote_log_segment_id["topicIdPartition"]["topicPartition"];
        if format!("{prefix}{}", keys::name(&segment)) != self.stem
            || topic["topic"] != *self.partition.topic
            || topic["partition"] != self.partition.partition
        {
            return Err(invalid("describes another segment"));
        }
        let epochs = &segment.leader_epochs;
        if json.version != ManifestJson::VERSION
            || !(segment.start_offset..i64::MAX).contains(&segment.end_offset)
            || segment.start_offset < 0
            || i32::try_from(size).is_err()
            || epochs.first().is_none_or(|(epoch, start)| *epoch < 0 || *start < 0)
            || !epochs.is_sorted_by_key(|(_, start)| *start)
        {
            return Err(invalid("has an invalid version, offset, size or leader epoch"));
        }
        let extents = [indexes.offset, indexes.timestamp, indexes.producer_snapshot, indexes.leader_epoch];
        let ends = extents
            .into_iter()
            .chain(indexes.transaction)
            .map(|it| u64::from(it.position) + u64::from(it.size));
        let log_size = ChunkIndex::new(&json.chunk_index, size)?.object_size as u64;
        for (suffix, expected) in [(keys::LOG, log_size), (keys::INDEXES, ends.max().unwrap_or(0))] {
            let why = match self.size_of(suffix) {
                Some(size) if size == expected => continue,
                Some(size) => format!("its {suffix} object has {size} bytes instead of {expected}"),
                None => format!("it has no {suffix} object"),
            };
            return Err(Error::new(ErrorKind::Corrupt, why));
        }
        Ok(segment)
    }

    /// Reads the manifest of a whole segment, whichever cluster uploaded it.
    pub(crate) async fn manifest(&self, client: &Client) -> Result<Arc<Manifest>, Error> {
        let (size, key) = (self.metadata.clone()?.size, format!("{}{}", self.stem, keys::MANIFEST));
        let bytes = client.get_small(&key, MAX_MANIFEST_BYTES).await?;
        let (stem, ring) = (self.stem.clone(), client.config.key_ring.clone());
        let uploader = self.cluster_id.clone().unwrap_or_default();
        let manifest =
            blocking(&client.runtime, move || Manifest::parse(&bytes, &stem, size, &uploader, &ring));
        manifest.await.map(Arc::new).map_err(|error| client.failed("read", &key, error))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = String> {
        self.suffixes.iter().map(|suffix| format!("{}{suffix}", self.stem))
    }
}
