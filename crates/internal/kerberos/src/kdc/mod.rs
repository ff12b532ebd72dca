//! The client's side of the AS and TGS exchanges (RFC 4120, sections 3.1 and 3.3).

mod errors;

use der::Decode;

use crate::Random;
use crate::config::Krb5Config;
use crate::credential::{Credential, random_number};
use crate::crypto::{EncryptionType, usage};
use crate::error::{ErrorKind, KerberosError, Result};
use crate::keytab::Keys;
use crate::messages::{
    Application, Authenticator, EncKdcRepPart, EncryptedData, EtypeInfo2Entry, Flags, KdcRep, KdcReq,
    KdcReqBody, KrbError, Name, Octets, PaData, PaEncTsEnc, Text, Time, Typed, VERSION, decode, encode,
    padata, tag,
};
use crate::name::PrincipalName;

pub(crate) use errors::{PREAUTH_REQUIRED, describe};

pub(crate) const RENEWABLE: Flags = Flags::bit(8);
const CANONICALIZE: Flags = Flags::bit(15);
pub(crate) const RENEW: Flags = Flags::bit(30);
/// The most realms on the way to a service.
const MAX_REALMS: usize = 10;

/// Obtains one ticket, which may take several requests.
///
/// Send the message from [`KdcExchange::request`] to a KDC of the realm that it names, and pass the reply to
/// [`KdcExchange::receive`]. Repeat this until that returns the ticket or an error.
#[derive(Debug)]
pub struct KdcExchange<'a> {
    config: &'a Krb5Config,
    /// The nonce of the last request.
    nonce: i64,
    state: State<'a>,
}

#[derive(Debug)]
enum State<'a> {
    Login {
        keys: &'a Keys,
        preauthentication: Option<Preauthentication>,
    },
    /// `tgt` is for the realm that gets the next request, and `service` has the realm in which it is expected.
    Service {
        tgt: Box<Credential>,
        service: PrincipalName,
        visited: Vec<String>,
    },
    Renewal(&'a Credential),
}

/// What the KDC asked for in its first reply.
#[derive(Debug)]
struct Preauthentication {
    etype: EncryptionType,
    cookie: Option<Vec<u8>>,
}

/// Returns the realm whose KDCs accept a ticket-granting ticket.
fn realm_of(tgt: &Credential) -> &str {
    tgt.server.granted_realm().unwrap_or(tgt.server.realm())
}

