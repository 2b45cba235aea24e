//! Runs the corosync watcher on its own thread, which can hang when corosync does.

use std::io;
use std::time::Instant;

use facts::report::Fact;
use tokio::sync::mpsc;
use tokio::time::{sleep, sleep_until};

use super::{RETRY_DELAY, fact_event, fact_now};
use crate::daemon::hub::HubEvent;
use crate::host::Timeouts;
use crate::process::tick::{self, TICK};
use crate::source::Wake;
use crate::source::corosync::library;
use crate::source::wakes::Wakes;

/// Starts the watcher, and a task that reports its facts as failed while it hangs.
pub(super) fn start(
    timeouts: Timeouts,
    wakes: &Wakes,
    events: mpsc::Sender<HubEvent>,
) -> io::Result<()> {
    let sender = events.clone();
    let thread_wakes = wakes.clone();
    let mut last_membership = None;
    let mut subscriber = wakes.listen(&[Wake::Corosync]);

    let supervisor = library::run(timeouts, move |fact, noticed| {
        if let Some(now) = membership(&fact)
            && last_membership.as_ref() != Some(&now)
        {
            thread_wakes.wake(Wake::Membership);
            last_membership = Some(now);
        }
        // This blocks while the main loop is behind, and fails only when the agent stops.
        let _ = sender.blocking_send(fact_event(fact, noticed));
    })?;

    tokio::spawn(async move {
        loop {
            // A healthy thread moves its deadline beyond each tick, and so causes no wake of its own.
            let due = tick::after(TICK).min(supervisor.deadline().into());
            tokio::select! {
                () = sleep_until(due) => {}
                _ = subscriber.woken() => {
                    // Ignore errors: waking fails only if memory runs out, and the thread polls
                    // soon anyway.
                    let _ = supervisor.wake();
                    continue;
                }
            }

            let overdue = supervisor.failures_if_overdue(Instant::now());
            for fact in overdue.into_iter().flatten() {
                if events.send(fact_now(fact)).await.is_err() {
                    return;
                }
            }
            // Sleep to avoid a busy loop: the deadline stays in the past until the thread resumes.
            if supervisor.deadline() <= Instant::now() {
                sleep(RETRY_DELAY).await;
            }
        }
    });
    Ok(())
}

/// Extracts the values that identify a membership: quorum, ring id and votes.
fn membership(fact: &Fact) -> Option<impl PartialEq + use<>> {
    let Fact::Corosync(reading) = fact else {
        return None;
    };
    let corosync = reading.known()?;
    let ring_id = corosync.ring_id.clone();
    let votes = [
        corosync.total_votes,
        corosync.expected_votes,
        corosync.quorum,
    ];
    Some((corosync.quorate, ring_id, votes))
}
