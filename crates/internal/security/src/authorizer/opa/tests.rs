//! Tests of the attempts, the cache and the JSON documents.

use ottla_protocol::ApiKey;
use serde_json::{Value, json};

use super::*;
use crate::authorizer::{Authorizer, test_access};
use crate::{Principal, SuperUsers};

use Operation::*;

fn info(user: &str) -> RequestInfo {
    let mut info = RequestInfo::new(Principal::user(user), ApiKey::Metadata, 12);
    (info.host, info.listener_name, info.security_protocol) = ("10.0.0.1".into(), "EXT".into(), "SSL");
    info
}

fn uncached(user: &str) -> Arc<Decisions> {
    Decisions::new(info(user), Arc::new(DecisionCache::new(0, 0)), 0)
}

/// An access whose ACLs and defaults would allow everything.
fn open(user: &str) -> Access {
    let authorizer = Authorizer {
        super_users: SuperUsers::parse("User:admin").unwrap(),
        allows_without_entries: true,
        audit: Box::new(|_| ()),
        on_denial: None,
        audit_allowed: None,
    };
    Access { authorizer: Arc::new(authorizer), ..test_access(user, &[(3, "*", 2, "*")]) }
}

fn missing<T>(decisions: &Arc<Decisions>, check: impl FnOnce(&Access) -> T) -> Vec<Query> {
    match decisions.attempt(&open("ann"), check).unwrap() {
        Attempt::Complete(_) => Vec::new(),
        Attempt::Missing(queries) => queries,
    }
}

/// Repeats `check` until it is complete. Returns its result and the number of rounds of queries.
fn settle<T>(policy: impl Fn(&Query) -> bool, check: impl Fn(&Access) -> T) -> (T, usize) {
    let (decisions, mut rounds) = (uncached("ann"), 0);
    loop {
        match decisions.attempt(&open("ann"), &check).unwrap() {
            Attempt::Complete(result) => return (result, rounds),
            Attempt::Missing(queries) => queries.iter().for_each(|it| decisions.add(it, policy(it))),
        }
        rounds += 1;
    }
}

fn may_read(access: &Access, topic: &str) -> bool {
    access.authorize(Read, Resource::Topic(topic))
}

#[test]
fn nothing_is_allowed_without_a_decision_whatever_the_acls_say() {
    let access = uncached("ann").access(&open("ann"));
    let topic = Resource::Topic("t");
    assert!(!may_read(&access, "t") && !access.authorize_silently(Read, topic));
    assert!(!access.rule(Read, topic).allows() && !access.authorize_any_topic(Write));
    assert_eq!(access.operations(topic), 0);
}

#[test]
fn super_users_need_no_decision() {
    let all = |access: &Access| {
        may_read(access, "t")
            && access.authorize_any_topic(Write)
            && access.operations(Resource::Cluster) != 0
    };
    assert!(matches!(uncached("admin").attempt(&open("admin"), all), Ok(Attempt::Complete(true))));
}

#[test]
fn a_guess_does_not_outlive_its_attempt() {
    let Ok(Attempt::Complete(kept)) = uncached("ann").attempt(&open("ann"), Access::clone) else { panic!() };
    assert!(!Decisions::has_missed(&kept));
    assert!(!may_read(&kept, "t") && Decisions::has_missed(&kept));
}

#[test]
fn checks_that_stop_early_need_few_rounds() {
    let names: Vec<String> = (0..1000).map(|n| n.to_string()).collect();
    assert_eq!(settle(|_| true, |access| names.iter().all(|name| may_read(access, name))), (true, 1));
    let first = |access: &Access| names.iter().position(|name| may_read(access, name));
    assert_eq!(settle(|query| query.name == "900", first), (Some(900), 3));
    let either = |access: &Access| access.authorize(Create, Resource::Cluster) || may_read(access, "t");
    assert_eq!(settle(|_| false, either), (false, 2));
}

#[test]
fn one_operation_implies_no_other() {
    let (bits, _) =
        settle(|query| query.operation == Write, |access| access.operations(Resource::Topic("t")));
    assert_eq!(bits, 1 << Write as i32);
}

#[test]
fn the_decisions_and_the_queries_of_a_request_are_bounded() {
    let long = "g".repeat(32_000);
    let many = |access: &Access| (0..300).all(|n| may_read(access, &format!("{long}{n}")));
    let first = missing(&uncached("ann"), many);
    assert!((200..300).contains(&first.len()), "{}", first.len());
    assert_eq!(settle(|_| true, many), (true, 2));

    let decisions = uncached("ann");
    lock(&decisions.state).known.extend((1..MAX_DECISIONS).map(|n| (digest(&[&n.to_be_bytes()]), true)));
    assert_eq!(missing(&decisions, |access| may_read(access, "a")).len(), 1);
    let two = decisions.attempt(&open("ann"), |access| may_read(access, "a") && may_read(access, "b"));
    assert_eq!(two.unwrap_err(), TooManyDecisions);

    let decisions = uncached("ann");
    let ends =
        (0..=MAX_ATTEMPTS).position(|_| decisions.attempt(&open("ann"), |it| may_read(it, "t")).is_err());
    assert_eq!(ends, Some(MAX_ATTEMPTS as usize));
}

