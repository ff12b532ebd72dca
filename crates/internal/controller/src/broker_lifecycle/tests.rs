//! Tests of the broker lifecycle, with the test as the controller.

use ottla_metadata::Delta;
use ottla_protocol::metadata_records::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

use super::*;

const DIRS: [Uuid; 2] = [Uuid::from_u128(101), Uuid::from_u128(102)];
const EPOCH: i64 = 40;

struct Host {
    image: Image,
    states: [DirState; 2],
    has_unreplicated_acks: bool,
    pins: usize,
}

impl LifecycleHost for Host {
    fn image(&self) -> &Image {
        &self.image
    }

    fn registration(&self) -> BrokerRegistrationRequest {
        BrokerRegistrationRequest { broker_id: 1, ..Default::default() }
    }

    fn dirs(&self) -> Vec<(Uuid, DirState)> {
        DIRS.into_iter().zip(self.states).collect()
    }

    fn heartbeat_interval_ms(&self) -> i64 {
        2_000
    }

    fn has_active_peers(&self) -> bool {
        true
    }

    fn pins(&self) -> usize {
        self.pins
    }

    fn has_unreplicated_acks(&self, _: Uuid, _: i32) -> bool {
        self.has_unreplicated_acks
    }
}

/// Broker 1, which leads a partition in its first directory, with broker 2 in the ISR.
struct Broker {
    lifecycle: BrokerLifecycle,
    host: Host,
    now_ms: i64,
}

impl Broker {
    fn starting() -> Broker {
        Broker::with_isr(vec![1, 2], Vec::new())
    }

    fn with_isr(isr: Vec<i32>, elr: Vec<i32>) -> Broker {
        let mut delta = Delta::default();
        for broker_id in [1, 2] {
            let broker = RegisterBrokerRecord {
                broker_id,
                broker_epoch: EPOCH,
                fenced: false,
                cordoned_log_dirs: Some(Vec::new()),
                ..Default::default()
            };
            delta.replay(&broker.into()).unwrap();
        }
        let topic_id = Uuid::from_u128(9);
        delta.replay(&TopicRecord { name: "t".into(), topic_id }.into()).unwrap();
        let (replicas, directories) = (vec![1, 2], vec![DIRS[0], Uuid::from_u128(201)]);
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas,
            isr,
            eligible_leader_replicas: Some(elr),
            leader: 1,
            directories,
            ..Default::default()
        };
        delta.replay(&partition.into()).unwrap();
        let host = Host {
            image: delta.after().clone(),
            states: [DirState::Online; 2],
            has_unreplicated_acks: false,

            pins: 0,
        };
        Broker { lifecycle: BrokerLifecycle::new(LifecycleSettings::new(1), 0), host, now_ms: 0 }
    }

    fn running() -> Broker {
        let mut broker = Broker::starting();
        broker.register(ErrorCode::None);
        broker.heartbeat(true);
        assert_eq!((broker.lifecycle.has_joined(), broker.leases()), (true, [true, true]));
        broker
    }

    /// Lets time pass until the next request.
    fn next(&mut self) -> Result<(u64, LifecycleRequest), LifecycleEnd> {
        loop {
            match self.lifecycle.poll(self.now_ms, &self.host) {
                LifecycleStep::Send { id, request, .. } => return Ok((id, request)),
                LifecycleStep::Wait(until_ms) => {
                    assert!(self.now_ms < until_ms && until_ms < i64::MAX, "it waits until {until_ms}");
                    self.now_ms = until_ms;
                }
                LifecycleStep::End(end) => return Err(end),
            }
        }
    }

    fn respond(&mut self, id: u64, response: LifecycleResponse) {
        self.lifecycle.handle_response(self.now_ms, id, response, &self.host);
    }

    fn register(&mut self, code: ErrorCode) {
        let Ok((id, LifecycleRequest::Register(_))) = self.next() else { panic!("a registration") };
        let response =
            BrokerRegistrationResponse { error_code: code.code(), broker_epoch: EPOCH, ..Default::default() };
        self.respond(id, LifecycleResponse::Register(response));
    }

    fn heartbeat(&mut self, is_caught_up: bool) -> BrokerHeartbeatRequest {
        let Ok((id, LifecycleRequest::Heartbeat(request))) = self.next() else { panic!("a heartbeat") };
        self.respond(id, accepted(is_caught_up));
        request
    }

    fn time_out(&mut self) {
        let (id, _) = self.next().unwrap();
        self.now_ms += self.host.heartbeat_interval_ms();
        self.respond(id, LifecycleResponse::Failed("timed out".into()));
    }

    fn waivers(&self) -> [bool; 2] {
        DIRS.map(|dir| self.lifecycle.is_lease_waived(dir, true))
    }

    fn leases(&self) -> [bool; 2] {
        DIRS.map(|dir| self.now_ms < self.lifecycle.lease_until_ms(dir, true))
    }
}

