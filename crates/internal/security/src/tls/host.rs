//! Whether a server's certificate is for the host that was dialed, by the rules of Java's `HostnameChecker`.

use rustls::CertificateError;
use rustls::pki_types::{IpAddr, ServerName};
use x509_parser::extensions::GeneralName;

use crate::certificate::Certificate;

/// An address must be among the alternative names. A DNS name is compared with the common name if none of them is a DNS name.
pub(super) fn check(
    certificate: &Certificate<'_>,
    expected: &ServerName<'_>,
) -> Result<(), CertificateError> {
    let (names, common) = (certificate.alternative_names(), certificate.common_name_as_host());
    let has_address = |octets: &[u8]| {
        names.iter().any(|name| matches!(name, GeneralName::IPAddress(own) if *own == octets))
    };
    let is_match = match expected {
        ServerName::IpAddress(IpAddr::V4(address)) => has_address(address.as_ref()),
        ServerName::IpAddress(IpAddr::V6(address)) => has_address(address.as_ref()),
        ServerName::DnsName(host) => {
            let patterns = names.iter().filter_map(|name| match name {
                GeneralName::DNSName(pattern) => Some(*pattern),
                _ => None,
            });
            patterns.chain(common).any(|pattern| matches(pattern, host.as_ref()))
        }
        _ => false,
    };
    if is_match {
        return Ok(());
    }
    let shown = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(format!("DNS:{}", name.escape_debug())),
        GeneralName::IPAddress(octets) => {
            let v4 = <[u8; 4]>::try_from(*octets).map(core::net::IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*octets).map(core::net::IpAddr::from));
            address.ok().map(|address| format!("IP:{address}"))
        }
        _ => None,
    };
    let presented =
        names.iter().filter_map(shown).chain(common.map(|name| format!("CN={}", name.escape_debug())));
    Err(CertificateError::NotValidForNameContext {
        expected: expected.to_owned(),
        presented: presented.collect(),
    })
}

/// Compares label by label. A `*` stands for any part of one label, but not in the last label.
pub(super) fn matches(pattern: &str, host: &str) -> bool {
    let normal = |name: &str| name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    let (pattern, host) = (normal(pattern), normal(host));
    !pattern.rsplit('.').next().is_some_and(|last| last.contains('*'))
        && pattern.split('.').count() == host.split('.').count()
        && pattern.split('.').zip(host.split('.')).all(|(pattern, label)| matches_label(pattern, label))
}

fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == label };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = label.strip_prefix(first).and_then(|label| label.strip_suffix(last));
    inner
        .and_then(|inner| middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn wildcards_stay_within_one_label() {
        for (pattern, host, expected) in [
            ("Kafka.Example.com", "kafka.example.COM.", true),
            ("*.example.com", "a.example.com", true),
            ("*.kafka", "a.kafka", true),
            ("kafka-*.example.com", "kafka-12.example.com", true),
            ("k*f*a.example.com", "kafka.example.com", true),
            ("*.*.example.com", "a.b.example.com", true),
            ("*.example.com", "a.b.example.com", false),
            ("*.example.com", "example.com", false),
            ("kafka-*.example.com", "zk-1.example.com", false),
            ("ab*ba.example.com", "aba.example.com", false),
            ("*", "localhost", false),
            ("example.*", "example.com", false),
            ("example.com\0.evil.org", "example.com", false),
        ] {
            assert_eq!(matches(pattern, host), expected, "{pattern} {host}");
        }
    }
}
