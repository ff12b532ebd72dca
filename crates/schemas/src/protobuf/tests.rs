//! Protobuf against bytes from another implementation, and against hostile schemas and records.

use prost::encoding::{bytes, string};

use crate::Format::Protobuf;
use crate::schema::{Import, Schema};
use crate::tests::{assert_fails, hex, on_small_stack, survives_mutations};

const SHOP: &str = r#"syntax = "proto3";
package shop;
import "google/protobuf/any.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
import "google/protobuf/struct.proto";
import "common.proto";
option java_package = "com.example.shop"; // a comment with a {
message Order {
  int64 id = 1;
  string note = 2 [deprecated = true];
  repeated sint32 deltas = 3;
  map<string, Line> lines = 4;
  oneof payment { string card = 5; bytes token = 6; }
  State state = 7;
  google.protobuf.Timestamp at = 8;
  google.protobuf.StringValue coupon = 9;
  google.protobuf.Any extra = 10;
  common.Price price = 11;
  optional float weight = 12;
  google.protobuf.Struct tags = 13;
  reserved 20 to 30;
  enum State { NEW = 0; PAID = 1; }
}
message Line { fixed32 count = 1; Line next = 2; message Part { bool spare = 1; } }
"#;
/// The message indexes, and an order written by Google's protobuf 7.37 for Python.
const BYTES: &str = "00\
    0881808080808080101203ed959c1a0301d804220a0a016112050d02000000320200ff3801420c08c09c9088071080cab5ee01\
    4a030a017852260a1d747970652e676f6f676c65617069732e636f6d2f73686f702e4c696e6512050d070000005a09093d0ad7\
    a370fd334065cdcccc3d6a110a0f0a016b120a32080a0220010a020800";
/// The output of that library's `json_format`.
const JSON: &str = concat!(
    r#"{"id":"9007199254740993","note":"한","deltas":[-1,300],"lines":{"a":{"count":2}},"token":"AP8=","#,
    r#""state":"PAID","at":"2030-01-31T12:00:00.500Z","coupon":"x","#,
    r#""extra":{"@type":"type.googleapis.com/shop.Line","count":7},"price":{"amount":19.99},"weight":0.1,"#,
    r#""tags":{"k":[true,null]}}"#
);

fn imports() -> Vec<Import> {
    let text = "syntax = 'proto3'; package common; message Price { double amount = 1; }";
    vec![Import { name: "common.proto".into(), text: text.into() }]
}

fn shop() -> Schema {
    Schema::parse(Protobuf, SHOP, &imports()).unwrap()
}

fn compile(body: &str) -> Result<Schema, String> {
    Schema::parse(Protobuf, &format!("syntax = \"proto3\";\n{body}"), &[])
}

fn field(number: u32, content: Vec<u8>) -> Vec<u8> {
    let mut out = Vec::new();
    bytes::encode(number, &content, &mut out);
    out
}

fn first_message(content: Vec<u8>) -> Vec<u8> {
    [vec![0], content].concat()
}

fn any(name: &str, content: Vec<u8>) -> Vec<u8> {
    let mut out = Vec::new();
    string::encode(1, &format!("/{name}"), &mut out);
    [out, field(2, content)].concat()
}

#[test]
fn agrees_with_googles_library_in_both_directions() {
    assert_eq!(shop().decode(&hex(BYTES)).unwrap(), JSON);
    assert_eq!(shop().encode(JSON).unwrap(), hex(BYTES));
}

