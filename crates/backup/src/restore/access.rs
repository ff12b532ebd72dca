//! Chooses and sets the ACLs, users, quotas and group settings of a restore. It changes nothing that belongs to the topics that are
//! not restored.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::Admin;
use ottla_admin::access::{Acl, GroupSettings, Originals, TopicAcls, wanted_acls};
use ottla_admin::capture::TopicFilter;
use ottla_admin::quota::EntityType;
use ottla_import::mirror::offsets::some_of;

use super::{Restore, RestoreOptions};
use crate::format::state::Quota;
use crate::run::source::read_quotas;
use crate::{Error, Result};

fn unprotected(why: &str, next: &str) -> Error {
    Error::refused(format_args!(
        "{why}; nothing was changed\n    next: {next}, or add --no-acls to let this cluster's ACLs alone decide who may read the topics"
    ))
}

fn describe_entity(quota: &Quota) -> String {
    let parts =
        quota.entity.iter().map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("<default>")));
    parts.collect::<Vec<_>>().join(", ")
}

impl Restore {
    /// Returns whether the rest of the cluster must stay as it is. A new cluster needs its users, whatever is excluded.
    fn is_of_some_topics(&self, options: &RestoreOptions) -> bool {
        options.topics.is_some() || options.offsets_only || options.exclude.is_some() && self.has_source_topic
    }

    /// Notes what the source has removed since the point. A cluster that was only formatted with the same ID would need it.
    fn leave_out_revoked(&mut self, what: String, options: &RestoreOptions) {
        if !self.has_source_topic && !self.is_of_some_topics(options) && !self.targets.is_empty() {
            self.plan.refusals.push(format!(
                "the point has {what}, and this cluster has the source's ID\n    next: add --acls if it was formatted again, or --no-acls \
                 if they were revoked"
            ));
        }
        self.plan.left_out.push(format!("{what}; --acls restores them"));
    }

    /// Keeps the saved ACLs that are to be created. `others` has the destination's topics.
    pub(super) async fn choose_acls(
        &mut self,
        mut others: BTreeSet<String>,
        options: &RestoreOptions,
    ) -> Result<()> {
        let saved = self.saved.access.acls.take();
        if options.no_acls || options.offsets_only && !options.acls {
            if options.no_acls && saved.is_none_or(|saved| !saved.is_empty()) {
                self.plan.left_out.push("the ACLs (--no-acls)".to_owned());
            }
            return Ok(());
        }
        let mut copies: Originals =
            self.targets.iter().map(|(name, target)| (name.clone(), target.source_name.clone())).collect();
        copies.extend(self.restored_names.clone());
        let is_source = self.cluster.cluster_id() == self.backup.cluster_id();
        let is_protected =
            self.saved.access.has_authorizer || saved.as_ref().is_none_or(|saved| !saved.is_empty());
        self.is_live_source = self.has_source_topic;
        if !is_source && !is_protected {
            return Ok(());
        }
        let existing = Admin::new(&self.cluster).all_acls().await;
        let existing = existing.map_err(Error::cluster("read the ACLs (--no-acls leaves them out)"))?;
        // The source itself knows better who may read now: a saved grant may have been revoked.
        self.is_live_source |= is_source && existing.as_ref().is_some_and(|acls| !acls.is_empty());
        let keeps_grants = self.is_live_source && !options.acls;
        let mut saved: BTreeSet<Acl> = match saved {
            Some(saved) => saved.into_iter().collect(),
            None if keeps_grants => BTreeSet::new(),
            None => {
                return Err(unprotected(
                    "the backup could not read the ACLs at this point",
                    "choose another with --at",
                ));
            }
        };
        let Some(existing) = existing else {
            let why = "ACLs protected the source, but this cluster has no authorizer";
            return if self.has_source_topic || !is_protected {
                Ok(())
            } else {
                Err(unprotected(why, "set authorizer.class.name"))
            };
        };
        if keeps_grants {
            let grants = saved.iter().filter(|acl| !acl.is_denial() && !existing.contains(acl)).count();
            if grants > 0 {
                self.leave_out_revoked(
                    format!("{grants} ACL(s) that this cluster no longer grants"),
                    options,
                );
            }
            saved.retain(Acl::is_denial);
            saved.extend(existing.iter().cloned());
        }
        let source = TopicAcls::new(&saved);
        let ordinary = TopicFilter::default();
        others.retain(|name| !copies.contains_key(name) && ordinary.matches(name));
        let mut acls = if keeps_grants || self.is_of_some_topics(options) {
            BTreeSet::new()
        } else if options.exclude.is_none() && (others.is_empty() || options.acls) {
            saved.clone()
        } else {
            wanted_acls(&saved, &copies, Some(&others))
        };
        let used: BTreeSet<&Acl> = copies.values().flat_map(|name| source.of(name)).collect();
        let unused = saved
            .iter()
            .filter(|acl| !(used.contains(acl) || existing.contains(acl) || acls.contains(acl)))
            .count();
        if unused > 0 {
            self.plan.left_out.push(format!("{unused} ACL(s) that do not belong to the restored topics"));
        }
        acls.extend(existing.iter().cloned());
        let of_copies = source.for_copies(&copies, &TopicAcls::new(&acls));
        acls.extend(of_copies);
        let readers = source.other_readers(&copies, &acls);
        if !readers.is_empty() && !options.acls && (is_protected || keeps_grants) && !self.targets.is_empty()
        {
            let why =
                format!("these principals could read a copy, but not its original: {}", some_of(&readers));
            return Err(unprotected(
                &why,
                "choose other names or remove their ACLs, add --acls to accept them",
            ));
        }
        self.acls = &acls - &existing;
        self.plan.acls = self.acls.len();
        self.plan.changes.extend(self.acls.iter().map(|acl| format!("new ACL: {acl}")));
        Ok(())
    }

