//! Request forwarding (KIP-590). If the local controller is active, it handles the request. Otherwise the
//! request goes to the active controller in an Envelope, with the client's principal and address.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::Decision;
use ottla_protocol::frame::RequestHead;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::wire::{Message, Reader, Request};
use ottla_protocol::{ApiKey, ErrorCode};
use tracing::warn;

use super::channel::Channel;
use super::envelope::Client;
use super::{ControllerContext, ControllerHost, Unavailable};

impl Channel {
    /// Retries until an active controller handles the request. Calls `here` while the local controller is
    /// active and `there` otherwise, each with the remainder of `timeout`.
    ///
    /// # Errors
    /// Any error that a retry cannot fix; [`Unavailable::NoController`] after a long outage;
    /// [`Unavailable::TimedOut`].
    pub(crate) async fn with_active_controller<T, Here, There>(
        &self,
        timeout: Duration,
        here: impl Fn(Duration) -> Here,
        there: impl Fn(Duration) -> There,
    ) -> Result<T, Unavailable>
    where
        Here: Future<Output = Result<T, Unavailable>>,
        There: Future<Output = Result<T, Unavailable>>,
    {
        let mut attempts = self.attempts(timeout);
        loop {
            attempts.begin();
            let result = match self.leads() {
                true => here(attempts.left()).await,
                false => there(attempts.left()).await,
            };
            match result {
                Err(Unavailable::NotController | Unavailable::Stopped | Unavailable::TimedOut) => {}
                settled => return settled,
            }
            if let Some(no_controller_error) = self.no_controller_error() {
                return Err(no_controller_error);
            }
            if !attempts.pause().await {
                return Err(Unavailable::TimedOut);
            }
        }
    }

    /// Forwards a serialized request (header and body) once. Returns the response without its length prefix.
    pub(crate) async fn forward(
        &self,
        timeout: Duration,
        (api, api_version): (ApiKey, i16),
        request: Bytes,
        client: &Client,
    ) -> Result<Bytes, Unavailable> {
        let (channel, mut own) = (self.clone(), self.attempts(timeout));
        own.begin();
        let (version, envelope) = (EnvelopeRequest::MAX_VERSION, client.envelope(request));
        let call = async move {
            let is_readable = |_| channel.apis().check(api, api_version).map(|()| None);
            own.call(&channel, &envelope, version, &is_readable).await
        };
        let response: Result<EnvelopeResponse, Unavailable> = self.run(call).await;
        let leads = |response: &EnvelopeResponse| response.error_code != ErrorCode::NotController.code();
        self.record_attempt(response.as_ref().map_or_else(Unavailable::is_incompatible, leads));
        let response = response?;
        match ErrorCode::from_i16(response.error_code) {
            Some(ErrorCode::None) => response.response_data.ok_or(Unavailable::TooLarge),
            Some(ErrorCode::NotController) => Err(Unavailable::NotController),
            code => {
                let code = code.map_or("an unknown error", ErrorCode::name);
                warn!("the active controller rejected a forwarded request: {code}");
                Err(Unavailable::TooLarge)
            }
        }
    }

    async fn forward_made<R: Request>(
        &self,
        timeout: Duration,
        request: &R,
        version: i16,
        client: &Client,
    ) -> Result<R::Response, Unavailable> {
        let api = ApiKey::from_i16(R::KEY).expect("FORWARD-2 every request has an API key");
        let name = self.own_id().to_string();
        let head = RequestHead { api, version, correlation_id: 0, client_id: Some(&name) };
        let mut frame = Vec::new();
        let failed = |why: String| {
            warn!("{why}");
            Unavailable::Codec(why.into())
        };
        head.write(&mut frame)
            .and_then(|()| request.encode(&mut frame, version))
            .map_err(|error| failed(format!("failed to encode {} for the controller: {error}", R::NAME)))?;
        let result = self.forward(timeout, (api, version), frame.into(), client).await?;
        response(api, version, &result).ok_or_else(|| {
            failed(format!("failed to decode the controller's response to {} {version}", R::NAME))
        })
    }
}

impl ControllerHost {
    /// Sends the active controller a request that this node built on behalf of `client`. Runs `decide` if the
    /// local controller is active, and otherwise forwards the request in an Envelope.
    pub(crate) async fn decide_or_forward<R: Request<Response: Send> + Send + Sync + 'static>(
        &self,
        (request, version): (R, i16),
        client: &Client,
        timeout: Duration,
        decide: impl Fn(&R, &mut ControllerContext<'_>) -> Decision<R::Response> + Clone + Send + Sync + 'static,
    ) -> Result<R::Response, Unavailable> {
        let request = Arc::new(request);
        let here = |left: Duration| {
            let (request, decide) = (request.clone(), decide.clone());
            let timeout_ms = i32::try_from(left.as_millis()).unwrap_or(i32::MAX);
            self.execute(timeout_ms, move |cx| decide(&request, cx))
        };
        let there = |left: Duration| self.channel.forward_made(left, &*request, version, client);
        self.channel.with_active_controller(timeout, here, there).await
    }
}

/// Skips the response header and decodes the body.
fn response<M: Message>(api: ApiKey, version: i16, result: &Bytes) -> Option<M> {
    let mut r = Reader::new(result, version, true);
    r.i32().ok()?;
    if api.response_header_version(version) > 0 {
        r.skip_tags().ok()?;
    }
    M::decode_response(&result.slice_ref(r.rest()), version).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::messages::CreateTopicsResponse;

    #[test]
    fn responses_are_decoded_after_their_header() {
        let body = CreateTopicsResponse { throttle_time_ms: 7, topics: Vec::new() };
        let mut result = vec![0, 0, 0, 9, 0];
        body.encode(&mut result, 7).unwrap();
        assert_eq!(response(ApiKey::CreateTopics, 7, &Bytes::from(result)), Some(body));
        let broken = response::<CreateTopicsResponse>(ApiKey::CreateTopics, 7, &Bytes::from_static(b"x"));
        assert_eq!(broken, None);
    }
}
