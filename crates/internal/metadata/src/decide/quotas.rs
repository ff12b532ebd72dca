//! Client quotas (AlterClientQuotas, DescribeClientQuotas, KIP-546).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntryData as RequestedEntry,
};
use ottla_protocol::messages::alter_client_quotas_response::{
    AlterClientQuotasResponse, EntityData, EntryData,
};
use ottla_protocol::messages::describe_client_quotas_request::ComponentData;
use ottla_protocol::messages::describe_client_quotas_response::{self, ValueData};
use ottla_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::client_quota_record::ClientQuotaRecord;

use super::{ApiError, Decision, MAX_RECORDS_PER_REQUEST, Record, View, outcome};
use crate::image::{Image, QuotaEntity};

/// The value type of a quota key.
#[derive(Clone, Copy)]
enum Kind {
    Any,
    Whole { max: f64, name: &'static str },
}

const LONG: Kind = Kind::Whole { max: i64::MAX as f64, name: "a LONG" };
const INT: Kind = Kind::Whole { max: i32::MAX as f64, name: "an INT" };

/// Keys for users and client ids, and for addresses.
const CLIENT_KEYS: [(&str, Kind); 4] = [
    ("producer_byte_rate", LONG),
    ("consumer_byte_rate", LONG),
    ("request_percentage", Kind::Any),
    ("controller_mutation_rate", Kind::Any),
];
const IP_KEYS: [(&str, Kind); 1] = [("connection_creation_rate", INT)];

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// The match types of a filter component: one name, the default entity, or any entity.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const SPECIFIED: i8 = 2;

/// Handles DescribeClientQuotas.
pub fn describe_client_quotas(
    image: &Image,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    if let Err(error) = validate_filter(&request.components) {
        let (error_code, error_message) = outcome::<()>(Err(error));
        return DescribeClientQuotasResponse {
            error_code,
            error_message,
            entries: None,
            ..Default::default()
        };
    }
    let matches = |entity: &QuotaEntity| {
        let has = |component: &ComponentData| {
            let named = entity.0.get(&component.entity_type);
            named.is_some_and(|name| component.match_type == SPECIFIED || *name == component.r#match)
        };
        (!request.strict || entity.0.len() == request.components.len()) && request.components.iter().all(has)
    };
    let to_result = |(entity, values): (&QuotaEntity, &Arc<BTreeMap<String, f64>>)| {
        describe_client_quotas_response::EntryData {
            entity: entity
                .0
                .iter()
                .map(|(kind, name)| describe_client_quotas_response::EntityData {
                    entity_type: kind.clone(),
                    entity_name: name.clone(),
                })
                .collect(),
            values: values.iter().map(|(key, value)| ValueData { key: key.clone(), value: *value }).collect(),
        }
    };
    let entries = image.quotas.iter().filter(|(entity, _)| matches(entity)).map(to_result);
    DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() }
}

fn validate_filter(components: &[ComponentData]) -> Result<(), ApiError> {
    let mut types = BTreeSet::new();
    for ComponentData { entity_type, match_type, r#match } in components {
        if entity_type.is_empty() {
            return Err(invalid("Invalid empty entity type.".to_owned()));
        }
        if !types.insert(entity_type.as_str()) {
            return Err(invalid(format!(
                "Entity type {entity_type} cannot appear more than once in the filter."
            )));
        }
        if !matches!(entity_type.as_str(), "user" | "client-id" | "ip") {
            return Err(ApiError::new(
                ErrorCode::UnsupportedVersion,
                format!("Unsupported entity type {entity_type}"),
            ));
        }
        let wrong = match (*match_type, r#match) {
            (EXACT, Some(_)) | (DEFAULT | SPECIFIED, None) => continue,
            (EXACT, None) => "Request specified MATCH_TYPE_EXACT, but set match string to null.".to_owned(),
            (DEFAULT, _) => {
                "Request specified MATCH_TYPE_DEFAULT, but also specified a match string.".to_owned()
            }
            (SPECIFIED, _) => {
                "Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.".to_owned()
            }
            (other, _) => format!("Unknown match type {other}"),
        };
        return Err(invalid(wrong));
    }
    if types.contains("ip") && types.len() > 1 {
        return Err(invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user or clientId \
             filter component."
                .to_owned(),
        ));
    }
    Ok(())
}

