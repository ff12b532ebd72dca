//! One Iceberg table, as its writer knows it.
//!
//! It changes in memory as soon as a file is written, ahead of the commit. After any error it must be dropped, and loaded again from
//! the committed state.

mod index;
mod keys;
mod maintain;
mod rows;
mod snapshot;
#[cfg(test)]
mod tests;
mod warehouse;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ottla_base::clock::now_ms;
use ottla_config::topic::table::Term;
use ottla_tables::{Stored, Tenure};
use uuid::Uuid;

pub(crate) use index::{Index, Latest};
pub(crate) use keys::identities;
pub(crate) use rows::Source;
pub(crate) use warehouse::Store;
pub use warehouse::Warehouse;

use crate::columns::{Columns, Layout};
use crate::error::Result;
use crate::format::manifest::{Content, DataFile, Manifest};
use crate::format::metadata::Metadata;
use crate::format::schema::{Field, Primitive, Type};
use keys::Keys;
use warehouse::unreadable;

/// Every table begins with the columns of the record itself, and has no nulls in the first two.
const PARTITION_COLUMN: usize = 0;
const OFFSET_COLUMN: usize = 1;
const KEY_COLUMN: usize = 3;

/// Where a table's files go.
pub(crate) struct Io<'a> {
    pub(crate) store: &'a Store,
    pub(crate) tenure: &'a mut Tenure,
}

/// A file of the current snapshot, or of the next.
struct LiveFile {
    entry: Arc<DataFile>,
    /// When it was written or loaded.
    known_ms: i64,
    /// Whether it was closed for its size in memory, so that a merge would not make it larger.
    is_full: bool,
}

pub(crate) struct Table {
    pub(crate) metadata: Metadata,
    /// The URL of the last metadata file.
    metadata_file: Option<String>,
    /// Whether `metadata` differs from that file.
    is_changed: bool,
    pub(crate) columns: Columns,
    pub(crate) layout: Arc<Layout>,
    terms: Vec<Term>,
    /// By a number that is only known in memory.
    files: BTreeMap<u32, LiveFile>,
    next_number: u32,
    /// The manifests of the current snapshot, with the numbers of their files.
    manifests: Vec<(Manifest, Vec<u32>)>,
    /// The files that no manifest has yet.
    added: Vec<u32>,
    removed: Vec<Arc<DataFile>>,
    /// The ID of the next snapshot.
    next_snapshot: i64,
    /// Set in a table with one row for each key.
    keys: Option<Keys>,
    output: rows::Output,
}

fn snapshot_id() -> i64 {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    ((high ^ low) >> 1).cast_signed()
}

/// The columns of a position delete file.
fn delete_layout() -> Result<Layout> {
    let field = |id, name, primitive| Field::new(id, name, true, Type::Primitive(primitive));
    Layout::new(&[
        field(2_147_483_546, "file_path", Primitive::String),
        field(2_147_483_545, "pos", Primitive::Long),
    ])
}

impl Table {
    /// Creates a table in memory, with the columns of `source`.
    pub(crate) fn create(location: String, source: &Source) -> Result<Table> {
        let (mut metadata, mut columns) = (Metadata::new(location), Columns::default());
        columns.bind(&source.members)?;
        columns.store(&mut metadata);
        // Other programs must not delete its files.
        metadata.properties.insert("gc.enabled".to_owned(), "false".to_owned());
        Table::new(metadata, None)
    }

    fn new(metadata: Metadata, metadata_file: Option<String>) -> Result<Table> {
        let columns = Columns::of(&metadata)?;
        Ok(Table {
            is_changed: metadata_file.is_none(),
            layout: Layout::new(&columns.fields)?.into(),
            terms: Vec::new(),
            files: BTreeMap::new(),
            next_number: 0,
            manifests: Vec::new(),
            added: Vec::new(),
            removed: Vec::new(),
            next_snapshot: snapshot_id(),
            keys: None,
            output: rows::Output::default(),
            metadata,
            metadata_file,
            columns,
        })
    }

    pub(crate) async fn load(store: &Store, stored: &Stored) -> Result<Table> {
        let url = format!("{}{}", store.url, stored.metadata);
        let metadata = Metadata::parse(&store.get(&url).await?).map_err(unreadable(&url))?;
        let mut table = Table::new(metadata, Some(url))?;
        let Some(list) = table.metadata.snapshots.last().map(|it| it.manifest_list.clone()) else {
            return Ok(table);
        };
        for manifest in Manifest::read_list(&store.get(&list).await?).map_err(unreadable(&list))? {
            let files = manifest
                .read(&table.metadata, &store.get(&manifest.path).await?)
                .map_err(unreadable(&manifest.path))?;
            let numbers = files.into_iter().map(|file| table.insert(None, file)).collect();
            table.manifests.push((manifest, numbers));
        }
        Ok(table)
    }

