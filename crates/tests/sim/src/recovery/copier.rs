//! The copier's side of the source: it fetches every log, makes surveys, and records the tracker's points.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_import::mirror::follow::Follower;
use ottla_import::tracker::{Coordinators, Ends, OFFSETS_TOPIC, Survey, TRANSACTIONS_TOPIC};
use ottla_import::{GroupOffset, GroupOffsets, Tracker};

use super::source::{TABLE, TOPICS};
use super::workload::PIPELINES;
use super::{Event, World};

/// The longest pause between two surveys, and between two fetches of a log.
const SURVEY_MS: i64 = 60;
const FETCH_MS: i64 = 30;

/// One request of a survey. All but the last name a log.
#[derive(Debug, Clone, Copy)]
enum Reading {
    Before(usize),
    First(usize),
    Second(usize),
    /// OffsetFetch for the group of this client.
    Group(usize),
}

struct RunningSurvey {
    began: i64,
    /// The remaining readings, each with its time.
    readings: VecDeque<(i64, Reading)>,
    ends: Vec<Ends>,
    groups: GroupOffsets,
}

#[derive(Default)]
pub struct Copier {
    pub tracker: Tracker,
    /// The position in each log that is tracked.
    positions: BTreeMap<usize, i64>,
    survey: Option<RunningSurvey>,
    /// When each survey began, by the time of its end.
    began: BTreeMap<i64, i64>,
    pub follower: Follower,
    pub stalled_until: BTreeMap<usize, i64>,
    pub is_stopped: bool,
}

impl Copier {
    pub fn drop_surveys(&mut self) {
        self.survey = None;
        self.tracker.drop_surveys();
    }
}

impl World {
    /// Whether the fetched batches go to the importer. After a failover the tracker goes on as a backup's, so that its liveness
    /// is still checked.
    pub(super) fn is_mirroring(&self) -> bool {
        self.plan.is_mirror && self.chosen.is_none()
    }

    /// Replaces the copier by a new process. If `is_stale`, the old importer goes on.
    pub(super) fn restart_copier(&mut self, is_stale: bool) {
        let is_failing_back = self.copier.is_stopped && !self.plan.is_mirror && !self.nodes.is_empty();
        if self.chosen.is_none() && is_failing_back {
            // The failback is killed between its requests instead.
            return;
        } else if self.chosen.is_none() {
            self.trace.note(self.now, format_args!("the copier restarts"));
            let next_producer_id = self.recorded.last().map_or(0, |point| point.next_producer_id);
            let follower = self.journal.follower();
            self.copier = Copier { tracker: Tracker::new(next_producer_id), follower, ..Copier::default() };
            self.discover_partitions();
        }
        if !self.nodes.is_empty() {
            self.restart_importer(is_stale);
        }
    }

    /// Begins to copy the logs that are new to this copier. A mirror gets their positions from the importer.
    fn discover_partitions(&mut self) {
        while self.copy.len() < self.source.logs.len() {
            self.after(0, Event::Fetch(self.copy.len()));
            self.copy.push(BTreeMap::new());
        }
        for at in 0..self.source.logs.len() {
            let log = &self.source.logs[at];
            if self.copier.positions.contains_key(&at) {
                continue;
            } else if log.is_internal() && !self.plan.is_hidden {
                self.track(at, 0);
            } else if !log.is_internal() && !self.is_mirroring() {
                // A backup has its batches up to the last point, and perhaps more.
                let point = self.recorded.last().and_then(|it| it.partition(&log.id.topic, log.id.index));
                let saved = point.map_or(0, |it| it.end_offset);
                let later = self.copy[at].range(saved..).nth(self.random.index(10));
                self.track(at, later.map_or(saved, |(_, batch)| batch.end));
            }
        }
    }

