//! Tests of the `StandardAuthorizer` rules.

use std::sync::Mutex;

use super::*;

const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Builds ACLs from (permission, principal, operation, resource). A trailing `~` makes a prefixed pattern.
/// The resource is a topic unless it starts with `group:`, `cluster:` or `id:` (a transactional ID).
fn acls(lines: &[(i8, &str, i8, &str)]) -> Acls {
    let entries: Vec<AccessControlEntryRecord> = lines
        .iter()
        .map(|(permission_type, principal, operation, name)| {
            let (resource_type, name) = match name.split_once(':') {
                Some(("group", group)) => (3, group),
                Some(("cluster", cluster)) => (4, cluster),
                Some(("id", id)) => (5, id),
                _ => (2, *name),
            };
            let prefix = name.strip_suffix('~');
            AccessControlEntryRecord {
                resource_type,
                resource_name: prefix.unwrap_or(name).to_owned(),
                pattern_type: if prefix.is_some() { 4 } else { 3 },
                principal: format!("User:{principal}"),
                host: "*".to_owned(),
                operation: *operation,
                permission_type: *permission_type,
                ..Default::default()
            }
        })
        .collect();
    Acls::new(entries.iter())
}

/// Returns the authorization context of `user` under these ACLs.
pub(crate) fn access_by(user: &str, lines: &[(i8, &str, i8, &str)]) -> Access {
    access(user, acls(lines))
}

fn access(user: &str, acls: Acls) -> Access {
    let authorizer = Authorizer {
        super_users: SuperUsers::parse("User:admin").unwrap(),
        allows_without_entries: false,
        on_denial: None,
        audit_allowed: None,
        audit: Box::new(|_| ()),
    };
    Access {
        keeps_http_state: false,
        authorizer: Arc::new(authorizer),
        acls: Arc::new(acls),
        principal: Principal::user(user),
        host: "10.0.0.1".into(),
        client_id: String::new(),
        api: ApiKey::Metadata,
    }
}

fn may(user: &str, lines: &[(i8, &str, i8, &str)], operation: Operation, topic: &str) -> bool {
    access(user, acls(lines)).authorize(operation, Resource::Topic(topic))
}

#[test]
fn entries_by_name_prefix_and_star() {
    use Operation::*;
    let some =
        [(ALLOW, "a", 3, "t"), (ALLOW, "a", 4, "logs-~"), (ALLOW, "*", 3, "*"), (DENY, "b", 2, "secret~")];
    assert!(may("a", &some, Read, "t") && may("x", &some, Read, "anything"));
    assert!(
        may("a", &some, Write, "logs-1")
            && !may("a", &some, Write, "logs")
            && !may("x", &some, Write, "logs-1")
    );
    assert!(!may("b", &some, Read, "secret-1") && may("a", &some, Read, "secret-1"));
    assert!(may("admin", &[(DENY, "admin", 2, "*")], Delete, "t"), "super users may everything");
    assert!(!may("A", &[(ALLOW, "a", 2, "t")], Read, "t"));
}

#[test]
fn implied_operations() {
    use Operation::*;
    for by in [3, 4, 6, 7] {
        assert!(may("a", &[(ALLOW, "a", by, "t")], Describe, "t"));
    }
    assert!(!may("a", &[(ALLOW, "a", 5, "t")], Describe, "t"), "not by CREATE");
    assert!(may("a", &[(ALLOW, "a", 11, "t")], DescribeConfigs, "t"));
    let denied = [(ALLOW, "a", 2, "t"), (DENY, "a", 3, "t")];
    assert!(may("a", &denied, Describe, "t") && !may("a", &denied, Read, "t"), "a denial implies nothing");
}

