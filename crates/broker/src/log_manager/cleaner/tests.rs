//! Tests of the log cleaner's scheduling.

use ottla_log::{CompactionCounts, Dirtiness};

use super::*;
use crate::partition::tests::partitions;

#[test]
fn on_a_full_disk_the_smallest_log_that_fits_is_first() {
    let backlog = |room, dirty_bytes| Backlog {
        dirtiness: Dirtiness { clean_bytes: 100, dirty_bytes, overdue_ms: 0 },
        is_due: true,
        room,
    };
    assert!(priority(&backlog(1, 900), None) > priority(&backlog(1, 800), None));
    assert!(priority(&backlog(20, 200), Some(100)) > priority(&backlog(50, 900), Some(100)));
    assert!(priority(&backlog(50, 200), Some(100)) > priority(&backlog(1, 900), None), "it frees disk space");
    assert_eq!(priority(&backlog(51, 900), Some(100)), None, "later");
}

#[test]
fn a_log_without_disk_space_backs_off_without_failing() {
    let (_path, logs) = partitions(1);
    let mut state = CleanerState::default();
    state.begin(&logs[0]);
    state.end(&logs[0], Outcome::DiskFull, 0);
    assert!(!state.may_begin(&logs[0], 59_999) && state.may_begin(&logs[0], 60_000));
    assert!(state.warnings().is_empty() && state.failed().next().is_none());
}

#[test]
fn a_failing_log_is_reported_and_backs_off_exponentially() {
    let (_path, logs) = partitions(2);
    let [one, other] = [&logs[0], &logs[1]];
    let mut state = CleanerState::default();
    state.begin(one);
    assert!(!state.may_begin(one, 0) && state.may_begin(other, 0), "the first log is being cleaned");
    state.end(one, Outcome::Failed("no reason".to_owned()), 0);
    assert!(!state.may_begin(one, 59_999) && state.may_begin(one, 60_000));
    assert_eq!(state.warnings(), ["t-0 is not compacted and only grows: no reason; it is tried again"]);
    for _ in 0..20 {
        state.end(one, Outcome::Failed("no reason".to_owned()), 0);
    }
    assert!(!state.may_begin(one, 3_599_999) && state.may_begin(one, 3_600_000), "never for good");
    state.end(one, Outcome::Done(CompactionCounts::default(), Duration::ZERO), 0);
    assert!(state.may_begin(one, 0) && state.warnings().is_empty());
    state.end(one, Outcome::Failed("no reason".to_owned()), 0);
    // Its topic is not compacted any more.
    state.begin_scan(Some(&[]));
    assert!(state.warnings().is_empty());
}

#[test]
fn a_log_that_cannot_be_scanned_is_reported_until_it_can() {
    let (_path, logs) = partitions(2);
    let mut state = CleanerState::default();
    state.scan_failed(&logs[0], "a bad head".to_owned(), 0);
    state.end(&logs[1], Outcome::Failed("a bad record".to_owned()), 0);
    assert!(!state.may_begin(&logs[0], 59_999) && state.may_begin(&logs[0], 60_000));
    assert_eq!(state.warnings().len(), 2);
    logs.iter().for_each(|log| state.scanned(log, &Dirtiness::default()));
    assert_eq!(state.warnings(), ["t-1 is not compacted and only grows: a bad record; it is tried again"]);
}
