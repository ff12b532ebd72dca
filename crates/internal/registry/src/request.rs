//! The routes and query parameters of the REST API.

mod body;
mod coerce;

use std::borrow::Cow;

pub(crate) use body::{ConfigBody, SchemaBody};
use uuid::Uuid;

use crate::name::{self, ANY_CONTEXT, DEFAULT_CONTEXT};
use crate::record::Setting;
use crate::response::{Response, code};

/// The size of a request's body.
pub const MAX_BODY_BYTES: usize = 8 << 20;

/// A parsed request of the REST API.
#[derive(Debug, Clone)]
pub struct Request {
    pub(crate) route: Route,
    pub(crate) query: Query,
}

impl Request {
    /// Returns the name of the operation and its subject or context, for the audit log. The subject of global settings is empty.
    pub fn describe(&self) -> (&'static str, &str) {
        match &self.route {
            Route::Register(subject, _) => ("RegisterSchema", subject),
            Route::DeleteSubject(subject) => ("DeleteSubject", subject),
            Route::DeleteVersion(subject, _) => ("DeleteSchemaVersion", subject),
            Route::DeleteContext(context) => ("DeleteContext", context),
            Route::PutConfig(subject, _) => ("UpdateConfig", subject),
            Route::PutMode(subject, _) => ("UpdateMode", subject),
            Route::DeleteSetting(Setting::Config, subject) => ("DeleteConfig", subject),
            Route::DeleteSetting(Setting::Mode, subject) => ("DeleteMode", subject),
            Route::GetSetting(_, subject) => ("ReadConfig", subject),
            Route::Versions(subject)
            | Route::Version(subject, ..)
            | Route::ByMetadata(subject)
            | Route::Lookup(subject, _)
            | Route::Check(subject, _)
            | Route::CheckVersion(subject, ..) => ("ReadSchema", subject),
            _ => ("ReadSchema", ""),
        }
    }

    /// Returns whether the request deletes permanently.
    pub fn is_permanent(&self) -> bool {
        self.query.permanent
    }

    /// Returns the request that reads what this one changes: the subject's versions, or the setting.
    pub fn reading_back(&self) -> Option<Request> {
        let route = match &self.route {
            Route::Register(subject, _)
            | Route::DeleteSubject(subject)
            | Route::DeleteVersion(subject, _) => Route::Versions(subject.clone()),
            Route::PutConfig(subject, _) => Route::GetSetting(Setting::Config, subject.clone()),
            Route::PutMode(subject, _) => Route::GetSetting(Setting::Mode, subject.clone()),
            Route::DeleteSetting(setting, subject) => Route::GetSetting(*setting, subject.clone()),
            _ => return None,
        };
        Some(Request { route, query: Query { deleted: self.query.permanent, ..Query::default() } })
    }
}

/// What a request does with the registry's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// It does not depend on the state, such as `GET /` and `GET /schemas/types`.
    None,
    /// It fetches the schema of an ID. It is cheap. While the ID exists, only the subject and version beside the schema can change,
    /// unless the decision [needs a barrier](crate::Decision::needs_barrier).
    ReadById,
    /// Any other read, including lookups, compatibility checks and reads by GUID.
    Read,
    /// It may produce records.
    Write,
}

