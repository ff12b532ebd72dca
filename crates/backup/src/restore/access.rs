//! Chooses and sets the ACLs and quotas of a restore. It changes nothing that belongs to the topics that are not restored.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::Admin;
use ottla_admin::acl::{Entry, Operation, Pattern, Permission, Resource, ResourcePattern};
use ottla_admin::quota::EntityType;

use super::{Restore, RestoreOptions};
use crate::format::state::{Acl, Quota};
use crate::run::source::{read_acls, read_quotas};
use crate::{Error, Result};

const ACLS_PER_REQUEST: usize = 1_000;

fn binding(acl: &Acl) -> (ResourcePattern, Entry) {
    let resource = ResourcePattern {
        resource: Resource::of(acl.resource_type),
        name: acl.resource_name.clone(),
        pattern: Pattern::of(acl.pattern_type),
    };
    let entry = Entry {
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: Operation::of(acl.operation),
        permission: Permission::of(acl.permission_type),
    };
    (resource, entry)
}

fn applies_to(acl: &Acl, topic: &str) -> bool {
    let name = acl.resource_name.as_str();
    let matches = match Pattern::of(acl.pattern_type) {
        Pattern::Prefixed => topic.starts_with(name),
        _ => name == topic || name == "*",
    };
    Resource::of(acl.resource_type) == Resource::Topic && matches
}

/// Returns the ACLs that give each topic what applied to it in the backup. `names` has the names there, by those at the
/// destination. A prefix or a wildcard would also change other topics, so it becomes an ACL of the topic alone.
fn of_topics(saved: &[Acl], names: &BTreeMap<String, String>, existing: &BTreeSet<Acl>) -> BTreeSet<Acl> {
    let mut acls = BTreeSet::new();
    for (name, source_name) in names {
        let missing = |acl: &&Acl| !(existing.contains(*acl) && applies_to(acl, name));
        for acl in saved.iter().filter(|acl| applies_to(acl, source_name)).filter(missing) {
            acls.insert(Acl {
                resource_name: name.clone(),
                pattern_type: Pattern::Literal.code(),
                ..acl.clone()
            });
        }
    }
    acls
}

fn describe_acl(acl: &Acl) -> String {
    let (ResourcePattern { resource, name, pattern }, entry) = binding(acl);
    let Entry { principal, host, operation, permission } = entry;
    format!("new ACL: {permission} {operation} for {principal} from {host} on {resource} {name} ({pattern})")
}

fn describe_entity(quota: &Quota) -> String {
    let parts =
        quota.entity.iter().map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("<default>")));
    parts.collect::<Vec<_>>().join(", ")
}

impl Restore {
    /// Keeps the saved ACLs that are to be created.
    pub(super) async fn choose_acls(&mut self, options: &RestoreOptions) -> Result<()> {
        let left_out = &mut self.plan.left_out;
        let saved = match self.saved.access.acls.take() {
            None if options.acls => {
                return Err(Error::refused(
                    "the backup could not read the ACLs at this point; choose another with --at, or remove --acls",
                ));
            }
            None => {
                left_out.push("the ACLs, which the backup could not read".to_owned());
                return Ok(());
            }
            Some(saved) if saved.is_empty() => return Ok(()),
            Some(saved) => saved,
        };
        if !options.acls {
            left_out.push(format!(
                "{} ACL(s), which may include revoked ones; --acls restores them",
                saved.len()
            ));
            return Ok(());
        }
        let existing =
            read_acls(&Admin::new(&self.cluster)).await.map_err(Error::cluster("read the ACLs"))?;
        let existing: BTreeSet<Acl> = existing.into_iter().collect();
        let mut acls: BTreeSet<Acl> = saved.iter().cloned().collect();
        if options.is_partial() {
            let mut names: BTreeMap<String, String> = self
                .targets
                .iter()
                .map(|(name, target)| (name.clone(), target.source_name.clone()))
                .collect();
            names.extend(self.restored_names.clone());
            acls = of_topics(&saved, &names, &existing);
            let others = saved.iter().filter(|acl| !names.values().any(|name| applies_to(acl, name))).count();
            if others > 0 {
                left_out.push(format!("{others} ACL(s) of other topics, of groups and of the cluster"));
            }
        }
        let acls: Vec<Acl> = acls.difference(&existing).cloned().collect();
        self.plan.acls = acls.len();
        self.plan.changes.extend(acls.iter().map(describe_acl));
        self.saved.access.acls = Some(acls);
        Ok(())
    }

