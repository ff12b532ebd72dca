//! Principals and `super.users`.

use std::collections::HashSet;
use std::fmt;
use std::sync::{Arc, LazyLock};

use thiserror::Error;

const USER: &str = "User";

/// The identity of a client (Kafka's `KafkaPrincipal`): a type, which is `User` for every authenticated
/// client, and a name. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Principal {
    /// `Type:name`, as written in ACLs and `super.users`.
    text: Arc<str>,
    type_bytes: usize,
    by_token: bool,
}

impl Principal {
    /// Creates a principal of any type.
    #[must_use]
    pub fn new(kind: &str, name: &str) -> Principal {
        Principal { text: format!("{kind}:{name}").into(), type_bytes: kind.len(), by_token: false }
    }

    /// Creates the principal `User:name`.
    #[must_use]
    pub fn user(name: &str) -> Principal {
        Principal::new(USER, name)
    }

    /// Returns `User:ANONYMOUS`, the principal of an unauthenticated client.
    #[must_use]
    pub fn anonymous() -> Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(|| Principal::user("ANONYMOUS"));
        ANONYMOUS.clone()
    }

    /// Sets whether the principal authenticated with a delegation token.
    #[must_use]
    pub fn by_token(self, by_token: bool) -> Principal {
        Principal { by_token, ..self }
    }

    /// Returns whether the principal authenticated with a delegation token.
    #[must_use]
    pub fn is_by_token(&self) -> bool {
        self.by_token
    }

    /// Returns the principal type.
    #[must_use]
    pub fn kind(&self) -> &str {
        &self.text[..self.type_bytes]
    }

    /// Returns the name, without the type.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.text[self.type_bytes + 1..]
    }

    /// Returns `Type:name`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The error for a principal that is not of the form `Type:name`.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("expected a string in format principalType:principalName but got {0}")]
pub struct NoPrincipal(pub String);

/// The `super.users` setting: principals that bypass all ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SuperUsers(HashSet<Box<str>>);

impl SuperUsers {
    /// Parses the list. The separator is a semicolon, because distinguished names contain commas.
    ///
    /// # Errors
    /// [`NoPrincipal`] for an entry without a type.
    pub fn parse(text: &str) -> Result<SuperUsers, NoPrincipal> {
        let entries = text.split(';').map(str::trim).filter(|entry| !entry.is_empty());
        let read = entries.map(|entry| match entry.split_once(':') {
            Some((kind, _)) if !kind.is_empty() => Ok(entry.into()),
            _ => Err(NoPrincipal(entry.to_owned())),
        });
        read.collect::<Result<_, _>>().map(SuperUsers)
    }

    /// Returns whether `principal` is a super user.
    #[must_use]
    pub fn contains(&self, principal: &Principal) -> bool {
        self.0.contains(principal.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principal_round_trips_through_text() {
        let alice = Principal::user("CN=Alice,O=Acme");
        assert_eq!((alice.kind(), alice.name()), ("User", "CN=Alice,O=Acme"));
        assert_eq!(alice.to_string(), "User:CN=Alice,O=Acme");
        assert_eq!(Principal::anonymous().as_str(), "User:ANONYMOUS");
    }

    #[test]
    fn super_users_are_divided_by_semicolons() {
        let some = SuperUsers::parse("User:CN=a,O=b ; User:admin;").unwrap();
        assert!(some.contains(&Principal::user("CN=a,O=b")) && some.contains(&Principal::user("admin")));
        assert!(!some.contains(&Principal::user("Admin")), "the case counts");
        assert!(!SuperUsers::parse("").unwrap().contains(&Principal::anonymous()));
        let error = SuperUsers::parse("User:a;admin").unwrap_err();
        assert_eq!(
            error.to_string(),
            "expected a string in format principalType:principalName but got admin"
        );
    }
}
