//! Gives the default of a field one spelling, as Confluent's registry does with `normalize=true`.
//!
//! That registry converts a default by the field's type, and by the first branch of each union. It loses what does not
//! fit that type. Ottla only imitates the losses to recognize a schema that Confluent's registry has stored.

use std::collections::HashMap;

use serde_json::Value;

use super::check::Checker;
use super::text::{float_value, quoted_float};
use super::{Schema, Type};

impl Schema {
    /// Returns the number that a string means as the default of a field of type `float` or `double`.
    pub(super) fn unquoted_default(&self, ty: usize, default: &Value) -> Option<Value> {
        let text = default.as_str().filter(|_| matches!(self.types[ty], Type::Float | Type::Double))?;
        quoted_float(text).map(float_value)
    }
}

pub(super) struct Defaults<'a> {
    schema: &'a Schema,
    checker: Checker<'a>,
    /// The types of the fields of each record that has occurred in a default.
    records: HashMap<usize, HashMap<&'a str, usize>>,
}

impl<'a> Defaults<'a> {
    pub(super) fn new(schema: &'a Schema) -> Defaults<'a> {
        Defaults { schema, checker: schema.checker(false), records: HashMap::new() }
    }

    /// Returns the default for a field of type `ty`. It is only `None` if `is_lossy`.
    pub(super) fn normalized(&mut self, ty: usize, default: &Value, is_lossy: bool) -> Option<Value> {
        let mut default = match self.schema.unquoted_default(ty, default) {
            Some(number) => number,
            None if is_lossy && self.is_dropped(ty, default) => return None,
            None => default.clone(),
        };
        self.convert(ty, &mut default, is_lossy);
        Some(default)
    }

    fn is_dropped(&mut self, ty: usize, default: &Value) -> bool {
        let first = match &self.schema.types[ty] {
            Type::Union(branches) => branches.first().copied().unwrap_or(ty),
            _ => ty,
        };
        let is_kept = match (&self.schema.types[first], default) {
            (Type::Int(_) | Type::Long(_), Value::Number(number)) => number.is_i64(),
            (Type::Float | Type::Double, Value::Number(number)) => number.is_i64() || number.is_f64(),
            (Type::String | Type::Enum { .. } | Type::Bytes(_) | Type::Fixed { .. }, Value::String(_)) => {
                true
            }
            _ => !default.is_number() && !default.is_string(),
        };
        // A schema with an invalid default is refused, not stored without it.
        !is_kept && self.checker.fits(ty, default) == Ok(true)
    }

    /// The recursion follows the value, whose depth the JSON parser limits.
    fn convert(&mut self, ty: usize, value: &mut Value, is_lossy: bool) {
        let schema = self.schema;
        match (&schema.types[ty], &mut *value) {
            // An object may belong to a later record or map, which the conversion would no longer fit.
            (Type::Union(branches), Value::Object(_)) if !is_lossy && !schema.is_unambiguous(branches) => {}
            (Type::Union(branches), _) => {
                if let Some(first) = branches.first() {
                    self.convert(*first, value, is_lossy);
                }
            }
            (Type::Double, Value::Number(number)) => *value = Value::from(number.as_f64()),
            (Type::Float, Value::Number(number)) => {
                let single = number.as_f64().unwrap_or_default() as f32;
                if single.is_finite() || is_lossy {
                    // Widening the number itself would add digits.
                    *value = float_value(format!("{single:e}").parse().unwrap_or(single.into()));
                }
            }
            (Type::Bytes(_) | Type::Fixed { .. }, Value::String(text)) if is_lossy => {
                *text = text.replace(|one| one > '\u{ff}', "?");
            }
            (Type::Array(ty), Value::Array(items)) => {
                items.iter_mut().for_each(|item| self.convert(*ty, item, is_lossy));
            }
            (Type::Map(ty), Value::Object(entries)) => {
                entries.values_mut().for_each(|entry| self.convert(*ty, entry, is_lossy));
            }
            (Type::Record { fields, .. }, Value::Object(members)) => {
                for (name, member) in members {
                    let by_name = || fields.iter().map(|field| (&*field.name, field.ty)).collect();
                    if let Some(&ty) = self.records.entry(ty).or_insert_with(by_name).get(&**name) {
                        self.convert(ty, member, is_lossy);
                    }
                }
            }
            _ => {}
        }
    }
}
