//! Name constraints (RFC 5280, 4.2.1.10) on directory names, DNS names, addresses, e-mail addresses and URIs.

use x509_parser::extensions::{GeneralName, GeneralSubtree, ParsedExtension};

use super::host;
use crate::certificate::{Certificate, Name, Role};
use crate::der::Der;

/// A bound on the product of names and constraints along one path.
const MAX_COMPARISONS: usize = 100_000;

/// A name, or the base of a subtree of names.
enum Form<'a> {
    Email(&'a str),
    Dns(&'a str),
    Directory(Vec<Vec<u8>>),
    Uri(&'a str),
    Address(Vec<u8>),
    /// A malformed name, or a form that cannot be compared, with its tag. It never satisfies a constraint on that form.
    Opaque(u32),
}

impl<'a> Form<'a> {
    fn of(name: &GeneralName<'a>) -> Form<'a> {
        match name {
            GeneralName::OtherName(..) => Form::Opaque(0),
            GeneralName::RFC822Name(text) => Form::Email(text),
            GeneralName::DNSName(text) => Form::Dns(text),
            GeneralName::X400Address(_) => Form::Opaque(3),
            GeneralName::DirectoryName(name) => {
                Name::parse(name.as_raw()).map_or(Form::Opaque(4), |name| Form::Directory(name.canonical()))
            }
            GeneralName::EDIPartyName(_) => Form::Opaque(5),
            GeneralName::URI(text) => Form::Uri(text),
            GeneralName::IPAddress(octets) => Form::Address(octets.to_vec()),
            GeneralName::RegisteredID(_) => Form::Opaque(8),
            GeneralName::Invalid(tag, _) => Form::Opaque(tag.0),
        }
    }

    /// The tag of this form in a `GeneralName`.
    fn tag(&self) -> u32 {
        match self {
            Form::Email(_) => 1,
            Form::Dns(_) => 2,
            Form::Directory(_) => 4,
            Form::Uri(_) => 6,
            Form::Address(_) => 7,
            Form::Opaque(tag) => *tag,
        }
    }

    /// Whether this name is in the subtree `base`; `None` if the two cannot be compared.
    fn is_within(&self, base: &Form<'_>) -> Option<bool> {
        Some(match (self, base) {
            (Form::Directory(name), Form::Directory(base)) => name.starts_with(base),
            (Form::Dns(name), Form::Dns(base)) => {
                let name = name.strip_suffix('.').unwrap_or(name);
                is_host_within(name, base) || is_host_within(name, &format!(".{base}"))
            }
            (Form::Email(name), Form::Email(base)) if base.contains('@') => name.eq_ignore_ascii_case(base),
            (Form::Email(name), Form::Email(base)) => is_host_within(name.rsplit_once('@')?.1, base),
            (Form::Uri(name), Form::Uri(base)) => {
                let authority = name.split_once("://")?.1.split(['/', '?', '#']).next()?;
                is_host_within(authority.rsplit('@').next()?.split(':').next()?, base)
            }
            (Form::Address(address), Form::Address(base)) if matches!(base.len(), 8 | 32) => {
                let (network, mask) = base.split_at(base.len() / 2);
                address.len() == mask.len()
                    && (0..mask.len()).all(|at| (address[at] ^ network[at]) & mask[at] == 0)
            }
            _ => return None,
        })
    }

    /// Whether this name, or a host that its wildcards match, may be in the subtree `base`.
    fn may_be_within(&self, base: &Form<'_>) -> bool {
        if let (Form::Dns(pattern), Form::Dns(base)) = (self, base) {
            let (pattern, domain) = (pattern.trim_end_matches('.'), base.trim_start_matches('.'));
            let start = pattern.rmatch_indices('.').nth(domain.matches('.').count()).map(|(at, _)| at + 1);
            // A base that begins with a dot holds subdomains only.
            if (start.is_some() || !base.starts_with('.'))
                && host::matches(&pattern[start.unwrap_or(0)..], domain)
            {
                return true;
            }
        }
        self.is_within(base) != Some(false)
    }

    fn describe(&self) -> String {
        match self {
            Form::Email(text) | Form::Dns(text) | Form::Uri(text) => {
                format!("its name '{}'", text.escape_debug())
            }
            Form::Directory(_) => "its distinguished name".to_owned(),
            Form::Address(_) => "one of its IP addresses".to_owned(),
            Form::Opaque(_) => "one of its alternative names".to_owned(),
        }
    }
}

/// A base with a leading dot holds all subdomains, an empty one every host, and any other base that one host.
fn is_host_within(host: &str, base: &str) -> bool {
    let (host, base) = (host.to_ascii_lowercase(), base.to_ascii_lowercase());
    if base.is_empty() || base.starts_with('.') { host.ends_with(&base) } else { host == base }
}

/// The names of a certificate. With `common_name`, as in Java, a common name that has the form of a host is one of them.
fn names<'a>(certificate: &Certificate<'a>, common_name: bool) -> Vec<Form<'a>> {
    let mut names: Vec<Form<'a>> = certificate.alternative_names().iter().map(Form::of).collect();
    names.extend(Some(certificate.subject.canonical()).filter(|name| !name.is_empty()).map(Form::Directory));
    names.extend(certificate.subject_emails().map(Form::Email));
    let is_host = |name: &&str| {
        name.parse::<core::net::IpAddr>().is_err()
            && name.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_.*".contains(&c))
    };
    names.extend(certificate.common_name_as_host().filter(|_| common_name).filter(is_host).map(Form::Dns));
    names
}

/// The permitted and the excluded subtrees of an authority.
fn subtrees<'a>(issuer: &Certificate<'a>) -> Result<[Vec<Form<'a>>; 2], String> {
    let Some(extension) =
        issuer.x509.extensions().iter().find(|extension| extension.oid.as_bytes() == [0x55, 0x1d, 30])
    else {
        return Ok([Vec::new(), Vec::new()]);
    };
    let malformed = || issuer.fault("its name constraints are malformed");
    let ParsedExtension::NameConstraints(constraints) = extension.parsed_extension() else {
        return Err(malformed());
    };
    let lists = [&constraints.permitted_subtrees, &constraints.excluded_subtrees];
    // The parser reports a list that it cannot read as absent, which would lift the constraint.
    let mut encoded = Der(extension.value).sequence().ok_or_else(malformed)?;
    if !lists.iter().all(|list| list.is_none() || encoded.next().is_some()) || !encoded.is_empty() {
        return Err(malformed());
    }
    let forms = |list: &Option<Vec<GeneralSubtree<'a>>>| {
        list.iter().flatten().map(|subtree| Form::of(&subtree.base)).collect()
    };
    Ok(lists.map(forms))
}

