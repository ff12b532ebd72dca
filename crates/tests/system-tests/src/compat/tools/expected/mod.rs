//! Every known difference between Apache Kafka's tools and nodes and Ottla's, with its reason. An entry or
//! pattern that no longer matches anything is an error.

mod access;
mod cluster;
mod every;
mod files;
mod groups;
mod records;

/// An intended or known difference.
pub struct Expected {
    /// The tool's name. `*` is a wildcard.
    pub tool: &'static str,
    /// The invocation as written in its script. `*` is a wildcard.
    pub run: &'static str,
    pub side: Side,
    pub what: What,
    pub why: &'static str,
}

/// The tool and node combinations that an entry applies to.
#[derive(Clone, Copy)]
pub enum Side {
    /// Ottla's tool, on either node.
    Tool,
    /// Ottla's node, with either tool.
    Server,
    /// Only Apache Kafka's tool on Ottla's node.
    Theirs,
    /// Every combination except the reference.
    Any,
}

/// The kind of difference.
#[derive(Clone, Copy)]
pub enum What {
    /// Diff lines: `-` for the reference or `+` for the other, then `exit N`, `out| text` or `err| text`. `*`
    /// is a wildcard. Every pattern must match something.
    Lines(&'static [&'static str]),
    /// Ottla prints the help on standard output with status 0. Apache's tool prints the same text with status
    /// 1, mostly on standard error.
    HelpOnStdout,
    /// The same lines of standard output in another order, or the same objects of JSON.
    Order,
    /// Like [`What::Lines`], for output that is nondeterministic in Apache's tool, so a run may show no
    /// difference.
    Drawn(&'static [&'static str]),
    /// Like [`What::Order`], for a nondeterministic order.
    DrawnOrder,
}

const fn tool(tool: &'static str, run: &'static str, what: What, why: &'static str) -> Expected {
    Expected { tool, run, side: Side::Tool, what, why }
}

const fn server(tool: &'static str, run: &'static str, what: What, why: &'static str) -> Expected {
    Expected { tool, run, side: Side::Server, what, why }
}

const fn any(tool: &'static str, run: &'static str, what: What, why: &'static str) -> Expected {
    Expected { tool, run, side: Side::Any, what, why }
}

/// All lists.
pub fn all() -> impl Iterator<Item = &'static Expected> {
    [every::ENTRIES, cluster::ENTRIES, groups::ENTRIES, access::ENTRIES, records::ENTRIES, files::ENTRIES]
        .into_iter()
        .flatten()
}

const DRAWN: &str = "Apache's tool uses the order of an immutable Java set or map, which varies between runs";
const FAILS: What = What::Lines(&["-exit 0", "+exit 1"]);
const UNDONE: &str =
    "Ottla exits with 1 if it has not done all the work; Apache's tool prints the error and exits with 0";
const SORTED: &str = "Ottla sorts what Apache's tool prints in hash map order";
