//! Knows which bytes at the end of a file have just been appended.
//!
//! Followers and consumers at the end of a log read such bytes. They were verified when they arrived, and the kernel has had no
//! time to write them back, evict them and read them again, so they are sent without a second verification.

use std::ops::Range;

/// The age up to which bytes can be fresh. They always are up to half of it.
const MAX_AGE_MS: i64 = 200;

/// The position of a write, and its time.
#[derive(Debug, Clone, Copy)]
struct Mark {
    position: u64,
    time_ms: i64,
}

/// The recent appends to one open file.
#[derive(Debug, Default)]
pub(super) struct Freshness {
    /// The first writes of the last two periods, the older one first.
    marks: [Option<Mark>; 2],
    /// The position after the last write.
    end: u64,
}

impl Freshness {
    #[inline]
    pub(super) fn written(&mut self, bytes: Range<u64>, now_ms: i64) {
        if std::mem::replace(&mut self.end, bytes.end) != bytes.start {
            self.forget();
        }
        if self.marks[1].is_none_or(|mark| !(0..MAX_AGE_MS / 2).contains(&(now_ms - mark.time_ms))) {
            self.marks = [self.marks[1], Some(Mark { position: bytes.start, time_ms: now_ms })];
        }
    }

    /// Makes no byte that is in the file now count as fresh.
    pub(super) fn forget(&mut self) {
        self.marks = [None; 2];
    }

    /// Returns the position from which the file's bytes are fresh, if any are.
    #[inline]
    pub(super) fn start(&self, now_ms: i64) -> Option<u64> {
        let is_recent = |mark: &&Mark| (0..MAX_AGE_MS).contains(&(now_ms - mark.time_ms));
        self.marks.iter().flatten().find(is_recent).map(|mark| mark.position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_fresh_for_at_least_half_of_the_limit_and_never_beyond_it() {
        for pause_ms in [1, 7, 60, 99, 100, 150, 250] {
            // The write at time `n * pause_ms` has position `n`.
            let mut file = Freshness::default();
            for now_ms in 0..2_000 {
                let last = now_ms / pause_ms;
                if now_ms % pause_ms == 0 {
                    file.written(last as u64..last as u64 + 1, now_ms);
                }
                let start = file.start(now_ms).map_or(last + 1, |start| start as i64);
                assert!(start > last || now_ms - start * pause_ms < MAX_AGE_MS, "{pause_ms}, {now_ms}");
                assert!(
                    start == 0 || now_ms - (start - 1) * pause_ms >= MAX_AGE_MS / 2,
                    "{pause_ms}, {now_ms}"
                );
            }
        }
    }

    #[test]
    fn a_cache_miss_an_overwrite_or_a_clock_jump_ends_it() {
        let mut file = Freshness::default();
        file.written(0..10, 1_000);
        assert_eq!([file.start(1_000), file.start(999)], [Some(0), None]);
        file.forget();
        file.written(10..20, 1_001);
        assert_eq!(file.start(1_001), Some(10));
        file.written(30..40, 1_002);
        assert_eq!(file.start(1_002), Some(30));
    }
}
