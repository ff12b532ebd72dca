//! `krb5.conf`, in the profile format of MIT Kerberos. Unknown sections and keys are ignored. Of several values of
//! one key, the first counts, except in lists such as `kdc`.

mod profile;

use std::io;
use std::time::Duration;

use crate::crypto::EncryptionType::{self, Aes128Sha1, Aes128Sha256, Aes256Sha1, Aes256Sha384};
use crate::error::{ErrorKind, KerberosError, Result};
use profile::Profile;

const KDC_PORT: u16 = 88;
const DEFAULTS: &str = "libdefaults";

/// Reads the files of a configuration.
pub trait ConfigFiles {
    /// Returns the text of a file.
    ///
    /// # Errors
    /// The file cannot be read.
    fn read(&self, path: &str) -> io::Result<String>;

    /// Returns the names of the files in a directory.
    ///
    /// # Errors
    /// The directory cannot be read.
    fn list(&self, directory: &str) -> io::Result<Vec<String>>;
}

struct NoFiles;

impl ConfigFiles for NoFiles {
    fn read(&self, _: &str) -> io::Result<String> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn list(&self, _: &str) -> io::Result<Vec<String>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// A validated `krb5.conf`.
#[derive(Debug, Clone)]
pub struct Krb5Config {
    profile: Profile,
    pub(crate) clock_skew_ms: i64,
    pub(crate) ticket_lifetime_ms: i64,
    kdc_timeout_ms: i64,
    permitted: Vec<EncryptionType>,
}

impl Profile {
    /// Returns a duration in `[libdefaults]`, or `None` if it is missing or malformed. A number without a unit counts
    /// in `unit_ms`.
    fn duration_ms(&self, key: &str, unit_ms: i64) -> Option<i64> {
        duration_ms(self.first(&[DEFAULTS, key])?, unit_ms)
    }

    /// Returns the supported types in a list of encryption types, or `default` if the key is not set.
    fn encryption_types(&self, key: &str, default: &[EncryptionType]) -> Result<Vec<EncryptionType>> {
        let Some(list) = self.first(&[DEFAULTS, key]) else { return Ok(default.to_vec()) };
        let mut types = Vec::new();
        for word in words(list) {
            let named: &[EncryptionType] = match &*word.trim_start_matches(['+', '-']).to_ascii_lowercase() {
                "default" | "aes" => &EncryptionType::ALL,
                "aes128-cts-hmac-sha1-96" | "aes128-cts" | "aes128-sha1" | "17" => &[Aes128Sha1],
                "aes256-cts-hmac-sha1-96" | "aes256-cts" | "aes256-sha1" | "18" => &[Aes256Sha1],
                "aes128-cts-hmac-sha256-128" | "aes128-sha2" | "19" => &[Aes128Sha256],
                "aes256-cts-hmac-sha384-192" | "aes256-sha2" | "20" => &[Aes256Sha384],
                _ => &[],
            };
            for etype in named {
                if word.starts_with('-') {
                    types.retain(|known| known != etype);
                } else if !types.contains(etype) {
                    types.push(*etype);
                }
            }
        }
        if types.is_empty() {
            let message = format!(
                "{key} = {list} has no supported encryption type: add aes256-cts-hmac-sha1-96 or another AES type; \
                 RC4 and DES are not supported"
            );
            return Err(KerberosError::new(ErrorKind::EncryptionType, message));
        }
        Ok(types)
    }
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split([' ', '\t', ',']).filter(|word| !word.is_empty())
}

/// Parses `300`, `1d 2h 3m 4s`, `h:m[:s]` or `d-h:m:s`. A unit may be a word, as in `24hours`.
fn duration_ms(text: &str, unit_ms: i64) -> Option<i64> {
    const DAY_MS: i64 = 86_400_000;
    let number = |digits: &str| digits.trim().parse::<u32>().ok().map(i64::from);
    if let Some(count) = number(text) {
        return Some(count * unit_ms);
    }
    if text.contains(':') {
        let (days, time) = text.split_once('-').unwrap_or(("0", text));
        let mut total = number(days)? * DAY_MS;
        let mut units = [3_600_000, 60_000, 1_000].into_iter();
        for part in time.split(':') {
            total += number(part)? * units.next()?;
        }
        return Some(total);
    }
    let mut total = 0;
    let mut units = [('d', DAY_MS), ('h', 3_600_000), ('m', 60_000), ('s', 1_000)].into_iter();
    let mut rest = text;
    while !rest.is_empty() {
        let (digits, word) = rest.split_at(rest.find(char::is_alphabetic)?);
        let (_, unit_ms) =
            units.find(|(letter, _)| word.starts_with([*letter, letter.to_ascii_uppercase()]))?;
        total += number(digits)? * unit_ms;
        rest = word.trim_start_matches(char::is_alphabetic);
    }
    Some(total)
}

/// Parses `host`, `host:port` or `[address]:port`. Returns `None` for the URL of a KDC proxy.
fn kdc_address(text: &str) -> Option<(String, u16)> {
    let text = text.strip_prefix("tcp/").or_else(|| text.strip_prefix("udp/")).unwrap_or(text);
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']').map(|(host, port)| (host, port.strip_prefix(':')))?,
        None if text.matches(':').count() == 1 => {
            text.split_once(':').map(|(host, port)| (host, Some(port)))?
        }
        None => (text, None),
    };
    let port = port.map_or(Some(KDC_PORT), |port| port.parse().ok())?;
    (!host.contains('/')).then(|| (host.to_owned(), port))
}

