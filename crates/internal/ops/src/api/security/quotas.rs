//! Lists and changes client quotas (KIP-546).

use std::collections::BTreeMap;
use std::net::IpAddr;

use ottla_admin::Admin;
use ottla_admin::quota::{Entity, EntityType};
use ottla_client::Cluster;
use serde::{Deserialize, Serialize};

use super::{TextFilter, failure, in_background, own_principal, paginate, validate_name};
use crate::api::{ApiError, Call, Change, Command, Empty};

/// Quotas are doubles, which would round a larger whole number.
const MAX_VALUE: f64 = ((1_u64 << 53) - 1) as f64;
/// More than Kafka has keys for one entity.
const MAX_KEYS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
enum QuotaEntityType {
    User,
    ClientId,
    Ip,
}

impl QuotaEntityType {
    const ALL: [QuotaEntityType; 3] = [QuotaEntityType::User, QuotaEntityType::ClientId, QuotaEntityType::Ip];

    fn admin_type(self) -> EntityType {
        match self {
            QuotaEntityType::User => EntityType::User,
            QuotaEntityType::ClientId => EntityType::ClientId,
            QuotaEntityType::Ip => EntityType::Ip,
        }
    }

    fn tool_name(self) -> &'static str {
        match self {
            QuotaEntityType::User => "users",
            QuotaEntityType::ClientId => "clients",
            QuotaEntityType::Ip => "ips",
        }
    }
}

/// One part of a quota's entity. An entity is a user, a client ID, both, or an IP address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct QuotaEntityPart {
    #[serde(rename = "type")]
    kind: QuotaEntityType,
    /// Null for the default, which applies to each user, client ID or address that has no quota of its own.
    #[serde(deserialize_with = "Option::deserialize")]
    name: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct QuotaRow {
    entity: Vec<QuotaEntityPart>,
    /// The limits on each broker, by Kafka's key, such as `producer_byte_rate`.
    values: BTreeMap<String, f64>,
}

fn entity_of(parts: &[QuotaEntityPart]) -> Entity {
    parts.iter().map(|part| (part.kind.admin_type(), part.name.clone())).collect()
}

