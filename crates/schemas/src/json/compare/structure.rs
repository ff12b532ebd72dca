//! Decides whether Confluent's registry calls a change compatible.
//!
//! That registry does not reason about data. It pairs the parts of two schemas by their kind, and compares some keywords of
//! each pair. It therefore allows changes that reject data, such as a new `required` name that `properties` lacks, and
//! subjects that move from it depend on that. Its plain mistakes are left out: here, a chain of `$ref` is followed to its
//! end, a recursive schema is compared at every level, and `exclusiveMaximum` and `multipleOf` are compared correctly.

use std::collections::HashSet;

use serde_json::Value;

use super::keywords::divides;
use super::parts::{Key, Kind, Part, Parts};
use super::verdicts::{STEPS_PER_VERDICT, Verdicts};
use super::{MAX_DEPTH, MAX_STEPS};
use crate::json::graph::BYTES_PER_STEP;
use crate::json::pattern::Matcher;
use crate::json::resolve::Resolver;
use crate::json::{Schema, documents};
use crate::{CompareBudget, CompareOptions};

type Fits = Result<bool, String>;

/// What a part allows for the properties or items that it does not name.
#[derive(Clone, Copy)]
enum Rest<'a> {
    Open,
    Closed,
    Limited(Part<'a>),
}

/// The keywords for the other properties or items: `additional...` and `unevaluated...`.
#[derive(Clone, Copy)]
struct Rests<'a> {
    additional: Rest<'a>,
    unevaluated: Rest<'a>,
}

impl<'a> Rests<'a> {
    fn effective(self) -> Rest<'a> {
        if matches!(self.additional, Rest::Open) { self.unevaluated } else { self.additional }
    }
}

struct Array<'a> {
    /// The subschema for all items.
    each: Option<Part<'a>>,
    tuple: &'a [Value],
    rests: Rests<'a>,
}

/// A one-to-one assignment of branches, while it is being built.
struct Pairing<'p, 'a> {
    /// Each of these needs a partner.
    seekers: &'p [Part<'a>],
    partners: &'p [Part<'a>],
    seekers_are_written: bool,
    /// For each partner, its seeker.
    taken_by: Vec<Option<usize>>,
    /// The partners whose seekers the current search has already tried to move.
    visited: HashSet<usize>,
}

struct Structures<'a> {
    parts: Parts<'a>,
    is_lenient: bool,
    depth: usize,
    verdicts: Verdicts<(Key, Key)>,
    matcher: Matcher<'a>,
}

/// Needs a large stack. An error means that there is no verdict.
pub(in crate::json) fn is_compatible(
    reader: &Schema,
    writer: &Schema,
    options: CompareOptions,
    shared: &mut CompareBudget,
) -> Fits {
    let matcher = Matcher::new(reader.graph()?, writer.graph()?);
    let mut budget = shared.start(MAX_STEPS);
    budget.spend((reader.bytes() + writer.bytes()) / 4)?;
    let read = documents(&reader.text, &reader.imports)?;
    let written = documents(&writer.text, &writer.imports)?;
    let (readers, read) = Resolver::new(&read.0, &read.1)?;
    let (writers, written) = Resolver::new(&written.0, &written.1)?;
    let parts = Parts { resolvers: [writers, readers], budget };
    let mut this =
        Structures { parts, is_lenient: options.is_lenient, depth: 0, verdicts: Verdicts::new(), matcher };
    let result = this.parts.at(0, written).and_then(|writer| {
        let reader = this.parts.at(1, read)?;
        this.fits(writer, reader)
    });
    shared.finish(MAX_STEPS, &this.parts.budget);
    result
}

/// Returns false from the function unless the condition holds.
macro_rules! require {
    ($condition:expr) => {
        let holds: bool = $condition;
        if !holds {
            return Ok(false);
        }
    };
}

