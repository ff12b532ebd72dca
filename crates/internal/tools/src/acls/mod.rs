//! `kafka-acls`: lists, adds and removes ACLs (Kafka's `AclCommand`).

mod options;
mod rules;
#[cfg(test)]
mod tests;
pub(crate) mod types;

#[cfg(test)]
pub(crate) use options::parser;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;

use ottla_admin::Admin;
use ottla_base::sort::CollectBTree;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::Cluster;

use crate::consumer_groups::{Failure, executed, got};
use rules::Rules;
use types::{Entry, ResourcePattern};

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-acls", args, acls)
}

/// A usage error prints the usage; an exception prints Kafka's one-line message.
fn stop(failure: Failure) -> Stop {
    match failure {
        Failure::Stop(stop) => stop,
        Failure::Exception(exception) => {
            Stop::on_stdout(format!("Error while executing ACL command: {}", exception.message))
                .and_err(exception.causes)
        }
    }
}

fn acls(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = options::parser();
    let opts =
        p.parse(args).map_err(|parse_error| p.usage(parse_error.message()).and_err(parse_error.more()))?;
    options::check(&p, &opts, out)?;
    let properties = runtime::properties(opts.value("command-config"))?;
    let (server, controller) = (opts.value("bootstrap-server"), opts.value("bootstrap-controller"));
    // Validate the options before connecting.
    let plan = Plan::of(&p, &opts).map_err(stop)?;
    runtime::block_on(async {
        let cluster = runtime::open_either(server, controller, &properties).await;
        let cluster =
            cluster.map_err(|exception| stop(executed(exception.calling(plan.first_call())).into()))?;
        match &plan {
            Plan::Add(rules) => add(&cluster, rules, out).await,
            Plan::Remove(rules) => remove(&cluster, rules, opts.has("force"), out).await,
            Plan::List(resources, principals) => list(&cluster, resources, principals, out).await,
        }
        .map_err(stop)
    })
}

enum Plan {
    Add(Rules),
    Remove(Rules),
    List(BTreeSet<ResourcePattern>, Vec<String>),
}

impl Plan {
    fn of(p: &Parser, opts: &ParsedOptions) -> Result<Plan, Failure> {
        Ok(if opts.has("add") {
            Plan::Add(rules::to_add(p, opts)?)
        } else if opts.has("remove") {
            Plan::Remove(rules::rules(p, opts)?)
        } else {
            Plan::List(rules::resources(p, opts, false)?, rules::principals(opts, "principal")?)
        })
    }

    fn first_call(&self) -> &'static str {
        if matches!(self, Plan::Remove(_)) { "deleteAcls" } else { "describeAcls" }
    }
}

/// Fetches the ACLs that match a resource filter, or all ACLs without one.
async fn existing(cluster: &Cluster, filter: Option<&ResourcePattern>) -> Result<Rules, ToolException> {
    let mut rules = Rules::new();
    for (pattern, entries) in Admin::new(cluster).describe_acls(filter).await.map_err(got)? {
        rules.entry(pattern).or_default().extend(entries);
    }
    Ok(rules)
}

fn lines(entries: &BTreeSet<Entry>) -> String {
    entries.iter().map(|entry| format!("\t{entry}")).collect::<Vec<_>>().join("\n")
}

async fn add(cluster: &Cluster, rules: &Rules, out: &mut Out) -> Result<(), Failure> {
    for (resource, entries) in rules {
        let current = existing(cluster, Some(resource)).await?;
        let current = current.get(resource);
        let mut new = BTreeSet::new();
        for entry in entries {
            if current.is_some_and(|current| current.contains(entry)) {
                writeln!(out, "Acl (pattern={resource}, entry={entry}) already exists.")?;
            } else {
                new.insert(entry.clone());
            }
        }
        if new.is_empty() {
            continue;
        }
        writeln!(out, "Adding ACLs for resource `{resource}`: \n {}\n", lines(&new))?;
        let acls = new.into_iter().map(|entry| (resource.clone(), entry)).collect();
        let results = Admin::new(cluster).create_acls(acls).await.map_err(got)?;
        results.into_iter().try_for_each(|result| result.map_err(got))?;
    }
    Ok(())
}

async fn remove(cluster: &Cluster, rules: &Rules, force: bool, out: &mut Out) -> Result<(), Failure> {
    for (resource, entries) in rules {
        let prompt = if entries.is_empty() {
            format!("Are you sure you want to delete all ACLs for resource filter `{resource}`? (y/n)")
        } else {
            format!(
                "Are you sure you want to remove ACLs: \n {}\n from resource filter `{resource}`? (y/n)",
                lines(entries)
            )
        };
        if !force && !confirmed(&prompt, out)? {
            continue;
        }
        let filters = match entries.is_empty() {
            true => vec![(resource.clone(), None)],
            false => entries.iter().map(|entry| (resource.clone(), Some(entry.clone()))).collect(),
        };
        let results = Admin::new(cluster).delete_acls(filters).await.map_err(got)?;
        results.into_iter().try_for_each(|result| result.map_err(got))?;
    }
    Ok(())
}

/// Prompts on standard output and reads one line. Unlike Kafka's tool, this also works when standard input is
/// a pipe.
fn confirmed(prompt: &str, out: &mut Out) -> Result<bool, Failure> {
    writeln!(out, "{prompt}")?;
    out.flush()?;
    let mut line = String::new();
    if io::stdin().read_line(&mut line)? == 0 {
        let no_input =
            ToolException::new("java.lang.NullPointerException", "no confirmation on standard input");
        return Err(no_input.caused("    next: --force assumes yes").into());
    }
    Ok(line.trim_end_matches(['\n', '\r']).eq_ignore_ascii_case("y"))
}

async fn list(
    cluster: &Cluster,
    resources: &BTreeSet<ResourcePattern>,
    principals: &[String],
    out: &mut Out,
) -> Result<(), Failure> {
    let mut rules: Rules = BTreeMap::new();
    if resources.is_empty() {
        rules = existing(cluster, None).await?;
    }
    for resource in resources {
        for (resource, entries) in existing(cluster, Some(resource)).await? {
            rules.entry(resource).or_default().extend(entries);
        }
    }
    if principals.is_empty() {
        return show(&rules, None, out);
    }
    for principal in principals {
        writeln!(out, "ACLs for principal `{principal}`")?;
        show(&rules, Some(principal), out)?;
    }
    Ok(())
}

fn show(rules: &Rules, of: Option<&str>, out: &mut Out) -> Result<(), Failure> {
    for (resource, entries) in rules {
        let shown: BTreeSet<Entry> =
            entries.iter().filter(|entry| of.is_none_or(|of| of == entry.principal)).cloned().collect_btree();
        if !shown.is_empty() {
            writeln!(out, "Current ACLs for resource `{resource}`:\n{}\n", lines(&shown))?;
        }
    }
    Ok(())
}
