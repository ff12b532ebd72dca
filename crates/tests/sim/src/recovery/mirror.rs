//! A mirror's agent: the production `Follower` chooses its topics and points, and the production `ReleasePlan` its cuts.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_import::SourceTopic;
use ottla_import::command::Command;
use ottla_import::mirror::follow::{Effect, Follower};
use ottla_import::mirror::records::{RecordedPoint, Status};
use ottla_import::mirror::release::{ReleasePlan, Scope};
use ottla_import::mirror::{Reports, to_each};

use super::controller::{OWNER, SOURCE_TOPIC_ID};
use super::source::TOPICS;
use super::{RECOVERY_MS, World};

/// The records of the mirror's topic.
#[derive(Default)]
pub struct Journal {
    status: Status,
    point: Option<Arc<RecordedPoint>>,
    /// Where the release has put each partition.
    pub released: RecordedPoint,
}

impl Journal {
    /// Returns the follower of a new session.
    pub fn follower(&self) -> Follower {
        let status = Status { inherited: Some([].into()), ..self.status.clone() };
        Follower::new(OWNER, status, self.point.clone())
    }
}

impl World {
    /// Creates the copies and partitions that the destination lacks, and follows them.
    pub(super) fn follow_topics(&mut self) {
        let mut source = BTreeMap::new();
        for name in TOPICS {
            let (_, count) = self.controller.create(name, self.source.partitions(name).len() as i32);
            source.insert(name.to_owned(), SourceTopic::new(SOURCE_TOPIC_ID, count, 3, BTreeMap::new()));
        }
        let (local, follower) = (self.controller.topics(), &mut self.copier.follower);
        let wanted = follower.choose(&source, &local, &|_| true, self.now);
        for (name, topic) in wanted.expect("invariant 78 broken: the mirror has dropped a topic") {
            follower.handle_prepared(&name, &topic, &local, None, self.importers.importer());
        }
        follower.seek_parked();
        self.apply_effects();
    }

    pub(super) fn apply_effects(&mut self) {
        while let Some(effect) = self.copier.follower.poll_effect() {
            match effect {
                Effect::Seek { id, position, .. } => {
                    self.track(self.source.position(&id), position.map_or(0, |it| it.offset))
                }
                Effect::Warn { name, why } => self.trace.note(self.now, format_args!("topic {name}: {why}")),
                Effect::Ignore(name) => panic!("invariant 78 broken: the mirror no longer follows {name}"),
            }
        }
    }

    /// Records the newest point that the destination has committed.
    pub(super) fn record_point(&mut self) {
        let (follower, importer) = (&mut self.copier.follower, self.importers.importer());
        if !follower.take_point(importer) {
            return;
        }
        let recorded = follower.found().expect("SIM: a point was taken").clone();
        self.trace.note(self.now, format_args!("the point of {:?} is recorded", follower.status.point_ms));
        importer.advance(&recorded.point);
        self.recorded.push(recorded.point.clone());
        self.journal.status = follower.report();
        self.journal.point = Some(recorded);
    }

    /// Returns the reports of the current leaders, if all of them run.
    fn inspect_leaders(&mut self) -> Option<Reports> {
        let mut reports = Reports::new();
        for (id, request) in to_each(&self.controller.topics(), OWNER, &Command::Inspect) {
            let leader = self.controller.image().partition(&id.topic, id.index)?.leader;
            let node = usize::try_from(leader - 1).ok()?;
            let report = self.with(node, &id, |partition, host| partition.replica.import(&request, host))?;
            reports.insert(id, report.ok()?);
        }
        Some(reports)
    }

    /// Begins a failover or a promotion, if there is a point.
    pub(super) fn release_mirror(&mut self) {
        if self.journal.point.is_none() {
            return;
        }
        let deadline = self.now + RECOVERY_MS;
        let reports = loop {
            if let Some(reports) = self.inspect_leaders() {
                break reports;
            }
            assert!(self.now < deadline, "invariant 10 broken: a copy has no leader");
            self.run_until(self.now + 10);
        };
        let Journal { status, point, .. } = &self.journal;
        let plan = Scope::new(status, self.controller.topics(), None, BTreeMap::new())
            .and_then(|scope| ReleasePlan::new(status, point.as_deref(), &scope, &reports, false));
        let plan = plan.unwrap_or_else(|why| panic!("invariant 78 broken: the failover is refused: {why}"));
        for (name, topic) in &plan.at.point.topics {
            let recorded = self.recorded.iter().rev().find_map(|point| point.topics.get(name));
            assert!(
                recorded.is_some_and(|recorded| topic.partitions.starts_with(&recorded.partitions)),
                "invariant 78 broken: {name} is released at {topic:?}, and its last point is {recorded:?}"
            );
        }
        self.journal.released = plan.at.clone();
        self.release_at(plan.at.point);
    }
}
