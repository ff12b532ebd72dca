//! DescribeConfigs, AlterConfigs, IncrementalAlterConfigs, ListConfigResources.
//!
//! `ottla-config` computes the effective values from the static and dynamic configuration. A broker validates
//! changes to its own configuration; the controller validates and writes all changes.

mod alter;
mod describe;
mod in_flight;
mod loggers;
mod node_report;

pub(super) use node_report::report_entries;

pub(crate) use alter::{alter, alter_incremental};
pub(crate) use describe::{describe, list_resources};

use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::ConfigMap;
use ottla_metadata::{ApiError, Image};
use ottla_protocol::ErrorCode;

/// Returns the dynamic configuration of a resource.
fn values(image: &Image, resource: &ConfigResource) -> ConfigMap {
    image.configs.of(resource).map(|values| (**values).clone()).unwrap_or_default()
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
