//! Polls the version counters of pmxcfs, the cluster file system at `/etc/pve`. This is the only
//! way to notice that another node wrote a file there.

use std::time::Duration;

use facts::report::read_error::ReadError;
use tokio::task::spawn_blocking;
use tokio::time::sleep_until;

use crate::host::{Host, Timeouts};
use crate::process::clock::boottime_ms;
use crate::process::tick;
use crate::source::Wake;
use crate::source::proxmox::pve_version::{CounterChecks, CounterValues, poll_changes};
use crate::source::wakes::Wakes;

/// Also on a node without pmxcfs: after a boot, it can start later than the agent.
const EVERY: Duration = Duration::from_secs(5);

/// Polls the version counters of pmxcfs forever, and wakes the sources whose files have changed.
pub(super) async fn poll_counters(timeouts: Timeouts, wakes: Wakes, counter_checks: CounterChecks) {
    let mut seen = CounterValues::default();
    loop {
        let (timeouts, mut before) = (timeouts.clone(), std::mem::take(&mut seen));
        let began_ms = boottime_ms();
        let checked = spawn_blocking(move || {
            let woken = poll_changes(&Host::live(&timeouts), &mut before);
            (woken.map_err(|error| ReadError::from(&error)), before)
        });

        if let Ok((mut woken, now)) = checked.await {
            if now.counters.is_some()
                && let Ok(woken) = &mut woken
                && counter_checks.take_guests_request()
            {
                woken.insert(Wake::Guests);
            }
            for kind in woken.iter().flatten() {
                wakes.wake(*kind);
            }
            counter_checks.publish(began_ms, &woken);
            seen = now;
        }

        tokio::select! {
            () = sleep_until(tick::after(EVERY)) => {}
            () = counter_checks.wait_for_request() => {}
        }
    }
}
