//! The keys and values of `_schemas`, as `docs/formats/schemas-topic.md` describes them.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::annotations::{Annotations, Metadata, RuleSet, or_default};
use crate::content::{Content, Reference};
use crate::name::{self, DEFAULT_CONTEXT, MARK_SUBJECT, Place};
use crate::response::to_json;

/// The tenant of every context. Only Confluent Cloud has others.
const TENANT: &str = "default";

/// Follows the value of a schema that [is complete](Content::is_complete). Unlike a member, it disturbs no other registry.
const COMPLETE_MARK: u8 = b' ';

/// A record of `_schemas`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The key.
    pub key: Vec<u8>,
    /// `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

/// The members of a JSON object.
pub(crate) type Members = Map<String, Value>;

/// The two settings of a scope.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Setting {
    Config,
    Mode,
}

/// The meaning of a key. Registries spell the same key in different ways.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Key {
    Schema(Place),
    /// With its scope.
    Setting(Setting, String),
    Context(String),
    /// The highest ID of this context.
    Mark(String),
    DeleteSubject(String),
    ClearSubject(String),
}

/// A string that is borrowed unless it has escapes.
#[derive(Default, Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl Key {
    /// Returns a key with Redpanda's `seq`, or `None` for a type of key that does not affect the state.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Option<(Key, Option<i64>)>, String> {
        #[derive(Deserialize)]
        struct Read<'a> {
            #[serde(borrow)]
            keytype: Text<'a>,
            #[serde(borrow)]
            subject: Option<Text<'a>>,
            context: Option<String>,
            version: Option<i32>,
            seq: Option<i64>,
        }
        let read: Read = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let subject = read.subject.unwrap_or_default().0;
        let subject = name::qualify(DEFAULT_CONTEXT, &subject);
        let key = match &*read.keytype.0 {
            "SCHEMA" => Key::Schema(Place::new(&subject, read.version.ok_or("it has no version")?)),
            "CONFIG" => match name::split(&subject) {
                (context, MARK_SUBJECT) => Key::Mark(context.to_owned()),
                _ => Key::Setting(Setting::Config, subject.into_owned()),
            },
            "MODE" => Key::Setting(Setting::Mode, subject.into_owned()),
            "CONTEXT" => Key::Context(read.context.ok_or("it has no context")?),
            "DELETE_SUBJECT" => Key::DeleteSubject(subject.into_owned()),
            "CLEAR_SUBJECT" => Key::ClearSubject(subject.into_owned()),
            _ => return Ok(None),
        };
        Ok(Some((key, read.seq)))
    }

    /// The key as Confluent's registry spells it.
    pub(crate) fn bytes(&self) -> Vec<u8> {
        #[derive(Default, Serialize)]
        struct Written<'a> {
            keytype: &'a str,
            #[serde(skip_serializing_if = "str::is_empty")]
            tenant: &'a str,
            #[serde(skip_serializing_if = "str::is_empty")]
            context: &'a str,
            #[serde(skip_serializing_if = "str::is_empty")]
            subject: &'a str,
            #[serde(skip_serializing_if = "Option::is_none")]
            version: Option<i32>,
            magic: u8,
        }
        let of = |keytype: &str, subject: &str| to_json(&Written { keytype, subject, ..Written::default() });
        match self {
            Key::Schema(Place { subject, version }) => to_json(&Written {
                keytype: "SCHEMA",
                subject,
                version: Some(*version),
                magic: 1,
                ..Written::default()
            }),
            Key::Setting(Setting::Config, scope) => of("CONFIG", scope),
            Key::Setting(Setting::Mode, scope) => of("MODE", scope),
            Key::Context(context) => {
                to_json(&Written { keytype: "CONTEXT", tenant: TENANT, context, ..Written::default() })
            }
            Key::Mark(context) => of("CONFIG", &name::qualify(context, MARK_SUBJECT)),
            Key::DeleteSubject(subject) => of("DELETE_SUBJECT", subject),
            Key::ClearSubject(scope) => of("CLEAR_SUBJECT", scope),
        }
    }

    fn with(&self, value: &impl Serialize) -> Record {
        Record { key: self.bytes(), value: Some(to_json(value)) }
    }
}

/// The value of a SCHEMA record. The key decides its subject and version.
pub(crate) struct SchemaValue {
    pub(crate) id: i32,
    pub(crate) content: Content,
    pub(crate) is_deleted: bool,
    pub(crate) unknown: Option<Box<Members>>,
}

