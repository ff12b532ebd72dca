//! Has the cluster validate the steps of a plan, and carries them out.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use ottla_admin::acl::Operation;
use ottla_admin::registry::{RegistryClient, subject_path};
use ottla_admin::scram::{Hash, credential};
use ottla_admin::{Admin, ConfigChange, ConfigResourceType, NewPartitions, Results};
use ottla_client::TopicPartition;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use serde::de::IgnoredAny;
use serde_json::json;

use super::Target;
use super::desired::Errors;
use super::observe::CHUNK;
use super::plan::{Action, Step};
use crate::native::topic::place::place;

const ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).unwrap();
/// A controller takes at most 10,000 records from one request.
const MAX_RECORDS: usize = 5_000;

/// One pass over the steps.
struct Pass<'a> {
    target: &'a Target,
    admin: Admin,
    steps: &'a [Step],
    validate_only: bool,
    errors: Errors,
}

/// Returns why the cluster would reject steps.
pub(super) async fn validate(target: &Target, steps: &[Step]) -> Result<Errors, String> {
    let mut pass = Pass {
        target,
        admin: Admin::new(&target.cluster),
        steps,
        validate_only: true,
        errors: Errors::default(),
    };
    pass.check_permissions().await?;
    pass.change_topics().await?;
    pass.set_quotas().await;
    Ok(pass.errors)
}

/// Carries out the steps. Access is settled before there is anything to access, and nothing is deleted after a failure.
pub(super) async fn run(target: &Target, steps: &[Step]) -> Result<(), Errors> {
    let mut pass = Pass {
        target,
        admin: Admin::new(&target.cluster),
        steps,
        validate_only: false,
        errors: Errors::default(),
    };
    pass.admin
        .add_acls(
            &steps
                .iter()
                .filter_map(
                    |step| if let Action::AddAcl(acl) = &step.action { Some(acl.clone()) } else { None },
                )
                .collect(),
        )
        .await?;
    pass.set_quotas().await;
    pass.change_topics().await?;
    pass.set_replicas().await?;
    pass.register().await;
    // The new password may be that of this client, which then cannot connect again.
    pass.change_users(false).await?;
    if pass.errors.0.is_empty() {
        pass.delete().await?;
    }
    pass.errors.into_result()
}

impl<'a> Pass<'a> {
    fn note(&mut self, step: &Step, result: Result<impl Sized, impl std::fmt::Display>) {
        self.errors.0.extend(result.err().map(|why| step.failure(&why)));
    }

    fn note_all<T>(&mut self, steps: &BTreeMap<&String, &Step>, results: Results<String, T>) {
        for (name, result) in results {
            match steps.get(&name) {
                Some(step) => self.note(step, result),
                None => self.errors.0.extend(result.err().map(|why| format!("{name}: {why}"))),
            }
        }
    }