/// Subjects and scopes are qualified. A version of `None` is the latest.
#[derive(Debug, Clone)]
pub(crate) enum Route {
    Root,
    Types,
    ServerId,
    ServerVersion,
    ServerDeployment,
    Contexts,
    DeleteContext(String),
    Subjects,
    Schemas,
    ById(i32, IdPart),
    ByGuid(Uuid),
    /// `None` is a malformed GUID.
    IdsByGuid(Option<Uuid>),
    Versions(String),
    Version(String, Option<i32>, VersionPart),
    ByMetadata(String),
    Lookup(String, Box<SchemaBody>),
    Register(String, Box<SchemaBody>),
    /// Checks against the versions that a registration would be checked against.
    Check(String, Box<SchemaBody>),
    CheckVersion(String, Option<i32>, Box<SchemaBody>),
    DeleteSubject(String),
    DeleteVersion(String, Option<i32>),
    GetSetting(Setting, String),
    DeleteSetting(Setting, String),
    PutConfig(String, ConfigBody),
    /// `None` removes the mode.
    PutMode(String, Option<&'static str>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IdPart {
    Object,
    Text,
    Subjects,
    Versions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VersionPart {
    Object,
    Text,
    ReferencedBy,
}

/// The values of `format` that change a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextForm {
    Resolved,
    Serialized,
}

/// The parameters of all routes. Clients send parameters that a route does not have, so those are ignored.
#[derive(Debug, Clone, Default)]
pub(crate) struct Query {
    pub(crate) deleted: bool,
    pub(crate) deleted_only: bool,
    pub(crate) deleted_as_negative: bool,
    pub(crate) latest_only: bool,
    pub(crate) aliases: bool,
    pub(crate) recursive: bool,
    /// Whether it selects only subjects with an association. No subject has one.
    pub(crate) needs_association: bool,
    pub(crate) normalize: bool,
    pub(crate) verbose: bool,
    pub(crate) permanent: bool,
    pub(crate) force: bool,
    pub(crate) default_to_global: bool,
    pub(crate) fetch_max_id: bool,
    pub(crate) include_subjects: bool,
    pub(crate) qualifies_references: bool,
    pub(crate) form: Option<TextForm>,
    pub(crate) offset: usize,
    pub(crate) limit: Option<usize>,
    /// Qualified. It selects the context of an ID.
    pub(crate) subject: String,
    /// Qualified, or starting with [`ANY_CONTEXT`]. `None` selects the route's default.
    pub(crate) subject_prefix: Option<String>,
    pub(crate) context_prefix: String,
    pub(crate) rule_type: String,
    pub(crate) keys: Vec<String>,
    pub(crate) values: Vec<String>,
}

impl Request {
    /// Parses a request. `target` is the percent-encoded path with its query.
    ///
    /// # Errors
    /// The response for an unknown route, a wrong method or media type, or an invalid body. For the invalid schema of a verbose
    /// compatibility check, its status is 200.
    pub fn parse(
        method: &str,
        target: &str,
        content_type: Option<&str>,
        body: &[u8],
    ) -> Result<Request, Response> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        // The longest route has seven segments, so that a longer path matches none.
        let segments =
            path.trim_matches('/').split('/').take(8).map(decode).collect::<Result<Vec<_>, _>>()?;
        let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
        let (context, segments) = match &segments[..] {
            ["contexts", context, rest @ ..] if !rest.is_empty() => (Some(context_name(context)?), rest),
            all => (None, all),
        };
        let mut query = Query::parse(query, context.as_deref())?;
        // A client whose URL names a context expects `/config` to exist, as it does without one.
        query.default_to_global |= matches!(segments, ["config" | "mode"]);
        let method = if method == "HEAD" { "GET" } else { method };
        let context = context.as_deref().unwrap_or(DEFAULT_CONTEXT);
        match route(method, segments, context, &|| body::parse(content_type, body)) {
            Ok(route) => Ok(Request { route, query }),
            Err(error) if query.verbose && segments.first() == Some(&"compatibility") => {
                Err(error.into_verdict())
            }
            Err(error) => Err(error),
        }
    }

    /// What the request does with the registry's state.
    pub fn access(&self) -> Access {
        let query = &self.query;
        match self.route {
            Route::Root | Route::Types | Route::ServerId | Route::ServerVersion | Route::ServerDeployment => {
                Access::None
            }
            Route::ById(_, IdPart::Object | IdPart::Text)
                if query.form.is_none() && !query.fetch_max_id && !query.include_subjects =>
            {
                Access::ReadById
            }
            Route::Register(..)
            | Route::DeleteContext(_)
            | Route::DeleteSubject(_)
            | Route::DeleteVersion(..)
            | Route::DeleteSetting(..)
            | Route::PutConfig(..)
            | Route::PutMode(..) => Access::Write,
            _ => Access::Read,
        }
    }
}

