//! Compares the command line of a running Apache Kafka node with the environment in which Ottla would start.

use ottla_security::jvm::SystemProperties;

use super::Findings;

/// The prefixes of the system properties that decide whom a node trusts and how it authenticates.
const SECURITY: [&str; 5] = [
    "java.security.auth.login.config",
    "java.security.krb5.",
    "javax.net.ssl.",
    "oauth.",
    "org.apache.kafka.sasl.oauthbearer.",
];

/// The prefixes of the options whose effect ends with the JVM, each with that effect.
const LOST: [(&str, &str); 5] = [
    ("-javaagent:", "the agent does not run; Ottla serves Prometheus metrics on its operations port"),
    (
        "-Dcom.sun.management.jmxremote.port",
        "there is no JMX; Ottla serves Prometheus metrics on its operations port",
    ),
    (
        "-Djava.security.properties",
        "the file is not read; restrict TLS with ssl.enabled.protocols and ssl.cipher.suites",
    ),
    ("-Djdk.tls.", "restrict TLS with ssl.enabled.protocols and ssl.cipher.suites"),
    ("-Djava.security.manager", "restrict the process with the operating system, as the systemd unit does"),
];

/// Reports the `options` of the running JVM that a node would lose if it started with the properties `here`.
pub(super) fn check(findings: &mut Findings, options: &[String], here: &SystemProperties) {
    for (at, option) in options.iter().enumerate() {
        // Values may be passwords.
        let shown = option.split('=').next().unwrap_or(option);
        if let Some((_, effect)) = LOST.iter().find(|(prefix, _)| option.starts_with(prefix)) {
            findings.warn(format_args!("the JVM option {shown} has no effect on Ottla: {effect}"));
        }
        let Some(name) = shown.strip_prefix("-D") else { continue };
        let value = option.split_once('=').map_or("", |(_, value)| value);
        let is_overridden = options[at + 1..].iter().any(|later| later.split('=').next() == Some(shown));
        if SECURITY.iter().any(|prefix| name.starts_with(prefix))
            && !is_overridden
            && here.get(name) != Some(value)
        {
            findings.block(format_args!(
                "the running node has the JVM option {shown}, which is missing or different here, so Ottla would not \
                 authenticate as the node does\n        next: export the node's KAFKA_OPTS, both for this check and for the start"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(running: &str, here: &str) -> Vec<String> {
        let options: Vec<String> = running.split(' ').map(str::to_owned).collect();
        let mut findings = Findings::default();
        check(
            &mut findings,
            &options,
            &SystemProperties::read(&|name| (name == "KAFKA_OPTS").then(|| here.to_owned())),
        );
        findings.lines(false)
    }

    #[test]
    fn security_options_of_the_running_node_must_be_set_here() {
        let jaas = "-Djava.security.auth.login.config=/etc/a.conf";
        assert!(lines(&format!("-Xmx1G -Dlog4j.debug {jaas}"), jaas).is_empty());
        assert!(lines(&format!("{jaas}.old {jaas}"), jaas).is_empty());
        for here in ["", "-Djava.security.auth.login.config=/etc/b.conf"] {
            assert!(lines(jaas, here)[0].starts_with("error"), "{here}");
        }
        let secret = lines("-Djavax.net.ssl.trustStorePassword=hunter2", "");
        assert!(secret[0].contains("trustStorePassword") && !secret[0].contains("hunter2"), "{secret:?}");
        assert!(lines("-javaagent:jmx.jar=7071:rules.yml", "")[0].starts_with("warning"));
    }
}
