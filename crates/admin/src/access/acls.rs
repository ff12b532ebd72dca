//! Works out the ACLs that protect copies as their originals are protected.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::acl::{Entry, Operation, Pattern, Permission, Resource, ResourcePattern};

/// The names of the originals, by the names of their copies.
pub type Originals = BTreeMap<String, String>;

/// An ACL, with the protocol's codes.
// Exhaustive: these are the fields of the protocol.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of CreateAcls")]
pub struct Acl {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

impl Acl {
    /// Joins a resource and one of its entries.
    pub fn new(resource: &ResourcePattern, entry: Entry) -> Acl {
        Acl {
            resource_type: resource.resource.code(),
            resource_name: resource.name.clone(),
            pattern_type: resource.pattern.code(),
            principal: entry.principal,
            host: entry.host,
            operation: entry.operation.code(),
            permission_type: entry.permission.code(),
        }
    }

    pub fn binding(&self) -> (ResourcePattern, Entry) {
        let resource = ResourcePattern {
            resource: self.resource(),
            name: self.resource_name.clone(),
            pattern: Pattern::of(self.pattern_type),
        };
        let entry = Entry {
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: Operation::of(self.operation),
            permission: Permission::of(self.permission_type),
        };
        (resource, entry)
    }

    /// Returns the type of its resource.
    pub fn resource(&self) -> Resource {
        Resource::of(self.resource_type)
    }

    /// Returns whether it denies something.
    pub fn is_denial(&self) -> bool {
        Permission::of(self.permission_type) == Permission::Deny
    }

    /// Returns whether its resource is a prefix.
    pub fn is_prefixed(&self) -> bool {
        Pattern::of(self.pattern_type) == Pattern::Prefixed
    }

    /// Returns whether one of the names begins with its resource's name.
    pub(crate) fn covers_any(&self, names: &BTreeSet<String>) -> bool {
        names
            .range(self.resource_name.clone()..)
            .next()
            .is_some_and(|name| name.starts_with(&self.resource_name))
    }

    fn is_about(&self, operation: Operation) -> bool {
        [operation, Operation::All].contains(&Operation::of(self.operation))
    }

    fn covers(&self, principal: &str) -> bool {
        self.principal == principal || self.principal == "User:*"
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ResourcePattern { resource, name, pattern }, entry) = self.binding();
        let Entry { principal, host, operation, permission } = entry;
        write!(f, "{permission} {operation} for {principal} from {host} on {resource} {name} ({pattern})")
    }
}

/// Finds the ACLs that apply to a topic.
#[derive(Debug, Default)]
pub struct TopicAcls<'a>(BTreeMap<(bool, &'a str), Vec<&'a Acl>>);

impl<'a> TopicAcls<'a> {
    /// Indexes those of `acls` that are about topics.
    pub fn new(acls: impl IntoIterator<Item = &'a Acl>) -> TopicAcls<'a> {
        let mut index = TopicAcls::default();
        for acl in acls.into_iter().filter(|acl| acl.resource() == Resource::Topic) {
            index.0.entry((acl.is_prefixed(), &acl.resource_name)).or_default().push(acl);
        }
        index
    }

    /// Returns the ACLs of the topic itself, of its prefixes and of the wildcard.
    pub fn of(&self, topic: &str) -> Vec<&'a Acl> {
        let prefixes = (1..=topic.len()).filter_map(|end| Some((true, topic.get(..end)?)));
        let keys = prefixes.chain([(false, topic), (false, "*")]);
        keys.filter_map(|key| self.0.get(&key)).flatten().copied().collect()
    }

    /// Returns the ACLs that give each copy what applies to its original, unless the same one applies to it among `existing`. A
    /// prefix or a wildcard would also change other topics, so it becomes an ACL of the copy alone.
    pub fn for_copies(&self, copies: &Originals, existing: &TopicAcls<'_>) -> BTreeSet<Acl> {
        let mut acls = BTreeSet::new();
        for (copy, original) in copies {
            let existing: BTreeSet<&Acl> = existing.of(copy).into_iter().collect();
            for acl in self.of(original).into_iter().filter(|acl| !existing.contains(acl)) {
                acls.insert(Acl {
                    resource_name: copy.clone(),
                    pattern_type: Pattern::Literal.code(),
                    ..acl.clone()
                });
            }
        }
        acls
    }

