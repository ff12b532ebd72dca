//! Invariant 48: a read or write is authorized exactly if the ACLs at the node's metadata offset allow it.
//! This model evaluates the committed ACLs one by one.

use ottla_metadata::Image;
use ottla_protocol::metadata_records::AccessControlEntryRecord as Entry;

use super::hold;
use crate::cluster::principals::Operation;

/// A principal and its host.
pub type Who<'a> = (&'a str, &'a str);

/// Returns true if the ACLs allow the operation.
fn may(image: &Image, topic: &str, (principal, host): Who<'_>, operation: Operation, everyone: bool) -> bool {
    let is_about = |entry: &&Entry| {
        let name = entry.resource_name.as_str();
        let fits =
            if entry.pattern_type == 4 { topic.starts_with(name) } else { name == topic || name == "*" };
        entry.resource_type == 2 && fits
    };
    let about: Vec<&Entry> = image.acls.values().map(|entry| &**entry).filter(is_about).collect();
    let is_his = |entry: &&&Entry| {
        ["User:*", principal].contains(&entry.principal.as_str())
            && ["*", host].contains(&entry.host.as_str())
            && [2, operation as i8].contains(&entry.operation)
    };
    let his: Vec<&&Entry> = about.iter().filter(is_his).collect();
    let is_denied = his.iter().any(|entry| entry.permission_type == 2);
    let is_allowed = if about.is_empty() { everyone } else { !his.is_empty() };
    is_allowed && !is_denied
}

/// Checks a node's decision against `image`, the committed metadata at the node's offset.
pub fn lets(image: &Image, topic: &str, who: Who<'_>, operation: Operation, everyone: bool, is_let: bool) {
    let may = may(image, topic, who, operation, everyone);
    let entries: Vec<_> = image.acls.values().collect();
    hold!(48, may == is_let, "{who:?} {operation:?}: expected allowed={may}, got {is_let}; {entries:?}");
}
