//! An option parser compatible with argparse4j 0.7, including its usage text, messages and justified layout.
//!
//! Options and subcommands may be abbreviated to a unique prefix. Missing required arguments are reported
//! only if there is no other error.

mod candidates;
mod help;
mod namespace;
mod parse;
#[cfg(test)]
mod tests;
mod text;

pub use namespace::Namespace;

pub use super::table::Kind;
use super::table::{OptionSpec, Takes};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Store,
    Append,
    StoreTrue,
    Help,
    Version,
}

/// How many values an argument takes: one, or between two numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Count {
    One,
    Range(usize, usize),
}

/// One argument: an option (it has flags) or a positional one.
#[derive(Debug, Clone)]
pub struct Arg {
    flags: Vec<&'static str>,
    dest: String,
    kind: Kind,
    action: Action,
    count: Count,
    required: bool,
    default: Option<String>,
    default_shown: bool,
    choices: Vec<&'static str>,
    metavar: Option<String>,
    help: String,
    suppressed: bool,
    group: Option<usize>,
}

impl Arg {
    /// Creates an option. Its [`Namespace`] key is the first long flag, with underscores for dashes.
    pub fn option(flags: &[&'static str]) -> Arg {
        let name = flags.iter().find(|flag| flag.starts_with("--")).unwrap_or(&flags[0]);
        Arg::new(flags.to_vec(), name.trim_start_matches('-').replace('-', "_"))
    }

    /// Converts an option table to arguments.
    pub fn all(table: &[OptionSpec]) -> Vec<Arg> {
        table.iter().map(Arg::of).collect()
    }

    fn of(spec: &OptionSpec) -> Arg {
        let arg = Arg::option(spec.flags).help(&spec.about.text());
        let mut arg = match spec.takes {
            Takes::Nothing => arg.store_true(),
            Takes::Maybe(kind, value) => arg.kind(kind).nargs("?").called(value),
            Takes::Value(kind, value) => arg.kind(kind).called(value),
        };
        if let Some(default) = spec.default {
            arg.default = Some(default.text());
        }
        if spec.append {
            arg.action = Action::Append;
        }
        if spec.many {
            arg = arg.nargs("+");
        }
        Arg { required: spec.required, suppressed: spec.hidden, choices: spec.choices.to_vec(), ..arg }
    }

    fn called(self, value: &str) -> Arg {
        if value.is_empty() { self } else { self.metavar(value) }
    }

    /// Creates a positional argument.
    pub fn positional(name: &str) -> Arg {
        Arg::new(Vec::new(), name.to_owned())
    }

    fn new(flags: Vec<&'static str>, dest: String) -> Arg {
        Arg {
            flags,
            dest,
            kind: Kind::Text,
            action: Action::Store,
            count: Count::One,
            required: false,
            default: None,
            default_shown: true,
            choices: Vec::new(),
            metavar: None,
            help: String::new(),
            suppressed: false,
            group: None,
        }
    }

    /// Sets the value type.
    pub fn kind(mut self, kind: Kind) -> Arg {
        self.kind = kind;
        self
    }

    /// Makes the argument required.
    pub fn required(mut self) -> Arg {
        self.required = true;
        self
    }

    /// Sets a default that the help shows.
    pub fn default(mut self, value: impl ToString) -> Arg {
        self.default = Some(value.to_string());
        self
    }

    /// Makes the option a flag without a value.
    pub(crate) fn store_true(mut self) -> Arg {
        self.action = Action::StoreTrue;
        // argparse4j gives such a flag a default and shows it in the help.
        self.default = Some("false".into());
        self
    }

    /// Makes each occurrence append to a list.
    pub fn append(mut self) -> Arg {
        self.action = Action::Append;
        self
    }

    /// Makes the option print the Kafka version and exit.
    pub fn version(mut self) -> Arg {
        self.action = Action::Version;
        self
    }

    /// Sets the number of values: `?`, `*`, `+` or a number.
    pub fn nargs(mut self, nargs: &str) -> Arg {
        self.count = match nargs {
            "?" => Count::Range(0, 1),
            "*" => Count::Range(0, usize::MAX),
            "+" => Count::Range(1, usize::MAX),
            n => n.parse().map_or(Count::One, |n| Count::Range(n, n)),
        };
        self
    }

    /// Restricts the allowed values.
    pub fn choices(mut self, choices: &[&'static str]) -> Arg {
        self.choices = choices.to_vec();
        self
    }

    /// Sets the value's placeholder in the help.
    pub(crate) fn metavar(mut self, metavar: &str) -> Arg {
        self.metavar = Some(metavar.to_owned());
        self
    }

    /// Sets the description.
    pub fn help(mut self, help: &str) -> Arg {
        self.help = help.to_owned();
        self
    }

    /// Hides the argument from the help.
    pub fn suppress(mut self) -> Arg {
        self.suppressed = true;
        self
    }

    fn takes_value(&self) -> bool {
        matches!(self.action, Action::Store | Action::Append)
    }

    /// Returns the name used in error messages.
    fn textual(&self) -> String {
        if self.flags.is_empty() { self.dest.clone() } else { self.flags.join("/") }
    }
}

#[derive(Debug, Clone)]
struct Group {
    title: String,
    description: String,
    exclusive: bool,
    required: bool,
}

impl Group {
    /// Whether the help has a section for it.
    fn separate(&self) -> bool {
        !self.exclusive || !self.title.is_empty() || !self.description.is_empty()
    }
}

/// The argument parser of a tool or subcommand.
#[derive(Debug, Clone)]
pub struct Parser {
    prog: String,
    command: Option<&'static str>,
    about: String,
    description: String,
    default_help: bool,
    args: Vec<Arg>,
    groups: Vec<Group>,
    subcommands: Vec<Parser>,
    sub_dest: String,
    sub_title: String,
    /// The placeholder for the subcommands in the usage; `None` lists them.
    sub_metavar: Option<&'static str>,
    old: Vec<(&'static str, &'static str, String)>,
    format_error: Option<fn(&str) -> String>,
}

impl Parser {
    /// Creates a tool's parser, with `-h`.
    pub fn new(prog: &str) -> Parser {
        let help = Arg::option(&["-h", "--help"]).help("show this help message and exit");
        Parser {
            prog: prog.to_owned(),
            command: None,
            about: String::new(),
            description: String::new(),
            default_help: false,
            args: vec![Arg { action: Action::Help, ..help }],
            groups: Vec::new(),
            subcommands: Vec::new(),
            sub_dest: String::new(),
            sub_title: String::new(),
            sub_metavar: None,
            old: Vec::new(),
            format_error: None,
        }
    }

    /// Creates a subcommand's parser, with `-h`.
    pub fn sub(command: &'static str) -> Parser {
        Parser { command: Some(command), ..Parser::new("") }
    }

    /// Formats usage errors with this function and omits the usage text.
    pub fn error_format(mut self, words: fn(&str) -> String) -> Parser {
        self.format_error = Some(words);
        self
    }

    /// Shows default values in the help.
    pub fn default_help(mut self) -> Parser {
        self.default_help = true;
        self
    }

    /// Sets the subcommand's summary in the parent's help.
    pub fn about(mut self, about: &str) -> Parser {
        self.about = about.to_owned();
        self
    }

    /// Sets the description.
    pub fn description(mut self, description: &str) -> Parser {
        self.description = description.to_owned();
        self
    }

    /// Adds an argument.
    pub fn arg(mut self, arg: Arg) -> Parser {
        self.args.push(arg);
        self
    }

    /// Adds the options of a table.
    pub fn table(mut self, table: &[OptionSpec]) -> Parser {
        self.args.extend(Arg::all(table));
        self
    }

    /// Adds a mutually exclusive group. If `required`, exactly one of its arguments must be given.
    pub fn exclusive(self, required: bool, args: Vec<Arg>) -> Parser {
        self.grouped(
            Group { title: String::new(), description: String::new(), exclusive: true, required },
            args,
        )
    }

    /// Adds a mutually exclusive group with its own help section.
    pub fn exclusive_titled(self, title: &str, description: &str, required: bool, args: Vec<Arg>) -> Parser {
        let (title, description) = (title.to_owned(), description.to_owned());
        self.grouped(Group { title, description, exclusive: true, required }, args)
    }

    /// Adds arguments with their own help section.
    pub fn group(self, title: &str, args: Vec<Arg>) -> Parser {
        self.group_described(title, "", args)
    }

    /// Adds arguments with their own help section and description.
    pub fn group_described(self, title: &str, description: &str, args: Vec<Arg>) -> Parser {
        let (title, description) = (title.to_owned(), description.to_owned());
        self.grouped(Group { title, description, exclusive: false, required: false }, args)
    }

    fn grouped(mut self, group: Group, args: Vec<Arg>) -> Parser {
        let index = self.groups.len();
        self.groups.push(group);
        self.args.extend(args.into_iter().map(|arg| Arg { group: Some(index), ..arg }));
        self
    }

    /// Sets the [`Namespace`] key that receives the chosen subcommand.
    pub fn subcommands(mut self, dest: &str) -> Parser {
        self.sub_dest = dest.to_owned();
        self
    }

    /// Like [`Parser::subcommands`], and lists the subcommands in their own help section.
    pub fn subcommands_titled(mut self, dest: &str, title: &str) -> Parser {
        self.sub_title = title.to_owned();
        self.subcommands(dest)
    }

    /// Sets a placeholder to show instead of the list of subcommands.
    pub fn subcommands_metavar(mut self, metavar: &'static str) -> Parser {
        self.sub_metavar = Some(metavar);
        self
    }

    /// Adds a subcommand. As in argparse4j, it does not inherit [`Parser::default_help`].
    pub fn subcommand(mut self, mut sub: Parser) -> Parser {
        sub.prog = self.prog.clone();
        self.subcommands.push(sub);
        self
    }

    /// Accepts a flag that Kafka has removed as an alias of `new`, and prints `notice` to standard error.
    pub fn old(mut self, old: &'static str, new: &'static str, notice: &str) -> Parser {
        self.old.push((old, new, notice.to_owned()));
        self
    }

    fn options(&self) -> impl Iterator<Item = &Arg> {
        self.args.iter().filter(|arg| !arg.flags.is_empty())
    }

    fn positionals(&self) -> impl Iterator<Item = &Arg> {
        self.args.iter().filter(|arg| arg.flags.is_empty())
    }
}
