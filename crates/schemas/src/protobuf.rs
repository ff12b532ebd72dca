//! Protobuf schemas and payloads.
//!
//! A schema is `.proto` text or a base64 descriptor. Both become an [`ast::File`], which is printed, and
//! [`Types`], which are compared and check payloads. `prost-reflect` converts payloads to and from JSON.
//!
//! A payload starts with the indexes of its message type in the schema. Its JSON form is Protobuf's JSON mapping,
//! with field names as in the schema. The key `@type` names the message unless it is the schema's first.

mod ast;
mod built_in;
mod compare;
mod decode;
mod descriptor;
mod imports;
mod indexes;
mod normalize;
mod options;
mod parse;
mod pool;
mod print;
mod registries;
mod rewrite;
pub(crate) mod rows;
mod scan;
mod serialize;
#[cfg(test)]
mod tests;
mod types;
mod validate;
mod wire;

use std::sync::OnceLock;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};

use self::ast::{Elements, File};
use self::imports::Dependencies;
use self::types::{Kind, Types};
use crate::compatibility::{Incompatibility, NewIs};
use crate::limits::MAX_SCHEMA_BYTES;
use crate::schema::Import;

const TYPE_KEY: &str = "@type";

pub(super) struct Schema {
    /// The text or base64 as it was given. Other registries read it in their own way.
    source: Box<str>,
    file: Box<File>,
    types: Box<Types>,
    dependencies: Box<Dependencies>,
    digests: Box<registries::Digests>,
    /// The bytes and elements that the references leave for the schema's own text.
    allowance: (usize, Elements),
    /// Built on first use, because only JSON needs it.
    pool: OnceLock<Result<DescriptorPool, String>>,
}

impl Schema {
    pub(super) fn parse(text: &str, imports: &[Import]) -> Result<Schema, String> {
        let (mut bytes, mut elements, mut references) = (MAX_SCHEMA_BYTES, Elements::MAX, Vec::new());
        for Import { name, text } in imports {
            bytes = bytes.saturating_sub(name.len() + text.len());
            let file = match as_descriptor(text) {
                Some(encoded) => encoded.and_then(|encoded| read_descriptor(&encoded, None, &mut elements)),
                None => parse::file(text, &mut elements),
            };
            references.push(file.map_err(|why| format!("in its reference {name}: {why}"))?);
        }
        let link = |file: &File| Types::link(&references.iter().chain([file]).collect::<Vec<_>>());
        let file = match as_descriptor(text).transpose()? {
            None => parse::file(text, &mut { elements })?,
            Some(encoded) => {
                // The file may declare its own options, so it is read twice. Its text is what a registry
                // stores, and parsing that applies the same rules to both forms.
                let types = link(&read_descriptor(&encoded, None, &mut { elements })?)?;
                let text = print::file(&read_descriptor(&encoded, Some(&types), &mut { elements })?);
                parse::file(&text, &mut { elements })
                    .map_err(|why| format!("in the descriptor's text, {why}"))?
            }
        };
        let mut types = link(&file)?;
        imports::follow_wrapper(&file, imports, &mut types);
        Ok(Schema {
            source: text.into(),
            dependencies: imports::dependencies(&file, &references, imports, &types).into(),
            digests: Box::default(),
            file: file.into(),
            types: types.into(),
            allowance: (bytes, elements),
            pool: OnceLock::new(),
        })
    }

    pub(super) fn check_new(&self) -> Result<(), String> {
        if let Some(why) = &self.types.undefined {
            return Err(why.clone());
        }
        let canonical = self.canonical();
        if canonical.is_empty() {
            return Err("the schema is empty".to_owned());
        }
        let (normalized, outcome) = normalize::file(&self.file, &self.types);
        outcome?;
        // A registry stores one of these texts, and must be able to parse it again.
        let (bytes, elements) = self.allowance;
        for text in [canonical, print::file(&normalized)] {
            if text.len() > bytes {
                return Err(format!(
                    "printed, and with its references, it is larger than {} MiB",
                    MAX_SCHEMA_BYTES >> 20
                ));
            }
            if text.len() > elements.0 {
                parse::file(&text, &mut { elements })?;
            }
        }
        Ok(())
    }

    pub(super) fn canonical(&self) -> String {
        print::file(&self.file)
    }

    pub(super) fn check_strict(&self) -> Result<(), String> {
        let flaw = self.file.flaw.or(self.types.flaw.as_deref()).or(self.dependencies.flaw.as_deref());
        flaw.map_or(Ok(()), |why| Err(why.to_owned()))
    }

    pub(super) fn identity(&self) -> String {
        print::file(&rewrite::identity(&self.file, &self.types))
    }

    pub(super) fn may_be_stored_as(&self, stored: &Schema, normalizes: bool) -> bool {
        registries::may_store(self, stored, normalizes)
    }

    pub(super) fn is_descriptor(&self) -> bool {
        base64_of(&self.source).is_some()
    }

