//! Reads schemas, their references, and the versions and settings of subjects.

use std::collections::HashSet;

use ottla_schemas::{Compatibility, Import, MAX_REFERENCES, MAX_SCHEMA_BYTES};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::{
    Reference, RegistryClient, RegistryError, SchemaId, SchemaSource, SubjectConfig, Version, subject_path,
};

/// The number of versions that [`RegistryClient::ids_of`] fetches, with one request each.
const MAX_LISTED_VERSIONS: usize = 64;

impl RegistryClient {
    /// Like [`RegistryClient::get`], with `None` for "not found".
    ///
    /// # Errors
    /// The request failed for another reason.
    pub async fn find<T: DeserializeOwned>(&self, target: &str) -> Result<Option<T>, RegistryError> {
        match self.get(target).await {
            Err(error) if error.is_not_found() => Ok(None),
            other => other.map(Some),
        }
    }

    /// Fetches a schema.
    ///
    /// # Errors
    /// The schema does not exist, or the request failed.
    pub async fn schema(&self, id: SchemaId) -> Result<SchemaSource, RegistryError> {
        let collection = if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" };
        self.get(&format!("/schemas/{collection}/{id}")).await
    }

    /// Fetches the subjects of a schema. Soft-deleted versions count, because old records still use them.
    ///
    /// # Errors
    /// The request failed.
    pub async fn subjects_of(&self, id: i32) -> Result<Vec<String>, RegistryError> {
        #[derive(Deserialize)]
        struct Use {
            subject: String,
        }
        let uses: Option<Vec<Use>> = self.find(&format!("/schemas/ids/{id}/versions?deleted=true")).await?;
        Ok(uses.into_iter().flatten().map(|it| it.subject).collect())
    }

    /// Fetches the numbers of a subject's versions in ascending order. A subject that does not exist has none.
    ///
    /// # Errors
    /// The request failed.
    pub async fn versions(&self, subject: &str, include_deleted: bool) -> Result<Vec<i32>, RegistryError> {
        let query = if include_deleted { "?deleted=true" } else { "" };
        let target = format!("{}/versions{query}", subject_path("subjects", subject)?);
        let mut versions: Vec<i32> = self.find(&target).await?.unwrap_or_default();
        versions.sort_unstable();
        Ok(versions)
    }

    /// Fetches a version of a subject, by default the latest.
    ///
    /// # Errors
    /// The version does not exist or is deleted, or the request failed.
    pub async fn version(&self, subject: &str, version: Option<i32>) -> Result<Version, RegistryError> {
        let version = version.map_or("latest".to_owned(), |version| version.to_string());
        self.version_in_own_context(subject, &version).await
    }

    /// A registry searches the other contexts for a subject that does not exist. Their IDs would mean other schemas here.
    async fn version_in_own_context(&self, subject: &str, version: &str) -> Result<Version, RegistryError> {
        #[derive(Deserialize)]
        struct Found {
            subject: Option<String>,
            #[serde(flatten)]
            version: Version,
        }
        let path = subject_path("subjects", subject)?;
        let found: Found = self.get(&format!("{path}/versions/{version}")).await?;
        if found.subject.is_some_and(|found| found != subject && found.starts_with(":.")) {
            // This request follows an alias, but searches nothing.
            self.get::<IgnoredAny>(&format!("{path}/versions?deleted=true")).await?;
        }
        Ok(found.version)
    }

    /// Fetches a version of a subject, even if it is soft-deleted.
    ///
    /// # Errors
    /// The version does not exist, or the request failed.
    pub async fn stored_version(&self, subject: &str, version: i32) -> Result<Version, RegistryError> {
        self.version_in_own_context(subject, &format!("{version}?deleted=true")).await
    }

