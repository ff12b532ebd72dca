//! Access control as Kafka's `StandardAuthorizer` decides it: super users, then the entries of the metadata.

mod acls;

pub use acls::Acls;

use std::fmt;
use std::sync::Arc;

use ottla_protocol::ApiKey;
use ottla_protocol::metadata_records::AccessControlEntryRecord;

use crate::principal::{Principal, SuperUsers};

/// The class that `authorizer.class.name` may name.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// What somebody wants to do. The numbers are those of requests and records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum Operation {
    /// Read records, offsets; be in a group.
    Read = 3,
    /// Write records, end transactions.
    Write = 4,
    /// Create.
    Create = 5,
    /// Delete.
    Delete = 6,
    /// Change.
    Alter = 7,
    /// Know that it exists.
    Describe = 8,
    /// What nodes do among themselves.
    ClusterAction = 9,
    /// Read configurations.
    DescribeConfigs = 10,
    /// Change configurations.
    AlterConfigs = 11,
    /// Write without duplicates.
    IdempotentWrite = 12,
    /// Create delegation tokens for somebody.
    CreateTokens = 13,
    /// Know of somebody's delegation tokens.
    DescribeTokens = 14,
    /// Begin transactions that others end.
    TwoPhaseCommit = 15,
}

/// Explains a denial that no ACL can prevent.
const NOT_LOADED: &str = " (the ACLs are not loaded yet, so only super.users are authorized; add the controllers' \
                          principals to super.users, or they cannot form a quorum)";

/// Every operation, in the entries of the metadata.
const ALL: i8 = 2;

impl Operation {
    /// As it is written in entries and refusals.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Operation::Read => "READ",
            Operation::Write => "WRITE",
            Operation::Create => "CREATE",
            Operation::Delete => "DELETE",
            Operation::Alter => "ALTER",
            Operation::Describe => "DESCRIBE",
            Operation::ClusterAction => "CLUSTER_ACTION",
            Operation::DescribeConfigs => "DESCRIBE_CONFIGS",
            Operation::AlterConfigs => "ALTER_CONFIGS",
            Operation::IdempotentWrite => "IDEMPOTENT_WRITE",
            Operation::CreateTokens => "CREATE_TOKENS",
            Operation::DescribeTokens => "DESCRIBE_TOKENS",
            Operation::TwoPhaseCommit => "TWO_PHASE_COMMIT",
        }
    }
}

/// What it is done to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    /// A topic.
    Topic(&'a str),
    /// A group.
    Group(&'a str),
    /// The cluster itself.
    Cluster,
    /// A transactional id.
    TransactionalId(&'a str),
    /// A delegation token, by its id.
    DelegationToken(&'a str),
    /// Somebody, as `Type:name`.
    User(&'a str),
}

impl<'a> Resource<'a> {
    fn kind(self) -> i8 {
        match self {
            Resource::Topic(_) => 2,
            Resource::Group(_) => 3,
            Resource::Cluster => 4,
            Resource::TransactionalId(_) => 5,
            Resource::DelegationToken(_) => 6,
            Resource::User(_) => 7,
        }
    }

    fn name(self) -> &'a str {
        match self {
            Resource::Topic(name)
            | Resource::Group(name)
            | Resource::TransactionalId(name)
            | Resource::DelegationToken(name)
            | Resource::User(name) => name,
            Resource::Cluster => "kafka-cluster",
        }
    }

    /// The operations that there are for it.
    fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Resource::Topic(_) => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            Resource::Group(_) => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Resource::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Resource::TransactionalId(_) => &[Write, Describe, TwoPhaseCommit],
            Resource::DelegationToken(_) => &[Describe],
            Resource::User(_) => &[CreateTokens, DescribeTokens],
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self {
            Resource::Topic(_) => "Topic",
            Resource::Group(_) => "Group",
            Resource::Cluster => "Cluster",
            Resource::TransactionalId(_) => "TransactionalId",
            Resource::DelegationToken(_) => "DelegationToken",
            Resource::User(_) => "User",
        };
        write!(f, "{kind}:LITERAL:{}", self.name())
    }
}

/// By what something was decided.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Rule<'a> {
    /// `super.users`.
    SuperUser,
    /// There is no entry for anybody, and `allow.everyone.if.no.acl.found` says yes.
    DefaultAllow,
    /// Nothing allows it.
    DefaultDeny,
    /// An entry.
    Entry(&'a AccessControlEntryRecord),
}

impl Rule<'_> {
    /// Whether it is allowed.
    #[must_use]
    pub fn allows(self) -> bool {
        match self {
            Rule::SuperUser | Rule::DefaultAllow => true,
            Rule::DefaultDeny => false,
            Rule::Entry(entry) => entry.permission_type == acls::ALLOW,
        }
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rule::SuperUser => f.write_str("SuperUser"),
            Rule::DefaultAllow => f.write_str("DefaultAllow"),
            Rule::DefaultDeny => f.write_str("DefaultDeny"),
            Rule::Entry(entry) => {
                let AccessControlEntryRecord { resource_name, principal, host, operation, .. } = entry;
                write!(
                    f,
                    "MatchingAcl(acl=[resourceName={resource_name}, principal={principal}, host={host}, operation={operation}])"
                )
            }
        }
    }
}