impl<'a> Structures<'a> {
    fn fits(&mut self, writer: Part<'a>, reader: Part<'a>) -> Fits {
        self.parts.budget.spend(1)?;
        let question = (writer.key(), reader.key());
        if let Some(verdict) = self.verdicts.open(&question) {
            return Ok(verdict);
        }
        self.parts.budget.spend(STEPS_PER_VERDICT)?;
        let verdict = self.deeper(|this| this.pair(writer, reader))?;
        self.verdicts.close(question, verdict);
        Ok(verdict)
    }

    fn values_fit(
        &mut self,
        writer: Part<'a>,
        written: &'a Value,
        reader: Part<'a>,
        read: &'a Value,
    ) -> Fits {
        let writer = self.parts.inside(writer, written)?;
        let reader = self.parts.inside(reader, read)?;
        self.fits(writer, reader)
    }

    fn any_fits(&mut self, writers: &[Part<'a>], readers: &[Part<'a>]) -> Fits {
        for writer in writers {
            for reader in readers {
                if self.fits(*writer, *reader)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn pair(&mut self, writer: Part<'a>, reader: Part<'a>) -> Fits {
        match (writer.kind, reader.kind) {
            (Kind::Nothing, _) | (_, Kind::Anything) => Ok(true),
            (Kind::Reference, _) => self.parts.target(writer).and_then(|writer| self.fits(writer, reader)),
            (_, Kind::Reference) => self.parts.target(reader).and_then(|reader| self.fits(writer, reader)),
            (Kind::Number, Kind::Integer) => Ok(false),
            (Kind::Integer | Kind::Number, Kind::Integer | Kind::Number) => Ok(numbers(writer, reader)),
            (Kind::String, Kind::String) => {
                let pattern = reader.get("pattern").and_then(Value::as_str);
                self.parts.budget.spend(pattern.map_or(0, str::len) / BYTES_PER_STEP)?;
                let keeps_pattern = pattern.is_none() || reader.get("pattern") == writer.get("pattern");
                Ok(keeps_pattern && range(writer, reader, "minLength", "maxLength"))
            }
            (Kind::Enum, Kind::Enum) => self.includes(reader.list("enum"), writer.list("enum")),
            (Kind::Const, Kind::Const) => {
                let constant = |part: Part<'a>| part.get("const").map_or(&[][..], std::slice::from_ref);
                self.includes(constant(reader), constant(writer))
            }
            (Kind::Not, Kind::Not) => {
                let excluded = self.parts.single(reader, "not")?;
                let unwritten = self.parts.single(writer, "not")?;
                self.any_fits(excluded.as_slice(), unwritten.as_slice())
            }
            (Kind::Object, Kind::Object) => self.objects(writer, reader),
            (Kind::Array, Kind::Array) => self.arrays(writer, reader),
            (Kind::Null, Kind::Null)
            | (Kind::Boolean, Kind::Boolean)
            | (Kind::Condition, Kind::Condition) => Ok(true),
            _ => self.combinations(writer, reader),
        }
    }

    /// Compares parts that have branches, or are of different kinds.
    fn combinations(&mut self, writer: Part<'a>, reader: Part<'a>) -> Fits {
        let has_fitting_branch = match (writer.kind.combination(), reader.kind.combination()) {
            (None, None) => false,
            (None, Some(combination)) => {
                let read = self.parts.branches(reader)?;
                (combination != Kind::AllOf || read.len() == 1) && self.any_fits(&[writer], &read)?
            }
            (Some(combination), None) => {
                let written = self.parts.branches(writer)?;
                (combination == Kind::AllOf || written.len() == 1) && self.any_fits(&written, &[reader])?
            }
            (Some(from), Some(to)) => {
                let written = self.parts.branches(writer)?;
                let read = self.parts.branches(reader)?;
                // A combination of one branch means the same with each keyword.
                let from = if written.len() == 1 { to } else { from };
                let to = if read.len() == 1 && from == Kind::AllOf { from } else { to };
                require!(from == to || to == Kind::AnyOf);
                require!(written.len() >= read.len() || to != Kind::AllOf);
                require!(written.len() <= read.len() || from == Kind::AllOf);
                return self.pairs_up(&written, &read);
            }
        };
        // Kafka Connect's converter has written its decimals both as strings and as numbers.
        let is_bytes =
            |part: Part| part.is_whole && part.get("connect.type").is_some_and(|name| name == "bytes");
        Ok(has_fitting_branch || is_bytes(writer) && is_bytes(reader))
    }

    /// Whether each branch of the shorter list has a fitting branch of its own in the other.
    fn pairs_up(&mut self, written: &[Part<'a>], read: &[Part<'a>]) -> Fits {
        let seekers_are_written = written.len() <= read.len();
        let (seekers, partners) = if seekers_are_written { (written, read) } else { (read, written) };
        let taken_by = vec![None; partners.len()];
        let mut pairing =
            Pairing { seekers, partners, seekers_are_written, taken_by, visited: HashSet::new() };
        for seeker in 0..seekers.len() {
            pairing.visited = HashSet::new();
            require!(self.assign(&mut pairing, seeker)?);
        }
        Ok(true)
    }

    /// Finds a partner for a branch: a free one, or else one whose seeker can move. The same position is the likeliest.
    fn assign(&mut self, pairing: &mut Pairing<'_, 'a>, seeker: usize) -> Fits {
        let count = pairing.partners.len();
        for may_move in [false, true] {
            for partner in (seeker..count).chain(0..seeker) {
                self.parts.budget.spend(1)?;
                let holder = pairing.taken_by[partner];
                if holder.is_some() != may_move || pairing.visited.contains(&partner) {
                    continue;
                }
                let (one, other) = (pairing.seekers[seeker], pairing.partners[partner]);
                let (writer, reader) = if pairing.seekers_are_written { (one, other) } else { (other, one) };
                if !self.fits(writer, reader)? {
                    continue;
                }
                pairing.visited.insert(partner);
                if holder.map_or(Ok(true), |holder| self.deeper(|this| this.assign(pairing, holder)))? {
                    pairing.taken_by[partner] = Some(seeker);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn deeper(&mut self, check: impl FnOnce(&mut Self) -> Fits) -> Fits {
        if self.depth == MAX_DEPTH {
            return Err(format!("the comparison is nested more than {MAX_DEPTH} levels deep"));
        }
        self.depth += 1;
        let result = check(self);
        self.depth -= 1;
        result
    }

    fn texts(&mut self, values: &[Value]) -> Result<HashSet<String>, String> {
        values.iter().map(|value| self.parts.text(value)).collect()
    }

    fn includes(&mut self, all: &[Value], some: &[Value]) -> Fits {
        Ok(self.texts(some)?.is_subset(&self.texts(all)?))
    }

    /// Charges a pass over some names.
    fn charge(&mut self, names: impl Iterator<Item = &'a str>) -> Result<(), String> {
        self.parts.budget.spend(names.map(|name| 1 + name.len() / BYTES_PER_STEP).sum())
    }

    fn required(&mut self, part: Part<'a>) -> Result<HashSet<&'a str>, String> {
        let names = part.list("required").iter().map(|name| name.as_str().unwrap_or_default());
        self.charge(names.clone())?;
        Ok(names.collect())
    }

    fn objects(&mut self, writer: Part<'a>, reader: Part<'a>) -> Fits {
        require!(range(writer, reader, "minProperties", "maxProperties"));
        let written_rests = self.rests(writer, "additionalProperties", "unevaluatedProperties")?;
        let read_rests = self.rests(reader, "additionalProperties", "unevaluatedProperties")?;
        require!(self.rests_fit(written_rests, read_rests, self.is_lenient)?);
        let (was_required, is_required) = (self.required(writer)?, self.required(reader)?);
        self.charge(
            writer.members("properties").chain(reader.members("properties")).map(|one| one.0.as_str()),
        )?;
        let declared = |part: Part<'a>, name: &str| part.get("properties")?.get(name);

        for (name, value) in reader.members("properties") {
            let read = self.parts.inside(reader, value)?;
            let must_be_written = is_required.contains(name.as_str()) && read.get("default").is_none();
            require!(match declared(writer, name) {
                Some(written) => {
                    let is_written = was_required.contains(name.as_str());
                    (is_written || !must_be_written) && self.values_fit(writer, written, reader, value)?
                }
                None if is_open(writer, written_rests) => {
                    read.kind == Kind::Anything || self.is_lenient && !must_be_written
                }
                None => {
                    let written = self.undeclared(writer, written_rests, name)?;
                    !must_be_written && (written.is_empty() || self.any_fits(&written, &[read])?)
                }
            });
        }
        let is_removed = |name: &str| declared(reader, name).is_none() && !is_open(reader, read_rests);
        for (name, value) in writer.members("properties").filter(|(name, _)| is_removed(name)) {
            let written = self.parts.inside(writer, value)?;
            require!(match &self.undeclared(reader, read_rests, name)?[..] {
                [] => self.is_lenient || written.kind == Kind::Nothing,
                read => self.any_fits(&[written], read)?,
            });
        }
        self.dependencies(writer, reader)
    }

    /// Returns the subschemas for a property that `properties` lacks. Confluent's registry picks any one of them.
    fn undeclared(&mut self, part: Part<'a>, rests: Rests<'a>, name: &str) -> Result<Vec<Part<'a>>, String> {
        let mut found = Vec::new();
        for (pattern, value) in part.members("patternProperties") {
            if self.matcher.matches(pattern, name, &mut self.parts.budget)? {
                found.push(self.parts.inside(part, value)?);
            }
        }
        Ok(match rests.effective() {
            Rest::Limited(rest) if found.is_empty() => vec![rest],
            _ => found,
        })
    }

    fn dependencies(&mut self, writer: Part<'a>, reader: Part<'a>) -> Fits {
        const KEYWORDS: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];
        for (name, read) in KEYWORDS.into_iter().flat_map(|keyword| reader.members(keyword)) {
            self.charge([name.as_str()].into_iter())?;
            let mut written = KEYWORDS.into_iter().filter_map(|keyword| writer.get(keyword)?.get(name));
            require!(match (written.find(|written| written.is_array() == read.is_array()), read) {
                (Some(Value::Array(written)), Value::Array(read)) => self.includes(written, read)?,
                (Some(written), read) => self.values_fit(writer, written, reader, read)?,
                (None, read) => read.as_array().is_some_and(Vec::is_empty),
            });
        }
        Ok(true)
    }

    fn rests(&mut self, part: Part<'a>, additional: &str, unevaluated: &str) -> Result<Rests<'a>, String> {
        let rest = |subschema: Option<Part<'a>>| match subschema {
            Some(subschema) if subschema.kind == Kind::Nothing => Rest::Closed,
            Some(subschema) => Rest::Limited(subschema),
            None => Rest::Open,
        };
        // Only `true` leaves the additional members open. `{}` counts as a subschema.
        let is_true = part.get(additional) == Some(&Value::Bool(true));
        Ok(Rests {
            additional: rest(self.parts.single(part, additional)?.filter(|_| !is_true)),
            unevaluated: rest(self.parts.single(part, unevaluated)?.filter(|one| one.kind != Kind::Anything)),
        })
    }

    fn rests_fit(&mut self, written: Rests<'a>, read: Rests<'a>, may_restrict: bool) -> Fits {
        for pair in [(written.additional, read.additional), (written.unevaluated, read.unevaluated)] {
            require!(match pair {
                (Rest::Closed, _) | (_, Rest::Open) => true,
                (Rest::Limited(writer), Rest::Limited(reader)) => self.fits(writer, reader)?,
                _ => may_restrict,
            });
        }
        Ok(true)
    }

    fn array(&mut self, part: Part<'a>) -> Result<Array<'a>, String> {
        let items = part.get("items");
        let is_old_tuple = items.is_some_and(Value::is_array);
        let tuple = part.list(if is_old_tuple { "items" } else { "prefixItems" });
        let items_are_rest = part.is_from_2019()
            && !is_old_tuple
            && (!tuple.is_empty() || items.is_some_and(Value::is_boolean));
        Ok(Array {
            each: if is_old_tuple || items_are_rest { None } else { self.parts.single(part, "items")? },
            tuple,
            rests: self.rests(
                part,
                if items_are_rest { "items" } else { "additionalItems" },
                "unevaluatedItems",
            )?,
        })
    }

    fn arrays(&mut self, writer: Part<'a>, reader: Part<'a>) -> Fits {
        let is_unique = |part: Part| part.get("uniqueItems") == Some(&Value::Bool(true));
        let least_contained = |part: Part| {
            let has_count = part.is_from_2019() && part.get("contains").is_some();
            number(part, "minContains").or(has_count.then_some(1.0))
        };
        require!(is_unique(writer) || !is_unique(reader));
        require!(range(writer, reader, "minItems", "maxItems"));
        require!(keeps_upper(writer, reader, "maxContains"));
        require!(least_contained(writer) >= least_contained(reader));
        let (written, read) = (self.array(writer)?, self.array(reader)?);
        require!(read.each.is_none() || self.any_fits(written.each.as_slice(), read.each.as_slice())?);
        require!(self.rests_fit(written.rests, read.rests, false)?);
        for index in 0..written.tuple.len().max(read.tuple.len()) {
            let mut at = |part, array: &Array<'a>| match array.tuple.get(index) {
                Some(value) => self.parts.inside(part, value).map(Rest::Limited),
                None => Ok(array.rests.effective()),
            };
            require!(match (at(writer, &written)?, at(reader, &read)?) {
                (Rest::Closed, _) | (_, Rest::Open) => true,
                (Rest::Limited(writer), Rest::Limited(reader)) => self.fits(writer, reader)?,
                (Rest::Limited(writer), Rest::Closed) => writer.kind == Kind::Nothing,
                (Rest::Open, Rest::Limited(reader)) => reader.kind == Kind::Anything,
                (Rest::Open, Rest::Closed) => false,
            });
        }
        Ok(true)
    }
}

/// An object with any pattern does not count as open, whichever names the pattern matches.
fn is_open(part: Part, rests: Rests) -> bool {
    matches!(rests.effective(), Rest::Open) && part.members("patternProperties").next().is_none()
}

/// Draft 4's `exclusiveMinimum` and `exclusiveMaximum` are not numbers, and are not compared.
fn number(part: Part, keyword: &str) -> Option<f64> {
    part.get(keyword)?.as_f64()
}

/// Whether the reader's lower and upper bound are each absent, or no tighter than the writer's.
fn range(writer: Part, reader: Part, lower: &str, upper: &str) -> bool {
    number(writer, lower) >= number(reader, lower) && keeps_upper(writer, reader, upper)
}

fn keeps_upper(writer: Part, reader: Part, keyword: &str) -> bool {
    number(reader, keyword).is_none_or(|read| number(writer, keyword).is_some_and(|written| written <= read))
}

fn numbers(writer: Part, reader: Part) -> bool {
    let step = |part: Part| part.get("multipleOf").and_then(Value::as_number).cloned();
    let keeps_step = step(reader)
        .is_none_or(|read| step(writer).is_some_and(|written| written == read || divides(&read, &written)));
    keeps_step
        && range(writer, reader, "minimum", "maximum")
        && range(writer, reader, "exclusiveMinimum", "exclusiveMaximum")
}
