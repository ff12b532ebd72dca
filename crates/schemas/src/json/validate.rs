//! Validates a value with the `jsonschema` crate, within limits on work and stack.
//!
//! The library never sees the untrusted text. It gets a flat schema that is printed from the graph, in which every `$ref`
//! is local, and every subschema that does more than check a type is `{"if": METER, "then": KEYWORDS}`. The meter is a
//! custom keyword that charges the visit. Once a limit is reached it fails, which skips all further subschemas, and the
//! library's result is discarded.

use std::cell::Cell;
use std::collections::BTreeMap;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Keyword, ValidationError};
use serde_json::{Map, Value, json};

use super::graph::{ALL_TYPES, BYTES_PER_STEP, Graph, Id, Node, type_names};
use super::pattern::{self, Patterns};
use crate::limits::shortened;

/// The nesting of `$ref`, `allOf` and the other keywords that stay on one value.
const MAX_IN_PLACE_DEPTH: usize = 64;
/// The weight of the subschemas that apply to one value, with each counted once for every way to it.
const MAX_IN_PLACE_WEIGHT: usize = 1_000_000;
/// A payload may take this many steps, plus the weight of the schema, plus [`STEPS_PER_BYTE`] for each byte.
const BASE_STEPS: usize = 100_000;
const STEPS_PER_BYTE: usize = 100;
/// The steps that patterns may take to scan one payload, whatever its size.
const MAX_SCAN_STEPS: usize = 12 << 20;
const MAX_STACK_BYTES: usize = 512 << 10;
/// The library explains a failed `anyOf` with all errors of all branches. This bounds their memory.
const MAX_EXPLANATION_BYTES: usize = 64 << 20;
const BYTES_PER_ERROR: usize = 512;
const METER: &str = "x-meter";

/// What the validation on this thread may still use.
#[derive(Clone, Copy)]
enum Allowance {
    Left { steps: usize, scans: usize, stack_start: usize },
    Exceeded(&'static str),
}

thread_local! {
    static ALLOWANCE: Cell<Allowance> = const { Cell::new(Allowance::Left { steps: 0, scans: 0, stack_start: 0 }) };
}

pub(super) struct Validator {
    library: jsonschema::Validator,
    weight: usize,
}

impl Validator {
    /// Needs a large stack.
    pub(super) fn compile(graph: &Graph) -> Result<Validator, String> {
        check_in_place(graph)?;
        let patterns = Patterns::of(graph)?;
        let is_metered = |node: &Node| node.weight > 0 && node.excluded != ALL_TYPES && !is_alias(node);
        let metered = graph.nodes.iter().enumerate().filter(|(_, node)| is_metered(node));
        let mut definitions = Map::new();
        for (id, node) in metered {
            let members = [("if", json!({METER: id})), ("then", keywords(graph, node, &patterns)?)];
            definitions.insert(id.to_string(), members.into_iter().collect());
        }
        let schema =
            [("allOf", Value::Array(vec![subschema(graph, 0)])), ("$defs", Value::Object(definitions))];
        let meters =
            graph.nodes.iter().map(|node| Meter::of(node, &patterns)).collect::<Result<Vec<_>, _>>()?;
        let options = patterns.options.clone().with_keyword(METER, move |_, id, _| {
            let meter = id.as_u64().and_then(|id| meters.get(id as usize));
            Ok(Box::new(*meter.ok_or_else(|| ValidationError::custom("unknown subschema"))?))
        });
        let library = options.build(&schema.into_iter().collect()).map_err(|error| {
            shortened(match error.kind() {
                ValidationErrorKind::Format { .. } => {
                    pattern::not_compiled(patterns.original(error.instance().as_str().unwrap_or_default()))
                }
                _ => error.to_string(),
            })
        })?;
        Ok(Validator { library, weight: graph.nodes.iter().map(|node| node.weight).sum() })
    }

