//! Decides which partitions a reset moves and where to, and builds the equivalent command. No I/O.

use std::collections::BTreeSet;

use ottla_client::TopicPartition;
use time::OffsetDateTime;

use super::{GroupOffsetMove, GroupResetParams, GroupResetRequest, GroupResetTopic, some_of};
use crate::api::groups::described::Description;
use crate::api::groups::progress::Offsets;
use crate::api::groups::{SHARE, STREAMS, TopicIndex, by_topic, tool};
use crate::api::{ApiError, Command};

/// The command for the resets that Kafka's tools cannot express.
const OWN_TOOL: &str = "ottla group reset";
/// The end of the year 9999, after which the tools cannot parse a date.
const LAST_TIME_MS: i64 = 253_402_300_799_999;

/// The target of a reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    Earliest,
    Latest,
    Offset(i64),
    /// The first record at or after this Unix time in milliseconds.
    Time(i64),
    Shift(i64),
}

impl Position {
    /// Reads the position from the query or the body. A mix of the two is rejected, because ignoring a part of
    /// it could reset more partitions than were meant.
    pub(super) fn requested(
        params: &GroupResetParams,
        body: &GroupResetRequest,
    ) -> Result<Position, ApiError> {
        let has_body = body.to.is_some() || body.shift.is_some() || body.topics.is_some();
        if has_body && (params.to.is_some() || params.topic.is_some()) {
            return Err(ApiError::bad_request(
                "give the position and topics in the query or in the body, not both",
            ));
        }
        match (params.to.as_ref().or(body.to.as_ref()), &body.shift) {
            (Some(to), None) => Position::parse(to).ok_or_else(|| {
                format!("invalid to={to}: use latest, earliest, an offset, or @ and milliseconds since 1970")
            }),
            (None, Some(shift)) => (shift.parse().map(Position::Shift))
                .map_err(|_| format!("invalid shift {shift}: use a whole number, such as -100")),
            (Some(_), Some(_)) => Err("give either to or shift, not both".to_owned()),
            (None, None) => {
                Err("missing parameter to=: give the position to reset the offsets to".to_owned())
            }
        }
        .map_err(ApiError::bad_request)
    }

    fn parse(text: &str) -> Option<Position> {
        // ListOffsets gives negative timestamps special meanings.
        let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
        match (text, text.strip_prefix('@')) {
            ("earliest", _) => Some(Position::Earliest),
            ("latest", _) => Some(Position::Latest),
            (_, Some(ms)) => number(ms).map(|ms| Position::Time(ms.min(LAST_TIME_MS))),
            (_, None) => number(text).map(Position::Offset),
        }
    }

    /// Returns the move in a partition whose log spans `first..next`. `at_time` is the result of the lookup for
    /// [`Position::Time`], and the partition is omitted without it.
    pub(super) fn resolve(
        self,
        at: &TopicPartition,
        from: Option<i64>,
        (first, next): (i64, i64),
        at_time: Option<i64>,
    ) -> Option<GroupOffsetMove> {
        let wanted = match self {
            Position::Earliest => first,
            Position::Latest => next,
            Position::Offset(offset) => offset,
            // A negative offset means that no record is at or after the time.
            Position::Time(_) => at_time.map(|found| if found < 0 { next } else { found })?,
            Position::Shift(shift) => from?.saturating_add(shift),
        };
        // The two bounds come from separate requests, so `first` may exceed `next`, where `clamp` would panic.
        let within = |offset: i64| offset.min(next).max(first);
        let to = within(wanted);
        Some(GroupOffsetMove {
            topic: at.topic.to_string(),
            partition: at.partition,
            from,
            to,
            skipped: from.map(|from| to - within(from)),
            is_clamped: to != wanted,
        })
    }
}

