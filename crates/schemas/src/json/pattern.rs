//! The syntax of regular expressions, and the bounds on them.
//!
//! The specification has the syntax of ECMA-262, but Confluent's registry and its Java clients use `java.util.regex`. A pattern
//! that the library cannot compile is therefore translated from Java's syntax.
//!
//! A pattern is matched in linear time unless it has look-around or back references. Those backtrack up to a limit.

mod width;

use std::collections::{BTreeSet, HashMap};

use jsonschema::{Draft, PatternOptions, ValidationOptions};
use ottla_pattern::{JavaPattern, PatternError};
use serde_json::{Value, json};

use super::graph::{BYTES_PER_STEP, Graph};
use crate::limits::{Budget, shortened};

const MAX_PATTERN_BYTES: usize = 8 << 10;
/// The automata of one schema. A pattern that backtracks has several.
const MAX_AUTOMATA: usize = 2_000;
/// The size of one automaton, and of all those of a schema.
const MAX_AUTOMATON_BYTES: usize = 4 << 20;
const MAX_TOTAL_BYTES: usize = 64 << 20;
const MAX_BACKTRACKING_STEPS: usize = 10_000;
/// One step advances this many states of an automaton by one byte.
const STATES_PER_STEP: usize = 8;
/// The translations of one schema. They have every Unicode class written out.
const MAX_TRANSLATED_BYTES: usize = 16 << 20;
/// The cost of compiling a pattern in a comparison.
const STEPS_PER_PATTERN: usize = 50_000;

/// The patterns of a schema, none of which is malformed.
pub(super) struct Patterns<'a> {
    pub(super) options: ValidationOptions<'static>,
    /// The patterns that the library cannot compile as they are, with their translation, or the reason why there is none.
    translated: HashMap<&'a str, Result<String, String>>,
}

impl<'a> Patterns<'a> {
    pub(super) fn of(graph: &'a Graph) -> Result<Patterns<'a>, String> {
        let patterns = distinct(graph);
        let automata = automata(&patterns);
        if automata > MAX_AUTOMATA {
            return Err(format!(
                "it has too many different patterns; the limit is {MAX_AUTOMATA} simple ones"
            ));
        }
        let options = options(MAX_TOTAL_BYTES / automata.max(1));
        let mut budget = Budget::new(MAX_TRANSLATED_BYTES);
        let mut translated = HashMap::new();
        for pattern in patterns {
            check_length(pattern)?;
            if compile(&options, pattern).is_some() {
                continue;
            }
            let translation = match JavaPattern::to_ecma(pattern) {
                Err(error @ PatternError::Syntax { .. }) => {
                    return Err(format!(
                        "the pattern \"{pattern:.200}\" is not a regular expression: {error}"
                    ));
                }
                other => other.map_err(|error| unusable(pattern, &error)),
            };
            // A translation that fails may have been written up to its limit.
            budget.spend(translation.as_ref().map_or(MAX_TRANSLATED_BYTES / 64, String::len))?;
            translated.insert(pattern, translation);
        }
        // The validator has a copy for each use.
        let copies = uses(graph).filter_map(|pattern| translated.get(pattern)?.as_ref().ok());
        budget.spend(copies.map(String::len).fold(0, usize::saturating_add))?;
        Ok(Patterns { options, translated })
    }

    /// Returns what the library gets for a pattern.
    pub(super) fn text<'p>(&'p self, pattern: &'p str) -> Result<&'p str, String> {
        self.translated.get(pattern).map_or(Ok(pattern), |text| text.as_deref().map_err(String::clone))
    }

    /// Returns the pattern that a text of the library stands for.
    pub(super) fn original<'p>(&'p self, text: &'p str) -> &'p str {
        let is_its = |translation: &Result<String, String>| translation.as_ref().is_ok_and(|one| one == text);
        self.translated.iter().filter(|one| is_its(one.1)).map(|one| *one.0).min().unwrap_or(text)
    }

    pub(super) fn check_strict(&self) -> Result<(), String> {
        let invalid = |pattern| {
            format!("the pattern \"{pattern:.200}\" is not in the syntax of ECMA-262, or is too large")
        };
        self.translated.keys().min().map_or(Ok(()), |pattern| Err(invalid(pattern)))
    }
}

/// Matches the names of properties in a comparison. It compiles each pattern on first use.
pub(super) struct Matcher<'a> {
    options: ValidationOptions<'static>,
    compiled: HashMap<&'a str, (jsonschema::Validator, Cost)>,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(reader: &Graph, writer: &Graph) -> Matcher<'a> {
        let automata = automata(&distinct(reader)) + automata(&distinct(writer));
        Matcher { options: options(2 * MAX_TOTAL_BYTES / automata.max(1)), compiled: HashMap::new() }
    }

