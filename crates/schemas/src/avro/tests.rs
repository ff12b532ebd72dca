//! Avro against bytes from another implementation, and against hostile schemas and records.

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
        assert_fails(codec(&doubling.to_string()).encode("{}"), "too many values");

        // Both branches fit at every level, until the last.
        let forks = codec(r#"{"type":"record","name":"F","fields":[{"name":"f","type":["F","F"]}]}"#);
        assert_fails(forks.encode(&(r#"{"f":"#.repeat(60) + "1" + &"}".repeat(60))), "too many values");
    });
}

#[test]
fn mutated_schemas_and_records_never_panic() {
    survives_mutations(Avro, ORDER, Vec::new(), hex(BYTES), JSON);
}
