//! Reads the groups' offsets from their coordinators, for a source whose `__consumer_offsets` cannot be read.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use ottla_import::{GroupOffset, GroupOffsets};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{ListGroupsRequest, OffsetFetchRequest};

use crate::GroupType;
use crate::backups::GROUP_PREFIX;
use crate::links::{Attempt, Brokers, Link, TIMEOUT, error_code, join_all, rejected};

/// These versions have several groups, and name the topics.
const OFFSET_FETCH_VERSIONS: RangeInclusive<i16> = 8..=9;
const GROUPS_PER_REQUEST: usize = 200;

/// Lists a broker's groups that can have committed offsets.
async fn list(link: &mut Link) -> Attempt<Vec<String>> {
    let response = link.call(0..=5, &ListGroupsRequest::default(), TIMEOUT).await?;
    link.throttle(response.throttle_time_ms);
    if response.error_code != 0 {
        let action = format!("list the groups of broker {}", link.id());
        return Err(rejected(action, error_code(response.error_code), None, "DESCRIBE on the cluster"));
    }
    let groups = response.groups.into_iter().filter(|it| GroupType::of(&it.group_type) != GroupType::Share);
    Ok(groups.map(|it| it.group_id).filter(|id| !id.starts_with(GROUP_PREFIX)).collect())
}

/// Returns whether the source has a group.
pub(super) async fn exist(brokers: &mut Brokers) -> Attempt<bool> {
    let calls: Vec<_> = brokers.links().map(list).collect();
    let lists = join_all(calls).await.into_iter().collect::<Attempt<Vec<_>>>()?;
    Ok(lists.iter().any(|groups| !groups.is_empty()))
}

/// The offsets that the coordinators have.
#[derive(Default)]
pub(super) struct Found {
    pub(super) offsets: GroupOffsets,
    /// The groups that are listed, but that the principal may not describe.
    pub(super) denied: BTreeSet<String>,
}

/// Returns all offsets in `topics`. Fails if a transaction is committing one of them.
pub(super) async fn offsets(brokers: &mut Brokers, topics: &BTreeSet<&str>) -> Attempt<Found> {
    let calls: Vec<_> = brokers.links().map(|link| offsets_on(link, topics)).collect();
    let mut all = Found::default();
    for found in join_all(calls).await {
        let found = found?;
        all.offsets.extend(found.offsets);
        all.denied.extend(found.denied);
    }
    Ok(all)
}

async fn offsets_on(link: &mut Link, topics: &BTreeSet<&str>) -> Attempt<Found> {
    let mut all = Found::default();
    for ids in list(link).await?.chunks(GROUPS_PER_REQUEST) {
        let group = |id: &String| OffsetFetchRequestGroup {
            group_id: id.clone(),
            member_id: None,
            member_epoch: -1,
            topics: None,
        };
        let groups = ids.iter().map(group).collect();
        let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
        let response = link.call(OFFSET_FETCH_VERSIONS, &request, TIMEOUT).await?;
        link.throttle(response.throttle_time_ms);
        for group in response.groups {
            if error_code(group.error_code) == ErrorCode::GroupAuthorizationFailed {
                all.denied.insert(group.group_id);
                continue;
            }
            let check = |code: i16| match error_code(code) {
                ErrorCode::None | ErrorCode::GroupIdNotFound => Ok(()),
                code => {
                    let action = format!("fetch the offsets of group {}", group.group_id);
                    Err(rejected(action, code, None, "DESCRIBE on the group"))
                }
            };
            check(group.error_code)?;
            for topic in group.topics.iter().filter(|topic| topics.contains(topic.name.as_str())) {
                let offsets = all
                    .offsets
                    .entry(group.group_id.clone())
                    .or_default()
                    .entry(topic.name.clone())
                    .or_default();
                for it in &topic.partitions {
                    check(it.error_code)?;
                    let metadata = it.metadata.clone().unwrap_or_default();
                    offsets.insert(
                        it.partition_index,
                        GroupOffset::new(it.committed_offset, it.committed_leader_epoch, metadata),
                    );
                }
            }
        }
    }
    Ok(all)
}