#[test]
fn a_cached_decision_is_for_one_principal_host_listener_and_action_until_it_expires() {
    let cache = Arc::new(DecisionCache::new(10, 1_000));
    let at = |info: RequestInfo, now_ms| Decisions::new(info, cache.clone(), now_ms);
    let is_cached = |decisions: Arc<Decisions>| missing(&decisions, |it| may_read(it, "t")).is_empty();
    let queries = missing(&at(info("ann"), 0), |it| may_read(it, "t"));
    cache.insert(&queries[0], true, 0);
    assert!(is_cached(at(RequestInfo { client_id: "other".into(), ..info("ann") }, 999)));
    assert!(!is_cached(at(info("ann"), 1_000)));
    assert!(!is_cached(at(info("bob"), 0)));
    assert!(!is_cached(at(RequestInfo { host: "10.0.0.2".into(), ..info("ann") }, 0)));
    assert!(!is_cached(at(RequestInfo { listener_name: "INT".into(), ..info("ann") }, 0)));
    for (operation, on) in [(Write, Resource::Topic("t")), (Read, Resource::Group("t"))] {
        assert_eq!(missing(&at(info("ann"), 0), |it| it.authorize(operation, on)).len(), 1);
    }
    // A request keeps the decision that it has used.
    let request = at(info("ann"), 0);
    assert!(may_read(&request.access(&open("ann")), "t"));
    cache.insert(&queries[0], false, 1);
    assert!(may_read(&request.access(&open("ann")), "t"));
    assert!(!may_read(&at(info("ann"), 1).access(&open("ann")), "t"));
}

#[test]
fn the_cache_evicts_the_oldest_decision() {
    let queries = missing(&uncached("ann"), |it| ["a", "b", "c"].map(|topic| may_read(it, topic)));
    for (capacity, lifetime_ms, kept) in
        [(2, 10, [None, Some(true), Some(true)]), (0, 10, [None; 3]), (2, 0, [None; 3])]
    {
        let cache = DecisionCache::new(capacity, lifetime_ms);
        queries.iter().for_each(|query| cache.insert(query, true, 0));
        assert_eq!([0, 1, 2].map(|at| cache.get(&queries[at], 0)), kept);
        cache.insert(&queries[0], true, 10);
        assert!(cache.size() <= 1, "expired decisions are dropped");
    }
}

#[test]
fn the_input_is_that_of_the_plug_in() {
    let mut request = info("CN=ann");
    (request.client_id, request.correlation_id) = ("a\"b".into(), 5);
    (request.connection_id, request.software) = ("c".into(), ("java".into(), "4.3.1".into()));
    let queries = missing(&uncached("ann"), |access| {
        let id = Resource::TransactionalId("id");
        (may_read(access, "t"), access.authorize_any_topic(Write), access.authorize_silently(Describe, id))
    });
    let inputs: Vec<Value> =
        queries.iter().map(|it| serde_json::from_str(&it.body(&request)).unwrap()).collect();
    let action = |kind: &str, name: &str, pattern: &str, operation: &str, count: i32, logs_denial: bool| {
        json!({
            "resourcePattern": { "resourceType": kind, "name": name, "patternType": pattern, "unknown": false },
            "operation": operation, "resourceReferenceCount": count, "logIfAllowed": true, "logIfDenied": logs_denial,
        })
    };
    let context = json!({
        "clientAddress": "/10.0.0.1",
        "clientInformation": { "softwareName": "java", "softwareVersion": "4.3.1" },
        "connectionId": "c",
        "header": {
            "name": { "clientId": "a\"b", "correlationId": 5, "requestApiKey": 3, "requestApiVersion": 12 },
            "headerVersion": 2,
        },
        "listenerName": "EXT",
        "principal": { "principalType": "User", "name": "CN=ann" },
        "securityProtocol": "SSL",
    });
    let expected = [
        action("TOPIC", "t", "LITERAL", "READ", 1, true),
        action("TOPIC", "", "PREFIXED", "WRITE", 0, true),
        action("TRANSACTIONAL_ID", "id", "LITERAL", "DESCRIBE", 1, false),
    ];
    assert_eq!(
        inputs,
        expected.map(|action| json!({ "input": { "requestContext": context, "action": action } }))
    );
}

#[test]
fn only_a_successful_response_with_the_result_true_allows() {
    assert_eq!(Verdict::of(200, r#"{"decision_id":"1","result":true}"#), Verdict::Decided(true));
    for denial in [r#"{"result":false}"#, "{}"] {
        assert_eq!(Verdict::of(200, denial), Verdict::Decided(false));
    }
    let unusable =
        ["", "true", "[]", r#"{"result":"true"}"#, r#"{"result":1}"#, r#"{"result":{"allow":true}}"#];
    for (status, body) in unusable.map(|body| (200, body)).into_iter().chain([(500, r#"{"result":true}"#)]) {
        assert!(matches!(Verdict::of(status, body), Verdict::Unusable(_)), "{body}");
    }
    for body in ["<html>", r#"{"result":true"#, &"[".repeat(10_000)] {
        assert!(matches!(Verdict::of(200, body), Verdict::Failed(_)), "{body}");
    }
}
