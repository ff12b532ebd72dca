//! An Ottla extension to DescribeConfigs: the node's [reports](ottla_status::report), returned only if their keys are
//! requested by name for the node's own broker resource. That requires DESCRIBE_CONFIGS on the cluster.

use ottla_config::Resource as ConfigResource;
use ottla_config::describe::Source;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_security::authorizer::{Operation, Resource};
use ottla_status::report::{HistoryReport, NodeConnections, NodeReport, Report, TierReport, TopicsReport};
use ottla_status::scram::ScramUser;
use ottla_status::table::TablesReport;
use ottla_status::usage::UsageReport;

use crate::request::Call;

/// The protocol's limit for a string. A longer report is split into consecutive entries with the same name.
const MAX_VALUE_BYTES: usize = i16::MAX as usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Status,
    History,
    Connections,
    Topics,
    Tier,
    Scram,
    Usage,
    Tables,
}

impl Part {
    const ALL: [Part; 8] = [
        Part::Tables,
        Part::Usage,
        Part::Status,
        Part::History,
        Part::Connections,
        Part::Topics,
        Part::Tier,
        Part::Scram,
    ];

    fn key(self) -> &'static str {
        match self {
            Part::Status => NodeReport::KEY,
            Part::History => HistoryReport::KEY,
            Part::Connections => NodeConnections::KEY,
            Part::Topics => TopicsReport::KEY,
            Part::Usage => UsageReport::KEY,
            Part::Tables => TablesReport::KEY,
            Part::Tier => <Option<TierReport>>::KEY,
            Part::Scram => <Option<Vec<ScramUser>>>::KEY,
        }
    }
}

/// Returns the index of the first resource that requests reports, and those reports. Repetitions are ignored, so
/// that a request cannot multiply the work.
pub(super) fn requested(resources: &[DescribeConfigsResource]) -> Option<(usize, Vec<Part>)> {
    resources.iter().enumerate().find_map(|(at, resource)| {
        if resource.resource_type != ConfigResource::Broker.wire() || resource.resource_name.is_empty() {
            return None;
        }
        let keys = resource.configuration_keys.as_deref()?;
        let parts: Vec<Part> =
            Part::ALL.into_iter().filter(|part| keys.iter().any(|key| key == part.key())).collect();
        (!parts.is_empty()).then_some((at, parts))
    })
}

/// Builds a report. It names only topics that the client may describe, apart from those in the node's warnings.
pub(super) fn config_entries(call: &Call<'_>, part: Part) -> Vec<DescribeConfigsResourceResult> {
    let (services, access) = (call.services(), call.access());
    let is_visible = |topic: &str| {
        access.as_ref().is_none_or(|it| it.authorize_silently(Operation::Describe, Resource::Topic(topic)))
    };
    match part {
        Part::Status => report_entries(&services.status_report(is_visible)),
        Part::History => report_entries(&services.history_report()),
        Part::Connections => report_entries(&services.connections_report()),
        Part::Topics => report_entries(&services.topics_report(is_visible)),
        Part::Usage => report_entries(&services.usage_report(is_visible)),
        Part::Tier => report_entries(&services.tier.as_ref().map(|tier| tier.status_report(is_visible))),
        Part::Tables => report_entries(&services.tables.report(is_visible)),
        Part::Scram => {
            let entries = report_entries(&crate::handle::scram_users::export(call)).into_iter();
            entries.map(|entry| DescribeConfigsResourceResult { is_sensitive: true, ..entry }).collect()
        }
    }
}

/// Encodes a report as the entries of a response.
pub(crate) fn report_entries<R: Report>(report: &R) -> Vec<DescribeConfigsResourceResult> {
    let json = serde_json::to_string(report).expect("a report has no maps, so it is always valid JSON");
    let entry = |value: &str| DescribeConfigsResourceResult {
        name: R::KEY.to_owned(),
        value: Some(value.to_owned()),
        read_only: true,
        config_source: Source::Default.wire(),
        documentation: None,
        ..Default::default()
    };
    chunks(&json).map(entry).collect()
}

fn chunks(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let end = (1..=text.len().min(MAX_VALUE_BYTES)).rev().find(|end| text.is_char_boundary(*end))?;
        let (chunk, rest) = text.split_at(end);
        text = rest;
        Some(chunk)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_returned_once_and_only_by_name() {
        let resource = |resource_type, name: &str, keys: Option<&[&str]>| DescribeConfigsResource {
            resource_type,
            resource_name: name.to_owned(),
            configuration_keys: keys.map(|keys| keys.iter().map(|key| (*key).to_owned()).collect()),
        };
        let twice = Some(&["ottla.report.topics", "ottla.report.topics"][..]);
        let mut all = vec![resource(4, "1", None), resource(4, "", twice), resource(2, "1", twice)];
        assert_eq!(requested(&all), None);
        all.extend([resource(4, "1", twice), resource(4, "1", twice)]);
        assert_eq!(requested(&all), Some((3, vec![Part::Topics])));
    }

    #[test]
    fn long_reports_are_split_between_characters() {
        let text = "한".repeat(30_000);
        let parts: Vec<&str> = chunks(&text).collect();
        assert_eq!(parts.iter().map(|part| part.len()).collect::<Vec<_>>(), [32_766, 32_766, 24_468]);
        assert_eq!(parts.concat(), text);
    }
}
