//! Generated pairs of schemas, against the `jsonschema` crate on the original text.
//!
//! They have no defaults and no `oneOf`, because the rules for those accept some changes that reject data.
//!
//! A change that Confluent's registry overlooks is compatible too, although it rejects data. The first test therefore covers
//! the comparison of the data alone. The second covers the whole verdict, without what that registry overlooks: subschemas
//! without a `type`, `required` names that `properties` lacks or leaves empty, `patternProperties`, `propertyNames`,
//! `contains`, `if`, `connect.type`, `unevaluated...` beside other subschemas, and the keywords that a draft lacks.

use ottla_base::random::Random;
use serde_json::{Value, json};

use super::{DRAFT_2020, accepts_all_data, parse};
use crate::tests::{Choices, assert_prints_stably, broken_rules};
use crate::{Format, Import, Schema};

const NAMES: [&str; 3] = ["a", "b", "c"];

fn generate(choices: &mut Choices, seed: u64, depth: usize, may_recurse: bool) -> Value {
    let mut schema = json!({});
    for step in 0..if depth == 0 { 3 } else { 1 + choices.pick(seed, 0, 2) } {
        let seed = Choices::seed(seed, 1 + step);
        let (number, keyword) =
            (choices.pick(seed, 0, 3), choices.pick(seed, 1, if depth < 3 { 22 } else { 10 }));
        let mut child = |step, is_inside: bool| {
            generate(choices, Choices::seed(seed, step), depth + 1, may_recurse || is_inside)
        };
        let (keyword, value) = match keyword {
            0 | 1 => (
                "type",
                json!([["integer", "object"], ["number", "object", "array"], ["string", "array"]])[number]
                    .clone(),
            ),
            2 => ("enum", json!(&[json!(1.0), json!("a"), json!({}), json!(2)][number..])),
            3 => (["minimum", "exclusiveMinimum", "maximum"][number], json!(1)),
            4 => ("maximum", json!(number as f64 + 0.5)),
            5 => ("maxLength", json!(number)),
            6 => ("required", json!([NAMES[number]])),
            7 => ("minItems", json!(number)),
            8 => ("dependentRequired", json!({"a": &NAMES[number..]})),
            9 if may_recurse => ("$ref", json!("#")),
            9..=12 => ("properties", json!({NAMES[number]: child(2, true), "c": child(3, true)})),
            13 => ("additionalProperties", if number == 0 { json!(false) } else { child(2, true) }),
            14 => ("unevaluatedProperties", json!(number == 0)),
            15 => ("items", child(2, true)),
            16 => ("prefixItems", (0..=number).map(|step| child(2 + step, true)).collect()),
            17 | 18 => ("anyOf", (0..=number).map(|step| child(2 + step, false)).collect()),
            19 => ("allOf", (0..=number).map(|step| child(2 + step, false)).collect()),
            20 => ("not", child(2, false)),
            _ => {
                schema["if"] = child(3, false);
                (["then", "else", "contains"][number], child(2, false))
            }
        };
        schema[keyword] = value;
    }
    schema
}

/// Generates a schema in which Confluent's registry overlooks nothing.
fn generate_typed(choices: &mut Choices, seed: u64, depth: usize) -> Value {
    let number = choices.pick(seed, 0, 3);
    let variant = choices.pick(seed, 1, 2);
    let kind = choices.pick(seed, 2, if depth < 3 { 9 } else { 3 });
    let mut child = |step| generate_typed(choices, Choices::seed(seed, step), depth + 1);
    match kind {
        0 => {
            json!({"type": (["integer", "number"][variant]), (["minimum", "maximum", "multipleOf"][number]): 1 + variant})
        }
        1 => json!({"type": "string", (["minLength", "maxLength"][variant]): number}),
        2 => json!({"type": "integer", "enum": &[0, 1, 2][number..]}),
        3 | 4 => {
            let rest = [json!(true), json!(false), child(5)][number].clone();
            let properties = json!({"a": child(3), (NAMES[kind - 2]): child(4)});
            json!({"type": "object", "properties": properties, "required": &["a"][variant..], "additionalProperties": rest})
        }
        5 => json!({"type": "array", "items": child(3), "minItems": number}),
        6 => {
            let tuple: Value = (0..=number).map(|step| child(3 + step)).collect();
            json!({"type": "array", "items": tuple, "additionalItems": variant == 0})
        }
        7 => {
            json!({(["anyOf", "allOf"][variant]): (0..=number).map(|step| child(3 + step)).collect::<Value>()})
        }
        _ => json!({"not": child(3)}),
    }
}

