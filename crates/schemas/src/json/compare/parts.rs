//! A subschema as Confluent's registry sees it: a few parts, each with the keywords of one kind.
//!
//! `{"type": "string", "maxLength": 9, "enum": ["a"]}` has a string part and an enum part. The keywords of a type make a
//! part even without `type`. The graph does not keep how a schema was written, so the parts are read from the JSON.

use std::collections::HashSet;
use std::ptr;

use serde_json::Value;

use crate::json::graph::{BYTES_PER_STEP, comparable};
use crate::json::resolve::{Draft, Place, Resolver};
use crate::limits::Budget;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    /// `true`, or a subschema without parts.
    Anything,
    Nothing,
    Reference,
    Enum,
    Const,
    Not,
    Condition,
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
    AllOf,
    AnyOf,
    OneOf,
    /// A `type` with an array of names. It counts as an `anyOf`.
    Types,
    /// A subschema with several parts. It counts as an `allOf`.
    Several,
}

impl Kind {
    /// Returns `AllOf`, `AnyOf` or `OneOf` for a part that has branches.
    pub(super) fn combination(self) -> Option<Kind> {
        match self {
            Kind::AllOf | Kind::Several => Some(Kind::AllOf),
            Kind::AnyOf | Kind::Types => Some(Kind::AnyOf),
            Kind::OneOf => Some(Kind::OneOf),
            _ => None,
        }
    }

    fn of_type(name: &Value) -> Option<Kind> {
        Some(match name.as_str()? {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "integer" => Kind::Integer,
            "number" => Kind::Number,
            "string" => Kind::String,
            "array" => Kind::Array,
            "object" => Kind::Object,
            _ => return None,
        })
    }
}

/// The keywords that make each part, apart from `type`.
const KEYWORDS: [(Kind, &[&str]); 12] = [
    (Kind::Reference, &["$ref"]),
    (Kind::Enum, &["enum"]),
    (Kind::Const, &["const"]),
    (Kind::Not, &["not"]),
    (Kind::Condition, &["if", "then", "else"]),
    (Kind::AllOf, &["allOf"]),
    (Kind::AnyOf, &["anyOf"]),
    (Kind::OneOf, &["oneOf"]),
    (Kind::Number, &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    (Kind::String, &["minLength", "maxLength", "pattern", "format"]),
    (
        Kind::Array,
        &[
            "items",
            "prefixItems",
            "additionalItems",
            "unevaluatedItems",
            "minItems",
            "maxItems",
            "uniqueItems",
            "contains",
        ],
    ),
    (
        Kind::Object,
        &[
            "properties",
            "patternProperties",
            "additionalProperties",
            "unevaluatedProperties",
            "propertyNames",
            "required",
            "minProperties",
            "maxProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
];

/// The cost of looking for all keywords in a subschema.
const STEPS_PER_SUBSCHEMA: usize = 16;

#[derive(Clone, Copy)]
pub(super) struct Part<'a> {
    pub(super) kind: Kind,
    /// Whether the subschema has no other part.
    pub(super) is_whole: bool,
    draft: Draft,
    /// Which of the two schemas it is in.
    side: usize,
    place: Place<'a>,
}

/// What tells a part from all others.
pub(super) type Key = (usize, *const Value, Kind);

impl<'a> Part<'a> {
    pub(super) fn key(self) -> Key {
        (self.side, ptr::from_ref(self.place.value), self.kind)
    }

    pub(super) fn is_from_2019(self) -> bool {
        self.draft >= Draft::V2019
    }

    /// Returns the value of a keyword, unless Confluent's registry ignores it here.
    pub(super) fn get(self, keyword: &str) -> Option<&'a Value> {
        let value = self.place.value.get(keyword)?;
        let has = |other: &str| self.place.value.get(other).is_some();
        let is_read = match keyword {
            "const" | "contains" | "propertyNames" => self.draft >= Draft::V6,
            "then" | "else" if self.is_from_2019() => false,
            "if" | "then" | "else" => self.draft >= Draft::V7,
            "format" | "dependencies" => !self.is_from_2019(),
            "additionalItems" => !self.is_from_2019() || self.get("items").is_some_and(Value::is_array),
            "minContains" | "maxContains" => self.is_from_2019() && has("contains"),
            "prefixItems" | "unevaluatedItems" | "unevaluatedProperties" => self.is_from_2019(),
            "dependentRequired" | "dependentSchemas" => self.is_from_2019(),
            "properties" | "patternProperties" if self.is_from_2019() => {
                value.as_object().is_some_and(|members| !members.is_empty())
            }
            _ => true,
        };
        is_read.then_some(value)
    }

    pub(super) fn list(self, keyword: &str) -> &'a [Value] {
        self.get(keyword).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    pub(super) fn members(self, keyword: &str) -> impl Iterator<Item = (&'a String, &'a Value)> + use<'a> {
        self.get(keyword).and_then(Value::as_object).into_iter().flatten()
    }

    /// Returns another part of the same subschema.
    fn sibling(self, kind: Kind) -> Part<'a> {
        Part { kind, is_whole: false, ..self }
    }

    fn types(self) -> impl Iterator<Item = Kind> {
        self.list("type").iter().chain(self.get("type")).filter_map(Kind::of_type)
    }

    /// Returns the kinds of all parts of the subschema.
    fn kinds(self) -> Vec<Kind> {
        // Up to draft 7, a `$ref` replaces the keywords beside it.
        if !self.is_from_2019() && self.get("$ref").is_some() {
            return vec![Kind::Reference];
        }
        let is_typed =
            |kind| self.types().any(|one| one == kind || (one, kind) == (Kind::Integer, Kind::Number));
        let is_written = |keywords: &[&str]| keywords.iter().any(|keyword| self.get(keyword).is_some());
        let others = KEYWORDS.into_iter().filter(|(kind, keywords)| is_written(keywords) && !is_typed(*kind));
        let typed = self.get("type").map(|name| Kind::of_type(name).unwrap_or(Kind::Types));
        typed.into_iter().chain(others.map(|(kind, _)| kind)).collect()
    }
}

