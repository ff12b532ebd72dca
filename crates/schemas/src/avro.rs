//! Avro schemas, as a table of types that refer to each other by index.
//!
//! The JSON form of a value is Avro's JSON encoding, with two changes for readability: a union of one type and
//! `null` has no wrapper object, and decimals, dates and timestamps are strings.
//!
//! The `apache-avro` crate is not used: its reader builds the whole value in memory before any limit on the
//! result could apply, and it would bring many dependencies only to parse the schema's JSON.

mod decode;
mod encode;
mod logical;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::limits::MAX_NAME_BYTES;
use super::schema::{Import, parse_json};
use logical::{Decimal, Time};

pub(super) struct Schema {
    types: Vec<Type>,
    root: usize,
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
}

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
}

impl Schema {
    pub(super) fn parse(text: &str, imports: &[Import]) -> Result<Schema, String> {
        let mut parser = Parser::default();
        for Import { name, text } in imports {
            let parsed = parse_json(text).and_then(|json| parser.parse(&json, ""));
            parsed.map_err(|why| format!("in its reference {name}: {why}"))?;
        }
        let root = parser.parse(&parse_json(text)?, "")?;
        Ok(Schema { types: parser.types, root })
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

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    names: HashMap<String, usize>,
}

impl Parser {
    fn add(&mut self, ty: Type) -> usize {
        self.types.push(ty);
        self.types.len() - 1
    }

    fn parse(&mut self, json: &Value, namespace: &str) -> Result<usize, String> {
        match json {
            Value::String(name) => self.by_name(name, &Map::new(), namespace),
            Value::Array(branches) => {
                let branches = branches.iter().map(|branch| self.parse(branch, namespace));
                let branches = branches.collect::<Result<Vec<_>, _>>()?;
                if branches.iter().any(|branch| matches!(self.types[*branch], Type::Union(_))) {
                    return Err("a union directly contains another union".to_owned());
                }
                Ok(self.add(Type::Union(branches)))
            }
            Value::Object(object) => match required(object, "type")? {
                Value::String(kind) => self.complex(kind, object, namespace),
                nested => self.parse(nested, namespace),
            },
            other => Err(format!("{other} is not a type")),
        }
    }

    fn by_name(&mut self, name: &str, object: &Map<String, Value>, namespace: &str) -> Result<usize, String> {
        let ty = match name {
            "null" => Type::Null,
            "boolean" => Type::Boolean,
            "int" => Type::Int(Time::of_int(object)),
            "long" => Type::Long(Time::of_long(object)),
            "float" => Type::Float,
            "double" => Type::Double,
            "bytes" => Type::Bytes(Decimal::of(object)),
            "string" => Type::String,
            _ => {
                let found = self.names.get(&qualified(name, namespace)).or_else(|| self.names.get(name));
                return found.copied().ok_or_else(|| format!("the type {name} is not defined"));
            }
        };
        Ok(self.add(ty))
    }

    fn complex(&mut self, kind: &str, object: &Map<String, Value>, namespace: &str) -> Result<usize, String> {
        let ty = match kind {
            "array" => Type::Array(self.parse(required(object, "items")?, namespace)?),
            "map" => Type::Map(self.parse(required(object, "values")?, namespace)?),
            "record" | "error" | "enum" | "fixed" => return self.define(kind, object, namespace),
            name => return self.by_name(name, object, namespace),
        };
        Ok(self.add(ty))
    }

    fn define(&mut self, kind: &str, object: &Map<String, Value>, namespace: &str) -> Result<usize, String> {
        let namespace = object.get("namespace").and_then(Value::as_str).unwrap_or(namespace);
        let name = qualified(name_of(object)?, namespace);
        if name.len() > MAX_NAME_BYTES {
            return Err(format!("a type's name is longer than {MAX_NAME_BYTES} bytes"));
        }
        // The name is defined before the fields, which may refer to it.
        let index = self.add(Type::Null);
        self.names.insert(name.clone(), index);
        let list = |key| required(object, key)?.as_array().ok_or(format!("\"{key}\" is not an array"));
        self.types[index] = match kind {
            "fixed" => {
                let size = required(object, "size")?.as_u64().and_then(|size| usize::try_from(size).ok());
                let size = size.ok_or_else(|| format!("the size of {name} is not a number of bytes"))?;
                Type::Fixed { name, size, decimal: Decimal::of(object) }
            }
            "enum" => {
                let symbols = list("symbols")?.iter().map(|symbol| symbol.as_str().map(str::to_owned));
                let symbols = symbols.collect::<Option<_>>().ok_or("an enum symbol is not a string")?;
                Type::Enum { name, symbols }
            }
            _ => {
                let namespace = name.rsplit_once('.').map_or("", |parts| parts.0);
                Type::Record { fields: self.fields(list("fields")?, namespace)?, name }
            }
        };
        Ok(index)
    }

    fn fields(&mut self, fields: &[Value], namespace: &str) -> Result<Vec<Field>, String> {
        let mut names = HashSet::new();
        let field = |field| {
            let field = Value::as_object(field).ok_or("a field is not an object")?;
            let name = name_of(field)?;
            if !names.insert(name) {
                return Err(format!("the field {name} is defined twice"));
            }
            let ty = self.parse(required(field, "type")?, namespace)?;
            Ok(Field { name: name.to_owned(), ty, default: field.get("default").cloned() })
        };
        fields.iter().map(field).collect()
    }
}

fn required<'a>(object: &'a Map<String, Value>, key: &str) -> Result<&'a Value, String> {
    object.get(key).ok_or_else(|| match object.get("name").and_then(Value::as_str) {
        Some(name) => format!("{name} has no \"{key}\""),
        None => format!("a type or field has no \"{key}\""),
    })
}

fn name_of(object: &Map<String, Value>) -> Result<&str, String> {
    let name = required(object, "name")?.as_str().filter(|name| name.len() <= MAX_NAME_BYTES);
    name.ok_or_else(|| format!("a name is not a string of at most {MAX_NAME_BYTES} bytes"))
}

fn qualified(name: &str, namespace: &str) -> String {
    match namespace.is_empty() || name.contains('.') {
        true => name.to_owned(),
        false => format!("{namespace}.{name}"),
    }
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
    ) -> Result<Vec<crate::Incompatibility>, String> {
        todo!()
    }
    pub(super) fn resolved(&self) -> String {
        todo!()
    }
}
