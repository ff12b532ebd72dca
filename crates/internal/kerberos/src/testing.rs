//! A KDC in memory, for tests. Every key is derived from its principal's name, so nothing here is secret.

use std::sync::atomic::{AtomicU64, Ordering};

use der::{AnyRef, Decode, Tag};
use sha2::{Digest, Sha256};

use crate::credential::Credential;
use crate::crypto::{EncryptionType, Key, usage};
use crate::error::Result;
use crate::kdc::{PREAUTH_REQUIRED, RENEW, RENEWABLE};
use crate::messages::{
    ApReq, Application, Authenticator, EncKdcRepPart, EncTicketPart, EncryptedData, Flags, KdcRep, KdcReq,
    KrbError, Name, Octets, Text, Ticket, Time, Typed, VERSION, decode, encode, padata, tag,
};
use crate::name::PrincipalName;
use crate::sasl::tokens;

const VALID: &str = "KERBEROS-4 the test's own data is valid";

/// Fills `out`, which has at most 32 bytes, with bytes that differ on each call.
pub fn random(out: &mut [u8]) {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    out.copy_from_slice(&Sha256::digest(COUNT.fetch_add(1, Ordering::Relaxed).to_be_bytes())[..out.len()]);
}

/// Parses a name that has a realm.
#[must_use]
pub fn name(text: &str) -> PrincipalName {
    PrincipalName::parse(text, None).expect(VALID)
}

fn key_bytes(owner: &str, version: u32, etype: i32) -> Vec<u8> {
    let length = EncryptionType::of(etype, "").map_or(16, EncryptionType::key_bytes);
    Sha256::digest(format!("{owner} {version} {etype}"))[..length].to_vec()
}

fn key(owner: &str, version: u32, etype: i32) -> Key {
    Key::new(etype, &key_bytes(owner, version, etype), "").expect(VALID)
}

/// Returns a keytab with a key of `principal` for each version and encryption type.
#[must_use]
pub fn keytab(principal: &str, keys: &[(u32, i32)]) -> Vec<u8> {
    let counted = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes(), bytes].concat();
    let (name, mut file) = (name(principal), vec![5, 2]);
    for &(version, etype) in keys {
        let mut entry = (name.components().len() as u16).to_be_bytes().to_vec();
        entry.extend(counted(name.realm().as_bytes()));
        entry.extend(name.components().iter().flat_map(|part| counted(part.as_bytes())));
        entry.extend([0, 0, 0, 1, 0, 0, 0, 0, version as u8, 0, etype as u8]);
        entry.extend(counted(&key_bytes(principal, version, etype)));
        entry.extend(version.to_be_bytes());
        file.extend((entry.len() as u32).to_be_bytes());
        file.extend(entry);
    }
    file
}

/// Returns a ticket cache with one ticket.
#[must_use]
pub fn cache(ticket: &Credential) -> Vec<u8> {
    let counted = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let mut file = vec![5, 4, 0, 0];
    for name in [&ticket.client, &ticket.client, &ticket.server] {
        file.extend([0, 0, 0, 1, 0, 0, 0, name.components().len() as u8]);
        file.extend(counted(name.realm().as_bytes()));
        file.extend(name.components().iter().flat_map(|part| counted(part.as_bytes())));
    }
    file.extend([0, ticket.key.etype.number() as u8]);
    file.extend(counted(ticket.key.bytes()));
    for time_ms in [ticket.start_ms, 0, ticket.end_ms, ticket.renew_until_ms] {
        file.extend(((time_ms / 1_000) as u32).to_be_bytes());
    }
    [file, vec![0; 13], counted(&ticket.ticket), counted(&[])].concat()
}

/// The settings of the KDCs of all realms. Every realm trusts every other.
#[derive(Debug, Clone)]
pub struct Kdc {
    /// The encryption type of all keys.
    pub etype: i32,
    /// The current version of all keys, except those of ticket-granting services.
    pub key_version: u32,
    /// The lifetime of a ticket.
    pub lifetime_ms: i64,
    /// The time until which tickets can be renewed.
    pub renew_until_ms: i64,
    /// A realm that has no services, with the realm to which it refers the client.
    pub referrals: Vec<(&'static str, &'static str)>,
    /// The size of a ticket's authorization data.
    pub authorization_bytes: usize,
    pub(crate) flags: u32,
    pub(crate) transited: &'static str,
}

