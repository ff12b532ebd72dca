//! The task of one table. It runs sessions, takes commands, and keeps the table's status.

use std::sync::Arc;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_status::table::{TableAction, TableCheck, TableStatus};
use ottla_tables::{PartitionCut, TableState};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{info, warn};

use super::journal::Journal;
use super::session::Session;
use super::{Agent, Topic, check};
use crate::error::{Error, Result};

const FIRST_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(15);
/// The most time between rounds while a partition cannot be read, and while a commit waits for a transaction.
const RETRY: Duration = Duration::from_secs(5);
const PENDING_RETRY: Duration = Duration::from_secs(1);
/// The rounds that a flush needs. The first may be under way, and the second may end at a point that was being found.
const FLUSH_ROUNDS: u8 = 3;

/// What the agent and a table's task share.
pub(super) struct Control {
    pub(super) name: String,
    pub(super) journal: Arc<Journal>,
    wake: Notify,
    /// Ends the session.
    interrupt: Notify,
    live: Mutex<Live>,
}

#[derive(Default)]
struct Live {
    /// `None` if the topic is deleted or its mode is `none`.
    topic: Option<Arc<Topic>>,
    /// The rounds that must follow without a pause.
    urgent_rounds: u8,
    must_drop: bool,
    /// The one that is requested, is running or has ended.
    check: Option<TableCheck>,
    complete_ms: Option<i64>,
    /// The latest failure, and the time of the first in a row.
    problem: Option<(String, i64)>,
    warnings: Vec<String>,
}

impl Control {
    pub(super) fn new(name: &str, journal: Arc<Journal>, topic: Option<&Arc<Topic>>) -> Control {
        let live = Mutex::new(Live { topic: topic.cloned(), ..Live::default() });
        Control { name: name.to_owned(), journal, wake: Notify::new(), interrupt: Notify::new(), live }
    }

    pub(super) fn update(&self, topic: Option<&Arc<Topic>>) {
        let old = std::mem::replace(&mut self.live.lock().topic, topic.cloned());
        let identity = |topic: Option<&Arc<Topic>>| topic.map(|it| (it.id, it.obstacle.clone()));
        if identity(old.as_ref()) != identity(topic) {
            self.interrupt.notify_one();
        } else if old.zip(topic).is_some_and(|(old, new)| old.config != new.config) {
            self.wake.notify_one();
        }
    }

    pub(super) fn topic(&self) -> Option<Arc<Topic>> {
        self.live.lock().topic.clone()
    }

    pub(super) fn request(&self, action: TableAction) -> Result<(), String> {
        let mut live = self.live.lock();
        match action {
            TableAction::Drop => {
                live.must_drop = true;
                self.interrupt.notify_one();
            }
            _ if live.topic.is_none() => {
                return Err("the table is stopped; set ottla.iceberg.mode on its topic".to_owned());
            }
            TableAction::Flush => live.urgent_rounds = FLUSH_ROUNDS,
            // A check that is under way serves this request too.
            TableAction::Check => live.check = Some(TableCheck::default()),
        }
        self.wake.notify_one();
        Ok(())
    }

    fn set_problem(&self, problem: Option<Error>) {
        let mut live = self.live.lock();
        let known = live.problem.take();
        match (&known, &problem) {
            (Some(_), None) => info!("[Table {}] it is being written again", self.name),
            (known, Some(why)) if known.as_ref().is_none_or(|(text, _)| *text != why.0) => {
                warn!("[Table {}] {why}; trying again", self.name)
            }
            _ => {}
        }
        live.problem = problem.map(|why| (why.0, known.map_or_else(now_ms, |(_, since_ms)| since_ms)));
    }

    /// Until the state topic has been read, the table would look like a new one.
    pub(super) fn has_status(&self) -> bool {
        self.journal.was_read() || self.live.lock().problem.is_some()
    }

    pub(super) fn status(&self, broker: i32) -> TableStatus {
        let (state, live) = (self.journal.state(&self.name).ok().flatten(), self.live.lock());
        let is_earlier = |state: &Arc<TableState>| {
            live.topic.as_ref().is_some_and(|it| state.topic_id != ottla_base::uuid_text::encode(&it.id))
        };
        let state = state.filter(|state| !is_earlier(state)).unwrap_or_default();
        let table = state.table.clone().unwrap_or_default();
        TableStatus {
            topic: self.name.clone(),
            broker,
            is_stopped: live.topic.is_none(),
            kind: state.kind.name().to_owned(),
            id: state.folder.clone(),
            metadata_location: state.table.as_ref().map(|it| format!("{}{}", state.warehouse, it.metadata)),
            rows: table.rows,
            files: table.files,
            bytes: table.bytes,
            dead_letters: state.dead_letters.as_ref().map_or(0, |it| it.rows),
            offsets: state.cut.iter().map(PartitionCut::resume_offset).collect(),
            complete_ms: live.complete_ms.max(Some(state.complete_ms).filter(|ms| *ms > 0)),
            gaps: state.gaps,
            last_gap: state.last_gap.as_ref().map(|gap| gap.what.clone()),
            last_gap_ms: state.last_gap.as_ref().map(|gap| gap.time_ms),
            problem: live.problem.as_ref().map(|(why, _)| why.clone()),
            problem_since_ms: live.problem.as_ref().map(|(_, since_ms)| *since_ms),
            warnings: live.warnings.clone(),
            check: live.check.clone(),
        }
    }
}

