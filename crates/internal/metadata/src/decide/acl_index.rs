//! The controller's index of ACLs by resource name and principal. With it, the cost of CreateAcls and DeleteAcls does not grow
//! with the number of unrelated ACLs.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::image::{Acl, Image, SharedMap};

/// The ACLs of an [`Image`], sorted by resource name and principal. It is cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct AclIndex(SharedMap<Key, ()>);

#[derive(Debug, Clone)]
struct Key(Arc<Acl>);

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        (binding(&self.0), self.0.id).cmp(&(binding(&other.0), other.0.id))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key {}

/// Returns everything but the ACL's id (Kafka's `AclBinding`), in the order of the index.
fn binding(acl: &Acl) -> (&str, &str, &str, [i8; 4]) {
    let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
    (&acl.resource_name, &acl.principal, &acl.host, codes)
}

impl AclIndex {
    pub(crate) fn of(image: &Image) -> AclIndex {
        AclIndex(image.acls.values().map(|acl| (Key(acl.clone()), ())).collect())
    }

    pub(crate) fn insert(&mut self, acl: Arc<Acl>) {
        self.0.insert(Key(acl), ());
    }

    pub(crate) fn remove(&mut self, acl: Arc<Acl>) {
        self.0.remove(&Key(acl));
    }

    /// Returns whether an ACL exists that differs from `acl` in nothing but its id.
    pub(super) fn contains_binding(&self, acl: &Acl) -> bool {
        let first = Key(Arc::new(Acl { id: uuid::Uuid::nil(), ..acl.clone() }));
        self.0.iter_from(&first).next().is_some_and(|(key, ())| binding(&key.0) == binding(acl))
    }

    /// Returns the ACLs with this resource name and, if one is given, this principal.
    pub(super) fn of_resource<'a>(
        &'a self,
        name: &'a str,
        principal: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Acl> {
        let first = Acl {
            resource_name: name.to_owned(),
            principal: principal.unwrap_or_default().to_owned(),
            ..Acl::default()
        };
        let acls = self.0.iter_from(&Key(Arc::new(first))).map(|(key, ())| &*key.0);
        acls.take_while(move |acl| {
            acl.resource_name == name && principal.is_none_or(|principal| acl.principal == principal)
        })
    }
}
