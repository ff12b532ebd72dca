//! The importers: what a mirror or a restore gives them, and the way of their requests to the destination and back.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_import::command::{Command, Report, Request};
use ottla_import::importer::{Action, Event as Notice, Failure};
use ottla_import::{GroupOffsets, Importer, PartitionId, PartitionPoint, Point};

use super::controller::{OTHER_STATE, import_state};
use super::plan::Fault;
use super::source::TOPICS;
use super::{Event, World};

/// The request timeout.
const TIMEOUT_MS: i64 = 400;

pub enum Message {
    /// A request arrives. One for a partition goes to this node.
    Request(u64, usize, Action),
    /// The result of the request with this ticket. Only [`Action::AskLeader`] has a real report.
    Response(u64, Result<Report, Failure>),
    /// The deadline of this importer.
    Poll(u32),
    /// The current importer is replaced. It goes on if this is true.
    Replace(bool),
}

#[derive(Default)]
pub struct Importers {
    /// The importers that run, each with its next deadline. All but the current one are stale.
    running: BTreeMap<u32, (Importer, Option<i64>)>,
    pub current: u32,
    /// The requests in flight, with their importers.
    tickets: BTreeMap<u64, (u32, Action)>,
    /// The groups' offsets at the destination.
    pub offsets: Option<GroupOffsets>,
    /// Whether clients can write to a topic.
    pub is_open: bool,
    pub is_released: bool,
}

impl Importers {
    pub fn importer(&mut self) -> &mut Importer {
        &mut self.running.get_mut(&self.current).expect("SIM: an importer runs").0
    }

    /// Ends all importers, and forgets their release.
    pub fn reset(&mut self) {
        *self = Importers { current: self.current, ..Importers::default() };
    }

    pub fn obstacle(&self) -> Option<&str> {
        self.running.get(&self.current)?.0.obstacle()
    }
}

fn describe(action: &Action) -> String {
    match action {
        Action::AskLeader(id, request) | Action::TellReplicas(id, request) => match &request.command {
            Command::Append { end_offset, batches } => {
                format!("{id} Append of {} at {end_offset}", batches.len())
            }
            command => format!("{id} {command:?}"),
        },
        Action::ChangeTopic(name, change) => format!("{name} {change}"),
        _ => "offsets".to_owned(),
    }
}

impl World {
    /// Starts a new importer. If `is_stale`, the old one goes on.
    pub(super) fn restart_importer(&mut self, is_stale: bool) {
        let importers = &mut self.importers;
        importers.running.retain(|number, _| is_stale == (*number == importers.current));
        importers.current += 1;
        importers.running.insert(importers.current, Default::default());
        self.trace.note(self.now, format_args!("importer {} starts", importers.current));
        self.add_topics();
        let image = self.controller.image();
        if TOPICS.iter().all(|name| import_state(image, name).is_none()) {
            self.importers.running.remove(&self.importers.current);
            self.importers.is_released = true;
            return;
        }
        self.drive_importer(self.importers.current);
    }

    /// Creates the topics and partitions that the destination lacks, and adds the read-only ones to the importer.
    pub(super) fn add_topics(&mut self) {
        if self.is_mirroring() {
            return self.follow_topics();
        }
        for name in TOPICS {
            let count = match &self.chosen {
                Some(point) => point.topics[name].partitions.len(),
                None => self.source.partitions(name).len(),
            };
            let (id, count) = self.controller.create(name, count as i32);
            if let Some(state) = import_state(self.controller.image(), name) {
                self.importers.importer().add_topic(name, id, state, count);
            }
        }
    }

    /// Returns the chosen point. A partition that is younger than it is released without records.
    pub(super) fn release_point(&self) -> Option<Point> {
        let mut point = self.chosen.clone()?;
        for (name, topic) in &mut point.topics {
            let count = self.controller.image().topics.by_name(name).map_or(0, |it| it.partitions.len());
            topic.partitions.resize(count, PartitionPoint::new(0, 0));
        }
        Some(point)
    }

    /// Handles an importer's events, and sends its requests.
    pub(super) fn drive_importer(&mut self, number: u32) {
        let is_current = number == self.importers.current;
        while let Some(notice) = self.importers.running.get_mut(&number).and_then(|it| it.0.next_event()) {
            self.trace.note(self.now, format_args!("importer {number}: {notice:?}"));
            match notice {
                Notice::Position(id, position) if is_current && self.is_mirroring() => {
                    self.copier.follower.handle_position(id, position);
                    self.apply_effects();
                }
                Notice::Position(id, position) if is_current => {
                    self.resume(&id, position.map_or(0, |it| it.offset))
                }
                Notice::Released => self.importers.is_released = true,
                Notice::Failed(why) if is_current => {
                    // An earlier importer has changed a topic since this one read its state.
                    assert!(why == OTHER_STATE, "invariant 78 broken: {why}");
                    return self.restart_importer(false);
                }
                _ => {}
            }
        }
        if is_current {
            self.use_points();
        }
        let Some((importer, timer)) = self.importers.running.get_mut(&number) else { return };
        let actions = importer.poll(self.now);
        self.importers.is_released |= importer.next_event() == Some(Notice::Released);
        if let Some(at) = importer.deadline_ms().filter(|at| timer.is_none_or(|timer| *at < timer)) {
            assert!(
                at > self.now,
                "invariant 78 broken: the importer's deadline has passed, so its caller spins"
            );
            *timer = Some(at);
            self.after(at - self.now, Event::Import(Message::Poll(number)));
        }
        for action in actions {
            self.send_action(number, action);
        }
    }

