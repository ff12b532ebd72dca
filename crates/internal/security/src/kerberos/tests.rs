//! Logins, renewals and SASL exchanges with files on disk, a KDC in memory and a controlled clock.

use std::fs;
use std::sync::Arc;

use ottla_kerberos::testing::{Kdc, cache, keytab, random};
use ottla_kerberos::{Credential, ErrorKind, KerberosError, Krb5Config, Random, ReplayCache, SaslClient};
use ottla_protocol::messages::SaslAuthenticateResponse;
use ottla_protocol::wire::Message;
use tempfile::TempDir;

use super::*;
use crate::jaas::{Entry, KERBEROS_MODULE};
use crate::sasl::authenticator::{Authenticator, AuthenticatorStep, ListenerContext};
use crate::sasl::scram::{self, Hash};
use crate::sasl::{SaslMechanism, Users};

const NOW: i64 = 1_700_000_000_000;
const HOUR: i64 = 3_600_000;
const KAFKA: &str = "kafka/host@A";
const KEYTAB: &str = "useKeyTab=true keyTab=\"$/keytab\" principal=\"kafka/host\" serviceName=kafka";
const CACHE: &str = "useTicketCache=true serviceName=kafka";

struct Site(TempDir);

impl Site {
    fn new() -> Site {
        let site = Site(TempDir::new().unwrap());
        site.write(
            "krb5.conf",
            b"[libdefaults]\ndefault_realm = A\ndns_lookup_kdc = no\n[realms]\nA = {\nkdc = k\n}",
        );
        site.write("keytab", &keytab(KAFKA, &[(1, 18)]));
        site
    }

    fn write(&self, file: &str, bytes: &[u8]) {
        fs::write(self.0.path().join(file), bytes).unwrap();
    }

    /// `$` in the options is the site's directory.
    fn options(&self, options: &str) -> Result<LoginOptions> {
        let dir = self.0.path().display().to_string();
        let entry =
            Entry::parse(&format!("{KERBEROS_MODULE} required {};", options.replace('$', &dir))).unwrap();
        let variable = |name: &str| match name {
            "KAFKA_OPTS" => Some(format!("-Djava.security.krb5.conf={dir}/krb5.conf")),
            "KRB5CCNAME" => Some(format!("FILE:{dir}/cache")),
            _ => None,
        };
        LoginOptions::load(&entry, &variable, 1_000)
    }

    fn initiator(&self, options: &str) -> Result<Initiator> {
        let get = |key: &str| (key == "sasl.kerberos.ticket.renew.jitter").then(|| "0".to_owned());
        Initiator::load(self.options(options)?, &get)
    }

    fn acceptor(&self, options: &str) -> Result<Listener> {
        let rules = PrincipalRules::parse("DEFAULT", Some("A"))?;
        Acceptor::load(self.options(options)?, rules, Arc::new(ReplayCache::new(100))).map(Listener)
    }
}

#[derive(Default)]
struct Network {
    kdc: Kdc,
    elapsed_ms: i64,
    is_down: bool,
    requests: usize,
}

impl InitiatorIo for Network {
    fn now_ms(&self) -> i64 {
        NOW + self.elapsed_ms
    }

    fn random(&self, out: &mut [u8]) {
        random(out);
    }

    fn send(&mut self, _: &Krb5Config, _: &str, request: &[u8]) -> Result<Vec<u8>> {
        self.requests += 1;
        if self.is_down {
            return Err(KerberosError::new(ErrorKind::Temporary, "down"));
        }
        Ok(self.kdc.reply(request, self.now_ms()))
    }
}

#[test]
fn errors_of_the_settings_need_no_kdc() {
    let site = Site::new();
    site.write("rc4", &keytab(KAFKA, &[(1, 23)]));
    site.write("other", &keytab("bob@B", &[(1, 18)]));
    for (options, words) in [
        ("serviceName=kafka", "useKeyTab=true"),
        (&*KEYTAB.replace(" serviceName=kafka", ""), "No serviceName"),
        (&*format!("{KEYTAB} isInitiator=false"), "isInitiator"),
        (&*format!("{KEYTAB} keyTab=\"$/gone\""), "/gone: No such file"),
        (&*format!("{KEYTAB} keyTab=\"$/rc4\""), "RC4"),
        (&*format!("{KEYTAB} principal=bob"), "no key of bob@A; it has kafka/host@A"),
        (&*format!("{KEYTAB} keyTab=\"$/other\" principal=\"bob@B\""), "Cannot locate KDC"),
        (CACHE, "run kinit"),
        (&*format!("{CACHE} ticketCache=\"KEYRING:persistent:0\""), "only FILE:"),
    ] {
        let error = site.initiator(options).unwrap_err().to_string();
        assert!(error.contains(words), "{options}: {error}");
    }
    let conflict =
        Initiator::load(site.options(KEYTAB).unwrap(), &|key| key.ends_with("name").then(|| "k".into()));
    assert!(conflict.unwrap_err().to_string().contains("Conflicting serviceName"));
    assert!(site.acceptor(&format!("{KEYTAB} isInitiator=false")).is_ok());
    assert!(site.acceptor(CACHE).unwrap_err().to_string().contains("needs a keytab"));
}

