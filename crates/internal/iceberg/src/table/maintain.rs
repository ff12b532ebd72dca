//! Merges small files, applies deletes, expires snapshots, and deletes the files that no snapshot needs.

use std::collections::BTreeMap;

use foldhash::HashSet;
use tracing::debug;

use super::rows::{DELETES_PER_FILE, FILE_BYTES};
use super::warehouse::unreadable;
use super::{Io, LiveFile, Table};
use crate::error::Result;
use crate::format::manifest::{Content, Manifest};
use crate::format::partition::Partition;

/// This many files of a similar size are merged, so that a row is written again only a few times.
const FAN_IN: usize = 8;
/// The sizes below which files count as similar.
const TIERS: [u64; 3] = [FILE_BYTES as u64 / 128, FILE_BYTES as u64 / 16, FILE_BYTES as u64 / 2];
/// A partition without a new file for this long has all of its small files merged.
const COLD_MS: i64 = 3_600_000;
/// The most that one call of [`Table::merge`] reads, which delays new rows.
const MAX_BYTES: u64 = 8 * FILE_BYTES as u64;
const MAX_FILES: usize = 1_024;

/// What decides whether a data file is written again.
#[derive(Debug, Clone, Copy)]
struct Candidate {
    number: u32,
    bytes: u64,
    rows: u64,
    deleted: u64,
}

/// Returns the files of one partition that are to be merged.
fn choose(files: &[Candidate], is_cold: bool) -> Vec<u32> {
    let tier = |file: &Candidate| {
        TIERS.iter().position(|limit| file.bytes < *limit).map(|tier| if is_cold { 0 } else { tier })
    };
    let needed = if is_cold { 2 } else { FAN_IN };
    let full =
        (0..TIERS.len()).find(|at| files.iter().filter(|file| tier(file) == Some(*at)).count() >= needed);
    let is_sparse = |file: &Candidate| {
        file.deleted == file.rows || (file.deleted * 4 >= file.rows && (is_cold || file.bytes >= TIERS[0]))
    };
    let mut bytes = 0;
    let fits = |file: &&Candidate| {
        bytes += file.bytes;
        bytes <= MAX_BYTES + file.bytes
    };
    let chosen = files.iter().filter(|file| is_sparse(file) || (full.is_some() && tier(file) == full));
    chosen.take_while(fits).take(MAX_FILES).map(|file| file.number).collect()
}

impl Table {
    fn by_partition(&self, content: Content) -> BTreeMap<Partition, Vec<u32>> {
        let mut all: BTreeMap<Partition, Vec<u32>> = BTreeMap::new();
        self.files_with(content)
            .for_each(|(number, file)| all.entry(file.partition.clone()).or_default().push(number));
        all
    }

    /// Replaces files with fewer that have the same rows. Nothing may be waiting for a commit.
    pub(crate) async fn merge(&mut self, io: &mut Io<'_>, now_ms: i64) -> Result<()> {
        assert!(
            self.added.is_empty() && self.output.is_empty(),
            "TABLE-11 a snapshot either changes rows or merges files"
        );
        for (partition, numbers) in self.by_partition(Content::Data) {
            let candidate = |number: &u32| {
                let LiveFile { entry, is_full, .. } = &self.files[number];
                let bytes = if *is_full { entry.bytes.max(FILE_BYTES as u64) } else { entry.bytes };
                Candidate { number: *number, bytes, rows: entry.rows, deleted: self.deleted_rows(*number) }
            };
            let is_cold = numbers.iter().all(|number| now_ms - self.files[number].known_ms > COLD_MS);
            let chosen = choose(&numbers.iter().map(candidate).collect::<Vec<_>>(), is_cold);
            self.rewrite(io, &partition, &chosen).await?;
            if self.removed.len() >= MAX_FILES
                || self.removed.iter().map(|file| file.bytes).sum::<u64>() >= MAX_BYTES
            {
                break;
            }
        }
        self.merge_deletes(io).await
    }

    async fn rewrite(&mut self, io: &mut Io<'_>, partition: &Partition, numbers: &[u32]) -> Result<()> {
        if numbers.is_empty() {
            return Ok(());
        }
        let (layout, store, rows_before) = (self.layout.clone(), io.store, self.live_rows());
        for number in numbers {
            let file = self.files[number].entry.clone();
            if self.deleted_rows(*number) < file.rows {
                let mut scan = store.scan(&file, &layout).await?;
                while let Some((first, batch)) = scan.next().await? {
                    let is_kept: Vec<bool> =
                        (first..first + batch.rows).map(|row| !self.is_deleted(*number, row)).collect();
                    self.add_batch(io, partition, &batch, &is_kept).await?;
                }
            }
            self.files.remove(number);
            self.removed.push(file);
        }
        self.keys.iter_mut().for_each(|keys| keys.forget(numbers));
        self.flush(io).await?;
        match self.live_rows() {
            rows if rows == rows_before => Ok(()),
            rows => Err(format!(
                "a merge of files would leave {rows} of {rows_before} rows; run ottla table check"
            )
            .into()),
        }
    }

