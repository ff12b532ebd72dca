//! The ASN.1 messages of RFC 4120, with its field names. A field that is never interpreted has the type `AnyRef`.

mod values;

use der::{AnyRef, Sequence};

use crate::crypto::Key;
use crate::error::{KerberosError, Result};
use crate::name::PrincipalName;

pub(crate) use values::{Application, Flags, Octets, Text, Time, decode, encode};

pub(crate) const VERSION: i32 = 5;

/// The application tags. That of a message is also its `msg-type`.
pub(crate) mod tag {
    pub(crate) const TICKET: u32 = 1;
    pub(crate) const AUTHENTICATOR: u32 = 2;
    pub(crate) const ENC_TICKET_PART: u32 = 3;
    pub(crate) const AS_REQ: u32 = 10;
    pub(crate) const AS_REP: u32 = 11;
    pub(crate) const TGS_REQ: u32 = 12;
    pub(crate) const TGS_REP: u32 = 13;
    pub(crate) const AP_REQ: u32 = 14;
    pub(crate) const AP_REP: u32 = 15;
    pub(crate) const ENC_AS_REP_PART: u32 = 25;
    pub(crate) const ENC_TGS_REP_PART: u32 = 26;
    pub(crate) const ENC_AP_REP_PART: u32 = 27;
    pub(crate) const ERROR: u32 = 30;
}

/// The types of pre-authentication data.
pub(crate) mod padata {
    pub(crate) const TGS_REQ: i32 = 1;
    pub(crate) const ENC_TIMESTAMP: i32 = 2;
    pub(crate) const ETYPE_INFO2: i32 = 19;
    pub(crate) const FX_COOKIE: i32 = 133;
}

/// `PrincipalName`.
#[derive(Sequence)]
pub(crate) struct Name<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) name_type: i32,
    #[asn1(context_specific = "1")]
    pub(crate) name_string: Vec<Text<'a>>,
}

impl<'a> Name<'a> {
    pub(crate) fn of(name: &'a PrincipalName) -> Name<'a> {
        const PRINCIPAL: i32 = 1;
        const SERVICE_INSTANCE: i32 = 2;
        Name {
            name_type: if name.granted_realm().is_some() { SERVICE_INSTANCE } else { PRINCIPAL },
            name_string: name.components().iter().map(|part| Text(part.as_bytes())).collect(),
        }
    }

    pub(crate) fn in_realm(&self, realm: Text<'_>) -> Result<PrincipalName> {
        let parts: Vec<&[u8]> = self.name_string.iter().map(|part| part.0).collect();
        PrincipalName::from_parts(&parts, realm.0)
            .ok_or_else(|| KerberosError::invalid("a principal name is empty, too long or not UTF-8"))
    }
}

/// Ciphertext. Active Directory may encode a key version as a negative number.
#[derive(Sequence)]
pub(crate) struct EncryptedData<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) etype: i32,
    #[asn1(context_specific = "1", optional = "true")]
    pub(crate) kvno: Option<i64>,
    #[asn1(context_specific = "2")]
    pub(crate) cipher: Octets<'a>,
}

impl<'a> EncryptedData<'a> {
    pub(crate) fn new(key: &Key, cipher: &'a [u8]) -> EncryptedData<'a> {
        EncryptedData { etype: key.etype.number(), kvno: None, cipher: Octets(cipher) }
    }
}

/// `EncryptionKey`, `Checksum` or `TransitedEncoding`, which all are a type and bytes.
#[derive(Sequence)]
pub(crate) struct Typed<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) kind: i32,
    #[asn1(context_specific = "1")]
    pub(crate) value: Octets<'a>,
}

impl<'a> Typed<'a> {
    pub(crate) fn of_key(key: &'a Key) -> Typed<'a> {
        Typed { kind: key.etype.number(), value: Octets(key.bytes()) }
    }

    pub(crate) fn to_key(&self, subject: &str) -> Result<Key> {
        Key::new(self.kind, self.value.0, subject)
    }
}

/// A ticket, which only its service can decrypt.
#[derive(Sequence)]
pub(crate) struct Ticket<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) tkt_vno: i32,
    #[asn1(context_specific = "1")]
    pub(crate) realm: Text<'a>,
    #[asn1(context_specific = "2")]
    pub(crate) sname: Name<'a>,
    #[asn1(context_specific = "3")]
    pub(crate) enc_part: EncryptedData<'a>,
}

