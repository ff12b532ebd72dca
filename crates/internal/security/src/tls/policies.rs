//! Certificate policies (RFC 5280, 6.1). Any policy is acceptable, so they matter only where an authority requires an explicit one.

use std::collections::BTreeSet;

use x509_parser::extensions::ParsedExtension;

use crate::certificate::Certificate;

const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];

/// Checks `chain`, which runs from the certificate that the trust anchor signed to the peer's own.
///
/// Only the deepest level of the RFC's policy tree decides the result, so only that is kept. The whole tree can grow exponentially.
pub(super) fn check(chain: &[&Certificate<'_>]) -> Result<(), String> {
    let mut expected = BTreeSet::from([ANY_POLICY]);
    // The numbers of certificates that may follow before a policy is required, mappings are ignored and anyPolicy is ignored.
    let (mut explicit, mut mapping, mut any) = (u32::MAX, u32::MAX, u32::MAX);
    for (index, certificate) in chain.iter().enumerate() {
        let is_leaf = index + 1 == chain.len();
        let counts = is_leaf || !certificate.is_self_issued();
        let (mut asserted, mut mappings) = (BTreeSet::new(), &[][..]);
        let (mut explicit_limit, mut mapping_limit, mut any_limit) = (None, None, None);
        for extension in certificate.extensions() {
            match extension {
                ParsedExtension::CertificatePolicies(all) => {
                    asserted.extend(all.iter().map(|policy| policy.policy_id.as_bytes()))
                }
                ParsedExtension::PolicyMappings(all) => mappings = &all.mappings[..],
                ParsedExtension::PolicyConstraints(limits) => {
                    (explicit_limit, mapping_limit) =
                        (limits.require_explicit_policy, limits.inhibit_policy_mapping);
                }
                ParsedExtension::InhibitAnyPolicy(limit) => any_limit = Some(limit.skip_certs),
                _ => {}
            }
        }
        let inherits_all = asserted.remove(ANY_POLICY) && (any > 0 || !counts);
        let mut valid = asserted;
        valid.retain(|policy| expected.contains(policy) || expected.contains(ANY_POLICY));
        if inherits_all {
            valid.extend(&expected);
        }
        let is_required = explicit == 0 || (is_leaf && (explicit == 1 || explicit_limit == Some(0)));
        if is_required && valid.is_empty() {
            return Err(certificate.fault("its chain requires an explicit certificate policy, and it has none that its issuers allow: reissue it with one"));
        }
        expected = valid.clone();
        for pair in mappings {
            expected.remove(pair.issuer_domain_policy.as_bytes());
        }
        for pair in mappings {
            let (from, to) = (pair.issuer_domain_policy.as_bytes(), pair.subject_domain_policy.as_bytes());
            if from == ANY_POLICY || to == ANY_POLICY {
                return Err(certificate
                    .fault("it maps anyPolicy, which is not allowed: reissue it without that mapping"));
            }
            if mapping > 0 && (valid.contains(from) || valid.contains(ANY_POLICY)) {
                expected.insert(to);
            }
        }
        for (left, limit) in
            [(&mut explicit, explicit_limit), (&mut mapping, mapping_limit), (&mut any, any_limit)]
        {
            *left = left.saturating_sub(counts.into()).min(limit.unwrap_or(u32::MAX));
        }
    }
    Ok(())
}
