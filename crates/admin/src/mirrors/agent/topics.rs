//! Decides which topics a mirror follows, and what its next recorded point is.

use std::collections::BTreeMap;

use ottla_import::{ImportState, PartitionId, Phase, Point, STATE_KEY};

use crate::capture::SourceTopic;
use crate::import::is_local;
use crate::mirrors::plan::{COPY_AGAIN, Topics};
use crate::mirrors::records::{RecordedPoint, TopicStatus};

/// Returns why the topic `name` cannot be followed.
pub(super) fn problem(
    name: &str,
    source: Option<&SourceTopic>,
    local: &Topics,
    owner: &str,
) -> Option<String> {
    let Some(source) = source else {
        return Some(
            "the source no longer has it, or the mirror does not select it; its copy is kept until you delete the topic at the \
             destination"
                .to_owned(),
        );
    };
    let original = source.configs.get(STATE_KEY).and_then(|text| text.parse::<ImportState>().ok());
    let is_own = |state: &ImportState| local.values().any(|topic| topic.id == state.source_topic_id);
    if original.is_some_and(|state| is_own(&state)) {
        return Some(
            "the source's topic is itself a copy of a topic of this cluster; exclude it from the mirror"
                .to_owned(),
        );
    }
    Some(match &local.get(name)?.state {
        None => "the destination has an ordinary topic of this name, which is left alone; its records are not at the source, so \
                 export them before you delete it, or exclude it from the mirror"
            .to_owned(),
        Some(state) if state.owner != owner || state.phase != Phase::Copying => {
            format!("the destination's topic is {} for {}, and is left alone", state.phase, state.owner)
        }
        Some(state) if state.source_topic_id != source.id => {
            format!("the source's topic was deleted and created again; {COPY_AGAIN}")
        }
        Some(_) => return None,
    })
}

/// Returns whether a copy's own settings differ from the planned ones.
pub(super) fn has_other_settings(own: &BTreeMap<String, String>, planned: &BTreeMap<String, String>) -> bool {
    own.iter().filter(|(key, _)| !is_local(key)).ne(planned)
}

/// Returns whether a copy without records has missed some, if the source's log starts at `start`. Whatever was deleted before
/// the first point, or before a topic is copied again, is only where the copy begins.
pub(super) fn is_missed(
    last: Option<&RecordedPoint>,
    topics: &BTreeMap<String, TopicStatus>,
    at: &PartitionId,
    start: i64,
) -> bool {
    let Some(last) = last else { return false };
    let id = topics.get(&*at.topic).and_then(|topic| topic.id.as_ref());
    last.copies.get(&*at.topic).is_none_or(|copy| Some(copy) == id)
        && last.point.partition(&at.topic, at.index).map_or(0, |it| it.end_offset) < start
}

/// Adds the last cuts and offsets of the copies that `point` lacks. Returns `None` if it goes back behind `last`, up to which
/// the replicas may have compacted.
pub(super) fn next_point(
    mut point: Point,
    last: Option<&RecordedPoint>,
    topics: &BTreeMap<String, TopicStatus>,
) -> Option<RecordedPoint> {
    let id = |name: &str| topics.get(name).and_then(|topic| topic.id.as_ref());
    if let Some(last) = last {
        let is_same = |name: &str| id(name).is_some_and(|id| last.copies.get(name) == Some(id));
        for (name, old) in last.point.topics.iter().filter(|(name, _)| is_same(name)) {
            let Some(new) = point.topics.get(name) else { continue };
            let mut pairs = old.partitions.iter().zip(&new.partitions);
            if new.partitions.len() < old.partitions.len()
                || pairs.any(|(old, new)| new.end_offset < old.end_offset)
            {
                return None;
            }
        }
        let carried = last
            .point
            .renamed(|name| (is_same(name) && !point.topics.contains_key(name)).then(|| name.to_owned()));
        point.topics.extend(carried.topics);
        for (group, offsets) in carried.groups {
            point.groups.entry(group).or_default().extend(offsets);
        }
        point.next_producer_id = point.next_producer_id.max(last.point.next_producer_id);
    }
    let copies = point.topics.keys().filter_map(|name| Some((name.clone(), id(name)?.clone()))).collect();
    Some(RecordedPoint { point, copies })
}

/// Returns whether the points differ only in their time.
pub(super) fn is_unchanged(a: &RecordedPoint, b: &RecordedPoint) -> bool {
    (&a.point.topics, &a.point.groups, a.point.next_producer_id, &a.copies)
        == (&b.point.topics, &b.point.groups, b.point.next_producer_id, &b.copies)
}

