//! The script format for a tool's invocations, with one directive per line. The header directives are:
//!
//! ```text
//! tool NAME                 the tool; must come first
//! as a process              Apache's tool cannot run in the shared JVM
//! tries N SECONDS           Apache's process may hang: kill it after SECONDS and start it up to N times
//! again NAME                another script checks the help and flags of the same tool
//! help WORDS                the arguments that print the help, if not --help
//! on STAGE                  the kind of nodes that it needs (see `stage`)
//! ```
//!
//! The steps follow. They run in order in each of the four environments:
//!
//! ```text
//! file NAME                 create a file in {dir}; its lines follow as `| text`
//! setup TOOL WORDS          run Ottla's tool, which must succeed; `< text` lines are its input
//!   kill TEXT               kill it with SIGKILL once standard output has TEXT
//! capture NAME AFTER TOOL WORDS   like setup; the word after AFTER in its output becomes {NAME}
//! apache TOOL WORDS         run Apache's tool and ignore the result
//! members GROUP WORDS       make members join, settle, commit or leave (see `Roster.java`); must succeed
//! settle                    wait until the broker has applied all earlier changes
//! with TOOL                 the following invocations use another tool and must change nothing
//! copy FROM TO              copy a file into {dir}
//! pause MS                  wait for the nodes' background work
//! run WORDS                 an invocation to compare; `< text` lines are its input
//!   limit SECONDS           allow it more time than usual
//!   interrupt SECONDS       send SIGINT after this time
//!   until TEXT              send SIGINT once standard output has TEXT; needs `as a process`
//!   repeatable              it has a short timeout and can be run again: do so while the results differ
//!   figures                 mask all numbers, which are measurements
//! ```
//!
//! Words are separated by spaces and quoted as in a shell, with `'` or `"`. These placeholders work
//! everywhere: `{b}` (broker address), `{c}` (controller address), `{s}` (SASL address), `{port}` (broker
//! port), `{dead}` (an address where nothing listens), `{dir}` (working directory), `{data}` (log directory)
//! and `{properties}` (the node's configuration file).

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::stage::Stage;

/// How long an invocation may take.
const LIMIT: Duration = Duration::from_secs(120);

/// A parsed script.
pub struct Script {
    /// `kafka-topics`.
    pub tool: String,
    /// The arguments that make Apache's tool print its help.
    pub help: String,
    /// Apache's tool gets a process of its own each time.
    pub process: bool,
    /// Set if another script checks this tool's help and flags: the suffix of this script's title.
    pub again: Option<String>,
    /// How often Apache's process is started until it ends, and how long it may take.
    pub tries: Option<(usize, Duration)>,
    pub stage: Stage,
    pub steps: Vec<Step>,
}

impl Script {
    /// Returns the script's title, such as `kafka-acls` or `kafka-acls-secured`.
    pub fn title(&self) -> String {
        self.again.as_ref().map_or_else(|| self.tool.clone(), |again| format!("{}-{again}", self.tool))
    }

    /// Its invocations, each with its tool.
    pub fn runs(&self) -> impl Iterator<Item = (&str, &Run)> {
        let mut tool = self.tool.as_str();
        self.steps.iter().filter_map(move |step| match step {
            Step::With(other) => {
                tool = other;
                None
            }
            Step::Run(run) => Some((tool, run)),
            _ => None,
        })
    }
}

/// One directive.
pub enum Step {
    File { name: String, text: String },
    Setup(Setup),
    Apache { tool: String, words: Vec<String> },
    Members(Vec<String>),
    Settle,
    With(String),
    Copy { from: String, to: String },
    Pause(Duration),
    Run(Run),
}

/// A step of the preparation, done with our tool.
#[derive(Default)]
pub struct Setup {
    pub tool: String,
    pub words: Vec<String>,
    pub input: String,
    /// A name, and the word in the output that precedes its value.
    pub capture: Option<(String, String)>,
    /// The text on standard output that triggers SIGKILL.
    pub kill: Option<String>,
}

/// An invocation to compare.
#[derive(Clone)]
pub struct Run {
    /// The text from the script. Repetitions get a suffix such as ` #2`.
    pub name: String,
    pub words: Vec<String>,
    pub input: String,
    pub limit: Duration,
    pub interrupt: Option<Duration>,
    /// The text on standard output that triggers SIGINT.
    pub until: Option<String>,
    pub figures: bool,
    /// A difference may come from a timeout on a busy machine, and another attempt is harmless.
    pub repeatable: bool,
}

impl Run {
    /// An invocation without input.
    pub fn of(name: &str) -> Result<Run> {
        Ok(Run {
            name: name.to_owned(),
            words: split(name)?,
            input: String::new(),
            limit: LIMIT,
            interrupt: None,
            until: None,
            figures: false,
            repeatable: false,
        })
    }
}

/// Reads a script.
pub fn parse(text: &str) -> Result<Script> {
    let mut script = Script {
        tool: String::new(),
        help: "--help".to_owned(),
        process: false,
        again: None,
        tries: None,
        stage: Stage::Plain,
        steps: Vec::new(),
    };
    for (number, line) in text.lines().enumerate() {
        directive(&mut script, line).with_context(|| format!("line {}: {line}", number + 1))?;
    }
    ensure!(!script.tool.is_empty(), "no tool is named");
    let mut seen: Vec<String> = Vec::new();
    for step in &mut script.steps {
        if let Step::With(_) = step {
            seen.clear();
        }
        let Step::Run(run) = step else { continue };
        let before = seen.iter().filter(|name| **name == run.name).count();
        seen.push(run.name.clone());
        if before > 0 {
            run.name = format!("{} #{}", run.name, before + 1);
        }
    }
    Ok(script)
}

