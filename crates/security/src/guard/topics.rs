//! Authorization of the APIs that describe, create, alter and delete topics.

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

use super::{Asked, Left, NOT_ASKED, TOPIC_DENIED, UNKNOWN_ID, part, sentence, take_refused, watched};
use crate::authorizer::{Access, Operation, Resource};

/// The first version of Metadata that supports lookup by topic ID.
const METADATA_BY_ID_FROM: i16 = 12;

pub(super) fn metadata(
    request: &mut MetadataRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<MetadataRequest> {
    let makes = request.allow_auto_topic_creation && asked.topics.are_made_on_demand();
    let sees = |name: &str| access.may(Operation::Describe, Resource::Topic(name));
    let may_make = |name: &str| {
        access.sees(Operation::Create, Resource::Cluster)
            || access.may(Operation::Create, Resource::Topic(name))
    };
    let named = request.topics.as_mut().filter(|topics| !(asked.version == 0 && topics.is_empty()));
    let Some(topics) = named else {
        // A request for all topics gets only those that the client may describe.
        let access = access.clone();
        return watched(move |answer: &mut MetadataResponse| {
            let sees = |name: &str| access.sees(Operation::Describe, Resource::Topic(name));
            answer.topics.retain(|topic| topic.name.as_deref().is_none_or(sees));
            tell_operations(answer, &access);
        });
    };
    // The handler looks up the ID and ignores any name beside it (the Java client sends an empty one), so
    // authorize the ID.
    let is_by_id = |id: uuid::Uuid| asked.version >= METADATA_BY_ID_FROM && !id.is_nil();
    let denied = take_refused(topics, |topic| match &topic.name {
        _ if is_by_id(topic.topic_id) => asked.refusal(access, Operation::Describe, "", Some(topic.topic_id)),
        Some(name) if !sees(name) || (makes && !asked.topics.exists(name) && !may_make(name)) => {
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
    let asks_nothing = asked.version == 0 && topics.is_empty();
    let (access, is_whole) = (access.clone(), denied.is_empty());
    let complete = move |answer: &mut MetadataResponse| {
        if asks_nothing {
            answer.topics.clear();
        }
        tell_operations(answer, &access);
        answer.topics.extend(denied);
    };
    if is_whole { watched(complete) } else { part(complete) }
}

fn tell_operations(answer: &mut MetadataResponse, access: &Access) {
    if answer.cluster_authorized_operations != NOT_ASKED {
        let sees = access.sees(Operation::Describe, Resource::Cluster);
        answer.cluster_authorized_operations = if sees { access.operations(Resource::Cluster) } else { 0 };
    }
    for topic in &mut answer.topics {
        if topic.topic_authorized_operations != NOT_ASKED {
            let name = topic.name.as_deref().unwrap_or_default();
            topic.topic_authorized_operations = access.operations(Resource::Topic(name));
        }
    }
}

pub(super) fn describe_partitions(
    request: &mut DescribeTopicPartitionsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<DescribeTopicPartitionsRequest> {
    let asks_all = request.topics.is_empty();
    let is_denied = |name: &str| !access.may(Operation::Describe, Resource::Topic(name));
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
    if !asks_all && request.topics.is_empty() {
        return Left::Nothing(DescribeTopicPartitionsResponse { topics: denied, ..Default::default() });
    }
    let (access, is_whole) = (access.clone(), denied.is_empty());
    let complete = move |answer: &mut DescribeTopicPartitionsResponse| {
        let sees = |name: &str| access.sees(Operation::Describe, Resource::Topic(name));
        answer.topics.retain(|topic| !asks_all || topic.name.as_deref().is_none_or(sees));
        // The handler filters before it paginates. Should it not, truncate the listing rather than disclose a
        // name.
        answer.next_cursor.take_if(|cursor| !sees(&cursor.topic_name));
        for topic in &mut answer.topics {
            if topic.topic_authorized_operations != NOT_ASKED {
                let name = topic.name.as_deref().unwrap_or_default();
                topic.topic_authorized_operations = access.operations(Resource::Topic(name));
            }
        }
        answer.topics.extend(denied);
    };
    if is_whole { watched(complete) } else { part(complete) }
}

/// The first version of CreateTopics whose response includes the new topic's configs.
const CONFIGS_FROM: i16 = 5;

pub(super) fn create(
    request: &mut CreateTopicsRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<CreateTopicsRequest> {
    let may_all = access.sees(Operation::Create, Resource::Cluster);
    let is_denied = |name: &str| !may_all && !access.may(Operation::Create, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    let (access, version, is_whole) = (access.clone(), asked.version, denied.is_empty());
    let complete = move |answer: &mut CreateTopicsResponse| {
        for topic in answer.topics.iter_mut().filter(|topic| version >= CONFIGS_FROM && topic.error_code == 0)
        {
            if !access.sees(Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
                topic.topic_config_error_code = TOPIC_DENIED;
                (topic.num_partitions, topic.replication_factor) = (-1, -1);
                topic.configs = Some(Vec::new());
            }
        }
        answer.topics.extend(denied.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name,
            error_code: TOPIC_DENIED,
            error_message: Some("Authorization failed.".to_owned()).filter(|_| version >= 1),
            ..Default::default()
        }));
    };
    if is_whole { watched(complete) } else { part(complete) }
}

pub(super) fn delete(
    request: &mut DeleteTopicsRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<DeleteTopicsRequest> {
    if access.sees(Operation::Delete, Resource::Cluster) {
        return Left::Whole;
    }
    let version = asked.version;
    let sees = |name: &str| access.may(Operation::Describe, Resource::Topic(name));
    let may = |name: &str| access.may(Operation::Delete, Resource::Topic(name));
    let refused = |name: Option<String>, topic_id, error_code| DeletableTopicResult {
        name,
        topic_id,
        error_code,
        error_message: sentence(error_code).filter(|_| version >= 5),
    };
    let names = request.topic_names.extract_if(.., |name| !(sees(name) && may(name)));
    let mut denied: Vec<_> = names.map(|name| refused(Some(name), uuid::Uuid::nil(), TOPIC_DENIED)).collect();
    request.topics.retain(|topic| {
        let known = topic.name.clone().or_else(|| asked.topics.name(topic.topic_id));
        let Some(name) = known else {
            // The controller rejects an entry that has neither a name nor an ID.
            denied.extend((!topic.topic_id.is_nil()).then(|| refused(None, topic.topic_id, UNKNOWN_ID)));
            return topic.topic_id.is_nil();
        };
        let is_seen = sees(&name);
        if is_seen && may(&name) {
            return true;
        }
        let name = if is_seen { Some(name) } else { topic.name.clone() };
        denied.push(refused(name, topic.topic_id, TOPIC_DENIED));
        false
    });
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut DeleteTopicsResponse| answer.responses.extend(denied))
}

pub(super) fn create_partitions(
    request: &mut CreatePartitionsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<CreatePartitionsRequest> {
    let is_denied = |name: &str| !access.may(Operation::Alter, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut CreatePartitionsResponse| {
        answer.results.extend(denied.into_iter().map(|topic| CreatePartitionsTopicResult {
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
        let asked = Asked { api, version: 0, body: &[], listener: Listener::Broker, topics: &topics };
        let mut request = DescribeTopicPartitionsRequest {
            topics: ["a", "b", "c"].map(|name| TopicRequest { name: name.to_owned() }).into(),
            cursor: Some(Cursor { topic_name: "b".to_owned(), partition_index: 4 }),
            ..Default::default()
        };
        assert!(matches!(describe_partitions(&mut request, &access, asked), Left::Part(_)));
        assert_eq!(request.cursor, Some(Cursor { topic_name: "c".to_owned(), partition_index: 0 }));
    }
}
