//! Tickets with their session keys, and the `FILE:` ticket caches that `kinit` writes (formats 3 and 4).

use der::{AnyRef, Decode};

use crate::Random;
use crate::crypto::Key;
use crate::error::{KerberosError, Result};
use crate::messages::{
    ApReq, Application, Authenticator, EncryptedData, Flags, Name, Text, Time, VERSION, encode, tag,
};
use crate::name::PrincipalName;
use crate::reader::Reader;

/// A ticket with what its client needs to use it. `Debug` shows no key.
#[derive(Debug, Clone)]
pub struct Credential {
    pub(crate) client: PrincipalName,
    pub(crate) server: PrincipalName,
    /// The encoded ticket, which is opaque to the client.
    pub(crate) ticket: Vec<u8>,
    pub(crate) key: Key,
    pub(crate) start_ms: i64,
    pub(crate) end_ms: i64,
    /// 0 if the ticket is not renewable.
    pub(crate) renew_until_ms: i64,
}

/// An entry of a ticket cache. MIT Kerberos also stores settings as entries, with names that are not valid.
struct CacheEntry<'a> {
    client: Option<PrincipalName>,
    server: Option<PrincipalName>,
    etype: i32,
    key: &'a [u8],
    /// The times of the authentication, the start, the end, and the end of renewals.
    times_ms: [i64; 4],
    ticket: &'a [u8],
}

/// The outer `None` is for a truncated name, and the inner one for an invalid one.
fn read_name(reader: &mut Reader<'_>) -> Option<Option<PrincipalName>> {
    let (_name_type, count, realm) = (reader.u32()?, reader.u32()?, reader.bytes32()?);
    let components = (0..count).map(|_| reader.bytes32()).collect::<Option<Vec<_>>>()?;
    Some(PrincipalName::from_parts(&components, realm))
}

