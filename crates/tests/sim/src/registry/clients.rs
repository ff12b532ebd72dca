//! The registry's clients, and the invariants of its responses. The reference is a `Registry` that applies every committed
//! batch, and never sees compaction.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use ottla_registry::consistency::Position;
use ottla_registry::{Authorizer, Decision, Registry, Request, Response};
use ottla_schemas::Compatibility;

use super::World;
use super::partition::Batch;

const SUBJECTS: usize = 3;
/// The most requests that wait at one node.
const MAX_PENDING: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Register { subject: usize, schema: u64 },
    Delete { subject: usize, is_permanent: bool },
    Versions { subject: usize },
    Fetch { id: i64 },
}

impl Operation {
    fn request(self) -> Request {
        let (method, target, body) = match self {
            Operation::Register { subject, schema } => {
                let text = format!(r#"{{\"type\":\"fixed\",\"name\":\"{}\",\"size\":1}}"#, name(schema));
                ("POST", format!("/subjects/s{subject}/versions"), format!(r#"{{"schema":"{text}"}}"#))
            }
            Operation::Delete { subject, is_permanent } => {
                ("DELETE", format!("/subjects/s{subject}?permanent={is_permanent}"), String::new())
            }
            Operation::Versions { subject } => {
                ("GET", format!("/subjects/s{subject}/versions"), String::new())
            }
            Operation::Fetch { id } => ("GET", format!("/schemas/ids/{id}"), String::new()),
        };
        Request::parse(method, &target, Some("application/json"), body.as_bytes())
            .expect("SIM: a valid request")
    }
}

fn name(schema: u64) -> String {
    format!("Schema{schema}x")
}

fn text(response: &Response) -> &str {
    std::str::from_utf8(&response.body).expect("SIM: a response is UTF-8")
}

fn id_in(response: &Response) -> i64 {
    let digits = text(response).split_once(r#""id":"#).and_then(|(_, rest)| rest.split([',', '}']).next());
    digits.and_then(|digits| digits.parse().ok()).expect("SIM: a registration returns an ID")
}

struct Anyone;

impl Authorizer for Anyone {
    fn allows(&self, _: ottla_registry::Operation, _: Option<&str>) -> bool {
        true
    }
}

pub fn decide(registry: &Registry, request: &Request) -> Decision {
    registry.decide(request, &Anyone, 0)
}

/// A decision of some node.
pub struct Write {
    pub operation: Operation,
    pub decision: Decision,
    /// The position of the copy that it was made on.
    pub position: Position,
    /// The end offset of its batch, once that is committed.
    committed: Cell<Option<i64>>,
}

impl Write {
    pub fn new(operation: Operation, decision: Decision, position: Position) -> Write {
        Write { operation, decision, position, committed: Cell::new(None) }
    }
}

/// A request, and what had been acknowledged when it arrived.
pub struct Pending {
    pub operation: Operation,
    pub request: Request,
    /// The end offset of the last acknowledged write.
    floor: i64,
    /// Whether it fetches an ID whose removal had been acknowledged.
    is_gone: bool,
}

/// What the committed log says about an ID.
struct Id {
    schema: u64,
    /// The end offsets of the batches that added and removed it.
    added: i64,
    removed: Option<i64>,
    is_removal_acknowledged: bool,
}

pub struct Clients {
    pub acknowledged: u64,
    /// For each node, whether it has served a read and a registration since the faults ended.
    pub has_served: Vec<[bool; 2]>,
    reference: Registry,
    log: Vec<Rc<Write>>,
    /// For each subject, its versions from each end offset on.
    versions: [Vec<(i64, Option<String>)>; SUBJECTS],
    ids: BTreeMap<i64, Id>,
    floor: i64,
    last_schema: u64,
    /// The IDs whose removal was just acknowledged.
    gone: Vec<i64>,
}

impl Clients {
    pub fn new() -> Clients {
        Clients {
            acknowledged: 0,
            has_served: Vec::new(),
            reference: Registry::new(Compatibility::None),
            log: Vec::new(),
            versions: [(); SUBJECTS].map(|()| vec![(0, None)]),
            ids: BTreeMap::new(),
            floor: 0,
            last_schema: 0,
            gone: Vec::new(),
        }
    }

    pub fn committed(&mut self, batch: &Batch) {
        let (write, end) = (&batch.write, batch.end.offset);
        assert_eq!(
            write.committed.replace(Some(end)),
            None,
            "invariant 73 broken: a write is in the log twice"
        );
        for (offset, record) in (batch.base_offset..).zip(&write.decision.records) {
            self.reference.apply(offset, 0, &record.key, record.value.as_deref());
        }
        self.log.push(write.clone());
        let ask = |operation: Operation| decide(&self.reference, &operation.request()).response;
        let subject = match write.operation {
            Operation::Register { subject, schema } => {
                let id = id_in(&write.decision.response);
                let new = Id { schema, added: end, removed: None, is_removal_acknowledged: false };
                let known = self.ids.entry(id).or_insert(new);
                assert!(
                    known.schema == schema && known.removed.is_none(),
                    "invariant 72 broken: ID {id} of {} is given to {}",
                    name(known.schema),
                    name(schema)
                );
                subject
            }
            Operation::Delete { subject, is_permanent } => {
                for (id, known) in self.ids.iter_mut().filter(|(_, it)| is_permanent && it.removed.is_none())
                {
                    known.removed = (ask(Operation::Fetch { id: *id }).status != 200).then_some(end);
                }
                subject
            }
            read => panic!("invariant 73 broken: {read:?} has records"),
        };
        let versions = ask(Operation::Versions { subject });
        self.versions[subject].push((end, (versions.status == 200).then(|| text(&versions).to_owned())));
    }

    /// A node is about to respond with this decision.
    pub fn acknowledge(&mut self, write: &Write) {
        if write.decision.records.is_empty() {
            return;
        }
        // A node whose response was lost cannot tell its batch from an identical one of another node.
        let end = write.committed.get().or_else(|| self.twin_of(write));
        let end = end.unwrap_or_else(|| {
            panic!("invariant 73 broken: {:?} is acknowledged, but not committed", write.operation)
        });
        (self.floor, self.acknowledged) = (self.floor.max(end), self.acknowledged + 1);
        for (id, known) in self.ids.iter_mut().filter(|(_, it)| it.removed == Some(end)) {
            known.is_removal_acknowledged = true;
            self.gone.push(*id);
        }
    }

    fn twin_of(&self, write: &Write) -> Option<i64> {
        let twin = self
            .log
            .iter()
            .find(|it| it.position == write.position && it.decision.records == write.decision.records);
        twin?.committed.get()
    }

    fn check(&self, pending: &Pending, response: &Response, is_stale: bool) {
        let (operation, floor, is_found) = (pending.operation, pending.floor, response.status == 200);
        let is_right = match operation {
            Operation::Register { schema, .. } => {
                is_found && self.ids.get(&id_in(response)).is_some_and(|known| known.schema == schema)
            }
            Operation::Delete { .. } => is_found || response.status == 404,
            Operation::Versions { subject } => {
                let history = &self.versions[subject];
                let since = &history[history.partition_point(|(end, _)| *end <= floor) - 1..];
                since.iter().any(|(_, versions)| versions.as_deref() == is_found.then(|| text(response)))
            }
            Operation::Fetch { id } => match self.ids.get(&id) {
                Some(known) if is_found => {
                    text(response).contains(&name(known.schema)) && (is_stale || !pending.is_gone)
                }
                Some(known) => known.added > floor || known.removed.is_some(),
                None => !is_found,
            },
        };
        assert!(
            is_right,
            "invariant 74 broken: {operation:?} gets {} {}, after a write up to offset {floor} was acknowledged",
            response.status,
            text(response)
        );
    }
}

impl World {
    pub(super) fn issue_any(&mut self, node: usize) {
        let (random, clients) = (&mut self.random, &mut self.clients);
        let subject = random.index(SUBJECTS);
        let operation = match random.below(100) {
            0..20 => {
                clients.last_schema += 1;
                Operation::Register { subject, schema: clients.last_schema }
            }
            20..25 => {
                Operation::Register { subject, schema: clients.last_schema.saturating_sub(random.below(5)) }
            }
            25..45 => {
                let is_permanent =
                    clients.versions[subject].last().is_some_and(|(_, versions)| versions.is_none());
                Operation::Delete { subject, is_permanent }
            }
            45..70 => Operation::Versions { subject },
            _ => {
                let last = clients.ids.last_key_value().map_or(0, |(id, _)| *id);
                let back = if random.chance(500) { 5 } else { 30 };
                Operation::Fetch { id: random.between((last - back).max(1), last + 1) }
            }
        };
        self.issue(node, operation);
    }

    fn issue(&mut self, node: usize, operation: Operation) {
        if !self.is_running(node) || self.nodes[node].store.pending() >= MAX_PENDING {
            return;
        }
        let is_gone = matches!(operation, Operation::Fetch { id } if self.clients.ids.get(&id).is_some_and(|it| it.is_removal_acknowledged));
        self.execute(
            node,
            Pending { operation, request: operation.request(), floor: self.clients.floor, is_gone },
        );
    }

    /// Checks a response. `is_stale` is the exemption for a known ID while barriers fail.
    pub(super) fn responded(&mut self, node: usize, pending: &Pending, response: &Response, is_stale: bool) {
        let operation = pending.operation;
        self.trace
            .note(self.now, format_args!("node {node} responds to {operation:?} with {}", response.status));
        self.clients.check(pending, response, is_stale);
        if let Some(served) = self.clients.has_served.get_mut(node) {
            served[0] |= matches!(operation, Operation::Versions { .. });
            served[1] |= matches!(operation, Operation::Register { .. });
        }
        // A client uses the result at once, and anywhere.
        if let Some(&id) = std::mem::take(&mut self.clients.gone).last() {
            (0..self.nodes.len()).for_each(|other| self.issue(other, Operation::Fetch { id }));
        } else if let Operation::Register { subject, .. } = operation {
            let other = self.random.index(self.nodes.len());
            self.issue(other, Operation::Versions { subject });
        }
    }
}
