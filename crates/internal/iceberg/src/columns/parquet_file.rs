//! Writes batches as Parquet's row groups, and reads them back with the columns of any later version of the table.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use foldhash::HashMap;
use parquet::basic::{Compression, ZstdLevel};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::file::statistics::Statistics;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::SchemaDescriptor;

use super::batch::{Batch, Column, Values};
use super::layout::{Layout, Leaf};
use crate::error::Result;
use crate::format::manifest::{ColumnMetrics, encode_metrics};
use crate::format::schema::Primitive;

/// The end of a file that is read first. It usually has the whole footer.
pub(crate) const TAIL_BYTES: usize = 256 << 10;
/// The number of columns that a manifest has bounds for.
const BOUNDED_COLUMNS: usize = 32;
/// A column with more distinct values than this size is not worth a dictionary.
const DICTIONARY_BYTES: usize = 32 << 10;
/// The entries that are converted for the library at a time.
const CHUNK: usize = 4_096;

pub(crate) struct FileWriter {
    writer: SerializedFileWriter<Vec<u8>>,
    layout: Arc<Layout>,
    pub(crate) rows: u64,
}

impl FileWriter {
    pub(crate) fn new(layout: Arc<Layout>) -> Result<FileWriter> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
            .set_dictionary_page_size_limit(DICTIONARY_BYTES)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true);
        // A NaN is in no range, so DuckDB would skip a row group that has one for a condition that it meets.
        for (column, leaf) in
            SchemaDescriptor::new(layout.schema.clone()).columns().iter().zip(&layout.leaves)
        {
            if matches!(leaf.primitive, Primitive::Float | Primitive::Double) {
                properties =
                    properties.set_column_statistics_enabled(column.path().clone(), EnabledStatistics::None);
            }
        }
        Ok(FileWriter {
            writer: SerializedFileWriter::new(Vec::new(), layout.schema.clone(), properties.build().into())?,
            layout,
            rows: 0,
        })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.writer.bytes_written()
    }

    /// Returns about how much memory the description of the row groups takes.
    pub(crate) fn footer_bytes(&self) -> usize {
        self.writer.flushed_row_groups().len() * self.layout.leaves.len() * 1_024
    }

    pub(crate) fn write(&mut self, batch: Batch) -> Result<()> {
        let mut group = self.writer.next_row_group()?;
        for column in batch.columns {
            let mut writer = group.next_column()?.expect("TABLE-8 a batch has the layout of its file");
            write_column(writer.untyped(), column)?;
            writer.close()?;
        }
        group.close()?;
        self.rows += batch.rows as u64;
        Ok(())
    }

    /// Returns the file, and the metrics for its manifest.
    pub(crate) fn finish(mut self) -> Result<(Bytes, Box<[u8]>)> {
        let footer = self.writer.finish()?;
        let plain = self.layout.leaves.iter().enumerate().filter(|(_, leaf)| leaf.levels.repetition == 0);
        let metrics: Vec<_> =
            plain.filter_map(|(index, leaf)| metrics(&footer, index, leaf)).take(BOUNDED_COLUMNS).collect();
        Ok((std::mem::take(self.writer.inner_mut()).into(), encode_metrics(&metrics)))
    }
}

fn write_column(writer: &mut ColumnWriter<'_>, mut column: Column) -> Result<()> {
    let values = std::mem::replace(&mut column.values, Values::Integers(Vec::new()));
    match (writer, values) {
        (ColumnWriter::BoolColumnWriter(writer), Values::Integers(all)) => {
            write_values(writer, &column, |at| all[at] != 0)
        }
        (ColumnWriter::Int32ColumnWriter(writer), Values::Integers(all)) => {
            write_values(writer, &column, |at| all[at] as i32)
        }
        (ColumnWriter::Int64ColumnWriter(writer), Values::Integers(all)) => {
            write_values(writer, &column, |at| all[at])
        }
        (ColumnWriter::FloatColumnWriter(writer), Values::Floats(all)) => {
            write_values(writer, &column, |at| all[at] as f32)
        }
        (ColumnWriter::DoubleColumnWriter(writer), Values::Floats(all)) => {
            write_values(writer, &column, |at| all[at])
        }
        (writer, Values::Bytes(bytes, ends)) => {
            let (mut rest, mut start) = (Bytes::from(bytes), 0);
            let mut next = |at: usize| {
                ByteArray::from(rest.split_to((ends[at] - std::mem::replace(&mut start, ends[at])) as usize))
            };
            match writer {
                ColumnWriter::ByteArrayColumnWriter(writer) => write_values(writer, &column, next),
                ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                    write_values(writer, &column, |at| next(at).into())
                }
                _ => unreachable!("TABLE-8 a batch has the layout of its file"),
            }
        }
        _ => unreachable!("TABLE-8 a batch has the layout of its file"),
    }
}

