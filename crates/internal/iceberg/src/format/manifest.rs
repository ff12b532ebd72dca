//! Manifests, which list files, and a snapshot's list of manifests.

use std::sync::Arc;

use serde_json::{Value as Json, json};

use super::avro::{self, Reader, Writer};
use super::metadata::Metadata;
use super::partition::{Partition, Spec, Value};
use super::schema::Primitive;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Content {
    Data,
    PositionDeletes,
}

impl Content {
    fn read(reader: &mut Reader<'_>) -> Result<Content, &'static str> {
        [Content::Data, Content::PositionDeletes]
            .get(reader.number::<usize>()?)
            .copied()
            .ok_or("it has an unknown content")
    }
}

/// What lets a reader skip a file for a condition on one column.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ColumnMetrics {
    pub(crate) id: i32,
    pub(crate) values: i64,
    pub(crate) nulls: i64,
    /// The lowest and the highest value, in the format's binary form.
    pub(crate) bounds: Option<[Vec<u8>; 2]>,
}

/// Encodes the end of a file's entry.
pub(crate) fn encode_metrics(columns: &[ColumnMetrics]) -> Box<[u8]> {
    let mut out = Writer::default();
    out.long(1).items(columns, |out, it| _ = out.long(it.id).long(it.values));
    out.long(1).items(columns, |out, it| _ = out.long(it.id).long(it.nulls));
    let bounded: Vec<_> = columns.iter().filter_map(|it| Some((it.id, it.bounds.as_ref()?))).collect();
    for side in 0..2 {
        out.long(1).items(&bounded, |out, (id, bounds)| _ = out.long(*id).bytes(&bounds[side]));
    }
    out.0.into()
}

/// A manifest's entry for a Parquet file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DataFile {
    pub(crate) content: Content,
    /// Its URL.
    pub(crate) path: String,
    pub(crate) partition: Partition,
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    /// From [`encode_metrics`].
    pub(crate) metrics: Box<[u8]>,
    /// The ID and the sequence number of the snapshot that has added it.
    pub(crate) added_in: (i64, i64),
}

/// A manifest list's entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// Its URL.
    pub(crate) path: String,
    pub(crate) bytes: u64,
    pub(crate) spec_id: i32,
    pub(crate) content: Content,
    /// As for a [`DataFile`].
    added_in: (i64, i64),
    min_sequence_number: i64,
    /// The numbers of the added files and of the others, and then of their rows.
    counts: [i64; 4],
}

fn field(id: i32, name: &str, ty: impl Into<Json>) -> Json {
    json!({"name": name, "type": ty.into(), "field-id": id})
}

fn optional(id: i32, name: &str, ty: impl Into<Json>) -> Json {
    json!({"name": name, "type": ["null", ty.into()], "default": null, "field-id": id})
}

fn record(name: &str, fields: Vec<Json>) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

fn by_column(id: i32, name: &str, key_id: i32, value: &str) -> Json {
    let entry = record(
        &format!("k{key_id}_v{}", key_id + 1),
        vec![field(key_id, "key", "int"), field(key_id + 1, "value", value)],
    );
    optional(id, name, json!({"type": "array", "items": entry, "logicalType": "map"}))
}

/// Returns a spec, and the type of each of its values.
fn spec_of(metadata: &Metadata, spec_id: i32) -> Result<(&Spec, Vec<Primitive>), &'static str> {
    let spec = metadata.spec(spec_id).ok_or("its partition spec is unknown")?;
    let types = spec.fields.iter().map(|it| Some(it.result(metadata.schema().primitive(it.source_id)?)));
    Ok((spec, types.collect::<Option<_>>().ok_or("a column of its partition spec is unknown")?))
}

