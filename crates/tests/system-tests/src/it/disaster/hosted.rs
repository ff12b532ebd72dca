//! The move from a hosted service: an Apache Kafka source that is reached only as a client, with each kind of authentication.

use std::fs;

use anyhow::Result;

use super::security::{AUTHORIZER, STORE_PASSWORD, add_listener};
use super::{ensure_values, write, write_topic};
use crate::certificates::certificates;
use crate::cluster::rig::wait_for;
use crate::disaster::drill::{self, MIRROR, at};
use crate::disaster::lab::{Lab, Software};
use crate::disaster::workload::{PROBES, Workload};
use crate::issuer;
use crate::kdc::{self, Kdc};
use crate::machine::Need;
use crate::server::System;
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Python, Need::Go, Need::Jdk, Need::Maven, Need::Kerberos];

const TOPIC: &str = "orders";
const ALLOWED_LOCATIONS: &str = "ottla.mirror.allowed.locations";

/// How a source authenticates its clients.
#[derive(Default)]
struct Authentication<'a> {
    protocol: &'a str,
    settings: &'a [(&'a str, &'a str)],
    /// The client's properties, without the protocol.
    properties: String,
    /// The file or URL that the destination's brokers must open.
    location: Option<String>,
    /// For the nodes and the commands.
    jvm_option: String,
}

pub fn run(tally: &mut Tally, _: System) {
    tally.check("a source with mTLS is backed up, mirrored and promoted", mutual_tls);
    tally.check("a source with OAUTHBEARER is backed up, mirrored and promoted", oauth);
    tally.check("a source with Kerberos is backed up, mirrored and promoted", kerberos);
    tally.check("a promotion stops Apache Kafka's busy producers with ACLs, and loses nothing", || {
        Lab::new("disaster-hosted/busy")?.run(busy)
    });
}

fn mutual_tls() -> Result<()> {
    let mut lab = Lab::new("disaster-hosted/mtls")?;
    certificates(&lab.dir)?;
    let key = fs::read_to_string(lab.dir.join("client.key"))?;
    lab.secrets = key.lines().skip(5).take(1).chain([STORE_PASSWORD]).map(str::to_owned).collect();
    let [keys, trusted] = ["server.p12", "trust.jks"].map(|name| lab.dir.join(name).display().to_string());
    let settings = &[
        ("ssl.client.auth", "required"),
        ("ssl.keystore.location", &keys),
        ("ssl.keystore.password", STORE_PASSWORD),
        ("ssl.truststore.location", &trusted),
        ("ssl.truststore.password", STORE_PASSWORD),
    ];
    // The paths are relative, so the brokers cannot open them.
    let properties = format!(
        "ssl.keystore.type=PEM\nssl.keystore.location=client-store.pem\n\
         ssl.truststore.location=trust.jks\nssl.truststore.password={STORE_PASSWORD}\n"
    );
    Authentication { protocol: "SSL", settings, properties, ..Default::default() }.test(lab)
}

fn oauth() -> Result<()> {
    const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
    const SECRET: &str = "issuer-secret";
    let mut lab = Lab::new("disaster-hosted/oauth")?;
    lab.secrets = vec![SECRET.to_owned()];
    let port = issuer::serve(&lab.dir)?.0;
    let [keys, tokens] = ["keys", "token"].map(|path| format!("http://localhost:{port}/{path}"));
    let module = format!("{PACKAGE}.OAuthBearerLoginModule required");
    let validator = format!("{PACKAGE}.OAuthBearerValidatorCallbackHandler");
    Authentication {
        protocol: "SASL_PLAINTEXT",
        settings: &[
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("listener.name.secure.oauthbearer.sasl.jaas.config", &format!("{module};")),
            ("listener.name.secure.oauthbearer.sasl.server.callback.handler.class", &validator),
            ("sasl.oauthbearer.jwks.endpoint.url", &keys),
            ("sasl.oauthbearer.expected.audience", "kafka"),
        ],
        properties: format!(
            "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={tokens}\n\
             sasl.login.callback.handler.class={PACKAGE}.OAuthBearerLoginCallbackHandler\n\
             sasl.jaas.config={module} clientId=\"judge\" clientSecret=\"{SECRET}\";\n"
        ),
        jvm_option: format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={keys},{tokens}"),
        location: Some(tokens),
    }
    .test(lab)
}

