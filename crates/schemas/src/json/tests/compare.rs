//! The compatibility rules of JSON Schema, and their wording.

use serde_json::{Value, json};

use super::{DRAFT_4, DRAFT_2020, chain, parse, rules_by_data};
use crate::Format::Json;
use crate::tests::{assert_fails, broken_rules, on_small_stack};
use crate::{CompareOptions, Compatibility, Import, Schema};

#[track_caller]
fn reads(reader: &Value, writer: &Value, rules: &[&str]) {
    assert_eq!(broken_rules(&parse(reader), &parse(writer)), rules, "{reader} reading {writer}");
}

/// The loose schema reads the data of the tight one, and the reverse breaks these rules.
#[track_caller]
fn tightens(loose: Value, tight: Value, rules: &[&str]) {
    reads(&loose, &tight, &[]);
    reads(&tight, &loose, rules);
}

/// Like `tightens`, for a change that Confluent's registry overlooks. Its rules are reported only beside others.
#[track_caller]
fn tightens_unnoticed(loose: Value, tight: Value, rules: &[&str]) {
    tightens(loose.clone(), tight.clone(), &[]);
    assert_eq!((rules_by_data(&loose, &tight), &rules_by_data(&tight, &loose)[..]), (Vec::new(), rules));
}

fn of(ty: &str) -> Value {
    json!({"type": ty})
}

fn closed(properties: Value) -> Value {
    json!({"type": "object", "properties": properties, "additionalProperties": false})
}

#[test]
fn types_and_values() {
    tightens(of("number"), of("integer"), &["TYPE_NARROWED"]);
    tightens(json!({"type": ["null", "string"]}), of("string"), &["TYPE_NARROWED"]);
    tightens(json!(true), of("string"), &["TYPE_NARROWED"]);
    tightens(of("string"), json!(false), &["TYPE_CHANGED"]);
    reads(&of("string"), &of("integer"), &["TYPE_CHANGED"]);
    tightens(
        json!({"enum": [1, "a", {"x": 1, "y": 2}]}),
        json!({"const": {"y": 2.0, "x": 1}}),
        &["ENUM_ARRAY_NARROWED"],
    );
    tightens(of("string"), json!({"enum": ["a"]}), &["ENUM_ADDED"]);
    reads(&json!({"const": 1}), &json!({"const": 2}), &["ENUM_ARRAY_CHANGED"]);
    reads(
        &json!({"type": "string", "format": "email", "title": "a", "minLength": 0, "minimum": 1}),
        &of("string"),
        &[],
    );
}

#[test]
fn bounds() {
    for (keyword, rule) in
        [("imum", "IMUM"), ("Length", "_LENGTH"), ("Items", "_ITEMS"), ("Properties", "_PROPERTIES")]
    {
        let (lower, upper) = (format!("min{keyword}"), format!("max{keyword}"));
        tightens(json!({}), json!({&lower: 1}), &[&format!("MIN{rule}_ADDED")]);
        tightens(json!({&lower: 1}), json!({&lower: 2}), &[&format!("MIN{rule}_INCREASED")]);
        tightens(json!({}), json!({&upper: 1}), &[&format!("MAX{rule}_ADDED")]);
        tightens(json!({&upper: 2}), json!({&upper: 1}), &[&format!("MAX{rule}_DECREASED")]);
    }
    tightens_unnoticed(
        json!({"maximum": 9007199254740993u64}),
        json!({"maximum": 9007199254740992u64}),
        &["MAXIMUM_DECREASED"],
    );
    tightens(json!({"minimum": 1}), json!({"exclusiveMinimum": 1}), &["EXCLUSIVE_MINIMUM_ADDED"]);
    let old = json!({"$schema": DRAFT_4, "maximum": 1, "exclusiveMaximum": true});
    tightens(json!({"exclusiveMaximum": 1.5}), old, &["EXCLUSIVE_MAXIMUM_DECREASED"]);
    tightens(json!({}), json!({"multipleOf": 2}), &["MULTIPLE_OF_ADDED"]);
    tightens(json!({"multipleOf": 0.1}), json!({"multipleOf": 0.3}), &["MULTIPLE_OF_EXPANDED"]);
    reads(&json!({"multipleOf": 2}), &json!({"multipleOf": 3}), &["MULTIPLE_OF_CHANGED"]);
    tightens(json!({}), json!({"pattern": "a"}), &["PATTERN_ADDED"]);
    reads(&json!({"pattern": "a"}), &json!({"pattern": "b"}), &["PATTERN_CHANGED"]);
}

