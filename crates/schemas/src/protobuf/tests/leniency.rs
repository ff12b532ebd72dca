//! Schemas that Confluent's registry accepts and `protoc` does not.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use prost_reflect::DescriptorPool;
use prost_types::FileDescriptorProto;

use super::{compile, field};
use crate::Format::Protobuf;
use crate::tests::{assert_fails, hex};
use crate::{Import, Schema};

fn parse(text: &str) -> Schema {
    Schema::parse(Protobuf, text, &[]).unwrap()
}

fn descriptor(schema: &Schema) -> FileDescriptorProto {
    FileDescriptorProto::decode(&STANDARD.decode(schema.serialized().unwrap()).unwrap()[..]).unwrap()
}

#[test]
fn only_the_strict_check_follows_protoc() {
    for (body, printed, flaw) in [
        ("package my-db.2024_orders;", "package my-db.2024_orders;", "a name must"),
        ("package .a..b.;", "package .a..b.;", "a name must"),
        ("message 1M-a { int32 b.c = 1; }", "int32 b.c = 1;", "a name must"),
        ("enum E { A-B = 0; }", "A-B = 0;", "a name must"),
        ("package a; package b;", "package b;", "two packages"),
        ("import a.proto;", "import \"a.proto\";", "no quotes"),
        ("import 'checks.proto';", "import \"checks.proto\";", "add a reference"),
        ("reserved 1; service S { reserved 2; }", "service S {}", "outside a message"),
        ("message M {} extend M { option a = 1; }", "extend M {}", "has an option"),
        ("option a = 1.2.3;", "a = 1.2.3;", "neither a name nor a number"),
        ("option a = b-c;", "a = b-c;", "a name must"),
        ("option a = { b.c: 1 b.d: 2 };", "b: { c: 1, d: 2 }", "has a dot"),
        ("option a = { (b): 1 };", "[b]: 1", "has parentheses"),
        ("option a = [[1], [2, 3]];", "[ 1, 2, 3 ]", "contains a list"),
        (r"option a = 'C:\users\xyz\777';", "\"C:usersxyzǿ\"", "invalid escape"),
        ("message M { int32 a = 09; }", "a = 9;", "octal"),
        ("message M { int32 a = 0; }", "a = 0;", "the number of M.a"),
        ("message M { int32 a = -1; }", "a = -1;", "the number of M.a"),
        ("message M { int32 a = 1; string b = 1; }", "b = 1;", "two fields with the number 1"),
        ("message M { int32 a = 1; oneof o { string a = 2; } }", "a = 2;", "two fields named a"),
        ("message M { message A {} enum A { B = 0; } }", "enum A", "M.A is defined twice"),
        ("message M { int32 a = 1 [default = 1, default = 2]; }", "[default = 2]", "two defaults"),
        ("message M { bytes a = 1 [default = ]; }", "[default = \"\"]", "no quotes"),
        (r"message M { bytes a = 1 [default = a \001]; }", r#"[default = "a \001"]"#, "no quotes"),
        ("message M { reserved 5 to 2; }", "5 to 2;", "a range"),
        ("message M { reserved 5 to 2147483647; }", "5 to 2147483647;", "a range"),
        ("message M { oneof o { map<bool, M> a = 1; } }", "map<bool, M>", "in a oneof"),
        ("message M { map<bool, map<bool, M>> a = 1; }", "map<bool, map<bool, M>>", "is a map"),
        ("message M { map<bool, Lost> a = 1; }", "map<bool, Lost>", "\"Lost\" is not defined"),
        ("message M { map<bool, M> a = 1; message AEntry {} }", "message AEntry", "a second type AEntry"),
    ] {
        let schema = compile(body).unwrap();
        assert_eq!(schema.check_new(), Ok(()), "{body}");
        assert_fails(schema.check_strict(), flaw);
        let canonical = schema.canonical();
        assert!(canonical.split_whitespace().collect::<Vec<_>>().join(" ").contains(printed), "{canonical}");
        assert_eq!(parse(&canonical).canonical(), canonical);
    }
    assert_fails(compile("message M { int32 a = 1 [default = 1 2]; }"), "expected ','");
    assert_fails(compile("message M { repeated map<bool, M> a = 1; }"), "cannot have a label");
}

#[test]
fn a_package_from_a_topic_name_works_as_text_and_as_a_descriptor() {
    let body = "package my-db.2024_orders; message Envelope { .my-db.2024_orders.Row after = 1; }
        message Row { State state = 1; } enum State { NEW = 0; PAID = 1; }";
    let text = compile(body).unwrap();
    for schema in [&text, &parse(&text.serialized().unwrap())] {
        let json = r#"{"after":{"state":"PAID"}}"#;
        assert_eq!(schema.encode(json).unwrap(), hex("000a020801"));
        assert_eq!(schema.decode(&hex("000a020801")).unwrap(), json);
        assert_eq!(schema.identity(), text.identity());
    }
}

#[test]
fn a_package_may_start_with_a_keyword() {
    let body = "package stream.v1; message M {} service S { rpc Get(stream.v1.M) returns (stream stream . v1 . M); }";
    let schema = compile(body).unwrap();
    assert_eq!(schema.check_strict(), Ok(()));
    assert!(schema.canonical().contains("Get(stream.v1.M) returns (stream stream.v1.M)"));
}

#[test]
fn a_descriptor_lists_only_the_imports_that_a_client_can_load() {
    let text = "import 'checks.proto'; import './a.proto'; import './google/type/date.proto';
        message M { A a = 1; google.type.Date b = 2; google.protobuf.Timestamp c = 3; }";
    let schema = Schema::parse(Protobuf, text, &[Import::new("a.proto", "message A {}")]).unwrap();
    assert_eq!(schema.check_new(), Ok(()));
    let expected = ["a.proto", "google/type/date.proto", "google/protobuf/timestamp.proto"];
    assert_eq!(descriptor(&schema).dependency, expected);
}

#[test]
fn a_built_in_type_without_an_import_hides_no_other() {
    let text = "package confluent; message M { Meta meta = 1; }";
    let schema = Schema::parse(Protobuf, text, &[Import::new("a.proto", "message Meta {}")]).unwrap();
    assert!(schema.normalized().contains(" .Meta meta"));
}

#[test]
fn a_map_gets_another_entry_if_the_usual_name_is_taken() {
    let body = "message M { map<string, int32> a = 1; AEntry b = 2; message AEntry { bool c = 1; } }";
    let schema = compile(body).unwrap();
    let json = r#"{"a":{"k":1},"b":{"c":true}}"#;
    assert_eq!(schema.decode(&schema.encode(json).unwrap()).unwrap(), json);
    let file = descriptor(&schema);
    let types: Vec<_> = file.message_type[0].field.iter().map(|field| field.type_name()).collect();
    assert_eq!(types, [".M.AEntry_1", ".M.AEntry"]);
    assert_eq!(file.message_type[0].nested_type[1].name(), "AEntry_1");
}

#[test]
fn a_descriptor_keeps_the_rules_of_a_field() {
    let body = "message M { int32 a = 1 [(confluent.field_meta) = { rules: { expr: 'this > 0' } }]; }";
    let serialized = STANDARD.decode(compile(body).unwrap().serialized().unwrap()).unwrap();
    let rules = field(1088, field(4, field(3, b"this > 0".to_vec())));
    assert!(serialized.windows(rules.len()).any(|it| it == rules));
    assert!(parse(&STANDARD.encode(serialized)).canonical().contains("expr: \"this > 0\""));
}

#[test]
fn a_default_reaches_the_descriptor_with_or_without_quotes() {
    let schema =
        parse("message M { optional bytes a = 1 [default = abc]; optional int32 b = 2 [default = '5']; }");
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_proto(descriptor(&schema)).unwrap();
    let message = pool.get_message_by_name("M").unwrap();
    let defaults: Vec<_> =
        message.fields().map(|it| it.field_descriptor_proto().default_value().to_owned()).collect();
    assert_eq!(defaults, ["abc", "5"]);
}

#[test]
fn a_descriptor_of_an_edition_is_read_as_proto2() {
    let file = STANDARD.decode(compile("message M { int32 a = 1; }").unwrap().serialized().unwrap()).unwrap();
    let schema = parse(&STANDARD.encode([file, field(12, b"editions".to_vec())].concat()));
    assert_eq!(schema.canonical(), "message M {\n  optional int32 a = 1;\n}\n");
    assert!(schema.is_descriptor() && !parse(&schema.canonical()).is_descriptor());
}

#[test]
fn a_file_with_only_a_public_import_stands_for_the_imported_one() {
    let imports = [Import::new("a.proto", "message A { int32 a = 1; } message B { int32 b = 1; }")];
    let wrapper = Schema::parse(Protobuf, "import public 'a.proto';", &imports).unwrap();
    for (bytes, json) in [("000801", r#"{"a":1}"#), ("02020801", r#"{"@type":"B","b":1}"#)] {
        assert_eq!(wrapper.decode(&hex(bytes)).unwrap(), json);
        assert_eq!(wrapper.encode(json).unwrap(), hex(bytes));
    }
    let date = parse("import public 'google/type/date.proto';");
    assert_eq!(date.encode(r#"{"day":1}"#).unwrap(), hex("001801"));
    let plain = Schema::parse(Protobuf, "import 'a.proto';", &imports).unwrap();
    assert_fails(plain.validate(&hex("000801")), "no message at the indexes");
}
