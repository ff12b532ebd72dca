//! The JSON API's own names for a schema's format and references.

use ottla_admin::registry::Reference;
use ottla_schemas::Format;
use serde::{Deserialize, Serialize};

/// The language of a schema, named as in the registry's API. `JSON` is JSON Schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum SchemaFormat {
    Avro,
    Protobuf,
    Json,
}

impl From<Format> for SchemaFormat {
    fn from(format: Format) -> SchemaFormat {
        match format {
            Format::Protobuf => SchemaFormat::Protobuf,
            Format::Json => SchemaFormat::Json,
            _ => SchemaFormat::Avro,
        }
    }
}

impl From<SchemaFormat> for Format {
    fn from(format: SchemaFormat) -> Format {
        match format {
            SchemaFormat::Avro => Format::Avro,
            SchemaFormat::Protobuf => Format::Protobuf,
            SchemaFormat::Json => Format::Json,
        }
    }
}

/// A schema that another schema imports.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SchemaReference {
    /// The Avro type name, Protobuf import path or JSON Schema `$ref`.
    name: String,
    pub(crate) subject: String,
    version: i32,
}

impl From<Reference> for SchemaReference {
    fn from(Reference { name, subject, version, .. }: Reference) -> SchemaReference {
        SchemaReference { name, subject, version }
    }
}

impl From<SchemaReference> for Reference {
    fn from(SchemaReference { name, subject, version }: SchemaReference) -> Reference {
        Reference::new(name, subject, version)
    }
}
