//! In-memory TLS handshakes with typical stores.

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::Acceptor;
use rustls::{CertificateError, ClientConnection, ConnectionCommon, Error, HandshakeKind, ServerConnection};

use super::*;
use crate::stores::test_settings as settings;

const JAVA: &str = "keystore.location=$java.p12 keystore.password=store-secret";
const TRUST: &str = "truststore.location=$trust.jks endpoint.identification.algorithm=https";

/// Passes all that one side has to send to the other side, and returns the receiver's error.
fn deliver<A, B>(from: &mut ConnectionCommon<A>, to: &mut ConnectionCommon<B>) -> Result<(), Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

/// Checks that a certificate is accepted only within its validity period.
fn assert_validity_is_checked(verify: impl Fn(UnixTime) -> Result<(), Error>) {
    use CertificateError::{ExpiredContext, NotValidYetContext};
    assert_eq!(verify(time(2_000_000_000)), Ok(()));
    assert!(matches!(verify(time(1_000_000_000)), Err(Error::InvalidCertificate(NotValidYetContext { .. }))));
    assert!(matches!(verify(time(9_000_000_000)), Err(Error::InvalidCertificate(ExpiredContext { .. }))));
}

fn time(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds))
}

/// Performs a handshake as a broker does.
pub(super) fn meet(
    listener: &Server,
    client: &Arc<ClientConfig>,
    host: &'static str,
) -> Result<ServerConnection, String> {
    let message = |peer_name: &str, error: Error| format!("{peer_name}: {error}");
    let mut client = ClientConnection::new(client.clone(), ServerName::try_from(host).unwrap()).unwrap();
    let mut bytes = Vec::new();
    client.write_tls(&mut bytes).unwrap();
    let mut acceptor = Acceptor::default();
    acceptor.read_tls(&mut &bytes[..]).unwrap();
    let Ok(Some(accepted)) = acceptor.accept() else { panic!("no whole hello") };
    let config = listener.for_client(&accepted.client_hello()).clone();
    let mut server = accepted.into_connection(config).map_err(|(error, _)| message("server", error))?;
    for _ in 0..4 {
        deliver(&mut server, &mut client).map_err(|error| message("client", error))?;
        deliver(&mut client, &mut server).map_err(|error| message("server", error))?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(server)
}

/// Performs a handshake and returns the client's name as the server sees it.
fn shake(
    (on_server, requests_certificate): (&str, ClientAuth),
    on_client: &str,
    host: &'static str,
) -> Result<Option<String>, String> {
    let server =
        Server::load(&settings(on_server), requests_certificate).map_err(|error| error.to_string())?;
    let client = client(&settings(on_client)).map_err(|error| error.to_string())?;
    let server = meet(&server, &client, host)?;
    Ok(server.peer_certificates().and_then(|chain| distinguished_name(&chain[0])))
}

#[test]
fn a_client_can_trust_nobody() {
    let server = Server::load(&settings(JAVA), ClientAuth::None).unwrap();
    let error = meet(&server, &client_trusting_nobody().unwrap(), "localhost").unwrap_err();
    assert!(error.contains("client: invalid peer certificate"), "{error}");
}

#[test]
fn server_is_verified_by_ca_and_host_name() {
    let requests_certificate = (JAVA, ClientAuth::None);
    assert_eq!(shake(requests_certificate, TRUST, "localhost"), Ok(None));
    assert_eq!(shake(requests_certificate, TRUST, "127.0.0.1"), Ok(None));
    let error = shake(requests_certificate, TRUST, "example.com").unwrap_err();
    assert!(error.contains("client: invalid peer certificate"), "{error}");
    assert_eq!(
        shake(requests_certificate, "truststore.location=$trust.jks", "example.com"),
        Ok(None),
        "names are not compared"
    );
    let other = "truststore.type=PEM truststore.location=$self-signed.pem";
    let error = shake(requests_certificate, other, "localhost").unwrap_err();
    assert!(error.contains("client: invalid peer certificate"), "{error}");
    let jks = "keystore.location=$java.jks keystore.password=jks-secret key.password=key-secret enabled.protocols=TLSv1.2";
    assert_eq!(shake((jks, ClientAuth::None), TRUST, "localhost"), Ok(None));
}

#[test]
fn self_signed_certificate_in_the_trust_store_is_trusted() {
    let own = "keystore.type=PEM keystore.location=$self-signed.pem";
    let trust =
        "truststore.type=PEM truststore.location=$self-signed.pem endpoint.identification.algorithm=https";
    assert_eq!(shake((own, ClientAuth::None), trust, "localhost"), Ok(None), "its common name is the host's");
    assert!(shake((own, ClientAuth::None), trust, "example.com").is_err());
    assert!(shake((own, ClientAuth::None), TRUST, "localhost").is_err());
}

#[test]
fn mtls_identifies_clients() {
    let requesting = format!("{JAVA} truststore.location=$trust.jks");
    let alice =
        format!("{TRUST} keystore.type=PEM keystore.location=$client-encrypted.pem key.password=key-secret");
    let name = Some("CN=Alice,OU=Dev,O=Acme\\, Inc.,L=Bonn,C=DE".to_owned());
    for requests_certificate in [ClientAuth::Requested, ClientAuth::Required] {
        assert_eq!(shake((&requesting, requests_certificate), &alice, "localhost"), Ok(name.clone()));
    }
    assert_eq!(shake((&requesting, ClientAuth::None), &alice, "localhost"), Ok(None));
    assert_eq!(shake((&requesting, ClientAuth::Requested), TRUST, "localhost"), Ok(None));
    assert!(
        shake((&requesting, ClientAuth::Required), TRUST, "localhost").is_err(),
        "nobody comes in without"
    );
    let untrusted = format!("{TRUST} keystore.type=PEM keystore.location=$self-signed.pem");
    assert!(shake((&requesting, ClientAuth::Requested), &untrusted, "localhost").is_err());
}

const OLD: &str = "keystore.type=PEM keystore.location=$version-1.pem";
const OLD_TRUST: &str = "truststore.type=PEM truststore.location=$version-1-ca.pem";

#[test]
fn v1_certificates_work_for_clients_and_servers() {
    for protocol in ["TLSv1.3", "TLSv1.2"] {
        let both =
            format!("{OLD} {OLD_TRUST} endpoint.identification.algorithm=https enabled.protocols={protocol}");
        let requests_certificate = (&*both, ClientAuth::Required);
        assert_eq!(shake(requests_certificate, &both, "localhost"), Ok(Some("CN=localhost".to_owned())));
        let error = shake(requests_certificate, &both, "example.com").unwrap_err();
        assert!(error.starts_with("client: invalid peer"), "{error}");
        let doubting = format!("{OLD} {TRUST}");
        let unknown = |peer_name| Err(format!("{peer_name}: invalid peer certificate: UnknownIssuer"));
        assert_eq!(shake(requests_certificate, &doubting, "localhost"), unknown("client"));
        assert_eq!(shake((&doubting, ClientAuth::Required), &both, "localhost"), unknown("server"));
    }
}

#[test]
fn v1_certificate_is_checked_for_tampering_and_expiry() {
    let store = KeyStore::load(&settings(OLD)).unwrap().unwrap();
    let chain: Vec<Vec<u8>> = store.identities[0].key.cert.iter().map(|der| der.to_vec()).collect();
    let trust = TrustStore::load(&settings(OLD_TRUST)).unwrap();
    let verifier = verifier::Clients::new(&trust, true, &whole_provider());
    let issuers = [CertificateDer::from(chain[1].as_slice())];
    let verify = |own: &[u8], now| verifier.verify_client_cert(&own.into(), &issuers, now).map(drop);
    assert_validity_is_checked(|now| verify(&chain[0], now));
    let now = time(2_000_000_000);
    for place in 0..chain[0].len() {
        let mut forged = chain[0].clone();
        forged[place] ^= 1;
        assert!(verify(&forged, now).is_err() && verify(&forged[..place], now).is_err(), "{place}");
    }
}

#[test]
fn certificate_validity_period_is_enforced() {
    let trust =
        TrustStore::load(&settings("truststore.type=PEM truststore.location=$self-signed.pem")).unwrap();
    let verifier = verifier::Servers::new(&trust, false, &whole_provider());
    let (own, name) = (CertificateDer::from(trust.0[0].as_slice()), ServerName::try_from("x").unwrap());
    assert_validity_is_checked(|now| verifier.verify_server_cert(&own, &[], &name, &[], now).map(drop));
}

#[test]
fn preferred_key_exchange_group_needs_no_hello_retry() {
    let listener = Server::load(&settings(JAVA), ClientAuth::None).unwrap();
    let trust = TrustStore::load(&settings(TRUST)).unwrap();
    let agreed = |groups: &[&'static dyn SupportedKxGroup]| {
        let provider = CryptoProvider { kx_groups: groups.to_vec(), ..whole_provider() };
        let verifier = verifier::Servers::new(&trust, true, &provider);
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&version::TLS13])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        let server = meet(&listener, &Arc::new(config), "localhost").unwrap();
        assert_eq!(server.handshake_kind(), Some(HandshakeKind::Full), "{groups:?}: no second hello");
        server.negotiated_key_exchange_group().unwrap().name()
    };
    let [hybrid, x25519, p256, p384] = GROUPS;
    assert_eq!(agreed(&GROUPS), NamedGroup::X25519MLKEM768);
    assert_eq!(agreed(&[hybrid, p384]), NamedGroup::X25519MLKEM768);
    assert_eq!(agreed(&[x25519, p256, p384]), NamedGroup::X25519);
    assert_eq!(agreed(&[p256, p384, x25519]), NamedGroup::secp256r1);
    assert_eq!(agreed(&[p384, x25519]), NamedGroup::secp384r1);
    assert_eq!(agreed(&[p384]), NamedGroup::secp384r1);
}

