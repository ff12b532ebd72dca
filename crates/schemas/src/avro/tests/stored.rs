//! Recognizing a schema in the text that another registry has stored.

use serde_json::Value;

use super::{COLOR, ORDER, codec, record, with};
use crate::Format::Avro;
use crate::tests::assert_prints_stably;
use crate::{Import, Schema};

fn field(ty: &str) -> String {
    record("R", &[ty])
}

/// Pairs of an original text, and what Confluent's registry stores for it with `normalize=true`.
fn corpus() -> Vec<(String, String)> {
    let point = record("P", &["\"float\"", "\"int\""]);
    let default = |ty: &str, original: &str, stored: &str| {
        (field(&format!(r#"{ty},"default":{original}"#)), field(&format!(r#"{ty},"default":{stored}"#)))
    };
    let texts = |original: &str, stored: &str| (original.to_owned(), stored.to_owned());
    vec![
        default("\"double\"", "0", "0.0"),
        default("\"double\"", "-0", "0.0"),
        default("\"double\"", "\"1.5\"", "1.5"),
        default("\"double\"", "1e999", "\"Infinity\""),
        default("\"float\"", "\"-NaN\"", "\"NaN\""),
        default("\"float\"", "0.123456789", "0.12345679"),
        default("\"float\"", "16777217", "1.6777216E7"),
        default(r#"["double","null"]"#, "3", "3.0"),
        default(r#"{"type":"array","items":"double"}"#, "[2,1]", "[2.0,1.0]"),
        default(r#"{"type":"map","values":"double"}"#, r#"{"z":1,"a":2}"#, r#"{"a":2.0,"z":1.0}"#),
        default(&format!(r#"[{point},"null"]"#), r#"{"f1":1,"f0":2}"#, r#"{"f0":2.0,"f1":1}"#),
        texts(
            &field(r#""int","z":[{"y":1,"x":2}],"aliases":["k","j"],"b":0"#),
            &field(r#""int","aliases":["j","k"],"b":0,"z":[{"x":2,"y":1}]"#),
        ),
        texts(
            r#"{"type":"error","name":"R","doc":"","fields":[{"name":"f0","type":"int","doc":""}]}"#,
            &field(r#""int","doc":"""#),
        ),
        texts(
            r#"{"type":"bytes","scale":2,"precision":9,"connect.version":1,"logicalType":"decimal"}"#,
            r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2,"connect.version":1}"#,
        ),
        texts(
            r#"{"type":"long","a":1,"logicalType":"local-timestamp-nanos"}"#,
            r#"{"type":"long","logicalType":"local-timestamp-nanos","a":1}"#,
        ),
        texts(
            r#"{"type":"long","logicalType":"date","a":1}"#,
            r#"{"type":"long","a":1,"logicalType":"date"}"#,
        ),
        texts(&record("R", &[COLOR, COLOR]), &record("R", &[COLOR, "\"Color\""])),
        texts(&record("R", &["\"Color\"", COLOR]), &record("R", &[COLOR, "\"Color\""])),
    ]
}

#[test]
fn the_texts_of_other_registries_have_the_identity_of_the_original() {
    for (original, normalized) in corpus() {
        let schema = codec(&original);
        assert_eq!(schema.normalized(), normalized);
        assert_prints_stably(&schema, &[]);
        let mut texts = vec![normalized, schema.canonical()];
        // Karapace sorts all keys.
        if let Ok(mut json) = serde_json::from_str::<Value>(&original.replace(":-0}", ":0}")) {
            json.sort_all_objects();
            texts.push(json.to_string());
        }
        for stored in texts {
            assert_eq!(codec(&stored).identity(), schema.identity(), "{stored}");
            assert!(schema.may_be_stored_as(&codec(&stored), false), "{stored}");
        }
    }
}

#[test]
fn what_confluent_loses_by_normalizing_only_counts_with_normalize() {
    let either = format!("[{},{}]", record("A", &["\"double\""]), record("B", &["\"int\""]));
    let without_namespace = with(COLOR, r#""namespace":"""#);
    for (original, stored) in [
        (field(r#"["null","string"],"default":"x""#), field(r#"["null","string"]"#)),
        (field(r#"["null","int"],"default":1"#), field(r#"["null","int"]"#)),
        (field(r#"["int","double"],"default":1.5"#), field(r#"["int","double"]"#)),
        (field(r#""double","default":18446744073709551615"#), field(r#""double""#)),
        (field(r#""bytes","default":"ÿ€😀""#), field(r#""bytes","default":"ÿ??""#)),
        (field(r#""float","default":1e39"#), field(r#""float","default":"Infinity""#)),
        (
            field(&format!(r#"{either},"default":{{"f0":1}}"#)),
            field(&format!(r#"{either},"default":{{"f0":1.0}}"#)),
        ),
        (record("a.R", &[&without_namespace, "\"Color\""]), record("a.R", &[COLOR, "\"Color\""])),
    ] {
        let (sent, stored) = (codec(&original), codec(&stored));
        assert!(sent.may_be_stored_as(&stored, true), "{original}");
        assert!(!sent.may_be_stored_as(&stored, false), "{original}");
        assert!(!stored.may_be_stored_as(&sent, true), "{original}");
        assert_eq!(codec(&sent.normalized()).identity(), sent.identity());
    }
}

#[test]
fn an_alias_without_a_namespace_is_stored_in_that_of_its_type() {
    let aliased = |aliases| codec(&with(&record("a.R", &[]), &format!(r#""aliases":{aliases}"#)));
    let (sent, stored) = (aliased(r#"["Z",".Old"]"#), aliased(r#"["Old","a.Z"]"#));
    assert_ne!(sent.identity(), stored.identity());
    assert!(sent.may_be_stored_as(&stored, false));
}

#[test]
fn a_real_change_is_another_schema() {
    let changes = [
        (r#""default": "NEW""#, r#""default": "PAID""#),
        (r#", "default": "NEW""#, ""),
        (r#", "default": null"#, ""),
        (r#"["NEW", "PAID"]"#, r#"["PAID", "NEW"]"#),
        (r#"["NEW", "PAID"]"#, r#"["NEW", "PAID"], "default": "NEW""#),
        (r#""int", "double""#, r#""double", "int""#),
        (r#""double", "Hash""#, r#""double", "State""#),
        (r#""size": 2"#, r#""size": 2, "namespace": "shop", "doc": "d""#),
        (r#""scale": 2"#, r#""scale": 3"#),
        (r#""name": "id""#, r#""name": "id", "confluent:tags": ["PII"]"#),
        (r#""name": "id""#, r#""name": "id", "aliases": ["key"]"#),
        (r#""name": "id""#, r#""name": "id", "order": "ignore""#),
        (r#""name": "id""#, r#""name": "id", "default": "invalid""#),
        (r#""name": "id""#, r#""name": "new", "type": "null"}, {"name": "id""#),
        ("shop", "store"),
    ];
    let mut pairs = changes.map(|(from, to)| (ORDER.to_owned(), ORDER.replace(from, to))).to_vec();
    for (ty, one, other) in [
        (r#"["null","string"]"#, "\"x\"", "\"y\""),
        (r#"["double","string"]"#, "\"1.5\"", "1.5"),
        ("\"double\"", "0.123456789", "0.12345679"),
        ("\"long\"", "9007199254740993", "9007199254740992"),
    ] {
        pairs
            .push((field(&format!(r#"{ty},"default":{one}"#)), field(&format!(r#"{ty},"default":{other}"#))));
    }
    for (one, other) in pairs {
        let (first, second) = (codec(&one), codec(&other));
        assert_ne!(first.identity(), second.identity(), "{other}");
        assert!(!first.may_be_stored_as(&second, true) && !second.may_be_stored_as(&first, true), "{other}");
    }
}

#[test]
fn referenced_types_may_be_inlined_or_named() {
    let paint = record("Paint", &[COLOR, r#""double","default":1"#, r#"["null","int"],"default":1"#]);
    let imports = [Import::new("Paint", &paint)];
    let parse = |types: &[&str]| Schema::parse(Avro, &record("R", types), &imports).unwrap();
    // Confluent's registry names the top-level type of a reference, and defines the types inside it again.
    for (original, stored) in [
        (parse(&["\"Color\""]), parse(&[COLOR])),
        (parse(&["\"Paint\"", "\"Color\""]), parse(&["\"Paint\"", COLOR])),
        (parse(&["\"Color\"", "\"Paint\""]), parse(&[COLOR, "\"Paint\""])),
        (parse(&[&paint]), parse(&["\"Paint\""])),
        (codec(&field(&paint)), parse(&["\"Paint\""])),
    ] {
        assert_eq!(original.identity(), stored.identity());
    }
    let documented = parse(&[&with(&paint, r#""doc":"d""#)]);
    assert!(documented.may_be_stored_as(&parse(&["\"Paint\""]), false));
    assert_eq!(parse(&[&paint]).normalized(), field(&paint));

    // Only the schema's own default is dropped.
    let sent = parse(&["\"Paint\"", r#"["null","int"],"default":1"#]);
    assert!(sent.may_be_stored_as(&parse(&["\"Paint\"", r#"["null","int"]"#]), true));

    let changed = parse(&["\"Paint\"", &COLOR.replace("RED", "GREEN")]);
    assert!(!changed.may_be_stored_as(&parse(&["\"Paint\"", "\"Color\""]), true));
}
