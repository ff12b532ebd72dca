//! Parses an Avro schema. It refuses only what leaves the encoding undefined; `check` has the rules for new schemas.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::logical::{Decimal, Time};
use super::text::parse_text;
use super::{Field, Notes, Schema, Type, qualified, split};
use crate::limits::MAX_NAME_BYTES;
use crate::schema::Import;

type Object = Map<String, Value>;

/// The attributes that are not properties. Like Avro's own parser, this one drops them where they have no meaning.
const OF_TYPES: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", "items", "values"];
const OF_FIELDS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

impl Schema {
    pub(crate) fn parse(text: &str, imports: &[Import]) -> Result<Schema, String> {
        let mut schema = Schema::default();
        for Import { name, text } in imports {
            schema.add_text(text).map_err(|why| format!("in its reference {name}: {why}"))?;
        }
        schema.first_own = schema.types.len();
        schema.flaw = None;
        schema.leniency = None;
        schema.root = schema.add_text(text)?;
        schema.merge_definitions();
        schema.lay_out();
        Ok(schema)
    }

    fn add_text(&mut self, text: &str) -> Result<usize, String> {
        let (json, is_strict) = parse_text(text)?;
        if !is_strict {
            self.leniency = Some("its text is not strict JSON; it may have a comment".to_owned());
        }
        let start = self.types.len();
        let mut parser = Parser { schema: self, later_names: Vec::new() };
        let root = parser.add_json(&json, "")?;
        let mut targets = HashMap::new();
        for LaterName { placeholder, name, namespace } in parser.later_names {
            let target = self.names.get(&qualified(name, namespace));
            let undefined = || format!("the type {name} is not defined; define it, or add a reference");
            targets.insert(placeholder, *target.ok_or_else(undefined)?);
            self.leniency.get_or_insert_with(|| format!("the type {name} is used before its definition"));
        }
        self.uses_later_names = !targets.is_empty();
        self.redirect(start, &targets);
        Ok(root)
    }
}

/// Adds the types of one text to a schema.
struct Parser<'a, 's> {
    schema: &'s mut Schema,
    later_names: Vec<LaterName<'a>>,
}

/// A use of a name that is not defined yet. It is looked up again at the end of the text.
struct LaterName<'a> {
    /// The type that stands in for it until then.
    placeholder: usize,
    name: &'a str,
    namespace: &'a str,
}

