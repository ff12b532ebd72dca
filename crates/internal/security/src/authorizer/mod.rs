//! ACL authorization with the rules of Kafka's `StandardAuthorizer`: super users first, then the ACLs in the
//! metadata. With [`opa`], Open Policy Agent decides in place of the ACLs.

mod acls;
pub mod opa;

pub use acls::Acls;

use core::net::IpAddr;
use std::fmt;
use std::sync::Arc;

use ottla_protocol::ApiKey;
use ottla_protocol::metadata_records::AccessControlEntryRecord;

use crate::principal::{Principal, SuperUsers};
use opa::Purpose;

/// The value of `authorizer.class.name` that enforces ACLs.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// An ACL operation (Kafka's `AclOperation`). The discriminants are the codes used in requests and metadata
/// records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum Operation {
    /// Consume records, commit offsets or join a group.
    Read = 3,
    /// Produce records or end transactions.
    Write = 4,
    /// Create topics.
    Create = 5,
    /// Delete topics, records or groups.
    Delete = 6,
    /// Change a resource: add partitions to a topic, or administer the cluster.
    Alter = 7,
    /// See that a resource exists, and read its metadata.
    Describe = 8,
    /// Send inter-broker and controller requests.
    ClusterAction = 9,
    /// Read configurations.
    DescribeConfigs = 10,
    /// Change configurations.
    AlterConfigs = 11,
    /// Use the idempotent producer.
    IdempotentWrite = 12,
    /// Create delegation tokens for another user.
    CreateTokens = 13,
    /// Describe another user's delegation tokens.
    DescribeTokens = 14,
    /// Take part in an external two-phase commit (KIP-939).
    TwoPhaseCommit = 15,
}

/// Explains a denial that no ACL can prevent.
const NOT_LOADED: &str = " (the ACLs are not loaded yet, so only super.users are authorized; add the controllers' \
                          principals to super.users, or they cannot form a quorum)";

/// The code of the ACL operation ALL.
const ALL: i8 = 2;

impl Operation {
    /// Returns the name used in the authorizer log and in error messages.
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

/// A resource that ACLs protect.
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
    /// A user principal, as `Type:name`.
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

    /// Returns the name that ACLs match.
    #[must_use]
    pub fn name(self) -> &'a str {
        match self {
            Resource::Topic(name)
            | Resource::Group(name)
            | Resource::TransactionalId(name)
            | Resource::DelegationToken(name)
            | Resource::User(name) => name,
            Resource::Cluster => "kafka-cluster",
        }
    }

    /// Returns the operations that apply to this resource type.
    #[must_use]
    pub fn operations(self) -> &'static [Operation] {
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

/// The rule that produced an authorization decision.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Rule<'a> {
    /// The principal is in `super.users`.
    SuperUser,
    /// The resource has no ACLs, and `allow.everyone.if.no.acl.found` is true.
    DefaultAllow,
    /// No ACL allows the operation.
    DefaultDeny,
    /// A matching ALLOW or DENY ACL.
    Entry(&'a AccessControlEntryRecord),
}

impl Rule<'_> {
    /// Returns whether the rule allows the operation.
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

/// Formats a client's address as Java does, for comparison with ACL hosts: IPv6 uncompressed, and IPv4-mapped
/// addresses as IPv4.
#[must_use]
pub fn acl_host(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|part| format!("{part:x}")).join(":"),
    }
}

