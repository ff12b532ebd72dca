//! Principal names.

use std::fmt;

use crate::error::{KerberosError, Result};

const MAX_COMPONENTS: usize = 8;
const MAX_BYTES: usize = 2_048;
const TICKET_GRANTING_SERVICE: &str = "krbtgt";

/// The name of a user or service, such as `alice@EXAMPLE.COM` or `kafka/broker1.example.com@EXAMPLE.COM`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PrincipalName {
    /// Never empty.
    components: Vec<String>,
    realm: String,
}

impl PrincipalName {
    /// Parses `primary[/instance][@REALM]`. A backslash quotes the next character.
    ///
    /// # Errors
    /// The name is malformed, or neither it nor `default_realm` has a realm.
    pub fn parse(text: &str, default_realm: Option<&str>) -> Result<PrincipalName> {
        let malformed = || KerberosError::invalid(format!("'{text}' is not a valid Kerberos principal"));
        let (mut parts, mut part, mut has_realm) = (Vec::new(), String::new(), false);
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            match c {
                '\\' => part.push(chars.next().ok_or_else(malformed)?),
                '/' | '@' if has_realm => return Err(malformed()),
                '/' | '@' => {
                    has_realm = c == '@';
                    parts.push(std::mem::take(&mut part));
                }
                _ => part.push(c),
            }
        }
        let realm = if has_realm {
            part.as_str()
        } else {
            parts.push(std::mem::take(&mut part));
            default_realm.ok_or_else(|| {
                KerberosError::invalid(format!(
                    "the principal {text} has no realm: write {text}@REALM, or set default_realm in krb5.conf"
                ))
            })?
        };
        let parts: Vec<&[u8]> = parts.iter().map(String::as_bytes).collect();
        PrincipalName::from_parts(&parts, realm.as_bytes()).ok_or_else(malformed)
    }

    /// Returns `None` unless every part is UTF-8 and not empty, and the name is of a reasonable size.
    pub(crate) fn from_parts(components: &[&[u8]], realm: &[u8]) -> Option<PrincipalName> {
        let bytes = realm.len() + components.iter().map(|part| part.len()).sum::<usize>();
        if !(1..=MAX_COMPONENTS).contains(&components.len()) || bytes > MAX_BYTES {
            return None;
        }
        let text = |part: &[u8]| str::from_utf8(part).ok().filter(|text| !text.is_empty()).map(str::to_owned);
        let components = components.iter().map(|part| text(part)).collect::<Option<_>>()?;
        Some(PrincipalName { components, realm: text(realm)? })
    }

    /// Returns `service/host@realm`.
    #[must_use]
    pub fn service(service: &str, host: &str, realm: &str) -> PrincipalName {
        PrincipalName { components: vec![service.to_owned(), host.to_owned()], realm: realm.to_owned() }
    }

    /// Returns the service whose tickets `issuer` issues for the KDCs of `realm`.
    pub(crate) fn ticket_granting(realm: &str, issuer: &str) -> PrincipalName {
        PrincipalName::service(TICKET_GRANTING_SERVICE, realm, issuer)
    }

    /// If this is a ticket-granting service, returns the realm whose KDCs accept its tickets.
    pub(crate) fn granted_realm(&self) -> Option<&str> {
        match &self.components[..] {
            [service, realm] if service == TICKET_GRANTING_SERVICE => Some(realm),
            _ => None,
        }
    }

    pub(crate) fn in_realm(&self, realm: &str) -> PrincipalName {
        PrincipalName { components: self.components.clone(), realm: realm.to_owned() }
    }

    /// Returns the parts before the realm. There is at least one.
    #[must_use]
    pub fn components(&self) -> &[String] {
        &self.components
    }

    /// Returns the realm.
    #[must_use]
    pub fn realm(&self) -> &str {
        &self.realm
    }

    /// Compares names without regard to ASCII case, as Active Directory does. Use it to find one's own keys and tickets,
    /// never to authorize: other KDCs may have two users whose names differ only in case.
    #[must_use]
    pub fn eq_ignore_case(&self, other: &PrincipalName) -> bool {
        self.realm.eq_ignore_ascii_case(&other.realm)
            && self.components.len() == other.components.len()
            && self.components.iter().zip(&other.components).all(|(a, b)| a.eq_ignore_ascii_case(b))
    }
}

/// Separators and control characters inside a part are escaped.
impl fmt::Display for PrincipalName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let components =
            self.components.iter().enumerate().map(|(at, part)| (if at == 0 { "" } else { "/" }, part));
        for (separator, part) in components.chain([("@", &self.realm)]) {
            f.write_str(separator)?;
            for c in part.chars() {
                match c {
                    '/' | '@' | '\\' => write!(f, "\\{c}")?,
                    _ if c.is_control() => write!(f, "{}", c.escape_default())?,
                    _ => write!(f, "{c}")?,
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_take_the_default_realm() {
        for text in ["alice@A.COM", "kafka/b1.a.com@A.COM", r"alice\@corp@A.COM", r"a\/b@A.COM"] {
            assert_eq!(PrincipalName::parse(text, Some("B")).unwrap().to_string(), text);
        }
        assert_eq!(PrincipalName::parse("kafka/h", Some("B")), Ok(PrincipalName::service("kafka", "h", "B")));
        assert!(PrincipalName::parse("alice", None).unwrap_err().to_string().contains("default_realm"));
        for malformed in ["", "@A", "a@", "a/@A", "a@A@B", "a@A/b", "a\\"] {
            assert!(PrincipalName::parse(malformed, Some("B")).is_err(), "{malformed}");
        }
    }
}
