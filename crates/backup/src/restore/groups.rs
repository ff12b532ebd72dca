//! Chooses the groups' offsets of a restore, and sets them if the topics are there already.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::Admin;
use ottla_admin::capture::TopicFilter;
use ottla_admin::import::DestinationTopic;
use ottla_base::uuid_text;
use ottla_import::mirror::offsets::some_of;
use ottla_import::{GroupOffsets, Phase};

use super::existing::inspect;
use super::plan::select;
use super::{Restore, RestoreOptions};
use crate::{Error, ErrorKind, Result};

impl Restore {
    /// Returns the saved offsets of the selected groups, share groups too. `names` has the topics' names in the backup, by those at the destination.
    fn saved_offsets(
        &self,
        names: &BTreeMap<String, String>,
        options: &RestoreOptions,
    ) -> Result<GroupOffsets> {
        let filter = TopicFilter::new(Some(options.groups.as_deref().unwrap_or("(?s).*")), None)
            .map_err(Error::refused)?;
        let renamed: BTreeMap<_, _> = names.iter().map(|(name, source_name)| (source_name, name)).collect();
        let mut groups = GroupOffsets::new();
        for ((group, topic), offsets) in self.saved.offsets.iter().chain(&self.saved.shares) {
            if let Some(name) =
                renamed.get(topic).filter(|_| options.groups.is_none() || filter.matches(group))
            {
                groups.entry(group.clone()).or_default().insert((*name).clone(), offsets.clone());
            }
        }
        match filter
            .unmatched(groups.keys())
            .first()
            .filter(|_| options.groups.is_some() && !names.is_empty())
        {
            Some(pattern) => Err(Error::refused(format_args!(
                "no group that matches {pattern} has offsets in these topics of the restore point; nothing was changed"
            ))),
            None => Ok(groups),
        }
    }

    pub(super) async fn choose_groups(&mut self, options: &RestoreOptions) -> Result<()> {
        if !options.offsets {
            self.plan.left_out.push("the groups' offsets (--no-offsets)".to_owned());
            return Ok(());
        }
        let names = self.targets.iter().map(|(name, target)| (name.clone(), target.source_name.clone()));
        self.set_groups(self.saved_offsets(&names.collect(), options)?);
        // From the phase `Ready` on, the offsets are set.
        if self.phase() < Some(Phase::Ready) {
            self.check_members(options).await?;
        }
        self.plan.groups = self.point.groups.keys().chain(self.point.shares.keys()).cloned().collect();
        Ok(())
    }

    fn set_groups(&mut self, groups: GroupOffsets) {
        let shares: BTreeSet<&String> = self.saved.shares.keys().map(|(group, _)| group).collect();
        (self.point.shares, self.point.groups) =
            groups.into_iter().partition(|(group, _)| shares.contains(group));
    }

    async fn check_members(&mut self, options: &RestoreOptions) -> Result<()> {
        let active = self.destination.active_groups(&self.point).await;
        let mut active = active.map_err(Error::cluster("describe the groups"))?;
        let shares = Admin::new(&self.cluster).active_share_groups(&self.point.shares).await;
        active.extend(shares.map_err(Error::cluster("list the share groups"))?);
        if !active.is_empty() && !options.skip_active_groups {
            return Err(Error::refused(format_args!(
                "the offsets of these groups cannot be set, because they have members: {}; nothing was changed\n    \
                 next: stop their consumers, or add --skip-active-groups",
                some_of(&active)
            )));
        }
        for group in active {
            self.point.groups.remove(&group);
            self.point.shares.remove(&group);
            self.plan.left_out.push(format!("the offsets of the group {group}, which has members"));
        }
        Ok(())
    }

