//! Finds what a restore point lacks: sick topics, old histories, groups and schemas. The operator must accept most of it.

use ottla_admin::capture::{TopicFilter, without_coordinators};
use ottla_admin::schemas::{self, SchemaIds};
use ottla_import::mirror::offsets::some_of;
use ottla_import::tracker::OFFSETS_TOPIC;

use super::read::Reader;
use super::{Restore, RestoreOptions};
use crate::coverage::Coverage;
use crate::format::state::SavedPoint;
use crate::{Backup, Error, LeftOut, OldHistory, Result, describe_histories, format_time};

/// Fails if no time was chosen, and an earlier point may be the one that the operator needs.
pub(crate) fn check_histories(backup: &Backup, saved: &SavedPoint, options: &RestoreOptions) -> Result<()> {
    let filter = options.filter()?;
    let selected = || saved.histories_since(backup.first_point_ms()).filter(|old| filter.matches(&old.topic));
    let old: Vec<&OldHistory> = selected().filter(|old| saved.must_choose(old)).collect();
    if old.is_empty() || options.at_ms.is_some() {
        return Ok(());
    }
    let mut names: Vec<&String> = old.iter().map(|old| &old.topic).collect();
    names.dedup();
    let offsets = names.iter().map(|name| saved.size(name).0).fold(0, i64::saturating_add);
    Err(Error::refused(format_args!(
        "the backup has more than one history of these topics, so choose a time; nothing was changed\n    old: {}\n    new: --at {} \
         restores the last point, in which they have {offsets} offset(s)",
        describe_histories(old).join("\n    old: "),
        format_time(saved.time_ms().unwrap_or_default())
    )))
}

impl Restore {
    /// Names the selected topics that are older than the point or missing from it, and says if groups may be missing.
    pub(super) fn describe_omissions(&mut self, options: &RestoreOptions) -> Result<()> {
        let filter = options.filter()?;
        let unless_excluded =
            TopicFilter::new(Some(".*"), options.exclude.as_deref()).map_err(Error::refused)?;
        let warnings = &mut self.plan.warnings;
        let schemas_topic = self.saved.head.as_ref().map(|head| &head.schemas_topic);
        let is_selected =
            |name: &String| filter.matches(name) || name == OFFSETS_TOPIC || Some(name) == schemas_topic;
        warnings.extend(self.saved.left_out.values().map(ToString::to_string));
        let selected: Vec<_> = self.saved.left_out.values().filter(|it| is_selected(&it.topic)).collect();
        if !selected.is_empty() {
            let complete_ms = selected.iter().map(|it| it.point_ms).min().flatten().map(format_time);
            let next = complete_ms.map(|time| format!("; --at {time} restores all topics to the same point"));
            warnings.push(format!(
                "later transactions and pipelines lack what they wrote to such a topic{}",
                next.unwrap_or_default()
            ));
        }
        let (groups, topics): (Vec<&LeftOut>, Vec<&LeftOut>) =
            selected.iter().partition(|it| it.topic == OFFSETS_TOPIC);
        let is_excluded = |name: &str| options.exclude.is_some() && !unless_excluded.matches(name);
        let topics: Vec<&String> =
            topics.iter().map(|it| &it.topic).filter(|name| !is_excluded(name)).collect();
        if !(topics.is_empty() || options.allow_outdated_topics || options.offsets_only) {
            self.plan.refusals.push(format!(
                "these topics are older than the point, or missing from it: {}\n    next: choose an earlier point with --at, leave \
                 them out with --exclude, or accept partial transactions with --allow-outdated-topics",
                some_of(topics)
            ));
        }
        let shares = self
            .saved
            .head
            .as_ref()
            .and_then(|head| head.shares_problem.as_ref())
            .filter(|_| options.offsets);
        warnings.extend(shares.cloned());
        if let Some(why) = groups
            .first()
            .map(|it| &it.why)
            .or(shares)
            .filter(|_| options.offsets && !options.allow_incomplete)
        {
            self.plan
                .refusals
                .push(format!("{why}\n    next: choose another point with --at, or add --allow-incomplete"));
        }
        let histories = self.saved.histories_since(self.backup.first_point_ms());
        warnings.extend(describe_histories(histories.filter(|old| filter.matches(&old.topic))));
        let hidden = self.saved.head.as_ref().and_then(|head| head.hidden_groups.as_deref());
        warnings.extend(hidden.filter(|_| options.offsets).map(without_coordinators));
        Ok(())
    }

    /// Refuses if the destination's registry will not have the backup's schemas under their IDs.
    pub(super) async fn check_schemas(
        &mut self,
        source_name: &str,
        has_own: impl Fn(&str) -> bool,
        options: &RestoreOptions,
    ) {
        let Some(why) = self.compare_schemas(source_name, has_own).await else { return };
        if !options.allow_incomplete && !self.targets.is_empty() {
            self.plan.refusals.push(format!(
                "{why}\n    next: if the restored records use none of those schemas, add --allow-incomplete"
            ));
        }
        self.plan.warnings.push(why);
    }

    async fn compare_schemas(&self, source_name: &str, has_own: impl Fn(&str) -> bool) -> Option<String> {
        let partition = self.saved.partitions.get(&(source_name.to_owned(), 0))?;
        let own = schemas::configured_topic(&self.cluster).await.unwrap_or(source_name.to_owned());
        let restored =
            self.targets.iter().map(|(name, target)| (name, &target.source_name)).chain(&self.restored_names);
        let restored = restored.filter(|(_, old)| *old == source_name).map(|(name, _)| name).next();
        if restored == Some(&own) {
            return None;
        } else if !has_own(&own) {
            return Some(format!(
                "the destination's registry reads {own}, which does not get the backup's schemas, so it gives their IDs to other \
                 schemas; to avoid that, restore {source_name} as {own} with --rename"
            ));
        }
        let mut needed = Coverage::default();
        needed.add(
            &(own.clone(), 0),
            &partition.lineage,
            partition.point.log_start..partition.point.end_offset,
        );
        let compare = async {
            let mut reader = Reader::new(&self.backup, self.manifest + 1, needed);
            let mut saved = SchemaIds::default();
            while let Some(chunks) = reader.next().await? {
                chunks.iter().for_each(|chunk| saved.add(&chunk.batches));
            }
            let current =
                SchemaIds::read(&self.cluster, &own).await.map_err(Error::cluster(format!("read {own}")))?;
            Ok::<_, Error>(saved.differences(&current))
        };
        match compare.await {
            Ok(differences) => {
                differences.map(|it| format!("{it}; restored records that use them cannot be read correctly"))
            }
            Err(error) => Some(format!("the schemas were not compared with those in {own}: {error}")),
        }
    }
}
