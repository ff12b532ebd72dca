//! `ottla mirror`: makes a cluster follow another one, and switches between them.

mod show;
mod source;
mod switch;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use ottla_admin::Admin;
use ottla_admin::capture::TopicFilter;
use ottla_admin::mirrors::{NewMirror, ReleaseOptions, Selection};
use ottla_client::Cluster;
use serde::Serialize;
use serde_json::json;

use super::{Output, OutputFormat, block_on, end, join, rebalance};
use crate::json_output::json;

/// How long `pause` waits for the mirror's broker.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Mirror another cluster's topics with the same offsets, and fail over to them.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Bootstrap servers of the cluster that holds the copy, as a comma-separated list of host:port.
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        env = "OTTLA_BOOTSTRAP",
        default_value = "localhost:9092",
        global = true
    )]
    bootstrap: String,
    #[command(flatten)]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  ottla mirror create dr -b standby:9092 --source primary:9092
  ottla mirror status dr -b standby:9092
  ottla mirror failover dr -b standby:9092 --yes     the source is lost
  ottla mirror promote dr -b standby:9092 --yes      a planned switch
  ottla mirror promote dr -b standby:9092 --topics 'billing-.*' --yes     the same for one application
  ottla mirror failback dr -b primary:9092 --source standby:9092 --save-tail ./tail --yes";

#[derive(Debug, Subcommand)]
enum Command {
    /// Start to copy a source's topics, settings and group offsets. The copies are read-only.
    Create {
        /// The mirror's name.
        name: String,
        /// Bootstrap servers of the source, which may be Ottla or Apache Kafka.
        #[arg(long, value_name = "HOST:PORT")]
        source: String,
        #[command(flatten)]
        config: SourceConfig,
        /// Comma-separated regular expressions of the topics to copy, besides the schema registry's. Defaults to all but internal ones.
        #[arg(long, value_name = "PATTERN")]
        topics: Option<String>,
        /// Copy no ACLs and no SCRAM users. The destination's own ACLs then decide who may read the copies.
        #[arg(long)]
        no_acls: bool,
        /// Comma-separated regular expressions of the topics to leave out.
        #[arg(long, value_name = "PATTERN")]
        exclude: Option<String>,
        /// Read at most this many bytes per second, as in 50M.
        #[arg(long, value_name = "BYTES", value_parser = throttle)]
        throttle: Option<u64>,
    },
    /// Change the topics that a mirror copies. The copies of topics that it no longer selects are kept.
    Update {
        /// The mirror's name.
        name: String,
        /// Comma-separated regular expressions of all topics to copy. '' selects all but internal ones.
        #[arg(long, value_name = "PATTERN", required_unless_present = "exclude")]
        topics: Option<String>,
        /// Comma-separated regular expressions of all topics to leave out. '' leaves out none.
        #[arg(long, value_name = "PATTERN")]
        exclude: Option<String>,
    },
    /// List the mirrors.
    List,
    /// Show a mirror's state, lag, last consistent point and topics.
    Status {
        /// The mirror's name.
        name: String,
        /// First wait up to this long for a point that has everything that the source has now.
        #[arg(long, value_name = "SECONDS")]
        wait: Option<u32>,
    },
    /// Stop copying for now. A failover stays possible.
    Pause {
        /// The mirror's name.
        name: String,
    },
    /// Continue copying, or change the throttle or the source's credentials.
    Resume {
        /// The mirror's name.
        name: String,
        /// Read at most this many bytes per second, as in 50M. 0 removes the limit.
        #[arg(long, value_name = "BYTES", value_parser = throttle)]
        throttle: Option<u64>,
        #[command(flatten)]
        config: SourceConfig,
    },
    /// Delete a mirror. Its topics stay.
    Delete {
        /// The mirror's name.
        name: String,
        /// Do it. Without this, only print the plan.
        #[arg(short, long)]
        yes: bool,
    },
    /// Make the topics writable at the last consistent point, without the source.
    Failover {
        #[command(flatten)]
        switch: Switch,
        #[command(flatten)]
        some: SomeTopics,
        /// Leave the offsets of groups that have members at the destination as they are.
        #[arg(long)]
        skip_active_groups: bool,
        /// Keep everything that was copied, also after the last point. Transactions may then be partial.
        #[arg(long)]
        latest: bool,
        /// Also fail over if the points have gone on without a topic, or a failback has not copied one again yet.
        /// Transactions may then be partial.
        #[arg(long)]
        allow_outdated_topics: bool,
        /// Also fail over if the copy lacks the source's schemas, ACLs or share groups.
        #[arg(long)]
        allow_incomplete: bool,
    },
    /// Stop the source's producers, copy the rest, and make the topics writable. Nothing is lost.
    Promote {
        #[command(flatten)]
        switch: Switch,
        #[command(flatten)]
        some: SomeTopics,
        /// Bootstrap servers of the source. Defaults to the mirror's.
        #[arg(long, value_name = "HOST:PORT")]
        source: Option<String>,
        #[command(flatten)]
        config: SourceConfig,
        /// Leave the offsets of groups that have members at the destination as they are.
        #[arg(long)]
        skip_active_groups: bool,
        /// Also promote if the copy lacks the source's schemas, ACLs or share groups.
        #[arg(long)]
        allow_incomplete: bool,
    },
    /// Let producers write to the source again, after a promotion was given up. If the destination is lost, give the source as -b too.
    Unfence {
        /// The mirror's name.
        name: String,
        #[command(flatten)]
        some: SomeTopics,
        /// Bootstrap servers of the source. Defaults to the mirror's.
        #[arg(long, value_name = "HOST:PORT")]
        source: Option<String>,
        #[command(flatten)]
        config: SourceConfig,
        /// Do it. Without this, only print the plan.
        #[arg(short, long)]
        yes: bool,
    },
    /// Make the old source (-b) a mirror of the cluster that has taken over. Saves and removes its unmirrored tail.
    Failback {
        #[command(flatten)]
        switch: Switch,
        /// Bootstrap servers of the cluster that has taken over.
        #[arg(long, value_name = "HOST:PORT")]
        source: String,
        #[command(flatten)]
        config: SourceConfig,
        /// The directory for the records that are removed from the old source.
        #[arg(long, value_name = "DIR", required_if_eq("yes", "true"))]
        save_tail: Option<PathBuf>,
        /// Read at most this many bytes per second, as in 50M.
        #[arg(long, value_name = "BYTES", value_parser = throttle)]
        throttle: Option<u64>,
    },
}

