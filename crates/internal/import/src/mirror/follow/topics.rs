//! Why a topic cannot be followed, and what the next recorded point is.

use std::collections::BTreeMap;

use ottla_base::mutant;

use crate::mirror::Topics;
use crate::mirror::records::{RecordedPoint, TopicStatus};
use crate::{ImportState, PartitionId, Phase, Point, STATE_KEY, SourceTopic};

/// The remedy for a copy that cannot be continued.
pub(in crate::mirror) const COPY_AGAIN: &str =
    "its copy is kept; delete the topic at the destination to copy it again";
/// The start of the problem of a copy whose original was deleted.
pub(in crate::mirror) const DELETED: &str = "the source no longer has it";

/// Returns why a copy has no original among the selected topics.
pub(super) fn absence(is_selected: bool) -> String {
    let why = if is_selected { DELETED } else { "the mirror no longer selects it" };
    format!(
        "{why}; its copy is kept until you delete it at the destination, or make it writable with ottla mirror failover --topics"
    )
}

/// Returns why the source's topic `name` cannot be followed.
pub(super) fn problem(name: &str, source: &SourceTopic, local: &Topics, owner: &str) -> Option<String> {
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
            format!(
                "the source's topic was deleted and created again, or the source has lost its data; to use the old records, fail \
                 over; {COPY_AGAIN}"
            )
        }
        Some(_) => return None,
    })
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
        point.inherit(&last.point.filtered(|name| is_same(name) && !mutant::is("point-forgets-sick-topic")));
    }
    let copies = point.topics.keys().filter_map(|name| Some((name.clone(), id(name)?.clone()))).collect();
    Some(RecordedPoint { point, copies })
}

/// Returns whether the points differ only in their time.
pub(super) fn is_unchanged(a: &RecordedPoint, b: &RecordedPoint) -> bool {
    (&a.point.topics, &a.point.groups, a.point.next_producer_id, &a.copies)
        == (&b.point.topics, &b.point.groups, b.point.next_producer_id, &b.copies)
        && (&a.point.shares, &a.point.shares_problem) == (&b.point.shares, &b.point.shares_problem)
        && a.point.left_out.keys().eq(b.point.left_out.keys())
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::{DestinationTopic, GroupOffset, PartitionPoint, TopicPoint};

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
        assert_eq!(problem("t", &source, &copy, "mirror.dr"), None);
        assert_eq!(problem("new", &source, &copy, "mirror.dr"), None);
        for other in [
            None,
            state(Phase::Copying, "mirror.other", original),
            state(Phase::Truncating, "mirror.dr", original),
            state(Phase::Copying, "mirror.dr", Uuid::from_u128(3)),
        ] {
            assert!(problem("t", &source, &local(other), "mirror.dr").is_some());
        }
        let mut looped = source;
        looped
            .configs
            .insert(STATE_KEY.to_owned(), ImportState::new(Phase::Copying, "restore.x", own).to_string());
        assert!(problem("renamed", &looped, &local(None), "mirror.dr").is_some());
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