    /// Continues the restore of a partition where the destination's copy ends.
    fn resume(&mut self, id: &PartitionId, offset: i64) {
        let at = self.source.position(id);
        if let Some(point) = self.release_point().filter(|_| !self.plan.is_mirror) {
            let cut = &point.topics[&*id.topic].partitions[id.index as usize];
            let (importer, mut from) = (self.importers.importer(), offset.max(cut.log_start));
            importer.skip(id, offset, from);
            let batches =
                self.copy[at].values().filter(|batch| from < batch.end && batch.end <= cut.end_offset);
            for chunk in batches.collect::<Vec<_>>().chunks(40) {
                let bytes = chunk.iter().map(|batch| &batch.bytes[..]).collect::<Vec<_>>().concat();
                let appended = importer.append(id, from, Bytes::from(bytes));
                assert!(
                    appended == Ok(true),
                    "invariant 78 broken: the importer drops {id}@{from}: {appended:?}"
                );
                from = chunk[chunk.len() - 1].end;
            }
        }
    }

    /// Records a mirror's points once the destination has them, and begins the release when that is due.
    fn use_points(&mut self) {
        let (release, is_mirror) = (self.release_point(), self.plan.is_mirror);
        let importer = self.importers.importer();
        match release {
            Some(point) if is_mirror || importer.is_releasing() || importer.has(&point) => {
                importer.release(&point).expect("SIM: the point has every partition");
            }
            Some(_) => {}
            None => self.record_point(),
        }
    }

    fn send_action(&mut self, number: u32, action: Action) {
        if matches!(action, Action::TellReplicas(..)) {
            for node in 0..self.nodes.len() {
                self.transmit(|| Message::Request(0, node, action.clone()));
            }
            return;
        }
        let timeout = Err(Failure::Retriable("the request timed out".to_owned()));
        let ticket = self.scheduled + 1;
        self.after(TIMEOUT_MS, Event::Import(Message::Response(ticket, timeout)));
        // The importer has the metadata of any broker, and may reach a deposed leader.
        let image =
            self.nodes[self.random.index(self.nodes.len())].image().unwrap_or(self.controller.image());
        let leader = match &action {
            Action::AskLeader(id, _) => image.partition(&id.topic, id.index).map_or(1, |it| it.leader.max(1)),
            _ => 1,
        };
        self.transmit(|| Message::Request(ticket, leader as usize - 1, action.clone()));
        // A release is short, so each of its requests is an occasion for a kill.
        let chance = if matches!(action, Action::AskLeader(..)) { 5 } else { 50 };
        for (fault, is_stale) in [(Fault::KillCopier, false), (Fault::StaleCopier, true)] {
            if self.chosen.is_some() && self.happens(fault, chance) {
                self.after(0, Event::Import(Message::Replace(is_stale)));
            }
        }
        self.importers.tickets.insert(ticket, (number, action));
    }

    /// Delivers a message, unless it is lost.
    pub(super) fn transmit(&mut self, message: impl Fn() -> Message) {
        for _ in usize::from(self.happens(Fault::Loss, 15))..=usize::from(self.happens(Fault::Delay, 15)) {
            let longest = if self.happens(Fault::Delay, 40) { 2 * TIMEOUT_MS } else { 4 };
            let delay = self.random.between(0, longest);
            self.after(delay, Event::Import(message()));
        }
    }

    pub(super) fn deliver(&mut self, message: Message) {
        match message {
            Message::Request(ticket, node, action) => self.serve_action(ticket, node, action),
            Message::Response(ticket, result) => {
                let Some((number, action)) = self.importers.tickets.remove(&ticket) else { return };
                let Some((importer, _)) = self.importers.running.get_mut(&number) else { return };
                let outcome = result.as_ref().map(Report::to_string);
                self.trace
                    .note(self.now, format_args!("importer {number}: {}: {outcome:?}", describe(&action)));
                match action {
                    Action::AskLeader(id, _) => importer.handle_report(&id, result, self.now),
                    Action::ChangeTopic(name, _) => {
                        importer.handle_topic_changed(&name, result.map(drop), self.now)
                    }
                    _ => importer.handle_offsets_committed(result.map(drop), self.now),
                }
                self.drive_importer(number);
                if self.chosen.is_some() && self.random.chance(300) {
                    self.inject();
                }
            }
            Message::Replace(is_stale) => self.restart_importer(is_stale),
            Message::Poll(number) => {
                let Some((_, timer)) = self.importers.running.get_mut(&number) else { return };
                if timer.take_if(|at| *at == self.now).is_some() {
                    self.drive_importer(number);
                }
            }
        }
    }

    fn serve_action(&mut self, ticket: u64, node: usize, action: Action) {
        let result = match action {
            Action::AskLeader(id, request) | Action::TellReplicas(id, request) => {
                let request = Request::decode(request.encode().concat().into()).expect("SIM: it is valid");
                return self.import(ticket, node, &id, &request);
            }
            Action::ChangeTopic(name, change) => {
                let result = self.controller.change(&name, &change);
                self.trace
                    .note(self.now, format_args!("the controller changes {name}: {change}: {result:?}"));
                if result.is_ok()
                    && change.to.is_none()
                    && !std::mem::replace(&mut self.importers.is_open, true)
                {
                    self.check_opening();
                }
                result
            }
            // Consumers join at once, and a group with members rejects the commit of a stale importer.
            Action::CommitOffsets(_) if self.importers.is_open => Err(Failure::Fatal(OTHER_STATE.to_owned())),
            Action::CommitOffsets(offsets) => {
                self.importers.offsets = Some(offsets);
                Ok(())
            }
        };
        self.transmit(|| Message::Response(ticket, result.clone().map(|()| Report::default())));
    }
}
