//! An index of the cluster's ACLs, by resource and principal.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_base::cidr::Cidr;
use ottla_base::mutant;
use ottla_protocol::metadata_records::AccessControlEntryRecord;

use super::{ALL, Operation, Resource, opa};

const PREFIXED: i8 = 4;
const DENY: i8 = 2;
pub(super) const ALLOW: i8 = 3;
const TOPIC: i8 = 2;
const WILDCARD_PRINCIPAL: &str = "User:*";

type Entry = AccessControlEntryRecord;

/// An ACL with its host parsed.
#[derive(Debug)]
struct ParsedAcl {
    entry: Entry,
    /// The address range, if the host is in CIDR notation (KIP-1276).
    block: Option<Cidr>,
}

/// The result of an ACL lookup.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum AclMatch<'a> {
    /// The ACL that decides the request. A matching DENY takes precedence over any ALLOW.
    Entry(&'a Entry),
    /// The resource has ACLs, but none matches this principal, host and operation.
    NoMatchingAcl,
    /// The resource has no ACLs at all, so `allow.everyone.if.no.acl.found` applies.
    NoAcls,
}

/// An immutable index of all ACLs. A lookup reads only the ACLs of its resource and principal, so its cost
/// does not grow with the total. A clone shares its contents with the original.
#[derive(Debug, Default, Clone)]
pub struct Acls {
    by_kind: HashMap<i8, TypeIndex>,
    /// The metadata has not loaded yet, so the real ACLs are unknown.
    are_unknown: bool,
    /// The decisions that replace the ACLs, which then count as unknown.
    opa: Option<Arc<opa::View>>,
}

/// The ACLs of one resource type, by resource name.
#[derive(Debug, Default, Clone)]
struct TypeIndex {
    /// Includes the wildcard resource `*`.
    literal: Patterns,
    prefixed: Patterns,
    /// The distinct lengths of the keys that `prefixed` has or once had.
    prefix_bytes: Vec<usize>,
}

/// A map from resource names to their ACLs, in buckets that are copied on write. A change copies only its own bucket.
#[derive(Debug, Default, Clone)]
struct Patterns {
    /// Empty until the first insertion.
    buckets: Vec<Arc<HashMap<Arc<str>, Arc<Entries>>>>,
}

impl Patterns {
    const BUCKETS: usize = 256;

    fn bucket(name: &str) -> usize {
        (principal_hash(name) >> 8) as usize % Patterns::BUCKETS
    }

    fn get(&self, name: &str) -> Option<&Entries> {
        self.buckets.get(Patterns::bucket(name))?.get(name).map(Arc::as_ref)
    }

    fn values(&self) -> impl Iterator<Item = &Entries> {
        self.buckets.iter().flat_map(|bucket| bucket.values()).map(Arc::as_ref)
    }

    /// Changes the ACLs of a name. A name without ACLs is removed, because `allow.everyone.if.no.acl.found` applies to it.
    fn change(&mut self, name: &str, change: impl FnOnce(&mut Entries)) {
        if self.buckets.is_empty() {
            self.buckets = vec![Arc::default(); Patterns::BUCKETS];
        }
        let bucket = Arc::make_mut(&mut self.buckets[Patterns::bucket(name)]);
        let entries = Arc::make_mut(bucket.entry(name.into()).or_default());
        change(entries);
        if entries.parsed.is_empty() {
            bucket.remove(name);
        }
    }
}

/// The ACLs of one resource pattern, sorted by the hash of their principal.
#[derive(Debug, Default, Clone)]
struct Entries {
    /// The principal hash of each ACL, stored contiguously so that a binary search touches little memory.
    hashes: Vec<u32>,
    parsed: Vec<Arc<ParsedAcl>>,
}

/// Hashes a principal with FNV-1a. Hashes can collide, so callers must also compare the principal itself.
const fn principal_hash(principal: &str) -> u32 {
    let (mut principal_hash, mut at) = (0x811c_9dc5_u32, 0);
    while at < principal.len() {
        principal_hash = (principal_hash ^ principal.as_bytes()[at] as u32).wrapping_mul(0x0100_0193);
        at += 1;
    }
    principal_hash
}

