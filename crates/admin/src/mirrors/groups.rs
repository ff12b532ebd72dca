//! Reads the offsets of all groups of a cluster, and lowers them before a truncation.

use ottla_client::TopicPartition;
use ottla_import::PartitionId;
pub(super) use ottla_import::mirror::Group;

use crate::{Admin, Error, ErrorCode, GroupType, Offsets, Result, TopicIndex, all_ok};

pub(super) fn partition_id(at: &TopicPartition) -> PartitionId {
    PartitionId::new(at.topic.clone(), at.partition)
}

pub(super) fn topic_partition(id: &PartitionId) -> TopicPartition {
    TopicPartition::new(id.topic.clone(), id.index)
}

/// Commits the lowered offsets of the groups without members. A failure does not keep it from the other groups.
pub(super) async fn commit(admin: &Admin, groups: &[Group]) -> Result<()> {
    if groups.is_empty() {
        return Ok(());
    }
    let (index, mut failures) = (admin.topic_index().await?, Vec::new());
    for Group { id, is_share, offsets, .. } in groups.iter().filter(|group| !group.has_members) {
        let kind = if *is_share { GroupType::Share } else { GroupType::Classic };
        let offsets: Offsets = offsets.iter().map(|(id, offset)| (topic_partition(id), *offset)).collect();
        if let Err(why) = admin.alter_group_offsets(kind, id, &offsets, &index).await.and_then(all_ok) {
            failures.push(format!("failed to lower the offsets of the group {id}: {why}"));
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(Error::failed(failures.join("; "))) }
}

/// Fails unless every broker has listed its groups, and every group its offsets.
pub(super) async fn all(admin: &Admin, topics: &TopicIndex) -> Result<Vec<Group>> {
    each(admin, topics).await?.into_iter().collect()
}

/// Like [`all`], without the groups that the principal may not describe.
pub(super) async fn authorized(admin: &Admin) -> Result<Vec<Group>> {
    authorized_in(admin, &admin.topic_index().await?).await
}

pub(super) async fn authorized_in(admin: &Admin, topics: &TopicIndex) -> Result<Vec<Group>> {
    let groups = each(admin, topics).await?.into_iter();
    groups.filter(|it| !it.as_ref().is_err_and(|why| why.is(ErrorCode::GroupAuthorizationFailed))).collect()
}

async fn each(admin: &Admin, topics: &TopicIndex) -> Result<Vec<Result<Group>>> {
    let mut groups = Vec::new();
    for listing in admin.list_groups(&[], &[]).await {
        listing.error.map_or(Ok(()), Err)?;
        for is_share in [false, true] {
            let listed = listing
                .groups
                .iter()
                .filter(|it| (GroupType::of(&it.group_type) == GroupType::Share) == is_share);
            let listed: std::collections::BTreeMap<_, _> =
                listed.map(|it| (it.group_id.clone(), it)).collect();
            if listed.is_empty() {
                continue;
            }
            let kind = if is_share { GroupType::Share } else { GroupType::Classic };
            for (id, found) in
                admin.group_offsets_on(listing.node, kind, listed.keys().cloned().collect(), topics).await?
            {
                let has_members =
                    listed.get(&id).is_some_and(|it| !["Empty", "Dead"].contains(&it.group_state.as_str()));
                groups.push(found.map(|found| {
                    let offsets = found.offsets.iter().map(|(at, offset)| (partition_id(at), *offset));
                    Group { id, is_share, has_members, offsets: offsets.collect() }
                }));
            }
        }
    }
    Ok(groups)
}
