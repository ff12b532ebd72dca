//! A listener's side of Kerberos: its keys, which follow the keytab, and its rules for user names.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use ottla_kerberos::{ErrorKind, KerberosError, Keys, Random, ReplayCache, SaslServer, ServerStep};

use super::{LoginOptions, PrincipalRules, Result, files};

/// Accepts the tickets that the keys of one principal decrypt. In Active Directory, those are the tickets for all names
/// of its account. It needs no KDC.
#[derive(Debug)]
pub struct Acceptor {
    options: LoginOptions,
    rules: PrincipalRules,
    replays: Arc<ReplayCache>,
    /// The keys, or the reason why the keytab no longer has any.
    keys: Mutex<Result<Arc<Keys>>>,
}

impl Acceptor {
    /// Reads the keytab. All acceptors of a process must share `replays`, or a token works once for each.
    ///
    /// # Errors
    /// The options name no principal with a usable key.
    pub fn load(options: LoginOptions, rules: PrincipalRules, replays: Arc<ReplayCache>) -> Result<Acceptor> {
        let keys = Mutex::new(Ok(Arc::new(options.read_keys()?)));
        Ok(Acceptor { options, rules, replays, keys })
    }

    /// Returns the current keys.
    ///
    /// # Errors
    /// The last reload found none.
    pub fn keys(&self) -> Result<Arc<Keys>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads the keytab again, with blocking I/O. A key that was removed from it, or with it, stops working.
    ///
    /// # Errors
    /// The file is unreadable or damaged, perhaps because it is being written. The previous keys stay in use.
    pub fn reload(&self) -> Result<()> {
        let (path, principal) = self.options.keytab()?;
        let keys = match files::read(path) {
            Ok(bytes) => Keys::from_keytab(&bytes, principal, &self.options.config),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(KerberosError::new(ErrorKind::Rejected, error.to_string()))
            }
            Err(error) => Err(KerberosError::invalid(error.to_string())),
        };
        match keys.map_err(|error| error.context(format_args!("keytab {path}"))) {
            Err(error) if error.kind() == ErrorKind::Invalid => return Err(error),
            keys => *self.keys.lock().unwrap_or_else(PoisonError::into_inner) = keys.map(Arc::new),
        }
        Ok(())
    }

    pub(crate) fn rules(&self) -> &PrincipalRules {
        &self.rules
    }

    pub(crate) fn receive(
        &self,
        server: &mut SaslServer,
        token: &[u8],
        now_ms: i64,
        random: Random<'_>,
    ) -> Result<ServerStep> {
        // Only the log may show the keytab's path and principals.
        let keys = self.keys().map_err(|error| KerberosError::new(ErrorKind::Rejected, error.to_string()))?;
        server.receive(token, (&keys, &self.options.config, &self.replays), now_ms, random)
    }
}
