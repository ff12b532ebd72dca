//! Avro against bytes from another implementation, and against hostile schemas and records.

mod compare;
mod generated;
mod lenient;
mod stored;
mod text;

use serde_json::json;

use crate::Format::Avro;
use crate::schema::{Import, Schema};
use crate::tests::{assert_fails, hex, on_small_stack, survives_mutations};

const ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "note", "type": ["null", "string"], "default": null},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "default": "NEW"},
    {"name": "sizes", "type": {"type": "array", "items": "float"}},
    {"name": "flags", "type": {"type": "map", "values": "boolean"}},
    {"name": "hash", "type": {"type": "fixed", "name": "Hash", "size": 2}},
    {"name": "either", "type": ["null", "int", "double", "Hash"]},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}},
    {"name": "day", "type": {"type": "int", "logicalType": "date"}},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}}
]}"#;
/// Written by fastavro 1.14.
const BYTES: &str = "8280808080808020020eed959c202278220204cdcccc3d0000807f00020261010000ff040000000000000440\
    14e5db64e0ef5f9369502b0180c98fa7849fde06";
const JSON: &str = concat!(
    r#"{"id":9007199254740993,"note":"한 \"x\"","state":"PAID","sizes":[0.1,"Infinity"],"flags":{"a":true},"#,
    r#""hash":"\u0000ÿ","either":{"double":2.5},"price":"-1234567890123456789012.05","day":"1969-12-31","#,
    r#""at":"2030-01-31T12:00:00.123456Z"}"#
);
const LIST: &str = r#"{"type": "record", "name": "L", "fields": [{"name": "next", "type": ["null", "L"]}]}"#;
const COLOR: &str = r#"{"type":"enum","name":"Color","symbols":["RED","BLUE"]}"#;

fn codec(schema: &str) -> Schema {
    Schema::parse(Avro, schema, &[]).unwrap()
}

#[test]
fn agrees_with_fastavro_in_both_directions() {
    assert_eq!(codec(ORDER).decode(&hex(BYTES)).unwrap(), JSON);
    assert_eq!(codec(ORDER).encode(JSON).unwrap(), hex(BYTES));
}

