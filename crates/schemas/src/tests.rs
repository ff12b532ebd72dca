//! Helpers for the tests of all formats.

use crate::{Format, Import, Schema};

pub(crate) fn hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

#[track_caller]
pub(crate) fn assert_fails<T>(result: Result<T, impl ToString>, why: &str) {
    let error = result.err().expect("an error").to_string();
    assert!(error.contains(why), "expected `{why}` in: {error}");
}

/// Runs a test with half the stack of the threads that do this work in a node.
pub(crate) fn on_small_stack(test: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

/// A seeded xorshift generator of edits.
struct Mutator(u64);

impl Mutator {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound.max(1) as u64) as usize
    }

    fn bytes(&mut self, original: &[u8]) -> Vec<u8> {
        let mut bytes = original.to_vec();
        for _ in 0..=self.below(3) {
            let at = self.below(bytes.len());
            let end = bytes.len().min(at + self.below(3));
            let from = self.below(original.len());
            let new = match self.below(4) {
                0 => vec![self.below(256) as u8; end - at],
                1 => vec![0xff; self.below(10)],
                2 => original[from..].iter().copied().take(self.below(20)).collect(),
                _ => Vec::new(),
            };
            bytes.splice(at..end, new);
        }
        bytes
    }

    /// Replaces words with other words, which mostly keeps the syntax valid, or else edits bytes.
    fn text(&mut self, original: &str) -> String {
        const EXTREMES: [&str; 8] =
            ["0", "-1", "null", "1e308", "2147483647", "9223372036854775807", "repeated", "\\u0000"];
        if self.below(3) == 0 {
            return String::from_utf8_lossy(&self.bytes(original.as_bytes())).into_owned();
        }
        let is_separator = |one: char| !one.is_alphanumeric();
        let words: Vec<&str> = original.split(is_separator).filter(|word| !word.is_empty()).collect();
        let mut text = original.to_owned();
        for _ in 0..=self.below(2) {
            let choices = if self.below(3) == 0 { &EXTREMES[..] } else { &words[..] };
            let (old, new) = (words[self.below(words.len())], choices[self.below(choices.len())]);
            text = text.replacen(old, new, 1 + self.below(2));
        }
        text
    }
}

/// Checks, for mutations of a schema, a payload and its JSON: nothing panics, all output is JSON, and whatever
/// is encoded can be decoded. `SCHEMA_MUTATIONS` sets the number of seeds.
pub(crate) fn survives_mutations(
    format: Format,
    schema: &'static str,
    imports: Vec<Import>,
    payload: Vec<u8>,
    json: &'static str,
) {
    let seeds = std::env::var("SCHEMA_MUTATIONS").map_or(300, |seeds| seeds.parse().unwrap());
    on_small_stack(move || {
        let original = Schema::parse(format, schema, &imports).unwrap();
        let (mut compiled, mut decoded, mut encoded) = (0, 0, 0);
        for seed in 1..=seeds {
            let mut mutator = Mutator(0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(seed));
            let mutated = Schema::parse(format, &mutator.text(schema), &imports).ok();
            compiled += u64::from(mutated.is_some());
            for codec in mutated.iter().chain([&original]) {
                for payload in [payload.clone(), mutator.bytes(&payload), mutator.bytes(&payload)] {
                    if let Ok(text) = codec.decode(&payload) {
                        assert!(serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok(), "seed {seed}");
                        decoded += 1;
                    }
                }
                if let Ok(payload) = codec.encode(&mutator.text(json)) {
                    assert_eq!(codec.decode(&payload).err(), None, "seed {seed}");
                    encoded += 1;
                }
            }
        }
        // Otherwise the mutations would test only the first syntax check.
        assert!(
            compiled > seeds / 20 && decoded > seeds && encoded > seeds / 20,
            "{compiled} {decoded} {encoded}"
        );
    });
}