    /// Names the principals that the `destination`'s ACLs let read a copy, although these ACLs do not let them read its original.
    /// One with ALTER on the cluster does not count, because it can change the ACLs.
    pub fn other_readers(&self, copies: &Originals, destination: &BTreeSet<Acl>) -> BTreeSet<String> {
        let is_admin = |acl: &&Acl| {
            acl.resource() == Resource::Cluster && !acl.is_denial() && acl.is_about(Operation::Alter)
        };
        let admins: Vec<&Acl> = destination.iter().filter(is_admin).collect();
        let (own, mut readers) = (TopicAcls::new(destination), BTreeSet::new());
        for (copy, original) in copies {
            let [own, source] = [own.of(copy), self.of(original)].map(|acls| -> Vec<&Acl> {
                acls.into_iter().filter(|acl| acl.is_about(Operation::Read)).collect()
            });
            for Acl { principal, .. } in own.iter().filter(|acl| !acl.is_denial()) {
                // The copy gets the original's denials.
                let is_decided = |acl: &&Acl| acl.covers(principal);
                let mut denials = own.iter().filter(|acl| acl.is_denial() && acl.host == "*");
                if !(source.iter().any(is_decided)
                    || denials.any(is_decided)
                    || admins.iter().any(is_decided))
                {
                    readers.insert(format!("{principal} ({copy})"));
                }
            }
        }
        readers
    }
}

/// Returns the ACLs that the copies need in a cluster that has `others` topics too. A copy of the whole source passes those: it also gets
/// the ACLs of groups and transactional IDs, and the prefixes that cover none of the others.
pub fn wanted_acls(
    source: &BTreeSet<Acl>,
    copies: &Originals,
    others: Option<&BTreeSet<String>>,
) -> BTreeSet<Acl> {
    let stays = |acl: &&Acl| match (others, acl.resource()) {
        (Some(_), Resource::Group | Resource::TransactionalId) => true,
        (Some(others), Resource::Topic) => acl.is_prefixed() && !acl.covers_any(others),
        _ => false,
    };
    let mut wanted: BTreeSet<Acl> = source.iter().filter(stays).cloned().collect();
    let of_copies = TopicAcls::new(source).for_copies(copies, &TopicAcls::new(&wanted));
    wanted.extend(of_copies);
    wanted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(resource: Resource, name: &str, pattern: Pattern, principal: &str) -> Acl {
        let (principal, host) = (principal.to_owned(), "*".to_owned());
        let entry = Entry { principal, host, operation: Operation::All, permission: Permission::Allow };
        Acl::new(&ResourcePattern { resource, name: name.to_owned(), pattern }, entry)
    }

    fn copies() -> Originals {
        [("copy".to_owned(), "orders".to_owned())].into()
    }

    #[test]
    fn a_copy_gets_the_acls_of_its_original_and_no_other_topic_does() {
        let source = [
            acl(Resource::Topic, "orders", Pattern::Literal, "own"),
            acl(Resource::Topic, "or", Pattern::Prefixed, "prefix"),
            acl(Resource::Topic, "*", Pattern::Literal, "still there"),
            acl(Resource::Topic, "payroll", Pattern::Literal, "other topic"),
            acl(Resource::Group, "orders", Pattern::Literal, "group"),
        ];
        let expected =
            ["own", "prefix"].map(|principal| acl(Resource::Topic, "copy", Pattern::Literal, principal));
        assert_eq!(
            TopicAcls::new(&source).for_copies(&copies(), &TopicAcls::new([&source[2]])),
            expected.into()
        );
    }

    #[test]
    fn no_acl_reaches_the_destination_itself_or_its_own_topics() {
        let source = [
            acl(Resource::Topic, "shop.", Pattern::Prefixed, "team"),
            acl(Resource::Topic, "s", Pattern::Prefixed, "wide"),
            acl(Resource::Topic, "*", Pattern::Literal, "all"),
            acl(Resource::Group, "g", Pattern::Literal, "team"),
            acl(Resource::Cluster, "kafka-cluster", Pattern::Literal, "admin"),
        ];
        let copies = [("shop.a".to_owned(), "shop.a".to_owned())].into();
        let of_copy = |principal| acl(Resource::Topic, "shop.a", Pattern::Literal, principal);
        let whole = wanted_acls(&source.clone().into(), &copies, Some(&["secret".to_owned()].into()));
        assert_eq!(whole, [source[0].clone(), source[3].clone(), of_copy("wide"), of_copy("all")].into());
        assert_eq!(wanted_acls(&source.into(), &copies, None), ["team", "wide", "all"].map(of_copy).into());
    }

    #[test]
    fn a_reader_of_the_copy_alone_is_named_unless_it_administers_the_cluster() {
        let source = [acl(Resource::Topic, "or", Pattern::Prefixed, "both")];
        let destination = [
            acl(Resource::Topic, "*", Pattern::Literal, "both"),
            acl(Resource::Topic, "co", Pattern::Prefixed, "analyst"),
            acl(Resource::Topic, "*", Pattern::Literal, "admin"),
            acl(Resource::Cluster, "kafka-cluster", Pattern::Literal, "admin"),
            acl(Resource::Topic, "other", Pattern::Literal, "elsewhere"),
        ];
        assert!(
            TopicAcls::new(&source)
                .other_readers(&copies(), &destination.into())
                .iter()
                .eq(["analyst (copy)"])
        );
    }
}
