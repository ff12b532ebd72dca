//! Quotas of users, clients and IP addresses, and the SCRAM credentials of users.

use std::io::Write;

use ottla_admin::Admin;
use ottla_admin::quota::{ClientQuota, Entity, EntityType};
use ottla_cli::runtime::{Out, java, java_list};
use ottla_client::Cluster;
use ottla_security::sasl::scram::Hash;

use super::options::{CLIENTS, Entities, IPS, USERS};
use super::{Failure, names, reject};
use crate::scram;

/// Returns the named parts of the entities, and the types without a name. The empty name is the default.
fn parts(entities: &Entities) -> (Entity, Vec<EntityType>) {
    let mut types = entities.types.iter().map(|kind| match kind.as_str() {
        USERS => EntityType::User,
        CLIENTS => EntityType::ClientId,
        _ => EntityType::Ip,
    });
    let named = entities.names.iter().zip(&mut types);
    (
        named.map(|(name, kind)| (kind, Some(name.clone()).filter(|name| !name.is_empty()))).collect(),
        types.collect(),
    )
}

fn mechanism(key: &str) -> Option<i8> {
    scram::hash(key).map(Hash::code)
}

fn is_quota(key: &str) -> bool {
    names::CLIENTS.contains(&key)
}

pub(super) async fn alter(
    cluster: &Cluster,
    entities: &Entities,
    add: &[(String, String)],
    delete: &[String],
) -> Result<(), Failure> {
    let add_keys: Vec<&str> = add.iter().map(|(key, _)| key.as_str()).collect();
    let delete_keys: Vec<&str> = delete.iter().map(String::as_str).collect();
    let kind = entities.types[0].as_str();
    if kind == IPS {
        let all = add_keys.iter().chain(&delete_keys);
        let unknown: Vec<&str> = all.filter(|key| !names::IPS.contains(key)).copied().collect();
        if !unknown.is_empty() {
            return reject(format!(
                "Only connection quota configs can be added for '{IPS}' using --bootstrap-server. Unexpected config names: {}",
                unknown.join(",")
            ));
        }
        return alter_quotas(cluster, entities, add, delete).await;
    }
    let of_client = kind == CLIENTS || entities.types.len() == 2;
    for (keys, done) in [(&add_keys, "added"), (&delete_keys, "deleted")] {
        let unknown: Vec<&&str> =
            keys.iter().filter(|key| !is_quota(key) && (of_client || mechanism(key).is_none())).collect();
        if !unknown.is_empty() {
            let (config_kind, kind) =
                if of_client { ("quota", CLIENTS) } else { ("quota and SCRAM credential", USERS) };
            return reject(format!(
                "Only {config_kind} configs can be {done} for '{kind}' using --bootstrap-server. Unexpected config names: Set{}",
                java_list(unknown).replace('[', "(").replace(']', ")")
            ));
        }
    }
    let scram = add_keys.iter().chain(&delete_keys).any(|key| mechanism(key).is_some());
    if !scram {
        return alter_quotas(cluster, entities, add, delete).await;
    }
    if entities.names.iter().any(String::is_empty) {
        return reject(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.",
        );
    }
    if add_keys.iter().chain(&delete_keys).any(|key| is_quota(key)) {
        return reject(format!(
            "Cannot alter both quota and SCRAM credential configs simultaneously for '{USERS}' using --bootstrap-server."
        ));
    }
    let user = &entities.names[0];
    let mut upsertions = Vec::new();
    for (key, value) in add {
        let made = scram::hash(key).map(|hash| scram::upsertion(user, hash, value));
        upsertions.extend(made.transpose().or_else(reject)?);
    }
    let deletions = delete_keys.iter().filter_map(|key| Some((user.clone(), scram::hash(key)?)));
    Ok(Admin::new(cluster).alter_scram_credentials(upsertions, deletions.collect()).await?)
}

async fn alter_quotas(
    cluster: &Cluster,
    entities: &Entities,
    add: &[(String, String)],
    delete: &[String],
) -> Result<(), Failure> {
    let old = entries(cluster, entities).await?;
    let old = old.first().map(|entry| entry.values.as_slice()).unwrap_or_default();
    let unset: Vec<&str> =
        delete.iter().map(String::as_str).filter(|key| !old.iter().any(|(known, _)| known == key)).collect();
    if !unset.is_empty() {
        return reject(format!("Invalid config(s): {}", unset.join(",")));
    }
    let mut ops = Vec::new();
    for (key, text) in add {
        let Ok(value) = text.trim().parse() else {
            return reject(format!("Cannot parse quota configuration value for {key}: {text}"));
        };
        ops.push((key.clone(), Some(value)));
    }
    ops.extend(delete.iter().map(|key| (key.clone(), None)));
    Ok(Admin::new(cluster).alter_client_quotas(parts(entities).0, ops, false).await?)
}

async fn entries(cluster: &Cluster, entities: &Entities) -> Result<Vec<ClientQuota>, Failure> {
    if entities.names.len() > entities.types.len() {
        return reject("More entity names specified than entity types");
    }
    let (exact, any) = parts(entities);
    Ok(Admin::new(cluster).describe_client_quotas(exact, &any).await?)
}

pub(super) async fn describe(cluster: &Cluster, entities: &Entities, out: &mut Out) -> Result<(), Failure> {
    for entry in entries(cluster, entities).await? {
        let entity = entry.entity.iter().map(|(kind, name)| {
            let shown = if *kind == EntityType::User { "user-principal" } else { kind.name() };
            name.as_ref().map_or_else(|| format!("the default {shown}"), |name| format!("{shown} '{name}'"))
        });
        let entity: Vec<String> = entity.collect();
        let values: Vec<String> = java::sized_hash_order(entry.values, |(key, _)| key)
            .iter()
            .map(|(key, value)| format!("{key}={}", java::double(*value)))
            .collect();
        writeln!(out, "Quota configs for {} are {}", entity.join(", "), values.join(", "))?;
    }
    Ok(())
}

pub(super) async fn describe_users_and_clients(
    cluster: &Cluster,
    entities: &Entities,
    out: &mut Out,
) -> Result<(), Failure> {
    describe(cluster, entities, out).await?;
    if entities.has_type(CLIENTS) || entities.names.iter().any(String::is_empty) {
        return Ok(());
    }
    for (user, result) in Admin::new(cluster).describe_scram_users(&entities.names).await? {
        if let Err(error) = &result {
            let exception = crate::to_exception(error.clone());
            let class = exception.class.rsplit('.').next().unwrap_or_default();
            writeln!(
                out,
                "Error retrieving SCRAM credential configs for user-principal '{user}': {class}: {}",
                exception.message
            )?;
            continue;
        }
        let infos: Vec<String> = result
            .iter()
            .flatten()
            .map(|info| {
                let name = Hash::of_code(info.mechanism).map_or("UNKNOWN", Hash::mechanism);
                format!("{name}=iterations={}", info.iterations)
            })
            .collect();
        writeln!(out, "SCRAM credential configs for user-principal '{user}' are {}", infos.join(", "))?;
    }
    Ok(())
}
