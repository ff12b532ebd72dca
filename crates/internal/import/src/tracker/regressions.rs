//! Histories that once gave a wrong point.

use super::Obstacle;
use super::tests::{A, B, OFFSETS, Source, TRANSACTIONS, cut, group_offset, id};

const PREPARE_ABORT: i8 = 3;

#[test]
fn a_prepare_commit_that_an_abort_follows_commits_nothing() {
    let mut source = Source::new();
    source.produce(7, &[A, B]);
    source.prepare(7, &[A, B]);
    source.begin(&[A, B, OFFSETS]);
    source.state(7, PREPARE_ABORT, &[A, B]);
    source.mark(7, A, false);
    assert_eq!(cut(&source.end().unwrap()), [(1, &[][..]), (1, &[])]);
}

#[test]
fn an_abort_marker_of_a_prepared_commit_yields_no_point() {
    let mut source = Source::new();
    source.survey().unwrap();
    source.produce(7, &[A, B]);
    source.prepare(7, &[A, B]);
    source.begin(&[A, B, OFFSETS]);
    // PrepareAbort follows the second reading, and has not been fetched.
    source.mark(7, A, false);
    assert_eq!(source.end(), None);
    assert_eq!(source.tracker.obstacle(), Some(&Obstacle::Unidentified(id(A), 7)));
}

#[test]
fn a_prepare_commit_after_a_compacted_gap_is_not_a_repetition() {
    let mut source = Source::new();
    source.produce(7, &[A]);
    source.prepare(7, &[A]);
    source.mark(7, A, true);
    source.produce(7, &[A, B]);
    source.log_ends[TRANSACTIONS] += 2;
    source.prepare(7, &[A, B]);
    source.mark(7, A, true);
    // Whether these markers are written cannot be told until the commit is complete.
    source.begin(&[A, B, OFFSETS]);
    source.mark(7, B, true);
    source.state(7, 4, &[]);
    let point = source.end();
    assert!(point.as_ref().is_none_or(|point| cut(point) == [(4, &[][..]), (1, &[7])]), "{point:?}");
}

#[test]
fn a_consumed_transaction_is_included_although_its_records_precede_the_tracked_offset() {
    let mut source = Source::new();
    source.produce(7, &[A]);
    source.tracker.track(&id(A), 1);
    source.survey().unwrap();
    source.begin(&[A, OFFSETS]);
    source.commit(7, &[A]);
    source.produce(8, &[B]);
    source.commit_offset(Some(8), 1);
    source.commit(8, &[B, OFFSETS]);
    source.first(&[B]);
    assert_eq!(source.end(), None, "a point would have the output, and abort the input");
    assert_eq!(group_offset(&source.survey().unwrap()), Some(1));
}