    /// Checks a value whose text has `size` bytes.
    pub(super) fn check(&self, value: &Value, size: usize) -> Result<(), String> {
        let steps = BASE_STEPS + self.weight + size * STEPS_PER_BYTE;
        if metered(steps, || self.library.is_valid(value))? {
            return Ok(());
        }
        let steps = steps.min(MAX_EXPLANATION_BYTES / (BYTES_PER_ERROR + longest_path(value)));
        let Ok(Err(error)) = metered(steps, || self.library.validate(value)) else {
            return Err("the value does not match the schema".to_owned());
        };
        // The message must not quote the record, which may end up in a log.
        let why = match error.kind() {
            ValidationErrorKind::Not { .. } => "the value matches the schema in \"not\"".to_owned(),
            _ => error.masked_with("the value").to_string(),
        };
        Err(match error.instance_path().as_str() {
            "" => why,
            path => format!("{why:.300} (at {path})"),
        })
    }
}

fn metered<T>(steps: usize, validate: impl FnOnce() -> T) -> Result<T, &'static str> {
    ALLOWANCE.set(Allowance::Left { steps, scans: MAX_SCAN_STEPS, stack_start: stack_position() });
    let result = validate();
    match ALLOWANCE.get() {
        Allowance::Left { .. } => Ok(result),
        Allowance::Exceeded(why) => Err(why),
    }
}

#[inline(never)]
fn stack_position() -> usize {
    let local = 0u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

/// The cost of applying one node.
#[derive(Clone, Copy)]
struct Meter {
    weight: usize,
    patterns: pattern::Cost,
    has_unique_items: bool,
}

impl Meter {
    fn of(node: &Node, patterns: &Patterns) -> Result<Meter, String> {
        let texts = node.pattern_properties.keys().chain(&node.pattern).map(|pattern| patterns.text(pattern));
        let patterns = pattern::Cost::of(texts.collect::<Result<Vec<_>, _>>()?);
        // The library finds a string among many others by its hash.
        let hashed = node.values.as_ref().filter(|values| values.iter().all(|value| value.starts_with('"')));
        let weight = 1 + node.weight - hashed.map_or(0, |values| values.len());
        Ok(Meter { weight, patterns, has_unique_items: node.has_unique_items })
    }

    fn steps(&self, value: &Value) -> usize {
        let texts = over_texts(value, |text| 1 + text.len() / BYTES_PER_STEP + self.patterns.steps(text));
        let items = match value {
            Value::Array(_) if self.has_unique_items => size(value),
            Value::Array(items) => items.len(),
            _ => 0,
        };
        texts.saturating_add(self.weight + items)
    }
}

/// Adds up the cost of the texts that patterns apply to: a string, or the names of an object's members.
fn over_texts(value: &Value, cost: impl Fn(&str) -> usize) -> usize {
    match value {
        Value::String(text) => cost(text),
        Value::Object(members) => members.keys().map(|name| cost(name)).fold(0, usize::saturating_add),
        _ => 0,
    }
}

impl<'i> Keyword<'i> for Meter {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        if self.is_valid(value) { Ok(()) } else { Err(ValidationError::custom("a limit is exceeded")) }
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        let Allowance::Left { steps, scans, stack_start } = ALLOWANCE.get() else { return false };
        let scans = scans.checked_sub(over_texts(value, |text| self.patterns.scan(text)));
        let allowance = match steps.checked_sub(self.steps(value)).zip(scans) {
            _ if stack_start.abs_diff(stack_position()) > MAX_STACK_BYTES => {
                Allowance::Exceeded("the value and its schema are nested too deeply to validate")
            }
            Some((steps, scans)) => Allowance::Left { steps, scans, stack_start },
            None => Allowance::Exceeded("validating the value exceeds the limit on the work for one record"),
        };
        ALLOWANCE.set(allowance);
        matches!(allowance, Allowance::Left { .. })
    }
}

fn size(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text.len() / BYTES_PER_STEP,
        Value::Array(items) => items.iter().map(size).sum(),
        Value::Object(members) => {
            members.iter().map(|(key, one)| key.len() / BYTES_PER_STEP + size(one)).sum()
        }
        _ => 0,
    }
}

/// The length of the longest JSON pointer into a value, roughly.
fn longest_path(value: &Value) -> usize {
    let longest = match value {
        Value::Array(items) => items.iter().map(|item| 8 + longest_path(item)).max(),
        Value::Object(members) => members.iter().map(|(key, one)| 1 + key.len() + longest_path(one)).max(),
        _ => None,
    };
    longest.unwrap_or(0)
}