#[cfg(test)]
mod tests {
    use ottla_import::{GroupOffset, PartitionPoint, TopicPoint};
    use uuid::Uuid;

    use super::*;
    use crate::import::DestinationTopic;

    #[test]
    fn only_a_new_name_or_the_mirrors_own_copy_is_followed() {
        let (own, original) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let source = SourceTopic { id: original, partitions: 1, ..SourceTopic::default() };
        let local = |state| -> Topics {
            [(
                "t".to_owned(),
                DestinationTopic {
                    id: own,
                    partitions: 1,
                    replication_factor: 1,
                    state,
                    configs: BTreeMap::new(),
                },
            )]
            .into()
        };
        let state = |phase, owner: &str, id| Some(ImportState::new(phase, owner, id));
        let copy = local(state(Phase::Copying, "mirror.dr", original));
        assert_eq!(problem("t", Some(&source), &copy, "mirror.dr"), None);
        assert_eq!(problem("new", Some(&source), &copy, "mirror.dr"), None);
        assert!(problem("t", None, &copy, "mirror.dr").is_some());
        for other in [
            None,
            state(Phase::Copying, "mirror.other", original),
            state(Phase::Truncating, "mirror.dr", original),
            state(Phase::Copying, "mirror.dr", Uuid::from_u128(3)),
        ] {
            assert!(problem("t", Some(&source), &local(other), "mirror.dr").is_some());
        }
        let mut looped = source;
        looped
            .configs
            .insert(STATE_KEY.to_owned(), ImportState::new(Phase::Copying, "restore.x", own).to_string());
        assert!(problem("renamed", Some(&looped), &local(None), "mirror.dr").is_some());
    }

    fn point(ends: &[(&str, i64)]) -> Point {
        let mut point = Point::default();
        for (name, end) in ends {
            point.topics.insert(
                (*name).to_owned(),
                TopicPoint::new(String::new(), vec![PartitionPoint::new(0, *end)]),
            );
            let offsets = [(0, GroupOffset::new(*end, -1, String::new()))].into();
            point.groups.entry("g".to_owned()).or_default().insert((*name).to_owned(), offsets);
        }
        point
    }

    #[test]
    fn an_added_changed_or_removed_setting_is_a_difference() {
        let settings = |text: &str| -> BTreeMap<String, String> {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let differs = |own| has_other_settings(&settings(own), &settings("retention.ms=5"));
        assert!(!differs("ottla.import=x leader.replication.throttled.replicas=* retention.ms=5"));
        assert_eq!(["", "retention.ms=1", "cleanup.policy=compact retention.ms=5"].map(differs), [true; 3]);
    }

    #[test]
    fn records_that_were_deleted_since_the_last_point_are_missed() {
        let topics = |id: &str| -> BTreeMap<_, _> {
            [("a".to_owned(), TopicStatus { id: Some(id.to_owned()), ..TopicStatus::default() })].into()
        };
        let last = next_point(point(&[("a", 5)]), None, &topics("1"));
        let missed = |id, name: &str, index, start| {
            is_missed(last.as_ref(), &topics(id), &PartitionId::new(name, index), start)
        };
        assert!(missed("1", "a", 0, 6) && missed("1", "a", 1, 1) && missed("1", "new", 0, 1));
        assert!(!missed("1", "a", 0, 5) && !missed("2", "a", 0, 6));
        assert!(!is_missed(None, &topics("1"), &PartitionId::new("a", 0), 6));
    }

    #[test]
    fn a_stopped_topic_keeps_its_cut_until_its_copy_is_deleted() {
        let topics = |b: &str| -> BTreeMap<_, _> {
            let topic = |(name, id): (&str, &str)| {
                (name.to_owned(), TopicStatus { id: Some(id.to_owned()), ..TopicStatus::default() })
            };
            [("a", "1"), ("b", b)].map(topic).into()
        };
        let last = next_point(point(&[("a", 5), ("b", 7)]), None, &topics("2")).unwrap();
        let next = |ends: &[(&str, i64)], b| next_point(point(ends), Some(&last), &topics(b));
        assert_eq!(next(&[("a", 6)], "2").unwrap().point, point(&[("a", 6), ("b", 7)]));
        assert!(is_unchanged(&next(&[("a", 5)], "2").unwrap(), &last));
        assert_eq!(next(&[("a", 6)], "3").unwrap().point, point(&[("a", 6)]));
        assert_eq!(next(&[("a", 6), ("b", 1)], "2"), None);
        assert!(next(&[("a", 6), ("b", 1)], "3").is_some());
    }
}
