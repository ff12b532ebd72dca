//! The `/api/schemas` routes: the subjects of the schema registry and their versions.

mod access;
mod changes;
mod decoding;

use std::sync::Arc;
use std::time::Duration;

use ottla_admin::registry::{RegistryClient, RegistryError};
use ottla_client::TaskSet;
use ottla_schemas::Schema;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::{ApiError, Call, Route};
use crate::schemas::{SchemaFormat, SchemaReference};
pub(super) use access::check_readable;
use access::{Access, SubjectRole, is_record_name, topic_of};
pub(super) use decoding::UserSchemas;

const DEFAULT_PAGE_SIZE: usize = 50;
/// Each row takes one request to the registry.
const MAX_PAGE_SIZE: usize = 200;
const MAX_CONCURRENT_ROWS: usize = 8;
/// How long the list waits for the details of its rows.
const ROWS_TIMEOUT: Duration = Duration::from_secs(4);
/// Allows for several requests to the registry in turn.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::get("/api/schemas", "the subjects of the schema registry", list),
        Route::get("/api/schemas/{subject}", "a version of a subject, with its schema", one),
        Route::change("/api/schemas/{subject}/versions", "registers a schema", changes::register),
        Route::change(
            "/api/schemas/{subject}/compatibility",
            "sets the compatibility level of a subject",
            changes::set_compatibility,
        ),
        Route::change(
            "/api/schemas/{subject}/delete",
            "soft-deletes a subject or a version",
            changes::delete,
        ),
    ];
    routes.into_iter().map(|route| route.timeout(ROUTE_TIMEOUT)).collect()
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SubjectListParams {
    /// Only subjects whose names contain this text, in any case.
    search: Option<String>,
    /// Only the key and value subjects of this topic.
    topic: Option<String>,
    /// Only subjects that have the schema with this ID. The rows then describe that version.
    id: Option<i32>,
    offset: Option<usize>,
    /// 50 by default, and at most 200.
    limit: Option<usize>,
}

/// One page of the subjects that the user may see, sorted by name.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SubjectList {
    /// The registry's URL, or null if none is configured.
    registry: Option<String>,
    /// Whether the user's ACLs may hide subjects.
    is_restricted: bool,
    /// The number of matching subjects.
    all: usize,
    subjects: Vec<SubjectRow>,
}

/// A subject with its latest version.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SubjectRow {
    subject: String,
    /// The topic that the subject is named after, if it exists.
    topic: Option<String>,
    role: Option<SubjectRole>,
    format: Option<SchemaFormat>,
    version: Option<i32>,
    id: Option<i32>,
    /// The reason why the format, version and ID are missing.
    error: Option<String>,
}

#[derive(Deserialize)]
struct SubjectVersion {
    subject: String,
    version: Option<i32>,
}

async fn list(call: Call, params: SubjectListParams) -> Result<SubjectList, ApiError> {
    if !call.shared.schemas.exists() {
        return Ok(SubjectList::default());
    }
    let client = call.registry()?.client;
    let mut access = Access::load(&call, params.topic.as_deref().as_ref().map(std::slice::from_ref)).await?;
    let mut found: Vec<SubjectVersion> = match params.id {
        Some(id) => client.find(&format!("/schemas/ids/{id}/versions")).await?.unwrap_or_default(),
        None => {
            let names: Vec<String> = client.get("/subjects").await?;
            names.into_iter().map(|subject| SubjectVersion { subject, version: None }).collect()
        }
    };
    let search = params.search.unwrap_or_default().to_lowercase();
    found.retain(|SubjectVersion { subject, .. }| {
        let is_of = |topic: &str| topic_of(subject).is_some_and(|(own, _)| own == topic);
        params.topic.as_deref().is_none_or(is_of) && subject.to_lowercase().contains(&search)
    });
    let record_names: Vec<&str> =
        found.iter().map(|it| it.subject.as_str()).filter(|it| is_record_name(it)).collect();
    access.extend(&call, record_names).await?;
    found.retain(|it| access.may_read(&it.subject));
    found.sort_unstable_by(|a, b| (&a.subject, b.version).cmp(&(&b.subject, a.version)));
    found.dedup_by(|a, b| a.subject == b.subject);
    let all = found.len();
    let limit = params.limit.unwrap_or(DEFAULT_PAGE_SIZE).clamp(1, MAX_PAGE_SIZE);
    let row = |SubjectVersion { subject, version }| {
        let (topic, role) = access.existing_topic(&subject).unzip();
        let error = Some("the schema registry did not respond in time".to_owned());
        SubjectRow { subject, topic, role, format: None, version, id: None, error }
    };
    let mut subjects: Vec<_> =
        found.into_iter().skip(params.offset.unwrap_or(0)).take(limit).map(row).collect();
    describe(&client, &mut subjects).await;
    let (registry, is_restricted) = (Some(client.url().to_owned()), !access.is_administrator());
    Ok(SubjectList { registry, is_restricted, all, subjects })
}