    /// Plans a restore of offsets alone, into the `existing` topics.
    pub(super) async fn choose_offsets_only(
        &mut self,
        mut existing: BTreeMap<String, ottla_admin::Result<DestinationTopic>>,
        options: &RestoreOptions,
    ) -> Result<()> {
        let names = select(&self.saved, options)?;
        let mut groups = self.saved_offsets(&names, options)?;
        for (name, source_name) in names {
            if !groups.values().any(|topics| topics.contains_key(&name)) {
                continue;
            }
            let topic = existing.remove(&name).transpose().map_err(Error::refused)?;
            match self.check_topic(&name, &source_name, topic).await? {
                Some(why) => {
                    self.plan.left_out.push(format!("the offsets in the topic {name}, which {why}"));
                    groups.values_mut().for_each(|topics| _ = topics.remove(&name));
                }
                None => _ = self.restored_names.insert(name, source_name),
            }
        }
        groups.retain(|_, topics| !topics.is_empty());
        self.set_groups(groups);
        self.check_members(options).await?;
        if self.point.groups.is_empty() && self.point.shares.is_empty() {
            let left_out =
                self.plan.left_out.iter().map(|what| format!("; left out: {what}")).collect::<String>();
            return Err(Error::refused(format_args!(
                "the restore point has no offsets that can be set{left_out}"
            )));
        }
        self.plan.groups = self.point.groups.keys().chain(self.point.shares.keys()).cloned().collect();
        self.describe_offsets().await
    }

    /// Returns why the backup's offsets do not fit the destination's topic.
    async fn check_topic(
        &mut self,
        name: &str,
        source_name: &str,
        topic: Option<DestinationTopic>,
    ) -> Result<Option<&'static str>> {
        let Some(topic) = topic else { return Ok(Some("does not exist here")) };
        if topic.state.is_some() {
            return Ok(Some("is read-only for a restore or a mirror"));
        }
        let reports = inspect(&self.destination, name, &topic).await?;
        let mut saved = self
            .saved
            .offsets
            .iter()
            .chain(&self.saved.shares)
            .filter(|((_, topic), _)| topic == source_name)
            .flat_map(|(_, it)| it);
        if saved.any(|(index, it)| reports.get(*index as usize).is_none_or(|log| log.end_offset < it.offset))
        {
            return Ok(Some("ends before them, so that its groups would skip new records"));
        }
        if self.saved.topics.get(source_name).is_some_and(|saved| saved.id != uuid_text::encode(&topic.id)) {
            self.plan.warnings.push(format!(
                "{name} is not the topic that was backed up; the offsets fit only if it was restored or mirrored from that one"
            ));
        }
        Ok(None)
    }

    /// Lists each offset that changes.
    async fn describe_offsets(&mut self) -> Result<()> {
        let (current, failure) = self.destination.committed_offsets(&self.point.groups).await;
        failure.map_or(Ok(()), Err).map_err(Error::cluster("read the groups' offsets"))?;
        for (group, topics) in &self.point.groups {
            for (topic, partitions) in topics {
                for (index, new) in partitions {
                    let old = current.get(group).and_then(|it| it.get(topic)?.get(index)).map(|it| it.offset);
                    if old != Some(new.offset) {
                        let old = old.map_or("none".to_owned(), |offset| offset.to_string());
                        self.plan.changes.push(format!(
                            "offset of {group} in {topic}-{index}: from {old} to {}",
                            new.offset
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) async fn set_share_offsets(&self, admin: &Admin) -> Result<()> {
        admin.set_share_offsets(&self.point.shares).await.map_err(Error::cluster("restore the share groups"))
    }

    /// Sets the offsets of a restore that has no topic to release.
    pub(super) async fn commit_offsets(&self) -> Result<()> {
        let active = self.destination.commit_offsets(&self.point.groups).await;
        let active = active.map_err(Error::cluster("set the groups' offsets"))?;
        if active.is_empty() {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Cluster,
            format_args!(
                "these groups have got members since the plan, and keep their offsets: {}",
                some_of(&active)
            ),
        ))
    }
}
