//! The invariants of the randomized test.

use std::collections::{BTreeMap, BTreeSet};

use ottla_groups::{Append, Request, Response};
use ottla_protocol::coordinator_records::offset_commit_key::OffsetCommitKey;
use ottla_protocol::coordinator_records::offset_commit_value::OffsetCommitValue;
use ottla_protocol::wire::Message;

/// A sent request, kept to check its response.
pub(crate) struct PendingRequest {
    pub(crate) group: String,
    pub(crate) identity: String,
    pub(crate) request: Request,
    /// The newest generation reported to any member of the group.
    pub(crate) reported: i32,
}

#[derive(Default)]
pub(crate) struct Checks {
    open: BTreeMap<u64, PendingRequest>,
    reported: BTreeMap<String, i32>,
    owners: BTreeMap<(String, i32, u8), String>,
    committed: BTreeMap<(String, i32), i64>,
    logged: BTreeSet<(String, i64)>,
    pub(crate) responded: usize,
    pub(crate) acknowledged: usize,
    pub(crate) assigned: usize,
}

impl Checks {
    pub(crate) fn requested(&mut self, token: u64, group: String, identity: String, request: Request) {
        let reported = self.reported.get(&group).copied().unwrap_or(-1);
        self.open.insert(token, PendingRequest { group, identity, request, reported });
    }

    /// Checks that the request gets exactly one valid response.
    pub(crate) fn responded(&mut self, token: u64, response: &Response) {
        let requested =
            self.open.remove(&token).unwrap_or_else(|| panic!("a second answer to {token}: {response:?}"));
        self.responded += 1;
        match response {
            Response::JoinGroup(r) if r.error_code == 0 => {
                let reported = self.reported.entry(requested.group).or_insert(-1);
                *reported = (*reported).max(r.generation_id);
            }
            Response::SyncGroup(r) if r.error_code == 0 => {
                let Request::SyncGroup(request) = &requested.request else { panic!("not a sync") };
                for partition in &r.assignment {
                    let at = (requested.group.clone(), request.generation_id, *partition);
                    let owner = self.owners.entry(at).or_insert_with(|| requested.identity.clone());
                    assert_eq!(
                        *owner, requested.identity,
                        "two owners of {partition} in {} generation {}",
                        requested.group, request.generation_id
                    );
                    self.assigned += 1;
                }
            }
            Response::OffsetCommit(r) if r.topics[0].partitions[0].error_code == 0 => {
                let Request::OffsetCommit(request) = &requested.request else { panic!("not a commit") };
                let generation = request.generation_id_or_member_epoch;
                assert!(
                    generation >= requested.reported,
                    "a commit of the fenced generation {generation} was taken"
                );
                let value = request.topics[0].partitions[0].committed_offset;
                assert!(self.logged.contains(&(requested.group, value)), "acknowledged, but not in the log");
                self.acknowledged += 1;
            }
            _ => {}
        }
    }

    pub(crate) fn appended(&mut self, append: &Append) {
        for record in &append.records {
            if record.key[..2] != [0, 1] {
                continue;
            }
            let key = OffsetCommitKey::decode(&record.key[2..], 0).unwrap();
            let at = (key.group.clone(), key.partition);
            match &record.value {
                None => drop(self.committed.remove(&at)),
                Some(value) => {
                    let value = OffsetCommitValue::decode(&value[2..], 4).unwrap();
                    self.committed.insert(at, value.offset);
                    self.logged.insert((key.group, value.offset));
                }
            }
        }
    }

    /// Returns the offset that a plain fetch must return.
    pub(crate) fn committed(&self, group: &str, partition: i32) -> i64 {
        self.committed.get(&(group.to_owned(), partition)).copied().unwrap_or(-1)
    }

    /// Resets the expectations after a failover, which keeps only the state in the log.
    pub(crate) fn failed_over(&mut self) {
        self.reported.clear();
        for requested in self.open.values_mut() {
            requested.reported = -1;
        }
    }

    pub(crate) fn all_responded(&self) {
        let open: Vec<_> = self.open.values().map(|requested| &requested.request).collect();
        assert!(open.is_empty(), "never answered: {open:?}");
    }
}
