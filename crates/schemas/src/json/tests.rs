//! Printing, references and validation of JSON Schema, and their limits.

mod compare;
mod generated;
mod registries;

use serde_json::{Map, Value, json};

use crate::Format::Json;
use crate::compatibility::NewIs;
use crate::tests::{assert_fails, assert_prints_stably, on_small_stack, survives_mutations};
use crate::{CompareBudget, CompareOptions, Import, Schema};

const DRAFT_4: &str = "http://json-schema.org/draft-04/schema#";
const DRAFT_2019: &str = "https://json-schema.org/draft/2019-09/schema";
const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";
const ORDER: &str = r##"{"type": "object", "required": ["id"], "additionalProperties": false,
    "properties": {"id": {"type": "integer", "minimum": 1}, "note": {"oneOf": [{"type": "null"}, {"type": "string"}]},
        "states": {"items": {"$ref": "#/$defs/state"}}, "price": {"$ref": "price.json"}},
    "$defs": {"state": {"enum": ["new", "paid"]}}}"##;
const JSON: &str = r#"{"id":123456789012345678901234567890,"note":"a \" b\\","states":["new"],"price":1.50}"#;

fn imports() -> Vec<Import> {
    vec![Import::new(
        "price.json",
        r##"{"$ref": "#/$defs/a", "$defs": {"a": {"type": "number", "exclusiveMinimum": 0}}}"##,
    )]
}

fn parse(schema: &Value) -> Schema {
    Schema::parse(Json, &schema.to_string(), &[]).unwrap()
}

/// The rules that the comparison of the data finds broken, whether or not Confluent's registry overlooks them.
fn rules_by_data(reader: &Value, writer: &Value) -> Vec<&'static str> {
    let [reader, writer] = [reader, writer].map(|schema| super::Graph::build(schema, &[], false).unwrap());
    let budget = &mut CompareBudget::default();
    let found = super::compare::compare(&reader, &writer, NewIs::Reader, CompareOptions::default(), budget);
    found.unwrap().iter().map(|one| one.rule).collect()
}

fn accepts_all_data(reader: &Value, writer: &Value) -> bool {
    rules_by_data(reader, writer).is_empty()
}

#[track_caller]
fn tells_apart(schema: &Schema, valid: &str, invalid: &str) {
    assert_eq!((schema.check_new(), schema.validate(valid.as_bytes())), (Ok(()), Ok(())));
    assert!(schema.validate(invalid.as_bytes()).is_err(), "{invalid}");
}

/// Returns a schema whose root is the last of `length` definitions, each of which is made from a `$ref` to the one before.
fn chain(length: usize, first: Value, link: impl Fn(Value) -> Value) -> Schema {
    let reference = |index: usize| json!({"$ref": format!("#/$defs/{index}")});
    let links = (1..length).map(|index| link(reference(index - 1)));
    let definitions: Map<_, _> =
        (0..).map(|index: usize| index.to_string()).zip([first].into_iter().chain(links)).collect();
    let mut root = reference(length - 1);
    root["$defs"] = Value::Object(definitions);
    parse(&root)
}