fn kerberos() -> Result<()> {
    let (kdc, user) = (Kdc::start("disaster-hosted/kdc")?, format!("mirror@{}", kdc::REALM));
    [kdc::NODE, &user].iter().try_for_each(|principal| kdc.add(principal, ""))?;
    let settings = kdc.node_settings(&["SECURE"]);
    Authentication {
        protocol: "SASL_PLAINTEXT",
        settings: &Vec::from_iter(settings.iter().map(|(key, value)| (key.as_str(), value.as_str()))),
        properties: format!("sasl.kerberos.service.name=kafka\nsasl.jaas.config={}\n", kdc.jaas(&user)),
        location: Some(kdc.keytab(&user).display().to_string()),
        jvm_option: kdc.jvm_option(),
    }
    .test(Lab::new("disaster-hosted/kerberos")?)
}

impl Authentication<'_> {
    fn test(&self, mut lab: Lab) -> Result<()> {
        lab.environment.push(("KAFKA_OPTS", self.jvm_option.clone()));
        let properties = format!("security.protocol={}\n{}", self.protocol, self.properties);
        fs::write(lab.dir.join("source.properties"), properties)?;
        lab.run(|lab| self.copy(lab))
    }

    fn copy(&self, lab: &Lab) -> Result<()> {
        let mut source = lab.format("source", Software::Apache, 1, self.settings)?;
        let address = add_listener(&mut source, self.protocol)?;
        source.environment.push(("JAVA_TOOL_OPTIONS", self.jvm_option.clone()));
        source.start_and_wait()?;
        write_topic(&source, TOPIC, &[], &["one"])?;
        lab.succeeds(&format!("backup run -b {address} --command-config source.properties --to URL --once"))?;

        let mut destination = lab.format("destination", Software::Ottla, 1, &[])?;
        destination.environment.clone_from(&lab.environment);
        destination.start_and_wait()?;
        let mirror = format!("{MIRROR} {}", at(&destination));
        lab.succeeds(&format!(
            "mirror create {mirror} --source {address} --source-config source.properties"
        ))?;
        if let Some(location) = &self.location {
            wait_for("the broker to refuse the location", || {
                lab.fails(&format!("mirror status {mirror} --wait 1"), ALLOWED_LOCATIONS)
            })?;
            destination.configure(1, &[(ALLOWED_LOCATIONS, location)])?;
        }
        destination.kill(1)?;
        destination.start_and_wait()?;
        drill::wait_for_mirror(lab, &destination)?;
        write(&source, TOPIC, &["two"])?;
        lab.succeeds(&format!("mirror promote {mirror} --source-config source.properties --yes"))?;
        write(&destination, TOPIC, &["three"])?;
        ensure_values(&destination, TOPIC, &["one", "two", "three"])?;

        lab.succeeds(&format!("restore --from URL {} --rename {TOPIC}=restored --yes", at(&destination)))?;
        ensure_values(&destination, "restored", &["one"])
    }
}

fn busy(lab: &Lab) -> Result<()> {
    let settings = [AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")];
    let mut source = lab.format("source", Software::Apache, 1, &settings)?;
    source.start_and_wait()?;
    lab.succeeds(&format!(
        "kafka-acls {} --add --allow-principal User:* --operation All --topic *",
        at(&source)
    ))?;
    let mut destination = lab.format("destination", Software::Ottla, 1, &settings)?;
    destination.start_and_wait()?;
    let workload = Workload::begin(lab, &source)?;
    drill::create_mirror(lab, &source, &destination)?;
    drill::wait_for_mirror(lab, &destination)?;
    let released = drill::promote(lab, &source, &destination, workload)?;
    drill::continue_on(lab, &destination, &released)?;
    lab.succeeds(&format!("mirror unfence {MIRROR} {} --yes", at(&destination)))?;
    wait_for("the source to accept records", || write(&source, PROBES, &["unfenced"]))
}
