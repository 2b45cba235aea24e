//! Reads data about the agent itself: its version, and what it cannot see.

use facts::report::reading::Reading;
use facts::system::agent::Agent;

use crate::host::Host;
use crate::process::privilege;
use crate::source::known_now;

/// Reads the agent's own state. Returns `Absent` when examining a capture instead of a live node.
pub(crate) fn collect(host: &Host) -> Reading<Agent> {
    if host.is_captured() {
        return Reading::Absent;
    }

    let mut blind_spots = privilege::blind_spots();
    for mount in host.hanging_mounts() {
        blind_spots.push(format!("{mount} hangs: its files stay unknown."));
    }

    known_now(Agent {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        blind_spots,
        ..Agent::default()
    })
}