    pub(super) fn matches(
        &mut self,
        pattern: &'a str,
        name: &str,
        budget: &mut Budget,
    ) -> Result<bool, String> {
        if !self.compiled.contains_key(pattern) {
            check_length(pattern)?;
            budget.spend(STEPS_PER_PATTERN)?;
            let compiled = match compile(&self.options, pattern) {
                Some(compiled) => (compiled, Cost::of([pattern])),
                None => {
                    let text = JavaPattern::to_ecma(pattern).map_err(|error| unusable(pattern, &error))?;
                    budget.spend(STEPS_PER_PATTERN + text.len() * (STEPS_PER_PATTERN / MAX_PATTERN_BYTES))?;
                    (compile(&self.options, &text).ok_or_else(|| not_compiled(pattern))?, Cost::of([&*text]))
                }
            };
            self.compiled.insert(pattern, compiled);
        }
        let (compiled, cost) = &self.compiled[pattern];
        budget.spend(pattern.len() / BYTES_PER_STEP + 1 + cost.steps(name))?;
        Ok(compiled.is_valid(&Value::from(name)))
    }
}

fn uses(graph: &Graph) -> impl Iterator<Item = &str> {
    graph
        .nodes
        .iter()
        .flat_map(|node| node.pattern_properties.keys().chain(&node.pattern))
        .map(String::as_str)
}

fn distinct(graph: &Graph) -> BTreeSet<&str> {
    uses(graph).collect()
}

fn automata(patterns: &BTreeSet<&str>) -> usize {
    patterns.iter().map(|one| if backtracks(one) { 1 + one.len() / 8 } else { 1 }).sum()
}

fn check_length(pattern: &str) -> Result<(), String> {
    match pattern.len() <= MAX_PATTERN_BYTES {
        true => Ok(()),
        false => Err(format!("a pattern is longer than {MAX_PATTERN_BYTES} bytes")),
    }
}

/// Returns the library's options for the schemas that are derived from a graph.
fn options(automaton_bytes: usize) -> ValidationOptions<'static> {
    let size = automaton_bytes.min(MAX_AUTOMATON_BYTES);
    let limits = PatternOptions::fancy_regex().backtrack_limit(MAX_BACKTRACKING_STEPS).size_limit(size);
    let options =
        jsonschema::options().offline().with_draft(Draft::Draft202012).should_validate_formats(false);
    options.with_pattern_options(limits.dfa_size_limit(size))
}

fn compile(options: &ValidationOptions<'static>, pattern: &str) -> Option<jsonschema::Validator> {
    options.build(&json!({"pattern": pattern})).ok()
}

fn unusable(pattern: &str, error: &PatternError) -> String {
    shortened(format!("failed to translate the pattern \"{pattern:.200}\": {error}"))
}

pub(super) fn not_compiled(pattern: &str) -> String {
    format!("the pattern \"{pattern:.200}\" is too large, or is not supported")
}

/// Whether a pattern may need backtracking. It errs towards yes.
pub(super) fn backtracks(pattern: &str) -> bool {
    pattern.as_bytes().windows(3).any(|three| matches!(three, [b'(', b'?', kind] if *kind != b':'))
        || pattern.as_bytes().windows(2).any(|two| {
            matches!(
                two,
                [b'\\', b'1'..=b'9' | b'k' | b'b' | b'B' | b'Z'] | [b'*' | b'+' | b'?' | b'}', b'+']
            )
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
