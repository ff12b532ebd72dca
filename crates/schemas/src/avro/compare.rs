//! Checks that a reader's schema can read all data of a writer's, by the specification's schema resolution.
//!
//! A reader picks a union's branch by its type and name alone, so no choice is ever undone. The comparison is therefore a
//! queue of pairs of types, each visited once, without recursion.

use std::collections::{HashMap, HashSet};
use std::fmt::Display;

use super::{Field, Schema, Type, split};
use crate::compatibility::{Incompatibility, MAX_FINDINGS, NewIs, Rule};
use crate::limits::Budget;

/// Aliases and equal names in different namespaces can pair every type with every other.
const MAX_STEPS: usize = 10_000_000;
/// A pair is kept until the end, so it costs more than a lookup.
const STEPS_PER_PAIR: usize = 8;

const TYPE_MISMATCH: Rule = Rule {
    name: "TYPE_MISMATCH",
    problem: "{reader} has the type {0}, which cannot read the type {1} of {writer}",
    for_reader: "keep the type {1}, use a union that contains it, or add a field with another name",
    for_writer: "keep the type {0}, or add a field with another name",
};
const NAME_MISMATCH: Rule = Rule {
    name: "NAME_MISMATCH",
    problem: "the type is named {0} in {reader} and {1} in {writer}",
    for_reader: "keep the name, or add \"{1}\" to the type's aliases",
    for_writer: "keep the name {0}, because only a reader's aliases apply",
};
const FIXED_SIZE_MISMATCH: Rule = Rule {
    name: "FIXED_SIZE_MISMATCH",
    problem: "the size is {0} in {reader} and {1} in {writer}",
    for_reader: "keep the size {1}",
    for_writer: "keep the size {0}",
};
const MISSING_ENUM_SYMBOLS: Rule = Rule {
    name: "MISSING_ENUM_SYMBOLS",
    problem: "the enum {0} of {reader} has no default, and lacks these symbols of {writer}: {1}",
    for_reader: "keep the symbols, or give the enum a default",
    for_writer: "first register a version that only gives the enum a default, then add the symbols",
};
const MISSING_UNION_BRANCH: Rule = Rule {
    name: "MISSING_UNION_BRANCH",
    problem: "the union of {reader} has no branch that can read the type {0} of {writer}",
    for_reader: "add a branch of type {0} to the union",
    for_writer: "use only the types of the old union, or add a field with another name",
};
const MISSING_DEFAULT: Rule = Rule {
    name: "READER_FIELD_MISSING_DEFAULT_VALUE",
    problem: "the field {0} has no default in {reader}, and is missing in {writer}",
    for_reader: "give the field a default, or, if it was renamed, add its old name to its aliases",
    for_writer: "keep the field, or first register a version that gives it a default",
};

/// A type's kind, its namespace unless any will do, and its simple name.
type Key<'a> = (&'a str, Option<&'a str>, &'a str);

#[derive(Clone, Copy)]
struct Pair<'a> {
    reader: usize,
    writer: usize,
    /// The pair that contains this one, and the step from there: a field's name, `[]`, `{}` or nothing.
    parent: Option<(usize, &'a str)>,
}

struct Comparison<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    new_is: NewIs,
    pairs: Vec<Pair<'a>>,
    seen: HashSet<(usize, usize)>,
    /// The index of the pair that is being compared.
    current: usize,
    /// The branches of the reader's unions.
    unions: HashMap<usize, HashMap<Key<'a>, usize>>,
    budget: Budget,
    found: Vec<Incompatibility>,
}

