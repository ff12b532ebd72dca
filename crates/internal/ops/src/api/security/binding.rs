//! One ACL (Kafka's `AclBinding`): its JSON form, its protocol forms, its validation and its `kafka-acls` command.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ottla_admin::acl;
use ottla_protocol::metadata_records::AccessControlEntryRecord;
use ottla_security::authorizer::{Operation, Resource, acl_host};
use serde::{Deserialize, Serialize};

use super::{in_sequence, validate_name};
use crate::api::{ApiError, Command};

/// The only name of the cluster resource.
pub(super) const CLUSTER_NAME: &str = "kafka-cluster";
pub(super) const WILDCARD: &str = "*";

/// Defines one of Kafka's ACL enums with its protocol codes and its names.
macro_rules! acl_enum {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[repr(i8)]
        pub(super) enum $name {
            $(#[serde(rename = $text)] $variant = $code,)*
        }

        impl $name {
            pub(super) fn of_code(code: i8) -> Option<$name> {
                match code {
                    $($code => Some($name::$variant),)*
                    _ => None,
                }
            }

            #[allow(dead_code, reason = "messages and commands name only some of these enums")]
            pub(super) fn name(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)*
                }
            }
        }
    };
}

acl_enum! {
    /// The type of resource that an ACL protects.
    AclResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

acl_enum! {
    /// How an ACL's resource name is matched. The literal name `*` matches every resource.
    AclPatternType {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

acl_enum! {
    /// The effect of an ACL. A DENY takes precedence over any ALLOW.
    AclPermission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

acl_enum! {
    /// An operation on a resource.
    AclOperation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

impl AclResourceType {
    pub(super) fn resource(self, name: &str) -> Resource<'_> {
        match self {
            AclResourceType::Topic => Resource::Topic(name),
            AclResourceType::Group => Resource::Group(name),
            AclResourceType::Cluster => Resource::Cluster,
            AclResourceType::TransactionalId => Resource::TransactionalId(name),
            AclResourceType::DelegationToken => Resource::DelegationToken(name),
            AclResourceType::User => Resource::User(name),
        }
    }

    /// Returns the operations that the authorizer checks on this type of resource.
    pub(super) fn operations(self) -> impl Iterator<Item = (AclOperation, Operation)> {
        let operations = self.resource("").operations().iter();
        operations.filter_map(|operation| Some((AclOperation::of_code(*operation as i8)?, *operation)))
    }

    /// Returns the authorizer's form of an operation, or an error if it does not apply to this type.
    pub(super) fn operation(self, wanted: AclOperation) -> Result<Operation, ApiError> {
        let found = self.operations().find(|(operation, _)| *operation == wanted);
        found.map(|(_, operation)| operation).ok_or_else(|| {
            let names: Vec<&str> = self.operations().map(|(operation, _)| operation.name()).collect();
            let (wanted, kind, names) = (wanted.name(), self.name(), names.join(", "));
            ApiError::bad_request(format!("{wanted} is not an operation on a {kind}: use one of {names}"))
        })
    }
}

/// One ACL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct AclBinding {
    /// `User:NAME`, or `User:*` for every user.
    pub(super) principal: String,
    pub(super) resource_type: AclResourceType,
    /// `kafka-cluster` for the cluster.
    pub(super) resource_name: String,
    pub(super) pattern_type: AclPatternType,
    /// An IP address, a CIDR block, or `*`.
    pub(super) host: String,
    pub(super) permission: AclPermission,
    pub(super) operation: AclOperation,
}

impl AclBinding {
    /// Returns `None` for an ACL with a code that this version does not know.
    pub(super) fn described(resource: &acl::ResourcePattern, entry: &acl::Entry) -> Option<AclBinding> {
        Some(AclBinding {
            principal: entry.principal.clone(),
            resource_type: AclResourceType::of_code(resource.resource.code())?,
            resource_name: resource.name.clone(),
            pattern_type: AclPatternType::of_code(resource.pattern.code())?,
            host: entry.host.clone(),
            permission: AclPermission::of_code(entry.permission.code())?,
            operation: AclOperation::of_code(entry.operation.code())?,
        })
    }

    pub(super) fn record(&self) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            resource_type: self.resource_type as i8,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type as i8,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation as i8,
            permission_type: self.permission as i8,
            ..Default::default()
        }
    }

    pub(super) fn parts(&self) -> (acl::ResourcePattern, acl::Entry) {
        let resource = acl::ResourcePattern {
            resource: acl::Resource::of(self.resource_type as i8),
            name: self.resource_name.clone(),
            pattern: acl::Pattern::of(self.pattern_type as i8),
        };
        let entry = acl::Entry {
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: acl::Operation::of(self.operation as i8),
            permission: acl::Permission::of(self.permission as i8),
        };
        (resource, entry)
    }

    /// Prepares a new ACL. It rejects those that Kafka would store but that could never match a request, because a
    /// DENY among them would protect nothing.
    pub(super) fn validated(self) -> Result<AclBinding, ApiError> {
        user_name(&self.principal)?;
        validate_name("resource name", &self.resource_name)?;
        if self.operation != AclOperation::All {
            self.resource_type.operation(self.operation)?;
        }
        let (name, is_literal) = (self.resource_name.as_str(), self.pattern_type == AclPatternType::Literal);
        let is_topic_name = name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        let problem = match self.resource_type {
            AclResourceType::Cluster if name != CLUSTER_NAME || !is_literal => {
                "the cluster resource has only the LITERAL name kafka-cluster"
            }
            _ if name == WILDCARD && !is_literal => {
                "the name * matches every resource only with the pattern type LITERAL"
            }
            AclResourceType::Topic if name != WILDCARD && !is_topic_name => {
                "a topic name has only letters, digits, '.', '_' and '-'. To match several topics, use the pattern \
                 type PREFIXED, or * alone"
            }
            _ => return Ok(AclBinding { host: host_pattern(&self.host)?, ..self }),
        };
        Err(ApiError::bad_request(problem))
    }

    /// Whether `kafka-acls` can name this ACL. It trims names, so it would address a different one.
    fn has_command(&self) -> bool {
        let is_trimmed =
            [&self.principal, &self.host, &self.resource_name].iter().all(|text| text.trim() == *text);
        let is_supported =
            self.operation == AclOperation::All || self.resource_type.operation(self.operation).is_ok();
        let is_cluster_prefix =
            self.resource_type == AclResourceType::Cluster && self.pattern_type == AclPatternType::Prefixed;
        is_trimmed && is_supported && !is_cluster_prefix
    }
}

/// Returns the name in `User:NAME`.
pub(super) fn user_name(principal: &str) -> Result<&str, ApiError> {
    let name = principal.strip_prefix("User:").ok_or_else(|| {
        ApiError::bad_request("a principal has the form User:NAME, with a capital U; User:* is every user")
    })?;
    validate_name("principal", principal)?;
    validate_name("user name in the principal", name)?;
    Ok(name)
}

/// Returns a host pattern in the spelling with which the authorizer compares it.
fn host_pattern(host: &str) -> Result<String, ApiError> {
    let is_block = host.split_once('/').is_some_and(|(address, bits)| {
        match (address.parse::<IpAddr>(), bits.parse::<u8>()) {
            (Ok(address), Ok(bits)) => bits <= if address.is_ipv4() { 32 } else { 128 },
            _ => false,
        }
    });
    match host.parse() {
        Ok(address) => Ok(acl_host(address)),
        Err(_) if host == WILDCARD || is_block => Ok(host.to_owned()),
        Err(_) => Err(ApiError::bad_request(
            "the host must be an IP address, a CIDR block such as 10.0.0.0/8, or *. Brokers do not compare host names",
        )),
    }
}

/// Completes `base`, a `kafka-acls` command with its action, for these ACLs. Those that differ only in their
/// operation share a command.
pub(super) fn commands(base: &Command, acls: &[AclBinding]) -> String {
    if !acls.iter().all(AclBinding::has_command) {
        return "# kafka-acls.sh cannot select these ACLs: it trims names and rejects unsupported operations"
            .to_owned();
    }
    let mut groups: BTreeMap<AclBinding, Vec<AclOperation>> = BTreeMap::new();
    for acl in acls {
        groups
            .entry(AclBinding { operation: AclOperation::All, ..acl.clone() })
            .or_default()
            .push(acl.operation);
    }
    in_sequence(groups.iter().map(|(acl, operations)| {
        let (principal, host) = match acl.permission {
            AclPermission::Allow => ("--allow-principal", "--allow-host"),
            AclPermission::Deny => ("--deny-principal", "--deny-host"),
        };
        let mut command = base.clone().option(principal, &acl.principal);
        if acl.host != WILDCARD {
            command = command.option(host, &acl.host);
        }
        for operation in operations {
            command = command.option("--operation", pascal_case(operation.name()));
        }
        let name = &acl.resource_name;
        command = match acl.resource_type {
            AclResourceType::Topic => command.option("--topic", name),
            AclResourceType::Group => command.option("--group", name),
            AclResourceType::Cluster => command.flag("--cluster"),
            AclResourceType::TransactionalId => command.option("--transactional-id", name),
            AclResourceType::DelegationToken => command.option("--delegation-token", name),
            AclResourceType::User => command.option("--user-principal", name),
        };
        match acl.pattern_type {
            AclPatternType::Literal => command,
            AclPatternType::Prefixed => command.option("--resource-pattern-type", "prefixed"),
        }
    }))
}

/// `DESCRIBE_CONFIGS` as `DescribeConfigs`, the spelling of `kafka-acls`.
fn pascal_case(name: &str) -> String {
    let letters = name.split('_').flat_map(str::char_indices);
    letters.map(|(at, letter)| if at == 0 { letter } else { letter.to_ascii_lowercase() }).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Parses `PERMISSION PRINCIPAL HOST OPERATION TYPE PATTERN NAME`.
    pub(in crate::api::security) fn acl(text: &str) -> AclBinding {
        let fields = [
            "permission",
            "principal",
            "host",
            "operation",
            "resource_type",
            "pattern_type",
            "resource_name",
        ];
        let object =
            fields.into_iter().zip(text.splitn(7, ' ')).map(|(key, value)| (key.to_owned(), value.into()));
        serde_json::from_value(serde_json::Value::Object(object.collect())).expect("an ACL")
    }

    #[test]
    fn acls_that_could_never_match_are_rejected() {
        for (text, cause) in [
            ("DENY ann * READ TOPIC LITERAL t", "User:NAME"),
            ("DENY user:ann * READ TOPIC LITERAL t", "capital U"),
            ("DENY User: * READ TOPIC LITERAL t", "empty"),
            ("DENY User:ann example.com READ TOPIC LITERAL t", "host names"),
            ("DENY User:ann 10.0.0.0/33 READ TOPIC LITERAL t", "CIDR"),
            ("DENY User:ann * WRITE GROUP LITERAL g", "one of READ, DELETE"),
            ("DENY User:ann * READ TOPIC LITERAL orders*", "PREFIXED"),
            ("DENY User:ann * READ GROUP PREFIXED *", "LITERAL"),
            ("DENY User:ann * READ GROUP LITERAL g ", "space"),
            ("DENY User:ann * ALTER CLUSTER LITERAL prod", "kafka-cluster"),
        ] {
            let error = acl(text).validated().expect_err(text);
            assert!(error.why.contains(cause), "{text}: {error:?}");
        }
    }

    #[test]
    fn an_ipv6_host_gets_the_spelling_that_brokers_compare() {
        for (given, stored) in [("::1", "0:0:0:0:0:0:0:1"), ("10.0.0.0/8", "10.0.0.0/8"), ("*", "*")] {
            let acl = acl(&format!("ALLOW User:* {given} ALL TOPIC LITERAL *"));
            assert_eq!(acl.validated().expect("valid").host, stored);
        }
    }

    #[test]
    fn operations_on_one_resource_share_a_command() {
        let acls = [
            acl("ALLOW User:ann * READ TOPIC PREFIXED t"),
            acl("DENY User:ann 10.0.0.1 ALL GROUP LITERAL a b"),
            acl("ALLOW User:ann * DESCRIBE_CONFIGS TOPIC PREFIXED t"),
        ];
        assert_eq!(
            commands(&Command::new("acls"), &acls),
            "acls --allow-principal User:ann --operation Read --operation DescribeConfigs --topic t \
             --resource-pattern-type prefixed &&\n\
             acls --deny-principal User:ann --deny-host 10.0.0.1 --operation All --group 'a b'"
        );
    }

    #[test]
    fn no_command_is_shown_if_it_would_select_another_acl() {
        let padded = acl("ALLOW User:ann * READ GROUP LITERAL g ");
        assert!(commands(&Command::new("acls"), &[padded]).starts_with('#'));
    }
}
