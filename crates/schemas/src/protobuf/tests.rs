//! Protobuf against bytes from another implementation, and against hostile schemas and records.

mod compatibility;
mod leniency;
mod printing;
mod properties;
mod registries;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{bytes, string};

use crate::Format::Protobuf;
use crate::schema::{Error, Import, Schema};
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
    vec![Import::new("common.proto", text)]
}

fn shop() -> Schema {
    Schema::parse(Protobuf, SHOP, &imports()).unwrap()
}

fn compile(body: &str) -> Result<Schema, Error> {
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
fn every_built_in_file_works_with_and_without_its_import() {
    let types = "Any Duration Empty FieldMask Struct Timestamp BoolValue Api FileOptions SourceContext Type \
        CalendarPeriod Color Date DateTime DayOfWeek Decimal Expr Fraction Interval LatLng LocalizedText Money Month \
        PhoneNumber PostalAddress Quaternion TimeOfDay Meta Decimal Variant";
    assert_eq!(types.split(' ').count(), super::built_in::FILES.len());
    let paths = super::built_in::FILES.map(|(path, ..)| path);
    for (path, name) in paths.into_iter().zip(types.split(' ')) {
        let message =
            format!("message M {{ {}.{name} a = 1; }}", path.rsplit_once('/').unwrap().0.replace('/', "."));
        let schema = compile(&format!("import '{path}.proto'; {message}")).unwrap();
        assert_eq!((schema.check_strict(), schema.encode("{}")), (Ok(()), Ok(vec![0])), "{path}");
        let bare = compile(&message).unwrap();
        assert_eq!((bare.check_new(), bare.encode("{}")), (Ok(()), Ok(vec![0])), "{path}");
        assert_eq!(bare.serialized(), schema.serialized(), "{path}");
        assert_fails(bare.check_strict(), "without an import");
    }
    let other_path = "import 'confluent/types/decimal.proto'; message M { confluent.type.Decimal a = 1; }";
    assert_eq!(compile(other_path).unwrap().check_new(), Ok(()));
}

#[test]
fn a_client_may_register_a_well_known_type_as_a_reference() {
    let text = "syntax = 'proto3'; package google.protobuf; message Timestamp { int64 seconds = 1; int32 nanos = 2; }";
    assert_eq!(Schema::parse(Protobuf, text, &[]).unwrap().check_new(), Ok(()));
    let user =
        "import 'google/protobuf/timestamp.proto'; message M { optional google.protobuf.Timestamp at = 1; }";
    let schema =
        Schema::parse(Protobuf, user, &[Import::new("google/protobuf/timestamp.proto", text)]).unwrap();
    assert_eq!(schema.decode(&hex("000a020801")).unwrap(), r#"{"at":"1970-01-01T00:00:01Z"}"#);
}

#[test]
fn descriptors_decode_like_their_text() {
    let common = Schema::parse(Protobuf, &imports()[0].text, &[]).unwrap().serialized().unwrap();
    let schema =
        Schema::parse(Protobuf, &shop().serialized().unwrap(), &[Import::new("common.proto", common)]);
    let schema = schema.unwrap();
    assert_eq!(schema.decode(&hex(BYTES)).unwrap(), JSON);
    assert_eq!(schema.encode(JSON).unwrap(), hex(BYTES));
}

#[test]
fn indexes_do_not_count_the_entry_of_a_map_field() {
    let schema =
        "message M { map<string, int32> m = 1; message A { int32 a = 1; } message B { string b = 1; } }";
    let schema = compile(schema).unwrap();
    let (a, b) = (r#"{"@type":"M.A","a":1}"#, r#"{"@type":"M.B","b":"x"}"#);
    for (bytes, json) in [("0400000801", a), ("0400020a0178", b)] {
        assert_eq!(schema.decode(&hex(bytes)).unwrap(), json);
        assert_eq!(schema.encode(json).unwrap(), hex(bytes));
    }
    // Confluent's client for Go sends this text, and counts the entry.
    for (bytes, json) in [("0400020801", a), ("0400040a0178", b)] {
        assert_eq!(schema.decode(&hex(bytes)).unwrap(), json);
        assert_eq!(schema.validate(&hex(bytes)), Ok(()));
    }
    assert_fails(schema.validate(&hex("040006")), "no message at the indexes [0, 3]");
    assert_fails(schema.encode(r#"{"@type":"M.MEntry"}"#), "defines no message");
}

#[test]
fn indexes_count_an_entry_that_a_descriptor_lists() {
    let entry = "message MEntry { option map_entry = true; string key = 1; int32 value = 2; }";
    let text = format!("message M {{ repeated MEntry m = 1; {entry} message A {{ int32 a = 1; }} }}");
    let schema = Schema::parse(Protobuf, &compile(&text).unwrap().serialized().unwrap(), &[]).unwrap();
    let json = r#"{"@type":"M.A","a":1}"#;
    assert_eq!(schema.encode(json).unwrap(), hex("0400020801"));
    // From the clients for Python and for JavaScript.
    for bytes in ["0400020801", "0400000801"] {
        assert_eq!(schema.decode(&hex(bytes)).unwrap(), json);
    }
}

#[test]
fn validation_checks_wire_types_text_and_required_fields() {
    for bytes in [BYTES, "00", "001802", "00f80101", "00fb010801fc01"] {
        assert_eq!(shop().validate(&hex(bytes)), Ok(()), "{bytes}");
    }
    for (bytes, why) in [
        ("", "indexes are invalid"),
        ("000a00", "shop.Order.id has the wire type LEN, but its type needs VARINT"),
        ("001201ff", "shop.Order.note is not valid UTF-8"),
        ("0022030a01ff", "LinesEntry.key is not valid UTF-8"),
        ("001a0180", "deltas ends in the middle of a number"),
        ("005a020801", "common.Price.amount has the wire type VARINT"),
        ("001205", "ends in the middle of a field"),
        ("0000", "invalid number or wire type"),
        ("00fb01", "ends in the middle of a field"),
        ("00fb0184", "invalid number or wire type"),
        ("00fb010c", "a group ends that did not start"),
    ] {
        assert_fails(shop().validate(&hex(bytes)), why);
    }
    let text =
        "message M { required int32 a = 1; optional M m = 2; optional group G = 3 { required bool b = 1; } }";
    let schema = Schema::parse(Protobuf, text, &[]).unwrap();
    assert_eq!(schema.validate(&hex("00120208011b08011c0801")), Ok(()));
    assert_fails(schema.validate(&hex("0012020801")), "required field M.a is missing");
    assert_fails(schema.validate(&hex("0008011200")), "required field M.a is missing");
    assert_fails(schema.validate(&hex("0008011b1c")), "required field M.G.b is missing");
}

#[test]
fn validation_has_no_limit_on_size() {
    let payload = first_message([field(2, vec![b'a'; 5 << 20]), field(3, vec![1; 1 << 20])].concat());
    assert_eq!(shop().validate(&payload), Ok(()));
}

#[test]
fn a_broken_schema_names_its_fault() {
    assert_fails(compile("/* a\nb */ message M {\n int32 a = ; }"), "line 4: expected a number");
    assert_fails(compile("message M {} enum M { A = 0; }"), "M is defined twice");
    assert_fails(compile("message M { map<float, M> a = 1; }"), "the key of a map");
    assert_fails(Schema::parse(Protobuf, "edition = '2023';", &[]), "editions are not supported");
    assert_fails(Schema::parse(Protobuf, "Cv8=", &[]), "invalid base64 descriptor");
    assert_fails(
        Schema::parse(Protobuf, "", &[Import::new("a.proto", "}")]),
        "in its reference a.proto: line 1",
    );
    let forged = field(4, field(1, b"A {} message B".to_vec()));
    assert_fails(Schema::parse(Protobuf, &STANDARD.encode(forged), &[]), "is not a valid name");
}

#[test]
fn a_stored_schema_may_have_faults_that_a_new_one_may_not() {
    for (body, why) in [
        ("message M { Missing a = 1; }", "\"Missing\" is not defined"),
        ("service S { rpc Get(Missing) returns (Missing); }", "\"Missing\" is not defined"),
    ] {
        let schema = compile(body).unwrap();
        assert_fails(schema.check_new(), why);
        assert_eq!(
            Schema::parse(Protobuf, &schema.canonical(), &[]).unwrap().canonical(),
            schema.canonical()
        );
    }
    assert_fails(Schema::parse(Protobuf, " ", &[]).unwrap().check_new(), "empty");
    let doubled = compile("message M { int32 a = 1; string b = 1; }").unwrap();
    assert_eq!(doubled.decode(&hex("000801")).unwrap(), r#"{"a":1}"#);
    let undefined = compile("message M { Missing a = 1; }").unwrap();
    assert_fails(undefined.validate(&hex("000a00")), "is not defined");
    assert_fails(undefined.decode(&hex("000a00")), "is not defined");

    let unusual =
        compile("message M { option (unknown) = 1; int32 id = 1; int32 ID = 2; reserved 3, 'c'; }").unwrap();
    assert_eq!(unusual.check_new(), Ok(()));
    assert_eq!(unusual.decode(&hex("0008011002")).unwrap(), r#"{"id":1,"ID":2}"#);
    let misnamed = [Import::new("other.proto", &imports()[0].text)];
    assert_eq!(Schema::parse(Protobuf, SHOP, &misnamed).unwrap().check_new(), Ok(()));
}

#[test]
fn hostile_records_hit_a_limit() {
    on_small_stack(|| {
        let chain = |links| [vec![2, 2], (0..links).fold(vec![], |inner, _| field(2, inner))].concat();
        assert!(shop().decode(&chain(63)).is_ok());
        assert_fails(shop().decode(&chain(5_000)), "nested more than 64");
        assert_eq!(shop().validate(&chain(63)), Ok(()));
        assert_fails(shop().validate(&chain(5_000)), "nested more than 64");
        assert_fails(shop().validate(&first_message(vec![0x7b; 100_000])), "nested more than 64");
        let anys = (0..2_000).fold(vec![], |inner, _| any("google.protobuf.Any", inner));
        assert_fails(shop().decode(&first_message(field(10, anys))), "nested more than 64");
        // Unknown groups, each inside the last.
        assert_fails(shop().decode(&first_message(vec![0x7b; 100_000])), "nested more than 64");
        assert_fails(shop().decode(&first_message(field(3, vec![1; 1 << 20]))), "limit");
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
        // The deepest option in the deepest message, in every form.
        let option = format!("option (r) = {}{{}}{};", "{ r: [".repeat(31), "] }".repeat(31));
        let declared = "import 'google/protobuf/descriptor.proto'; message R { repeated R r = 1; }
            extend google.protobuf.MessageOptions { R r = 5000; }";
        for opening in ["message M {", "optional group M = 1 {"] {
            let text = format!("{declared} message M {{ {} {option} {}", opening.repeat(31), "}".repeat(32));
            let deepest = compile(&text).unwrap();
            assert_eq!(deepest.check_new(), Ok(()));
            let again = Schema::parse(Protobuf, &deepest.serialized().unwrap(), &[]).unwrap();
            assert_eq!(again.normalized(), deepest.normalized());
        }
        assert_fails(compile(&format!("option a = {}", "{ a: ".repeat(10_000))), "nested more than 32");
        assert_fails(compile(&format!("option a = {}", "[".repeat(10_000))), "expected a value");
        assert_fails(compile(&format!("option {}a = 1;", "a.".repeat(10_000))), "nested more than 32");
        assert_fails(compile(&format!("option a = {{ {}", "a.".repeat(10_000))), "nested more than 32");
        assert_fails(
            compile(&format!("message M {{ {}", "map<bool, ".repeat(10_000))),
            "nested more than 32",
        );
        let maps = format!("message M {{ {}M{} m = 1; }}", "map<bool, ".repeat(32), ">".repeat(32));
        assert!(compile(&maps).unwrap().serialized().is_some());
        let path = format!("option {}a = {}1{};", "a.".repeat(31), "{ a: [1, ".repeat(32), "] }".repeat(32));
        let deepest = compile(&format!("{} {path} {}", "message M {".repeat(32), "}".repeat(32))).unwrap();
        assert!(deepest.may_be_stored_as(&deepest, true) && !deepest.identity().is_empty());
        let descriptor = |bytes| Schema::parse(Protobuf, &STANDARD.encode(bytes), &[]);
        let messages =
            (0..2_000).fold(vec![], |inner, _| [field(1, b"M".to_vec()), field(3, inner)].concat());
        assert_fails(descriptor(field(4, messages)), "nested more than 32");
        assert_fails(descriptor(vec![0x7b; 100_000]), "nested more than 64");
        let options = field(5000, (0..2_000).fold(vec![], |inner, _| field(1, inner)));
        let file = STANDARD.decode(compile(declared).unwrap().serialized().unwrap()).unwrap();
        let message = field(4, [field(1, b"M".to_vec()), field(7, options)].concat());
        assert_fails(descriptor([file, message].concat()), "nested more than 32");

        assert_fails(
            compile(&format!("option a = [{}];", "'',".repeat(250_000))),
            "more than 250000 declarations",
        );
        let package = format!("package {}a;", "a.".repeat(240));
        let fields: String = (1..3_000).map(|number| format!("T f{number} = {number};")).collect();
        assert_fails(compile(&format!("{package} message T {{ {fields} }}")), "limit on the work");
        let indented =
            format!("option a = {} [{}] {};", "{ a: ".repeat(32), "'',".repeat(62_000), "}".repeat(32));
        assert_fails(compile(&indented).unwrap().check_new(), "larger than 4 MiB");
        for opening in
            ["message M {", "message M { /* } */", "message M { option a = '\\'}';", "message M { # }\n"]
        {
            assert_fails(compile(&opening.repeat(10_000)), "nested more than 32");
        }
        assert!(compile(&" ".repeat(400_000)).is_ok());
        assert!(compile(&"é;\n".repeat(100_000)).is_err());
        assert_fails(compile(&format!("package {}a;", "a.".repeat(50_000))), "longer than 512");
        assert_fails(compile(&format!("message {} {{}}", "M".repeat(100_000))), "longer than 512");
        assert_fails(
            compile(&format!("message M {{ extensions {}1 [a=1]; }}", "1,".repeat(9))),
            "share options",
        );
        let options =
            "package google.protobuf; message MessageOptions { repeated bool a = 7; map<bool, bool> b = 1; }";
        assert_eq!(compile(options).unwrap().decode(&[0]).unwrap(), r#"{"b":{},"a":[]}"#);
        let forged = compile("message M { repeated E e = 1; message E { option map_entry = true; } }");
        assert_eq!(forged.unwrap().decode(&hex("000a00")).unwrap(), r#"{"e":[{}]}"#);
    });
}

#[test]
fn mutated_schemas_and_records_never_panic() {
    survives_mutations(Protobuf, SHOP, imports(), hex(BYTES), JSON);
}
