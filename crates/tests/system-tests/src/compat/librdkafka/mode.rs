//! Selects and configures the librdkafka tests of a run.

use super::secured;
use super::suite::Unit;

/// The tests whose consumers are members of a group or commit offsets, and the admin calls about groups.
const OF_GROUPS: &[&str] = &[
    "0014",
    "0018",
    "0019",
    "0020",
    "0022",
    "0026",
    "0028",
    "0029",
    "0030",
    "0031",
    "0033",
    "0034",
    "0040",
    "0042",
    "0045",
    "0050",
    "0051",
    "0056",
    "0059",
    "0061",
    "0067",
    "0069",
    "0070",
    "0073",
    "0082",
    "0083",
    "0084",
    "0085",
    "0089",
    "0091",
    "0093",
    "0099",
    "0102",
    "0103",
    "0107",
    "0109",
    "0112",
    "0113",
    "0118",
    "0119",
    "0122",
    "0127",
    "0129",
    "0130",
    "0132",
    "0137",
    "0140",
    "0081_admin/do_test_AlterConsumerGroup",
    "0081_admin/do_test_DeleteConsumerGroup",
    "0081_admin/do_test_DeleteGroups",
    "0081_admin/do_test_DescribeConsumerGroup",
    "0081_admin/do_test_ListConsumerGroup",
];

/// The kind of run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Every test but those of the share consumer; groups are classic.
    Classic,
    /// The tests of groups, with `group.protocol=consumer`.
    Consumer,
    /// The tests of the share consumer.
    Share,
    /// With TLS and SASL: the security tests and a sample of the others.
    Secured,
}

impl Mode {
    pub(super) fn name(self) -> &'static str {
        match self {
            Mode::Classic => "classic",
            Mode::Consumer => "consumer",
            Mode::Share => "share",
            Mode::Secured => "secured",
        }
    }

    /// Returns whether this mode runs the test by default.
    pub(super) fn has(self, unit: &Unit) -> bool {
        let shares = unit.tests.iter().any(|test| test.contains("_share_"));
        match self {
            Mode::Classic => !shares,
            Mode::Consumer => unit.is_among(OF_GROUPS),
            Mode::Share => shares,
            Mode::Secured => unit.is_among(secured::TESTS) || unit.is_among(secured::WITH_TOKENS),
        }
    }

    /// Returns the environment variables for its tests.
    pub(super) fn environment(self) -> Vec<(String, String)> {
        let protocol = if self == Mode::Consumer { "consumer" } else { "classic" };
        vec![("TEST_CONSUMER_GROUP_PROTOCOL".to_owned(), protocol.to_owned())]
    }
}
