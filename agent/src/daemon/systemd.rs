//! Notifies systemd of the agent's readiness, status and liveness.
//!
//! Only the main loop sends the watchdog ping, between two events. If that loop stalls, the pings
//! stop and systemd restarts the agent. A hanging source, `/etc/pve` or disk blocks a thread but
//! not the loop, since a restart would not help there.

use std::time::Duration;

use facts::report::Family;
use systemd_service::Systemd;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::hub::Hub;
use crate::uplink::{Uplink, UplinkState};

/// Interval of status updates if systemd's watchdog is off.
const PACE: Duration = Duration::from_secs(10);

/// The agent's connection to systemd.
#[derive(Debug)]
pub(super) struct SystemdNotifier {
    systemd: Systemd,
    /// The timer for watchdog pings and status updates. `None` if systemd is not listening.
    pace: Option<Interval>,
    status_text: String,
}

impl SystemdNotifier {
    /// Reports that the agent is ready: its socket and sources are running. Does not wait for every
    /// first reading, because a source can hang. Must be called within the runtime.
    pub(super) fn begin() -> Self {
        let systemd = Systemd::from_env();
        let pace = systemd.is_available().then(|| {
            let mut pace = interval(systemd.watchdog_interval().unwrap_or(PACE));
            pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
            pace
        });
        let status_text = "Reading this node for the first time".to_owned();
        systemd.ready(&status_text);
        Self {
            systemd,
            pace,
            status_text,
        }
    }

    /// Waits until the next watchdog ping is due.
    pub(super) async fn ping_due(&mut self) {
        match &mut self.pace {
            Some(pace) => drop(pace.tick().await),
            None => std::future::pending().await,
        }
    }

    /// Pings the watchdog, and updates the status text if it has changed.
    pub(super) fn ping(&mut self, hub: &Hub, uplink: &Uplink) {
        self.systemd.ping_watchdog();

        let now = status_line(&hub.unread_families().collect::<Vec<_>>(), uplink.state());
        if now != self.status_text {
            self.systemd.status(&now);
            self.status_text = now;
        }
    }

    pub(super) fn report_stopping(&self) {
        self.systemd.stopping("Stopping");
    }
}

/// Returns the text for `systemctl status`: the sources not read yet, and the connection's state.
fn status_line(missing: &[Family], state: UplinkState) -> String {
    let reads = match missing {
        [] => "Watching this node".to_owned(),
        missing => {
            let names: Vec<_> = missing.iter().map(|family| family.key()).collect();
            format!("Waiting for the first reading of {}", names.join(", "))
        }
    };
    match state {
        UplinkState::NotEnrolled => format!("{reads}; not enrolled with any collector"),
        UplinkState::Disconnected => format!("{reads}; its collector is not connected"),
        UplinkState::Connected => format!("{reads}; its collector is connected"),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn status_text_lists_unread_sources_and_the_connection_state() {
        let status_text = [
            status_line(&[], UplinkState::NotEnrolled),
            status_line(&[], UplinkState::Connected),
            status_line(&[], UplinkState::Disconnected),
            status_line(&[Family::Bonds, Family::Ceph], UplinkState::Connected),
        ];
        expect![[r#"
            Watching this node; not enrolled with any collector
            Watching this node; its collector is connected
            Watching this node; its collector is not connected
            Waiting for the first reading of bonds, ceph; its collector is connected"#]]
        .assert_eq(&status_text.join("\n"));
    }
}