#[derive(Debug, Args)]
struct SourceConfig {
    /// Client properties file for the source, if it requires TLS or SASL authentication.
    #[arg(long, value_name = "FILE")]
    source_config: Option<String>,
}

#[derive(Debug, Args)]
struct SomeTopics {
    /// Only the topics that match one of these comma-separated regular expressions. The mirror goes on with the others.
    #[arg(long, value_name = "PATTERN")]
    topics: Option<String>,
    /// Not the topics that match one of these comma-separated regular expressions. The mirror goes on with them.
    #[arg(long, value_name = "PATTERN")]
    exclude: Option<String>,
}

impl SomeTopics {
    fn selection(self) -> Selection {
        Selection::new(self.topics, self.exclude)
    }
}

#[derive(Debug, Args)]
struct Switch {
    /// The mirror's name.
    name: String,
    /// Do it. Without this, only print the plan.
    #[arg(short, long)]
    yes: bool,
    /// Give up a wait after this long. The command can be run again.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    timeout: u32,
}

fn throttle(text: &str) -> Result<u64, String> {
    if text == "0" { Ok(0) } else { rebalance::rate(text).map(i64::unsigned_abs) }
}

fn seconds(seconds: u32) -> Duration {
    Duration::from_secs(seconds.into())
}

/// The destination, and the form of the output.
struct Context {
    admin: Admin,
    bootstrap: String,
    is_json: bool,
}

impl Context {
    /// Prints the result of a command.
    fn print(&self, value: &impl Serialize, text: &str) {
        if self.is_json {
            println!("{}", json(value));
        } else {
            self.say(text);
        }
    }

    /// Replaces the patterns that are given. An empty one is removed.
    async fn update(
        &self,
        name: &str,
        topics: Option<String>,
        exclude: Option<String>,
    ) -> Result<(), String> {
        let mut selection = self.admin.mirror_selection(name).await?;
        for (pattern, new) in [(&mut selection.topics, topics), (&mut selection.exclude, exclude)] {
            *pattern = new.or(pattern.take()).filter(|text| !text.trim().is_empty());
        }
        let dropped = self.admin.set_mirror_selection(name, &selection).await?;
        let Selection { topics, exclude, .. } = &selection;
        let mut text = format!("the mirror {name} now copies {}", topics.as_deref().unwrap_or("all topics"));
        text.extend(exclude.iter().map(|exclude| format!(", except {exclude}")));
        if !dropped.is_empty() {
            text += &format!(
                "\nthese copies are no longer followed, and stay read-only until you delete them or fail them over: {}",
                show::names(&dropped)
            );
        }
        text += &format!("\n    next: ottla mirror status {name} -b {}", self.bootstrap);
        self.print(
            &json!({ "mirror": name, "topics": topics, "exclude": exclude, "no_longer_followed": dropped }),
            &text,
        );
        Ok(())
    }

    /// Prints text that JSON output leaves out.
    fn say(&self, text: &str) {
        if !self.is_json {
            println!("{}", ottla_cli::stdio::without_controls(text.trim_end()));
        }
    }
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async { end(work(arguments).await.map(|()| ExitCode::SUCCESS)) })
}