impl SchemaValue {
    pub(crate) fn parse(bytes: &[u8]) -> Result<SchemaValue, String> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Read<'a> {
            #[serde(rename = "subject")]
            _subject: Option<serde::de::IgnoredAny>,
            #[serde(rename = "version")]
            _version: Option<serde::de::IgnoredAny>,
            id: i32,
            #[serde(borrow)]
            schema_type: Option<Text<'a>>,
            #[serde(default, deserialize_with = "or_default")]
            references: Vec<Reference>,
            metadata: Option<Box<Metadata>>,
            rule_set: Option<Box<RuleSet>>,
            schema: Box<str>,
            deleted: Option<bool>,
            #[serde(flatten)]
            unknown: Members,
        }
        let read: Read = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let annotations = Annotations { metadata: read.metadata, rule_set: read.rule_set };
        Ok(SchemaValue {
            id: read.id,
            content: Content::new(
                &read.schema_type.unwrap_or_default().0,
                read.schema,
                read.references,
                annotations,
            )
            .marked_complete(bytes.ends_with(&[b'}', COMPLETE_MARK])),
            is_deleted: read.deleted == Some(true),
            unknown: (!read.unknown.is_empty()).then(|| Box::new(read.unknown)),
        })
    }
}

/// Finds the ID in a value that may be cut off or otherwise unreadable. Quotes inside the text of a schema are
/// escaped, so they do not match.
pub(crate) fn find_id(value: &[u8]) -> Option<i32> {
    String::from_utf8_lossy(value).split("\"id\"").skip(1).find_map(|rest| {
        let rest = rest.trim_start().strip_prefix(':')?.trim_start().trim_start_matches('"');
        rest.split(|next: char| !next.is_ascii_digit()).next()?.parse().ok()
    })
}

/// Reads the number in the value of a mark.
pub(crate) fn parse_mark(value: &Members) -> Option<i32> {
    value.get("subject")?.as_str()?.rsplit_once('=')?.1.parse().ok()
}

impl Record {
    pub(crate) fn schema(
        place: &Place,
        id: i32,
        content: &Content,
        deleted: bool,
        unknown: Option<&Members>,
    ) -> Record {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct Written<'a> {
            subject: &'a str,
            version: i32,
            id: i32,
            schema_type: &'a str,
            #[serde(skip_serializing_if = "<[_]>::is_empty")]
            references: &'a [Reference],
            #[serde(skip_serializing_if = "Option::is_none")]
            metadata: Option<&'a Metadata>,
            #[serde(skip_serializing_if = "Option::is_none")]
            rule_set: Option<&'a RuleSet>,
            schema: &'a str,
            deleted: bool,
            #[serde(flatten)]
            unknown: Option<&'a Members>,
        }
        let mut record = Key::Schema(place.clone()).with(&Written {
            subject: &place.subject,
            version: place.version,
            id,
            schema_type: &content.schema_type,
            references: &content.references,
            metadata: content.annotations.metadata.as_deref(),
            rule_set: content.annotations.rule_set.as_deref(),
            schema: &content.text,
            deleted,
            unknown,
        });
        if let Some(value) = record.value.as_mut().filter(|_| content.is_complete) {
            value.push(COMPLETE_MARK);
        }
        record
    }

    pub(crate) fn setting(setting: Setting, scope: &str, members: &Members) -> Record {
        #[derive(Serialize)]
        struct Written<'a> {
            #[serde(skip_serializing_if = "str::is_empty")]
            subject: &'a str,
            #[serde(flatten)]
            members: &'a Members,
        }
        Key::Setting(setting, scope.to_owned()).with(&Written { subject: scope, members })
    }

    pub(crate) fn context(context: &str) -> Record {
        Key::Context(context.to_owned()).with(&serde_json::json!({ "tenant": TENANT, "context": context }))
    }

    pub(crate) fn delete_subject(subject: &str, version: i32) -> Record {
        Key::DeleteSubject(subject.to_owned())
            .with(&serde_json::json!({ "subject": subject, "version": version }))
    }

    /// The number is part of `subject`, which registries take from the key. So the value needs no member that they do
    /// not know.
    pub(crate) fn mark(context: &str, id: i32) -> Record {
        let subject = format!("{}={id}", name::qualify(context, MARK_SUBJECT));
        Key::Mark(context.to_owned())
            .with(&serde_json::json!({ "subject": subject, "compatibilityLevel": "NONE" }))
    }

    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Vec::len)
    }
}