fn accepted(is_caught_up: bool) -> LifecycleResponse {
    LifecycleResponse::Heartbeat(BrokerHeartbeatResponse {
        is_caught_up,
        is_fenced: false,
        ..Default::default()
    })
}

#[test]
fn an_offered_directory_has_no_lease_until_the_outcome_is_known() {
    let mut broker = Broker::running();
    broker.host.states[0] = DirState::Unwritable;
    let (id, _) = broker.next().unwrap();
    assert_eq!(broker.leases(), [false, true], "from before the controller can act on the heartbeat");
    broker.respond(id, accepted(true));
    let Ok((id, LifecycleRequest::Offer(offer))) = broker.next() else { panic!("an offer") };
    assert_eq!(offer.topic_partitions.unwrap()[0].partitions, [0]);
    broker.respond(id, LifecycleResponse::Failed("timed out".into()));
    broker.host.states[0] = DirState::Online;
    assert_eq!(broker.heartbeat(false).cordoned_log_dirs, Some(Vec::new()));
    assert_eq!(broker.leases(), [false, false], "the metadata is behind");
    broker.heartbeat(true);
    assert_eq!(broker.leases(), [true, true]);
}

#[test]
fn a_directory_that_an_operator_cordoned_keeps_its_lease_and_its_leaders() {
    let mut broker = Broker::running();
    broker.host.states[0] = DirState::Cordoned;
    for _ in 0..2 {
        assert_eq!(broker.heartbeat(true).cordoned_log_dirs, Some(vec![DIRS[0]]));
        assert_eq!(broker.leases(), [true, true]);
    }
}

#[test]
fn the_lease_counts_from_the_send_time_and_ends_with_the_connection() {
    let mut broker = Broker::running();
    let (id, _) = broker.next().unwrap();
    broker.now_ms += 4_500;
    broker.respond(id, accepted(true));
    assert_eq!(broker.leases(), [false, false], "the process was paused");
    let (id, _) = broker.next().unwrap();
    broker.lifecycle.connection_lost();
    broker.respond(id, accepted(true));
    assert_eq!(broker.leases(), [false, false], "the response may be from before the loss");
    broker.heartbeat(true);
    assert_eq!(broker.leases(), [true, true]);
    broker.lifecycle.connection_lost();
    assert_eq!(broker.leases(), [false, false]);
}

#[test]
fn the_lease_is_waived_before_it_expires_if_no_controller_responds() {
    let mut broker = Broker::running();
    broker.heartbeat(true);
    broker.time_out();
    assert_eq!((broker.leases(), broker.waivers()), ([true, true], [true, true]));
    broker.lifecycle.connection_lost();
    assert_eq!(broker.waivers(), [true, true], "a controller that keeps crashing changes nothing");
    broker.heartbeat(false);
    assert_eq!((broker.leases(), broker.waivers()), ([false, false], [false, false]), "it may be replaced");
}