fn route(
    method: &str,
    path: &[&str],
    context: &str,
    body: &dyn Fn() -> Result<serde_json::Value, Response>,
) -> Result<Route, Response> {
    let not_found = || Response::error(404, "HTTP 404 Not Found");
    let not_allowed = || Response::error(405, "HTTP 405 Method Not Allowed");
    let only = |allowed: &str| if method == allowed { Ok(()) } else { Err(not_allowed()) };
    let get = |route: Route| only("GET").map(|()| route);
    let qualified = |subject: &str| name::qualify(context, subject).into_owned();
    let schema = || only("POST").and_then(|()| SchemaBody::parse(body()?)).map(Box::new);
    let by_id = |id: &str, part| get(Route::ById(id.parse().map_err(|_| not_found())?, part));
    let guid = |text: &str| Uuid::try_parse(text).map_err(|_| Response::schema_not_found());
    let of_version =
        |subject: &str, number: &str, part| get(Route::Version(qualified(subject), version(number)?, part));
    match *path {
        [""] if method == "POST" => Ok(Route::Root),
        [""] => get(Route::Root),
        ["v1", "metadata", "id"] => get(Route::ServerId),
        ["v1", "metadata", "version"] => get(Route::ServerVersion),
        ["v1", "metadata", "deployment"] => get(Route::ServerDeployment),
        ["contexts"] => get(Route::Contexts),
        ["contexts", _] if method == "GET" => Ok(Route::Root),
        ["contexts", name] => only("DELETE").and_then(|()| context_name(name)).map(Route::DeleteContext),
        ["schemas"] => get(Route::Schemas),
        ["schemas", "types"] => get(Route::Types),
        ["schemas", "ids", id] => by_id(id, IdPart::Object),
        ["schemas", "ids", id, "schema"] => by_id(id, IdPart::Text),
        ["schemas", "ids", id, "subjects"] => by_id(id, IdPart::Subjects),
        ["schemas", "ids", id, "versions"] => by_id(id, IdPart::Versions),
        ["schemas", "guids", text] => get(Route::ByGuid(guid(text)?)),
        ["schemas", "guids", text, "ids"] => get(Route::IdsByGuid(guid(text).ok())),
        ["subjects"] => get(Route::Subjects),
        ["subjects", subject] if method == "DELETE" => Ok(Route::DeleteSubject(qualified(subject))),
        ["subjects", subject] => Ok(Route::Lookup(qualified(subject), schema()?)),
        ["subjects", subject, "metadata"] => get(Route::ByMetadata(qualified(subject))),
        ["subjects", subject, "versions"] if method == "GET" => Ok(Route::Versions(qualified(subject))),
        ["subjects", subject, "versions"] => Ok(Route::Register(qualified(subject), schema()?)),
        ["subjects", subject, "versions", number] if method == "DELETE" => {
            Ok(Route::DeleteVersion(qualified(subject), version(number)?))
        }
        ["subjects", subject, "versions", number] => of_version(subject, number, VersionPart::Object),
        ["subjects", subject, "versions", number, "schema"] => of_version(subject, number, VersionPart::Text),
        ["subjects", subject, "versions", number, "referencedby"] => {
            of_version(subject, number, VersionPart::ReferencedBy)
        }
        ["compatibility", "subjects", subject, "versions"] => Ok(Route::Check(qualified(subject), schema()?)),
        ["compatibility", "subjects", subject, "versions", number] => {
            Ok(Route::CheckVersion(qualified(subject), version(number)?, schema()?))
        }
        [kind @ ("config" | "mode")] | [kind @ ("config" | "mode"), _] => {
            let setting = if kind == "config" { Setting::Config } else { Setting::Mode };
            let scope = qualified(path.get(1).unwrap_or(&""));
            match (method, setting) {
                ("GET", _) => Ok(Route::GetSetting(setting, scope)),
                ("DELETE", _) => Ok(Route::DeleteSetting(setting, scope)),
                ("PUT", Setting::Config) => Ok(Route::PutConfig(scope, ConfigBody::parse(body()?)?)),
                ("PUT", Setting::Mode) => Ok(Route::PutMode(scope, body::mode(&body()?)?)),
                _ => Err(not_allowed()),
            }
        }
        _ => Err(not_found()),
    }
}

