//! Checks of a listener's TLS settings before they are used: at start, on reload, and in `ottla doctor` and `ottla config check`.

use rustls::pki_types::{ServerName, UnixTime};
use rustls::{CertificateError, ClientConnection, Connection, Error, ServerConnection};

use super::revocation::RevocationLists;
use super::{ClientAuth, OBSOLETE_PROTOCOLS, PROTOCOLS, Server, client, config_error, entries};
use crate::certificate::{Certificate, Role};
use crate::stores::{KeyStore, Settings, StoreError, TrustStore, trusts_system};

const KEY_STORE: &str = "ssl.keystore.location";
/// No handshake takes more round trips.
const MAX_ROUND_TRIPS: usize = 4;

/// The kind of peers that connect to a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Peers {
    /// Clients only.
    Clients,
    /// Other brokers: the inter-broker listener.
    Brokers,
    /// Other nodes, at a controller listener.
    Controllers,
}

/// The result of [`check_listener`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Report {
    /// The error that prevents a node from starting with these settings.
    pub error: Option<StoreError>,
    /// Settings and entries that are ignored, and reasons for which some peers will fail to connect.
    pub warnings: Vec<StoreError>,
}

/// Loads the stores of a listener and reports everything that is wrong with them.
#[must_use]
pub fn check_listener(get: Settings<'_>, client_auth: ClientAuth, peers: Peers) -> Report {
    let mut report = Report { error: Server::load(get, client_auth).err(), warnings: Vec::new() };
    if report.error.is_some() {
        return report;
    }
    match peers {
        Peers::Clients => {}
        Peers::Brokers => report.error = handshake_with_itself(get, client_auth).err(),
        // Apache Kafka starts in this case, and controllers and brokers may have different authorities.
        Peers::Controllers => report.warnings.extend(handshake_with_itself(get, client_auth).err()),
    }
    let mut obsolete = entries(get, PROTOCOLS);
    obsolete.retain(|name| OBSOLETE_PROTOCOLS.contains(&name.as_str()));
    if !obsolete.is_empty() {
        report.warnings.push(config_error(
            PROTOCOLS,
            format!(
                "ignoring {}: versions before TLSv1.2 are unsafe; remove them from the list",
                obsolete.join(", ")
            ),
        ));
    }
    if client_auth != ClientAuth::None && trusts_system(get) {
        report.warnings.push(config_error("ssl.client.auth", "no trust store is set, so client certificates of every public authority are accepted: set ssl.truststore.location"));
    }
    if !trusts_system(get)
        && let Ok(trust) = TrustStore::load(get)
    {
        let malformed = trust.0.iter().filter(|bytes| Certificate::parse(bytes).is_none()).count();
        if malformed > 0 {
            report.warnings.push(config_error(
                "ssl.truststore.location",
                format!("skipping {malformed} malformed certificates: remove them from the trust store"),
            ));
        }
    }
    if (client_auth != ClientAuth::None || peers != Peers::Clients)
        && let Ok(trust) = TrustStore::load(get)
        && let Ok(Some(lists)) = RevocationLists::load(get, &trust)
    {
        let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or_default();
        report.warnings.extend(lists.warnings((!trusts_system(get)).then_some(&trust), now));
    }
    if let Ok(Some(store)) = KeyStore::load(get) {
        report
            .warnings
            .extend(store.skipped.iter().map(|why| config_error(KEY_STORE, format!("skipping {why}"))));
        let served = store.identities.iter().min_by_key(|identity| !identity.allows(Role::Server));
        let chain = served
            .iter()
            .flat_map(|identity| &identity.key.cert)
            .filter_map(|bytes| Certificate::parse(bytes));
        // Clients pin a self-issued certificate, and then ignore its usages and its signature.
        for (index, certificate) in chain.enumerate().filter(|(_, certificate)| !certificate.is_self_issued())
        {
            let usage = certificate.check_usage(Role::Server).err().filter(|_| index == 0).map(str::to_owned);
            for why in usage.into_iter().chain(certificate.check_signature_hash().err()) {
                report.warnings.push(config_error(
                    KEY_STORE,
                    format!("clients may reject the {}", certificate.fault(why)),
                ));
            }
        }
    }
    report
}

/// Checks that the certificate of the key store, if there is one, is valid at `now`, in seconds since 1970.
///
/// # Errors
/// [`StoreError`] if it has expired, is not valid yet or cannot be loaded.
pub fn check_validity(get: Settings<'_>, now: i64) -> Result<(), StoreError> {
    let Some(store) = KeyStore::load(get)? else { return Ok(()) };
    if store.identities.iter().any(|identity| (identity.valid.0..=identity.valid.1).contains(&now)) {
        return Ok(());
    }
    let why = match store.valid() {
        Some((start, _)) if now < start => {
            format!("it becomes valid in {} s: wait, or check the clocks", start - now)
        }
        _ => "it has expired: renew it".to_owned(),
    };
    Err(config_error(KEY_STORE, format!("certificate '{}': {why}", store.name().unwrap_or_default())))
}

/// Connects a client with these settings to a listener with the same settings, in memory and without checking host names.
/// Nodes connect to each other in that way, and Apache Kafka tests its inter-broker listener with the same handshake.
///
/// # Errors
/// [`StoreError`] with the reason for which the handshake fails.
pub fn handshake_with_itself(get: Settings<'_>, client_auth: ClientAuth) -> Result<(), StoreError> {
    let server = Server::load(get, client_auth)?.whole;
    let client = client(&|key| get(key).filter(|_| key != "ssl.endpoint.identification.algorithm"))?;
    let handshake = || {
        let name = ServerName::from(core::net::IpAddr::from([127, 0, 0, 1]));
        let mut client = Connection::from(ClientConnection::new(client, name)?);
        let mut server = Connection::from(ServerConnection::new(server)?);
        for _ in 0..MAX_ROUND_TRIPS {
            transfer(&mut client, &mut server)?;
            transfer(&mut server, &mut client)?;
        }
        if client.is_handshaking() || server.is_handshaking() {
            Err(Error::HandshakeNotComplete)
        } else {
            Ok(())
        }
    };
    handshake().map_err(|error| {
        let why = match error {
            Error::InvalidCertificate(CertificateError::Other(why)) => why.to_string(),
            Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
                "the trust store does not hold the certificate's authority: add it to ssl.truststore.location, and put intermediate certificates in the key store".to_owned()
            }
            other => other.to_string(),
        };
        config_error(KEY_STORE, format!("nodes with these settings cannot connect to each other: {why}"))
    })
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::General(error.to_string());
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).map_err(failed)?;
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() && to.read_tls(&mut rest).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}