fn directive(script: &mut Script, line: &str) -> Result<()> {
    let trimmed = line.trim();
    if trimmed.is_empty() || trimmed.starts_with('#') {
        return Ok(());
    }
    let (word, rest) = trimmed.split_once(' ').unwrap_or((trimmed, ""));
    match word {
        "tool" => rest.clone_into(&mut script.tool),
        "help" => rest.clone_into(&mut script.help),
        "as" => script.process = true,
        "tries" => {
            let (tries, seconds) = rest.split_once(' ').context("tries N SECONDS")?;
            script.tries = Some((tries.parse()?, Duration::from_secs(seconds.parse()?)));
        }
        "again" => script.again = Some(rest.to_owned()),
        "on" => script.stage = Stage::parse(rest)?,
        "members" => script.steps.push(Step::Members(split(rest)?)),
        "settle" => script.steps.push(Step::Settle),
        "with" => script.steps.push(Step::With(rest.to_owned())),
        "file" => script.steps.push(Step::File { name: rest.to_owned(), text: String::new() }),
        "|" => match script.steps.last_mut() {
            Some(Step::File { text, .. }) => {
                text.push_str(rest);
                text.push('\n');
            }
            _ => bail!("this text belongs to no file"),
        },
        "setup" | "capture" => {
            let mut words = split(rest)?;
            let capture = match word {
                "capture" => {
                    ensure!(words.len() > 3, "capture NAME AFTER TOOL WORDS");
                    let name = words.remove(0);
                    Some((name, words.remove(0)))
                }
                _ => None,
            };
            ensure!(!words.is_empty(), "which tool?");
            let tool = words.remove(0);
            script.steps.push(Step::Setup(Setup { tool, words, capture, ..Setup::default() }));
        }
        "apache" => {
            let mut words = split(rest)?;
            ensure!(!words.is_empty(), "which tool?");
            let tool = words.remove(0);
            script.steps.push(Step::Apache { tool, words });
        }
        "copy" => {
            let (from, to) = rest.split_once(' ').context("copy FROM TO")?;
            script.steps.push(Step::Copy { from: from.to_owned(), to: to.to_owned() });
        }
        "pause" => script.steps.push(Step::Pause(Duration::from_millis(rest.parse()?))),
        "run" => script.steps.push(Step::Run(Run::of(rest)?)),
        // A line of input may begin or end with blanks.
        "<" => {
            let typed = line.trim_start().strip_prefix("< ").unwrap_or_default();
            match script.steps.last_mut() {
                Some(Step::Run(Run { input, .. }) | Step::Setup(Setup { input, .. })) => {
                    input.push_str(typed);
                    input.push('\n');
                }
                _ => bail!("this input belongs to nothing"),
            }
        }
        "kill" => {
            let Some(Step::Setup(setup)) = script.steps.last_mut() else { bail!("this belongs to a setup") };
            setup.kill = Some(rest.to_owned());
        }
        "limit" | "interrupt" | "until" | "repeatable" | "figures" => {
            let Some(Step::Run(run)) = script.steps.last_mut() else { bail!("this belongs to a run") };
            match word {
                "limit" => run.limit = Duration::from_secs(rest.parse()?),
                "interrupt" => run.interrupt = Some(Duration::from_secs(rest.parse()?)),
                "until" => {
                    ensure!(script.process, "only a process can be waited for");
                    run.until = Some(rest.to_owned());
                }
                "repeatable" => run.repeatable = true,
                _ => run.figures = true,
            }
        }
        _ => bail!("'{word}' is no directive"),
    }
    Ok(())
}

/// Words as a shell would make them, quotes and backslashes included; nothing else is special.
pub fn split(text: &str) -> Result<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (Some(q), c) if c == q => quote = None,
            (Some('\''), c) => word.get_or_insert_default().push(c),
            (_, '\\') => {
                word.get_or_insert_default().push(match chars.next().context("a \\ at the end")? {
                    't' => '\t',
                    'n' => '\n',
                    other => other,
                })
            }
            (Some(_), c) => word.get_or_insert_default().push(c),
            (None, '\'' | '"') => {
                word.get_or_insert_default();
                quote = Some(c);
            }
            (None, ' ') => words.extend(word.take()),
            (None, c) => word.get_or_insert_default().push(c),
        }
    }
    ensure!(quote.is_none(), "a quote is not closed");
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_split_as_in_a_shell() {
        assert_eq!(split("a  'b c' \"d\\\"\" e\\ f ''").unwrap(), ["a", "b c", "d\"", "e f", ""]);
        assert!(split("'a").is_err());
    }

    #[test]
    fn a_script_is_read() {
        let script = parse(
            "# x\ntool kafka-a\nfile f\n| {\n|   1\nsetup kafka-b --c\n< in \nrun --d\n  limit 5\nrun --d\n",
        )
        .unwrap();
        assert_eq!(script.tool, "kafka-a");
        assert!(matches!(&script.steps[0], Step::File { text, .. } if text == "{\n  1\n"));
        assert!(matches!(&script.steps[1], Step::Setup(setup) if setup.input == "in \n"));
        let names: Vec<&str> = script
            .steps
            .iter()
            .filter_map(|s| if let Step::Run(run) = s { Some(run.name.as_str()) } else { None })
            .collect();
        assert_eq!(names, ["--d", "--d #2"]);
        for wrong in ["run --a\n", "tool a\n| x\n", "tool a\nwalk\n", "tool a\n< x\n"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
