//! A survey: the end offsets of a source's partitions, read several times in a fixed order.

use std::collections::BTreeMap;

use ottla_base::ids::Offset;

use crate::GroupOffsets;

/// The readings of one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ends {
    /// For a topic, its log start offset. For `__consumer_offsets`, its end in step 1. Unused for `__transaction_state`.
    pub before: Offset,
    /// The first reading of the end.
    pub first: Offset,
    /// The second reading of the end.
    pub second: Offset,
}

/// How the source shows the state of its coordinators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Coordinators {
    /// Their topics can be read. Each list is by partition index, and is empty if the topic does not exist yet.
    ///
    /// Every end is a high watermark. Each step must be complete before the next one begins:
    ///
    /// 1. `before` of `__consumer_offsets` and of the topics;
    /// 2. `first` of `__transaction_state`;
    /// 3. `first` of `__consumer_offsets` and of the topics;
    /// 4. `second` of `__transaction_state`;
    /// 5. `second` of `__consumer_offsets` and of the topics.
    ///
    /// The closer steps 2 to 4 are, the sooner the transactions of older clients are identified.
    Logs {
        /// The partitions of `__consumer_offsets`.
        offsets: Vec<Ends>,
        /// The partitions of `__transaction_state`.
        transactions: Vec<Ends>,
    },
    /// Their topics cannot be read, so a point needs a moment without transactions. The steps are:
    ///
    /// 1. `before` of the topics, and `first`, which is the last stable offset here;
    /// 2. the groups' offsets, by OffsetFetch with `require_stable`;
    /// 3. `second` of the topics, a high watermark.
    Hidden(GroupOffsets),
}

/// The input for one attempt to find a point.
///
/// The source must have had the same topics and partitions, with the same IDs, before the first step and after the last.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survey {
    /// The time after the last step, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// Each copied topic by name, with its ID in Kafka's text form and its partitions by index.
    pub topics: BTreeMap<String, (String, Vec<Ends>)>,
    /// The coordinators.
    pub coordinators: Coordinators,
}

impl Survey {
    /// Creates a survey.
    pub fn new(
        time_ms: i64,
        topics: BTreeMap<String, (String, Vec<Ends>)>,
        coordinators: Coordinators,
    ) -> Survey {
        Survey { time_ms, topics, coordinators }
    }
}
