//! Decodes JSON into [rows](crate::rows), in one pass.
//!
//! A subschema has a type of its own if it allows one type besides `null`. Any other value stays JSON text. Unless an object is
//! closed, its member [`ADDITIONAL`] has the properties that the schema does not name.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Unexpected, Visitor};
use serde_json::value::RawValue;
use time::format_description::well_known::{Iso8601, Rfc3339};
use time::{Date, OffsetDateTime};

use super::Schema;
use super::graph::{
    ALL_TYPES, ARRAY, BOOLEAN, FRACTION, Graph, INTEGER, Id, NULL, NUMBER, Node, OBJECT, STRING, Types,
};
use crate::rows::{Cell, Member, Nesting, Row, Shape};

const ADDITIONAL: &str = "_additional";
/// The most subschemas that are followed for one value.
const MAX_PARTS: usize = 64;

/// How the values of one subschema are read.
pub(crate) enum Plan {
    Boolean,
    Integer,
    Number,
    String,
    Date,
    DateTime,
    Object(Box<Object>),
    Array(Box<Plan>),
    Map(Box<Plan>),
    Text,
}

pub(crate) struct Object {
    properties: Vec<(String, Plan)>,
    indexes: HashMap<String, usize>,
    is_open: bool,
}

impl Schema {
    pub(crate) fn plan_rows(&self) -> (Shape, Plan) {
        self.graph().map_or((Shape::String, Plan::Text), |graph| graph.plan(0, &mut Nesting::default()))
    }
}

impl Graph {
    /// Returns the subschemas that all apply to a value that is not null. Returns `None` if it has alternatives.
    fn parts(&self, id: Id) -> Option<Vec<Id>> {
        let (mut ids, mut next) = (vec![id], 0);
        while let Some(node) = ids.get(next).map(|id| &self.nodes[*id]) {
            ids.extend(node.all_of.iter().take(MAX_PARTS));
            for branches in [&node.any_of, &node.one_of] {
                let mut values = branches.iter().filter(|id| self.nodes[**id].types() & !NULL != 0);
                match (values.next(), values.next()) {
                    (only, None) => ids.extend(only),
                    // The alternatives only add rules to a known type.
                    _ if node.types() != ALL_TYPES => {}
                    _ => return None,
                }
            }
            next += 1;
            if ids.len() > MAX_PARTS {
                return None;
            }
        }
        Some(ids)
    }

    fn plan(&self, id: Id, nesting: &mut Nesting) -> (Shape, Plan) {
        let ids = self.parts(id).unwrap_or_default();
        let parts: Vec<&Node> = ids.iter().map(|id| &self.nodes[*id]).collect();
        let types: Types = parts.iter().fold(ALL_TYPES & !NULL, |types, part| types & part.types());
        // All references to a type have its node in common.
        let defining = ids.iter().copied().find(|id| !self.nodes[*id].properties.is_empty());
        let single = |keyword| parts.iter().find_map(|part| part.single(keyword));
        let nested = match types {
            BOOLEAN => return (Shape::Boolean, Plan::Boolean),
            INTEGER => return (Shape::Long, Plan::Integer),
            NUMBER | FRACTION => return (Shape::Double, Plan::Number),
            STRING => {
                return match parts.iter().find_map(|part| part.time_format) {
                    Some("date") => (Shape::Date, Plan::Date),
                    Some(_) => (Shape::Timestamp, Plan::DateTime),
                    None => (Shape::String, Plan::String),
                };
            }
            ARRAY if parts.iter().all(|part| part.prefix_items.is_empty()) => {
                single("items").and_then(|item| {
                    let (shape, plan) = nesting.within(id, 1, |nesting| self.plan(item, nesting))?;
                    Some((Shape::List(shape.into()), Plan::Array(plan.into())))
                })
            }
            // Many schemas have `properties` without `type`.
            _ if types == OBJECT || types == ALL_TYPES & !NULL => match defining {
                Some(defining) => self.plan_object(defining, &parts, nesting),
                None if types != OBJECT || parts.iter().any(|part| !part.pattern_properties.is_empty()) => {
                    None
                }
                None => single("additionalProperties").and_then(|value| {
                    let (shape, plan) = nesting.within(id, 2, |nesting| self.plan(value, nesting))?;
                    let is_typed = !matches!(plan, Plan::Text);
                    is_typed.then(|| (Shape::Map([Shape::String, shape].into()), Plan::Map(plan.into())))
                }),
            },
            _ => None,
        };
        nested.unwrap_or((Shape::String, Plan::Text))
    }