impl Default for Kdc {
    fn default() -> Kdc {
        Kdc {
            etype: 18,
            key_version: 1,
            lifetime_ms: 3_600_000,
            renew_until_ms: 0,
            referrals: Vec::new(),
            authorization_bytes: 0,
            flags: 0,
            transited: "",
        }
    }
}

impl Kdc {
    fn version_of(&self, owner: &PrincipalName) -> u32 {
        if owner.granted_realm().is_some() { 1 } else { self.key_version }
    }

    fn key_of(&self, owner: &PrincipalName) -> Key {
        key(&owner.to_string(), self.version_of(owner), self.etype)
    }

    fn session_key(&self, client: &PrincipalName, server: &PrincipalName) -> Key {
        key(&format!("{client} {server}"), 0, self.etype)
    }

    /// Issues a ticket without a request.
    #[must_use]
    pub fn issue(&self, client: &str, server: &str, now_ms: i64) -> Credential {
        let plain = self.plain_ticket(&name(client), &name(server), now_ms).expect(VALID);
        self.seal(name(client), name(server), &plain, now_ms).expect(VALID)
    }

    fn plain_ticket(&self, client: &PrincipalName, server: &PrincipalName, now_ms: i64) -> Result<Vec<u8>> {
        let (key, data) = (self.session_key(client, server), vec![0; self.authorization_bytes]);
        encode(&Application::<{ tag::ENC_TICKET_PART }, _>(EncTicketPart {
            flags: Flags(self.flags),
            key: Typed::of_key(&key),
            crealm: Text(client.realm().as_bytes()),
            cname: Name::of(client),
            transited: Typed { kind: 1, value: Octets(self.transited.as_bytes()) },
            authtime: Time(now_ms),
            starttime: None,
            endtime: Time(now_ms + self.lifetime_ms),
            renew_till: None,
            caddr: None,
            authorization_data: AnyRef::new(Tag::Sequence, &data).ok(),
        }))
    }

    fn seal(
        &self,
        client: PrincipalName,
        server: PrincipalName,
        plain: &[u8],
        now_ms: i64,
    ) -> Result<Credential> {
        let cipher = self.key_of(&server).encrypt(usage::TICKET, plain, &random);
        let ticket = encode(&Application::<{ tag::TICKET }, _>(Ticket {
            tkt_vno: VERSION,
            realm: Text(server.realm().as_bytes()),
            sname: Name::of(&server),
            enc_part: EncryptedData {
                etype: self.etype,
                kvno: Some(self.version_of(&server).into()),
                cipher: Octets(&cipher),
            },
        }))?;
        Ok(Credential {
            key: self.session_key(&client, &server),
            client,
            server,
            ticket,
            start_ms: now_ms,
            end_ms: now_ms + self.lifetime_ms,
            renew_until_ms: self.renew_until_ms,
        })
    }

    /// Returns a first token without mutual authentication or a subkey. `change` may alter the plaintexts of the ticket
    /// and the authenticator, which mutations of the token cannot reach.
    #[must_use]
    pub fn token(
        &self,
        client: &str,
        server: &str,
        now_ms: i64,
        change: &mut dyn FnMut(&mut [Vec<u8>; 2]),
    ) -> Vec<u8> {
        let mut build = || {
            let (ticket, flags) = (self.issue(client, server, now_ms), tokens::flags_checksum(0));
            let cksum = Some(Typed { kind: tokens::FLAGS_CHECKSUM, value: Octets(&flags) });
            let authenticator = Authenticator { cksum, ..ticket.authenticator(now_ms, &random) };
            let mut plain = [
                self.plain_ticket(&ticket.client, &ticket.server, now_ms)?,
                encode(&Application::<{ tag::AUTHENTICATOR }, _>(authenticator))?,
            ];
            change(&mut plain);
            let ticket = self.seal(name(client), name(server), &plain[0], now_ms)?;
            let cipher = ticket.key.encrypt(usage::AUTHENTICATOR, &plain[1], &random);
            tokens::frame(tokens::AP_REQ, &ticket.request_with(Flags::default(), &cipher)?)
        };
        build().expect(VALID)
    }

