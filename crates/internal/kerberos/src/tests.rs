//! Whole exchanges with the KDC of `testing`, and seeded mutations of everything that is read.

use ottla_base::random::Random as Seeded;

use crate::error::Result;
use crate::messages::{Application, Name, Ticket, decode, encode, tag};
use crate::sasl::{INVALID, TRANSITED_POLICY_CHECKED};
use crate::testing::{Kdc, cache, keytab, name, random};
use crate::*;

const NOW: i64 = 1_700_000_000_000;
const ALICE: &str = "alice@A";
const KAFKA: &str = "kafka/host@A";

fn config(text: &str) -> Krb5Config {
    Krb5Config::parse(text).unwrap()
}

fn keys(principal: &str, versions: &[(u32, i32)]) -> Keys {
    Keys::from_keytab(&keytab(principal, versions), &name(principal), &config("")).unwrap()
}

/// Returns the ticket, and the realm of each request.
fn obtain(mut exchange: KdcExchange<'_>, kdc: &Kdc, now_ms: i64) -> Result<(Credential, Vec<String>)> {
    let mut realms = Vec::new();
    loop {
        let (realm, request) = exchange.request(now_ms, &random)?;
        realms.push(realm);
        if let Some(ticket) = exchange.receive(&kdc.reply(&request, now_ms))? {
            return Ok((ticket, realms));
        }
    }
}

struct Service(Keys, Krb5Config, ReplayCache);

impl Service {
    fn new(versions: &[(u32, i32)]) -> Service {
        Service(keys(KAFKA, versions), config(""), ReplayCache::new(100_000))
    }

    fn receive(&self, server: &mut SaslServer, token: &[u8], now_ms: i64) -> Result<ServerStep> {
        server.receive(token, (&self.0, &self.1, &self.2), now_ms, &random)
    }

    fn first(&self, token: &[u8]) -> Result<ServerStep> {
        self.receive(&mut SaslServer::default(), token, NOW)
    }

    /// Runs a whole handshake. The client's clock shows `client_ms`, and the server's [`NOW`].
    fn handshake(&self, ticket: &Credential, client_ms: i64) -> Result<String> {
        let (mut client, mut token) = SaslClient::start(ticket, client_ms, &random)?;
        let mut server = SaslServer::default();
        loop {
            match self.receive(&mut server, &token, NOW)? {
                ServerStep::Challenge(challenge) => token = client.receive(&challenge)?,
                ServerStep::Complete(principal) => {
                    assert!(client.is_complete());
                    return Ok(principal.to_string());
                }
            }
        }
    }
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T>, kind: ErrorKind, words: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() == kind && error.to_string().contains(words), "{error:?}");
}

#[test]
fn login_service_ticket_and_handshake_with_every_type() {
    for etype in 17..=20 {
        let (kdc, config) = (Kdc { etype, ..Kdc::default() }, config(""));
        let (tgt, requests) =
            obtain(KdcExchange::login(&keys(ALICE, &[(1, etype)]), &config), &kdc, NOW).unwrap();
        assert_eq!((requests.len(), tgt.end_ms()), (2, NOW + 3_600_000));
        let (ticket, _) = obtain(KdcExchange::service_ticket(&tgt, name(KAFKA), &config), &kdc, NOW).unwrap();
        assert_eq!(Service::new(&[(1, etype)]).handshake(&ticket, NOW).unwrap(), ALICE);
    }
}

