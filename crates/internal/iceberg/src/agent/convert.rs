//! Turns a record into a row, with the schema that it names.

use std::sync::{Arc, LazyLock};

use foldhash::HashMap;
use ottla_admin::registry::{Framed, Part, RegistryClient, RegistryError, SchemaId};
use ottla_records::Record;
use ottla_schemas::rows::{Cell, Member, Row, RowDecoder, Shape};
use ottla_schemas::{Format, Schema};
use ottla_tables::Kind;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::columns::OWN_TAG;
use crate::error::{Error, Result};
use crate::table::Source;

/// The number of members that every row begins with.
const OWN: usize = 5;
pub(super) const TIMESTAMP_COLUMN: &str = "_kafka_timestamp";
/// The start of the names of the columns for a value without a schema.
pub(super) const RAW_COLUMNS: &str = "_kafka_value";
/// The end of the year 9999. Some readers fail on a later time.
const MAX_TIMESTAMP_MS: i64 = 253_402_300_799_999;
/// The cache is emptied when its schemas have this size. Each entry counts as a kilobyte more.
const MAX_CACHE_BYTES: usize = 4 << 20;
const NO_ENVELOPE: &str = "it is not a change event of Debezium";

fn own(name: &str, shape: Shape) -> Member {
    let mut member = Member::new(format!("_kafka_{name}"), shape);
    member.tag = Some(format!("{OWN_TAG}{name}"));
    member
}

fn source(members: impl IntoIterator<Item = Member>) -> Arc<Source> {
    let header = Shape::Struct(vec![Member::new("key", Shape::String), Member::new("value", Shape::Bytes)]);
    let first: [Member; OWN] = [
        own("partition", Shape::Int),
        own("offset", Shape::Long),
        own("timestamp", Shape::Timestamp),
        own("key", Shape::Bytes),
        own("headers", Shape::List(header.into())),
    ];
    Source::new(first.into_iter().chain(members).collect())
}

/// The sources of records without a value, with text, with other bytes, and of dead letters.
pub(super) static BARE: LazyLock<Arc<Source>> = LazyLock::new(|| source([]));
static TEXT: LazyLock<Arc<Source>> = LazyLock::new(|| source([own("value", Shape::String)]));
static BYTES: LazyLock<Arc<Source>> = LazyLock::new(|| source([own("value_bytes", Shape::Bytes)]));
pub(super) static DEAD: LazyLock<Arc<Source>> =
    LazyLock::new(|| source([own("value_bytes", Shape::Bytes), own("error", Shape::String)]));

/// What a record does to its table.
pub(super) enum Converted {
    /// It adds [`Converter::row`].
    Row(Arc<Source>),
    /// It deletes its key's row.
    Delete,
    /// It cannot be converted, for this reason.
    Dead(String),
}

struct Codec {
    decoder: RowDecoder,
    source: Arc<Source>,
    /// For Debezium's envelope: the indexes of `after` and `op`, and the source with the members of `after`.
    envelope: Option<(usize, usize, Arc<Source>)>,
}

impl Codec {
    fn new(schema: Arc<Schema>, message: usize) -> Codec {
        let decoder = RowDecoder::new(schema, message);
        let members = match decoder.shape() {
            Shape::Struct(members) => members.clone(),
            other => vec![Member::new("value", other.clone())],
        };
        let index = |name| members.iter().position(|member| member.name == name);
        let envelope = match ["after", "op", "before", "source"].map(index) {
            [Some(after), Some(op), Some(_), Some(_)] => match &members[after].shape {
                Shape::Struct(row) => Some((after, op, source(row.clone()))),
                _ => None,
            },
            _ => None,
        };
        Codec { decoder, source: source(members), envelope }
    }
}

/// What the registry has for an ID.
#[derive(Clone)]
enum Known {
    Schema(Arc<Schema>),
    /// No schema of this topic. The bytes may only look like an ID.
    Foreign,
    Invalid(String),
}

