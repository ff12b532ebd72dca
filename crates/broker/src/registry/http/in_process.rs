//! Requests of the node's console, which has authenticated their user itself. They are authorized like those from the port.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};

use ottla_registry::{MAX_BODY_BYTES, Request, Response};
use ottla_security::Principal;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::connections::Client;
use super::exchange::unavailable;
use super::{RegistryServer, Shared, authorization};

/// The state and the thread of a server that has started.
pub(super) struct Started(pub(super) Weak<Shared>, pub(super) Handle);

impl RegistryServer {
    /// Starts a request on the server's thread, and returns a future of its status and body. Dropping the future cancels the
    /// request, as closing a connection does, so the caller's own limits bound the number of requests.
    pub(crate) fn call(
        &self,
        (user, address): (Option<&str>, IpAddr),
        (method, target, body): (&str, &str, String),
    ) -> impl Future<Output = (u16, String)> + Send + use<> {
        let mut task = JoinSet::new();
        if let Some(Started(shared, runtime)) = self.started.get()
            && let Some(shared) = shared.upgrade()
        {
            let (method, target) = (method.to_owned(), target.to_owned());
            let principal = user.filter(|user| !user.is_empty()).map(Principal::user);
            task.spawn_on(execute(shared, principal, address, (method, target, body)), runtime);
        }
        async move {
            let response = match task.join_next().await {
                Some(Ok(Ok(response) | Err(response))) => response,
                _ => unavailable("this broker is not running"),
            };
            (response.status, String::from_utf8_lossy(&response.body).into_owned())
        }
    }
}

async fn execute(
    shared: Arc<Shared>,
    principal: Option<Principal>,
    address: IpAddr,
    (method, target, body): (String, String, String),
) -> Result<Response, Response> {
    if !*shared.is_ready.borrow() {
        return Err(unavailable("this broker is starting"));
    }
    if principal.is_none() && shared.security.is_some() {
        return Err(Response::error(40101, "the schema registry requires authentication"));
    }
    if body.len() > MAX_BODY_BYTES {
        return Err(Response::error(
            41301,
            &format!("the request is larger than {} MiB", MAX_BODY_BYTES >> 20),
        ));
    }
    let request = if body.is_empty() {
        Request::parse(&method, &target, None, &[])?
    } else {
        let parse = move || Request::parse(&method, &target, Some("application/json"), body.as_bytes());
        shared
            .parsers
            .run(parse)
            .await
            .ok_or_else(|| unavailable("too many large requests are waiting"))??
    };
    let client = Client::new(shared, SocketAddr::new(address, 0), Principal::anonymous());
    Ok(authorization::execute(
        &client,
        principal.unwrap_or_else(Principal::anonymous),
        "ottla-console",
        request,
    )
    .await)
}
