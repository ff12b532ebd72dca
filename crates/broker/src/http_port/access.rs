//! The permissions of a port's clients.

use ottla_protocol::ApiKey;
use ottla_security::Principal;
use ottla_security::authorizer::Access;
use ottla_security::authorizer::opa::RequestInfo;

use super::Client;
use crate::security::opa::OpaRequest;

/// The API that the authorizer's log and OPA's input show. Both need one of Kafka's.
const API: ApiKey = ApiKey::Metadata;

impl Client {
    /// Returns the permissions that the ACLs give, or `None` if every request is allowed.
    pub(crate) fn access(&self, principal: Principal) -> Option<Access> {
        let authorization = self.shared.node.authorization.as_ref()?;
        Some(Access {
            authorizer: authorization.authorizer.clone(),
            acls: authorization.acls(),
            principal,
            host: self.host.clone(),
            api: API,
            client_id: String::new(),
            keeps_http_state: false,
        })
    }

    /// Starts the authorization of a request, if Open Policy Agent decides instead of `access`.
    pub(crate) fn opa(&self, access: &Access, client_id: &str) -> Option<OpaRequest> {
        let opa = self.shared.node.authorization.as_ref()?.opa.as_ref().filter(|_| !access.is_super())?;
        let mut info = RequestInfo::new(access.principal.clone(), API, 0);
        info.host = self.host.to_string();
        info.connection_id = self.address.to_string();
        info.client_id = client_id.to_owned();
        if let Some(listener) = &self.shared.settings.listener {
            info.listener_name = listener.name.clone();
            info.security_protocol = listener.protocol.name();
        }
        Some(opa.begin(info, access))
    }
}