/// Finds the parts of two schemas, and charges the work.
pub(super) struct Parts<'a> {
    pub(super) resolvers: [Resolver<'a>; 2],
    pub(super) budget: Budget,
}

impl<'a> Parts<'a> {
    /// Returns the part that stands for a whole subschema.
    pub(super) fn at(&mut self, side: usize, place: Place<'a>) -> Result<Part<'a>, String> {
        let draft = match self.resolvers[side].resources[place.resource].draft {
            Draft::Unnumbered => Draft::V4,
            draft => draft,
        };
        let part = Part { kind: Kind::Anything, is_whole: true, draft, side, place };
        self.budget.spend(STEPS_PER_SUBSCHEMA + part.list("type").len())?;
        let kind = match part.kinds()[..] {
            [] if *place.value == Value::Bool(false) => Kind::Nothing,
            [] => Kind::Anything,
            [only] => only,
            _ => Kind::Several,
        };
        Ok(Part { kind, ..part })
    }

    pub(super) fn inside(&mut self, parent: Part<'a>, value: &'a Value) -> Result<Part<'a>, String> {
        self.at(parent.side, self.resolvers[parent.side].inside(parent.place, value))
    }

    pub(super) fn single(&mut self, parent: Part<'a>, keyword: &str) -> Result<Option<Part<'a>>, String> {
        parent.get(keyword).map(|value| self.inside(parent, value)).transpose()
    }

    pub(super) fn target(&mut self, reference: Part<'a>) -> Result<Part<'a>, String> {
        let name = reference.get("$ref").and_then(Value::as_str).unwrap_or_default();
        self.budget.spend(name.len() / BYTES_PER_STEP)?;
        let place = self.resolvers[reference.side].resolve(reference.place, name)?;
        self.at(reference.side, place)
    }

    /// Returns the different branches of a combination.
    pub(super) fn branches(&mut self, part: Part<'a>) -> Result<Vec<Part<'a>>, String> {
        self.budget.spend(STEPS_PER_SUBSCHEMA + part.list("type").len())?;
        let keyword = match part.kind {
            Kind::AllOf => "allOf",
            Kind::AnyOf => "anyOf",
            Kind::OneOf => "oneOf",
            Kind::Types => {
                let mut seen = HashSet::new();
                return Ok(part
                    .types()
                    .filter(|kind| seen.insert(*kind))
                    .map(|kind| part.sibling(kind))
                    .collect());
            }
            _ => return Ok(part.kinds().into_iter().map(|kind| part.sibling(kind)).collect()),
        };
        let mut seen = HashSet::new();
        let mut branches = Vec::new();
        for value in part.list(keyword) {
            if !seen.insert(self.text(value)?) {
                continue;
            }
            let branch = self.inside(part, value)?;
            // Confluent's registry also splits the branches of `anyOf` and `oneOf`, which changes their meaning.
            if part.is_from_2019() && (part.kind, branch.kind) == (Kind::AllOf, Kind::Several) {
                branches.extend(self.branches(branch)?);
            } else {
                branches.push(branch);
            }
        }
        Ok(branches)
    }

    /// Returns a text that is equal for equal values.
    pub(super) fn text(&mut self, value: &Value) -> Result<String, String> {
        let text = comparable(value).to_string();
        self.budget.spend(1 + text.len() / 4)?;
        Ok(text)
    }
}
