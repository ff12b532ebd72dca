//! Authorization of the APIs that describe, create, alter and delete topics.

use ottla_base::import::STATE_KEY;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse, MetadataRequest, MetadataResponse,
};

use super::imports::{self, ImportPermission};
use super::{
    CLUSTER_DENIED, Decision, OPERATIONS_OMITTED, RequestContext, TOPIC_DENIED, UNKNOWN_TOPIC_ID,
    default_message, filter_response, rewrite_and_filter, take_denied,
};
use crate::authorizer::{Access, Operation, Resource};

/// The first version of Metadata that supports lookup by topic ID.
const METADATA_BY_ID_FROM: i16 = 12;

pub(super) fn metadata(
    request: &mut MetadataRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<MetadataRequest> {
    let auto_creates = request.allow_auto_topic_creation && context.topics.are_made_on_demand();
    let can_describe = |name: &str| access.authorize(Operation::Describe, Resource::Topic(name));
    let can_create = |name: &str| {
        access.authorize_silently(Operation::Create, Resource::Cluster)
            || access.authorize(Operation::Create, Resource::Topic(name))
    };
    let named = request.topics.as_mut().filter(|topics| !(context.version == 0 && topics.is_empty()));
    let Some(topics) = named else {
        // A request for all topics gets only those that the client may describe.
        let access = access.clone();
        return filter_response(move |response: &mut MetadataResponse| {
            let can_describe =
                |name: &str| access.authorize_silently(Operation::Describe, Resource::Topic(name));
            response.topics.retain(|topic| topic.name.as_deref().is_none_or(can_describe));
            set_authorized_operations(response, &access);
        });
    };
    // The handler looks up the ID and ignores any name beside it (the Java client sends an empty one), so
    // authorize the ID.
    let is_by_id = |id: uuid::Uuid| context.version >= METADATA_BY_ID_FROM && !id.is_nil();
    let denied = take_denied(topics, |topic| match &topic.name {
        _ if is_by_id(topic.topic_id) => {
            context.topic_error(access, Operation::Describe, "", Some(topic.topic_id))
        }
        Some(name)
            if !can_describe(name) || (auto_creates && !context.topics.exists(name) && !can_create(name)) =>
        {
            Some(TOPIC_DENIED)
        }
        _ => None,
    });
    let denied: Vec<MetadataResponseTopic> = denied
        .into_iter()
        .map(|(topic, error_code)| MetadataResponseTopic {
            error_code,
            name: topic.name.filter(|_| !is_by_id(topic.topic_id)),
            topic_id: topic.topic_id,
            ..Default::default()
        })
        .collect();
    // In version 0 an empty list means all topics. If every topic was denied, the handler's listing must be
    // discarded.
    let all_denied_in_v0 = context.version == 0 && topics.is_empty();
    let (access, none_denied) = (access.clone(), denied.is_empty());
    let filter = move |response: &mut MetadataResponse| {
        if all_denied_in_v0 {
            response.topics.clear();
        }
        set_authorized_operations(response, &access);
        response.topics.extend(denied);
    };
    if none_denied { filter_response(filter) } else { rewrite_and_filter(filter) }
}

fn set_authorized_operations(response: &mut MetadataResponse, access: &Access) {
    if response.cluster_authorized_operations != OPERATIONS_OMITTED {
        let can_describe = access.authorize_silently(Operation::Describe, Resource::Cluster);
        response.cluster_authorized_operations =
            if can_describe { access.operations(Resource::Cluster) } else { 0 };
    }
    for topic in &mut response.topics {
        if topic.topic_authorized_operations != OPERATIONS_OMITTED {
            let name = topic.name.as_deref().unwrap_or_default();
            topic.topic_authorized_operations = access.operations(Resource::Topic(name));
        }
    }
}

pub(super) fn describe_partitions(
    request: &mut DescribeTopicPartitionsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DescribeTopicPartitionsRequest> {
    let wants_all_topics = request.topics.is_empty();
    let is_denied = |name: &str| !access.authorize(Operation::Describe, Resource::Topic(name));
    let mut denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if let Some(cursor) = &mut request.cursor
        && denied.iter().any(|topic| topic.name == cursor.topic_name)
    {
        // The handler requires a cursor to name a requested topic: it moves on to the next authorized one.
        denied.retain(|topic| topic.name >= cursor.topic_name);
        request.topics.retain(|topic| topic.name > cursor.topic_name);
        if let Some(next) = request.topics.iter().map(|topic| &topic.name).min() {
            (cursor.topic_name, cursor.partition_index) = (next.clone(), 0);
        }
    }
    let denied: Vec<_> = denied
        .into_iter()
        .map(|topic| DescribeTopicPartitionsResponseTopic {
            error_code: TOPIC_DENIED,
            name: Some(topic.name),
            ..Default::default()
        })
        .collect();
    if !wants_all_topics && request.topics.is_empty() {
        return Decision::Deny(DescribeTopicPartitionsResponse { topics: denied, ..Default::default() });
    }
    let (access, none_denied) = (access.clone(), denied.is_empty());
    let filter = move |response: &mut DescribeTopicPartitionsResponse| {
        let can_describe = |name: &str| access.authorize_silently(Operation::Describe, Resource::Topic(name));
        response.topics.retain(|topic| !wants_all_topics || topic.name.as_deref().is_none_or(can_describe));
        // The handler filters before it paginates. Should it not, truncate the listing rather than disclose a
        // name.
        response.next_cursor.take_if(|cursor| !can_describe(&cursor.topic_name));
        for topic in &mut response.topics {
            if topic.topic_authorized_operations != OPERATIONS_OMITTED {
                let name = topic.name.as_deref().unwrap_or_default();
                topic.topic_authorized_operations = access.operations(Resource::Topic(name));
            }
        }
        response.topics.extend(denied);
    };
    if none_denied { filter_response(filter) } else { rewrite_and_filter(filter) }
}

/// The first version of CreateTopics whose response includes the new topic's configs.
const CONFIGS_FROM: i16 = 5;

pub(super) fn create(
    request: &mut CreateTopicsRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<CreateTopicsRequest> {
    let can_create_any = access.authorize_silently(Operation::Create, Resource::Cluster);
    let is_denied =
        |name: &str| !can_create_any && !access.authorize(Operation::Create, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    let permission = ImportPermission::of(access);
    let restricted = request.topics.extract_if(.., |topic| {
        let is_import = topic.configs.iter().any(|config| config.name == STATE_KEY);
        (is_import || imports::is_mirror(&topic.name)) && permission.is_missing()
    });
    let restricted: Vec<_> = restricted.collect();
    let none_denied = denied.is_empty() && restricted.is_empty();
    let (access, version) = (access.clone(), context.version);
    let filter = move |response: &mut CreateTopicsResponse| {
        for topic in
            response.topics.iter_mut().filter(|topic| version >= CONFIGS_FROM && topic.error_code == 0)
        {
            if !access.authorize_silently(Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
                topic.topic_config_error_code = TOPIC_DENIED;
                (topic.num_partitions, topic.replication_factor) = (-1, -1);
                topic.configs = Some(Vec::new());
            }
        }
        response.topics.extend(denied.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name,
            error_code: TOPIC_DENIED,
            error_message: Some("Authorization failed.".to_owned()).filter(|_| version >= 1),
            ..Default::default()
        }));
        response.topics.extend(restricted.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name,
            error_code: CLUSTER_DENIED,
            error_message: imports::message().filter(|_| version >= 1),
            ..Default::default()
        }));
    };
    if none_denied { filter_response(filter) } else { rewrite_and_filter(filter) }
}