/// Checks each certificate of `chain`, which ends with the peer's own, against the constraints of all authorities above it.
///
/// Java ignores the constraints of a trust anchor. They apply here, because an operator who constrains a root relies on them;
/// only the common name of a client is exempt from them, since it is not used as a host name.
pub(super) fn check(anchor: &Certificate<'_>, chain: &[&Certificate<'_>], role: Role) -> Result<(), String> {
    let mut comparisons = 0usize;
    for below in 0..chain.len() {
        let issuer: &Certificate<'_> = if below == 0 { anchor } else { chain[below - 1] };
        let [permitted, excluded] = subtrees(issuer)?;
        if permitted.is_empty() && excluded.is_empty() {
            continue;
        }
        for (index, certificate) in chain.iter().enumerate().skip(below) {
            let is_leaf = index + 1 == chain.len();
            if !is_leaf && certificate.is_self_issued() {
                continue;
            }
            for name in names(certificate, is_leaf && (below > 0 || role == Role::Server)) {
                comparisons += permitted.len() + excluded.len();
                if comparisons > MAX_COMPARISONS {
                    return Err(
                        certificate.fault("it has too many names to check against the name constraints")
                    );
                }
                let same_form = |base: &&Form<'_>| base.tag() == name.tag();
                let mut allowed = permitted.iter().filter(same_form).peekable();
                let is_permitted =
                    allowed.peek().is_none() || allowed.any(|base| name.is_within(base) == Some(true));
                if !is_permitted || excluded.iter().filter(same_form).any(|base| name.may_be_within(base)) {
                    return Err(certificate.fault(format_args!(
                        "{} violates the name constraints of its authority: reissue it with names that these allow",
                        name.describe()
                    )));
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Form::{Address, Dns, Email, Uri};

    #[test]
    fn subtrees_hold_the_names_below_their_base() {
        for (name, base, expected) in [
            (Dns("a.Example.com"), Dns("example.com"), Some(true)),
            (Dns("example.com."), Dns("example.com"), Some(true)),
            (Dns("badexample.com"), Dns("example.com"), Some(false)),
            (Dns("example.com"), Dns(".example.com"), Some(false)),
            (Dns("*.com"), Dns("example.com"), Some(false)),
            (Dns("anything"), Dns(""), Some(true)),
            (Email("a@example.com"), Email("example.com"), Some(true)),
            (Email("a@b.example.com"), Email("example.com"), Some(false)),
            (Email("a@b.example.com"), Email(".example.com"), Some(true)),
            (Email("b@example.com"), Email("a@example.com"), Some(false)),
            (Uri("spiffe://example.com/ns/a"), Uri("example.com"), Some(true)),
            (Uri("https://example.com@evil.org:1/"), Uri("example.com"), Some(false)),
            (Uri("urn:x"), Uri("example.com"), None),
            (Address(vec![10, 1, 2, 3]), Address(vec![10, 0, 0, 0, 255, 0, 0, 0]), Some(true)),
            (Address(vec![11, 1, 2, 3]), Address(vec![10, 0, 0, 0, 255, 0, 0, 0]), Some(false)),
            (Address(vec![0; 16]), Address(vec![0; 8]), Some(false)),
        ] {
            assert_eq!(name.is_within(&base), expected, "{} in {}", name.describe(), base.describe());
        }
    }

    #[test]
    fn a_wildcard_cannot_cover_an_excluded_host() {
        assert!(Dns("*.example.com").may_be_within(&Dns("secret.example.com")));
        assert!(Dns("a.*.example.com").may_be_within(&Dns(".secret.example.com")));
        assert!(!Dns("*.example.com").may_be_within(&Dns(".secret.example.com")));
        assert!(!Dns("*.example.com").may_be_within(&Dns("example.org")));
    }
}
