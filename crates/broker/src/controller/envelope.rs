//! The client address and principal in an Envelope request (KIP-590). The principal is serialized as by
//! Kafka's `DefaultKafkaPrincipalBuilder`, or by Strimzi's `OAuthKafkaPrincipalBuilder`.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{DefaultPrincipalData, EnvelopeRequest};
use ottla_protocol::wire::{Message, Writer};

use crate::security::issuer::ForwardedToken;

/// The version of the serialized principal.
const PRINCIPAL_VERSION: i16 = 0;
/// The tagged field in which Strimzi's builder forwards the client's token.
const STRIMZI_TOKEN_TAG: u32 = 575;

/// The identity of the client whose request is forwarded.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    pub(crate) principal: Arc<DefaultPrincipalData>,
    /// For the authorizer of an Apache Kafka controller. A received Envelope's token is not read.
    pub(crate) token: Option<ForwardedToken>,
}

impl Client {
    /// Returns the identity for requests that this node makes itself.
    pub(crate) fn own(principal: Arc<DefaultPrincipalData>) -> Client {
        Client { address: IpAddr::from([127, 0, 0, 1]), principal, token: None }
    }

    /// Wraps a request of this client in an Envelope.
    pub(crate) fn envelope(&self, request_data: Bytes) -> EnvelopeRequest {
        EnvelopeRequest {
            request_data,
            request_principal: Some(principal_bytes(&self.principal, self.token.as_ref())),
            client_host_address: address_bytes(self.address),
        }
    }

    /// Reads the client's identity from an Envelope.
    ///
    /// # Errors
    /// The error code for the response, if the address or the principal is malformed.
    pub(crate) fn of(envelope: &EnvelopeRequest) -> Result<Client, ErrorCode> {
        let address = address(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
        let principal = principal(envelope.request_principal.as_deref());
        let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
        Ok(Client { address, principal: Arc::new(principal), token: None })
    }
}

fn principal_bytes(principal: &DefaultPrincipalData, token: Option<&ForwardedToken>) -> Bytes {
    let mut bytes = PRINCIPAL_VERSION.to_be_bytes().to_vec();
    let written = principal.encode(&mut bytes, PRINCIPAL_VERSION);
    written.expect("FORWARD-1 a principal of this node can be written");
    let Some(ForwardedToken(token)) = token else { return bytes.into() };
    // The last byte is the number of tagged fields.
    bytes.pop();
    let mut writer = Writer::new(bytes, PRINCIPAL_VERSION, true);
    [1, STRIMZI_TOKEN_TAG, token.len() as u32].into_iter().for_each(|number| writer.uvarint(number));
    writer.buf().extend_from_slice(token);
    writer.into_bytes().into()
}

fn principal(bytes: Option<&[u8]>) -> Option<DefaultPrincipalData> {
    let (version, body) = bytes?.split_first_chunk::<2>()?;
    DefaultPrincipalData::decode(body, i16::from_be_bytes(*version)).ok()
}

fn address_bytes(address: IpAddr) -> Bytes {
    match address.to_canonical() {
        IpAddr::V4(address) => address.octets().to_vec().into(),
        IpAddr::V6(address) => address.octets().to_vec().into(),
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::principal::anonymous;

    #[test]
    fn envelope_carries_the_principal_and_client_address() {
        let client = Client { address: "::ffff:10.1.2.3".parse().unwrap(), ..Client::own(anonymous()) };
        let envelope = client.envelope(Bytes::from_static(b"frame"));
        assert_eq!(envelope.client_host_address, Bytes::from_static(&[10, 1, 2, 3]));
        let principal = envelope.request_principal.as_ref().unwrap();
        // Version, "User", "ANONYMOUS", no token, no tags.
        assert_eq!(&principal[..], b"\0\0\x05User\x0aANONYMOUS\0\0");
        let read = Client::of(&envelope).unwrap();
        assert_eq!(read, Client { address: "10.1.2.3".parse().unwrap(), ..Client::own(anonymous()) });
    }

    #[test]
    fn strimzis_token_is_a_tagged_field_of_the_principal() {
        let token = Some(ForwardedToken(Bytes::from_static(b"{\"t\":1}")));
        let client = Client { token, ..Client::own(anonymous()) };
        let envelope = client.envelope(Bytes::new());
        let principal = envelope.request_principal.as_ref().unwrap();
        // One tagged field: tag 575, with 7 bytes.
        assert_eq!(&principal[..], b"\0\0\x05User\x0aANONYMOUS\0\x01\xbf\x04\x07{\"t\":1}");
        assert_eq!(Client::of(&envelope), Ok(Client::own(anonymous())));
        assert!(format!("{client:?}").contains("[hidden]"));
    }

    #[test]
    fn clients_have_an_address_and_a_name() {
        assert_eq!(address(&[0; 16]), Some("::".parse().unwrap()));
        assert_eq!(address(&[1, 2, 3]), None);
        assert_eq!(principal(None), None);
        assert_eq!(principal(Some(b"\0\x07\x05User\x02A\0\0")), None, "a version that is not known");
        assert_eq!(principal(Some(b"\0\0\x05Us")), None);
        let nameless =
            EnvelopeRequest { request_principal: None, ..Client::own(anonymous()).envelope(Bytes::new()) };
        assert_eq!(Client::of(&nameless), Err(ErrorCode::PrincipalDeserializationFailure));
    }
}
