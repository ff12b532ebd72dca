//! Prints the result of each check as it finishes, and the totals at the end.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Adds up the closing lines in the output of a test stage, and returns the passed and failed checks.
pub fn totals(output: &str) -> (usize, usize) {
    output.lines().filter_map(closing).fold((0, 0), |sum, line| (sum.0 + line.0, sum.1 + line.1))
}

/// Parses the counts from a line that [`Tally::close`] printed.
fn closing(line: &str) -> Option<(usize, usize)> {
    let (passed, rest) = line.split_once(" passed, ")?;
    let (failed, _) = rest.split_once(" failed (")?;
    Some((passed.rsplit_once(": ")?.1.parse().ok()?, failed.parse().ok()?))
}

/// The results of one test suite.
pub struct Tally {
    suite: &'static str,
    start: Instant,
    passed: usize,
    failed: Vec<String>,
    /// Only checks with this word in their names run.
    only: Option<String>,
}

impl Tally {
    pub fn new(suite: &'static str) -> Tally {
        Tally { suite, start: Instant::now(), passed: 0, failed: Vec::new(), only: None }
    }

    /// Makes [`Tally::check`] skip checks whose name does not contain `word`.
    pub fn only(mut self, word: Option<&str>) -> Tally {
        self.only = word.map(str::to_owned);
        self
    }

    /// Returns the name filter, if any.
    pub fn word(&self) -> Option<&str> {
        self.only.as_deref()
    }

    /// Counts one check and prints it.
    pub fn note(&mut self, name: &str, outcome: Result<()>) {
        self.note_timed(name, outcome, None);
    }

    /// Runs one check, counts it and prints how long it took.
    pub fn check(&mut self, name: &str, check: impl FnOnce() -> Result<()>) {
        if self.only.as_deref().is_some_and(|word| !name.contains(word)) {
            return;
        }
        let start = Instant::now();
        let outcome = check();
        self.note_timed(name, outcome, Some(start.elapsed()));
    }

    fn note_timed(&mut self, name: &str, outcome: Result<()>, took: Option<Duration>) {
        let took = took.map(|t| format!("  ({:.1} s)", t.as_secs_f64())).unwrap_or_default();
        match outcome {
            Ok(()) => {
                println!("ok    {name}{took}");
                self.passed += 1;
            }
            Err(error) => {
                println!("FAIL  {name}{took}\n      {}", format!("{error:#}").replace('\n', "\n      "));
                self.failed.push(name.to_owned());
            }
        }
    }

    /// Adds checks that another program ran and printed.
    pub fn count(&mut self, passed: usize) {
        self.passed += passed;
    }

    /// `22 of 23 checks pass`.
    pub fn summary(&self) -> String {
        format!("{} of {} checks pass", self.passed, self.passed + self.failed.len())
    }

    pub fn failed(&self) -> &[String] {
        &self.failed
    }

    /// Prints the totals. Fails if any check failed or none ran.
    pub fn close(self) -> Result<()> {
        for name in &self.failed {
            println!("failed: {name}");
        }
        println!(
            "{}: {} passed, {} failed ({:.0} s)",
            self.suite,
            self.passed,
            self.failed.len(),
            self.start.elapsed().as_secs_f64()
        );
        if !self.failed.is_empty() {
            bail!(
                "{}: {} of {} checks failed",
                self.suite,
                self.failed.len(),
                self.passed + self.failed.len()
            );
        }
        if self.passed == 0 {
            bail!("{}: nothing was checked", self.suite);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closing_line_is_read() {
        assert_eq!(closing("unit: 1566 passed, 2 failed (800 s)"), Some((1566, 2)));
        assert_eq!(closing("23 cases of the corpus passed"), None);
        assert_eq!(closing("it: some passed, 2 failed (1 s)"), None);
    }
}
