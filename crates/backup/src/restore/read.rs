//! Reads the batches of a restore point, cut at its offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::coverage::Coverage;
use crate::format::data::{Directory, Piece, batches, detach};
use crate::format::state::PartitionKey;
use crate::walk::Ahead;
use crate::{Backup, Error, Result};

/// What a partition takes from the pieces. The pieces at its ends count in full.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Extent {
    pub bytes: u64,
    pub oldest_ms: Option<i64>,
}

/// Reads the directories of the manifests before `end`. Fails unless they have all batches that are needed.
pub(crate) async fn measure(
    backup: &Backup,
    end: u64,
    mut needed: Coverage,
) -> Result<BTreeMap<PartitionKey, Extent>> {
    let mut extents: BTreeMap<PartitionKey, Extent> = BTreeMap::new();
    let wanted = needed.clone();
    let mut directories = Ahead::new(backup, end, false, move |backup, data| {
        let may_be_needed = wanted.may_need(&data);
        async move {
            if !may_be_needed {
                return Ok(Ok(Directory::default()));
            }
            match backup.directory(&data).await {
                Err(error) if !error.is_damage() => Err(error),
                read => Ok(read),
            }
        }
    });
    // A damaged object matters only if batches turn out to be missing.
    let mut damage = None;
    while let Some((_, directory)) = directories.next().await? {
        let directory = directory.map_err(|error| _ = damage.get_or_insert(error)).unwrap_or_default();
        for piece in directory.pieces() {
            let Some(span) = needed.pass(piece).map_err(|error| explained(error, &damage))? else { continue };
            let extent = extents.entry(span.partition.clone()).or_default();
            extent.bytes += u64::from(piece.size);
            extent.oldest_ms = extent.oldest_ms.into_iter().chain(piece.oldest_ms).min();
        }
    }
    needed.missing().map_err(|error| explained(error, &damage))?;
    Ok(extents)
}

pub(crate) fn explained(error: Error, damage: &Option<Error>) -> Error {
    damage
        .as_ref()
        .map_or(error.clone(), |damage| Error::new(damage.kind(), format_args!("{damage}, and {error}")))
}

/// Consecutive batches of a partition.
pub(crate) struct Chunk {
    pub partition: PartitionKey,
    pub batches: Bytes,
    /// The offset after the last batch.
    pub end: i64,
}

/// Reads the needed batches, those of each partition in ascending order.
pub(crate) struct Reader {
    objects: Ahead<Result<Vec<(Piece, Bytes)>>>,
    needed: Coverage,
    damage: Option<Error>,
}

impl Reader {
    pub(crate) fn new(backup: &Backup, end: u64, needed: Coverage) -> Reader {
        let wanted = Arc::new(needed.clone());
        let objects = Ahead::new(backup, end, true, move |backup, data| {
            let wanted = wanted.clone();
            async move {
                if !wanted.may_need(&data) {
                    return Ok(Ok(Vec::new()));
                }
                match backup.directory(&data).await {
                    Ok(found) => {
                        backup.pieces(data, found, move |piece| wanted.span(piece).is_some()).await.map(Ok)
                    }
                    Err(error) if error.is_damage() => Ok(Err(error)),
                    Err(error) => Err(error),
                }
            }
        });
        Reader { objects, needed, damage: None }
    }

    /// Returns the chunks of the next object, or `None` once all needed batches were returned.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Chunk>>> {
        let Some((data, pieces)) = self.objects.next().await? else {
            return self.needed.missing().map(|()| None).map_err(|error| explained(error, &self.damage));
        };
        let mut chunks = Vec::new();
        for (piece, bytes) in pieces.map_err(|error| _ = self.damage.get_or_insert(error)).unwrap_or_default()
        {
            let span = self.needed.pass(&piece).map_err(|error| explained(error, &self.damage))?;
            let Some(span) = span else { continue };
            let (mut range, mut end) = (0..0, 0);
            for batch in batches(&bytes) {
                let batch = batch.map_err(|why| Error::damaged(&data.name(), why))?;
                if batch.last_offset() >= span.offsets.end {
                    break;
                }
                range.end += batch.bytes().len();
                end = batch.last_offset() + 1;
                if end <= span.offsets.start {
                    range.start = range.end;
                }
            }
            if !range.is_empty() {
                chunks.push(Chunk { partition: span.partition.clone(), batches: detach(&bytes, range), end });
            }
        }
        Ok(Some(chunks))
    }
}