/// What the registry has for the subject `TOPIC-value`.
#[derive(Clone, Copy)]
enum Subject {
    Missing,
    /// With the ID of its latest version, if that is a JSON Schema. It applies to values that name no schema.
    Present(Option<i32>),
}

pub(super) struct Converter {
    subject_name: String,
    registry: Option<RegistryClient>,
    subject: Option<Subject>,
    schemas: HashMap<SchemaId, Known>,
    codecs: HashMap<(SchemaId, usize), Codec>,
    cache_bytes: usize,
    pub(super) row: Row,
}

/// Fills the first members of a row, and returns the position of the others. The position after those is free.
fn begin_row(
    row: &mut Row,
    source: &Source,
    partition: i32,
    record: &Record<'_>,
    has_headers: bool,
) -> Result<usize, String> {
    let first = row.set_struct(0, source.members.len() + 1)?;
    row.set(first, Cell::Integer(partition.into()));
    row.set(first + 1, Cell::Integer(record.offset));
    if (0..=MAX_TIMESTAMP_MS).contains(&record.timestamp) {
        row.set(first + 2, Cell::Integer(record.timestamp * 1_000));
    }
    record.key.map_or(Ok(()), |key| row.set_bytes(first + 3, key))?;
    row.set(first + 4, if has_headers { Cell::EMPTY_LIST } else { Cell::Null });
    for header in record.headers.iter().filter(|_| has_headers) {
        let key = row.add_item(first + 4).and_then(|item| row.set_struct(item, 2))?;
        row.set_bytes(key, String::from_utf8_lossy(header.key).as_bytes())?;
        header.value.map_or(Ok(()), |value| row.set_bytes(key + 1, value))?;
    }
    Ok(first + OWN)
}

fn record_bytes(record: &Record<'_>) -> usize {
    record.size_in_bytes.max(record.value.map_or(0, <[u8]>::len))
}

/// Returns the `after` of an envelope that Kafka Connect's `JsonConverter` has written, or `None` for a deletion.
fn json_after(value: &[u8]) -> Result<Option<&str>, String> {
    #[derive(Deserialize)]
    struct Envelope<'a> {
        #[serde(borrow)]
        payload: Option<Box<Envelope<'a>>>,
        after: Option<&'a RawValue>,
        op: Option<String>,
        source: Option<IgnoredAny>,
    }
    let outer: Envelope<'_> = serde_json::from_slice(value).map_err(|_| NO_ENVELOPE)?;
    let envelope = outer.payload.as_deref().filter(|_| outer.op.is_none()).unwrap_or(&outer);
    let op = envelope.op.as_ref().filter(|_| envelope.source.is_some()).ok_or(NO_ENVELOPE)?;
    match has_row(op.as_bytes())? {
        true => Ok(Some(envelope.after.ok_or(NO_ENVELOPE)?.get())),
        false => Ok(None),
    }
}

/// Returns whether one of Debezium's operations leaves a row.
fn has_row(op: &[u8]) -> Result<bool, String> {
    match op {
        b"c" | b"r" | b"u" => Ok(true),
        b"d" => Ok(false),
        _ => Err("its operation is none of c, r, u and d".to_owned()),
    }
}

impl Converter {
    pub(super) fn new(topic: &str, registry: Option<RegistryClient>) -> Converter {
        Converter {
            subject_name: Part::Value.subject(topic),
            registry,
            subject: None,
            schemas: HashMap::default(),
            codecs: HashMap::default(),
            cache_bytes: 0,
            row: Row::default(),
        }
    }

    /// Forgets what may change in the registry, and frees the memory of the last row.
    pub(super) fn end_round(&mut self) {
        self.subject = None;
        self.schemas.retain(|_, known| matches!(known, Known::Schema(_)));
        self.row = Row::default();
    }

