//! DescribeClientQuotas and AlterClientQuotas (keys 48 and 49).

use std::collections::HashSet;
use std::net::IpAddr;

use ottla_metadata::decide::describe_client_quotas;
use ottla_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use ottla_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
};
use tokio::net::lookup_host;

use super::own_controller::OwnController;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The request has no timeout of its own.
const TIMEOUT_MS: i32 = 30_000;
/// The entity type of per-IP quotas.
const IP: &str = "ip";

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeClientQuotasRequest = call.owned()?;
    call.reply(&describe_client_quotas(&call.services().metadata.image(), &request))
}

pub(crate) fn alter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: AlterClientQuotasRequest = call.owned()?;
    call.check_response_size(request.entries.len(), 2 * size_of::<EntryData>() + 160)?;
    let lookups = ip_entities(&request).filter(|name| name.parse::<IpAddr>().is_err()).count();
    call.check_short_list(lookups, "host names")?;
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let hosts = hosts(&request).await;
        let entities: Vec<Vec<EntityData>> = request
            .entries
            .iter()
            .map(|entry| {
                let named = entry.entity.iter();
                named
                    .map(|it| EntityData {
                        entity_type: it.entity_type.clone(),
                        entity_name: it.entity_name.clone(),
                    })
                    .collect()
            })
            .collect();
        let result = controller.submit(TIMEOUT_MS, move |cx| {
            cx.controller.view().alter_client_quotas(&request, &|host| hosts.contains(host))
        });
        let body = result.await?.unwrap_or_else(|error| AlterClientQuotasResponse {
            entries: entities
                .into_iter()
                .map(|entity| EntryData {
                    error_code: error.code().code(),
                    error_message: Some(error.to_string()),
                    entity,
                })
                .collect(),
            ..Default::default()
        });
        to.with(&body)
    })))
}

fn ip_entities(request: &AlterClientQuotasRequest) -> impl Iterator<Item = &String> {
    let entities = request.entries.iter().flat_map(|entry| &entry.entity);
    entities.filter(|it| it.entity_type == IP).filter_map(|it| it.entity_name.as_ref())
}

/// Returns the request's `ip` entities that are addresses or resolvable host names. They are resolved here so
/// that DNS does not block the controller.
async fn hosts(request: &AlterClientQuotasRequest) -> HashSet<String> {
    let mut hosts = HashSet::new();
    for name in ip_entities(request) {
        let is_host = name.parse::<IpAddr>().is_ok()
            || lookup_host((name.as_str(), 0)).await.is_ok_and(|mut found| found.next().is_some());
        if is_host {
            hosts.insert(name.clone());
        }
    }
    hosts
}