    /// Continues a log at `offset`.
    pub(super) fn track(&mut self, at: usize, offset: i64) {
        let id = &self.source.logs[at].id;
        self.trace.note(self.now, format_args!("the copier tracks {id} from {offset}"));
        self.copier.tracker.track(id, offset);
        self.copier.positions.insert(at, offset);
        self.copier.survey = None;
    }

    pub(super) fn fetch(&mut self, at: usize) {
        if self.copier.is_stopped {
            return;
        }
        let delay = self.random.between(1, FETCH_MS);
        self.after(delay, Event::Fetch(at));
        let is_stalled = self.copier.stalled_until.get(&at).is_some_and(|until| self.now < *until)
            || self.is_offline(&self.source.logs[at].id.topic);
        let Some(&from) = self.copier.positions.get(&at).filter(|_| !is_stalled) else { return };
        let log = &self.source.logs[at];
        let (id, start, is_imported) = (log.id.clone(), log.start, self.is_mirroring() && !log.is_internal());
        if from < start {
            if is_imported {
                self.importers.importer().skip(&id, from, start);
            }
            return self.track(at, start);
        }
        let served = log.served_from(from);
        let (batches, rest) = served.split_at(served.len().min(self.plan.fetch_batches));
        let Some(last) = batches.last() else { return };
        let torn = rest.first().map_or(&[][..], |batch| &batch.bytes[..self.random.index(batch.bytes.len())]);
        let pieces: Vec<&[u8]> = batches.iter().map(|batch| &batch.bytes[..]).chain([torn]).collect();
        let records = Bytes::from(pieces.concat());
        let read = self.copier.tracker.read(&id, &records, log.end()).expect("SIM: the batches are valid");
        let read = read.filter(|read| read.position.offset == last.end).expect("SIM: the batches are new");
        self.copier.positions.insert(at, last.end);
        if !log.is_internal() {
            let replaced: Vec<i64> = self.copy[at].range(from..last.end).map(|(base, _)| *base).collect();
            replaced.iter().for_each(|base| _ = self.copy[at].remove(base));
            self.copy[at].extend(batches.iter().map(|batch| (batch.base, batch.clone())));
        }
        if is_imported {
            let appended = self.importers.importer().append(&id, from, records.slice(read.bytes));
            assert!(
                appended == Ok(true),
                "invariant 78 broken: the importer drops {id}@{from}: {appended:?}"
            );
            self.drive_importer(self.importers.current);
        }
        self.take_points();
    }

    fn is_offline(&self, topic: &str) -> bool {
        topic == TABLE && self.now < self.offline_until
    }

    fn take_points(&mut self) {
        while let Some(mut point) = self.copier.tracker.poll() {
            if !point.topics.contains_key(TABLE) {
                point.left_out.insert(TABLE.to_owned(), "it is offline".to_owned());
            }
            self.trace.note(self.now, format_args!("{point:?}"));
            self.check_point(&point, self.copier.began[&point.time_ms]);
            self.points.push(point.clone());
            if self.is_mirroring() {
                self.copier.follower.handle_point(point);
                self.drive_importer(self.importers.current);
            } else {
                self.recorded.last().inspect(|last| point.inherit(last));
                self.recorded.push(point);
            }
        }
    }

    fn begin_survey(&mut self) -> RunningSurvey {
        let logs = |is_wanted: &dyn Fn(&str) -> bool, reading: fn(usize) -> Reading| -> Vec<Reading> {
            (0..self.source.logs.len())
                .filter(|at| is_wanted(&self.source.logs[*at].id.topic))
                .map(reading)
                .collect()
        };
        let (states, others) =
            (|name: &str| name == TRANSACTIONS_TOPIC, |name: &str| name != TRANSACTIONS_TOPIC);
        let topics = |name: &str| TOPICS.contains(&name);
        let steps = if self.plan.is_hidden {
            let groups = (0..PIPELINES.len()).map(Reading::Group).collect();
            vec![
                logs(&topics, Reading::Before),
                logs(&topics, Reading::First),
                groups,
                logs(&topics, Reading::Second),
            ]
        } else {
            vec![
                logs(&others, Reading::Before),
                logs(&states, Reading::First),
                logs(&others, Reading::First),
                logs(&states, Reading::Second),
                logs(&others, Reading::Second),
            ]
        };
        let (mut readings, mut at) = (Vec::new(), self.now);
        for step in steps {
            let length = self.random.between(0, self.plan.round_trip_ms);
            readings.extend(step.into_iter().map(|reading| (at + self.random.between(0, length), reading)));
            at += length;
        }
        readings.sort_by_key(|(at, _)| *at);
        let ends = vec![Ends::default(); self.source.logs.len()];
        RunningSurvey { began: self.now, readings: readings.into(), ends, groups: GroupOffsets::new() }
    }