fn version(text: &str) -> Result<Option<i32>, Response> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Response::error(
            code::INVALID_VERSION,
            &format!(
                "The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and \
                 the string \"latest\""
            ),
        )),
    }
}

/// Accepts `c`, `.c` and `:.c:`.
fn context_name(text: &str) -> Result<String, Response> {
    let name = text.trim_matches(':');
    if name.contains(':') {
        return Err(Response::error(code::INVALID_SUBJECT, "The name of a context cannot contain a colon."));
    }
    Ok(format!(".{}", name.strip_prefix('.').unwrap_or(name)))
}

/// Decodes a segment of a path, in which `+` is not a space.
fn decode(segment: &str) -> Result<Cow<'_, str>, Response> {
    ottla_base::percent::decode(segment)
        .ok_or_else(|| Response::error(code::BAD_REQUEST, "The path is not percent-encoded UTF-8."))
}

impl Query {
    /// `context` is the one in the path.
    fn parse(text: &str, context: Option<&str>) -> Result<Query, Response> {
        let mut query = Query::default();
        for (name, value) in form_urlencoded::parse(text.as_bytes()) {
            let is_true = value.eq_ignore_ascii_case("true");
            // A limit that is not positive means none.
            let number = || match value.parse::<i64>() {
                Ok(number) => Ok(usize::try_from(number).ok().filter(|number| *number > 0)),
                Err(_) if value.is_empty() => Ok(None),
                Err(_) => {
                    Err(Response::error(code::BAD_REQUEST, &format!("The parameter {name} is not a number.")))
                }
            };
            match &*name {
                "deleted" => query.deleted = is_true,
                // Confluent's Python client sends the spellings with an underscore.
                "deletedOnly" | "deleted_only" => query.deleted_only = is_true,
                "referenceFormat" | "reference_format" => {
                    query.qualifies_references = value.eq_ignore_ascii_case("qualified");
                }
                "deletedAsNegative" => query.deleted_as_negative = is_true,
                "aliases" => query.aliases = is_true,
                "recursive" => query.recursive = is_true,
                "resourceType" | "associationType" => query.needs_association |= !value.is_empty(),
                "lifecycle" => {
                    query.needs_association |= !value.is_empty() && !value.eq_ignore_ascii_case("NONE")
                }
                "latestOnly" => query.latest_only = is_true,
                "normalize" => query.normalize = is_true,
                "verbose" => query.verbose = is_true,
                "permanent" => query.permanent = is_true,
                "force" => query.force = is_true,
                "defaultToGlobal" => query.default_to_global = is_true,
                "fetchMaxId" => query.fetch_max_id = is_true,
                "includeSubjects" => query.include_subjects = is_true,
                "format" if value.eq_ignore_ascii_case("resolved") => query.form = Some(TextForm::Resolved),
                "format" if value.eq_ignore_ascii_case("serialized") => {
                    query.form = Some(TextForm::Serialized)
                }
                "offset" => query.offset = number()?.unwrap_or(0),
                "limit" => query.limit = number()?,
                "subject" => query.subject = value.into_owned(),
                "subjectPrefix" => query.subject_prefix = Some(value.into_owned()),
                "contextPrefix" => query.context_prefix = value.into_owned(),
                "ruleType" => query.rule_type = value.into_owned(),
                "key" => query.keys.push(value.into_owned()),
                "value" => query.values.push(value.into_owned()),
                _ => {}
            }
        }
        let qualified = |name: &str| name::qualify(context.unwrap_or(DEFAULT_CONTEXT), name).into_owned();
        query.subject = qualified(&query.subject);
        query.subject_prefix = match (query.subject_prefix, context) {
            (prefix, Some(_)) => Some(qualified(prefix.unwrap_or_default().trim_start_matches(ANY_CONTEXT))),
            (prefix, None) => prefix.as_deref().map(qualified),
        };
        Ok(query)
    }
}
