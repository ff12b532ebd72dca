//! Finds the column of each member of a record's schema, and adds the columns that are missing.
//!
//! No schema is refused, and no column is dropped. A member keeps its column if its type is the same or can be widened, and gets
//! another one otherwise. A column remembers the names and tags of its members, so that records of all versions can alternate.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::HashMap;
use ottla_schemas::rows::{Member, Shape};

use crate::format::metadata::Metadata;
use crate::format::schema::{Field, Primitive, Type};

/// The tag of the members that every record has, whose names start with [`OWN_PREFIX`].
pub(crate) const OWN_TAG: &str = "kafka:";
const OWN_PREFIX: &str = "_kafka_";
/// The names of Iceberg's metadata columns, which Spark cannot select as a table's own.
const RESERVED: [&str; 8] = [
    "_file",
    "_pos",
    "_partition",
    "_spec_id",
    "_deleted",
    "_row_id",
    "_last_updated_sequence_number",
    "_change_type",
];
const MAX_FIELDS: i32 = 5_000;
const MAX_NAME_BYTES: usize = 1 << 20;
const SOURCES_PROPERTY: &str = "ottla.column-sources";

/// For each field of a nested type, the index of its member and how that is bound in turn.
#[derive(Debug, Default)]
pub(crate) struct Binding(pub(super) Vec<Option<(usize, Binding)>>);

