//! Adds rows to a table, and writes them to data files within a fixed amount of memory.
//!
//! Rows wait in one buffer for each partition. When the buffers are full, the largest become row groups. Only one file is open, so a
//! backlog of many partitions gives small files, which are merged later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use foldhash::HashMap;
use ottla_config::topic::table::{Term, Transform};
use ottla_schemas::rows::{Cell, Member, Row};

use super::keys::Position;
use super::{Io, Table, delete_layout};
use crate::columns::{Batch, FileWriter, Layout, Shredder};
use crate::error::Result;
use crate::format::manifest::{Content, DataFile};
use crate::format::partition::{self, Partition, Value};
use crate::format::schema::{Primitive, Type};

const BUFFER_BYTES: usize = 12 << 20;
/// A file ends with the row group that makes it this large.
pub(super) const FILE_BYTES: usize = 32 << 20;
/// The rows of a delete file's row group, and of the whole file.
const DELETES_PER_GROUP: usize = 1 << 15;
pub(super) const DELETES_PER_FILE: usize = 1 << 21;
const MAX_WRITERS: usize = 256;
/// Each partition has at least one file, whose entry is kept in memory.
const MAX_PARTITIONS: usize = 200_000;

/// The members of the rows of one schema. The first ones are those of the record itself.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) id: u64,
    pub(crate) members: Vec<Member>,
}

impl Source {
    pub(crate) fn new(members: Vec<Member>) -> Arc<Source> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Arc::new(Source { id: NEXT.fetch_add(1, Ordering::Relaxed), members })
    }
}

/// How the rows of one source are written with the current columns and spec.
struct Writer {
    shredder: Shredder,
    /// For each field of the spec: the member that has its column, its transform, and the column's type.
    terms: Vec<(Option<usize>, Transform, Primitive)>,
}

struct OpenFile {
    partition: Partition,
    number: u32,
    writer: FileWriter,
}

#[derive(Default)]
pub(super) struct Output {
    /// By the ID of the source. An error is the reason why its rows do not fit the table.
    writers: HashMap<u64, Result<Writer, String>>,
    /// The rows of each partition, and about their size.
    buffers: HashMap<Partition, (Batch, usize)>,
    bytes: usize,
    open: Option<OpenFile>,
    /// The partitions that have files.
    pub(super) partitions: foldhash::HashSet<Partition>,
    /// The partition of the last row.
    partition: Partition,
}

impl Output {
    pub(super) fn is_empty(&self) -> bool {
        self.buffers.is_empty() && self.open.is_none()
    }
}

impl Table {
    /// Returns the index and type of a term's column and the name of its transform, or why it does not apply.
    fn resolve(&self, term: &Term) -> Result<(usize, Primitive, String), String> {
        let index = self.columns.fields.iter().position(|field| field.name == term.column);
        let index = index.ok_or_else(|| {
            format!("the table is not partitioned by {term}, because it has no such column")
        })?;
        let ty = &self.columns.fields[index].ty;
        let applied = if let Type::Primitive(it) = ty {
            partition::name_of(term.transform, *it).map(|name| (index, *it, name))
        } else {
            None
        };
        applied.ok_or_else(|| {
            format!("the table is not partitioned by {term}, because that column is of type {}", ty.word())
        })
    }

    pub(crate) fn partitioning_warnings(&self) -> Vec<String> {
        self.terms.iter().filter_map(|term| self.resolve(term).err()).collect()
    }

    /// Partitions the rows that are added from now on.
    pub(crate) fn set_partitioning(&mut self, terms: Vec<Term>) {
        self.terms = terms;
        let resolved = self.terms.iter().filter_map(|term| self.resolve(term).ok());
        let fields: Vec<_> =
            resolved.map(|(index, _, transform)| (self.columns.fields[index].id, transform)).collect();
        self.is_changed |= self.metadata.set_partitioning(&fields);
        self.output.writers.clear();
    }

    /// Returns whether [`Table::prepare`] must be called before a row of this source is added.
    #[inline]
    pub(crate) fn needs_preparing(&self, source: &Source) -> bool {
        self.output.bytes > BUFFER_BYTES || !self.output.writers.contains_key(&source.id)
    }

