//! Printing, and the rules for new schemas.

use super::{chain, codec};
use crate::Format::Avro;
use crate::tests::{assert_fails, assert_prints_stably, on_small_stack};
use crate::{Import, Schema};

#[track_caller]
fn prints(text: &str, canonical: &str) {
    assert_eq!(codec(text).canonical(), canonical);
    assert_prints_stably(&codec(text), &[]);
}

#[test]
fn attributes_have_one_order() {
    let text = r#"{"z": 1, "aliases": ["x.Old", "shop.Older", "Older"], "fields": [
        {"y": 1, "aliases": ["k", "j"], "order": "DESCENDING", "default": "A", "doc": "\u0041", "name": "e", "b": 2,
         "type": {"q": 0, "default": "A", "symbols": ["B", "A"], "name": "E", "namespace": "shop", "type": "enum"}},
        {"name": "f", "order": "ascending", "type": {"size": 2, "doc": "F", "name": "other.F", "type": "fixed"}},
        {"name": "g", "type": ["shop.E", "other.F", {"type": "string"}, {"values": {"type": "int"}, "type": "map"}]}
    ], "a": {"n": 1, "m": 2}, "doc": "d", "name": "shop.R", "type": "error"}"#;
    let canonical = concat!(
        r#"{"type":"error","name":"R","namespace":"shop","doc":"d","fields":["#,
        r#"{"name":"e","type":{"type":"enum","name":"E","symbols":["B","A"],"default":"A","q":0},"#,
        r#""doc":"A","default":"A","order":"descending","aliases":["k","j"],"y":1,"b":2},"#,
        r#"{"name":"f","type":{"type":"fixed","name":"F","namespace":"other","doc":"F","size":2}},"#,
        r#"{"name":"g","type":["E","other.F","string",{"type":"map","values":"int"}]}],"#,
        r#""z":1,"a":{"n":1,"m":2},"aliases":["x.Old","Older"]}"#
    );
    prints(text, canonical);
    let sorted = canonical
        .replace(r#"["k","j"],"y":1,"b":2"#, r#"["j","k"],"b":2,"y":1"#)
        .replace(
            r#""z":1,"a":{"n":1,"m":2},"aliases":["x.Old","Older"]"#,
            r#""a":{"m":2,"n":1},"z":1,"aliases":["Older","x.Old"]"#,
        )
        .replace("error", "record");
    assert_eq!(codec(text).normalized(), sorted);
}

