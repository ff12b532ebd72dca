//! Requests of the node's console and HTTP API, which have authenticated their user. They are authorized like those from the port.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};

use ottla_registry::{MAX_BODY_BYTES, Request, Response};
use ottla_security::Principal;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::exchange::unavailable;
use super::{Registry, RegistryServer, authorization};
use crate::http_port::Client;

/// The state and the thread of a server that has started.
pub(super) struct Started(pub(super) Weak<Registry>, pub(super) Handle);

/// The principal, which is `None` for `ANONYMOUS`, its address, and the name of its program in the audit log.
type Caller = (Option<Principal>, IpAddr, &'static str);

impl RegistryServer {
    /// Starts a request on the server's thread, and returns a future of its status and body. Dropping the future cancels the
    /// request, as closing a connection does, so the caller's own limits bound the number of requests.
    pub(crate) fn call(
        &self,
        caller: Caller,
        (method, target, body): (&str, &str, String),
    ) -> impl Future<Output = (u16, String)> + Send + use<> {
        let mut task = JoinSet::new();
        if let Some(Started(registry, runtime)) = self.started.get()
            && let Some(registry) = registry.upgrade()
        {
            task.spawn_on(execute(registry, caller, (method.to_owned(), target.to_owned(), body)), runtime);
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
    registry: Arc<Registry>,
    (principal, address, agent): Caller,
    (method, target, body): (String, String, String),
) -> Result<Response, Response> {
    if !registry.port.is_ready() {
        return Err(unavailable("this broker is starting"));
    }
    if principal.is_none() && registry.port.security.is_some() {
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
        registry
            .parsers
            .run(parse)
            .await
            .ok_or_else(|| unavailable("too many large requests are waiting"))??
    };
    let client = Client::new(registry.port.clone(), SocketAddr::new(address, 0), Principal::anonymous());
    Ok(authorization::execute(
        (&registry, &client),
        principal.unwrap_or_else(Principal::anonymous),
        agent,
        request,
    )
    .await)
}