fn entry_schema(spec: &Spec, types: &[Primitive]) -> Json {
    let partition = spec.fields.iter().zip(types).map(|(it, ty)| match ty {
        Primitive::Date => optional(it.field_id, &it.name, json!({"type": "int", "logicalType": "date"})),
        other => optional(it.field_id, &it.name, other.to_string()),
    });
    let data_file = vec![
        field(134, "content", "int"),
        field(100, "file_path", "string"),
        field(101, "file_format", "string"),
        field(102, "partition", record("r102", partition.collect())),
        field(103, "record_count", "long"),
        field(104, "file_size_in_bytes", "long"),
        by_column(109, "value_counts", 119, "long"),
        by_column(110, "null_value_counts", 121, "long"),
        by_column(125, "lower_bounds", 126, "bytes"),
        by_column(128, "upper_bounds", 129, "bytes"),
    ];
    let entry = vec![
        field(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        field(2, "data_file", record("r2", data_file)),
    ];
    record("manifest_entry", entry)
}

impl Manifest {
    /// Encodes the manifest of the snapshot `added_in`. There is at least one file, and all have the same content and spec.
    pub(crate) fn write(
        path: String,
        metadata: &Metadata,
        added_in: (i64, i64),
        files: &[Arc<DataFile>],
    ) -> Result<(Manifest, Vec<u8>), &'static str> {
        let (content, spec_id) = (files[0].content, files[0].partition.spec_id);
        let (spec, types) = spec_of(metadata, spec_id)?;
        let header = [
            ("schema", json!(metadata.schema()).to_string()),
            ("schema-id", metadata.schema().schema_id.to_string()),
            ("partition-spec", json!(spec.fields).to_string()),
            ("partition-spec-id", spec_id.to_string()),
            ("format-version", "2".to_owned()),
            ("content", if content == Content::Data { "data" } else { "deletes" }.to_owned()),
        ];
        let bytes = avro::write_file(&entry_schema(spec, &types), &header, files, |out, file| {
            let (snapshot_id, sequence_number) = file.added_in;
            out.long(file.added_in == added_in).long(1).long(snapshot_id);
            out.long(1).long(sequence_number).long(1).long(sequence_number);
            out.long(content as i64).bytes(&file.path).bytes("PARQUET");
            for value in &file.partition.values {
                match value {
                    Value::Null => out.long(0),
                    Value::Integer(number) => out.long(1).long(*number),
                    Value::Text(text) => out.long(1).bytes(text),
                };
            }
            out.long(file.rows as i64).long(file.bytes as i64).0.extend(&file.metrics);
        });
        let mut counts = [0; 4];
        for file in files {
            let side = usize::from(file.added_in != added_in);
            counts[side] += 1;
            counts[side + 2] += file.rows as i64;
        }
        let min_sequence_number = files.iter().fold(added_in.1, |lowest, file| lowest.min(file.added_in.1));
        Ok((
            Manifest {
                path,
                bytes: bytes.len() as u64,
                spec_id,
                content,
                added_in,
                min_sequence_number,
                counts,
            },
            bytes,
        ))
    }

    /// Decodes this manifest's file.
    pub(crate) fn read(&self, metadata: &Metadata, bytes: &[u8]) -> Result<Vec<DataFile>, &'static str> {
        let (_, types) = spec_of(metadata, self.spec_id)?;
        let files = avro::read_file(bytes, |entry| {
            let mut numbers = [0; 7];
            numbers.iter_mut().try_for_each(|number| entry.long().map(|read| *number = read))?;
            let (content, path, _format) = (Content::read(entry)?, entry.text()?.to_owned(), entry.text()?);
            let value = |ty: &Primitive| match (entry.long()?, ty) {
                (0, _) => Ok(Value::Null),
                (_, Primitive::String) => entry.bytes().map(|text| Value::Text(text.into())),
                _ => entry.long().map(Value::Integer),
            };
            let partition = Partition {
                spec_id: self.spec_id,
                values: types.iter().map(value).collect::<Result<_, _>>()?,
            };
            let (rows, bytes) = (entry.number()?, entry.number()?);
            Ok(DataFile {
                content,
                path,
                partition,
                rows,
                bytes,
                metrics: entry.0.into(),
                added_in: (numbers[2], numbers[4]),
            })
        })?;
        if files.len() as i64 == self.counts[0] + self.counts[1] {
            Ok(files)
        } else {
            Err("entries are missing")
        }
    }

    pub(crate) fn write_list(manifests: &[&Manifest], (snapshot_id, sequence_number): (i64, i64)) -> Vec<u8> {
        let fields = [
            (500, "manifest_path", "string"),
            (501, "manifest_length", "long"),
            (502, "partition_spec_id", "int"),
            (517, "content", "int"),
            (515, "sequence_number", "long"),
            (516, "min_sequence_number", "long"),
            (503, "added_snapshot_id", "long"),
            (504, "added_files_count", "int"),
            (505, "existing_files_count", "int"),
            (506, "deleted_files_count", "int"),
            (512, "added_rows_count", "long"),
            (513, "existing_rows_count", "long"),
            (514, "deleted_rows_count", "long"),
        ];
        let schema = record("manifest_file", fields.map(|(id, name, ty)| field(id, name, ty)).into());
        let header = [
            ("snapshot-id", snapshot_id.to_string()),
            ("sequence-number", sequence_number.to_string()),
            ("format-version", "2".to_owned()),
        ];
        avro::write_file(&schema, &header, manifests, |out, it| {
            out.bytes(&it.path).long(it.bytes as i64).long(it.spec_id).long(it.content as i64);
            out.long(it.added_in.1).long(it.min_sequence_number).long(it.added_in.0);
            it.counts.chunks(2).for_each(|counts| _ = out.long(counts[0]).long(counts[1]).long(0));
        })
    }

    pub(crate) fn read_list(bytes: &[u8]) -> Result<Vec<Manifest>, &'static str> {
        avro::read_file(bytes, |entry| {
            let (path, bytes, spec_id, content) =
                (entry.text()?.to_owned(), entry.number()?, entry.number()?, Content::read(entry)?);
            let mut numbers = [0; 9];
            numbers.iter_mut().try_for_each(|number| entry.long().map(|read| *number = read))?;
            let [
                sequence_number,
                min_sequence_number,
                snapshot_id,
                added,
                existing,
                _,
                added_rows,
                existing_rows,
                _,
            ] = numbers;
            let (added_in, counts) =
                ((snapshot_id, sequence_number), [added, existing, added_rows, existing_rows]);
            Ok(Manifest { path, bytes, spec_id, content, added_in, min_sequence_number, counts })
        })
    }
}