    /// Checks the permissions of the requests that cannot be validated. Subjects follow the ACLs of their topics only in Ottla's registry.
    async fn check_permissions(&mut self) -> Result<(), String> {
        let is_denied =
            |allowed: i32, operation: Operation| allowed != i32::MIN && allowed & 1 << operation.code() == 0;
        let needs_alter = |step: &&Step| {
            matches!(
                step.action,
                Action::AddAcl(_)
                    | Action::DeleteAcl(_)
                    | Action::SetUser(..)
                    | Action::DeleteUser(..)
                    | Action::SetReplicas(..)
            )
        };
        if let Some(step) = self.steps.iter().find(needs_alter) {
            let described =
                self.target.cluster.describe(false, true).await.map_err(|error| error.to_string())?;
            if is_denied(described.cluster_authorized_operations, Operation::Alter) {
                self.note(step, Err::<(), _>("that needs Alter on the cluster"));
            }
        }
        let deleted: BTreeMap<_, _> = self
            .steps
            .iter()
            .filter_map(|step| {
                if let Action::DeleteTopic(name, _) = &step.action { Some((name, step)) } else { None }
            })
            .collect();
        if deleted.is_empty() {
            return Ok(());
        }
        let request = MetadataRequest {
            topics: Some(
                deleted
                    .keys()
                    .map(|name| MetadataRequestTopic { name: Some((*name).clone()), ..Default::default() })
                    .collect(),
            ),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        for topic in self.target.cluster.any(&request).await.map_err(|error| error.to_string())?.topics {
            if let Some(step) = topic
                .name
                .and_then(|name| deleted.get(&name))
                .filter(|_| is_denied(topic.topic_authorized_operations, Operation::Delete))
            {
                self.note(step, Err::<(), _>("that needs Delete on the topic"));
            }
        }
        Ok(())
    }

    /// Splits the steps of one kind into requests. `records` returns a step's topic and the number of metadata records that it takes.
    fn batches(
        &self,
        records: impl Fn(&'a Action) -> Option<(&'a String, usize)>,
    ) -> Vec<BTreeMap<&'a String, &'a Step>> {
        let (mut batches, mut size) = (Vec::<BTreeMap<_, _>>::new(), usize::MAX);
        for (step, (name, count)) in self.steps.iter().filter_map(|step| Some((step, records(&step.action)?)))
        {
            size = size.saturating_add(count);
            if size > MAX_RECORDS {
                batches.push(BTreeMap::new());
                size = count;
            }
            batches.last_mut().map(|batch| batch.insert(name, step));
        }
        batches
    }

    async fn change_topics(&mut self) -> Result<(), String> {
        // A topic has records for itself and its settings too.
        for batch in self.batches(|it| {
            if let Action::CreateTopic(name, _, count) = it { Some((name, count + 10)) } else { None }
        }) {
            let topics = batch.values().filter_map(|step| {
                if let Action::CreateTopic(_, new, _) = &step.action { Some(new.clone()) } else { None }
            });
            let results = self.admin.create_topics(topics.collect(), self.validate_only).await?;
            self.note_all(&batch, results);
        }
        for batch in self.batches(|it| {
            if let Action::AddPartitions(name, count) = it { Some((name, *count as usize)) } else { None }
        }) {
            let grown = |step: &&Step| {
                if let Action::AddPartitions(name, count) = &step.action {
                    Some(NewPartitions::new(name, *count, None))
                } else {
                    None
                }
            };
            let results = self
                .admin
                .create_partitions(batch.values().filter_map(grown).collect(), self.validate_only)
                .await?;
            self.note_all(&batch, results);
        }
        // The settings of a topic are valid or not together.
        let mut topics = BTreeMap::<&String, Vec<_>>::new();
        for step in self.steps {
            if let Action::SetConfig(topic, key, value) = &step.action {
                topics.entry(topic).or_default().push((step, key, value));
            }
        }
        for batch in topics.iter().collect::<Vec<_>>().chunks(CHUNK / 4) {
            let changes = batch.iter().map(|(name, all)| {
                ConfigChange::new(
                    ConfigResourceType::Topic,
                    name,
                    all.iter().map(|(_, key, value)| (*key, (*value).clone())),
                )
            });
            for (name, result) in
                self.admin.alter_topic_configs(changes.collect(), self.validate_only).await?
            {
                let (Err(why), Some(all)) = (result.map_err(String::from), topics.get(&name)) else {
                    continue;
                };
                let (step, ..) = all.iter().find(|(_, key, _)| why.contains(*key)).unwrap_or(&all[0]);
                self.errors.0.push(step.failure(&why));
            }
        }
        Ok(())
    }

    async fn set_quotas(&mut self) {
        for step in self.steps {
            if let Action::SetQuota(entity, key, value) = &step.action {
                let result = self
                    .admin
                    .alter_client_quotas(entity.parts(), vec![(key.clone(), *value)], self.validate_only)
                    .await;
                self.note(step, result);
            }
        }
    }

    /// Reads each topic again, because it may just have got more partitions. One that this broker does not show yet is left to the next run.
    async fn set_replicas(&mut self) -> Result<(), String> {
        for step in self.steps {
            let Action::SetReplicas(name, count) = &step.action else { continue };
            let metadata =
                self.target.cluster.metadata(Some(&[name])).await.map_err(|error| error.to_string())?;
            let brokers: Vec<i32> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
            let placed =
                metadata.topics.first().map_or(Ok(Vec::new()), |topic| place(topic, &brokers, *count))?;
            let targets =
                placed.into_iter().map(|(index, to)| (TopicPartition::new(name.as_str(), index), Some(to)));
            let result =
                self.admin.alter_reassignments(&targets.collect(), true).await.and_then(ottla_admin::all_ok);
            self.note(step, result);
        }
        Ok(())
    }

    async fn change_users(&mut self, is_deletion: bool) -> Result<(), String> {
        // A request may name a user only once.
        for mechanism in [Hash::Sha256, Hash::Sha512] {
            for steps in self.steps.chunks(CHUNK) {
                let (mut set, mut deleted) = (Vec::new(), Vec::new());
                for step in steps {
                    match &step.action {
                        Action::SetUser(name, hash, password) if *hash == mechanism && !is_deletion => {
                            set.push(credential(name, *hash, password, ITERATIONS))
                        }
                        Action::DeleteUser(name, hash) if *hash == mechanism && is_deletion => {
                            deleted.push((name.clone(), *hash))
                        }
                        _ => {}
                    }
                }
                if !set.is_empty() || !deleted.is_empty() {
                    self.admin
                        .alter_scram_credentials(set, deleted)
                        .await
                        .map_err(|why| format!("failed to change the users: {why}"))?;
                }
            }
        }
        Ok(())
    }

    async fn register(&mut self) {
        let Some(registry) = &self.target.registry else { return };
        for step in self.steps {
            let result = match &step.action {
                Action::SetCompatibility(name, level) => {
                    send(
                        registry,
                        "PUT",
                        ("config", name, ""),
                        Some(json!({"compatibility": level.to_string()})),
                    )
                    .await
                }
                Action::Register(name, source) => {
                    send(registry, "POST", ("subjects", name, "/versions"), Some(json!(source))).await
                }
                _ => continue,
            };
            // Later versions may depend on this one.
            if result.is_err() {
                return self.note(step, result);
            }
        }
    }

    async fn delete(&mut self) -> Result<(), String> {
        let (mut subjects, mut acls) = (Vec::new(), BTreeSet::new());
        for step in self.steps {
            match &step.action {
                // By its ID, so that a topic that was created again since is kept.
                Action::DeleteTopic(_, id) => {
                    let result = self.admin.delete_topic_by_id(*id).await;
                    self.note(step, result);
                }
                Action::DeleteSubject(name) => subjects.push((step, name)),
                Action::DeleteAcl(acl) => _ = acls.insert(acl.clone()),
                _ => {}
            }
        }
        // A subject can be deleted only after those that import it.
        while let Some(registry) = self.target.registry.as_ref().filter(|_| !subjects.is_empty()) {
            let mut failed = Vec::new();
            for &(step, name) in &subjects {
                failed.extend(
                    send(registry, "DELETE", ("subjects", name, ""), None)
                        .await
                        .err()
                        .map(|why| ((step, name), why)),
                );
            }
            if failed.len() == subjects.len() {
                failed.drain(..).for_each(|((step, _), why)| self.errors.0.push(step.failure(&why)));
            }
            subjects = failed.into_iter().map(|(subject, _)| subject).collect();
        }
        self.change_users(true).await?;
        // A denial may protect a topic that is still there.
        if self.errors.0.is_empty() { Ok(self.admin.remove_acls(&acls).await?) } else { Ok(()) }
    }
}

async fn send(
    registry: &RegistryClient,
    method: &str,
    (collection, subject, rest): (&str, &str, &str),
    body: Option<serde_json::Value>,
) -> Result<(), String> {
    let target = subject_path(collection, subject)? + rest;
    Ok(registry.send::<IgnoredAny>(method, &target, body.map(|body| body.to_string())).await.map(drop)?)
}
