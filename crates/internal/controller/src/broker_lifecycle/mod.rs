//! A broker's registration, heartbeats, leadership offers and controlled shutdown, as a state machine (Kafka's
//! `BrokerLifecycleManager`).
//!
//! One request is in flight at a time, so the controller sees them in the order in which they were decided.

mod lease;
mod offers;
mod registration;
mod shutdown;
#[cfg(test)]
mod tests;
mod unreported;

use ottla_base::{mutant, uuid_text};
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse,
    ElectLeadersRequest, ElectLeadersResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use tracing::{info, warn};
use uuid::Uuid;

use lease::Lease;
use registration::Registering;
use shutdown::Leaving;
use unreported::UnreportedDirFailures;

/// The heartbeat interval while the broker waits for a state transition.
const FAST_INTERVAL_MS: i64 = 10;
/// The heartbeat interval of a running broker that has no lease.
const URGENT_INTERVAL_MS: i64 = 100;
/// The heartbeat interval while a log directory takes no writes. Each heartbeat is followed by an offer.
const OFFER_INTERVAL_MS: i64 = 1_000;
/// The backoff after a transient error.
const BACKOFF_MS: i64 = 200;
/// How long a starting broker waits for the response to a heartbeat before it sends another.
const START_HEARTBEAT_TIMEOUT_MS: i64 = 5_000;

/// The static settings of a [`BrokerLifecycle`].
#[derive(Debug, Clone)]
pub struct LifecycleSettings {
    /// `node.id`
    pub broker_id: i32,
    /// `broker.session.timeout.ms`
    pub session_timeout_ms: i64,
    /// The length of the lease in topics that are not pinned, if the broker registers it so that it is replaced soon after it falls silent.
    /// Every other lease lasts half a session.
    pub short_lease_ms: Option<i16>,
    /// `initial.broker.registration.timeout.ms`. It limits only the registration; log recovery has no time limit.
    pub registration_timeout_ms: i64,
    /// `log.dir.failure.timeout.ms`
    pub dir_failure_timeout_ms: i64,
    /// Whether to unregister a previous incarnation that shut down cleanly, instead of waiting for its session.
    pub unregisters_previous: bool,
}

impl LifecycleSettings {
    /// Creates settings with Kafka's default timeouts.
    #[must_use]
    pub fn new(broker_id: i32) -> LifecycleSettings {
        LifecycleSettings {
            broker_id,
            session_timeout_ms: 9_000,
            short_lease_ms: None,
            registration_timeout_ms: 60_000,
            dir_failure_timeout_ms: 30_000,
            unregisters_previous: false,
        }
    }
}

/// The state of a log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirState {
    /// It takes writes and new replicas.
    Online,
    /// It takes writes, but an operator has closed it to new replicas.
    Cordoned,
    /// Its disk is full or stalled. It is reported as cordoned, and its leaderships are offered to other brokers.
    Unwritable,
    /// It has failed.
    Offline,
}

/// The broker as its [`BrokerLifecycle`] sees it.
pub trait LifecycleHost {
    /// Returns the newest metadata image whose changes of leadership the partitions already respect.
    fn image(&self) -> &Image;

    /// Builds the broker's registration.
    fn registration(&self) -> BrokerRegistrationRequest;

    /// Returns the id and state of each log directory.
    fn dirs(&self) -> Vec<(Uuid, DirState)>;

    /// `broker.heartbeat.interval.ms`
    fn heartbeat_interval_ms(&self) -> i64;

    /// Returns whether another broker is neither fenced nor in controlled shutdown.
    fn has_active_peers(&self) -> bool;

    /// Returns a number that grows whenever the registration needs another [pin](ottla_metadata::features::pin).
    fn pins(&self) -> usize;

    /// Returns whether the broker has acknowledged records of a partition that are still above its high watermark.
    fn has_unreplicated_acks(&self, topic_id: Uuid, index: i32) -> bool;
}