    /// Makes room for a row, and adds the columns that its source needs.
    pub(crate) async fn prepare(&mut self, io: &mut Io<'_>, source: &Source) -> Result<()> {
        self.make_room(io).await?;
        if self.output.writers.contains_key(&source.id) {
            return Ok(());
        }
        let mut columns = self.columns.clone();
        let binding = columns.bind(&source.members);
        if binding.is_ok() && columns != self.columns {
            self.flush(io).await?;
            columns.store(&mut self.metadata);
            self.layout = Layout::new(&columns.fields)?.into();
            self.columns = columns;
            self.is_changed = true;
            self.set_partitioning(self.terms.clone());
        }
        let writer = binding.map(|binding| {
            let term = |term: &Term| {
                self.resolve(term).ok().map(|(index, ty, _)| (binding.member(index), term.transform, ty))
            };
            Writer {
                shredder: Shredder::new(&self.columns.fields, &binding),
                terms: self.terms.iter().filter_map(term).collect(),
            }
        });
        if self.output.writers.len() >= MAX_WRITERS {
            self.output.writers.clear();
        }
        self.output.writers.insert(source.id, writer);
        Ok(())
    }

    /// Adds the struct at the root of `row`. An error is the reason why this row cannot be added, and leaves the table usable.
    #[inline]
    pub(crate) fn add(&mut self, source: &Source, row: &Row) -> Result<(), String> {
        let Output { writers, buffers, bytes, partition, partitions, .. } = &mut self.output;
        let writer =
            writers.get(&source.id).expect("TABLE-9 a source is prepared").as_ref().map_err(String::clone)?;
        let Cell::Struct(first) = row.get(0) else { unreachable!("TABLE-10 a row is a struct") };
        partition.spec_id = self.metadata.default_spec_id;
        partition.values.clear();
        for (member, transform, ty) in &writer.terms {
            let value =
                member.map(|member| partition::apply(*transform, *ty, row, row.get(first as usize + member)));
            partition.values.push(value.unwrap_or(Ok(Value::Null))?);
        }
        let (batch, size) = match buffers.get_mut(partition) {
            Some(buffer) => buffer,
            None if partitions.len() >= MAX_PARTITIONS && !partitions.contains(partition) => {
                return Err(format!(
                    "the table has {MAX_PARTITIONS} partitions already; change ottla.iceberg.partition.by, and build it again"
                ));
            }
            None => new_buffer(buffers, bytes, partition, &self.layout),
        };
        let added = writer.shredder.append(row, batch)?;
        *size += added;
        *bytes += added;
        Ok(())
    }

    /// Adds rows that were read from a file with the current layout.
    pub(super) async fn add_batch(
        &mut self,
        io: &mut Io<'_>,
        partition: &Partition,
        rows: &Batch,
        is_kept: &[bool],
    ) -> Result<()> {
        let Output { buffers, bytes, .. } = &mut self.output;
        let (batch, size) = match buffers.get_mut(partition) {
            Some(buffer) => buffer,
            None => new_buffer(buffers, bytes, partition, &self.layout),
        };
        batch.extend(rows, is_kept);
        *bytes = *bytes - *size + batch.memory();
        *size = batch.memory();
        // The next rows may be as many.
        if *bytes + rows.memory() > BUFFER_BYTES { self.spill(io, 0).await } else { Ok(()) }
    }

    async fn make_room(&mut self, io: &mut Io<'_>) -> Result<()> {
        if self.output.bytes > BUFFER_BYTES { self.spill(io, BUFFER_BYTES / 2).await } else { Ok(()) }
    }

    /// Writes the largest buffers, until the others have at most this size.
    async fn spill(&mut self, io: &mut Io<'_>, keep: usize) -> Result<()> {
        let open = self.output.open.as_ref().map(|open| &open.partition);
        let mut order: Vec<_> =
            self.output.buffers.iter().map(|(it, (_, size))| (Some(it) == open, *size, it.clone())).collect();
        order.sort_unstable();
        while let Some((_, size, partition)) = order.pop().filter(|_| self.output.bytes > keep) {
            self.output.bytes -= size;
            if let Some((batch, _)) = self.output.buffers.remove(&partition) {
                self.write_group(io, partition, batch).await?;
            }
        }
        Ok(())
    }

