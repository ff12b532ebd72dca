//! The server's side of the handshake, with the checks of RFC 4120, section 3.2.3. It needs no KDC.

use super::tokens::{self, Context};
use super::{LAYER_MESSAGE, NO_SECURITY_LAYER};
use crate::Random;
use crate::config::Krb5Config;
use crate::credential::random_number;
use crate::crypto::{Key, usage};
use crate::error::{ErrorKind, KerberosError, Result};
use crate::keytab::Keys;
use crate::messages::{
    ApRep, ApReq, Application, Authenticator, EncApRepPart, EncTicketPart, EncryptedData, Flags, Ticket,
    Typed, VERSION, decode, encode, tag,
};
use crate::name::PrincipalName;
use crate::replay::ReplayCache;

/// The size limit of a token. Active Directory's have at most 65,535 bytes.
const MAX_TOKEN_BYTES: usize = 128 << 10;

pub(crate) const INVALID: Flags = Flags::bit(7);
pub(crate) const TRANSITED_POLICY_CHECKED: Flags = Flags::bit(12);

/// The server's side of one GSSAPI handshake. Pass it each of the client's tokens.
#[derive(Debug, Default)]
pub struct SaslServer(State);

#[derive(Debug, Default)]
enum State {
    #[default]
    AwaitingTicket,
    /// The server has sent its proof, and the client replies with an empty message.
    AwaitingAcknowledgement(Context, PrincipalName),
    AwaitingChoice(Context, PrincipalName),
    Ended,
}

/// The result of a valid token.
#[derive(Debug, PartialEq, Eq)]
pub enum ServerStep {
    /// Send this token, and wait for the client's next one.
    Challenge(Vec<u8>),
    /// The client has authenticated as this principal. There is no token to send.
    Complete(PrincipalName),
}

fn rejected(why: impl Into<String>) -> KerberosError {
    KerberosError::new(ErrorKind::Rejected, why)
}

impl SaslServer {
    /// Returns whether the next token is the first, which is the only one that needs the service's keys.
    #[must_use]
    pub fn awaits_ticket(&self) -> bool {
        matches!(self.0, State::AwaitingTicket)
    }

    /// Processes a token of the client.
    ///
    /// # Errors
    /// The client is not authenticated, and the handshake is over.
    pub fn receive(
        &mut self,
        token: &[u8],
        (keys, config, replays): (&Keys, &Krb5Config, &ReplayCache),
        now_ms: i64,
        random: Random<'_>,
    ) -> Result<ServerStep> {
        let (context, client) = match std::mem::replace(&mut self.0, State::Ended) {
            _ if token.len() > MAX_TOKEN_BYTES => {
                return Err(rejected(format!("the token has more than {MAX_TOKEN_BYTES} bytes")));
            }
            State::AwaitingTicket => {
                let (context, client, proof) = accept(token, (keys, config, replays), now_ms, random)?;
                if let Some(proof) = proof {
                    self.0 = State::AwaitingAcknowledgement(context, client);
                    return Ok(ServerStep::Challenge(proof));
                }
                (context, client)
            }
            State::AwaitingAcknowledgement(context, client) if token.is_empty() => (context, client),
            // The authorization id after the choice is ignored, as in Apache Kafka.
            State::AwaitingChoice(context, client) => {
                return match context.unwrap(token)?[..] {
                    [NO_SECURITY_LAYER, _, _, _, ..] => Ok(ServerStep::Complete(client)),
                    _ => {
                        Err(rejected(format!("{client} chose a SASL security layer, which is not supported")))
                    }
                };
            }
            State::AwaitingAcknowledgement(..) | State::Ended => {
                return Err(rejected("received an unexpected token"));
            }
        };
        let offer = context.wrap(&LAYER_MESSAGE);
        self.0 = State::AwaitingChoice(context, client);
        Ok(ServerStep::Challenge(offer))
    }
}

