//! Avro schemas, as a table of types that refer to each other by index.
//!
//! The JSON form of a value is Avro's JSON encoding, with two changes for readability: a union of one type and
//! `null` has no wrapper object, and decimals, dates and timestamps are strings.
//!
//! The `apache-avro` crate is not used: its reader builds the whole value in memory before any limit on the
//! result could apply, and it would bring many dependencies only to parse the schema's JSON.

mod check;
mod compare;
mod decode;
mod defaults;
mod encode;
mod link;
mod logical;
mod parse;
mod print;
pub(crate) mod rows;
#[cfg(test)]
mod tests;
mod text;
mod validate;

use std::collections::HashMap;
use std::sync::OnceLock;

use serde_json::Value;

use logical::{Decimal, Time};

#[derive(Default)]
pub(super) struct Schema {
    types: Vec<Type>,
    /// One entry for each of `types`.
    notes: Vec<Notes>,
    /// The latest definition of each full name.
    names: HashMap<String, usize>,
    /// For each repeated definition of a name, the first one. It is empty if any two of them disagree.
    repeats: HashMap<usize, usize>,
    /// The types before this index come from references.
    first_own: usize,
    root: usize,
    /// Whether the schema's own text uses a name before its definition.
    uses_later_names: bool,
    /// The first fault that the parser ignored, and that a new schema must not have.
    flaw: Option<String>,
    /// The first thing that Avro's Java parser allows, but the specification does not.
    leniency: Option<String>,
    /// Its identity, and those of the texts that Confluent's registry stores without and with `normalize`.
    stored_texts: OnceLock<[String; 3]>,
}

enum Type {
    Null,
    Boolean,
    Int(Option<Time>),
    Long(Option<Time>),
    Float,
    Double,
    Bytes(Option<Decimal>),
    String,
    Fixed {
        name: String,
        size: usize,
        decimal: Option<Decimal>,
    },
    Enum {
        name: String,
        symbols: Vec<String>,
    },
    Record {
        name: String,
        fields: Vec<Field>,
        /// The types that a value consists of, without those that take no bytes. A record of one such type is
        /// replaced by that type. This keeps validation linear in the payload.
        layout: Vec<usize>,
    },
    Array(usize),
    Map(usize),
    /// No branch is itself a union.
    Union(Vec<usize>),
}

struct Field {
    name: String,
    ty: usize,
    default: Option<Value>,
    notes: Notes,
}

/// The attributes of a type or field that do not affect its encoding.
#[derive(Default)]
struct Notes {
    doc: Option<String>,
    /// A type's aliases are relative to its namespace.
    aliases: Vec<String>,
    /// An enum's `default`, or a field's `order` unless it is ascending.
    choice: Option<String>,
    /// Whether a record is declared as `error`.
    is_error: bool,
    /// The attributes that the specification does not reserve, such as `logicalType`.
    properties: Vec<(String, Value)>,
}

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

impl Type {
    /// The name of the type as a branch of a union.
    fn name(&self) -> &str {
        match self {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Int(_) => "int",
            Type::Long(_) => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Bytes(_) => "bytes",
            Type::String => "string",
            Type::Fixed { name, .. } | Type::Enum { name, .. } | Type::Record { name, .. } => name,
            Type::Array(_) => "array",
            Type::Map(_) => "map",
            Type::Union(_) => "union",
        }
    }

    /// The value of the attribute `type`.
    fn kind(&self) -> &str {
        match self {
            Type::Fixed { .. } => "fixed",
            Type::Enum { .. } => "enum",
            Type::Record { .. } => "record",
            other => other.name(),
        }
    }

    fn is_named(&self) -> bool {
        matches!(self, Type::Fixed { .. } | Type::Enum { .. } | Type::Record { .. })
    }

    /// Whether a value takes no bytes.
    fn is_empty(&self) -> bool {
        match self {
            Type::Record { layout, .. } => layout.is_empty(),
            other => matches!(other, Type::Null | Type::Fixed { size: 0, .. }),
        }
    }
}

impl Schema {
    pub(super) fn top_level_fields(&self) -> Vec<String> {
        let Type::Record { fields, .. } = &self.types[self.root] else { return Vec::new() };
        fields.iter().map(|field| field.name.clone()).collect()
    }

    /// Whether the branch of a union is clear without a wrapper object.
    fn is_unambiguous(&self, branches: &[usize]) -> bool {
        match *branches {
            [_] => true,
            [first, second] => [first, second].iter().any(|ty| matches!(self.types[*ty], Type::Null)),
            _ => false,
        }
    }
}

/// Returns the namespace and the simple name of a name that is written inside `namespace`.
fn split<'a>(name: &'a str, namespace: &'a str) -> (&'a str, &'a str) {
    name.rsplit_once('.').unwrap_or((namespace, name))
}

/// Returns the full name of a name that is written inside `namespace`.
fn qualified(name: &str, namespace: &str) -> String {
    match split(name, namespace) {
        ("", simple) => simple.to_owned(),
        (namespace, simple) => format!("{namespace}.{simple}"),
    }
}
