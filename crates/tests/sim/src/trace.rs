//! The trace of a run: always hashed, and optionally kept as its last lines.

use std::collections::VecDeque;
use std::fmt::{Arguments, Write};

/// The trace of one run.
#[derive(Debug)]
pub struct Trace {
    hash: Hash,
    events: u64,
    tail: Option<VecDeque<String>>,
    limit: usize,
}

impl Trace {
    /// Creates an empty trace that retains the last `keep` lines.
    pub fn new(keep: usize) -> Trace {
        let tail = (keep > 0).then(VecDeque::new);
        Trace { hash: Hash(0xcbf2_9ce4_8422_2325), events: 0, tail, limit: keep }
    }

    /// Adds a line. It must depend only on the seed, not on memory addresses, real time or threads.
    pub fn note(&mut self, now: i64, line: Arguments<'_>) {
        self.events += 1;
        writeln!(self.hash, "{now} {line}").expect("a hash takes everything");
        if let Some(tail) = &mut self.tail {
            if tail.len() == self.limit {
                tail.pop_front();
            }
            tail.push_back(format!("{:>9.3} {line}", now as f64 / 1000.0));
        }
    }

    /// Returns the hash of the trace. Two runs of a seed must have the same hash (invariant 44).
    pub fn digest(&self) -> u64 {
        self.hash.0
    }

    /// Returns the number of lines.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The last lines, if they are kept.
    pub fn tail(&self) -> Vec<String> {
        self.tail.iter().flatten().cloned().collect()
    }
}

/// Hashes text eight bytes at a time.
#[derive(Debug)]
struct Hash(u64);

impl Write for Hash {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        for part in text.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..part.len()].copy_from_slice(part);
            let mixed = (self.0 ^ u64::from_le_bytes(word)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            self.0 = mixed ^ (mixed >> 32);
        }
        Ok(())
    }
}
