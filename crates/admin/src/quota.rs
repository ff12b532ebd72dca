//! Quotas of users, client ids and IP addresses (KIP-546).

use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::describe_client_quotas_request::ComponentData;
use ottla_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use crate::error::check;
use crate::{Admin, Result};

/// The type of one part of a quota's entity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum EntityType {
    /// A principal's name.
    User,
    /// A `client.id`.
    ClientId,
    /// An IP address.
    Ip,
}

impl EntityType {
    /// Returns the name in the protocol, such as `client-id`.
    pub fn name(self) -> &'static str {
        match self {
            EntityType::User => "user",
            EntityType::ClientId => "client-id",
            EntityType::Ip => "ip",
        }
    }
}

/// A user, a client id, both, or an IP address. The name `None` is the default, which applies to all that have no quota of
/// their own.
pub type Entity = Vec<(EntityType, Option<String>)>;

/// The quotas of one entity.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct ClientQuota {
    /// The entity, with the user before the client id.
    pub entity: Entity,
    /// The limits on each broker, by key, such as `producer_byte_rate`.
    pub values: Vec<(String, f64)>,
}

impl Admin {
    /// Returns the quotas of the entities that consist of the parts in `exact` and of one part of each type in `any`. If both
    /// are empty, it returns all quotas.
    pub async fn describe_client_quotas(
        &self,
        exact: Entity,
        any: &[EntityType],
    ) -> Result<Vec<ClientQuota>> {
        let component = |kind: EntityType, match_type, name| ComponentData {
            entity_type: kind.name().to_owned(),
            match_type,
            r#match: name,
        };
        // The match types are 0 for a name, 1 for the default, and 2 for any.
        let exact = exact.into_iter().map(|(kind, name)| component(kind, name.is_none().into(), name));
        let components: Vec<_> = exact.chain(any.iter().map(|kind| component(*kind, 2, None))).collect();
        let request = DescribeClientQuotasRequest { strict: !components.is_empty(), components };
        let response = self.cluster.any(&request).await?;
        check(response.error_code, response.error_message)?;
        let quotas = response.entries.into_iter().flatten().map(|entry| {
            let parts =
                [EntityType::User, EntityType::ClientId, EntityType::Ip].into_iter().filter_map(|kind| {
                    let part = entry.entity.iter().find(|part| part.entity_type == kind.name())?;
                    Some((kind, part.entity_name.clone()))
                });
            ClientQuota {
                entity: parts.collect(),
                values: entry.values.into_iter().map(|it| (it.key, it.value)).collect(),
            }
        });
        Ok(quotas.collect())
    }

    /// Sets quotas of an entity and removes those whose value is `None`, or with `validate_only` checks the change.
    pub async fn alter_client_quotas(
        &self,
        entity: Entity,
        values: Vec<(String, Option<f64>)>,
        validate_only: bool,
    ) -> Result<()> {
        let entity = entity
            .into_iter()
            .map(|(kind, entity_name)| EntityData { entity_type: kind.name().to_owned(), entity_name });
        let ops = values.into_iter().map(|(key, value)| OpData {
            key,
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        });
        let entries = vec![EntryData { entity: entity.collect(), ops: ops.collect() }];
        let response = self.cluster.controller(&AlterClientQuotasRequest { entries, validate_only }).await?;
        response.entries.into_iter().try_for_each(|it| check(it.error_code, it.error_message))
    }
}
