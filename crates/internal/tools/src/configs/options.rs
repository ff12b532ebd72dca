//! The options of `kafka-configs`, the entities they select, and their validation.

use std::collections::BTreeSet;
use std::net::ToSocketAddrs;

use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::Stop;

use super::names;
use crate::topics::CONFIGS;

pub(super) const TOPICS: &str = "topics";
pub(super) const BROKERS: &str = "brokers";
pub(super) const LOGGERS: &str = "broker-loggers";
pub(super) const CLIENTS: &str = "clients";
pub(super) const USERS: &str = "users";
pub(super) const IPS: &str = "ips";
pub(super) const CLIENT_METRICS: &str = "client-metrics";
pub(super) const GROUPS: &str = "groups";
/// The entity types, in the order of Kafka's error message.
const TYPES: [&str; 8] = [TOPICS, CLIENTS, USERS, BROKERS, IPS, CLIENT_METRICS, GROUPS, LOGGERS];
/// The shorthand options that take an entity name.
const NAMED: [(&str, &str); 8] = [
    ("topic", TOPICS),
    ("client", CLIENTS),
    ("user", USERS),
    ("broker", BROKERS),
    ("broker-logger", LOGGERS),
    ("ip", IPS),
    ("client-metrics", CLIENT_METRICS),
    ("group", GROUPS),
];
/// The shorthand options that select a default entity.
const DEFAULTS: [(&str, &str); 4] = [
    ("client-defaults", CLIENTS),
    ("user-defaults", USERS),
    ("broker-defaults", BROKERS),
    ("ip-defaults", IPS),
];

options! {
    OPTIONS

    Text "--bootstrap-server" <"server to connect to">, "The Kafka servers to connect to.";
    Text "--bootstrap-controller" <"controller to connect to">, "The Kafka controllers to connect to.";
    Text "--command-config" <"command config property file">,
        "Property file containing configs to be passed to Admin Client. This is used only with \
        --bootstrap-server option for describing and altering broker configs.";
    Flag "--alter", "Alter the configuration for the entity.";
    Flag "--describe", "List configs for the given entity.";
    Flag "--all", "List all configs for the given entity, including static configs if available.";
    Text "--entity-type" <>,
        "Type of entity (topics/clients/users/brokers/broker-loggers/ips/client-metrics/groups)";
    Text "--entity-name" <>,
        "Name of entity (topic name/client id/user principal name/broker id/ip/client metrics/group id)";
    Flag "--entity-default",
        "Default entity name for clients/users/brokers/ips (applies to corresponding entity type)";
    Text "--add-config" <>, {add_config_help};
    Text "--add-config-file" <>,
        "Path to a properties file with configs to add. See add-config for a list of valid configurations.";
    Text "--delete-config" <>.separated_by(','), "config keys to remove 'k1,k2'";
    Text "--topic" <>, "The topic's name.";
    Text "--client" <>, "The client's ID.";
    Flag "--client-defaults", "The config defaults for all clients.";
    Text "--user" <>, "The user's principal name.";
    Flag "--user-defaults", "The config defaults for all users.";
    Text "--broker" <>, "The broker's ID.";
    Flag "--broker-defaults", "The config defaults for all brokers.";
    Text "--broker-logger" <>, "The broker's ID for its logger config.";
    Flag "--ip-defaults", "The config defaults for all IPs.";
    Text "--ip" <>, "The IP address.";
    Text "--group" <>, "The group's ID.";
    Text "--client-metrics" <>, "The client metrics config resource name.";
    Flag "--force".hidden(), "";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[OPTIONS])
}

fn add_config_help() -> String {
    let mut help = String::from(
        "Key Value pairs of configs to add. Square brackets can be used to group values which contain commas: 'k1=v1,k2=[v1,v2,v2],k3=v3'. The following is a list of valid configurations: ",
    );
    let sections: [(&str, &[&str]); 7] = [
        (TOPICS, &CONFIGS),
        (BROKERS, &names::BROKERS),
        (USERS, &names::USERS),
        (CLIENTS, &names::CLIENTS),
        (IPS, &names::IPS),
        (CLIENT_METRICS, &names::CLIENT_METRICS),
        (GROUPS, &names::GROUPS),
    ];
    for (entity, names) in sections {
        let names: Vec<String> = names.iter().map(|name| format!("\t{name}")).collect();
        help += &format!("For entity-type '{entity}': \n{}\n", names.join("\n"));
    }
    help + "Entity types 'users' and 'clients' may be specified together to update config for clients of a specific user."
}

/// The entity types and names of a command line. An empty name is the default entity of its type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entities {
    pub(super) types: Vec<String>,
    pub(super) names: Vec<String>,
}

impl Entities {
    pub(super) fn of(opts: &ParsedOptions) -> Entities {
        let own = |list: &str| -> Vec<String> { opts.values(list).into_iter().map(str::to_owned).collect() };
        let given = |flags: &[(&'static str, &'static str)]| -> Vec<(&'static str, &'static str)> {
            flags.iter().copied().filter(|(flag, _)| opts.has(flag)).collect()
        };
        let (named, defaults) = (given(&NAMED), given(&DEFAULTS));
        let mut types = own("entity-type");
        types.extend(named.iter().chain(&defaults).map(|(_, kind)| (*kind).to_owned()));
        // Names and defaults are paired with the types in command-line order.
        let mut listed = own("entity-name").into_iter();
        let mut names: Vec<String> = Vec::new();
        for option in opts.order() {
            match *option {
                "entity-name" => names.extend(listed.next()),
                "entity-default" => names.push(String::new()),
                _ => {}
            }
        }
        names.extend(named.iter().filter_map(|(flag, _)| opts.value(flag)).map(str::to_owned));
        names.extend(defaults.iter().map(|_| String::new()));
        Entities { types, names }
    }