#[test]
fn open_closed_and_partly_open_objects() {
    let a = || json!({"a": of("integer")});
    tightens(json!({}), json!({"properties": a()}), &["PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"]);
    reads(&json!({"properties": {"a": {"title": "any"}}}), &json!({}), &[]);
    tightens(closed(a()), closed(json!({})), &["PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"]);
    tightens(of("object"), closed(json!({})), &["ADDITIONAL_PROPERTIES_REMOVED"]);
    let rest = |ty| json!({"additionalProperties": of(ty)});
    tightens(json!({}), rest("number"), &["ADDITIONAL_PROPERTIES_NARROWED"]);
    tightens(rest("number"), rest("integer"), &["TYPE_NARROWED"]);
    let both = json!({"properties": a(), "additionalProperties": of("number")});
    tightens(
        rest("number"),
        both,
        &["PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "TYPE_NARROWED"],
    );
    let matching = |ty| json!({"patternProperties": {"^a": of(ty)}, "additionalProperties": false});
    reads(&matching("number"), &closed(a()), &[]);
    reads(
        &matching("null"),
        &closed(a()),
        &["PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "TYPE_CHANGED"],
    );
    tightens_unnoticed(matching("number"), matching("integer"), &["TYPE_NARROWED"]);
    tightens_unnoticed(
        matching("null"),
        json!({"additionalProperties": false}),
        &["PATTERN_PROPERTY_REMOVED"],
    );
    tightens(json!({}), json!({"patternProperties": {"^a": false}}), &["PATTERN_PROPERTY_ADDED"]);
    tightens(json!({}), json!({"propertyNames": {"pattern": "^a*$"}}), &["PROPERTY_NAMES_ADDED"]);
    reads(&json!({"propertyNames": {"pattern": "a*"}}), &json!({}), &[]);
    let sealed = |properties| json!({"$schema": DRAFT_2020, "allOf": [{"properties": properties}], "unevaluatedProperties": false});
    tightens_unnoticed(sealed(a()), sealed(json!({})), &["PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"]);
    let mut unsealed = sealed(json!({}));
    unsealed["allOf"][0]["additionalProperties"] = json!(true);
    tightens_unnoticed(unsealed, sealed(json!({})), &["ADDITIONAL_PROPERTIES_REMOVED"]);
}

#[test]
fn required_properties_and_dependencies() {
    let required = |a| json!({"properties": {"a": a}, "required": ["a"]});
    tightens(json!({"properties": {"a": of("null")}}), required(of("null")), &["REQUIRED_ATTRIBUTE_ADDED"]);
    reads(&required(of("null")), &closed(json!({})), &["REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"]);
    reads(&required(json!({"type": "null", "default": null})), &closed(json!({})), &[]);
    let depends = |on| json!({"dependencies": {"a": on}});
    tightens(json!({}), depends(json!(["b"])), &["DEPENDENCY_ARRAY_ADDED"]);
    let newer = json!({"$schema": DRAFT_2020, "dependentRequired": {"a": ["c", "b"]}});
    tightens(depends(json!(["b"])), newer, &["DEPENDENCY_ARRAY_EXTENDED"]);
    tightens(json!({}), depends(json!({"minProperties": 2})), &["DEPENDENCY_SCHEMA_ADDED"]);
    tightens(
        depends(json!({"minProperties": 2})),
        depends(json!({"minProperties": 3})),
        &["MIN_PROPERTIES_INCREASED"],
    );
}

#[test]
fn arrays_and_tuples() {
    tightens(json!({"items": of("number")}), json!({"items": of("integer")}), &["TYPE_NARROWED"]);
    tightens(json!({}), json!({"uniqueItems": true}), &["UNIQUE_ITEMS_ADDED"]);
    let tuple = |length, rest| json!({"items": vec![of("integer"); length], "additionalItems": rest});
    tightens(tuple(1, json!(true)), tuple(2, json!(true)), &["ITEM_ADDED_TO_OPEN_CONTENT_MODEL"]);
    tightens(tuple(2, json!(false)), tuple(1, json!(false)), &["ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"]);
    tightens(tuple(1, json!(true)), tuple(1, json!(false)), &["ADDITIONAL_ITEMS_REMOVED"]);
    tightens(tuple(1, json!(true)), tuple(1, of("null")), &["ADDITIONAL_ITEMS_NARROWED"]);
    let partly = ["ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "TYPE_NARROWED"];
    tightens(tuple(1, of("number")), tuple(2, of("number")), &partly);
    let newer = json!({"$schema": DRAFT_2020, "prefixItems": [of("integer")], "items": false});
    tightens(json!({"items": of("integer")}), newer, &["ADDITIONAL_ITEMS_REMOVED"]);
    tightens(json!({}), json!({"contains": of("null")}), &["CONTAINS_ADDED"]);
    tightens_unnoticed(
        json!({"contains": of("number")}),
        json!({"contains": of("integer")}),
        &["CONTAINS_CHANGED"],
    );
}

#[test]
fn combined_schemas() {
    let (none, text, int, number) = (of("null"), of("string"), of("integer"), of("number"));
    tightens(json!({"oneOf": [none, text, int]}), json!({"oneOf": [int, none]}), &["SUM_TYPE_NARROWED"]);
    tightens(json!({"oneOf": [none, text]}), text.clone(), &["TYPE_CHANGED"]);
    tightens(json!({"anyOf": [none, text]}), json!({"oneOf": [none, text]}), &["COMBINED_TYPE_CHANGED"]);
    tightens(json!({"anyOf": [none, text]}), json!({"type": ["string", "null"]}), &[]);
    reads(&json!({"oneOf": [int, number]}), &json!({"anyOf": [int, number]}), &["COMBINED_TYPE_CHANGED"]);
    reads(&json!({"oneOf": [none, {"anyOf": [int, text]}]}), &json!({"anyOf": [int, text]}), &[]);
    let changed = ["COMBINED_TYPE_SUBSCHEMAS_CHANGED", "TYPE_NARROWED"];
    tightens(json!({"oneOf": [none, number]}), json!({"oneOf": [int, none]}), &changed);
    tightens(json!({"allOf": [int]}), json!({"allOf": [{"minimum": 1}, int]}), &["MINIMUM_ADDED"]);
    tightens(json!({"type": "integer", "minimum": 1}), json!({"allOf": [{"minimum": 1}, int]}), &[]);
    tightens(json!({}), json!({"not": none}), &["NOT_TYPE_ADDED"]);
    tightens(json!({"not": int}), json!({"not": number}), &["NOT_TYPE_EXTENDED"]);
    let condition = |then| json!({"if": {"minimum": 0}, "then": then});
    tightens(json!({}), condition(&int), &["CONDITION_ADDED"]);
    tightens_unnoticed(condition(&number), condition(&int), &["TYPE_NARROWED"]);
}

#[test]
fn references_are_followed() {
    let tree = |ty| closed(json!({"value": of(ty), "children": {"items": {"$ref": "#"}}}));
    tightens(tree("number"), tree("integer"), &["TYPE_NARROWED"]);
    tightens(json!({"$ref": "#/$defs/a", "$defs": {"a": of("number")}}), of("integer"), &["TYPE_NARROWED"]);
    let parent = |ty| {
        let child = json!({"allOf": [{"$ref": "#"}, {"properties": {"a": of(ty)}}]});
        json!({"oneOf": [child, of("null")]})
    };
    reads(&parent("number"), &parent("integer"), &[]);
    assert_ne!(broken_rules(&parse(&parent("integer")), &parse(&parent("number"))), [""; 0]);
    let importing = |ty| {
        Schema::parse(Json, r#"{"items":{"$ref":"a"}}"#, &[Import::new("a", of(ty).to_string())]).unwrap()
    };
    assert_eq!(broken_rules(&importing("number"), &importing("integer")), [""; 0]);
    assert_eq!(broken_rules(&importing("integer"), &importing("number")), ["TYPE_NARROWED"]);
    let twice = |ty| {
        let shared = json!({"$ref": "#/$defs/a"});
        let union = json!({"anyOf": [{"minimum": 1}, {"maximum": 0}]});
        json!({"type": ty, "allOf": [shared], "anyOf": [shared, of("null")], "$defs": {"a": union}})
    };
    tightens(twice("number"), twice("integer"), &["TYPE_NARROWED"]);
    reads(&json!({}), &json!({"$ref": "missing.json"}), &["SCHEMA_NOT_COMPARABLE"]);
}

#[test]
fn a_refuted_assumption_proves_nothing() {
    // While the first branch is tried, `b` is accepted on the assumption that `a` is, which then fails at `z`.
    let schema = |ty, is_reader| {
        let to = |name| json!({"$ref": format!("#/$defs/{name}")});
        let definitions = json!({"a": {"properties": {"b": to("b"), "z": of(ty)}}, "b": {"items": to("a")}});
        let first = if is_reader { json!({"anyOf": [to("a"), true]}) } else { to("a") };
        json!({"properties": {"p": first, "q": to("b")}, "$defs": definitions})
    };
    reads(&schema("integer", true), &schema("number", false), &["TYPE_NARROWED"]);
}

#[test]
fn a_new_property_of_an_open_object_is_explained_or_allowed_by_lenient() {
    let user = |address| parse(&json!({"type": "object", "properties": {"address": address}}));
    let (old, new) = (user(json!({})), user(json!({"properties": {"zip": of("string")}})));
    let lenient = CompareOptions { is_lenient: true };
    let check = |new, old, options| Compatibility::Full.check(new, old, options).unwrap();
    let [added] = &check(&new, &old, CompareOptions::default())[..] else { panic!() };
    assert_eq!(
        (added.rule, &*added.path),
        ("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "#/properties/address/properties/zip")
    );
    assert!(
        added.problem.starts_with("the old schema allows additional properties with any value"),
        "{added}"
    );
    assert!(
        ["LENIENT", "FORWARD", "\"additionalProperties\": false"].iter().all(|it| added.remedy.contains(it))
    );
    assert!(check(&old, &new, CompareOptions::default())[0].remedy.starts_with("keep the property"));
    assert_eq!(check(&new, &old, lenient), []);

    let required = user(json!({"properties": {"zip": of("string")}, "required": ["zip"]}));
    assert_eq!(check(&required, &old, lenient)[0].rule, "REQUIRED_ATTRIBUTE_ADDED");
    let in_branch = user(json!({"anyOf": [{"properties": {"zip": of("integer")}}, of("null")]}));
    assert_eq!(check(&new, &in_branch, lenient)[0].rule, "TYPE_CHANGED");
}

#[test]
fn findings_depth_and_work_are_bounded() {
    on_small_stack(|| {
        let backward = |new, old| Compatibility::Backward.check(&new, &old, CompareOptions::default());
        let names: Vec<_> = (0..100).map(|index| index.to_string()).collect();
        assert_eq!(backward(parse(&json!({"required": names})), parse(&json!({}))).unwrap().len(), 20);

        let doubling = |length, ty| {
            chain(length, of(ty), |previous| json!({"properties": {"a": previous, "b": previous}}))
        };
        assert_eq!(backward(doubling(600, "number"), doubling(600, "integer")), Ok(Vec::new()));
        let found = backward(doubling(600, "integer"), doubling(600, "number")).unwrap();
        assert!(found[0].path.contains("/…/") && found[0].path.ends_with("/properties/a"), "{}", found[0]);
        assert_fails(
            backward(doubling(1_100, "number"), doubling(1_100, "integer")),
            "more than 2000 levels",
        );

        // Each branch is found only after all others are tried.
        let branches = |order: Vec<usize>| {
            let branch = |index: usize| json!({"const": format!("{index:0>1000}")});
            parse(&json!({"oneOf": order.into_iter().map(branch).collect::<Value>()}))
        };
        let (forwards, backwards) = (branches((0..1_000).collect()), branches((0..1_000).rev().collect()));
        assert_fails(backward(forwards, backwards), "limit on the work");
    });
}