#[test]
fn other_realms_are_reached_directly_by_capaths_or_by_referrals() {
    let path = |referrals: &[_], text: &str, service: &str| {
        let kdc = Kdc { referrals: referrals.to_vec(), ..Kdc::default() };
        let tgt = kdc.issue("bob@B", "krbtgt/B@B", NOW);
        let (ticket, realms) =
            obtain(KdcExchange::service_ticket(&tgt, name(service), &config(text)), &kdc, NOW)?;
        assert_eq!(Service::new(&[(1, 18)]).handshake(&ticket, NOW).unwrap(), "bob@B");
        Ok(realms.join(" "))
    };
    assert_eq!(path(&[], "", KAFKA).unwrap(), "B A");
    assert_eq!(path(&[], "[capaths]\nB = {\nA = X\n}", KAFKA).unwrap(), "B X A");
    assert_eq!(path(&[("B", "X"), ("X", "A")], "", "kafka/host@B").unwrap(), "B X A");
    assert_fails(path(&[("B", "X"), ("X", "B")], "", "kafka/host@B"), ErrorKind::Rejected, "do not end");
}

#[test]
fn a_wrong_key_and_a_reply_to_another_request_are_errors() {
    let (config, alice) = (config(""), keys(ALICE, &[(1, 18)]));
    let rotated = Kdc { key_version: 2, ..Kdc::default() };
    assert_fails(obtain(KdcExchange::login(&alice, &config), &rotated, NOW), ErrorKind::WrongKey, "(24)");
    let kdc = Kdc::default();
    let tgt = kdc.issue(ALICE, "krbtgt/A@A", NOW);
    let mut exchange = KdcExchange::service_ticket(&tgt, name(KAFKA), &config);
    let earlier = kdc.reply(&exchange.request(NOW, &random).unwrap().1, NOW);
    exchange.request(NOW, &random).unwrap();
    assert_fails(exchange.receive(&earlier), ErrorKind::Rejected, "another request");
}

#[test]
fn a_cached_ticket_is_renewed_until_its_limit() {
    let (kdc, config) = (Kdc { renew_until_ms: NOW + 7_200_000, ..Kdc::default() }, config(""));
    let tgt = Credential::from_cache(&cache(&kdc.issue(ALICE, "krbtgt/A@A", NOW))).unwrap();
    assert!(tgt.is_renewable() && tgt.start_ms() == NOW);
    let (renewed, _) = obtain(KdcExchange::renewal(&tgt, &config), &kdc, NOW + 3_600_000).unwrap();
    assert!(renewed.end_ms() == NOW + 7_200_000 && !renewed.is_renewable());
    assert_fails(
        obtain(KdcExchange::renewal(&tgt, &config), &kdc, NOW + 3_601_000),
        ErrorKind::StaleTicket,
        "(32)",
    );
    assert_fails(Credential::from_cache(&cache(&kdc.issue(ALICE, KAFKA, NOW))), ErrorKind::Invalid, "kinit");
}

#[test]
fn a_token_works_once() {
    let service = Service::new(&[(1, 18)]);
    let (_, token) = SaslClient::start(&Kdc::default().issue(ALICE, KAFKA, NOW), NOW, &random).unwrap();
    service.first(&token).unwrap();
    assert_fails(service.first(&token), ErrorKind::Rejected, "replay");
    // The options are outside the ciphertext, so changing them must not make the token new.
    let options = token.windows(7).position(|bytes| bytes == [0x03, 5, 0, 0x20, 0, 0, 0]).unwrap();
    let mut changed = token.clone();
    changed[options + 6] = 1;
    assert_fails(service.first(&changed), ErrorKind::Rejected, "replay");
    let late = service.receive(&mut SaslServer::default(), &token, NOW + 300_001);
    assert_fails(late, ErrorKind::ClockSkew, "(37)");
}

#[test]
fn times_are_checked_with_the_allowed_skew() {
    let mut service = Service::new(&[(1, 18)]);
    let ticket = |start_ms| Kdc::default().issue(ALICE, KAFKA, start_ms);
    for sign in [1, -1] {
        service.handshake(&ticket(NOW), NOW + sign * 300_000).unwrap();
        assert_fails(service.handshake(&ticket(NOW), NOW + sign * 301_000), ErrorKind::ClockSkew, "by 301 s");
    }
    service.handshake(&ticket(NOW + 300_000), NOW).unwrap();
    assert_fails(service.handshake(&ticket(NOW + 301_000), NOW), ErrorKind::Temporary, "(33)");
    service.handshake(&ticket(NOW - 3_900_000), NOW).unwrap();
    assert_fails(service.handshake(&ticket(NOW - 3_901_000), NOW), ErrorKind::StaleTicket, "(32)");
    service.1 = config("[libdefaults]\nclockskew = 10");
    assert_fails(service.handshake(&ticket(NOW), NOW + 11_000), ErrorKind::ClockSkew, "clockskew is 10 s");
}