    /// Begins a survey, or makes its next reading.
    pub(super) fn step_survey(&mut self) {
        if self.copier.is_stopped {
            return;
        }
        self.copier.survey = match self.copier.survey.take() {
            Some(survey) => self.read_next(survey),
            None => {
                self.discover_partitions();
                if self.is_mirroring() {
                    self.add_topics();
                    self.drive_importer(self.importers.current);
                }
                Some(self.begin_survey())
            }
        };
        let next = self.copier.survey.as_ref().and_then(|survey| survey.readings.front());
        let delay = next.map_or_else(|| self.random.between(1, SURVEY_MS), |(at, _)| at - self.now);
        self.after(delay, Event::Survey);
    }

    /// Returns the survey unless it has ended.
    fn read_next(&mut self, mut survey: RunningSurvey) -> Option<RunningSurvey> {
        let logs = &self.source.logs;
        match survey.readings.pop_front()?.1 {
            Reading::Before(at) if logs[at].is_internal() => survey.ends[at].before = logs[at].end(),
            Reading::Before(at) => survey.ends[at].before = logs[at].start,
            Reading::First(at) if self.plan.is_hidden => {
                survey.ends[at].first = logs[at].last_stable_offset()
            }
            Reading::First(at) => survey.ends[at].first = logs[at].end(),
            Reading::Second(at) => survey.ends[at].second = logs[at].end(),
            // UNSTABLE_OFFSET_COMMIT
            Reading::Group(at) if self.clients[at].pending.is_some() => return None,
            Reading::Group(at) => {
                let offsets = self.clients[at].offsets.iter();
                let offsets = offsets
                    .map(|(log, offset)| (logs[*log].id.index, GroupOffset::new(*offset, -1, String::new())));
                let topics = survey.groups.entry(PIPELINES[at].output.to_owned()).or_default();
                topics.insert(PIPELINES[at].input.to_owned(), offsets.collect());
            }
        }
        if !survey.readings.is_empty() {
            return Some(survey);
        } else if survey.ends.len() < logs.len() {
            return None;
        }
        let ends = |topic| self.source.partitions(topic).into_iter().map(|at| survey.ends[at]).collect();
        let online = TOPICS.into_iter().filter(|topic| !self.is_offline(topic));
        let topics = online.map(|topic| (topic.to_owned(), (String::new(), ends(topic)))).collect();
        let coordinators = match self.plan.is_hidden {
            true => Coordinators::Hidden(survey.groups),
            false => {
                Coordinators::Logs { offsets: ends(OFFSETS_TOPIC), transactions: ends(TRANSACTIONS_TOPIC) }
            }
        };
        let (began, ends, obstacle) = (survey.began, &survey.ends, self.copier.tracker.obstacle());
        let ends: Vec<_> = ends.iter().map(|it| (it.before, it.first, it.second)).collect();
        self.trace.note(self.now, format_args!("survey since {began}: {ends:?}; before it: {obstacle:?}"));
        self.copier.began.insert(self.now, began);
        self.copier.tracker.add_survey(Survey::new(self.now, topics, coordinators));
        self.take_points();
        None
    }
}