#[test]
fn allow_everyone_if_no_acl_found() {
    let mut access = access("a", acls(&[(ALLOW, "b", 3, "t")]));
    let logs = |access: &Access, topic| access.authorize(Operation::Read, Resource::Topic(topic));
    assert!(!logs(&access, "other") && !logs(&access, "t"));
    Arc::get_mut(&mut access.authorizer).unwrap().allows_without_entries = true;
    assert!(logs(&access, "other"));
    assert!(!logs(&access, "t"), "the topic has an ACL");
}

#[test]
fn a_host_is_an_address() {
    let mut entry = AccessControlEntryRecord { host: "10.0.0.1".to_owned(), ..Default::default() };
    (entry.resource_type, entry.pattern_type, entry.operation, entry.permission_type) = (4, 3, 7, ALLOW);
    (entry.resource_name, entry.principal) = ("kafka-cluster".to_owned(), "User:a".to_owned());
    let mut access = access("a", Acls::new([&entry].into_iter()));
    assert!(
        access.authorize(Operation::Alter, Resource::Cluster)
            && access.authorize(Operation::Describe, Resource::Cluster)
    );
    access.host = "10.0.0.2".into();
    assert!(!access.authorize(Operation::Alter, Resource::Cluster));
}

#[test]
fn a_host_is_a_block_of_addresses() {
    let entry = |host: &str, permission_type| AccessControlEntryRecord {
        resource_type: 2,
        resource_name: "t".to_owned(),
        pattern_type: 3,
        principal: "User:a".to_owned(),
        host: host.to_owned(),
        operation: Operation::Read as i8,
        permission_type,
        ..Default::default()
    };
    let entries = [entry("10.0.0.0/8", ALLOW), entry("10.0.9.0/24", DENY), entry("2001:db8::/32", ALLOW)];
    let mut access = access("a", Acls::new(entries.iter()));
    for (host, may) in [
        ("10.0.0.1", true),
        ("10.0.9.1", false),
        ("11.0.0.1", false),
        ("2001:db8:0:0:0:0:0:7", true),
        ("2001:db9:0:0:0:0:0:7", false),
    ] {
        access.host = host.into();
        assert_eq!(access.authorize(Operation::Read, Resource::Topic("t")), may, "{host}");
        assert_eq!(access.authorize_any_topic(Operation::Read), may, "{host}");
    }
}

#[test]
fn authorization_by_resource_type() {
    let some =
        |lines: &[(i8, &str, i8, &str)]| access("a", acls(lines)).authorize_any_topic(Operation::Write);
    assert!(some(&[(ALLOW, "a", 4, "t")]) && some(&[(ALLOW, "*", 2, "x~")]));
    assert!(!some(&[(ALLOW, "a", 3, "t"), (ALLOW, "b", 4, "t")]));
    assert!(!some(&[(ALLOW, "a", 4, "t"), (DENY, "a", 4, "t")]));
    assert!(!some(&[(ALLOW, "a", 4, "t-1"), (DENY, "a", 4, "t~")]));
    assert!(!some(&[(ALLOW, "a", 4, "t"), (DENY, "a", 2, "*")]));
    assert!(some(&[(ALLOW, "a", 4, "t-1"), (ALLOW, "a", 4, "u"), (DENY, "a", 4, "t~")]));
}

#[test]
fn operations_are_bits() {
    let admin = access("admin", Acls::default());
    assert_eq!(admin.operations(Resource::Topic("t")), 3576);
    assert_eq!(admin.operations(Resource::Group("g")), 3400);
    assert_eq!(admin.operations(Resource::Cluster), 8096);
    assert_eq!(access("a", acls(&[(ALLOW, "a", 3, "t")])).operations(Resource::Topic("t")), 1 << 3 | 1 << 8);
}