#[test]
fn tickets_that_must_not_be_accepted() {
    let service = Service::new(&[(1, 18)]);
    let with = |kdc: Kdc| service.handshake(&kdc.issue(ALICE, KAFKA, NOW), NOW);
    assert_fails(with(Kdc { flags: INVALID.0, ..Kdc::default() }), ErrorKind::Rejected, "postdated");
    assert_fails(with(Kdc { transited: "X", ..Kdc::default() }), ErrorKind::Rejected, "other realms");
    with(Kdc { transited: "X", flags: TRANSITED_POLICY_CHECKED.0, ..Kdc::default() }).unwrap();
    let other = Kdc::default().issue(ALICE, "kafka/other@A", NOW);
    assert_fails(service.handshake(&other, NOW), ErrorKind::WrongKey, "is for kafka/other@A");
    let ticket = Kdc::default().issue(ALICE, KAFKA, NOW);
    let as_admin = Credential { client: name("admin@A"), ..ticket.clone() };
    assert_fails(service.handshake(&as_admin, NOW), ErrorKind::Rejected, "(36)");
    let stolen = Credential { key: other.key, ..ticket };
    assert_fails(service.handshake(&stolen, NOW), ErrorKind::Rejected, "does not belong");
}

#[test]
fn the_client_rejects_the_proof_of_another_handshake() {
    let (service, ticket) = (Service::new(&[(1, 18)]), Kdc::default().issue(ALICE, KAFKA, NOW));
    let (_, token) = SaslClient::start(&ticket, NOW, &random).unwrap();
    let ServerStep::Challenge(proof) = service.first(&token).unwrap() else { panic!("a challenge") };
    let (mut client, _) = SaslClient::start(&ticket, NOW + 1, &random).unwrap();
    assert_fails(client.receive(&proof), ErrorKind::Rejected, "failed to prove");
    assert!(!client.is_complete() && client.receive(&proof).is_err());
}

#[test]
fn a_ticket_works_as_long_as_its_key_is_in_the_keytab() {
    let ticket = |key_version| Kdc { key_version, ..Kdc::default() }.issue(ALICE, KAFKA, NOW);
    let many = Service::new(&(250..260).map(|version| (version, 18)).collect::<Vec<_>>());
    for version in [250, 256, 259] {
        many.handshake(&ticket(version), NOW).unwrap();
    }
    assert_fails(
        many.handshake(&ticket(249), NOW),
        ErrorKind::WrongKey,
        "version 249; the keytab's newest version is 259",
    );
}

/// Joins keytabs.
fn merged(files: &[Vec<u8>]) -> Vec<u8> {
    [5, 2].into_iter().chain(files.iter().flat_map(|file| file[2..].iter().copied())).collect()
}

/// Returns a keytab with the key of [`KAFKA`] in `version`, which it lists as `listed` in the field of 8 bits only.
fn listed_as(listed: u8, version: u32) -> Vec<u8> {
    let mut file = keytab(KAFKA, &[(version, 18)]);
    let end = file.len();
    // The type, the key's length, the key and the long version follow the short one.
    file[end - 41] = listed;
    file[end - 4..].fill(0);
    file
}

fn service_with(file: &[u8], principal: &str) -> Service {
    Service(
        Keys::from_keytab(file, &name(principal), &config("")).unwrap(),
        config(""),
        ReplayCache::new(100),
    )
}