    async fn write_group(&mut self, io: &mut Io<'_>, partition: Partition, mut batch: Batch) -> Result<()> {
        if self.output.open.as_ref().is_some_and(|open| open.partition != partition) {
            self.close_file(io).await?;
        }
        let mut open = match self.output.open.take() {
            Some(open) => open,
            None => OpenFile {
                partition,
                number: self.take_number(),
                writer: FileWriter::new(self.layout.clone())?,
            },
        };
        if let Some(keys) = &mut self.keys {
            let is_kept = keys.add(&batch, (open.number, open.writer.rows as u32))?;
            if is_kept.contains(&false) {
                let all = std::mem::replace(&mut batch, Batch::new(&self.layout));
                batch.extend(&all, &is_kept);
            }
        }
        if batch.rows > 0 {
            open.writer.write(batch)?;
        }
        // The footer grows with every row group, however well its rows compress.
        let is_full = open.writer.bytes() >= FILE_BYTES || open.writer.footer_bytes() >= FILE_BYTES / 4;
        let number = self.output.open.insert(open).number;
        if is_full {
            self.close_file(io).await?;
            self.files.entry(number).and_modify(|file| file.is_full = true);
        }
        Ok(())
    }

    async fn close_file(&mut self, io: &mut Io<'_>) -> Result<()> {
        match self.output.open.take().filter(|open| open.writer.rows > 0) {
            Some(open) => self.upload(io, Content::Data, open).await,
            None => Ok(()),
        }
    }

    async fn upload(
        &mut self,
        io: &mut Io<'_>,
        content: Content,
        OpenFile { partition, number, writer }: OpenFile,
    ) -> Result<()> {
        let (path, rows) = (self.new_url(io, "data", "parquet"), writer.rows);
        let (bytes, metrics) = writer.finish()?;
        let added_in = (self.next_snapshot, self.metadata.last_sequence_number + 1);
        let file = DataFile { content, path, partition, rows, bytes: bytes.len() as u64, metrics, added_in };
        io.store.put(&file.path, bytes).await?;
        self.insert(Some(number), file);
        self.added.push(number);
        Ok(())
    }

    /// Writes all rows and deletions that are only in memory.
    pub(crate) async fn flush(&mut self, io: &mut Io<'_>) -> Result<()> {
        self.spill(io, 0).await?;
        self.close_file(io).await?;
        self.output.buffers.shrink_to_fit();
        let unwritten = self.keys.as_mut().map(|keys| std::mem::take(&mut keys.unwritten));
        self.write_deletes(io, unwritten.unwrap_or_default()).await
    }

    /// A delete file applies to one partition, and is sorted by path and position.
    pub(super) async fn write_deletes(&mut self, io: &mut Io<'_>, positions: Vec<Position>) -> Result<()> {
        let mut by_file: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        positions.into_iter().for_each(|(file, row)| by_file.entry(file).or_default().push(row));
        let mut files: Vec<_> =
            by_file.into_iter().map(|(number, rows)| (self.files[&number].entry.clone(), rows)).collect();
        files.iter_mut().for_each(|(_, rows)| rows.sort_unstable());
        files.sort_unstable_by(|(one, _), (other, _)| {
            (&one.partition, &one.path).cmp(&(&other.partition, &other.path))
        });
        let layout = Arc::new(delete_layout()?);
        let mut start = 0;
        while let Some((first, _)) = files.get(start) {
            let count = files[start..].partition_point(|(file, _)| file.partition == first.partition);
            let writer = encode_deletes(&layout, &files[start..start + count])?;
            let file = OpenFile { partition: first.partition.clone(), number: self.take_number(), writer };
            self.upload(io, Content::PositionDeletes, file).await?;
            start += count;
        }
        Ok(())
    }
}

fn new_buffer<'a>(
    buffers: &'a mut HashMap<Partition, (Batch, usize)>,
    bytes: &mut usize,
    partition: &Partition,
    layout: &Layout,
) -> &'a mut (Batch, usize) {
    let batch = Batch::new(layout);
    let size = 2 * batch.memory();
    *bytes += size;
    buffers.entry(partition.clone()).or_insert((batch, size))
}

fn encode_deletes(layout: &Arc<Layout>, files: &[(Arc<DataFile>, Vec<u32>)]) -> Result<FileWriter> {
    let (mut writer, mut batch) = (FileWriter::new(layout.clone())?, Batch::new(layout));
    for (file, row) in files.iter().flat_map(|(file, rows)| rows.iter().map(move |row| (file, *row))) {
        if batch.rows == DELETES_PER_GROUP {
            writer.write(std::mem::replace(&mut batch, Batch::new(layout)))?;
        }
        batch.columns[0].begin_value().push_bytes(file.path.as_bytes());
        batch.columns[1].begin_value().push_integer(row.into());
        batch.rows += 1;
    }
    writer.write(batch).map(|()| writer)
}