#[test]
fn allowed_operations_are_logged_if_enabled() {
    let logged = Arc::new(Mutex::new(Vec::new()));
    let mut access = access_by("alice", &[(ALLOW, "alice", 3, "t")]);
    let hears = logged.clone();
    Arc::get_mut(&mut access.authorizer).unwrap().audit_allowed =
        Some(Box::new(move |line| hears.lock().unwrap().push(line.to_string())));
    assert!(access.authorize(Operation::Read, Resource::Topic("t")));
    assert!(!access.authorize(Operation::Write, Resource::Topic("t")));
    assert_ne!(access.operations(Resource::Topic("t")), 0, "which is nothing that she does");
    let logged = logged.lock().unwrap();
    let begins = "Principal = User:alice is Allowed operation = READ from host = 10.0.0.1 on resource = Topic:LITERAL:t for";
    assert!(logged.len() == 1 && logged[0].starts_with(begins), "{logged:?}");
}

#[test]
fn denials_are_logged_unless_silent() {
    let logged = Arc::new(Mutex::new(Vec::new()));
    let mut access = access("alice", Acls::default());
    let hears = logged.clone();
    Arc::get_mut(&mut access.authorizer).unwrap().audit =
        Box::new(move |line| hears.lock().unwrap().push(line.to_string()));
    assert!(!access.authorize_silently(Operation::Create, Resource::Topic("t2")));
    assert!(!access.authorize(Operation::Create, Resource::Topic("t2")));
    assert_eq!(
        *logged.lock().unwrap(),
        [
            "Principal = User:alice is Denied operation = CREATE from host = 10.0.0.1 on resource = Topic:LITERAL:t2 for request = Metadata with resourceRefCount = 1 based on rule DefaultDeny"
        ]
    );
}

#[test]
fn only_super_users_are_authorized_until_the_acls_are_loaded() {
    let is_authorized = |user: &str, acls: Acls| {
        let mut access = access(user, acls);
        Arc::get_mut(&mut access.authorizer).unwrap().allows_without_entries = true;
        [
            access.authorize(Operation::ClusterAction, Resource::Cluster),
            access.authorize_any_topic(Operation::Write),
            access.operations(Resource::Topic("t")) != 0,
        ]
    };
    assert_eq!(is_authorized("guest", Acls::unknown()), [false; 3]);
    assert_eq!(is_authorized("admin", Acls::unknown()), [true; 3]);
    assert_eq!(is_authorized("guest", Acls::default()), [true; 3]);
}

#[test]
fn changing_an_index_gives_the_decisions_of_a_rebuilt_one_and_leaves_its_clones_alone() {
    let entry = |number: usize| AccessControlEntryRecord {
        resource_type: 2,
        resource_name: ["t", "t1", "*", "u"][number % 4].to_owned(),
        pattern_type: [3, 4, 3][number % 3],
        principal: ["User:alice", "User:bob", "User:*", "User:carol", "User:dave"][number % 5].to_owned(),
        host: "*".to_owned(),
        operation: Operation::Read as i8,
        permission_type: if number.is_multiple_of(7) { DENY } else { ALLOW },
        id: uuid::Uuid::from_u128(number as u128),
    };
    let decisions = |acls: &Acls| -> Vec<String> {
        let decide =
            |(user, topic)| match acls.decide(user, "10.0.0.1", Operation::Read, Resource::Topic(topic)) {
                acls::AclMatch::Entry(entry) => entry.permission_type.to_string(),
                other => format!("{other:?}"),
            };
        ["User:alice", "User:bob", "User:eve"]
            .into_iter()
            .flat_map(|user| ["t", "t1", "t12", "u", "v"].map(|topic| (user, topic)))
            .map(decide)
            .collect()
    };
    let (mut index, mut present) = (Acls::default(), Vec::new());
    for step in 0..600 {
        let (changed, before) = (entry(step * step % 11 * 9), (index.clone(), decisions(&index)));
        match present.iter().position(|known| *known == changed) {
            Some(at) => index.remove(&present.remove(at)),
            None => {
                index.insert(&changed);
                present.push(changed);
            }
        }
        assert_eq!(decisions(&index), decisions(&Acls::new(present.iter())), "step {step}");
        assert_eq!(decisions(&before.0), before.1, "step {step}");
    }
}
