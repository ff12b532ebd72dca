//! Sets the start offsets of share groups in copied topics.

use std::collections::BTreeSet;

use ottla_client::TopicPartition;
use ottla_import::GroupOffsets;

use crate::{Admin, Error, GroupType, Offsets, Result, TopicIndex, all_ok};

impl Admin {
    /// Returns those of the share groups that have members, so that their offsets cannot be set.
    #[doc(hidden)]
    pub async fn active_share_groups(&self, shares: &GroupOffsets) -> Result<BTreeSet<String>> {
        let mut active = BTreeSet::new();
        if shares.is_empty() {
            return Ok(active);
        }
        for listing in self.list_groups(&[GroupType::Share.name().to_owned()], &["Stable".to_owned()]).await {
            listing.error.map_or(Ok(()), Err)?;
            active.extend(
                listing.groups.into_iter().map(|it| it.group_id).filter(|id| shares.contains_key(id)),
            );
        }
        Ok(active)
    }

    /// Sets the start offsets, and creates the groups that do not exist.
    #[doc(hidden)]
    pub async fn set_share_offsets(&self, shares: &GroupOffsets) -> Result<()> {
        for (group, topics) in shares {
            let mut offsets = Offsets::new();
            for (topic, partitions) in topics {
                offsets.extend(
                    partitions
                        .iter()
                        .map(|(index, it)| (TopicPartition::new(topic.as_str(), *index), it.offset)),
                );
            }
            // The first request of a cluster creates the coordinators' topics.
            let set = crate::mirrors::logs::retried(|| async {
                all_ok(
                    self.alter_group_offsets(GroupType::Share, group, &offsets, &TopicIndex::default())
                        .await?,
                )
            });
            set.await.map_err(|why| {
                Error::failed(format!("failed to set the offsets of the share group {group}: {why}"))
            })?;
        }
        Ok(())
    }
}