/// Fetches the quotas of exactly this entity, or all quotas if it is empty.
async fn fetch(cluster: &Cluster, entity: &[QuotaEntityPart]) -> Result<Vec<QuotaRow>, ApiError> {
    let quotas = Admin::new(cluster).describe_client_quotas(entity_of(entity), &[]).await;
    let rows = quotas
        .map_err(|error| failure(error, "read the quotas", "DESCRIBE_CONFIGS"))?
        .into_iter()
        .map(|quota| {
            let parts = quota.entity.into_iter().filter_map(|(kind, name)| {
                Some(QuotaEntityPart {
                    kind: QuotaEntityType::ALL.into_iter().find(|it| it.admin_type() == kind)?,
                    name,
                })
            });
            QuotaRow { entity: parts.collect(), values: quota.values.into_iter().collect() }
        });
    Ok(rows.collect())
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct QuotaFilter {
    /// Text in a name of the entity, in any case.
    search: Option<String>,
    /// Only entities with a part of this type.
    entity_type: Option<QuotaEntityType>,
    offset: Option<usize>,
    /// 50 by default, at most 1000.
    limit: Option<usize>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct QuotaList {
    /// The number of entities that match the filter.
    all: usize,
    quotas: Vec<QuotaRow>,
}

pub(super) async fn list(call: Call, filter: QuotaFilter) -> Result<QuotaList, ApiError> {
    let mut rows = fetch(&call.brokers().await?, &[]).await?;
    in_background(move || {
        let search = TextFilter::new(filter.search.as_deref());
        rows.retain(|row| {
            filter.entity_type.is_none_or(|kind| row.entity.iter().any(|part| part.kind == kind))
                && search.matches(row.entity.iter().filter_map(|part| part.name.as_deref()))
        });
        rows.sort_unstable_by(|a, b| a.entity.cmp(&b.entity));
        let (all, quotas) = paginate(rows, filter.offset, filter.limit);
        QuotaList { all, quotas }
    })
    .await
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct QuotaChangeRequest {
    entity: Vec<QuotaEntityPart>,
    /// The new values by key. Null removes a quota, and the other keys keep theirs.
    values: BTreeMap<String, Option<f64>>,
}

impl QuotaChangeRequest {
    fn validate(&self) -> Result<(), ApiError> {
        use QuotaEntityType::{ClientId, User};
        let kinds: Vec<_> = self.entity.iter().map(|part| part.kind).collect();
        if !matches!(kinds[..], [_] | [User, ClientId] | [ClientId, User]) {
            return Err(ApiError::bad_request("a quota is for a user, a client ID, both, or an IP address"));
        }
        if self.values.len() > MAX_KEYS {
            return Err(ApiError::bad_request(format!("a change can have at most {MAX_KEYS} keys")));
        }
        match self.values.iter().find(|(_, value)| value.is_some_and(|it| it <= 0.0 || it > MAX_VALUE)) {
            Some((key, _)) => {
                Err(ApiError::bad_request(format!("{key} must be above 0 and at most {MAX_VALUE}")))
            }
            None => Ok(()),
        }
    }
}

/// Validates the names of an entity that has no quotas yet.
fn validate_new(entity: &[QuotaEntityPart]) -> Result<(), ApiError> {
    for part in entity {
        let Some(name) = &part.name else { continue };
        validate_name(part.kind.admin_type().name(), name)?;
        if part.kind == QuotaEntityType::Ip && name.parse::<IpAddr>().is_err() {
            return Err(ApiError::bad_request("an IP quota needs one IP address, such as 192.0.2.1"));
        }
    }
    Ok(())
}

#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct QuotaValueChange {
    key: String,
    before: Option<f64>,
    after: Option<f64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct QuotaChange {
    changes: Vec<QuotaValueChange>,
    /// Whether a limit is set for an entity that matches the caller's console session.
    may_throttle_caller: bool,
}

pub(super) async fn alter(
    call: Call,
    _: Empty,
    body: QuotaChangeRequest,
) -> Result<Change<QuotaChange>, ApiError> {
    body.validate()?;
    let cluster = call.brokers().await?;
    let current = fetch(&cluster, &body.entity).await?.pop();
    if current.is_none() {
        validate_new(&body.entity)?;
    }
    let changes = differences(&current.map(|row| row.values).unwrap_or_default(), body.values);
    if changes.is_empty() {
        return Err(ApiError::bad_request("nothing to change: set, change or remove at least one limit"));
    }
    let command = command(call.command("kafka-configs.sh").await?, &body.entity, &changes);
    let values = changes.iter().map(|change| (change.key.clone(), change.after)).collect();
    let altered =
        Admin::new(&cluster).alter_client_quotas(entity_of(&body.entity), values, call.dry_run).await;
    altered.map_err(|error| failure(error, "change the quota", "ALTER_CONFIGS"))?;
    let client_id = cluster.properties().get("client.id").unwrap_or_default();
    let may_throttle_caller = changes.iter().any(|change| change.after.is_some())
        && matches_client(&body.entity, own_principal(&call).name(), client_id);
    Ok(call.change(command, QuotaChange { changes, may_throttle_caller }))
}

/// Drops the values that stay as they are; `kafka-configs` rejects the removal of a quota that is not set.
fn differences(
    current: &BTreeMap<String, f64>,
    wanted: BTreeMap<String, Option<f64>>,
) -> Vec<QuotaValueChange> {
    let changes = wanted.into_iter().map(|(key, after)| QuotaValueChange {
        before: current.get(&key).copied(),
        key,
        after,
    });
    changes.filter(|change| change.before != change.after).collect()
}

/// Whether an entity covers a client on the node's own machine. A more specific quota may still override it.
fn matches_client(entity: &[QuotaEntityPart], user: &str, client_id: &str) -> bool {
    entity.iter().all(|part| {
        part.name.as_deref().is_none_or(|name| match part.kind {
            QuotaEntityType::User => name == user,
            QuotaEntityType::ClientId => name == client_id,
            QuotaEntityType::Ip => name.parse().is_ok_and(|address: IpAddr| address.is_loopback()),
        })
    })
}

fn command(base: Command, entity: &[QuotaEntityPart], changes: &[QuotaValueChange]) -> Command {
    let mut command = base.flag("--alter");
    for part in entity {
        command = command.option("--entity-type", part.kind.tool_name());
        command = match &part.name {
            Some(name) => command.option("--entity-name", name),
            None => command.flag("--entity-default"),
        };
    }
    let set: Vec<_> = changes.iter().filter_map(|it| Some(format!("{}={}", it.key, it.after?))).collect();
    let removed: Vec<_> = changes.iter().filter(|it| it.after.is_none()).map(|it| it.key.clone()).collect();
    for (option, list) in [("--add-config", set), ("--delete-config", removed)] {
        if !list.is_empty() {
            command = command.option(option, list.join(","));
        }
    }
    command
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn request(entity: Value, values: Value) -> QuotaChangeRequest {
        serde_json::from_value(json!({ "entity": entity, "values": values })).expect("a request")
    }

    #[test]
    fn the_command_holds_only_the_differences() {
        let entity = json!([{ "type": "user", "name": "a b" }, { "type": "client-id", "name": null }]);
        let request =
            request(entity, json!({ "same": 1, "new": 1e15, "gone": null, "unset": null, "half": 0.5 }));
        let current = BTreeMap::from([("same".to_owned(), 1.0), ("gone".to_owned(), 2.0)]);
        assert_eq!(
            command(Command::new("configs"), &request.entity, &differences(&current, request.values))
                .to_string(),
            "configs --alter --entity-type users --entity-name 'a b' --entity-type clients --entity-default \
             --add-config half=0.5,new=1000000000000000 --delete-config gone"
        );
    }

    #[test]
    fn a_forgotten_name_is_not_taken_for_the_default() {
        assert!(serde_json::from_value::<QuotaEntityPart>(json!({ "type": "user" })).is_err());
    }

    #[test]
    fn invalid_entities_and_values_are_rejected() {
        let (user, ip) = (json!({ "type": "user", "name": "ann" }), json!({ "type": "ip", "name": "db" }));
        assert_eq!(request(json!([user]), json!({ "key": 1 })).validate(), Ok(()));
        for entity in [json!([]), json!([user, user]), json!([user, ip])] {
            assert!(request(entity, json!({})).validate().is_err());
        }
        for value in [json!(0), json!(-1), json!(9_007_199_254_740_993_u64)] {
            assert!(request(json!([user]), json!({ "key": value })).validate().is_err(), "{value}");
        }
        assert!(validate_new(&request(json!([ip]), json!({})).entity).is_err());
    }

    #[test]
    fn defaults_match_the_caller() {
        let matches = |entity| matches_client(&request(entity, json!({})).entity, "ann", "console");
        assert!(matches(json!([{ "type": "user", "name": "ann" }, { "type": "client-id", "name": null }])));
        assert!(!matches(json!([{ "type": "user", "name": null }, { "type": "client-id", "name": "app" }])));
        assert!(!matches(json!([{ "type": "ip", "name": "192.0.2.1" }])));
    }
}