#[test]
fn primitives_numbers_and_comments() {
    prints(r#"{"type": "string", "doc": "dropped"}"#, r#""string""#);
    prints(r#"{"logicalType": "date", "type": "int"}"#, r#"{"type":"int","logicalType":"date"}"#);
    prints(
        r#"{"type": "int", "n": [1.50, 1e2, 0.00001, 12345678.0, -9223372036854775808]}"#,
        r#"{"type":"int","n":[1.5,100.0,1.0E-5,1.2345678E7,-9223372036854775808]}"#,
    );
    prints(
        "/* a \" */ {\"type\": \"int\", // b\n \"url\": \"a://b/*\"}",
        r#"{"type":"int","url":"a://b/*"}"#,
    );
}

#[test]
fn a_name_keeps_its_meaning_in_every_namespace() {
    let text = concat!(
        r#"{"type":"record","name":"R","namespace":"a","fields":[{"name":"f","type":["#,
        r#"{"type":"fixed","name":"F","namespace":"","size":1},{"type":"fixed","name":"F","size":2},"#,
        r#"{"type":"fixed","name":"int","size":3}]},{"name":"g","type":[".F","F","a.int","int"]}]}"#
    );
    prints(text, text);
}

#[test]
fn references_stay_names_until_they_are_resolved() {
    let id = r#"{"type":"fixed","name":"Id","namespace":"base","size":1}"#;
    let user = |id: &str| {
        format!(
            r#"{{"type":"record","name":"User","namespace":"app","fields":[{{"name":"id","type":{id}}}]}}"#
        )
    };
    let imports = [Import::new("base.Id", id), Import::new("app.User", user("\"base.Id\""))];
    let bare = (r#""app.User""#, user(id));
    let union = (r#"["app.User","base.Id"]"#, format!(r#"[{},"base.Id"]"#, user(id)));
    for (text, resolved) in [bare, union] {
        let schema = Schema::parse(Avro, text, &imports).unwrap();
        assert_eq!((schema.check_new(), schema.canonical()), (Ok(()), text.to_owned()));
        assert_eq!(schema.resolved().unwrap(), resolved);
        assert_eq!(codec(&resolved).canonical(), resolved);
    }
    // Some clients inline a reference and send it too.
    let inlined = Schema::parse(Avro, &user(id), &imports[..1]).unwrap();
    assert_eq!((inlined.check_new(), inlined.canonical()), (Ok(()), user(id)));
}

#[test]
fn resolving_a_long_chain_needs_no_stack() {
    on_small_stack(|| {
        let schema =
            Schema::parse(Avro, "\"T9999\"", &[Import::new("chain", chain(10_000, &["a", "b"], "int"))]);
        assert_eq!(schema.unwrap().resolved().unwrap().matches("record").count(), 10_000);
    });
}

fn with_field(field: &str) -> Schema {
    codec(&format!(r#"{{"type":"record","name":"R","fields":[{{"name":"f",{field}}}]}}"#))
}

#[test]
fn a_stored_schema_parses_even_if_a_new_one_would_be_refused() {
    let refuses = |text, why| assert_fails(codec(text).check_new(), why);
    refuses(r#"{"type":"fixed","name":"1a","size":1}"#, "type name \"1a\" is invalid");
    refuses(r#"{"type":"fixed","name":"a b.F","size":1}"#, "namespace \"a b\" is invalid");
    refuses(r#"{"type":"fixed","name":"int","size":1}"#, "primitive type");
    refuses(r#"{"type":"fixed","name":"F","size":1,"aliases":"G"}"#, "array of strings");
    refuses(r#"{"type":"enum","name":"E","symbols":["A","A"]}"#, "symbol A twice");
    refuses(r#"{"type":"enum","name":"E","symbols":["A-"]}"#, "symbol \"A-\" of E is invalid");
    refuses(r#"{"type":"enum","name":"E","symbols":["A"],"default":"B"}"#, "not one of its symbols");
    refuses(r#"["int",{"type":"int","logicalType":"date"}]"#, "two branches of type int");
    refuses(r#"[{"type":"map","values":"int"},{"type":"map","values":"long"}]"#, "two branches of type map");
    refuses(r#"{"type":{"type":"int"}}"#, "must be a string");
    let refuses = |field, why| assert_fails(with_field(field).check_new(), why);
    refuses(r#""type":"int"},{"name":"f","type":"int""#, "field R.f is defined twice");
    refuses(r#""type":"int"},{"name":"g-h","type":"int""#, "field name \"g-h\" in R");
    refuses(r#""type":"int","order":"up""#, "order of R.f");
    refuses(r#""type":{"type":"fixed","name":"R","size":1}"#, "type R is defined twice");
    assert_eq!(codec(r#"{"type":"fixed","name":"db-1.주문","size":1}"#).check_new(), Ok(()));
}

#[test]
fn a_default_must_fit_its_type() {
    let record = r#"{"type":"record","name":"P","fields":[{"name":"x","type":"int"},{"name":"y","type":"int","default":0}]}"#;
    let cases = [
        (r#""int""#, "2147483647", "2147483648"),
        (r#""long""#, "-1", "1.5"),
        (r#""double""#, r#""NaN""#, r#""none""#),
        (r#""string""#, r#""""#, "null"),
        (r#""bytes""#, r#""\u00ff""#, "0"),
        (r#""boolean""#, "true", r#""true""#),
        (r#"["null","int"]"#, "1", r#""null""#),
        (r#"{"type":"enum","name":"E","symbols":["A"]}"#, r#""A""#, "0"),
        (r#"{"type":"array","items":"int"}"#, "[1]", "[1,null]"),
        (r#"{"type":"map","values":"int"}"#, r#"{"a":1}"#, r#"{"a":""}"#),
        (record, r#"{"x":1}"#, r#"{"y":1}"#),
    ];
    for (ty, good, bad) in cases {
        assert_eq!(with_field(&format!(r#""type":{ty},"default":{good}"#)).check_new(), Ok(()));
        assert_fails(
            with_field(&format!(r#""type":{ty},"default":{bad}"#)).check_new(),
            "default of R.f is not",
        );
    }
    on_small_stack(|| {
        let twin = r#"{"type":"record","name":"S","fields":[{"name":"f","type":["R","S"]}]}"#;
        let default = r#"{"f":"#.repeat(120) + "1" + &"}".repeat(120);
        let forks = with_field(&format!(r#""type":["R",{twin}],"default":{default}"#));
        assert_fails(forks.check_new(), "limit on the work");
    });
}
