//! Compares the JVM options of a running Apache Kafka node with the environment in which Ottla would start.

use std::collections::BTreeSet;

use ottla_security::jvm::JvmOptions;

use super::Findings;

/// The prefixes of the system properties that decide whom a node trusts and how it authenticates.
const SECURITY: [&str; 7] = [
    "java.security.auth.login.config",
    "java.security.krb5.",
    "javax.net.ssl.",
    "oauth.",
    "org.apache.kafka.sasl.oauthbearer.",
    "policy.expandProperties",
    "sun.security.krb5.principal",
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

/// Reports the options of the `running` JVM that a node would lose if it started with the options `here`, and, if all of
/// the former are known, those that it would gain. `jaas` is the text of the JAAS file, which may refer to any property.
pub(super) fn check(
    findings: &mut Findings,
    running: &JvmOptions,
    is_complete: bool,
    here: &JvmOptions,
    jaas: &str,
) {
    for option in running.iter() {
        // Values may be passwords.
        let shown = option.split('=').next().unwrap_or(option);
        if let Some((_, effect)) = LOST.iter().find(|(prefix, _)| option.starts_with(prefix)) {
            findings.warn(format_args!("the JVM option {shown} has no effect on Ottla: {effect}"));
        }
    }
    let (running, here) = (running.properties(), here.properties());
    let matters = |name: &&str| {
        SECURITY.iter().any(|prefix| name.starts_with(prefix)) || jaas.contains(&format!("${{{name}}}"))
    };
    let names: BTreeSet<&str> = running.names().chain(here.names().filter(|_| is_complete)).collect();
    for name in names.into_iter().filter(matters).filter(|name| running.get(name) != here.get(name)) {
        findings.block(format_args!(
            "the JVM option -D{name} differs between the running node and this check, so Ottla would not authenticate as the \
             node does\n        next: give KAFKA_OPTS the node's options, both for this check and for the start"
        ));
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn lines(running: &str, here: &str) -> Vec<String> {
        let arguments: Vec<String> = running.split(' ').map(str::to_owned).collect();
        let running = JvmOptions::of_process(&arguments, &|_| None, Path::new(""));
        let here =
            JvmOptions::of_scripts(&|name| (name == "KAFKA_OPTS").then(|| here.to_owned()), Path::new(""));
        let mut findings = Findings::default();
        check(&mut findings, &running, true, &here, "password=\"${pw}\"");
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
        assert!(lines("-Xmx1G", "-Doauth.check.issuer=false")[0].starts_with("error"));
        assert!(lines("-Dpw=a", "-Dpw=b")[0].starts_with("error") && lines("-Dp=a", "-Dp=b").is_empty());
        let secret = lines("-Djavax.net.ssl.trustStorePassword=hunter2", "");
        assert!(secret[0].contains("trustStorePassword") && !secret[0].contains("hunter2"), "{secret:?}");
        assert!(lines("-javaagent:jmx.jar=7071:rules.yml", "")[0].starts_with("warning"));
    }
}
