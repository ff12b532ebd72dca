//! The client properties for a source: their stored form, and what they may make a broker read.

use ottla_client::{Properties, Role};
use ottla_security::jaas::Entry;
use ottla_security::sasl::oauthbearer::strimzi::LOGIN_CLASS;

use crate::{Error, Result};

/// The node's key that lists the files and URLs that a source's properties may name.
pub const ALLOWED_LOCATIONS: &str = "ottla.mirror.allowed.locations";
/// The size limit of a setting's value.
const MAX_BYTES: usize = i16::MAX as usize;
/// The endings of the keys and JAAS options that name a file or a server.
const LOCATIONS: [&str; 6] = [".location", ".file", ".url", ".uri", "keyTab", "ticketCache"];

/// Returns the value of a stored setting for a tool that prints the metadata log. A source's properties are hidden.
pub fn shown_setting<'a>(key: &str, value: &'a str) -> &'a str {
    if key == super::keys::SOURCE_CONFIG { "[hidden]" } else { value }
}

/// Returns the properties as the value of `ottla.mirror.source.config`, or `None` if there are none. Their providers must be
/// resolved already.
pub(super) fn encode(properties: &Properties) -> Result<Option<String>> {
    let escaped = |text: &str| -> String {
        let unit = |unit: u16| match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii_graphic() && !b"\\=:#!".contains(&byte) => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        };
        text.encode_utf16().map(unit).collect()
    };
    let entries = properties.iter().filter(|(key, _)| !key.starts_with("config.providers"));
    let text: String = entries.map(|(key, value)| format!("{}={}\n", escaped(key), escaped(value))).collect();
    if text.len() > MAX_BYTES {
        return Err(Error::failed(format!(
            "the source's properties have {} bytes with their certificates, and at most {MAX_BYTES} can be stored\n    next: use \
             a trust store that has only the source's CA",
            text.len()
        )));
    }
    Ok((!text.is_empty()).then_some(text))
}

/// Reads the stored properties for use in a broker. It opens nothing that `allowed` does not list.
pub(super) fn decode(text: &str, allowed: &[String]) -> Result<Properties> {
    let invalid = |why: &dyn std::fmt::Display| {
        Error::failed(format!(
            "the source's properties cannot be used: {why}; replace them with ottla mirror resume --source-config FILE"
        ))
    };
    let properties =
        Properties::parse("ottla.mirror.source.config", text.as_bytes()).map_err(|why| invalid(&why))?;
    check(&properties, allowed).map_err(|why| invalid(&why))?;
    properties.check(Role::Admin).map_err(|why| invalid(&why))?;
    Ok(properties)
}

/// The principal that defines a mirror also chooses the server that gets the credentials, so it must not use a broker's own.
fn check(properties: &Properties, allowed: &[String]) -> Result<(), String> {
    let permit = |what: &str, place: &str| match place.is_empty() || allowed.iter().any(|it| it == place) {
        true => Ok(()),
        false => Err(format!("the value of {what} is not listed in the brokers' {ALLOWED_LOCATIONS}")),
    };
    let is_location = |name: &str| LOCATIONS.iter().any(|ending| name.ends_with(ending));
    for (key, value) in properties.iter() {
        let is_security = ["ssl.", "sasl.", "ottla."].iter().any(|prefix| key.starts_with(prefix));
        if key.starts_with("config.providers") {
            return Err("a broker does not run config providers for a mirror".to_owned());
        } else if key == "ottla.ssl.crl.location" {
            value.split(',').try_for_each(|place| permit(key, place.trim()))?;
        } else if is_security && is_location(key) {
            permit(key, value.trim())?;
        } else if key == "sasl.login.callback.handler.class" && value.contains(LOGIN_CLASS) {
            permit(key, LOGIN_CLASS)
                .map_err(|why| format!("{why}, and that handler reads the broker's environment"))?;
        }
    }
    let Some(line) = properties.get("sasl.jaas.config").filter(|line| !line.trim().is_empty()) else {
        return Ok(());
    };
    let entry = Entry::parse(ottla_config::value::java_trim(line))
        .map_err(|why| format!("sasl.jaas.config: {why}"))?;
    for (_, place) in entry.options_with_prefix("").filter(|(name, _)| is_location(name)) {
        permit("a file or URL option in sasl.jaas.config", place)?;
    }
    for (flag, file) in [("useKeyTab", "keyTab"), ("useTicketCache", "ticketCache")] {
        let is_used = entry.option(flag).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if is_used && entry.option(file).is_none_or(str::is_empty) {
            return Err(format!("{flag} needs the option {file}, because the default is the broker's own"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_survives_and_providers_are_dropped() {
        let properties = Properties::new().with("a b", " x\\y=\n#é😀 ").with("empty", "");
        let text = encode(&properties.clone().with("config.providers", "env")).unwrap().unwrap();
        assert_eq!(decode(&text, &[]).unwrap(), properties);
        assert_eq!(encode(&Properties::new()).unwrap(), None);
        assert!(encode(&Properties::new().with("a", &"b".repeat(MAX_BYTES))).is_err());
    }

    #[test]
    fn files_and_urls_need_the_nodes_permission() {
        let jaas = |options: &str| ("sasl.jaas.config", format!("a.LoginModule required {options};"));
        let place = |key| (key, "/etc/x".to_owned());
        for (key, value) in [
            place("ssl.keystore.location"),
            place("ssl.truststore.location"),
            place("ottla.ssl.crl.location"),
            place("sasl.oauthbearer.token.endpoint.url"),
            place("sasl.oauthbearer.assertion.private.key.file"),
            jaas(r#"useKeyTab=true keyTab="/etc/x""#),
            jaas(r#"useTicketCache=true ticketCache="/etc/x""#),
            jaas(r#"ssl.keystore.location="/etc/x""#),
            jaas(r#"oauth.token.endpoint.uri="/etc/x""#),
        ] {
            let properties = Properties::new().with(key, &value);
            assert!(
                check(&properties, &["/etc".to_owned()]).is_err_and(|why| !why.contains("/etc/x")),
                "{value}"
            );
            assert_eq!(check(&properties, &["/etc/x".to_owned()]), Ok(()), "{key}");
        }
        for (key, value) in [
            ("config.providers", "env".to_owned()),
            ("sasl.login.callback.handler.class", LOGIN_CLASS.to_owned()),
            jaas("useKeyTab=true"),
            jaas(r#"useTicketCache=TRUE ticketCache="""#),
        ] {
            assert!(check(&Properties::new().with(key, &value), &["/etc/x".to_owned()]).is_err(), "{value}");
        }
        assert_eq!(check(&Properties::new().with_login("PLAIN", "a", "b.location"), &[]), Ok(()));
    }
}
