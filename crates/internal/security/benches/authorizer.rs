//! Benchmarks one authorization decision among many ACLs: `cargo bench -p ottla-security`.

// A benchmark panics on the first error.
#![allow(missing_docs)]

use std::sync::Arc;

use divan::{Bencher, black_box};
use ottla_protocol::ApiKey;
use ottla_protocol::metadata_records::AccessControlEntryRecord;
use ottla_security::authorizer::{Access, Acls, Authorizer, Operation, Resource};
use ottla_security::{Principal, SuperUsers};

fn main() {
    divan::main();
}

/// Builds ACLs for 100 users with an equal number of topics each. Half of the ACLs are prefixed.
fn access(entries: usize) -> Access {
    let entry = |at: usize| AccessControlEntryRecord {
        resource_type: 2,
        resource_name: format!(
            "team-{:03}-topic-{}",
            at / 100,
            if at.is_multiple_of(2) { "" } else { "one" }
        ),
        pattern_type: if at.is_multiple_of(2) { 4 } else { 3 },
        principal: format!("User:user-{}", at % 100),
        host: "*".into(),
        operation: Operation::Write as i8,
        permission_type: 3,
        ..Default::default()
    };
    let entries: Vec<_> = (0..entries).map(entry).collect();
    let authorizer = Authorizer {
        super_users: SuperUsers::parse("User:admin").expect("a principal"),
        allows_without_entries: false,
        on_denial: None,
        audit_allowed: None,
        audit: Box::new(|_| ()),
    };
    Access {
        keeps_http_state: false,
        authorizer: Arc::new(authorizer),
        acls: Arc::new(Acls::new(entries.iter())),
        principal: Principal::user("user-42"),
        host: "10.0.0.7".into(),
        client_id: String::new(),
        api: ApiKey::Produce,
    }
}

#[divan::bench(args = [10, 1_000, 10_000])]
fn write_to_a_topic(bencher: Bencher<'_, '_>, entries: usize) {
    let access = access(entries);
    bencher.bench(|| access.authorize(Operation::Write, Resource::Topic(black_box("team-000-topic-one"))));
}
