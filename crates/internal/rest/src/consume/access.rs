//! A consumer's connections act for the address of the request that opened them. If the principal's permissions depend on its address, a
//! request from another one, such as a second load balancer, must show that it could have opened them too.

use std::time::Duration;

use foldhash::HashMap;
use ottla_admin::Admin;
use ottla_admin::acl::Operation;
use tokio::time::Instant;

use crate::admin;
use crate::call::Call;
use crate::error::{DENIED, Error, Result};
use crate::host::Identity;

const LIFETIME: Duration = Duration::from_secs(5);

/// The other identities whose permissions were checked recently.
#[derive(Default)]
pub(super) struct Guests(HashMap<Identity, Instant>);

impl Guests {
    pub(super) async fn admit(
        &mut self,
        call: &Call,
        own: &Identity,
        group: &str,
        topics: impl FnOnce() -> Vec<String>,
    ) -> Result<()> {
        let identity = call.identity();
        self.0.retain(|_, checked| checked.elapsed() < LIFETIME);
        if identity == *own || self.0.contains_key(&identity) {
            return Ok(());
        }
        let client = call.client().await?;
        let described = Admin::new(&client.cluster).describe_group(group).await?;
        let may_join =
            described.is_none_or(|it| it.authorized_operations & (1 << Operation::Read.code()) != 0);
        if !may_join || !admin::is_allowed(&client.cluster, Operation::Read, topics()).await? {
            return Err(Error::new(
                DENIED,
                format!(
                    "from this address, the principal lacks Read on group {group} or on one of its topics"
                ),
            ));
        }
        self.0.insert(identity, Instant::now());
        Ok(())
    }
}