    /// Returns the reply to an AS or TGS request.
    #[must_use]
    pub fn reply(&self, request: &[u8], now_ms: i64) -> Vec<u8> {
        let request = decode::<{ tag::AS_REQ }, KdcReq<'_>>(request, "")
            .or_else(|_| decode::<{ tag::TGS_REQ }, KdcReq<'_>>(request, ""))
            .expect(VALID);
        let body = &request.req_body;
        let error = |error_code| {
            encode(&Application::<{ tag::ERROR }, _>(KrbError {
                pvno: VERSION,
                msg_type: tag::ERROR,
                ctime: None,
                cusec: None,
                stime: Time(now_ms),
                susec: 0,
                error_code,
                crealm: None,
                cname: None,
                realm: body.realm,
                sname: Name { name_type: 0, name_string: Vec::new() },
                e_text: None,
                e_data: None,
            }))
        };
        let mut server = body.sname.in_realm(body.realm).expect(VALID);
        if let Some((from, to)) = self.referrals.iter().find(|(from, _)| *from == server.realm())
            && server.granted_realm().is_none()
        {
            server = PrincipalName::ticket_granting(to, from);
        }
        let reply = match self.authenticate(&request, now_ms) {
            Ok((client, key)) => self.grant(&request, (&client, &server), &key, now_ms),
            Err(code) => error(code),
        };
        reply.expect(VALID)
    }

    /// Returns the client and the key of the reply, or an error code.
    fn authenticate(
        &self,
        request: &KdcReq<'_>,
        now_ms: i64,
    ) -> std::result::Result<(PrincipalName, Key), i32> {
        let body = &request.req_body;
        let find = |kind| request.padata.iter().flatten().find(|data| data.padata_type == kind);
        if !body.etype.contains(&self.etype) {
            return Err(14);
        }
        if let Some(client) = &body.cname {
            let client = client.in_realm(body.realm).expect(VALID);
            let timestamp = find(padata::ENC_TIMESTAMP).ok_or(PREAUTH_REQUIRED)?.padata_value.0;
            let key = self.key_of(&client);
            key.decrypt(usage::TIMESTAMP, EncryptedData::from_der(timestamp).expect(VALID).cipher.0)
                .ok_or(24)?;
            return Ok((client, key));
        }
        let proof = decode::<{ tag::AP_REQ }, ApReq<'_>>(find(padata::TGS_REQ).ok_or(16)?.padata_value.0, "");
        let ticket = encode(&proof.expect(VALID).ticket).expect(VALID);
        let ticket = decode::<{ tag::TICKET }, Ticket<'_>>(&ticket, "").expect(VALID);
        let granting = ticket.sname.in_realm(ticket.realm).expect(VALID);
        if granting.granted_realm().map(str::as_bytes) != Some(body.realm.0) {
            return Err(35);
        }
        let plain = self.key_of(&granting).decrypt(usage::TICKET, ticket.enc_part.cipher.0).ok_or(31)?;
        let part = decode::<{ tag::ENC_TICKET_PART }, EncTicketPart<'_>>(&plain, "").expect(VALID);
        if part.endtime.0 < now_ms || body.kdc_options.has(RENEW) && self.renew_until_ms < now_ms {
            return Err(32);
        }
        Ok((part.cname.in_realm(part.crealm).expect(VALID), part.key.to_key("").expect(VALID)))
    }

    fn grant(
        &self,
        request: &KdcReq<'_>,
        (client, server): (&PrincipalName, &PrincipalName),
        key: &Key,
        now_ms: i64,
    ) -> Result<Vec<u8>> {
        let ticket = self.issue(&client.to_string(), &server.to_string(), now_ms);
        let plain = encode(&Application::<{ tag::ENC_TGS_REP_PART }, _>(EncKdcRepPart {
            key: Typed::of_key(&ticket.key),
            last_req: AnyRef::NULL,
            nonce: request.req_body.nonce,
            key_expiration: None,
            flags: Flags::default(),
            authtime: Time(now_ms),
            starttime: None,
            endtime: Time(ticket.end_ms),
            renew_till: request.req_body.rtime.filter(|_| request.req_body.kdc_options.has(RENEWABLE)),
            srealm: Text(server.realm().as_bytes()),
            sname: Name::of(server),
            caddr: None,
            encrypted_pa_data: None,
        }))?;
        let is_login = request.msg_type == tag::AS_REQ;
        let cipher = key.encrypt(if is_login { usage::AS_REPLY } else { usage::TGS_REPLY }, &plain, &random);
        let reply = KdcRep {
            pvno: VERSION,
            msg_type: request.msg_type + 1,
            padata: None,
            crealm: Text(client.realm().as_bytes()),
            cname: Name::of(client),
            ticket: AnyRef::from_der(&ticket.ticket).expect(VALID),
            enc_part: EncryptedData::new(key, &cipher),
        };
        if is_login {
            encode(&Application::<{ tag::AS_REP }, _>(reply))
        } else {
            encode(&Application::<{ tag::TGS_REP }, _>(reply))
        }
    }
}
