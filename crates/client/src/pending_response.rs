//! A handle to the response of an in-flight request.

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::wire::{Message, Request};
use tokio::sync::oneshot;

use crate::connection::{api_of, body_of};
use crate::io::RawResponse;
use crate::{CallError, CloseReason, Connection};

/// An in-flight request. Dropping it discards the response.
pub(crate) struct PendingResponse {
    connection: Connection,
    correlation: i32,
    response: oneshot::Receiver<RawResponse>,
}

impl PendingResponse {
    pub(crate) fn new(
        connection: Connection,
        correlation: i32,
        response: oneshot::Receiver<RawResponse>,
    ) -> PendingResponse {
        PendingResponse { connection, correlation, response }
    }

    /// Waits for the response frame, without its correlation id.
    pub(crate) async fn response(mut self) -> Result<Bytes, CallError> {
        let gone = || CallError::Closed(self.connection.close_reason().unwrap_or(CloseReason::Local));
        (&mut self.response).await.unwrap_or_else(|_| Err(gone()))
    }

    /// Waits up to `within` for the response and decodes it in `version`.
    pub(crate) async fn finish<R: Request>(
        self,
        version: i16,
        within: Duration,
    ) -> Result<R::Response, CallError> {
        let response = tokio::time::timeout(within, self.response()).await;
        let body = body_of(api_of::<R>(), version, response.map_err(|_| CallError::Timeout(within))??)?;
        Ok(R::Response::decode_response(&body, version)?)
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        self.connection.forget(self.correlation);
    }
}