#[test]
fn a_ticket_for_any_name_of_the_account_is_accepted_but_none_of_another_account() {
    const ACCOUNT: &str = "svc-kafka@A";
    let service =
        service_with(&merged(&[keytab(ACCOUNT, &[(1, 18)]), keytab("HTTP/host@A", &[(1, 18)])]), ACCOUNT);
    let with = |owner: &str, alias: &str| {
        let (mut credential, alias) = (Kdc::default().issue(ALICE, owner, NOW), name(alias));
        let ticket = decode::<{ tag::TICKET }, Ticket<'_>>(&credential.ticket, "").unwrap();
        let ticket = Ticket { sname: Name::of(&alias), ..ticket };
        credential.ticket = encode(&Application::<{ tag::TICKET }, _>(ticket)).unwrap();
        service.handshake(&credential, NOW)
    };
    for alias in [ACCOUNT, KAFKA, "KAFKA/balancer.a@A"] {
        assert_eq!(with(ACCOUNT, alias).unwrap(), ALICE);
    }
    for alias in ["HTTP/host@A", ACCOUNT] {
        assert_fails(with("HTTP/host@A", alias), ErrorKind::WrongKey, "no key of svc-kafka@A");
    }
}

#[test]
fn a_keytab_may_spell_the_principal_in_another_case() {
    let file = merged(&[keytab(KAFKA, &[(1, 18)]), keytab("Kafka/HOST@a", &[(1, 18)])]);
    let service = service_with(&file, "KAFKA/host@A");
    assert_eq!(service.0.principal(), &name("KAFKA/host@A"));
    for spelling in [KAFKA, "Kafka/HOST@a"] {
        service.handshake(&Kdc::default().issue(ALICE, spelling, NOW), NOW).unwrap();
    }
    // For this KDC they are two principals, so the login must take the key with the same spelling.
    obtain(KdcExchange::login(&service_with(&file, KAFKA).0, &config("")), &Kdc::default(), NOW).unwrap();
}

#[test]
fn a_cache_may_spell_its_owner_in_another_case_than_the_ticket() {
    let mut file = cache(&Kdc::default().issue(ALICE, "krbtgt/A@A", NOW));
    let owner = file.windows(5).position(|bytes| bytes == b"alice").unwrap();
    file[owner] = b'A';
    assert_eq!(Credential::from_cache(&file).unwrap().client(), &name(ALICE));
    file[owner] = b'm';
    assert_fails(Credential::from_cache(&file), ErrorKind::Invalid, "no ticket-granting ticket");
}

#[test]
fn a_key_is_found_under_a_wrong_version_among_many() {
    let others = keytab(KAFKA, &(50..60).map(|version| (version, 18)).collect::<Vec<_>>());
    let ticket = Kdc { key_version: 300, ..Kdc::default() }.issue(ALICE, KAFKA, NOW);
    let with = |listed| {
        service_with(&merged(&[listed_as(listed, 300), others.clone()]), KAFKA).handshake(&ticket, NOW)
    };
    // Any version, the lowest 8 bits, and the highest in the file.
    for listed in [0, 44, 99] {
        with(listed).unwrap();
    }
    assert_fails(with(7), ErrorKind::WrongKey, "version 300");
}

#[test]
fn a_login_takes_the_newest_key_after_its_version_wraps() {
    let keys = service_with(&merged(&[listed_as(255, 255), listed_as(0, 256), listed_as(1, 257)]), KAFKA).0;
    obtain(KdcExchange::login(&keys, &config("")), &Kdc { key_version: 257, ..Kdc::default() }, NOW).unwrap();
    let version = |files: &[Vec<u8>]| service_with(&merged(files), KAFKA).0.version();
    assert_eq!(version(&[listed_as(1, 1), listed_as(255, 255)]), 255);
    assert_eq!(version(&[keytab(KAFKA, &[(255, 18), (1, 18)])]), 255);
}

