//! The accepted findings of `cargo semver-checks`, listed item by item with the reason.

/// The accepted findings of one lint in one crate.
pub struct Kept {
    pub of: &'static str,
    /// The lint's name.
    pub lint: &'static str,
    pub why: &'static str,
    /// The prefix of each finding.
    pub items: &'static [&'static str],
}

impl Kept {
    pub fn covers(&self, lint: &str, what: &str) -> bool {
        self.items.iter().any(|item| self.is_about(item, lint, what))
    }

    pub fn is_about(&self, item: &str, lint: &str, what: &str) -> bool {
        let is_whole = |rest: &str| rest.is_empty() || rest.starts_with([' ', ',']);
        self.lint == lint && what.strip_prefix(item).is_some_and(is_whole)
    }
}

const FIELD: &str = "constructible_struct_adds_field";
const VARIANT: &str = "enum_variant_added";
const METHOD: &str = "inherent_method_missing";
const BY_DEREF: &str = "the method is on ottla_coordinator::ShardDriver, to which this type dereferences";
const OF_KAFKA: &str = "added by Apache Kafka 4.4; messages are built with `..Default::default()`, as the crate's README requires";
const NEW_IN_KAFKA: &str =
    "added by Apache Kafka 4.4; responses and records that carry the value need a variant for it";

pub const KEPT: &[Kept] = &[
    Kept {
        of: "groups",
        lint: METHOD,
        why: BY_DEREF,
        items: &[
            "Keeper::leader_epoch",
            "Keeper::lead_on",
            "Keeper::waits",
            "Keeper::next_deadline",
            "Keeper::keyless",
            "Keeper::tick",
            "Keeper::unload",
            "Keeper::awaits_tail",
        ],
    },
    Kept {
        of: "protocol",
        lint: FIELD,
        why: OF_KAFKA,
        items: &[
            "field ApiVersionsRequestView.cluster_id",
            "field ApiVersionsRequestView.node_id",
            "field DeletableGroupResult.error_message",
            "field DescribedGroup.assignor_name",
            "field DescribedGroup.topology_description",
            "field DescribedGroup.topology_description_status",
            "field StreamsGroupDescribeRequest.include_topology_description",
            "field StreamsGroupDescribeRequestView.include_topology_description",
            "field StreamsGroupHeartbeatResponse.acceptable_recovery_lag_offsets",
            "field StreamsGroupHeartbeatResponse.topology_description_required",
            "field StreamsGroupMetadataValue.failed_description_topology_epoch",
            "field StreamsGroupMetadataValue.stored_description_topology_epoch",
            "field TxnOffsetCommitRequestTopic.topic_id",
            "field TxnOffsetCommitRequestTopicView.topic_id",
            "field TxnOffsetCommitResponseTopic.topic_id",
        ],
    },
    Kept {
        of: "protocol",
        lint: VARIANT,
        why: NEW_IN_KAFKA,
        items: &[
            "variant ApiKey:StreamsGroupTopologyDescriptionUpdate",
            "variant ApiKey:UnregisterController",
            "variant ErrorCode:ControllerIdNotRegistered",
            "variant ErrorCode:GroupDeletionFailed",
            "variant ErrorCode:StreamsTopologyDescriptionUpdateFailed",
            "variant MetadataRecord:UnregisterControllerRecord",
        ],
    },
    Kept {
        of: "transactions",
        lint: METHOD,
        why: BY_DEREF,
        items: &[
            "Keeper::leader_epoch",
            "Keeper::lead_on",
            "Keeper::waits",
            "Keeper::next_deadline",
            "Keeper::keyless",
            "Keeper::tick",
            "Keeper::loaded",
        ],
    },
];