    /// Fails only if the registry is unavailable.
    pub(super) async fn convert(
        &mut self,
        partition: i32,
        record: &Record<'_>,
        kind: Kind,
    ) -> Result<Converted> {
        if kind != Kind::Append && record.key.is_none() {
            return Ok(Converted::Dead(
                "it has no key, which a table with one row for each key needs".to_owned(),
            ));
        }
        self.row.reset(record_bytes(record));
        let converted = match (record.value, Framed::of(record, Part::Value)) {
            (None, _) if kind != Kind::Append => Ok(Converted::Delete),
            (None, _) => {
                begin_row(&mut self.row, &BARE, partition, record, true).map(|_| Converted::Row(BARE.clone()))
            }
            (Some(value), Some(framed)) => match self.schema(framed.id).await? {
                Known::Schema(schema) => {
                    self.decode((framed.id, &schema), &framed.payload(&schema), (partition, record), kind)
                }
                Known::Invalid(why) => Err(why),
                Known::Foreign if matches!(self.subject().await?, Subject::Missing) => {
                    self.keep_raw(value, (partition, record), kind)
                }
                Known::Foreign => Err(format!(
                    "schema {} is not registered for the subject {}",
                    framed.id, self.subject_name
                )),
            },
            (Some(value), None) => match self.plain_schema().await? {
                Some((id, Known::Schema(schema))) => self.decode(
                    (id, &schema),
                    value.strip_prefix(b"\xef\xbb\xbf").unwrap_or(value),
                    (partition, record),
                    kind,
                ),
                _ => self.keep_raw(value, (partition, record), kind),
            },
        };
        Ok(converted.unwrap_or_else(Converted::Dead))
    }

    /// Makes [`Converter::row`] a row of [`DEAD`].
    pub(super) fn dead_letter(
        &mut self,
        partition: i32,
        record: &Record<'_>,
        why: &str,
    ) -> Result<(), String> {
        let mut fill = |has_headers| {
            self.row.reset(record_bytes(record));
            let at = begin_row(&mut self.row, &DEAD, partition, record, has_headers)?;
            record.value.map_or(Ok(()), |value| self.row.set_bytes(at, value))?;
            self.row.set_bytes(at + 1, &why.as_bytes()[..why.floor_char_boundary(1_024)])
        };
        // The headers may be what is too large.
        fill(true).or_else(|_| fill(false))
    }

