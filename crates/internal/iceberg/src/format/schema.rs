//! A table's columns, and their JSON form.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A column, a member of a struct, or a part of a list or map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) required: bool,
    #[serde(rename = "type")]
    pub(crate) ty: Type,
}

impl Field {
    pub(crate) fn new(id: i32, name: &str, required: bool, ty: Type) -> Field {
        Field { id, name: name.to_owned(), required, ty }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Json", into = "Json")]
pub(crate) enum Type {
    Primitive(Primitive),
    Struct(Vec<Field>),
    List(Box<Field>),
    Map(Box<[Field; 2]>),
}

impl Type {
    pub(crate) fn list(id: i32, element: Type) -> Type {
        Type::List(Field::new(id, "element", false, element).into())
    }

    pub(crate) fn map((key_id, key): (i32, Type), (value_id, value): (i32, Type)) -> Type {
        Type::Map([Field::new(key_id, "key", true, key), Field::new(value_id, "value", false, value)].into())
    }

    pub(crate) fn children(&self) -> &[Field] {
        match self {
            Type::Primitive(_) => &[],
            Type::Struct(fields) => fields,
            Type::List(element) => std::slice::from_ref(element),
            Type::Map(entry) => &entry[..],
        }
    }

    /// Returns a word for it that can be part of a column's name.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Type::Primitive(Primitive::Decimal(..)) => "decimal",
            Type::Primitive(other) => {
                Primitive::NAMES.iter().find(|(it, _)| it == other).map_or("", |(_, name)| name)
            }
            Type::Struct(_) => "struct",
            Type::List(_) => "list",
            Type::Map(_) => "map",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Primitive {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    /// The precision and the scale.
    Decimal(u8, u8),
    Date,
    Timestamp,
    Timestamptz,
    String,
    Binary,
}

impl Primitive {
    const NAMES: [(Primitive, &str); 10] = [
        (Primitive::Boolean, "boolean"),
        (Primitive::Int, "int"),
        (Primitive::Long, "long"),
        (Primitive::Float, "float"),
        (Primitive::Double, "double"),
        (Primitive::Date, "date"),
        (Primitive::Timestamp, "timestamp"),
        (Primitive::Timestamptz, "timestamptz"),
        (Primitive::String, "string"),
        (Primitive::Binary, "binary"),
    ];

    fn parse(text: &str) -> Option<Primitive> {
        match text.strip_prefix("decimal(").and_then(|rest| rest.strip_suffix(')')?.split_once(", ")) {
            Some((precision, scale)) => {
                Some(Primitive::Decimal(precision.parse().ok()?, scale.parse().ok()?))
            }
            None => Primitive::NAMES.iter().find(|(_, name)| *name == text).map(|(it, _)| *it),
        }
    }

    /// Returns the type that holds the values of both, if the format can promote the narrower one.
    pub(crate) fn widest(self, other: Primitive) -> Option<Primitive> {
        use Primitive::{Decimal, Double, Float, Int, Long};
        match (self, other) {
            (Int, Long) | (Long, Int) => Some(Long),
            (Float, Double) | (Double, Float) => Some(Double),
            (Decimal(one, scale), Decimal(another, other_scale)) if scale == other_scale => {
                Some(Decimal(one.max(another), scale))
            }
            _ => (self == other).then_some(self),
        }
    }
}

impl fmt::Display for Primitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Primitive::Decimal(precision, scale) => write!(f, "decimal({precision}, {scale})"),
            other => f.write_str(Type::Primitive(*other).word()),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Json {
    Primitive(String),
    Nested(Nested),
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "kebab-case")]
enum Nested {
    Struct { fields: Vec<Field> },
    List { element_id: i32, element_required: bool, element: Type },
    Map { key_id: i32, key: Type, value_id: i32, value_required: bool, value: Type },
}

impl From<Type> for Json {
    fn from(ty: Type) -> Json {
        Json::Nested(match ty {
            Type::Primitive(primitive) => return Json::Primitive(primitive.to_string()),
            Type::Struct(fields) => Nested::Struct { fields },
            Type::List(element) => {
                Nested::List { element_id: element.id, element_required: false, element: element.ty }
            }
            Type::Map(entry) => {
                let [key, value] = *entry;
                Nested::Map {
                    key_id: key.id,
                    key: key.ty,
                    value_id: value.id,
                    value_required: false,
                    value: value.ty,
                }
            }
        })
    }
}

impl TryFrom<Json> for Type {
    type Error = String;

    fn try_from(json: Json) -> Result<Type, String> {
        Ok(match json {
            Json::Primitive(text) => {
                Type::Primitive(Primitive::parse(&text).ok_or_else(|| format!("unknown type {text}"))?)
            }
            Json::Nested(Nested::Struct { fields }) => Type::Struct(fields),
            Json::Nested(Nested::List { element_id, element, .. }) => Type::list(element_id, element),
            Json::Nested(Nested::Map { key_id, key, value_id, value, .. }) => {
                Type::map((key_id, key), (value_id, value))
            }
        })
    }
}

/// One version of a table's columns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "struct", rename_all = "kebab-case")]
pub(crate) struct Schema {
    pub(crate) schema_id: i32,
    pub(crate) fields: Vec<Field>,
}

impl Schema {
    /// Returns the type of a column that is not nested.
    pub(crate) fn primitive(&self, id: i32) -> Option<Primitive> {
        match self.fields.iter().find(|field| field.id == id)?.ty {
            Type::Primitive(primitive) => Some(primitive),
            _ => None,
        }
    }
}
