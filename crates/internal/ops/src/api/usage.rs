//! `/api/usage`: the users and clients that load the brokers most.

use ottla_client::overview::reports;
use ottla_status::report::MissingNode;
use ottla_status::usage::{Grouping, Load, UsageReport, rank};
use serde::{Deserialize, Serialize};

use super::{ApiError, Call, Route};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get(
        "/api/usage",
        "bytes, requests and errors by user, client ID or topic, the busiest first",
        get,
    )]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct UsageParameters {
    by: Option<Grouping>,
}

/// The traffic of the active clients on all brokers.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClusterUsage {
    rows: Vec<Load>,
    /// The brokers whose traffic is left out.
    missing: Vec<MissingNode>,
}

async fn get(call: Call, UsageParameters { by }: UsageParameters) -> Result<ClusterUsage, ApiError> {
    let reports = reports::fetch_all::<UsageReport>(&call.brokers().await?).await;
    let rows = rank(reports.values().flatten(), by.unwrap_or_default());
    Ok(ClusterUsage { rows, missing: reports.into_values().filter_map(Result::err).collect() })
}