    fn take_number(&mut self) -> u32 {
        self.next_number += 1;
        self.next_number
    }

    fn insert(&mut self, number: Option<u32>, file: DataFile) -> u32 {
        let number = number.unwrap_or_else(|| self.take_number());
        self.output.partitions.insert(file.partition.clone());
        self.files.insert(number, LiveFile { entry: file.into(), known_ms: now_ms(), is_full: false });
        number
    }

    fn files_with(&self, content: Content) -> impl Iterator<Item = (u32, &Arc<DataFile>)> {
        self.files
            .iter()
            .map(|(number, file)| (*number, &file.entry))
            .filter(move |(_, file)| file.content == content)
    }

    /// Returns the data files, with their numbers.
    pub(crate) fn data_files(&self) -> Vec<(u32, Arc<DataFile>)> {
        self.files_with(Content::Data).map(|(number, file)| (number, file.clone())).collect()
    }

    /// Returns whether a row of a data file is deleted.
    pub(crate) fn is_deleted(&self, file: u32, row: usize) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.is_deleted(file, row))
    }

    fn deleted_rows(&self, file: u32) -> u64 {
        self.keys.as_ref().and_then(|keys| keys.deleted.get(&file)).map_or(0, |deleted| deleted.count)
    }

    fn live_rows(&self) -> u64 {
        self.files_with(Content::Data).map(|(number, file)| file.rows - self.deleted_rows(number)).sum()
    }

    /// Returns whether no row was ever added.
    pub(crate) fn is_new(&self) -> bool {
        self.metadata.snapshots.is_empty() && self.files.is_empty() && self.output.is_empty()
    }

    /// Returns the layout of the columns that identify a record.
    pub(crate) fn identity_layout(&self) -> Result<Layout> {
        Layout::new(&self.columns.fields[..=KEY_COLUMN])
    }

    /// Keeps one row for each key from now on. It reads the delete files, and [`Table::load_keys`] must follow for each data file.
    pub(crate) async fn begin_keys(&mut self, store: &Store, dir: &Path) -> Result<()> {
        let mut keys = Keys::new(dir, self.live_rows())?;
        let data: foldhash::HashMap<_, _> = self
            .files_with(Content::Data)
            .map(|(number, file)| (file.path.as_bytes(), (number, file.rows)))
            .collect();
        let layout = delete_layout()?;
        for file in
            self.files_with(Content::PositionDeletes).map(|(_, file)| file.clone()).collect::<Vec<_>>()
        {
            let mut scan = store.scan(&file, &layout).await?;
            while let Some((_, batch)) = scan.next().await? {
                for index in 0..batch.rows {
                    let (path, row) =
                        (batch.columns[0].values.bytes(index), batch.columns[1].values.integer(index));
                    // A delete file may outlive some of its data files.
                    if let Some((number, _)) = data.get(path).filter(|(_, rows)| row.cast_unsigned() < *rows)
                    {
                        keys.deleted.entry(*number).or_default().insert(row as u32);
                    }
                }
            }
        }
        self.keys = Some(keys);
        Ok(())
    }

    pub(crate) async fn load_keys(
        &mut self,
        store: &Store,
        (number, file): &(u32, Arc<DataFile>),
    ) -> Result<()> {
        let layout = self.identity_layout()?;
        let mut scan = store.scan(file, &layout).await?;
        while let Some((first, batch)) = scan.next().await? {
            self.keys.iter_mut().try_for_each(|keys| keys.load(&batch, (*number, first as u32)))?;
        }
        Ok(())
    }

    /// Returns whether most keys of the index are deleted ones, which a new index would not have.
    pub(crate) fn has_stale_keys(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.len() > 2 * self.live_rows() + 4_000_000)
    }

    /// Deletes a key's rows before `offset`, in a table with one row for each key.
    pub(crate) fn remove_key(&mut self, partition: i32, key: &[u8], offset: i64) -> Result<()> {
        self.keys.iter_mut().try_for_each(|keys| keys.remove(partition, key, offset))
    }

    fn new_url(&self, io: &mut Io<'_>, folder: &str, extension: &str) -> String {
        format!(
            "{}/{folder}/{}",
            self.metadata.location,
            io.tenure.name_file(&format!("{}.{extension}", Uuid::new_v4().simple()))
        )
    }
}