impl<'a> KdcExchange<'a> {
    /// Starts the AS exchange for a ticket-granting ticket.
    #[must_use]
    pub fn login(keys: &'a Keys, config: &'a Krb5Config) -> KdcExchange<'a> {
        KdcExchange { config, nonce: 0, state: State::Login { keys, preauthentication: None } }
    }

    /// Starts the TGS exchanges for a ticket of `service`, which may be in another realm than `tgt`. The KDC may also
    /// refer the client to another realm.
    #[must_use]
    pub fn service_ticket(
        tgt: &Credential,
        service: PrincipalName,
        config: &'a Krb5Config,
    ) -> KdcExchange<'a> {
        let visited = vec![realm_of(tgt).to_owned()];
        KdcExchange {
            config,
            nonce: 0,
            state: State::Service { tgt: Box::new(tgt.clone()), service, visited },
        }
    }

    /// Starts the renewal of a ticket-granting ticket that has not expired.
    #[must_use]
    pub fn renewal(tgt: &'a Credential, config: &'a Krb5Config) -> KdcExchange<'a> {
        KdcExchange { config, nonce: 0, state: State::Renewal(tgt) }
    }

    /// Returns the client, and the service that the next request names. The request goes to that service's realm.
    fn names(&self) -> (&PrincipalName, PrincipalName) {
        match &self.state {
            State::Login { keys, .. } => {
                let realm = keys.principal().realm();
                (keys.principal(), PrincipalName::ticket_granting(realm, realm))
            }
            State::Service { tgt, service, .. } if realm_of(tgt) == service.realm() => {
                (&tgt.client, service.clone())
            }
            State::Service { tgt, service, .. } => {
                let next = self.config.next_realm(tgt.client.realm(), realm_of(tgt), service.realm());
                (&tgt.client, PrincipalName::ticket_granting(next, realm_of(tgt)))
            }
            State::Renewal(tgt) => (&tgt.client, tgt.server.clone()),
        }
    }

    /// Returns the encryption types of the next request.
    fn encryption_types(&self) -> Result<Vec<EncryptionType>> {
        let key = if matches!(self.state, State::Login { .. }) {
            "default_tkt_enctypes"
        } else {
            "default_tgs_enctypes"
        };
        let mut types = self.config.requested_types(key)?;
        if let State::Login { keys, .. } = &self.state {
            // An older key of another type is probably stale, and attempts with it can lock the account.
            let version_of = |etype: &EncryptionType| keys.newest(*etype).map(|(version, _)| *version);
            let newest = types.iter().filter_map(version_of).max();
            types.retain(|etype| newest.is_some() && version_of(etype) == newest);
        }
        if types.is_empty() {
            let message =
                format!("{key} in krb5.conf lists no type that is permitted and has a key in the keytab");
            return Err(KerberosError::new(ErrorKind::EncryptionType, message));
        }
        Ok(types)
    }

    /// Returns the realm whose KDC gets the next request, and the request without a length prefix.
    ///
    /// # Errors
    /// No encryption type can be requested.
    pub fn request(&mut self, now_ms: i64, random: Random<'_>) -> Result<(String, Vec<u8>)> {
        self.nonce = random_number(random);
        let (client, server) = self.names();
        let body = KdcReqBody {
            kdc_options: Flags::default(),
            cname: None,
            realm: Text(server.realm().as_bytes()),
            sname: Name::of(&server),
            till: Time(now_ms + self.config.ticket_lifetime_ms),
            rtime: None,
            nonce: self.nonce,
            etype: self.encryption_types()?.into_iter().map(EncryptionType::number).collect(),
        };
        let message = match &self.state {
            State::Login { keys, preauthentication } => {
                let body = KdcReqBody { cname: Some(Name::of(client)), ..body };
                as_request(body, keys, preauthentication.as_ref(), now_ms, random)?
            }
            State::Service { tgt, .. } => {
                let body = KdcReqBody { kdc_options: CANONICALIZE, till: Time(tgt.end_ms), ..body };
                tgs_request(body, tgt, now_ms, random)?
            }
            State::Renewal(tgt) => {
                // The new ticket can be renewed again only if the request asks for that.
                let (kdc_options, limit) = (Flags(RENEW.0 | RENEWABLE.0), Time(tgt.renew_until_ms));
                let body = KdcReqBody { kdc_options, till: limit, rtime: Some(limit), ..body };
                tgs_request(body, tgt, now_ms, random)?
            }
        };
        Ok((server.realm().to_owned(), message))
    }

    /// Checks that a reply comes from a working KDC, which may have refused the request.
    ///
    /// # Errors
    /// The reply is malformed, or reports that the KDC is unavailable. Send the request to the realm's next KDC.
    pub fn check_available(reply: &[u8]) -> Result<()> {
        match decode::<{ tag::ERROR }, KrbError<'_>>(reply, "") {
            Ok(error) if error.error_code == errors::UNAVAILABLE => Err(describe(&error)),
            Ok(_) => Ok(()),
            Err(_) => decode::<{ tag::AS_REP }, KdcRep<'_>>(reply, "")
                .or_else(|_| decode::<{ tag::TGS_REP }, KdcRep<'_>>(reply, "the reply"))
                .map(drop),
        }
    }

    /// Processes the reply to the last request. Returns `None` if another request is needed.
    ///
    /// # Errors
    /// The KDC refused, or the reply is not authentic. The exchange is over.
    pub fn receive(&mut self, reply: &[u8]) -> Result<Option<Credential>> {
        let (client, requested) = self.names();
        let action = format!("{client} failed to get a ticket for {requested}");
        let received = match decode::<{ tag::ERROR }, KrbError<'_>>(reply, "") {
            Ok(error) => self.handle_error(&error).map(|()| None),
            Err(_) => self.decrypt(reply).and_then(|ticket| self.handle_ticket(ticket, &requested)),
        };
        received.map_err(|error| error.context(action))
    }

    fn handle_error(&mut self, error: &KrbError<'_>) -> Result<()> {
        let types = self.encryption_types()?;
        let State::Login { preauthentication: next @ None, .. } = &mut self.state else {
            return Err(describe(error));
        };
        if error.error_code != PREAUTH_REQUIRED {
            return Err(describe(error));
        }
        let methods =
            error.e_data.and_then(|data| Vec::<PaData<'_>>::from_der(data.0).ok()).unwrap_or_default();
        let method = |kind| {
            methods.iter().find(|method| method.padata_type == kind).map(|method| method.padata_value.0)
        };
        let offered =
            method(padata::ETYPE_INFO2).and_then(|info| Vec::<EtypeInfo2Entry<'_>>::from_der(info).ok());
        let is_usable =
            |entry: &EtypeInfo2Entry<'_>| types.iter().copied().find(|etype| etype.number() == entry.etype);
        let etype = offered.iter().flatten().find_map(is_usable).unwrap_or(types[0]);
        *next = Some(Preauthentication { etype, cookie: method(padata::FX_COOKIE).map(<[u8]>::to_vec) });
        Ok(())
    }

    fn decrypt(&self, reply: &[u8]) -> Result<Credential> {
        const REPLY: &str = "the KDC's reply";
        let forged = |why: &str| KerberosError::new(ErrorKind::Rejected, format!("{REPLY} {why}"));
        let by_session_key = |tgt: &Credential| -> Result<_> {
            let reply = decode::<{ tag::TGS_REP }, KdcRep<'_>>(reply, REPLY)?;
            let plain = tgt.key.decrypt(usage::TGS_REPLY, reply.enc_part.cipher.0);
            Ok((reply, plain.ok_or_else(|| forged("is not encrypted with the session key"))?))
        };
        let (reply, plain) = match &self.state {
            State::Login { keys, .. } => {
                let reply = decode::<{ tag::AS_REP }, KdcRep<'_>>(reply, REPLY)?;
                self.config.permit(reply.enc_part.etype, REPLY)?;
                let plain = keys.decrypt(usage::AS_REPLY, &reply.enc_part, REPLY)?;
                (reply, plain)
            }
            State::Service { tgt, .. } => by_session_key(tgt)?,
            State::Renewal(tgt) => by_session_key(tgt)?,
        };
        // KDCs use either tag in either exchange.
        let part = decode::<{ tag::ENC_TGS_REP_PART }, EncKdcRepPart<'_>>(&plain, REPLY)
            .or_else(|_| decode::<{ tag::ENC_AS_REP_PART }, EncKdcRepPart<'_>>(&plain, REPLY))?;
        let client = reply.cname.in_realm(reply.crealm)?;
        if part.nonce != self.nonce || !client.eq_ignore_case(self.names().0) {
            return Err(forged("belongs to another request"));
        }
        self.config.permit(part.key.kind, "the session key")?;
        Ok(Credential {
            client,
            server: part.sname.in_realm(part.srealm)?,
            ticket: encode(&reply.ticket)?,
            key: part.key.to_key("the session key")?,
            start_ms: part.starttime.unwrap_or(part.authtime).0,
            end_ms: part.endtime.0,
            renew_until_ms: part.renew_till.map_or(0, |time| time.0),
        })
    }

    fn handle_ticket(&mut self, ticket: Credential, requested: &PrincipalName) -> Result<Option<Credential>> {
        let rejected = |why: String| Err(KerberosError::new(ErrorKind::Rejected, why));
        match (&mut self.state, ticket.server.granted_realm()) {
            (State::Service { tgt, service, visited }, Some(next)) => {
                if visited.len() >= MAX_REALMS || visited.iter().any(|realm| realm == next) {
                    return rejected(format!("the referrals do not end: {}, {next}", visited.join(", ")));
                }
                // A ticket-granting ticket in place of the service's is a referral (RFC 6806).
                if requested == service {
                    *service = service.in_realm(next);
                }
                visited.push(next.to_owned());
                **tgt = ticket;
                Ok(None)
            }
            _ if ticket.server.eq_ignore_case(requested) => Ok(Some(ticket)),
            _ => rejected(format!("the KDC returned a ticket for {}", ticket.server)),
        }
    }
}

fn as_request(
    req_body: KdcReqBody<'_>,
    keys: &Keys,
    preauthentication: Option<&Preauthentication>,
    now_ms: i64,
    random: Random<'_>,
) -> Result<Vec<u8>> {
    let mut timestamp = None;
    if let Some((_, key)) = preauthentication.and_then(|asked| keys.newest(asked.etype)) {
        let pausec = Some(now_ms.rem_euclid(1_000) as i32 * 1_000);
        let plain = encode(&PaEncTsEnc { patimestamp: Time(now_ms), pausec })?;
        timestamp = Some(encode(&EncryptedData::new(key, &key.encrypt(usage::TIMESTAMP, &plain, random)))?);
    }
    let cookie = preauthentication.and_then(|asked| asked.cookie.as_deref());
    let all: Vec<PaData<'_>> = [(padata::FX_COOKIE, cookie), (padata::ENC_TIMESTAMP, timestamp.as_deref())]
        .into_iter()
        .filter_map(|(padata_type, value)| Some(PaData { padata_type, padata_value: Octets(value?) }))
        .collect();
    let padata = (!all.is_empty()).then_some(all);
    encode(&Application::<{ tag::AS_REQ }, _>(KdcReq {
        pvno: VERSION,
        msg_type: tag::AS_REQ,
        padata,
        req_body,
    }))
}

fn tgs_request(
    req_body: KdcReqBody<'_>,
    tgt: &Credential,
    now_ms: i64,
    random: Random<'_>,
) -> Result<Vec<u8>> {
    let checksum = tgt.key.checksum(usage::TGS_CHECKSUM, &[&encode(&req_body)?]);
    let cksum = Some(Typed { kind: tgt.key.etype.checksum_type(), value: Octets(&checksum) });
    let authenticator = Authenticator { cksum, ..tgt.authenticator(now_ms, random) };
    let request = tgt.request(Flags::default(), (usage::TGS_AUTHENTICATOR, authenticator), random)?;
    let padata = Some(vec![PaData { padata_type: padata::TGS_REQ, padata_value: Octets(&request) }]);
    encode(&Application::<{ tag::TGS_REQ }, _>(KdcReq {
        pvno: VERSION,
        msg_type: tag::TGS_REQ,
        padata,
        req_body,
    }))
}
