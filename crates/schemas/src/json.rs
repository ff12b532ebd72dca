//! JSON Schema, drafts 4 to 2020-12. The payload is JSON text.
//!
//! Parsing only checks the syntax, and printing works on the text. On first use, the schema and its references become
//! a graph that is the same for all drafts. Comparisons walk two graphs, and the validator is compiled from one.

mod compare;
mod graph;
mod pattern;
mod resolve;
pub(crate) mod rows;
#[cfg(test)]
mod tests;
mod validate;

use std::sync::OnceLock;

use serde::de::IgnoredAny;
use serde_json::Value;

use crate::compatibility::{CompareOptions, Incompatibility, NewIs, Rule};
use crate::json_text::{by_value, first_value, reprint, rounded, with_finite_numbers};
use crate::limits::shortened;
use crate::schema::{Import, check_size, parse_json};
use compare::structure;
use graph::Graph;
use pattern::Patterns;
use validate::Validator;

/// The stack for compiling and comparing. Only the pages that are used take memory.
const STACK_BYTES: usize = 64 << 20;

const NOT_COMPARABLE: Rule = Rule {
    name: "SCHEMA_NOT_COMPARABLE",
    problem: "the {0} schema cannot be compared: {1}",
    for_reader: "correct or delete that schema, or set the compatibility level to NONE for this change",
    for_writer: "correct or delete that schema, or set the compatibility level to NONE for this change",
};

pub(super) struct Schema {
    text: String,
    imports: Vec<Import>,
    /// The identity of the text that Karapace stores, if that differs.
    rounded: OnceLock<Option<String>>,
    graph: OnceLock<Result<Graph, String>>,
    validator: OnceLock<Result<Box<Validator>, String>>,
}

impl Schema {
    pub(super) fn parse(text: &str, imports: &[Import]) -> Result<Schema, String> {
        let text = first_value(text);
        let imports: Vec<_> =
            imports.iter().map(|one| Import::new(&one.name, first_value(&one.text))).collect();
        documents(&text, &imports)?;
        Ok(Schema {
            text,
            imports,
            rounded: OnceLock::new(),
            graph: OnceLock::new(),
            validator: OnceLock::new(),
        })
    }

    /// A schema may be registered even if it exceeds the limits of the validator, because most never validate a record.
    pub(super) fn check_new(&self) -> Result<(), String> {
        let graph = self.graph()?;
        on_large_stack(|| Patterns::of(graph).map(drop))?
    }

    pub(super) fn canonical(&self) -> String {
        reprint(&self.text, false)
    }

    pub(super) fn check_strict(&self) -> Result<(), String> {
        let graph = self.build_graph(true)?;
        on_large_stack(|| {
            Patterns::of(&graph)?.check_strict()?;
            Validator::compile(&graph).map(drop)
        })?
    }

    pub(super) fn identity(&self) -> String {
        by_value(&self.text)
    }

    /// Confluent's registry keeps the value of every number. Karapace rounds fractions to 64 bits.
    pub(super) fn may_be_stored_as(&self, stored: &Schema, _normalizes: bool) -> bool {
        let round = || Some(by_value(&rounded(&self.text))).filter(|rounded| *rounded != self.identity());
        self.rounded.get_or_init(round).as_ref().is_some_and(|rounded| *rounded == stored.identity())
    }