fn seeds() -> u64 {
    std::env::var("SCHEMA_MUTATIONS").map_or(400, |seeds| seeds.parse().unwrap())
}

fn value(random: &mut Random, depth: usize) -> Value {
    match random.index(if depth < 3 { 5 } else { 2 }) {
        0 => json!([0, 1, 2, 3, 0.5, 1.5, null])[random.index(7)].clone(),
        1 => json!("a".repeat(random.index(4))),
        2 => (0..random.index(4)).map(|_| value(random, depth + 1)).collect(),
        _ => (0..random.index(4)).map(|_| (NAMES[random.index(3)], value(random, depth + 1))).collect(),
    }
}

#[test]
fn a_compatible_reader_accepts_all_values_of_the_writer() {
    let (mut compatible, mut incompatible) = (0, 0);
    let mut random = Random::new(1);
    let values: Vec<_> = (0..150).map(|_| value(&mut random, 0)).collect();
    for seed in 0..seeds() {
        let version = |number| {
            let mut schema =
                generate(&mut Choices(Random::new(seed * 2 + number)), Random::new(seed).bits(), 0, false);
            schema["$schema"] = json!(DRAFT_2020);
            schema
        };
        let (reader, writer) = (version(0), version(1));
        let parsed = parse(&writer);
        assert_prints_stably(&parsed, &[]);
        // Another graph for the same schema, so that the comparison cannot take its shortcut.
        let wrapper = json!({"$schema": DRAFT_2020, "$ref": "w"}).to_string();
        let wrapper = Schema::parse(Format::Json, &wrapper, &[Import::new("w", writer.to_string())]).unwrap();
        assert_eq!(broken_rules(&wrapper, &parsed), [""; 0], "seed {seed}: {writer}");

        let is_compatible = accepts_all_data(&reader, &writer);
        assert!(!is_compatible || broken_rules(&parse(&reader), &parsed).is_empty(), "seed {seed}");
        let [reads, writes] = [&reader, &writer].map(|schema| jsonschema::validator_for(schema).unwrap());
        for (index, value) in values.iter().enumerate() {
            let is_written = writes.is_valid(value);
            assert!(
                !is_compatible || !is_written || reads.is_valid(value),
                "seed {seed}: {reader} {writer} {value}"
            );
            if index < 30 {
                assert_eq!(
                    parsed.validate(value.to_string().as_bytes()).is_ok(),
                    is_written,
                    "seed {seed}: {writer} {value}"
                );
            }
        }
        compatible += usize::from(is_compatible && reader != writer);
        incompatible += usize::from(!is_compatible);
    }
    assert!(compatible > 40 && incompatible > 40, "{compatible} {incompatible}");
}

#[test]
fn only_what_confluent_overlooks_lets_a_compatible_reader_reject_values() {
    let mut compatible = 0;
    let mut random = Random::new(2);
    let values: Vec<_> = (0..150).map(|_| value(&mut random, 0)).collect();
    for seed in 0..2 * seeds() {
        let version = |number| {
            generate_typed(&mut Choices(Random::new(seed * 2 + number)), Random::new(seed).bits(), 0)
        };
        let (reader, writer) = (version(0), version(1));
        if reader != writer && broken_rules(&parse(&reader), &parse(&writer)).is_empty() {
            compatible += 1;
            let [reads, writes] = [&reader, &writer].map(|schema| jsonschema::draft7::new(schema).unwrap());
            let rejected = values.iter().find(|value| writes.is_valid(value) && !reads.is_valid(value));
            assert_eq!(rejected, None, "seed {seed}: {reader} {writer}");
        }
    }
    assert!(compatible > 30, "{compatible}");
}
