//! JSON Schema: the payload is JSON text, and the schema is used only to check what the console produces.
//!
//! The check catches common mistakes, and is not a full validator. It knows `type`, `enum`, `const`, `required`,
//! `properties`, `additionalProperties`, `items`, the bounds on numbers and sizes, `allOf`, `anyOf`, `oneOf` (as
//! `anyOf`), and `$ref` to a JSON pointer or a registry reference. Other keywords accept every value.

use std::collections::HashMap;

use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::limits::{Budget, Mismatch};
use super::schema::{Import, parse_json};

/// References and alternatives can take exponential time.
const MAX_STEPS: usize = 1_000_000;
/// The nesting of subschemas, which exceeds the value's where they refer to each other.
const MAX_NESTING: usize = 200;
/// The number of bytes that count as one step.
const BYTES_PER_STEP: usize = 64;

pub(super) struct Schema {
    root: Value,
    imports: HashMap<String, Value>,
}

impl Schema {
    pub(super) fn parse(text: &str, imports: &[Import]) -> Result<Schema, String> {
        let parse = |text| match parse_json(text)? {
            schema @ (Value::Object(_) | Value::Bool(_)) => Ok(schema),
            _ => Err("a JSON schema must be an object or a boolean".to_owned()),
        };
        let mut parsed = HashMap::new();
        for Import { name, text } in imports {
            parsed
                .insert(name.clone(), parse(text).map_err(|why| format!("in its reference {name}: {why}"))?);
        }
        Ok(Schema { root: parse(text)?, imports: parsed })
    }

    fn validate_value(&self, value: &Value) -> Result<(), String> {
        let mut validator = Validator { imports: &self.imports, budget: Budget::new(MAX_STEPS) };
        let place = Place { document: &self.root, nesting: 0 };
        validator.check(&self.root, value, place).map_err(Mismatch::message)
    }
}

/// Checks that a payload is JSON, and removes the white space between its tokens.
pub(super) fn compact(payload: &[u8]) -> Result<String, String> {
    let text = str::from_utf8(payload).map_err(|_| "the data is not UTF-8")?;
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| format!("invalid JSON: {error}"))?;
    let (mut in_string, mut is_escaped) = (false, false);
    let keep = |one: &char| {
        in_string ^= *one == '"' && !is_escaped;
        is_escaped = *one == '\\' && !is_escaped;
        in_string || !one.is_ascii_whitespace()
    };
    Ok(text.chars().filter(keep).collect())
}

#[derive(Clone, Copy)]
struct Place<'a> {
    /// The schema in which a `$ref` that starts with `#` is resolved.
    document: &'a Value,
    nesting: usize,
}

struct Validator<'a> {
    imports: &'a HashMap<String, Value>,
    budget: Budget,
}