    /// Fetches the ID and GUID of each of a subject's last 64 versions, including those that are soft-deleted.
    ///
    /// # Errors
    /// A request failed.
    pub async fn ids_of(&self, subject: &str) -> Result<Vec<(i32, Option<SchemaId>)>, RegistryError> {
        let mut ids = Vec::new();
        for version in self.versions(subject, true).await?.into_iter().rev().take(MAX_LISTED_VERSIONS) {
            match self.stored_version(subject, version).await {
                Ok(Version { id, guid, .. }) => {
                    ids.push((id, guid.and_then(|it| it.parse().ok()).map(SchemaId::Guid)))
                }
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(ids)
    }

    /// Fetches the settings of a subject, or else those of the registry.
    ///
    /// # Errors
    /// A request failed.
    pub async fn config(&self, subject: &str) -> Result<SubjectConfig, RegistryError> {
        let target = format!("{}?defaultToGlobal=true", subject_path("config", subject)?);
        match self.find::<SubjectConfig>(&target).await? {
            Some(own) if own.level.is_some() => Ok(own),
            own => {
                let global: SubjectConfig = self.get("/config").await?;
                Ok(SubjectConfig { policy: own.and_then(|own| own.policy).or(global.policy), ..global })
            }
        }
    }

    /// Fetches the versions that a new schema is compared with at this level, the newest first.
    ///
    /// # Errors
    /// The request failed.
    pub async fn compared_versions(
        &self,
        subject: &str,
        level: Compatibility,
    ) -> Result<Vec<i32>, RegistryError> {
        let count = if level.is_transitive() { usize::MAX } else { 1 };
        Ok(self.versions(subject, false).await?.into_iter().rev().take(count).collect())
    }

    /// Fetches a schema's direct and indirect references, in the order that [`ottla_schemas::Schema::parse`] needs, and returns
    /// them with the size of all texts. `subject` is the schema's own, if known: its context applies to the references.
    ///
    /// # Errors
    /// [`RegistryError::Unavailable`] or [`RegistryError::InvalidReferences`].
    pub async fn imports(
        &self,
        root: &SchemaSource,
        subject: Option<&str>,
    ) -> Result<(Vec<Import>, usize), RegistryError> {
        let invalid = |why: String| Err(RegistryError::InvalidReferences(why));
        let (mut bytes, mut names, mut imports) = (root.schema.len(), HashSet::new(), Vec::new());
        // Depth first, so that each import comes after its own. A name is followed once, which ends cycles.
        let mut stack = Vec::new();
        let mut pending = in_context(root.references.clone(), subject.unwrap_or_default());
        while bytes <= MAX_SCHEMA_BYTES {
            let Some(Reference { name, subject, version }) = pending.next() else {
                let Some((import, rest)) = stack.pop() else { return Ok((imports, bytes)) };
                imports.push(import);
                pending = rest;
                continue;
            };
            if !names.insert(name.clone()) {
                continue;
            }
            if names.len() > MAX_REFERENCES {
                return invalid(format!("it has more than {MAX_REFERENCES} references"));
            }
            // Old records still use a schema after it and its references were soft-deleted.
            let found = match version {
                1.. => self.stored_version(&subject, version).await,
                _ => self.version(&subject, None).await,
            };
            let source = match found {
                Ok(found) => found.source,
                Err(error @ RegistryError::Unavailable(_)) => return Err(error),
                Err(error) => {
                    return invalid(format!(
                        "failed to fetch its reference {subject:.300}, version {version}: {error}"
                    ));
                }
            };
            let listed =
                source.references.iter().map(|it| size_of::<Reference>() + it.name.len() + it.subject.len());
            bytes += name.len() + source.schema.len() + listed.sum::<usize>();
            let rest = std::mem::replace(&mut pending, in_context(source.references, &subject));
            stack.push((Import::new(name, source.schema), rest));
        }
        invalid(format!("with its references, it is larger than {} MiB", MAX_SCHEMA_BYTES >> 20))
    }
}

/// Qualifies the subjects that name no context with the context of `owner`, as in `:.context:subject`.
fn in_context(mut references: Vec<Reference>, owner: &str) -> std::vec::IntoIter<Reference> {
    if let Some((context, _)) = owner.strip_prefix(":.").and_then(|rest| rest.split_once(':')) {
        for reference in references.iter_mut().filter(|it| !it.subject.starts_with(":.")) {
            reference.subject = format!(":.{context:.255}:{}", reference.subject);
        }
    }
    references.into_iter()
}
