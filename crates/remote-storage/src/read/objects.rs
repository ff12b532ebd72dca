//! Reads and decodes parts of a segment's objects, without a cache.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_tiering::RemoteSegment;

use super::block::Block;
use super::layout::{Layout, Span};
use crate::format::keys;
use crate::format::manifest::{MAX_MANIFEST_BYTES, Manifest};
use crate::store::client::{Client, blocking};
use crate::{Error, ErrorKind, IndexKind};

impl Client {
    pub(crate) async fn manifest(&self, segment: &RemoteSegment) -> Result<Arc<Manifest>, Error> {
        let (stored, configured) = keys::stems(&self.config.prefix, segment);
        let Some(stored) = stored else { return self.manifest_at(configured, segment.size).await };
        match self.manifest_at(stored, segment.size).await {
            // The objects may have been moved to the configured prefix.
            Err(first) if matches!(first.kind(), ErrorKind::NotFound | ErrorKind::Denied) => {
                let result = self.manifest_at(configured, segment.size).await;
                result.map_err(|second| if second.kind() == ErrorKind::NotFound { first } else { second })
            }
            result => result,
        }
    }

    async fn manifest_at(&self, stem: String, size: u32) -> Result<Arc<Manifest>, Error> {
        let key = format!("{stem}{}", keys::MANIFEST);
        let bytes = self.get_small(&key, MAX_MANIFEST_BYTES).await?;
        let (cluster_id, ring) = (self.cluster_id.clone(), self.config.key_ring.clone());
        let is_quick = ring.pairs.is_empty() && bytes.len() < 16 << 10;
        let parse = move || Manifest::parse(&bytes, &stem, size, &cluster_id, &ring);
        let manifest = if is_quick { parse() } else { blocking(&self.runtime, parse).await };
        manifest.map(Arc::new).map_err(|error| self.failed("read", &key, error))
    }

    pub(crate) async fn index(&self, manifest: &Manifest, kind: IndexKind) -> Result<Bytes, Error> {
        let stored = self.get_exact(&manifest.indexes_key, manifest.index_range(kind)).await?;
        manifest.decode_index(kind, stored).map_err(|error| self.failed("read", &manifest.indexes_key, error))
    }

    pub(crate) async fn layout(
        &self,
        manifest: &Arc<Manifest>,
        segment: &RemoteSegment,
        block_size: usize,
    ) -> Result<Layout, Error> {
        let is_one_block = segment.size as usize <= block_size;
        let index = if is_one_block { Bytes::new() } else { self.index(manifest, IndexKind::Offset).await? };
        Layout::new(manifest.clone(), segment, &index, block_size)
            .map_err(|error| self.failed("read", &manifest.indexes_key, error))
    }

    pub(crate) async fn decode_chunks(
        &self,
        manifest: &Arc<Manifest>,
        chunks: Range<usize>,
        stored: Bytes,
    ) -> Result<Bytes, Error> {
        let owned = manifest.clone();
        let decoded = blocking(&self.runtime, move || owned.decode_chunks(chunks, stored)).await;
        decoded.map_err(|error| self.failed("read", &manifest.log_key, error))
    }

    pub(crate) fn check_block(&self, manifest: &Manifest, span: &Span, bytes: Bytes) -> Block {
        let mut block = Block::check(span, bytes);
        block.error = block.error.take().map(|error| self.failed("read", &manifest.log_key, error));
        block
    }
}