pub(super) fn delete(
    request: &mut DeleteTopicsRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<DeleteTopicsRequest> {
    let version = context.version;
    let can_delete_any = access.authorize_silently(Operation::Delete, Resource::Cluster);
    let can = |operation, name: &str| can_delete_any || access.authorize(operation, Resource::Topic(name));
    let permission = ImportPermission::of(access);
    // Returns the error code, and whether the client may know the name.
    let denial = |name: &str| {
        if !can(Operation::Describe, name) {
            Some((TOPIC_DENIED, false))
        } else if !can(Operation::Delete, name) {
            Some((TOPIC_DENIED, true))
        } else {
            (imports::is_mirror(name) && permission.is_missing()).then_some((CLUSTER_DENIED, true))
        }
    };
    let error_result = |name: Option<String>, topic_id, error_code| {
        let message =
            if error_code == CLUSTER_DENIED { imports::message() } else { default_message(error_code) };
        DeletableTopicResult { name, topic_id, error_code, error_message: message.filter(|_| version >= 5) }
    };
    let mut denied = Vec::new();
    request.topic_names.retain(|name| {
        let Some((code, _)) = denial(name) else { return true };
        denied.push(error_result(Some(name.clone()), uuid::Uuid::nil(), code));
        false
    });
    request.topics.retain(|topic| {
        let known = topic.name.clone().or_else(|| context.topics.name(topic.topic_id));
        let Some(name) = known else {
            // The controller rejects an entry that has neither a name nor an ID.
            denied.extend(
                (!topic.topic_id.is_nil()).then(|| error_result(None, topic.topic_id, UNKNOWN_TOPIC_ID)),
            );
            return topic.topic_id.is_nil();
        };
        let Some((code, is_visible)) = denial(&name) else { return true };
        let name = if is_visible { Some(name) } else { topic.name.clone() };
        denied.push(error_result(name, topic.topic_id, code));
        false
    });
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut DeleteTopicsResponse| response.responses.extend(denied))
}

pub(super) fn create_partitions(
    request: &mut CreatePartitionsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<CreatePartitionsRequest> {
    let is_denied = |name: &str| !access.authorize(Operation::Alter, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut CreatePartitionsResponse| {
        response.results.extend(denied.into_iter().map(|topic| CreatePartitionsTopicResult {
            name: topic.name,
            error_code: TOPIC_DENIED,
            error_message: None,
        }));
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
    use ottla_protocol::{ApiKey, Listener};

    use super::*;
    use crate::authorizer::test_access;
    use crate::guard::Topics;

    struct NoTopics;

    impl Topics for NoTopics {
        fn name(&self, _: uuid::Uuid) -> Option<String> {
            None
        }
        fn exists(&self, _: &str) -> bool {
            false
        }
        fn are_made_on_demand(&self) -> bool {
            false
        }
    }

    #[test]
    fn a_cursor_at_a_denied_topic_moves_to_the_next_authorized_one() {
        let access = test_access("ann", &[(3, "ann", 8, "a"), (3, "ann", 8, "c")]);
        let topics: Arc<dyn Topics> = Arc::new(NoTopics);
        let api = ApiKey::DescribeTopicPartitions;
        let context =
            RequestContext { api, version: 0, body: &[], listener: Listener::Broker, topics: &topics };
        let mut request = DescribeTopicPartitionsRequest {
            topics: ["a", "b", "c"].map(|name| TopicRequest { name: name.to_owned() }).into(),
            cursor: Some(Cursor { topic_name: "b".to_owned(), partition_index: 4 }),
            ..Default::default()
        };
        assert!(matches!(describe_partitions(&mut request, &access, context), Decision::RewriteAndFilter(_)));
        assert_eq!(request.cursor, Some(Cursor { topic_name: "c".to_owned(), partition_index: 0 }));
    }
}