impl<'a> Parser<'a, '_> {
    fn add(&mut self, ty: Type, notes: Notes) -> usize {
        self.schema.types.push(ty);
        self.schema.notes.push(notes);
        self.schema.types.len() - 1
    }

    fn add_json(&mut self, json: &'a Value, namespace: &'a str) -> Result<usize, String> {
        match json {
            Value::String(name) => Ok(self.by_name(name, &Map::new(), namespace)),
            Value::Array(branches) => {
                let mut indexes = Vec::with_capacity(branches.len());
                for branch in branches {
                    indexes.push(self.add_json(branch, namespace)?);
                }
                if indexes.iter().any(|branch| matches!(self.schema.types[*branch], Type::Union(_))) {
                    return Err("a union directly contains another union".to_owned());
                }
                Ok(self.add(Type::Union(indexes), Notes::default()))
            }
            Value::Object(object) => match required(object, "type")? {
                Value::String(kind) => self.complex(kind, object, namespace),
                nested => {
                    self.schema.flaw.get_or_insert_with(|| {
                        "the \"type\" of a type must be a string; remove the object around the inner type"
                            .to_owned()
                    });
                    self.add_json(nested, namespace)
                }
            },
            other => Err(format!("{other} is not a type")),
        }
    }

    fn by_name(&mut self, name: &'a str, object: &Object, namespace: &'a str) -> usize {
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
                let names = &self.schema.names;
                if let Some(found) = names.get(&qualified(name, namespace)).or_else(|| names.get(name)) {
                    return *found;
                }
                self.later_names.push(LaterName { placeholder: self.schema.types.len(), name, namespace });
                Type::Null
            }
        };
        self.add(ty, properties(object, &OF_TYPES))
    }

    fn complex(&mut self, kind: &'a str, object: &'a Object, namespace: &'a str) -> Result<usize, String> {
        let ty = match kind {
            "array" => Type::Array(self.add_json(required(object, "items")?, namespace)?),
            "map" => Type::Map(self.add_json(required(object, "values")?, namespace)?),
            "record" | "error" | "enum" | "fixed" => return self.define(kind, object, namespace),
            name => return Ok(self.by_name(name, object, namespace)),
        };
        Ok(self.add(ty, properties(object, &OF_TYPES)))
    }

    fn define(&mut self, kind: &'a str, object: &'a Object, namespace: &'a str) -> Result<usize, String> {
        let written = name_of(object)?;
        let namespace = object.get("namespace").and_then(Value::as_str).unwrap_or(namespace);
        let (name, namespace) = (qualified(written, namespace), split(written, namespace).0);
        if name.len() > MAX_NAME_BYTES {
            return Err(format!("a type's name is longer than {MAX_NAME_BYTES} bytes"));
        }
        let mut notes = self.named_notes(object, &OF_TYPES, Some(namespace));
        notes.is_error = kind == "error";
        if kind == "enum" {
            notes.properties.retain(|(key, _)| key != "default");
            notes.choice = object.get("default").and_then(Value::as_str).map(str::to_owned);
        }
        // The name is defined before the fields, which may refer to it.
        let index = self.add(Type::Null, notes);
        self.schema.names.insert(name.clone(), index);
        let list =
            |key| required(object, key)?.as_array().ok_or_else(|| format!("\"{key}\" is not an array"));
        self.schema.types[index] = match kind {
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
                let mut fields = Vec::new();
                for field in list("fields")? {
                    fields.push(self.field(field, namespace)?);
                }
                Type::Record { name, fields, layout: Vec::new() }
            }
        };
        Ok(index)
    }

    fn field(&mut self, field: &'a Value, namespace: &'a str) -> Result<Field, String> {
        let field = field.as_object().ok_or("a field is not an object")?;
        let name = name_of(field)?.to_owned();
        let ty = self.add_json(required(field, "type")?, namespace)?;
        let mut notes = self.named_notes(field, &OF_FIELDS, None);
        let order = field.get("order").and_then(Value::as_str).map(str::to_ascii_lowercase);
        notes.choice = order.filter(|order| order != "ascending");
        Ok(Field { name, ty, default: field.get("default").cloned(), notes })
    }

    /// `namespace` is that of a type; a field has none.
    fn named_notes(&mut self, object: &Object, reserved: &[&str], namespace: Option<&str>) -> Notes {
        let aliases = match object.get("aliases") {
            None | Some(Value::Null) => &[][..],
            Some(Value::Array(aliases)) if aliases.iter().all(Value::is_string) => aliases,
            Some(_) => {
                self.schema.flaw.get_or_insert_with(|| {
                    format!("the aliases of {} must be an array of strings", object["name"])
                });
                &[]
            }
        };
        let aliases = aliases.iter().filter_map(Value::as_str).map(|alias| match alias.rsplit_once('.') {
            Some((own, simple)) if Some(own) == namespace => simple,
            _ => alias,
        });
        let mut seen = HashSet::new();
        Notes {
            doc: object.get("doc").and_then(Value::as_str).map(str::to_owned),
            aliases: aliases.filter(|alias| seen.insert(*alias)).map(str::to_owned).collect(),
            ..properties(object, reserved)
        }
    }
}

fn properties(object: &Object, reserved: &[&str]) -> Notes {
    let own = object.iter().filter(|(key, _)| !reserved.contains(&key.as_str()));
    Notes { properties: own.map(|(key, value)| (key.clone(), value.clone())).collect(), ..Notes::default() }
}

fn required<'a>(object: &'a Object, key: &str) -> Result<&'a Value, String> {
    object.get(key).ok_or_else(|| match object.get("name").and_then(Value::as_str) {
        Some(name) => format!("{name} has no \"{key}\""),
        None => format!("a type or field has no \"{key}\""),
    })
}

fn name_of(object: &Object) -> Result<&str, String> {
    let name = required(object, "name")?.as_str().filter(|name| name.len() <= MAX_NAME_BYTES);
    name.ok_or_else(|| format!("a name is not a string of at most {MAX_NAME_BYTES} bytes"))
}
