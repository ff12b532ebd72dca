//! The `oauth.*` options, from system properties, `OAUTH_*` variables and the JAAS entry, in that order of precedence.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;

use crate::jaas::Entry;
use crate::jvm::SystemProperties;

/// Every option of the two handlers. The variables and a node's JAAS entry serve both, so each accepts those of the other.
const KNOWN: &[&str] = &[
    "oauth.access.token",
    "oauth.access.token.is.jwt",
    "oauth.access.token.location",
    "oauth.audience",
    "oauth.check.access.token.type",
    "oauth.check.audience",
    "oauth.check.issuer",
    "oauth.client.assertion",
    "oauth.client.assertion.location",
    "oauth.client.assertion.type",
    "oauth.client.credentials.grant.type",
    "oauth.client.id",
    "oauth.client.secret",
    "oauth.config.id",
    "oauth.connect.timeout.seconds",
    "oauth.crypto.provider.bouncycastle",
    "oauth.crypto.provider.bouncycastle.position",
    "oauth.custom.claim.check",
    "oauth.enable.metrics",
    "oauth.fail.fast",
    "oauth.fallback.username.claim",
    "oauth.fallback.username.prefix",
    "oauth.force.jsonpath.username.extraction",
    "oauth.groups.claim",
    "oauth.groups.claim.delimiter",
    "oauth.http.retries",
    "oauth.http.retry.pause.millis",
    "oauth.include.accept.header",
    "oauth.introspection.endpoint.uri",
    "oauth.introspection.token.param.name",
    "oauth.jwks.endpoint.uri",
    "oauth.jwks.expiry.seconds",
    "oauth.jwks.ignore.key.use",
    "oauth.jwks.refresh.min.pause.seconds",
    "oauth.jwks.refresh.seconds",
    "oauth.max.token.expiry.seconds",
    "oauth.password.grant.password",
    "oauth.password.grant.username",
    "oauth.read.timeout.seconds",
    "oauth.refresh.token",
    "oauth.refresh.token.location",
    "oauth.scope",
    "oauth.server.bearer.token",
    "oauth.server.bearer.token.location",
    "oauth.ssl.endpoint.identification.algorithm",
    "oauth.ssl.secure.random.implementation",
    "oauth.ssl.truststore.certificates",
    "oauth.ssl.truststore.location",
    "oauth.ssl.truststore.password",
    "oauth.ssl.truststore.type",
    "oauth.token.endpoint.uri",
    "oauth.tokens.not.jwt",
    "oauth.userinfo.endpoint.uri",
    "oauth.username.claim",
    "oauth.username.prefix",
    "oauth.valid.issuer.uri",
    "oauth.valid.token.type",
    "oauth.validation.skip.type.check",
];
const EXTENSION: &str = "oauth.sasl.extension.";
/// The options, and the prefixes of options, of Kafka's own handlers, one of which may share the JAAS entry.
const OF_KAFKA: [&str; 3] = ["clientId", "clientSecret", "scope"];
const PREFIXES_OF_KAFKA: [&str; 3] = ["unsecuredLogin", "extension_", "ssl."];

/// An unknown, unsupported or invalid option of Strimzi's handlers. The message quotes no value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OptionError(pub(super) String);

fn unknown(what: &str, name: &str) -> OptionError {
    OptionError(format!(
        "the {what} {name} is not a known option of Strimzi's OAuth handlers, and a restriction that it sets would be lost: \
         correct its name or remove it"
    ))
}

/// The options of one handler. Values may be secrets, so `Debug` shows only the names.
#[derive(Clone)]
pub struct Options {
    values: BTreeMap<String, String>,
    /// A variable that looks like an option and is none.
    unknown_variable: Option<String>,
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

impl Options {
    /// Reads the options of `entry` and of the process's environment variables.
    ///
    /// # Errors
    /// The entry or a system property has an unknown option.
    pub fn read(
        entry: Option<&Entry>,
        environment: &mut dyn Iterator<Item = (OsString, OsString)>,
    ) -> Result<Options, OptionError> {
        let text = |text: OsString| text.to_string_lossy().into_owned();
        let variables: Vec<_> = environment.map(|(name, value)| (text(name), text(value))).collect();
        let variable =
            |name: &str| variables.iter().find(|(it, _)| it == name).map(|(_, value)| value.clone());
        let properties = SystemProperties::read(&variable);
        let mut names = KNOWN.to_vec();
        for (name, _) in entry.into_iter().flat_map(|entry| entry.options_with_prefix("")) {
            let is_of_kafka =
                OF_KAFKA.contains(&name) || PREFIXES_OF_KAFKA.iter().any(|it| name.starts_with(it));
            if name.starts_with(EXTENSION) {
                names.push(name);
            } else if !KNOWN.contains(&name) && !is_of_kafka {
                // A misquoted secret can look like a name.
                let is_name =
                    name.starts_with("oauth.") && name.bytes().all(|c| c.is_ascii_lowercase() || c == b'.');
                return Err(unknown("JAAS option", if is_name { name } else { "[hidden]" }));
            }
        }
        if let Some(name) =
            properties.names().find(|name| name.starts_with("oauth.") && !names.contains(name))
        {
            return Err(unknown("system property", name));
        }
        let spelled = |name: &str| name.to_uppercase().replace(['.', '-'], "_");
        let mut values = BTreeMap::new();
        for &name in &names {
            let value = properties.get(name).map(str::to_owned).or_else(|| variable(&spelled(name)));
            let value = value.or_else(|| variable(name)).or_else(|| entry?.option(name).map(str::to_owned));
            values.extend(value.map(|value| (name.to_owned(), value)));
        }
        let is_unknown = |name: &&String| {
            // Kubernetes defines such variables for a Service whose name starts with `oauth`.
            let is_of_service = name.ends_with("_SERVICE_HOST") || name.split('_').any(|word| word == "PORT");
            (name.starts_with("OAUTH_") || name.starts_with("oauth."))
                && !is_of_service
                && !names.iter().any(|known| known == name || spelled(known) == **name)
        };
        let unknown_variable = variables.iter().map(|(name, _)| name).find(is_unknown).cloned();
        Ok(Options { values, unknown_variable })
    }