#[test]
fn message_indexes_select_the_type() {
    for (bytes, json) in [
        ("02020d01000000", r#"{"@type":"shop.Line","count":1}"#),
        ("0402000801", r#"{"@type":"shop.Line.Part","spare":true}"#),
    ] {
        assert_eq!(shop().decode(&hex(bytes)).unwrap(), json);
        assert_eq!(shop().encode(json).unwrap(), hex(bytes));
    }
    assert_fails(shop().decode(&hex("0204")), "no message at the indexes [2]");
    assert_fails(shop().decode(&hex("feffffff0f")), "indexes are invalid");
    assert_fails(shop().encode(r#"{"@type":"common.Price"}"#), "defines no message \"common.Price\"");
}

#[test]
fn defaults_unknown_fields_and_unknown_types_are_shown() {
    let json =
        shop().decode(&first_message([field(10, any("other.T", vec![1])), field(99, vec![])].concat()));
    let expected = concat!(
        r#"{"id":"0","note":"","deltas":[],"lines":{},"state":"NEW","#,
        r#""extra":{"type_url":"/other.T","value":"AQ=="},"@unknown_fields":[99]}"#
    );
    assert_eq!(json.unwrap(), expected);
}

#[test]
fn proto2_groups_and_required_fields() {
    let schema = "message M { required int32 a = 1; optional group G = 2 { optional bool b = 3; } }";
    let codec = Schema::parse(Protobuf, schema, &[]).unwrap();
    assert_eq!(codec.decode(&hex("00080113180114")).unwrap(), r#"{"a":1,"g":{"b":true}}"#);
    assert_fails(codec.encode("{}"), "the required field M.a is missing");
    assert_fails(codec.encode(r#"{"a":1,"z":1}"#), "'z'");
}

#[test]
fn confluents_built_in_imports_need_no_reference() {
    let body = r#"import "confluent/meta.proto"; import "google/type/date.proto";
        message M { google.type.Date on = 1 [(confluent.field_meta) = { doc: "a } b" }]; }"#;
    assert_eq!(compile(body).unwrap().encode(r#"{"on":{"day":1}}"#).unwrap(), hex("000a021801"));
}

#[test]
fn a_broken_schema_names_its_fault() {
    assert_fails(compile("/* a\nb */ message M {\n int32 a = ; }"), "line 4: expected");
    assert_fails(compile("message M { Missing a = 1; }"), "'Missing' is not defined");
}

#[test]
fn hostile_records_hit_a_limit() {
    on_small_stack(|| {
        let chain = |links| [vec![2, 2], (0..links).fold(vec![], |inner, _| field(2, inner))].concat();
        assert!(shop().decode(&chain(63)).is_ok());
        assert_fails(shop().decode(&chain(5_000)), "nested more than 64");
        let anys = (0..2_000).fold(vec![], |inner, _| any("google.protobuf.Any", inner));
        assert_fails(shop().decode(&first_message(field(10, anys))), "nested more than 64");
        // Unknown groups, each inside the last.
        assert_fails(shop().decode(&first_message(vec![0x7b; 100_000])), "nested more than 64");
        assert_fails(shop().decode(&first_message(field(3, vec![1; 1 << 20]))), "too many values");
        assert_fails(shop().decode(&hex("0012ffffffffffffffff7f")), "ends in the middle");

        let fields: String = (2..1_000).map(|number| format!("int32 field{number} = {number};")).collect();
        let wide = compile(&format!("message M {{ repeated M m = 1; {fields} }}")).unwrap();
        assert_fails(wide.decode(&first_message(field(1, vec![]).repeat(1_000))), "JSON would be larger");

        let nested = |levels| r#"{"tags":"#.repeat(levels) + "1" + &"}".repeat(levels);
        assert!(shop().encode(&nested(20)).is_ok());
        assert_fails(shop().encode(&nested(64)), "recursion limit");
        assert_fails(shop().encode(&nested(65)), "nested more than 64");
    });
}

#[test]
fn hostile_schemas_hit_a_limit() {
    on_small_stack(|| {
        assert!(compile(&("message M {".repeat(31) + &"}".repeat(31))).is_ok());
        for opening in
            ["message M {", "message M { /* } */", "message M { option a = '\\'}';", "message M { # }\n"]
        {
            assert_fails(compile(&opening.repeat(10_000)), "recursion limit");
        }
        assert!(compile(&" ".repeat(400_000)).is_ok());
        assert!(compile(&"é;\n".repeat(100_000)).is_err());
        assert_fails(compile(&format!("package {}a;", "a.".repeat(50_000))), "longer than 512");
        assert_fails(compile(&format!("message {} {{}}", "M".repeat(100_000))), "longer than 512");
        assert_fails(
            compile(&format!("message M {{ extensions {}1 [a=1]; }}", "1,".repeat(9))),
            "share options",
        );
        assert_fails(compile("package google.protobuf; message Timestamp {}"), "built in");
        let forged = compile("message M { repeated E e = 1; message E { option map_entry = true; } }");
        assert_eq!(forged.unwrap().decode(&hex("000a00")).unwrap(), r#"{"e":[{}]}"#);
    });
}

#[test]
fn mutated_schemas_and_records_never_panic() {
    survives_mutations(Protobuf, SHOP, imports(), hex(BYTES), JSON);
}