    fn keep_raw(
        &mut self,
        mut value: &[u8],
        (partition, record): (i32, &Record<'_>),
        kind: Kind,
    ) -> Result<Converted, String> {
        if kind == Kind::Debezium {
            let Some(after) = json_after(value)? else { return Ok(Converted::Delete) };
            value = after.as_bytes();
        }
        let source = if str::from_utf8(value).is_ok() { &*TEXT } else { &*BYTES };
        let at = begin_row(&mut self.row, source, partition, record, true)?;
        self.row.set_bytes(at, value).map(|()| Converted::Row(source.clone()))
    }

    fn decode(
        &mut self,
        (id, schema): (SchemaId, &Arc<Schema>),
        payload: &[u8],
        (partition, record): (i32, &Record<'_>),
        kind: Kind,
    ) -> Result<Converted, String> {
        let failed = |why| format!("it does not match {} schema {id}: {why}", schema.format());
        let (message, payload) = schema.split_message(payload).map_err(failed)?;
        let Converter { codecs, row, cache_bytes, .. } = self;
        let codec = codecs.entry((id, message)).or_insert_with(|| {
            let codec = Codec::new(schema.clone(), message);
            *cache_bytes += 128 * codec.source.members.len();
            codec
        });
        let envelope =
            if kind == Kind::Debezium { Some(codec.envelope.as_ref().ok_or(NO_ENVELOPE)?) } else { None };
        let source = envelope.map_or(&codec.source, |(.., source)| source);
        let (at, members) = (begin_row(row, source, partition, record, true)?, source.members.len() - OWN);
        let is_struct = matches!(codec.decoder.shape(), Shape::Struct(_));
        codec.decoder.decode(payload, row, if is_struct { at + members } else { at }).map_err(failed)?;
        let mut value = row.get(at + members);
        if let Some((after, op, _)) = envelope {
            let Cell::Struct(first) = value else { return Err(NO_ENVELOPE.to_owned()) };
            value = row.get(first as usize + after);
            match has_row(row.bytes(row.get(first as usize + op)))? {
                false => return Ok(Converted::Delete),
                true if value == Cell::Null => return Err(NO_ENVELOPE.to_owned()),
                true => {}
            }
        }
        if let Cell::Struct(first) = value {
            (0..members).for_each(|index| row.set(at + index, row.get(first as usize + index)));
        }
        Ok(Converted::Row(source.clone()))
    }

    async fn subject(&mut self) -> Result<Subject> {
        let (None, Some(registry)) = (self.subject, &self.registry) else {
            return Ok(self.subject.unwrap_or(Subject::Missing));
        };
        Ok(*self.subject.insert(match Box::pin(registry.version(&self.subject_name, None)).await {
            Ok(latest) => Subject::Present((latest.source.format == Format::Json).then_some(latest.id)),
            Err(error) if error.is_not_found() => Subject::Missing,
            Err(error) => return Err(unavailable(&error)),
        }))
    }

    async fn plain_schema(&mut self) -> Result<Option<(SchemaId, Known)>> {
        let Subject::Present(Some(id)) = self.subject().await? else { return Ok(None) };
        Ok(Some((id.into(), self.schema(id.into()).await?)))
    }

    async fn schema(&mut self, id: SchemaId) -> Result<Known> {
        if self.cache_bytes > MAX_CACHE_BYTES {
            self.schemas.clear();
            self.codecs.clear();
            self.cache_bytes = 0;
        }
        if let Some(known) = self.schemas.get(&id) {
            return Ok(known.clone());
        }
        let (known, bytes) = match Box::pin(self.load(id)).await {
            Ok(loaded) => loaded,
            Err(error) if error.is_not_found() => (Known::Foreign, 0),
            Err(RegistryError::InvalidReferences(why)) => (Known::Invalid(why), 0),
            Err(error) => return Err(unavailable(&error)),
        };
        // The limit must leave room for the largest schema.
        self.cache_bytes += 1_024 + bytes.min(MAX_CACHE_BYTES / 8);
        Ok(self.schemas.entry(id).or_insert(known).clone())
    }

    /// A schema of another topic's subject is not used. Its names would become columns that this topic's readers may not see.
    async fn load(&self, id: SchemaId) -> Result<(Known, usize), RegistryError> {
        let Some(registry) = &self.registry else { return Ok((Known::Foreign, 0)) };
        let own_prefix = self.subject_name.strip_suffix("value").unwrap_or_default();
        let subject = match id {
            SchemaId::Number(number) => {
                // A subject is a record's name, which has no dash, or `value` or such a name after the topic's.
                let is_usable = |subject: &String| {
                    let name = subject.rsplit(':').next().unwrap_or_default();
                    !name.strip_prefix(own_prefix).unwrap_or(name).contains('-')
                };
                registry.subjects_of(number).await?.into_iter().find(is_usable)
            }
            guid => registry
                .ids_of(&self.subject_name)
                .await?
                .iter()
                .find(|(_, it)| *it == Some(guid))
                .map(|_| self.subject_name.clone()),
        };
        let Some(subject) = subject else { return Ok((Known::Foreign, 0)) };
        let source = registry.schema(id).await?;
        let (imports, bytes) = registry.imports(&source, Some(&subject)).await?;
        Ok(match Schema::parse(source.format, &source.schema, &imports) {
            Ok(schema) => (Known::Schema(schema.into()), bytes),
            Err(why) => (Known::Invalid(format!("schema {id} is invalid: {why}")), 0),
        })
    }
}

fn unavailable(error: &RegistryError) -> Error {
    Error(format!("failed to load a schema from the registry: {error}"))
}
