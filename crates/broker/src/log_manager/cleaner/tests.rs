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
    assert!(need(&backlog(1, 900), None) > need(&backlog(1, 800), None));
    assert!(need(&backlog(20, 200), Some(100)) > need(&backlog(50, 900), Some(100)));
    assert!(need(&backlog(50, 200), Some(100)) > need(&backlog(1, 900), None), "it makes room");
    assert_eq!(need(&backlog(51, 900), Some(100)), None, "later");
}

#[test]
fn a_log_without_room_rests_and_has_not_failed() {
    let (_path, logs) = partitions(1);
    let mut book = Book::default();
    book.begin(&logs[0]);
    book.end(&logs[0], Ended::NoRoom, 0);
    assert!(!book.may_begin(&logs[0], 59_999) && book.may_begin(&logs[0], 60_000));
    assert!(book.complaints().is_empty() && book.failed().next().is_none());
}

#[test]
fn a_log_that_fails_rests_longer_each_time_and_is_named() {
    let (_path, logs) = partitions(2);
    let [one, other] = [&logs[0], &logs[1]];
    let mut book = Book::default();
    book.begin(one);
    assert!(!book.may_begin(one, 0) && book.may_begin(other, 0), "somebody is at the first one");
    book.end(one, Ended::Failed("no reason".to_owned()), 0);
    assert!(!book.may_begin(one, 59_999) && book.may_begin(one, 60_000));
    assert_eq!(book.complaints(), ["t-0 is not compacted and only grows: no reason; it is tried again"]);
    for _ in 0..20 {
        book.end(one, Ended::Failed("no reason".to_owned()), 0);
    }
    assert!(!book.may_begin(one, 3_599_999) && book.may_begin(one, 3_600_000), "never for good");
    book.end(one, Ended::Done(CompactionCounts::default(), Duration::ZERO), 0);
    assert!(book.may_begin(one, 0) && book.complaints().is_empty());
    book.end(one, Ended::Failed("no reason".to_owned()), 0);
    // Its topic is not compacted any more.
    book.look_begins(&logs);
    assert!(book.complaints().is_empty());
}

#[test]
fn a_log_that_cannot_be_looked_at_is_named_until_it_can() {
    let (_path, logs) = partitions(2);
    let mut book = Book::default();
    book.look_failed(&logs[0], "a bad head".to_owned(), 0);
    book.end(&logs[1], Ended::Failed("a bad record".to_owned()), 0);
    assert!(!book.may_begin(&logs[0], 59_999) && book.may_begin(&logs[0], 60_000));
    assert_eq!(book.complaints().len(), 2);
    logs.iter().for_each(|log| book.looked_at(log, &Dirtiness::default()));
    assert_eq!(book.complaints(), ["t-1 is not compacted and only grows: a bad record; it is tried again"]);
}