    fn plan_object(&self, id: Id, parts: &[&Node], nesting: &mut Nesting) -> Option<(Shape, Plan)> {
        let is_closed = |part: &&Node| {
            part.pattern_properties.is_empty()
                && part.single("additionalProperties").is_some_and(|id| self.nodes[id].types() == 0)
        };
        let is_open = !parts.iter().any(is_closed);
        let count: usize = parts.iter().map(|part| part.properties.len()).sum();
        nesting.with_names(parts.iter().flat_map(|part| part.properties.keys()))?.within(
            id,
            count + usize::from(is_open),
            |nesting| {
                let mut named: Vec<(Id, &String)> =
                    parts.iter().flat_map(|part| &part.properties).map(|(name, id)| (*id, name)).collect();
                // The IDs have the order of the text.
                named.sort_unstable();
                let (mut members, mut object) =
                    (Vec::new(), Object { properties: Vec::new(), indexes: HashMap::new(), is_open });
                for (id, name) in named {
                    if *object.indexes.entry(name.clone()).or_insert(members.len()) == members.len() {
                        let (shape, plan) = self.plan(id, nesting);
                        members.push(Member::new(name, shape));
                        object.properties.push((name.clone(), plan));
                    }
                }
                members.extend(is_open.then(|| Member::new(ADDITIONAL, Shape::String)));
                (Shape::Struct(members), Plan::Object(object.into()))
            },
        )
    }
}

pub(crate) fn decode(plan: &Plan, payload: &[u8], row: &mut Row, at: usize) -> Result<(), String> {
    let mut parser =
        serde_json::Deserializer::from_str(str::from_utf8(payload).map_err(|_| "the data is not UTF-8")?);
    Slot { plan, row, at }
        .deserialize(&mut parser)
        .and_then(|()| parser.end())
        .map_err(|error| error.to_string())
}

/// The place of the next value.
struct Slot<'a> {
    plan: &'a Plan,
    row: &'a mut Row,
    at: usize,
}

#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> DeserializeSeed<'de> for Slot<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        if !matches!(self.plan, Plan::Text) {
            return parser.deserialize_any(self);
        }
        match <&RawValue>::deserialize(parser)?.get() {
            "null" => self.set(Cell::Null),
            text => self.row.set_bytes(self.at, text.as_bytes()).map_err(de::Error::custom),
        }
    }
}

impl Slot<'_> {
    fn set<E>(self, cell: Cell) -> Result<(), E> {
        self.row.set(self.at, cell);
        Ok(())
    }

    fn object<'de, A: MapAccess<'de>>(self, object: &Object, mut map: A) -> Result<(), A::Error> {
        let count = object.properties.len();
        let first =
            self.row.set_struct(self.at, count + usize::from(object.is_open)).map_err(de::Error::custom)?;
        let (mut next, mut additional) = (0, String::new());
        while let Some(Key(name)) = map.next_key()? {
            // Most writers keep the order of the schema.
            let expected =
                object.properties.get(next).filter(|(expected, _)| *expected == name).map(|_| next);
            match expected.or_else(|| object.indexes.get(&*name).copied()) {
                Some(index) => {
                    let slot = Slot { plan: &object.properties[index].1, row: self.row, at: first + index };
                    map.next_value_seed(slot)
                        .map_err(|error| de::Error::custom(format_args!("{name}: {error}")))?;
                    next = index + 1;
                }
                None if object.is_open => {
                    additional.push(if additional.is_empty() { '{' } else { ',' });
                    additional +=
                        &format!("{}:{}", serde_json::Value::from(name), map.next_value::<&RawValue>()?);
                }
                None => {
                    return Err(de::Error::custom(format_args!(
                        "the schema does not allow the property {name}"
                    )));
                }
            }
        }
        if additional.is_empty() {
            return Ok(());
        }
        self.row.set_bytes(first + count, (additional + "}").as_bytes()).map_err(de::Error::custom)
    }
}

