//! The events that wait to be stored, and the counts of those that repeat.
//!
//! The first occurrence of a routine event is queued at once. Its repetitions are counted until the window ends, and then queued as one
//! event. Once a principal or a window has too many different events, further ones are counted by principal, and beyond that all together.
//! Successes, failed logins and other failures each have their own room, so that a flood of one kind hides no event of another.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use serde_json::Value;

use crate::event::Occurrences;
use crate::{Activity, Caller, Event, Origin, Outcome};

const WINDOW_MS: i64 = 60_000;
/// The most different events of one kind in a window: of a principal, of all, and with those that are counted by principal.
const MAX_OF_PRINCIPAL: usize = 20;
const MAX_DISTINCT: usize = 100;
const MAX_WITH_PRINCIPALS: usize = 120;
/// An event that has waited this long is given up.
const MAX_WAIT_MS: i64 = 30_000;
const MAX_QUEUED_BYTES: usize = 32 << 20;
const MAX_BATCH_BYTES: usize = 512 << 10;
/// Stands for the names of events that are counted together.
const SEVERAL: &str = "*";

/// An event as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encoded {
    /// Its position among the events of this journal.
    pub sequence: u64,
    /// The time at which it was queued.
    pub time_ms: i64,
    /// The OCSF document.
    pub json: String,
}

