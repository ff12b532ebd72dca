//! Certificate revocation from the CRL files in `ottla.ssl.crl.location`.
//!
//! Every certificate of a path needs a current CRL that its issuer has signed. All TLS configurations of a process that name
//! the same files share one copy of the lists, which is reloaded independently of the key stores. A reload never forgets a
//! revocation by accident: a list stays in use until a list of the same CA that is not older replaces it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::SystemTime;

use super::crl::Crl;
use super::{config_error, entries};
use crate::certificate::Certificate;
use crate::jvm::SystemProperties;
use crate::stores::{Settings, StoreError, TrustStore, read_crls};

/// The key that lists the CRL files.
const CRL_LOCATION: &str = "ottla.ssl.crl.location";
/// The most lists in use for one value of that key.
const MAX_LISTS: usize = 4_096;
/// The JVM's switches for revocation checks.
const JVM_SWITCHES: [&str; 3] =
    ["com.sun.net.ssl.checkRevocation", "com.sun.security.enableCRLDP", "ocsp.enable"];

/// The lists that a TLS configuration of this process uses.
static IN_USE: Mutex<Vec<Weak<RevocationLists>>> = Mutex::new(Vec::new());

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The CRLs of some files.
#[derive(Debug)]
pub(super) struct RevocationLists {
    files: Vec<String>,
    /// Locked only to clone or replace it, so a handshake never waits for a file.
    lists: Mutex<Arc<[Arc<Crl>]>>,
    reload: Mutex<ReloadState>,
}

#[derive(Debug, Default)]
struct ReloadState {
    /// The modification times and sizes of the files; empty if one of them could not be loaded.
    versions: Vec<Option<(SystemTime, u64)>>,
    /// Whether the lists have changed since the last report.
    has_changed: bool,
    /// The problems of the last reload.
    problems: Vec<String>,
    /// The warnings that held at the last report.
    reported: Vec<String>,
}

/// The result of [`reload_revocation_lists`].
#[derive(Debug, Default)]
pub struct CrlReport {
    /// The values of `ottla.ssl.crl.location` whose lists have changed since the last call.
    pub loaded: Vec<String>,
    /// The problems that have appeared since the last call.
    pub warnings: Vec<String>,
}

/// Reloads the changed CRL files of every TLS configuration in this process, with blocking I/O. The next handshake uses the
/// new lists. `now` is in Unix seconds.
#[must_use]
pub fn reload_revocation_lists(now: i64) -> CrlReport {
    let all: Vec<Arc<RevocationLists>> = lock(&IN_USE).iter().filter_map(Weak::upgrade).collect();
    let mut report = CrlReport::default();
    all.iter().for_each(|lists| lists.reload_into(&mut report, now));
    report
}

impl RevocationLists {
    /// Returns the configured lists, or `None` without CRL files. The lists of the CAs in `trust` must have their signatures.
    pub(super) fn load(
        get: Settings<'_>,
        trust: &TrustStore,
    ) -> Result<Option<Arc<RevocationLists>>, StoreError> {
        let files = entries(get, CRL_LOCATION);
        if files.is_empty() {
            return Ok(None);
        }
        let shared = RevocationLists::shared(files).map_err(|why| config_error(CRL_LOCATION, why))?;
        let lists = shared.lists();
        for authority in authorities(trust) {
            of_issuer(&lists, &authority).for_each(drop);
        }
        // CAs of one name may share a file, so one valid list of a name is enough.
        let is_verified =
            |list: &Crl| lists.iter().any(|it| it.issuer == list.issuer && it.signer().is_some());
        match lists.iter().find(|list| list.is_doubtful() && !is_verified(list)) {
            Some(list) => Err(config_error(
                CRL_LOCATION,
                format!(
                    "the signature of {list:?} does not match that CA's key: fetch the CRL from the CA again"
                ),
            )),
            None => Ok(Some(shared)),
        }
    }

    fn shared(files: Vec<String>) -> Result<Arc<RevocationLists>, String> {
        let mut in_use = lock(&IN_USE);
        in_use.retain(|lists| lists.strong_count() > 0);
        if let Some(known) = in_use.iter().filter_map(Weak::upgrade).find(|known| known.files == files) {
            drop(in_use);
            known.reload(&mut lock(&known.reload));
            return Ok(known);
        }
        let new = RevocationLists { files, lists: Mutex::new(Arc::new([])), reload: Mutex::default() };
        let errors = new.reload(&mut lock(&new.reload));
        if let Some(error) = errors.into_iter().next() {
            return Err(error);
        }
        let new = Arc::new(new);
        in_use.push(Arc::downgrade(&new));
        Ok(new)
    }

