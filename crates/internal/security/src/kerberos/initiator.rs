//! A client's side of Kerberos: it logs in from a ticket cache or a keytab, keeps its ticket-granting ticket fresh
//! (Kafka's `KerberosLogin`), and obtains service tickets.

use ottla_kerberos::{Credential, ErrorKind, KdcExchange, KerberosError, Krb5Config, PrincipalName};

use super::{LoginOptions, Result};

const SERVICE_NAME: &str = "sasl.kerberos.service.name";
/// The pause after a failed login while there is no valid ticket.
const RETRY_BACKOFF_MS: i64 = 1_000;

/// The clock, the randomness and the network of an [`Initiator`].
pub trait InitiatorIo {
    /// Returns the time in Unix milliseconds.
    fn now_ms(&self) -> i64;

    /// Fills `out` with cryptographically secure random bytes.
    fn random(&self, out: &mut [u8]);

    /// Sends a request to a KDC of `realm`, and waits for the reply.
    ///
    /// # Errors
    /// No KDC is known or replies in time.
    fn send(&mut self, config: &Krb5Config, realm: &str, request: &[u8]) -> Result<Vec<u8>>;
}

/// The Kerberos login of a client. Its methods block on files and on [`InitiatorIo::send`].
#[derive(Debug)]
pub struct Initiator {
    options: LoginOptions,
    service_name: String,
    window_factor: f64,
    jitter: f64,
    min_relogin_ms: i64,
    tgt: Option<Credential>,
    refresh_at_ms: i64,
    /// The error of the last login, and the time until which it is returned without another attempt.
    failure: Option<(KerberosError, i64)>,
}

fn run(mut exchange: KdcExchange<'_>, config: &Krb5Config, io: &mut dyn InitiatorIo) -> Result<Credential> {
    loop {
        let (realm, request) = exchange.request(io.now_ms(), &|out| io.random(out))?;
        if let Some(ticket) = exchange.receive(&io.send(config, &realm, &request)?)? {
            return Ok(ticket);
        }
    }
}

impl Initiator {
    /// Reads the `sasl.kerberos.*` keys from `get`, and checks that a login can be attempted.
    ///
    /// # Errors
    /// A setting is invalid, or neither the ticket cache nor the keytab is usable.
    pub fn load(options: LoginOptions, get: &dyn Fn(&str) -> Option<String>) -> Result<Initiator> {
        let invalid = |why: String| Err(KerberosError::invalid(why));
        let get = |key: &str| get(key).filter(|value| !value.is_empty());
        let number = |key: &str, default: f64| {
            let Some(text) = get(key) else { return Ok(default) };
            let number = text.trim().parse().ok().filter(|number: &f64| number.is_finite() && *number >= 0.0);
            number
                .ok_or_else(|| KerberosError::invalid(format!("{key}={text} must be a number of at least 0")))
        };
        let service_name = match (options.service_name.clone(), get(SERVICE_NAME)) {
            (Some(option), Some(key)) if option != key => {
                return invalid(format!(
                    "Conflicting serviceName values found in JAAS and Kafka configs: {option} and {SERVICE_NAME}={key}"
                ));
            }
            (Some(name), _) | (None, Some(name)) => name,
            (None, None) => {
                return invalid(format!(
                    "No serviceName defined in either JAAS or Kafka config: set {SERVICE_NAME}=kafka"
                ));
            }
        };
        if !options.is_initiator {
            return invalid(
                "the JAAS entry has isInitiator=false, so it cannot open connections: remove that".into(),
            );
        }
        let client = match options.cache.as_deref().map(|name| options.read_cache(name)) {
            Some(Ok(tgt)) => tgt.client().clone(),
            Some(Err(error)) if options.keytab.is_none() => return Err(error),
            None if options.keytab.is_none() => {
                return invalid(
                    "the JAAS entry needs useKeyTab=true with keyTab and principal, or useTicketCache=true; \
                     passwords are not supported"
                        .into(),
                );
            }
            _ => {
                let keys = options.read_keys()?;
                // Building a request checks that its encryption types can be chosen.
                KdcExchange::login(&keys, &options.config).request(0, &|_| {})?;
                keys.principal().clone()
            }
        };
        let realm = client.realm();
        if options.config.kdcs(realm).is_empty() && !options.config.finds_kdcs_in_dns() {
            return invalid(format!(
                "Cannot locate KDC: krb5.conf has no `kdc = HOST` for the realm {realm}, and dns_lookup_kdc is false"
            ));
        }
        Ok(Initiator {
            options,
            service_name,
            window_factor: number("sasl.kerberos.ticket.renew.window.factor", 0.8)?,
            jitter: number("sasl.kerberos.ticket.renew.jitter", 0.05)?,
            min_relogin_ms: number("sasl.kerberos.min.time.before.relogin", 60_000.0)? as i64,
            tgt: None,
            refresh_at_ms: 0,
            failure: None,
        })
    }

    /// Returns the Kerberos configuration.
    #[must_use]
    pub fn config(&self) -> &Krb5Config {
        &self.options.config
    }

