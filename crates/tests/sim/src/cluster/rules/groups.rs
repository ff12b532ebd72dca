//! Checks the group coordinators' responses against the committed log of one `__consumer_offsets` partition.
//! The checks stop when an unclean election loses records of that partition.

use std::collections::BTreeMap;

use ottla_groups::{Request, Response};
use ottla_protocol::ErrorCode;

use super::ledger::{self, Commit, Line};
use super::stored::Stored;
use super::{commits, consumers, generations, owners};

/// The committed state of a partition's groups.
#[derive(Debug, Default)]
pub struct GroupHistory {
    commits: commits::Commits,
    generations: generations::Generations,
    owners: owners::Owners,
    pub consumers: consumers::Consumers,
    /// Commits of open transactions, by producer.
    pending: BTreeMap<i64, Vec<Commit>>,
    /// The commits of each producer's last transaction that was committed.
    decided: BTreeMap<i64, Vec<Commit>>,
}

impl GroupHistory {
    /// Applies the newly committed records between two offsets.
    pub fn committed(&mut self, log: Stored<'_>, from: i64, to: i64) {
        for line in ledger::lines(log, from, to) {
            match line {
                Line::Commit(commit) => match commit.producer {
                    Some(producer) => self.pending.entry(producer).or_default().push(commit),
                    None => {
                        self.consumers.committed(&commit);
                        self.commits.logged(commit);
                    }
                },
                Line::OfConsumers { group, record } => self.consumers.logged(group, record),
                Line::Ended { producer, commit } => {
                    let pending = self.pending.remove(&producer).unwrap_or_default();
                    if commit && !pending.is_empty() {
                        pending.iter().for_each(|commit| self.commits.logged(commit.clone()));
                        self.decided.insert(producer, pending);
                    }
                }
                Line::Generation(generation) => self.generations.logged(generation),
                Line::Gone { group, partition: Some(partition) } => self.commits.gone(&group, partition),
                Line::Gone { group, partition: None } => self.generations.gone(&group),
            }
        }
    }

    /// Checks a coordinator's response. Returns the number of offset commits that it acknowledges.
    pub fn answered(&mut self, epoch: i32, request: &Request, response: &Response) -> u64 {
        match (request, response) {
            (Request::OffsetCommit(request), Response::OffsetCommit(response)) => {
                let mut acknowledged = 0;
                let asked = request.topics.iter().flat_map(|topic| &topic.partitions);
                let told = response.topics.iter().flat_map(|topic| &topic.partitions);
                for (asked, _) in asked.zip(told).filter(|(_, told)| told.error_code == 0) {
                    let number = ledger::number(asked.committed_metadata.as_deref().unwrap_or_default());
                    let (group, partition) = (&*request.group_id, asked.partition_index);
                    let at = self.commits.acknowledged(epoch, group, partition, number);
                    let (old, newest) =
                        (request.generation_id_or_member_epoch, self.generations.before(group, at));
                    super::hold!(
                        34,
                        newest <= old,
                        "a commit of generation {old} of {group} was accepted after {newest} was stored"
                    );
                    acknowledged += 1;
                }
                acknowledged
            }
            (Request::OffsetFetch { .. }, Response::OffsetFetch(response)) if response.error_code == 0 => {
                for told in response.topics.iter().flat_map(|topic| &topic.partitions) {
                    let number = ledger::number(told.metadata.as_deref().unwrap_or_default());
                    let (group, partition) = (&*response.group_id, told.partition_index);
                    if told.error_code == 0 {
                        self.commits.shown(epoch, group, partition, told.committed_offset, number);
                    }
                }
                0
            }
            (Request::EndTransaction { producer, marker }, Response::EndTransaction(ErrorCode::None))
                if marker.commit =>
            {
                for commit in self.decided.get(&producer.0).into_iter().flatten() {
                    self.commits.acknowledged(epoch, &commit.group, commit.partition, commit.number);
                }
                0
            }
            (Request::SyncGroup(request), Response::SyncGroup(response)) if response.error_code == 0 => {
                let identity = request.group_instance_id.as_ref().unwrap_or(&request.member_id);
                let (group, generation) = (&*request.group_id, request.generation_id);
                self.generations.told(group, generation, identity, &response.assignment);
                self.owners.told(group, generation, identity, &response.assignment);
                0
            }
            _ => 0,
        }
    }
}