impl<'a> Validator<'a> {
    fn check(&mut self, schema: &'a Value, value: &Value, place: Place<'a>) -> Result<(), Mismatch> {
        self.budget.spend(1 + value.as_str().map_or(0, str::len) / BYTES_PER_STEP)?;
        if place.nesting == MAX_NESTING {
            return Err(format!("the schema refers to itself more than {MAX_NESTING} levels deep").into());
        }
        let place = Place { nesting: place.nesting + 1, ..place };
        let schema = match schema {
            Value::Object(schema) => schema,
            Value::Bool(false) => return Err("the schema allows no value here".to_owned().into()),
            _ => return Ok(()),
        };
        // Up to draft 7, a reference replaces the keywords beside it.
        if let Some(reference) = schema.get("$ref").and_then(Value::as_str) {
            self.budget.spend(reference.len() / BYTES_PER_STEP)?;
            let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
            let document = if name.is_empty() { Some(place.document) } else { self.imports.get(name) };
            return match document.and_then(|document| Some((document, document.pointer(pointer)?))) {
                Some((document, target)) => self.check(target, value, Place { document, ..place }),
                None => Ok(()),
            };
        }
        self.constants(schema, value)?;
        check_bounds(schema, value)?;
        for part in list(schema, "allOf") {
            self.check(part, value, place)?;
        }
        for choices in [list(schema, "anyOf"), list(schema, "oneOf")] {
            if !choices.is_empty() && !choices.iter().any(|one| self.check(one, value, place).is_ok()) {
                self.budget.spend(choices.len())?;
                return Err("the value fits none of the schema's alternatives".to_owned().into());
            }
        }
        match (value, schema.get("items")) {
            (Value::Object(object), _) => self.object(schema, object, place),
            (Value::Array(values), Some(items)) => {
                for (index, item) in values.iter().enumerate().skip(list(schema, "prefixItems").len()) {
                    self.check(items, item, place).map_err(|error| error.inside(index))?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Checks `type`, `enum` and `const`.
    fn constants(&mut self, schema: &Map<String, Value>, value: &Value) -> Result<(), String> {
        let types = match schema.get("type") {
            Some(one @ Value::String(_)) => std::slice::from_ref(one),
            _ => list(schema, "type"),
        };
        let constant = schema.get("const").map(std::slice::from_ref).unwrap_or_default();
        self.budget.spend(types.len() + list(schema, "enum").len() / 8)?;
        let names = || types.iter().filter_map(Value::as_str);
        if !types.is_empty() && !names().any(|name| has_type(value, name)) {
            let names: Vec<String> = names().take(7).map(|name| format!("{name:.10}")).collect();
            return Err(format!("expected a value of type {}", names.join(" or ")));
        }
        // Arrays and objects are not compared: 1 equals 1.0 inside them too.
        let equals = |other: &Value| match value {
            Value::Number(_) => value.as_f64() == other.as_f64(),
            Value::Array(_) => other.is_array(),
            Value::Object(_) => other.is_object(),
            _ => value == other,
        };
        let allows = |allowed: &[Value]| allowed.is_empty() || allowed.iter().any(equals);
        match allows(constant) && allows(list(schema, "enum")) {
            true => Ok(()),
            false => Err("the value is not one of those that the schema lists".to_owned()),
        }
    }

    fn object(
        &mut self,
        schema: &'a Map<String, Value>,
        object: &Map<String, Value>,
        place: Place<'a>,
    ) -> Result<(), Mismatch> {
        for name in list(schema, "required") {
            self.budget.spend(1 + name.as_str().map_or(0, str::len) / BYTES_PER_STEP)?;
            if name.as_str().is_some_and(|name| !object.contains_key(name)) {
                return Err(format!("the field {name} is missing").into());
            }
        }
        let others = schema.get("additionalProperties").filter(|_| !schema.contains_key("patternProperties"));
        for (name, value) in object {
            self.budget.spend(1 + name.len() / BYTES_PER_STEP)?;
            match (schema.get("properties").and_then(|known| known.get(name)), others) {
                (None, Some(Value::Bool(false))) => {
                    return Err(format!("the schema has no field \"{name}\"").into());
                }
                (Some(field), _) | (None, Some(field)) => {
                    self.check(field, value, place).map_err(|error| error.inside(name))?;
                }
                (None, None) => {}
            }
        }
        Ok(())
    }
}

fn list<'a>(schema: &'a Map<String, Value>, keyword: &str) -> &'a [Value] {
    schema.get(keyword).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn has_type(value: &Value, name: &str) -> bool {
    match name {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.as_f64().is_some_and(|number| number.fract() == 0.0),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        _ => true,
    }
}

fn check_bounds(schema: &Map<String, Value>, value: &Value) -> Result<(), String> {
    let (measure, lower, upper) = match value {
        Value::Number(number) => (number.as_f64().unwrap_or_default(), "minimum", "maximum"),
        Value::String(text) => (text.chars().count() as f64, "minLength", "maxLength"),
        Value::Array(items) => (items.len() as f64, "minItems", "maxItems"),
        Value::Object(object) => (object.len() as f64, "minProperties", "maxProperties"),
        _ => return Ok(()),
    };
    let check = |keyword: &str, holds: fn(&f64, &f64) -> bool| match schema
        .get(keyword)
        .and_then(Value::as_f64)
    {
        Some(bound) if !holds(&measure, &bound) => Err(format!("the value violates \"{keyword}\": {bound}")),
        _ => Ok(()),
    };
    if value.is_number() {
        check("exclusiveMinimum", f64::gt)?;
        check("exclusiveMaximum", f64::lt)?;
    }
    check(lower, f64::ge).and(check(upper, f64::le))
}

// SKELETON: replace.
#[allow(clippy::todo, unused_variables)]
impl Schema {
    pub(super) fn check_new(&self) -> Result<(), String> {
        todo!()
    }
    pub(super) fn canonical(&self) -> String {
        todo!()
    }
    pub(super) fn normalized(&self) -> String {
        todo!()
    }
    pub(super) fn validate(&self, payload: &[u8]) -> Result<(), String> {
        todo!()
    }
    pub(super) fn compare(
        &self,
        writer: &Schema,
        new_is: crate::compatibility::NewIs,
        options: crate::CompareOptions,
    ) -> Result<Vec<crate::Incompatibility>, String> {
        todo!()
    }
    pub(super) fn decode(&self, payload: &[u8]) -> Result<String, String> {
        compact(payload)
    }
    pub(super) fn encode(&self, text: &str, value: &Value) -> Result<Vec<u8>, String> {
        self.validate_value(value).and_then(|()| compact(text.as_bytes())).map(String::into_bytes)
    }
}
