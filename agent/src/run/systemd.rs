//! What systemd is told of the running agent: that it is ready, how it is, and that it goes on.
//!
//! The sign of life is given by the loop that takes the news, between two pieces of news, and by nobody else: if that
//! loop stands still, so does the sign, and systemd starts the agent anew. A source, `/etc/pve` or a disk that hangs
//! stops a thread and not the loop: a new start would mend nothing there.

use std::time::Duration;

use facts::report::Family;
use settings::systemd::Systemd;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::hub::Hub;
use crate::uplink::{Uplink, UplinkState};

/// How often it is said how the agent is, where systemd does not wait for signs of life.
const PACE: Duration = Duration::from_secs(10);

/// The agent's end of the line to systemd.
#[derive(Debug)]
pub(super) struct SystemdNotifier {
    systemd: Systemd,
    /// Nothing where nobody listens.
    pace: Option<Interval>,
    said: String,
}

impl SystemdNotifier {
    /// Says that the agent is ready: it listens, and looks. It does not wait for the first reading of every source: corosync
    /// starts after the agent, and sources wait for corosync. Must be called within the runtime.
    pub(super) fn begin() -> Self {
        let systemd = Systemd::of_the_environment();
        let pace = systemd.is_there().then(|| {
            let mut pace = interval(systemd.pace().unwrap_or(PACE));
            pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
            pace
        });
        let said = "Reading this node for the first time".to_owned();
        systemd.ready(&said);
        Self {
            systemd,
            pace,
            said,
        }
    }

    /// Waits until a sign of life is due.
    pub(super) async fn is_due(&mut self) {
        match &mut self.pace {
            Some(pace) => drop(pace.tick().await),
            None => std::future::pending().await,
        }
    }

    pub(super) fn goes_on(&mut self, hub: &Hub, uplink: &Uplink) {
        self.systemd.alive();
        let now = sentence(&hub.missing().collect::<Vec<_>>(), uplink.state());
        if now != self.said {
            self.systemd.status(&now);
            self.said = now;
        }
    }

    pub(super) fn ends(&self) {
        self.systemd.stopping("Stopping");
    }
}

fn sentence(missing: &[Family], state: UplinkState) -> String {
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
    fn status_names_missing_families_and_the_connection() {
        let said = [
            sentence(&[], UplinkState::NotEnrolled),
            sentence(&[], UplinkState::Connected),
            sentence(&[], UplinkState::Disconnected),
            sentence(&[Family::Bonds, Family::Ceph], UplinkState::Connected),
        ];
        expect![[r#"
            Watching this node; not enrolled with any collector
            Watching this node; its collector is connected
            Watching this node; its collector is not connected
            Waiting for the first reading of bonds, ceph; its collector is connected"#]]
        .assert_eq(&said.join("\n"));
    }
}