impl Krb5Config {
    /// Parses a configuration without includes. An empty text gives the defaults.
    ///
    /// # Errors
    /// The text is malformed, or permits no supported encryption type.
    pub fn parse(text: &str) -> Result<Krb5Config> {
        Krb5Config::of(Profile::parse(text, &NoFiles)?)
    }

    /// Reads the file at `path` and the files that it includes.
    ///
    /// # Errors
    /// As [`Krb5Config::parse`], or a file cannot be read.
    pub fn load(path: &str, files: &dyn ConfigFiles) -> Result<Krb5Config> {
        Krb5Config::load_list(&[path], files)
    }

    /// Reads a list of files, as in `KRB5_CONFIG`. The earlier ones take precedence.
    ///
    /// # Errors
    /// As [`Krb5Config::load`].
    pub fn load_list(paths: &[&str], files: &dyn ConfigFiles) -> Result<Krb5Config> {
        Krb5Config::of(Profile::load(paths, files)?).map_err(|error| error.context(paths.join(":")))
    }

    fn of(profile: Profile) -> Result<Krb5Config> {
        let lifetime = profile.first(&[DEFAULTS, "ticket_lifetime"]).unwrap_or("24h");
        let ticket_lifetime_ms = duration_ms(lifetime, 1_000).ok_or_else(|| {
            KerberosError::invalid(format!(
                "ticket_lifetime = {lifetime} is not a duration such as 300, 5m or 1d 12h"
            ))
        })?;
        Ok(Krb5Config {
            ticket_lifetime_ms,
            // Java uses the defaults in place of malformed values of these two.
            clock_skew_ms: profile.duration_ms("clockskew", 1_000).unwrap_or(300_000),
            kdc_timeout_ms: profile.duration_ms("kdc_timeout", 1).filter(|ms| *ms > 0).unwrap_or(5_000),
            permitted: profile.encryption_types("permitted_enctypes", &EncryptionType::ALL)?,
            profile,
        })
    }

    /// Replaces the default realm and its KDCs.
    #[must_use]
    pub fn with_default_realm(mut self, realm: &str, kdcs: &[&str]) -> Krb5Config {
        self.profile.replace(&[DEFAULTS, "default_realm"], realm.to_owned());
        self.profile.replace(&["realms", realm, "kdc"], kdcs.join(" "));
        self
    }

    /// Returns a value in `[libdefaults]`.
    #[must_use]
    pub fn default_value(&self, key: &str) -> Option<&str> {
        self.profile.first(&[DEFAULTS, key])
    }

