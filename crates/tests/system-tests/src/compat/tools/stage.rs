//! The kinds of nodes that tools are tested on. Each kind is started once for all scripts that need it.

use anyhow::{Result, bail};

use crate::peers;
use crate::server::{PLAIN, SCRAM, Site, System};

/// The nodes of a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// No authentication or authorization.
    Plain,
    /// Nodes and tools of Apache Kafka 4.4, where members stay in their groups without a heartbeat.
    Groups,
    /// StandardAuthorizer and delegation tokens. `{s}` requires SASL, and clients of `{b}` and `{c}` are
    /// super users.
    Secured,
}

/// The PLAIN users. Each has `NAME.properties` in the working directory, and the first is a super user.
pub const USERS: [&str; 4] = ["admin", "alice", "bob", "nobody"];

/// Longer than any script.
const SESSION_MS: &str = "1800000";

impl Stage {
    pub const ALL: [Stage; 3] = [Stage::Plain, Stage::Groups, Stage::Secured];

    pub fn name(self) -> &'static str {
        match self {
            Stage::Plain => "plain",
            Stage::Groups => "groups",
            Stage::Secured => "secured",
        }
    }

    pub fn parse(name: &str) -> Result<Stage> {
        match Stage::ALL.into_iter().find(|stage| stage.name() == name) {
            Some(stage) => Ok(stage),
            None => bail!("'{name}' is no kind of nodes"),
        }
    }

    /// Selects this stage's reference release until the guard is dropped.
    pub fn release(self) -> Option<peers::ReleaseOverride> {
        (self == Stage::Groups).then(|| peers::ReleaseOverride::of("4.4.0"))
    }

    /// Adds this stage's settings to a site. `login` is the SASL port.
    pub fn configure(self, site: Site, node: System, login: u16) -> Site {
        match self {
            Stage::Plain => site,
            Stage::Groups => for_groups(site, node),
            Stage::Secured => secured(site, login),
        }
    }
}

/// Makes assignments immediate, so that epochs do not depend on timing.
fn for_groups(mut site: Site, node: System) -> Site {
    for kind in ["consumer", "share", "streams"] {
        site = site
            .with(&format!("group.{kind}.session.timeout.ms"), SESSION_MS)
            .with(&format!("group.{kind}.max.session.timeout.ms"), SESSION_MS)
            .with(&format!("group.{kind}.assignment.interval.ms"), "0")
            .with(&format!("group.{kind}.assignor.offload.enable"), "false");
    }
    if node == System::Apache {
        // The only way for `--topology` to show one.
        let plugin = "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin";
        site = site.with("group.streams.topology.description.plugin.class", plugin);
    }
    site.with("group.streams.initial.rebalance.delay.ms", "0")
}

fn secured(site: Site, login: u16) -> Site {
    let listeners = format!(
        "PLAINTEXT://localhost:{},LOGIN://localhost:{login},CONTROLLER://localhost:{}",
        site.port, site.controller_port
    );
    let users = USERS.map(|user| format!("user_{user}=\"{user}-secret\"")).join(" ");
    site.with("listeners", listeners)
        .with(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        )
        .with("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256")
        .with("listener.name.login.plain.sasl.jaas.config", format!("{PLAIN} {users};"))
        .with("listener.name.login.scram-sha-256.sasl.jaas.config", format!("{SCRAM};"))
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:admin;User:ANONYMOUS")
        .with("delegation.token.secret.key", "the judge's secret")
}

/// The client's properties of one of [`USERS`].
pub fn login(user: &str) -> String {
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"{user}\" password=\"{user}-secret\";\n"
    )
}
