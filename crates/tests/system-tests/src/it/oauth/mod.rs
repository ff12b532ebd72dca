//! OAUTHBEARER with Strimzi's handlers, with signed assertions, and between controllers.

mod nodes;
mod strimzi;

use std::time::Duration;

use anyhow::{Result, ensure};

use super::no_panic;
use crate::machine::Need;
use crate::server::{Server, System};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven];

/// Generous, because a JVM is slow on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);
const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const STRIMZI_LOGIN: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";

pub fn run(tally: &mut Tally, _: System) {
    let ended = strimzi::run(tally);
    tally.note("Strimzi's handlers: the broker keeps running, with no token in its log", ended);
    let ended = nodes::run(tally);
    tally.note("tokens between nodes: they keep running, with no token in their logs", ended);
}

/// The options with which Strimzi's login handler fetches a token from the test issuer.
fn strimzi_credentials(endpoint: &str) -> String {
    format!(
        "oauth.token.endpoint.uri=\"{endpoint}\" oauth.client.id=\"judge\" oauth.client.secret=\"issuer-secret\""
    )
}

fn ensure_clean(server: &mut Server) -> Result<()> {
    ensure!(server.alive(), "a node exited");
    let log = server.log();
    ensure!(!log.contains("eyJ") && !log.contains("issuer-secret"), "a token or a secret is in the log");
    no_panic(&log)
}
