//! An Ottla broker with the listener that Strimzi's operator generates, under an Apache Kafka controller that has Strimzi's
//! principal builder. The Java client has Strimzi's login handler.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{LIMIT, MODULE, STRIMZI_LOGIN, ensure_clean, strimzi_credentials};
use crate::programs::{Java, Program, expect_failure, until};
use crate::server::{Server, Site, System, free_ports};
use crate::tally::Tally;
use crate::{issuer, peers, process};

const JAAS: &str = "listener.name.external-9094.oauthbearer.sasl.jaas.config";

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    let kafka = peers::install()?;
    let strimzi = Java::with(peers::strimzi_oauth_jars()?, "oauth", "PrintingBuilder")?;
    let java = |class: &str| {
        let class_path = format!("{}:{}", kafka.class_path(), strimzi.class_path());
        let mut java = peers::quick_java(&kafka, &["-Xmx512m"], &class_path);
        java.arg(class);
        java
    };
    let (mut site, mut voter) =
        (Site::fresh("it-oauth-strimzi")?, Site::fresh("it-oauth-strimzi-controller")?);
    let (dir, issuer) = (site.dir.clone(), format!("http://localhost:{}", issuer::serve(&site.dir)?.0));
    let [plain, external, quorum] = free_ports()?;
    (site.port, site.controller_port, voter.controller_port) = (plain, quorum, quorum);

    let voter = voter
        .with("process.roles", "controller")
        .with("listeners", format!("CONTROLLER://localhost:{quorum}"));
    // The storage tool does not have the builder on its class path.
    voter.format(System::Apache)?;
    let voter = voter.with("principal.builder.class", "PrintingBuilder");
    voter.write_properties()?;
    let mut controller = java("kafka.Kafka");
    controller.arg(voter.properties());
    let controller = Program::start(&voter.dir, "controller", controller)?;

    let options = format!(
        "{MODULE} unsecuredLoginStringClaim_sub=\"thePrincipalName\" oauth.client.id=\"kafka\" oauth.valid.issuer.uri=\"judge\" \
         oauth.check.audience=\"true\" oauth.jwks.endpoint.uri=\"{issuer}/keys\" oauth.jwks.refresh.seconds=\"60\" \
         oauth.jwks.expiry.seconds=\"600\" oauth.username.claim=\"preferred_username\" oauth.fallback.username.claim=\"sub\" \
         oauth.fallback.username.prefix=\"client-\" oauth.groups.claim=\"$.realm.groups\" oauth.connect.timeout.seconds=\"30\" \
         oauth.read.timeout.seconds=\"30\" oauth.http.retries=\"2\" oauth.http.retry.pause.millis=\"300\" \
         oauth.include.accept.header=\"false\" oauth.config.id=\"EXTERNAL-9094\""
    );
    let site = site
        .with("process.roles", "broker")
        .with("node.id", "2")
        .with("initial.broker.registration.timeout.ms", "180000")
        .with("listeners", format!("PLAINTEXT://localhost:{plain},EXTERNAL-9094://localhost:{external}"))
        .with(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTERNAL-9094:SASL_PLAINTEXT",
        )
        .with("principal.builder.class", "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder")
        .with("listener.name.external-9094.sasl.enabled.mechanisms", "OAUTHBEARER")
        .with(
            "listener.name.external-9094.oauthbearer.sasl.server.callback.handler.class",
            "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
        )
        .with(JAAS, format!("{options};"));
    let mut broker = Server::start(System::Ottla, &site)?;

    // Adds the arguments of a client that fetches its token from `path`.
    let connect = |mut topics: Command, path: &str| -> Result<Command> {
        let file = dir.join("client.properties");
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.login.callback.handler.class={STRIMZI_LOGIN}\n\
             sasl.jaas.config={MODULE} {};\n",
            strimzi_credentials(&format!("{issuer}{path}"))
        );
        fs::write(&file, text)?;
        topics.args(["--bootstrap-server", &format!("localhost:{external}"), "--command-config"]).arg(file);
        Ok(topics)
    };
    tally.check("Strimzi's Java client authenticates, and its principal is forwarded in Strimzi's bytes", || {
        let mut create = connect(java(peers::class("kafka-topics")?), "/token/keycloak")?;
        process::checked(create.args(["--create", "--topic", "of-java"]), LIMIT)?;
        until("the controller has printed the principal", LIMIT, || Ok(controller.output().contains("same=")))?;
        let expected = "forwarded client-alice groups=[dev] scopes=[orders] lifetime=300000 issuer=judge parts=3 same=true";
        ensure!(controller.output().contains(expected), "{}", controller.output());
        Ok(())
    });
    let list = |path: &str| -> Result<Command> {
        let mut list = connect(System::Ottla.program("kafka-topics")?, path)?;
        list.arg("--list");
        Ok(list)
    };
    tally.check("Ottla's tools use Strimzi's options, and its variables override them", || {
        process::checked(&mut list("/token/keycloak")?, LIMIT)?;
        let endpoint = format!("{issuer}/token/keycloak");
        process::checked(list("/none")?.env("OAUTH_TOKEN_ENDPOINT_URI", endpoint), LIMIT).map(drop)
    });
    tally.check("tokens of a wrong type, audience or time are rejected", || {
        for (path, reason) in
            [("/token", "is not Bearer"), ("/token/foreign", "(aud)"), ("/token/expired", "(exp)")]
        {
            expect_failure(&mut list(path)?, &["invalid_token"])?;
            until(reason, LIMIT, || Ok(broker.log().contains(reason)))?;
        }
        Ok(())
    });
    ensure_clean(&mut broker)?;
    broker.kill()?;
    tally.check("an unknown or unsupported option stops the start", || {
        let start = || -> Result<Command> {
            let mut start = System::Ottla.server(&[])?;
            start.arg(site.properties()).current_dir(&dir);
            Ok(start)
        };
        let check = ("OAUTH_CUSTOM_CLAIM_CHECK", "@.org == 'acme'");
        expect_failure(start()?.envs([check]), &["oauth.custom.claim.check", "would be accepted"])?;
        site.clone().with(JAAS, format!("{options} oauth.required.role=\"a\";")).write_properties()?;
        expect_failure(&mut start()?, &["oauth.required.role", "would be lost"])
    });
    Ok(())
}