/// What repetitions have in common. The last part is a hash of the values of a success.
type Key = (Caller, String, Activity, Outcome, &'static str, String, u64);

/// The routine events of one kind in a window.
#[derive(Debug, Default)]
struct Repeats {
    /// Each event, with the occurrences that are not queued yet.
    events: BTreeMap<Key, Option<(Event, Occurrences)>>,
    /// The number of different events of each principal.
    distinct: BTreeMap<String, usize>,
}

/// A node's events on their way to the audit topic.
#[derive(Debug)]
pub struct Journal {
    origin: Origin,
    sequence: u64,
    queue: VecDeque<Encoded>,
    queued_bytes: usize,
    unstored: Vec<String>,
    window_start_ms: i64,
    /// By whether they are successes, and whether they are logins.
    repeats: BTreeMap<(bool, bool), Repeats>,
}

impl Journal {
    /// Creates an empty journal.
    pub fn new(origin: Origin) -> Journal {
        Journal {
            origin,
            sequence: 0,
            queue: VecDeque::new(),
            queued_bytes: 0,
            unstored: Vec::new(),
            window_start_ms: 0,
            repeats: BTreeMap::new(),
        }
    }

    /// Queues an event, or counts it. Returns it as JSON if it was queued.
    pub fn record(&mut self, mut event: Event, now_ms: i64) -> Option<&str> {
        let once = Occurrences { count: 1, first_ms: now_ms, last_ms: now_ms };
        if !event.is_routine {
            return self.enqueue(&event, once, now_ms);
        }
        self.end_window_if_due(now_ms);
        if self.repeats.is_empty() {
            self.window_start_ms = now_ms;
        }
        let kind = (event.change.outcome == Outcome::Success, event.change.activity == Activity::Logon);
        let Repeats { events, distinct } = self.repeats.entry(kind).or_default();
        if !events.contains_key(&key(&event)) {
            let own = distinct.get(&event.caller.principal).copied().unwrap_or(0);
            if own < MAX_OF_PRINCIPAL && events.len() < MAX_DISTINCT {
                distinct.insert(event.caller.principal.clone(), own + 1);
                events.insert(key(&event), None);
                return self.enqueue(&event, once, now_ms);
            }
            generalize(&mut event);
            if events.len() >= MAX_WITH_PRINCIPALS && !events.contains_key(&key(&event)) {
                event.caller.principal = format!("User:{SEVERAL}");
            }
        }
        let counted = events.entry(key(&event)).or_default();
        let seen = counted.as_ref().map_or(once, |(_, seen)| Occurrences {
            count: seen.count + 1,
            last_ms: now_ms,
            ..*seen
        });
        *counted = Some((event, seen));
        None
    }

    /// Queues the counts of a window that has ended, and gives up the events that have waited too long.
    pub fn tick(&mut self, now_ms: i64) {
        self.end_window_if_due(now_ms);
        while self.queue.front().is_some_and(|first| (now_ms - first.time_ms).abs() >= MAX_WAIT_MS) {
            self.give_up_first();
        }
    }

    /// Queues the counts now, as before a shutdown.
    pub fn end_window(&mut self, now_ms: i64) {
        let kinds = std::mem::take(&mut self.repeats).into_values();
        for (event, seen) in kinds.flat_map(|kind| kind.events.into_values()).flatten() {
            self.enqueue(&event, seen, now_ms);
        }
    }

    /// Gives up every queued event.
    pub fn give_up(&mut self) {
        while !self.queue.is_empty() {
            self.give_up_first();
        }
    }

    /// Returns the oldest events. They stay queued until [`Journal::stored`].
    pub fn batch(&self) -> Vec<Encoded> {
        let mut bytes = 0;
        let fits = |event: &&Encoded| {
            bytes += event.json.len();
            bytes <= MAX_BATCH_BYTES
        };
        self.queue.iter().take_while(fits).cloned().collect()
    }

    /// Removes the events up to this one.
    pub fn stored(&mut self, sequence: u64) {
        while let Some(event) = self.queue.pop_front_if(|event| event.sequence <= sequence) {
            self.queued_bytes -= event.json.len();
        }
    }

    /// Returns the events that were given up since the last call.
    pub fn take_unstored(&mut self) -> Vec<String> {
        std::mem::take(&mut self.unstored)
    }

    /// Returns the number of queued events.
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Returns whether nothing is queued or being counted.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.repeats.is_empty()
    }

    fn end_window_if_due(&mut self, now_ms: i64) {
        // The clock may have been set back.
        if (now_ms - self.window_start_ms).abs() >= WINDOW_MS {
            self.end_window(now_ms);
        }
    }

    fn enqueue(&mut self, event: &Event, seen: Occurrences, now_ms: i64) -> Option<&str> {
        self.sequence += 1;
        let json = event.to_ocsf(&self.origin, self.sequence, seen);
        self.queued_bytes += json.len();
        self.queue.push_back(Encoded { sequence: self.sequence, time_ms: now_ms, json });
        while self.queued_bytes > MAX_QUEUED_BYTES {
            self.give_up_first();
        }
        self.queue.back().map(|event| event.json.as_str())
    }

    fn give_up_first(&mut self) {
        if let Some(event) = self.queue.pop_front() {
            self.queued_bytes -= event.json.len();
            self.unstored.push(event.json);
        }
    }
}

fn key(Event { caller, operation, change, .. }: &Event) -> Key {
    let mut values = DefaultHasher::new();
    if change.outcome == Outcome::Success {
        change.after.hash(&mut values);
    }
    (
        caller.clone(),
        operation.clone(),
        change.activity,
        change.outcome,
        change.resource_type,
        change.resource.clone(),
        values.finish(),
    )
}