/// `value` is called for each index in order.
fn write_values<T: DataType>(
    writer: &mut ColumnWriterImpl<'_, T>,
    column: &Column,
    mut value: impl FnMut(usize) -> T::T,
) -> Result<()> {
    let Column { levels, definitions, repetitions, .. } = column;
    let (mut start, mut written, mut values) = (0, 0, Vec::new());
    while start < definitions.len() {
        let mut end = definitions.len().min(start + CHUNK);
        // The library needs whole rows.
        end += repetitions.iter().skip(end).take_while(|repetition| **repetition > 0).count();
        let count =
            definitions[start..end].iter().filter(|definition| **definition == levels.definition).count();
        values.clear();
        values.extend((written..written + count).map(&mut value));
        writer.write_batch(
            &values,
            (levels.definition > 0).then(|| &definitions[start..end]),
            repetitions.get(start..end),
        )?;
        start = end;
        written += count;
    }
    Ok(())
}

/// Combines the statistics of all row groups.
fn metrics(footer: &ParquetMetaData, index: usize, leaf: &Leaf) -> Option<ColumnMetrics> {
    if matches!(
        leaf.primitive,
        Primitive::Boolean | Primitive::Float | Primitive::Double | Primitive::Decimal(..)
    ) {
        return None;
    }
    let mut metrics = ColumnMetrics { id: leaf.id, ..ColumnMetrics::default() };
    // Each with the number by which it sorts, if it is one.
    let mut extremes: Vec<(i64, &[u8])> = Vec::new();
    for chunk in footer.row_groups().iter().map(|group| group.column(index)) {
        let statistics = chunk.statistics()?;
        let nulls = statistics.null_count_opt()? as i64;
        metrics.values += chunk.num_values();
        metrics.nulls += nulls;
        let numbers = match statistics {
            _ if nulls == chunk.num_values() => continue,
            Statistics::Int32(it) => [*it.min_opt()?, *it.max_opt()?].map(i64::from),
            Statistics::Int64(it) => [*it.min_opt()?, *it.max_opt()?],
            _ => [0; 2],
        };
        extremes.extend(numbers.into_iter().zip([statistics.min_bytes_opt()?, statistics.max_bytes_opt()?]));
    }
    let bounds = extremes.iter().min().zip(extremes.iter().max()).map(|(min, max)| [min.1, max.1]);
    // The library shortens a maximum only if it can round it up.
    metrics.bounds = bounds.filter(|[_, max]| max.len() <= 64).map(|bounds| bounds.map(<[u8]>::to_vec));
    Some(metrics)
}

/// A part of a file.
struct Window {
    start: u64,
    bytes: Bytes,
}

impl Length for Window {
    fn len(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl ChunkReader for Window {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        Ok(self.get_bytes(start, self.len().saturating_sub(start) as usize)?.reader())
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        self.bytes.get_bytes(
            start
                .checked_sub(self.start)
                .ok_or_else(|| ParquetError::EOF("a page is outside its column".into()))?,
            length,
        )
    }
}

/// Reads a file in parts, which the caller fetches.
pub(crate) struct FileReader {
    footer: ParquetMetaData,
    /// The index of each field ID's column.
    columns: HashMap<i32, usize>,
}

impl FileReader {
    /// Returns how much of a file's end [`FileReader::new`] needs, given some of it.
    pub(crate) fn footer_bytes(tail: &[u8]) -> Result<usize> {
        let length =
            tail.strip_suffix(b"PAR1").and_then(<[u8]>::last_chunk).ok_or("it is not a Parquet file")?;
        Ok(u32::from_le_bytes(*length) as usize + 8)
    }

    pub(crate) fn new(tail: &[u8]) -> Result<FileReader> {
        let start =
            tail.len().checked_sub(FileReader::footer_bytes(tail)?).ok_or("its footer is truncated")?;
        let footer = ParquetMetaDataReader::decode_metadata(&tail[start..tail.len() - 8])?;
        let infos = footer
            .file_metadata()
            .schema_descr()
            .columns()
            .iter()
            .map(|column| column.self_type().get_basic_info());
        let columns = infos
            .zip(0..)
            .filter(|(info, _)| info.has_id())
            .map(|(info, index)| (info.id(), index))
            .collect();
        Ok(FileReader { footer, columns })
    }

    pub(crate) fn groups(&self) -> usize {
        self.footer.num_row_groups()
    }

