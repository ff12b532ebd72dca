//! DescribeGroups, ListGroups, DeleteGroups.

use std::sync::Arc;

use ottla_base::sort::StableSort;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::list_groups_request::ListGroupsRequest;
use ottla_protocol::messages::list_groups_response::{ListGroupsResponse, ListedGroup};

use super::commit::OffsetBatch;
use super::context::{Timer, Undo};
use super::{Group, Shard};
use crate::api::{Record, Response, Token};
use crate::classic::{Classic, State};
use crate::member::Member;
use crate::offsets::GroupPartition;

/// The first version of DescribeGroups that may return GROUP_ID_NOT_FOUND (KIP-1043).
const NOT_FOUND_FROM: i16 = 6;

fn described(group: &Classic) -> DescribedGroup {
    let protocol = group.protocol_name.as_deref().filter(|_| group.state == State::Stable);
    DescribedGroup {
        group_id: group.id.to_string(),
        group_state: group.state.name().to_owned(),
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        protocol_data: protocol.unwrap_or_default().to_owned(),
        members: group.members().map(|member: &Member| member.described(protocol)).collect(),
        ..Default::default()
    }
}

impl Shard {
    pub(super) fn describe(&mut self, api_version: i16, token: Token, groups: Vec<String>) {
        let described = groups.into_iter().map(|id| {
            let message = match self.groups.get(&*id) {
                Some(Group::Classic(group)) => return described(group),
                Some(_) => format!("Group {id} is not a classic group."),
                None => format!("Group {id} not found."),
            };
            let mut dead =
                DescribedGroup { group_id: id, group_state: "Dead".to_owned(), ..Default::default() };
            if api_version >= NOT_FOUND_FROM {
                dead.error_code = ErrorCode::GroupIdNotFound.code();
                dead.error_message = Some(message);
            }
            dead
        });
        let response = Response::DescribeGroups(described.collect());
        self.context.reply(token, response);
    }

    pub(super) fn list(&mut self, token: Token, request: &ListGroupsRequest) {
        let states: Vec<String> = request.states_filter.iter().map(|s| s.trim().to_lowercase()).collect();
        let types: Vec<String> = request.types_filter.iter().map(|t| t.to_lowercase()).collect();
        let wanted = |group: &Group| {
            (states.is_empty() || states.contains(&group.state_name().to_lowercase()))
                && (types.is_empty() || types.iter().any(|name| name == group.type_name()))
        };
        let listed = self.groups.iter().filter(|(_, group)| wanted(group)).map(|(id, group)| ListedGroup {
            group_id: id.to_string(),
            protocol_type: match group {
                Group::Classic(group) => group.protocol_type.clone().unwrap_or_default(),
                _ => group.type_name().to_owned(),
            },
            group_state: group.state_name().to_owned(),
            group_type: group.type_name().to_owned(),
        });
        let response = ListGroupsResponse { groups: listed.collect(), ..Default::default() };
        self.context.reply(token, Response::ListGroups(response));
    }

    fn check_delete(&self, id: &str) -> Result<(), ErrorCode> {
        match self.groups.get(id) {
            None => Err(ErrorCode::GroupIdNotFound),
            Some(group) if !group.is_empty() => Err(ErrorCode::NonEmptyGroup),
            // Deleting the group now would orphan its state in the share coordinator.
            Some(Group::Share(group)) if group.is_known_to_coordinator() => {
                Err(ErrorCode::CoordinatorNotAvailable)
            }
            Some(_) => Ok(()),
        }
    }

    pub(super) fn delete_groups(&mut self, token: Token, groups: Vec<String>) {
        let mut issue = OffsetBatch::default();
        let mut tombstones = Vec::new();
        let mut undo = Vec::new();
        let mut results = Vec::with_capacity(groups.len());
        for id in groups {
            let error = match self.check_delete(&id) {
                Err(error) => error,
                Ok(()) => {
                    for place in self.partitions_of(&id) {
                        issue.delete(place);
                    }
                    undo.extend(self.remove_group(&id, &mut tombstones));
                    ErrorCode::None
                }
            };
            results.push(DeletableGroupResult {
                group_id: id,
                error_code: error.code(),
                ..Default::default()
            });
        }
        issue.records.append(&mut tombstones);
        let append = self.issue(issue, undo);
        self.context.reply_after(append, token, Response::DeleteGroups(results));
    }

    /// Returns every partition for which the group has an offset, including pending transactional ones.
    pub(super) fn partitions_of(&self, id: &str) -> Vec<GroupPartition> {
        let group: Arc<str> = id.into();
        let latest = self.offsets.all_latest(id).map(|(topic, partition, _)| (topic.clone(), partition));
        let open = self.offsets.all_open(id).map(|(topic, partition)| (topic.clone(), partition));
        let mut places: Vec<GroupPartition> = latest
            .chain(open)
            .map(|(topic, partition)| GroupPartition { group: group.clone(), topic, partition })
            .collect();
        places.stable_sort();
        places.dedup();
        places
    }

    /// Removes an empty group and adds tombstones for its records.
    pub(super) fn remove_group(&mut self, id: &str, tombstones: &mut Vec<Record>) -> Option<Undo> {
        let (id, group) = self.groups.remove_entry(id)?;
        if let Group::Classic(group) = &group {
            self.context.end_timers(group);
        }
        self.context.timers.cancel(&Timer::InitialRebalance { group: id.clone() });
        tombstones.extend(group.tombstones());
        Some(Undo::Restore(id, group))
    }
}