    /// Keeps the saved quotas that are to be set.
    pub(super) async fn choose_quotas(&mut self, options: &RestoreOptions) -> Result<()> {
        let left_out = &mut self.plan.left_out;
        let Some(mut quotas) = self.saved.access.quotas.take() else {
            left_out.push("the quotas, which the backup could not read".to_owned());
            return Ok(());
        };
        let count = quotas.len();
        // Without topics to restore, an earlier run has set them.
        if count == 0 || self.targets.is_empty() && !options.is_partial() && !options.overwrites_quotas {
            return Ok(());
        } else if !options.overwrites_quotas && (!options.quotas || options.is_partial()) {
            let why = if options.quotas { "; --quotas restores them" } else { " (--no-quotas)" };
            left_out.push(format!("the quotas of {count} entities{why}"));
            return Ok(());
        }
        let existing = read_quotas(&Admin::new(&self.cluster)).await;
        let existing = existing.map_err(Error::cluster("read the quotas (--no-quotas leaves them out)"))?;
        let existing: BTreeMap<_, _> =
            existing.into_iter().map(|quota| (quota.entity, quota.values)).collect();
        for quota in &mut quotas {
            let (entity, current) = (describe_entity(quota), existing.get(&quota.entity));
            quota.values.retain(|key, value| current.and_then(|it| it.get(key)) != Some(value));
            if current.is_some() && !quota.values.is_empty() && !options.overwrites_quotas {
                quota.values.clear();
                left_out.push(format!(
                    "the quotas of {entity}, which has other ones here; --quotas replaces them"
                ));
            }
            for (key, value) in &quota.values {
                let old = current.and_then(|it| it.get(key)).map_or("none".to_owned(), f64::to_string);
                self.plan.changes.push(format!("quota {key} of {entity}: from {old} to {value}"));
            }
        }
        quotas.retain(|quota| !quota.values.is_empty());
        self.plan.quotas = quotas.len();
        self.saved.access.quotas = Some(quotas);
        Ok(())
    }

    pub(super) async fn create_acls(&self, admin: &Admin) -> Result<()> {
        for acls in self.saved.access.acls.as_deref().unwrap_or_default().chunks(ACLS_PER_REQUEST) {
            let created = admin.create_acls(acls.iter().map(binding).collect()).await;
            let created = created.and_then(|results| results.into_iter().collect::<Result<(), _>>());
            created.map_err(Error::cluster("create the ACLs"))?;
        }
        Ok(())
    }

    pub(super) async fn set_quotas(&self, admin: &Admin) -> Result<()> {
        for quota in self.saved.access.quotas.iter().flatten() {
            let kinds = [EntityType::User, EntityType::ClientId, EntityType::Ip].into_iter();
            let entity = kinds.filter_map(|kind| Some((kind, quota.entity.get(kind.name())?.clone())));
            let values = quota.values.iter().map(|(key, value)| (key.clone(), Some(*value)));
            let set = admin.alter_client_quotas(entity.collect(), values.collect(), false).await;
            set.map_err(Error::cluster("set the quotas (--no-quotas leaves them out)"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(resource: Resource, name: &str, pattern: Pattern, principal: &str) -> Acl {
        Acl {
            resource_type: resource.code(),
            resource_name: name.to_owned(),
            pattern_type: pattern.code(),
            principal: principal.to_owned(),
            host: "*".to_owned(),
            operation: Operation::Read.code(),
            permission_type: Permission::Allow.code(),
        }
    }

    #[test]
    fn a_restored_topic_gets_its_acls_and_no_other_topic_does() {
        let saved = [
            acl(Resource::Topic, "orders", Pattern::Literal, "own"),
            acl(Resource::Topic, "or", Pattern::Prefixed, "prefix"),
            acl(Resource::Topic, "*", Pattern::Literal, "still there"),
            acl(Resource::Topic, "payroll", Pattern::Literal, "other topic"),
            acl(Resource::Group, "orders", Pattern::Literal, "group"),
        ];
        let names = [("copy".to_owned(), "orders".to_owned())].into();
        let expected =
            ["own", "prefix"].map(|principal| acl(Resource::Topic, "copy", Pattern::Literal, principal));
        assert_eq!(of_topics(&saved, &names, &[saved[2].clone()].into()), expected.into());
    }
}
