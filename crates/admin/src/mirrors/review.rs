//! Finds what a failover would lack, early enough for the operator to correct it.

use std::time::Duration;

use ottla_client::Cluster;
use ottla_import::mirror::offsets::{active_warning, some_of};
use ottla_import::tracker::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::time::timeout;

use super::{NewMirror, groups};
use crate::acl::Operation;
use crate::capture::{TopicFilter, without_coordinators};
use crate::import::Destination;
use crate::links::by_name;
use crate::schemas::{self, SchemaIds};
use crate::{Admin, Error, GroupType, Result};

/// The time for each check of a new mirror.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks whether the destination's registry will have the source's schemas.
#[derive(Default)]
pub(super) struct SchemaReview {
    /// The ends of the two registries' topics at their last comparison, and its result.
    compared: Option<((i64, i64), Option<String>)>,
}

impl SchemaReview {
    pub(super) async fn warning(
        &mut self,
        source: &Cluster,
        destination: &Cluster,
        is_selected: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Option<String>> {
        let Some(original) = schemas::find_topic(source).await? else {
            let Some(topic) = schemas::configured_topic(source).await else { return Ok(None) };
            return Ok(schemas::denial(source, &topic)
                .await
                .map(|why| format!("the schemas are not mirrored, because {why}")));
        };
        let own = schemas::configured_topic(destination).await.unwrap_or(original.clone());
        let local = Destination::connect(destination).await?.each_topic().await?.remove(&own).transpose()?;
        // A read-only topic may be another mirror's.
        let is_copied = local.as_ref().map_or(is_selected(&original), |topic| topic.state.is_some());
        if is_copied && own == original {
            return Ok(None);
        }
        let (cause, remedy) = if own != original {
            let cause =
                format!("the source's schemas are in {original}, but the destination's registry reads {own}");
            (
                cause,
                format!("mirror {original}, and set ottla.schema.registry.topic to it at the destination"),
            )
        } else if local.is_some() {
            let cause = format!("the schemas are not mirrored, because the destination has its own {own}");
            (cause, "import them there with their IDs".to_owned())
        } else {
            let cause =
                format!("the schemas are not mirrored, because the mirror does not select {original}");
            (cause, "add it with ottla mirror update".to_owned())
        };
        let effect = match local {
            Some(_) => self.compare((source, &original), (destination, &own)).await?,
            None => Some("after a failover, the destination gives their IDs to other schemas".to_owned()),
        };
        Ok(effect.map(|effect| format!("{cause}; {effect}. If the mirrored records use them, {remedy}")))
    }

    async fn compare(&mut self, source: (&Cluster, &str), own: (&Cluster, &str)) -> Result<Option<String>> {
        let ends = (schemas::end(source.0, source.1).await?, schemas::end(own.0, own.1).await?);
        if let Some((_, result)) = self.compared.as_ref().filter(|(compared, _)| *compared == ends) {
            return Ok(result.clone());
        }
        let Ok(original) = SchemaIds::read(source.0, source.1).await else {
            return Ok(Some(
                "they cannot be read, so their IDs may mean other schemas at the destination".to_owned(),
            ));
        };
        let result = original.differences(&SchemaIds::read(own.0, own.1).await?);
        self.compared = Some((ends, result.clone()));
        Ok(result)
    }
}

/// Returns whether the source reports that the principal lacks one of the permissions.
fn is_denied(topic: &MetadataResponseTopic, needed: &[Operation]) -> bool {
    let allowed = topic.topic_authorized_operations;
    let lacks = |operation: &Operation| allowed != i32::MIN && allowed & (1 << operation.code()) == 0;
    topic.error_code == ErrorCode::TopicAuthorizationFailed.code()
        || topic.error_code == 0 && needed.iter().any(lacks)
}

async fn permission_warnings(source: &Cluster, filter: &TopicFilter) -> Result<Vec<String>> {
    let request = |topics| MetadataRequest {
        topics,
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let mut warnings = Vec::new();
    let topics = source.any(&request(None)).await?.topics.into_iter();
    let denied = topics.filter(|it| is_denied(it, &[Operation::Read, Operation::DescribeConfigs]));
    let denied: Vec<String> = denied.filter_map(|it| it.name).filter(|name| filter.matches(name)).collect();
    if !denied.is_empty() {
        warnings.push(format!(
            "these topics are left out until the principal has READ and DESCRIBE_CONFIGS on them: {}",
            some_of(&denied)
        ));
    }
    let coordinators = source.any(&request(by_name([OFFSETS_TOPIC, TRANSACTIONS_TOPIC]))).await?.topics;
    if let Some(name) =
        coordinators.into_iter().find(|it| is_denied(it, &[Operation::Read])).and_then(|it| it.name)
    {
        warnings.push(without_coordinators(&format!("the principal may not read {name}")));
    }
    if schemas::configured_topic(source).await.is_none() {
        warnings.extend(schemas::unknown_registry_warning(source, schemas::DEFAULT_TOPIC).await);
    }
    Ok(warnings)
}

/// Names the destination's groups that have members, and offsets in the selected topics at the source.
async fn group_warning(
    source: &Cluster,
    destination: &Admin,
    filter: &TopicFilter,
) -> Result<Option<String>> {
    let (source, mut active) = (Admin::new(source), Vec::new());
    for group in groups::authorized(destination).await?.into_iter().filter(|group| group.has_members) {
        let Ok(found) = source.group_offsets(GroupType::Classic, &group.id, None).await else { continue };
        if found.offsets.keys().any(|at| filter.matches(&at.topic)) {
            active.push(group.id);
        }
    }
    Ok((!active.is_empty()).then(|| active_warning(&active)))
}

impl Admin {
    /// Completes a new mirror of `source`: adds the registry's topic to its patterns, unless that is excluded or exists here. Fails
    /// if nothing here would protect the copies of topics that the source protects.
    pub async fn complete_mirror(&self, source: &Cluster, mirror: &mut NewMirror) -> Result<()> {
        let is_protected = match Admin::new(source).all_acls().await {
            Ok(acls) => acls.is_some(),
            Err(error) => error.is(ErrorCode::ClusterAuthorizationFailed),
        };
        if is_protected && !mirror.no_acls && matches!(self.all_acls().await, Ok(None)) {
            return Err(Error::failed(
                "the source has ACLs, but this cluster has no authorizer, so everyone could read the copies\n    next: set \
                 authorizer.class.name here, or add --no-acls"
                    .to_owned(),
            ));
        }
        let Some(patterns) = &mut mirror.topics else { return Ok(()) };
        let Some(topic) = schemas::find_topic(source).await? else { return Ok(()) };
        let selects =
            |include| TopicFilter::new(Some(include), mirror.exclude.as_deref()).map(|it| it.matches(&topic));
        if !selects(patterns)? && selects(".*")? && self.topic_index().await?.partitions(&topic).is_none() {
            *patterns += &format!(",{}", topic.replace('.', "\\."));
        }
        Ok(())
    }

    /// Returns a sentence for everything that a mirror of these topics would lack: schemas, topics and groups that the principal
    /// of `source` may not read, and groups that have members in this cluster. A check that fails is left to the mirror's status.
    pub async fn review_mirror(&self, source: &Cluster, topics: &TopicFilter) -> Vec<String> {
        let mut review = SchemaReview::default();
        let is_selected = |name: &str| topics.matches(name);
        let (schemas, permissions, groups) = tokio::join!(
            timeout(CHECK_TIMEOUT, review.warning(source, &self.cluster, &is_selected)),
            timeout(CHECK_TIMEOUT, permission_warnings(source, topics)),
            timeout(CHECK_TIMEOUT, group_warning(source, self, topics)),
        );
        let mut warnings = permissions.ok().and_then(Result::ok).unwrap_or_default();
        warnings.extend([schemas, groups].into_iter().flatten().flatten().flatten());
        warnings
    }
}