    fn lists(&self) -> Arc<[Arc<Crl>]> {
        lock(&self.lists).clone()
    }

    /// Reads the files if they have changed. Returns why some of them could not be loaded.
    fn reload(&self, state: &mut ReloadState) -> Vec<String> {
        let version = |path: &String| {
            let file = std::fs::metadata(path).ok()?;
            Some((file.modified().ok()?, file.len()))
        };
        let versions: Vec<_> = self.files.iter().map(version).collect();
        if versions == state.versions {
            return Vec::new();
        }
        let old = self.lists();
        let (mut new, mut errors) = (Vec::new(), Vec::new());
        for path in &self.files {
            match read(path, &old) {
                Ok(lists) => new.extend(lists),
                Err(why) => errors.push(why),
            }
        }
        state.problems.clear();
        for list in &new {
            let mut keys =
                old.iter().filter(|it| it.issuer == list.issuer).filter_map(|it| it.signer()).peekable();
            if keys.peek().is_some() && !keys.any(|key| list.is_signed_by(key)) {
                state.problems.push(format!(
                    "{list:?} is not signed with that CA's known key: it is ignored unless the CA has a new key"
                ));
            }
        }
        // A doubtful list protects nothing, so it is not kept.
        let is_kept = |list: &&Arc<Crl>| {
            !list.is_doubtful() && !new.iter().any(|it| Arc::ptr_eq(it, list) || it.succeeds(list))
        };
        let kept: Vec<Arc<Crl>> = old.iter().filter(is_kept).cloned().collect();
        if errors.is_empty() {
            state.problems.extend(kept.iter().map(|list| {
                format!(
                    "{list:?} of {} is no longer in the files, and no newer one is; it stays in use until a restart",
                    list.valid.0
                )
            }));
        }
        new.extend(kept);
        if new.len() > MAX_LISTS {
            errors.push(format!("there are more than {MAX_LISTS} CRLs: remove those that are not needed"));
        } else if new.len() != old.len() || !new.iter().all(|it| old.iter().any(|old| Arc::ptr_eq(it, old))) {
            *lock(&self.lists) = new.into();
            state.has_changed = true;
        }
        state.versions = if errors.is_empty() { versions } else { Vec::new() };
        state
            .problems
            .extend(errors.iter().map(|why| format!("failed to reload: {why}; keeping the previous CRLs")));
        errors
    }

    pub(super) fn reload_into(&self, report: &mut CrlReport, now: i64) {
        let mut state = lock(&self.reload);
        self.reload(&mut state);
        if std::mem::take(&mut state.has_changed) {
            report.loaded.push(self.files.join(","));
        }
        let warnings = [state.problems.clone(), self.expirations(now)].concat();
        let new = warnings.iter().filter(|warning| !state.reported.contains(warning));
        report.warnings.extend(new.map(|warning| format!("{CRL_LOCATION}: {warning}")));
        state.reported = warnings;
    }

    /// Warns of the lists that have expired, or are in the last tenth of their lifetime, and have no successor.
    fn expirations(&self, now: i64) -> Vec<String> {
        let lists = self.lists();
        let warning = |list: &Arc<Crl>| {
            let (start, end) = (list.valid.0, list.valid.1?);
            let is_late = (end.timestamp() - now) * 10 < end.timestamp() - start.timestamp();
            let is_replaced = || lists.iter().any(|it| it.valid.1 != list.valid.1 && it.succeeds(list));
            let verb = if list.has_expired(now) { "expired" } else { "expires" };
            (is_late && !is_replaced()).then(|| {
                format!("{list:?} {verb} on {end}; from then on, all certificates of that CA are rejected: fetch a new CRL")
            })
        };
        lists.iter().filter_map(warning).collect()
    }

    /// Returns the reasons for which certificates from the CAs in `trust` are rejected, or soon will be.
    pub(super) fn warnings(&self, trust: Option<&TrustStore>, now: i64) -> Vec<StoreError> {
        let lists = self.lists();
        let unlisted =
            trust.into_iter().flat_map(authorities).filter(|it| of_issuer(&lists, it).next().is_none());
        let unlisted = unlisted.map(|authority| {
            let name = authority.subject.rfc2253();
            format!(
                "there is no CRL of '{name}', so the certificates that it signed are rejected: add its CRL"
            )
        });
        unlisted.chain(self.expirations(now)).map(|why| config_error(CRL_LOCATION, why)).collect()
    }

