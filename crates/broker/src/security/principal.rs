//! Principals in the form that brokers forward to controllers in an Envelope.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use ottla_protocol::messages::DefaultPrincipalData;
use ottla_security::Principal;

static ANONYMOUS: LazyLock<Arc<DefaultPrincipalData>> = LazyLock::new(|| {
    Arc::new(DefaultPrincipalData {
        r#type: "User".into(),
        name: "ANONYMOUS".into(),
        token_authenticated: false,
    })
});

/// Returns `User:ANONYMOUS`, the principal of an unauthenticated client.
pub(crate) fn anonymous() -> Arc<DefaultPrincipalData> {
    ANONYMOUS.clone()
}

/// Converts a principal to its Envelope form.
pub(crate) fn named(principal: &Principal) -> Arc<DefaultPrincipalData> {
    Arc::new(DefaultPrincipalData {
        r#type: principal.kind().to_owned(),
        name: principal.name().to_owned(),
        token_authenticated: principal.is_by_token(),
    })
}

/// Formats an address as Java does, for comparison with ACL hosts: IPv6 uncompressed, and IPv4-mapped
/// addresses as IPv4.
pub(crate) fn java_address(address: IpAddr) -> String {
    ottla_security::authorizer::acl_host(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_javas() {
        let text = |address: &str| java_address(address.parse().unwrap());
        assert_eq!(text("::1"), "0:0:0:0:0:0:0:1");
        assert_eq!(text("::ffff:10.0.0.1"), "10.0.0.1");
        assert_eq!(text("2001:db8::ff00:42"), "2001:db8:0:0:0:0:ff00:42");
    }
}
