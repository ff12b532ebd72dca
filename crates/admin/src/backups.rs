//! The progress that backups report to the cluster that they copy.

use std::collections::BTreeSet;

use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use ottla_status::recovery::BackupStatus;

use crate::error::{check, only};
use crate::{Admin, Error, Result};

/// The prefix of the group under which a backup reports. The rest is the backup's name.
pub const GROUP_PREFIX: &str = "ottla-backup.";
/// Keeps a report below the default of `offset.metadata.max.bytes`, also if every character is escaped.
const MAX_PROBLEM_CHARS: usize = 500;
const MAX_REPORT_BYTES: usize = 4_000;

impl Admin {
    /// Stores a backup's status in the cluster, as the metadata of one committed offset of `topic`, which it copies.
    pub async fn report_backup(&self, topic: &str, status: &BackupStatus) -> Result<()> {
        let mut status = status.clone();
        status.problem = status.problem.map(|problem| problem.chars().take(MAX_PROBLEM_CHARS).collect());
        let encode =
            |status: &BackupStatus| serde_json::to_string(status).map_err(|it| Error::failed(it.to_string()));
        status.warnings =
            status.warnings.iter().map(|it| it.chars().take(MAX_PROBLEM_CHARS).collect()).collect();
        let mut metadata = encode(&status)?;
        while metadata.len() > MAX_REPORT_BYTES && status.warnings.pop().is_some() {
            metadata = encode(&status)?;
        }
        let described = only(self.cluster.metadata(Some(&[topic])).await?.topics)?;
        check(described.error_code, None)?;
        let partition = OffsetCommitRequestPartition {
            partition_index: 0,
            // This means "no offset", so the group has no lag.
            committed_offset: -1,
            committed_leader_epoch: -1,
            committed_metadata: Some(metadata),
        };
        let request = OffsetCommitRequest {
            group_id: format!("{GROUP_PREFIX}{}", status.name),
            generation_id_or_member_epoch: -1,
            topics: vec![OffsetCommitRequestTopic {
                name: topic.to_owned(),
                topic_id: described.topic_id,
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        let response = self.send_to_coordinator(None, &request.group_id, &request).await?;
        check(only(only(response.topics)?.partitions)?.error_code, None)
    }

    /// Returns the last status of each backup.
    pub async fn describe_backups(&self) -> Result<Vec<BackupStatus>> {
        let mut groups = BTreeSet::new();
        for listing in self.list_groups(&[], &[]).await {
            listing.error.map_or(Ok(()), Err)?;
            let ids = listing.groups.into_iter().map(|group| group.group_id);
            groups.extend(ids.filter(|id| id.starts_with(GROUP_PREFIX)));
        }
        self.describe_backups_in(groups.into_iter().collect()).await
    }

    /// Like [`Admin::describe_backups`], for a caller that has listed the groups with [`GROUP_PREFIX`].
    pub async fn describe_backups_in(&self, groups: Vec<String>) -> Result<Vec<BackupStatus>> {
        let mut backups = Vec::new();
        for id in groups {
            let group = OffsetFetchRequestGroup {
                group_id: id.clone(),
                member_id: None,
                member_epoch: -1,
                topics: None,
            };
            let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
            let group = only(self.send_to_coordinator(None, &id, &request).await?.groups)?;
            check(group.error_code, None)?;
            // A backup whose topics have changed has reported under several of them.
            let texts = group.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.metadata);
            let reports = texts.filter_map(|text| serde_json::from_str::<BackupStatus>(text).ok());
            let own = reports.filter(|report| id.strip_prefix(GROUP_PREFIX) == Some(&report.name));
            backups.extend(own.max_by_key(|report| report.reported_ms));
        }
        Ok(backups)
    }
}
