//! Access control lists. The types are displayed as Kafka's classes are.

use std::collections::BTreeSet;
use std::fmt;

use ottla_base::sort::CollectBTree;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use crate::error::check;
use crate::{Admin, Result};

/// Defines an enum whose variants have a wire code and the name of Kafka's enum constant.
macro_rules! codes {
    ($(#[$about:meta])* $name:ident { $($variant:ident = $code:literal $text:literal,)* }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum $name { $(#[doc = concat!("`", $text, "`")] $variant = $code,)* }

        impl $name {
            /// All values.
            pub const VALUES: &'static [$name] = &[$($name::$variant,)*];

            /// Returns the code in the protocol.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// Returns the value with this code, or `Unknown`.
            pub fn of(code: i8) -> $name {
                Self::VALUES.iter().copied().find(|it| it.code() == code).unwrap_or($name::Unknown)
            }

            /// Returns the name of Kafka's enum constant.
            pub fn name(self) -> &'static str {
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
    pub fn pascal(self) -> String {
        let word = |word: &str| {
            let (first, rest) = word.split_at(1);
            format!("{first}{}", rest.to_lowercase())
        };
        self.name().split('_').map(word).collect()
    }

    /// Parses a value of `--operation`: case-insensitive, without underscores. Anything else is `Unknown`.
    pub fn named(text: &str) -> Operation {
        let known = Operation::VALUES.iter().copied();
        let mut named = known.filter(|operation| operation.pascal().eq_ignore_ascii_case(text));
        named.next().unwrap_or(Operation::Unknown)
    }

    /// Returns the operations of a resource type, including `All` (Kafka's `AclEntry.supportedOperations`).
    pub fn of_resource(resource: Resource) -> BTreeSet<Operation> {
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
        supported.iter().copied().chain([All]).collect_btree()
    }
}

/// A resource pattern or pattern filter (Kafka's `ResourcePattern`).
// Exhaustive: the protocol's ACLs have exactly these fields.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourcePattern {
    /// The type of resource.
    pub resource: Resource,
    /// The name or prefix. The literal name `*` stands for every resource.
    pub name: String,
    /// How the name is matched.
    pub pattern: Pattern,
}

impl fmt::Display for ResourcePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, name, pattern) = (self.resource, &self.name, self.pattern);
        write!(f, "ResourcePattern(resourceType={resource}, name={name}, patternType={pattern})")
    }
}

/// Allows or denies an operation to a principal from a host (Kafka's `AccessControlEntry`).
// Exhaustive: the protocol's ACLs have exactly these fields.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// `User:NAME`, or `User:*` for every user.
    pub principal: String,
    /// An IP address, or `*`.
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// The effect. A denial takes precedence.
    pub permission: Permission,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (principal, host, operation, permission) =
            (&self.principal, &self.host, self.operation, self.permission);
        write!(f, "(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }
}

impl Admin {
    /// Returns the ACLs whose resource matches `filter`, or all ACLs.
    pub async fn describe_acls(
        &self,
        filter: Option<&ResourcePattern>,
    ) -> Result<Vec<(ResourcePattern, Vec<Entry>)>> {
        let request = DescribeAclsRequest {
            resource_type_filter: filter.map_or(Resource::Any, |filter| filter.resource).code(),
            resource_name_filter: filter.map(|filter| filter.name.clone()),
            pattern_type_filter: filter.map_or(Pattern::Any, |filter| filter.pattern).code(),
            principal_filter: None,
            host_filter: None,
            operation: Operation::Any.code(),
            permission_type: Permission::Any.code(),
        };
        let response = self.cluster.controller(&request).await?;
        check(response.error_code, response.error_message)?;
        let acls = response.resources.into_iter().map(|it| {
            let entries = it.acls.into_iter().map(|acl| Entry {
                principal: acl.principal,
                host: acl.host,
                operation: Operation::of(acl.operation),
                permission: Permission::of(acl.permission_type),
            });
            let (resource, pattern) = (Resource::of(it.resource_type), Pattern::of(it.pattern_type));
            (ResourcePattern { resource, name: it.resource_name, pattern }, entries.collect())
        });
        Ok(acls.collect())
    }

    /// Adds ACLs, and returns the result of each. One that exists already succeeds.
    pub async fn create_acls(&self, acls: Vec<(ResourcePattern, Entry)>) -> Result<Vec<Result<()>>> {
        let creations = acls.into_iter().map(|(resource, entry)| AclCreation {
            resource_type: resource.resource.code(),
            resource_name: resource.name,
            resource_pattern_type: resource.pattern.code(),
            principal: entry.principal,
            host: entry.host,
            operation: entry.operation.code(),
            permission_type: entry.permission.code(),
        });
        let response = self.cluster.controller(&CreateAclsRequest { creations: creations.collect() }).await?;
        Ok(response.results.into_iter().map(|it| check(it.error_code, it.error_message)).collect())
    }

    /// Deletes the ACLs that match each filter, and returns the result of each. A filter without an entry matches all ACLs of its
    /// resource. In a filter, `*` and `All` match only themselves.
    pub async fn delete_acls(
        &self,
        filters: Vec<(ResourcePattern, Option<Entry>)>,
    ) -> Result<Vec<Result<()>>> {
        let filters = filters.into_iter().map(|(resource, entry)| DeleteAclsFilter {
            resource_type_filter: resource.resource.code(),
            resource_name_filter: Some(resource.name),
            pattern_type_filter: resource.pattern.code(),
            principal_filter: entry.as_ref().map(|entry| entry.principal.clone()),
            host_filter: entry.as_ref().map(|entry| entry.host.clone()),
            operation: entry.as_ref().map_or(Operation::Any, |entry| entry.operation).code(),
            permission_type: entry.map_or(Permission::Any, |entry| entry.permission).code(),
        });
        let response = self.cluster.controller(&DeleteAclsRequest { filters: filters.collect() }).await?;
        let results = response.filter_results.into_iter().map(|it| {
            check(it.error_code, it.error_message)?;
            it.matching_acls.into_iter().try_for_each(|acl| check(acl.error_code, acl.error_message))
        });
        Ok(results.collect())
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
}
