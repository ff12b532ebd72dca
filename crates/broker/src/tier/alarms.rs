//! The conditions in which tiered storage keeps data because its knowledge is incomplete, and an operator must decide.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use uuid::Uuid;

use super::manager::{Key, RemoteLogManager};

/// The most alarms in a report.
const MAX_REPORTED: usize = 20;

/// What an alarm is about. Each has one message at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    /// This broker cannot read the cluster's segments.
    Store,
    /// The metadata topic has lost records that this broker knows.
    Metadata,
    /// A leader's log and the remote segments do not match.
    History(Key),
    /// A replica cannot read a segment of which it has a local copy.
    Segment(Key),
    /// A topic has segments, and is neither in the cluster metadata nor recorded as deleted.
    UnknownTopic(Uuid),
}

struct Alarm {
    topic: Option<Arc<str>>,
    message: String,
}

#[derive(Default)]
pub(super) struct Alarms(Mutex<BTreeMap<Subject, Alarm>>);

impl Alarms {
    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }

    pub(super) fn get(&self, subject: Subject) -> Option<String> {
        self.0.lock().get(&subject).map(|alarm| alarm.message.clone())
    }

    pub(super) fn retain(&self, keep: impl Fn(Subject) -> bool) {
        self.0.lock().retain(|subject, _| keep(*subject));
    }

    /// Returns the first alarms that name no topic, or a `visible` one.
    pub(super) fn messages(&self, visible: impl Fn(&str) -> bool) -> Vec<String> {
        let alarms = self.0.lock();
        let shown = alarms.values().filter(|alarm| alarm.topic.as_deref().is_none_or(&visible));
        shown.take(MAX_REPORTED).map(|alarm| alarm.message.clone()).collect()
    }
}

impl RemoteLogManager {
    /// Raises an alarm, or clears it for `None`. A new message is logged.
    pub(super) fn set_alarm(&self, subject: Subject, topic: Option<Arc<str>>, message: Option<String>) {
        let Some(message) = message else { return drop(self.alarms.0.lock().remove(&subject)) };
        let before = self.alarms.0.lock().insert(subject, Alarm { topic, message: message.clone() });
        if before.is_none_or(|before| before.message != message) {
            self.log_error(&message);
        }
    }
}