#[test]
fn printing_keeps_order_and_the_value_of_numbers() {
    let text = r#"{ "z": "\u0041\/ 1.0", "enum": [123456789012345678901234567890, 0.10000000000000000000001, 1.50, 1e2,
        -1E-5, 0e9, 1e-8, 25e30, -0], "a": {"y": [], "x": {}} }"#;
    let schema = Schema::parse(Json, text, &[]).unwrap();
    let numbers =
        "[123456789012345678901234567890,0.10000000000000000000001,1.5,100.0,-0.00001,0.0,1.0E-8,2.5E31,-0]";
    assert_eq!(schema.canonical(), format!(r#"{{"z":"A/ 1.0","enum":{numbers},"a":{{"y":[],"x":{{}}}}}}"#));
    assert_eq!(schema.normalized(), format!(r#"{{"a":{{"x":{{}},"y":[]}},"enum":{numbers},"z":"A/ 1.0"}}"#));
    assert_prints_stably(&schema, &[]);
}

#[test]
fn only_white_space_changes_in_a_payload() {
    let (schema, spaced) = (Schema::parse(Json, ORDER, &imports()).unwrap(), JSON.replace(',', " ,\n"));
    assert_eq!(schema.encode(&spaced).unwrap(), JSON.as_bytes());
    assert_eq!(schema.decode(spaced.as_bytes()).unwrap(), JSON);
    assert_fails(schema.decode(b"{"), "invalid JSON");
    assert_fails(schema.validate(b"{} 1"), "invalid JSON");
}

#[test]
fn a_mismatch_names_its_place_and_not_the_value() {
    let schema = Schema::parse(Json, ORDER, &imports()).unwrap();
    let fails = |json, why| assert_fails(schema.encode(json), why);
    fails("{}", "\"id\" is a required property");
    fails(r#"{"id":1.5}"#, "the value is not of type \"integer\" (at /id)");
    fails(r#"{"id":0}"#, "the value is less than the minimum of 1 (at /id)");
    fails(r#"{"id":1,"x":1}"#, "Additional properties are not allowed");
    fails(r#"{"id":1,"note":1}"#, "'oneOf' keyword (at /note)");
    fails(
        r#"{"id":1,"states":["new","lost"]}"#,
        "the value is not one of \"new\" or \"paid\" (at /states/1)",
    );
    fails(r#"{"id":1,"price":0}"#, "minimum of 0 (at /price)");
}

#[test]
fn each_draft_has_its_own_keywords() {
    let check = |schema, valid, invalid| tells_apart(&parse(&schema), valid, invalid);
    check(json!({"oneOf": [{"type": "integer"}, {"minimum": 5}]}), "1", "6");
    check(json!({"$schema": DRAFT_4, "minimum": 1, "exclusiveMinimum": true}), "2", "1");
    check(json!({"items": [{"type": "null"}], "additionalItems": false}), "[null]", "[null,null]");
    check(json!({"$schema": DRAFT_2020, "prefixItems": [{"type": "null"}], "items": false}), "[null]", "[1]");
    check(json!({"if": {"const": 1.0}, "then": false, "format": "email"}), "\"a\"", "1");
    check(json!({"pattern": "^(?!x)(a)\\1$"}), "\"aa\"", "\"ab\"");
    let beside =
        |draft| json!({"$schema": draft, "$ref": "#/$defs/a", "maximum": 1, "$defs": {"a": {"minimum": 0}}});
    check(beside("an unknown one means draft 7"), "2", "-1");
    check(beside(DRAFT_2019), "1", "2");
    let closed = json!({"$schema": DRAFT_2019, "allOf": [{"properties": {"a": true}}], "unevaluatedProperties": false});
    check(closed, r#"{"a":1}"#, r#"{"b":1}"#);
    let list = json!({"$id": "list", "items": {"$dynamicRef": "#item"}, "$defs": {"any": {"$dynamicAnchor": "item"}}});
    let item = json!({"$dynamicAnchor": "item", "type": "null"});
    check(
        json!({"$schema": DRAFT_2020, "$ref": "list", "$defs": {"list": list, "item": item}}),
        "[null]",
        "[1]",
    );
    check(json!({"$ref": DRAFT_2020}), r#"{"not":{"minimum":1}}"#, r#"{"not":{"minimum":""}}"#);
}

#[test]
fn references_are_found_by_name_and_by_id() {
    let target = json!({"$id": "urn:example:b", "type": "null", "definitions": {"a b/c": {"$id": "#it", "type": "null"}}});
    let cases = [
        ("", "b.json", "b.json"),
        ("", "b.json", "./b.json#/definitions/a%20b~1c"),
        ("", "not a URI", "not a URI#it"),
        ("", "b.json", "urn:example:b"),
        ("https://example.com/x/a.json", "b.json", "b.json"),
        ("https://example.com/x/a.json", "b.json", "https://example.com/x/b.json"),
        ("https://example.com/x/a.json", "https://example.com/b.json", "../b.json"),
        ("urn:example:a", "b.json", "b.json"),
    ];
    for (id, name, reference) in cases {
        let text = json!({"$id": id, "items": {"$ref": reference}}).to_string();
        tells_apart(
            &Schema::parse(Json, &text, &[Import::new(name, target.to_string())]).unwrap(),
            "[null]",
            "[1]",
        );
    }
    let middle = Import::new("m", r#"{"$id": "https://example.com/m", "items": {"$ref": "price.json"}}"#);
    tells_apart(
        &Schema::parse(Json, r#"{"$ref": "m"}"#, &[imports().remove(0), middle]).unwrap(),
        "[1]",
        "[0]",
    );
}

#[test]
fn a_reference_is_never_fetched() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}/a.json", listener.local_addr().unwrap());
    assert_fails(parse(&json!({"$ref": url})).check_new(), "never fetched");
    assert_fails(parse(&json!({"$ref": url})).validate(b"1"), "never fetched");
    assert_eq!(parse(&json!({"$schema": url})).check_new(), Ok(()));
    assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn a_stored_schema_parses_even_if_a_new_one_would_be_refused() {
    assert_fails(Schema::parse(Json, "[]", &[]), "an object or a boolean");
    let refuses = |schema, why| assert_fails(parse(&schema).check_new(), why);
    refuses(json!({"properties": {"a": {"type": "int"}}}), "or an array of them (at a)");
    refuses(json!({"properties": {"a": "string"}}), "a subschema must be an object or a boolean (at a)");
    refuses(json!({"required": true}), "\"required\" must be an array");
    refuses(json!({"minLength": 1.5}), "an integer");
    refuses(json!({"multipleOf": 0}), "above 0");
    refuses(json!({"$ref": "#/definitions/a"}), "does not exist");
    refuses(json!({"pattern": "("}), "the pattern \"(\" is not a regular expression");
    let patterns: Value = (0..2_001).map(|index| json!({"pattern": format!("a{index}")})).collect();
    refuses(json!({"anyOf": patterns}), "too many different patterns");
    refuses(json!({"allOf": vec![true; 50_000]}), "more than 50000 subschemas");
}

#[test]
fn the_strict_check_has_the_rules_of_the_specification() {
    assert_eq!(Schema::parse(Json, ORDER, &imports()).unwrap().check_strict(), Ok(()));
    let refuses = |schema, why| assert_fails(parse(&schema).check_strict(), why);
    refuses(json!({"minLength": -1}), "at least 0");
    refuses(json!({"anyOf": []}), "at least one schema");
    refuses(json!({"exclusiveMinimum": true}), "is draft 4");
    refuses(json!({"pattern": r"\Qa"}), "not in the syntax of ECMA-262");
}

#[test]
fn cycles_chains_and_explosions_are_registered_but_validate_nothing() {
    on_small_stack(|| {
        let refuses = |schema: Schema, why| {
            assert_eq!(schema.check_new(), Ok(()));
            assert_fails(schema.check_strict(), why);
            assert_fails(schema.validate(b"1"), why);
        };
        refuses(parse(&json!({"$ref": "#"})), "form a cycle");
        refuses(parse(&json!({"anyOf": [{"$ref": "#"}, {"$ref": "#"}]})), "form a cycle");
        refuses(chain(5_000, json!(true), |previous| previous), "more than 64 levels");
        refuses(
            chain(30, json!(true), |previous| json!({"allOf": [previous, previous]})),
            "expand to more than",
        );
        refuses(parse(&json!({"patternProperties": {"(a{1000}b){1000}": {}}})), "too large");
    });
}

#[test]
fn validation_has_limits_on_work_and_stack() {
    on_small_stack(|| {
        let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
        let recursive = parse(&json!({"type": "array", "items": {"$ref": "#"}}));
        tells_apart(&recursive, &nested(127), &nested(50).replace("[]", "1"));
        assert_fails(recursive.validate(nested(100_000).as_bytes()), "recursion limit");
        tells_apart(
            &chain(3_000, json!(false), |previous| json!({"type": "array", "items": previous})),
            "[[]]",
            "[1]",
        );

        // Sixty subschemas on the stack for each level of the value.
        let tall =
            chain(30, json!({"items": {"$ref": "#"}}), |previous| json!({"allOf": [previous], "minimum": 1}));
        assert_fails(tall.validate(nested(127).as_bytes()), "nested too deeply");

        // Both branches descend at every level, and the last one fails.
        let branch = |count| json!({"type": "array", "maxItems": count, "items": {"$ref": "#"}});
        assert!(
            parse(&json!({"anyOf": [branch(1), branch(2)]}))
                .validate(nested(60).replace("[]", "1").as_bytes())
                .is_err()
        );

        let wide = parse(&json!({"items": {"allOf": vec![json!({"type": "integer"}); 5_000]}}));
        assert_eq!(wide.validate(b"[1,2,3]"), Ok(()));
        assert_fails(wide.validate(json!(vec![1; 5_000]).to_string().as_bytes()), "limit on the work");

        let text = format!("\"{}\"", "a".repeat(100));
        assert!(parse(&json!({"pattern": "^(a+)+b"})).validate(text.as_bytes()).is_err());
        assert!(parse(&json!({"pattern": "^(a|a?)+\\1b"})).validate(text.as_bytes()).is_err());
    });
}

#[test]
fn mutated_schemas_and_records_never_panic() {
    survives_mutations(Json, ORDER, imports(), JSON.into(), JSON);
}

#[test]
fn a_pattern_is_charged_for_its_width_and_the_length_of_the_text() {
    let check = |pattern: &str, length: usize| {
        parse(&json!({"pattern": pattern})).validate(format!("\"{}\"", "ab".repeat(length / 2)).as_bytes())
    };
    for pattern in ["[ab]*a[ab]{2000}c", "[ab]*a[ab]{200}c", "(?=[ab]*a[ab]{2000}c)"] {
        assert_fails(check(pattern, 900_000), "limit on the work");
    }
    let base64 = "^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$";
    for pattern in ["^[a-z]+$", base64] {
        assert_eq!(check(pattern, (4 << 20) - 4), Ok(()), "{pattern}");
    }
    assert_eq!(check("^[a-z]{1,10000}$", 10_000), Ok(()));
}
