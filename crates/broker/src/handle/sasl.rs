//! SaslHandshake (key 17) and SaslAuthenticate (key 36) after authentication or on a listener without SASL.
//! Both return ILLEGAL_SASL_STATE.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

pub(crate) fn handshake(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let _: SaslHandshakeRequest = call.owned()?;
    call.reply(&SaslHandshakeResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        mechanisms: Vec::new(),
    })
}

pub(crate) fn authenticate(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let _: SaslAuthenticateRequest = call.owned()?;
    call.reply(&SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some("SaslAuthenticate request received after successful authentication".to_owned()),
        ..Default::default()
    })
}