    /// Returns the time at which a new ticket should be replaced: after the window factor of its remaining life, plus
    /// jitter.
    pub fn replace_at_ms(&self, ticket: &Credential, io: &dyn InitiatorIo) -> i64 {
        let mut byte = [0];
        io.random(&mut byte);
        let fraction = (self.window_factor + self.jitter * f64::from(byte[0]) / 255.0).min(1.0);
        let start_ms = ticket.start_ms().min(io.now_ms());
        start_ms + ((ticket.end_ms() - start_ms) as f64 * fraction) as i64
    }

    /// Returns when to call [`Initiator::refresh`], or `None` while there is no ticket to keep fresh.
    #[must_use]
    pub fn refresh_at_ms(&self) -> Option<i64> {
        self.tgt.as_ref().map(|_| self.refresh_at_ms)
    }

    /// Replaces the ticket-granting ticket, and returns the new one.
    ///
    /// # Errors
    /// The login failed. The previous ticket stays in use until it expires.
    pub fn refresh(&mut self, io: &mut dyn InitiatorIo) -> Result<Credential> {
        let result = self.log_in(io);
        let now_ms = io.now_ms();
        self.refresh_at_ms = now_ms.saturating_add(self.min_relogin_ms.max(RETRY_BACKOFF_MS));
        match &result {
            Ok(tgt) => {
                self.refresh_at_ms = self.refresh_at_ms.max(self.replace_at_ms(tgt, io));
                (self.tgt, self.failure) = (Some(tgt.clone()), None);
            }
            Err(error) => {
                // Attempts with a wrong key count towards locking the account.
                let is_wrong_key = error.kind() == ErrorKind::WrongKey;
                let until_ms = if is_wrong_key { self.refresh_at_ms } else { now_ms + RETRY_BACKOFF_MS };
                self.failure = Some((error.clone(), until_ms));
                self.tgt.take_if(|tgt| tgt.end_ms() <= now_ms);
            }
        }
        result
    }

    /// As in Java, the ticket cache comes before the keytab.
    fn log_in(&mut self, io: &mut dyn InitiatorIo) -> Result<Credential> {
        if let Some(source) = &self.options.refreshed_from {
            self.options.config = source.load()?;
        }
        let has_keytab = self.options.keytab.is_some();
        match self.options.cache.as_deref().map(|name| self.cached_ticket(name, io)) {
            Some(Ok(tgt)) if !has_keytab || self.replace_at_ms(&tgt, io) > io.now_ms() => Ok(tgt),
            Some(Err(error)) if !has_keytab => Err(error),
            _ => run(KdcExchange::login(&self.options.read_keys()?, self.config()), self.config(), io),
        }
    }

    /// Returns the cache's ticket, which is renewed if it is due. The file is never written, so an earlier renewal may
    /// outlast the ticket in it.
    fn cached_ticket(&self, name: &str, io: &mut dyn InitiatorIo) -> Result<Credential> {
        let cached = self.options.read_cache(name)?;
        let renewed =
            self.tgt.clone().filter(|own| own.client() == cached.client() && own.end_ms() > cached.end_ms());
        let tgt = renewed.unwrap_or(cached);
        if tgt.end_ms() <= io.now_ms() {
            let why = format!("ticket cache {name}: the ticket of {} has expired; run kinit", tgt.client());
            return Err(KerberosError::new(ErrorKind::StaleTicket, why));
        }
        let is_scheduled = self.tgt.as_ref().is_some_and(|own| own.end_ms() == tgt.end_ms());
        if !tgt.is_renewable() || !is_scheduled && self.replace_at_ms(&tgt, io) > io.now_ms() {
            return Ok(tgt);
        }
        match run(KdcExchange::renewal(&tgt, self.config()), self.config(), io) {
            // The first login has no other ticket to fall back on.
            Err(_) if !is_scheduled => Ok(tgt),
            renewed => renewed,
        }
    }

    /// Obtains a ticket for the Kafka service on `host`. It logs in first if necessary.
    ///
    /// # Errors
    /// The login or the request failed.
    pub fn service_ticket(&mut self, host: &str, io: &mut dyn InitiatorIo) -> Result<Credential> {
        if let Some(tgt) = self.tgt.as_ref().filter(|tgt| tgt.end_ms() > io.now_ms()) {
            match self.request(tgt, host, io) {
                Err(error) if error.kind() == ErrorKind::StaleTicket => self.tgt = None,
                result => return result,
            }
        }
        if let Some((error, _)) = self.failure.as_ref().filter(|(_, until_ms)| *until_ms > io.now_ms()) {
            return Err(error.clone());
        }
        let tgt = self.refresh(io)?;
        self.request(&tgt, host, io)
    }

    fn request(&self, tgt: &Credential, host: &str, io: &mut dyn InitiatorIo) -> Result<Credential> {
        let config = self.config();
        let realm = config.realm_of_host(host).or(config.default_realm()).unwrap_or(tgt.client().realm());
        let service = PrincipalName::service(&self.service_name, host, realm);
        run(KdcExchange::service_ticket(tgt, service, config), config, io)
    }
}