impl Entries {
    fn insert(&mut self, entry: &Entry) {
        let hash = principal_hash(&entry.principal);
        let at = self.hashes.partition_point(|other| *other <= hash);
        self.hashes.insert(at, hash);
        self.parsed.insert(at, Arc::new(ParsedAcl::new(entry)));
    }

    fn remove(&mut self, entry: &Entry) {
        let first = self.hashes.partition_point(|other| *other < principal_hash(&entry.principal));
        if let Some(at) = self.parsed[first..].iter().position(|parsed| parsed.entry == *entry) {
            self.hashes.remove(first + at);
            self.parsed.remove(first + at);
        }
    }

    /// Returns the candidate ACLs for a principal hash, including those of `User:*`.
    fn of(&self, principal: u32) -> impl Iterator<Item = &ParsedAcl> {
        [principal, const { principal_hash(WILDCARD_PRINCIPAL) }]
            .into_iter()
            .flat_map(|wanted| {
                let first = self.hashes.partition_point(|principal_hash| *principal_hash < wanted);
                &self.parsed[first..][..self.hashes[first..]
                    .iter()
                    .take_while(|principal_hash| **principal_hash == wanted)
                    .count()]
            })
            .map(Arc::as_ref)
    }
}

impl ParsedAcl {
    fn new(entry: &Entry) -> ParsedAcl {
        // A host that does not parse as a CIDR block matches only as an exact string or as `*`.
        ParsedAcl { entry: entry.clone(), block: Cidr::parse(&entry.host).ok() }
    }

    fn is_for(&self, principal: &str, host: &str) -> bool {
        let entry = &self.entry;
        let is_from = || {
            entry.host == host || entry.host == "*" || self.block.is_some_and(|block| block.contains(host))
        };
        (entry.principal == principal || entry.principal == WILDCARD_PRINCIPAL) && is_from()
    }
}

/// Returns whether an ACL applies to an operation. Allowing READ, WRITE, DELETE or ALTER implies DESCRIBE,
/// and allowing ALTER_CONFIGS implies DESCRIBE_CONFIGS. A DENY implies nothing.
fn covers(entry: &Entry, operation: Operation) -> bool {
    use Operation::*;
    if entry.operation == ALL || entry.operation == operation as i8 {
        return true;
    }
    let implied_by: &[Operation] = match operation {
        Describe => &[Read, Write, Delete, Alter],
        DescribeConfigs => &[AlterConfigs],
        _ => &[],
    };
    entry.permission_type == ALLOW && implied_by.iter().any(|by| entry.operation == *by as i8)
}

impl TypeIndex {
    /// Returns the ACLs of every pattern that matches `name`: literal, wildcard and prefixed.
    fn matching<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Entries> {
        let literal = [Some(name), Some("*").filter(|all| *all != name)].into_iter().flatten();
        let prefixes = self.prefix_bytes.iter().filter_map(move |bytes| name.get(..*bytes));
        let prefixes = prefixes.filter(move |prefix| *prefix == name || !mutant::is("prefixes-overlooked"));
        let literal = literal.filter_map(|name| self.literal.get(name));
        literal.chain(prefixes.filter_map(|prefix| self.prefixed.get(prefix)))
    }
}

impl Acls {
    /// The ACLs of a node that has not loaded the metadata yet. They authorize only super users, whatever
    /// `allow.everyone.if.no.acl.found` is (KIP-801).
    #[must_use]
    pub fn unknown() -> Acls {
        Acls { by_kind: HashMap::new(), are_unknown: true, opa: None }
    }

    pub(super) fn of_opa(view: Arc<opa::View>) -> Acls {
        Acls { opa: Some(view), ..Acls::unknown() }
    }

    pub(super) fn opa(&self) -> Option<&opa::View> {
        self.opa.as_deref()
    }

    /// Whether these are [`Acls::unknown`].
    #[must_use]
    pub(crate) fn are_unknown(&self) -> bool {
        self.are_unknown
    }

