//! The JSON form of a schema in responses.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde::{Serialize, Serializer};
use uuid::Uuid;

use super::Call;
use crate::annotations::{Metadata, RuleSet};
use crate::content::{Content, Reference};
use crate::name;
use crate::request::TextForm;
use crate::response::{Response, write_json};
use crate::state::{Found, Stored};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct View<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<i32>,
    #[serde(serialize_with = "hyphenated")]
    guid: Uuid,
    schema_type: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: Cow<'a, [Reference]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a RuleSet>,
    pub(super) schema: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subjects: Option<Vec<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) aliases: Option<BTreeSet<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
}

fn hyphenated<S: Serializer>(guid: &Uuid, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(guid.hyphenated().encode_lower(&mut Uuid::encode_buffer()))
}

impl<'a> View<'a> {
    pub(super) fn of(content: &'a Content) -> View<'a> {
        View {
            subject: None,
            version: None,
            id: None,
            guid: content.guid(),
            schema_type: &content.schema_type,
            references: Cow::Borrowed(&content.references),
            metadata: content.annotations.metadata.as_deref(),
            rule_set: content.annotations.rule_set.as_deref(),
            schema: Cow::Borrowed(&content.text),
            max_id: None,
            subjects: None,
            aliases: None,
            ts: None,
            deleted: None,
        }
    }

    /// Adds the schema's context to the subjects of its references.
    pub(super) fn qualify_references(&mut self, context: &str) {
        for reference in self.references.to_mut().iter_mut().filter(|it| !it.subject.starts_with(":.")) {
            reference.subject = name::qualify(context, &reference.subject).into_owned();
        }
    }

    pub(super) fn response(&self) -> Response {
        let mut body = Vec::with_capacity(256 + self.schema.len() * 3 / 2);
        write_json(&mut body, self);
        Response::ok(body)
    }
}

impl<'a> Call<'a> {
    /// A schema in the form that the query asks for.
    pub(super) fn schema_view(&self, stored: Stored<'a>) -> Result<View<'a>, Response> {
        Ok(View { schema: self.text(stored)?, ..self.stored_view(stored) })
    }

    /// A version in the form that the query asks for.
    pub(super) fn version_view(&self, found: Found<'a>) -> Result<View<'a>, Response> {
        Ok(View { schema: self.text(found.stored)?, ..self.stored_version_view(found) })
    }

    /// A version with its text as it is stored.
    pub(super) fn stored_version_view(&self, found: Found<'a>) -> View<'a> {
        View {
            subject: Some(found.subject),
            version: Some(found.number),
            id: Some(found.stored.id),
            ts: Some(found.version.timestamp_ms),
            deleted: Some(!found.is_live()),
            ..self.stored_view(found.stored)
        }
    }

    fn stored_view(&self, stored: Stored<'a>) -> View<'a> {
        let mut view = View::of(&stored.entry.content);
        if self.query.qualifies_references {
            view.qualify_references(&stored.context.name);
        }
        view
    }

    /// A schema's text. A `format` that belongs to another type of schema has no effect.
    pub(super) fn text(&self, stored: Stored<'a>) -> Result<Cow<'a, str>, Response> {
        let content = &stored.entry.content;
        let parsed = || {
            self.derived.parsed(self.state, stored).map_err(|why| {
                Response::invalid_schema(format!("the schema {} cannot be converted: {why}", stored.id))
            })
        };
        let converted = match (self.query.form, &*content.schema_type) {
            (Some(TextForm::Resolved), "AVRO") if !content.references.is_empty() => parsed()?.0.resolved(),
            (Some(TextForm::Serialized), "PROTOBUF") if !content.is_descriptor() => parsed()?.0.serialized(),
            _ => None,
        };
        Ok(converted.map_or(Cow::Borrowed(&*content.text), Cow::Owned))
    }
}
