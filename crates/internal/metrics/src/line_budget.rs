//! A token bucket for log lines that clients can trigger. Suppressed lines are counted and reported with the
//! next line, so that a hostile client can neither fill the disk nor go unnoticed.

use std::fmt;

use parking_lot::Mutex;

/// The limit on client-controlled characters in a log line.
const LONGEST: usize = 500;

/// A rate limiter for log lines.
#[derive(Debug)]
pub struct LineBudget {
    burst: u32,
    /// Milliseconds after which one more line may be written.
    every_ms: i64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    left: u32,
    filled_ms: i64,
    left_out: u64,
}

/// A permit to write one line. Append its `Display` output to the line to report the suppressed ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinePermit {
    left_out: u64,
}

impl fmt::Display for LinePermit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.left_out {
            0 => Ok(()),
            left_out => write!(f, " ({left_out} similar lines were suppressed)"),
        }
    }
}

/// Sanitizes client-controlled text for a log line: truncates it and replaces control characters.
pub fn sanitize(text: &str) -> String {
    let mut sanitize: String = text
        .chars()
        .take(LONGEST)
        .map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c })
        .collect();
    if text.chars().nth(LONGEST).is_some() {
        sanitize.push_str("...");
    }
    sanitize
}

impl LineBudget {
    /// Allows a burst of `burst` lines, then one every `every_ms`.
    pub fn new(burst: u32, every_ms: i64) -> LineBudget {
        LineBudget {
            burst,
            every_ms,
            state: Mutex::new(State { left: burst, filled_ms: i64::MIN, left_out: 0 }),
        }
    }

    /// Returns a permit for one line, or `None` if the line must be suppressed.
    pub fn spend(&self, now_ms: i64) -> Option<LinePermit> {
        let mut state = self.state.lock();
        // Restart the refill if the clock went backwards.
        if state.filled_ms == i64::MIN || now_ms < state.filled_ms {
            state.filled_ms = now_ms;
        }
        let more = (now_ms - state.filled_ms) / self.every_ms;
        if more > 0 {
            state.filled_ms += more * self.every_ms;
            state.left = u32::try_from(more).unwrap_or(u32::MAX).saturating_add(state.left).min(self.burst);
        }
        match state.left.checked_sub(1) {
            Some(left) => {
                state.left = left;
                Some(LinePermit { left_out: std::mem::take(&mut state.left_out) })
            }
            None => {
                state.left_out += 1;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_clients_stay_on_one_short_line() {
        assert_eq!(sanitize("group g\n[fake] line\x1b[2J"), "group g\u{fffd}[fake] line\u{fffd}[2J");
        assert_eq!(sanitize(&"\u{d6d5}".repeat(100_000)).chars().count(), LONGEST + 3);
    }

    #[test]
    fn a_flood_is_cut_and_counted() {
        let budget = LineBudget::new(10, 1000);
        let written = (0..10_000).filter(|n| budget.spend(5_000 + n / 10).is_some()).count();
        assert_eq!(written, 10);
        let leave = budget.spend(6_000).unwrap();
        assert_eq!(leave.to_string(), " (9990 similar lines were suppressed)");
        assert_eq!(budget.spend(6_001), None);
        assert_eq!(budget.spend(1_000), None, "a clock that goes back gives nothing away");
        assert_eq!(budget.spend(2_000).unwrap().left_out, 2);
        assert_eq!(
            (0..50).filter(|_| budget.spend(1_000_000).is_some()).count(),
            10,
            "no more than the burst"
        );
    }
}
