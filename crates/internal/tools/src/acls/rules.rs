//! Translates the options of `kafka-acls` into ACL bindings. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::args::nearest;
use ottla_cli::runtime::{self, ToolException};

use super::Failure;
use super::types::{Entry, Operation, Pattern, Permission, Resource, ResourcePattern, principal};

/// Access control entries by resource pattern.
pub(super) type Rules = BTreeMap<ResourcePattern, BTreeSet<Entry>>;

/// The fixed name of the CLUSTER resource.
const CLUSTER: &str = "kafka-cluster";
const EVERY_HOST: &str = "*";

/// Parses `--resource-pattern-type`.
pub(super) fn pattern(opts: &ParsedOptions) -> Result<Pattern, ToolException> {
    let text = opts.value("resource-pattern-type").unwrap_or_default();
    let known = Pattern::VALUES.iter().copied();
    let mut named = known.filter(|pattern| pattern.name().eq_ignore_ascii_case(text));
    match named.next() {
        Some(pattern) if pattern != Pattern::Unknown => Ok(pattern),
        _ => Err(ToolException::new(
            "joptsimple.OptionArgumentConversionException",
            format!("Cannot parse argument '{text}' of option resource-pattern-type"),
        )
        .caused(&format!("Value [{text}] is not one of [ANY|MATCH|LITERAL|PREFIXED]"))),
    }
}

/// Returns the resources named by the options. With `must_name_one`, naming none is a usage error.
pub(super) fn resources(
    p: &Parser,
    opts: &ParsedOptions,
    must_name_one: bool,
) -> Result<BTreeSet<ResourcePattern>, Failure> {
    let pattern = pattern(opts)?;
    let mut resources = BTreeSet::new();
    for (option, resource) in [
        ("topic", Resource::Topic),
        ("group", Resource::Group),
        ("transactional-id", Resource::TransactionalId),
        ("delegation-token", Resource::DelegationToken),
        ("user-principal", Resource::User),
    ] {
        for name in opts.values(option) {
            // Kafka trims every name but this one.
            let name = if resource == Resource::TransactionalId { name } else { name.trim() };
            resources.insert(ResourcePattern { resource, name: name.to_owned(), pattern });
        }
    }
    if pattern == Pattern::Literal && (opts.has("cluster") || opts.has("idempotent")) {
        resources.insert(cluster());
    }
    if resources.is_empty() && must_name_one {
        return Err(p
            .usage("You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>")
            .into());
    }
    Ok(resources)
}

fn cluster() -> ResourcePattern {
    ResourcePattern { resource: Resource::Cluster, name: CLUSTER.into(), pattern: Pattern::Literal }
}

/// Returns the ACLs to add. Every resource needs at least one allowed or denied principal.
pub(super) fn to_add(p: &Parser, opts: &ParsedOptions) -> Result<Rules, Failure> {
    let pattern = pattern(opts)?;
    if !matches!(pattern, Pattern::Literal | Pattern::Prefixed) {
        let message =
            format!("A '--resource-pattern-type' value of '{pattern}' is not valid when adding acls.");
        return Err(p.usage(message).into());
    }
    let rules = rules(p, opts)?;
    if rules.values().any(BTreeSet::is_empty) {
        let message = "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.";
        return Err(p.usage(message).into());
    }
    Ok(rules)
}

/// Returns the ACLs described by the options. A resource without entries stands for all of its ACLs.
pub(super) fn rules(p: &Parser, opts: &ParsedOptions) -> Result<Rules, Failure> {
    use Operation::{Create, Describe, IdempotentWrite, Read, Write};
    let mut rules = Rules::new();
    let named = || resources(p, opts, true);
    if !opts.has("producer") && !opts.has("consumer") {
        let operations: Vec<Operation> =
            opts.values("operation").into_iter().map(|text| Operation::named(text.trim())).collect();
        let entries = entries(opts, &operations)?;
        for resource in named()? {
            rules.insert(resource, entries.clone());
        }
    }
    let mut add = |resource: ResourcePattern, entries: BTreeSet<Entry>| {
        rules.entry(resource).or_default().extend(entries);
    };
    if opts.has("producer") {
        for resource in named()? {
            match resource.resource {
                Resource::Topic => add(resource, entries(opts, &[Write, Describe, Create])?),
                Resource::TransactionalId => add(resource, entries(opts, &[Write, Describe])?),
                _ => {}
            }
        }
        if opts.has("idempotent") {
            add(cluster(), entries(opts, &[IdempotentWrite])?);
        }
    }
    if opts.has("consumer") {
        for resource in named()? {
            match resource.resource {
                Resource::Topic => add(resource, entries(opts, &[Read, Describe])?),
                Resource::Group => add(resource, entries(opts, &[Read])?),
                _ => {}
            }
        }
    }
    for (resource, entries) in &rules {
        let supported = Operation::of_resource(resource.resource);
        if entries.iter().any(|entry| !supported.contains(&entry.operation)) {
            let message = format!(
                "ResourceType {} only supports operations {}",
                resource.resource,
                runtime::java_list(&supported)
            );
            let typed: Vec<&str> = opts.values("operation");
            let unknown = typed.into_iter().find(|text| Operation::named(text.trim()) == Operation::Unknown);
            let names: Vec<String> = supported.iter().map(|it| it.pascal()).collect();
            let suggestion =
                unknown.and_then(|text| nearest::nearest(text, names.iter().map(String::as_str)));
            let hint = suggestion.map(|name| format!("did you mean {name}?")).unwrap_or_default();
            return Err(p.usage(message).and_err(hint).into());
        }
    }
    Ok(rules)
}

fn entries(opts: &ParsedOptions, operations: &[Operation]) -> Result<BTreeSet<Entry>, ToolException> {
    let mut entries = BTreeSet::new();
    for (principal_option, from, permission) in [
        ("allow-principal", "allow-host", Permission::Allow),
        ("deny-principal", "deny-host", Permission::Deny),
    ] {
        let hosts = if opts.has(from) { opts.values(from) } else { vec![EVERY_HOST] };
        for principal in principals(opts, principal_option)? {
            for host in &hosts {
                for &operation in operations {
                    let (principal, host) = (principal.clone(), host.trim().to_owned());
                    entries.insert(Entry { principal, host, operation, permission });
                }
            }
        }
    }
    Ok(entries)
}

/// Returns the distinct principals of an option, in command-line order.
pub(super) fn principals(opts: &ParsedOptions, option: &str) -> Result<Vec<String>, ToolException> {
    let mut principals = Vec::new();
    for text in opts.values(option) {
        let (kind, name) = principal(text.trim())?;
        let principal = format!("{kind}:{name}");
        if !principals.contains(&principal) {
            principals.push(principal);
        }
    }
    Ok(principals)
}