/// Rejects cycles, long chains and exponential growth among the subschemas that apply to one value.
fn check_in_place(graph: &Graph) -> Result<(), String> {
    /// Returns the height and the expanded weight of a node.
    fn measure(
        graph: &Graph,
        id: Id,
        depth: usize,
        known: &mut [Option<(usize, usize)>],
    ) -> Option<(usize, usize)> {
        if known[id].is_none() && depth <= MAX_IN_PLACE_DEPTH {
            let (mut height, mut weight) = (0, 1 + graph.nodes[id].weight);
            for next in graph.nodes[id].in_place() {
                let below = measure(graph, next, depth + 1, known)?;
                (height, weight) = (height.max(below.0 + 1), weight.saturating_add(below.1));
            }
            known[id] = Some((height, weight));
        }
        known[id].filter(|(height, _)| *height <= MAX_IN_PLACE_DEPTH)
    }

    let mut known = vec![None; graph.nodes.len()];
    // The library collects the evaluated members again for each of these keywords.
    let mut collected = 0usize;
    for (id, node) in graph.nodes.iter().enumerate() {
        let (_, weight) = measure(graph, id, 0, &mut known).ok_or_else(|| {
            format!(
                "its $ref, allOf, anyOf, oneOf, not and if form a cycle, or nest more than {MAX_IN_PLACE_DEPTH} levels \
                 deep, without entering a property or an item"
            )
        })?;
        if node.singles.iter().any(|(keyword, _)| keyword.starts_with("unevaluated")) {
            collected = collected.saturating_add(weight);
        }
        if weight.max(collected) > MAX_IN_PLACE_WEIGHT {
            return Err(format!("its combined schemas expand to more than {MAX_IN_PLACE_WEIGHT} keywords"));
        }
    }
    Ok(())
}

fn is_alias(node: &Node) -> bool {
    node.is_only_all_of() && node.all_of.len() == 1
}

/// Returns what stands for a node in another node's keywords.
fn subschema(graph: &Graph, mut id: Id) -> Value {
    while is_alias(&graph.nodes[id]) {
        id = graph.nodes[id].all_of[0];
    }
    match &graph.nodes[id] {
        Node { excluded: ALL_TYPES, .. } => Value::Bool(false),
        Node { weight: 1.., .. } => json!({"$ref": format!("#/$defs/{id}")}),
        Node { excluded: 0, .. } => Value::Bool(true),
        node => json!({"type": type_keyword(node)}),
    }
}

fn type_keyword(node: &Node) -> Value {
    match type_names(ALL_TYPES & !node.excluded)[..] {
        [name] => Value::from(name),
        ref names => Value::from(names),
    }
}

fn keywords(graph: &Graph, node: &Node, patterns: &Patterns) -> Result<Value, String> {
    let mut out = Map::new();
    let mut add = |keyword: &str, is_present: bool, value: Value| {
        if is_present {
            out.insert(keyword.to_owned(), value);
        }
    };
    add("type", node.excluded != 0, type_keyword(node));
    add(
        "pattern",
        node.pattern.is_some(),
        json!(node.pattern.as_ref().map(|one| patterns.text(one)).transpose()?),
    );
    add("uniqueItems", node.has_unique_items, Value::Bool(true));
    add("required", !node.required.is_empty(), json!(node.required));
    add("dependentRequired", !node.dependent_required.is_empty(), json!(node.dependent_required));
    if let Some(values) = &node.values {
        let values: Result<Value, _> = values.iter().map(|text| text.parse::<Value>()).collect();
        add("enum", true, values.map_err(|error| error.to_string())?);
    }
    for (keyword, number) in &node.numbers {
        add(keyword, true, Value::Number(number.clone()));
    }
    for (keyword, id) in &node.singles {
        add(keyword, true, subschema(graph, *id));
    }
    let lists = [
        ("prefixItems", &node.prefix_items),
        ("allOf", &node.all_of),
        ("anyOf", &node.any_of),
        ("oneOf", &node.one_of),
    ];
    for (keyword, list) in lists {
        add(keyword, !list.is_empty(), list.iter().map(|id| subschema(graph, *id)).collect());
    }
    let mut pattern_properties = BTreeMap::new();
    for (pattern, id) in &node.pattern_properties {
        let text = patterns.text(pattern)?;
        // Two patterns can have one translation. The suffix matches the empty text, and keeps both.
        let is_taken = pattern_properties.contains_key(text);
        pattern_properties
            .insert(if is_taken { format!("{text}(?:{id}){{0}}") } else { text.to_owned() }, *id);
    }
    let maps = [
        ("properties", &node.properties),
        ("patternProperties", &pattern_properties),
        ("dependentSchemas", &node.dependent_schemas),
    ];
    for (keyword, map) in maps {
        add(
            keyword,
            !map.is_empty(),
            map.iter().map(|(name, id)| (name.clone(), subschema(graph, *id))).collect(),
        );
    }
    Ok(Value::Object(out))
}