/// Where a decision is written down.
pub type Audit = Box<dyn Fn(fmt::Arguments<'_>) + Send + Sync>;

/// The settings of access control.
pub struct Authorizer {
    /// `super.users`.
    pub super_users: SuperUsers,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_entries: bool,
    /// Kafka's `kafka.authorizer.logger`: refusals.
    pub audit: Audit,
    /// The same for what is allowed, if anybody wants to know.
    pub audit_allowed: Option<Audit>,
}

/// One request's asker, and what is known of rights at this moment. Clones are cheap.
#[derive(Clone)]
pub struct Access {
    /// The settings.
    pub authorizer: Arc<Authorizer>,
    /// The entries.
    pub acls: Arc<Acls>,
    /// Who asks.
    pub principal: Principal,
    /// From where, as Java writes an address.
    pub host: Arc<str>,
    /// For what.
    pub api: ApiKey,
}

impl Access {
    /// Whether there is nothing to decide.
    #[must_use]
    pub fn is_super(&self) -> bool {
        self.authorizer.super_users.contains(&self.principal)
    }

    fn rule<'a>(&'a self, operation: Operation, on: Resource<'a>) -> Rule<'a> {
        if self.is_super() {
            return Rule::SuperUser;
        }
        if self.acls.are_unknown() {
            return Rule::DefaultDeny;
        }
        let found = self.acls.decide(self.principal.as_str(), &self.host, operation, on);
        match found {
            acls::Found::Entry(entry) => Rule::Entry(entry),
            acls::Found::NoneForAnybody if self.authorizer.allows_without_entries => Rule::DefaultAllow,
            acls::Found::NoneForAnybody | acls::Found::OthersOnly => Rule::DefaultDeny,
        }
    }

    /// Decides, and writes it down; a refusal only in `refusals`.
    fn decide(&self, operation: Operation, on: Resource<'_>, refusals: Option<&Audit>) -> bool {
        let rule = self.rule(operation, on);
        let (audit, verdict) = if rule.allows() {
            (self.authorizer.audit_allowed.as_ref(), "Allowed")
        } else {
            (refusals, "Denied")
        };
        if let Some(audit) = audit {
            let (who, from, what, api) = (&self.principal, &self.host, operation.name(), self.api.name());
            let note = if self.acls.are_unknown() && !rule.allows() { NOT_LOADED } else { "" };
            audit(format_args!(
                "Principal = {who} is {verdict} operation = {what} from host = {from} on resource = {on} for request = {api} with resourceRefCount = 1 based on rule {rule}{note}"
            ));
        }
        rule.allows()
    }

    /// Whether it is allowed; a refusal is written down.
    #[must_use]
    pub fn may(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.decide(operation, on, Some(&self.authorizer.audit))
    }

    /// Whether it is allowed, where a no only leaves something out.
    #[must_use]
    pub fn sees(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.decide(operation, on, None)
    }

    /// Whether it is allowed on any topic at all.
    #[must_use]
    pub fn may_on_some_topic(&self, operation: Operation) -> bool {
        // Whoever may do everything may this; so may everybody where entries are not needed.
        self.rule(operation, Resource::Topic("hardcode")).allows()
            || self.acls.allows_some_topic(self.principal.as_str(), &self.host, operation)
    }

    /// What is allowed, one bit for each operation (KIP-430).
    #[must_use]
    pub fn operations(&self, on: Resource<'_>) -> i32 {
        let allowed = on.operations().iter().filter(|operation| self.rule(**operation, on).allows());
        allowed.fold(0, |bits, operation| bits | 1 << *operation as i32)
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::access_by as test_access;
