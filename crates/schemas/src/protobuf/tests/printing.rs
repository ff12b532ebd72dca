//! The canonical and normalized texts, and descriptors from `protoc`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::DescriptorPool;

use super::{compile, imports, shop};
use crate::Format::Protobuf;
use crate::Schema;

pub(super) const EVERYTHING: &str = include_str!("everything.proto");
/// What `protoc --descriptor_set_out` writes for that file.
const FROM_PROTOC: &str = include_str!("everything.base64");

fn parse(text: &str) -> Schema {
    Schema::parse(Protobuf, text, &[]).unwrap()
}

#[test]
fn the_canonical_text_keeps_names_and_order() {
    assert_eq!(parse(EVERYTHING).check_new(), Ok(()));
    assert_eq!(parse(EVERYTHING).canonical(), include_str!("everything.canonical.proto"));
}

#[test]
fn text_and_descriptors_have_the_same_normalized_text() {
    let expected = include_str!("everything.normalized.proto");
    for text in
        [EVERYTHING, FROM_PROTOC, &parse(FROM_PROTOC).canonical(), &parse(EVERYTHING).serialized().unwrap()]
    {
        assert_eq!(parse(text).normalized(), expected);
    }
}

#[test]
fn a_descriptor_shows_map_entries_but_not_the_oneofs_of_optional_fields() {
    let schema = compile("message M { optional M a_b = 2; map<int32, M> c_d = 1; message N {} }").unwrap();
    let expected = r#"syntax = "proto3";

message M {
  optional .M a_b = 2;
  repeated .M.CDEntry c_d = 1;

  message N {}
  message CDEntry {
    option map_entry = true;

    int32 key = 1;
    .M value = 2;
  }
}
"#;
    assert_eq!(parse(&schema.serialized().unwrap()).canonical(), expected);
}

#[test]
fn another_library_loads_the_descriptor() {
    let mut pool = DescriptorPool::global();
    let common = parse(&imports()[0].text).serialized().unwrap();
    // A later name replaces the first, as in the clients.
    let common = [STANDARD.decode(common).unwrap(), super::field(1, b"common.proto".to_vec())].concat();
    pool.decode_file_descriptor_proto(&common[..]).unwrap();
    pool.decode_file_descriptor_proto(&STANDARD.decode(shop().serialized().unwrap()).unwrap()[..]).unwrap();
    let order = pool.get_message_by_name("shop.Order").unwrap();
    assert!(order.get_field_by_name("lines").unwrap().is_map());
    assert_eq!(
        order.oneofs().map(|oneof| oneof.name().to_owned()).collect::<Vec<_>>(),
        ["payment", "_weight"]
    );
}

#[test]
fn unknown_options_survive_a_descriptor() {
    let options =
        "option (a).b = -0x10; option c = 1e3; option (d) = { e: [X, 'y'] [f.g] < h: 1 > }; option i = J;";
    let schema = compile(options).unwrap();
    let expected = r#"syntax = "proto3";

option (a).b = -16;
option (d) = {
  e: [
    X,
    "y"
  ],
  [f.g]: {
    h: 1
  }
};
option c = 1000.0;
option i = J;
"#;
    assert_eq!(schema.normalized(), expected);
    assert_eq!(parse(&schema.serialized().unwrap()).normalized(), expected);
}

#[test]
fn clients_find_a_fields_tags_without_an_import_and_beside_unknown_entries() {
    let schema =
        compile("message M { string a = 1 [(confluent.field_meta) = { other: 1, tags: 'PII' }]; }").unwrap();
    let tags = super::field(1088, super::field(3, b"PII".to_vec()));
    assert!(STANDARD.decode(schema.serialized().unwrap()).unwrap().windows(tags.len()).any(|it| it == tags));
    assert!(parse(&schema.serialized().unwrap()).canonical().contains("other: 1"));
}
