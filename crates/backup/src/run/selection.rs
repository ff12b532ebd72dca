//! Reports what a backup does not copy, although its operator may expect it to.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::capture::{SourceTopic, TopicFilter};
use ottla_base::uuid_text;

use super::RunOptions;
use super::recorder::Recorder;
use crate::{Error, Result, format_time};

const SHOWN_TOPICS: usize = 10;

pub(super) struct Selection<'a> {
    options: &'a RunOptions,
    filter: TopicFilter,
    /// The patterns that were reported.
    unmatched: BTreeSet<String>,
}

impl Selection<'_> {
    pub(super) fn new(options: &RunOptions) -> Result<Selection<'_>> {
        let filter = TopicFilter::new(options.topics.as_deref(), None).map_err(Error::refused)?;
        Ok(Selection { options, filter, unmatched: BTreeSet::new() })
    }

    /// Fails a single run if a pattern has matched no topic. The others are copied all the same.
    pub(super) fn finish(&self) -> Result<()> {
        match self.unmatched.first().filter(|_| self.options.once) {
            Some(pattern) => Err(Error::refused(format_args!(
                "the restore point has no topic that matches {pattern}; correct --topics, or the principal's ACLs"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the warnings for topics that the recorder is about to get. With `once`, it fails if there is nothing to copy.
    pub(super) fn check(
        &mut self,
        topics: &BTreeMap<String, SourceTopic>,
        recorder: &Recorder,
    ) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        let is_schemas = |name: &String| *name == self.options.schemas_topic && !self.filter.matches(name);
        if topics.keys().all(is_schemas) {
            let why = "there is no topic to copy; check --topics and --exclude, and that the principal has DESCRIBE on the topics";
            if self.options.once {
                return Err(Error::refused(why));
            }
            warnings.push(why.to_owned());
        }
        for pattern in self.filter.unmatched(topics.keys()) {
            if self.unmatched.insert(pattern.to_owned()) {
                warnings.push(format!(
                    "no copied topic matches {pattern}; check the pattern and the principal's ACLs"
                ));
            }
        }
        let saved =
            recorder.tails().iter().filter(|((_, index), tail)| *index == 0 && tail.began_ms.is_none());
        let ended = saved.filter(|((name, _), tail)| {
            topics.get(name).is_none_or(|topic| uuid_text::encode(&topic.id) != tail.lineage.topic_id)
        });
        let ended: Vec<&str> = ended.map(|((name, _), _)| name.as_str()).collect();
        if let Some(time) = recorder.point_ms().filter(|_| !ended.is_empty()).map(format_time) {
            let (count, names) = (ended.len(), ended[..ended.len().min(SHOWN_TOPICS)].join(", "));
            warnings.push(format!(
                "{count} topic(s) were deleted, or are no longer selected or visible: {names}; restore them with --at {time}"
            ));
        }
        Ok(warnings)
    }
}
