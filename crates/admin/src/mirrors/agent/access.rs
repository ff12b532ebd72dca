//! Keeps the source's ACLs, SCRAM users and group settings at the destination.
//!
//! A mirror changes and deletes only what it has created itself. It records that before it creates anything.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_import::mirror::offsets::some_of;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};

use super::{BROKER_ACLS, Session, with_remedy};
use crate::access::{Acl, GroupSettings, Originals, TopicAcls, wanted_acls};
use crate::acl::Resource;
use crate::capture::TopicFilter;
use crate::mirrors::logs::is_transient;
use crate::mirrors::promote::denial;
use crate::mirrors::records::Created;
use crate::scram::Hash;
use crate::{Admin, Error, Result};

const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a round is at least this many times as long as the round.
const IDLE_FACTOR: u32 = 5;
const STEP_TIMEOUT: Duration = Duration::from_secs(20);

/// What the destination lacks.
#[derive(Clone, Default)]
pub(super) struct Findings {
    /// Why the source's ACLs do not protect the copies.
    pub(super) acls: Option<String>,
    pub(super) warnings: BTreeMap<&'static str, String>,
    /// When the last complete round began.
    pub(super) round_ms: Option<i64>,
}

/// What this module and the loop that writes the records tell each other.
pub(super) struct Channels {
    pub(super) wanted: watch::Sender<Arc<Created>>,
    pub(super) recorded: watch::Sender<Arc<Created>>,
    pub(super) findings: watch::Sender<Findings>,
}

impl Channels {
    pub(super) fn new(created: Created) -> Channels {
        let created = Arc::new(created);
        Channels {
            wanted: watch::Sender::new(created.clone()),
            recorded: watch::Sender::new(created),
            findings: watch::Sender::default(),
        }
    }
}

pub(super) struct AccessSync<'a> {
    pub(super) session: &'a Session<'a>,
    pub(super) channels: &'a Channels,
    pub(super) source: Admin,
    pub(super) own: Admin,
    pub(super) filter: TopicFilter,
    /// Whether some applications have moved to the destination. The source's cleanup must then not lock them out.
    pub(super) has_released: bool,
    /// Held while the destination is changed.
    pub(super) turn: Mutex<()>,
}

