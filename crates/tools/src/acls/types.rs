//! ACL types, with their wire codes and the text that Kafka's classes print.

use std::collections::BTreeSet;
use std::fmt;

use ottla_cli::runtime::ToolException;

/// Defines an enum whose variants have a wire code and the name of Kafka's enum constant.
macro_rules! codes {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $code:literal $text:literal,)* }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $name { $($(#[$doc])* $variant = $code,)* }

        impl $name {
            pub(crate) const VALUES: &'static [$name] = &[$($name::$variant,)*];

            pub(crate) fn code(self) -> i8 {
                self as i8
            }

            pub(crate) fn of(code: i8) -> $name {
                Self::VALUES.iter().copied().find(|it| it.code() == code).unwrap_or($name::Unknown)
            }

            pub(crate) fn name(self) -> &'static str {
                match self { $($name::$variant => $text,)* }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

codes! {
    /// The type of resource that an ACL applies to (Kafka's `ResourceType`).
    Resource {
        Unknown = 0 "UNKNOWN",
        Any = 1 "ANY",
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

codes! {
    /// How a resource name is matched (Kafka's `PatternType`).
    Pattern {
        Unknown = 0 "UNKNOWN",
        Any = 1 "ANY",
        Match = 2 "MATCH",
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

codes! {
    /// An operation on a resource (Kafka's `AclOperation`).
    Operation {
        Unknown = 0 "UNKNOWN",
        Any = 1 "ANY",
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

codes! {
    /// Whether an operation is allowed or denied (Kafka's `AclPermissionType`).
    Permission {
        Unknown = 0 "UNKNOWN",
        Any = 1 "ANY",
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl Operation {
    /// Returns the name in the spelling of `--operation`, such as `DescribeConfigs`.
    pub(crate) fn pascal(self) -> String {
        let word = |word: &str| {
            let (first, rest) = word.split_at(1);
            format!("{first}{}", rest.to_lowercase())
        };
        self.name().split('_').map(word).collect()
    }

    /// Parses a value of `--operation`: case-insensitive, without underscores. Anything else is `Unknown`.
    pub(crate) fn named(text: &str) -> Operation {
        let known = Operation::VALUES.iter().copied();
        let mut named = known.filter(|operation| operation.pascal().eq_ignore_ascii_case(text));
        named.next().unwrap_or(Operation::Unknown)
    }

    /// Returns the operations of a resource type, including `All` (Kafka's `AclEntry.supportedOperations`).
    pub(crate) fn of_resource(resource: Resource) -> BTreeSet<Operation> {
        use Operation::*;
        let supported: &[Operation] = match resource {
            Resource::Topic => &[Read, Write, Create, Describe, Delete, Alter, DescribeConfigs, AlterConfigs],
            Resource::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
            Resource::Cluster => {
                &[Create, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite, Alter, Describe]
            }
            Resource::TransactionalId => &[Describe, Write, TwoPhaseCommit],
            Resource::DelegationToken => &[Describe],
            Resource::User => &[CreateTokens, DescribeTokens],
            Resource::Any | Resource::Unknown => &[],
        };
        supported.iter().copied().chain([All]).collect()
    }
}

/// A resource pattern or pattern filter (Kafka's `ResourcePattern`).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ResourcePattern {
    pub(crate) resource: Resource,
    pub(crate) name: String,
    pub(crate) pattern: Pattern,
}

impl fmt::Display for ResourcePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, name, pattern) = (self.resource, &self.name, self.pattern);
        write!(f, "ResourcePattern(resourceType={resource}, name={name}, patternType={pattern})")
    }
}

/// Allows or denies an operation to a principal from a host (Kafka's `AccessControlEntry`).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) operation: Operation,
    pub(crate) permission: Permission,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (principal, host, operation, permission) =
            (&self.principal, &self.host, self.operation, self.permission);
        write!(f, "(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }
}

/// `Type:name`, split at the first colon (Kafka's `SecurityUtils.parseKafkaPrincipal`).
pub(crate) fn principal(text: &str) -> Result<(String, String), ToolException> {
    match text.split_once(':') {
        Some((kind, name)) => Ok((kind.to_owned(), name.to_owned())),
        None => Err(ToolException::illegal_argument(format!(
            "expected a string in format principalType:principalName but got {text}"
        ))
        .caused("    next: give the type too, for example User:bob")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_read_in_any_case_and_without_underscores() {
        assert_eq!(Operation::named("read"), Operation::Read);
        assert_eq!(Operation::named("DESCRIBECONFIGS"), Operation::DescribeConfigs);
        assert_eq!(Operation::named("DESCRIBE_CONFIGS"), Operation::Unknown);
        assert_eq!(Operation::TwoPhaseCommit.pascal(), "TwoPhaseCommit");
        assert_eq!(Operation::of(12), Operation::IdempotentWrite);
        assert_eq!(Operation::of(99), Operation::Unknown);
    }

    #[test]
    fn a_principal_has_a_type() {
        assert_eq!(principal("User:CN=a:b").ok(), Some(("User".into(), "CN=a:b".into())));
        assert!(principal("bob").is_err_and(|exception| exception.message.ends_with("but got bob")));
    }
}
