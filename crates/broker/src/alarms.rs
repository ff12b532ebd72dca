//! Alarms: data that is kept because state is missing, unreadable or invalid, until an operator acts (invariant 60).
//!
//! An alarm is logged once as an error, is counted by `ottla_data_alarms`, and is one of the node's health notices.

use std::collections::BTreeMap;

use ottla_status::{Family, MetricSink, gauge};
use parking_lot::Mutex;
use tracing::error;

/// Further alarms are only logged.
const MAX_ALARMS: usize = 100_000;
/// The most health notices of one kind.
const MAX_NOTICES: usize = 20;

/// The kind of an alarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Alarm {
    /// A partition's log cannot be opened. The subject is its path.
    OfflineLog,
    /// A partition directory has been set aside. The subject is its path.
    StrayLog,
    /// A stored setting cannot be read. The subject is the topic, or a listener.
    InvalidSetting,
    /// A checkpoint file was lost. The subject is its path.
    LostCheckpoint,
    /// The schema registry's topic has lost records that this node has read. The subject is the topic.
    LostSchemas,
    /// A replica has damaged records. It ends with the repair. The subject is the partition.
    DamagedLog,
    /// A follower refuses the batches of its leader, because their offsets jump. The subject is the partition.
    DamagedLeader,
    /// A leader's metadata log has another history than this node's. The subject is that leader's id.
    OtherQuorum,
}

impl Alarm {
    const ALL: [(Alarm, &str); 8] = [
        (Alarm::OfflineLog, "offline_log"),
        (Alarm::StrayLog, "stray_log"),
        (Alarm::InvalidSetting, "invalid_setting"),
        (Alarm::LostCheckpoint, "lost_checkpoint"),
        (Alarm::LostSchemas, "lost_schemas"),
        (Alarm::DamagedLog, "damaged_log"),
        (Alarm::DamagedLeader, "damaged_leader"),
        (Alarm::OtherQuorum, "other_quorum"),
    ];
}

/// The alarms of a node, with their messages.
#[derive(Debug, Default)]
pub(crate) struct Alarms(Mutex<BTreeMap<(Alarm, String), String>>);

impl Alarms {
    /// Raises an alarm. `message` names the cause and the remedy.
    pub(crate) fn raise(&self, kind: Alarm, subject: impl ToString, message: String) {
        let (mut raised, key) = (self.0.lock(), (kind, subject.to_string()));
        if raised.get(&key) == Some(&message) {
            return;
        }
        if raised.len() < MAX_ALARMS {
            raised.insert(key, message.clone());
        }
        drop(raised);
        error!("{message}");
    }

    pub(crate) fn clear(&self, kind: Alarm, subject: impl ToString) {
        let mut raised = self.0.lock();
        if !raised.is_empty() {
            raised.remove(&(kind, subject.to_string()));
        }
    }

    /// Returns the subjects of the alarms of one kind.
    pub(crate) fn subjects(&self, kind: Alarm) -> Vec<String> {
        self.0.lock().keys().filter(|(of, _)| *of == kind).map(|(_, subject)| subject.clone()).collect()
    }

    /// Returns the messages of the alarms of one kind whose subjects start with `prefix`.
    pub(crate) fn messages(&self, kind: Alarm, prefix: &str) -> Vec<String> {
        let raised = self.0.lock();
        let from = raised.range((kind, prefix.to_owned())..);
        from.take_while(|((of, subject), _)| *of == kind && subject.starts_with(prefix))
            .map(|(_, it)| it.clone())
            .collect()
    }

    /// Returns the health notices.
    pub(crate) fn notices(&self) -> Vec<String> {
        self.notices_of(|_| true)
    }

    /// Returns the health notices of some kinds.
    pub(crate) fn notices_of(&self, is_wanted: impl Fn(Alarm) -> bool) -> Vec<String> {
        let raised = self.0.lock();
        let of = |kind| raised.range((kind, String::new())..).take_while(move |((of, _), _)| *of == kind);
        Alarm::ALL
            .iter()
            .filter(|(kind, _)| is_wanted(*kind))
            .flat_map(|(kind, _)| of(*kind).take(MAX_NOTICES))
            .map(|(_, it)| it.clone())
            .collect()
    }

    pub(crate) fn report(&self, sink: &mut MetricSink<'_>) {
        const ALARMS: Family = gauge(
            "ottla_data_alarms",
            "Logs, settings and files that need an operator, by kind. Their data is kept.",
        );
        for (kind, label) in Alarm::ALL {
            let count = self.0.lock().keys().filter(|(of, _)| *of == kind).count();
            sink(&ALARMS, &[("kind", label)], count as f64);
        }
    }
}