impl<'a> CacheEntry<'a> {
    fn read(reader: &mut Reader<'a>, format: u16) -> Option<CacheEntry<'a>> {
        let (client, server) = (read_name(reader)?, read_name(reader)?);
        if format == FORMAT_3 {
            // The key's type is written twice.
            reader.u16()?;
        }
        let (etype, key) = (reader.u16()?.into(), reader.bytes32()?);
        let mut times_ms = [0; 4];
        for time in &mut times_ms {
            *time = i64::from(reader.u32()?) * 1_000;
        }
        let (_is_user_to_user, _flags) = (reader.u8()?, reader.u32()?);
        // The addresses, and the authorization data.
        for _ in 0..2 {
            for _ in 0..reader.u32()? {
                let (_type, _value) = (reader.u16()?, reader.bytes32()?);
            }
        }
        let (ticket, _second_ticket) = (reader.bytes32()?, reader.bytes32()?);
        Some(CacheEntry { client, server, etype, key, times_ms, ticket })
    }
}

const FORMAT_3: u16 = 0x0503;
const FORMAT_4: u16 = 0x0504;

impl Credential {
    /// Reads the ticket-granting ticket of a ticket cache's principal. It may have expired.
    ///
    /// # Errors
    /// The cache is damaged, or has no such ticket with a supported session key.
    pub fn from_cache(cache: &[u8]) -> Result<Credential> {
        let damaged = || KerberosError::invalid("the ticket cache is truncated or damaged: run kinit");
        let mut reader = Reader(cache);
        let format = reader.u16().filter(|format| [FORMAT_3, FORMAT_4].contains(format));
        let format =
            format.ok_or_else(|| KerberosError::invalid("the file is not a ticket cache: run kinit"))?;
        if format == FORMAT_4 {
            let _header = reader.bytes16().ok_or_else(damaged)?;
        }
        let client = read_name(&mut reader).flatten().ok_or_else(damaged)?;
        let server = PrincipalName::ticket_granting(client.realm(), client.realm());
        let mut newest: Option<(PrincipalName, PrincipalName, CacheEntry<'_>)> = None;
        // Another process may be appending an entry, so an incomplete one ends the cache.
        while let Some(mut entry) = CacheEntry::read(&mut reader, format) {
            // The KDC may have spelled the names in another case, and the ticket is valid only with its spelling.
            let owner = entry.client.take().filter(|name| name.eq_ignore_case(&client));
            let service = entry.server.take().filter(|name| name.eq_ignore_case(&server));
            if let Some((owner, service)) = owner.zip(service)
                && newest.as_ref().is_none_or(|(.., newest)| newest.times_ms[2] <= entry.times_ms[2])
            {
                newest = Some((owner, service, entry));
            }
        }
        let (client, server, entry) = newest.ok_or_else(|| {
            KerberosError::invalid(format!(
                "the ticket cache has no ticket-granting ticket of {client}: run kinit"
            ))
        })?;
        let [auth_ms, start_ms, end_ms, renew_until_ms] = entry.times_ms;
        Ok(Credential {
            key: Key::new(entry.etype, entry.key, "the cached ticket's session key")?,
            ticket: entry.ticket.to_vec(),
            start_ms: if start_ms == 0 { auth_ms } else { start_ms },
            client,
            server,
            end_ms,
            renew_until_ms,
        })
    }

    /// Returns the principal that the ticket authenticates.
    #[must_use]
    pub fn client(&self) -> &PrincipalName {
        &self.client
    }

    /// Returns the service that accepts the ticket.
    #[must_use]
    pub fn server(&self) -> &PrincipalName {
        &self.server
    }

    /// Returns the start of the ticket's validity, in Unix milliseconds.
    #[must_use]
    pub fn start_ms(&self) -> i64 {
        self.start_ms
    }

    /// Returns the end of the ticket's validity, in Unix milliseconds.
    #[must_use]
    pub fn end_ms(&self) -> i64 {
        self.end_ms
    }

    /// Returns whether a renewal would extend the ticket's validity.
    #[must_use]
    pub fn is_renewable(&self) -> bool {
        self.renew_until_ms > self.end_ms
    }

    /// Returns an authenticator without optional fields.
    pub(crate) fn authenticator(&self, now_ms: i64, random: Random<'_>) -> Authenticator<'_> {
        Authenticator {
            authenticator_vno: VERSION,
            crealm: Text(self.client.realm().as_bytes()),
            cname: Name::of(&self.client),
            cksum: None,
            // Some replay caches compare only the time, so two authenticators of one millisecond must differ in it.
            cusec: (now_ms.rem_euclid(1_000) * 1_000 + random_number(random) % 1_000) as i32,
            ctime: Time(now_ms),
            subkey: None,
            seq_number: None,
            authorization_data: None,
        }
    }

    /// Encodes an AP-REQ with this ticket.
    pub(crate) fn request(
        &self,
        ap_options: Flags,
        (usage, authenticator): (u32, Authenticator<'_>),
        random: Random<'_>,
    ) -> Result<Vec<u8>> {
        let plain = encode(&Application::<{ tag::AUTHENTICATOR }, _>(authenticator))?;
        self.request_with(ap_options, &self.key.encrypt(usage, &plain, random))
    }

    pub(crate) fn request_with(&self, ap_options: Flags, authenticator: &[u8]) -> Result<Vec<u8>> {
        let ticket = AnyRef::from_der(&self.ticket)
            .map_err(|error| KerberosError::invalid(format!("the ticket is malformed: {error}")))?;
        let authenticator = EncryptedData::new(&self.key, authenticator);
        let request = ApReq { pvno: VERSION, msg_type: tag::AP_REQ, ap_options, ticket, authenticator };
        encode(&Application::<{ tag::AP_REQ }, _>(request))
    }
}

/// Returns 30 random bits for a nonce or a sequence number. Some implementations read those as signed numbers.
pub(crate) fn random_number(random: Random<'_>) -> i64 {
    let mut bytes = [0; 4];
    random(&mut bytes);
    (u32::from_be_bytes(bytes) >> 2).into()
}
