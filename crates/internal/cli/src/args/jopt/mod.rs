//! An option parser compatible with joptsimple 5, as configured by Kafka's `CommandDefaultOptions` and
//! `CommandLineUtils`.
//!
//! `--option value`, `--option=value` and `-option value` are equivalent. An option that requires a value
//! takes the next argument, even if it looks like an option. `--` ends the options. Abbreviations are
//! disabled, as in Kafka.

mod checks;
mod found;
mod help;
mod parse;
#[cfg(test)]
mod tests;

pub use checks::key_values;
pub use found::ParsedOptions;
pub use parse::UsageError;

pub use super::table::Kind;
use ottla_base::sort::StableSort;

use super::table::{self, OptionSpec};

/// Whether an option takes a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Takes {
    Nothing,
    Maybe(Kind),
    Value(Kind),
}

/// One option.
#[derive(Debug, Clone)]
pub struct Opt {
    /// Its names, as joptsimple orders them: short ones first, each kind sorted.
    names: Vec<&'static str>,
    about: String,
    takes: Takes,
    /// The value's placeholder in the help.
    value: String,
    defaults: Vec<String>,
    separator: Option<char>,
    required: bool,
    hidden: bool,
    /// The option that this removed name is an alias of.
    stands_for: Option<&'static str>,
}

/// The options of a tool.
#[derive(Debug, Clone)]
pub struct Parser {
    tool: String,
    options: Vec<Opt>,
    positional: Option<String>,
    arguments: Vec<String>,
}

impl Default for Parser {
    fn default() -> Self {
        Self::new()
    }
}

impl Parser {
    /// A parser with `--help` and `--version`.
    pub fn new() -> Parser {
        let mut parser = Parser::bare();
        parser.flag("help", "Print usage information.");
        parser.flag("version", "Display Kafka version.");
        parser
    }

    /// A parser with `--help`, `--version` and the options of these tables.
    pub fn of(tables: &[&[OptionSpec]]) -> Parser {
        let mut parser = Parser::new();
        for spec in tables.iter().copied().flatten() {
            parser.row(spec);
        }
        parser
    }

    fn row(&mut self, spec: &OptionSpec) {
        let (takes, value) = match spec.takes {
            table::Takes::Nothing => (Takes::Nothing, ""),
            table::Takes::Maybe(kind, value) => (Takes::Maybe(kind), value),
            table::Takes::Value(kind, value) => (Takes::Value(kind), value),
        };
        let [name, more @ ..] = spec.flags else { return };
        let opt = self.add(name.trim_start_matches('-'), &spec.about.text(), takes, value);
        let more: Vec<&str> = more.iter().map(|name| name.trim_start_matches('-')).collect();
        opt.also(&more);
        opt.defaults = spec.default.iter().map(|text| text.text()).collect();
        (opt.separator, opt.required, opt.hidden) = (spec.separator, spec.required, spec.hidden);
    }

    /// A parser without any option.
    pub fn bare() -> Parser {
        Parser {
            tool: crate::runtime::tool_name(),
            options: Vec::new(),
            positional: None,
            arguments: Vec::new(),
        }
    }

    /// Adds an option without a value.
    pub fn flag(&mut self, name: &'static str, about: &str) -> &mut Opt {
        self.add(name, about, Takes::Nothing, "")
    }

    /// Adds an option that requires a value. `value` is its placeholder in the help and may be empty.
    pub fn takes(&mut self, name: &'static str, about: &str, value: &str, kind: Kind) -> &mut Opt {
        self.add(name, about, Takes::Value(kind), value)
    }

    /// Adds an option with an optional value.
    #[cfg(test)]
    pub(crate) fn may_take(&mut self, name: &'static str, about: &str, value: &str, kind: Kind) -> &mut Opt {
        self.add(name, about, Takes::Maybe(kind), value)
    }

    fn add(&mut self, name: &'static str, about: &str, takes: Takes, value: &str) -> &mut Opt {
        assert!(!self.knows(name), "jopt-1: option {name} twice");
        self.options.push(Opt {
            names: vec![name],
            about: about.to_owned(),
            takes,
            value: value.to_owned(),
            defaults: Vec::new(),
            separator: None,
            required: false,
            hidden: false,
            stands_for: None,
        });
        let last = self.options.len() - 1;
        &mut self.options[last]
    }

    /// Accepts a name that Kafka has removed as a hidden alias of `new`, with a notice on standard error.
    pub fn old(&mut self, name: &'static str, new: &'static str) {
        let takes = self.spec(new).map_or(Takes::Nothing, |opt| opt.takes);
        let opt = self.add(name, "", takes, "");
        opt.hidden = true;
        opt.stands_for = Some(new);
    }

    /// Does nothing: non-option arguments are always accepted and kept in [`ParsedOptions::rest`].
    pub fn positional(&mut self) {}

    /// Whether there is an option of this name.
    pub fn knows(&self, name: &str) -> bool {
        self.spec(name).is_some()
    }

    fn spec(&self, name: &str) -> Option<&Opt> {
        self.options.iter().find(|opt| opt.names.contains(&name))
    }

    /// Formats an option as in Kafka's messages: all its names in brackets.
    pub fn spell(&self, name: &str) -> String {
        match self.spec(name) {
            Some(opt) => opt.spell(),
            None => format!("[{name}]"),
        }
    }

    fn known_names(&self) -> impl Iterator<Item = &str> {
        self.options.iter().filter(|opt| !opt.hidden).flat_map(|opt| opt.names.iter().copied())
    }
}

impl Opt {
    /// Sets the default value.
    pub fn default(&mut self, value: impl ToString) -> &mut Opt {
        self.defaults = vec![value.to_string()];
        self
    }

    /// Sets the default values.
    pub fn defaults(&mut self, values: &[&str]) -> &mut Opt {
        self.defaults = values.iter().map(|&v| v.to_owned()).collect();
        self
    }

    /// Splits each argument into several values at `separator`.
    pub fn separated_by(&mut self, separator: char) -> &mut Opt {
        self.separator = Some(separator);
        self
    }

    /// Makes the option required.
    pub fn required(&mut self) -> &mut Opt {
        self.required = true;
        self
    }

    /// Adds aliases.
    pub fn also(&mut self, names: &[&'static str]) -> &mut Opt {
        self.names.extend(names);
        self.names.stable_sort_by_key(|name| (name.len() > 1, *name));
        self
    }

    /// Hides the option from the help.
    pub fn hidden(&mut self) -> &mut Opt {
        self.hidden = true;
        self
    }

    fn kind(&self) -> Option<Kind> {
        match self.takes {
            Takes::Nothing => None,
            Takes::Maybe(kind) | Takes::Value(kind) => Some(kind),
        }
    }

    fn spell(&self) -> String {
        format!("[{}]", self.names.join(", "))
    }
}