/// The plaintext of a ticket.
#[derive(Sequence)]
pub(crate) struct EncTicketPart<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) flags: Flags,
    #[asn1(context_specific = "1")]
    pub(crate) key: Typed<'a>,
    #[asn1(context_specific = "2")]
    pub(crate) crealm: Text<'a>,
    #[asn1(context_specific = "3")]
    pub(crate) cname: Name<'a>,
    #[asn1(context_specific = "4")]
    pub(crate) transited: Typed<'a>,
    #[asn1(context_specific = "5")]
    pub(crate) authtime: Time,
    #[asn1(context_specific = "6", optional = "true")]
    pub(crate) starttime: Option<Time>,
    #[asn1(context_specific = "7")]
    pub(crate) endtime: Time,
    #[asn1(context_specific = "8", optional = "true")]
    pub(crate) renew_till: Option<Time>,
    #[asn1(context_specific = "9", optional = "true")]
    pub(crate) caddr: Option<AnyRef<'a>>,
    #[asn1(context_specific = "10", optional = "true")]
    pub(crate) authorization_data: Option<AnyRef<'a>>,
}

/// The proof that the sender of a ticket has its session key.
#[derive(Sequence)]
pub(crate) struct Authenticator<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) authenticator_vno: i32,
    #[asn1(context_specific = "1")]
    pub(crate) crealm: Text<'a>,
    #[asn1(context_specific = "2")]
    pub(crate) cname: Name<'a>,
    #[asn1(context_specific = "3", optional = "true")]
    pub(crate) cksum: Option<Typed<'a>>,
    #[asn1(context_specific = "4")]
    pub(crate) cusec: i32,
    #[asn1(context_specific = "5")]
    pub(crate) ctime: Time,
    #[asn1(context_specific = "6", optional = "true")]
    pub(crate) subkey: Option<Typed<'a>>,
    #[asn1(context_specific = "7", optional = "true")]
    pub(crate) seq_number: Option<i64>,
    #[asn1(context_specific = "8", optional = "true")]
    pub(crate) authorization_data: Option<AnyRef<'a>>,
}

/// A ticket and an authenticator.
#[derive(Sequence)]
pub(crate) struct ApReq<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) pvno: i32,
    #[asn1(context_specific = "1")]
    pub(crate) msg_type: u32,
    #[asn1(context_specific = "2")]
    pub(crate) ap_options: Flags,
    #[asn1(context_specific = "3")]
    pub(crate) ticket: AnyRef<'a>,
    #[asn1(context_specific = "4")]
    pub(crate) authenticator: EncryptedData<'a>,
}

/// The service's proof in mutual authentication.
#[derive(Sequence)]
pub(crate) struct ApRep<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) pvno: i32,
    #[asn1(context_specific = "1")]
    pub(crate) msg_type: u32,
    #[asn1(context_specific = "2")]
    pub(crate) enc_part: EncryptedData<'a>,
}

/// The plaintext of an [`ApRep`].
#[derive(Sequence)]
pub(crate) struct EncApRepPart<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) ctime: Time,
    #[asn1(context_specific = "1")]
    pub(crate) cusec: i32,
    #[asn1(context_specific = "2", optional = "true")]
    pub(crate) subkey: Option<Typed<'a>>,
    #[asn1(context_specific = "3", optional = "true")]
    pub(crate) seq_number: Option<i64>,
}

/// Pre-authentication data.
#[derive(Sequence)]
pub(crate) struct PaData<'a> {
    #[asn1(context_specific = "1")]
    pub(crate) padata_type: i32,
    #[asn1(context_specific = "2")]
    pub(crate) padata_value: Octets<'a>,
}

/// The plaintext of an encrypted timestamp.
#[derive(Sequence)]
pub(crate) struct PaEncTsEnc {
    #[asn1(context_specific = "0")]
    pub(crate) patimestamp: Time,
    #[asn1(context_specific = "1", optional = "true")]
    pub(crate) pausec: Option<i32>,
}

/// A key type with which the KDC accepts a timestamp.
#[derive(Sequence)]
pub(crate) struct EtypeInfo2Entry<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) etype: i32,
    #[asn1(context_specific = "1", optional = "true")]
    pub(crate) salt: Option<AnyRef<'a>>,
    #[asn1(context_specific = "2", optional = "true")]
    pub(crate) s2kparams: Option<AnyRef<'a>>,
}

/// An AS or TGS request.
#[derive(Sequence)]
pub(crate) struct KdcReq<'a> {
    #[asn1(context_specific = "1")]
    pub(crate) pvno: i32,
    #[asn1(context_specific = "2")]
    pub(crate) msg_type: u32,
    #[asn1(context_specific = "3", optional = "true")]
    pub(crate) padata: Option<Vec<PaData<'a>>>,
    #[asn1(context_specific = "4")]
    pub(crate) req_body: KdcReqBody<'a>,
}

