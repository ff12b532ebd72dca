//! Tests that a loop keeps running while its tasks block, and that it stops cleanly.

use std::sync::mpsc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const HANG_GUARD: Duration = Duration::from_secs(60);

fn start() -> (EventLoop, Watchdog) {
    let watchdog = Watchdog::start(|| false).unwrap();
    (EventLoop::start("test".into(), &watchdog).unwrap(), watchdog)
}

/// Spawns a task that calls `before`, reports its result and then blocks until the returned sender is dropped.
fn block(event_loop: &EventLoop, before: fn() -> bool) -> (bool, mpsc::Sender<()>) {
    let ((release, released), (started, has_started)) = (mpsc::channel::<()>(), mpsc::channel());
    event_loop.spawn(async move {
        started.send(before()).unwrap();
        let _ = released.recv();
    });
    (has_started.recv_timeout(HANG_GUARD).unwrap(), release)
}

fn announce() -> bool {
    may_block();
    true
}

#[test]
fn sockets_and_timers_are_served_while_tasks_block() {
    let (event_loop, _watchdog) = start();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.set_read_timeout(Some(HANG_GUARD)).unwrap();
    let server = listener.accept().unwrap().0;
    server.set_nonblocking(true).unwrap();
    event_loop.spawn(async move {
        let mut server = tokio::net::TcpStream::from_std(server).unwrap();
        while let Ok(byte) = server.read_u8().await {
            tokio::time::sleep(Duration::from_millis(1)).await;
            server.write_u8(byte + u8::from(has_blocked_thread())).await.unwrap();
        }
    });
    let mut blocked = Vec::new();
    for byte in 0..5 {
        blocked.push(block(&event_loop, announce));
        io::Write::write_all(&mut client, &[byte]).unwrap();
        let mut echo = [0];
        io::Read::read_exact(&mut client, &mut echo).unwrap();
        assert_eq!(echo, [byte + 1]);
    }
    drop(blocked);
    event_loop.stop();
}

#[test]
fn voluntary_handovers_are_limited_and_leave_threads_for_the_watchdog() {
    let (event_loop, _watchdog) = start();
    let blocked: Vec<_> = (0..MAX_VOLUNTARY_THREADS).map(|_| block(&event_loop, hand_over)).collect();
    assert!(blocked.iter().all(|(is_handed_over, _)| *is_handed_over));
    let refused = block(&event_loop, || hand_over() & announce());
    assert!(!refused.0);
    let next = block(&event_loop, announce);
    drop((blocked, refused, next));
    event_loop.stop();
}

#[test]
fn no_wake_up_is_lost_when_threads_change() {
    let (event_loop, _watchdog) = start();
    let (done, finished) = mpsc::channel();
    for _ in 0..8 {
        let ((ping, mut pings), (pong, mut pongs)) =
            (tokio::sync::mpsc::channel(1), tokio::sync::mpsc::channel(1));
        let done = done.clone();
        event_loop.spawn(async move {
            while let Some(number) = pings.recv().await {
                hand_over();
                pong.send(number).await.unwrap();
            }
        });
        event_loop.spawn(async move {
            let mut sum = 0_u32;
            for number in 0..200 {
                ping.send(number).await.unwrap();
                tokio::task::yield_now().await;
                sum += pongs.recv().await.unwrap();
            }
            done.send(sum).unwrap();
        });
    }
    (0..8).for_each(|_| assert_eq!(finished.recv_timeout(HANG_GUARD), Ok(19_900)));
    event_loop.stop();
}

#[test]
fn a_task_that_keeps_yielding_starves_no_timer() {
    let (event_loop, _watchdog) = start();
    event_loop.spawn(async {
        loop {
            tokio::task::yield_now().await;
        }
    });
    let (done, finished) = mpsc::channel();
    event_loop.spawn(async move {
        tokio::time::sleep(Duration::from_millis(1)).await;
        done.send(()).unwrap();
    });
    finished.recv_timeout(HANG_GUARD).unwrap();
    event_loop.stop();
}

#[test]
fn stopping_drops_the_tasks_and_a_panic_ends_only_its_own() {
    let (event_loop, _watchdog) = start();
    let held = Arc::new(());
    let in_task = held.clone();
    event_loop.spawn(async { panic!("on purpose") });
    event_loop.spawn(async move {
        let _held = in_task;
        std::future::pending::<()>().await;
    });
    drop(block(&event_loop, announce));
    event_loop.stop();
    assert_eq!(Arc::strong_count(&held), 1);
}

