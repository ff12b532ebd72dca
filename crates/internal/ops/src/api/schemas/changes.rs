//! Changes to the schema registry. Their equivalent command is `curl`.

use hyper::StatusCode;
use ottla_admin::registry::{RegistryClient, SchemaSource, subject_path};
use ottla_schemas::{Compatibility, Format};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::access::Access;
use super::{compatibility, versions};
use crate::api::{ApiError, Call, Change, Command};
use crate::schemas::{SchemaFormat, SchemaReference, UserRegistry};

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
    fn command(&self, registry: &UserRegistry) -> Command {
        let mut command = Command::new("curl").flag("--fail-with-body").option("--request", self.method);
        if registry.needs_credentials() {
            command = command.flag(r#"--user "${SCHEMA_REGISTRY_USER_INFO:?}""#);
        }
        if let Some(body) = &self.body {
            command = command.option("--header", "Content-Type: application/json").option("--data-raw", body);
        }
        command.argument(format!("{}{}", registry.client.url(), self.target))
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
    /// The version that already has this schema. Registering it again adds none.
    existing_version: Option<i32>,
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
    #[derive(Deserialize)]
    struct Existing {
        version: i32,
    }
    let registry = call.registry()?;
    let client = &registry.client;
    if subject.trim() != subject || subject.contains(char::is_control) {
        return Err(ApiError::bad_request(
            "the subject has a control character, or starts or ends with a space: remove it",
        ));
    }
    if let Some(character) = ottla_config::look_alike(&subject) {
        return Err(ApiError::bad_request(format!("the subject has {character}: type the name again")));
    }
    let path = subject_path("subjects", &subject)?;
    // A reference would reveal a schema that the user may not see.
    let referenced: Vec<&str> = references.iter().map(|reference| &*reference.subject).collect();
    let access = Access::to_subjects(&call, [&referenced[..], &[&*subject]].concat()).await?;
    access.check_change(&subject)?;
    referenced.into_iter().try_for_each(|subject| access.check_read(subject))?;

    let has_references = !references.is_empty();
    let format = Format::from(format);
    let source = SchemaSource::new(format, schema, references.into_iter().map(Into::into).collect());
    let body = json!(source).to_string();
    if let Some(problem) = registry.compiled(source, &subject).await?.err() {
        return Err(ApiError::bad_request(format!("the {format} schema is invalid: {problem}")));
    }
    let previous_version = client.versions(&subject, false).await?.last().copied();
    let call = call.pinned(previous_version)?;
    check_writable(client, &subject).await?;
    let mut existing_version = None;
    if previous_version.is_some() {
        // Not every registry can look a schema up, and the registration does not depend on it.
        existing_version =
            client.send::<Existing>("POST", &path, Some(body.clone())).await.ok().map(|it| it.version);
    }
    let mut is_unchecked = false;
    // In the real run the registry checks for itself.
    if previous_version.is_some() && existing_version.is_none() && call.dry_run {
        match check_compatible(client, &subject, &body).await {
            // Apicurio ignores references in this request, and so rejects a schema that compiled above.
            Err(error) if has_references && error.status == StatusCode::BAD_REQUEST => is_unchecked = true,
            result => result?,
        }
    }
    let request = Request { method: "POST", target: format!("{path}/versions"), body: Some(body) };
    let id = request.send::<Registered>(&call, client).await?.map(|registered| registered.id);
    Ok(call.change(
        request.command(&registry),
        SchemaRegistration { previous_version, existing_version, is_unchecked, id },
    ))
}

/// Fails if the registry is known to reject changes of the subject. If it does not report its mode, the change itself shows that.
async fn check_writable(client: &RegistryClient, subject: &str) -> Result<(), ApiError> {
    #[derive(Deserialize)]
    struct Mode {
        mode: String,
    }
    match client.get(&format!("{}?defaultToGlobal=true", subject_path("mode", subject)?)).await {
        Ok(Mode { mode }) if mode.starts_with("READONLY") => Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("the subject {subject} is read-only: change its mode to READWRITE first"),
        )),
        _ => Ok(()),
    }
}