#[test]
fn a_quick_failure_of_a_heartbeat_waives_no_lease() {
    let mut broker = Broker::running();
    broker.lifecycle.connection_lost();
    let (id, _) = broker.next().unwrap();
    broker.respond(id, LifecycleResponse::Failed("refused".into()));
    assert_eq!(broker.waivers(), [false, false]);
    broker.time_out();
    assert_eq!(broker.waivers(), [true, true]);
}

#[test]
fn the_lease_is_not_waived_for_leaderships_that_the_broker_gives_up() {
    let mut broker = Broker::running();
    broker.host.states[0] = DirState::Unwritable;
    broker.time_out();
    assert_eq!(broker.waivers(), [true, true], "without a controller, nothing was offered");
    broker.heartbeat(true);
    for _ in ["the offer", "a heartbeat"] {
        broker.time_out();
    }
    assert_eq!(broker.waivers(), [false, true]);
    broker.lifecycle.begin_shutdown(broker.now_ms);
    assert_eq!(broker.waivers(), [false, false]);
    broker.time_out();
    assert_eq!(broker.waivers(), [false, false]);
}

#[test]
fn a_controlled_shutdown_has_no_lease_lingers_and_gives_up() {
    let mut broker = Broker::running();
    let (superseded, _) = broker.next().unwrap();
    let began_ms = broker.now_ms;
    broker.lifecycle.begin_shutdown(began_ms);
    broker.respond(superseded, accepted(true));
    assert!(broker.heartbeat(true).want_shut_down);
    assert_eq!((broker.leases(), broker.now_ms), ([false, false], began_ms));
    assert!(!broker.heartbeat(true).want_fence);
    assert_eq!(broker.now_ms - began_ms, 2_000);
    while !broker.heartbeat(true).want_fence {}
    assert_eq!(broker.now_ms - began_ms, 4_000);
    broker.now_ms += 1_000;
    assert_eq!(broker.next().err(), Some(LifecycleEnd::ShutdownAbandoned));
}

#[test]
fn registration_waits_for_an_earlier_session_but_not_for_another_broker() {
    let mut broker = Broker::starting();
    broker.register(ErrorCode::NotController);
    while broker.lifecycle.end().is_none() {
        broker.register(ErrorCode::DuplicateBrokerRegistration);
    }
    assert!((11_250..12_000).contains(&broker.now_ms), "{}", broker.now_ms);
    let mut broker = Broker::starting();
    broker.register(ErrorCode::InconsistentClusterId);
    assert!(matches!(broker.next(), Err(LifecycleEnd::Failed(why)) if why.contains("another cluster")));
}

#[test]
fn registration_waits_a_full_session_after_a_controller_change_or_outage() {
    for is_change in [true, false] {
        let mut broker = Broker::starting();
        while broker.now_ms < 8_000 {
            broker.register(ErrorCode::DuplicateBrokerRegistration);
        }
        match is_change {
            true => broker.lifecycle.controller_changed(),
            false => broker.now_ms += 4_000,
        }
        let resumed_ms = broker.now_ms;
        while broker.lifecycle.end().is_none() {
            broker.register(ErrorCode::DuplicateBrokerRegistration);
        }
        assert!((11_250..12_000).contains(&(broker.now_ms - resumed_ms)), "{}", broker.now_ms);
    }
}

#[test]
fn controller_changes_do_not_extend_the_registration_timeout() {
    let mut broker = Broker::starting();
    while broker.lifecycle.end().is_none() {
        broker.lifecycle.controller_changed();
        broker.register(ErrorCode::DuplicateBrokerRegistration);
    }
    assert_eq!(broker.now_ms, 60_000);
}

#[test]
fn a_broker_stops_if_it_cannot_report_a_failed_directory() {
    let mut broker = Broker::running();
    broker.host.states[1] = DirState::Offline;
    let failed_ms = broker.now_ms;
    let end = loop {
        match broker.next() {
            Ok((id, _)) => broker.respond(id, LifecycleResponse::Failed("timed out".into())),
            Err(end) => break end,
        }
    };
    assert!(matches!(end, LifecycleEnd::Failed(why) if why.contains("log.dir.failure.timeout.ms")));
    assert_eq!(broker.now_ms - failed_ms, 30_000);
}

