//! What an ID stands for: a text, its references, metadata and rules.

use std::borrow::Cow;
use std::sync::OnceLock;

use md5::{Digest, Md5};
use ottla_schemas::Format;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use crate::annotations::Annotations;
use crate::name::{self, Place};

pub(crate) const FORMATS: [(&str, Format); 3] =
    [("JSON", Format::Json), ("PROTOBUF", Format::Protobuf), ("AVRO", Format::Avro)];

/// The number that stands for a subject's latest version. Some releases of Confluent's registry have stored it in references.
pub(crate) const LATEST: i32 = -1;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reference {
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: i32,
}

impl Reference {
    /// The version that a schema in `context` refers to.
    pub(crate) fn target(&self, context: &str) -> Place {
        Place::new(&name::qualify(context, &self.subject), self.version)
    }
}

#[derive(Debug)]
pub(crate) struct Content {
    /// One of [`FORMATS`], or the type of another registry's plugin. Such a schema is served, but never parsed.
    pub(crate) schema_type: Cow<'static, str>,
    pub(crate) text: Box<str>,
    pub(crate) references: Vec<Reference>,
    pub(crate) annotations: Annotations,
    /// Whether this registry has printed a Protobuf text from a client's, so that it lacks nothing that others drop.
    pub(crate) is_complete: bool,
    guid: OnceLock<Uuid>,
}

impl Content {
    /// An empty `schema_type` is Avro.
    pub(crate) fn new(
        schema_type: &str,
        text: Box<str>,
        references: Vec<Reference>,
        annotations: Annotations,
    ) -> Content {
        let schema_type = if schema_type.is_empty() { "AVRO" } else { schema_type };
        let known = FORMATS.iter().find(|(name, _)| name.eq_ignore_ascii_case(schema_type));
        let schema_type = known.map_or_else(|| schema_type.to_owned().into(), |(name, _)| (*name).into());
        Content { schema_type, text, references, annotations, is_complete: false, guid: OnceLock::new() }
    }

    pub(crate) fn marked_complete(self, is_complete: bool) -> Content {
        Content { is_complete: is_complete && self.format() == Some(Format::Protobuf), ..self }
    }

    pub(crate) fn format(&self) -> Option<Format> {
        FORMATS.iter().find(|(name, _)| *name == self.schema_type).map(|(_, format)| *format)
    }

    /// The MD5 of the content, as Confluent's clients compute it. Collisions can be constructed, so it never decides
    /// whether two schemas are the same.
    pub(crate) fn guid(&self) -> Uuid {
        *self.guid.get_or_init(|| {
            let mut md5 = Md5::new();
            md5.update(self.text.as_bytes());
            for reference in &self.references {
                md5.update(reference.name.as_bytes());
                md5.update(reference.subject.as_bytes());
                md5.update(reference.version.to_be_bytes());
            }
            self.annotations.digest(&mut |text| md5.update(text.as_bytes()));
            Uuid::from_bytes(md5.finalize().into())
        })
    }

    /// Whether this is a Protobuf schema in the form of a base64 descriptor.
    pub(crate) fn is_descriptor(&self) -> bool {
        self.format() == Some(Format::Protobuf)
            && self.text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte))
    }

    /// Whether a later record with this ID has the same schema. When Karapace writes a record for a known ID, it prints the
    /// text in its own way and leaves out the annotations.
    pub(crate) fn is_same_as(&self, other: &Content) -> bool {
        let json = |content: &Content| serde_json::from_str::<Value>(&content.text).ok();
        fn tokens(content: &Content) -> impl Iterator<Item = u8> {
            content.text.bytes().filter(|byte| !byte.is_ascii_whitespace())
        }
        self.schema_type == other.schema_type
            && self.references == other.references
            && (self.annotations == other.annotations || other.annotations.is_absent())
            && (self.text == other.text
                || match self.format() {
                    Some(Format::Protobuf) => tokens(self).eq(tokens(other)),
                    _ => json(self).is_some_and(|value| Some(value) == json(other)),
                })
    }
}