impl Schema {
    pub(crate) fn compare(
        &self,
        writer: &Schema,
        new_is: NewIs,
        shared: &mut crate::CompareBudget,
    ) -> Result<Vec<Incompatibility>, String> {
        let mut comparison = Comparison {
            reader: self,
            writer,
            new_is,
            pairs: vec![Pair { reader: self.root, writer: writer.root, parent: None }],
            seen: HashSet::from([(self.root, writer.root)]),
            current: 0,
            unions: HashMap::new(),
            budget: shared.start(MAX_STEPS),
            found: Vec::new(),
        };
        while comparison.current < comparison.pairs.len() && comparison.found.len() < MAX_FINDINGS {
            comparison.compare(comparison.pairs[comparison.current])?;
            comparison.current += 1;
        }
        shared.finish(MAX_STEPS, &comparison.budget);
        Ok(comparison.found)
    }

    /// The full name of a type, and then its aliases.
    fn keys(&self, index: usize) -> impl Iterator<Item = Key<'_>> {
        let ty = &self.types[index];
        let (namespace, simple) = split(ty.name(), "");
        let aliases = self.notes[index].aliases.iter().map(move |alias| split(alias, namespace));
        [(namespace, simple)]
            .into_iter()
            .chain(aliases)
            .map(|(namespace, simple)| (ty.kind(), Some(namespace), simple))
    }
}

impl<'a> Comparison<'a> {
    fn compare(&mut self, pair: Pair<'a>) -> Result<(), String> {
        let (reader, writer) = (&self.reader.types[pair.reader], &self.writer.types[pair.writer]);
        let notes = &self.reader.notes[pair.reader];
        if reader.is_named() && reader.kind() == writer.kind() {
            let (namespace, simple) = split(writer.name(), "");
            self.budget.spend(notes.aliases.iter().map(|alias| steps(alias)).sum())?;
            let is_alias = |key: Key| key == (writer.kind(), Some(namespace), simple);
            if split(reader.name(), "").1 != simple && !self.reader.keys(pair.reader).any(is_alias) {
                self.report(&NAME_MISMATCH, "", &[&reader.name(), &writer.name()]);
            }
        }
        match (reader, writer) {
            (_, Type::Union(branches)) => {
                branches.iter().try_for_each(|branch| self.enqueue(pair.reader, *branch, ""))?;
            }
            (Type::Union(branches), _) => match self.branch(pair.reader, branches, writer)? {
                Some(branch) => self.enqueue(branch, pair.writer, "")?,
                None => self.report(&MISSING_UNION_BRANCH, "", &[&writer.name()]),
            },
            (Type::Array(reader), Type::Array(writer)) => self.enqueue(*reader, *writer, "[]")?,
            (Type::Map(reader), Type::Map(writer)) => self.enqueue(*reader, *writer, "{}")?,
            (Type::Record { fields, .. }, Type::Record { fields: written, .. }) => {
                self.fields(fields, written)?
            }
            (Type::Fixed { size, .. }, Type::Fixed { size: written, .. }) if size != written => {
                self.report(&FIXED_SIZE_MISMATCH, "", &[size, written]);
            }
            (Type::Enum { name, symbols }, Type::Enum { symbols: written, .. }) => {
                self.budget
                    .spend(symbols.iter().chain(written).chain(&notes.choice).map(|one| steps(one)).sum())?;
                let known: HashSet<&String> = symbols.iter().collect();
                let missing = written.iter().filter(|symbol| !known.contains(symbol));
                let missing: Vec<&str> = missing.take(10).map(String::as_str).collect();
                if !missing.is_empty()
                    && !notes.choice.as_ref().is_some_and(|default| known.contains(default))
                {
                    self.report(&MISSING_ENUM_SYMBOLS, "", &[name, &missing.join(", ")]);
                }
            }
            _ if reader.kind() == writer.kind() || promotions(writer).contains(&reader.kind()) => {}
            _ => self.report(&TYPE_MISMATCH, "", &[&described(reader), &described(writer)]),
        }
        Ok(())
    }

