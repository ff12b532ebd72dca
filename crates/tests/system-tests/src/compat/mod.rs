//! `cargo xtask compat`: compatibility tests against Apache Kafka and third-party clients.

pub mod clients;
pub mod config;
pub mod disk;
pub mod franz_go;
pub mod librdkafka;
pub mod mixed;
pub mod registry;
pub mod tools;
pub mod wire;

use anyhow::{Context, Result, bail};

use crate::server::{self, System};

const USAGE: &str = "\
usage: cargo xtask compat TEST

  wire                             round-trip every message and version through Apache Kafka's classes
  clients [--against apache|ottla] [--nodes 1|3] [--only NAME] [--all]
                                   run many client libraries and versions (--all: fail if one is missing)
  config                           compare the configuration keys and the parser with Apache Kafka's
  disk [--against apache|ottla]    run both servers in turn on one directory, and Kafka's tools on its files
  franz-go [--against apache|ottla] [--nodes 1|3] [--only NAME] [--program FILE]
                                   run franz-go's broker tests: groups, transactions and share groups
  librdkafka [--against apache|ottla] [--nodes 1|3] [--only NAME] [--program FILE] [--consumer|--share|--secured]
             [--recheck]
                                   run librdkafka's broker tests, with Apache Kafka's results as the baseline
                                   (--consumer: with group.protocol=consumer; --share: the share consumer;
                                   --secured: with TLS and SASL; --program: test another ottla binary;
                                   --recheck: run on Apache Kafka only the tests that Ottla does not pass)
  mixed [GROUP [WORD]]             run Apache Kafka and Ottla in one cluster, and migrate between them
                                   (WORD selects the checks whose names contain it)
  older [RELEASE ...] [--roles combined|separate] [--kerberos] [--seed N] [--order ID,...]
        [--against apache|ottla] [--program FILE]
                                   move clusters of Apache Kafka 3.3 to 4.2 to Ottla and back under load
  registry [--program FILE]        compare the schema registry with Apicurio's, and take over the topics of others
  tools [TOOL ...] [--only WORD]   compare Apache Kafka's and Ottla's command-line tools on both servers
";

/// Runs one compatibility test.
pub fn run(words: &[&str]) -> Result<()> {
    match words {
        ["wire"] => wire::run(),
        ["clients", rest @ ..] => {
            let mut choice = clients::Choice { against: System::Ottla, nodes: 1, only: None, all: false };
            let mut rest = rest.iter();
            while let Some(word) = rest.next() {
                match *word {
                    "--against" => choice.against = System::parse(rest.next().copied().unwrap_or_default())?,
                    "--nodes" => choice.nodes = one_or_three(rest.next())?,
                    "--only" => choice.only = rest.next().map(|name| (*name).to_owned()),
                    "--all" => choice.all = true,
                    other => bail!("compat clients: '{other}'?\n\n{USAGE}"),
                }
            }
            clients::run(&choice)
        }
        ["franz-go", rest @ ..] => {
            let mut choice = franz_go::Choice { against: System::Ottla, nodes: 3, only: None };
            let mut rest = rest.iter();
            while let Some(word) = rest.next() {
                match *word {
                    "--against" => choice.against = System::parse(rest.next().copied().unwrap_or_default())?,
                    "--nodes" => choice.nodes = one_or_three(rest.next())?,
                    "--only" => choice.only = Some((*rest.next().context(USAGE)?).to_owned()),
                    "--program" => server::take_program(rest.next().context(USAGE)?)?,
                    other => bail!("compat franz-go: '{other}'?\n\n{USAGE}"),
                }
            }
            franz_go::run(&choice)
        }
        ["librdkafka", rest @ ..] => {
            use librdkafka::Mode;
            let mut choice = librdkafka::Choice {
                against: None,
                nodes: 1,
                only: None,
                mode: Mode::Classic,
                recheck: false,
            };
            let mut rest = rest.iter();
            while let Some(word) = rest.next() {
                match *word {
                    "--against" => {
                        choice.against = Some(System::parse(rest.next().copied().unwrap_or_default())?)
                    }
                    "--nodes" => choice.nodes = one_or_three(rest.next())?,
                    "--only" => choice.only = rest.next().map(|name| (*name).to_owned()),
                    "--program" => server::take_program(rest.next().context(USAGE)?)?,
                    "--recheck" => choice.recheck = true,
                    "--consumer" => choice.mode = Mode::Consumer,
                    "--share" => choice.mode = Mode::Share,
                    "--secured" => choice.mode = Mode::Secured,
                    other => bail!("compat librdkafka: '{other}'?\n\n{USAGE}"),
                }
            }
            librdkafka::run(&choice)
        }
        ["tools", rest @ ..] => {
            let mut choice = tools::Choice::default();
            let mut rest = rest.iter();
            while let Some(word) = rest.next() {
                match *word {
                    "--only" => choice.only = Some((*rest.next().context(USAGE)?).to_owned()),
                    other if other.starts_with('-') => bail!("compat tools: '{other}'?\n\n{USAGE}"),
                    tool => choice.tools.push(tool.to_owned()),
                }
            }
            tools::run(&choice)
        }
        ["config"] => config::run(),
        ["registry"] => registry::run(),
        ["registry", "--program", file] => server::take_program(file).and_then(|()| registry::run()),
        ["mixed"] => mixed::run(None, None),
        ["mixed", group] => mixed::run(Some(group), None),
        ["mixed", group, word] => mixed::run(Some(group), Some(word)),
        ["older", rest @ ..] => mixed::older::run(rest),
        ["disk"] => disk::run(System::Ottla),
        ["disk", "--against", system] => disk::run(System::parse(system)?),
        _ => bail!("unknown compatibility test\n\n{USAGE}"),
    }
}

fn one_or_three(word: Option<&&str>) -> Result<usize> {
    word.and_then(|n| n.parse().ok()).filter(|n| matches!(n, 1 | 3)).context(USAGE)
}
