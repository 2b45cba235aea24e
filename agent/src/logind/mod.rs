//! Talks to systemd-logind over the system bus.
//!
//! logind announces a shutdown to the holders of delay inhibitors and waits for them
//! (<https://systemd.io/INHIBITOR_LOCKS/>, org.freedesktop.login1(5)). The agent uses that time to
//! report the shutdown while the network is still up.
//!
//! The agent delays a shutdown by at most [`MAX_SHUTDOWN_DELAY`]; logind itself waits at most 5 s
//! (`InhibitDelayMaxSec=`). Without a bus or logind, the agent keeps running and reports that it
//! cannot see shutdowns.

mod bus;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::time::Duration;

use facts::power::AnnouncedShutdown;
use facts::text::error_chain;
use jiff::Timestamp;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

pub(crate) use bus::BusError;
use bus::{Bus, Inhibit, InhibitorLock, Signal};

pub(crate) const SYSTEM_BUS: &str = "unix:path=/run/dbus/system_bus_socket";

/// The maximum time by which the agent delays a shutdown.
const MAX_SHUTDOWN_DELAY: Duration = Duration::from_millis(1_500);
/// First delay before reconnecting to the bus or logind. It doubles with each failure.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LAST_RETRY: Duration = Duration::from_secs(60);

/// A block inhibitor. While it exists, the node shuts down only if someone overrides it.
#[derive(Debug)]
pub(crate) struct ShutdownBlock {
    bus: Bus,
    _lock: InhibitorLock,
}

impl ShutdownBlock {
    pub(crate) async fn take(address: &str, why: &str) -> Result<Self, BusError> {
        let mut bus = Bus::connect(address).await?;
        let mode = "block";
        let lock = bus.inhibit(&Inhibit { mode, why }).await?;
        Ok(Self { bus, _lock: lock })
    }

    /// Returns `false` if logind or the bus has restarted, because the lock may be lost.
    pub(crate) fn is_alive(&mut self) -> bool {
        self.bus.is_as_it_was()
    }
}

const DELAY: Inhibit<'_> = Inhibit {
    mode: "delay",
    why: "telling the collector that this node goes down",
};

/// A shutdown-related event that the logind watcher sends to the agent's main loop.
#[derive(Debug)]
pub(crate) enum LogindEvent {
    /// The agent holds a delay lock and will be notified of shutdowns.
    Watching,
    /// Shutdowns cannot be observed. Holds the reason as a full sentence.
    Blind(String),
    /// The node is shutting down. The shutdown waits for a message on `reported`.
    GoingDown {
        announced: AnnouncedShutdown,
        reported: oneshot::Sender<()>,
    },
    /// The shutdown was cancelled.
    TakenBack,
}

/// Sends shutdown events to `events` until its receiver is dropped. Reconnects if logind restarts.
pub(crate) async fn watch_shutdowns(address: &str, events: mpsc::Sender<LogindEvent>) {
    let mut pause = FIRST_RETRY;
    loop {
        let Err(ended) = once(address, &events, &mut pause).await else {
            return;
        };
        let blind = format!(
            "cannot follow systemd-logind ({}): the agent reports a shutdown only after it has begun.",
            error_chain(&ended)
        );
        if events.send(LogindEvent::Blind(blind)).await.is_err() {
            return;
        }
        sleep(pause).await;
        pause = (pause * 2).min(LAST_RETRY);
    }
}

/// Follows one bus connection until it fails. Returns `Ok` when the receiver is dropped.
async fn once(
    address: &str,
    events: &mpsc::Sender<LogindEvent>,
    pause: &mut Duration,
) -> Result<(), BusError> {
    let mut bus = Bus::connect(address).await?;
    // Dropping this value releases the lock.
    let mut lock: Option<InhibitorLock> = Some(bus.inhibit(&DELAY).await?);
    *pause = FIRST_RETRY;
    if events.send(LogindEvent::Watching).await.is_err() {
        return Ok(());
    }
    let mut is_going = false;
    loop {
        match bus.next().await? {
            // Ignore duplicates: logind announces each shutdown with both a new and a legacy
            // signal.
            Signal::GoingDown(_) if is_going => {}
            Signal::TakenBack if !is_going => {}
            Signal::GoingDown(mode) => {
                is_going = true;
                let (reported, all_know) = oneshot::channel();
                let at = Timestamp::now();
                let announced = AnnouncedShutdown { at, mode };
                if events
                    .send(LogindEvent::GoingDown {
                        announced,
                        reported,
                    })
                    .await
                    .is_err()
                {
                    return Ok(());
                }
                // The shutdown continues whether or not it was reported in time.
                let _ = timeout(MAX_SHUTDOWN_DELAY, all_know).await;
                drop(lock.take());
            }
            Signal::TakenBack => {
                is_going = false;
                if events.send(LogindEvent::TakenBack).await.is_err() {
                    return Ok(());
                }
                lock = Some(bus.inhibit(&DELAY).await?);
            }
            // logind forgets its locks when it stops, so take the lock again.
            Signal::LogindCameBack if !is_going => lock = Some(bus.inhibit(&DELAY).await?),
            // logind grants no lock during a shutdown, so getting one means that the shutdown was
            // cancelled.
            Signal::LogindCameBack => {
                if let Ok(again) = bus.inhibit(&DELAY).await {
                    (lock, is_going) = (Some(again), false);
                    if events.send(LogindEvent::TakenBack).await.is_err() {
                        return Ok(());
                    }
                }
            }
        }
    }
}
