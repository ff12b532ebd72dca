//! The rules for a new Avro schema: valid names, no duplicates, and defaults that fit their types.

use std::collections::HashSet;

use serde_json::Value;

use super::{Field, PRIMITIVES, Schema, Type, split};
use crate::limits::Budget;

/// A default can be tried against every branch of nested unions, which takes exponential time.
const MAX_STEPS: usize = 10_000_000;
const NAME_RULE: &str = "it must start with a letter or _, and contain only letters, digits and _";

impl Schema {
    pub(crate) fn check_new(&self) -> Result<(), String> {
        if let Some(flaw) = &self.flaw {
            return Err(flaw.clone());
        }
        let own = &self.types[self.first_own..];
        if let Some(name) = duplicate(own.iter().filter(|ty| ty.is_named()).map(Type::name)) {
            return Err(format!("the type {name} is defined twice; refer to it by its name the second time"));
        }
        let mut budget = Budget::new(MAX_STEPS);
        for (ty, notes) in own.iter().zip(&self.notes[self.first_own..]) {
            if ty.is_named() {
                check_full_name(ty.name())?;
            }
            match ty {
                Type::Record { name, fields, .. } => {
                    if let Some(field) = duplicate(fields.iter().map(|field| &*field.name)) {
                        return Err(format!("the field {name}.{field} is defined twice"));
                    }
                    fields.iter().try_for_each(|field| self.check_field(name, field, &mut budget))?;
                }
                Type::Enum { name, symbols } => {
                    if let Some(symbol) = symbols.iter().find(|symbol| !is_name(symbol)) {
                        return Err(format!("the symbol \"{symbol}\" of {name} is invalid: {NAME_RULE}"));
                    }
                    if let Some(symbol) = duplicate(symbols.iter().map(String::as_str)) {
                        return Err(format!("the enum {name} has the symbol {symbol} twice"));
                    }
                    if let Some(default) = notes.choice.as_ref().filter(|default| !symbols.contains(default))
                    {
                        return Err(format!("the default \"{default}\" of {name} is not one of its symbols"));
                    }
                }
                Type::Union(branches) => {
                    // A named type may be called `array` or `map`.
                    let branches = branches.iter().map(|ty| &self.types[*ty]);
                    if let Some((_, name)) = duplicate(branches.map(|ty| (ty.is_named(), ty.name()))) {
                        return Err(format!("a union has two branches of type {name}"));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_field(&self, record: &str, field: &Field, budget: &mut Budget) -> Result<(), String> {
        let Field { name, ty, default, notes } = field;
        if !is_name(name) {
            return Err(format!("the field name \"{name}\" in {record} is invalid: {NAME_RULE}"));
        }
        if !matches!(notes.choice.as_deref(), None | Some("descending" | "ignore")) {
            return Err(format!("the order of {record}.{name} must be ascending, descending or ignore"));
        }
        match default {
            Some(default) if !self.fits(*ty, default, budget)? => {
                let hint =
                    if default.is_null() { "; for a default of null, use a union with \"null\"" } else { "" };
                let ty = self.types[*ty].name();
                Err(format!("the default of {record}.{name} is not a value of type {ty}: {default}{hint}"))
            }
            _ => Ok(()),
        }
    }

    /// The recursion follows the value, whose depth the JSON parser limits.
    fn fits(&self, ty: usize, value: &Value, budget: &mut Budget) -> Result<bool, String> {
        budget.spend(1 + value.as_str().map_or(0, str::len) / 64)?;
        Ok(match (&self.types[ty], value) {
            (Type::Null, Value::Null) | (Type::Boolean, Value::Bool(_)) => true,
            (Type::Int(_), _) => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            (Type::Long(_), _) => value.is_i64(),
            (Type::Float | Type::Double, Value::Number(_)) => true,
            // JSON has no number for NaN and the infinities.
            (Type::Float | Type::Double, Value::String(text)) => text.parse::<f64>().is_ok(),
            (Type::String | Type::Bytes(_) | Type::Fixed { .. }, Value::String(_)) => true,
            (Type::Enum { symbols, .. }, Value::String(symbol)) => {
                budget.spend(symbols.len() * (1 + symbol.len() / 64) / 8)?;
                symbols.contains(symbol)
            }
            (Type::Array(ty), Value::Array(items)) => self.all_fit(*ty, &mut items.iter(), budget)?,
            (Type::Map(ty), Value::Object(entries)) => self.all_fit(*ty, &mut entries.values(), budget)?,
            (Type::Record { fields, .. }, Value::Object(members)) => {
                for field in fields {
                    budget.spend(1 + field.name.len() / 64)?;
                    match members.get(&field.name) {
                        Some(member) if self.fits(field.ty, member, budget)? => {}
                        None if field.default.is_some() => {}
                        _ => return Ok(false),
                    }
                }
                true
            }
            // Since Avro 1.12, a default may belong to any branch.
            (Type::Union(branches), _) => {
                for branch in branches {
                    if self.fits(*branch, value, budget)? {
                        return Ok(true);
                    }
                }
                false
            }
            _ => false,
        })
    }

    fn all_fit(
        &self,
        ty: usize,
        values: &mut dyn Iterator<Item = &Value>,
        budget: &mut Budget,
    ) -> Result<bool, String> {
        for value in values {
            if !self.fits(ty, value, budget)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn check_full_name(name: &str) -> Result<(), String> {
    let (namespace, simple) = split(name, "");
    // Connectors derive namespaces from the names of hosts and topics, and Avro before 1.12 did not check them.
    let is_part =
        |part: &str| !part.is_empty() && part.chars().all(|one| one.is_alphanumeric() || "_-".contains(one));
    if PRIMITIVES.contains(&name) {
        Err(format!("{name} is a primitive type, and cannot be the name of another type"))
    } else if !is_name(simple) {
        Err(format!("the type name \"{simple}\" is invalid: {NAME_RULE}"))
    } else if !namespace.is_empty() && !namespace.split('.').all(is_part) {
        Err(format!(
            "the namespace \"{namespace}\" is invalid: use letters, digits, _ and - between its dots"
        ))
    } else {
        Ok(())
    }
}

/// Like Avro's Java library, this allows the letters of all scripts.
fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        && name.chars().all(|one| one.is_alphanumeric() || one == '_')
}

fn duplicate<T: Copy + Eq + std::hash::Hash>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let mut seen = HashSet::new();
    items.find(|item| !seen.insert(*item))
}