    /// Builds the index from the ACL records of the metadata image.
    pub fn new<'a>(entries: impl Iterator<Item = &'a Entry>) -> Acls {
        let mut acls = Acls::default();
        // In this order every insertion is at the end of its list.
        let mut entries: Vec<&Entry> = entries.collect();
        entries.sort_by_cached_key(|entry| principal_hash(&entry.principal));
        entries.into_iter().for_each(|entry| acls.insert(entry));
        acls
    }

    /// Adds an ACL. Clones of the index do not change.
    pub fn insert(&mut self, entry: &Entry) {
        self.patterns_of(entry).change(&entry.resource_name, |entries| entries.insert(entry));
    }

    /// Removes an ACL. Clones of the index do not change.
    pub fn remove(&mut self, entry: &Entry) {
        self.patterns_of(entry).change(&entry.resource_name, |entries| entries.remove(entry));
    }

    fn patterns_of(&mut self, entry: &Entry) -> &mut Patterns {
        let index = self.by_kind.entry(entry.resource_type).or_default();
        if entry.pattern_type != PREFIXED {
            return &mut index.literal;
        }
        if !index.prefix_bytes.contains(&entry.resource_name.len()) {
            index.prefix_bytes.push(entry.resource_name.len());
        }
        &mut index.prefixed
    }

    pub(super) fn decide<'a>(
        &'a self,
        principal: &str,
        host: &str,
        operation: Operation,
        on: Resource<'a>,
    ) -> AclMatch<'a> {
        let mut found = AclMatch::NoAcls;
        let Some(index) = self.by_kind.get(&on.kind()) else { return found };
        let hash = principal_hash(principal);
        for entries in index.matching(on.name()) {
            if matches!(found, AclMatch::NoAcls) {
                found = AclMatch::NoMatchingAcl;
            }
            let applies =
                |parsed: &&ParsedAcl| parsed.is_for(principal, host) && covers(&parsed.entry, operation);
            for ParsedAcl { entry, .. } in entries.of(hash).filter(applies) {
                if entry.permission_type == DENY && !mutant::is("denial-overlooked") {
                    return AclMatch::Entry(entry);
                }
                if matches!(found, AclMatch::NoMatchingAcl) {
                    found = AclMatch::Entry(entry);
                }
            }
        }
        found
    }

    /// Returns the principals of the ACLs that name a host.
    pub fn principals_with_hosts(&self) -> HashSet<String> {
        let resources =
            self.by_kind.values().flat_map(|kind| kind.literal.values().chain(kind.prefixed.values()));
        let all = resources.flat_map(|entries| &entries.parsed).map(|parsed| &parsed.entry);
        all.filter(|entry| entry.host != "*").map(|entry| entry.principal.clone()).collect()
    }

    /// Whether ACLs that name hosts give the principal less at `host` than at some other address.
    ///
    /// A node that sends requests on a client's behalf must check this first, because brokers then see the node's address.
    pub fn restricts_host(&self, principal: &str, host: &str) -> bool {
        let hash = principal_hash(principal);
        let mut resources =
            self.by_kind.values().flat_map(|kind| kind.literal.values().chain(kind.prefixed.values()));
        resources.any(|entries| {
            let is_allowed_here = |operation: i8| {
                entries.of(hash).any(|parsed| {
                    parsed.entry.permission_type == ALLOW
                        && [operation, ALL].contains(&parsed.entry.operation)
                        && parsed.is_for(principal, host)
                })
            };
            let names_host = |parsed: &&ParsedAcl| {
                parsed.entry.host != "*" && parsed.is_for(principal, &parsed.entry.host)
            };
            entries.of(hash).filter(names_host).any(|parsed| match parsed.entry.permission_type {
                DENY => parsed.is_for(principal, host),
                _ => !is_allowed_here(parsed.entry.operation),
            })
        })
    }

    /// Returns whether the operation is allowed on at least one topic by an ACL that no DENY overrides
    /// (Kafka's `authorizeByResourceType`).
    pub(super) fn allows_some_topic(&self, principal: &str, host: &str, operation: Operation) -> bool {
        let Some(topics) = self.by_kind.get(&TOPIC) else { return false };
        let applies = |parsed: &&ParsedAcl| {
            let acl_operation = parsed.entry.operation;
            (acl_operation == ALL || acl_operation == operation as i8) && parsed.is_for(principal, host)
        };
        let is_denied = |parsed: &ParsedAcl| parsed.entry.permission_type == DENY;
        let denies =
            |entries: &Entries| entries.parsed.iter().map(Arc::as_ref).filter(applies).any(is_denied);
        if topics.literal.get("*").is_some_and(denies) {
            return false;
        }
        let all = topics.literal.values().chain(topics.prefixed.values()).flat_map(|entries| &entries.parsed);
        all.map(Arc::as_ref).filter(applies).filter(|parsed| !is_denied(parsed)).any(
            |ParsedAcl { entry, .. }| {
                let name = entry.resource_name.as_str();
                let is_literal = entry.pattern_type != PREFIXED;
                let mut prefixes = topics.prefix_bytes.iter().filter_map(|bytes| name.get(..*bytes));
                let is_overridden = prefixes.any(|prefix| topics.prefixed.get(prefix).is_some_and(denies))
                    || (is_literal && topics.literal.get(name).is_some_and(denies));
                !is_overridden
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_restricted_if_it_is_denied_or_lacks_what_another_host_is_allowed() {
        let restricts = |entries: &[(&str, &str, i8)], host| {
            let entry = |(principal, host, permission_type): &(&str, &str, i8)| Entry {
                resource_type: TOPIC,
                resource_name: "t".into(),
                pattern_type: 3,
                principal: (*principal).into(),
                host: (*host).into(),
                operation: Operation::Read as i8,
                permission_type: *permission_type,
                ..Entry::default()
            };
            Acls::new(entries.iter().map(entry).collect::<Vec<_>>().iter()).restricts_host("User:ann", host)
        };
        assert!(!restricts(&[("User:ann", "*", ALLOW), ("User:ann", "*", DENY)], "10.0.0.2"));
        assert!(!restricts(&[("User:bob", "10.0.0.1", ALLOW), ("User:bob", "10.0.0.2", DENY)], "10.0.0.2"));
        for principal in ["User:ann", WILDCARD_PRINCIPAL] {
            let listed = [(principal, "10.0.0.1", ALLOW), (principal, "10.0.0.2", ALLOW)];
            assert!(!restricts(&listed, "10.0.0.2") && restricts(&listed, "10.0.0.3"));
            let denied = [(principal, "*", ALLOW), (principal, "10.0.1.0/24", DENY)];
            assert!(!restricts(&denied, "10.0.0.2") && restricts(&denied, "10.0.1.2"));
        }
    }

    #[test]
    fn principals_with_colliding_hashes_keep_their_own_acls() {
        let mut seen = HashMap::new();
        let mut names = (0_u64..).map(|n| format!("User:{:x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        let twins =
            names.find_map(|name| Some([seen.insert(principal_hash(&name), name.clone())?, name])).unwrap();
        let entry = |principal: &str, permission_type| Entry {
            resource_type: TOPIC,
            resource_name: "t".into(),
            pattern_type: 3,
            principal: principal.into(),
            host: "*".into(),
            operation: ALL,
            permission_type,
            ..Entry::default()
        };
        let others = (0..100).map(|n| entry(&format!("User:other-{n}"), ALLOW));
        let entries: Vec<Entry> =
            [entry(&twins[0], DENY), entry(&twins[1], ALLOW)].into_iter().chain(others).collect();
        let acls = Acls::new(entries.iter());
        let decide = |principal| acls.decide(principal, "h", Operation::Read, Resource::Topic("t"));
        for entry in &entries {
            assert_eq!(decide(&entry.principal), AclMatch::Entry(entry));
        }
        assert_eq!(decide("User:stranger"), AclMatch::NoMatchingAcl);
    }
}
