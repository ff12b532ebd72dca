//! The background loads of layouts and blocks, and the memory that they reserve.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use ottla_tiering::RemoteSegment;
use tokio::sync::OnceCell;
use uuid::Uuid;

use super::Reader;
use super::block::Block;
use super::budget::{Charge, guarded};
use super::cache::{ENTRY_BYTES, Load};
use super::layout::{Layout, Span};
use crate::format::manifest::Manifest;
use crate::{Error, ErrorKind, IndexKind};

/// A key of the data cache, with the segment's id.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum DataKey {
    /// By position.
    Block { id: Uuid, start: usize },
    /// By the index of the first chunk.
    Chunks { id: Uuid, first: usize },
}

#[derive(Clone)]
pub(super) enum Data {
    Block(Arc<Block>),
    /// Decoded chunks. They are cut without regard to batches, so neighbouring blocks share them.
    Chunks(Arc<OnceCell<Bytes>>),
}

impl Reader {
    /// Loads a layout, and then reads the segment's first `read_ahead` bytes ahead.
    pub(super) fn load_layout(
        self: &Arc<Self>,
        segment: &Arc<RemoteSegment>,
        mut read_ahead: usize,
    ) -> Load<Arc<Layout>> {
        let (reader, segment) = (self.clone(), segment.clone());
        Load {
            // The offset index at the default interval. The manifest gives its real size.
            cost: ENTRY_BYTES + segment.size as usize / 512,
            run: Box::new(move |charge| {
                Box::pin(async move {
                    let manifest = reader.client.manifest(&segment).await?;
                    charge.resize(2 * ENTRY_BYTES + manifest.index_range(IndexKind::Offset).len());
                    let layout = reader.client.layout(&manifest, &segment, reader.block_size).await?;
                    charge.resize(2 * ENTRY_BYTES + layout.heap_bytes());
                    reader.prefetch_blocks(segment.id, &layout, 0, &mut read_ahead);
                    Ok(Arc::new(layout))
                })
            }),
        }
    }

    /// The minimum keeps the number of cached blocks small, also if segments are tiny.
    fn block_cost(&self, span: &Span) -> usize {
        Block::cost(span.end - span.start).max(self.block_size / 32)
    }

    pub(super) fn load_block(self: &Arc<Self>, id: Uuid, layout: &Layout, span: Span) -> Load<Data> {
        let (reader, manifest) = (self.clone(), layout.manifest.clone());
        let groups = self.chunk_groups(&manifest, &span);
        let chunks = &manifest.chunks;
        let scratch: usize = groups
            .iter()
            .map(|group| chunks.original(group).len() + chunks.stored(group).len() + ENTRY_BYTES)
            .sum();
        Load {
            cost: self.block_cost(&span) + scratch,
            run: Box::new(move |charge| {
                Box::pin(async move {
                    let block = if manifest.is_plain() {
                        let bytes = reader.client.get(&manifest.log_key, span.start..span.end).await?;
                        reader.client.check_block(&manifest, &span, bytes)
                    } else {
                        reader.assemble(id, &manifest, &span, groups, charge).await?
                    };
                    charge.resize(reader.block_cost(&span) + ENTRY_BYTES);
                    Ok(Data::Block(Arc::new(block)))
                })
            }),
        }
    }

    /// Returns the loads of adjacent blocks of a plain segment, which share one request.
    pub(super) fn load_run(self: &Arc<Self>, layout: &Layout, run: &[Span]) -> Vec<Load<Data>> {
        let (spans, response) = (Arc::<[Span]>::from(run), Arc::new(OnceCell::new()));
        let load = |(index, &span): (usize, &Span)| {
            let (reader, manifest) = (self.clone(), layout.manifest.clone());
            let (spans, response) = (spans.clone(), response.clone());
            Load {
                cost: self.block_cost(&span),
                run: Box::new(move |charge| {
                    Box::pin(async move {
                        let parts = response.get_or_init(|| reader.get_run(&manifest, &spans)).await;
                        let bytes = parts.as_ref().map_err(Error::clone)?[index].clone();
                        let block = reader.client.check_block(&manifest, &span, bytes);
                        charge.resize(reader.block_cost(&span) + ENTRY_BYTES);
                        Ok(Data::Block(Arc::new(block)))
                    })
                }),
            }
        };
        run.iter().enumerate().map(load).collect()
    }