/// Runs a table until the task is aborted. Even a panic fails only this table.
pub(super) async fn run(agent: Arc<Agent>, control: Arc<Control>) {
    let mut backoff = FIRST_BACKOFF;
    loop {
        let (began, mut attempt) = (Instant::now(), JoinSet::new());
        attempt.spawn(serve(agent.clone(), control.clone()));
        let result = tokio::select! {
            Some(ended) = attempt.join_next() => ended.unwrap_or_else(|error| Err(format!("an internal error: {error}").into())),
            () = control.interrupt.notified() => Ok(()),
        };
        attempt.shutdown().await;
        if let Some(check) = control.live.lock().check.as_mut().filter(|check| !check.is_done) {
            check.is_done = true;
            check.error = Some(
                result.clone().err().map_or("the table's writer has started again".to_owned(), |why| why.0),
            );
        }
        if let Err(error) = result {
            control.set_problem(Some(error));
            backoff = if began.elapsed() > 4 * MAX_BACKOFF {
                FIRST_BACKOFF
            } else {
                (2 * backoff).min(MAX_BACKOFF)
            };
            let woken = async {
                tokio::select! { () = control.wake.notified() => {}, () = control.interrupt.notified() => {} }
            };
            let _ = timeout(backoff, woken).await;
        }
    }
}

async fn serve(agent: Arc<Agent>, control: Arc<Control>) -> Result<()> {
    if control.live.lock().must_drop {
        let (mut tenure, state) = control.journal.begin(&agent, &control.name).await?;
        control.journal.commit(&agent, &mut tenure, None).await?;
        let location = state
            .ok()
            .flatten()
            .and_then(|it| Some(format!("{}{}", it.warehouse, it.table.as_ref()?.metadata)));
        info!(
            "[Table {}] dropped; its files stay, and its last version is {}",
            control.name,
            location.as_deref().unwrap_or("unknown")
        );
        let mut live = control.live.lock();
        *live = Live { topic: live.topic.take(), ..Live::default() };
    }
    match control.topic() {
        Some(topic) => write(&agent, &control, &topic).await,
        None => stay_stopped(&agent, &control).await,
    }
}

async fn stay_stopped(agent: &Agent, control: &Control) -> Result<()> {
    let (mut tenure, state) = control.journal.begin(agent, &control.name).await?;
    if let Some(state) = state?.filter(|state| state.stopped_ms.is_none()) {
        let stopped = TableState { stopped_ms: Some(now_ms()), ..TableState::clone(&state) };
        control.journal.commit(agent, &mut tenure, Some(&stopped)).await?;
        info!("[Table {}] stopped; it stays readable, and retention no longer waits for it", control.name);
    }
    control.live.lock().problem = None;
    std::future::pending().await
}

async fn write(agent: &Agent, control: &Control, first: &Topic) -> Result<()> {
    first.obstacle.clone().map_or(Ok(()), Err)?;
    let mut session = Session::open(agent, control, first).await?;
    while let Some(topic) = control.topic().filter(|topic| topic.id == first.id) {
        let (began, round) = (Instant::now(), session.round(&topic).await?);
        let mut problem = round.obstacle.clone();
        let mut pause = Duration::from_millis(topic.commit_interval_ms as u64);
        if session.is_committed() {
            let tidied = session.tidy().await;
            problem = problem.or(tidied.err());
            let is_wanted = control.live.lock().check.as_ref().is_some_and(|check| !check.is_done);
            if is_wanted {
                let result =
                    if let Some(why) = round.obstacle { Err(why) } else { check::run(&mut session).await };
                let result =
                    result.unwrap_or_else(|why| TableCheck { error: Some(why.0), ..TableCheck::default() });
                control.live.lock().check = Some(TableCheck { is_done: true, ..result });
            }
            if session.table.has_stale_keys() {
                break;
            }
        }
        {
            let mut live = control.live.lock();
            live.complete_ms = live.complete_ms.max(round.complete_ms);
            live.warnings = session.table.partitioning_warnings();
            live.urgent_rounds = live.urgent_rounds.saturating_sub(u8::from(round.complete_ms.is_some()));
            pause = match problem {
                _ if round.has_more => Duration::ZERO,
                _ if round.is_pending => pause.min(PENDING_RETRY),
                Some(_) => pause.min(RETRY),
                None if live.urgent_rounds > 0 => Duration::ZERO,
                None => pause,
            };
        }
        control.set_problem(problem);
        let _ = timeout_at(began + pause, control.wake.notified()).await;
    }
    Ok(())
}
