//! The rules for a new Avro schema: valid names, no duplicates, and defaults that fit their types.
//!
//! Avro's Java library, and so Confluent's registry, accepts more than the specification. The strict rules add the rest.

use std::collections::HashSet;

use serde_json::Value;

use super::text::{NON_FINITE, quoted_float};
use super::{Field, PRIMITIVES, Schema, Type, split};
use crate::limits::Budget;
use crate::schema::parse_json;

/// A default can be tried against every branch of nested unions, which takes exponential time.
const MAX_STEPS: usize = 10_000_000;
const NAME_RULE: &str = "it must start with a letter or _, and contain only letters, digits and _";

pub(super) struct Checker<'a> {
    schema: &'a Schema,
    is_strict: bool,
    budget: Budget,
}

impl Schema {
    pub(crate) fn check_new(&self) -> Result<(), String> {
        if let Some(flaw) = &self.flaw {
            return Err(flaw.clone());
        }
        // Printing moves each definition to its first use, and the stored text must parse again.
        if self.uses_later_names && parse_json(&self.canonical()).is_err() {
            return Err("with each type defined at its first use, it is nested too deeply; \
                        define the types before they are used"
                .to_owned());
        }
        self.checker(false).check_types()
    }

    pub(crate) fn check_strict(&self) -> Result<(), String> {
        match &self.leniency {
            Some(leniency) => Err(leniency.clone()),
            None => self.checker(true).check_types(),
        }
    }

    pub(super) fn checker(&self, is_strict: bool) -> Checker<'_> {
        Checker { schema: self, is_strict, budget: Budget::new(MAX_STEPS) }
    }
}

impl Checker<'_> {
    fn check_types(&mut self) -> Result<(), String> {
        let schema = self.schema;
        for (ty, notes) in schema.types.iter().zip(&schema.notes).skip(schema.first_own) {
            if ty.is_named() {
                check_full_name(ty.name())?;
            }
            if self.is_strict {
                check_strict_names(ty)?;
            }
            match ty {
                Type::Record { name, fields, .. } => {
                    if let Some(field) = duplicate(fields.iter().map(|field| &*field.name)) {
                        return Err(format!("the field {name}.{field} is defined twice"));
                    }
                    fields.iter().try_for_each(|field| self.check_field(name, field))?;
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
                    let branches = branches.iter().map(|ty| &self.schema.types[*ty]);
                    if let Some((_, name)) = duplicate(branches.map(|ty| (ty.is_named(), ty.name()))) {
                        return Err(format!("a union has two branches of type {name}"));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_field(&mut self, record: &str, field: &Field) -> Result<(), String> {
        let Field { name, ty, default, notes } = field;
        if !is_name(name) {
            return Err(format!("the field name \"{name}\" in {record} is invalid: {NAME_RULE}"));
        }
        if !matches!(notes.choice.as_deref(), None | Some("descending" | "ignore")) {
            return Err(format!("the order of {record}.{name} must be ascending, descending or ignore"));
        }
        match default {
            Some(default) if !self.fits(*ty, default)? => {
                let hint =
                    if default.is_null() { "; for a default of null, use a union with \"null\"" } else { "" };
                let ty = self.schema.types[*ty].name();
                Err(format!("the default of {record}.{name} is not a value of type {ty}: {default}{hint}"))
            }
            _ => Ok(()),
        }
    }

    /// The recursion follows the value, whose depth the JSON parser limits.
    pub(super) fn fits(&mut self, ty: usize, value: &Value) -> Result<bool, String> {
        self.budget.spend(1 + value.as_str().map_or(0, str::len) / 64)?;
        Ok(match (&self.schema.types[ty], value) {
            (Type::Null, Value::Null) | (Type::Boolean, Value::Bool(_)) => true,
            (Type::Int(_), _) => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            (Type::Long(_), _) => value.is_i64(),
            (Type::Float | Type::Double, Value::Number(_)) => true,
            // JSON has no number for NaN and the infinities.
            (Type::Float | Type::Double, Value::String(text)) => match self.is_strict {
                true => NON_FINITE.contains(&&**text),
                false => quoted_float(text).is_some(),
            },
            (Type::Bytes(_) | Type::Fixed { .. }, Value::String(text)) if self.is_strict => {
                let has_size = !matches!(self.schema.types[ty], Type::Fixed { size, .. } if size != text.chars().count());
                has_size && text.chars().all(|one| one <= '\u{ff}')
            }
            (Type::Enum { symbols, .. }, Value::String(symbol)) if self.is_strict => {
                self.budget.spend(symbols.len() * (1 + symbol.len() / 64) / 8)?;
                symbols.contains(symbol)
            }
            (Type::String | Type::Bytes(_) | Type::Fixed { .. } | Type::Enum { .. }, Value::String(_)) => {
                true
            }
            (Type::Array(ty), Value::Array(items)) => self.all_fit(*ty, &mut items.iter())?,
            (Type::Map(ty), Value::Object(entries)) => self.all_fit(*ty, &mut entries.values())?,
            (Type::Record { fields, .. }, Value::Object(members)) => {
                for field in fields {
                    self.budget.spend(1 + field.name.len() / 64)?;
                    match members.get(&field.name) {
                        Some(member) if self.fits(field.ty, member)? => {}
                        None if field.default.is_some() => {}
                        _ => return Ok(false),
                    }
                }
                true
            }
            // Since Avro 1.12, a default may belong to any branch.
            (Type::Union(branches), _) => {
                for branch in branches {
                    if self.fits(*branch, value)? {
                        return Ok(true);
                    }
                }
                false
            }
            _ => false,
        })
    }

    fn all_fit(&mut self, ty: usize, values: &mut dyn Iterator<Item = &Value>) -> Result<bool, String> {
        for value in values {
            if !self.fits(ty, value)? {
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

/// The specification allows only ASCII in names, and has the same rule for each part of a namespace.
fn check_strict_names(ty: &Type) -> Result<(), String> {
    let mut names: Vec<&str> = ty.name().split('.').collect();
    match ty {
        Type::Record { fields, .. } => names.extend(fields.iter().map(|field| &*field.name)),
        Type::Enum { symbols, .. } => names.extend(symbols.iter().map(String::as_str)),
        _ => {}
    }
    match names.into_iter().find(|name| !name.is_ascii() || !is_name(name)) {
        Some(name) => {
            Err(format!("the name \"{name}\" in {} is invalid: {NAME_RULE}, all in ASCII", ty.name()))
        }
        None => Ok(()),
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