#[test]
fn a_retired_loop_stops_after_its_last_task() {
    let (event_loop, _watchdog) = start();
    event_loop.spawn_endless(std::future::pending());
    let (finish, finished) = tokio::sync::oneshot::channel::<()>();
    event_loop.spawn(async move { drop(finished.await) });
    event_loop.stop_when_done();
    drop(block(&event_loop, announce));
    assert!(!event_loop.is_stopped());
    drop(finish);
    let started = Instant::now();
    while !event_loop.is_stopped() {
        assert!(started.elapsed() < HANG_GUARD);
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Starts two loops of one pool, named `here` and `there`.
fn neighbours() -> ([EventLoop; 2], Watchdog) {
    let (pool, watchdog) = (Pool::default(), Watchdog::start(|| false).unwrap());
    (["here", "there"].map(|name| EventLoop::start_in(pool, name.into(), &watchdog).unwrap()), watchdog)
}

/// Spawns a task that reports its thread's name whenever it is woken, and then uses a timer.
fn reporter(event_loop: &EventLoop) -> (tokio::sync::mpsc::UnboundedSender<()>, mpsc::Receiver<String>) {
    let ((wake, mut woken), (report, reports)) = (tokio::sync::mpsc::unbounded_channel(), mpsc::channel());
    event_loop.spawn(async move {
        while woken.recv().await.is_some() {
            let name = std::thread::current().name().unwrap().to_owned();
            tokio::time::sleep(Duration::from_millis(1)).await;
            report.send(name).unwrap();
        }
    });
    (wake, reports)
}

#[test]
fn a_sleeping_loop_has_its_task_polled_by_a_neighbour_but_not_by_a_stranger() {
    let ([here, there], watchdog) = neighbours();
    let (stranger, (wake, reports)) =
        (EventLoop::start("stranger".into(), &watchdog).unwrap(), reporter(&there));
    let polled_by = |waker: &EventLoop| {
        let wake = wake.clone();
        std::thread::sleep(Duration::from_millis(1));
        waker.spawn(async move { wake.send(()).unwrap() });
        reports.recv_timeout(HANG_GUARD).unwrap()
    };
    let started = Instant::now();
    // A turn that is preempted is too long.
    while polled_by(&here) != "here" {
        assert!(started.elapsed() < HANG_GUARD);
    }
    here.stop();
    (0..20).for_each(|_| assert_eq!(polled_by(&stranger), "there"));
    there.stop();
}

#[test]
fn a_task_that_blocks_does_not_hold_back_the_neighbours_that_it_has_woken() {
    let ([here, there], _watchdog) = neighbours();
    let ((wake, reports), mut releases) = (reporter(&there), Vec::new());
    // The last one blocks when the loop has no thread left for a handover.
    for _ in 0..=MAX_BLOCKED_THREADS {
        let (wake, (release, released)) = (wake.clone(), mpsc::channel::<()>());
        here.spawn(async move {
            wake.send(()).unwrap();
            may_block();
            let _ = released.recv();
        });
        releases.push(release);
        assert_eq!(reports.recv_timeout(HANG_GUARD).unwrap(), "there");
    }
    drop(releases);
    [here, there].into_iter().for_each(EventLoop::stop);
}

#[test]
fn no_wake_up_is_lost_between_neighbours_that_change_threads_and_retire() {
    let ([here, there], _watchdog) = neighbours();
    let (done, finished) = mpsc::channel();
    for pair in 0..12_u32 {
        let ((ping, mut pings), (pong, mut pongs)) =
            (tokio::sync::mpsc::channel(1), tokio::sync::mpsc::channel(1));
        let done = done.clone();
        there.spawn(async move {
            while let Some(number) = pings.recv().await {
                let pong = pong.clone();
                spawn(async move { pong.send(number).await.unwrap() });
                if (number + pair) % 50 == 0 {
                    hand_over();
                }
            }
        });
        here.spawn(async move {
            let mut sum = 0;
            for number in 0..100 * pair {
                ping.send(number).await.unwrap();
                sum += pongs.recv().await.unwrap();
            }
            done.send(sum == (0..100 * pair).sum::<u32>()).unwrap();
        });
    }
    (0..6).for_each(|_| assert_eq!(finished.recv_timeout(HANG_GUARD), Ok(true)));
    [&here, &there].into_iter().for_each(EventLoop::stop_when_done);
    (0..6).for_each(|_| assert_eq!(finished.recv_timeout(HANG_GUARD), Ok(true)));
    let started = Instant::now();
    while !(here.is_stopped() && there.is_stopped()) {
        assert!(started.elapsed() < HANG_GUARD);
        std::thread::sleep(Duration::from_millis(1));
    }
}
