//! The principals of certificates, and the form in which brokers forward a principal to controllers in an Envelope.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use ottla_protocol::messages::DefaultPrincipalData;
use ottla_security::tls::distinguished_name;
use ottla_security::{Principal, PrincipalMapping};
use tokio_rustls::rustls::pki_types::CertificateDer;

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

/// Returns the principal of a client's certificate, or `User:ANONYMOUS` without one. The error is the reason for the log.
pub(crate) fn of_certificate(
    certificate: Option<&CertificateDer<'_>>,
    mapping: &PrincipalMapping,
) -> Result<Principal, String> {
    let Some(certificate) = certificate else { return Ok(Principal::anonymous()) };
    // As in Apache Kafka, an empty subject is a name too. SPIFFE certificates have one.
    let name = distinguished_name(certificate).ok_or("the client's certificate is malformed")?;
    let failed = |error| format!("ssl.principal.mapping.rules failed for {name}: {error}");
    let user = mapping.try_name(&name).map_err(failed)?.filter(|user| !user.is_empty() || name.is_empty());
    Ok(Principal::user(&user.ok_or_else(|| format!("No rules apply to {name}"))?))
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
