//! Decides which partitions a reset moves, and builds the equivalent command. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::{GroupDescription, GroupType, Offsets, ResetTarget, TopicIndex};
use ottla_base::sort::CollectBTree;
use ottla_client::TopicPartition;
use time::OffsetDateTime;

use super::{GroupResetParams, GroupResetRequest, GroupResetTopic, some_of};
use crate::api::groups::tool;
use crate::api::{ApiError, Command};

/// The command for the resets that Kafka's tools cannot express.
const OWN_TOOL: &str = "ottla group reset";
/// The end of the year 9999, after which the tools cannot parse a date.
const LAST_TIME_MS: i64 = 253_402_300_799_999;

/// Reads the position from the query or the body. A mix of the two is rejected, because ignoring a part of
/// it could reset more partitions than were meant.
pub(super) fn requested(
    params: &GroupResetParams,
    body: &GroupResetRequest,
) -> Result<ResetTarget, ApiError> {
    let has_body = body.to.is_some() || body.shift.is_some() || body.topics.is_some();
    if has_body && (params.to.is_some() || params.topic.is_some()) {
        return Err(ApiError::bad_request(
            "give the position and topics in the query or in the body, not both",
        ));
    }
    match (params.to.as_ref().or(body.to.as_ref()), &body.shift) {
        (Some(to), None) => parse(to).ok_or_else(|| {
            format!("invalid to={to}: use latest, earliest, an offset, or @ and milliseconds since 1970")
        }),
        (None, Some(shift)) => (shift.parse().map(ResetTarget::Shift))
            .map_err(|_| format!("invalid shift {shift}: use a whole number, such as -100")),
        (Some(_), Some(_)) => Err("give either to or shift, not both".to_owned()),
        (None, None) => Err("missing parameter to=: give the position to reset the offsets to".to_owned()),
    }
    .map_err(ApiError::bad_request)
}

fn parse(text: &str) -> Option<ResetTarget> {
    // ListOffsets gives negative timestamps special meanings.
    let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
    match (text, text.strip_prefix('@')) {
        ("earliest", _) => Some(ResetTarget::Earliest),
        ("latest", _) => Some(ResetTarget::Latest),
        (_, Some(ms)) => number(ms).map(|ms| ResetTarget::Time(ms.min(LAST_TIME_MS))),
        (_, None) => number(text).map(ResetTarget::Offset),
    }
}

/// The inputs of a reset.
pub(super) struct Plan<'a> {
    pub(super) group: &'a GroupDescription,
    pub(super) known: &'a TopicIndex,
    /// The group's current offsets.
    pub(super) old: &'a Offsets,
    pub(super) position: ResetTarget,
}

