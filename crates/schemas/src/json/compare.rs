//! Checks that a reader's JSON schema accepts the data of a writer's, keyword by keyword.
//!
//! Each keyword of the reader must follow from the keywords that the writer applies to the same value. This file combines
//! subschemas and remembers verdicts; `keywords` has the rules for one subschema.
//!
//! Every check runs in two modes. A trial stops at the first mismatch and reports nothing. Only what fails its trial is
//! checked again to report the findings.
//!
//! A change that fails here is still compatible if Confluent's registry calls it so. `structure` decides that.

mod keywords;
mod parts;
mod rules;
pub(super) mod structure;
mod verdicts;

use std::collections::{BTreeSet, HashSet};
use std::fmt::Display;
use std::mem;

use super::graph::{ALL_TYPES, Graph, Id, Node, Types};
use super::pattern::Matcher;
use crate::compatibility::{CompareOptions, Incompatibility, MAX_FINDINGS, NewIs, Rule};
use crate::limits::Budget;
use verdicts::{STEPS_PER_VERDICT, Verdicts};

const MAX_STEPS: usize = 20_000_000;
/// The nesting of subschemas, through `$ref` too.
const MAX_DEPTH: usize = 2_000;

/// Why a check ended early.
enum Stop {
    /// A trial failed, or there are enough findings.
    Mismatch,
    Limit(String),
}

impl From<String> for Stop {
    fn from(why: String) -> Stop {
        Stop::Limit(why)
    }
}

type Checked<T = ()> = Result<T, Stop>;

/// The values that the writer can produce in one place.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Data {
    /// The values match all of these nodes.
    nodes: Vec<Id>,
    /// The alternatives in these nodes that can still be told apart.
    unions: Vec<Union>,
    types: Types,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Union {
    node: Id,
    is_one_of: bool,
}

impl Union {
    fn all(graph: &Graph, node: Id) -> impl Iterator<Item = Union> {
        let both = [true, false].into_iter().map(move |is_one_of| Union { node, is_one_of });
        both.filter(|union| !union.branches(graph).is_empty())
    }

    fn branches(self, graph: &Graph) -> &[Id] {
        if self.is_one_of { &graph.nodes[self.node].one_of } else { &graph.nodes[self.node].any_of }
    }

    fn keyword(self) -> &'static str {
        if self.is_one_of { "oneOf" } else { "anyOf" }
    }
}

/// Whether the schemas have changed roles, the reader's node, and the writer's values.
type Question = (bool, Id, Data);

/// A check of some of the writer's values. The number is the index of their branch.
type Test<'t, 'a> = &'t dyn Fn(&mut Comparison<'a>, &Data, usize) -> Checked;

struct Comparison<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    /// Under `not`, the writer has to accept what the reader accepts.
    is_swapped: bool,
    new_is: NewIs,
    options: CompareOptions,
    budget: Budget,
    depth: usize,
    verdicts: Verdicts<Question>,
    reported: HashSet<Question>,
    matcher: Matcher<'a>,
    is_trial: bool,
    path: Vec<String>,
    found: Vec<Incompatibility>,
}

/// Needs a large stack.
pub(super) fn compare(
    reader: &Graph,
    writer: &Graph,
    new_is: NewIs,
    options: CompareOptions,
    shared: &mut crate::CompareBudget,
) -> Result<Vec<Incompatibility>, String> {
    let mut comparison = Comparison {
        reader,
        writer,
        is_swapped: false,
        new_is,
        options,
        budget: shared.start(MAX_STEPS),
        depth: 0,
        verdicts: Verdicts::new(),
        reported: HashSet::new(),
        matcher: Matcher::new(reader, writer),
        is_trial: false,
        path: Vec::new(),
        found: Vec::new(),
    };
    let result = comparison.accepts(0, &[0]).and_then(|is_compatible| {
        if !is_compatible {
            comparison.check(0, &[0])?;
            // The verdict never depends on finding words for it.
            if comparison.found.is_empty() {
                comparison.report(&rules::SCHEMA_NARROWED, &[], &[])?;
            }
        }
        Ok(())
    });
    shared.finish(MAX_STEPS, &comparison.budget);
    match result {
        Err(Stop::Limit(why)) if comparison.found.is_empty() => Err(why),
        _ => Ok(comparison.found),
    }
}

impl<'a> Comparison<'a> {
    /// Checks that a node of the reader accepts the values that match all of `written`.
    fn check(&mut self, reader: Id, written: &[Id]) -> Checked {
        let data = self.data(written)?;
        self.check_data(reader, &data)
    }

    fn accepts(&mut self, reader: Id, written: &[Id]) -> Checked<bool> {
        self.trial(|this| this.check(reader, written))
    }

    /// Whether a node of the writer accepts the values of a node of the reader.
    fn is_accepted(&mut self, reader: Id, writer: Id) -> Checked<bool> {
        self.swap();
        let result = self.accepts(writer, &[reader]);
        self.swap();
        result
    }