/// The body of a [`KdcReq`], without the optional fields that are never sent.
#[derive(Sequence)]
pub(crate) struct KdcReqBody<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) kdc_options: Flags,
    #[asn1(context_specific = "1", optional = "true")]
    pub(crate) cname: Option<Name<'a>>,
    #[asn1(context_specific = "2")]
    pub(crate) realm: Text<'a>,
    #[asn1(context_specific = "3")]
    pub(crate) sname: Name<'a>,
    #[asn1(context_specific = "5")]
    pub(crate) till: Time,
    #[asn1(context_specific = "6", optional = "true")]
    pub(crate) rtime: Option<Time>,
    #[asn1(context_specific = "7")]
    pub(crate) nonce: i64,
    #[asn1(context_specific = "8")]
    pub(crate) etype: Vec<i32>,
}

/// An AS or TGS reply.
#[derive(Sequence)]
pub(crate) struct KdcRep<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) pvno: i32,
    #[asn1(context_specific = "1")]
    pub(crate) msg_type: u32,
    #[asn1(context_specific = "2", optional = "true")]
    pub(crate) padata: Option<AnyRef<'a>>,
    #[asn1(context_specific = "3")]
    pub(crate) crealm: Text<'a>,
    #[asn1(context_specific = "4")]
    pub(crate) cname: Name<'a>,
    #[asn1(context_specific = "5")]
    pub(crate) ticket: AnyRef<'a>,
    #[asn1(context_specific = "6")]
    pub(crate) enc_part: EncryptedData<'a>,
}

/// The plaintext of a [`KdcRep`]. RFC 6806 adds the last field.
#[derive(Sequence)]
pub(crate) struct EncKdcRepPart<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) key: Typed<'a>,
    #[asn1(context_specific = "1")]
    pub(crate) last_req: AnyRef<'a>,
    #[asn1(context_specific = "2")]
    pub(crate) nonce: i64,
    #[asn1(context_specific = "3", optional = "true")]
    pub(crate) key_expiration: Option<AnyRef<'a>>,
    #[asn1(context_specific = "4")]
    pub(crate) flags: Flags,
    #[asn1(context_specific = "5")]
    pub(crate) authtime: Time,
    #[asn1(context_specific = "6", optional = "true")]
    pub(crate) starttime: Option<Time>,
    #[asn1(context_specific = "7")]
    pub(crate) endtime: Time,
    #[asn1(context_specific = "8", optional = "true")]
    pub(crate) renew_till: Option<Time>,
    #[asn1(context_specific = "9")]
    pub(crate) srealm: Text<'a>,
    #[asn1(context_specific = "10")]
    pub(crate) sname: Name<'a>,
    #[asn1(context_specific = "11", optional = "true")]
    pub(crate) caddr: Option<AnyRef<'a>>,
    #[asn1(context_specific = "12", optional = "true")]
    pub(crate) encrypted_pa_data: Option<AnyRef<'a>>,
}

/// An error. It is not authenticated.
#[derive(Sequence)]
pub(crate) struct KrbError<'a> {
    #[asn1(context_specific = "0")]
    pub(crate) pvno: i32,
    #[asn1(context_specific = "1")]
    pub(crate) msg_type: u32,
    #[asn1(context_specific = "2", optional = "true")]
    pub(crate) ctime: Option<AnyRef<'a>>,
    #[asn1(context_specific = "3", optional = "true")]
    pub(crate) cusec: Option<AnyRef<'a>>,
    #[asn1(context_specific = "4")]
    pub(crate) stime: Time,
    #[asn1(context_specific = "5")]
    pub(crate) susec: i32,
    #[asn1(context_specific = "6")]
    pub(crate) error_code: i32,
    #[asn1(context_specific = "7", optional = "true")]
    pub(crate) crealm: Option<AnyRef<'a>>,
    #[asn1(context_specific = "8", optional = "true")]
    pub(crate) cname: Option<AnyRef<'a>>,
    #[asn1(context_specific = "9")]
    pub(crate) realm: Text<'a>,
    #[asn1(context_specific = "10")]
    pub(crate) sname: Name<'a>,
    #[asn1(context_specific = "11", optional = "true")]
    pub(crate) e_text: Option<Text<'a>>,
    #[asn1(context_specific = "12", optional = "true")]
    pub(crate) e_data: Option<Octets<'a>>,
}
