//! Three nodes that authenticate each other with short-lived tokens, each of which fetches them in another way.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::{LIMIT, MODULE, STRIMZI_LOGIN, ensure_clean, strimzi_credentials};
use crate::issuer::{self, BRIEF_SECONDS, Key};
use crate::programs::{expect_failure, until};
use crate::server::{Server, Site, System, free_ports};
use crate::tally::Tally;
use crate::{frame, process};

const KAFKA: &str = "org.apache.kafka.common.security.oauthbearer";

/// The ways to fetch a token.
#[derive(Clone, Copy, Debug)]
enum Grant {
    /// KIP-1139.
    JwtBearer,
    /// KIP-1258.
    ClientAssertion,
    Strimzi,
}

impl Grant {
    /// Returns a client's settings. The first two need a prefix on a node.
    fn settings(self, endpoint: &str, key: &Path) -> Vec<(&'static str, String)> {
        const HANDLER: &str = "sasl.login.callback.handler.class";
        let retriever = match self {
            Grant::JwtBearer => "JwtBearerJwtRetriever",
            Grant::ClientAssertion => "DefaultJwtRetriever",
            Grant::Strimzi => {
                let jaas = format!("{MODULE} {};", strimzi_credentials(endpoint));
                return vec![(HANDLER, STRIMZI_LOGIN.to_owned()), ("sasl.jaas.config", jaas)];
            }
        };
        vec![
            (HANDLER, format!("{KAFKA}.OAuthBearerLoginCallbackHandler")),
            ("sasl.jaas.config", format!("{MODULE};")),
            ("sasl.oauthbearer.token.endpoint.url", endpoint.to_owned()),
            ("sasl.oauthbearer.jwt.retriever.class", format!("{KAFKA}.{retriever}")),
            ("sasl.oauthbearer.assertion.private.key.file", key.display().to_string()),
            ("sasl.oauthbearer.assertion.claim.iss", "judge".to_owned()),
            ("sasl.oauthbearer.assertion.claim.sub", "alice".to_owned()),
            ("sasl.oauthbearer.assertion.claim.aud", "issuer".to_owned()),
        ]
    }
}

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    let dir = process::scratch("oauth-issuer")?;
    let issuer = format!("http://localhost:{}", issuer::serve(&dir)?.0);
    let key = dir.join(issuer::ASSERTION_KEY);
    Key::new(key.clone())?;
    let ports = free_ports::<9>()?;
    let voters: Vec<String> =
        (0..3).map(|at| format!("{}@localhost:{}", at + 1, ports[at * 3 + 1])).collect();
    let mut sites = Vec::new();
    for (at, grant) in [Grant::JwtBearer, Grant::ClientAssertion, Grant::Strimzi].into_iter().enumerate() {
        let mut site = Site::fresh(&format!("it-oauth-nodes-{}", at + 1))?;
        [site.port, site.controller_port] = [ports[at * 3], ports[at * 3 + 1]];
        site = site
            .with_listeners(&[("NODES", "SASL_PLAINTEXT", ports[at * 3 + 2])])
            .with(
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,NODES:SASL_PLAINTEXT",
            )
            .with("node.id", (at + 1).to_string())
            .with("controller.quorum.voters", voters.join(","))
            .with("inter.broker.listener.name", "NODES")
            .with("default.replication.factor", "3")
            .with("min.insync.replicas", "3")
            .with("sasl.enabled.mechanisms", "OAUTHBEARER")
            .with("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER")
            .with("sasl.mechanism.controller.protocol", "OAUTHBEARER")
            .with("sasl.oauthbearer.jwks.endpoint.url", format!("{issuer}/keys"))
            .with("sasl.oauthbearer.expected.audience", "kafka")
            .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("super.users", "User:alice");
        let settings = grant.settings(&format!("{issuer}/token/brief"), &key);
        for (name, value) in &settings[..2] {
            for listener in ["controller", "nodes"] {
                site = site.with(&format!("listener.name.{listener}.oauthbearer.{name}"), value);
            }
        }
        sites.push(settings[2..].iter().fold(site, |site, (name, value)| site.with(name, value)));
    }
    // No node is ready before two are running.
    let mut servers = thread::scope(|scope| {
        let starts: Vec<_> = sites
            .iter()
            .map(|site| scope.spawn(|| Server::start_within(System::Ottla, site, LIMIT)))
            .collect();
        let started =
            starts.into_iter().map(|it| it.join().unwrap_or_else(|_| anyhow::bail!("a start panicked")));
        started.collect::<Result<Vec<Server>>>()
    })?;
    for site in &sites {
        until("every broker is known", LIMIT, || Ok(frame::brokers(site.port, LIMIT)? == 3))?;
    }

    let endpoint = format!("{issuer}/token");
    let tool = |whose: System, name: &str, node: usize, grant: Grant| -> Result<Command> {
        let lines =
            grant.settings(&endpoint, &key).into_iter().map(|(name, value)| format!("{name}={value}\n"));
        let (file, lines) = (dir.join("client.properties"), lines.collect::<String>());
        fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n{lines}"))?;
        let mut tool = whose.program(name)?;
        tool.args(["--bootstrap-server", &format!("localhost:{}", ports[node * 3 + 2]), "--command-config"]);
        // Kafka's Java client uses only the URLs and files on its allow lists.
        let allowed = "-Dorg.apache.kafka.sasl.oauthbearer.allowed";
        tool.arg(file)
            .env("JAVA_TOOL_OPTIONS", format!("{allowed}.urls={endpoint} {allowed}.files={}", key.display()));
        Ok(tool)
    };
    // Each node auto-creates a topic as its own principal, and each write needs all three replicas.
    let write_through_each_node = |round: &str| {
        (0..3).try_for_each(|node| {
            let mut write = tool(System::Ottla, "kafka-console-producer", node, Grant::JwtBearer)?;
            write.args(["--topic", &format!("{round}-{node}"), "--command-property", "acks=all"]);
            write.args(["--request-timeout-ms", "60000", "--message-send-max-retries", "1000"]);
            let sent = process::fed(&mut write, "one\n", LIMIT)?;
            ensure!(sent.status.success() && !sent.stderr.contains("ERROR"), "node {node}:{}", sent.tail());
            Ok(())
        })
    };
    tally.check("controllers and brokers authenticate each other with tokens", || {
        write_through_each_node("first")
    });
    for grant in [Grant::JwtBearer, Grant::ClientAssertion] {
        tally.check(
            &format!("{grant:?}: Java's and Ottla's tools fetch a token with a signed assertion"),
            || {
                for whose in [System::Apache, System::Ottla] {
                    process::checked(tool(whose, "kafka-topics", 0, grant)?.arg("--list"), LIMIT)?;
                }
                Ok(())
            },
        );
    }
    tally.check("a node with an unusable assertion key does not start", || {
        let mut site = sites[0].clone();
        site.dir.clone_from(&dir);
        let site = site.with("sasl.oauthbearer.assertion.algorithm", "ES256");
        site.format(System::Ottla)?;
        expect_failure(
            System::Ottla.server(&[])?.arg(site.properties()).current_dir(&dir),
            &["not a key for ES256"],
        )
    });
    tally.check("the nodes go on after their first tokens have expired", || {
        thread::sleep(Duration::from_secs(BRIEF_SECONDS));
        write_through_each_node("second")
    });
    servers.iter_mut().try_for_each(ensure_clean)
}
