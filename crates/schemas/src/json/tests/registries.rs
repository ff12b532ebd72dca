//! What other registries accept, store and call compatible, although the specification does not.

use serde_json::{Value, json};

use super::{DRAFT_4, DRAFT_2019, DRAFT_2020, accepts_all_data, parse, tells_apart};
use crate::Format::Json;
use crate::tests::{assert_fails, assert_prints_stably, broken_rules};
use crate::{CompareOptions, Compatibility, Import, Schema};

const UNNUMBERED: &str = "http://json-schema.org/schema#";

fn read(text: &str) -> Schema {
    Schema::parse(Json, text, &[]).unwrap()
}

/// The schema is accepted and has a meaning, but fails the strict check.
#[track_caller]
fn tolerates(schema: Value, valid: &str, invalid: &str) {
    let parsed = parse(&schema);
    tells_apart(&parsed, valid, invalid);
    assert!(parsed.check_strict().is_err(), "{schema}");
}

#[test]
fn the_original_text_finds_what_each_registry_stored() {
    // The original, Confluent's text without and with `normalize`, and Karapace's.
    let corpus = [
        [
            r#"{"title": "t", "maximum": 2.5000001E7, "minimum": -0.0}"#,
            r#"{"title":"t","maximum":25000001,"minimum":0.0}"#,
            r#"{"maximum":25000001,"minimum":0.0,"title":"t"}"#,
            r#"{"maximum":25000001.0,"minimum":-0.0,"title":"t"}"#,
        ],
        [
            r#"{"enum": [3e0, -0, 7e2], "default": NaN} }"#,
            r#"{"enum":[3,0,7E+2],"default":"NaN"}"#,
            r#"{"default":"NaN","enum":[3,0,7E+2]}"#,
            r#"{"default":NaN,"enum":[3.0,0,700.0]}"#,
        ],
        [
            r#"{"minimum": 0.33333333333333333333, "maximum": 99999999999999999.5, "const": 12345678901234567890123}"#,
            r#"{"minimum":0.33333333333333333333,"maximum":99999999999999999.5,"const":12345678901234567890123}"#,
            r#"{"const":12345678901234567890123,"maximum":99999999999999999.5,"minimum":0.33333333333333333333}"#,
            r#"{"const":12345678901234567890123,"maximum":1e+17,"minimum":0.3333333333333333}"#,
        ],
        [
            r#"{"default": -2e999}"#,
            r#"{"default":-2E+999}"#,
            r#"{"default":-2E+999}"#,
            r#"{"default":-Infinity}"#,
        ],
    ];
    for [original, plain, normalized, karapace] in corpus.map(|texts| texts.map(read)) {
        assert_eq!(original.check_new(), Ok(()));
        assert_prints_stably(&original, &[]);
        assert_eq!([plain.identity(), normalized.identity()], [original.identity(), original.identity()]);
        assert!(original.identity() == karapace.identity() || original.may_be_stored_as(&karapace, false));
    }
}