    fn chunk(&self, group: usize, leaf: &Leaf) -> Option<&ColumnChunkMetaData> {
        self.columns.get(&leaf.id).map(|index| self.footer.row_group(group).column(*index))
    }

    /// Returns the bytes that [`FileReader::read`] needs.
    pub(crate) fn range(&self, group: usize, layout: &Layout) -> Range<usize> {
        let ranges = layout
            .leaves
            .iter()
            .filter_map(|leaf| self.chunk(group, leaf))
            .map(ColumnChunkMetaData::byte_range);
        let ranges = ranges.map(|(start, length)| start as usize..start.saturating_add(length) as usize);
        ranges.reduce(|all, one| all.start.min(one.start)..all.end.max(one.end)).unwrap_or_default()
    }

    pub(crate) fn read(&self, group: usize, layout: &Layout, bytes: Bytes) -> Result<Batch> {
        let window = Arc::new(Window { start: self.range(group, layout).start as u64, bytes });
        let mut batch = Batch::new(layout);
        batch.rows = self.footer.row_group(group).num_rows() as usize;
        let mut last_read = None;
        for (index, leaf) in layout.leaves.iter().enumerate() {
            let (before, column) = batch.columns.split_at_mut(index);
            if let Some(chunk) = self.chunk(group, leaf) {
                let pages = SerializedPageReader::new(window.clone(), chunk, batch.rows, None)?;
                read_column(
                    get_column_reader(chunk.column_descr_ptr(), Box::new(pages)),
                    batch.rows,
                    &mut column[0],
                )?;
                last_read = Some(index);
            } else {
                let sibling = last_read.ok_or("it lacks the table's first column")?;
                fill_with_nulls((leaf, &mut column[0]), (&layout.leaves[sibling], &before[sibling]));
            }
        }
        Ok(batch)
    }
}

/// Fills a column that was added after the file was written. A new field is the last of its struct, so the nearest earlier column of
/// the file shows where that struct is present.
fn fill_with_nulls((leaf, column): (&Leaf, &mut Column), (sibling, known): (&Leaf, &Column)) {
    let shared = leaf.ancestors.iter().zip(&sibling.ancestors).take_while(|(one, other)| one == other).last();
    let shared = shared.map(|((_, levels), _)| *levels).unwrap_or_default();
    for entry in known.entries().filter(|entry| entry.levels.repetition <= shared.repetition) {
        column.push_levels(entry.levels.definition.min(shared.definition), entry.levels.repetition);
    }
}

fn read_column(reader: ColumnReader, rows: usize, column: &mut Column) -> Result<()> {
    let is = |values: &Values| std::mem::discriminant(values) == std::mem::discriminant(&column.values);
    let (integers, floats) = (is(&Values::Integers(Vec::new())), is(&Values::Floats(Vec::new())));
    match reader {
        ColumnReader::BoolColumnReader(it) if integers => {
            read_values(it, rows, column, |to, value| to.push_integer(value.into()))
        }
        ColumnReader::Int32ColumnReader(it) if integers => {
            read_values(it, rows, column, |to, value| to.push_integer(value.into()))
        }
        ColumnReader::Int64ColumnReader(it) if integers => {
            read_values(it, rows, column, Values::push_integer)
        }
        ColumnReader::FloatColumnReader(it) if floats => {
            read_values(it, rows, column, |to, value| to.push_float(value.into()))
        }
        ColumnReader::DoubleColumnReader(it) if floats => read_values(it, rows, column, Values::push_float),
        ColumnReader::ByteArrayColumnReader(it) if !integers && !floats => {
            read_values(it, rows, column, |to, value| to.push_bytes(value.data()))
        }
        ColumnReader::FixedLenByteArrayColumnReader(it) if !integers && !floats => {
            read_values(it, rows, column, |to, value| to.push_bytes(value.data()))
        }
        _ => Err("a column has another type than the table's".into()),
    }
}

fn read_values<T: DataType>(
    mut reader: ColumnReaderImpl<T>,
    rows: usize,
    column: &mut Column,
    push: impl Fn(&mut Values, T::T),
) -> Result<()> {
    let (mut values, mut left) = (Vec::new(), rows);
    while left > 0 {
        let (read, ..) = reader.read_records(
            left.min(CHUNK),
            Some(&mut column.definitions),
            Some(&mut column.repetitions),
            &mut values,
        )?;
        if read == 0 {
            return Err("a column has too few rows".into());
        }
        left -= read;
        values.drain(..).for_each(|value| push(&mut column.values, value));
    }
    if column.levels.definition == 0 {
        column.definitions.resize(rows, 0);
    }
    Ok(())
}