    /// Checks a verified path. `chain` starts with the certificate that `anchor` signed.
    pub(super) fn check_path(
        &self,
        anchor: &Certificate<'_>,
        chain: &[&Certificate<'_>],
        now: i64,
    ) -> Result<(), String> {
        if !anchor.is_self_issued() {
            self.check_listed(anchor)?;
        }
        let lists = self.lists();
        for (index, certificate) in chain.iter().enumerate() {
            let issuer = if index == 0 { anchor } else { chain[index - 1] };
            let own: Vec<&Crl> = of_issuer(&lists, issuer).collect();
            if let Some(list) = own.iter().find(|list| list.lists(certificate)) {
                return Err(revoked(certificate, list));
            }
            let covering: Vec<&Crl> = own.into_iter().filter(|list| list.covers(certificate)).collect();
            let may_sign =
                issuer.x509.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.crl_sign()));
            let why = if !may_sign {
                "its issuer's key usage does not allow signing CRLs (no cRLSign)".to_owned()
            } else if covering.iter().any(|list| !list.has_expired(now)) {
                continue;
            } else if let Some(list) = covering.first() {
                format!("{list:?} has expired: put a new one in {CRL_LOCATION}")
            } else {
                format!("{CRL_LOCATION} has no CRL for it that its issuer has signed: add that CRL")
            };
            return Err(certificate.fault(format_args!("its revocation status is unknown, because {why}")));
        }
        Ok(())
    }

    /// Checks that no list revokes a certificate that needs none: an entry of the trust store, or one that was verified before.
    pub(super) fn check_listed(&self, certificate: &Certificate<'_>) -> Result<(), String> {
        let lists = self.lists();
        lists
            .iter()
            .find(|list| list.revokes(certificate))
            .map_or(Ok(()), |list| Err(revoked(certificate, list)))
    }
}

fn revoked(certificate: &Certificate<'_>, list: &Crl) -> String {
    certificate.fault(format_args!("it is revoked by {list:?}"))
}

/// Reads the lists of a file. Those in `known` are not parsed and verified again.
fn read(path: &str, known: &[Arc<Crl>]) -> Result<Vec<Arc<Crl>>, String> {
    let parse = |encoded: &Vec<u8>| match known.iter().find(|list| list.encoded == *encoded) {
        Some(list) => Ok(list.clone()),
        None => Crl::parse(encoded).map(Arc::new).map_err(|why| format!("{path}: {why}")),
    };
    read_crls(CRL_LOCATION, path).map_err(|error| error.why)?.iter().map(parse).collect()
}

fn authorities(trust: &TrustStore) -> impl Iterator<Item = Certificate<'_>> {
    trust.0.iter().filter_map(|bytes| Certificate::parse(bytes)).filter(|it| it.check_issuer().is_ok())
}

/// The lists that have the name and the signature of `issuer`.
fn of_issuer<'a>(lists: &'a [Arc<Crl>], issuer: &Certificate<'_>) -> impl Iterator<Item = &'a Crl> + use<'a> {
    let (name, key) = (issuer.subject.canonical(), issuer.encoded.public_key.body.to_vec());
    lists.iter().map(|list| &**list).filter(move |list| list.issuer == name && list.is_signed_by(&key))
}

/// A JVM option that turns on revocation checks which the node would not make.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the JVM option -D{0}=true turns on certificate revocation checks, which would be lost: Ottla does not download CRLs or use \
     OCSP, so it would accept revoked certificates. Set {key} to a file with the CRLs of your CAs, for every listener that \
     verifies certificates, or remove the option",
    key = CRL_LOCATION
)]
pub struct RevocationOptionError(&'static str);

/// Checks that a node with these JVM options loses no revocation checks. `options` are separated by white space or NUL, as in
/// `KAFKA_OPTS` or `/proc/PID/cmdline`. `has_crl` is the result of `NodeConfig::checks_revocation`.
///
/// # Errors
/// An option turns on revocation checks, and `has_crl` is false.
pub fn check_jvm_revocation(options: &str, has_crl: bool) -> Result<(), RevocationOptionError> {
    let options = options.replace('\0', " ");
    // Quotes are honoured in the first variable and not in the second. The string may be from either kind.
    ["JAVA_TOOL_OPTIONS", "KAFKA_OPTS"].into_iter().try_for_each(|variable| {
        let properties = SystemProperties::read(&|name| (name == variable).then(|| options.clone()));
        check_revocation_properties(&properties, has_crl)
    })
}

/// Like [`check_jvm_revocation`], for options that are already parsed.
///
/// # Errors
/// A property turns on revocation checks, and `has_crl` is false.
pub fn check_revocation_properties(
    properties: &SystemProperties,
    has_crl: bool,
) -> Result<(), RevocationOptionError> {
    let is_on = |name: &&str| properties.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    match JVM_SWITCHES.into_iter().find(is_on) {
        Some(name) if !has_crl => Err(RevocationOptionError(name)),
        _ => Ok(()),
    }
}
