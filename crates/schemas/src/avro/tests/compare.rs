//! The rules of schema resolution, and their wording.

use serde_json::{Value, json};

use super::{LIST, chain, codec};
use crate::Format::Avro;
use crate::tests::{assert_fails, broken_rules, on_small_stack};
use crate::{CompareOptions, Compatibility, Import, Schema};

#[track_caller]
fn reads(reader: &Value, writer: &Value, rules: &[&str]) {
    assert_eq!(
        broken_rules(&codec(&reader.to_string()), &codec(&writer.to_string())),
        rules,
        "{reader} {writer}"
    );
}

fn record(name: &str, fields: Value) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

fn with(mut schema: Value, key: &str, value: Value) -> Value {
    schema[key] = value;
    schema
}

#[test]
fn only_promotions_change_a_primitive() {
    let allowed =
        "int>long int>float int>double long>float long>double float>double string>bytes bytes>string";
    for reader in crate::avro::PRIMITIVES {
        for writer in crate::avro::PRIMITIVES {
            let is_allowed = reader == writer || allowed.contains(&format!("{writer}>{reader}"));
            reads(&json!(reader), &json!(writer), if is_allowed { &[] } else { &["TYPE_MISMATCH"] });
            reads(&json!([reader]), &json!(writer), if is_allowed { &[] } else { &["MISSING_UNION_BRANCH"] });
        }
    }
    let decimal = |scale| json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale});
    reads(&decimal(2), &decimal(3), &[]);
}

#[test]
fn a_new_field_needs_a_default_or_an_alias() {
    let one = |field| record("R", json!([field]));
    let (old, new) =
        (one(json!({"name": "a", "type": "int"})), json!({"name": "b", "type": ["null", "int"]}));
    reads(&record("R", json!([])), &old, &[]);
    reads(&one(new.clone()), &old, &["READER_FIELD_MISSING_DEFAULT_VALUE"]);
    reads(&one(with(new.clone(), "default", Value::Null)), &old, &[]);
    reads(&one(with(new.clone(), "aliases", json!(["a"]))), &old, &[]);
    reads(&old, &one(with(new, "aliases", json!(["a"]))), &["READER_FIELD_MISSING_DEFAULT_VALUE"]);
}

#[test]
fn names_match_without_namespaces_or_by_alias() {
    let named = |name| record(name, json!([]));
    reads(&named("a.R"), &named("b.R"), &[]);
    reads(&named("a.S"), &named("a.R"), &["NAME_MISMATCH"]);
    reads(&with(named("a.S"), "aliases", json!(["R"])), &named("a.R"), &[]);
    reads(&with(named("a.S"), "aliases", json!(["R"])), &named("b.R"), &["NAME_MISMATCH"]);
    reads(&json!(["null", with(named("a.S"), "aliases", json!(["b.R"]))]), &named("b.R"), &[]);
    let fixed = |size| json!({"type": "fixed", "name": "R", "size": size});
    reads(&fixed(1), &fixed(2), &["FIXED_SIZE_MISMATCH"]);
    reads(&fixed(1), &named("R"), &["TYPE_MISMATCH"]);
}

#[test]
fn a_missing_symbol_needs_the_enums_default() {
    let symbols = |symbols| json!({"type": "enum", "name": "E", "symbols": symbols});
    let (short, long) = (symbols(json!(["B"])), symbols(json!(["A", "B"])));
    reads(&long, &short, &[]);
    reads(&short, &long, &["MISSING_ENUM_SYMBOLS"]);
    reads(&with(short.clone(), "default", json!("B")), &long, &[]);
    reads(&with(short, "default", json!("A")), &long, &["MISSING_ENUM_SYMBOLS"]);
}

#[test]
fn every_branch_of_the_writer_must_be_readable() {
    reads(&json!("long"), &json!(["int", "long"]), &[]);
    reads(&json!("int"), &json!([]), &[]);
    reads(&json!("int"), &json!(["null", "int"]), &["TYPE_MISMATCH"]);
    reads(&json!(["int", "null"]), &json!(["null", "string", "int"]), &["MISSING_UNION_BRANCH"]);
    // A reader takes the branch with the writer's full name, even if only another one could read the data.
    let both = json!([record("a.R", json!([])), record("b.R", json!([{"name": "x", "type": "int"}]))]);
    reads(&both, &record("a.R", json!([])), &[]);
    reads(&both, &record("b.R", json!([])), &["READER_FIELD_MISSING_DEFAULT_VALUE"]);
    assert_eq!(broken_rules(&codec(LIST), &codec(LIST)), [""; 0]);
}

#[test]
fn a_finding_names_the_field_the_rule_and_a_remedy() {
    let user = |fields| {
        let homes = json!(["null", {"type": "array", "items": record("Address", fields)}]);
        record("app.User", json!([{"name": "homes", "type": homes}]))
    };
    let (old, new) = (user(json!([])), user(json!([{"name": "zip", "type": "int"}])));
    let messages = |new: &Value, old: &Value| -> Vec<_> {
        let found = Compatibility::Full.check(
            &codec(&new.to_string()),
            &codec(&old.to_string()),
            CompareOptions::default(),
        );
        found.unwrap().iter().map(ToString::to_string).collect()
    };
    assert_eq!(
        messages(&new, &old),
        [
            "READER_FIELD_MISSING_DEFAULT_VALUE at User.homes[].zip: the field zip has no default in the new schema, and is \
          missing in the old schema; give the field a default, or, if it was renamed, add its old name to its aliases"
        ]
    );
    assert_eq!(
        messages(&old, &new),
        [
            "READER_FIELD_MISSING_DEFAULT_VALUE at User.homes[].zip: the field zip has no default in the old schema, and is \
          missing in the new schema; keep the field, or first register a version that gives it a default"
        ]
    );
    assert!(messages(&json!(["null", new]), &json!(["null", old]))[0].contains("at User.homes[].zip"));
}

#[test]
fn findings_depth_and_work_are_bounded() {
    on_small_stack(|| {
        let wide = |fields: Value| codec(&record("R", fields).to_string());
        let fields = (0..100).map(|index| json!({"name": format!("f{index}"), "type": "int"}));
        assert_eq!(broken_rules(&wide(fields.collect()), &wide(json!([]))).len(), 20);

        // 2^10,000 paths lead to the innermost field.
        let deep = |leaf| {
            Schema::parse(Avro, "\"T9999\"", &[Import::new("chain", chain(10_000, &["a", "b"], leaf))])
        };
        let (int, long) = (deep("int").unwrap(), deep("long").unwrap());
        let found = Compatibility::Full.check(&long, &int, CompareOptions::default()).unwrap();
        assert_eq!(
            found.iter().map(|one| &*one.path).next_back(),
            Some("T9999.a.a.a.a.….a.a.a.a.a.a.a.a.a.b")
        );

        // Each of 2,000 records is read by one with 2,000 fields, each of which has a few long aliases.
        let aliases = json!(["a".repeat(500), "b".repeat(500)]);
        let field =
            |index| json!({"name": format!("f{index}"), "type": "int", "default": 0, "aliases": aliases});
        let writers: Value = (0..2_000).map(|index| record(&format!("n{index}.R"), json!([]))).collect();
        let (reader, writer) = (wide((0..2_000).map(field).collect()), codec(&writers.to_string()));
        assert_fails(
            Compatibility::Backward.check(&reader, &writer, CompareOptions::default()),
            "limit on the work",
        );
    });
}
