//! Changes to the features and the nodes of a cluster.

use ottla_base::uuid_text;
use ottla_protocol::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
    UpdateFeaturesRequest,
};
use serde_json::json;

use super::{Codes, Exchange};
use crate::{Activity, Change};

pub(super) fn update_features(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) =
        exchange.decode::<UpdateFeaturesRequest>().filter(|(it, _)| !it.validate_only)?;
    let whole = response.as_ref().map(|it| it.error_code);
    let codes =
        Codes::new(whole, response.iter().flat_map(|it| &it.results).map(|it| (&it.feature, it.error_code)));
    let changes = request.feature_updates.iter().map(|update| {
        let before = json!({"level": exchange.image.features.level(&update.feature)});
        let change = Change::new(Activity::Update, "feature", &update.feature);
        // Newer responses have no result for each feature.
        change
            .values(before, json!({"level": update.max_version_level}))
            .with_code(codes.of(&&update.feature).or(whole))
    });
    Some(changes.collect())
}

pub(super) fn unregister_broker(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<UnregisterBrokerRequest>()?;
    let change = Change::new(Activity::Delete, "broker", &request.broker_id.to_string());
    Some(vec![change.with_code(response.map(|it| it.error_code))])
}

pub(super) fn unregister_controller(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<UnregisterControllerRequest>()?;
    let change = Change::new(Activity::Delete, "controller", &request.controller_id.to_string());
    Some(vec![change.with_code(response.map(|it| it.error_code))])
}

pub(super) fn add_voter(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<AddRaftVoterRequest>()?;
    let endpoints: Vec<String> =
        request.listeners.iter().map(|it| format!("{}://{}:{}", it.name, it.host, it.port)).collect();
    let after =
        json!({"directory_id": uuid_text::encode(&request.voter_directory_id), "endpoints": endpoints});
    let change = Change::new(Activity::Create, "voter", &request.voter_id.to_string());
    Some(vec![change.values((), after).with_code(response.map(|it| it.error_code))])
}

pub(super) fn remove_voter(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<RemoveRaftVoterRequest>()?;
    let before = json!({"directory_id": uuid_text::encode(&request.voter_directory_id)});
    let change = Change::new(Activity::Delete, "voter", &request.voter_id.to_string());
    Some(vec![change.values(before, ()).with_code(response.map(|it| it.error_code))])
}