#[test]
fn unions_may_be_wrapped_and_defaults_apply() {
    let order = codec(ORDER);
    let same = |from: &str, to: &str| assert_eq!(order.encode(&JSON.replace(from, to)).unwrap(), hex(BYTES));
    same(r#""한 \"x\"""#, r#"{"string":"한 \"x\""}"#);
    same(r#"{"double":2.5}"#, "2.5");
    same(r#""1969-12-31""#, "-1");
    same("12:00:00.123456Z", "21:00:00.123456+09:00");
    let bytes = order.encode(&JSON.replace(r#""state":"PAID","#, "")).unwrap();
    assert_eq!(order.decode(&bytes).unwrap(), JSON.replace("PAID", "NEW"));
}

#[test]
fn a_mismatch_names_its_place() {
    let fails = |from: &str, to: &str, why| assert_fails(codec(ORDER).encode(&JSON.replace(from, to)), why);
    fails("[0.1,", "[true,", "expected a number (at sizes.0)");
    fails("PAID", "LOST", "\"LOST\" is not a symbol of shop.State (at state)");
    fails("\"id\"", "\"ID\"", "the schema has no field \"ID\"");
    fails("\"id\":9007199254740993,", "", "the field \"id\" is missing");
    fails("012.05", "012.055", "2 after it (at price)");
    fails(".123456Z", ".1234567Z", "(at at)");
    fails(r#"{"double":2.5}"#, "true", "no branch of the union (null, int, double, shop.Hash)");
    fails(r#"{"double":2.5}"#, r#"{"int":3000000000}"#, "too large for an int (at either)");
}

#[test]
fn fixed_decimals_blocks_with_sizes_and_raw_bytes() {
    let fixed = r#"{"type":"fixed","name":"D","size":3,"logicalType":"decimal","precision":4,"scale":3}"#;
    assert_eq!(codec(fixed).encode("-0.002").unwrap(), hex("fffffe"));
    assert_eq!(codec(fixed).decode(&hex("fffffe")).unwrap(), "\"-0.002\"");
    assert_eq!(codec(r#"{"type":"array","items":"int"}"#).decode(&hex("03040204020600")).unwrap(), "[1,2,3]");
    assert_eq!(codec("\"bytes\"").decode(b"ab").unwrap(), "\"ab\"");
    assert_eq!(codec("\"bytes\"").encode("\"ab\"").unwrap(), b"ab");
}

#[test]
fn references_define_types() {
    let imports = [Import { name: "shop.Order".into(), text: ORDER.into() }];
    let schema = r#"{"type":"record","name":"shop.Event","fields":[{"name":"state","type":"State"}]}"#;
    assert_eq!(Schema::parse(Avro, schema, &imports).unwrap().decode(&[2]).unwrap(), r#"{"state":"PAID"}"#);
    assert_fails(Schema::parse(Avro, schema, &[]), "the type State is not defined");
}

#[test]
fn hostile_records_hit_a_limit() {
    on_small_stack(|| {
        let huge = hex("feffffffffffffff7f");
        assert_fails(codec(r#"{"type":"array","items":"null"}"#).decode(&huge), "larger than 65 KiB");
        assert_fails(codec("\"string\"").decode(&huge), "ends in the middle");
        assert_fails(codec("\"int\"").decode(&[2, 2]), "ends 1 bytes before");
        assert!(codec(LIST).decode(&[&[2; 63][..], &[0]].concat()).is_ok());
        assert_fails(codec(LIST).decode(&vec![2; 100_000]), "nested more than 64");
        assert_fails(codec("\"bytes\"").decode(&vec![0; 50 << 20]), "limit of 4 MiB");
    });
}

#[test]
fn hostile_schemas_hit_a_limit() {
    on_small_stack(|| {
        assert_fails(Schema::parse(Avro, &"[".repeat(100_000), &[]), "recursion limit");
        let arrays = r#"{"type":"array","items":"#.repeat(126) + "\"int\"" + &"}".repeat(126);
        assert!(Schema::parse(Avro, &arrays, &[]).is_ok());
        let endless =
            codec(r#"{"type":"record","name":"A","fields":[{"name":"a","type":"A","default":{}}]}"#);
        assert_fails(endless.decode(&[]), "nested more than 64");
        assert_fails(endless.encode("{}"), "nested more than 64");

        // Each type has two fields of the previous one: 2^40 values that take no bytes.
        let mut doubling = json!({"type": "record", "name": "T0", "fields": []});
        for level in 1..=40 {
            let second = json!({"name": "b", "type": format!("T{}", level - 1), "default": {}});
            let fields = json!([{"name": "a", "type": doubling, "default": {}}, second]);
            doubling = json!({"type": "record", "name": format!("T{level}"), "fields": fields});
        }
        assert_fails(codec(&doubling.to_string()).decode(&[]), "larger than 64 KiB");
        assert_fails(codec(&doubling.to_string()).encode("{}"), "limit on the work");

        // Both branches fit at every level, until the last.
        let forks = codec(r#"{"type":"record","name":"F","fields":[{"name":"f","type":["F","F"]}]}"#);
        assert_fails(forks.encode(&(r#"{"f":"#.repeat(60) + "1" + &"}".repeat(60))), "limit on the work");
    });
}

#[test]
fn validation_accepts_exactly_one_value() {
    let (order, bytes) = (codec(ORDER), hex(BYTES));
    assert_eq!(order.validate(&bytes), Ok(()));
    for length in 0..bytes.len() {
        assert_fails(order.validate(&bytes[..length]), "ends in the middle");
    }
    assert_fails(order.validate(&[&bytes[..], &[0]].concat()), "ends 1 bytes before");
    let fails = |schema, bytes, why| assert_fails(codec(schema).validate(&hex(bytes)), why);
    fails(r#""boolean""#, "02", "neither 0 nor 1 (at byte 1)");
    fails(r#""int""#, "8080808010", "more than 32 bits");
    fails(r#""long""#, "ffffffffffffffffff02", "more than 64 bits");
    fails(r#""string""#, "02ff", "not UTF-8");
    fails(r#""string""#, "01", "negative");
    fails(r#"["null","int"]"#, "04", "union index");
    fails(r#"{"type":"enum","name":"E","symbols":["A"]}"#, "01", "enum index");
    fails(r#"{"type":"map","values":"null"}"#, "0202ff00", "not UTF-8");
    fails(r#"{"type":"array","items":"int"}"#, "0302020400", "stated size");
    assert_eq!(codec(r#"{"type":"array","items":"int"}"#).validate(&hex("03040204020600")), Ok(()));
    assert_eq!(codec(r#""long""#).validate(&hex("ffffffffffffffffff01")), Ok(()));
    assert_eq!(codec(r#""bytes""#).validate(b"without a length"), Ok(()));
}

#[test]
fn validation_does_not_allocate() {
    let (order, bytes) = (codec(ORDER), hex(BYTES));
    assert_eq!(allocation_counter::measure(|| order.validate(&bytes).unwrap()).count_total, 0);
}

/// Returns a record whose fields `f0`, `f1` and so on have these types, each optionally followed by more attributes.
fn record(name: &str, types: &[&str]) -> String {
    let fields = types.iter().enumerate().map(|(index, ty)| format!(r#"{{"name":"f{index}","type":{ty}}}"#));
    let (namespace, simple) = super::split(name, "");
    let namespace =
        if namespace.is_empty() { String::new() } else { format!(r#","namespace":"{namespace}""#) };
    let fields = fields.collect::<Vec<_>>().join(",");
    format!(r#"{{"type":"record","name":"{simple}"{namespace},"fields":[{fields}]}}"#)
}

/// Adds attributes to the end of a type.
fn with(ty: &str, attributes: &str) -> String {
    format!("{},{attributes}}}", &ty[..ty.len() - 1])
}

/// Returns a union of records, each of which has fields of the one before it.
fn chain(length: usize, fields: &[&str], leaf: &str) -> String {
    let record = |level: usize| {
        let ty = level.checked_sub(1).map_or(leaf.to_owned(), |level| format!("T{level}"));
        let fields: Vec<_> =
            fields.iter().map(|name| format!(r#"{{"name":"{name}","type":"{ty}"}}"#)).collect();
        format!(r#"{{"type":"record","name":"T{level}","fields":[{}]}}"#, fields.join(","))
    };
    format!("[{}]", (0..length).map(record).collect::<Vec<_>>().join(","))
}

#[test]
fn validation_is_linear_and_has_none_of_the_limits_of_decoding() {
    on_small_stack(|| {
        let valid = |schema: &Schema, bytes: &[u8]| assert_eq!(schema.validate(bytes), Ok(()));
        valid(&codec(r#"{"type":"array","items":"null"}"#), &hex("feffffffffffffff7f00"));
        valid(&codec(LIST), &[&vec![2; 200_000][..], &[0]].concat());
        valid(&codec(r#"{"type":"fixed","name":"F","size":8000000}"#), &vec![0; 8_000_000]);
        let decimal = r#"["null",{"type":"bytes","logicalType":"decimal","precision":1}]"#;
        valid(&codec(decimal), &[&hex("02900300")[..], &[1; 199]].concat());

        let last = |text: String, top: &str| Schema::parse(Avro, top, &[Import::new("chain", text)]).unwrap();
        // 2^60 values that take no bytes.
        valid(&last(chain(60, &["a", "b"], "null"), r#""T59""#), &[]);
        // 100,000 values of one byte, each inside 5,000 records.
        let wrapped = last(chain(5_000, &["a"], "int"), r#"{"type":"array","items":"T4999"}"#);
        valid(&wrapped, &[&hex("c09a0c")[..], &vec![0; 100_001]].concat());

        let tree = r#"{"type":"record","name":"T","fields":[{"name":"l","type":["null","T"]},{"name":"n","type":"int"}]}"#;
        let deep = |levels: usize| [vec![2; levels], vec![0; levels + 2]].concat();
        valid(&codec(tree), &deep(50_000));
        assert_fails(codec(tree).validate(&deep(100_001)), "more than 100,000 levels");
        let endless = r#"{"type":"record","name":"A","fields":[{"name":"b","type":
            {"type":"record","name":"B","fields":[{"name":"a","type":"A"}]}}]}"#;
        assert_fails(codec(endless).validate(&[0; 100]), "ends in the middle");
    });
}

#[test]
fn mutated_schemas_and_records_never_panic() {
    survives_mutations(Avro, ORDER, Vec::new(), hex(BYTES), JSON);
}