    /// Keeps the saved SCRAM users that the cluster lacks.
    pub(super) async fn choose_users(&mut self, options: &RestoreOptions) -> Result<()> {
        let is_partial = self.is_of_some_topics(options);
        let left_out = &mut self.plan.left_out;
        let mut users = match self.saved.access.users.take() {
            Some(users) if users.is_empty() => return Ok(()),
            users if is_partial => {
                left_out.extend(
                    users.map(|_| "the SCRAM users, because only some topics are restored".to_owned()),
                );
                return Ok(());
            }
            Some(users) if !options.no_acls => users,
            users => {
                let why = if users.is_some() { " (--no-acls)" } else { ", which this point does not have" };
                left_out.push(format!("the SCRAM users{why}"));
                return Ok(());
            }
        };
        let existing = Admin::new(&self.cluster).export_scram_users().await;
        let existing =
            existing.map_err(Error::cluster("read the SCRAM users (--no-acls leaves them out)"))?;
        let existing: BTreeSet<String> = existing.into_iter().map(|user| user.name).collect();
        users.retain(|user| !existing.contains(&user.name));
        let names: BTreeSet<&String> = users.iter().map(|user| &user.name).collect();
        if self.is_live_source && !options.acls && !names.is_empty() {
            self.leave_out_revoked(
                format!("{} SCRAM user(s) that this cluster no longer has", names.len()),
                options,
            );
            return Ok(());
        }
        self.plan.changes.extend(names.iter().map(|name| format!("new SCRAM user: {name}")));
        self.saved.access.users = Some(users);
        Ok(())
    }

    /// Keeps the saved settings of the groups that have none. A restore of some topics keeps only those of the groups in them.
    pub(super) async fn choose_group_settings(&mut self, options: &RestoreOptions) -> Result<()> {
        let Some(mut settings) = self.saved.access.group_settings.take() else {
            self.plan.left_out.push("the group settings, which this point does not have".to_owned());
            return Ok(());
        };
        let is_whole =
            !self.is_of_some_topics(options) && options.groups.is_none() && !self.targets.is_empty();
        settings.retain(|group, _| is_whole || self.plan.groups.contains(group));
        if settings.is_empty() || !options.offsets {
            return Ok(());
        }
        let existing = Admin::new(&self.cluster).group_settings().await;
        let existing =
            existing.map_err(Error::cluster("read the group settings (--no-offsets leaves them out)"))?;
        settings.retain(|group, _| !existing.contains_key(group));
        for (group, values) in &settings {
            self.plan.changes.extend(
                values.iter().map(|(key, value)| format!("setting of the group {group}: {key}={value}")),
            );
        }
        self.saved.access.group_settings = Some(settings);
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

    /// Creates the ACLs, the users and the group settings.
    pub(super) async fn set_access(&self, admin: &Admin) -> Result<()> {
        let access = &self.saved.access;
        admin.add_acls(&self.acls).await.map_err(Error::cluster("create the ACLs"))?;
        let users = admin.import_scram_users(access.users.as_deref().unwrap_or_default()).await;
        users.map_err(Error::cluster("create the SCRAM users"))?;
        let Some(settings) = &access.group_settings else { return Ok(()) };
        admin
            .change_group_settings(&GroupSettings::new(), settings)
            .await
            .map_err(Error::cluster("set the group settings"))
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
