//! The service tickets of a GSSAPI client.
//!
//! Connections take them from a cache. Everything that blocks (files, DNS and the KDC) runs on the login's own
//! thread, which starts with the first connection and ends with the last [`Security`](crate::Security). So a slow
//! KDC stalls no runtime, and its reply still fills the cache after the connection attempt has timed out.

mod network;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::Duration;

use ottla_kerberos::{Credential, ErrorKind, KerberosError};
use ottla_security::jaas::Entry;
use ottla_security::kerberos::{Initiator, InitiatorIo, LoginOptions};
use ottla_security::stores::Settings;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::{info, warn};

use network::Network;

/// The most hosts with a cached ticket, and the most waiting requests.
const MAX_HOSTS: usize = 1_024;
/// The pause between attempts to replace a ticket that is still valid.
const REPLACE_BACKOFF_MS: i64 = 10_000;
/// The longest sleep of the thread. Its timer does not count the time in which the machine is suspended.
const MAX_SLEEP_MS: i64 = 60_000;

type Result<T> = std::result::Result<T, KerberosError>;
type Cache = Arc<Mutex<HashMap<String, Cached>>>;

/// Fills `out` from the operating system's random number generator.
pub(crate) fn random(out: &mut [u8]) {
    getrandom::fill(out).expect("CLIENT-70 the operating system provides random numbers");
}

/// A Kerberos login with its service tickets.
pub(crate) struct Tickets {
    cache: Cache,
    requests: SyncSender<Request>,
    /// The thread's state, until the thread takes it.
    idle: Arc<Mutex<Option<Worker>>>,
    now_ms: fn() -> i64,
}

struct Cached {
    ticket: Arc<Credential>,
    replace_at_ms: i64,
}

struct Request {
    host: String,
    address: IpAddr,
    /// `None` to replace a ticket in the background.
    reply: Option<oneshot::Sender<Result<Arc<Credential>>>>,
}

struct Worker {
    login: Initiator,
    io: Box<dyn InitiatorIo + Send>,
    cache: Cache,
    requests: Receiver<Request>,
}

impl Tickets {
    /// Validates the settings and reads the files that they name, without contacting a KDC.
    pub(crate) fn load(entry: &Entry, get: Settings<'_>) -> Result<Tickets> {
        let options =
            LoginOptions::load(entry, &|name| std::env::var(name).ok(), rustix::process::getuid().as_raw())?;
        let login = Initiator::load(options, get)?;
        Ok(Tickets::new(login, Box::new(Network::default()), ottla_base::clock::now_ms))
    }

    fn new(login: Initiator, io: Box<dyn InitiatorIo + Send>, now_ms: fn() -> i64) -> Tickets {
        let (cache, (sender, requests)) = (Cache::default(), mpsc::sync_channel(MAX_HOSTS));
        let worker = Worker { login, io, cache: cache.clone(), requests };
        Tickets { cache, requests: sender, idle: Arc::new(Mutex::new(Some(worker))), now_ms }
    }

    /// Returns a valid ticket for the node at `host`, if there is one. If it is old, its replacement is requested.
    pub(crate) fn cached(&self, host: &str, address: IpAddr) -> Option<Arc<Credential>> {
        let (mut cache, now_ms) = (self.cache.lock(), (self.now_ms)());
        let cached = cache.get_mut(host).filter(|cached| cached.ticket.end_ms() > now_ms)?;
        if cached.replace_at_ms <= now_ms {
            cached.replace_at_ms = now_ms + REPLACE_BACKOFF_MS;
            // If the queue is full, a later connection tries again.
            let _ = self.requests.try_send(Request { host: host.to_owned(), address, reply: None });
        }
        Some(cached.ticket.clone())
    }

    /// Obtains a ticket for the node at `host`, which has `address`.
    pub(crate) async fn fetch(&self, host: &str, address: IpAddr) -> Result<Arc<Credential>> {
        let failed = |why: &dyn std::fmt::Display| {
            KerberosError::new(
                ErrorKind::Temporary,
                format!("the Kerberos login thread is unavailable: {why}"),
            )
        };
        if self.idle.lock().is_some() {
            let idle = self.idle.clone();
            let run = move || {
                let worker = idle.lock().take();
                worker.into_iter().for_each(Worker::run);
            };
            thread::Builder::new()
                .name("kerberos-login".to_owned())
                .spawn(run)
                .map_err(|error| failed(&error))?;
        }
        let (reply, replied) = oneshot::channel();
        let request = Request { host: host.to_owned(), address, reply: Some(reply) };
        self.requests.try_send(request).map_err(|error| failed(&error))?;
        replied.await.map_err(|error| failed(&error))?
    }

    /// Discards a ticket that the node at `host` has rejected. Its key may have left the node's keytab.
    pub(crate) fn forget(&self, host: &str) {
        self.cache.lock().remove(host);
    }
}