    fn is_disabled(&self, key: &str) -> Option<bool> {
        let value = self.default_value(key)?.to_ascii_lowercase();
        Some(["false", "no", "n", "nil", "off", "0"].contains(&value.as_str()))
    }

    /// Returns `default_realm`.
    #[must_use]
    pub fn default_realm(&self) -> Option<&str> {
        self.default_value("default_realm")
    }

    /// Returns the host and port of each KDC that is listed for a realm.
    #[must_use]
    pub fn kdcs(&self, realm: &str) -> Vec<(String, u16)> {
        self.profile
            .all(&["realms", realm, "kdc"])
            .into_iter()
            .flat_map(words)
            .filter_map(kdc_address)
            .collect()
    }

    /// Returns `dns_lookup_kdc`: whether the KDCs of a realm without any in the file are found in DNS.
    #[must_use]
    pub fn finds_kdcs_in_dns(&self) -> bool {
        !self.is_disabled("dns_lookup_kdc").or_else(|| self.is_disabled("dns_fallback")).unwrap_or(false)
    }

    /// Returns `dns_canonicalize_hostname`: whether a short host name is completed with its domain.
    #[must_use]
    pub fn canonicalizes_hosts(&self) -> bool {
        self.is_disabled("dns_canonicalize_hostname") != Some(true)
    }

    /// Returns `kdc_timeout`, the time limit of one request to one KDC.
    #[must_use]
    pub fn kdc_timeout(&self) -> Duration {
        Duration::from_millis(self.kdc_timeout_ms.unsigned_abs())
    }

    /// Returns the realm of a host by `[domain_realm]`. The longest matching suffix decides.
    #[must_use]
    pub fn realm_of_host(&self, host: &str) -> Option<&str> {
        let domains = host.match_indices('.').flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        [host].into_iter().chain(domains).find_map(|domain| self.profile.first(&["domain_realm", domain]))
    }

    /// Returns the realm after `current` on the path from a client's realm to `target`, by `[capaths]`.
    pub(crate) fn next_realm<'a>(&'a self, client: &str, current: &str, target: &'a str) -> &'a str {
        let path = self.profile.all(&["capaths", client, target]);
        let path: Vec<&str> = path.into_iter().flat_map(words).filter(|realm| *realm != ".").collect();
        let next = if current == client {
            Some(0)
        } else {
            path.iter().position(|realm| *realm == current).map(|at| at + 1)
        };
        next.and_then(|at| path.get(at).copied()).unwrap_or(target)
    }

    /// Returns the type with this number if it is supported and permitted. `subject` names what uses it.
    pub(crate) fn permit(&self, number: i32, subject: &str) -> Result<EncryptionType> {
        let etype = EncryptionType::of(number, subject)?;
        if !self.permitted.contains(&etype) {
            let name = crate::crypto::type_name(number);
            let message =
                format!("{subject} uses {name}, which permitted_enctypes in krb5.conf does not list");
            return Err(KerberosError::new(ErrorKind::EncryptionType, message));
        }
        Ok(etype)
    }