/// A request to the active controller.
#[derive(Debug, Clone)]
pub enum LifecycleRequest {
    /// Registers this incarnation.
    Register(BrokerRegistrationRequest),
    /// Removes the registration of the previous incarnation.
    Unregister(UnregisterBrokerRequest),
    /// Keeps the session alive.
    Heartbeat(BrokerHeartbeatRequest),
    /// Offers the leaderships of unwritable log directories to other brokers.
    Offer(ElectLeadersRequest),
}

/// The response to a [`LifecycleRequest`].
#[derive(Debug, Clone)]
pub enum LifecycleResponse {
    /// The response to [`LifecycleRequest::Register`].
    Register(BrokerRegistrationResponse),
    /// The response to [`LifecycleRequest::Unregister`].
    Unregister(UnregisterBrokerResponse),
    /// The response to [`LifecycleRequest::Heartbeat`].
    Heartbeat(BrokerHeartbeatResponse),
    /// The response to [`LifecycleRequest::Offer`].
    Offer(ElectLeadersResponse),
    /// No active controller responded, for this reason.
    Failed(String),
}

/// What the host must do next.
#[derive(Debug, Clone)]
pub enum LifecycleStep {
    /// Send a request, and pass its outcome to [`BrokerLifecycle::handle_response`] within the timeout.
    Send {
        /// The id to pass back.
        id: u64,
        /// The request.
        request: LifecycleRequest,
        /// The time limit, including any retries.
        timeout_ms: i64,
    },
    /// Poll again at this time, or sooner if the image or a log directory changes.
    Wait(i64),
    /// Nothing more is sent.
    End(LifecycleEnd),
}

/// How a broker's membership ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LifecycleEnd {
    /// The controller has moved the leaderships and fenced the broker.
    ShutDown,
    /// The controlled shutdown was rejected or timed out.
    ShutdownAbandoned,
    /// The broker cannot start or continue, for this reason.
    Failed(String),
}

#[derive(Debug)]
enum Phase {
    Registering(Registering),
    /// Waiting for the image to show the registration, which it does once all earlier partitions are open.
    Recovering,
    /// Waiting for the image to show the broker as unfenced.
    Joining,
    Running,
    Leaving(Leaving),
    Ended(LifecycleEnd),
}

/// The lifecycle of one broker process. Call [`BrokerLifecycle::poll`] after every other method that takes `&mut self`.
#[derive(Debug)]
pub struct BrokerLifecycle {
    settings: LifecycleSettings,
    phase: Phase,
    epoch: i64,
    has_joined: bool,
    /// Whether a running broker must register again, because the controller has dropped its epoch or lacks its directories.
    is_dropped: bool,
    /// Whether the broker has registered again to have its log directories recorded.
    has_resent_dirs: bool,
    is_fenced: bool,
    /// The [pins](LifecycleHost::pins) that the controller has responded to, and those of the last request.
    registered_pins: usize,
    requested_pins: usize,
    /// Set while a controlled shutdown waits for the followers to fetch acknowledged records: the end of that wait.
    drains_until_ms: Option<i64>,
    last_id: u64,
    is_in_flight: bool,
    /// When the last request ended.
    responded_ms: i64,
    /// The pause after that request, if its outcome determines one.
    pause_ms: Option<i64>,
    /// The directories in the last heartbeat.
    reported: Vec<(Uuid, DirState)>,
    /// Whether the controller has just accepted a heartbeat with unwritable directories.
    is_offer_due: bool,
    lease: Lease,
    unreported: UnreportedDirFailures,
    /// The last error that was logged, until a heartbeat succeeds.
    last_error: Option<String>,
}

