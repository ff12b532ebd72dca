//! The Produce authorization cache holds only allowed decisions, and is invalidated when the ACLs change.

use super::*;

const TRANSACTIONAL: u8 = 0x10;

struct Producer {
    access: Access,
    permits: ProduceAuthorizationCache,
}

impl Producer {
    fn with(entries: &[(i8, &str, i8, &str)]) -> Producer {
        Producer { access: access("alice", entries), permits: ProduceAuthorizationCache::default() }
    }

    /// Authorizes a request as a broker does, and returns which path decided it.
    fn sends(&mut self, version: i16, request: &ProduceRequest) -> &'static str {
        let body = encoded(request, version).unwrap();
        if self.permits.allows(&self.access.acls, version, &body) {
            return "remembered";
        }
        let topics: Arc<dyn Topics> = Arc::new(Two);
        let listener = Listener::Broker;
        let context =
            RequestContext { api: ApiKey::Produce, version, body: &body, listener, topics: &topics };
        if !matches!(authorize(context, &self.access).unwrap(), AuthorizationResult::Allowed) {
            return "denied";
        }
        self.permits.remember(context, &self.access);
        "decided"
    }

    fn twice(&mut self, version: i16, request: &ProduceRequest) -> [&'static str; 2] {
        [(); 2].map(|()| self.sends(version, request))
    }
}

fn by_id(id: u128) -> ProduceRequest {
    let mut request = produce(1, &[""], 0);
    request.topic_data[0].topic_id = Uuid::from_u128(id);
    request
}

#[test]
fn cache_is_per_topic_and_invalidated_by_acl_changes() {
    let mut alice = Producer::with(&[(ALLOW, "alice", WRITE, "t")]);
    assert_eq!(alice.twice(9, &produce(1, &["t"], 0)), ["decided", "remembered"]);
    assert_eq!(alice.twice(9, &produce(1, &["t", "u"], 0)), ["denied"; 2]);
    assert_eq!(alice.twice(13, &by_id(1)), ["decided", "remembered"]);
    assert_eq!(alice.twice(13, &by_id(2)), ["denied"; 2]);
    assert_eq!(
        alice.twice(13, &by_id(3)),
        ["denied"; 2],
        "it may be a topic of somebody else by the time it is written to"
    );
    alice.access = access("alice", &[(ALLOW, "alice", WRITE, "u")]);
    assert_eq!(alice.twice(9, &produce(1, &["t"], 0)), ["denied"; 2]);
    assert_eq!(alice.twice(9, &produce(1, &["u"], 0)), ["decided", "remembered"]);
    assert_eq!(alice.twice(9, &produce(1, &["t"], 0)), ["denied"; 2], "the old ones do not come back");
}

#[test]
fn cached_topic_does_not_authorize_a_transactional_id() {
    let mut alice = Producer::with(&[(ALLOW, "alice", WRITE, "t"), (ALLOW, "alice", WRITE, "id:mine")]);
    let under = |id: Option<&str>, attributes| ProduceRequest {
        transactional_id: id.map(str::to_owned),
        ..produce(-1, &["t"], attributes)
    };
    assert_eq!(alice.twice(9, &under(Some("other"), 0)), ["decided", "remembered"]);
    for id in [Some("other"), None] {
        assert_eq!(alice.twice(9, &under(id, TRANSACTIONAL)), ["denied"; 2]);
    }
    assert_eq!(alice.twice(9, &under(Some("mine"), TRANSACTIONAL)), ["decided", "remembered"]);
    assert_eq!(alice.twice(9, &under(Some("other"), TRANSACTIONAL)), ["denied"; 2]);
}

#[test]
fn cache_is_bounded_and_disabled_by_allow_logging() {
    let mut alice = Producer::with(&[(ALLOW, "alice", WRITE, "*")]);
    let mut to = |name: &str| alice.twice(9, &produce(1, &[name], 0))[1];
    assert_eq!(to(&"x".repeat(250)), "decided");
    assert_eq!((0..100).filter(|at| to(&format!("t{at}")) == "remembered").count(), 16);
    let mut alice = Producer::with(&[(ALLOW, "alice", WRITE, "*")]);
    Arc::get_mut(&mut alice.access.authorizer).unwrap().audit_allowed = Some(Box::new(|_| ()));
    assert_eq!(alice.twice(9, &produce(1, &["t"], 0)), ["decided"; 2]);
}