    /// Returns the permitted types in the list `key`, for a request to a KDC.
    pub(crate) fn requested_types(&self, key: &str) -> Result<Vec<EncryptionType>> {
        let mut types = self.profile.encryption_types(key, &self.permitted)?;
        types.retain(|etype| self.permitted.contains(etype));
        Ok(types)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) struct Files(pub(super) &'static [(&'static str, &'static str)]);

    impl ConfigFiles for Files {
        fn read(&self, path: &str) -> io::Result<String> {
            let found = self.0.iter().find(|(known, _)| *known == path);
            Ok(found.ok_or(io::ErrorKind::NotFound)?.1.to_owned())
        }

        fn list(&self, directory: &str) -> io::Result<Vec<String>> {
            Ok(self
                .0
                .iter()
                .filter_map(|(path, _)| path.strip_prefix(directory).map(str::to_owned))
                .collect())
        }
    }

    #[test]
    fn includes_are_read_in_place_and_the_first_value_counts() {
        let files = Files(&[
            ("/k", "includedir /d/\n[libdefaults]\n default_realm = LATE\ninclude /more\n clockskew = 2m\n"),
            ("/d/b.conf", "[libdefaults]\ndefault_realm = B\npermitted_enctypes = camellia, aes -aes128-cts"),
            ("/d/a", "[libdefaults]\n; default_realm = NO\ndefault_realm = \"A\""),
            ("/d/a.rpmsave", "}"),
            (
                "/more",
                "[realms]\nA =\n{\n kdc = one two:750\n kdc = https://proxy/kdc\n kdc = tcp/[::1]:89\n}*",
            ),
        ]);
        let config = Krb5Config::load("/k", &files).unwrap();
        assert_eq!((config.default_realm(), config.clock_skew_ms), (Some("A"), 120_000));
        assert_eq!(config.permitted, [Aes256Sha1, Aes256Sha384, Aes128Sha256]);
        assert_eq!(config.kdcs("A"), [("one".into(), 88), ("two".into(), 750), ("::1".into(), 89)]);
        assert_eq!(config.with_default_realm("A", &["other"]).kdcs("A"), [("other".into(), 88)]);
    }

    #[test]
    fn errors_name_the_file_and_the_cause() {
        let error = |files| Krb5Config::load("/k", &Files(files)).unwrap_err().to_string();
        assert!(error(&[("/k", "include /k")]).contains("cycle"));
        assert!(error(&[("/k", "include /gone")]).starts_with("/k: /gone: "));
        assert_eq!(error(&[("/k", "[realms]\n}")]), "/k: line 2: a closing brace has no opening brace");
        assert!(error(&[("/k", "[libdefaults]\nticket_lifetime = long")]).contains("ticket_lifetime = long"));
        assert!(error(&[("/k", "[libdefaults]\npermitted_enctypes = rc4-hmac")]).contains("RC4"));
    }

    #[test]
    fn durations() {
        let seconds = |text| duration_ms(text, 1_000).map(|ms| ms / 1_000);
        assert_eq!(
            ["90", "3m4s", "1:30", "0:0:5", "10 min"].map(seconds),
            [90, 184, 5_400, 5, 600].map(Some)
        );
        assert_eq!(["1d 2h", "1D2H", "26hours", "1-2:00:00"].map(seconds), [Some(93_600); 4]);
        assert_eq!(["h", "1:2:3:4", "2s1m", "1h 5", "1w", "-1:00"].map(seconds), [None; 6]);
    }

    #[test]
    fn a_remark_is_no_kdc_and_malformed_limits_have_their_defaults() {
        let text = "[libdefaults]\nticket_lifetime = 10h # a shift\nclockskew = soon\nkdc_timeout = 0\n\
                    [realms]\nA = {\nkdc = dc1 ; the main site\n}";
        let config = Krb5Config::parse(text).unwrap();
        assert_eq!((config.ticket_lifetime_ms, config.clock_skew_ms), (36_000_000, 300_000));
        assert_eq!(config.kdc_timeout(), Duration::from_secs(5));
        assert_eq!(config.kdcs("A"), [("dc1".into(), 88)]);
    }

    #[test]
    fn realms_of_hosts_and_paths_between_realms() {
        let text = "[domain_realm]\n.a.com = A\nb.a.com = B\n[capaths]\nC = {\n T = X\n T = Y\n D = .\n}";
        let config = Krb5Config::parse(text).unwrap();
        let realms = ["h.a.com", "b.a.com", "h.b.a.com", "a.com"].map(|host| config.realm_of_host(host));
        assert_eq!(realms, [Some("A"), Some("B"), Some("B"), None]);
        assert_eq!(["C", "X", "Y", "Z"].map(|at| config.next_realm("C", at, "T")), ["X", "Y", "T", "T"]);
        assert_eq!(config.next_realm("C", "C", "D"), "D");
    }
}