    fn fields(&mut self, fields: &'a [Field], written: &'a [Field]) -> Result<(), String> {
        self.budget.spend(written.iter().map(|field| steps(&field.name)).sum())?;
        let written: HashMap<&String, usize> = written.iter().map(|field| (&field.name, field.ty)).collect();
        for field in fields {
            let mut names = [&field.name].into_iter().chain(&field.notes.aliases);
            self.budget.spend(names.clone().map(|name| steps(name)).sum())?;
            match names.find_map(|name| written.get(name)) {
                Some(ty) => self.enqueue(field.ty, *ty, &field.name)?,
                None if field.default.is_some() => {}
                None => self.report(&MISSING_DEFAULT, &field.name, &[&field.name]),
            }
        }
        Ok(())
    }

    /// Picks the branch with the writer's full name, else with that alias, else with its simple name, else a promotion.
    fn branch(
        &mut self,
        union: usize,
        branches: &[usize],
        writer: &'a Type,
    ) -> Result<Option<usize>, String> {
        let reader = self.reader;
        if !self.unions.contains_key(&union) {
            let mut index = HashMap::new();
            for branch in branches {
                for (position, key) in reader.keys(*branch).enumerate() {
                    self.budget
                        .spend(steps(key.1.unwrap_or_default()) + steps(key.2) + STEPS_PER_PAIR / 2)?;
                    if position == 0 {
                        index.insert(key, *branch);
                        index.entry((key.0, None, key.2)).or_insert(*branch);
                    } else {
                        index.entry(key).or_insert(*branch);
                    }
                }
            }
            self.unions.insert(union, index);
        }
        let (namespace, simple) = split(writer.name(), "");
        let own = [(writer.kind(), Some(namespace), simple), (writer.kind(), None, simple)];
        let mut keys = own.into_iter().chain(promotions(writer).iter().map(|kind| (*kind, None, *kind)));
        Ok(keys.find_map(|key| self.unions[&union].get(&key).copied()))
    }

    fn enqueue(&mut self, reader: usize, writer: usize, step: &'a str) -> Result<(), String> {
        self.budget.spend(1)?;
        if self.seen.insert((reader, writer)) {
            self.budget.spend(STEPS_PER_PAIR)?;
            self.pairs.push(Pair { reader, writer, parent: Some((self.current, step)) });
        }
        Ok(())
    }

    fn report(&mut self, rule: &Rule, last_step: &str, details: &[&dyn Display]) {
        if self.found.len() == MAX_FINDINGS {
            return;
        }
        let (mut steps, mut at) = (vec![last_step], self.current);
        let mut outermost = &self.reader.types[self.pairs[at].reader];
        while let Some((parent, step)) = self.pairs[at].parent {
            steps.push(step);
            at = parent;
            // The path starts at the branch of a top-level union.
            let ty = &self.reader.types[self.pairs[at].reader];
            outermost = if matches!(ty, Type::Union(_)) { outermost } else { ty };
        }
        steps.push(split(outermost.name(), "").1);
        steps.retain(|step| !step.is_empty());
        // The innermost steps name the field, so a long path loses its middle.
        if steps.len() > 20 {
            steps.splice(10..steps.len() - 5, ["…"]);
        }
        steps.reverse();
        let path = steps.join(".").replace(".[]", "[]").replace(".{}", "{}");
        self.found.push(rule.broken(path, self.new_is, details));
    }
}

/// The other types that can read a type.
fn promotions(writer: &Type) -> &'static [&'static str] {
    match writer {
        Type::Int(_) => &["long", "float", "double"],
        Type::Long(_) => &["float", "double"],
        Type::Float => &["double"],
        Type::String => &["bytes"],
        Type::Bytes(_) => &["string"],
        _ => &[],
    }
}

fn described(ty: &Type) -> String {
    if ty.is_named() { format!("{} {}", ty.kind(), ty.name()) } else { ty.kind().to_owned() }
}

/// The cost of hashing or comparing a name.
fn steps(name: &str) -> usize {
    1 + name.len() / 64
}
