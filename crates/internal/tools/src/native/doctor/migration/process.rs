//! Compares what a running node has outside its file with what Ottla would have if it started here: overrides, JVM
//! options and environment variables. Their values may be secrets, so only names are reported.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::Path;

use ottla_cli::runtime::elsewhere;
use ottla_config::providers::{ProviderEnvironment, Providers, references};
use ottla_config::{NodeConfig, Properties};
use ottla_security::jvm::JvmOptions;
use ottla_security::tls::check_revocation_properties;

use super::{Findings, jvm};
use crate::server_stop::Server;

type Variables = BTreeMap<String, String>;

fn variables(all: impl IntoIterator<Item = (OsString, OsString)>) -> Variables {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    all.into_iter().map(|(name, value)| (text(name), text(value))).collect()
}

/// Blocks while the file alone would give a key another value than the running node has.
pub(super) fn check_overrides(findings: &mut Findings, file: &Properties, overrides: &[(String, String)]) {
    let last: BTreeMap<&str, &str> = overrides.iter().map(|(key, value)| (&**key, value.trim())).collect();
    let differing = last.into_iter().filter(|(key, value)| file.get(key).map(str::trim) != Some(*value));
    let keys: Vec<&str> = differing.map(|(key, _)| key).collect();
    if !keys.is_empty() {
        findings.block(format_args!(
            "the running node has --override options that are missing or different in the file, so a start with the file \
             would lose them: {}\n        next: write their values into the file, and run this check again; the node needs no restart",
            keys.join(", ")
        ));
    }
}

/// Checks the JVM options and the environment. `written` has the values of the file, the overrides and the dynamic
/// settings, with their references to config providers.
pub(super) fn check(
    findings: &mut Findings,
    running: Option<&Server>,
    config: &NodeConfig,
    written: &[&str],
) {
    let here = variables(std::env::vars_os());
    let read = |server: &Server| {
        let all = server.environment().inspect_err(|error| {
            findings.warn(format_args!(
                "cannot read the environment of {server}: {error}; its variables, and the JVM options in them, were not \
                 compared\n        next: run this check as the node's user, or compare them yourself"
            ));
        });
        all.ok().map(variables)
    };
    let there = running.and_then(read);
    check_variables(findings, there.as_ref(), &here, &referenced_variables(config, written), written);
    let own = JvmOptions::of_scripts(&|name| here.get(name).cloned(), Path::new(""));
    report_unreadable(findings, &own);
    let Some(server) = running else {
        return findings.warn(
            "found no running node with this file, so its --override options, JVM options and environment variables were not \
             compared: also run this check before you stop the node",
        );
    };
    let options = server.jvm_options(&|name| there.as_ref()?.get(name).cloned());
    report_unreadable(findings, &options);
    // An unreadable JAAS file is reported where it is needed.
    let jaas = elsewhere::jaas_file().and_then(|path| std::fs::read(path).ok()).unwrap_or_default();
    let is_complete = there.is_some() && options.unreadable().next().is_none();
    jvm::check(findings, &options, is_complete, &own, &String::from_utf8_lossy(&jaas));
    if let Err(error) = check_revocation_properties(&options.properties(), config.checks_revocation()) {
        findings.block(format_args!("the running node: {error}"));
    }
}

fn report_unreadable(findings: &mut Findings, options: &JvmOptions) {
    for (path, error) in options.unreadable() {
        findings.warn(format_args!("the JVM options in {} were not checked: {error}", path.display()));
    }
}

/// Records the variables that config providers read.
#[derive(Default)]
struct Lookups(RefCell<BTreeSet<String>>);

impl ProviderEnvironment for Lookups {
    fn read(&self, _: &str) -> io::Result<Vec<u8>> {
        Ok(Vec::new())
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.0.borrow_mut().insert(name.to_owned());
        None
    }
}

