//! The bounds on regular expressions.
//!
//! A pattern is matched in linear time unless it has look-around or back references. Those backtrack up to a limit.

mod width;

use std::collections::HashSet;

use jsonschema::{Draft, PatternOptions, ValidationOptions};

use super::graph::Graph;

const MAX_PATTERN_BYTES: usize = 8 << 10;
/// The automata of one schema. A pattern that backtracks has several.
const MAX_AUTOMATA: usize = 2_000;
/// The size of one automaton, and of all those of a schema.
const MAX_AUTOMATON_BYTES: usize = 4 << 20;
const MAX_TOTAL_BYTES: usize = 64 << 20;
const MAX_BACKTRACKING_STEPS: usize = 10_000;
/// One step advances this many states of an automaton by one byte.
const STATES_PER_STEP: usize = 8;

/// Returns the library's options for the schemas that are derived from a graph.
pub(super) fn options(graph: &Graph) -> Result<ValidationOptions<'static>, String> {
    let patterns = graph.nodes.iter().flat_map(|node| node.pattern_properties.keys().chain(&node.pattern));
    let patterns: HashSet<&String> = patterns.collect();
    if patterns.iter().any(|pattern| pattern.len() > MAX_PATTERN_BYTES) {
        return Err(format!("a pattern is longer than {MAX_PATTERN_BYTES} bytes"));
    }
    let automata: usize =
        patterns.iter().map(|one| if backtracks(one) { 1 + one.len() / 8 } else { 1 }).sum();
    if automata > MAX_AUTOMATA {
        return Err(format!("it has too many different patterns; the limit is {MAX_AUTOMATA} simple ones"));
    }
    let size = MAX_AUTOMATON_BYTES.min(MAX_TOTAL_BYTES / automata.max(1));
    let limits = PatternOptions::fancy_regex().backtrack_limit(MAX_BACKTRACKING_STEPS).size_limit(size);
    let options =
        jsonschema::options().offline().with_draft(Draft::Draft202012).should_validate_formats(false);
    Ok(options.with_pattern_options(limits.dfa_size_limit(size)))
}

/// Whether a pattern may need backtracking. It errs towards yes.
pub(super) fn backtracks(pattern: &str) -> bool {
    pattern.as_bytes().windows(3).any(|three| matches!(three, [b'(', b'?', kind] if *kind != b':'))
        || pattern.as_bytes().windows(2).any(|two| {
            matches!(two, [b'\\', b'1'..=b'9' | b'k' | b'b' | b'B'] | [b'*' | b'+' | b'?' | b'}', b'+'])
        })
}

/// The cost of applying some patterns to one text.
#[derive(Clone, Copy, Default)]
pub(super) struct Cost {
    /// The sum of the widths, each plus one, of the patterns that match in linear time, and of the others.
    widths: [usize; 2],
    backtracking: usize,
}

impl Cost {
    pub(super) fn of<'a>(patterns: impl IntoIterator<Item = &'a str>) -> Cost {
        let mut cost = Cost::default();
        for pattern in patterns {
            let kind = usize::from(backtracks(pattern));
            cost.widths[kind] = cost.widths[kind].saturating_add(1 + width::of(pattern));
            cost.backtracking += kind;
        }
        cost
    }

    /// The steps of one pass of each pattern over a text.
    pub(super) fn scan(&self, text: &str) -> usize {
        self.widths[0].saturating_add(self.widths[1]).saturating_mul(text.len() + 1) / STATES_PER_STEP
    }

    /// The steps of matching a text.
    pub(super) fn steps(&self, text: &str) -> usize {
        // Each attempt of a pattern that backtracks can scan the rest of the text.
        let rescanned = text.len().saturating_mul(text.len().min(MAX_BACKTRACKING_STEPS) / 256);
        let rescans = self.widths[1].saturating_mul(rescanned) / STATES_PER_STEP;
        self.scan(text) + rescans + 200 * self.backtracking
    }
}