#[test]
fn a_login_takes_the_newest_key_among_the_requested_types() {
    let keys = keys(ALICE, &[(1, 18), (2, 17)]);
    let log_in = |text, kdc: Kdc| obtain(KdcExchange::login(&keys, &config(text)), &kdc, NOW);
    log_in("[libdefaults]\ndefault_tkt_enctypes = aes256-cts", Kdc::default()).unwrap();
    log_in("", Kdc { etype: 17, key_version: 2, ..Kdc::default() }).unwrap();
    assert_fails(log_in("", Kdc::default()), ErrorKind::EncryptionType, "(14)");
}

#[test]
fn a_user_of_a_distant_domain_needs_no_checked_path() {
    let mut service = Service::new(&[(1, 18)]);
    let ticket = Kdc { transited: "X", ..Kdc::default() }.issue("bob@B", KAFKA, NOW);
    assert_eq!(service.handshake(&ticket, NOW).unwrap(), "bob@B");
    service.1 = config("[libdefaults]\ndefault_realm = B");
    assert_fails(service.handshake(&ticket, NOW), ErrorKind::Rejected, "other realms");
}

#[test]
fn a_ticket_as_large_as_active_directorys_is_accepted() {
    let with = |authorization_bytes| {
        let kdc = Kdc { authorization_bytes, ..Kdc::default() };
        let tgt = kdc.issue(ALICE, "krbtgt/A@A", NOW);
        let (ticket, _) = obtain(KdcExchange::service_ticket(&tgt, name(KAFKA), &config("")), &kdc, NOW)?;
        Service::new(&[(1, 18)]).handshake(&ticket, NOW)
    };
    assert_eq!([with(48_000).unwrap(), with(65_535).unwrap()], [ALICE; 2]);
    assert_fails(with(140_000), ErrorKind::Rejected, "more than 131072 bytes");
}

#[test]
fn rc4_and_types_that_are_not_permitted_are_refused_by_name() {
    let read = |versions, text| Keys::from_keytab(&keytab(KAFKA, versions), &name(KAFKA), &config(text));
    assert_fails(read(&[(1, 23), (1, 16)], ""), ErrorKind::EncryptionType, "RC4");
    assert!(read(&[(1, 23), (1, 18)], "").unwrap().has_rc4());
    assert_fails(
        read(&[(1, 17)], "[libdefaults]\npermitted_enctypes = aes256-cts"),
        ErrorKind::EncryptionType,
        "aes128",
    );
    let mut credential = Kdc::default().issue(ALICE, KAFKA, NOW);
    let mut ticket = decode::<{ tag::TICKET }, Ticket<'_>>(&credential.ticket, "").unwrap();
    ticket.enc_part.etype = 23;
    credential.ticket = encode(&Application::<{ tag::TICKET }, _>(ticket)).unwrap();
    let service = Service::new(&[(1, 18), (1, 23)]);
    assert_fails(
        service.handshake(&credential, NOW),
        ErrorKind::EncryptionType,
        "the service ticket uses RC4",
    );
    let token = Kdc::default().token(ALICE, KAFKA, NOW, &mut |[ticket, _]| {
        let key_type = ticket.windows(5).position(|bytes| bytes == [0xa0, 3, 2, 1, 18]).unwrap();
        ticket[key_type + 4] = 23;
    });
    assert_fails(service.first(&token), ErrorKind::EncryptionType, "session key uses RC4");
}

#[test]
fn keytabs_have_holes_and_other_principals() {
    let hole = [&(-3i32).to_be_bytes()[..], &[9; 3]].concat();
    let file = [&keytab(ALICE, &[(7, 18)]), &hole, &keytab(KAFKA, &[(3, 18), (2, 18)])[2..]].concat();
    let read = |file: &[u8], principal| Keys::from_keytab(file, &name(principal), &config(""));
    assert_eq!(read(&file, KAFKA).unwrap().version(), 3);
    assert_fails(read(&file, "bob@A"), ErrorKind::Rejected, "it has alice@A, kafka/host@A");
    assert_fails(read(&file[..file.len() - 1], KAFKA), ErrorKind::Invalid, "truncated");
    assert_fails(read(b"", KAFKA), ErrorKind::Invalid, "not a keytab");
}