/// Fills in the rows whose versions arrive in time.
async fn describe(client: &Arc<RegistryClient>, rows: &mut [SubjectRow]) {
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_ROWS));
    let mut tasks = TaskSet::default();
    for (index, row) in rows.iter().enumerate() {
        let (client, permits) = (client.clone(), permits.clone());
        let (subject, version) = (row.subject.clone(), row.version);
        tasks.spawn(async move {
            let _permit = permits.acquire().await;
            let found = client.version(&subject, version).await;
            (index, found.map(|found| (found.source.format.into(), found.version, found.id)))
        });
    }
    let deadline = Instant::now() + ROWS_TIMEOUT;
    while let Ok(Some(Ok((index, found)))) = timeout_at(deadline, tasks.join_next()).await {
        let row = &mut rows[index];
        row.error = found.as_ref().err().map(ToString::to_string);
        if let Ok((format, version, id)) = found {
            (row.format, row.version, row.id) = (Some(format), Some(version), Some(id));
        }
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SubjectVersionParams {
    subject: String,
    /// The latest by default.
    version: Option<i32>,
}

/// A version of a subject.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SubjectDetails {
    subject: String,
    /// The topic that the subject is named after, if it exists.
    topic: Option<String>,
    role: Option<SubjectRole>,
    /// All versions, the oldest first.
    versions: Vec<i32>,
    version: i32,
    id: i32,
    format: SchemaFormat,
    schema: String,
    references: Vec<SchemaReference>,
    /// The messages of a Protobuf schema. Records have the first unless they name another.
    messages: Vec<String>,
    /// The subject's compatibility level, or else the registry's. Null if the registry does not report one.
    compatibility: Option<String>,
    /// The reason why the console cannot decode or encode records with this schema.
    problem: Option<String>,
    /// Whether the user's ACLs allow changes to this subject.
    may_change: bool,
}

async fn one(call: Call, params: SubjectVersionParams) -> Result<SubjectDetails, ApiError> {
    let SubjectVersionParams { subject, version } = params;
    let registry = call.registry()?;
    let client = &registry.client;
    let access = Access::to_subjects(&call, [&*subject]).await?;
    access.check_read(&subject)?;
    let (versions, found, compatibility) = tokio::join!(
        versions(client, &subject),
        client.version(&subject, version),
        compatibility(client, &subject)
    );
    let (versions, found) = (versions?, found?);
    let compiled = registry
        .compiled(found.source.clone(), &subject)
        .await
        .unwrap_or_else(|error| Err(error.to_string()));
    let (topic, role) = access.existing_topic(&subject).unzip();
    Ok(SubjectDetails {
        may_change: access.may_change(&subject),
        subject,
        topic,
        role,
        versions,
        version: found.version,
        id: found.id,
        format: found.source.format.into(),
        schema: found.source.schema,
        references: found.source.references.into_iter().map(Into::into).collect(),
        compatibility: compatibility.ok().flatten(),
        messages: compiled.as_ref().map(Schema::messages).unwrap_or_default(),
        problem: compiled.err(),
    })
}

/// Returns the versions of a subject in ascending order, or fails if it does not exist.
async fn versions(client: &RegistryClient, subject: &str) -> Result<Vec<i32>, ApiError> {
    let versions = client.versions(subject, false).await?;
    if versions.is_empty() {
        return Err(ApiError::not_found(format!("the schema registry has no subject {subject}")));
    }
    Ok(versions)
}

async fn compatibility(client: &RegistryClient, subject: &str) -> Result<Option<String>, RegistryError> {
    Ok(client.config(subject).await?.level)
}
