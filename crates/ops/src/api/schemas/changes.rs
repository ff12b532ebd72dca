//! Changes to the schema registry. Their equivalent command is `curl`.

use hyper::StatusCode;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::access::Access;
use super::{compatibility, optional, versions};
use crate::api::{ApiError, Call, Change, Command};
use crate::schemas::{RegistryClient, SchemaFormat, SchemaReference, SchemaSource, subject_path};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct SubjectParams {
    subject: String,
}

/// A request that changes the registry. The same value is sent and shown as a command.
struct Request {
    method: &'static str,
    target: String,
    body: Option<String>,
}

impl Request {
    fn command(&self, client: &RegistryClient) -> Command {
        let mut command = Command::new("curl").flag("--fail-with-body").option("--request", self.method);
        if client.has_credentials() {
            command = command.flag(r#"--user "${SCHEMA_REGISTRY_USER_INFO:?}""#);
        }
        if let Some(body) = &self.body {
            command = command.option("--header", "Content-Type: application/json").option("--data-raw", body);
        }
        command.argument(format!("{}{}", client.url(), self.target))
    }

    /// Sends the request, unless this is a dry run.
    async fn send<T: DeserializeOwned>(
        &self,
        call: &Call,
        client: &RegistryClient,
    ) -> Result<Option<T>, ApiError> {
        if call.dry_run {
            return Ok(None);
        }
        client.send(self.method, &self.target, self.body.clone()).await.map(Some).map_err(|error| {
            let mut error = ApiError::from(error);
            if error.status == StatusCode::BAD_GATEWAY {
                error.why += ". The change may still have taken effect, so check before you try again";
            }
            error
        })
    }
}

/// A schema to register as a subject's next version.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct NewSchema {
    format: SchemaFormat,
    schema: String,
    #[serde(default)]
    references: Vec<SchemaReference>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct SchemaRegistration {
    /// The version that the schema was checked against, or null for a new subject.
    previous_version: Option<i32>,
    /// Whether the registry could not check compatibility in this dry run. It checks when the schema is registered.
    is_unchecked: bool,
    /// The schema's ID. Null in a dry run.
    id: Option<i32>,
}

pub(super) async fn register(
    call: Call,
    SubjectParams { subject }: SubjectParams,
    NewSchema { format, schema, references }: NewSchema,
) -> Result<Change<SchemaRegistration>, ApiError> {
    #[derive(Deserialize)]
    struct Registered {
        id: i32,
    }
    let client = call.shared.schemas.client()?;
    let path = subject_path("subjects", &subject)?;
    // A reference would reveal a schema that the user may not see.
    let referenced: Vec<&str> = references.iter().map(|reference| &*reference.subject).collect();
    let access = Access::to_subjects(&call, [&referenced[..], &[&*subject]].concat()).await?;
    access.check_change(&subject)?;
    referenced.into_iter().try_for_each(|subject| access.check_read(subject))?;

    let has_references = !references.is_empty();
    let source = SchemaSource { format, schema, references };
    let body = json!(source).to_string();
    if let Some(problem) = call.shared.schemas.problem(source).await? {
        return Err(ApiError::bad_request(format!("the {format} schema is invalid: {problem}")));
    }
    let previous_version = optional(client.version(&subject, None).await)?.map(|latest| latest.version);
    let mut is_unchecked = false;
    // In the real run the registry checks for itself, and also accepts a schema that the subject already has.
    if let Some(version) = previous_version.filter(|_| call.dry_run) {
        match check_compatible(&client, &path, version, body.clone()).await {
            // Apicurio ignores references in this request, and so rejects a schema that compiled above.
            Err(error) if has_references && error.status == StatusCode::BAD_REQUEST => is_unchecked = true,
            result => result?,
        }
    }
    let request = Request { method: "POST", target: format!("{path}/versions"), body: Some(body) };
    let id = request.send::<Registered>(&call, &client).await?.map(|registered| registered.id);
    Ok(call.change(request.command(&client), SchemaRegistration { previous_version, is_unchecked, id }))
}

async fn check_compatible(
    client: &RegistryClient,
    path: &str,
    version: i32,
    body: String,
) -> Result<(), ApiError> {
    #[derive(Deserialize)]
    struct Check {
        is_compatible: bool,
        messages: Option<Vec<String>>,
    }
    let target = format!("/compatibility{path}/versions/{version}?verbose=true");
    let check: Check = client.send("POST", &target, Some(body)).await?;
    if check.is_compatible {
        return Ok(());
    }
    let reasons = client.quote(check.messages.unwrap_or_default().join("; "));
    let advice = "Change the schema or the subject's compatibility level";
    let why = format!("the schema is not compatible with version {version}. {advice}. {reasons}");
    Err(ApiError::new(StatusCode::CONFLICT, why.trim_end()))
}

/// The rule by which the registry accepts a new version.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum CompatibilityLevel {
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
    None,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct NewCompatibility {
    level: CompatibilityLevel,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct CompatibilityChange {
    /// The level before the change.
    previous: Option<String>,
}

pub(super) async fn set_compatibility(
    call: Call,
    SubjectParams { subject }: SubjectParams,
    NewCompatibility { level }: NewCompatibility,
) -> Result<Change<CompatibilityChange>, ApiError> {
    let client = call.shared.schemas.client()?;
    Access::to_subjects(&call, [&*subject]).await?.check_change(&subject)?;
    versions(&client, &subject).await?;
    let previous = compatibility(&client, &subject).await?;
    let body = Some(json!({ "compatibility": level }).to_string());
    let request = Request { method: "PUT", target: subject_path("config", &subject)?, body };
    request.send::<IgnoredAny>(&call, &client).await?;
    Ok(call.change(request.command(&client), CompatibilityChange { previous }))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SchemaDeletion {
    /// The version to delete. Without it, the whole subject is deleted.
    version: Option<i32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct DeletedSchemaVersions {
    versions: Vec<i32>,
}

pub(super) async fn delete(
    call: Call,
    SubjectParams { subject }: SubjectParams,
    SchemaDeletion { version }: SchemaDeletion,
) -> Result<Change<DeletedSchemaVersions>, ApiError> {
    let client = call.shared.schemas.client()?;
    Access::to_subjects(&call, [&*subject]).await?.check_change(&subject)?;
    let mut versions = versions(&client, &subject).await?;
    let mut target = subject_path("subjects", &subject)?;
    if let Some(version) = version {
        if !versions.contains(&version) {
            return Err(ApiError::not_found(format!("the subject {subject} has no version {version}")));
        }
        versions = vec![version];
        target += &format!("/versions/{version}");
    }
    let request = Request { method: "DELETE", target, body: None };
    request.send::<IgnoredAny>(&call, &client).await?;
    Ok(call.change(request.command(&client), DeletedSchemaVersions { versions }))
}
