//! The names of subjects and contexts.
//!
//! A qualified name is `:.context:subject`, or only the subject in the default context. A scope, which can have a
//! configuration and a mode, is the qualified name of a subject, or of a context if the subject is empty.

use std::borrow::Cow;
use std::sync::Arc;

use crate::response::{Response, code};

pub(crate) const DEFAULT_CONTEXT: &str = ".";
/// The scope that all contexts inherit from.
pub(crate) const GLOBAL_SCOPE: &str = ":.__GLOBAL:";
/// In a prefix of subjects, this selects all contexts.
pub(crate) const ANY_CONTEXT: &str = ":*:";
/// The subject whose CONFIG record holds the highest ID of its context.
pub(crate) const MARK_SUBJECT: &str = "__ottla_highest_id";
/// The length of a new qualified name.
const MAX_NAME_BYTES: usize = 1024;

/// A version of a subject, which need not exist.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Place {
    /// The qualified name.
    pub(crate) subject: Arc<str>,
    pub(crate) version: i32,
}

impl Place {
    pub(crate) fn new(subject: &str, version: i32) -> Place {
        Place { subject: subject.into(), version }
    }

    /// All versions of a subject.
    pub(crate) fn range(subject: &str) -> std::ops::RangeInclusive<Place> {
        Place::new(subject, i32::MIN)..=Place::new(subject, i32::MAX)
    }
}

/// Returns the context of a name, and the rest.
pub(crate) fn split(name: &str) -> (&str, &str) {
    match name.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, name),
    }
}

pub(crate) fn context_of(name: &str) -> &str {
    split(name).0
}

/// Returns the one qualified spelling of a name. A name without a context of its own is in `context`.
pub(crate) fn qualify<'a>(context: &str, mut name: &'a str) -> Cow<'a, str> {
    if !name.starts_with(":.") && context != DEFAULT_CONTEXT {
        return format!(":{context}:{name}").into();
    }
    while name.starts_with(":.") {
        match split(name) {
            (DEFAULT_CONTEXT, rest) => name = rest,
            (context, "") => return format!(":{context}:").into(),
            _ => break,
        }
    }
    name.into()
}

/// Returns the subject of a scope, or `None` if the scope is a context.
pub(crate) fn subject_of(scope: &str) -> Option<&str> {
    (!split(scope).1.is_empty()).then_some(scope)
}

/// Checks the name of a new subject.
pub(crate) fn check_subject(name: &str) -> Result<(), Response> {
    match subject_of(name) {
        Some(_) => check_scope(name),
        None => Err(invalid(name, "it is empty")),
    }
}

/// Checks the name of a scope that gets its first configuration or mode.
pub(crate) fn check_scope(name: &str) -> Result<(), Response> {
    let (context, subject) = split(name);
    if name.len() > MAX_NAME_BYTES {
        Err(invalid(name, &format!("it is longer than {MAX_NAME_BYTES} bytes")))
    } else if name.contains(char::is_control) {
        Err(invalid(name, "it has a control character"))
    } else if ["__GLOBAL", "__EMPTY", MARK_SUBJECT].contains(&subject)
        || subject.starts_with(ANY_CONTEXT)
        || (context == context_of(GLOBAL_SCOPE) && !subject.is_empty())
    {
        Err(invalid(name, "the name is reserved"))
    } else {
        Ok(())
    }
}

fn invalid(name: &str, why: &str) -> Response {
    let name = &name[..name.floor_char_boundary(200)];
    Response::error(code::INVALID_SUBJECT, &format!("The specified subject '{name}' is not valid: {why}."))
}