/// The inputs of a reset.
pub(super) struct Plan<'a> {
    pub(super) group: &'a Description,
    pub(super) known: &'a TopicIndex,
    /// The group's current offsets.
    pub(super) old: &'a Offsets,
    pub(super) position: Position,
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
        let scope: BTreeSet<TopicPartition> =
            self.old.keys().filter(|at| is_wanted(&at.topic)).cloned().collect();
        if scope.is_empty() {
            let in_topic = params.topic.as_ref().map_or(String::new(), |topic| format!(" in {topic}"));
            return Err(ApiError::not_found(format!(
                "{} has no offsets{in_topic}: to set the first ones, select a topic in the console or use {OWN_TOOL}",
                self.group.name
            )));
        }
        Ok(scope)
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
        if matches!(self.position, Position::Shift(_)) && !without.is_empty() {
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
            SHARE if matches!(self.position, Position::Shift(_)) => OWN_TOOL,
            STREAMS if new.keys().any(|at| !self.old.contains_key(at)) => OWN_TOOL,
            group_type => tool(group_type),
        }
    }

    /// Completes a command that starts with [`Plan::program`].
    pub(super) fn command(&self, command: Command, new: &Offsets) -> Command {
        let name = &self.group.name;
        if self.program(new) == OWN_TOOL {
            let to = match self.position {
                Position::Earliest => "earliest".to_owned(),
                Position::Latest => "latest".to_owned(),
                Position::Offset(offset) => offset.to_string(),
                Position::Time(ms) => date_time(ms),
                Position::Shift(shift) => format!("{shift:+}"),
            };
            let command = self.with_topics(command.option("--to", to), "--topic", new);
            return if name.starts_with('-') { command.flag("--") } else { command }.argument(name);
        }
        let command = command.flag("--reset-offsets").option("--group", name);
        let command = match self.group.group_type {
            STREAMS => self.with_topics(command, "--input-topic", new),
            // For a share group, --all-topics would include the partitions that have no start offset yet.
            group_type if group_type != SHARE && new.keys().eq(self.old.keys()) => {
                command.flag("--all-topics")
            }
            _ => self.with_topics(command, "--topic", new),
        };
        let command = match self.position {
            Position::Earliest => command.flag("--to-earliest"),
            Position::Latest => command.flag("--to-latest"),
            Position::Offset(offset) => command.option("--to-offset", offset),
            Position::Time(ms) => command.option("--to-datetime", date_time(ms)),
            Position::Shift(shift) => command.option("--shift-by", shift),
        };
        command.flag("--execute")
    }

    /// Adds `option` once per topic, with the value `orders` for all its partitions or `orders:0,2` for some.
    fn with_topics(&self, mut command: Command, option: &'static str, new: &Offsets) -> Command {
        for (topic, partitions) in by_topic(new.keys().map(|at| (at, at.partition.to_string()))) {
            command = match self.known.topics.get(topic) {
                Some((_, count)) if *count as usize == partitions.len() => command.option(option, topic),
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
    use crate::api::groups::CONSUMER;

    /// Plans a reset of group `-g`, which has offsets in `in-0`, `in-1` and `re-0`. Every topic has two partitions.
    fn command(group_type: &'static str, query: Value, body: Value) -> Result<String, u16> {
        let topic = |name: &str| MetadataResponseTopic {
            name: Some(name.into()),
            partitions: vec![Default::default(); 2],
            ..Default::default()
        };
        let metadata =
            MetadataResponse { topics: ["in", "re", "new"].map(topic).into(), ..Default::default() };
        let old =
            [("in", 0), ("in", 1), ("re", 0)].map(|(topic, at)| (TopicPartition::new(topic, at), 5)).into();
        let input_topics = (group_type == STREAMS).then(|| BTreeSet::from(["in".to_owned()]));
        let group = Description { name: "-g".into(), group_type, input_topics, ..Default::default() };
        let text = |key: &str| query[key].as_str().map(str::to_owned);
        let params = GroupResetParams { group: "-g".into(), to: text("to"), topic: text("topic") };
        let body = serde_json::from_value(body).expect("a body");
        let status = |error: ApiError| error.status.as_u16();
        let position = Position::requested(&params, &body).map_err(status)?;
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
                CONSUMER,
                json!({"shift": "-3"}),
                "kafka-consumer-groups.sh --all-topics --shift-by=-3 --execute",
            ),
            (
                CONSUMER,
                new_topic.clone(),
                "kafka-consumer-groups.sh --topic in:1 --topic new --to-offset 7 --execute",
            ),
            (
                SHARE,
                json!({"to": "latest"}),
                "kafka-share-groups.sh --topic in --topic re:0 --to-latest --execute",
            ),
            (SHARE, json!({"shift": "3"}), "ottla group reset --to +3 --topic in --topic re:0 -- -g"),
            (
                STREAMS,
                json!({"to": "earliest"}),
                "kafka-streams-groups.sh --input-topic in --to-earliest --execute",
            ),
            (STREAMS, new_topic, "ottla group reset --to 7 --topic in:1 --topic new -- -g"),
        ] {
            assert_eq!(command(group_type, json!({}), body).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn query_resets_only_partitions_with_an_offset() {
        let of = |query| command(STREAMS, query, json!({}));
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
            assert_eq!(command(CONSUMER, json!({}), body.clone()), Err(status), "{body}");
        }
        assert_eq!(command(CONSUMER, json!({"topic": "in"}), json!({"to": "0"})), Err(400));
    }

    #[test]
    fn moves_stay_in_the_log_and_count_only_its_records() {
        let of = |position: Position, from, log, at_time| {
            let moved = position.resolve(&TopicPartition::new("t", 0), from, log, at_time)?;
            Some((moved.to, moved.skipped, moved.is_clamped))
        };
        assert_eq!(of(Position::Latest, Some(2), (10, 20), None), Some((20, Some(10), false)));
        assert_eq!(of(Position::Earliest, None, (10, 20), None), Some((10, None, false)));
        assert_eq!(of(Position::Shift(-9), Some(15), (10, 20), None), Some((10, Some(-5), true)));
        assert_eq!(of(Position::Shift(i64::MAX), Some(15), (10, 20), None), Some((20, Some(5), true)));
        assert_eq!(of(Position::Time(1), Some(15), (10, 20), Some(-1)), Some((20, Some(5), false)));
        assert_eq!(of(Position::Time(1), Some(15), (10, 20), None), None);
        assert_eq!(of(Position::Offset(0), Some(15), (21, 20), None), Some((21, Some(0), true)));
    }

    #[test]
    fn dates_are_written_in_utc_up_to_the_year_9999() {
        assert_eq!(date_time(1_772_373_909_007), "2026-03-01T14:05:09.007Z");
        assert_eq!(Position::parse("@9223372036854775807"), Some(Position::Time(LAST_TIME_MS)));
        assert_eq!(date_time(LAST_TIME_MS), "9999-12-31T23:59:59.999Z");
    }
}
