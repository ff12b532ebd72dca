//! Notices a reader that fetches the same batches again and again.
//!
//! The fetch path sends batches without reading them, so only the reader sees a wrong CRC, and all that it can do is retry. The
//! watch follows the lowest offset that is fetched for a while, because a reader that is stuck falls behind the others.

/// The shortest pause between two fetches that counts. Several consumers fetch a new batch at the same moment.
const MIN_PAUSE_MS: i64 = 50;
/// How long an offset is followed, and how many fetches make it a suspect: for a reader that retries, and for one that fails and
/// is restarted.
const RULES: [(i64, u8); 2] = [(5_000, 3), (120_000, 2)];

#[derive(Debug, Clone, Copy, Default)]
struct Watched {
    offset: i64,
    first_ms: i64,
    last_ms: i64,
    /// The number of fetches, or 0 before the first.
    count: u8,
}

/// The watch of one replica.
#[derive(Debug, Default)]
pub(crate) struct FetchWatch([Watched; RULES.len()]);

impl FetchWatch {
    /// Notes a fetch that has returned batches. Returns whether they should be checked.
    #[inline]
    pub(crate) fn is_suspect(&mut self, offset: i64, now_ms: i64) -> bool {
        let mut is_suspect = false;
        for (watched, (period_ms, limit)) in self.0.iter_mut().zip(RULES) {
            if watched.count == 0 || offset < watched.offset || now_ms - watched.first_ms > period_ms {
                *watched = Watched { offset, first_ms: now_ms, last_ms: now_ms, count: 1 };
            } else if offset == watched.offset && now_ms - watched.last_ms >= MIN_PAUSE_MS {
                watched.last_ms = now_ms;
                watched.count = watched.count.saturating_add(1);
                is_suspect |= watched.count == limit;
            }
        }
        is_suspect
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the times at which a fetch is a suspect.
    fn suspects(fetches: impl IntoIterator<Item = (i64, i64)>) -> Vec<i64> {
        let mut watch = FetchWatch::default();
        fetches
            .into_iter()
            .filter(|(at_ms, offset)| watch.is_suspect(*offset, *at_ms))
            .map(|it| it.0)
            .collect()
    }

    #[test]
    fn readers_that_advance_together_are_no_suspects() {
        assert_eq!(
            suspects((0..3_000).flat_map(|n| [(n * 100, n), (n * 100 + 1, n), (n * 100 + 2, n)])),
            [0; 0]
        );
    }

    #[test]
    fn a_stuck_reader_is_found_beside_one_at_the_end_of_the_log() {
        let found = suspects((0..90).flat_map(|n| [(n * 100, 1_000 + n), (n * 100 + 1, n.min(10))]));
        assert_eq!(found, [5_301]);
    }

    #[test]
    fn a_reader_that_is_restarted_after_a_minute_is_found() {
        let busy = |seconds: std::ops::Range<i64>| seconds.map(|n| (n * 1_000, 1_000 + n));
        assert_eq!(suspects([(0, 7)].into_iter().chain(busy(1..60)).chain([(60_000, 7)])), [60_000]);
    }
}