impl BrokerLifecycle {
    /// Creates the lifecycle of a broker that is about to register.
    #[must_use]
    pub fn new(settings: LifecycleSettings, now_ms: i64) -> BrokerLifecycle {
        BrokerLifecycle {
            phase: Phase::Registering(Registering::new(&settings, now_ms)),
            settings,
            epoch: -1,
            has_joined: false,
            is_dropped: false,
            has_resent_dirs: false,
            is_fenced: false,
            registered_pins: 0,
            requested_pins: 0,
            drains_until_ms: None,
            last_id: 0,
            is_in_flight: false,
            responded_ms: now_ms,
            pause_ms: Some(0),
            reported: Vec::new(),
            is_offer_due: false,
            lease: Lease::default(),
            unreported: UnreportedDirFailures::default(),
            last_error: None,
        }
    }

    /// Returns the broker epoch, or -1 before the broker has registered.
    #[must_use]
    pub fn epoch(&self) -> i64 {
        self.epoch
    }

    /// Returns whether the broker has registered and is still opening its logs.
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        matches!(self.phase, Phase::Recovering)
    }

    /// Returns whether the broker's own image has shown it as unfenced, so that it may serve clients.
    #[must_use]
    pub fn has_joined(&self) -> bool {
        self.has_joined
    }

    /// Returns how the membership ended, if it has.
    #[must_use]
    pub fn end(&self) -> Option<&LifecycleEnd> {
        match &self.phase {
            Phase::Ended(end) => Some(end),
            _ => None,
        }
    }

    /// Returns the time before which the leaders in a log directory may acknowledge records that only they have. Apply
    /// it before sending a request that [`BrokerLifecycle::poll`] returned.
    #[must_use]
    pub fn lease_until_ms(&self, dir: Uuid, is_pinned: bool) -> i64 {
        self.lease.until_ms(dir, self.lease_ms(is_pinned))
    }

    /// Returns whether the leaders in a log directory may acknowledge such records without a lease, because no controller responds.
    /// Apply it together with [`BrokerLifecycle::lease_until_ms`].
    #[must_use]
    pub fn is_lease_waived(&self, dir: Uuid, is_pinned: bool) -> bool {
        let is_short = !is_pinned && self.settings.short_lease_ms.is_some();
        let patience_ms = if is_short { self.settings.session_timeout_ms } else { 0 };
        matches!(self.phase, Phase::Running)
            && !self.waits_for_followers()
            && self.lease.is_waived(dir, patience_ms)
    }

    /// Returns whether the outcome of request `id` is still needed.
    #[must_use]
    pub fn awaits(&self, id: u64) -> bool {
        self.is_in_flight && id == self.last_id
    }

    /// Notes that the quorum has another leader, which should get a heartbeat at once.
    pub fn controller_changed(&mut self) {
        match &mut self.phase {
            Phase::Registering(registering) => registering.controller_changed(),
            Phase::Running => self.pause_ms = Some(0),
            _ => {}
        }
    }

    /// Notes that the connection to the active controller broke. The session may expire from now on.
    pub fn connection_lost(&mut self) {
        self.lease.revoke();
    }

    /// Starts the controlled shutdown of a registered broker. It keeps its leaderships until the ISRs have what it has
    /// acknowledged, for a second at most.
    pub fn begin_shutdown(&mut self, now_ms: i64) {
        if matches!(self.phase, Phase::Leaving(_) | Phase::Ended(_)) {
            return;
        }
        if !mutant::is("lease-outlives-shutdown") {
            self.lease.revoke();
        }
        self.drains_until_ms.get_or_insert(now_ms + shutdown::DRAIN_MS);
    }

    /// Returns whether that wait is in progress. The host must keep serving the followers, even if no controller is left.
    #[must_use]
    pub fn waits_for_followers(&self) -> bool {
        self.drains_until_ms.is_some()
    }

    /// Ends that wait if it is over. Otherwise returns when to look again.
    fn drain(&mut self, now_ms: i64, host: &impl LifecycleHost) -> Option<i64> {
        let until_ms = self.drains_until_ms.take()?;
        if matches!(self.phase, Phase::Running) && shutdown::would_lose_records(self.settings.broker_id, host)
        {
            if now_ms < until_ms {
                self.drains_until_ms = Some(until_ms);
                return Some(now_ms + FAST_INTERVAL_MS);
            }
            warn!(
                "{self} a replica that can become leader still lacks records that were acknowledged with acks=1; they may be lost"
            );
        }
        if self.end().is_none() {
            self.phase = Phase::Leaving(Leaving::new(now_ms));
            (self.is_in_flight, self.responded_ms, self.pause_ms) = (false, now_ms, Some(0));
        }
        None
    }

    /// Advances the startup as far as a new image allows. [`BrokerLifecycle::poll`] does this too.
    pub fn handle_image(&mut self, image: &Image) {
        let Some(own) = image.broker(self.settings.broker_id).filter(|own| own.epoch >= self.epoch) else {
            return;
        };
        if matches!(self.phase, Phase::Recovering) {
            (self.phase, self.pause_ms) = (Phase::Joining, Some(0));
        }
        if matches!(self.phase, Phase::Joining) && own.epoch == self.epoch && own.is_active() {
            // Matches Kafka's log line, which test harnesses wait for.
            info!("{self} The broker has been unfenced. Transitioning from RECOVERY to RUNNING.");
            (self.phase, self.has_joined, self.pause_ms) = (Phase::Running, true, None);
        }
        // A registration from before the upgrade to metadata.version 3.7-IV2 has no log directories.
        let lacks_dirs = image.metadata_version().has_directories() && own.directories.is_empty();
        if matches!(self.phase, Phase::Running) && lacks_dirs && !self.has_resent_dirs {
            (self.is_dropped, self.has_resent_dirs, self.pause_ms) = (true, true, Some(0));
        }
    }

    /// Returns the next step.
    pub fn poll(&mut self, now_ms: i64, host: &impl LifecycleHost) -> LifecycleStep {
        self.handle_image(host.image());
        match (self.drain(now_ms, host), self.next_step(now_ms, host)) {
            (Some(again_ms), LifecycleStep::Wait(until_ms)) => LifecycleStep::Wait(until_ms.min(again_ms)),
            (_, step) => step,
        }
    }

    fn next_step(&mut self, now_ms: i64, host: &impl LifecycleHost) -> LifecycleStep {
        let (dirs, interval_ms) = (host.dirs(), host.heartbeat_interval_ms().max(1));
        self.check_deadlines(now_ms, &dirs);
        let due_ms = match &self.phase {
            Phase::Ended(end) => return LifecycleStep::End(end.clone()),
            Phase::Recovering => return LifecycleStep::Wait(i64::MAX),
            _ if self.is_in_flight => return LifecycleStep::Wait(i64::MAX),
            Phase::Leaving(leaving) => leaving.due_ms(self.responded_ms + self.pause_ms.unwrap_or(0), host),
            // It alternates with the heartbeats, so that it cannot keep them from being sent.
            Phase::Running
                if self.requested_pins == self.registered_pins && host.pins() > self.registered_pins =>
            {
                self.requested_pins = host.pins();
                return self.send(LifecycleRequest::Register(host.registration()), interval_ms);
            }
            Phase::Running if std::mem::take(&mut self.is_offer_due) => {
                let unwritable = ids_in(&self.reported, &[DirState::Unwritable]);
                return match offers::request(host, self.settings.broker_id, &unwritable) {
                    Some(request) => {
                        self.lease.offer(&unwritable);
                        self.send(LifecycleRequest::Offer(request), interval_ms)
                    }
                    None => self.next_step(now_ms, host),
                };
            }
            _ => {
                self.responded_ms + self.pause_ms.unwrap_or_else(|| self.usual_pause_ms(now_ms, &dirs, host))
            }
        };
        if now_ms < due_ms {
            return LifecycleStep::Wait(due_ms);
        }
        match &self.phase {
            Phase::Registering(registering) => {
                let (request, timeout_ms) = registering.request(now_ms, host);
                self.send(request, timeout_ms)
            }
            Phase::Running if self.is_dropped => {
                self.send(LifecycleRequest::Register(host.registration()), interval_ms)
            }
            _ => self.heartbeat(now_ms, dirs, host),
        }
    }

    fn check_deadlines(&mut self, now_ms: i64, dirs: &[(Uuid, DirState)]) {
        let timeout_ms = self.settings.dir_failure_timeout_ms;
        match &self.phase {
            Phase::Running => {
                self.unreported.offline(&ids_in(dirs, &[DirState::Offline]), now_ms);
                if let Some(dir) = self.unreported.overdue(now_ms, timeout_ms) {
                    self.fail(format!(
                        "failed to report to the controller within {timeout_ms} ms (log.dir.failure.timeout.ms) that log directory {} has failed",
                        uuid_text::encode(&dir)
                    ));
                }
            }
            Phase::Leaving(leaving) if leaving.left_ms(now_ms) <= 0 => {
                let seconds = shutdown::TIMEOUT_MS / 1_000;
                warn!("controlled shutdown did not complete within {seconds} s; stopping anyway");
                self.phase = Phase::Ended(LifecycleEnd::ShutdownAbandoned);
            }
            _ => {}
        }
    }

    /// Returns the pause after a successful heartbeat of a running broker.
    fn usual_pause_ms(&self, now_ms: i64, dirs: &[(Uuid, DirState)], host: &impl LifecycleHost) -> i64 {
        let id = self.settings.broker_id;
        let mut brokers = host.image().brokers.values();
        let limit_ms = if !self.lease.is_held(now_ms, self.lease_ms(false)) || dirs != self.reported {
            URGENT_INTERVAL_MS
        } else if dirs.iter().any(|(_, state)| *state == DirState::Unwritable) {
            OFFER_INTERVAL_MS
        } else if brokers.any(|other| other.id != id && other.in_controlled_shutdown && !other.fenced) {
            // That shutdown waits for this heartbeat, but must not complete before clients have found the new leaders.
            shutdown::LINGER_MS
        } else {
            i64::MAX
        };
        host.heartbeat_interval_ms().min(limit_ms).min(self.lease_ms(false) / 2).max(1)
    }

    /// The other half of a session covers a deposed controller that still responds, while its successor's session runs.
    fn lease_ms(&self, is_pinned: bool) -> i64 {
        self.settings
            .short_lease_ms
            .filter(|_| !is_pinned)
            .map_or(self.settings.session_timeout_ms / 2, i64::from)
    }

    /// Notes a request that no active controller has responded to. If the heartbeats simply stop getting responses, a long lease is
    /// waived before it expires. If their connection breaks, a proxy has one heartbeat interval to restart.
    fn controller_unreachable(&mut self, now_ms: i64, host: &impl LifecycleHost) {
        self.lease.unanswered(now_ms, host.heartbeat_interval_ms().min(self.lease_ms(true) / 2));
    }

    fn heartbeat(
        &mut self,
        now_ms: i64,
        dirs: Vec<(Uuid, DirState)>,
        host: &impl LifecycleHost,
    ) -> LifecycleStep {
        let (timeout_ms, want_shut_down, want_fence) = match &self.phase {
            Phase::Leaving(leaving) => (leaving.left_ms(now_ms), true, leaving.wants_fence(now_ms)),
            Phase::Running => (host.heartbeat_interval_ms().max(1), false, false),
            _ => (START_HEARTBEAT_TIMEOUT_MS, false, false),
        };
        let request = BrokerHeartbeatRequest {
            broker_id: self.settings.broker_id,
            broker_epoch: self.epoch,
            current_metadata_offset: host.image().provenance.offset,
            want_fence,
            want_shut_down,
            offline_log_dirs: ids_in(&dirs, &[DirState::Offline]),
            cordoned_log_dirs: Some(ids_in(&dirs, &[DirState::Cordoned, DirState::Unwritable])),
        };
        self.lease.request(now_ms, ids_in(&dirs, &[DirState::Unwritable, DirState::Offline]));
        self.reported = dirs;
        self.send(LifecycleRequest::Heartbeat(request), timeout_ms)
    }

    fn send(&mut self, request: LifecycleRequest, timeout_ms: i64) -> LifecycleStep {
        (self.last_id, self.is_in_flight) = (self.last_id + 1, true);
        LifecycleStep::Send { id: self.last_id, request, timeout_ms }
    }

    /// Handles the outcome of request `id`. One that is no longer [awaited](BrokerLifecycle::awaits) is ignored.
    pub fn handle_response(
        &mut self,
        now_ms: i64,
        id: u64,
        response: LifecycleResponse,
        host: &impl LifecycleHost,
    ) {
        if !self.awaits(id) {
            return;
        }
        (self.is_in_flight, self.responded_ms, self.pause_ms) = (false, now_ms, None);
        match &response {
            LifecycleResponse::Register(it) if it.error_code == 0 => {
                self.registered_pins = self.requested_pins
            }
            LifecycleResponse::Heartbeat(_) => self.requested_pins = self.registered_pins,
            _ => {}
        }
        match response {
            // The pause lets the image show the new registration, without which the heartbeat would end the lease.
            LifecycleResponse::Register(it)
                if it.error_code == 0
                    && it.broker_epoch == self.epoch
                    && self.has_joined
                    && !self.is_dropped =>
            {
                self.pause_ms = Some(FAST_INTERVAL_MS);
            }
            LifecycleResponse::Register(response) if response.error_code == 0 => {
                self.registered(response.broker_epoch);
            }
            LifecycleResponse::Offer(response) => offers::log_outcome(&response),
            LifecycleResponse::Heartbeat(response) => match error_of(response.error_code) {
                None => self.heartbeat_accepted(now_ms, &response, host),
                Some(code) => self.heartbeat_rejected(now_ms, code, host),
            },
            response => self.registration_continues(now_ms, response, host),
        }
    }

    fn registered(&mut self, epoch: i64) {
        (self.epoch, self.is_dropped, self.pause_ms) = (epoch, false, Some(0));
        match self.phase {
            Phase::Running => info!("{self} registered again with broker epoch {epoch}"),
            _ => {
                info!("{self} registered with broker epoch {epoch}");
                self.phase = Phase::Recovering;
            }
        }
    }

    /// Handles a rejected registration, the removal of the previous one, or a request without a response.
    fn registration_continues(
        &mut self,
        now_ms: i64,
        response: LifecycleResponse,
        host: &impl LifecycleHost,
    ) {
        match (&mut self.phase, response) {
            (Phase::Registering(registering), response) => {
                match registering.handle_response(now_ms, response, &self.settings, host) {
                    Ok(pause_ms) => self.pause_ms = Some(pause_ms),
                    Err(why) => self.fail(why),
                }
            }
            (_, LifecycleResponse::Failed(why)) => {
                self.log_error(format!("failed to send a heartbeat to the controller: {why}"));
                self.pause_ms = Some(URGENT_INTERVAL_MS);
                self.controller_unreachable(now_ms, host);
            }
            (_, LifecycleResponse::Register(response)) => {
                let code = error_of(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
                self.log_error(registration::explain(code, host));
                self.pause_ms = Some(host.heartbeat_interval_ms());
            }
            _ => {}
        }
    }

    fn heartbeat_accepted(
        &mut self,
        now_ms: i64,
        response: &BrokerHeartbeatResponse,
        host: &impl LifecycleHost,
    ) {
        self.lease.answered();
        // At older metadata versions the controller ignores failed directories. Only stopping moves their leaderships.
        if host.image().metadata_version().has_directories() {
            self.unreported.reported(&ids_in(&self.reported, &[DirState::Offline]));
        }
        if self.last_error.take().is_some() {
            info!("{self} heartbeats are succeeding again");
        }
        if let Phase::Leaving(leaving) = &mut self.phase {
            leaving.accepted(now_ms, host.heartbeat_interval_ms());
            self.pause_ms = Some(FAST_INTERVAL_MS);
            if response.should_shut_down {
                info!("{self} controlled shutdown completed");
                self.phase = Phase::Ended(LifecycleEnd::ShutDown);
            }
            return;
        }
        // A broker that has not caught up may have lost a leadership without knowing it.
        let is_current = response.is_caught_up || mutant::is("lease-ignores-metadata-lag");
        match is_current && !response.is_fenced && self.drains_until_ms.is_none() {
            true => self.lease.renew(),
            false => self.lease.revoke(),
        }
        if !self.has_joined {
            self.pause_ms = response.is_fenced.then_some(FAST_INTERVAL_MS);
        } else if std::mem::replace(&mut self.is_fenced, response.is_fenced) != response.is_fenced {
            info!("{self} the broker has been {}", if response.is_fenced { "fenced" } else { "unfenced" });
        }
        self.is_offer_due = self.reported.iter().any(|(_, state)| *state == DirState::Unwritable);
    }

    fn heartbeat_rejected(&mut self, now_ms: i64, code: ErrorCode, host: &impl LifecycleHost) {
        let rejected = format!("the controller rejected a heartbeat: {}", code.name());
        self.pause_ms = Some(BACKOFF_MS);
        if is_transient(code) {
            self.controller_unreachable(now_ms, host);
            return self.log_error(rejected);
        }
        self.lease.answered();
        self.lease.revoke();
        match (&self.phase, code) {
            (Phase::Leaving(_), _) => {
                warn!("the controller rejected the controlled shutdown: {code}");
                self.phase = Phase::Ended(LifecycleEnd::ShutdownAbandoned);
            }
            (Phase::Running, ErrorCode::StaleBrokerEpoch) => {
                (self.is_dropped, self.pause_ms) = (true, Some(0))
            }
            (Phase::Running, _) => {
                self.log_error(rejected);
                self.pause_ms = Some(host.heartbeat_interval_ms());
            }
            (_, ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) => {
                self.phase = Phase::Registering(Registering::new(&self.settings, now_ms));
            }
            (_, ErrorCode::ClusterAuthorizationFailed) => self.fail(code.name().to_owned()),
            _ => self.log_error(rejected),
        }
    }

    /// Logs an error, unless it is the same as the last one.
    fn log_error(&mut self, error: String) {
        if self.last_error.as_ref() != Some(&error) {
            warn!("{self} {error}; trying again");
            self.last_error = Some(error);
        }
    }

    fn fail(&mut self, why: String) {
        self.lease.revoke();
        (self.phase, self.is_in_flight) = (Phase::Ended(LifecycleEnd::Failed(why)), false);
    }
}

impl std::fmt::Display for BrokerLifecycle {
    /// Formats the prefix of Kafka's log lines.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "[BrokerLifecycleManager id={}]", self.settings.broker_id)
    }
}

fn ids_in(dirs: &[(Uuid, DirState)], states: &[DirState]) -> Vec<Uuid> {
    dirs.iter().filter(|(_, state)| states.contains(state)).map(|(id, _)| *id).collect()
}

fn error_of(code: i16) -> Option<ErrorCode> {
    (code != 0).then(|| ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError))
}

/// Returns whether an error is transient and not about this broker: the controller timed out or lost leadership.
fn is_transient(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::RequestTimedOut
            | ErrorCode::NotController
            | ErrorCode::NetworkException
            | ErrorCode::UnknownServerError
    )
}
