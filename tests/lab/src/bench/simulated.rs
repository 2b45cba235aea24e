//! Simulated agents for a collector, in clusters of eight, running on a separate machine.

use std::time::Duration;

use anyhow::{Context as _, Result};
use quorate_tests::{Collector, Line, Program, Rack, fleet_binary};

pub(super) const PER_CLUSTER: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(600);

pub(super) struct SimulatedFleet(pub(super) Program);

impl SimulatedFleet {
    /// Enrols the agents with these numbers and waits until the collector has answered them all.
    pub(super) fn start(
        rack: &mut Rack,
        collector: &Collector,
        agents: std::ops::Range<usize>,
        more: &str,
    ) -> Result<Self> {
        let (first, count) = (agents.start, agents.len());
        let station = format!("fleet-{first}");
        rack.add_station(&station)?;
        let invitation = collector.tokens(rack, count.div_ceil(PER_CLUSTER), &[])?;
        let words = format!(
            "--agents {count} --per-cluster {PER_CLUSTER} --cluster-id f1ee7000-0000-4000-8000-{first:012x} --enrolment {} --token {} {more}",
            invitation.enrolment, invitation.token
        );
        let fleet = Self(rack.start(
            &station,
            &fleet_binary()?.to_string_lossy(),
            &Vec::from_iter(words.split_whitespace()),
        )?);
        fleet.wait_for("all_answered")?;
        Ok(fleet)
    }

    pub(super) fn wait_for(&self, event: &str) -> Result<Line> {
        let is_match = |line: &Line| line.text.starts_with(&format!(r#"{{"event":"{event}""#));
        self.0
            .stdout
            .expect(event, TIMEOUT, is_match)
            .with_context(|| self.0.stderr.rest())
    }

    /// The next status line. One is printed every five seconds.
    pub(super) fn state(&self) -> Result<Line> {
        drop(self.0.stdout.rest());
        self.wait_for("state")
    }
}

pub(super) fn count(json: &str, key: &str) -> Result<u64> {
    let line: serde_json::Value = serde_json::from_str(json)?;
    line.get(key)
        .and_then(serde_json::Value::as_u64)
        .with_context(|| format!("no {key} in {json}"))
}
