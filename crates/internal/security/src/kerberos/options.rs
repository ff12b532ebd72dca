//! The options of `Krb5LoginModule`. As in Java, unknown ones are ignored.

use std::path::Path;

use ottla_kerberos::{Credential, KerberosError, Keys, Krb5Config, PrincipalName};

use super::Result;
use super::files::{self, ConfigSource};
use crate::jaas::{Entry, KERBEROS_MODULE};
use crate::jvm::SystemProperties;

/// A JAAS entry for Kerberos, with the `krb5.conf` that applies to it.
#[derive(Debug, Clone)]
pub struct LoginOptions {
    pub(super) config: Krb5Config,
    /// Set if `refreshKrb5Config` asks to read the configuration before each login.
    pub(super) refreshed_from: Option<ConfigSource>,
    pub(super) principal: Option<PrincipalName>,
    pub(super) keytab: Option<String>,
    /// The name of the ticket cache, which may start with its type.
    pub(super) cache: Option<String>,
    pub(super) is_initiator: bool,
    pub(super) service_name: Option<String>,
}

impl LoginOptions {
    /// Reads the entry's options and `krb5.conf`. `variable` returns the process's environment variables, and
    /// `user_id` is its user, who has a default ticket cache.
    ///
    /// # Errors
    /// The entry has another module, or the configuration or the principal is invalid.
    pub fn load(
        entry: &Entry,
        variable: &dyn Fn(&str) -> Option<String>,
        user_id: u32,
    ) -> Result<LoginOptions> {
        if entry.module != KERBEROS_MODULE {
            let why =
                format!("{} is not a login module for GSSAPI; use {KERBEROS_MODULE}", entry.shown_module());
            return Err(KerberosError::invalid(why));
        }
        let properties = SystemProperties::read(variable);
        let source = ConfigSource::of(&properties, variable, &|path| Path::new(path).exists())?;
        let config = source.load()?;
        let option = |key: &str| entry.option(key).filter(|value| !value.is_empty());
        let flag = |key: &str| option(key).map(|value| value.eq_ignore_ascii_case("true"));
        let is_set = |key: &str| flag(key) == Some(true);
        let default = |key: &str| Some(config.default_value(key)?.replace("%{uid}", &user_id.to_string()));
        let keytab = is_set("useKeyTab").then(|| {
            let name = option("keyTab").map(str::to_owned).or_else(|| default("default_keytab_name"));
            let name =
                name.unwrap_or_else(|| format!("{}/krb5.keytab", variable("HOME").unwrap_or_default()));
            without_file_type(&name).to_owned()
        });
        let cache = is_set("useTicketCache").then(|| {
            let name = option("ticketCache").map(str::to_owned).or_else(|| variable("KRB5CCNAME"));
            // A system whose default is a keyring may still have the file that Java reads.
            let configured =
                || default("default_ccache_name").filter(|name| without_file_type(name).starts_with('/'));
            name.or_else(configured).unwrap_or_else(|| format!("/tmp/krb5cc_{user_id}"))
        });
        let principal = properties.get("sun.security.krb5.principal").or(option("principal"));
        Ok(LoginOptions {
            principal: principal
                .map(|name| PrincipalName::parse(name, config.default_realm()))
                .transpose()?,
            refreshed_from: is_set("refreshKrb5Config").then_some(source),
            is_initiator: flag("isInitiator").unwrap_or(true),
            service_name: option("serviceName").map(str::to_owned),
            keytab,
            cache,
            config,
        })
    }

    /// Returns the Kerberos configuration.
    #[must_use]
    pub fn config(&self) -> &Krb5Config {
        &self.config
    }

    /// Returns the option `principal`, with its realm.
    #[must_use]
    pub fn principal(&self) -> Option<&PrincipalName> {
        self.principal.as_ref()
    }

    /// Returns the keytab's path and the principal whose keys it must have.
    pub(super) fn keytab(&self) -> Result<(&str, &PrincipalName)> {
        self.keytab.as_deref().zip(self.principal.as_ref()).ok_or_else(|| {
            KerberosError::invalid(
                "the JAAS entry needs a keytab: write useKeyTab=true keyTab=\"FILE\" principal=\"NAME@REALM\"",
            )
        })
    }

    pub(super) fn read_keys(&self) -> Result<Keys> {
        let (path, principal) = self.keytab()?;
        let bytes = files::read(path).map_err(|error| KerberosError::invalid(error.to_string()));
        let keys = bytes.and_then(|bytes| Keys::from_keytab(&bytes, principal, &self.config));
        keys.map_err(|error| error.context(format_args!("keytab {path}")))
    }

    /// Reads the ticket-granting ticket in the ticket cache `name`.
    pub(super) fn read_cache(&self, name: &str) -> Result<Credential> {
        let invalid = |why: String| KerberosError::invalid(format!("ticket cache {name}: {why}"));
        let path = without_file_type(name);
        if path.split_once(':').is_some_and(|(kind, _)| kind.bytes().all(|c| c.is_ascii_uppercase())) {
            let why = "only FILE: caches are supported; set KRB5CCNAME=FILE:PATH and run kinit";
            return Err(invalid(why.to_owned()));
        }
        let bytes = files::read(path).map_err(|error| invalid(format!("{error}; run kinit")))?;
        let tgt = Credential::from_cache(&bytes)
            .map_err(|error| error.context(format_args!("ticket cache {name}")))?;
        match &self.principal {
            Some(wanted) if !wanted.eq_ignore_case(tgt.client()) => {
                Err(invalid(format!("it belongs to {}, not to {wanted}; run kinit", tgt.client())))
            }
            _ => Ok(tgt),
        }
    }
}

fn without_file_type(name: &str) -> &str {
    let after = |prefix: &str| {
        let (start, path) = name.split_at_checked(prefix.len())?;
        start.eq_ignore_ascii_case(prefix).then_some(path)
    };
    ["FILE:", "WRFILE:", "ANY:FILE:"].into_iter().find_map(after).unwrap_or(name)
}