/// Returns the variables that `values` refer to, whatever the name of their provider is.
fn referenced_variables(config: &NodeConfig, values: &[&str]) -> BTreeSet<String> {
    let providers = Providers::declared(|key| config.settings().raw(key)).unwrap_or_default();
    let lookups = Lookups::default();
    for reference in values.iter().flat_map(|value| references(value)) {
        // Loading the configuration reports the references that fail.
        let _ = providers.substitute(reference.text, &lookups);
    }
    lookups.0.into_inner()
}

/// Blocks for each variable that the node reads and that differs. `there` is the running node's environment, if known.
fn check_variables(
    findings: &mut Findings,
    there: Option<&Variables>,
    here: &Variables,
    referenced: &BTreeSet<String>,
    written: &[&str],
) {
    const NEXT: &str = "next: use the node's environment, both for this check and for the start";
    let Some(there) = there else {
        for name in referenced.iter().filter(|name| !here.contains_key(*name)) {
            findings.block(format_args!(
                "the configuration refers to the environment variable {name}, which is not set here, so Ottla cannot resolve \
                 the reference\n        {NEXT}"
            ));
        }
        return;
    };
    let uses_strimzi = written.iter().any(|value| value.contains("io.strimzi.kafka.oauth."));
    let matters = |name: &str| {
        let is_oauth = name.starts_with("OAUTH_") || name.starts_with("oauth.");
        referenced.contains(name)
            || (is_oauth && uses_strimzi)
            || ((is_oauth || name == "KRB5CCNAME") && there.contains_key(name))
    };
    let names: BTreeSet<&String> = there.keys().chain(here.keys()).collect();
    for name in names.into_iter().filter(|name| matters(name) && there.get(*name) != here.get(*name)) {
        findings.block(format_args!(
            "the environment variable {name} differs between the running node and this check, so Ottla would not have the \
             node's settings\n        {NEXT}"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_override_blocks_until_the_file_has_its_value() {
        let file = Properties::parse("", b"a=1\nb=2 \n").unwrap();
        let lines = |pairs: &[(&str, &str)]| {
            let pairs: Vec<_> =
                pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
            let mut findings = Findings::default();
            check_overrides(&mut findings, &file, &pairs);
            findings.lines(false).join("\n")
        };
        assert_eq!(lines(&[("a", "0"), ("a", "1"), ("b", "2")]), "");
        let text = lines(&[("a", "1"), ("a", "hush"), ("b", "2"), ("c", "")]);
        assert!(
            text.starts_with("error") && text.contains("them: a, c\n") && !text.contains("hush"),
            "{text}"
        );
    }

    #[test]
    fn only_the_variables_that_the_node_reads_are_compared() {
        let lines = |there: Option<&str>, here: &str, class: &str| {
            let parse = |text: &str| {
                variables(
                    text.split(' ').filter_map(|it| it.split_once('=')).map(|(k, v)| (k.into(), v.into())),
                )
            };
            let mut findings = Findings::default();
            let referenced = BTreeSet::from(["PW".to_owned()]);
            check_variables(&mut findings, there.map(parse).as_ref(), &parse(here), &referenced, &[class]);
            findings.lines(false).join("\n")
        };
        let strimzi = ottla_security::sasl::oauthbearer::strimzi::VALIDATOR_CLASS;
        assert_eq!(lines(Some("PW=a OAUTH_A=b TERM=x"), "PW=a OAUTH_A=b OAUTH_B=c", ""), "");
        assert_eq!(lines(Some(""), "", "") + &lines(None, "PW=a OAUTH_A=b", strimzi), "");
        for (there, here, class, name) in [
            (Some("PW=hush"), "", "", "PW"),
            (Some("PW=hush1"), "PW=hush2", "", "PW"),
            (None, "", "", "PW"),
            (Some("OAUTH_CHECK_AUDIENCE=hush"), "", "", "OAUTH_CHECK_AUDIENCE"),
            (Some(""), "OAUTH_CHECK_ISSUER=hush", strimzi, "OAUTH_CHECK_ISSUER"),
        ] {
            let text = lines(there, here, class);
            assert!(text.starts_with("error") && text.contains(name) && !text.contains("hush"), "{text}");
        }
    }
}
