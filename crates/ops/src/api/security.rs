//! The routes for ACLs, SCRAM users and quotas.

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    Vec::new()
}
