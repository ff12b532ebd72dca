//! The progress of moves: a bar on a terminal, and otherwise a line now and then.

use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use ottla_admin::moves::{Observer, Progress, bytes};

/// How often to print a line when no partition has completed.
const LINE_INTERVAL: Duration = Duration::from_secs(5);
const BAR_WIDTH: usize = 24;

/// Prints the messages and the progress of a rebalance or a drain. Drop it before printing anything else.
#[derive(Default)]
pub(in crate::native) struct Terminal(Option<Bar>);

impl Observer for Terminal {
    fn info(&mut self, message: &str) {
        self.0 = None;
        println!("{message}");
    }

    fn warning(&mut self, message: &str) {
        self.0 = None;
        eprintln!("warning: {message}");
    }

    fn progress(&mut self, progress: Progress) {
        let bar = self.0.get_or_insert_with(|| Bar::new(progress.partitions, progress.bytes));
        bar.show(progress.partitions_left, progress.bytes_copied);
        if progress.partitions_left == 0 {
            self.0 = None;
        }
    }
}

struct Bar {
    partitions: usize,
    bytes: u64,
    is_terminal: bool,
    /// The partitions left when progress was last shown, and the time of that.
    shown: Option<(usize, Instant)>,
}

impl Bar {
    fn new(partitions: usize, bytes: u64) -> Bar {
        Bar { partitions, bytes, is_terminal: io::stdout().is_terminal(), shown: None }
    }

    fn show(&mut self, left: usize, copied: u64) {
        let copied = if left == 0 { self.bytes } else { copied };
        let line = format!("{left} partitions to go, {} of {} copied", bytes(copied), bytes(self.bytes));
        if self.is_terminal {
            // The escape sequence clears the rest of the line.
            print!("\r{} {line}\x1b[K", self.bar(left, copied));
        } else if left > 0
            && self.shown.is_none_or(|(before, at)| left < before || at.elapsed() >= LINE_INTERVAL)
        {
            println!("{line}");
        } else {
            return;
        }
        self.shown = Some((left, Instant::now()));
    }

    /// Every partition counts as one more byte, so that empty ones advance the bar too.
    fn bar(&self, left: usize, copied: u64) -> String {
        let done = copied.min(self.bytes) + self.partitions.saturating_sub(left) as u64;
        let percent = (done * 100 / (self.bytes + self.partitions as u64).max(1)) as usize;
        format!("[{:<BAR_WIDTH$}] {percent:>3}%", "#".repeat(percent * BAR_WIDTH / 100))
    }
}

/// Ends the bar's line, also before an error message.
impl Drop for Bar {
    fn drop(&mut self) {
        if self.is_terminal && self.shown.is_some() {
            println!();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_is_full_only_when_no_partition_is_left() {
        let progress = Bar::new(2, 1_000);
        assert_eq!(progress.bar(1, 500), "[############            ]  50%");
        assert!(progress.bar(1, 9_000).ends_with(" 99%") && progress.bar(0, 1_000).ends_with("#] 100%"));
        assert!(Bar::new(4, 0).bar(3, 0).ends_with(" 25%"));
    }
}
