//! The compatibility levels, and what a comparison of two schemas reports.

use std::fmt;
use std::str::FromStr;

use crate::limits::shortened;
use crate::{CompareBudget, Error, Schema};

/// Which data a new version of a schema must be able to read, and which earlier versions must be able to read its data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compatibility {
    /// Any schema may follow.
    None,
    /// The new schema reads the data of the latest version.
    #[default]
    Backward,
    /// The new schema reads the data of every version.
    BackwardTransitive,
    /// The latest version reads the data of the new schema.
    Forward,
    /// Every version reads the data of the new schema.
    ForwardTransitive,
    /// Both `Backward` and `Forward`.
    Full,
    /// Both `BackwardTransitive` and `ForwardTransitive`.
    FullTransitive,
}

const NAMES: [(Compatibility, &str); 7] = [
    (Compatibility::None, "NONE"),
    (Compatibility::Backward, "BACKWARD"),
    (Compatibility::BackwardTransitive, "BACKWARD_TRANSITIVE"),
    (Compatibility::Forward, "FORWARD"),
    (Compatibility::ForwardTransitive, "FORWARD_TRANSITIVE"),
    (Compatibility::Full, "FULL"),
    (Compatibility::FullTransitive, "FULL_TRANSITIVE"),
];

/// Options of a comparison.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct CompareOptions {
    /// Whether an open JSON Schema object may gain optional properties or be closed, and a closed one may lose properties
    /// (`compatibilityPolicy: LENIENT`).
    pub is_lenient: bool,
}

/// One reason why a reader cannot read a writer's data.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incompatibility {
    /// The name of the rule, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The field or other element, such as `User.address.zip`.
    pub path: String,
    /// What is wrong, in terms of the new and the old schema.
    pub problem: String,
    /// How to change the new schema.
    pub remedy: String,
}

/// Which of the two compared schemas is the new one. Problems and remedies are worded for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewIs {
    Reader,
    Writer,
}

/// A comparison stops after this many findings in one direction.
pub(crate) const MAX_FINDINGS: usize = 20;

/// The wording of a rule. `{reader}` and `{writer}` stand for the two schemas, and `{0}`, `{1}` for details.
pub(crate) struct Rule {
    pub(crate) name: &'static str,
    pub(crate) problem: &'static str,
    /// The remedy if the new schema is the reader.
    pub(crate) for_reader: &'static str,
    /// The remedy if the new schema is the writer.
    pub(crate) for_writer: &'static str,
}

impl Rule {
    pub(crate) fn broken(
        &self,
        path: String,
        new_is: NewIs,
        details: &[&dyn fmt::Display],
    ) -> Incompatibility {
        let (reader, writer, remedy) = match new_is {
            NewIs::Reader => ("the new schema", "the old schema", self.for_reader),
            NewIs::Writer => ("the old schema", "the new schema", self.for_writer),
        };
        let fill = |template: &str| {
            let mut text = template.replace("{reader}", reader).replace("{writer}", writer);
            for (index, detail) in details.iter().enumerate() {
                text = text.replace(&format!("{{{index}}}"), &format!("{:.200}", detail.to_string()));
            }
            text
        };
        Incompatibility {
            rule: self.name,
            path: shortened(path),
            problem: fill(self.problem),
            remedy: fill(remedy),
        }
    }
}

impl Compatibility {
    /// Whether a new schema is compared with every earlier version, instead of the latest.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }

    /// Compares a new schema with one earlier version, in the directions of this level. An empty result means compatible.
    ///
    /// # Errors
    /// The comparison exceeds its limit on work.
    pub fn check(
        self,
        new: &Schema,
        old: &Schema,
        options: CompareOptions,
    ) -> Result<Vec<Incompatibility>, Error> {
        self.check_within(new, old, options, &mut CompareBudget::default())
    }

    /// Like [`Compatibility::check`], as one of several checks that share a limit on work.
    ///
    /// # Errors
    /// The comparison exceeds its own limit, or the rest of `budget`.
    pub fn check_within(
        self,
        new: &Schema,
        old: &Schema,
        options: CompareOptions,
        budget: &mut CompareBudget,
    ) -> Result<Vec<Incompatibility>, Error> {
        let mut found = Vec::new();
        if self != Self::None && new.format() != old.format() {
            return Ok(vec![Incompatibility {
                rule: "SCHEMA_TYPE_CHANGED",
                path: "schemaType".to_owned(),
                problem: format!("the new schema is {}, and the old one is {}", new.format(), old.format()),
                remedy: "register it under another subject".to_owned(),
            }]);
        }
        if !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive) {
            found.extend(new.compare(old, NewIs::Reader, options, budget)?);
        }
        if !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive) {
            found.extend(old.compare(new, NewIs::Writer, options, budget)?);
        }
        Ok(found)
    }
}

impl fmt::Display for Compatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAMES.iter().find(|(level, _)| level == self).map_or("", |(_, name)| name))
    }
}

impl FromStr for Compatibility {
    type Err = Error;

    /// Parses a level's name, in any case.
    fn from_str(text: &str) -> Result<Compatibility, Error> {
        let found = NAMES.iter().find(|(_, name)| name.eq_ignore_ascii_case(text));
        found.map(|(level, _)| *level).ok_or_else(|| {
            let names = NAMES.map(|(_, name)| name).join(", ");
            format!("{text} is not a compatibility level; use one of {names}").into()
        })
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}; {}", self.rule, self.path, self.problem, self.remedy)
    }
}