#[test]
fn client_needs_no_hello_retry_with_a_curves_only_server() {
    let Server { usual, .. } = Server::load(&settings(JAVA), ClientAuth::None).unwrap();
    let provider = CryptoProvider { kx_groups: vec![kx_group::X25519], ..whole_provider() };
    let builder =
        ServerConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions();
    let old =
        Arc::new(builder.unwrap().with_no_client_auth().with_cert_resolver(usual.cert_resolver.clone()));
    let listener = Server { whole: old.clone(), usual: old, revocations: None };
    let server = meet(&listener, &client(&settings(TRUST)).unwrap(), "localhost").unwrap();
    assert_eq!(server.handshake_kind(), Some(HandshakeKind::Full));
}

#[test]
fn sessions_are_resumed() {
    let listener = Server::load(&settings(JAVA), ClientAuth::None).unwrap();
    for protocol in ["TLSv1.3", "TLSv1.2"] {
        let client = client(&settings(&format!("{TRUST} enabled.protocols={protocol}"))).unwrap();
        let kind = || meet(&listener, &client, "localhost").unwrap().handshake_kind();
        assert_eq!(kind(), Some(HandshakeKind::Full), "{protocol}");
        for _ in 0..3 {
            assert_eq!(kind(), Some(HandshakeKind::Resumed), "{protocol}");
        }
    }
}