async fn work(Arguments { command, bootstrap, output }: Arguments) -> Result<(), String> {
    let cx = Context {
        admin: Admin::new(&join(&bootstrap).await?),
        bootstrap,
        is_json: output.form() == OutputFormat::Json,
    };
    match command {
        Command::Create { name, source, config, topics, exclude, throttle, no_acls } => {
            let mut mirror = NewMirror::default();
            (mirror.source, mirror.properties) = (source, config.for_brokers()?);
            (mirror.topics, mirror.exclude, mirror.throttle) = (topics, exclude, throttle);
            mirror.no_acls = no_acls;
            let source = source::probe(&mirror).await?;
            mirror.source_cluster_id = source.as_ref().map(Cluster::cluster_id);
            let mut warnings = Vec::new();
            if let Some(source) = &source {
                cx.admin.complete_mirror(source, &mut mirror).await?;
                let filter = TopicFilter::new(mirror.topics.as_deref(), mirror.exclude.as_deref())?;
                warnings = cx.admin.review_mirror(source, &filter).await;
            }
            let continued = cx.admin.create_mirror(&name, &mirror).await?;
            let mut text = format!("created the mirror {name} of {}\n", mirror.source);
            if !continued.is_empty() {
                text += &format!("it continues the read-only topics {}\n", show::names(&continued));
            }
            text += &show::warnings(&warnings);
            text += &format!("    next: ottla mirror status {name} -b {}", cx.bootstrap);
            cx.print(
                &json!({ "mirror": name, "done": "created", "continued": continued, "warnings": warnings }),
                &text,
            );
        }
        Command::Update { name, topics, exclude } => cx.update(&name, topics, exclude).await?,
        Command::List => {
            let mirrors = cx.admin.describe_mirrors().await?;
            cx.print(&mirrors, &show::list(&mirrors));
        }
        Command::Status { name, wait } => {
            let status = match wait {
                Some(wait) => {
                    cx.admin.wait_for_mirror_point(&name, seconds(wait), &mut switch::progress).await?
                }
                None => cx.admin.describe_mirror(&name).await?,
            };
            cx.print(&status, &show::status(&status));
            if let Some(topic) = status.topics.iter().find(|topic| wait.is_some() && topic.problem.is_some())
            {
                return Err(format!(
                    "the point lacks the latest records of {}; the status has the cause",
                    topic.name
                ));
            }
        }
        Command::Pause { name } => {
            cx.admin.pause_mirror(&name, PAUSE_TIMEOUT).await?;
            cx.print(&json!({ "mirror": name, "done": "paused" }), &format!("paused the mirror {name}"));
        }
        Command::Resume { name, throttle, config } => {
            let properties = config.source_config.is_some().then(|| config.for_brokers()).transpose()?;
            cx.admin.resume_mirror(&name, throttle, properties.as_ref()).await?;
            cx.print(&json!({ "mirror": name, "done": "resumed" }), &format!("resumed the mirror {name}"));
        }
        Command::Delete { name, yes } => {
            let left = cx.admin.delete_mirror(&name, !yes).await?;
            let done = if yes { "deleted" } else { "would delete" };
            let mut text = format!("{done} the mirror {name}\n");
            if !left.is_empty() {
                text += &format!(
                    "these topics stay read-only: {}\nottla mirror create with the same name and source continues them, and a \
                     failover then makes them writable\nthe consistent point goes with the mirror: if the source is lost, fail over \
                     instead\n",
                    show::names(&left)
                );
            }
            text += if yes { "" } else { switch::ADD_YES };
            cx.print(&json!({ "mirror": name, "deleted": yes, "read_only": left }), &text);
        }
        Command::Failover {
            switch,
            some,
            skip_active_groups,
            latest,
            allow_outdated_topics,
            allow_incomplete,
        } => {
            let mut options = ReleaseOptions::default();
            options.skip_active_groups = skip_active_groups;
            (options.latest, options.allow_incomplete) = (latest, allow_incomplete);
            cx.failover(&switch, &some.selection(), options, allow_outdated_topics).await?
        }
        Command::Promote { switch, some, source, config, skip_active_groups, allow_incomplete } => {
            let mut options = ReleaseOptions::default();
            (options.skip_active_groups, options.allow_incomplete) = (skip_active_groups, allow_incomplete);
            let source = cx.source(&switch.name, source, &config).await?;
            cx.promote(&switch, &some.selection(), &source, options).await?;
        }
        Command::Unfence { name, some, source, config, yes } => {
            cx.unfence(&name, &some.selection(), &cx.source(&name, source, &config).await?.1, yes).await?
        }
        Command::Failback { switch, source, config, save_tail, throttle } => {
            let mut reverse = NewMirror::default();
            (reverse.source, reverse.properties, reverse.throttle) =
                (source, config.for_brokers()?, throttle);
            cx.failback(&switch, reverse, save_tail.as_deref()).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failback_removes_nothing_without_a_place_for_the_tail() {
        let parse = |more: &str| {
            let line = format!("mirror failback dr --bootstrap-server a:1 --source b:1{more}");
            Arguments::try_parse_from(line.split(' ')).map(|arguments| arguments.bootstrap).ok()
        };
        assert_eq!(parse("").as_deref(), Some("a:1"));
        assert_eq!(parse(" --yes"), None);
        assert!(parse(" --yes --save-tail dir").is_some());
    }
}
