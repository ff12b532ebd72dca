//! Compares the keywords of one subschema of the reader with all that the writer applies to the same value.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt::Display;

use serde_json::Number;

use super::rules::{self, BOUNDS, Bound, Members};
use super::{Checked, Comparison, Data};
use crate::compatibility::Rule;
use crate::json::graph::{
    ALL_TYPES, ARRAY, BYTES_PER_STEP, FRACTION, Graph, Id, NUMBER, Node, OBJECT, STRING, Types, type_names,
};
use crate::json::pattern;

type Steps<'s> = &'s [&'s dyn Display];

impl<'a> Comparison<'a> {
    pub(super) fn keywords(&mut self, reader: Id, data: &Data) -> Checked {
        let node = &self.reader.nodes[reader];
        let written: Vec<&Node> = data.nodes.iter().map(|id| &self.writer.nodes[*id]).collect();
        self.budget.spend(1 + written.len())?;
        let types = data.types & !node.excluded;
        if types != data.types {
            let rule = if types == 0 { &rules::TYPE_CHANGED } else { &rules::TYPE_NARROWED };
            self.report(rule, &[], &[&described(ALL_TYPES & !node.excluded), &described(data.types)])?;
        }
        if types == 0 {
            return Ok(());
        }
        self.budget.spend(node.weight * written.len().max(1))?;
        self.values(node, &written, types)?;
        for bound in BOUNDS.iter().filter(|bound| bound.types & types != 0) {
            self.bound(bound, node, &written)?;
        }
        if types & NUMBER != 0 {
            self.multiple(node, &written, types)?;
        }
        if let Some(pattern) = node.pattern.as_ref().filter(|_| types & STRING != 0) {
            match written.iter().find_map(|one| one.pattern.as_ref()) {
                _ if written.iter().any(|one| one.pattern == node.pattern) => {}
                Some(other) => self.report(&rules::PATTERN_CHANGED, &[&"pattern"], &[pattern, other])?,
                None => self.added("PATTERN_ADDED", "pattern")?,
            }
        }
        if types & OBJECT != 0 {
            self.required(node, &written)?;
            self.properties(reader, data, &written)?;
            self.other_properties(reader, data, &written)?;
            self.dependencies(node, data, &written)?;
        }
        if types & ARRAY != 0 {
            self.items(node, data, &written)?;
            self.whole_array(reader, data, &written)?;
        }
        self.negation(node, &written)?;
        self.condition(node, &written)
    }

    /// Reports a keyword that only the reader has.
    fn added(&mut self, name: &'static str, keyword: &str) -> Checked {
        self.report(&Rule { name, ..rules::KEYWORD_ADDED }, &[&keyword], &[&keyword])
    }

    fn values(&mut self, node: &Node, written: &[&Node], types: Types) -> Checked {
        let Some(accepted) = &node.values else { return Ok(()) };
        let lists: Vec<_> = written.iter().filter_map(|one| one.values.as_ref()).collect();
        let Some(first) = lists.first() else { return self.added("ENUM_ADDED", "enum") };
        self.budget.spend(written.iter().map(|one| one.weight).sum::<usize>() * lists.len())?;
        let is_written = |value: &&String| {
            Node::type_of(value) & types != 0 && lists.iter().all(|list| list.contains(*value))
        };
        let missing = first.iter().filter(|value| !accepted.contains(*value)).filter(is_written);
        let missing: Vec<String> = missing.take(10).map(|value| format!("{value:.50}")).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let name = if accepted.is_subset(first) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
        self.report(&Rule { name, ..rules::VALUES_MISSING }, &[&"enum"], &[&missing.join(", ")])
    }

    fn bound(&mut self, bound: &Bound, node: &Node, written: &[&Node]) -> Checked {
        let Bound { keyword, tighter, .. } = *bound;
        let Some(limit) = node.number(keyword) else { return Ok(()) };
        if tighter == Ordering::Greater && bound.types != NUMBER && limit.as_u64() == Some(0) {
            return Ok(());
        }
        let all = |keyword| written.iter().filter_map(move |one| one.number(keyword));
        // A writer's inclusive bound implies an exclusive one only if it is tighter.
        let implies = |other, must_differ: bool| {
            order(other, limit) == tighter || !must_differ && order(other, limit).is_eq()
        };
        let is_exclusive = keyword.starts_with("exclusive");
        if all(keyword).any(|one| implies(one, false))
            || all(bound.sibling).any(|one| implies(one, is_exclusive))
        {
            return Ok(());
        }
        match all(keyword).next() {
            Some(other) => {
                let rule = Rule { name: bound.tightened, ..rules::BOUND_TIGHTENED };
                self.report(&rule, &[&keyword], &[&keyword, limit, other])
            }
            None => self.added(bound.added, keyword),
        }
    }

    fn multiple(&mut self, node: &Node, written: &[&Node], types: Types) -> Checked {
        let Some(divisor) = node.number("multipleOf") else { return Ok(()) };
        let mut others = written.iter().filter_map(|one| one.number("multipleOf"));
        if others.clone().any(|other| divides(divisor, other))
            || types & FRACTION == 0 && divides(divisor, &1.into())
        {
            return Ok(());
        }
        let Some(other) = others.next() else { return self.added("MULTIPLE_OF_ADDED", "multipleOf") };
        let name = if divides(other, divisor) { "MULTIPLE_OF_EXPANDED" } else { "MULTIPLE_OF_CHANGED" };
        self.report(
            &Rule { name, ..rules::BOUND_TIGHTENED },
            &[&"multipleOf"],
            &[&"multipleOf", divisor, other],
        )
    }

    fn required(&mut self, node: &Node, written: &[&Node]) -> Checked {
        for name in
            node.required.iter().filter(|name| !written.iter().any(|one| one.required.contains(*name)))
        {
            if node.properties.get(name).is_some_and(|id| has_default(self.reader, *id)) {
                continue;
            }
            let is_new = !written.iter().any(|one| one.properties.contains_key(name));
            let is_open = written.iter().all(|one| rest(one).is_none_or(|id| is_any(self.writer, id)));
            let rule = match is_new && !is_open {
                true => {
                    Rule { name: "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", ..rules::REQUIRED_ADDED }
                }
                false => rules::REQUIRED_ADDED,
            };
            self.report(&rule, &[&"required", name], &[name])?;
        }
        Ok(())
    }

    /// Checks the properties that either schema names.
    fn properties(&mut self, reader: Id, data: &Data, written: &[&'a Node]) -> Checked {
        let node = &self.reader.nodes[reader];
        let mut names: BTreeSet<&String> = node.properties.keys().collect();
        if !node.pattern_properties.is_empty() || rest(node).is_some() {
            let declaring = match written.iter().any(|one| one.single("unevaluatedProperties").is_some()) {
                true => self.closure(self.writer, &data.nodes)?,
                false => written.to_vec(),
            };
            self.budget.spend(declaring.iter().map(|one| one.weight).sum())?;
            names.extend(declaring.iter().flat_map(|one| one.properties.keys()));
        }
        for name in names {
            let mut values = Vec::new();
            for id in &data.nodes {
                values.extend(self.schemas_for(self.writer, *id, name)?);
            }
            let steps: Steps = &[&"properties", name];
            let is_written = written.iter().any(|one| one.properties.contains_key(name));
            for schema in self.schemas_for(self.reader, reader, name)? {
                let is_read = node.properties.contains_key(name);
                // A branch of the writer may still name the property.
                let is_excused = self.options.is_lenient && is_read && !is_written && data.unions.is_empty();
                if !(is_excused && self.data(&values)?.nodes.is_empty()) {
                    self.member(&rules::PROPERTIES, (is_read, is_written), schema, &values, steps)?;
                }
            }
        }
        Ok(())
    }

    /// Checks a property or a position of a tuple. `declared` says whether the reader and the writer name it.
    fn member(
        &mut self,
        rules: &Members,
        declared: (bool, bool),
        schema: Id,
        values: &[Id],
        steps: Steps,
    ) -> Checked {
        if declared != (true, true) {
            if self.accepts(schema, values)? {
                return Ok(());
            }
            let rule = match declared {
                (true, _) if self.data(values)?.nodes.is_empty() => {
                    return self.report(&rules.added_to_open, steps, &steps[1..]);
                }
                (true, _) => &rules.added_not_covered,
                _ if is_nothing(self.reader, schema) => {
                    return self.report(&rules.removed_from_closed, steps, &steps[1..]);
                }
                _ => &rules.removed_not_covered,
            };
            self.report(rule, steps, &steps[1..])?;
        }
        self.inside(steps, |this| this.check(schema, values))
    }

    /// Returns the subschemas of a node that apply to a property.
    fn schemas_for(&mut self, graph: &'a Graph, id: Id, name: &str) -> Checked<Vec<Id>> {
        let mut schemas = self.declared_for(&graph.nodes[id], name)?;
        if let Some(unevaluated) = graph.nodes[id].single("unevaluatedProperties") {
            for node in self.closure(graph, &[id])? {
                let is_inner = !std::ptr::eq(node, &graph.nodes[id]);
                if is_inner && rest(node).is_some() || !self.declared_for(node, name)?.is_empty() {
                    return Ok(schemas);
                }
            }
            schemas.push(unevaluated);
        }
        Ok(schemas)
    }

    fn declared_for(&mut self, node: &'a Node, name: &str) -> Checked<Vec<Id>> {
        self.budget.spend(1 + name.len() / BYTES_PER_STEP)?;
        let mut schemas = Vec::from_iter(node.properties.get(name).copied());
        for (pattern, schema) in &node.pattern_properties {
            if self.matcher.matches(pattern, name, &mut self.budget)? {
                schemas.push(*schema);
            }
        }
        if schemas.is_empty() {
            schemas.extend(node.single("additionalProperties"));
        }
        Ok(schemas)
    }

    /// Checks the properties that neither schema names. Different patterns are assumed to match different names.
    fn other_properties(&mut self, reader: Id, data: &Data, written: &[&Node]) -> Checked {
        let node = &self.reader.nodes[reader];
        let mut rests = Vec::new();
        for (id, one) in data.nodes.iter().zip(written) {
            // `unevaluatedProperties` limits nothing where a subschema evaluates every property.
            let is_void =
                self.is_overridden(self.writer, *id)? && !self.is_overridden(self.reader, reader)?;
            rests.extend(if is_void { one.single("additionalProperties") } else { rest(one) });
        }
        for (pattern, schema) in &node.pattern_properties {
            let same: Vec<Id> =
                written.iter().filter_map(|one| one.pattern_properties.get(pattern).copied()).collect();
            let steps: Steps = &[&"patternProperties", pattern];
            if !same.is_empty() {
                self.inside(steps, |this| this.check(*schema, &same))?;
            } else if !self.accepts(*schema, &rests)? {
                self.report(&rules::PATTERN_PROPERTY_ADDED, steps, &[pattern])?;
            }
        }
        if let Some(schema) = rest(node) {
            let is_additional = node.single("additionalProperties").is_some();
            let keyword = if is_additional { "additionalProperties" } else { "unevaluatedProperties" };
            self.rest(&rules::PROPERTIES, keyword, schema, &rests)?;
            self.budget.spend(written.iter().map(|one| one.weight).sum())?;
            let is_known = |pattern: &String| node.pattern_properties.contains_key(pattern);
            let without_others = written.iter().filter(|one| one.pattern_properties.keys().all(is_known));
            let limits: Vec<Id> = without_others.filter_map(|one| rest(one)).collect();
            let patterns = written.iter().flat_map(|one| &one.pattern_properties);
            for (pattern, values) in patterns.filter(|(pattern, _)| !is_known(pattern)) {
                if !self.accepts(schema, &[&limits[..], &[*values]].concat())? {
                    self.report(
                        &rules::PATTERN_PROPERTY_REMOVED,
                        &[&"patternProperties", pattern],
                        &[pattern],
                    )?;
                }
            }
        }
        let Some(names) = node.single("propertyNames") else { return Ok(()) };
        let others: Vec<Id> = written.iter().filter_map(|one| one.single("propertyNames")).collect();
        let mut data = self.data(&others)?;
        data.types &= STRING;
        if !others.is_empty() {
            self.inside(&[&"propertyNames"], |this| this.check_data(names, &data))
        } else if self.trial(|this| this.check_data(names, &data))? || self.matches_every_name(names)? {
            Ok(())
        } else {
            self.added("PROPERTY_NAMES_ADDED", "propertyNames")
        }
    }

    /// Whether a node has `unevaluatedProperties`, and a subschema on the same value covers the other properties too.
    fn is_overridden(&mut self, graph: &'a Graph, id: Id) -> Checked<bool> {
        Ok(graph.nodes[id].single("unevaluatedProperties").is_some()
            && self.closure(graph, &[id])?.iter().filter(|one| rest(one).is_some()).count() > 1)
    }

    /// Whether a node is only a pattern like `a*`, which matches the empty text anywhere.
    fn matches_every_name(&mut self, id: Id) -> Checked<bool> {
        let node = &self.reader.nodes[id];
        let Some(pattern) = &node.pattern else { return Ok(false) };
        let is_alone = node.excluded & STRING == 0 && node.weight == 1 + pattern.len() / BYTES_PER_STEP;
        let is_anchored = pattern.contains(['^', '$']) || pattern::backtracks(pattern);
        Ok(is_alone && !is_anchored && self.matcher.matches(pattern, "", &mut self.budget)?)
    }

    /// Checks the subschema for additional properties or items.
    fn rest(&mut self, rules: &Members, keyword: &str, schema: Id, values: &[Id]) -> Checked {
        if self.accepts(schema, values)? {
            Ok(())
        } else if is_nothing(self.reader, schema) {
            self.report(&rules.rest_removed, &[&keyword], &[&keyword])
        } else if self.data(values)?.nodes.is_empty() {
            self.report(&rules.rest_narrowed, &[&keyword], &[&keyword])
        } else {
            self.inside(&[&keyword], |this| this.check(schema, values))
        }
    }

    fn dependencies(&mut self, node: &Node, data: &Data, written: &[&Node]) -> Checked {
        for (name, others) in &node.dependent_required {
            let lists: Vec<_> = written.iter().filter_map(|one| one.dependent_required.get(name)).collect();
            let known = || lists.iter().copied().chain(written.iter().map(|one| &one.required));
            if let Some(other) = others.iter().find(|other| !known().any(|list| list.contains(*other))) {
                let rule =
                    if lists.is_empty() { "DEPENDENCY_ARRAY_ADDED" } else { "DEPENDENCY_ARRAY_EXTENDED" };
                self.report(
                    &Rule { name: rule, ..rules::DEPENDENCY },
                    &[&"dependencies", name],
                    &[name, other],
                )?;
            }
        }
        for (name, schema) in &node.dependent_schemas {
            let same: Vec<Id> =
                written.iter().filter_map(|one| one.dependent_schemas.get(name).copied()).collect();
            let steps: Steps = &[&"dependencies", name];
            if !same.is_empty() {
                self.inside(steps, |this| this.check(*schema, &same))?;
            } else if !self.trial(|this| this.check_data(*schema, data))? {
                self.report(&rules::DEPENDENCY_SCHEMA_ADDED, steps, &[name])?;
            }
        }
        Ok(())
    }

    fn items(&mut self, node: &Node, data: &Data, written: &[&Node]) -> Checked {
        let at = |node: &Node, index: usize| {
            node.prefix_items.get(index).copied().or_else(|| node.single("items"))
        };
        let written_length = written.iter().map(|one| one.prefix_items.len()).max().unwrap_or(0);
        let length = node.prefix_items.len().max(written_length);
        let most =
            written.iter().filter_map(|one| one.number("maxItems")?.as_u64()).min().unwrap_or(u64::MAX);
        self.budget.spend(length * data.nodes.len())?;
        for index in (0..length).take_while(|index| (*index as u64) < most) {
            let Some(schema) = at(node, index) else { break };
            let values: Vec<Id> = written.iter().filter_map(|one| at(one, index)).collect();
            let declared = (index < node.prefix_items.len(), index < written_length);
            self.member(&rules::ITEMS, declared, schema, &values, &[&"items", &index])?;
        }
        let values: Vec<Id> = written.iter().filter_map(|one| one.single("items")).collect();
        match node.single("items") {
            Some(schema) if length == 0 => self.inside(&[&"items"], |this| this.check(schema, &values)),
            Some(schema) if (length as u64) < most => {
                self.rest(&rules::ITEMS, "additionalItems", schema, &values)
            }
            _ => Ok(()),
        }
    }

    /// Checks `uniqueItems`, `unevaluatedItems` and `contains`.
    fn whole_array(&mut self, reader: Id, data: &Data, written: &[&Node]) -> Checked {
        let node = &self.reader.nodes[reader];
        if node.has_unique_items && !written.iter().any(|one| one.has_unique_items) {
            self.added("UNIQUE_ITEMS_ADDED", "uniqueItems")?;
        }
        if let Some(schema) = node.single("unevaluatedItems") {
            let evaluated = |nodes: Vec<&Node>| {
                let has_rest = |node: &Node| node.single("items").or(node.single("contains")).is_some();
                nodes.iter().map(|one| if has_rest(one) { usize::MAX } else { one.prefix_items.len() }).max()
            };
            let is_shorter = evaluated(self.closure(self.reader, &[reader])?)
                < evaluated(self.closure(self.writer, &data.nodes)?);
            let values =
                written.iter().filter_map(|one| one.single("unevaluatedItems").or(one.single("items")));
            let values: Vec<Id> = values.filter(|_| !is_shorter).collect();
            self.rest(&rules::ITEMS, "unevaluatedItems", schema, &values)?;
        }
        let Some(schema) = node.single("contains") else { return Ok(()) };
        let count =
            |node: &Node, keyword, default| node.number(keyword).and_then(Number::as_u64).unwrap_or(default);
        let range = |node: &Node| (count(node, "minContains", 1), count(node, "maxContains", u64::MAX));
        let (least, most) = range(node);
        for one in written.iter().filter(|one| range(one).0 >= least && range(one).1 <= most) {
            // With an upper bound, a wider subschema is tighter too.
            if let Some(other) = one.single("contains")
                && self.accepts(schema, &[other])?
                && (most == u64::MAX || self.is_accepted(schema, other)?)
            {
                return Ok(());
            }
        }
        self.changed(written, "contains", ["CONTAINS_ADDED", "CONTAINS_CHANGED"])
    }

    fn negation(&mut self, node: &Node, written: &[&Node]) -> Checked {
        let Some(schema) = node.single("not") else { return Ok(()) };
        for other in written.iter().filter_map(|one| one.single("not")) {
            if self.is_accepted(schema, other)? {
                return Ok(());
            }
        }
        self.changed(written, "not", ["NOT_TYPE_ADDED", "NOT_TYPE_EXTENDED"])
    }

    /// The writer must have the same `if`, with a `then` and an `else` that are at least as strict.
    fn condition(&mut self, node: &Node, written: &[&Node]) -> Checked {
        let Some(condition) = node.single("if") else { return Ok(()) };
        let mut same = Vec::new();
        for one in written {
            if let Some(other) = one.single("if")
                && self.accepts(condition, &[other])?
                && self.is_accepted(condition, other)?
            {
                same.push(one);
            }
        }
        for keyword in ["then", "else"] {
            let Some(schema) = node.single(keyword) else { continue };
            let values: Vec<Id> = same.iter().filter_map(|one| one.single(keyword)).collect();
            if same.is_empty() && !self.accepts(schema, &[])? {
                return self.changed(written, "if", ["CONDITION_ADDED", "CONDITION_CHANGED"]);
            }
            self.inside(&[&keyword], |this| this.check(schema, &values))?;
        }
        Ok(())
    }

    /// Reports a keyword with a subschema that the writer lacks, or has in another form.
    fn changed(&mut self, written: &[&Node], keyword: &str, [added, changed]: [&'static str; 2]) -> Checked {
        match written.iter().any(|one| one.single(keyword).is_some()) {
            true => self.report(&Rule { name: changed, ..rules::KEYWORD_CHANGED }, &[&keyword], &[&keyword]),
            false => self.added(added, keyword),
        }
    }
}

pub(super) fn described(types: Types) -> String {
    match types {
        0 => "no value".to_owned(),
        ALL_TYPES => "any type".to_owned(),
        _ => type_names(types).join(" or "),
    }
}

/// The subschema for the properties that a node does not name.
fn rest(node: &Node) -> Option<Id> {
    node.single("additionalProperties").or_else(|| node.single("unevaluatedProperties"))
}

fn is_any(graph: &Graph, id: Id) -> bool {
    graph.nodes[id].weight == 0 && graph.nodes[id].excluded == 0
}

fn is_nothing(graph: &Graph, id: Id) -> bool {
    graph.nodes[id].excluded == ALL_TYPES
}

/// Looks through a few references.
fn has_default(graph: &Graph, id: Id) -> bool {
    let chain = std::iter::successors(Some(id), |id| graph.nodes[*id].all_of.first().copied());
    chain.take(8).any(|id| graph.nodes[id].has_default)
}

fn order(one: &Number, other: &Number) -> Ordering {
    match (one.as_i128(), other.as_i128()) {
        (Some(one), Some(other)) => one.cmp(&other),
        _ => one.as_f64().partial_cmp(&other.as_f64()).unwrap_or(Ordering::Equal),
    }
}

/// Both numbers are above 0. The tolerance is for decimal fractions, which binary numbers do not hold exactly.
pub(super) fn divides(divisor: &Number, number: &Number) -> bool {
    if let (Some(divisor), Some(number)) = (divisor.as_u64(), number.as_u64()) {
        return number.is_multiple_of(divisor);
    }
    let ratio = number.as_f64().zip(divisor.as_f64()).map_or(0.0, |(number, divisor)| number / divisor);
    ratio > 0.5 && (ratio - ratio.round()).abs() <= ratio * 4.0 * f64::EPSILON
}