/// A callback that writes one line to the authorizer log.
pub type Audit = Box<dyn Fn(fmt::Arguments<'_>) + Send + Sync>;

/// A callback that gets each denial which fails a request.
pub type DenialObserver = Box<dyn Fn(&Access, Operation, Resource<'_>) + Send + Sync>;

/// The authorizer's configuration.
pub struct Authorizer {
    /// `super.users`.
    pub super_users: SuperUsers,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_entries: bool,
    /// Logs denied operations (Kafka's `kafka.authorizer.logger`).
    pub audit: Audit,
    /// Logs allowed operations, if set.
    pub audit_allowed: Option<Audit>,
    /// Gets the denials that are logged, if set.
    pub on_denial: Option<DenialObserver>,
}

/// The authorization context of one request: its principal and host, and a snapshot of the ACLs. Cheap to
/// clone.
#[derive(Clone)]
pub struct Access {
    /// The authorizer's configuration.
    pub authorizer: Arc<Authorizer>,
    /// The ACL snapshot.
    pub acls: Arc<Acls>,
    /// The authenticated principal.
    pub principal: Principal,
    /// The client's IP address, formatted as by Java's `InetAddress.getHostAddress`.
    pub host: Arc<str>,
    /// The request's API. Used only in the authorizer log.
    pub api: ApiKey,
    /// The request's client ID, for [`Authorizer::on_denial`].
    pub client_id: String,
    /// Whether a broker's HTTP API makes the request for the principal, and may add its own state to it.
    pub keeps_http_state: bool,
}

impl Access {
    /// Returns whether the principal is in `super.users`, and so bypasses all ACLs.
    #[must_use]
    pub fn is_super(&self) -> bool {
        self.authorizer.super_users.contains(&self.principal)
    }

    /// Returns whether a resource is the HTTP API's state topic or one of its transactional IDs, and the request may use it.
    fn is_http_state(&self, on: Resource<'_>) -> bool {
        self.keeps_http_state
            && match on {
                Resource::Topic(name) => name == ottla_base::HTTP_TOPIC,
                Resource::TransactionalId(id) => id.starts_with(ottla_base::HTTP_TOPIC),
                _ => false,
            }
    }

    /// Returns the rule that decides the operation. Nothing is logged. A decision of OPA is returned as
    /// [`Rule::DefaultAllow`] or [`Rule::DefaultDeny`].
    #[must_use]
    pub fn rule<'a>(&'a self, operation: Operation, on: Resource<'a>) -> Rule<'a> {
        if self.is_super() || self.is_http_state(on) {
            return Rule::SuperUser;
        }
        if self.acls.are_unknown() {
            let is_allowed = self.acls.opa().is_some_and(|opa| opa.allows(operation, on, Purpose::Report));
            return if is_allowed { Rule::DefaultAllow } else { Rule::DefaultDeny };
        }
        let found = self.acls.decide(self.principal.as_str(), &self.host, operation, on);
        match found {
            acls::AclMatch::Entry(entry) => Rule::Entry(entry),
            acls::AclMatch::NoAcls if self.authorizer.allows_without_entries => Rule::DefaultAllow,
            acls::AclMatch::NoAcls | acls::AclMatch::NoMatchingAcl => Rule::DefaultDeny,
        }
    }

    /// Decides and logs. A denial is logged only if `denial_log` is given.
    fn decide(&self, operation: Operation, on: Resource<'_>, denial_log: Option<&Audit>) -> bool {
        if let Some(opa) = self.opa().filter(|_| !self.is_http_state(on)) {
            let purpose = if denial_log.is_some() { Purpose::Require } else { Purpose::Filter };
            let decision = opa.decide(operation, on, purpose);
            if let Ok(is_allowed) = decision {
                self.log(is_allowed, operation, on, denial_log, format_args!("OpenPolicyAgent"));
            }
            return decision.unwrap_or_else(|guess| guess);
        }
        let rule = self.rule(operation, on);
        let note = if self.acls.are_unknown() && !rule.allows() { NOT_LOADED } else { "" };
        self.log(rule.allows(), operation, on, denial_log, format_args!("{rule}{note}"));
        rule.allows()
    }

    /// Returns OPA's decisions, if they apply to this principal.
    fn opa(&self) -> Option<&opa::View> {
        self.acls.opa().filter(|_| !self.is_super())
    }

    #[inline]
    fn log(
        &self,
        is_allowed: bool,
        operation: Operation,
        on: Resource<'_>,
        denial_log: Option<&Audit>,
        rule: fmt::Arguments<'_>,
    ) {
        if let Some(observe) =
            self.authorizer.on_denial.as_ref().filter(|_| !is_allowed && denial_log.is_some())
        {
            observe(self, operation, on);
        }
        let (audit, outcome) = if is_allowed {
            (self.authorizer.audit_allowed.as_ref(), "Allowed")
        } else {
            (denial_log, "Denied")
        };
        if let Some(audit) = audit {
            let (principal, from, operation_name, api) =
                (&self.principal, &self.host, operation.name(), self.api.name());
            audit(format_args!(
                "Principal = {principal} is {outcome} operation = {operation_name} from host = {from} on resource = {on} for request = {api} with resourceRefCount = 1 based on rule {rule}"
            ));
        }
    }

    /// Returns whether the operation is allowed, and logs a denial.
    #[must_use]
    pub fn authorize(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.decide(operation, on, Some(&self.authorizer.audit))
    }

    /// Returns whether the operation is allowed, without logging a denial (Kafka's `logIfDenied = false`).
    ///
    /// Use this where a denial is not an error, such as when filtering a listing.
    #[must_use]
    pub fn authorize_silently(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.decide(operation, on, None)
    }

    /// Returns whether the operation is allowed on at least one topic.
    #[must_use]
    pub(crate) fn authorize_any_topic(&self, operation: Operation) -> bool {
        if let Some(opa) = self.opa() {
            return opa.allows(operation, Resource::Topic(""), Purpose::AnyOfType);
        }
        // As in Kafka, a placeholder topic covers super users and `allow.everyone.if.no.acl.found`.
        self.rule(operation, Resource::Topic("hardcode")).allows()
            || self.acls.allows_some_topic(self.principal.as_str(), &self.host, operation)
    }

    /// Returns the authorized operations on a resource as a bit field (KIP-430).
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
