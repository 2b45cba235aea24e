//! Runs the corosync watcher on its own thread, which can hang when corosync does.

use std::io;
use std::time::Instant;

use facts::report::{Fact, Family};
use tokio::sync::mpsc;
use tokio::time::{sleep, sleep_until};

use super::{AGAIN, fact_now};
use crate::corosync;
use crate::host::Timeouts;
use crate::run::hub::HubEvent;
use crate::run::wakes::Wakes;
use crate::source::Wake;

pub(super) fn corosync(
    timeouts: Timeouts,
    wakes: &Wakes,
    news: mpsc::Sender<HubEvent>,
    disabled: Vec<Family>,
) -> io::Result<()> {
    let sender = news.clone();
    let waking = wakes.clone();
    let mut before = None;
    let switched_off = disabled.clone();
    let mut listening = wakes.listen(&[Wake::Corosync]);
    let supervisor = corosync::run(timeouts, move |fact, noticed| {
        if let Some(now) = membership(&fact)
            && before.as_ref() != Some(&now)
        {
            waking.wake(Wake::Membership, noticed);
            before = Some(now);
        }
        if disabled.contains(&fact.family()) {
            return;
        }
        // This blocks while the main loop is behind, and fails only when the agent stops.
        let _ = sender.blocking_send(fact_now(fact, Some(noticed)));
    })?;
    tokio::spawn(async move {
        loop {
            tokio::select! {
                () = sleep_until(supervisor.deadline().into()) => {}
                _ = listening.woken() => {
                    // Ignore errors: waking fails only if memory runs out, and the thread polls
                    // soon anyway.
                    let _ = supervisor.wake();
                    continue;
                }
            }
            let overdue = supervisor.overdue(Instant::now()).into_iter().flatten();
            for fact in overdue.filter(|fact| !switched_off.contains(&fact.family())) {
                if news.send(fact_now(fact, None)).await.is_err() {
                    return;
                }
            }
            // Sleep to avoid a busy loop: the deadline stays in the past until the thread resumes.
            if supervisor.deadline() <= Instant::now() {
                sleep(AGAIN).await;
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
