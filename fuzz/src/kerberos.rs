//! Fuzzes the parsing of Kerberos tokens, KDC replies, keytabs, ticket caches and `krb5.conf`.

use ottla_kerberos::testing::{self, Kdc, name, random};
use ottla_kerberos::{
    Credential, KdcExchange, Keys, Krb5Config, ReplayCache, SaslClient, SaslServer, ServerStep,
};

use crate::NOW_MS;

const CLIENT: &str = "alice@OTTLA.TEST";
const SERVICE: &str = "kafka/localhost@OTTLA.TEST";

fn defaults() -> Krb5Config {
    Krb5Config::parse("").expect("the defaults are valid")
}

/// The first byte selects the role of the rest: a client's first token, the plaintext of its ticket or of its
/// authenticator, its wrap token, a server's reply, or a KDC's reply. No input authenticates a client.
pub fn kerberos_token(input: &[u8]) {
    let Some((role, bytes)) = input.split_first() else { return };
    let (kdc, config, replays) = (Kdc::default(), defaults(), ReplayCache::new(8));
    let keys =
        Keys::from_keytab(&testing::keytab(SERVICE, &[(1, 18)]), &name(SERVICE), &config).expect("a keytab");
    let tokens =
        match role % 6 {
            0 => vec![bytes.to_vec()],
            part @ (1 | 2) => {
                vec![kdc.token(CLIENT, SERVICE, NOW_MS, &mut |plain| {
                    plain[usize::from(part) - 1] = bytes.to_vec()
                })]
            }
            3 => vec![kdc.token(CLIENT, SERVICE, NOW_MS, &mut |_| {}), bytes.to_vec()],
            4 => {
                let (mut client, _) =
                    SaslClient::start(&kdc.issue(CLIENT, SERVICE, NOW_MS), NOW_MS, &random).expect("a token");
                assert!(client.receive(bytes).is_err(), "a server without the key proved its identity");
                return;
            }
            _ => {
                let mut exchange = KdcExchange::login(&keys, &config);
                exchange.request(NOW_MS, &random).expect("a request");
                if let Ok(None) = exchange.receive(bytes) {
                    exchange.request(NOW_MS, &random).expect("a request with a timestamp");
                }
                return;
            }
        };
    let mut server = SaslServer::default();
    for token in tokens {
        let step = server.receive(&token, (&keys, &config, &replays), NOW_MS, &random);
        assert!(
            !matches!(step, Ok(ServerStep::Complete(_))),
            "a client without the session key authenticated"
        );
    }
}

/// Reads the input as a keytab, as a ticket cache and as a `krb5.conf`, and uses what is accepted.
pub fn kerberos_files(input: &[u8]) {
    let config = defaults();
    if let Ok(keys) = Keys::from_keytab(input, &name(SERVICE), &config) {
        KdcExchange::login(&keys, &config).request(NOW_MS, &random).expect("the newest key can be requested");
    }
    if let Ok(tgt) = Credential::from_cache(input) {
        let _ = KdcExchange::service_ticket(&tgt, name(SERVICE), &config).request(NOW_MS, &random);
    }
    if let Ok(config) = Krb5Config::parse(&String::from_utf8_lossy(input)) {
        let _ = config.realm_of_host("localhost").or(config.default_realm()).map(|realm| config.kdcs(realm));
    }
}
