//! Changes to configurations and quotas.

use std::collections::BTreeMap;

use ottla_config::Resource;
use ottla_metadata::image::QuotaEntity;
use ottla_metadata::image::config::ConfigResource;
use ottla_protocol::messages::{
    AlterClientQuotasRequest, AlterConfigsRequest, IncrementalAlterConfigsRequest,
};
use serde_json::{Value, json};

use super::{Codes, Exchange};
use crate::{Activity, Change};

/// Returns a value unless it may be a secret, as that of a misspelled key may.
fn shown_value(kind: Option<Resource>, key: &str, value: Option<&String>) -> Value {
    let is_shown = kind.is_some_and(|kind| kind == Resource::BrokerLogger || !kind.is_sensitive(key));
    value.map(|value| if is_shown { value } else { "[hidden]" }).into()
}

pub(super) fn shown<'a>(
    kind: Option<Resource>,
    configs: impl Iterator<Item = (&'a String, Option<&'a String>)>,
) -> Value {
    configs.map(|(key, value)| (key, shown_value(kind, key, value))).collect()
}

fn change(kind: Option<Resource>, name: &str) -> Change {
    let resource_type = match kind {
        Some(Resource::Topic) => "topic",
        Some(Resource::Broker) if name.is_empty() => {
            return Change::new(Activity::Update, "cluster", "kafka-cluster");
        }
        Some(Resource::Broker) => "broker",
        Some(Resource::BrokerLogger) => "broker-logger",
        Some(Resource::ClientMetrics) => "client-metrics",
        Some(Resource::Group) => "group",
        None => "unknown",
    };
    Change::new(Activity::Update, resource_type, name)
}

pub(super) fn replace(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<AlterConfigsRequest>().filter(|(it, _)| !it.validate_only)?;
    let results = response.iter().flat_map(|it| &it.responses);
    let codes = Codes::new(None, results.map(|it| ((it.resource_type, &it.resource_name), it.error_code)));
    let changes = request.resources.iter().map(|it| {
        let kind = Resource::of_wire(it.resource_type);
        let stored = exchange.image.configs.of(&ConfigResource::new(it.resource_type, &it.resource_name));
        let before =
            shown(kind, stored.into_iter().flat_map(|all| all.iter()).map(|(key, value)| (key, Some(value))));
        let after = shown(kind, it.configs.iter().map(|config| (&config.name, config.value.as_ref())));
        change(kind, &it.resource_name)
            .values(before, after)
            .with_code(codes.of(&(it.resource_type, &it.resource_name)))
    });
    Some(changes.collect())
}

pub(super) fn alter(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) =
        exchange.decode::<IncrementalAlterConfigsRequest>().filter(|(it, _)| !it.validate_only)?;
    let results = response.iter().flat_map(|it| &it.responses);
    let codes = Codes::new(None, results.map(|it| ((it.resource_type, &it.resource_name), it.error_code)));
    let changes = request.resources.iter().map(|it| {
        let kind = Resource::of_wire(it.resource_type);
        let stored = exchange.image.configs.of(&ConfigResource::new(it.resource_type, &it.resource_name));
        let before = shown(
            kind,
            it.configs.iter().map(|config| (&config.name, stored.and_then(|all| all.get(&config.name)))),
        );
        let after = it.configs.iter().map(|config| {
            let value = shown_value(kind, &config.name, config.value.as_ref());
            let value = match config.config_operation {
                1 => Value::Null,
                2 => json!({"append": value}),
                3 => json!({"subtract": value}),
                _ => value,
            };
            (&config.name, value)
        });
        let code = codes.of(&(it.resource_type, &it.resource_name));
        change(kind, &it.resource_name).values(before, after.collect::<Value>()).with_code(code)
    });
    Some(changes.collect())
}

pub(super) fn alter_quotas(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) =
        exchange.decode::<AlterClientQuotasRequest>().filter(|(it, _)| !it.validate_only)?;
    let each = response.into_iter().flat_map(|it| it.entries).map(|entry| {
        let entity: BTreeMap<_, _> =
            entry.entity.into_iter().map(|it| (it.entity_type, it.entity_name)).collect();
        (QuotaEntity(entity), entry.error_code)
    });
    let codes = Codes::new(None, each);
    let changes = request.entries.into_iter().map(|entry| {
        let entity =
            QuotaEntity(entry.entity.into_iter().map(|it| (it.entity_type, it.entity_name)).collect());
        let parts =
            entity.0.iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
        let stored = exchange.image.quotas.get(&entity);
        let before: Value =
            entry.ops.iter().map(|op| (&op.key, stored.and_then(|all| all.get(&op.key)).copied())).collect();
        let after: Value = entry.ops.iter().map(|op| (&op.key, (!op.remove).then_some(op.value))).collect();
        let change = Change::new(Activity::Update, "quota", &parts.collect::<Vec<_>>().join(","));
        change.values(before, after).with_code(codes.of(&entity))
    });
    Some(changes.collect())
}