#[test]
fn an_entry_may_name_an_account_and_spell_it_in_another_case() {
    let site = Site::new();
    site.write("keytab", &keytab("svc-kafka@A", &[(1, 18)]));
    let listener = site.acceptor("useKeyTab=true keyTab=\"Any:File:$/keytab\" principal=SVC-Kafka").unwrap();
    let step =
        listener.exchange(Authenticator::default(), 1, &Kdc::default().issue("alice@A", "svc-kafka@A", NOW));
    assert!(matches!(step, AuthenticatorStep::Welcome { .. }), "{step:?}");

    site.write("cache", &cache(&Kdc::default().issue("alice@A", "krbtgt/A@A", NOW)));
    let mut login = site.initiator(&format!("{CACHE} principal=Alice")).unwrap();
    assert_eq!(login.service_ticket("b", &mut Network::default()).unwrap().client().to_string(), "alice@A");
}

#[test]
fn a_keytab_login_is_repeated_in_time_and_survives_an_outage_and_a_new_key() {
    let (site, mut network) = (Site::new(), Network::default());
    let mut login = site.initiator(KEYTAB).unwrap();
    assert_eq!(login.refresh_at_ms(), None);
    assert_eq!(login.service_ticket("b", &mut network).unwrap().server().to_string(), "kafka/b@A");
    assert_eq!((login.refresh_at_ms(), network.requests), (Some(NOW + HOUR * 8 / 10), 3));

    (network.elapsed_ms, network.is_down) = (HOUR * 8 / 10, true);
    login.refresh(&mut network).unwrap_err();
    assert_eq!(login.refresh_at_ms(), Some(network.now_ms() + 60_000));
    (network.is_down, network.requests) = (false, 0);
    login.service_ticket("b", &mut network).unwrap();
    assert_eq!(network.requests, 1, "the old ticket is still used");

    (network.elapsed_ms, network.kdc.key_version, network.requests) = (HOUR, 2, 0);
    for _ in 0..3 {
        assert_eq!(login.service_ticket("b", &mut network).unwrap_err().kind(), ErrorKind::WrongKey);
        network.elapsed_ms += 20_000;
    }
    assert_eq!((network.requests, login.refresh_at_ms()), (2, None), "a wrong key is tried once a minute");
    site.write("keytab", &keytab(KAFKA, &[(1, 18), (2, 18)]));
    login.service_ticket("b", &mut network).unwrap();
}

#[test]
fn a_cached_ticket_is_renewed_and_then_replaced_by_kinit() {
    let (site, mut network) = (Site::new(), Network::default());
    network.kdc.renew_until_ms = NOW + 2 * HOUR;
    let kinit = |network: &Network| {
        site.write("cache", &cache(&network.kdc.issue("alice@A", "krbtgt/A@A", network.now_ms())))
    };
    kinit(&network);
    assert!(
        site.initiator(&format!("{CACHE} principal=bob"))
            .unwrap_err()
            .to_string()
            .contains("belongs to alice@A")
    );
    let mut login = site.initiator(CACHE).unwrap();
    assert_eq!(login.service_ticket("b", &mut network).unwrap().client().to_string(), "alice@A");
    assert_eq!(network.requests, 1);
    for _ in 0..2 {
        network.elapsed_ms = login.refresh_at_ms().unwrap() - NOW;
        assert_eq!(login.refresh(&mut network).unwrap().end_ms(), network.now_ms() + HOUR);
    }
    network.elapsed_ms = 3 * HOUR;
    assert!(
        login.service_ticket("b", &mut network).unwrap_err().to_string().contains("has expired; run kinit")
    );
    network.elapsed_ms += 1_000;
    kinit(&network);
    login.service_ticket("b", &mut network).unwrap();
}

#[derive(Debug)]
struct Listener(Acceptor);

impl Users for Listener {
    fn password(&self, _: &str) -> Option<&str> {
        None
    }

    fn credential(&self, _: Hash, _: &str) -> Option<scram::Credential> {
        None
    }

    fn kerberos(&self) -> Option<(&Acceptor, Random<'_>)> {
        Some((&self.0, &random))
    }
}

impl Listener {
    fn step(&self, login: &mut Authenticator, frame: &[u8]) -> AuthenticatorStep {
        login.step(
            frame,
            ListenerContext::new(&[(SaslMechanism::Gssapi, 9_000)], self, &String::new, b"", NOW),
        )
    }

    fn begin(&self, mut login: Authenticator, version: u8) -> Authenticator {
        let handshake = [&[0, 17, 0, version, 0, 0, 0, 1, 0, 0, 0, 6][..], b"GSSAPI"].concat();
        assert!(
            matches!(self.step(&mut login, &handshake), AuthenticatorStep::Answer(_))
                && login.awaits_ticket()
        );
        login
    }

