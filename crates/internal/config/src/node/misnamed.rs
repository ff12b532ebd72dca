//! Finds the mistyped keys without which a node would admit more than its operator meant it to.

use super::{advice, opa};
use crate::keys::{listener_base, node_key, suggest_node_key};
use crate::problem::Problem;
use crate::settings::Settings;
use crate::suggest::nearest;
use crate::value::java_trim;

const AUTHORIZER: &str = "authorizer.class.name";

/// The keys that restrict access, each with the consequence of its absence.
const RESTRICTIONS: [(&str, &str); 6] = [
    (AUTHORIZER, "every client could do everything"),
    ("ssl.client.auth", "clients would not need a certificate"),
    ("ssl.truststore.location", "other CAs would be trusted"),
    ("sasl.oauthbearer.expected.issuer", "the tokens of other issuers would be accepted"),
    (opa::STORE_PATH, "other CAs would be trusted"),
    (opa::CACHE_SECONDS, "a withdrawn permission would last for an hour"),
];

/// Returns an error for each key that is not read, and that resembles a restriction which is not set.
pub(super) fn restrictions(settings: &Settings) -> impl Iterator<Item = Problem> {
    settings.iter().filter_map(|(name, setting)| {
        let (value, base) = (java_trim(&setting.value), listener_base(name).unwrap_or(name));
        let meant = match node_key(base) {
            Some(key) => key.name,
            None if value == advice::STANDARD_AUTHORIZER || value == opa::CLASS => AUTHORIZER,
            None => suggest_node_key(base).or_else(|| nearest(base, opa::KEYS.into_iter()))?,
        };
        let (_, consequence) = RESTRICTIONS.iter().find(|(key, _)| *key == meant)?;
        // A node has one authorizer, and only a listener's name in lower case is a prefix.
        let prefix = name.strip_suffix(base).filter(|_| !meant.contains("authorizer.")).unwrap_or_default();
        let intended = format!("{}{meant}", prefix.to_lowercase());
        let is_harmless = matches!(value, "" | "none")
            || settings.is_set(&intended)
            || settings.raw(meant).map(java_trim) == Some(value);
        (!is_harmless).then(|| {
            let problem = settings.problem(name, format!("{name} is not read, so {consequence}"));
            problem.next(format!("write {intended}, or remove {name}"))
        })
    })
}

#[cfg(test)]
mod tests {
    use crate::NodeConfig;

    #[test]
    fn a_mistyped_restriction_stops_the_start() {
        for (lines, meant) in [
            ("authoriser.class.name=ACLS", "authorizer.class.name"),
            ("authorizer.class=ACLS", "authorizer.class.name"),
            ("listener.name.c.authorizer.class.name=ACLS", "authorizer.class.name"),
            ("ssl.client.auht=required", "ssl.client.auth"),
            ("listener.name.C.ssl.client.auth=required", "listener.name.c.ssl.client.auth"),
            ("listener.name.c.ssl.trustore.location=/ca", "listener.name.c.ssl.truststore.location"),
            ("sasl.oauthbearer.expected.isuer=a", "sasl.oauthbearer.expected.issuer"),
            ("opa.authorizer.truststore.pth=/ca", "opa.authorizer.truststore.path"),
            ("authorizer.class=ACLS authorizer.class.name=ACLS", ""),
            ("listener.name.C.ssl.truststore.location=/ca ssl.truststore.location=/ca", ""),
            ("listener.name.C.ssl.client.auth=none listener.name.other.ssl.client.auth=required", ""),
            ("ssl.keystore.locaton=/key zookeeper.ssl.truststore.location=/ca", ""),
        ] {
            let text = format!(
                "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlisteners=C://:9093\n\
                 controller.listener.names=C\n{}",
                lines.replace(' ', "\n").replace("ACLS", super::advice::STANDARD_AUTHORIZER)
            );
            let errors = NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file").unserved;
            let advice: String = errors.into_iter().filter_map(|error| error.next).collect();
            assert_eq!(advice.trim_start_matches("write ").split(',').next(), Some(meant), "{lines}");
        }
    }
}
