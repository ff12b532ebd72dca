//! The messages of the schema (`crates/protocol/schema/README.md`) as the code generator needs them: with resolved types,
//! and with each version range limited to the versions that exist.

// Included as a file, because the generator must build while the generated code does not.
#[path = "../../../../protocol/src/schema/parse.rs"]
#[allow(dead_code, unreachable_pub)]
mod parser;

use std::fmt;

use anyhow::{Result, anyhow};

pub use parser::Versions;

/// The upper end of an open range.
pub const OPEN: i16 = i16::MAX;

impl Versions {
    pub fn clip(self, to: Versions) -> Versions {
        Versions { min: self.min.max(to.min), max: self.max.min(to.max) }
    }

    pub fn covers(self, other: Versions) -> bool {
        self.min <= other.min && other.max <= self.max
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.min, self.max) {
            (min, max) if min > max => f.write_str("none"),
            (min, OPEN) => write!(f, "{min}+"),
            (min, max) if min == max => write!(f, "{min}"),
            (min, max) => write!(f, "{min}-{max}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    Bool,
    I8,
    I16,
    U16,
    I32,
    U32,
    I64,
    F64,
    Uuid,
    Str,
    Bytes,
    Records,
    Struct(String),
    Array(Box<Type>),
}

impl Type {
    fn parse(text: &str) -> Type {
        match text {
            "bool" => Type::Bool,
            "i8" => Type::I8,
            "i16" => Type::I16,
            "u16" => Type::U16,
            "i32" => Type::I32,
            "u32" => Type::U32,
            "i64" => Type::I64,
            "f64" => Type::F64,
            "uuid" => Type::Uuid,
            "string" => Type::Str,
            "bytes" => Type::Bytes,
            "records" => Type::Records,
            name => Type::Struct(name.to_owned()),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Field {
    pub name: String,
    pub ty: Type,
    pub versions: Versions,
    /// The versions in which the field may be null ([`Versions::NONE`] when never).
    pub nullable: Versions,
    pub tag: Option<u32>,
    /// The versions in which the field is a tagged field.
    pub tagged: Versions,
    pub default: Option<String>,
    pub ignorable: bool,
    /// Whether the field is part of the array's key (Kafka's `mapKey`). Used only to compare with Kafka's
    /// schemas.
    #[allow(dead_code)]
    pub map_key: bool,
    pub inflexible: bool,
}

#[derive(Clone, Debug)]
pub struct Struct {
    pub name: String,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug)]
pub struct Message {
    pub kind: String,
    pub name: String,
    pub key: Option<i16>,
    pub versions: Versions,
    pub flexible: Versions,
    pub listeners: Vec<String>,
    pub unstable: bool,
    pub fields: Vec<Field>,
    /// All structs of the message, in schema order.
    pub structs: Vec<Struct>,
}

impl Message {
    pub fn find(&self, name: &str) -> Result<&Struct> {
        self.structs.iter().find(|s| s.name == name).ok_or_else(|| anyhow!("{}: no struct {name}", self.name))
    }
}

/// Parses one schema file. Panics if it is invalid.
pub fn parse(text: String) -> Vec<Message> {
    let message = |m: parser::MessageSchema| {
        let fields = |all: &[parser::FieldSchema]| all.iter().map(|it| field(it, m.versions)).collect();
        Message {
            kind: m.kind.to_owned(),
            name: m.name.to_owned(),
            key: m.key,
            versions: m.versions,
            flexible: m.flexible,
            listeners: m.listeners.iter().map(ToString::to_string).collect(),
            unstable: m.unstable,
            fields: fields(&m.fields),
            structs: m
                .structs
                .iter()
                .map(|(name, all)| Struct { name: name.to_string(), fields: fields(all) })
                .collect(),
        }
    };
    parser::parse(text.leak()).into_iter().map(message).collect()
}

fn field(field: &parser::FieldSchema, valid: Versions) -> Field {
    let (element, versions) = (Type::parse(field.kind), field.versions.clip(valid));
    Field {
        name: field.name.to_owned(),
        ty: if field.array { Type::Array(Box::new(element)) } else { element },
        versions,
        nullable: field.nullable.clip(versions),
        tag: field.tag.map(|(tag, _)| tag),
        tagged: field.tag.map_or(Versions::NONE, |(_, tagged)| tagged).clip(versions),
        default: field.default.map(str::to_owned),
        ignorable: field.flags.contains(&"ignorable"),
        map_key: field.flags.contains(&"key"),
        inflexible: field.flags.contains(&"inflexible"),
    }
}
