//! DeleteTopics, by name or by topic id.

use std::collections::{BTreeMap, BTreeSet};

use crate::image::config::ConfigResource;
use ottla_base::AUDIT_TOPIC;
use ottla_base::sort::CollectBTree;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use ottla_protocol::messages::delete_topics_response::{DeletableTopicResult, DeleteTopicsResponse};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::remove_topic_record::RemoveTopicRecord;
use uuid::Uuid;

use super::{
    Access, ApiError, Decision, MAX_RECORDS_PER_REQUEST, MutationQuota, Record, TopicAction, View,
    charge_quota,
};
use crate::image::Topic;

/// The first request version that supports the error TOPIC_DELETION_DISABLED.
const KNOWS_DELETION_DISABLED: i16 = 3;

/// The results and records collected so far.
struct Deletions<'a> {
    results: Vec<DeletableTopicResult>,
    records: Vec<Record>,
    quota: MutationQuota<'a>,
}

/// Keeps a script that deletes all topics from erasing the record of it. A topic without a leader may have to be replaced.
fn check_unneeded_by_audit(view: &View<'_>, topic: &Topic) -> Result<(), ApiError> {
    if &*topic.name != AUDIT_TOPIC
        || !topic.partition(0).is_some_and(|partition| partition.has_leader())
        || view.image.configs.get(&ConfigResource::topic(AUDIT_TOPIC), "retention.ms") == Some("0")
    {
        return Ok(());
    }
    let message = format!(
        "Cannot delete {AUDIT_TOPIC}, which is the audit log. To give up its events, set its retention.ms to 0 first."
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

impl Deletions<'_> {
    fn reject(&mut self, name: Option<&str>, topic_id: Uuid, error: ApiError) {
        self.results.push(DeletableTopicResult {
            name: name.map(str::to_owned),
            topic_id,
            error_code: error.code.code(),
            error_message: error.message,
        });
    }

    fn delete(&mut self, view: &View<'_>, topic: &Topic) {
        let (name, topic_id) = (&*topic.name, topic.id);
        let allowed = check_unneeded_by_audit(view, topic)
            .and_then(|()| view.check_unneeded_by_tiering(name, "delete"));
        let allowed = allowed.and_then(|()| view.check_unneeded_by_registry(name, "delete"));
        if let Err(error) = allowed.and_then(|()| charge_quota(self.quota, topic.partitions.len())) {
            return self.reject(Some(name), topic_id, error);
        }
        self.records.push((MetadataRecord::RemoveTopicRecord(RemoveTopicRecord { topic_id }), 0));
        self.results.push(DeletableTopicResult {
            name: Some(name.to_owned()),
            topic_id,
            error_code: 0,
            error_message: None,
        });
    }
}

impl View<'_> {
    /// Handles DeleteTopics. Results for topics given by name come before those for topics given by id.
    pub fn delete_topics(
        &self,
        request: &DeleteTopicsRequest,
        request_version: i16,
        access: Access<'_>,
        quota: MutationQuota<'_>,
    ) -> Decision<DeleteTopicsResponse> {
        let mut deletions = Deletions { results: Vec::new(), records: Vec::new(), quota };
        let mut names: BTreeMap<&str, usize> = BTreeMap::new();
        let mut ids: BTreeMap<Uuid, usize> = BTreeMap::new();
        for name in &request.topic_names {
            *names.entry(name).or_default() += 1;
        }
        let invalid = |message: &str| ApiError::new(ErrorCode::InvalidRequest, message);
        for topic in &request.topics {
            match (topic.name.as_deref(), topic.topic_id) {
                (None, id) if id.is_nil() => {
                    deletions.reject(None, id, invalid("Neither topic name nor id were specified."));
                }
                (None, id) => *ids.entry(id).or_default() += 1,
                (Some(name), id) if id.is_nil() => *names.entry(name).or_default() += 1,
                (Some(name), id) => {
                    let error = invalid("You may not specify both topic name and topic id.");
                    deletions.reject(Some(name), id, error);
                }
            }
        }
        if !self.settings.delete_topic_enable {
            let error = if request_version < KNOWS_DELETION_DISABLED {
                invalid("This version does not support topic deletion.")
            } else {
                ApiError::new(ErrorCode::TopicDeletionDisabled, "Topic deletion is disabled.")
            };
            names.keys().for_each(|name| deletions.reject(Some(name), Uuid::nil(), error.clone()));
            ids.keys().for_each(|&id| deletions.reject(None, id, error.clone()));
        } else {
            // A topic given by name and by id is deleted by neither.
            let by_name: BTreeSet<Uuid> =
                names.keys().filter_map(|name| self.image.topics.id_of(name)).collect_btree();
            for (&name, &count) in &names {
                self.delete_by_name(name, count, &ids, access, &mut deletions);
            }
            for (&id, &count) in &ids {
                self.delete_by_id(id, count, by_name.contains(&id), access, &mut deletions);
            }
        }
        if deletions.records.len() > MAX_RECORDS_PER_REQUEST {
            for result in &mut deletions.results {
                (result.error_code, result.error_message) = super::outcome::<()>(Err(ApiError::too_large()));
            }
            deletions.records.clear();
        }
        let deleted = deletions.results.iter().filter(|result| result.error_code == 0);
        let deleted: Vec<&Topic> =
            deleted.filter_map(|it| Some(&**self.image.topics.by_id(it.topic_id)?)).collect();
        let room = MAX_RECORDS_PER_REQUEST - deletions.records.len();
        deletions.records.extend(self.remember_deleted(&deleted, room));
        let response = DeleteTopicsResponse { throttle_time_ms: 0, responses: deletions.results };
        Decision::atomic(deletions.records, response)
    }

    fn delete_by_name(
        &self,
        name: &str,
        count: usize,
        ids: &BTreeMap<Uuid, usize>,
        access: Access<'_>,
        deletions: &mut Deletions<'_>,
    ) {
        let error = if count > 1 {
            ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.")
        } else if !access(TopicAction::Describe, name) {
            ApiError::new(ErrorCode::TopicAuthorizationFailed, "Topic authorization failed.")
        } else {
            match self.image.topics.by_name(name) {
                None => ApiError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    "This server does not host this topic-partition.",
                ),
                Some(_) if !access(TopicAction::Delete, name) => {
                    ApiError::new(ErrorCode::TopicAuthorizationFailed, "Topic authorization failed.")
                }
                Some(topic) if ids.contains_key(&topic.id) => {
                    let error = ApiError::new(
                        ErrorCode::InvalidRequest,
                        "The provided topic name maps to an ID that was already supplied.",
                    );
                    return deletions.reject(Some(name), topic.id, error);
                }
                Some(topic) => return deletions.delete(self, topic),
            }
        };
        deletions.reject(Some(name), Uuid::nil(), error);
    }

    fn delete_by_id(
        &self,
        id: Uuid,
        count: usize,
        given_by_name: bool,
        access: Access<'_>,
        deletions: &mut Deletions<'_>,
    ) {
        if count > 1 {
            let error = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic id.");
            return deletions.reject(None, id, error);
        }
        let Some(topic) = self.image.topics.by_id(id) else {
            let error = ApiError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.");
            return deletions.reject(None, id, error);
        };
        let name = &*topic.name;
        if !access(TopicAction::Delete, name) {
            let shown = access(TopicAction::Describe, name).then_some(name);
            let error = ApiError::new(ErrorCode::TopicAuthorizationFailed, "Topic authorization failed.");
            return deletions.reject(shown, id, error);
        }
        if !given_by_name {
            deletions.delete(self, topic);
        }
    }
}