    /// Copies each block out of the response, so that it can be evicted alone. During that step, which never waits, the run takes
    /// twice its memory. A block beyond the object's end is short, which its check reports.
    async fn get_run(&self, manifest: &Manifest, run: &[Span]) -> Result<Vec<Bytes>, Error> {
        let start = run[0].start;
        let all = self.client.get(&manifest.log_key, start..run[run.len() - 1].end).await?;
        let index = |position: usize| (position - start).min(all.len());
        Ok(run.iter().map(|span| Bytes::copy_from_slice(&all[index(span.start)..index(span.end)])).collect())
    }

    /// Returns the chunks that cover `span`, in aligned groups of about a block, each for one request.
    fn chunk_groups(&self, manifest: &Manifest, span: &Span) -> Vec<Range<usize>> {
        if manifest.is_plain() {
            return Vec::new();
        }
        let chunks = &manifest.chunks;
        let count = self.block_size.div_ceil(chunks.chunk_size);
        let bytes = count * chunks.chunk_size;
        let groups = span.start / bytes..span.end.div_ceil(bytes);
        groups.map(|group| group * count..chunks.count().min((group + 1) * count)).collect()
    }

    /// Builds a block from compressed or encrypted chunks.
    async fn assemble(
        &self,
        id: Uuid,
        manifest: &Arc<Manifest>,
        span: &Span,
        groups: Vec<Range<usize>>,
        charge: &mut Charge,
    ) -> Result<Block, Error> {
        let mut loads = Vec::new();
        for group in &groups {
            let charge = charge.split(manifest.chunks.original(group).len() + ENTRY_BYTES);
            loads.push(self.chunks(id, manifest, group.clone(), charge));
        }
        let results = join_all(loads).await;
        let (mut bytes, mut corruption) = (Vec::with_capacity(span.end - span.start), None);
        for (group, result) in groups.iter().zip(results) {
            let Range { start, end } = manifest.chunks.original(group);
            match result {
                Ok(decoded) => bytes
                    .extend_from_slice(&decoded[span.start.max(start) - start..span.end.min(end) - start]),
                Err(error) if error.kind() == ErrorKind::Corrupt => {
                    corruption = Some(error);
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        let mut block = self.client.check_block(manifest, span, bytes.into());
        block.error = corruption.or(block.error.take());
        if block.error.is_some() {
            self.data.remove(|key| matches!(key, DataKey::Chunks { id: other, .. } if *other == id));
        }
        Ok(block)
    }

    async fn chunks(
        &self,
        id: Uuid,
        manifest: &Arc<Manifest>,
        group: Range<usize>,
        charge: Charge,
    ) -> Result<Bytes, Error> {
        let key = DataKey::Chunks { id, first: group.start };
        let cached = self.data.get_or_insert(key, Data::Chunks(Arc::default()), charge);
        let Ok(Data::Chunks(cell)) = cached.result else { unreachable!("the key is that of chunks") };
        let bytes = cell.get_or_try_init(|| async {
            let stored = self.client.get_exact(&manifest.log_key, manifest.chunks.stored(&group)).await?;
            self.client.decode_chunks(manifest, group.clone(), stored).await
        });
        let bytes = bytes.await?.clone();
        if bytes.len() != manifest.chunks.original(&group).len() {
            return Err(self.client.failed(
                "read",
                &manifest.log_key,
                Error::corrupt("its chunk size has changed"),
            ));
        }
        Ok(guarded(bytes, cached.charge))
    }
}