/// The files are from a throw-away realm of MIT Kerberos 1.20, and the token is from OpenJDK 17.
#[test]
fn files_of_mit_kerberos_and_a_token_of_java_are_read() {
    const RECORDED_MS: i64 = 1_798_559_832_000;
    let tgt = Credential::from_cache(include_bytes!("../tests/mit/alice.cache")).unwrap();
    assert_eq!((tgt.client(), tgt.end_ms() - tgt.start_ms()), (&name("alice@OTTLA.TEST"), 36_000_000));
    let (file, principal) =
        (include_bytes!("../tests/mit/service.keytab"), name("kafka/localhost@OTTLA.TEST"));
    let service =
        Service(Keys::from_keytab(file, &principal, &config("")).unwrap(), config(""), ReplayCache::new(2));
    service
        .receive(&mut SaslServer::default(), include_bytes!("../tests/mit/java.token"), RECORDED_MS)
        .unwrap();
}

fn mutate(bytes: &mut Vec<u8>, seeded: &mut Seeded) {
    for _ in 0..=seeded.index(3) {
        if bytes.is_empty() {
            return;
        }
        let at = seeded.index(bytes.len());
        match seeded.index(8) {
            0 => bytes.truncate(at),
            1 => drop(bytes.remove(at)),
            2 => bytes.insert(at, seeded.bits() as u8),
            3 => bytes[at] = [0, 0x7f, 0x80, 0x84, 0xff][seeded.index(5)],
            _ => bytes[at] ^= 1 << seeded.index(8),
        }
    }
}

#[test]
fn mutated_files_cause_no_panic() {
    let file = keytab(KAFKA, &[(1, 17), (2, 20)]);
    let tickets = cache(&Kdc::default().issue(ALICE, "krbtgt/A@A", NOW));
    let text =
        "[libdefaults]\nclockskew = 1h 5m\npermitted_enctypes = aes\n[realms]\nA = {\nkdc = [::1]:88\n}\n";
    let (config, mut seeded) = (config(""), Seeded::new(1));
    for _ in 0..5_000 {
        let [file, tickets, text] = [&file[..], &tickets, text.as_bytes()].map(|valid| {
            let mut bytes = valid.to_vec();
            mutate(&mut bytes, &mut seeded);
            bytes
        });
        let _ = Keys::from_keytab(&file, &name(KAFKA), &config);
        let _ = Credential::from_cache(&tickets);
        let _ = Krb5Config::parse(&String::from_utf8_lossy(&text)).map(|config| config.kdcs("A"));
    }
}

#[test]
fn mutated_messages_cause_no_panic_and_no_token_is_accepted_twice() {
    let (kdc, service, mut seeded) = (Kdc::default(), Service::new(&[(1, 18)]), Seeded::new(2));
    let used = kdc.token(ALICE, KAFKA, NOW, &mut |_| {});
    service.first(&used).unwrap();
    let tgt = kdc.issue(ALICE, "krbtgt/A@A", NOW);
    let mut exchange = KdcExchange::service_ticket(&tgt, name(KAFKA), &service.1);
    let reply = kdc.reply(&exchange.request(NOW, &random).unwrap().1, NOW);
    let mut accepted = 0;
    for round in 0..1_000 {
        let (mut token, mut reply) = (used.clone(), reply.clone());
        mutate(&mut token, &mut seeded);
        assert!(service.first(&token).is_err(), "round {round}");
        mutate(&mut reply, &mut seeded);
        assert!(exchange.receive(&reply).ok().flatten().is_none_or(|ticket| *ticket.server() == name(KAFKA)));
        let token = kdc.token(ALICE, KAFKA, NOW, &mut |plain| mutate(&mut plain[round % 2], &mut seeded));
        accepted += usize::from(service.first(&token).is_ok());
    }
    assert!((1..500).contains(&accepted), "mutations reach the plaintexts: {accepted}");
}
