//! Compares the store with the segments' metadata. It never writes, and bypasses the cache.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use futures_util::{StreamExt, stream};
use ottla_base::sort::StableSort;
use ottla_tiering::{RemoteSegment, SegmentState};
use uuid::Uuid;

use crate::error::if_found;
use crate::format::keys;
use crate::format::manifest::Manifest;
use crate::read::indexes::{parse_transactions, time_floor};
use crate::store::client::Client;
use crate::write::check::check_marker;
use crate::{Error, ErrorKind, IndexKind};

const CONCURRENT_SEGMENTS: usize = 8;
const READ_SIZE: usize = 4 << 20;
/// The typical size of a page of a listing, for its timeout.
const PAGE_BYTES: usize = 1 << 20;

/// The kind of a [`Finding`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FindingKind {
    /// An object of a finished segment does not exist.
    Missing,
    /// An object has the wrong size, checksum or format.
    Corrupt,
    /// An object has the key of a segment that is unknown or deleted. It may be the only copy of its records.
    Orphaned,
}

/// A difference between the store and the metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The kind.
    pub kind: FindingKind,
    /// The object's key in the bucket.
    pub key: String,
    /// The id of the segment.
    pub segment_id: Option<Uuid>,
    /// A description for the operator.
    pub detail: String,
}

/// The sizes of objects, by key.
type Listing = HashMap<String, u64>;

pub(crate) async fn verify(
    client: &Client,
    segments: &[Arc<RemoteSegment>],
    read_records: bool,
) -> Result<Vec<Finding>, Error> {
    // Otherwise the segments of another cluster would be reported as orphans.
    if_found(check_marker(client).await)?;
    let prefix = &client.config.prefix;
    let listing = list(client, prefix).await?;
    let live: HashSet<Uuid> = segments
        .iter()
        .filter(|segment| segment.state != SegmentState::DeleteFinished)
        .map(|segment| segment.id)
        .collect();
    let mut findings = Vec::new();
    for (key, size) in &listing {
        let segment_id = key.strip_prefix(prefix).and_then(keys::segment_id);
        if segment_id.is_some_and(|id| !live.contains(&id)) {
            let detail = format!("no segment refers to this object of {size} bytes");
            findings.push(Finding {
                kind: FindingKind::Orphaned,
                key: client.config.masked(key),
                segment_id,
                detail,
            });
        }
    }
    let checks = (0..segments.len()).map(|at| verify_segment(client, &segments[at], &listing, read_records));
    let mut checks = stream::iter(checks).buffer_unordered(CONCURRENT_SEGMENTS);
    while let Some(found) = checks.next().await {
        findings.extend(found?);
    }
    findings.stable_sort_by(|one, other| one.key.cmp(&other.key));
    Ok(findings)
}

/// Lists the objects that may belong to segments.
pub(crate) async fn list(client: &Client, prefix: &str) -> Result<Listing, Error> {
    let (mut listing, mut token) = (Listing::new(), None::<String>);
    loop {
        let page =
            client.call("list", prefix, PAGE_BYTES, |store| store.list(prefix, token.as_deref())).await?;
        listing.extend(
            page.objects
                .into_iter()
                .filter(|(key, _)| keys::SUFFIXES.iter().any(|suffix| key.contains(suffix))),
        );
        if page.next_token.is_none() {
            return Ok(listing);
        }
        if page.next_token == token {
            return Err(client.failed(
                "list",
                prefix,
                Error::new(ErrorKind::Unavailable, "the store repeats a page"),
            ));
        }
        token = page.next_token;
    }
}

