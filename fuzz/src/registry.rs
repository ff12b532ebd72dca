//! Fuzzes the schema registry with a series of requests and of records that another registry wrote.

use ottla_registry::{Access, Authorizer, Operation, Registry, Request};
use ottla_schemas::Compatibility;

use crate::NOW_MS;
use crate::schemas::parts;

/// Allows everything, or nothing.
struct Allows(bool);

impl Authorizer for Allows {
    fn allows(&self, _: Operation, _: Option<&str>) -> bool {
        self.0
    }
}

/// Each part of the input is a request (`METHOD TARGET`, then a line with the body) or a record of `_schemas`
/// (a key that starts with `{`, then a line with the value unless it is a tombstone). Only an allowed write
/// produces records.
pub fn registry(input: &[u8]) {
    let (mut registry, mut offset) = (Registry::new(Compatibility::Backward), 0);
    let mut apply = |registry: &mut Registry, key: &[u8], value: Option<&[u8]>| {
        registry.apply(offset, NOW_MS, key, value);
        offset += 1;
    };
    for part in parts(input) {
        let mut lines = part.splitn(2, |byte| *byte == b'\n');
        let (head, body) = (lines.next().unwrap_or_default(), lines.next());
        if head.starts_with(b"{") {
            apply(&mut registry, head, body);
            continue;
        }
        let head = String::from_utf8_lossy(head);
        let (method, target) = head.split_once(' ').unwrap_or(("GET", &head));
        let request = match Request::parse(method, target, Some("application/json"), body.unwrap_or_default())
        {
            Ok(request) => request,
            Err(response) => {
                assert!((400..500).contains(&response.status), "{response:?}");
                continue;
            }
        };
        assert!(
            registry.decide(&request, &Allows(false), NOW_MS).records.is_empty(),
            "a denied request wrote"
        );
        let decision = registry.decide(&request, &Allows(true), NOW_MS);
        assert!(decision.records.is_empty() || request.access() == Access::Write, "a read wrote");
        for record in &decision.records {
            apply(&mut registry, &record.key, record.value.as_deref());
        }
    }
    let _ = registry.counts();
    for id in registry.ids_of("s") {
        let _ = registry.schema("s", id);
    }
}