/// Verifies the first token. Returns the context, the client, and the server's proof if the client asked for it.
fn accept(
    token: &[u8],
    (keys, config, replays): (&Keys, &Krb5Config, &ReplayCache),
    now_ms: i64,
    random: Random<'_>,
) -> Result<(Context, PrincipalName, Option<Vec<u8>>)> {
    let (tokens::AP_REQ, message) = tokens::unframe(token)? else {
        return Err(rejected("the first token has no ticket"));
    };
    let request = decode::<{ tag::AP_REQ }, ApReq<'_>>(message, "the token")?;
    if (request.pvno, request.msg_type) != (VERSION, tag::AP_REQ) {
        return Err(rejected("the token is not an AP-REQ of Kerberos 5"));
    }
    let plain_ticket = decrypt_ticket(&encode(&request.ticket)?, keys, config)?;
    let ticket = decode::<{ tag::ENC_TICKET_PART }, EncTicketPart<'_>>(&plain_ticket, "the ticket")?;
    let client = ticket.cname.in_realm(ticket.crealm)?;
    let permitted_key = |key: &Typed<'_>, subject: &str| {
        config
            .permit(key.kind, subject)
            .and_then(|_| key.to_key(subject))
            .map_err(|error| error.context(&client))
    };
    let session_key = permitted_key(&ticket.key, "the ticket's session key")?;

    let cipher = request.authenticator.cipher.0;
    let plain = session_key.decrypt(usage::AUTHENTICATOR, cipher);
    let plain = plain
        .ok_or_else(|| rejected(format!("{client}: the authenticator does not belong to the ticket")))?;
    let authenticator = decode::<{ tag::AUTHENTICATOR }, Authenticator<'_>>(&plain, "the authenticator")?;
    if authenticator.cname.in_realm(authenticator.crealm)? != client {
        return Err(rejected(format!("{client}: Ticket and authenticator don't match (36)")));
    }
    check_validity(&ticket, authenticator.ctime.0, now_ms, config.clock_skew_ms)
        .map_err(|error| error.context(&client))?;
    check_path(&ticket, &client, [Some(keys.principal().realm()), config.default_realm()])?;
    let flags = authenticator.cksum.as_ref().and_then(tokens::flags_of);
    let flags =
        flags.ok_or_else(|| rejected(format!("{client}: the authenticator was not made for the GSS-API")))?;
    let subkey =
        authenticator.subkey.as_ref().map(|key| permitted_key(key, "the client's subkey")).transpose()?;
    replays.insert(&client, cipher, authenticator.ctime.0, now_ms - config.clock_skew_ms)?;

    let key = subkey.unwrap_or_else(|| session_key.clone());
    if flags & tokens::MUTUAL == 0 {
        // Without a reply that could carry a sequence number, MIT Kerberos and Java use the client's.
        let sequence = authenticator.seq_number.unwrap_or(0) as u32;
        return Ok((Context { key, is_acceptor: true, has_acceptor_subkey: false, sequence }, client, None));
    }
    // With a fresh key of the server, a recording of this handshake is useless even after a restart.
    let (key, sequence) = (Key::random(key.etype, random), random_number(random));
    let plain = encode(&Application::<{ tag::ENC_AP_REP_PART }, _>(EncApRepPart {
        ctime: authenticator.ctime,
        cusec: authenticator.cusec,
        subkey: Some(Typed::of_key(&key)),
        seq_number: Some(sequence),
    }))?;
    let cipher = session_key.encrypt(usage::AP_REPLY, &plain, random);
    let reply =
        ApRep { pvno: VERSION, msg_type: tag::AP_REP, enc_part: EncryptedData::new(&session_key, &cipher) };
    let proof = tokens::frame(tokens::AP_REP, &encode(&Application::<{ tag::AP_REP }, _>(reply))?)?;
    let context = Context { key, is_acceptor: true, has_acceptor_subkey: true, sequence: sequence as u32 };
    Ok((context, client, Some(proof)))
}

/// The key decides whether a ticket is for this service. The name in it is not protected, and in Active Directory it may
/// be any of the names of the service's account. So, as in Java, the name serves only to explain a failure.
fn decrypt_ticket(ticket: &[u8], keys: &Keys, config: &Krb5Config) -> Result<Vec<u8>> {
    let ticket = decode::<{ tag::TICKET }, Ticket<'_>>(ticket, "the ticket")?;
    let service = ticket.sname.in_realm(ticket.realm)?;
    config.permit(ticket.enc_part.etype, "the service ticket")?;
    keys.decrypt(usage::TICKET, &ticket.enc_part, "the ticket").map_err(|error| {
        if service.eq_ignore_case(keys.principal()) {
            return error;
        }
        error.context(format_args!("the ticket is for {service}, but this service is {}", keys.principal()))
    })
}

/// Active Directory never marks the path through other realms as checked, and Java does not require that. A user of
/// another realm needs a rule that names it. A user of the service's own realm has no reason to arrive by such a path.
fn check_path(
    ticket: &EncTicketPart<'_>,
    client: &PrincipalName,
    own_realms: [Option<&str>; 2],
) -> Result<()> {
    let is_unchecked = !ticket.transited.value.0.is_empty() && !ticket.flags.has(TRANSITED_POLICY_CHECKED);
    if is_unchecked && own_realms.into_iter().flatten().any(|own| own.eq_ignore_ascii_case(client.realm())) {
        return Err(rejected(format!(
            "{client}: the ticket passed through other realms, and the KDC did not check that path"
        )));
    }
    Ok(())
}

fn check_validity(ticket: &EncTicketPart<'_>, client_ms: i64, now_ms: i64, skew_ms: i64) -> Result<()> {
    let (kind, why) = if (client_ms - now_ms).abs() > skew_ms {
        let (seconds, limit) = ((client_ms - now_ms).abs() / 1_000, skew_ms / 1_000);
        let why = format!(
            "Clock skew too great (37): the clocks differ by {seconds} s, and clockskew is {limit} s"
        );
        (ErrorKind::ClockSkew, why)
    } else if ticket.flags.has(INVALID) {
        (ErrorKind::Rejected, "the ticket is postdated and has not been validated".to_owned())
    } else if ticket.starttime.unwrap_or(ticket.authtime).0 - now_ms > skew_ms {
        (ErrorKind::Temporary, "Ticket not yet valid (33)".to_owned())
    } else if now_ms - ticket.endtime.0 > skew_ms {
        (ErrorKind::StaleTicket, "Ticket expired (32)".to_owned())
    } else {
        return Ok(());
    };
    Err(KerberosError::new(kind, why))
}
