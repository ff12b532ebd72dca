//! Clients that read and write as a principal from a host. Nodes authorize them with the ACLs in their
//! metadata image, while an administrator keeps creating and deleting ACLs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::Image;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, FetchRequest, ProduceRequest};
use ottla_protocol::wire::Message;
use ottla_protocol::{ApiKey, ErrorCode, Listener};
use ottla_records::{BatchBuilder, NewRecord};
use ottla_security::authorizer::{Access, Authorizer};
use ottla_security::guard::{self, AuthorizationResult, RequestContext, Topics};
use ottla_security::{Principal, SuperUsers};
use uuid::Uuid;

use super::consumers::CachedLeader;
use super::rpc::{Key, NodeRequest, NodeResponse, Party, Purpose};
use super::world::{Event, TOPIC, World};

/// The request timeout.
const REQUEST_TIMEOUT_MS: i64 = 2_000;
/// The user names and hosts. There are few, so that ACLs often match.
const NAMES: [&str; 3] = ["ann", "bob", "eve"];
const HOSTS: [&str; 2] = ["10.0.0.1", "10.0.0.2"];
/// Kafka's codes for the topic resource type, the pattern types and the "any" filter.
const TOPICS: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ANY: i8 = 1;

/// An operation on a topic, with Kafka's `AclOperation` code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Read = 3,
    Write = 4,
}

/// A client with a principal.
pub struct Person {
    principal: Principal,
    host: Arc<str>,
    /// The position and cached leader of each partition.
    places: BTreeMap<i32, (i64, CachedLeader)>,
    /// The id and partition of the request in flight.
    in_flight: Option<(u64, i32)>,
    turn: u64,
}

impl fmt::Display for Person {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from {}", self.principal, self.host)
    }
}

/// The topics that a node knows.
struct KnownTopics(Image);

impl Topics for KnownTopics {
    fn name(&self, id: Uuid) -> Option<String> {
        self.0.topics.by_id(id).map(|topic| topic.name.to_string())
    }

    fn exists(&self, name: &str) -> bool {
        self.0.topics.by_name(name).is_some()
    }

    fn are_made_on_demand(&self) -> bool {
        false
    }
}

/// Encodes a request as a client would, naming the topic by name or by id.
fn request(ask: &NodeRequest, by_id: bool) -> Option<(Operation, ApiKey, i16, Vec<u8>)> {
    let (mut body, version) = (Vec::new(), if by_id { 13 } else { 12 });
    let name = |key: &Key| if by_id { (String::new(), key.0) } else { (TOPIC.to_owned(), Uuid::nil()) };
    match ask {
        NodeRequest::Produce { key, acks_all, records, .. } => {
            let (name, topic_id) = name(key);
            let records = Some(Bytes::from(records.clone()).into());
            let partition_data = vec![PartitionProduceData { index: key.1, records }];
            let topic_data = vec![TopicProduceData { name, topic_id, partition_data }];
            let acks = if *acks_all { -1 } else { 1 };
            let request = ProduceRequest { acks, topic_data, ..Default::default() };
            request.encode(&mut body, version).expect("SIM: a valid request");
            Some((Operation::Write, ApiKey::Produce, version, body))
        }
        NodeRequest::Read { key, from, .. } => {
            let (topic, topic_id) = name(key);
            let partitions =
                vec![FetchPartition { partition: key.1, fetch_offset: *from, ..Default::default() }];
            let topics = vec![FetchTopic { topic, topic_id, partitions }];
            let request = FetchRequest { topics, ..Default::default() };
            request.encode(&mut body, version).expect("SIM: a valid request");
            Some((Operation::Read, ApiKey::Fetch, version, body))
        }
        _ => None,
    }
}

impl World {
    /// Creates the principals of the plan and schedules the first ACL change.
    pub(super) fn begin_principals(&mut self) {
        for person in 0..self.plan.principals {
            let name = NAMES[self.random.index(NAMES.len())];
            let host = HOSTS[self.random.index(HOSTS.len())];
            let (principal, places) = (Principal::user(name), BTreeMap::new());
            self.principals.push(Person { principal, host: host.into(), places, in_flight: None, turn: 0 });
            self.person_next(person, 2_000);
        }
        if self.plan.principals > 0 {
            self.post(1_700, Event::Rights);
        }
    }

    fn person_next(&mut self, person: usize, after: i64) {
        self.principals[person].turn += 1;
        let turn = self.principals[person].turn;
        self.post(after, Event::Turn { of: Party::Person(person), turn });
    }

    /// Sends a read or a write, whether or not it is authorized.
    pub(super) fn person_turn(&mut self, person: usize, turn: u64) {
        if self.principals[person].turn != turn || !self.writing {
            return;
        }
        if let Some((_, partition)) = self.principals[person].in_flight.take() {
            self.principals[person].places.remove(&partition);
        }
        let partition = self.random.index(self.plan.partitions as usize) as i32;
        let (reads, acks_all) = (self.random.chance(500), self.random.chance(500));
        let Some(key) = self.topic.map(|topic| (topic, partition)) else {
            return self.person_next(person, 200);
        };
        let (from, mut known) = self.principals[person].places.remove(&partition).unwrap_or_default();
        let found = self.find(&mut known, key);
        self.principals[person].places.insert(partition, (from, known));
        let Some(to) = found else { return self.person_next(person, 200) };
        let ask = if reads {
            NodeRequest::Read { key, from, epoch: -1 }
        } else {
            self.numbers += 1;
            let number = self.numbers;
            let (value, mut batch) = (format!("#{number}.0."), BatchBuilder::new(0));
            batch.append(&NewRecord::new(1_700_000_000_000 + self.now, None, Some(value.as_bytes())));
            NodeRequest::Produce { key, acks_all, number, records: batch.build(), producer: None }
        };
        let number = self.send(Party::Person(person), to, ask, Purpose::Nothing);
        self.principals[person].in_flight = Some((number, partition));
        self.person_next(person, REQUEST_TIMEOUT_MS);
    }