    pub(super) fn has_type(&self, kind: &str) -> bool {
        self.types.iter().any(|own| own == kind)
    }
}

/// Performs the checks that Kafka's tool makes before it connects.
pub(super) fn check(p: &Parser, opts: &ParsedOptions, entities: &Entities) -> Result<(), Stop> {
    if opts.has("alter") == opts.has("describe") {
        return Err(p.usage("Command must include exactly one action: --describe, --alter"));
    }
    p.check_invalid(opts, "alter", &["describe"])?;
    p.check_invalid(opts, "describe", &["alter", "add-config", "delete-config"])?;
    let types = &entities.types;
    let mut seen = BTreeSet::new();
    let twice: Vec<&str> = types.iter().map(String::as_str).filter(|kind| !seen.insert(*kind)).collect();
    if !twice.is_empty() {
        return reject(format!("Duplicate entity type(s) specified: {}", twice.join(",")));
    }
    if !opts.has("bootstrap-server") && !opts.has("bootstrap-controller") {
        return reject("Either --bootstrap-server or --bootstrap-controller must be specified.");
    }
    if let Some(wrong) = types.iter().find(|kind| !TYPES.contains(&kind.as_str())) {
        return reject(format!(
            "Invalid entity type {wrong}, the entity type must be one of {} with a --bootstrap-server or --bootstrap-controller argument",
            TYPES.join(", ")
        ));
    }
    if types.is_empty() {
        return reject("At least one entity type must be specified");
    }
    let both = types.len() == 2 && entities.has_type(USERS) && entities.has_type(CLIENTS);
    if types.len() > 1 && !both {
        return reject(format!("Only '{USERS}' and '{CLIENTS}' entity types may be specified together"));
    }
    let long = ["entity-name", "entity-type", "entity-default"].iter().any(|flag| opts.has(flag));
    if long && NAMED.iter().chain(&DEFAULTS).any(|(flag, _)| opts.has(flag)) {
        return reject(
            "--entity-{type,name,default} should not be used in conjunction with specific entity flags",
        );
    }
    if opts.has("bootstrap-server") && opts.has("bootstrap-controller") {
        return reject("Only one of --bootstrap-server or --bootstrap-controller can be specified");
    }
    check_names(entities)?;
    if opts.has("describe") { check_describe(opts, entities) } else { check_alter(opts, entities) }
}

fn reject<T>(message: impl std::fmt::Display) -> Result<T, Stop> {
    Err(Stop::error(message))
}

fn check_names(entities: &Entities) -> Result<(), Stop> {
    let kind = entities.types.first().map(String::as_str).unwrap_or_default();
    for name in entities.names.iter().filter(|name| !name.is_empty()) {
        let of_broker = entities.has_type(BROKERS) || entities.has_type(LOGGERS);
        if of_broker && name.parse::<i32>().is_err() {
            return reject(format!(
                "The entity name for {kind} must be a valid integer broker id, but it is: {name}"
            ));
        }
        if entities.has_type(IPS) && (name.as_str(), 0).to_socket_addrs().is_err() {
            return reject(format!(
                "The entity name for {kind} must be a valid IP or resolvable host, but it is: {name}"
            ));
        }
    }
    Ok(())
}

/// Returns whether the entity type has a default entity.
fn has_default(entities: &Entities) -> bool {
    [USERS, CLIENTS, BROKERS, IPS].iter().any(|kind| entities.has_type(kind))
}

fn check_describe(opts: &ParsedOptions, entities: &Entities) -> Result<(), Stop> {
    let types = entities.types.join(",");
    if !has_default(entities) && opts.has("entity-default") {
        return reject(format!("--entity-default must not be specified with --describe of {types}"));
    }
    if entities.has_type(LOGGERS) && !entities.names.iter().any(|name| !name.is_empty()) {
        return reject(format!("An entity name must be specified with --describe of {types}"));
    }
    Ok(())
}

fn check_alter(opts: &ParsedOptions, entities: &Entities) -> Result<(), Stop> {
    let named = entities.names.iter().any(|name| !name.is_empty());
    if has_default(entities) {
        if entities.names.is_empty() {
            return reject(
                "An entity-name or default entity must be specified with --alter of users, clients, brokers or ips",
            );
        }
    } else if !named {
        let types = entities.types.join(",");
        return reject(format!("An entity name must be specified with --alter of {types}"));
    }
    if opts.has("add-config") && opts.has("add-config-file") {
        return reject("Only one of --add-config or --add-config-file must be specified");
    }
    if !["add-config", "add-config-file", "delete-config"].iter().any(|flag| opts.has(flag)) {
        return reject(
            "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
        );
    }
    if entities.types.len() != entities.names.len() {
        return reject("An entity name must be specified for every entity type");
    }
    Ok(())
}