/// Removes every name but the principal's.
fn generalize(event: &mut Event) {
    event.caller.address = None;
    for name in [&mut event.caller.client, &mut event.operation, &mut event.change.resource] {
        SEVERAL.clone_into(name);
    }
    event.change.resource_type = SEVERAL;
    event.change.before = Value::Null;
    event.change.after = Value::Null;
    "there were too many different events in one minute to store each".clone_into(&mut event.change.detail);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, Service};

    fn journal() -> Journal {
        Journal::new(Origin { cluster_id: "c".into(), node_id: 1, run_id: "r".into() })
    }

    fn event(user: &str, topic: &str, outcome: Outcome) -> Event {
        let caller = Caller::new(Service::Kafka, &format!("User:{user}"), Some([10, 0, 0, 1].into()), "app");
        Event::new(caller, "DeleteTopics", Change::new(Activity::Delete, "topic", topic).ended(outcome, ""))
    }

    fn drain(journal: &mut Journal) -> Vec<Value> {
        let batch = journal.batch();
        batch.last().inspect(|last| journal.stored(last.sequence));
        batch.iter().map(|event| serde_json::from_str(&event.json).unwrap()).collect()
    }

    #[test]
    fn a_repeated_denial_is_stored_at_once_and_then_as_a_count() {
        let mut journal = journal();
        (0..1_000).for_each(|ms| _ = journal.record(event("ann", "t", Outcome::Denied), ms));
        assert_eq!(drain(&mut journal).len(), 1);
        journal.tick(WINDOW_MS);
        let [summary] = &drain(&mut journal)[..] else { panic!("one summary") };
        assert_eq!([&summary["count"], &summary["start_time"], &summary["end_time"]], [999, 1, 999]);
        assert!(journal.is_idle());
    }

    #[test]
    fn a_flood_of_different_events_is_bounded_and_counted_and_hides_no_change() {
        let mut journal = journal();
        for number in 0..20_000 {
            journal.record(event(&format!("u{}", number % 500), &format!("t{number}"), Outcome::Denied), 5);
        }
        journal.record(event("mallet", "payments", Outcome::Success), 6);
        journal.end_window(7);
        let events = drain(&mut journal);
        assert_eq!(events.len(), MAX_WITH_PRINCIPALS + 2);
        assert_eq!(events.iter().map(|it| it["count"].as_u64().unwrap()).sum::<u64>(), 20_001);
        assert!(events.iter().any(|it| it["resources"][0]["name"] == "payments" && it["status_id"] == 1));
    }

    #[test]
    fn one_principal_can_neither_fill_the_topic_nor_displace_another() {
        let mut journal = journal();
        for number in 0..1_000 {
            let mut denied = event("mallet", &format!("t{number}"), Outcome::Denied);
            denied.change.after = "x".repeat(200_000).into();
            journal.record(denied, 0);
        }
        assert!(journal.queued_bytes < MAX_OF_PRINCIPAL * 2_048);
        assert!(journal.record(event("ann", "payments", Outcome::Denied), 0).unwrap().contains("payments"));
        for offset in [111, 222] {
            let mut reset = Event { is_routine: true, ..event("mallet", "billing", Outcome::Success) };
            reset.change.after = offset.into();
            assert!(journal.record(reset, 0).unwrap().contains(&format!("\"after\":{offset}")));
        }
    }

    #[test]
    fn events_that_wait_too_long_or_do_not_fit_are_given_up() {
        let mut journal = journal();
        journal.record(event("ann", "first", Outcome::Success), 0);
        journal.tick(MAX_WAIT_MS - 1);
        assert_eq!(journal.take_unstored(), [""; 0]);
        journal.tick(MAX_WAIT_MS);
        assert!(journal.take_unstored()[0].contains("first"));

        let mut large = event("ann", "t", Outcome::Success);
        large.change.after = "x".repeat(200_000).into();
        (0..200).for_each(|_| _ = journal.record(large.clone(), 0));
        assert!(journal.queued_bytes <= MAX_QUEUED_BYTES);
        assert_eq!(journal.take_unstored().len() + journal.queued(), 200);
    }

    #[test]
    fn an_event_larger_than_a_batch_loses_only_its_values() {
        let (mut journal, mut huge) = (journal(), event("ann", "t", Outcome::Success));
        huge.change.after = "x".repeat(MAX_BATCH_BYTES).into();
        journal.record(huge, 0);
        let stored = drain(&mut journal).remove(0);
        assert_eq!(stored["metadata"]["is_truncated"], true);
        assert_eq!(stored["resources"][0]["name"], "t");
    }
}