/// Fails if other schemas are known to refer to one of these versions, which the registry then refuses to delete.
async fn check_unreferenced(
    client: &RegistryClient,
    subject: &str,
    versions: &[i32],
) -> Result<(), ApiError> {
    for version in versions {
        let target = format!("{}/versions/{version}/referencedby", subject_path("subjects", subject)?);
        if let Some(id) = client.get::<Vec<i32>>(&target).await.unwrap_or_default().first() {
            let why = format!(
                "version {version} of {subject} cannot be deleted, because the schema with ID {id} refers to it: delete that schema first"
            );
            return Err(ApiError::new(StatusCode::CONFLICT, why));
        }
    }
    Ok(())
}

/// Checks a schema against the latest version, or against every version if the subject's level is transitive. Each takes a
/// request, because not every registry can check all at once.
async fn check_compatible(client: &RegistryClient, subject: &str, body: &str) -> Result<(), ApiError> {
    #[derive(Deserialize)]
    struct Check {
        is_compatible: bool,
        messages: Option<Vec<String>>,
    }
    let level: Compatibility =
        compatibility(client, subject).await?.and_then(|it| it.parse().ok()).unwrap_or_default();
    let path = subject_path("subjects", subject)?;
    for version in client.compared_versions(subject, level).await? {
        let target = format!("/compatibility{path}/versions/{version}?verbose=true");
        let check: Check = client.send("POST", &target, Some(body.to_owned())).await?;
        if !check.is_compatible {
            let reasons = client.quote(check.messages.unwrap_or_default().join("; "));
            let advice = "Change the schema or the subject's compatibility level";
            let why = format!("the schema is not compatible with version {version}. {advice}. {reasons}");
            return Err(ApiError::new(StatusCode::CONFLICT, why.trim_end()));
        }
    }
    Ok(())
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
    let registry = call.registry()?;
    let client = &registry.client;
    Access::to_subjects(&call, [&*subject]).await?.check_change(&subject)?;
    versions(client, &subject).await?;
    let previous = compatibility(client, &subject).await?;
    let call = call.pinned(&previous)?;
    check_writable(client, &subject).await?;
    let body = Some(json!({ "compatibility": level }).to_string());
    let request = Request { method: "PUT", target: subject_path("config", &subject)?, body };
    request.send::<IgnoredAny>(&call, client).await?;
    Ok(call.change(request.command(&registry), CompatibilityChange { previous }))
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
    let registry = call.registry()?;
    let client = &registry.client;
    Access::to_subjects(&call, [&*subject]).await?.check_change(&subject)?;
    let mut versions = versions(client, &subject).await?;
    let mut target = subject_path("subjects", &subject)?;
    if let Some(version) = version {
        if !versions.contains(&version) {
            return Err(ApiError::not_found(format!("the subject {subject} has no version {version}")));
        }
        versions = vec![version];
        target += &format!("/versions/{version}");
    }
    let call = call.pinned(&versions)?;
    if call.dry_run {
        check_writable(client, &subject).await?;
        check_unreferenced(client, &subject, &versions).await?;
    }
    let request = Request { method: "DELETE", target, body: None };
    request.send::<IgnoredAny>(&call, client).await?;
    Ok(call.change(request.command(&registry), DeletedSchemaVersions { versions }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schemas::tests::built_in;

    #[tokio::test]
    async fn the_preview_checks_every_version_at_a_transitive_level() {
        let (registry, _) = built_in(|_, target| match target {
            "/config/all?defaultToGlobal=true" => Some(json!({"compatibilityLevel": "BACKWARD_TRANSITIVE"})),
            "/config" => Some(json!({"compatibilityLevel": "BACKWARD"})),
            "/subjects/all/versions" | "/subjects/last/versions" => Some(json!([1, 2])),
            _ if target.starts_with("/compatibility/") => {
                Some(json!({"is_compatible": target.contains("/2?")}))
            }
            _ => None,
        });
        let client = registry.for_user(None, [127, 0, 0, 1].into()).unwrap().client;
        assert_eq!(check_compatible(&client, "last", "{}").await, Ok(()));
        let error = check_compatible(&client, "all", "{}").await.unwrap_err();
        assert!(error.status == 409 && error.why.contains("not compatible with version 1"), "{error:?}");
    }
}