    fn swap(&mut self) {
        mem::swap(&mut self.reader, &mut self.writer);
        self.is_swapped ^= true;
    }

    fn trial(&mut self, check: impl FnOnce(&mut Self) -> Checked) -> Checked<bool> {
        let was_trial = mem::replace(&mut self.is_trial, true);
        let result = check(self);
        self.is_trial = was_trial;
        match result {
            Ok(()) => Ok(true),
            Err(Stop::Mismatch) => Ok(false),
            Err(limit) => Err(limit),
        }
    }

    /// Runs a check further down in the reader's schema.
    fn inside<T>(
        &mut self,
        steps: &[&dyn Display],
        check: impl FnOnce(&mut Self) -> Checked<T>,
    ) -> Checked<T> {
        if self.depth == MAX_DEPTH {
            return Err(format!("the comparison is nested more than {MAX_DEPTH} levels deep").into());
        }
        let length = self.path.len();
        if !self.is_trial {
            self.path.extend(steps.iter().map(|step| format!("{:.100}", step.to_string())));
        }
        self.depth += 1;
        let result = check(self);
        self.depth -= 1;
        self.path.truncate(length);
        result
    }

    fn report(&mut self, rule: &Rule, steps: &[&dyn Display], details: &[&dyn Display]) -> Checked {
        if self.is_trial {
            return Err(Stop::Mismatch);
        }
        let mut path = self.path.clone();
        path.extend(steps.iter().map(|step| format!("{:.100}", step.to_string())));
        // The innermost steps name the property, so a long path loses its middle.
        if path.len() > 30 {
            path.splice(10..path.len() - 15, ["…".to_owned()]);
        }
        let path = path
            .iter()
            .fold("#".to_owned(), |path, step| path + "/" + &step.replace('~', "~0").replace('/', "~1"));
        let finding = rule.broken(path, self.new_is, details);
        if !self.found.contains(&finding) {
            self.found.push(finding);
        }
        if self.found.len() < MAX_FINDINGS { Ok(()) } else { Err(Stop::Mismatch) }
    }

    fn data(&mut self, written: &[Id]) -> Checked<Data> {
        self.narrowed(&Data { nodes: Vec::new(), unions: Vec::new(), types: ALL_TYPES }, written)
    }

    /// Like `data`, for nodes of the reader.
    fn accepted(&mut self, nodes: &[Id]) -> Checked<Data> {
        self.swap();
        let accepted = self.data(nodes);
        self.swap();
        accepted
    }

    /// Returns those values that also match `written`. Only the unions in `written` can be split further, which keeps
    /// several unions on one value from multiplying.
    fn narrowed(&mut self, data: &Data, written: &[Id]) -> Checked<Data> {
        let mut seen = BTreeSet::new();
        let (mut pending, mut unions, mut types) = (written.to_vec(), Vec::new(), data.types);
        self.budget.spend(1 + data.nodes.len() + pending.len())?;
        while let Some(id) = pending.pop() {
            let node = &self.writer.nodes[id];
            if seen.insert(id) {
                self.budget.spend(1 + node.all_of.len() + node.values.as_ref().map_or(0, BTreeSet::len))?;
                pending.extend(&node.all_of);
                unions.extend(Union::all(self.writer, id));
                types &= node.types();
            }
        }
        seen.extend(&data.nodes);
        let nodes = seen.into_iter().filter(|id| !self.writer.nodes[*id].is_only_all_of()).collect();
        Ok(Data { nodes, unions, types })
    }

    fn check_data(&mut self, reader: Id, data: &Data) -> Checked {
        let node = &self.reader.nodes[reader];
        if data.types == 0 || node.weight == 0 && node.excluded & data.types == 0 {
            return Ok(());
        }
        self.budget.spend(1 + data.nodes.len())?;
        let question = (self.is_swapped, reader, data.clone());
        if !self.is_trial {
            let is_done =
                self.trial(|this| this.check_data(reader, data))? || !self.reported.insert(question);
            return if is_done { Ok(()) } else { self.inside(&[], |this| this.node(reader, data)) };
        }
        if let Some(holds) = self.verdicts.open(&question) {
            return if holds { Ok(()) } else { Err(Stop::Mismatch) };
        }
        self.budget.spend(STEPS_PER_VERDICT)?;
        let result = self.inside(&[], |this| this.node(reader, data));
        self.verdicts.close(question, result.is_ok());
        result
    }

    fn node(&mut self, reader: Id, data: &Data) -> Checked {
        let node = &self.reader.nodes[reader];
        self.budget.spend(node.all_of.len())?;
        if !node.is_only_all_of() {
            let test: Test = &|this, data, _| this.keywords(reader, data);
            if data.unions.is_empty() {
                self.keywords(reader, data)?;
            } else if !self.covers(data, 0, test)? {
                self.fail_trial()?;
                let (data, _) = self.uncovered(data, test)?;
                self.keywords(reader, &data)?;
            }
        }
        for part in &node.all_of {
            self.check_data(*part, data)?;
        }
        Union::all(self.reader, reader).try_for_each(|union| self.union(union, data))
    }

