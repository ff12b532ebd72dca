//! How share groups stand in the partitions that this node leads: what their members have, for how long, and how often records were handed
//! out.

use ottla_client::in_flight::Records;
use ottla_metadata::Image;

use super::figures::MOST_PARTITIONS;
use crate::metrics::{Family, Tell, gauge};
use crate::services::Services;
use crate::share::ShareFigures;

type Read = fn(&ShareFigures) -> f64;

const FAMILIES: [(Family, Read); 4] = [
    (
        gauge(
            "kafka_server_sharepartitionmetrics_inflightmessagecount",
            "Records of a partition that members of a share group have.",
        ),
        |figures| of_members(figures).count as f64,
    ),
    (
        gauge(
            "ottla_share_group_oldest_in_flight_seconds",
            "How long a member has had the oldest of them; renewed ones count anew.",
        ),
        |figures| of_members(figures).oldest_ms as f64 / 1000.0,
    ),
    (
        gauge(
            "ottla_share_group_most_deliveries",
            "How often the record was handed out that came most often, of those that are not done with.",
        ),
        |figures| f64::from(figures.held.values().copied().sum::<Records>().most_deliveries),
    ),
    (
        gauge("ottla_share_group_start_offset", "The first record that a share group is not done with."),
        |figures| figures.start_offset as f64,
    ),
];

fn of_members(figures: &ShareFigures) -> Records {
    figures.held.iter().filter(|(member, _)| member.is_some()).map(|(_, records)| *records).sum()
}

impl Services {
    /// Tells of each partition that a share group reads here; of none, where there are too many.
    pub(super) fn tell_shares(&self, image: &Image, tell: &mut Tell<'_>) {
        let mut all = self.share.figures(None);
        if all.len() > MOST_PARTITIONS {
            return;
        }
        all.sort_by(|(a, _), (b, _)| a.cmp(b));
        for (family, read) in &FAMILIES {
            for (key, figures) in &all {
                let Some(topic) = image.topics.by_id(key.topic_id) else { continue };
                let partition = key.partition.to_string();
                let labels = [("group", &*key.group_id), ("topic", &*topic.name), ("partition", &*partition)];
                tell(family, &labels, read(figures));
            }
        }
    }
}
