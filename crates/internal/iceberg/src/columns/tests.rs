//! Tests of binding schemas to columns, and of the way from a record through Parquet and back.

use std::sync::Arc;

use ottla_schemas::rows::{Row, RowDecoder, Shape};
use ottla_schemas::{Format, Schema};
use serde_json::json;

use super::batch::Values;
use super::evolve::Binding;
use super::*;
use crate::format::schema::Field;

struct Version(Arc<Schema>, RowDecoder);

fn version(format: Format, text: &str) -> Version {
    let schema = Arc::new(Schema::parse(format, text, &[]).unwrap());
    Version(schema.clone(), RowDecoder::new(schema, 0))
}

fn avro(fields: serde_json::Value) -> Version {
    version(Format::Avro, &json!({"type": "record", "name": "R", "fields": fields}).to_string())
}

impl Version {
    fn bind(&self, columns: &mut Columns) -> Binding {
        let Shape::Struct(members) = self.1.shape() else { panic!("{:?}", self.1) };
        columns.bind(members).unwrap()
    }

    fn batch(&self, columns: &mut Columns, values: &[&str]) -> Batch {
        let binding = self.bind(columns);
        let (mut batch, mut row) = (Batch::new(&Layout::new(&columns.fields).unwrap()), Row::default());
        for value in values {
            let payload = self.0.encode(value).unwrap();
            row.reset(payload.len());
            self.1.decode(self.0.split_message(&payload).unwrap().1, &mut row, 0).unwrap();
            Shredder::new(&columns.fields, &binding).append(&row, &mut batch).unwrap();
        }
        batch
    }
}

fn describe(fields: &[Field]) -> String {
    let field = |it: &Field| match it.ty.children() {
        [] => format!("{} {} {}", it.id, it.name, it.ty.word()),
        children => format!("{} {} <{}>", it.id, it.name, describe(children)),
    };
    fields.iter().map(field).collect::<Vec<_>>().join(", ")
}

#[test]
fn versions_of_a_schema_share_their_columns() {
    let first = avro(
        json!([{"name": "id", "type": "int"}, {"name": "who", "type": "string"}, {"name": "n", "type": "int"}]),
    );
    let second = avro(json!([
        {"name": "n", "type": "string"},
        {"name": "user", "type": "string", "aliases": ["who"]},
        {"name": "id", "type": "long"},
        {"name": "ID", "type": "boolean"},
        {"name": "_partition", "type": "int"},
    ]));
    let mut columns = Columns::default();
    for version in [&first, &second, &first, &second] {
        version.bind(&mut columns);
    }
    let expected =
        "1 id long, 2 user string, 3 n int, 4 n_string string, 5 ID_boolean boolean, 6 value_partition int";
    assert_eq!(describe(&columns.fields), expected);
    assert_eq!(
        [0, 1, 2, 3].map(|field| first.bind(&mut columns).member(field)),
        [Some(0), Some(1), Some(2), None]
    );
}

#[test]
fn a_protobuf_field_keeps_its_column_by_its_number() {
    let proto = |fields| version(Format::Protobuf, &format!("syntax = \"proto3\"; message M {{ {fields} }}"));
    let mut columns = Columns::default();
    proto("string old = 1; uint64 big = 2; M next = 3;").bind(&mut columns);
    proto("string new = 1; map<int32, string> names = 4;").bind(&mut columns);
    assert_eq!(
        describe(&columns.fields),
        "1 new string, 2 big decimal, 3 next string, 4 names <5 key int, 6 value string>"
    );
}

#[test]
fn an_old_file_reads_as_if_it_had_been_written_with_the_new_columns() {
    let with = |number: &str, more: serde_json::Value| {
        let mut fields = vec![json!({"name": "tags", "type": {"type": "array", "items": number}})];
        fields.extend(more.as_array().unwrap().iter().cloned());
        let line = json!({"type": "record", "name": "Line", "fields": fields});
        avro(json!([
            {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}},
            {"name": "lines", "type": ["null", {"type": "array", "items": ["null", line]}]},
            {"name": "flags", "type": {"type": "map", "values": "boolean"}},
        ]))
    };
    let values = [
        r#"{"price": "-1.25", "lines": [{"tags": [1, 2]}, null, {"tags": []}], "flags": {"a": true, "b": false}}"#,
        r#"{"price": "0", "lines": null, "flags": {}}"#,
        r#"{"price": "9999.99", "lines": [], "flags": {"c": true}}"#,
    ]
    .repeat(2_000);
    let (old, mut columns) = (with("int", json!([])), Columns::default());
    let batch = old.batch(&mut columns, &values);
    let old_layout = Arc::new(Layout::new(&columns.fields).unwrap());
    let (digests, mut writer) = (batch.digests(&old_layout), FileWriter::new(old_layout).unwrap());
    assert!(digests[0] != digests[1] && digests[1] != digests[2] && digests[0] == digests[3]);
    writer.write(batch).unwrap();
    let (file, _) = writer.finish().unwrap();

    with("long", json!([{"name": "notes", "type": {"type": "map", "values": "float"}}])).bind(&mut columns);
    avro(json!([{"name": "later", "type": {"type": "array", "items": "string"}}])).bind(&mut columns);
    let (layout, reader) = (Layout::new(&columns.fields).unwrap(), FileReader::new(&file).unwrap());
    let read = reader.read(0, &layout, file.slice(reader.range(0, &layout))).unwrap();
    assert!(read == old.batch(&mut columns, &values));
    assert!(read.digests(&layout) == digests);
}

#[test]
fn a_repeated_key_of_a_map_keeps_its_last_value() {
    let map = version(
        Format::Json,
        r#"{"properties": {"m": {"type": "object", "additionalProperties": {"type": "integer"}}}}"#,
    );
    let mut columns = Columns::default();
    let batch = map.batch(&mut columns, &[r#"{"m": {"a": 1, "b": 2, "a": 3}, "other": [1]}"#]);
    assert_eq!(describe(&columns.fields), "1 m <2 key string, 3 value long>, 4 _additional string");
    assert_eq!(batch.columns[1].values, Values::Integers(vec![3, 2]));
    assert_eq!(batch.columns[2].values.bytes(0), br#"{"other":[1]}"#);
}