    fn fail_trial(&self) -> Checked {
        if self.is_trial { Err(Stop::Mismatch) } else { Ok(()) }
    }

    /// Whether a test holds for the values as a whole, or for each branch of one of their unions.
    fn covers(&mut self, data: &Data, index: usize, test: Test<'_, 'a>) -> Checked<bool> {
        if data.types == 0 || self.trial(|this| test(this, data, index))? {
            return Ok(true);
        }
        for union in &data.unions {
            if self.uncovered_branch(data, *union, test)?.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn uncovered_branch(
        &mut self,
        data: &Data,
        union: Union,
        test: Test<'_, 'a>,
    ) -> Checked<Option<(Data, usize)>> {
        for (index, branch) in union.branches(self.writer).iter().enumerate() {
            let mut data = self.narrowed(data, &[*branch])?;
            // A branch may refer back to the subschema with the union, as in OpenAPI's inheritance.
            data.unions.retain(|inner| *inner != union);
            if !self.inside(&[], |this| this.covers(&data, index, test))? {
                return Ok(Some((data, index)));
            }
        }
        Ok(None)
    }

    /// Returns the innermost branch for which a test fails, and its index.
    fn uncovered(&mut self, data: &Data, test: Test<'_, 'a>) -> Checked<(Data, usize)> {
        let mut found = (data.clone(), 0);
        while let Some(union) = found.0.unions.first().copied()
            && let Some(branch) = self.uncovered_branch(&found.0, union, test)?
        {
            found = branch;
        }
        Ok(found)
    }

    /// Checks the reader's `anyOf` or `oneOf`. As in other registries, the branches of a `oneOf` are assumed to exclude
    /// each other, unless the writer has an `anyOf` in its place.
    fn union(&mut self, union: Union, data: &Data) -> Checked {
        let branches = union.branches(self.reader);
        let test: Test = &|this, data, index| this.some_branch(branches, data, index);
        let keyword = union.keyword();
        let is_covered = self.covers(data, 0, test)?;
        let replaces_any_of = union.is_one_of
            && !data.unions.is_empty()
            && data.unions.iter().all(|written| !written.is_one_of);
        // The writer's `anyOf` may have moved into a branch.
        if is_covered && replaces_any_of && self.accepted(branches)?.unions.is_empty() {
            return self.report(&rules::COMBINED_TYPE_CHANGED, &[&keyword], &[]);
        } else if is_covered {
            return Ok(());
        }
        self.fail_trial()?;
        let is_shorter =
            data.unions.iter().any(|written| written.branches(self.writer).len() > branches.len());
        let (data, index) = self.uncovered(data, test)?;
        let rule = if is_shorter { &rules::SUM_TYPE_NARROWED } else { &rules::SUBSCHEMAS_CHANGED };
        self.report(rule, &[&keyword], &[&keyword, &keywords::described(data.types)])?;
        // The branch that most likely corresponds to the writer's tells the details.
        let mut similar = Vec::new();
        for (index, branch) in branches.iter().enumerate() {
            if self.accepted(&[*branch])?.types & data.types != 0 {
                similar.push(index);
            }
        }
        match similar.iter().find(|one| similar.len() == 1 || **one == index).filter(|_| !is_shorter) {
            Some(index) => self.inside(&[&keyword, index], |this| this.check_data(branches[*index], &data)),
            None => Ok(()),
        }
    }

    /// A trial: one branch accepts the values, or one for each of their types. The branch at `first` is the likeliest.
    fn some_branch(&mut self, branches: &[Id], data: &Data, first: usize) -> Checked {
        for branch in branches.iter().cycle().skip(first % branches.len()).take(branches.len()) {
            if self.trial(|this| this.check_data(*branch, data))? {
                return Ok(());
            }
        }
        if data.types.count_ones() == 1 {
            return Err(Stop::Mismatch);
        }
        let mut each_type = (0..Types::BITS).map(|bit| data.types & (1 << bit)).filter(|types| *types != 0);
        each_type.try_for_each(|types| self.some_branch(branches, &Data { types, ..data.clone() }, first))
    }

    /// The nodes that apply to the same value as these, under any condition.
    fn closure(&mut self, graph: &'a Graph, nodes: &[Id]) -> Checked<Vec<&'a Node>> {
        let (mut seen, mut pending) = (BTreeSet::new(), nodes.to_vec());
        while let Some(id) = pending.pop() {
            self.budget.spend(1)?;
            if seen.insert(id) {
                let node = &graph.nodes[id];
                pending.extend(node.in_place().filter(|next| Some(*next) != node.single("not")));
            }
        }
        Ok(seen.into_iter().map(|id| &graph.nodes[id]).collect())
    }
}
