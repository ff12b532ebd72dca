//! Requests of the node's console and HTTP API, which have authenticated their user. They are authorized like those from the port.

use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Weak};

use ottla_admin::registry::{Credentials, RegistryClient, RegistryError, SettingNames, Transport};
use ottla_config::NodeConfig;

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

const NAMES: SettingNames =
    SettingNames::new("ottla.ops.schema.registry.url", "ottla.ops.schema.registry.user.info");

/// Returns a client of the registry that the node uses instead of its own, if there is one. It has the node's credentials.
pub(crate) fn external_registry(config: &NodeConfig) -> Option<Result<RegistryClient, RegistryError>> {
    let setting = |key| config.settings().text(key).filter(|text| !text.trim().is_empty());
    let credentials = setting("ottla.ops.schema.registry.user.info").map(Credentials::Basic);
    Some(RegistryClient::new(&setting("ottla.ops.schema.registry.url")?, &|_| None, credentials, NAMES))
}

struct InProcess(Arc<RegistryServer>, Option<Caller>);

impl Transport for InProcess {
    fn call(
        &self,
        method: &str,
        target: &str,
        body: Option<String>,
    ) -> Pin<Box<dyn Future<Output = (u16, String)> + Send>> {
        Box::pin(self.0.call(self.1.clone(), (method, target, body.unwrap_or_default())))
    }
}

impl RegistryServer {
    /// Returns a client that acts for `caller`, or for the node itself, which may do everything.
    pub(crate) fn client(self: &Arc<Self>, caller: Option<Caller>) -> RegistryClient {
        RegistryClient::in_process(self.port.url.clone(), Box::new(InProcess(self.clone(), caller)), NAMES)
    }

    /// Starts a request on the server's thread, and returns a future of its status and body. Dropping the future cancels the
    /// request, as closing a connection does, so the caller's own limits bound the number of requests.
    pub(crate) fn call(
        &self,
        caller: Option<Caller>,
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
    caller: Option<Caller>,
    (method, target, body): (String, String, String),
) -> Result<Response, Response> {
    if !registry.port.is_ready() {
        return Err(unavailable("this broker is starting"));
    }
    if caller.as_ref().is_some_and(|(principal, ..)| principal.is_none()) && registry.port.security.is_some()
    {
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
    let Some((principal, address, agent)) = caller else {
        return Ok(registry.store.execute(request, registry.unrestricted.clone(), None).await);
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