impl View<'_> {
    /// Handles AlterClientQuotas. `is_host` returns whether a name is an IP address or resolves to one; the
    /// caller does the DNS lookup.
    pub fn alter_client_quotas(
        &self,
        request: &AlterClientQuotasRequest,
        is_host: &dyn Fn(&str) -> bool,
    ) -> Decision<AlterClientQuotasResponse> {
        let mut records = Vec::new();
        let mut entries: Vec<EntryData> = Vec::new();
        let mut seen = BTreeSet::new();
        for requested in &request.entries {
            let entity = QuotaEntity(
                requested.entity.iter().map(|e| (e.entity_type.clone(), e.entity_name.clone())).collect(),
            );
            let result = if seen.contains(&entity) {
                Err(invalid(format!("Ignoring duplicate entity {entity:?}")))
            } else {
                self.alter_quotas(requested, &entity, is_host).map(|new| records.extend(new))
            };
            seen.insert(entity);
            let (error_code, error_message) = outcome(result);
            let named = |e: &ottla_protocol::messages::alter_client_quotas_request::EntityData| EntityData {
                entity_type: e.entity_type.clone(),
                entity_name: e.entity_name.clone(),
            };
            let entity = requested.entity.iter().map(named).collect();
            entries.push(EntryData { error_code, error_message, entity });
        }
        if records.len() > MAX_RECORDS_PER_REQUEST {
            records.clear();
            for entry in &mut entries {
                (entry.error_code, entry.error_message) = outcome::<()>(Err(ApiError::too_large()));
            }
        }
        let response = AlterClientQuotasResponse { throttle_time_ms: 0, entries };
        Decision::atomic(records, response).only_validated(request.validate_only)
    }

    fn alter_quotas(
        &self,
        requested: &RequestedEntry,
        entity: &QuotaEntity,
        is_host: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Record>, ApiError> {
        let keys = keys_of(entity, requested.entity.len(), is_host)?;
        let mut operations = BTreeMap::new();
        for op in &requested.ops {
            let value = (!op.remove).then_some(op.value);
            if operations.insert(op.key.as_str(), value).is_some() {
                return Err(invalid(format!(
                    "Duplicate quota key {} not updating quota for this entity {entity:?}",
                    op.key
                )));
            }
        }
        let nothing = BTreeMap::new();
        let current = self.image.quotas.get(entity).map_or(&nothing, |quotas| quotas);
        let mut records = Vec::new();
        for (key, value) in operations {
            if let Some(value) = value {
                validate(keys, key, value)?;
            }
            // Only what changes is written.
            if current.get(key).copied() != value {
                let record = ClientQuotaRecord {
                    entity: entity.to_record(),
                    key: key.to_owned(),
                    value: value.unwrap_or(0.0),
                    remove: value.is_none(),
                };
                records.push((MetadataRecord::ClientQuotaRecord(record), 0));
            }
        }
        Ok(records)
    }
}

/// Validates an entity's combination of types and returns the quota keys allowed for it.
fn keys_of(
    entity: &QuotaEntity,
    named: usize,
    is_host: &dyn Fn(&str) -> bool,
) -> Result<&'static [(&'static str, Kind)], ApiError> {
    if entity.0.is_empty() {
        return Err(invalid("Invalid empty client quota entity".to_owned()));
    }
    if entity.0.len() != named {
        return Err(invalid("Invalid client quota entity, duplicate entity entry".to_owned()));
    }
    for (kind, name) in &entity.0 {
        if !matches!(kind.as_str(), "user" | "client-id" | "ip") {
            return Err(invalid(format!("Unhandled client quota entity type: {kind}")));
        }
        if name.as_deref() == Some("") {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
    }
    match entity.0.get("ip") {
        None => Ok(&CLIENT_KEYS),
        Some(_) if entity.0.len() > 1 => Err(invalid(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId"
                .to_owned(),
        )),
        Some(Some(host)) if !is_host(host) => {
            Err(invalid(format!("{host} is not a valid IP or resolvable host.")))
        }
        Some(_) => Ok(&IP_KEYS),
    }
}

fn validate(keys: &[(&str, Kind)], key: &str, value: f64) -> Result<(), ApiError> {
    let Some(&(_, kind)) = keys.iter().find(|(name, _)| *name == key) else {
        return Err(invalid(format!("Invalid configuration key {key}")));
    };
    // Also rejects NaN.
    if value.is_nan() || value <= 0.0 {
        return Err(invalid(format!("Quota {key} must be greater than 0")));
    }
    match kind {
        Kind::Any => Ok(()),
        Kind::Whole { max, name } if value > max => {
            Err(invalid(format!("Proposed value for {key} is too large for {name}.")))
        }
        Kind::Whole { .. } if (value % 1.0).abs() > 1e-6 => {
            Err(invalid(format!("{key} cannot be a fractional value.")))
        }
        Kind::Whole { .. } => Ok(()),
    }
}