#[test]
fn a_failed_directory_counts_as_reported_only_if_the_metadata_version_records_it() {
    for (level, stops) in [(16, true), (17, false)] {
        let mut broker = Broker::running();
        let features = std::sync::Arc::make_mut(&mut broker.host.image.features);
        features.metadata_version = ottla_metadata::MetadataVersion::from_level(level);
        if !stops {
            // The upgrade also makes the broker register its directories, once.
            broker.register(ErrorCode::None);
        }
        broker.host.states[1] = DirState::Offline;
        while let Ok((id, request)) = broker.next()
            && broker.now_ms < 60_000
        {
            assert!(matches!(request, LifecycleRequest::Heartbeat(_)), "{request:?}");
            broker.respond(id, accepted(true));
        }
        assert_eq!(broker.lifecycle.end().is_some(), stops, "level {level}");
    }
}

#[test]
fn no_leadership_is_given_up_before_the_isr_has_the_acknowledged_records() {
    let mut broker = Broker::running();
    (broker.host.states[0], broker.host.has_unreplicated_acks) = (DirState::Unwritable, true);
    broker.heartbeat(true);
    assert!(!broker.heartbeat(true).want_shut_down, "a heartbeat, and no offer");
    for is_replicated in [true, false] {
        let mut broker = Broker::running();
        broker.host.has_unreplicated_acks = true;
        let began_ms = broker.now_ms;
        broker.lifecycle.begin_shutdown(began_ms);
        assert!(!broker.heartbeat(true).want_shut_down);
        assert_eq!(broker.leases(), [false, false]);
        broker.host.has_unreplicated_acks = !is_replicated;
        while !broker.heartbeat(true).want_shut_down {}
        assert_eq!(broker.now_ms - began_ms, if is_replicated { 100 } else { 1_000 });
    }
}

#[test]
fn the_last_member_of_the_isr_waits_for_an_eligible_leader_replica() {
    for (elr, waits) in [(vec![2], true), (Vec::new(), false)] {
        let mut broker = Broker::with_isr(vec![1], elr);
        broker.register(ErrorCode::None);
        broker.heartbeat(true);
        broker.host.has_unreplicated_acks = true;
        broker.lifecycle.begin_shutdown(broker.now_ms);
        assert_eq!(broker.heartbeat(true).want_shut_down, !waits);
    }
}

#[test]
fn only_a_topic_without_a_pin_has_the_short_lease_and_waits_a_session_for_the_waiver() {
    let mut broker = Broker::starting();
    broker.lifecycle.settings.short_lease_ms = Some(1_500);
    broker.register(ErrorCode::None);
    broker.heartbeat(true);
    let start_ms = broker.now_ms;
    let lengths =
        [false, true].map(|is_pinned| broker.lifecycle.lease_until_ms(DIRS[0], is_pinned) - start_ms);
    assert_eq!(lengths, [1_500, 4_500]);
    let mut waived_after_ms = |is_pinned| {
        while !broker.lifecycle.is_lease_waived(DIRS[0], is_pinned) {
            broker.time_out();
        }
        broker.now_ms - start_ms
    };
    assert_eq!(waived_after_ms(true), 2_750, "before its lease ends");
    assert!((9_750..12_000).contains(&waived_after_ms(false)));
}

#[test]
fn a_pin_is_registered_until_that_succeeds_and_heartbeats_go_on() {
    let mut broker = Broker::running();
    broker.host.pins = 1;
    broker.register(ErrorCode::UnknownServerError);
    broker.heartbeat(true);
    broker.register(ErrorCode::None);
    broker.heartbeat(true);
    broker.heartbeat(true);
    assert_eq!(broker.leases(), [true, true]);
}
