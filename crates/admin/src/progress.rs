//! The time that a long command has left.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The least time between two lines of progress.
const INTERVAL: Duration = Duration::from_millis(1_900);
/// The rate is that since so many lines ago.
const SAMPLES: usize = 15;

/// Decides when the progress of one step is shown, and estimates its end from the recent rate.
#[derive(Debug, Default)]
pub struct Countdown {
    step: String,
    samples: VecDeque<(Instant, u64)>,
}

impl Countdown {
    /// Takes the work that `step` has left. Every few seconds it returns the end of a line, such as `, about 5 min left`, which is
    /// empty if the work does not shrink. A step that is over sooner gets no line.
    pub fn observe(&mut self, step: &str, left: u64, now: Instant) -> Option<String> {
        if self.step != step {
            *self = Countdown { step: step.to_owned(), samples: VecDeque::from([(now, left)]) };
        }
        if self.samples.back().is_some_and(|(at, _)| now - *at < INTERVAL) {
            return None;
        }
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back((now, left));
        let (since, before) = self.samples[0];
        if before <= left {
            return Some(String::new());
        }
        let seconds = (now - since).as_secs_f64() * left as f64 / (before - left) as f64;
        Some(match seconds.ceil() as u64 {
            seconds @ ..120 => format!(", about {seconds} s left"),
            seconds @ ..7_200 => format!(", about {} min left", seconds / 60),
            seconds => format!(", about {} h {} min left", seconds / 3_600, seconds / 60 % 60),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate_of_the_same_step() {
        let (mut countdown, start) = (Countdown::default(), Instant::now());
        let mut observe =
            |step, left, seconds| countdown.observe(step, left, start + Duration::from_secs(seconds));
        assert_eq!([observe("a", 1_000, 0), observe("a", 950, 1)], [None, None]);
        assert_eq!(observe("a", 900, 2).unwrap(), ", about 18 s left");
        assert_eq!(observe("a", 800, 100).unwrap(), ", about 6 min left");
        assert_eq!([observe("b", 5, 200), observe("b", 6, 202)], [None, Some(String::new())]);
    }
}