impl Plan<'_> {
    /// Returns the partitions to reset, of which there is at least one.
    pub(super) fn scope(
        &self,
        params: &GroupResetParams,
        body: &GroupResetRequest,
    ) -> Result<BTreeSet<TopicPartition>, ApiError> {
        if let Some(topics) = &body.topics {
            return self.selected(topics);
        }
        let is_wanted = |topic: &str| match (&params.to, &self.group.input_topics) {
            (None, Some(inputs)) => inputs.contains(topic),
            _ => params.topic.as_ref().is_none_or(|wanted| wanted == topic),
        };
        let mut scope: BTreeSet<TopicPartition> =
            self.old.keys().filter(|at| is_wanted(&at.topic)).cloned().collect_btree();
        // A consumer that was stuck at its first record has no offset in that partition.
        if params.to.is_none()
            && !matches!(self.position, ResetTarget::Shift(_))
            && self.group.group_type != GroupType::Share
        {
            let topics: BTreeSet<_> = scope.iter().map(|at| at.topic.clone()).collect_btree();
            scope.extend(topics.iter().filter_map(|topic| self.known.partitions(topic)).flatten());
        }
        if scope.is_empty() {
            let in_topic = params.topic.as_ref().map_or(String::new(), |topic| format!(" in {topic}"));
            return Err(ApiError::not_found(format!(
                "{} has no offsets{in_topic}: to set the first ones, select a topic in the console or use {OWN_TOOL}",
                self.group.id
            )));
        }
        Ok(scope)
    }

    /// Returns the position of each partition: the requested one, or else the offset that a preview has found for it.
    pub(super) fn targets(
        &self,
        scope: &BTreeSet<TopicPartition>,
        previewed: Option<&BTreeMap<String, String>>,
    ) -> Result<BTreeMap<TopicPartition, ResetTarget>, ApiError> {
        let Some(previewed) = previewed else {
            return Ok(scope.iter().map(|at| (at.clone(), self.position)).collect_btree());
        };
        let offset =
            |at: &TopicPartition| previewed.get(&at.to_string())?.parse().ok().filter(|offset| *offset >= 0);
        let targets: BTreeMap<_, _> = scope
            .iter()
            .filter_map(|at| Some((at.clone(), ResetTarget::Offset(offset(at)?))))
            .collect_btree();
        if targets.len() < previewed.len() {
            return Err(ApiError::bad_request(
                "previewed_offsets must map partitions of this reset to whole numbers, 0 or more",
            ));
        }
        Ok(targets)
    }

    fn selected(&self, topics: &[GroupResetTopic]) -> Result<BTreeSet<TopicPartition>, ApiError> {
        let (mut scope, mut seen) = (BTreeSet::new(), BTreeSet::new());
        for GroupResetTopic { topic, partitions } in topics {
            if !seen.insert(topic) {
                return Err(ApiError::bad_request(format!("topic {topic} is listed twice")));
            }
            let all = (self.known.partitions(topic))
                .ok_or_else(|| ApiError::not_found(format!("there is no topic {topic}")))?;
            let Some(partitions) = partitions else {
                scope.extend(all);
                continue;
            };
            for index in partitions {
                let at = usize::try_from(*index).ok().and_then(|index| all.get(index)).ok_or_else(|| {
                    let last = all.len().saturating_sub(1);
                    ApiError::not_found(format!("topic {topic} has no partition {index}: use 0 to {last}"))
                })?;
                scope.insert(at.clone());
            }
        }
        if scope.is_empty() {
            return Err(ApiError::bad_request("no partition is selected: select at least one"));
        }
        let without: Vec<String> =
            scope.iter().filter(|at| !self.old.contains_key(*at)).map(ToString::to_string).collect();
        if matches!(self.position, ResetTarget::Shift(_)) && !without.is_empty() {
            return Err(ApiError::bad_request(format!(
                "cannot shift the offsets: the group has none in {}. Choose another position or other partitions",
                some_of(&without)
            )));
        }
        Ok(scope)
    }

    /// Returns the tool that can set the offsets of these partitions.
    pub(super) fn program(&self, new: &Offsets) -> &'static str {
        match self.group.group_type {
            GroupType::Share if matches!(self.position, ResetTarget::Shift(_)) => OWN_TOOL,
            GroupType::Streams if new.keys().any(|at| !self.old.contains_key(at)) => OWN_TOOL,
            group_type => tool(group_type),
        }
    }

    /// Completes a command that starts with [`Plan::program`].
    pub(super) fn command(&self, command: Command, new: &Offsets) -> Command {
        let name = &self.group.id;
        if self.program(new) == OWN_TOOL {
            let to = match self.position {
                ResetTarget::Earliest => "earliest".to_owned(),
                ResetTarget::Latest => "latest".to_owned(),
                ResetTarget::Offset(offset) => offset.to_string(),
                ResetTarget::Time(ms) => date_time(ms),
                ResetTarget::Shift(shift) => format!("{shift:+}"),
                _ => "current".to_owned(),
            };
            let command = self.with_topics(command.option("--to", to), "--topic", new);
            return if name.starts_with('-') { command.flag("--") } else { command }.argument(name);
        }
        let command = command.flag("--reset-offsets").option("--group", name);
        let command = match self.group.group_type {
            GroupType::Streams => self.with_topics(command, "--input-topic", new),
            // For a share group, --all-topics would include the partitions that have no start offset yet.
            group_type if group_type != GroupType::Share && new.keys().eq(self.old.keys()) => {
                command.flag("--all-topics")
            }
            _ => self.with_topics(command, "--topic", new),
        };
        let command = match self.position {
            ResetTarget::Earliest => command.flag("--to-earliest"),
            ResetTarget::Latest => command.flag("--to-latest"),
            ResetTarget::Offset(offset) => command.option("--to-offset", offset),
            ResetTarget::Time(ms) => command.option("--to-datetime", date_time(ms)),
            ResetTarget::Shift(shift) => command.option("--shift-by", shift),
            _ => command.flag("--to-current"),
        };
        command.flag("--execute")
    }

    /// Adds `option` once per topic, with the value `orders` for all its partitions or `orders:0,2` for some.
    fn with_topics(&self, mut command: Command, option: &'static str, new: &Offsets) -> Command {
        for of_topic in Vec::from_iter(new.keys()).chunk_by(|a, b| a.topic == b.topic) {
            let (topic, partitions) =
                (&*of_topic[0].topic, Vec::from_iter(of_topic.iter().map(|at| at.partition.to_string())));
            command = match self.known.partitions(topic) {
                Some(all) if all.len() == partitions.len() => command.option(option, topic),
                _ => command.option(option, format!("{topic}:{}", partitions.join(","))),
            };
        }
        command
    }
}