impl Worker {
    fn run(mut self) {
        loop {
            let sleep_ms = self.login.refresh_at_ms().map_or(MAX_SLEEP_MS, |at_ms| at_ms - self.io.now_ms());
            let sleep = Duration::from_millis(sleep_ms.clamp(0, MAX_SLEEP_MS).unsigned_abs());
            let request = match self.requests.recv_timeout(sleep) {
                Ok(request) => Some(request),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            // First, because a service ticket ends no later than the ticket-granting ticket.
            if self.login.refresh_at_ms().is_some_and(|at_ms| at_ms <= self.io.now_ms()) {
                match self.login.refresh(&mut *self.io) {
                    Ok(tgt) => info!("refreshed the Kerberos login of {}", tgt.client()),
                    Err(error) => warn!(
                        "failed to refresh the Kerberos login: {error}; using the tickets until they expire"
                    ),
                }
            }
            request.into_iter().for_each(|request| self.serve(request));
        }
    }

    fn serve(&mut self, Request { host, address, reply }: Request) {
        let Some(reply) = reply else {
            if let Err(error) = self.obtain(&host, address) {
                warn!("failed to replace the Kerberos ticket for {host}: {error}; using it until it expires");
            }
            return;
        };
        if reply.is_closed() {
            return;
        }
        // An earlier request may have been for the same host.
        let cached = self.cache.lock().get(&host).map(|cached| cached.ticket.clone());
        let valid = cached.filter(|ticket| ticket.end_ms() > self.io.now_ms());
        if let Err(Err(error)) = reply.send(valid.map_or_else(|| self.obtain(&host, address), Ok)) {
            warn!("failed to get a Kerberos ticket for {host} before the connection timed out: {error}");
        }
    }

    fn obtain(&mut self, host: &str, address: IpAddr) -> Result<Arc<Credential>> {
        let name = network::principal_host(host, address, self.login.config());
        let ticket = Arc::new(self.login.service_ticket(&name, &mut *self.io)?);
        let replace_at_ms = self.login.replace_at_ms(&ticket, &*self.io);
        let mut cache = self.cache.lock();
        if cache.len() >= MAX_HOSTS && !cache.contains_key(host) {
            cache.clear();
        }
        cache.insert(host.to_owned(), Cached { ticket: ticket.clone(), replace_at_ms });
        Ok(ticket)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::atomic::{AtomicI64, Ordering};

    use ottla_kerberos::Krb5Config;
    use ottla_kerberos::testing::{Kdc, keytab};
    use ottla_security::jaas::KERBEROS_MODULE;

    use super::*;

    static NOW_MS: AtomicI64 = AtomicI64::new(1_700_000_000_000);
    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn now_ms() -> i64 {
        NOW_MS.load(Ordering::SeqCst)
    }

    /// A KDC that waits for a permit before each reply.
    struct Gated(Receiver<()>);

    impl InitiatorIo for Gated {
        fn now_ms(&self) -> i64 {
            now_ms()
        }

        fn random(&self, out: &mut [u8]) {
            random(out);
        }

        fn send(&mut self, _: &Krb5Config, _: &str, request: &[u8]) -> Result<Vec<u8>> {
            self.0.recv().map_err(|_| KerberosError::new(ErrorKind::Temporary, "down"))?;
            Ok(Kdc::default().reply(request, now_ms()))
        }
    }

    #[tokio::test]
    async fn a_valid_ticket_is_used_while_the_kdc_hangs_and_is_then_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().display();
        std::fs::write(format!("{dir}/keytab"), keytab("alice@A", &[(1, 18)])).unwrap();
        std::fs::write(format!("{dir}/conf"), "[libdefaults]\ndns_canonicalize_hostname = false").unwrap();
        let line = format!(
            "{KERBEROS_MODULE} required useKeyTab=true keyTab=\"{dir}/keytab\" principal=\"alice@A\" serviceName=kafka;"
        );
        let variable =
            |name: &str| (name == "KAFKA_OPTS").then(|| format!("-Djava.security.krb5.conf={dir}/conf"));
        let options = LoginOptions::load(&Entry::parse(&line).unwrap(), &variable, 0).unwrap();
        let (permits, gate) = mpsc::sync_channel(0);
        let tickets =
            Tickets::new(Initiator::load(options, &|_| None).unwrap(), Box::new(Gated(gate)), now_ms);
        // A login takes two requests, and a service ticket one.
        let permit_three = || (0..3).for_each(|_| permits.send(()).unwrap());

        assert!(tickets.cached("b", ADDRESS).is_none());
        let (first, ()) = tokio::join!(biased; tickets.fetch("b", ADDRESS), async { permit_three() });
        let first = first.unwrap();
        assert_eq!(first.server().to_string(), "kafka/b@A");

        NOW_MS.fetch_add(3_500_000, Ordering::SeqCst);
        assert!(Arc::ptr_eq(&tickets.cached("b", ADDRESS).unwrap(), &first));
        permit_three();
        assert_eq!(tickets.fetch("b", ADDRESS).await.unwrap().end_ms(), now_ms() + 3_600_000);

        drop(permits);
        NOW_MS.fetch_add(3_600_000, Ordering::SeqCst);
        assert!(tickets.cached("b", ADDRESS).is_none());
        assert_eq!(tickets.fetch("b", ADDRESS).await.unwrap_err().kind(), ErrorKind::Temporary);
    }
}