    pub(super) fn top_level_fields(&self) -> Vec<String> {
        let messages = self.file.declared.messages.iter();
        let fields =
            messages.flat_map(|it| it.fields.iter().chain(it.oneofs.iter().flat_map(|oneof| &oneof.fields)));
        fields.map(|field| field.name.clone()).collect()
    }

    pub(super) fn normalized(&self) -> String {
        print::file(&normalize::file(&self.file, &self.types).0)
    }

    pub(super) fn serialized(&self) -> String {
        STANDARD.encode(serialize::file(&self.file, &self.dependencies.imports, &self.types))
    }

    pub(super) fn compare(
        &self,
        writer: &Schema,
        new_is: NewIs,
        shared: &mut crate::CompareBudget,
    ) -> Result<Vec<Incompatibility>, String> {
        compare::compare(self, writer, new_is, shared)
    }

    pub(super) fn validate(&self, mut payload: &[u8]) -> Result<(), String> {
        let (id, other) = indexes::read(&self.types, &mut payload)?;
        validate::message(&self.types, id, payload).or_else(|why| match other {
            Some(other) if validate::message(&self.types, other, payload).is_ok() => Ok(()),
            _ => Err(why),
        })
    }

    /// Returns the message that a payload's indexes mean, and the bytes after them.
    pub(super) fn split_message<'a>(&self, mut payload: &'a [u8]) -> Result<(usize, &'a [u8]), String> {
        let (id, other) = indexes::read(&self.types, &mut payload)?;
        let fits = |id| validate::message(&self.types, id, payload).is_ok();
        Ok((other.filter(|other| !fits(id) && fits(*other)).unwrap_or(id), payload))
    }

    pub(super) fn decode(&self, payload: &[u8], is_standard: bool) -> Result<String, String> {
        let (id, payload) = self.split_message(payload)?;
        let name =
            (self.types.top().written.first() != Some(&id)).then(|| self.types.message(id).name.as_str());
        decode::to_json(&self.descriptor(id)?, payload, name, is_standard)
    }

    pub(super) fn messages(&self) -> Vec<String> {
        let (mut ids, mut next) = (self.types.top().without_entries.clone(), 0);
        while let Some(&id) = ids.get(next) {
            ids.extend(&self.types.message(id).nested.without_entries);
            next += 1;
        }
        ids.into_iter().map(|id| self.types.message(id).name.clone()).collect()
    }

    pub(super) fn encode(
        &self,
        message: Option<&str>,
        mut json: serde_json::Value,
    ) -> Result<Vec<u8>, String> {
        let name = match (json.as_object_mut().and_then(|object| object.shift_remove(TYPE_KEY)), message) {
            (Some(name), Some(message)) if name != message => {
                return Err(format!("{TYPE_KEY} is {name}, but the message {message} is selected"));
            }
            (name, message) => name.or(message.map(Into::into)),
        };
        let id = match &name {
            None => self.types.top().written.first().copied(),
            Some(name) => match name.as_str().and_then(|name| self.types.find(name)) {
                Some(Kind::Message(id)) => Some(id),
                _ => None,
            },
        };
        let Some((id, mut payload)) = id.and_then(|id| Some((id, indexes::write(&self.types, id)?))) else {
            return Err(format!(
                "the schema defines no message{}",
                name.map_or(String::new(), |it| format!(" {it}"))
            ));
        };
        let message =
            DynamicMessage::deserialize(self.descriptor(id)?, json).map_err(|error| error.to_string())?;
        let bytes = message.encode_to_vec();
        // Consumers reject a message that lacks a required field, and the library does not check for one.
        validate::message(&self.types, id, &bytes)?;
        payload.extend(bytes);
        Ok(payload)
    }

    fn descriptor(&self, id: usize) -> Result<MessageDescriptor, String> {
        let pool = self.pool.get_or_init(|| pool::build(&self.types)).as_ref()?;
        let name = &self.types.message(id).name;
        pool.get_message_by_name(&pool::message_name(name)).ok_or_else(|| types::undefined(name))
    }
}

/// Returns `text` without its padding if it has only the characters of base64. No `.proto` statement is written
/// with those alone.
fn base64_of(text: &str) -> Option<&str> {
    let text = text.trim().trim_end_matches('=');
    let is_base64 = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/'));
    (is_base64 && !text.is_empty() && !text.starts_with("//")).then_some(text)
}

fn as_descriptor(text: &str) -> Option<Result<Vec<u8>, String>> {
    let decoded = STANDARD_NO_PAD.decode(base64_of(text)?);
    Some(decoded.map_err(|_| "it is neither .proto text nor valid base64".to_owned()))
}

fn read_descriptor(bytes: &[u8], types: Option<&Types>, elements: &mut Elements) -> Result<File, String> {
    descriptor::read(bytes, types, elements).map_err(|why| format!("invalid base64 descriptor: {why}"))
}
