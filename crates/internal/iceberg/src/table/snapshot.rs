//! Writes the metadata of a table's next version.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::clock::now_ms;
use ottla_tables::Stored;

use super::{Io, Table, snapshot_id};
use crate::error::Result;
use crate::format::manifest::{Content, DataFile, Manifest};

const FILES_PER_MANIFEST: usize = 2_000;
/// This many manifests that are less than half full are merged.
const SMALL_MANIFESTS: usize = 8;

impl Table {
    /// Returns whether [`Table::stage`] would write a new version. Call [`Table::flush`] first.
    pub(crate) fn has_changes(&self) -> bool {
        self.is_changed || !self.added.is_empty() || !self.removed.is_empty()
    }

    /// Writes a version with all files so far, and returns what a commit must record. `notes` go into the snapshot's summary.
    pub(crate) async fn stage(
        &mut self,
        io: &mut Io<'_>,
        notes: &BTreeMap<String, String>,
    ) -> Result<Stored> {
        if self.has_changes() {
            self.metadata.begin_version(self.metadata_file.take(), now_ms());
            if !self.added.is_empty() || !self.removed.is_empty() {
                self.write_snapshot(io, notes).await?;
            }
            let url = self.new_url(io, "metadata", "metadata.json");
            io.store.put(&url, serde_json::to_vec(&self.metadata)?).await?;
            self.metadata_file = Some(url);
            self.is_changed = false;
        }
        let url = self.metadata_file.as_deref().unwrap_or_default();
        Ok(Stored {
            metadata: url.strip_prefix(&io.store.url).unwrap_or(url).to_owned(),
            rows: self.live_rows(),
            files: self.files.len() as u64,
            bytes: self.files.values().map(|file| file.entry.bytes).sum(),
        })
    }

    async fn write_snapshot(&mut self, io: &mut Io<'_>, notes: &BTreeMap<String, String>) -> Result<()> {
        let added_in = (
            std::mem::replace(&mut self.next_snapshot, snapshot_id()),
            self.metadata.last_sequence_number + 1,
        );
        let mut summary = self.summary();
        summary.extend(notes.clone());
        for numbers in self.regroup() {
            let files: Vec<_> = numbers.iter().map(|number| self.files[number].entry.clone()).collect();
            let (manifest, bytes) =
                Manifest::write(self.new_url(io, "metadata", "avro"), &self.metadata, added_in, &files)?;
            io.store.put(&manifest.path, bytes).await?;
            self.manifests.push((manifest, numbers));
        }
        let (list, manifests) =
            (self.new_url(io, "metadata", "avro"), Vec::from_iter(self.manifests.iter().map(|(it, _)| it)));
        io.store.put(&list, Manifest::write_list(&manifests, added_in)).await?;
        self.metadata.add_snapshot(added_in.0, list, summary);
        self.removed.clear();
        Ok(())
    }

    /// Removes the manifests that list a removed file or are too small. Returns the files of each manifest that must be written.
    fn regroup(&mut self) -> Vec<Vec<u32>> {
        let is_small = |numbers: &[u32]| numbers.len() < FILES_PER_MANIFEST / 2;
        let mut small: BTreeMap<_, usize> = BTreeMap::new();
        for (manifest, numbers) in &self.manifests {
            *small.entry((manifest.content, manifest.spec_id)).or_default() += usize::from(is_small(numbers));
        }
        let mut loose = std::mem::take(&mut self.added);
        self.manifests.retain(|(manifest, numbers)| {
            let is_merged =
                is_small(numbers) && small[&(manifest.content, manifest.spec_id)] >= SMALL_MANIFESTS;
            let is_kept = !is_merged && numbers.iter().all(|number| self.files.contains_key(number));
            loose.extend(numbers.iter().filter(|_| !is_kept));
            is_kept
        });
        let mut groups: BTreeMap<_, Vec<u32>> = BTreeMap::new();
        loose.sort_unstable();
        for (number, file) in
            loose.into_iter().filter_map(|number| Some((number, &self.files.get(&number)?.entry)))
        {
            groups.entry((file.content, file.partition.spec_id)).or_default().push(number);
        }
        groups.values().flat_map(|numbers| numbers.chunks(FILES_PER_MANIFEST)).map(<[u32]>::to_vec).collect()
    }

    fn summary(&self) -> BTreeMap<String, String> {
        let added: Vec<_> =
            self.added.iter().filter_map(|number| Some(self.files.get(number)?.entry.clone())).collect();
        let all: Vec<_> = self.files.values().map(|file| file.entry.clone()).collect();
        let operation = match added.iter().any(|file| file.content == Content::PositionDeletes) {
            _ if !self.removed.is_empty() => "replace",
            true => "overwrite",
            false => "append",
        };
        let mut summary = BTreeMap::from(
            [("operation", operation), ("total-equality-deletes", "0")]
                .map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        let mut count = |files: &[Arc<DataFile>], [of_data, of_deletes]: [&str; 2]| {
            let kinds = [
                (Content::Data, of_data, "data-files", "records"),
                (Content::PositionDeletes, of_deletes, "delete-files", "position-deletes"),
            ];
            for (content, prefix, files_key, rows_key) in kinds {
                let rows = files.iter().filter(|file| file.content == content).map(|file| file.rows);
                summary.insert(format!("{prefix}-{files_key}"), rows.clone().count().to_string());
                summary.insert(format!("{prefix}-{rows_key}"), rows.sum::<u64>().to_string());
            }
            summary.insert(
                format!("{of_deletes}-files-size"),
                files.iter().map(|file| file.bytes).sum::<u64>().to_string(),
            );
        };
        count(&added, ["added"; 2]);
        count(&all, ["total"; 2]);
        count(&self.removed, ["deleted", "removed"]);
        summary.retain(|key, value| value != "0" || key.starts_with("total"));
        summary
    }
}