impl<'de> Visitor<'de> for Slot<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.plan {
            Plan::Boolean => "a boolean",
            Plan::Integer => "an integer of 64 bits",
            Plan::Number => "a number",
            Plan::String | Plan::Text => "a string",
            Plan::Date => "a date such as 2030-01-31",
            Plan::DateTime => "a time such as 2030-01-31T12:00:00Z",
            Plan::Object(_) | Plan::Map(_) => "an object",
            Plan::Array(_) => "an array",
        })
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.set(Cell::Null)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        match self.plan {
            Plan::Boolean => self.set(Cell::Boolean(value)),
            _ => Err(E::invalid_type(Unexpected::Bool(value), &self)),
        }
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        match self.plan {
            Plan::Integer => self.set(Cell::Integer(value)),
            Plan::Number => self.set(Cell::Float(value as f64)),
            _ => Err(E::invalid_type(Unexpected::Signed(value), &self)),
        }
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        match i64::try_from(value) {
            Ok(value) => self.visit_i64(value),
            Err(_) => self.visit_f64(value as f64),
        }
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        match self.plan {
            Plan::Number => self.set(Cell::Float(value)),
            // A larger number may have been rounded.
            Plan::Integer if value.fract() == 0.0 && value.abs() < (1_u64 << 53) as f64 => {
                self.set(Cell::Integer(value as i64))
            }
            _ => Err(E::invalid_type(Unexpected::Float(value), &self)),
        }
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        let number = match self.plan {
            Plan::String => return self.row.set_bytes(self.at, text.as_bytes()).map_err(E::custom),
            Plan::Date => Date::parse(text, &Iso8601::DATE)
                .ok()
                .map(|date| (date - OffsetDateTime::UNIX_EPOCH.date()).whole_days()),
            Plan::DateTime => OffsetDateTime::parse(text, &Rfc3339)
                .ok()
                .map(|time| time.unix_timestamp_nanos().div_euclid(1_000) as i64),
            _ => None,
        };
        match number {
            Some(number) => self.set(Cell::Integer(number)),
            None => Err(E::invalid_type(Unexpected::Str(&text[..text.floor_char_boundary(100)]), &self)),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Plan::Array(plan) = self.plan else {
            return Err(de::Error::invalid_type(Unexpected::Seq, &self));
        };
        self.row.set(self.at, Cell::EMPTY_LIST);
        while items.next_element_seed(Item(Slot { plan, row: self.row, at: self.at }))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let plan = match self.plan {
            Plan::Object(object) => return self.object(object, map),
            Plan::Map(plan) => plan,
            _ => return Err(de::Error::invalid_type(Unexpected::Map, &self)),
        };
        self.row.set(self.at, Cell::EMPTY_LIST);
        while let Some(Key(name)) = map.next_key()? {
            let key = self
                .row
                .add_item(self.at)
                .and_then(|at| self.row.set_struct(at, 2))
                .map_err(de::Error::custom)?;
            self.row.set_bytes(key, name.as_bytes()).map_err(de::Error::custom)?;
            map.next_value_seed(Slot { plan, row: self.row, at: key + 1 })?;
        }
        Ok(())
    }
}

/// The next item of the list in a slot.
struct Item<'a>(Slot<'a>);

impl<'de> DeserializeSeed<'de> for Item<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        let at = self.0.row.add_item(self.0.at).map_err(de::Error::custom)?;
        Slot { at, ..self.0 }.deserialize(parser)
    }
}