#[test]
fn protocol_and_cipher_lists_are_enforced() {
    let suites = format!("{JAVA} cipher.suites=TLS_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_CBC_SHA");
    let config = server(&settings(&suites), ClientAuth::None).unwrap();
    assert_eq!(config.crypto_provider().cipher_suites.len(), 1, "what is not spoken here is left out");
    let none = format!("{JAVA} cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA");
    assert_eq!(server(&settings(&none), ClientAuth::None).unwrap_err().key, "ssl.cipher.suites");
    let error =
        server(&settings(&format!("{JAVA} enabled.protocols=TLSv1.1")), ClientAuth::None).unwrap_err();
    assert!(error.to_string().contains("only unsafe versions are listed"), "{error}");
    let error = server(&settings(""), ClientAuth::None).unwrap_err();
    assert_eq!(error.key, "ssl.keystore.location");
}

#[test]
fn obsolete_protocols_are_ignored_with_a_warning() {
    let lines = format!("{JAVA} {TRUST} enabled.protocols=TLSv1.2,TLSv1.1,TLSv1");
    let get = settings(&lines);
    let listener = Server::load(&get, ClientAuth::None).unwrap();
    let server = meet(&listener, &client(&get).unwrap(), "localhost").unwrap();
    assert_eq!(server.protocol_version(), Some(rustls::ProtocolVersion::TLSv1_2));
    let report = check_listener(&get, ClientAuth::None, Peers::Brokers);
    assert!(
        report.error.is_none() && report.warnings[0].why.contains("ignoring TLSv1.1, TLSv1"),
        "{report:?}"
    );
    assert!(client(&settings("enabled.protocols=TLSv1.2,TLS1.3")).is_err());
}

#[test]
fn the_entry_that_the_client_can_verify_is_presented() {
    let lines = "keystore.location=$variants/aliases.p12 keystore.password=secret enabled.protocols=TLSv1.2";
    let listener = Server::load(&settings(lines), ClientAuth::None).unwrap();
    for suite in ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"] {
        let lines = format!(
            "truststore.location=$variants/aliases.p12 truststore.password=secret cipher.suites={suite}"
        );
        meet(&listener, &client(&settings(&lines)).unwrap(), "localhost").expect(suite);
    }
}