    pub(super) fn top_level_fields(&self) -> Vec<String> {
        let (root, _) = documents(&self.text, &[]).unwrap_or_default();
        root["properties"].as_object().into_iter().flatten().map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn normalized(&self) -> String {
        reprint(&self.text, true)
    }

    pub(super) fn validate(&self, payload: &[u8]) -> Result<(), String> {
        check_size(payload.len())?;
        let value = serde_json::from_slice(payload).map_err(|error| format!("invalid JSON: {error}"))?;
        self.validator()?.check(&value, payload.len())
    }

    pub(super) fn decode(&self, payload: &[u8]) -> Result<String, String> {
        compact(payload)
    }

    pub(super) fn encode(&self, text: &str, value: &Value) -> Result<Vec<u8>, String> {
        let compact = compact(text.as_bytes())?;
        self.validator()?.check(value, compact.len())?;
        Ok(compact.into_bytes())
    }

    pub(super) fn compare(
        &self,
        writer: &Schema,
        new_is: NewIs,
        options: CompareOptions,
        shared: &mut crate::CompareBudget,
    ) -> Result<Vec<Incompatibility>, String> {
        let unusable = |side, why: String| {
            let age = if side == new_is { "new" } else { "old" };
            Ok(vec![NOT_COMPARABLE.broken("#".to_owned(), new_is, &[&age, &why])])
        };
        match (self.graph(), writer.graph()) {
            (Ok(read), Ok(written)) if read == written => Ok(Vec::new()),
            (Ok(read), Ok(written)) => on_large_stack(|| {
                let found = compare::compare(read, written, new_is, options, shared);
                let is_compatible = found.as_ref().is_ok_and(Vec::is_empty)
                    || structure::is_compatible(self, writer, options, shared) == Ok(true);
                if is_compatible { Ok(Vec::new()) } else { found }
            })?,
            (Err(why), _) => unusable(NewIs::Reader, why),
            (_, Err(why)) => unusable(NewIs::Writer, why),
        }
    }

    fn bytes(&self) -> usize {
        self.text.len() + self.imports.iter().map(|import| import.text.len()).sum::<usize>()
    }

    fn graph(&self) -> Result<&Graph, String> {
        self.graph.get_or_init(|| self.build_graph(false)).as_ref().map_err(String::clone)
    }

    fn build_graph(&self, is_strict: bool) -> Result<Graph, String> {
        let (root, imports) = documents(&self.text, &self.imports)?;
        Graph::build(&root, &imports, is_strict).map_err(shortened)
    }

    fn validator(&self) -> Result<&Validator, String> {
        let unusable = |why: &String| format!("the schema cannot be used for validation: {why}");
        let validator = match self.validator.get() {
            Some(validator) => validator,
            None => {
                let graph = self.graph().map_err(|why| unusable(&why))?;
                // A failure to start the thread is temporary, and is not remembered.
                on_large_stack(|| self.validator.get_or_init(|| Validator::compile(graph).map(Box::new)))?
            }
        };
        validator.as_deref().map_err(unusable)
    }
}

/// A referenced schema and its name.
type Document<'a> = (&'a str, Value);

fn documents<'a>(text: &str, imports: &'a [Import]) -> Result<(Value, Vec<Document<'a>>), String> {
    let parse = |text: &str| match parse_json(text).or_else(|_| parse_json(&with_finite_numbers(text)))? {
        schema @ (Value::Object(_) | Value::Bool(_)) => Ok(schema),
        _ => Err("a JSON schema must be an object or a boolean".to_owned()),
    };
    let import = |Import { name, text }: &'a Import| match parse(text) {
        Ok(schema) => Ok((name.as_str(), schema)),
        Err(why) => Err(format!("in its reference {name}: {why}")),
    };
    Ok((parse(text)?, imports.iter().map(import).collect::<Result<_, _>>()?))
}

/// Runs deeply recursive work on a thread of its own, so that its limits do not depend on the caller's stack.
fn on_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, String> {
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name("json-schema".to_owned()).stack_size(STACK_BYTES);
        let thread = builder.spawn_scoped(scope, work);
        let thread =
            thread.map_err(|error| format!("failed to start a thread for the schema: {error}; try again"))?;
        thread.join().map_err(|_| "failed to process the schema because of an internal error".to_owned())
    })
}

/// Checks that a payload is JSON, and removes the white space between its tokens.
fn compact(payload: &[u8]) -> Result<String, String> {
    let text = str::from_utf8(payload).map_err(|_| "the data is not UTF-8")?;
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| format!("invalid JSON: {error}"))?;
    let (mut in_string, mut is_escaped) = (false, false);
    let keep = |one: &char| {
        in_string ^= *one == '"' && !is_escaped;
        is_escaped = *one == '\\' && !is_escaped;
        in_string || !one.is_ascii_whitespace()
    };
    Ok(text.chars().filter(keep).collect())
}
