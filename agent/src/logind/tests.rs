use std::time::Instant;

use expect_test::expect;
use facts::power::ShutdownMode;

use super::testing::{FakeBus, FakeLogind};
use super::*;
use crate::testing::wait_until_async;

/// Starts following the bus and returns the event receiver.
fn listening(bus: &FakeBus) -> mpsc::Receiver<LogindEvent> {
    let (sender, events) = mpsc::channel(4);
    let address = bus.address();
    tokio::spawn(async move { watch_shutdowns(&address, sender).await });
    events
}

async fn next(events: &mut mpsc::Receiver<LogindEvent>) -> LogindEvent {
    let next = timeout(Duration::from_secs(20), events.recv()).await;
    next.expect("nothing is heard").expect("it ended")
}

async fn going_down(
    events: &mut mpsc::Receiver<LogindEvent>,
) -> (Option<ShutdownMode>, oneshot::Sender<()>) {
    match next(events).await {
        LogindEvent::GoingDown {
            announced,
            reported,
        } => (announced.mode, reported),
        other => panic!("{other:?}"),
    }
}

async fn expect_watching(events: &mut mpsc::Receiver<LogindEvent>) {
    let next = next(events).await;
    assert!(matches!(next, LogindEvent::Watching), "{next:?}");
}

#[tokio::test]
#[ignore = "needs dbus-daemon"]
async fn shutdown_is_delayed_until_it_is_reported_or_the_timeout_expires() {
    let dir = tempfile::tempdir().unwrap();
    let bus = FakeBus::start(dir.path()).await;
    let logind = FakeLogind::start(&bus).await;
    let mut events = listening(&bus);
    expect_watching(&mut events).await;
    let (lock, _) = logind.last_lock().unwrap();
    assert_eq!((&*lock.what, &*lock.mode), ("shutdown", "delay"));
    assert!(lock.why.contains("collector") && lock.is_held());

    logind.announce(true, "reboot").await;
    let (mode, reported) = going_down(&mut events).await;
    assert_eq!(mode, Some(ShutdownMode::Reboot));
    sleep(Duration::from_millis(100)).await;
    assert!(lock.is_held(), "nobody has told it yet");
    reported.send(()).unwrap();
    wait_until_async(|| !lock.is_held()).await;

    // The shutdown is cancelled. The next one is never reported, so the delay times out.
    logind.announce(false, "reboot").await;
    assert!(matches!(next(&mut events).await, LogindEvent::TakenBack));
    wait_until_async(|| logind.last_lock().unwrap().1 == 2).await;
    let (lock, _) = logind.last_lock().unwrap();
    logind.announce(true, "poweroff").await;
    let (mode, reported) = going_down(&mut events).await;
    let began = Instant::now();
    assert_eq!(mode, Some(ShutdownMode::PowerOff));
    wait_until_async(|| !lock.is_held()).await;
    assert!(began.elapsed() < MAX_SHUTDOWN_DELAY + Duration::from_secs(1));
    drop(reported);
}

#[tokio::test]
#[ignore = "needs dbus-daemon"]
async fn systemd_before_255_gives_no_shutdown_mode() {
    let dir = tempfile::tempdir().unwrap();
    let bus = FakeBus::start(dir.path()).await;
    let logind = FakeLogind::start(&bus).await;
    let mut events = listening(&bus);
    expect_watching(&mut events).await;
    logind.announce_in_the_old_way(true).await;
    assert_eq!(going_down(&mut events).await.0, None);
}

#[tokio::test]
#[ignore = "needs dbus-daemon"]
async fn forged_signal_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let bus = FakeBus::start(dir.path()).await;
    let logind = FakeLogind::start(&bus).await;
    let impostor = FakeLogind::named(&bus, "org.example.stranger").await;
    let mut events = listening(&bus);
    expect_watching(&mut events).await;
    impostor.announce(true, "poweroff").await;
    sleep(Duration::from_millis(100)).await;
    logind.announce(true, "reboot").await;
    let (mode, _) = going_down(&mut events).await;
    assert_eq!(mode, Some(ShutdownMode::Reboot));
}

#[tokio::test]
#[ignore = "needs dbus-daemon"]
async fn lock_is_retaken_after_logind_or_bus_restart() {
    let dir = tempfile::tempdir().unwrap();
    let bus = FakeBus::start(dir.path()).await;
    let logind = FakeLogind::start(&bus).await;
    let mut events = listening(&bus);
    expect_watching(&mut events).await;
    drop(logind);
    let logind = FakeLogind::start(&bus).await;
    wait_until_async(|| logind.last_lock().is_some()).await;
    assert!(logind.last_lock().unwrap().0.is_held());

    drop(bus);
    let blind = next(&mut events).await;
    let LogindEvent::Blind(why) = blind else {
        panic!("{blind:?}");
    };
    let broke_off = super::bus::BusError::BrokeOff.to_string();
    assert!(why.contains(&broke_off), "{why}");
    let bus = FakeBus::start(dir.path()).await;
    let logind = FakeLogind::start(&bus).await;
    while !matches!(next(&mut events).await, LogindEvent::Watching) {}
    assert!(logind.last_lock().unwrap().0.is_held());
}

#[tokio::test]
async fn missing_bus_is_reported_with_a_reason() {
    let (sender, mut events) = mpsc::channel(4);
    let address = "unix:path=/nonexistent/bus";
    tokio::spawn(watch_shutdowns(address, sender));
    let blind = next(&mut events).await;
    let LogindEvent::Blind(why) = blind else {
        panic!("{blind:?}");
    };
    expect!["cannot follow systemd-logind (cannot reach the system bus at unix:path=/nonexistent/bus: Failed to connect to address `unix:path=/nonexistent/bus`: No such file or directory (os error 2)): the agent reports a shutdown only after it has begun."].assert_eq(&why);
}