impl AccessSync<'_> {
    pub(super) async fn run(&self) -> Result<()> {
        loop {
            let (began, began_ms) = (Instant::now(), now_ms());
            let is_protected = self.protect().await.is_ok();
            let _turn = self.turn.lock().await;
            self.note("SCRAM users", self.copy_users()).await;
            self.note("group settings", self.copy_group_settings()).await;
            drop(_turn);
            if is_protected {
                self.channels.findings.send_modify(|findings| findings.round_ms = Some(began_ms));
            }
            sleep(INTERVAL.max(began.elapsed().min(STEP_TIMEOUT) * IDLE_FACTOR)).await;
        }
    }

    /// Gives the selected topics their ACLs. It must succeed before a copy is created, and fails only if a retry may help.
    pub(super) async fn protect(&self) -> Result<()> {
        let _turn = self.turn.lock().await;
        let problem = match self.copy_acls().await {
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => Some(with_remedy(&error, BROKER_ACLS)),
            Ok(()) => None,
        };
        let problem = problem.map(|why| format!("the source's ACLs do not protect the copies: {why}"));
        self.channels.findings.send_modify(|findings| findings.acls = problem);
        Ok(())
    }

    /// Runs a step, and keeps the warning about it current.
    async fn note(&self, subject: &'static str, step: impl Future<Output = Result<()>>) {
        let Ok(result) = timeout(STEP_TIMEOUT, step).await else { return };
        self.channels.findings.send_modify(|findings| match result {
            Ok(()) => _ = findings.warnings.remove(subject),
            Err(error) if is_transient(&error) => {}
            Err(error) => {
                _ = findings.warnings.insert(subject, format!("the {subject} are not mirrored: {error}"))
            }
        });
    }

    fn created(&self) -> Arc<Created> {
        self.channels.wanted.borrow().clone()
    }

    /// Changes the record, and waits until it is durable.
    async fn record(&self, change: impl FnOnce(&mut Created)) {
        let mut created = (*self.created()).clone();
        change(&mut created);
        if created != *self.created() {
            self.channels.wanted.send_replace(Arc::new(created));
        }
        let wanted = self.created();
        _ = self.channels.recorded.subscribe().wait_for(|recorded| Arc::ptr_eq(recorded, &wanted)).await;
    }

    fn is_whole(&self) -> bool {
        self.session.definition.topics.is_none()
    }

    /// Lets the mirror of a failback change what the mirror in the other direction had copied from here.
    pub(super) async fn inherit(&self) -> Result<()> {
        let read = async {
            let Some(forward) = self.source.find_mirror(&self.session.definition.name).await? else {
                return Ok(None);
            };
            let Some(offset) = forward.status().await?.access_offset else { return Ok(None) };
            forward.log.record::<Created>(offset).await.map(Some)
        };
        if let Some(copied) = read.await? {
            self.record(|created| *created = copied).await;
        }
        Ok(())
    }

    async fn copy_acls(&self) -> Result<()> {
        if self.session.definition.target()?.no_acls {
            return Ok(());
        }
        let Some(mut source) = self.source.all_acls().await.map_err(|error| match is_transient(&error) {
            true => error,
            false => {
                Error::failed(format!("{error}; allow the mirror's principal Describe on the source cluster"))
            }
        })?
        else {
            // Without an authorizer, the source says nothing about ACLs, so none is deleted.
            return Ok(());
        };
        // A promotion adds these to stop the source's producers.
        source.retain(|acl| {
            let (resource, entry) = denial(&acl.resource_name);
            *acl != Acl::new(&resource, entry)
        });
        let created = self.created();
        let no_authorizer = || Error::failed("the destination has no authorizer".to_owned());
        let existing = self.own.all_acls().await?.ok_or_else(no_authorizer)?;
        let selected = topic_names(&self.source).await?.filter(|name| self.filter.matches(name));
        let copies: Originals = selected.map(|name| (name.clone(), name)).collect();
        let others = topic_names(&self.own).await?.filter(|name| !copies.contains_key(name)).collect();
        let wanted = wanted_acls(&source, &copies, self.is_whole().then_some(&others));
        // The copy of a topic that is deleted, released or no longer selected keeps its ACLs.
        let is_revoked = |acl: &&Acl| match acl.resource() {
            Resource::Topic if acl.is_prefixed() => !source.contains(acl) && !acl.covers_any(&others),
            Resource::Topic => copies.contains_key(&acl.resource_name) && !wanted.contains(acl),
            _ => !source.contains(acl) && !self.has_released,
        };
        let (added, revoked) =
            (&wanted - &existing, created.acls.iter().filter(is_revoked).cloned().collect());
        self.record(|created| created.acls.extend(added.iter().cloned())).await;
        self.own.add_acls(&added).await?;
        self.own.remove_acls(&revoked).await?;
        self.record(|created| created.acls = &created.acls - &revoked).await;
        let readers = TopicAcls::new(&source).other_readers(&copies, &(&existing - &revoked));
        if readers.is_empty() {
            return Ok(());
        }
        Err(Error::failed(format!("the destination's own ACLs let others read them: {}", some_of(&readers))))
    }

    async fn copy_users(&self) -> Result<()> {
        if self.session.definition.target()?.no_acls || !self.is_whole() {
            return Ok(());
        }
        let source = match self.source.export_scram_users().await {
            Ok(users) => users,
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => {
                let names = async |admin: &Admin| -> BTreeSet<String> {
                    admin
                        .describe_scram_users(&[])
                        .await
                        .into_iter()
                        .flatten()
                        .map(|(name, _)| name)
                        .collect()
                };
                let missing = &names(&self.source).await - &names(&self.own).await;
                let why = format!("{error}; create these at the destination: {}", some_of(&missing));
                return if missing.is_empty() { Ok(()) } else { Err(Error::failed(why)) };
            }
        };
        let created = self.created();
        if source.is_empty() && created.users.is_empty() {
            return Ok(());
        }
        let existing = self.own.export_scram_users().await?;
        // Only a copy has the same salt, so an earlier mirror or a restore has created it.
        let copied = existing.iter().filter(|user| source.binary_search(user).is_ok());
        self.record(|created| created.users.extend(copied.map(|user| user.name.clone()))).await;
        let created = self.created();
        // Another mechanism would be another password for one of the destination's own users.
        let (_, brokers) = self.session.host.listener();
        let is_own = |name: &&String| !created.users.contains(*name) || brokers.user() == Some(name);
        let own: BTreeSet<&String> = existing.iter().map(|it| &it.name).filter(is_own).collect();
        let is_new = |user: &&_| existing.binary_search(*user).is_err();
        let changed: Vec<_> =
            source.iter().filter(is_new).filter(|user| !own.contains(&user.name)).cloned().collect();
        self.record(|created| created.users.extend(changed.iter().map(|user| user.name.clone()))).await;
        self.own.import_scram_users(&changed).await?;
        if self.has_released {
            return Ok(());
        }
        let current: BTreeSet<_> = source.iter().map(|user| (&user.name, user.mechanism)).collect();
        for user in existing
            .iter()
            .filter(|it| !own.contains(&it.name) && !current.contains(&(&it.name, it.mechanism)))
        {
            let deleted = Hash::of_code(user.mechanism).map(|hash| (user.name.clone(), hash));
            self.own.alter_scram_credentials(Vec::new(), deleted.into_iter().collect()).await?;
        }
        let names: BTreeSet<&String> = source.iter().map(|user| &user.name).collect();
        self.record(|created| created.users.retain(|name| names.contains(name))).await;
        Ok(())
    }

    async fn copy_group_settings(&self) -> Result<()> {
        let (mut source, created) = (self.source.group_settings().await?, self.created());
        if source.is_empty() && created.groups.is_empty() {
            return Ok(());
        }
        let is_copied = |(group, _): &(String, _)| created.groups.contains(group);
        let (mut copied, own): (GroupSettings, GroupSettings) =
            self.own.group_settings().await?.into_iter().partition(is_copied);
        copied.retain(|group, _| !self.has_released || source.contains_key(group));
        source.retain(|group, _| !own.contains_key(group));
        self.record(|created| created.groups.extend(source.keys().cloned())).await;
        self.own.change_group_settings(&copied, &source).await?;
        self.record(|created| created.groups.retain(|group| source.contains_key(group))).await;
        Ok(())
    }
}

async fn topic_names(admin: &Admin) -> Result<impl Iterator<Item = String>> {
    Ok(admin.cluster.metadata(None).await?.topics.into_iter().filter_map(|topic| topic.name))
}