    /// Runs the exchange after a SaslHandshake of `version`, and returns its last step.
    fn exchange(&self, login: Authenticator, version: u8, ticket: &Credential) -> AuthenticatorStep {
        let mut login = self.begin(login, version);
        let (mut client, mut token) = SaslClient::start(ticket, NOW, &random).unwrap();
        loop {
            let frame = if version == 0 { token } else { authenticate(&token) };
            let challenge = match self.step(&mut login, &frame) {
                AuthenticatorStep::Answer(answer) if version == 0 => answer[4..].to_vec(),
                AuthenticatorStep::Answer(answer) => response(&answer).auth_bytes.to_vec(),
                last => return last,
            };
            assert!(!login.awaits_ticket());
            token = client.receive(&challenge).unwrap();
        }
    }

    fn accepts(&self, key_version: u32) -> bool {
        let mut kdc = Kdc::default();
        kdc.key_version = key_version;
        let step = self.exchange(Authenticator::default(), 1, &kdc.issue("alice@A", KAFKA, NOW));
        matches!(step, AuthenticatorStep::Welcome { .. })
    }
}

fn authenticate(token: &[u8]) -> Vec<u8> {
    [&[0, 36, 0, 1, 0, 0, 0, 2, 0, 0][..], &(token.len() as u32).to_be_bytes(), token].concat()
}

fn response(frame: &[u8]) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse::decode(&frame[8..], 1).unwrap()
}

#[test]
fn the_exchange_works_in_requests_in_bare_tokens_and_for_reauthentication() {
    let listener = Site::new().acceptor(KEYTAB).unwrap();
    let ticket = Kdc::default().issue("alice@A", KAFKA, NOW);
    let again = |user| Authenticator::reauthenticating(SaslMechanism::Gssapi, user);
    for (login, version) in
        [(Authenticator::default(), 0), (Authenticator::default(), 1), (again("alice"), 1)]
    {
        let step = listener.exchange(login, version, &ticket);
        let AuthenticatorStep::Welcome { answer, who, lifetime_ms: Some(9_000), .. } = step else {
            panic!("{step:?}")
        };
        assert_eq!((who.user.as_str(), answer.is_empty()), ("alice", version == 0));
    }
    let step = listener.exchange(again("bob"), 1, &ticket);
    assert!(
        matches!(step, AuthenticatorStep::Refused { why, .. } if why.contains("Cannot change principals"))
    );
}

#[test]
fn the_client_learns_only_harmless_causes_and_can_retry_temporary_ones() {
    let listener = Site::new().acceptor(KEYTAB).unwrap();
    let step = listener.exchange(Authenticator::default(), 1, &Kdc::default().issue("bob@B", KAFKA, NOW));
    let AuthenticatorStep::Refused { answer, why, is_late: true } = step else { panic!("{step:?}") };
    assert!(
        why.contains("No rules apply")
            && response(&answer).error_message.unwrap().contains("invalid credentials")
    );
    let first =
        |token: &[u8]| listener.step(&mut listener.begin(Authenticator::default(), 1), &authenticate(token));
    let token = Kdc::default().token("alice@A", KAFKA, NOW, &mut |_| {});
    assert!(matches!(first(&token), AuthenticatorStep::Answer(_)));
    assert!(
        matches!(first(&token), AuthenticatorStep::Refused { answer, why, .. } if !answer.is_empty() && why.contains("replay"))
    );
    let step =
        listener.exchange(Authenticator::default(), 1, &Kdc::default().issue("alice@A", KAFKA, NOW + HOUR));
    assert!(
        matches!(step, AuthenticatorStep::Refused { answer, why, .. } if answer.is_empty() && why.contains("(33)"))
    );
    let step = first(&Kdc::default().token("alice@A", KAFKA, NOW - HOUR, &mut |_| {}));
    let AuthenticatorStep::Refused { answer, .. } = step else { panic!("{step:?}") };
    assert!(response(&answer).error_message.unwrap().contains("Clock skew too great"));
}

#[test]
fn the_keys_follow_the_keytab_unless_it_is_damaged() {
    let site = Site::new();
    let listener = site.acceptor(KEYTAB).unwrap();
    let after = |file: &[u8]| {
        site.write("keytab", file);
        (listener.0.reload().is_ok(), listener.accepts(1), listener.accepts(2))
    };
    assert_eq!(after(&keytab(KAFKA, &[(1, 18)])), (true, true, false));
    assert_eq!(after(&keytab(KAFKA, &[(1, 18), (2, 18)])), (true, true, true));
    assert_eq!(after(&keytab(KAFKA, &[(2, 18)])), (true, false, true));
    assert_eq!(after(&keytab(KAFKA, &[(1, 18)])[..20]), (false, false, true));
    assert_eq!(after(&keytab(KAFKA, &[])), (true, false, false));
    assert_eq!(after(&keytab(KAFKA, &[(2, 18)])), (true, false, true));
    fs::remove_file(site.0.path().join("keytab")).unwrap();
    assert!(listener.0.reload().is_ok() && !listener.accepts(2));
}
