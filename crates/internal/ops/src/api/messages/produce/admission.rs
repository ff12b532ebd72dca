//! Predicts whether a broker accepts a record, because Produce has no `validate_only`.

use ottla_admin::registry::{Framed, Part, SchemaId};
use ottla_admin::{Admin, ConfigResourceType};
use ottla_client::Cluster;

use super::Outgoing;
use crate::api::{ApiError, Call};

/// Fails if the topic's configuration rejects the record. If the caller may not read it, only the broker can decide.
pub(super) async fn check(call: &Call, cluster: &Cluster, record: &Outgoing) -> Result<(), ApiError> {
    let topic = &record.topic;
    let configs = Admin::new(cluster)
        .describe_configs(ConfigResourceType::Topic, topic, None)
        .await
        .unwrap_or_default();
    let value = |key: &str| configs.iter().find(|it| it.name == key)?.value.as_deref();
    let rejected =
        |why: String| Err(ApiError::bad_request(format!("{topic} would reject the record: {why}")));
    if value("ottla.import").is_some_and(|state| !state.is_empty()) {
        return rejected("it is read-only while a restore or a mirror writes it".to_owned());
    }
    if record.key.is_none() && value("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
        return rejected("it is compacted, so every record needs a key".to_owned());
    }
    let size = record.batch_size();
    if let Some(limit) =
        value("max.message.bytes").and_then(|it| it.parse::<usize>().ok()).filter(|limit| size > *limit)
    {
        return rejected(format!("its batch has {size} bytes, and max.message.bytes is {limit}"));
    }
    for (part, name, bytes) in [(Part::Key, "key", &record.key), (Part::Value, "value", &record.value)] {
        let is_validated =
            value(&format!("ottla.schema.validation.{name}")).is_some_and(|level| level != "none");
        let Some(bytes) = bytes.as_ref().filter(|_| is_validated) else { continue };
        let (subject, headers) =
            (part.subject(topic), record.headers.iter().map(|(key, value)| (&key[..], value.as_deref())));
        let is_foreign = match (Framed::find(part, bytes, headers).map(|framed| framed.id), call.registry()) {
            (None, _) => true,
            (Some(SchemaId::Number(id)), Ok(registry)) => {
                registry.client.subjects_of(id).await.is_ok_and(|subjects| !subjects.contains(&subject))
            }
            _ => false,
        };
        if is_foreign {
            return rejected(format!(
                "it validates schemas, so the {name} must be encoded with the subject {subject}"
            ));
        }
    }
    Ok(())
}