#[test]
fn another_value_is_another_schema() {
    let values = [
        "1",
        "-1",
        "10",
        "0.1",
        "0.10000000000000002",
        "0.2000000000000000000001",
        "9007199254740992",
        "9007199254740993",
        "\"1\"",
        "[1,2]",
        "[2,1]",
    ];
    let schemas = values.map(|value| read(&format!(r#"{{"const":{value}}}"#)));
    for (index, one) in schemas.iter().enumerate() {
        let is_found =
            |other: &&Schema| one.identity() == other.identity() || one.may_be_stored_as(other, true);
        assert_eq!(schemas.iter().filter(is_found).count(), 1, "{}", values[index]);
    }
}

#[test]
fn texts_that_are_not_json_are_repaired() {
    let schema = read(r#"{"title": "NaN }", "examples": [NaN,Infinity, -Infinity]}, x"#);
    assert_eq!(schema.canonical(), r#"{"title":"NaN }","examples":["NaN","Infinity","-Infinity"]}"#);
    assert_fails(read(r#"{"maximum": Infinity}"#).check_new(), "must be a number");
    assert_fails(Schema::parse(Json, r#"{"title": "a""#, &[]), "invalid JSON");
    let huge = read(r#"{"minimum": 0, "maximum": 1e400}"#);
    assert_eq!(huge.canonical(), r#"{"minimum":0,"maximum":1.0E400}"#);
    tells_apart(&huge, "1e308", "-1");
    let importing = Schema::parse(Json, r#"{"$ref": "a"}"#, &[Import::new("a", r#"{"type": "null"}}"#)]);
    tells_apart(&importing.unwrap(), "null", "1");
}

#[test]
fn patterns_may_have_javas_syntax() {
    for (pattern, valid, invalid) in [
        (r"^[\w-.]+@x$", "a-b.c@x", "a+b@x"),
        (r"^\p{XDigit}{2}$", "fA", "fg"),
        (r"^\Qa.(\E\d$", "a.(1", "ab(1"),
        (r"\A[a-z]+\Z", "ab\n", "ab\nc"),
        (r"\Ga\h\R\e\0101\é", "a \r\n\u{1b}Aé", "aa\r\n\u{1b}Aé"),
        (r"^\p{InGreek}\p{javaLowerCase}$", "Ωß", "Oß"),
        (r"^(?>a|ab)c\Q\E", "ac", "abc"),
        (r"^(?=.*\d)[\w-.]++$", "a.1", "a.b"),
        (r"(?ms)^\Q-\E.$", "a\n-\n\nb", "a-b"),
        (r"^(\p{XDigit})\1[\p{XDigit}&&[g]]?$", "aa", "aaa"),
    ] {
        tolerates(json!({"pattern": pattern}), &json!(valid).to_string(), &json!(invalid).to_string());
    }
    let twins = json!({r"^\Qa\E": {"minimum": 1}, r"^\Q\Ea": {"maximum": 1}});
    for invalid in [r#"{"a":0}"#, r#"{"a":2}"#, r#"{"b":1}"#] {
        tolerates(json!({"patternProperties": twins, "additionalProperties": false}), r#"{"a":1}"#, invalid);
    }
    let named =
        |name: &str| parse(&json!({"properties": {name: {"const": 1}}, "additionalProperties": false}));
    let hex = parse(&json!({"patternProperties": {r"^\p{XDigit}$": true}, "additionalProperties": false}));
    assert_eq!(broken_rules(&hex, &named("f")), [""; 0]);
    assert_eq!(broken_rules(&hex, &named("g")), ["PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"]);
    for pattern in [r"\X", r"\N{DIGIT TWO}", r"\p{InOgham}", r"(a)\3"] {
        let schema = parse(&json!({"pattern": pattern}));
        assert_eq!(schema.check_new(), Ok(()));
        assert_fails(schema.validate(b"\"a\""), "is not supported");
    }
    assert_fails(parse(&json!({"pattern": r"\p{Nothing}"})).check_new(), "not a regular expression");
    let copies = vec![json!({"pattern": r"[\p{L}\w-.]"}); 10_000];
    assert_fails(parse(&json!({"allOf": copies})).check_new(), "limit on the work");
}

#[test]
fn references_are_found_where_confluent_finds_them() {
    let none = json!({"type": "null"});
    let with_id = |id| json!({"$id": id, "type": "null"});
    for (reference, keyword, targets) in [
        ("#/$defs/a", "definitions", json!({"a": none})),
        ("#/definitions/a+b", "definitions", json!({"a b": none})),
        ("#/p/q", "definitions", json!({"a": with_id("#/p/q")})),
        ("urn:a", "components", json!({"schemas": [with_id("urn:a")]})),
        ("#a", "components", json!({"a": with_id("#a")})),
    ] {
        tolerates(json!({"items": {"$ref": reference}, keyword: targets}), "[null]", "[1]");
    }
    let both = json!({"$ref": "#/$defs/a", "$defs": {"a": none}, "definitions": {"a": true}});
    tells_apart(&parse(&both), "null", "1");
    assert_fails(
        parse(&json!({"$ref": "#/definitions/a", "$defs": {"a": true}})).check_new(),
        "does not exist",
    );
    tolerates(json!({"type": "array", "items": {"$ref": "#/"}}), "[[]]", "[1]");
    let inner = json!({"$id": "/items", "items": {"$ref": "#/definitions/a"}});
    tolerates(json!({"items": inner, "definitions": {"a": none}}), "[[null]]", "[[1]]");
    tolerates(json!({"$schema": DRAFT_2019, "type": "null", "$recursiveRef": "#/a"}), "null", "1");
    let anchored = json!({"a": {"$dynamicAnchor": "a", "type": "null"}});
    tells_apart(&parse(&json!({"$schema": DRAFT_2019, "$ref": "#a", "$defs": anchored})), "null", "1");
    let old_id = json!({"a": {"id": "urn:a", "type": "null"}});
    tells_apart(&parse(&json!({"$schema": UNNUMBERED, "$ref": "urn:a", "definitions": old_id})), "null", "1");
}

#[test]
fn keywords_may_have_the_values_that_confluent_accepts() {
    tolerates(json!({"$schema": UNNUMBERED, "minimum": 0, "exclusiveMinimum": true}), "1", "0");
    for keyword in ["anyOf", "oneOf", "type"] {
        tolerates(json!({"items": {keyword: [], "minimum": 0}}), "[]", "[1]");
    }
    tolerates(json!({"properties": {"$id": "x", "a": false}}), r#"{"$id":1}"#, r#"{"a":1}"#);
    tolerates(json!({"type": "string", "maxLength": -1}), "\"a\"", "1");
    tolerates(json!({"multipleOf": -2}), "4", "3");
    tolerates(json!({"$schema": DRAFT_2020, "maxLength": 1.5}), "\"a\"", "\"ab\"");
    for (keyword, value) in [
        ("multipleOf", json!(0)),
        ("dependencies", json!({"a": 5})),
        ("dependencies", json!(5)),
        ("minContains", json!("x")),
    ] {
        tolerates(json!({"$schema": DRAFT_2020, "minimum": 1, keyword: value}), "1", "0");
    }
    tells_apart(
        &parse(&json!({"$schema": DRAFT_2019, "prefixItems": [{"type": "null"}]})),
        "[null,1]",
        "[1]",
    );
}

fn of(ty: &str) -> Value {
    json!({"type": ty})
}

fn is_compatible(old: &Value, new: &Value, is_lenient: bool) -> bool {
    Compatibility::Backward.check(&parse(new), &parse(old), CompareOptions { is_lenient }).unwrap().is_empty()
}

#[test]
fn changes_that_confluent_overlooks_are_compatible() {
    let bytes = |ty| json!({"type": ty, "connect.type": "bytes"});
    let either = |one, other| json!({"oneOf": [{"required": [one]}, {"required": [other]}]});
    let matching = |ty| json!({"patternProperties": {"^x": of(ty)}});
    let changes = [
        (of("object"), json!({"type": "object", "required": ["a"]})),
        (of("object"), json!({"type": "object", "properties": {"a": {}}, "required": ["a"]})),
        (either("a", "b"), either("c", "d")),
        (json!({"not": {"required": ["a"]}}), json!({"not": {"required": ["b"]}})),
        (bytes("string"), bytes("number")),
        (of("object"), matching("null")),
        (matching("number"), matching("null")),
        (matching("null"), json!({"patternProperties": {"^x": of("null")}, "properties": {"a": of("null")}})),
        (json!({"minimum": 1}), json!({"type": "number", "minimum": 1})),
        (json!({"format": "date"}), of("string")),
        (json!({"if": of("null"), "then": true}), json!({"if": of("string"), "then": false})),
        (of("object"), json!({"propertyNames": {"maxLength": 1}})),
        (of("array"), json!({"contains": of("null")})),
        (json!({"maximum": i64::MAX}), json!({"maximum": i64::MAX - 1})),
        (json!({"minimum": 0}), json!({"$schema": DRAFT_4, "minimum": 0, "exclusiveMinimum": true})),
        (of("string"), json!({"$schema": UNNUMBERED, "type": "string", "const": "a"})),
        (of("object"), json!({"$schema": DRAFT_2020, "type": "object", "dependencies": {"a": ["b"]}})),
        // The first branch has to give up its first partner.
        (
            json!({"anyOf": [{"maximum": 1}, {"maximum": 9}]}),
            json!({"anyOf": [{"type": "number", "maximum": 9}, {"type": "number", "maximum": 1}]}),
        ),
    ];
    for (old, new) in changes {
        assert!(!accepts_all_data(&new, &old), "{old} {new}");
        assert!(is_compatible(&old, &new, false), "{old} {new}");
        // The same behind references, in a recursive and nullable property, and beside a change that nobody overlooks.
        let nested = |mut schema: Value, ty| {
            let draft = schema.as_object_mut().unwrap().remove("$schema").unwrap_or(json!(""));
            let list = json!({"anyOf": [of("null"), {"items": {"$ref": "#"}}]});
            let properties = json!({"a": {"$ref": "#/$defs/a"}, "b": of(ty), "list": list});
            json!({"$schema": draft, "properties": properties, "$defs": {"a": schema}})
        };
        assert!(is_compatible(&nested(old.clone(), "integer"), &nested(new.clone(), "number"), false));
        assert!(!is_compatible(&nested(old, "number"), &nested(new, "integer"), false));
    }
}

#[test]
fn confluents_plain_mistakes_stay_incompatible() {
    let twice = |ty| json!({"$ref": "#/$defs/a", "$defs": {"a": {"$ref": "#/$defs/b"}, "b": of(ty)}});
    let below = |limit| json!({"maximum": 9, "exclusiveMaximum": limit});
    let nullable = json!([of("null"), {"type": "string", "enum": ["a"]}]);
    for (old, new) in [
        (twice("string"), twice("integer")),
        (below(5), below(3)),
        (json!({"multipleOf": 4}), json!({"multipleOf": 2.5})),
        (of("string"), json!({"$schema": DRAFT_2020, "anyOf": nullable})),
        (json!({"items": {"$ref": "#"}}), json!({"items": {"maxItems": 1}})),
    ] {
        assert!(!is_compatible(&old, &new, true), "{old} {new}");
    }
}

#[test]
fn lenient_lets_objects_close_and_lose_properties() {
    let object = |properties, rest| json!({"properties": properties, "additionalProperties": rest});
    let a = || json!({"a": of("null")});
    let open = object(a(), json!(true));
    for (old, new) in [
        (object(a(), json!(false)), object(json!({}), json!(false))),
        (open.clone(), object(a(), json!(false))),
        (open.clone(), object(a(), of("string"))),
        (open.clone(), json!({"$schema": DRAFT_2020, "properties": a(), "unevaluatedProperties": false})),
    ] {
        assert!(is_compatible(&old, &new, true) && !is_compatible(&old, &new, false), "{old} {new}");
    }
    let pet = |name: &str| json!({"properties": {name: of("null")}, "additionalProperties": false});
    for (old, new) in [
        (open, object(json!({}), of("string"))),
        (json!({"items": [true]}), json!({"items": [true], "additionalItems": false})),
        (json!({"oneOf": [pet("cat"), pet("dog"), pet("eel")]}), json!({"oneOf": [pet("cat"), pet("dog")]})),
    ] {
        assert!(!is_compatible(&old, &new, true), "{old} {new}");
    }
}
