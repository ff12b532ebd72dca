//! Reads the offsets of all groups of a cluster.

use crate::{Admin, GroupType, Offsets, Result, TopicIndex};

pub(super) struct Group {
    pub(super) id: String,
    pub(super) kind: GroupType,
    pub(super) has_members: bool,
    pub(super) offsets: Offsets,
}

/// Fails unless every broker has listed its groups, and every group its offsets.
pub(super) async fn all(admin: &Admin, topics: &TopicIndex) -> Result<Vec<Group>> {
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
                groups.push(Group { id, kind, has_members, offsets: found?.offsets });
            }
        }
    }
    Ok(groups)
}