/// Formats a time as the tools read it, in UTC.
fn date_time(ms: i64) -> String {
    let at = OffsetDateTime::from_unix_timestamp(ms / 1_000).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (hour, minute, second) = at.time().as_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{:03}Z", at.date(), ms % 1_000)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::MetadataResponse;
    use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
    use serde_json::{Value, json};

    use super::*;

    /// Plans a reset of group `-g`, which has offsets in `in-0`, `in-1` and `re-0`. Every topic has two partitions.
    fn command(group_type: GroupType, query: Value, body: Value) -> Result<String, u16> {
        let topic = |name: &str| MetadataResponseTopic {
            name: Some(name.into()),
            partitions: vec![Default::default(); 2],
            ..Default::default()
        };
        let metadata =
            MetadataResponse { topics: ["in", "re", "new"].map(topic).into(), ..Default::default() };
        let old =
            [("in", 0), ("in", 1), ("re", 0)].map(|(topic, at)| (TopicPartition::new(topic, at), 5)).into();
        let input_topics = (group_type == GroupType::Streams).then(|| BTreeSet::from(["in".to_owned()]));
        let mut group = GroupDescription::default();
        (group.id, group.group_type, group.input_topics) = ("-g".into(), group_type, input_topics);
        let text = |key: &str| query[key].as_str().map(str::to_owned);
        let params = GroupResetParams { group: "-g".into(), to: text("to"), topic: text("topic") };
        let body = serde_json::from_value(body).expect("a body");
        let status = |error: ApiError| error.status.as_u16();
        let position = requested(&params, &body).map_err(status)?;
        let plan = Plan { group: &group, known: &TopicIndex::of(&metadata), old: &old, position };
        let new = plan.scope(&params, &body).map_err(status)?.into_iter().map(|at| (at, 0)).collect();
        Ok(plan
            .command(Command::new(plan.program(&new)), &new)
            .to_string()
            .replace(" --reset-offsets --group=-g", ""))
    }

    #[test]
    fn command_names_exactly_the_partitions_that_move() {
        let new_topic = json!({"to": "7", "topics": [{"topic": "new"}, {"topic": "in", "partitions": [1]}]});
        for (group_type, body, expected) in [
            (
                GroupType::Consumer,
                json!({"shift": "-3"}),
                "kafka-consumer-groups.sh --all-topics --shift-by=-3 --execute",
            ),
            (
                GroupType::Consumer,
                new_topic.clone(),
                "kafka-consumer-groups.sh --topic in:1 --topic new --to-offset 7 --execute",
            ),
            (
                GroupType::Share,
                json!({"to": "latest"}),
                "kafka-share-groups.sh --topic in --topic re:0 --to-latest --execute",
            ),
            (
                GroupType::Share,
                json!({"shift": "3"}),
                "ottla group reset --to +3 --topic in --topic re:0 -- -g",
            ),
            (
                GroupType::Streams,
                json!({"to": "earliest"}),
                "kafka-streams-groups.sh --input-topic in --to-earliest --execute",
            ),
            (GroupType::Streams, new_topic, "ottla group reset --to 7 --topic in:1 --topic new -- -g"),
        ] {
            assert_eq!(command(group_type, json!({}), body).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn query_resets_only_partitions_with_an_offset() {
        let of = |query| command(GroupType::Streams, query, json!({}));
        assert!(of(json!({"to": "0"})).is_ok_and(|it| it.contains("--input-topic in --input-topic re:0 ")));
        assert!(of(json!({"to": "0", "topic": "re"})).is_ok_and(|it| it.contains(".sh --input-topic re:0 ")));
        assert_eq!(of(json!({"to": "0", "topic": "new"})), Err(404));
    }

    #[test]
    fn invalid_requests_are_rejected() {
        for (body, status) in [
            (json!({}), 400),
            (json!({"to": "-1"}), 400),
            (json!({"to": "@-2"}), 400),
            (json!({"shift": "1.5"}), 400),
            (json!({"to": "0", "shift": "1"}), 400),
            (json!({"to": "0", "topics": []}), 400),
            (json!({"to": "0", "topics": [{"topic": "in", "partitions": []}]}), 400),
            (json!({"to": "0", "topics": [{"topic": "in"}, {"topic": "in"}]}), 400),
            (json!({"shift": "1", "topics": [{"topic": "re"}]}), 400),
            (json!({"to": "0", "topics": [{"topic": "none"}]}), 404),
            (json!({"to": "0", "topics": [{"topic": "in", "partitions": [2]}]}), 404),
            (json!({"to": "0", "topics": [{"topic": "in", "partitions": [-1]}]}), 404),
        ] {
            assert_eq!(command(GroupType::Consumer, json!({}), body.clone()), Err(status), "{body}");
        }
        assert_eq!(command(GroupType::Consumer, json!({"topic": "in"}), json!({"to": "0"})), Err(400));
    }

    #[test]
    fn dates_are_written_in_utc_up_to_the_year_9999() {
        assert_eq!(date_time(1_772_373_909_007), "2026-03-01T14:05:09.007Z");
        assert_eq!(parse("@9223372036854775807"), Some(ResetTarget::Time(LAST_TIME_MS)));
        assert_eq!(date_time(LAST_TIME_MS), "9999-12-31T23:59:59.999Z");
    }
}
