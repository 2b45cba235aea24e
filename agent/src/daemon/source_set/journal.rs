//! Runs the journal follower on its own thread. A journal entry triggers a new read of the related
//! data sources.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use facts::journal::JournalEvent;
use facts::report::Fact;
use facts::report::reading::Reading;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use super::fact_event;
use crate::daemon::hub::HubEvent;
use crate::source::Wake;
use crate::source::journal::follow::{Follower, JournalSettings, SharedSpool, View};
use crate::source::wakes::Wakes;

/// First interval for checking whether the first read has finished. It doubles each time.
const FIRST_READ_POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_READ_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between updates of the journal events in the report. A watchdog alarm is
/// published at once, because the collector checks the report for it.
const BETWEEN_LISTS: Duration = Duration::from_secs(5);
/// Maximum interval between updates of the journal events in the report, so that a hanging read is
/// noticed.
const EVERY: Duration = Duration::from_secs(30);

pub(super) fn follow(
    settings: JournalSettings,
    spool: Option<SharedSpool>,
    wakes: Wakes,
    events: mpsc::Sender<HubEvent>,
) -> io::Result<()> {
    let (follower, view, stopper) = Follower::new(settings, spool)?;
    let thread_wakes = wakes.clone();
    let alarm = Arc::new(Notify::new());
    let thread_alarm = Arc::clone(&alarm);

    follower.spawn(move |event| {
        for kind in woken_by(event) {
            thread_wakes.wake(kind);
        }
        if event.is_alarm() {
            thread_alarm.notify_one();
        }
    })?;

    tokio::spawn(async move {
        publish_event_list(view, wakes, &alarm, events).await;
        // Stop the journal thread once the main loop has ended.
        drop(stopper);
    });
    Ok(())
}

/// Keeps the report's list of events up to date.
async fn publish_event_list(
    view: View,
    wakes: Wakes,
    alarm: &Notify,
    events: mpsc::Sender<HubEvent>,
) {
    let mut subscriber = wakes.listen(&[Wake::Journal]);
    let mut until_read = FIRST_READ_POLL_INTERVAL;
    loop {
        let reading = view.reading();
        if matches!(reading, Reading::NeverHeard) {
            sleep(until_read).await;
            until_read = next_poll_interval(until_read);
            continue;
        }

        let fact = Fact::Journal(reading);
        let last_read_at = view.last_read_at().unwrap_or_else(Instant::now);
        if events.send(fact_event(fact, last_read_at)).await.is_err() {
            return;
        }

        let next = async {
            sleep(BETWEEN_LISTS).await;
            let _ = timeout(EVERY, subscriber.woken()).await;
        };
        tokio::select! {
            () = next => {}
            () = alarm.notified() => {}
        }
    }
}

fn next_poll_interval(waited: Duration) -> Duration {
    (waited * 2).min(MAX_READ_POLL_INTERVAL)
}

/// Returns the triggers that this journal entry fires, each of which makes some data sources read
/// again.
fn woken_by(event: &JournalEvent) -> impl Iterator<Item = Wake> {
    let program = event.identifier.as_deref();
    let by_program = match program {
        Some("corosync" | "corosync-qdevice") => Some(Wake::Corosync),
        Some("systemd" | "systemd-logind" | "systemd-shutdown") => Some(Wake::Power),
        _ => None,
    };
    std::iter::once(Wake::Journal).chain(by_program)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_for_the_first_read_backs_off() {
        let waits = std::iter::successors(Some(FIRST_READ_POLL_INTERVAL), |waited| {
            Some(next_poll_interval(*waited))
        });
        let waits: Vec<Duration> = waits.take(68).collect();
        assert!(waits.iter().sum::<Duration>() > Duration::from_secs(60));
        assert_eq!(waits.last(), Some(&MAX_READ_POLL_INTERVAL));
    }
}