    /// Handles a response to a principal.
    pub(super) fn handle_principal_response(&mut self, person: usize, number: u64, answer: NodeResponse) {
        let me = &mut self.principals[person];
        let Some((_, partition)) = me.in_flight.take_if(|(asked, _)| *asked == number) else { return };
        match answer {
            NodeResponse::Read(Ok(read)) => {
                if let Some((from, _)) = me.places.get_mut(&partition) {
                    *from = super::reader::seen(&read, *from).1;
                }
            }
            NodeResponse::Produced(Ok(_))
            | NodeResponse::Produced(Err(ErrorCode::TopicAuthorizationFailed))
            | NodeResponse::Read(Err(ErrorCode::TopicAuthorizationFailed)) => {}
            // The leader has changed.
            _ => drop(me.places.remove(&partition)),
        }
        let after = self.random.between(10, 300);
        self.person_next(person, after);
    }

    /// Authorizes a request on a node and checks the decision.
    pub(super) fn lets(&mut self, node: usize, person: usize, ask: &NodeRequest) -> bool {
        let by_id = self.random.chance(500);
        let Some((operation, api, version, body)) = request(ask, by_id) else { return true };
        let Some(process) = &self.nodes[node].process else { return false };
        // An unknown topic is not authorized here; the handler reports it as unknown.
        if process.image.topics.by_name(TOPIC).is_none() {
            return true;
        }
        let Person { principal, host, .. } = &self.principals[person];
        let access = Access {
            keeps_http_state: false,
            authorizer: self.authorizer.clone(),
            acls: process.acls.clone(),
            principal: principal.clone(),
            host: host.clone(),
            client_id: String::new(),
            api,
        };
        let topics: Arc<dyn Topics> = Arc::new(KnownTopics(process.image.clone()));
        let asked = RequestContext { api, version, body: &body, listener: Listener::Broker, topics: &topics };
        let verdict = guard::authorize(asked, &access).expect("SIM: a valid request");
        let is_let = !matches!(verdict, AuthorizationResult::Denied(_) | AuthorizationResult::Closed);
        let offset = process.image.provenance.offset;
        self.rules.lets(offset, (principal.as_str(), host), operation, self.plan.everyone, is_let);
        let who = self.principals[person].to_string();
        self.note(format_args!("{} authorizes {who} for {operation:?} at {offset}: {is_let}", node + 1));
        is_let
    }

    /// Creates or deletes random ACLs.
    pub(super) fn change_acls(&mut self) {
        if !self.writing {
            return;
        }
        let after = self.random.between(50, 1_500);
        self.post(after, Event::Rights);
        let principal = match self.random.index(NAMES.len() + 1) {
            0 => "User:*".to_owned(),
            name => format!("User:{}", NAMES[name - 1]),
        };
        let (resource_name, pattern) = [
            (TOPIC, LITERAL),
            ("*", LITERAL),
            (&TOPIC[..3], PREFIXED),
            (TOPIC, PREFIXED),
            ("other", LITERAL),
        ][self.random.index(5)];
        // ALL, READ or WRITE.
        let operation = [2, 3, 4][self.random.index(3)];
        if self.random.chance(450) {
            let filter = DeleteAclsFilter {
                resource_type_filter: TOPICS,
                resource_name_filter: self.random.chance(700).then(|| resource_name.to_owned()),
                pattern_type_filter: ANY,
                principal_filter: self.random.chance(500).then_some(principal),
                host_filter: None,
                operation: ANY,
                permission_type: ANY,
            };
            let request = DeleteAclsRequest { filters: vec![filter] };
            return self.administer(NodeRequest::DeleteAcls(request));
        }
        let host = match self.random.index(4) {
            host if host < HOSTS.len() => HOSTS[host],
            _ => "*",
        };
        let creation = AclCreation {
            resource_type: TOPICS,
            resource_name: resource_name.to_owned(),
            resource_pattern_type: pattern,
            principal,
            host: host.to_owned(),
            operation,
            // DENY or ALLOW.
            permission_type: if self.random.chance(250) { 2 } else { 3 },
        };
        self.administer(NodeRequest::CreateAcls(CreateAclsRequest { creations: vec![creation] }));
    }
}

/// Returns an authorizer without super users.
pub fn authorizer(everyone: bool) -> Arc<Authorizer> {
    Arc::new(Authorizer {
        super_users: SuperUsers::default(),
        allows_without_entries: everyone,
        on_denial: None,
        audit_allowed: None,
        audit: Box::new(|_| {}),
    })
}