impl Binding {
    /// Returns the index of the member that fills a field.
    pub(crate) fn member(&self, field: usize) -> Option<usize> {
        self.0.get(field)?.as_ref().map(|(member, _)| *member)
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Columns {
    pub(crate) fields: Vec<Field>,
    sources: Sources,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Sources {
    last_id: i32,
    /// By field ID. A tag has the prefix `#`, and a name `.`.
    known: BTreeMap<i32, BTreeSet<String>>,
}

impl Columns {
    pub(crate) fn of(metadata: &Metadata) -> Result<Columns, serde_json::Error> {
        let known =
            serde_json::from_str(metadata.properties.get(SOURCES_PROPERTY).map_or("{}", String::as_str))?;
        Ok(Columns {
            fields: metadata.schema().fields.clone(),
            sources: Sources { last_id: metadata.last_column_id, known },
        })
    }

    pub(crate) fn store(&self, metadata: &mut Metadata) {
        if metadata.schema().fields != self.fields {
            metadata.set_columns(self.fields.clone(), self.sources.last_id);
        }
        metadata
            .properties
            .insert(SOURCES_PROPERTY.to_owned(), serde_json::json!(self.sources.known).to_string());
    }

    /// Binds the members of a record. After an error, the columns must not be used.
    pub(crate) fn bind(&mut self, members: &[Member]) -> Result<Binding, String> {
        let binding = self.sources.bind_struct(&mut self.fields, members);
        let name_bytes: usize = self.sources.known.values().flatten().map(String::len).sum();
        match self.sources.last_id <= MAX_FIELDS && name_bytes <= MAX_NAME_BYTES {
            true => Ok(binding),
            false => Err(format!(
                "its schema would give the table more than {MAX_FIELDS} columns, or more than 1 MiB of names"
            )),
        }
    }
}

fn primitive(shape: &Shape) -> Option<Primitive> {
    Some(match shape {
        Shape::Boolean => Primitive::Boolean,
        Shape::Int => Primitive::Int,
        Shape::Long => Primitive::Long,
        Shape::Float => Primitive::Float,
        Shape::Double => Primitive::Double,
        Shape::Decimal(precision, scale) => Primitive::Decimal(*precision, *scale),
        Shape::Date => Primitive::Date,
        Shape::Timestamp => Primitive::Timestamptz,
        Shape::LocalTimestamp => Primitive::Timestamp,
        Shape::String => Primitive::String,
        Shape::Bytes => Primitive::Binary,
        Shape::Struct(_) | Shape::List(_) | Shape::Map(_) => return None,
    })
}

fn can_hold(ty: &Type, shape: &Shape) -> bool {
    match (ty, shape) {
        (Type::Struct(_), Shape::Struct(_)) => true,
        (Type::List(element), Shape::List(item)) => can_hold(&element.ty, item),
        // The type of a key cannot change.
        (Type::Map(fields), Shape::Map(entry)) => {
            primitive(&entry[0]).map(Type::Primitive).as_ref() == Some(&fields[0].ty)
                && can_hold(&fields[1].ty, &entry[1])
        }
        (Type::Primitive(known), shape) => primitive(shape).and_then(|new| known.widest(new)).is_some(),
        _ => false,
    }
}

fn is_own(member: &Member) -> bool {
    member.tag.as_ref().is_some_and(|tag| tag.starts_with(OWN_TAG))
}

/// Returns a name that every reader can select. Some ignore case, and a dot separates nested names.
fn free_name(member: &Member, word: &str, taken: &mut BTreeSet<String>) -> String {
    let mut base = member.name.replace(|it: char| it == '.' || it.is_control(), "_");
    let lower = base.to_lowercase();
    if base.is_empty() || (!is_own(member) && (lower.starts_with(OWN_PREFIX) || RESERVED.contains(&&*lower)))
    {
        base.insert_str(0, "value");
    }
    let mut names = [base.clone(), format!("{base}_{word}")]
        .into_iter()
        .chain((2..).map(|number| format!("{base}_{word}_{number}")));
    names.find(|name| taken.insert(name.to_lowercase())).unwrap_or_default()
}

impl Sources {
    fn next_id(&mut self) -> i32 {
        self.last_id += 1;
        self.last_id
    }

    /// Returns a type that can hold a shape, once it has been bound to it.
    fn empty_type(&mut self, shape: &Shape) -> Type {
        match shape {
            Shape::List(item) => Type::list(self.next_id(), self.empty_type(item)),
            Shape::Map(entry) => Type::map(
                (self.next_id(), self.empty_type(&entry[0])),
                (self.next_id(), self.empty_type(&entry[1])),
            ),
            shape => primitive(shape).map_or(Type::Struct(Vec::new()), Type::Primitive),
        }
    }

    fn bind(&mut self, ty: &mut Type, shape: &Shape) -> Binding {
        match (ty, shape) {
            (Type::Struct(fields), Shape::Struct(members)) => self.bind_struct(fields, members),
            (Type::List(element), Shape::List(item)) => {
                Binding(vec![Some((0, self.bind(&mut element.ty, item)))])
            }
            (Type::Map(fields), Shape::Map(entry)) => {
                Binding((0..2).map(|at| Some((at, self.bind(&mut fields[at].ty, &entry[at])))).collect())
            }
            (Type::Primitive(known), shape) => {
                *known = primitive(shape).and_then(|new| known.widest(new)).unwrap_or(*known);
                Binding::default()
            }
            _ => unreachable!("TABLE-6 a member is bound to a field that can hold it"),
        }
    }

    /// Returns the index of each member's field. A tag counts first, then the name, and then an alias.
    fn find(&self, fields: &[Field], members: &[Member]) -> Vec<Option<usize>> {
        let mut by_source: HashMap<&str, Vec<usize>> = HashMap::default();
        for (index, field) in fields.iter().enumerate() {
            self.known
                .get(&field.id)
                .into_iter()
                .flatten()
                .for_each(|source| by_source.entry(source).or_default().push(index));
        }
        let passes: [fn(&Member) -> Vec<String>; 3] = [
            |member| member.tag.iter().map(|tag| format!("#{tag}")).collect(),
            |member| vec![format!(".{}", member.name)],
            |member| member.aliases.iter().map(|alias| format!(".{alias}")).collect(),
        ];
        let (mut found, mut is_taken) = (vec![None; members.len()], vec![false; fields.len()]);
        for (pass, sources) in passes.into_iter().enumerate() {
            for (member, found) in members
                .iter()
                .zip(&mut found)
                .filter(|(it, found)| found.is_none() && (pass == 0 || !is_own(it)))
            {
                let sources = sources(member);
                let mut candidates =
                    sources.iter().filter_map(|source| by_source.get(&**source)).flatten().copied();
                *found =
                    candidates.find(|index| !is_taken[*index] && can_hold(&fields[*index].ty, &member.shape));
                found.inspect(|index| is_taken[*index] = true);
            }
        }
        found
    }

    fn bind_struct(&mut self, fields: &mut Vec<Field>, members: &[Member]) -> Binding {
        let found = self.find(fields, members);
        let mut names: BTreeSet<String> = fields.iter().map(|field| field.name.to_lowercase()).collect();
        let mut bound = BTreeMap::new();
        for (at, (member, found)) in members.iter().zip(found).enumerate() {
            let index = found.unwrap_or_else(|| {
                fields.push(Field::new(self.next_id(), "", false, self.empty_type(&member.shape)));
                fields.len() - 1
            });
            let field = &mut fields[index];
            let known = self.known.entry(field.id).or_default();
            known.extend(member.tag.iter().map(|tag| format!("#{tag}")));
            // A name that the column has not had yet renames it.
            if (!is_own(member) && known.insert(format!(".{}", member.name))) || found.is_none() {
                names.remove(&field.name.to_lowercase());
                field.name = free_name(member, field.ty.word(), &mut names);
            }
            if found.is_none() {
                known.extend(member.aliases.iter().map(|alias| format!(".{alias}")));
            }
            bound.insert(index, (at, self.bind(&mut field.ty, &member.shape)));
        }
        Binding((0..fields.len()).map(|index| bound.remove(&index)).collect())
    }
}