    /// Replaces a partition's delete files if they are many, or none of their data files is left.
    async fn merge_deletes(&mut self, io: &mut Io<'_>) -> Result<()> {
        let data = self.by_partition(Content::Data);
        for (partition, old) in self.by_partition(Content::PositionDeletes) {
            let data = data.get(&partition).map_or(&[][..], Vec::as_slice);
            let deleted: u64 = data.iter().map(|number| self.deleted_rows(*number)).sum();
            if deleted > 0 && old.len() < 2 * (FAN_IN + deleted as usize / DELETES_PER_FILE) {
                continue;
            }
            let mut positions = Vec::new();
            for number in data {
                let rows = self.keys.as_ref().and_then(|keys| keys.deleted.get(number));
                positions.extend(rows.into_iter().flat_map(|rows| rows.rows()).map(|row| (*number, row)));
                if positions.len() >= DELETES_PER_FILE {
                    self.write_deletes(io, std::mem::take(&mut positions)).await?;
                }
            }
            self.write_deletes(io, positions).await?;
            self.removed
                .extend(old.iter().filter_map(|number| self.files.remove(number)).map(|file| file.entry));
        }
        Ok(())
    }

    /// Removes old snapshots from the next version. See [`Metadata::expire`](crate::format::metadata::Metadata::expire).
    pub(crate) fn expire(&mut self, before_ms: i64, kept_sequence_number: i64) {
        self.is_changed |= self.metadata.expire(before_ms, kept_sequence_number);
    }

    /// Returns the URLs of all files that the table's versions need. It fails if any of them cannot be told.
    async fn referenced(&self, io: &Io<'_>) -> Result<HashSet<String>> {
        let mut urls: HashSet<String> =
            self.metadata.metadata_log.iter().map(|it| it.metadata_file.clone()).collect();
        urls.extend(self.metadata_file.clone());
        urls.extend(self.manifests.iter().map(|(manifest, _)| manifest.path.clone()));
        urls.extend(self.files.values().map(|file| file.entry.path.clone()));
        for list in self.metadata.snapshots.iter().map(|snapshot| &snapshot.manifest_list) {
            urls.insert(list.clone());
            for manifest in Manifest::read_list(&io.store.get(list).await?).map_err(unreadable(list))? {
                if urls.insert(manifest.path.clone()) {
                    let files = manifest
                        .read(&self.metadata, &io.store.get(&manifest.path).await?)
                        .map_err(unreadable(&manifest.path))?;
                    urls.extend(files.into_iter().map(|file| file.path));
                }
            }
        }
        Ok(urls)
    }

    /// Deletes the files of expired snapshots, and those that earlier writers have not committed. The table must be as it was last
    /// committed. A failure leaves it usable.
    pub(crate) async fn sweep(&self, io: &Io<'_>) -> Result<()> {
        assert!(!self.has_changes(), "TABLE-12 only the committed version decides what is garbage");
        let (referenced, folder, mut token) =
            (self.referenced(io).await?, format!("{}/", self.metadata.location), None);
        loop {
            let (urls, next) = io.store.list(&folder, token.as_deref()).await?;
            for url in urls {
                if !referenced.contains(&url)
                    && url.rsplit('/').next().is_some_and(|name| io.tenure.is_garbage(name))
                {
                    debug!("deleting {url}, which no snapshot needs");
                    io.store.delete(&url).await?;
                }
            }
            let Some(next) = next else { return Ok(()) };
            token = Some(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(sizes: &[u64]) -> Vec<Candidate> {
        (0..)
            .zip(sizes)
            .map(|(number, bytes)| Candidate { number, bytes: *bytes, rows: 100, deleted: 0 })
            .collect()
    }

    #[test]
    fn files_are_merged_with_others_of_their_size() {
        let mut sizes = vec![30 << 20, 3 << 20, 1, 1, 1, 1, 1, 1, 1];
        assert_eq!(choose(&files(&sizes), false), [0; 0]);
        assert_eq!(choose(&files(&sizes), true), [1, 2, 3, 4, 5, 6, 7, 8]);
        sizes.push(1);
        assert_eq!(choose(&files(&sizes), false), [2, 3, 4, 5, 6, 7, 8, 9]);
        assert_eq!(choose(&files(&[30 << 20, 1]), true), [0; 0]);
    }

    #[test]
    fn a_file_with_many_deleted_rows_is_written_again() {
        let mut all = files(&[30 << 20, 30 << 20, 1, 1]);
        all.iter_mut().zip([24, 25, 99, 100]).for_each(|(file, deleted)| file.deleted = deleted);
        assert_eq!(choose(&all, false), [1, 3]);
    }
}