async fn verify_segment(
    client: &Client,
    segment: &RemoteSegment,
    listing: &Listing,
    read_records: bool,
) -> Result<Vec<Finding>, Error> {
    if segment.state != SegmentState::CopyFinished {
        return Ok(Vec::new());
    }
    let (stored, configured) = keys::stems(&client.config.prefix, segment);
    let elsewhere = match &stored {
        Some(stem) => list(client, stem).await?,
        None => Listing::new(),
    };
    let (stem, listing) =
        stored.filter(|_| !elsewhere.is_empty()).map_or((configured, listing), |stem| (stem, &elsewhere));
    let finding = |kind, key, detail| Finding { kind, key, segment_id: Some(segment.id), detail };
    let mut findings = Vec::new();
    for key in keys::SUFFIXES.map(|suffix| format!("{stem}{suffix}")) {
        if !listing.contains_key(&key) {
            findings.push(finding(
                FindingKind::Missing,
                client.config.masked(&key),
                format!("{segment} needs this object"),
            ));
        }
    }
    if findings.is_empty()
        && let Err(error) = verify_objects(client, segment, listing, read_records).await
    {
        let kind = match error.kind() {
            ErrorKind::NotFound => FindingKind::Missing,
            ErrorKind::Corrupt | ErrorKind::ForeignCluster => FindingKind::Corrupt,
            _ => return Err(error),
        };
        findings.push(finding(kind, error.key().unwrap_or_default().to_owned(), error.to_string()));
    }
    Ok(findings)
}

async fn verify_objects(
    client: &Client,
    segment: &RemoteSegment,
    listing: &Listing,
    read_records: bool,
) -> Result<(), Error> {
    let manifest = client.manifest(segment).await?;
    let indexes_size =
        IndexKind::ALL.into_iter().fold(0, |size, kind| manifest.index_range(kind).end.max(size));
    for (key, expected) in
        [(&manifest.log_key, manifest.chunks.object_size), (&manifest.indexes_key, indexes_size)]
    {
        if let Some(size) = listing.get(key).filter(|size| **size != expected as u64) {
            return Err(client.failed(
                "verify",
                key,
                Error::corrupt(format_args!("it has {size} bytes instead of {expected}")),
            ));
        }
    }
    if !read_records {
        return Ok(());
    }
    for kind in IndexKind::ALL {
        let index = client.index(&manifest, kind).await?;
        let parsed = match kind {
            IndexKind::Timestamp => time_floor(&index, segment, 0).map(drop),
            IndexKind::Transaction => parse_transactions(&index).map(drop),
            _ => Ok(()),
        };
        parsed.map_err(|error| client.failed("verify", &manifest.indexes_key, error))?;
    }
    read_batches(client, segment, &manifest, |_| Ok(())).await
}

/// Reads and checks a whole segment, and passes its batches to `visit` in blocks.
pub(crate) async fn read_batches(
    client: &Client,
    segment: &RemoteSegment,
    manifest: &Arc<Manifest>,
    mut visit: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    let layout = client.layout(manifest, segment, READ_SIZE).await?;
    let Manifest { chunks, log_key, .. } = &**manifest;
    let mut crc = Digest::new(CrcAlgorithm::Crc32Iscsi);
    // `buffer` has the segment's bytes from `position` on.
    let (mut position, mut buffer) = (0, BytesMut::new());
    while let Some(span) = layout.span(position) {
        while position + buffer.len() < span.end {
            let missing = position + buffer.len()..span.end;
            let group = missing.start / chunks.chunk_size..missing.end.div_ceil(chunks.chunk_size);
            let mut bytes = client
                .get_exact(log_key, if manifest.is_plain() { missing } else { chunks.stored(&group) })
                .await?;
            crc.update(&bytes);
            if !manifest.is_plain() {
                bytes = client.decode_chunks(manifest, group, bytes).await?;
            }
            buffer.extend_from_slice(&bytes);
        }
        let block =
            client.check_block(manifest, &span, Bytes::copy_from_slice(&buffer[..span.end - position]));
        if let Some(error) = block.error {
            return Err(error);
        }
        visit(&block.bytes)?;
        layout.learn(&block);
        buffer.advance(block.bytes.len());
        position = block.end();
    }
    if manifest.extension.as_ref().is_some_and(|ours| ours.log_crc32c != crc.finalize() as u32) {
        return Err(client.failed(
            "verify",
            log_key,
            Error::corrupt("it fails the checksum in the manifest"),
        ));
    }
    Ok(())
}