    /// Fails for an unknown `OAUTH_*` variable. Only a listener does: the environment of a client cannot restrict access.
    pub(super) fn check_variables(&self) -> Result<(), OptionError> {
        self.unknown_variable.as_ref().map_or(Ok(()), |name| Err(unknown("environment variable", name)))
    }

    /// Returns the value of an option, which may be empty.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        debug_assert!(KNOWN.contains(&name), "{name} is not in the table");
        self.values.get(name).map(String::as_str)
    }

    /// Returns the value of a boolean option.
    ///
    /// # Errors
    /// It is none of `true`, `yes`, `y`, `1` and their opposites.
    pub fn flag(&self, name: &str, default: bool) -> Result<bool, OptionError> {
        match self.text(name).map(str::to_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "yes" | "y" | "1") => Ok(true),
            Some("false" | "no" | "n" | "0") => Ok(false),
            Some(_) => Err(OptionError(format!("{name} must be true or false"))),
        }
    }

    /// Returns the value of an option that is true by default, and has a deprecated `opposite`.
    pub(super) fn flag_unless(&self, name: &str, opposite: &str) -> Result<bool, OptionError> {
        if self.text(name).is_some() && self.text(opposite).is_some() {
            return Err(OptionError(format!("{name} and {opposite} are both set: remove the second")));
        }
        Ok(self.flag(name, true)? && !self.flag(opposite, false)?)
    }

    /// Returns the value of a numeric option.
    ///
    /// # Errors
    /// It is not an integer of 32 bits.
    pub fn number(&self, name: &str, default: i32) -> Result<i32, OptionError> {
        let invalid = |_| OptionError(format!("{name} must be an integer"));
        self.text(name).map_or(Ok(default), |value| value.parse().map_err(invalid))
    }

    /// Returns the SASL extensions that a client sends (`oauth.sasl.extension.NAME`).
    ///
    /// # Errors
    /// A name or a value is not allowed by RFC 7628.
    pub fn extensions(&self) -> Result<Vec<(String, String)>, OptionError> {
        let all = self.values.iter().filter_map(|(name, value)| Some((name.strip_prefix(EXTENSION)?, value)));
        all.map(|(name, value)| {
            let is_name = !matches!(name, "" | "auth") && name.bytes().all(|it| it.is_ascii_alphabetic());
            let is_text = value.bytes().all(|it| it.is_ascii_graphic() || b" \t\r\n".contains(&it));
            if is_name && is_text && !value.is_empty() {
                return Ok((name.to_owned(), value.clone()));
            }
            Err(OptionError(format!(
                "{EXTENSION}{name} is invalid: the name must be letters other than auth, and the value printable ASCII"
            )))
        })
        .collect()
    }

    /// Returns the value of one of Kafka's `ssl.truststore.*` keys for connections to the issuer.
    #[must_use]
    pub fn trust_setting(&self, key: &str) -> Option<String> {
        let is_pem = self.text("oauth.ssl.truststore.type").is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
        let inline = self.text("oauth.ssl.truststore.certificates").filter(|_| is_pem);
        let location = self.text("oauth.ssl.truststore.location").filter(|_| inline.is_none());
        // Strimzi ignores the settings that do not fit the type, where Kafka rejects them.
        let value = match key {
            "ssl.truststore.type" => self.text("oauth.ssl.truststore.type"),
            "ssl.truststore.certificates" => inline,
            "ssl.truststore.location" => location,
            "ssl.truststore.password" if location.is_some() && !is_pem => {
                self.text("oauth.ssl.truststore.password")
            }
            _ => None,
        };
        value.map(str::to_owned)
    }
}
